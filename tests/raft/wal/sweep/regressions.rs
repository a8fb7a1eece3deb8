//! Small slices of the sweep for the quick suite, one for each rule about names that may not be durable.

use std::sync::Arc;

use raft_core::GroupId;
use raft_wal::internal::{Log, SharedDisk};
use raft_wal::sim::Operation;

use super::faulty_disk::FaultKind;
use super::process::Layout::{Separate, Single};
use super::process::{Script, Step};
use super::scenarios::{self, Scenario};
use super::search::{Search, check_sequel};

/// Tries one kind of fault at one kind of call, and only a short sequel.
fn sweep(scenario: &Scenario, kind: FaultKind, operation: Operation, starts_full: bool) {
    let Scenario { name, machine, script } = scenario;
    let (machine, mut search) = (machine.named(name, 0), Search::new(1));
    let sequel = Script { steps: vec![Step::Append], starts_full, ..script.clone() };
    for (hit, fault) in search.faults(&machine, script) {
        if (fault.kind, hit) == (kind, operation) {
            for state in search.new_states(&machine, script, Some(fault)) {
                check_sequel(&state, &sequel);
            }
        }
    }
}

#[test]
fn blank_log_with_other_members_after_failed_directory_sync_keeps_later_writes() {
    sweep(&scenarios::other_members(Single), FaultKind::Error, Operation::SyncDirectory, false);
}

#[test]
fn first_start_after_failed_directory_sync_keeps_writes_on_full_disk() {
    for is_renamed in [false, true] {
        let scenario = scenarios::start_after_failed_first_starts(is_renamed);
        sweep(&scenario, FaultKind::Error, Operation::SyncDirectory, true);
    }
}

#[test]
fn deletion_with_failed_directory_sync_spares_next_log() {
    sweep(&scenarios::deletion(Separate), FaultKind::Error, Operation::SyncDirectory, false);
}

#[test]
fn start_after_failed_deletion_keeps_vote_through_power_cut() {
    let scenario = scenarios::start_after_failed_deletion();
    sweep(&scenario, FaultKind::Kill, Operation::SyncDirectory, false);
}

/// The limit that the sweep excuses, and its remedy.
#[test]
fn group_refused_for_returned_identity_opens_after_second_deletion() {
    let Scenario { machine, script, .. } = scenarios::deletion_of_single_log();
    let deletion = Script { steps: vec![Step::Delete], ..script.clone() };
    let start = Script { steps: vec![Step::Open], ..script };
    let refused = (Search::new(1).faults(&machine, &deletion).into_iter())
        .filter(|it| (it.0, it.1.kind) == (Operation::SyncDirectory, FaultKind::Error))
        .map(|(_, fault)| machine.run(&deletion, Some(fault)).unwrap().0)
        .map(|failed| failed.after(&deletion).after_power_cut())
        .find(|machine| machine.run(&start, None).is_none());
    let shared = SharedDisk::open_disk(Arc::new(refused.unwrap().disk)).unwrap();
    shared.delete_group(GroupId(0)).unwrap();
    assert!(shared.tombstone(GroupId(0)).unwrap().unwrap().is_unknown);
    Log::open(shared.group(GroupId(0)).unwrap(), &wal_tests::config()).unwrap();
}
