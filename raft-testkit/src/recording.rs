//! The upgrade test: one release records what it does, and later releases must agree with that.

mod file;
#[cfg(feature = "typed")]
mod meaning;
#[cfg(feature = "typed")]
mod recorder;
#[cfg(feature = "typed")]
mod typed;
#[cfg(feature = "typed")]
mod versions;

use std::collections::BTreeMap;
use std::fmt::{self, Debug};

use bytes::Bytes;
use raft_grpc::{AppliedEntry, Capture, LogIndex, LogPosition, StateMachine, Term, Timestamp};

#[cfg(feature = "typed")]
pub use self::recorder::Recorder;
use crate::difference::first_difference;

const SNAPSHOTS: usize = 4;

/// The start of 2030.
const FIRST_TIMESTAMP: u64 = 1_893_456_000_000;
const MILLIS_PER_COMMAND: u64 = 1000;

/// Upgrade test: the commands, responses and snapshots of one release of a state machine in memory.
///
/// After an upgrade, each node begins at its own snapshot, and applies the later commands with the
/// new code. The nodes agree only if every such way leads to the same state. [`replay`](Self::replay)
/// tries them: it finds a renamed field, and an old command with a new effect.
///
/// [Record](Self::record) and [save](Self::save) one for each release, and keep all the files. It tests
/// only what it has, so use every command, and fill every field and collection.
#[doc(alias = "golden file")]
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recording {
    /// The first has the index 1.
    steps: Vec<RecordedCommand>,
    /// By the number of steps before them.
    snapshots: BTreeMap<usize, Vec<u8>>,
}

#[derive(Clone, PartialEq, Eq)]
struct RecordedCommand {
    command: Bytes,
    response: Bytes,
    /// The `Debug` text of a typed command, and of the state if a snapshot follows. Empty in the
    /// recordings of release 0.1.7.
    texts: Vec<String>,
}

/// How a release disagrees with a [`Recording`]. Commands are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum UpgradeError {
    /// A recording without commands would test nothing.
    #[error("a recording needs at least one command")]
    Empty,
    /// This release cannot read or apply the `command`, for this `reason`.
    #[error("a node would stop at command {command}: {reason}")]
    #[non_exhaustive]
    Command { command: usize, reason: String },
    /// The response to this `command` does not read back, or is too large.
    #[error("the caller of command {command} would get no response: {reason}")]
    #[non_exhaustive]
    ResponseLost { command: usize, reason: String },
    /// This release cannot read, or write again, the snapshot `after` this command.
    #[error("the snapshot after command {after} fails: {reason}")]
    #[non_exhaustive]
    Snapshot { after: usize, reason: String },
    /// A node that begins at the snapshot `after` this command differs from one that applies all.
    #[error(
        "a node that begins at the snapshot after command {after} differs from one that applies all \
         commands: {difference}. An old command has a new effect, a stored field is not read, `apply` is \
         not deterministic, or later commands change a capture, as through an `Arc<Mutex>`. New \
         behaviour needs a new command or a new version"
    )]
    #[non_exhaustive]
    Diverges { after: usize, difference: String },
    /// This release reads the bytes of this `command`, or of the state after it, as another value:
    /// its `Debug` text no longer has this `word`.
    #[error(
        "command {command}, or the state after it, no longer has `{word}`: the same bytes have another \
         meaning. Look for a changed default, and for a variant that has moved. If you have only \
         renamed it, or mean the change, call `Recording::accept`"
    )]
    #[non_exhaustive]
    Meaning { command: usize, word: String },
    /// The response to this `command` is not the recorded one. This is reported only if all states
    /// agree, so a test can accept it for a release that changes responses on purpose.
    #[error("command {command} has another response than was recorded: {difference}")]
    #[non_exhaustive]
    Response { command: usize, difference: String },
    /// This release writes an old command or state in a form that the recorded release may not read.
    #[error(
        "old nodes would stop during a rolling upgrade: {difference}. Leave a field that no release has \
         stored yet out while it has its default (`skip_serializing_if`), or upgrade all nodes at once"
    )]
    #[non_exhaustive]
    StopsOldNodes { difference: String },
    /// Commands of the newer recording, from this `command` on, would pass in a cluster of the older
    /// one's `version`. But they have these `names` of fields and variants, which that recording lacks.
    #[error(
        "old nodes may stop at command {command}: it passes in version {version}, but the recording of \
         that version lacks {names:?}. If that is new, raise `VERSION`, and return it from \
         `version_needed` for such a command. If the old release reads it, list it as known"
    )]
    #[non_exhaustive]
    ForgottenVersion { command: usize, version: u32, names: Vec<String> },
}

/// How a replay compares. Each function describes a difference, or returns `None`.
struct Comparer<'a, S> {
    states: &'a dyn Fn(&S, &S) -> Option<String>,
    /// Takes the recorded response first.
    responses: fn(&[u8], &[u8]) -> Option<String>,
}

impl Recording {
    /// Applies the commands to a new state machine, and takes four snapshots on the way. The entries
    /// have the indexes 1, 2 and so on, and their timestamps are one second apart.
    ///
    /// # Errors
    /// If there is no command, one is not known, or a snapshot fails.
    pub fn record<S: StateMachine>(
        mut machine: S,
        commands: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<Self, UpgradeError> {
        let commands: Vec<Bytes> = commands.into_iter().map(Into::into).collect();
        if commands.is_empty() {
            return Err(UpgradeError::Empty);
        }
        let cuts =
            Vec::from_iter((1..=SNAPSHOTS).map(|n| (n * commands.len()).div_ceil(SNAPSHOTS)));
        let mut recording = Self { steps: Vec::new(), snapshots: BTreeMap::new() };
        for (number, command) in (1..).zip(commands) {
            let response = apply(&mut machine, number, &command)?;
            recording.steps.push(RecordedCommand { command, response, texts: Vec::new() });
            if cuts.contains(&number) {
                recording.snapshots.insert(number, take_snapshot(&machine, number)?);
            }
        }
        Ok(recording)
    }

    /// Checks that this release reaches one state from the start and from each snapshot, also from
    /// a snapshot of its own, and gives the recorded responses.
    ///
    /// `make` returns a new state machine. `view` returns what is compared of the states: all that
    /// commands change, also the fields that are new in this release.
    ///
    /// # Errors
    /// The first disagreement.
    pub fn replay<S: StateMachine, T: PartialEq + Debug>(
        &self,
        make: impl Fn() -> S,
        view: impl Fn(&S) -> T,
    ) -> Result<(), UpgradeError> {
        let states = |first: &S, second: &S| {
            let (first, second) = (view(first), view(second));
            (first != second).then(|| first_difference(&first, &second))
        };
        let responses = |recorded: &[u8], new: &[u8]| {
            let (recorded, new) = (recorded.escape_ascii(), new.escape_ascii());
            recorded.clone().ne(new.clone()).then(|| format!("`{new}` in place of `{recorded}`"))
        };
        self.replay_with(make, &Comparer { states: &states, responses })
    }

    fn replay_with<S: StateMachine>(
        &self,
        make: impl Fn() -> S,
        compare: &Comparer<'_, S>,
    ) -> Result<(), UpgradeError> {
        let (mut from_start, mut from_snapshots) = (make(), Vec::new());
        let (mut changed_response, mut late) = (None, None::<Capture>);
        for (number, RecordedCommand { command, response, .. }) in (1..).zip(&self.steps) {
            let restored = from_snapshots.iter_mut().map(|(_, machine)| machine);
            for machine in restored.chain([&mut from_start]) {
                let difference = (compare.responses)(response, &apply(machine, number, command)?);
                if let Some(difference) = difference {
                    changed_response
                        .get_or_insert(UpgradeError::Response { command: number, difference });
                }
            }
            // A node writes a capture while it applies later commands.
            if let Some(capture) = late.take() {
                let (after, snapshot) = (number - 1, write(capture, number - 1)?);
                let mut restored =
                    make().restore(&mut &snapshot[..]).map_err(|why| failed(after, why))?;
                apply(&mut restored, number, command)?;
                if let Some(difference) = (compare.states)(&restored, &from_start) {
                    return Err(UpgradeError::Diverges { after, difference });
                }
            }
            let Some(recorded) = self.snapshots.get(&number) else { continue };
            late = Some(from_start.snapshot());
            for snapshot in [recorded, &take_snapshot(&from_start, number)?] {
                let restored = make().restore(&mut &snapshot[..]);
                from_snapshots.push((number, restored.map_err(|why| failed(number, why))?));
            }
            for (after, machine) in &from_snapshots {
                if let Some(difference) = (compare.states)(machine, &from_start) {
                    return Err(UpgradeError::Diverges { after: *after, difference });
                }
            }
        }
        changed_response.map_or(Ok(()), Err)
    }
}

impl Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recording").field("commands", &self.steps.len()).finish_non_exhaustive()
    }
}

/// Does with a command what a node does. Its position and time are part of the file's format.
fn apply<S: StateMachine>(
    machine: &mut S,
    number: usize,
    command: &Bytes,
) -> Result<Bytes, UpgradeError> {
    let stop = |reason| UpgradeError::Command { command: number, reason };
    if !S::knows(command) {
        return Err(stop(S::why_unknown(command).unwrap_or_else(|| "it is not known".into())));
    }
    let position = LogPosition::new(Term(1), LogIndex(number as u64));
    let timestamp = Timestamp(FIRST_TIMESTAMP + number as u64 * MILLIS_PER_COMMAND);
    let response = machine.try_apply(&AppliedEntry::new(position, timestamp, command.clone()));
    let ended = response.and_then(|response| machine.end_batch(position).map(|()| response));
    ended.map_err(|error| stop(error.to_string()))
}

fn take_snapshot(machine: &impl StateMachine, after: usize) -> Result<Vec<u8>, UpgradeError> {
    write(machine.snapshot(), after)
}

fn write(capture: Capture, after: usize) -> Result<Vec<u8>, UpgradeError> {
    let mut bytes = Vec::new();
    capture.write(&mut bytes).map_err(|why| failed(after, why))?;
    Ok(bytes)
}

fn failed(after: usize, why: impl fmt::Display) -> UpgradeError {
    UpgradeError::Snapshot { after, reason: why.to_string() }
}
