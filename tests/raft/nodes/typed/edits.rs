//! Releases that rename or remove a field or a variant.

use std::assert_matches;

use node_tests::simulated::{Cluster, SECOND, TypedNode, advance_time, block_on, simulate};
use raft_grpc::typed::{Context, Replicated};
use raft_grpc::{Fatal, StartError};
use serde::{Deserialize, Serialize};

use super::alarms::{assert_all_equal, assert_no_alarm_logged, wait_for_round};

/// Each optional field is left out until a command sets it, so a test can meet one edit at a time.
mod first {
    use super::*;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(super) struct Poll {
        pub(super) total: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) title: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) motto: Option<String>,
        pub(super) phase: Option<Phase>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Phase {
        Closed,
        Paused,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Command {
        Add(u64),
        Vote { score: u64 },
        Tip { amount: u64, note: String },
        Scale { factor: u64 },
        Double,
        Halve,
        SetTitle(String),
        SetMotto(String),
        Close,
        Pause,
    }

    impl Replicated for Poll {
        type Command = Command;
        type Response = u64;

        fn apply(&mut self, command: Command, _: Context) -> u64 {
            match command {
                Command::Add(amount)
                | Command::Vote { score: amount }
                | Command::Tip { amount, .. } => self.total += amount,
                Command::Scale { factor } => self.total *= factor,
                Command::Double => self.total *= 2,
                Command::Halve => self.total /= 2,
                Command::SetTitle(title) => self.title = Some(title),
                Command::SetMotto(motto) => self.motto = Some(motto),
                Command::Close => self.phase = Some(Phase::Closed),
                Command::Pause => self.phase = Some(Phase::Paused),
            }
            self.total
        }
    }
}

/// Edits the types, and declares nothing. Serde alone would read most of the old bytes, in part.
mod careless {
    use super::*;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(super) struct Poll {
        pub(super) total: u64,
        #[serde(default)]
        heading: Option<String>,
        phase: Option<Phase>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Phase {
        Ended,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Command {
        Add(u64),
        Vote {
            #[serde(default)]
            points: u64,
        },
        Tip {
            amount: u64,
        },
        Scale {
            factor: u64,
            divisor: u64,
        },
        Twice,
    }

    impl Replicated for Poll {
        type Command = Command;
        type Response = u64;

        fn apply(&mut self, command: Command, _: Context) -> u64 {
            match command {
                Command::Add(amount)
                | Command::Vote { points: amount }
                | Command::Tip { amount } => {
                    self.total += amount;
                }
                Command::Scale { factor, divisor } => self.total = self.total * factor / divisor,
                Command::Twice => self.total *= 2,
            }
            self.total
        }
    }
}

/// Makes the same renames and removals of fields in the stated ways.
mod careful {
    use super::*;

    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(super) struct Poll {
        #[serde(rename = "total")]
        pub(super) sum: u64,
        #[serde(default, alias = "title")]
        pub(super) heading: Option<String>,
        pub(super) phase: Option<Phase>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Phase {
        #[serde(alias = "Closed")]
        Ended,
        Paused,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Command {
        #[serde(rename = "Add")]
        Increase(u64),
        Vote {
            #[serde(alias = "score")]
            points: u64,
        },
        Tip {
            amount: u64,
        },
        Scale {
            factor: u64,
            #[serde(default)]
            divisor: Option<u64>,
        },
        #[serde(alias = "Double")]
        Twice,
        Halve,
        SetTitle(String),
        SetMotto(String),
        Close,
        Pause,
    }

    impl Replicated for Poll {
        type Command = Command;
        type Response = u64;

        const RENAMED: &[(&str, &str)] =
            &[("title", "heading"), ("Closed", "Ended"), ("score", "points"), ("Double", "Twice")];
        const REMOVED: &[&str] = &["motto", "Tip.note"];

        fn apply(&mut self, command: Command, _: Context) -> u64 {
            match command {
                Command::Increase(amount)
                | Command::Vote { points: amount }
                | Command::Tip { amount } => self.sum += amount,
                Command::Scale { factor, divisor } => {
                    self.sum = self.sum * factor / divisor.unwrap_or(1);
                }
                Command::Twice => self.sum *= 2,
                Command::Halve => self.sum /= 2,
                Command::SetTitle(title) => self.heading = Some(title),
                Command::SetMotto(_) => {}
                Command::Close => self.phase = Some(Phase::Ended),
                Command::Pause => self.phase = Some(Phase::Paused),
            }
            self.sum
        }
    }
}

use first::Command;

/// A single node, because the tests that use it have many cases.
fn lone_node() -> (Cluster, TypedNode<first::Poll>) {
    let cluster = Cluster::typed().with_config(|config| {
        let own = config.id;
        config.peers.retain(|&id, _| id == own);
    });
    let node = cluster.start_typed(1);
    (cluster, node)
}

#[track_caller]
fn assert_careful_release_has(cluster: &Cluster, old: &first::Poll) {
    let new = cluster.start_typed::<careful::Poll>(1).state();
    let phase = old.phase.as_ref().map(|phase| match phase {
        first::Phase::Closed => careful::Phase::Ended,
        first::Phase::Paused => careful::Phase::Paused,
    });
    assert_eq!(new, careful::Poll { sum: old.total, heading: old.title.clone(), phase });
}

#[test]
fn edited_command_stops_node_with_its_type_and_loses_nothing() {
    for (command, name) in [
        (Command::Vote { score: 4 }, "Vote.score"),
        (Command::Tip { amount: 4, note: "thanks".into() }, "Tip.note"),
        (Command::Scale { factor: 4 }, "divisor"),
        (Command::Double, "Double"),
        (Command::Halve, "Halve"),
    ] {
        simulate(move || {
            let (cluster, node) = lone_node();
            node.call(Command::Add(10)).unwrap();
            node.snapshot().unwrap();
            node.call(command).unwrap();
            node.call(Command::Add(1)).unwrap();
            let before = node.state();

            let edited = cluster.start_typed::<careless::Poll>(1);
            let failure = edited.wait_for_failure();
            assert_matches!(failure, Fatal::UnreadableCommand { .. });
            let text = failure.to_string();
            assert!(text.contains("careless::Command`") && text.contains(name), "{text}");

            assert_eq!(cluster.start_typed::<first::Poll>(1).state(), before);
            assert_careful_release_has(&cluster, &before);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn edited_state_refuses_start_with_its_type_and_loses_nothing() {
    for (command, name) in [
        (Command::SetTitle("lunch".into()), "title"),
        (Command::SetMotto("vote often".into()), "motto"),
        (Command::Close, "Closed"),
        (Command::Pause, "Paused"),
    ] {
        simulate(move || {
            let (cluster, node) = lone_node();
            node.call(Command::Add(10)).unwrap();
            node.call(command).unwrap();
            node.snapshot().unwrap();
            node.call(Command::Add(1)).unwrap();
            let before = node.state();

            let error = cluster.try_start_typed::<careless::Poll>(1).err().expect("it is refused");
            assert_matches!(error, StartError::Snapshot(Fatal::Restore { .. }));
            let text = error.to_string();
            assert!(text.contains("careless::Poll`") && text.contains(name), "{text}");

            assert_eq!(cluster.start_typed::<first::Poll>(1).state(), before);
            assert_careful_release_has(&cluster, &before);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn variant_can_be_removed_once_snapshot_has_replaced_its_commands() {
    simulate(|| {
        let (cluster, node) = lone_node();
        node.call(Command::Add(10)).unwrap();
        node.call(Command::Halve).unwrap();
        node.snapshot().unwrap();
        assert_eq!(cluster.start_typed::<careless::Poll>(1).call(careless::Command::Add(1)), Ok(6));
    });
}

/// Thirty votes, of which each node has another number in its snapshot.
fn vote_with_staggered_snapshots(nodes: &[TypedNode<first::Poll>; 3]) {
    for node in nodes {
        node.snapshot().unwrap();
        (0..10).for_each(|_| _ = node.call(Command::Vote { score: 1 }).unwrap());
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn release_that_cannot_read_log_adds_nothing_to_it() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<first::Poll>();
        vote_with_staggered_snapshots(&nodes);
        let last = nodes[0].last_index();

        cluster.kill_all();
        let edited = [1, 2, 3].map(|number| cluster.start_typed::<careless::Poll>(number));
        let calls = edited.each_ref().map(|node| {
            node.spawn(async |node| node.call(careless::Command::Vote { points: 100 }).await)
        });
        for call in calls {
            assert!(!block_on(call).unwrap_err().may_have_effect());
        }
        advance_time(SECOND);
        // A follower that has not heard of the commit may outlive its majority.
        assert!(edited.iter().any(|node| node.exit_result().is_some()));

        let nodes = cluster.start_all_typed::<first::Poll>();
        assert_eq!(nodes.each_ref().map(|node| node.state().total), [30; 3]);
        assert_eq!(nodes[0].calls_after(last), []);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn declared_edits_read_log_with_both_names() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<first::Poll>();
        let title = Command::SetTitle("score".into());
        for command in [title, Command::SetMotto("vote often".into()), Command::Close] {
            nodes[0].call(command).unwrap();
        }
        vote_with_staggered_snapshots(&nodes);
        nodes[0].call(Command::Tip { amount: 5, note: "thanks".into() }).unwrap();
        assert_eq!(nodes[0].call(Command::Double), Ok(70));

        let nodes = cluster.start_all_typed::<careful::Poll>();
        assert_eq!(nodes[1].call(careful::Command::Vote { points: 5 }), Ok(75));
        assert_eq!(nodes[1].call(careful::Command::Twice), Ok(150));
        nodes[2].snapshot().unwrap();
        let nodes = cluster.start_all_typed::<careful::Poll>();
        let (heading, phase) = (Some("score".into()), Some(careful::Phase::Ended));
        let expected = careful::Poll { sum: 150, heading, phase };
        nodes.iter().for_each(|node| assert_eq!(node.state(), expected));
        wait_for_round();
        assert_all_equal(&nodes);
        assert_no_alarm_logged();
    });
}
