//! Tests real nodes under `strace`: data is on disk before a node sends anything that depends on
//! it, and a disk failure ends the node.
//!
//! These tests need Linux and `strace`, and are skipped with one line where that is missing. They
//! read the order of writes, syncs and answers from traces: a call had no effect before its
//! recorded begin, and its full effect at its recorded end. `tests/raft/wal/real_disk` tests
//! the log on its own, also under power cuts.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use leaderboard_app_ledger::Account;
use libtest_mimic::Trial;
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::{Polling, TEST_TIMEOUT};
use service_tests::votes::{Outcome, Vote};
use tokio::time::{Instant, sleep};
use wal_tests::order::{self, Change};
use wal_tests::strace::{self, Call};

use crate::TestFuture;

const DISK_FAILURE: i32 = 4;
const PLAYER: &str = "alice";
/// The system calls with which servers and clients receive and send.
const SOCKET_CALLS: &str = "read,readv,recvfrom,recvmsg,write,writev,sendto,sendmsg";

pub(crate) fn trials() -> Vec<Trial> {
    let missing = strace::skip_reason();
    if let Some(missing) = &missing {
        eprintln!("tests of durability skipped: {missing}");
    }
    let skipped = missing.is_some();
    let trials = vec![
        trial("failed_sync_terminates_node", |keep| Box::pin(failed_sync_terminates_node(keep))),
        trial("response_waits_for_sync_on_both_nodes", |keep| {
            Box::pin(response_waits_for_sync_on_both_nodes(keep))
        }),
    ];
    trials.into_iter().map(|trial| crate::skip_if(skipped, trial)).collect()
}

type Test = for<'a> fn(&'a Path) -> TestFuture<'a>;

fn trial(name: &'static str, test: Test) -> Trial {
    crate::trial("durability", name, test)
}

/// A sync fails while a cluster of one counts votes. The node ends with exit code 4 and one line
/// that says why, acknowledges no vote that came after the last good sync, and restarts with all
/// acknowledged votes.
async fn failed_sync_terminates_node(keep: &Path) -> Result<()> {
    let trace = keep.join("trace");
    let calls = format!("{SOCKET_CALLS},{}", order::CALLS);
    // The 25th call in each thread; only the thread that writes the log makes so many.
    let inject = ["-e", "inject=fdatasync:error=EIO:when=25"];
    let under = |_| strace::strace_command_line(&trace, &calls, &inject);
    let mut cluster = Cluster::start_with_prefix(keep, 1, under).await?;
    let client = Client::new();
    let (mut account, mut acknowledged) = (Account::default(), 0);
    let polling = Polling::start();
    loop {
        let outcome = add_score(&client, &cluster, 1).await?;
        account.record(1, outcome);
        match outcome {
            Outcome::Acknowledged => acknowledged += 1,
            // The node does not lead yet.
            Outcome::NotApplied if acknowledged == 0 => polling.sleep_or_fail("no leader").await?,
            _ => break,
        }
        if acknowledged > 100 {
            return Err("the node outlives its disk".into());
        }
    }
    let exit_code = cluster.wait_for_exit(1).await?;
    let log = cluster.log_of(1)?;
    let last_words: Vec<_> = log.lines().filter(|line| line.starts_with("leaderboard: ")).collect();
    let [line] = last_words.as_slice() else {
        return Err(format!("not one line that says why, but: {last_words:?}").into());
    };
    if exit_code != Some(DISK_FAILURE) || !line.contains("cannot sync segment-") {
        return Err(format!("exit code {exit_code:?}: {line}").into());
    }
    let calls = strace::parse(&std::fs::read_to_string(&trace)?);
    let failed = calls.iter().find(|call| call.injected).ok_or("no sync failed")?;
    let later = |call: &&Call| call.began > failed.ended;
    let is_log_sync = |call: &&Call| call.name == "fdatasync" && call.fd_path() == failed.fd_path();
    // The sync that fails may be that of an empty batch, after the last vote's own.
    let synced = calls.iter().filter(is_log_sync).rfind(|call| call.ended <= failed.began);
    let synced = synced.ok_or("no sync succeeded")?;
    let answers = ok_responses(&calls);
    if let Some((_, answer)) = answers.iter().find(|(asked, _)| *asked > synced.began) {
        return Err(format!("acknowledged without a sync: {answer:?}").into());
    }
    if let Some(again) = calls.iter().filter(later).find(is_log_sync) {
        return Err(format!("synced again after the failure: {again:?}").into());
    }
    cluster.restart(1)?;
    Ok(account.check(total_after_restart(&client, &cluster).await?)?)
}

/// Two nodes, so that a majority needs both. Before one of them answers a vote with 200, each must
/// have written and synced data that came after the vote. So neither does the node answer early,
/// nor does the other acknowledge entries early.
async fn response_waits_for_sync_on_both_nodes(keep: &Path) -> Result<()> {
    const VOTES: usize = 100;
    let trace = |id| keep.join(format!("trace-{id}"));
    let calls = format!("{SOCKET_CALLS},{}", order::CALLS);
    let under = |id| strace::strace_command_line(&trace(id), &calls, &[]);
    let mut cluster = Cluster::start_with_prefix(keep, 2, under).await?;
    let client = Client::new();
    let mut acknowledged = 0;
    let (mut node, deadline) = (1, Instant::now() + TEST_TIMEOUT);
    while acknowledged < VOTES {
        if add_score(&client, &cluster, node).await? == Outcome::Acknowledged {
            acknowledged += 1;
        } else if Instant::now() < deadline {
            // The node does not lead, or no node does yet.
            node = 3 - node;
            sleep(Duration::from_millis(20)).await;
        } else {
            return Err("no node takes votes".into());
        }
    }
    let mut traces = Vec::new();
    for id in [1, 2] {
        let exit_code = cluster.stop(id).await?;
        if exit_code != Some(0) {
            return Err(format!("node {id} ended with {exit_code:?}").into());
        }
        traces.push(strace::parse(&std::fs::read_to_string(trace(id))?));
    }
    let disks: Vec<_> =
        traces.iter().map(|calls| order::segment_changes_from_trace(calls)).collect();
    let mut answers = 0;
    for calls in &traces {
        answers += check_synced_before_response(calls, &disks)?;
    }
    if answers < acknowledged {
        return Err(format!("{acknowledged} votes, but {answers} answers in the traces").into());
    }
    Ok(())
}

/// Checks that both disks synced a write between each vote and its answer, and returns the number
/// of answers. One client sends one vote after the other, so the nodes write hardly anything else
/// meanwhile: the log marks its end only when it is idle for a while.
fn check_synced_before_response(calls: &[Call], disks: &[Vec<Change>]) -> Result<usize> {
    let answers = ok_responses(calls);
    for (asked, answer) in &answers {
        let has_it = |disk: &Vec<Change>| {
            let mut since = disk.iter().filter(|change| change.began > *asked);
            since.any(|change| change.bytes > 0 && change.is_durable_at(answer.began))
        };
        if let Some(disk) = disks.iter().position(|disk| !has_it(disk)) {
            let disk = disk + 1;
            return Err(format!("answered before disk {disk} has it: {answer:?}").into());
        }
    }
    Ok(answers.len())
}

/// The answers with 200 to votes, each with the time at which the vote had arrived.
fn ok_responses(calls: &[Call]) -> Vec<(u64, &Call)> {
    let mut answers = Vec::new();
    // The time at which the last vote arrived, by connection.
    let mut asked = BTreeMap::new();
    for call in calls {
        if call.first_quoted_arg().starts_with("POST /add_vote") {
            asked.insert(call.fd_path(), call.ended);
        } else if call.first_quoted_arg().starts_with("HTTP/1.1 ")
            && let Some(asked) = asked.remove(call.fd_path())
            && call.first_quoted_arg().starts_with("HTTP/1.1 200")
        {
            answers.push((asked, call));
        }
    }
    answers
}

async fn add_score(client: &Client, cluster: &Cluster, node: usize) -> Result<Outcome> {
    let vote = Vote { player: PLAYER.to_owned(), score: 1, key: None };
    client.add_score(cluster.address_of(node), &vote).await
}

/// The score of the player, once the only node leads again.
async fn total_after_restart(client: &Client, cluster: &Cluster) -> Result<i64> {
    let path = format!("/player_rankings?player={PLAYER}");
    let polling = Polling::start();
    loop {
        match client.get(cluster.address_of(1), &path).await {
            Ok(ranking) => return Ok(ranking["score"].as_i64().ok_or("no score")?),
            Err(error) => polling.sleep_or_fail(error).await?,
        }
    }
}
