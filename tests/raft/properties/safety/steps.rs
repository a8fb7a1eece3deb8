//! The steps that proptest draws, and the commands of a golden script that they become.
//!
//! A step names nodes by their roles, and does nothing where it is impossible. So every list of
//! steps is a case, and keeps most of its meaning while it shrinks.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use raft_core::{Instant, NodeId, RoleKind};
use raft_sim::harness::Cluster;

use super::history::History;
use crate::golden::script::Script;

#[derive(Clone, Debug)]
pub(super) struct Case {
    voters: u64,
    settings: Vec<&'static str>,
    /// After each step, the messages in the network make so many hops.
    steps: Vec<(Step, u8)>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// This and the next two take any one message, so they reorder the network.
    Deliver(usize),
    Drop(usize),
    Duplicate(usize),
    /// Holds back the messages to a node until `Release`.
    Delay(Who),
    Release,
    Tick(u64),
    /// A leader sends a heartbeat, and another node campaigns.
    TimeOut(Who),
    Propose(Who),
    Read {
        at: Who,
        lease: bool,
    },
    /// The disk finishes writes only at `Sync`, until a `Heal` finds one waiting.
    Stall(Who),
    Sync {
        at: Who,
        skip: u8,
    },
    /// So many unsynced writes survive. The node restarts at once, or at `Heal`.
    Crash {
        at: Who,
        survivors: u8,
        restarts: bool,
    },
    Partition(Who, Who),
    /// The leader is cut off, perhaps with an entry that no other node has, and a follower campaigns.
    Failover {
        follower: usize,
        proposes: bool,
    },
    Heal,
    Compact(Who),
    /// Changes these two nodes, or this one: a voter is demoted or removed, a learner promoted, and a
    /// stranger becomes a learner.
    ChangeMembers {
        nodes: [usize; 2],
        removes: bool,
    },
}

/// Numbers count around the running nodes with that role, or around all if there are none.
#[derive(Clone, Copy, Debug)]
enum Who {
    /// The leader with the highest term.
    Leader,
    /// The one with the lowest, which may be deposed without knowing it.
    OldestLeader,
    Follower(usize),
}

pub(super) fn cases() -> impl Strategy<Value = Case> {
    let settings =
        vec!["trailing_bytes_max=0", "append_bytes_max=60", "lease_clock_drift_ppm=1000"];
    let steps = vec((step(), select(&[0, 0, 1, 1, 2, 3, 4, 4, 5, 8][..])), 0..60);
    (steps, select(&[3, 3, 3, 3, 4, 5][..]), subsequence(settings, 0..=3))
        .prop_map(|(steps, voters, settings)| Case { voters, settings, steps })
}

fn step() -> impl Strategy<Value = Step> {
    let (place, flag) = (|| 0..6usize, any::<bool>);
    let follower = || place().prop_map(Who::Follower);
    let leader = || select(&[Who::Leader, Who::OldestLeader][..]);
    let node = || prop_oneof![leader(), follower()];
    prop_oneof![
        2 => place().prop_map(Step::Deliver),
        1 => place().prop_map(Step::Drop),
        1 => place().prop_map(Step::Duplicate),
        2 => node().prop_map(Step::Delay),
        2 => Just(Step::Release),
        1 => (1..320u64).prop_map(Step::Tick),
        4 => node().prop_map(Step::TimeOut),
        6 => leader().prop_map(Step::Propose),
        6 => (prop_oneof![leader(), node()], flag()).prop_map(|(at, lease)| Step::Read { at, lease }),
        2 => node().prop_map(Step::Stall),
        2 => (node(), 0..2u8).prop_map(|(at, skip)| Step::Sync { at, skip }),
        2 => (node(), 0..3u8, prop::bool::weighted(0.8))
            .prop_map(|(at, survivors, restarts)| Step::Crash { at, survivors, restarts }),
        1 => (node(), node()).prop_map(|(one, other)| Step::Partition(one, other)),
        5 => (place(), flag()).prop_map(|(follower, proposes)| Step::Failover { follower, proposes }),
        4 => Just(Step::Heal),
        3 => node().prop_map(Step::Compact),
        3 => ([place(), place()], flag())
            .prop_map(|(nodes, removes)| Step::ChangeMembers { nodes, removes }),
    ]
}

/// Runs commands, and keeps them. Only commands move the cluster, so they replay the run.
#[derive(Default)]
pub(super) struct Run {
    pub(super) commands: Vec<String>,
    pub(super) history: History,
    script: Script,
}

impl Run {
    pub(super) fn command(&mut self, command: impl Into<String>) {
        let command = command.into();
        let block = format!("{command}\n---\n");
        self.commands.push(command);
        let transcript = goldenscript::generate(&mut self.script, &block).unwrap();
        self.history.record(self.script.0.cluster().unwrap(), &transcript);
    }

    pub(super) fn play(&mut self, Case { voters, settings, steps }: &Case) {
        self.command(format!("cluster {voters} {}", settings.join(" ")).trim_end());
        self.command(format!("add {}", voters + 1));
        self.command("timeout 1");
        self.command("stabilize");
        for &(step, hops) in steps {
            self.step(step);
            for _ in 0..hops {
                if !self.script.0.network.is_empty() {
                    self.command("deliver");
                }
            }
        }
    }

    /// Returns `None` as soon as the step is impossible.
    fn step(&mut self, step: Step) -> Option<()> {
        let message = |place: usize| place.checked_rem(self.script.0.network.len());
        match step {
            Step::Deliver(at) => self.command(format!("deliver skip={} n=1", message(at)?)),
            Step::Drop(at) => self.command(format!("drop skip={} n=1", message(at)?)),
            Step::Duplicate(at) => self.command(format!("duplicate skip={} n=1", message(at)?)),
            Step::Delay(to) => {
                let to = self.find(to)?;
                self.script.0.network.iter().find(|it| it.to == to)?;
                self.command(format!("delay to={}", to.get()));
            }
            Step::Release => self.command("release"),
            Step::Tick(time) => self.command(format!("tick {time}ms")),
            Step::TimeOut(at) => self.time_out(self.find(at)?),
            Step::Propose(at) => {
                self.command(format!("propose {} c{}", self.find(at)?.get(), self.commands.len()));
            }
            Step::Read { at, lease } => {
                let kind = if lease { " lease" } else { "" };
                self.command(format!("read {}{kind}", self.find(at)?.get()));
            }
            Step::Stall(at) => self.command(format!("stall {}", self.find(at)?.get())),
            Step::Sync { at, skip } => {
                self.command(format!("sync {} skip={skip} n=1", self.find(at)?.get()));
            }
            Step::Crash { at, survivors, restarts } => {
                let id = self.find(at)?.get();
                self.command(format!("crash {id} survivors={survivors}"));
                if restarts {
                    self.command(format!("restart {id}"));
                }
            }
            Step::Partition(one, other) => {
                let (one, other) = (self.find(one)?.get(), self.find(other)?.get());
                self.command(format!("partition {one} {other}"));
            }
            Step::Failover { follower, proposes } => {
                self.command(format!("partition {}", self.find(Who::Leader)?.get()));
                if proposes {
                    self.step(Step::Propose(Who::Leader));
                }
                self.step(Step::TimeOut(Who::Follower(follower)));
            }
            Step::Heal => self.heal(),
            Step::Compact(at) => self.compact(self.find(at)?),
            Step::ChangeMembers { nodes, removes } => self.change_members(nodes, removes)?,
        }
        Some(())
    }

    fn cluster(&self) -> &Cluster {
        self.script.0.cluster.as_ref().unwrap()
    }

    fn find(&self, who: Who) -> Option<NodeId> {
        let cluster = self.cluster();
        let role = |id: &NodeId| cluster.node(*id).role();
        let mut nodes = cluster.ids();
        nodes.retain(|&id| cluster.is_up(id) && cluster.node(id).membership().contains(id));
        let fits =
            |id: &NodeId| (role(id).0 == RoleKind::Leader) != matches!(who, Who::Follower(_));
        if nodes.iter().any(fits) {
            nodes.retain(fits);
        }
        match who {
            Who::Leader => nodes.into_iter().max_by_key(|id| role(id).1),
            Who::OldestLeader => nodes.into_iter().min_by_key(|id| role(id).1),
            Who::Follower(place) => Some(nodes[place.checked_rem(nodes.len())?]),
        }
    }

    fn time_out(&mut self, id: NodeId) {
        if self.cluster().node(id).deadline() != Instant::FAR_FUTURE {
            self.command(format!("timer {}", id.get()));
        }
    }

    fn heal(&mut self) {
        self.command("heal");
        for id in self.cluster().ids() {
            if !self.cluster().is_up(id) {
                self.command(format!("restart {}", id.get()));
            }
            if !self.cluster().members[&id].disk.queue.is_empty() {
                self.command(format!("unstall {}", id.get()));
            }
        }
        self.step(Step::TimeOut(Who::Leader));
    }

    fn compact(&mut self, id: NodeId) {
        let node = self.cluster().node(id);
        let status = node.status();
        let is_new = status.snapshot.is_none_or(|it| it.position.index < status.applied);
        if is_new && node.snapshot_base(status.applied).is_some() {
            self.command(format!("cut {}", id.get()));
        }
    }

    fn change_members(&mut self, places: [usize; 2], removes: bool) -> Option<()> {
        let (leader, ids) = (self.find(Who::Leader)?, self.cluster().ids());
        let members = self.cluster().node(leader).membership();
        let mut target = members.target();
        for id in places.map(|place| ids[place % ids.len()]) {
            target = if members.learners().contains(&id) {
                target.with_voter(id)
            } else if members.contains(id) && removes {
                target.without(id).ok()?
            } else {
                target.with_learner(id).ok()?
            };
        }
        let target = target.to_string().replace(['{', '}'], "\"");
        self.command(format!("change {} {target} named=true", leader.get()));
        Some(())
    }
}
