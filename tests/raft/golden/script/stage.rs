//! The cluster of a script, with its network, disks and clock. Each command has a method.

mod network;
mod requests;
mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use raft_core::{
    Config, Entry, Envelope, Event, HardState, Input, Instant, LogIndex, Node, NodeId, Payload,
    RoleKind, Term, Timestamp,
};

use super::{MessageFilter, settings};
use raft_sim::harness::{Cluster, Effects, n, transcript};

/// A command that takes more steps than this does not end.
const STEPS_MAX: usize = 1000;

type Outcome = Result<(), Box<dyn Error>>;

/// A cluster and its environment.
#[derive(Default)]
pub struct Stage {
    /// The output since the runner last took it.
    pub transcript: String,
    pub cluster: Option<Cluster>,
    /// The messages in the network, oldest first.
    pub network: Vec<Envelope>,
    delayed: Vec<Envelope>,
    /// One side of the partition. Empty if there is none.
    partition: BTreeSet<NodeId>,
    /// Links on which messages from the first node to the second are lost.
    cut: BTreeSet<(NodeId, NodeId)>,
    stalled: BTreeSet<NodeId>,
    stalled_chunks: BTreeSet<NodeId>,
    /// Nodes whose state machines apply nothing, with the last entry that each got.
    slow: BTreeMap<NodeId, Option<LogIndex>>,
    busy: BTreeSet<NodeId>,
}

impl Stage {
    pub fn start(&mut self, size: u64, settings: &[(String, String)]) -> Outcome {
        let settings = settings.to_vec();
        settings::apply_settings(&mut Config::new(n(1), 0), &settings)?;
        *self = Self::default();
        self.cluster = Some(Cluster::in_memory(size, move |id, boot_id| {
            // The seeds are fixed and far apart, so that a script gives the same result in every
            // run.
            let mut config = Config::new(id, id.get() * 1000 + boot_id);
            settings::apply_settings(&mut config, &settings).expect("checked above");
            config
        }));
        Ok(())
    }

    pub fn add_node(&mut self, id: NodeId) -> Outcome {
        self.cluster()?.add(id);
        Ok(())
    }

    /// Restarts a node with this hard state and log on its disk. The entries are no-ops.
    pub fn restart_with_disk(
        &mut self,
        id: NodeId,
        hard_state: HardState,
        terms: &[Term],
    ) -> Outcome {
        let cluster = self.cluster()?;
        cluster.checker.disable_spec();
        cluster.crash(id, 0);
        if hard_state == HardState::default() && terms.is_empty() {
            cluster.replace(id);
            return Ok(cluster.restart(id)?);
        }
        let member = cluster.members.get_mut(&id).expect("it crashed just now");
        let disk = &mut member.disk.durable;
        disk.hard_state = hard_state;
        disk.entries =
            (1..).map(LogIndex).zip(terms).map(|(index, &term)| noop(index, term)).collect();
        Ok(cluster.restart(id)?)
    }

    /// Makes the clock of a node fast by this many millionths.
    pub fn set_drift(&mut self, id: NodeId, ppm: i64) -> Outcome {
        let cluster = self.cluster()?;
        if cluster.now != Instant::default() {
            return Err("a clock goes wrong from the start, before time passes".into());
        }
        if !cluster.members.contains_key(&id) {
            return Err("there is no such node".into());
        }
        cluster.set_drift(id, ppm);
        Ok(())
    }

    /// Lets time pass. If `connected`, messages arrive at once.
    pub fn tick(&mut self, time: Duration, connected: bool) -> Outcome {
        let until = self.cluster()?.now.after(time);
        for _ in 0..STEPS_MAX {
            let cluster = self.cluster()?;
            let running = cluster.ids().into_iter().filter(|&id| cluster.is_up(id));
            let next = running.map(|id| (deadline(cluster, id), id)).min();
            let Some((deadline, id)) = next.filter(|&(deadline, _)| deadline <= until) else {
                cluster.now = until;
                return Ok(());
            };
            self.fire_timer(id, deadline)?;
            if connected {
                self.stabilize()?;
            }
        }
        Err("the timers run out again and again".into())
    }

    pub fn heartbeat(&mut self, id: NodeId) -> Outcome {
        let cluster = self.cluster()?;
        if cluster.node(id).role().0 != RoleKind::Leader {
            return Err(format!("{id} does not lead").into());
        }
        self.fire_next_timer(id)
    }

    pub fn fire_next_timer(&mut self, id: NodeId) -> Outcome {
        let deadline = deadline(self.cluster()?, id);
        if deadline == Instant::FAR_FUTURE {
            return Err(format!("{id} has no timer").into());
        }
        self.fire_timer(id, deadline)?;
        Ok(())
    }

    pub fn fire_timer_until_role_change(&mut self, id: NodeId) -> Outcome {
        for _ in 0..STEPS_MAX {
            let deadline = deadline(self.cluster()?, id);
            if deadline == Instant::FAR_FUTURE {
                break;
            }
            let events = self.fire_timer(id, deadline)?;
            if events.iter().any(|event| matches!(event, Event::Role { .. })) {
                return Ok(());
            }
        }
        Err(format!("{id} never campaigns").into())
    }

    /// Fires the timer of a node at `deadline`, or now if that has passed.
    fn fire_timer(&mut self, id: NodeId, deadline: Instant) -> Result<Vec<Event>, Box<dyn Error>> {
        let cluster = self.cluster()?;
        cluster.now = cluster.now.max(deadline);
        cluster.step(id, Input::Timer);
        self.poll_until_idle(id)
    }

    pub fn notify_peer_gone(&mut self, id: NodeId, ended: NodeId) -> Outcome {
        self.cluster()?.step(id, Input::PeerGone(ended));
        self.poll_until_idle(id)?;
        Ok(())
    }

    pub fn suspend_polling(&mut self, id: NodeId) {
        self.busy.insert(id);
    }

    pub fn poll(&mut self, id: NodeId) -> Outcome {
        self.busy.remove(&id);
        self.poll_until_idle(id)?;
        Ok(())
    }

    /// Shows a line for each of these nodes, or for all.
    pub fn print_nodes(
        &mut self,
        ids: impl Iterator<Item = NodeId>,
        line: impl Fn(&Node) -> String,
    ) -> Outcome {
        let mut ids: Vec<NodeId> = ids.collect();
        let cluster = self.cluster()?;
        if ids.is_empty() {
            ids = cluster.ids();
        }
        let show = |&id: &NodeId| match &cluster.members.get(&id)?.node {
            Some(node) => Some(line(node)),
            None => Some(format!("{id} does not run")),
        };
        let lines: Vec<String> = ids.iter().filter_map(show).collect();
        self.print(format_args!("{}", lines.join("\n")));
        Ok(())
    }

    /// Polls a node until it has nothing more to do, unless its driver is busy. Its disk and its
    /// state machine finish everything at once, unless they are stalled.
    fn poll_until_idle(&mut self, id: NodeId) -> Result<Vec<Event>, Box<dyn Error>> {
        let mut events = Vec::new();
        for _ in 0..STEPS_MAX {
            if self.busy.contains(&id) {
                return Ok(events);
            }
            let stalled = self.stalled.contains(&id);
            let effects = self.cluster()?.poll(id);
            let restored = effects.restore.as_ref().map(raft_core::Snapshot::index);
            let applied = effects.committed.last().map(|entry| entry.index).or(restored);
            let applied = match self.slow.get_mut(&id) {
                Some(given) => {
                    *given = applied.or(*given);
                    None
                }
                None => applied,
            };
            let wrote = effects.wrote;
            events.extend(self.record_effects(id, effects)?);
            if !stalled {
                self.finish_writes(id, 0, usize::MAX)?;
            }
            if let Some(index) = applied {
                self.cluster()?.apply(id, index);
            }
            let moved = self.process_chunks(id)?;
            if (stalled || !wrote) && applied.is_none() && !moved {
                return Ok(events);
            }
        }
        Err(format!("{id} never comes to rest").into())
    }

    /// Adds a node's actions to the transcript, and its messages to the network.
    fn record_effects(
        &mut self,
        id: NodeId,
        effects: Effects,
    ) -> Result<Vec<Event>, Box<dyn Error>> {
        let Effects {
            messages,
            restore,
            committed,
            reads,
            proposals,
            changes,
            snapshot_due,
            events,
            wrote,
            chunks: _,
            incoming: _,
            compacted: _,
        } = effects;
        for event in &events {
            if transcript::shows(event) {
                self.print(format_args!("{}", transcript::event(id, event)));
            }
        }
        if wrote {
            let queue = &self.cluster()?.members[&id].disk.queue;
            let write = queue.back().map_or_else(String::new, transcript::write);
            let verb = if self.stalled.contains(&id) { "hands over" } else { "writes" };
            self.print(format_args!("{id} {verb} {write}"));
        }
        for envelope in messages {
            self.send(envelope);
        }
        if let Some(snapshot) = restore {
            self.print(format_args!("{id} restores {}", snapshot.id()));
        }
        if !committed.is_empty() {
            self.print(format_args!("{id} commits {}", transcript::entries(&committed)));
        }
        for outcome in &proposals {
            self.print(format_args!("{id} {}", transcript::proposal(outcome)));
        }
        for outcome in &changes {
            self.print(format_args!("{id} {}", transcript::change(outcome)));
        }
        for outcome in &reads {
            self.print(format_args!("{id} {}", transcript::read(outcome)));
        }
        if snapshot_due {
            self.print(format_args!("{id} asks for a snapshot to be cut"));
        }
        Ok(events)
    }

    fn print(&mut self, line: std::fmt::Arguments<'_>) {
        let line = line.to_string();
        if !line.is_empty() {
            self.transcript.push_str(&line);
            self.transcript.push('\n');
        }
    }

    pub fn cluster(&mut self) -> Result<&mut Cluster, Box<dyn Error>> {
        self.cluster.as_mut().ok_or_else(|| "a script begins with `cluster N`".into())
    }
}

/// The time at which the timer of a node fires. With a correct clock it is known to the nanosecond.
fn deadline(cluster: &Cluster, id: NodeId) -> Instant {
    let is_right = cluster.members[&id].drift_ppm() == 0;
    if is_right { cluster.node(id).deadline() } else { cluster.deadline(id) }
}

fn noop(index: LogIndex, term: Term) -> Entry {
    Entry { index, term, timestamp: Timestamp(0), payload: Payload::Noop }
}
