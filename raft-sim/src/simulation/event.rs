//! The events of a simulation, their handlers, and their names in a trace. The last line of a
//! failed run names its event.

use std::fmt;
use std::time::Duration;

use raft_core::{Envelope, Input, LogIndex, NodeId, Origin};

use super::Simulation;
use super::traffic::Traffic;
use crate::machine::Workload;

/// Links that go up and down in turns.
#[derive(Clone, Debug)]
pub(super) struct FlappingLinks {
    pub links: Vec<(NodeId, NodeId)>,
    /// How many more changes there are; `None` means for ever.
    pub left: Option<u32>,
    /// The number of the current cut.
    pub down: Option<u64>,
}

/// An event in the queue.
#[derive(Clone, Debug)]
pub(super) enum SimEvent {
    Deliver(Envelope),
    /// A message that has waited at a paused node, while a new node took the number of its sender.
    FromFormerNode(Envelope, Origin),
    /// The disk of a node finishes its queued operations, if the node is still in this boot.
    Sync(NodeId, u64),
    /// A node is polled, if it is still in this boot and waits for that.
    Poll(NodeId, u64),
    Applied(NodeId, u64, LogIndex),
    /// A node in this boot reads a snapshot chunk for a peer, or stores an arrived one.
    ReadChunk(NodeId, u64),
    Store(NodeId, u64),
    /// A node in this boot takes a snapshot.
    Cut(NodeId, u64),
    /// The log of a node in this boot was idle for a while.
    SyncMarker(NodeId, u64),
    /// Some node scrubs its log: it reads again what it wrote long ago.
    Scrub,
    /// A disk fault happens; or this disk has room again.
    DiskFault,
    Room(NodeId),
    /// The first node is gone for good, and the second replaces it.
    Replace(NodeId, NodeId),
    /// An operator changes the members, transfers leadership, or takes a snapshot that is not due.
    Operator,
    /// This node receives no messages for a while.
    Deafen(NodeId),
    Restart(NodeId),
    /// The first node is told that the second has ended.
    PeerGone(NodeId, NodeId),
    /// A partition of any shape begins; or the one with this number heals.
    Partition,
    Heal(u64),
    Flap(FlappingLinks),
    /// The next leader is to be left behind. The number is how many more times the simulation may
    /// look for one.
    LeaveBehind(u32),
    /// A message that was held back, with the boots of its sender and its receiver at that time.
    Late(Envelope, (u64, u64)),
    Pause(NodeId),
    Resume(NodeId),
    /// This node crashes in a storm.
    Storm(NodeId),
    /// An operator changes the members while a snapshot is fetched.
    Change,
    Stranger,
    /// A node in this boot calls the other members.
    Dial(NodeId, u64),
    /// The wall clock of this node is right again.
    ClockRight(NodeId),
    /// Nodes that are broken for ever repeat old messages.
    Stale,
    Crash(NodeId, u64),
    /// A message between a client and a node.
    Traffic(Traffic),
    Fault,
}

impl<W: Workload> Simulation<W> {
    /// Handles an event.
    pub(super) fn handle_event(&mut self, happening: SimEvent) {
        let is_current = |id: NodeId, boot: u64| {
            self.is_running(id) && self.cluster.members.get(&id).is_some_and(|it| it.boots == boot)
        };
        match happening {
            SimEvent::Deliver(envelope) => self.deliver(envelope),
            SimEvent::FromFormerNode(envelope, origin) => self.deliver_former(envelope, origin),
            SimEvent::Sync(id, boot) if is_current(id, boot) => self.sync_disk(id),
            SimEvent::Poll(id, boot) if is_current(id, boot) && self.unpolled.contains(&id) => {
                self.poll(id);
            }
            SimEvent::Applied(id, boot, index) if is_current(id, boot) => self.apply(id, index),
            // A paused node does all this when it resumes.
            SimEvent::ReadChunk(id, boot) if is_current(id, boot) => {
                self.cluster.read_chunk(id);
                self.flag_damaged_snapshot(id);
                self.poll_soon(id);
            }
            SimEvent::Store(id, boot) if is_current(id, boot) => self.store_incoming(id),
            SimEvent::Cut(id, boot) if is_current(id, boot) => self.take_snapshot(id),
            SimEvent::SyncMarker(id, boot) if is_current(id, boot) => self.write_sync_marker(id),
            SimEvent::Scrub => self.scrub(),
            SimEvent::DiskFault => self.inject_disk_fault(),
            SimEvent::Room(id) => self.free_disk_space(id),
            SimEvent::Replace(old, new) => self.replace_member(old, new),
            SimEvent::Operator => self.run_operator_action(),
            SimEvent::Deafen(id) => self.block_inbound(id),
            SimEvent::Sync(id, _)
            | SimEvent::Poll(id, _)
            | SimEvent::Applied(id, ..)
            | SimEvent::ReadChunk(id, _)
            | SimEvent::Store(id, _)
            | SimEvent::Cut(id, _)
            | SimEvent::SyncMarker(id, _)
                if self.paused.contains(&id) =>
            {
                self.trouble.held.entry(id).or_default().push(happening);
            }
            SimEvent::Sync(..)
            | SimEvent::Poll(..)
            | SimEvent::Applied(..)
            | SimEvent::ReadChunk(..)
            | SimEvent::Store(..)
            | SimEvent::Cut(..)
            | SimEvent::SyncMarker(..) => {}
            SimEvent::Restart(id) => self.restart(id),
            SimEvent::PeerGone(id, ended) => self.notify_peer_gone(id, ended),
            SimEvent::Partition => self.random_partition(),
            SimEvent::Heal(number) => self.heal_partition(number),
            SimEvent::Flap(flapping) => self.toggle_links(flapping),
            SimEvent::LeaveBehind(tries) => self.isolate_leader_until_compaction(tries),
            SimEvent::Late(envelope, boots) => self.deliver_late(envelope, boots),
            SimEvent::Storm(id) => self.crash_during_restart_storm(id),
            SimEvent::Change => self.reconfigure_during_snapshot(),
            SimEvent::Stranger => self.inject_invalid_message(),
            SimEvent::Dial(id, boot) => self.dial_peers(id, boot),
            SimEvent::ClockRight(id) => self.set_clock_skew(id, Duration::ZERO),
            SimEvent::Stale => self.replay_stale_messages(),
            SimEvent::Pause(id) => self.pause(id),
            SimEvent::Resume(id) => self.resume(id),
            SimEvent::Crash(id, boot) => self.crash_during_chaos(id, boot),
            SimEvent::Traffic(traffic) => self.on_client_traffic(traffic),
            SimEvent::Fault => self.inject_fault(),
        }
    }

    fn crash_during_chaos(&mut self, id: NodeId, boot: u64) {
        if self.chaos && self.cluster.members.get(&id).is_some_and(|it| it.boots == boot) {
            self.crash(id);
        }
    }

    /// Tells a node that nothing listens at the address of `ended`.
    fn notify_peer_gone(&mut self, id: NodeId, ended: NodeId) {
        if self.is_running(id) {
            self.cluster.step(id, Input::PeerGone(ended));
            self.poll_soon(id);
        }
    }
}

impl fmt::Display for SimEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deliver(envelope) => write!(f, "{envelope} is delivered"),
            Self::FromFormerNode(envelope, _) => {
                write!(f, "{envelope} of a former node is delivered")
            }
            Self::Late(envelope, _) => write!(f, "{envelope}, which was held back, is delivered"),
            Self::Sync(id, _) => write!(f, "the disk of {id} does what it was given"),
            Self::Poll(id, _) => write!(f, "{id} is polled"),
            Self::Applied(id, _, index) => write!(f, "the machine of {id} applies up to {index}"),
            Self::ReadChunk(id, _) => write!(f, "{id} reads a piece of a snapshot for a peer"),
            Self::Store(id, _) => write!(f, "{id} stores a piece of a snapshot"),
            Self::Cut(id, _) => write!(f, "{id} cuts a snapshot"),
            Self::SyncMarker(id, _) => write!(f, "{id} marks what is durable in its log"),
            Self::Scrub => f.write_str("a node reads again what it wrote long ago"),
            Self::DiskFault => f.write_str("something about a disk goes wrong"),
            Self::Room(id) => write!(f, "the disk of {id} has room again"),
            Self::Replace(old, new) => write!(f, "{new} takes the place of {old}"),
            Self::Operator => f.write_str("an operator does something"),
            Self::Change => f.write_str("an operator wants other members"),
            Self::Deafen(id) => write!(f, "{id} is made deaf"),
            Self::Restart(id) => write!(f, "{id} starts"),
            Self::PeerGone(id, ended) => write!(f, "{id} is told that {ended} has ended"),
            Self::Partition => f.write_str("links are cut"),
            Self::Heal(number) => write!(f, "partition {number} heals"),
            Self::Flap(_) => f.write_str("a flapping link goes up or down"),
            Self::LeaveBehind(_) => f.write_str("a leader is left behind"),
            Self::Pause(id) => write!(f, "{id} pauses"),
            Self::Resume(id) => write!(f, "{id} goes on after a pause"),
            Self::Storm(id) => write!(f, "{id} crashes in a storm"),
            Self::Crash(id, _) => write!(f, "{id} crashes"),
            Self::Stranger => f.write_str("a stranger speaks"),
            Self::Dial(id, _) => write!(f, "{id} calls the others"),
            Self::ClockRight(id) => write!(f, "the wall clock of {id} is right"),
            Self::Stale => f.write_str("old messages are said again"),
            Self::Traffic(traffic) => write!(f, "{traffic} arrives"),
            Self::Fault => f.write_str("a fault is made"),
        }
    }
}
