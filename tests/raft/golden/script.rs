//! Runs golden scripts: each command moves the cluster by one step, and the transcript shows all
//! actions of the nodes. `tests/raft/golden/README.md` explains the commands and the notation.

mod notation;
mod settings;
mod stage;

use std::collections::BTreeMap;
use std::error::Error;
use std::str::FromStr;
use std::time::Duration;

use raft_core::{
    Consistency, DirectoryId, HardState, LogIndex, LogPosition, Membership, NodeId, Term,
};
use raft_sim::harness::transcript;

use stage::Stage;

/// The commands of a script. An argument `ID` is the number of a node.
#[derive(goldenscript::Command)]
pub enum Command {
    /// `cluster NODES [SETTING=VALUE]...`: nodes 1 to NODES, never run before. SETTING is a field of
    /// `raft_core::Config`.
    Cluster(u64, #[arg(key, many, optional)] Vec<(String, String)>),
    /// `add ID`: starts a node that has never run, and waits to become a member.
    Add(Id),
    /// `state ID term=N [vote=ID] [log="TERM TERM ..."]`: the node starts with this state on its
    /// disk. With only `term=0` it starts with a new directory, to join the cluster under its old
    /// number.
    State {
        id: Id,
        #[arg(key)]
        term: u64,
        #[arg(key)]
        vote: Option<Id>,
        #[arg(key)]
        log: Option<Terms>,
    },
    /// `drift ID [fast_ppm=N] [slow_ppm=N]`: the node's clock is wrong by this many millionths,
    /// from the start.
    Drift {
        id: Id,
        #[arg(key, optional)]
        fast_ppm: u32,
        #[arg(key, optional)]
        slow_ppm: u32,
    },
    /// `tick 50ms`: time passes, and the timers that expire fire in order.
    Tick(Milliseconds),
    /// `run 50ms`: time passes, and messages arrive as soon as they are sent.
    Run(Milliseconds),
    /// `heartbeat ID`: time passes until the leader sends its next heartbeat.
    Heartbeat(Id),
    /// `timeout ID`: time passes until the node campaigns, or steps down as leader. Only its own
    /// timers run.
    Timeout(Id),
    /// `timer ID`: time passes until the next timer of the node fires, whatever it is for.
    Timer(Id),
    /// `ended ID ID...`: the other nodes learn that the first one has ended.
    Ended(Id, Vec<Id>),
    /// `deliver [from=ID] [to=ID] [skip=N] [n=N]`: messages in the network arrive, oldest first.
    /// The messages that they cause stay in the network.
    Deliver(#[arg(key, many, optional)] MessageFilter),
    /// `drop ...`: like `deliver`, but the messages are lost.
    Drop(#[arg(key, many, optional)] MessageFilter),
    /// `duplicate ...`: adds a copy of each message to the network.
    Duplicate(#[arg(key, many, optional)] MessageFilter),
    /// `delay ...`: holds messages back until `release`.
    Delay(#[arg(key, many, optional)] MessageFilter),
    /// `release`: returns delayed messages to the network.
    Release,
    /// `garble ...`: corrupts a byte in the chunks of snapshots among the messages.
    Garble(#[arg(key, many, optional)] MessageFilter),
    /// `stabilize`: messages arrive until none is left.
    Stabilize,
    /// `partition ID...`: messages between these nodes and the others are lost from now on.
    Partition(Vec<Id>),
    /// `cut_link ID ID`: messages between these two nodes are lost from now on.
    CutLink(Id, Id),
    /// `cut_one_way FROM TO`: messages in this direction are lost, but not in the other.
    CutOneWay(Id, Id),
    /// `heal`: every link works again.
    Heal,
    /// `stall ID`: the disk accepts writes and finishes none.
    Stall(Id),
    /// `sync ID [skip=N] [n=N]`: a stalled disk finishes pending writes, oldest first.
    Sync {
        id: Id,
        #[arg(key, optional)]
        skip: usize,
        #[arg(key)]
        n: Option<usize>,
    },
    /// `unstall ID`: the disk finishes all pending writes, and from now on every write at once.
    Unstall(Id),
    /// `stall_chunks ID`: chunks of snapshots are neither read nor stored.
    StallChunks(Id),
    /// `unstall_chunks ID`: chunks are read and stored again, including those that wait.
    UnstallChunks(Id),
    /// `slow ID`: the state machine accepts entries and reports none as applied.
    Slow(Id),
    /// `apply ID`: the state machine reports all entries as applied, and from now on every entry at
    /// once.
    Apply(Id),
    /// `busy ID`: the driver gives inputs to the node, but does not poll it.
    Busy(Id),
    /// `poll ID`: the driver of a busy node polls it once, and from now on after every input.
    Poll(Id),
    /// `crash ID [survivors=N]`: the node crashes and loses its unfinished writes, except the N
    /// oldest.
    Crash {
        id: Id,
        #[arg(key, optional)]
        survivors: usize,
    },
    /// `damage ID keep=N`: the disk of a stopped node has lost all entries after the N oldest in
    /// its log, and was repaired.
    Damage {
        id: Id,
        #[arg(key)]
        keep: usize,
    },
    /// `deleted ID cluster=N index=N term=N`: a stopped node has deleted a log of that cluster,
    /// which ended with this entry.
    Deleted {
        id: Id,
        #[arg(key)]
        cluster: u64,
        #[arg(key)]
        index: u64,
        #[arg(key)]
        term: u64,
    },
    /// `origin ID cluster=N`: the messages that `>` makes up for the node come from that cluster.
    Origin {
        id: Id,
        #[arg(key)]
        cluster: u64,
    },
    /// `restart ID`: the node restarts from its disk.
    Restart(Id),
    /// `propose ID COMMAND...`: proposes these commands together.
    Propose(Id, Vec<String>),
    /// `change ID "n1 n2 learning n3" [expected=N] [named=true]`: a membership change. If it is
    /// `named`, it records the ids of the cluster and of all directories, as a driver must.
    Change {
        id: Id,
        target: Members,
        #[arg(key)]
        expected: Option<u64>,
        #[arg(key, optional)]
        named: bool,
    },
    /// `transfer ID [to=ID]`: the node transfers its leadership.
    Transfer {
        id: Id,
        #[arg(key)]
        to: Option<Id>,
    },
    /// `prefer ID PEER N`: how much the leader's driver wants this peer as a successor.
    Prefer(Id, Id, u16),
    /// `cut ID`: the node takes a snapshot of its applied state.
    Cut(Id),
    /// `read ID [lease] [at_least=N]`: a linearizable read, a read that trusts a lease, or a read
    /// at an index.
    Read {
        id: Id,
        lease: Option<Lease>,
        #[arg(key)]
        at_least: Option<u64>,
    },
    /// `status [ID]...`: shows the state of nodes, and for leaders that of their peers.
    Status(#[arg(optional)] Vec<Id>),
    /// `log [ID]...`: shows the logs of nodes.
    Log(#[arg(optional)] Vec<Id>),
    /// `network`: shows the messages in the network.
    Network,
    /// `> n2@1 → n1 RequestVote last=0@0`: this message arrives, even if no node has sent it.
    #[command(other)]
    Arrive(goldenscript::Command),
}

/// A node in a script, given by its number.
#[derive(Clone, Copy)]
pub struct Id(NodeId);

impl FromStr for Id {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let id = text.parse().ok().and_then(NodeId::new);
        id.map(Self).ok_or_else(|| format!("a node is a number from 1, not {text:?}"))
    }
}

/// Members in the notation of the core, without the braces.
pub struct Members(Membership);

impl FromStr for Members {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        notation::parse_membership(&format!("{{{text}}}")).map(Self)
    }
}

/// The word `lease`.
pub struct Lease;

impl FromStr for Lease {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        (text == "lease").then_some(Self).ok_or_else(|| format!("no kind of read: {text}"))
    }
}

/// The terms of a log's entries.
pub struct Terms(Vec<Term>);

impl FromStr for Terms {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let terms = text.split_whitespace().map(|term| term.parse().map(Term));
        terms.collect::<Result<_, _>>().map(Self)
    }
}

/// A time such as `50ms`.
pub struct Milliseconds(Duration);

impl FromStr for Milliseconds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.strip_suffix("ms").and_then(|text| text.parse().ok());
        let millis = number.ok_or_else(|| format!("a time is like 50ms, not {text:?}"))?;
        Ok(Self(Duration::from_millis(millis)))
    }
}

/// A selection of messages in the network: `from=ID`, `to=ID`, `skip=N`, `n=N`.
type MessageFilter = BTreeMap<String, u64>;

/// Runs one script.
#[derive(Default)]
pub struct Script(pub Stage);

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(
        &mut self,
        command: &Command,
        _context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        dispatch(&mut self.0, command)?;
        Ok(std::mem::take(&mut self.0.transcript))
    }
}

fn dispatch(stage: &mut Stage, command: &Command) -> Result<(), Box<dyn Error>> {
    match command {
        Command::Deliver(which) => stage.deliver(which)?,
        Command::Drop(which) => stage.drop_messages(which)?,
        Command::Duplicate(which) => stage.duplicate(which)?,
        Command::Delay(which) => stage.delay(which)?,
        Command::Garble(which) => stage.corrupt_chunks(which)?,
        Command::Release => stage.release_delayed(),
        Command::Stabilize => stage.stabilize()?,
        Command::Partition(side) => stage.partition(side.iter().map(|Id(id)| *id).collect()),
        Command::CutLink(Id(one), Id(other)) => stage.block_link(*one, *other),
        Command::CutOneWay(Id(from), Id(to)) => stage.block_one_way(*from, *to),
        Command::Heal => stage.heal(),
        Command::Tick(Milliseconds(time)) => stage.tick(*time, false)?,
        Command::Run(Milliseconds(time)) => stage.tick(*time, true)?,
        Command::Heartbeat(Id(id)) => stage.heartbeat(*id)?,
        Command::Timeout(Id(id)) => stage.fire_timer_until_role_change(*id)?,
        Command::Timer(Id(id)) => stage.fire_next_timer(*id)?,
        Command::Busy(Id(id)) => stage.suspend_polling(*id),
        Command::Poll(Id(id)) => stage.poll(*id)?,
        Command::Status(ids) => {
            stage.print_nodes(ids.iter().map(|Id(id)| *id), transcript::status)?;
        }
        Command::Log(ids) => stage.print_nodes(ids.iter().map(|Id(id)| *id), transcript::log)?,
        Command::Network => stage.print_network(),
        Command::Arrive(raw) => {
            stage.cluster()?.checker.disable_spec();
            stage.deliver_one(notation::parse_envelope(&raw.name)?)?;
        }
        of_one_node => dispatch_to_node(stage, of_one_node)?,
    }
    Ok(())
}

/// Runs a command for the disk, state machine or clients of one node.
fn dispatch_to_node(stage: &mut Stage, command: &Command) -> Result<(), Box<dyn Error>> {
    match command {
        Command::Cluster(size, settings) => stage.start(*size, settings)?,
        Command::Add(Id(id)) => stage.add_node(*id)?,
        Command::State { id: Id(id), term, vote, log } => {
            let voted_for = vote.map(|Id(id)| id);
            let terms = log.as_ref().map_or(&[][..], |Terms(terms)| terms);
            stage.restart_with_disk(*id, HardState { term: Term(*term), voted_for }, terms)?;
        }
        Command::Drift { id: Id(id), fast_ppm, slow_ppm } => {
            stage.set_drift(*id, i64::from(*fast_ppm) - i64::from(*slow_ppm))?;
        }
        Command::Ended(Id(ended), told) => {
            for Id(id) in told {
                stage.notify_peer_gone(*id, *ended)?;
            }
        }
        Command::Stall(Id(id)) => stage.stall_disk(*id),
        Command::Sync { id: Id(id), skip, n } => stage.sync(*id, *skip, *n)?,
        Command::Unstall(Id(id)) => stage.unstall_disk(*id)?,
        Command::StallChunks(Id(id)) => stage.stall_chunks(*id),
        Command::UnstallChunks(Id(id)) => stage.unstall_chunks(*id)?,
        Command::Slow(Id(id)) => stage.stall_apply(*id),
        Command::Apply(Id(id)) => stage.resume_apply(*id)?,
        Command::Crash { id: Id(id), survivors } => stage.crash(*id, *survivors)?,
        Command::Damage { id: Id(id), keep } => stage.cluster()?.damage(*id, *keep),
        Command::Deleted { id: Id(id), cluster, index, term } => {
            let cluster = DirectoryId::new((*cluster).into()).ok_or("no cluster has the id 0")?;
            let member = stage.cluster()?.members.get_mut(id).ok_or("there is no such node")?;
            member.losses.push((cluster, LogPosition::new(Term(*term), LogIndex(*index))));
        }
        Command::Origin { id: Id(id), cluster } => {
            stage.cluster()?.set_origin(*id, DirectoryId::new((*cluster).into()));
        }
        Command::Restart(Id(id)) => stage.cluster()?.restart(*id)?,
        Command::Propose(Id(id), commands) => stage.propose(*id, commands)?,
        Command::Change { id: Id(id), target: Members(target), expected, named } => {
            stage.change_membership(*id, target, expected.map(LogIndex), *named)?;
        }
        Command::Transfer { id: Id(id), to } => stage.transfer(*id, to.map(|Id(to)| to))?,
        Command::Prefer(Id(id), Id(peer), preference) => stage.prefer(*id, *peer, *preference)?,
        Command::Cut(Id(id)) => stage.take_snapshot(*id)?,
        Command::Read { id: Id(id), lease, at_least } => {
            let consistency = match (at_least, lease) {
                (Some(index), _) => Consistency::AtLeast(LogIndex(*index)),
                (None, Some(Lease)) => Consistency::Lease,
                (None, None) => Consistency::Linearizable,
            };
            stage.read(*id, consistency)?;
        }
        _ => unreachable!("dispatch knows the others"),
    }
    Ok(())
}
