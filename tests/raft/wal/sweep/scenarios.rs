//! The scripts that get faults, and the machines on which they begin.

use std::sync::LazyLock;

use raft_wal::Disk as _;
use raft_wal::sim::{Corruption, Operation};

use super::faulty_disk::FaultKind;
use super::machine::Machine;
use super::process::Layout::{self, Separate, Shared, Single};
use super::process::Script;
use super::process::Step::{self, *};
use super::search::Search;

pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) machine: Machine,
    pub(super) script: Script,
}

impl Scenario {
    fn new(name: &'static str, machine: &Machine, script: Script) -> Self {
        Self { name, machine: machine.clone(), script }
    }
}

pub(super) static ALL: LazyLock<Vec<Scenario>> = LazyLock::new(|| {
    let mut all = Vec::new();
    for layout in [Single, Shared, Separate] {
        all.push(Scenario::new("first start", &Machine::new(), script(layout, &[Append])));
        all.push(other_members(layout));
    }
    // The logs of a `SharedDisk` write as a single log does.
    all.extend([Single, Shared].into_iter().flat_map(writes));
    all.extend([Separate, Shared].map(deletion));
    let (single, separate, shared) = (used(Single), used(Separate), used(Shared));
    let without_room = Script { starts_full: true, ..script(Shared, &[Vote]) };
    all.extend([
        Scenario::new("repeated deletion", &separate, script(Separate, &[Delete, Delete])),
        Scenario::new("start without room", &shared, without_room),
        Scenario::new("second group", &shared, Script::new(Shared, 2, &[Append])),
        Scenario::new("import of a single log", &single, Script::new(Shared, 0, &[Append])),
        Scenario::new("import of a separate log", &separate, script(Shared, &[Append])),
        Scenario::new("deletion before an import", &separate, script(Shared, &[Delete, Append])),
        deletion_of_single_log(),
        start_after_failed_deletion(),
    ]);
    all.extend([false, true].map(start_after_failed_first_starts));
    all.extend([Single, Shared].map(commit_index));
    all
});

fn script(layout: Layout, steps: &[Step]) -> Script {
    Script::new(layout, u64::from(layout != Single), steps)
}

/// A log with several segments and two snapshots.
fn used(layout: Layout) -> Machine {
    let long = AppendLong;
    let steps = [long, long, long, Compact, long, long, Compact, Append, Append];
    Machine::new().after(&script(layout, &steps))
}

/// Two starts without a vote, so that the only segment is not the first, and one with other members.
pub(super) fn other_members(layout: Layout) -> Scenario {
    let machine = Machine::new().after(&script(layout, &[Open])).after(&script(layout, &[Open]));
    let joining = Script { members: &[2, 3], ..script(layout, &[Append]) };
    Scenario::new("other members", &machine, joining)
}

fn writes(layout: Layout) -> [Scenario; 8] {
    let used = used(layout);
    let longer =
        used.after(&script(layout, &[AppendLong, AppendLong, AppendLong, AppendLong, Vote]));
    let bad_snapshot = damaged(&longer, "snapshot-", 0, 300);
    let mut bad_segment = damaged(&longer, "segment-", 1, 10_000);
    bad_segment.models.values_mut().for_each(|it| it.may_lose_entries = true);
    [
        Scenario::new("vote and truncation", &used, script(layout, &[Vote, Truncate])),
        Scenario::new("roll", &used, script(layout, &[AppendLong, AppendLong])),
        Scenario::new("compaction", &used, script(layout, &[Append, Compact, Vote])),
        Scenario::new("purge", &used, script(layout, &[Append, Purge, Vote])),
        Scenario::new("install", &used, script(layout, &[Install, Append])),
        Scenario::new("markers", &used, script(layout, &[StoreMarker, MarkJoined])),
        Scenario::new("damaged snapshot", &bad_snapshot, script(layout, &[Append])),
        Scenario::new("damaged segment", &bad_segment, script(layout, &[Append])),
    ]
}

/// The first record makes the file, and the second overwrites it.
fn commit_index(layout: Layout) -> Scenario {
    let steps = [StoreCommit, Append, StoreCommit, Vote];
    Scenario::new("commit index", &used(layout), script(layout, &steps))
}

/// Flips a bit in the file of this kind that has so many newer ones.
fn damaged(machine: &Machine, kind: &str, newer: usize, at: u64) -> Machine {
    let mut machine = machine.clone();
    machine.disk = machine.disk.fork(1);
    let name = machine.disk.names().into_iter().filter(|it| it.contains(kind)).nth_back(newer);
    assert!(machine.disk.corrupt(&name.unwrap(), &Corruption::FlipBit { at, bit: 0 }));
    machine
}

/// The next log has fewer segments than the deleted one, so it replaces none that come back.
pub(super) fn deletion(layout: Layout) -> Scenario {
    Scenario::new("deletion and new log", &used(layout), script(layout, &[Delete, Append]))
}

pub(super) fn deletion_of_single_log() -> Scenario {
    let script = Script::new(Separate, 0, &[Delete, Append]);
    Scenario::new("deletion of a single log", &used(Single), script)
}

/// The name of the tombstone exists only in the memory of the system.
pub(super) fn start_after_failed_deletion() -> Scenario {
    let (used, deletion, mut search) =
        (used(Separate), script(Separate, &[Delete]), Search::new(1));
    let has_tombstone = |machine: &Machine| machine.disk.read("deleting-1").is_some();
    let machine = (search.faults(&used, &deletion).into_iter())
        .filter(|it| (it.0, it.1.kind) == (Operation::SyncDirectory, FaultKind::Error))
        .map(|(_, fault)| used.run(&deletion, Some(fault)).unwrap().0)
        .find(|it| has_tombstone(it) && !has_tombstone(&it.after_power_cut()));
    Scenario::new("start after a failed deletion", &machine.unwrap(), script(Separate, &[Open]))
}

/// The files that a power cut can leave of two first starts of a shared log that have failed: a segment that is
/// not the first, perhaps in the middle of a renaming, beside a `JOURNAL` of the earlier version.
pub(super) fn start_after_failed_first_starts(is_renamed: bool) -> Scenario {
    let before = Machine::new().after(&script(Separate, &[]));
    let machine = before.after(&script(Shared, &[])).after(&script(Shared, &[]));
    machine.disk.put("JOURNAL", before.disk.read("JOURNAL").unwrap());
    if is_renamed {
        let segment = "shared.segment-00000000000000000002";
        machine.disk.rename(segment, &format!("{segment}.renamed")).unwrap();
        machine.disk.sync_directory().unwrap();
    }
    Scenario::new("start after failed first starts", &machine, script(Shared, &[Append]))
}
