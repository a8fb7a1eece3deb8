//! A process that opens the directory, checks each log against its model, and takes the steps of a script.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use raft_core::{
    DurableCommit, GroupId, HardState, Incoming, LogBase, LogIndex, LogPosition, Snapshot, Term,
    Write,
};
use raft_env::sync::recv;
use raft_wal::internal::{Marker, MarkerKind, SharedDisk};
use raft_wal::{Completion, OpenError, SharedLog, Wal, WalConfig, WalError, snapshot_digest};
use wal_tests::{config, configure, members, node};

use super::faulty_disk::FaultyDisk;
use super::model::{Found, LogState, Model};

const SHORT_ENTRY_BYTES: usize = 600;
const SNAPSHOT_CONTENT: [u8; 700] = [7; 700];

/// How a directory keeps its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One [`Wal`].
    Single,
    /// A [`SharedDisk`].
    Separate,
    /// A [`SharedLog`].
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Only opens the log, as every step but `Delete` does first.
    Open,
    Vote,
    Append,
    /// Two to four of these fill a segment.
    AppendLong,
    /// Overwrites the last entry in a new term.
    Truncate,
    /// Takes a snapshot before the last entry, and compacts the log to it.
    Compact,
    /// Compacts, and then rewrites the log.
    Purge,
    Install,
    StoreMarker,
    /// Checks the stored commit index, and stores that of the last entry.
    StoreCommit,
    MarkJoined,
    /// Comes before the log is open. The process goes on after a failure, as a caller may.
    Delete,
}

#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) layout: Layout,
    /// Each takes all steps.
    pub(super) groups: Vec<u64>,
    pub(super) steps: Vec<Step>,
    pub(super) members: &'static [u64],
    /// Whether the disk is full until a shared log has started, or has refused to.
    pub(super) starts_full: bool,
}

impl Script {
    pub(super) fn new(layout: Layout, group: u64, steps: &[Step]) -> Self {
        let (groups, steps) = (vec![group], steps.to_vec());
        Self { layout, groups, steps, members: &[1, 2, 3], starts_full: false }
    }
}

/// Why a process has not reached the end of its script.
#[derive(Debug)]
#[expect(dead_code, reason = "a failed test prints the reasons")]
pub(super) enum Stop {
    /// The log has reported a failure, which is right only after a fault.
    Failed(String),
    Refused(OpenError),
    Wrong(String),
}

impl From<OpenError> for Stop {
    fn from(error: OpenError) -> Self {
        // A group stays in use after its deletion has failed.
        if error.is_disk_failure() || matches!(error, OpenError::GroupInUse { .. }) {
            Self::Failed(error.to_string())
        } else {
            Self::Refused(error)
        }
    }
}

impl From<WalError> for Stop {
    fn from(error: WalError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Runs the script. The process is then killed, and closes nothing.
pub(super) fn run(
    script: &Script,
    disk: &FaultyDisk,
    models: &mut BTreeMap<u64, Model>,
) -> Result<(), Stop> {
    let config = configure(config(), |it| {
        it.membership = members(script.members);
        // The last write gets no marker, and nothing is scrubbed.
        (it.sync_marker_after, it.scrub_interval) = (Duration::from_hours(1), Duration::ZERO);
    });
    let directory = Directory::open(script, disk, &config)?;
    let mut logs = BTreeMap::new();
    let mut take_step = |group, step| {
        let model = models.entry(group).or_default();
        if step == Step::Delete {
            return directory.delete(GroupId(group), model).or_else(|stop| match stop {
                Stop::Failed(_) if disk.has_failed() => Ok(()),
                stop => Err(stop),
            });
        }
        if let Entry::Vacant(place) = logs.entry(group) {
            let config = configure(config.clone(), |it| it.group = GroupId(group));
            place.insert(directory.open_log(&config, model)?);
        }
        logs[&group].take_step(step, model)
    };
    let outcome = (script.groups.iter())
        .try_for_each(|&group| script.steps.iter().try_for_each(|&step| take_step(group, step)));
    // The clock moves once the work in the background is done.
    raft_env::thread::sleep(Duration::from_nanos(1));
    disk.kill();
    outcome
}

enum Directory {
    Single(FaultyDisk),
    Separate(SharedDisk),
    Shared(SharedLog),
}

impl Directory {
    fn open(script: &Script, disk: &FaultyDisk, config: &WalConfig) -> Result<Self, OpenError> {
        Ok(match script.layout {
            Layout::Single => Self::Single(disk.clone()),
            Layout::Separate => Self::Separate(SharedDisk::open_disk(Arc::new(disk.clone()))?),
            Layout::Shared => {
                let open = || SharedLog::open_on(Arc::new(disk.clone()), config, u64::MAX);
                disk.set_full(script.starts_full);
                let log = open();
                disk.set_full(false);
                Self::Shared(match log {
                    Err(error) if script.starts_full && error.is_disk_failure() => open()?,
                    log => log?,
                })
            }
        })
    }

    fn delete(&self, group: GroupId, model: &mut Model) -> Result<(), Stop> {
        model.begin_deletion();
        match self {
            Self::Single(_) => unreachable!("a single log cannot be deleted"),
            Self::Separate(disk) => disk.delete_group(group)?,
            Self::Shared(log) => log.claim(group)?.delete()?,
        }
        model.acknowledge();
        Ok(())
    }

    fn open_log(&self, config: &WalConfig, model: &mut Model) -> Result<OpenLog, Stop> {
        let ((tell, completions), group) = (channel(), config.group);
        let tell = move |completion| drop(tell.send(completion));
        let (opened, tombstone) = match self {
            Self::Single(disk) => {
                (Wal::open_on(Arc::new(disk.clone()), config.clone(), tell)?, Ok(None))
            }
            Self::Separate(disk) => {
                (Wal::open_on(disk.group(group)?, config.clone(), tell)?, disk.tombstone(group))
            }
            Self::Shared(log) => {
                let claim = log.claim(group)?;
                (claim.open(config, tell)?, claim.tombstone())
            }
        };
        let tombstone = match tombstone {
            // A caller need not ask for it, and would write to the log.
            Err(OpenError::GroupInUse { .. }) => None,
            tombstone => tombstone?,
        };
        let id = opened.identity.directory_id;
        let (marker, long_entry_bytes) = match self {
            Self::Shared(log) => (log.marker(group, id, MarkerKind::Contradicted), 30_000),
            _ => (opened.wal.marker(MarkerKind::Contradicted)?, 3_500),
        };
        let deleted_term = tombstone.map_or(Term(0), |it| it.hard_state.term);
        let found = Found { opened: &opened, deleted_term, is_marked: marker.told_by().is_some() };
        model.check(&found).map_err(Stop::Wrong)?;
        let base = LogBase::initial(opened.restored.base.membership);
        Ok(OpenLog { wal: opened.wal, completions, group, id, base, marker, long_entry_bytes })
    }
}

struct OpenLog {
    wal: Wal,
    completions: Receiver<Completion>,
    group: GroupId,
    id: u128,
    base: LogBase,
    marker: Marker,
    long_entry_bytes: usize,
}

impl OpenLog {
    fn take_step(&self, step: Step, model: &mut Model) -> Result<(), Stop> {
        use Step::*;
        let mut state = model.acknowledged.clone();
        if matches!(step, Vote | Truncate | Install | MarkJoined) || state.vote.term == Term(0) {
            state.vote = HardState { term: state.vote.term.next(), voted_for: Some(node(2)) };
        }
        state.origin = Some((self.id, self.base.membership.clone()));
        let (vote, last) = (Some(state.vote), state.last.index.0);
        let append = |entry| Write::detached(vote, None, vec![entry]);
        let write = match step {
            Open | Delete => return Ok(()),
            Compact | Purge => return self.compact(step == Purge, &mut model.acknowledged),
            StoreCommit => return self.store_commit(model),
            StoreMarker => {
                self.marker.store(node(2))?;
                model.acknowledged.is_marked = true;
                return Ok(());
            }
            Vote => Write::detached(vote, None, Vec::new()),
            // The acknowledgement of the next write covers it.
            MarkJoined => {
                self.wal.mark_joined();
                state.has_joined = true;
                Write::detached(vote, None, Vec::new())
            }
            Truncate if last > state.committed => {
                let entry = state.put(last, SHORT_ENTRY_BYTES);
                Write::detached(vote, Some(entry.index), vec![entry])
            }
            Append | Truncate => append(state.put(last + 1, SHORT_ENTRY_BYTES)),
            AppendLong => append(state.put(last + 1, self.long_entry_bytes)),
            Install => {
                let snapshot = self.receive_snapshot(&state)?;
                model.begin(state.clone()); // The vote may become durable alone.
                state.install(snapshot.base.position);
                Write::detached_snapshot(vote, snapshot, Vec::new())
            }
        };
        model.begin(state);
        self.wal.submit(write.for_group(self.group));
        match recv(&self.completions) {
            Some(Completion::Durable(_)) => model.acknowledge(),
            other => return Err(Stop::Failed(format!("{other:?}"))),
        }
        Ok(())
    }

    fn store_commit(&self, model: &mut Model) -> Result<(), Stop> {
        let slot = self.wal.commit_slot()?;
        if let Some(found) = slot.stored().filter(|it| !model.commits.contains(&(self.id, *it))) {
            return Err(Stop::Wrong(format!("this log has never stored {found:?}")));
        }
        let LogState { last, vote, .. } = model.acknowledged;
        let commit = DurableCommit { position: last, term: vote.term };
        model.commits.push((self.id, commit));
        slot.store(commit);
        raft_env::thread::sleep(Duration::from_millis(1200)); // Until it is written and synced.
        Ok(())
    }

    fn compact(&self, purges: bool, state: &mut LogState) -> Result<(), Stop> {
        let last = state.last.index.0;
        let entry = state.entry(last.saturating_sub(1));
        let Some(entry) = entry.filter(|it| it.index.0 > state.committed) else { return Ok(()) };
        state.committed = entry.index.0;
        let base = LogBase { position: entry.position(), ..self.base.clone() };
        let mut writer = self.wal.snapshots().create(base.clone())?;
        writer.write(&SNAPSHOT_CONTENT)?;
        writer.finish()?;
        self.wal.compact(base);
        if purges {
            let (tell, done) = channel();
            self.wal.rewrite_then(vec![state.entry(last).unwrap()], move |it| drop(tell.send(it)));
            recv(&done);
        }
        Ok(())
    }

    /// The snapshot ends within the log, if that has entries to overrule.
    fn receive_snapshot(&self, state: &LogState) -> Result<Snapshot, WalError> {
        let position = LogPosition::new(state.vote.term, LogIndex(state.committed + 2));
        let snapshot = Snapshot {
            base: LogBase { position, ..self.base.clone() },
            length: SNAPSHOT_CONTENT.len() as u64,
            digest: snapshot_digest(&SNAPSHOT_CONTENT),
        };
        let (store, bytes) = (self.wal.snapshots(), SNAPSHOT_CONTENT.to_vec().into());
        store.store(Incoming::Begin(snapshot.clone()))?;
        store.store(Incoming::Chunk { snapshot: snapshot.id(), offset: 0, bytes })?;
        Ok(snapshot)
    }
}
