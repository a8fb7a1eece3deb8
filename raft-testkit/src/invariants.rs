//! Invariants that need no luck: each holds at a step of a node, whether or not a fault follows.
//!
//! | step | what must hold |
//! |---|---|
//! | a node starts | after a power cut, it still knows which entries damage may have taken |
//! | a node starts | its term, its vote and what it has acknowledged in that term have not gone back |
//! | a vote leaves | it is the only one of this directory in its term, whatever restarts lie between |
//! | a message leaves | after a power cut, the disk has its term, its vote, and the entries that it acknowledges |
//! | a node campaigns with an empty log | each initial member has had a log without a commit since this log began |
//! | a node stores its commit index | after a power cut, the disk has that entry and that term |
//! | a leader commits | a majority has acknowledged the entry; the leader counts only if its disk has it |
//! | a node leads | its log has all that the leaders of earlier terms have committed |
//! | a node commits | no node of its cluster has committed another entry at that index |
//! | a proposal is superseded | the node has committed its index, or an entry of a later term |
//! | an entry is applied, or a proposal is not | a command is in the log at most as often as it was proposed without the answer "not applied" |

mod bootstraps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use raft_core::{DurableCommit, Entry, HardState, Payload, Restored};
use raft_env::sync::lock;
use raft_grpc::{
    DirectoryId, Fact, GroupId, Inspector, LogIndex, LogPosition, Membership, NodeId, RoleKind,
    Status, Term, Timestamp,
};
use raft_wal::sim::SimDisk;
use xxhash_rust::xxh3::xxh3_128;

use crate::disk::DiskControl;
use bootstraps::Bootstraps;

/// The record of all nodes of a world. It is kept from the beginning, so that checks can begin later.
#[derive(Default)]
pub(crate) struct Invariants {
    pub(crate) is_enabled: bool,
    /// For each group of the hosts, and for the nodes that have only one.
    groups: BTreeMap<Option<GroupId>, GroupRecord>,
}

impl Invariants {
    pub(crate) fn check(&mut self, fact: &Fact, disk: &mut NodeDisk) -> Result<(), String> {
        let record = self.groups.entry(disk.group).or_default();
        record.is_enabled = self.is_enabled;
        let checked = record.check(fact, disk);
        checked.map_err(|why| disk.group.map_or(why.clone(), |group| format!("{why}, in {group}")))
    }
}

#[derive(Default)]
struct GroupRecord {
    is_enabled: bool,
    bootstraps: Bootstraps,
    /// By the id of a directory.
    promises: BTreeMap<u128, Promises>,
    /// The highest acknowledgement by a follower to a leader in a term, and the follower's cluster.
    acknowledged: BTreeMap<(NodeId, NodeId, Term), BTreeMap<Option<DirectoryId>, LogIndex>>,
    committed: BTreeMap<(DirectoryId, LogIndex), Term>,
    /// The last commit by the leader of each term.
    committed_in: BTreeMap<(DirectoryId, Term), LogIndex>,
    /// The timestamp tells the entries of two clusters apart.
    applied: BTreeSet<(LogPosition, Timestamp)>,
    /// By the hash of a command, how many more entries may have it.
    copies: BTreeMap<u128, i64>,
}

impl GroupRecord {
    fn check(&mut self, fact: &Fact, disk: &mut NodeDisk) -> Result<(), String> {
        let checked = match fact {
            &Fact::Sent { from, to, term, vote, acknowledges } => {
                if let Some((index, _)) = acknowledges {
                    let highest = self
                        .acknowledged
                        .entry((from, to, term))
                        .or_default()
                        .entry(disk.cluster)
                        .or_default();
                    *highest = index.max(*highest);
                }
                let promise = DurabilityPromise { term, vote, entry: acknowledges };
                let kept = if self.is_enabled { disk.keeps(promise) } else { Ok(()) };
                let earlier = disk.directory.and_then(|it| self.promises.get_mut(&it));
                let kept = earlier.map_or(Ok(()), |it| it.add(promise)).and(kept);
                kept.map_err(|why| format!("durability: {from} sends {to} {promise:?}, but {why}"))
            }
            &Fact::Recovered { directory, log, joined, hard_state, last, .. } => {
                disk.begin_log(directory, log);
                self.bootstraps.on_start(log);
                let tamperings = count_tamperings(&disk.disk);
                let promises = self.promises.entry(directory).or_default();
                promises.check_start((log, joined), tamperings, hard_state, last)
            }
            Fact::Polled { status, commit_term, cluster } => {
                let leadership = self.check_leader(status, *commit_term, *cluster);
                let bootstrap = self.bootstraps.check_turn(disk.log, status);
                self.check_commit(status, *commit_term, *cluster, disk)
                    .and(leadership)
                    .and(bootstrap)
            }
            &Fact::StoresCommit(DurableCommit { position, term }) if self.is_enabled => {
                let entry = Some((position.index, Some(position.term)));
                let kept = disk.keeps(DurabilityPromise { term, vote: None, entry });
                kept.map_err(|why| {
                    format!("durability: it stores the commit {position}, but {why}")
                })
            }
            &Fact::Started { lost } if self.is_enabled => disk.remembers_loss(lost),
            &Fact::Superseded(proposal) => match disk.commit {
                Some(commit) if commit.index < proposal.index && commit.term <= proposal.term => {
                    Err(format!("outcome: {proposal} is given up, but only {commit} is committed"))
                }
                _ => Ok(()),
            },
            Fact::Proposed(command) => {
                *self.copies.entry(xxh3_128(command)).or_default() += 1;
                Ok(())
            }
            Fact::NotApplied(command) => self.use_up_copy(command),
            Fact::Applied { entry, .. } => self.check_applied(entry, disk.cluster),
            _ => Ok(()),
        };
        checked.or_else(|why| if self.is_enabled { Err(why) } else { Ok(()) })
    }

    fn check_applied(&mut self, entry: &Entry, cluster: Option<DirectoryId>) -> Result<(), String> {
        let position = entry.position();
        self.check_agreement(position, cluster)?;
        match &entry.payload {
            Payload::Command(command) if self.applied.insert((position, entry.timestamp)) => {
                self.use_up_copy(command).map_err(|why| format!("{why}, last at {position}"))
            }
            _ => Ok(()),
        }
    }

    fn check_agreement(
        &mut self,
        position: LogPosition,
        cluster: Option<DirectoryId>,
    ) -> Result<(), String> {
        let LogPosition { term, index } = position;
        let first = cluster.map(|it| *self.committed.entry((it, index)).or_insert(term));
        first.filter(|it| *it != term).map_or(Ok(()), |other| {
            let other = LogPosition::new(other, index);
            Err(format!("agreement: this node commits {position}, another node {other}"))
        })
    }

    fn use_up_copy(&mut self, command: &[u8]) -> Result<(), String> {
        let Some(copies) = self.copies.get_mut(&xxh3_128(command)) else { return Ok(()) };
        *copies -= 1;
        if *copies >= 0 {
            return Ok(());
        }
        let begin = command[..command.len().min(80)].escape_ascii();
        Err(format!(
            "outcome: the log has `{begin}` more often than it was proposed without \"not applied\""
        ))
    }

    /// Leader completeness, by the length of the log: its first entry follows those of earlier terms.
    fn check_leader(
        &mut self,
        status: &Status,
        commit_term: Option<Term>,
        cluster: Option<DirectoryId>,
    ) -> Result<(), String> {
        let &Status { id, role, term, last, commit, .. } = status;
        let (Some(cluster), RoleKind::Leader) = (cluster, role) else { return Ok(()) };
        if commit_term == Some(term) {
            self.committed_in.insert((cluster, term), commit);
        }
        match self.committed_in.range((cluster, Term(0))..(cluster, term)).next_back() {
            Some((&(_, earlier), &index)) if last.index <= index => {
                let missing = LogPosition::new(earlier, index);
                Err(format!("agreement: {id} leads with {last}, but {missing} is committed"))
            }
            _ => Ok(()),
        }
    }

    fn check_commit(
        &mut self,
        status: &Status,
        commit_term: Option<Term>,
        cluster: Option<DirectoryId>,
        disk: &mut NodeDisk,
    ) -> Result<(), String> {
        let &Status { id, role, commit, .. } = status;
        disk.cluster = cluster;
        disk.commit = commit_term.map(|term| LogPosition::new(term, commit));
        let before = disk.last_turn.replace((commit, status.membership.clone()));
        let (Some((earlier, members)), Some(term)) = (before, commit_term) else { return Ok(()) };
        if commit <= earlier {
            return Ok(());
        }
        let position = LogPosition::new(term, commit);
        self.check_agreement(position, cluster)?;
        if !self.is_enabled || role != RoleKind::Leader || term != status.term {
            return Ok(());
        }
        let has_acknowledged = |peer| {
            let mut clusters = self.acknowledged.get(&(peer, id, term)).into_iter().flatten();
            // A node learns the id of its cluster only after its first entries.
            clusters
                .any(|(of, index)| *index >= commit && of.zip(cluster).is_none_or(|(a, b)| a == b))
        };
        // The members may have changed in the same turn, before or after the commit.
        let is_quorum = |with_own: bool| {
            let has = |peer| if peer == id { with_own } else { has_acknowledged(peer) };
            members.is_quorum(has) || status.membership.is_quorum(has)
        };
        if is_quorum(false) {
            return Ok(());
        }
        if !is_quorum(true) {
            return Err(format!(
                "durability: {id} commits {position} without a majority of {members}"
            ));
        }
        let promise = DurabilityPromise { term, vote: None, entry: Some((commit, Some(term))) };
        disk.keeps(promise).map_err(|why| {
            format!("durability: {id} counts itself to commit {position}, but {why}")
        })
    }
}

/// What a node must still know after a power cut.
#[derive(Clone, Copy, Debug)]
struct DurabilityPromise {
    term: Term,
    vote: Option<NodeId>,
    entry: Option<(LogIndex, Option<Term>)>,
}

/// The promises of a directory, through all its starts.
#[derive(Debug, Default)]
struct Promises {
    log: u128,
    /// How often the test had destroyed synced data at the last start.
    tamperings: u64,
    state: HardState,
    /// In that term.
    acknowledged: LogIndex,
}

impl Promises {
    fn add(
        &mut self,
        DurabilityPromise { term, vote, entry }: DurabilityPromise,
    ) -> Result<(), String> {
        if term > self.state.term {
            (self.state, self.acknowledged) = (HardState { term, voted_for: None }, LogIndex(0));
        }
        if term < self.state.term {
            return Ok(());
        }
        self.acknowledged = entry.map_or(self.acknowledged, |it| it.0.max(self.acknowledged));
        match (self.state.voted_for, vote) {
            (Some(first), Some(second)) if first != second => {
                return Err(format!("it has voted for {first} in that term"));
            }
            _ => self.state.voted_for = self.state.voted_for.or(vote),
        }
        Ok(())
    }

    /// A new log takes over the term and the vote only if it has `joined`: another begins a new lineage.
    fn check_start(
        &mut self,
        (log, joined): (u128, bool),
        tamperings: u64,
        found: HardState,
        last: LogIndex,
    ) -> Result<(), String> {
        if tamperings != self.tamperings || log != self.log && !joined {
            *self = Self { log, tamperings, ..Self::default() };
        } else if log != self.log {
            (self.log, self.acknowledged) = (log, LogIndex(0));
        }
        let Self { state, acknowledged, .. } = *self;
        let has_vote = state.voted_for.is_none() || state.voted_for == found.voted_for;
        if found.term > state.term || found.term == state.term && has_vote && last >= acknowledged {
            return Ok(());
        }
        Err(format!(
            "durability: it starts with {found:?} and the entries up to {last}, but it has promised \
             {state:?} and those up to {acknowledged}"
        ))
    }
}

/// A log as a start would find it.
#[derive(Debug, Default)]
struct RecoverableLog {
    state: HardState,
    base: LogIndex,
    /// Of the entries after the base.
    terms: Vec<Term>,
}

impl RecoverableLog {
    fn keeps(&self, DurabilityPromise { term, vote, entry }: DurabilityPromise) -> bool {
        let has = |(index, term): (LogIndex, Option<Term>)| {
            let Some(offset) = index.0.checked_sub(self.base.0 + 1) else { return true };
            self.terms.get(offset as usize).is_some_and(|it| term.is_none_or(|term| term == *it))
        };
        // A later term releases the node: its leader may have replaced the entries.
        self.state.term > term
            || self.state.term == term
                && (vote.is_none() || vote == self.state.voted_for)
                && entry.is_none_or(has)
    }
}

/// The disk of one process, and what the checks know of that process.
pub(crate) struct NodeDisk {
    /// The group, if the process is a host.
    group: Option<GroupId>,
    directory: Option<u128>,
    log: u128,
    disk: SimDisk,
    control: Arc<Mutex<DiskControl>>,
    /// How often the test had destroyed synced data when the process started.
    tamperings: u64,
    /// The last reading, which is renewed only for a promise that goes beyond it.
    durable: RecoverableLog,
    /// The commit index and the members.
    last_turn: Option<(LogIndex, Membership)>,
    commit: Option<LogPosition>,
    cluster: Option<DirectoryId>,
}

impl NodeDisk {
    pub(crate) fn new(disk: SimDisk, control: Arc<Mutex<DiskControl>>) -> Self {
        Self {
            group: None,
            directory: None,
            log: 0,
            tamperings: count_tamperings(&disk),
            disk,
            control,
            durable: RecoverableLog::default(),
            last_turn: None,
            commit: None,
            cluster: None,
        }
    }

    /// The same disk, for one group of a host.
    pub(crate) fn for_group(&self, group: GroupId) -> Self {
        let new = Self::new(self.disk.clone(), Arc::clone(&self.control));
        Self { group: Some(group), tamperings: self.tamperings, ..new }
    }

    /// A process can start a node, or a group, more than once.
    fn begin_log(&mut self, directory: u128, log: u128) {
        self.log = log;
        (self.directory, self.durable) = (Some(directory), RecoverableLog::default());
        (self.last_turn, self.commit, self.cluster) = (None, None, None);
    }

    fn keeps(&mut self, promise: DurabilityPromise) -> Result<(), String> {
        if self.durable.keeps(promise) || self.is_tampered_with() {
            return Ok(());
        }
        let log = self.recover_after_power_cut()?;
        let terms = log.entries.iter().map(|entry| entry.term).collect();
        self.durable =
            RecoverableLog { state: log.hard_state, base: log.base.position.index, terms };
        if self.durable.keeps(promise) {
            return Ok(());
        }
        let last = log.entries.last().map_or(log.base.position, Entry::position);
        Err(format!("after a power cut it has {:?} and the entries up to {last}", log.hard_state))
    }

    fn remembers_loss(&self, lost: LogPosition) -> Result<(), String> {
        // If the test has damaged the disk again, it may no longer open.
        let log = (lost > LogPosition::ZERO).then(|| self.recover_after_power_cut().ok());
        let Some(log) = log.flatten() else { return Ok(()) };
        let last = log.entries.last().map_or(log.base.position, Entry::position);
        (log.lost.max(last) >= lost).ok_or_else(|| {
            format!(
                "durability: the entries up to {lost} are lost, but the next start forgets that"
            )
        })
    }

    fn recover_after_power_cut(&self) -> Result<Restored, String> {
        let synced = Arc::new(self.disk.after_power_cut(0, |_| false));
        let inspector = Inspector::on(synced, "data");
        let recovered = match self.group {
            Some(group) => inspector.group(group).and_then(Inspector::recover),
            None => inspector.recover(),
        };
        let recovered = recovered.map_err(|why| format!("after a power cut it fails: {why}"))?;
        Ok(recovered.ok_or("after a power cut it has no log")?.restored)
    }

    /// Whether the test has destroyed synced data, and no start has had the chance to repair that.
    fn is_tampered_with(&self) -> bool {
        count_tamperings(&self.disk) > self.tamperings || lock(&self.control).is_deleted
    }
}

fn count_tamperings(disk: &SimDisk) -> u64 {
    let stats = disk.stats();
    stats.damages + stats.lost_writes + stats.misplaced_writes
}
