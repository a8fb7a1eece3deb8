//! Identical reads that share one request to a node.

use std::sync::Arc;

use futures_util::future::join_all;
use service_tests::polling::wait_until;
use service_tests::response::TestResponse;
use tokio::sync::Notify;

use super::fake::{self, Action, ProbeReply, SeenRequest};
use super::harness::TestBalancer;

const TOP: &str = "/v1/boards/race/top";
const CLIENTS: usize = 24;

type Headers = Vec<(&'static str, String)>;

/// Sends concurrent reads, each with its headers, while an earlier one of each is unanswered.
/// Returns the answers, and the number of requests that reached the node for them.
async fn read_in_crowd(
    probe: ProbeReply,
    headers: impl Fn(usize) -> Headers,
) -> (Vec<TestResponse>, usize) {
    let never = Arc::new(Notify::new());
    let node = fake::Node::start(move |seen: &SeenRequest| match seen.header("x-hangs") {
        Some(_) => Action::Wait(Arc::clone(&never), ""),
        None => Action::ok(seen.header("authorization").unwrap_or("rows")),
    })
    .await;
    node.set_probe_reply(probe);
    let front = TestBalancer::start(&[&node]).await;
    let reads = || node.requests().iter().filter(|seen| seen.target == TOP).count();
    wait_until("a round of probes", || !node.requests().is_empty()).await;
    let read = async |number, more: &[(&str, &str)]| {
        let own = headers(number);
        let own = own.iter().map(|(name, value)| (*name, value.as_str()));
        front.request("GET", TOP, &own.chain(more.iter().copied()).collect::<Vec<_>>(), "").await
    };
    let crowd = async {
        wait_until("the first read", || reads() == 1).await;
        join_all((0..CLIENTS).map(|number| read(number, &[]))).await
    };
    tokio::select! {
        _ = read(0, &[("x-hangs", "1")]) => panic!("the first read is never answered"),
        answers = crowd => (answers, reads() - 1),
    }
}

#[test]
fn identical_reads_share_requests_and_keep_own_headers() {
    service_tests::worlds::simulate(async {
        let own = |number: usize| {
            let cookie = format!("lb-seen-0={}", number + 1);
            vec![("x-request-id", format!("client-{number}")), ("cookie", cookie)]
        };
        let (answers, requests) = read_in_crowd(ProbeReply::Coalescing, own).await;
        assert!(requests <= 2, "{requests}");
        for (number, answer) in answers.iter().enumerate() {
            assert_eq!(answer.text(), "rows");
            assert_eq!(answer.header("x-request-id"), Some(&*format!("client-{number}")));
        }
    });
}

#[test]
fn reads_with_other_credentials_or_conditions_are_not_shared() {
    type Case = (ProbeReply, fn(usize) -> Headers);
    let cases: [Case; 6] = [
        (ProbeReply::IdAndLeader(1, 1), |_| Vec::new()),
        (ProbeReply::Coalescing, |number| vec![("authorization", format!("Bearer k{number}"))]),
        (ProbeReply::Coalescing, |_| vec![("authorization", "Bearer eyJh.eyJp.c2ln".to_owned())]),
        (ProbeReply::Coalescing, |number| vec![("if-none-match", format!("\"{number}\""))]),
        (ProbeReply::Coalescing, |number| vec![("raft-min-index", number.to_string())]),
        (ProbeReply::Coalescing, |number| {
            vec![
                ("consistency", "session".to_owned()),
                ("raft-min-index", format!("{number};seen")),
            ]
        }),
    ];
    for (case, (probe, headers)) in cases.into_iter().enumerate() {
        service_tests::worlds::simulate(async move {
            assert_eq!(read_in_crowd(probe, headers).await.1, CLIENTS, "case {case}");
        });
    }
}
