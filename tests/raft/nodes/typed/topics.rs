//! A subscriber pays only for its own events, and misses them only if it is too far behind itself.

use std::future::poll_fn;
use std::pin::pin;

use node_tests::simulated::{Cluster, SECOND, simulate};
use raft_grpc::typed::{Context, Emits, Replicated, Subscription, SubscriptionEnd, Typed};
use raft_grpc::{LogIndex, RaftHandle};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

/// Emits each text of a command, with itself as the topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Echo;

impl Replicated for Echo {
    type Command = Vec<String>;
    type Response = LogIndex;

    fn apply(&mut self, texts: Vec<String>, context: Context) -> LogIndex {
        texts.into_iter().for_each(Self::emit);
        context.position.index
    }
}

impl Emits for Echo {
    type Event = String;

    fn topic(text: &String) -> &str {
        text
    }
}

type Handle = RaftHandle<Typed<Echo>>;

/// Runs at a leader whose journal holds six entries with one short event each.
fn with_small_journal(test: impl AsyncFnOnce(Handle) + Send + 'static) {
    simulate(move || {
        let nodes =
            Cluster::typed().with_config(|it| it.event_journal_bytes_max = 1000).start_all_typed();
        nodes[0].run(test);
    });
}

async fn emit(node: &Handle, texts: &[&str]) -> LogIndex {
    node.call(texts.iter().map(ToString::to_string).collect()).await.unwrap()
}

/// Writes more entries than the journal holds, and returns the last index.
async fn flood(node: &Handle, text: &str) -> LogIndex {
    for _ in 0..7 {
        emit(node, &[text]).await;
    }
    emit(node, &[text]).await
}

/// The events of each entry that has come.
async fn drain(subscription: &mut Subscription<Echo>) -> Result<Vec<String>, SubscriptionEnd> {
    let mut entries = Vec::new();
    while let Ok(next) = timeout(SECOND / 100, subscription.recv()).await {
        entries.push(next?.events.join(" "));
    }
    Ok(entries)
}

#[test]
fn subscriber_gets_events_under_its_prefix_whenever_it_joins() {
    with_small_journal(async |node| {
        let cases = [
            ("", vec!["a/b b a ab é", "a/a è"]),
            ("a", vec!["a/b a ab", "a/a"]),
            ("a/", vec!["a/b", "a/a"]),
            ("a/a", vec!["a/a"]),
            ("a/b/", vec![]),
            ("aa", vec![]),
            ("è", vec!["è"]),
        ];
        let subscribe = |(prefix, _): &(&str, _)| node.subscribe(LogIndex(0)).under(*prefix);
        let early = cases.each_ref().map(subscribe);
        emit(&node, &["a/b", "b", "a", "ab", "é"]).await;
        emit(&node, &["a/a", "è"]).await;
        for (case, mut early) in cases.iter().zip(early) {
            assert_eq!(drain(&mut early).await.unwrap(), case.1);
            assert_eq!(drain(&mut subscribe(case)).await.unwrap(), case.1, "beside another");
            drop(early);
            assert_eq!(drain(&mut subscribe(case)).await.unwrap(), case.1, "alone");
        }
    });
}

#[test]
fn waiting_subscriber_is_not_woken_by_other_topics() {
    with_small_journal(async |node| {
        let mut subscription = node.subscribe(LogIndex(0)).under("own");
        let (count, counted) = tokio::sync::oneshot::channel();
        // In a task of its own, so that only its own wakers poll it.
        tokio::spawn(async move {
            let mut next = pin!(subscription.recv());
            let mut polls = 0;
            let next = poll_fn(|context| {
                polls += 1;
                next.as_mut().poll(context)
            });
            let events = next.await.unwrap().events;
            count.send((events, polls)).unwrap();
        });
        flood(&node, "other").await;
        emit(&node, &["own"]).await;
        assert_eq!(counted.await.unwrap(), (vec!["own".to_owned()], 2));
    });
}

#[test]
fn quiet_prefix_outlasts_other_topics_and_resumes_at_its_position() {
    with_small_journal(async |node| {
        let mut quiet = node.subscribe(LogIndex(0)).under("quiet");
        flood(&node, "loud").await;
        let own = emit(&node, &["quiet"]).await;
        let last = flood(&node, "loud").await;
        assert_eq!(quiet.position().next(), own, "it stays before an unread event");
        assert_eq!(drain(&mut quiet).await.unwrap(), ["quiet"]);
        let position = quiet.position();
        assert!(position >= last);
        drop(quiet);
        emit(&node, &["quiet again"]).await;
        let resume = async |after| drain(&mut node.subscribe(after).under("quiet")).await;
        assert_eq!(resume(position).await.unwrap(), ["quiet again"]);
        assert_eq!(resume(own).await, Err(SubscriptionEnd::Missed), "nothing tells what is gone");
    });
}

#[test]
fn stalled_subscriber_misses_events_and_harms_no_other() {
    with_small_journal(async |node| {
        let [mut quiet, mut stalled, mut quick] =
            ["quiet", "loud", "loud"].map(|prefix| node.subscribe(LogIndex(0)).under(prefix));
        emit(&node, &["quiet"]).await;
        for _ in 0..4 {
            flood(&node, "loud").await;
            assert_eq!(drain(&mut quick).await.unwrap().len(), 8);
        }
        assert_eq!(drain(&mut stalled).await, Err(SubscriptionEnd::Missed));
        assert_eq!(drain(&mut quiet).await.unwrap(), ["quiet"]);
    });
}

#[test]
fn entry_larger_than_journal_displaces_no_neighbour() {
    with_small_journal(async |node| {
        let after = flood(&node, "a").await;
        let mut subscriptions = ["", "a"].map(|prefix| node.subscribe(after).under(prefix));
        let large = ["a"; 500];
        for texts in [&["a1"][..], &large, &large, &["a2"]] {
            emit(&node, texts).await;
        }
        let large = large.join(" ");
        for subscription in &mut subscriptions {
            assert_eq!(drain(subscription).await.unwrap(), ["a1", &large, &large, "a2"]);
        }
    });
}
