//! A log always belongs to one Raft group.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{
    Config, GroupId, Input, Instant, LogBase, LogIndex, LogPosition, Node, Output, Restored, Term,
    Timestamp, Write,
};
use raft_wal::WalError;
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, SimDisk};
use wal_tests::history::HEADERS;
use wal_tests::{command_entry, config, configure, members, node};

fn open(disk: &SimDisk) -> OpenedLog {
    let config = configure(config(), |it| it.membership = members(&[1]));
    Log::open(Arc::new(disk.for_this_boot()), &config).unwrap()
}

/// Makes a node of this group the leader, as the only voter: writes its vote, and the first entry
/// of its term.
fn write_first_leader_entry(log: &mut Log, group: u64) {
    let mut config = Config::new(node(1), 1);
    config.group = GroupId(group);
    let mut now = Instant::from_nanos(1);
    let mut node = Node::new(config, Restored::empty(members(&[1])), now).unwrap();
    let mut written = 0;
    for _ in 0..100 {
        now = now.after(Duration::from_secs(1));
        node.step(now, Input::Timer);
        loop {
            let mut output = Output::default();
            node.poll(&mut output);
            let Some(write) = output.write.take() else { break };
            assert_eq!(write.group(), GroupId(group));
            written += write.entries().len();
            log.append(std::slice::from_ref(&write)).unwrap();
            log.sync().unwrap();
            node.step(now, Input::Written(write.into_receipt()));
        }
        if written > 0 {
            return;
        }
    }
    panic!("it does not lead");
}

/// The group stays the same after rolls, compactions and restarts.
#[test]
fn write_for_other_raft_group_is_rejected() {
    let base = LogBase {
        position: LogPosition::new(Term(1), LogIndex(1)),
        timestamp: Timestamp(0),
        membership: members(&[1]),
        membership_index: LogIndex(0),
    };
    for compacted in [false, true] {
        let disk = SimDisk::new(1);
        let mut log = open(&disk).log;
        write_first_leader_entry(&mut log, 7);
        if compacted {
            log.compact(&base).unwrap();
        }
        log.close().unwrap();
        disk.restart();
        let OpenedLog { mut log, restored, report, .. } = open(&disk);
        assert_eq!((restored.hard_state.term, report.damage), (Term(1), None));
        // Writes of a cluster with a single group belong to group 0.
        let outcome = log.append(&[Write::detached(None, None, vec![command_entry(2, 1, 10)])]);
        let Err(WalError::Refused { reason }) = outcome else { panic!("{outcome:?}") };
        assert!(reason.contains("in a log of"), "{reason}");
    }
}

/// Also if the damage takes all of its records.
#[test]
fn repaired_log_uses_configured_raft_group() {
    let config = configure(config(), |it| it.group = GroupId(7));
    let disk = SimDisk::new(1);
    let open = || Log::open(Arc::new(disk.for_this_boot()), &config).unwrap();
    let mut log = open().log;
    write_first_leader_entry(&mut log, 7);
    log.close().unwrap();
    disk.restart();
    // The vote, which follows on the mark of the start.
    let segment = disk.names().into_iter().find(|name| name.starts_with("segment-")).unwrap();
    assert!(disk.corrupt(&segment, &Corruption::FlipBit { at: HEADERS + 512 + 200, bit: 1 }));
    for is_damaged in [true, false] {
        let OpenedLog { mut log, restored, report, .. } = open();
        assert_eq!((restored.hard_state.term, report.damage.is_some()), (Term(1), is_damaged));
        if is_damaged {
            write_first_leader_entry(&mut log, 7);
        }
        log.close().unwrap();
        disk.restart();
    }
}

/// A snapshot that replaces the whole log belongs to the same group.
#[test]
fn snapshot_install_keeps_raft_group_id() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).log;
    write_first_leader_entry(&mut log, 7);
    let base = LogBase {
        position: LogPosition::new(Term(1), LogIndex(9)),
        timestamp: Timestamp(0),
        membership: members(&[1]),
        membership_index: LogIndex(0),
    };
    log.snapshots().create(base.clone()).unwrap().finish().unwrap();
    log.close().unwrap();
    disk.restart();
    let OpenedLog { mut log, restored, .. } = open(&disk);
    assert_eq!((restored.base, restored.entries), (base, Vec::new()));
    let outcome = log.append(&[Write::detached(None, None, vec![command_entry(10, 1, 10)])]);
    let Err(WalError::Refused { reason }) = outcome else { panic!("{outcome:?}") };
    assert!(reason.contains("in a log of"), "{reason}");
}
