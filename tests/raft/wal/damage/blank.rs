//! A log without a vote or an entry takes the members with which it is opened.

use std::sync::Arc;

use raft_core::{HardState, Term, Write};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Fault, SimDisk};
use raft_wal::{OpenError, Wal};
use wal_tests::{config, configure, members, open};

fn open_as_joining_node(disk: &SimDisk) -> Result<OpenedLog, OpenError> {
    let joining = configure(config(), |it| it.membership = members(&[2, 3]));
    Log::open(Arc::new(disk.for_this_boot()), &joining)
}

#[test]
fn joining_with_empty_log_is_crash_safe() {
    let disk = SimDisk::new(1);
    let starts = [(); 3].map(|()| open(&disk).unwrap().identity);
    for after in 0.. {
        let copy = disk.fork(after);
        copy.inject(Fault::PowerCut, after);
        let is_done = open_as_joining_node(&copy).is_ok();
        copy.clear_faults();
        copy.crash();
        let OpenedLog { restored, report, identity, .. } = open_as_joining_node(&copy).unwrap();
        assert!(report.joined && restored.is_new() && identity == starts[0], "{after}: {report:?}");
        assert_eq!(restored.base.membership, members(&[2, 3]), "{after}");
        if is_done {
            assert!(after > 10, "only {after} operations");
            return assert!(!open(&copy).unwrap().report.joined, "and back");
        }
    }
}

#[test]
fn join_keeps_membership_of_non_empty_log() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    let state = HardState { term: Term(1), voted_for: None };
    log.append(&[Write::detached(Some(state), None, Vec::new())]).unwrap();
    log.sync().unwrap();
    drop(log);
    let opened = open_as_joining_node(&disk).unwrap();
    assert_eq!(
        (opened.restored.base.membership, opened.report.joined),
        (members(&[1, 2, 3]), false)
    );
}

#[test]
fn joined_flag_survives_power_cut() {
    let disk = SimDisk::new(1);
    let wal = Wal::open_on(Arc::new(disk.for_this_boot()), config(), drop).unwrap().wal;
    wal.mark_joined();
    wal.close().unwrap();
    disk.crash();
    assert!(open(&disk).unwrap().report.joined);
}
