//! Two nodes that differ only in time are equal once they have forgotten it, and a fingerprint
//! contains every other difference.

use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;

use crate::random_run::RandomRun;
use bytes::Bytes;
use raft_core::{Alarm, Input, Instant, Node, Output, RoleKind, Timestamp};

const ALARMS: [Alarm; 7] = [
    Alarm::Stickiness,
    Alarm::Heartbeat,
    Alarm::Election,
    Alarm::Transfer,
    Alarm::Disk,
    Alarm::Quorum,
    Alarm::Other,
];

fn nodes(run: &RandomRun) -> impl Iterator<Item = &Node> {
    run.cluster.nodes.values().map(|it| &it.node)
}

fn fingerprint(node: &Node) -> u64 {
    let mut hasher = DefaultHasher::new();
    node.fingerprint(&mut hasher);
    hasher.finish()
}

fn with_normalized_time(node: &Node, passed: Option<Alarm>) -> Node {
    let mut node = node.clone();
    node.normalize_time(passed);
    node
}

const DAY: Duration = Duration::from_hours(24);

/// The moments lie all in the past of [`Alarm::ORIGIN`], or all in its future.
#[test]
fn time_shifted_nodes_are_equal_after_normalization() {
    let rings = |at| ALARMS.iter().any(|alarm| alarm.fires_at() == at);
    test_size::run_seeds(test_size::share(4), |seed| {
        for (start, is_past) in [(Instant::default(), true), (Alarm::ORIGIN.after(DAY), false)] {
            let new = |start| RandomRun::new(seed, start, None);
            let (mut run, mut twin) = (new(start), new(start.after(DAY)));
            for step in 0..4_000 {
                run.step();
                twin.step();
                assert!(run.digest == twin.digest, "seed {seed}, step {step}: no twins");
                if step % 20 != 0 {
                    continue;
                }
                for (node, other) in nodes(&run).zip(nodes(&twin)) {
                    let context = format!("seed {seed}, step {step}, {node:?}");
                    assert_ne!(fingerprint(node), fingerprint(other), "{context}");
                    let [node, other] = [node, other].map(|node| with_normalized_time(node, None));
                    assert_eq!(fingerprint(&node), fingerprint(&other), "{context}\n{other:?}");
                    let due = node.deadline();
                    let never = due == Instant::FAR_FUTURE;
                    let at = if is_past { due == Alarm::ORIGIN } else { rings(due) };
                    assert!(at || never, "{due:?}: {context}");
                }
            }
        }
    });
}

/// Alarms ring one after the other, far from the first and the last moment.
#[test]
fn timer_deadlines_are_strictly_ascending() {
    let mut before = Alarm::ORIGIN;
    for alarm in ALARMS {
        assert!(alarm.fires_at() > before, "{alarm:?}");
        before = alarm.fires_at();
    }
    assert!(before.since(Alarm::ORIGIN) < Duration::from_micros(1));
    assert!(Alarm::ORIGIN.since(Instant::default()) > 36_500 * DAY);
    assert!(Instant::FAR_FUTURE.since(Alarm::ORIGIN) > 36_500 * DAY);
}

/// An alarm that has rung is over: the next one is later.
#[test]
fn fired_timer_expires_all_earlier_deadlines() {
    let ends = (1..=40).flat_map(|seed| {
        let mut run = RandomRun::new(seed, Alarm::ORIGIN, None);
        (0..500).for_each(|_| run.step());
        run.cluster.nodes.into_values().map(|it| it.node)
    });
    for node in ends {
        let node = with_normalized_time(&node, None);
        for alarm in ALARMS {
            let later = with_normalized_time(&node, Some(alarm));
            assert!(later.deadline() == Alarm::ORIGIN || later.deadline() > alarm.fires_at());
            // A follower whose disk hangs no longer waits for its election.
            let status = node.status();
            let lacks_vote = node.snapshot_base(status.applied).is_none();
            let hangs = alarm >= Alarm::Disk && (status.durable < status.last.index || lacks_vote);
            if !hangs || node.role().0 == raft_core::RoleKind::Leader {
                assert_eq!(later.deadline() == Alarm::ORIGIN, node.deadline() <= alarm.fires_at());
            }
        }
    }
}

/// The nodes differ only in their logs, or only in the messages that wait to be sent.
#[test]
fn fingerprint_covers_entries_and_queued_messages() {
    let mut run = RandomRun::new(1, Instant::default(), None);
    while run.cluster.leader().is_none() {
        run.step();
    }
    let leader = &run.cluster.nodes[&run.cluster.leader().expect("it was seen just now")].node;
    assert_eq!(leader.role().0, RoleKind::Leader);
    let proposed = |command: u8| {
        let mut node = leader.clone();
        let commands = vec![Bytes::copy_from_slice(&[command])];
        node.propose(run.now, Timestamp(1), commands).expect("a leader takes it");
        node.poll(&mut Output::default());
        fingerprint(&node)
    };
    assert_eq!(proposed(1), proposed(1));
    assert_ne!(proposed(1), proposed(2));
    let mut node = leader.clone();
    node.poll(&mut Output::default());
    node.step(node.deadline(), Input::Timer);
    let (before, mut output) = (fingerprint(&node), Output::default());
    node.poll(&mut output);
    assert!(!output.messages.is_empty() && output.write.is_none(), "{output:?}");
    assert_ne!(fingerprint(&node), before);
}
