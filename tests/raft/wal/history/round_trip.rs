//! A log returns what was written to it: compared with a twin, over many segments and restarts.

use std::assert_matches;
use std::sync::Arc;

use proptest::prelude::*;
use raft_core::{HardState, Term, Write};
use raft_wal::internal::Log;
use raft_wal::sim::SimDisk;
use raft_wal::{OpenError, SEGMENT_BYTES_MIN, WalError};
use wal_tests::{
    LogModel, Random, command_entry, config, configure, model_from_restored, node, open,
};

#[derive(Clone, Copy, Debug)]
enum Action {
    Append(u8),
    Sync,
    Preallocate,
    /// The process ends; the system goes on.
    Restart,
    /// The log is synced and the power fails.
    SyncAndCrash,
    Close,
}

fn action_strategy() -> impl Strategy<Value = Action> {
    prop_oneof![
        8 => (1..6_u8).prop_map(Action::Append),
        4 => Just(Action::Sync),
        2 => Just(Action::Preallocate),
        1 => Just(Action::Restart),
        1 => Just(Action::SyncAndCrash),
        1 => Just(Action::Close),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(300)))]
    #[test]
    fn log_matches_model_under_random_actions(
        seed: u64,
        short_writes: bool,
        acts in prop::collection::vec(action_strategy(), 1..60),
    ) {
        let mut random = Random(seed);
        let disk = SimDisk::new(seed);
        if short_writes {
            disk.shorten_writes();
        }
        let mut twin = LogModel::default();
        let mut log = open(&disk).unwrap().log;
        for act in acts {
            match act {
                Action::Append(count) => {
                    let writes: Vec<Write> = (0..count).map(|_| {
                        let write = twin.random_write(&mut random);
                        twin.apply(&write);
                        write
                    }).collect();
                    log.append(&writes).unwrap();
                    continue;
                }
                Action::Sync => {
                    log.sync().unwrap();
                    continue;
                }
                Action::Preallocate => {
                    if let Some(job) = log.preallocation_wanted() {
                        log.offer_preallocated(job.run().unwrap());
                    }
                    continue;
                }
                Action::Restart => disk.restart(),
                Action::SyncAndCrash => {
                    log.sync().unwrap();
                    disk.crash();
                }
                Action::Close => log.close().unwrap(),
            }
            let opened = open(&disk).unwrap();
            prop_assert_eq!(&model_from_restored(&opened.restored), &twin);
            prop_assert_eq!(opened.report.torn_bytes, 0);
            log = opened.log;
        }
    }
}

#[test]
fn vote_survives_segment_roll() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    let vote = HardState { term: Term(7), voted_for: Some(node(2)) };
    log.append(&[Write::detached(Some(vote), None, Vec::new())]).unwrap();
    for index in 1..=60 {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 7, 700)])]).unwrap();
    }
    log.sync().unwrap();
    disk.crash();
    let segments = disk.names().iter().filter(|name| name.starts_with("segment-")).count();
    assert!(segments > 3, "{segments}");
    let opened = open(&disk).unwrap();
    assert_eq!(opened.restored.hard_state, vote);
    assert_eq!(opened.restored.entries.len(), 60);
    assert_eq!(opened.report.segments, segments as u64);
}

#[test]
fn oversized_write_gets_longer_segment() {
    let disk = SimDisk::new(2);
    let mut log = open(&disk).unwrap().log;
    let large = 5 * SEGMENT_BYTES_MIN as usize;
    for (index, bytes) in [(1, 10), (2, large), (3, 10)] {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 1, bytes)])]).unwrap();
    }
    log.close().unwrap();
    disk.crash();
    let entries = open(&disk).unwrap().restored.entries;
    assert_eq!(
        entries,
        [command_entry(1, 1, 10), command_entry(2, 1, large), command_entry(3, 1, 10)]
    );
}

#[test]
fn idle_restarts_do_not_grow_directory() {
    let disk = SimDisk::new(3);
    let mut log = open(&disk).unwrap().log;
    for index in 1..=30 {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 1, 900)])]).unwrap();
    }
    log.close().unwrap();
    let size = |disk: &SimDisk| {
        disk.names().iter().map(|name| disk.read(name).unwrap().len()).sum::<usize>()
    };
    let log = open(&disk).unwrap().log;
    let (names, bytes) = (disk.names().len(), size(&disk));
    log.close().unwrap();
    for _ in 0..20 {
        let opened = open(&disk).unwrap();
        assert_eq!(opened.restored.entries.len(), 30);
        opened.log.close().unwrap();
        assert_eq!((disk.names().len(), size(&disk)), (names, bytes));
    }
}

#[test]
fn invalid_write_poisons_log_and_is_not_persisted() {
    let write = |index| Write::detached(None, None, vec![command_entry(index, 2, 5)]);
    for wrong in [
        write(3),
        write(1),
        Write::detached(None, None, vec![command_entry(2, 1, 5)]),
        Write::detached(None, Some(raft_core::LogIndex(9)), Vec::new()),
        Write::detached(None, Some(raft_core::LogIndex(0)), Vec::new()),
        Write::detached(None, None, vec![command_entry(2, 2, 300 << 20)]),
    ] {
        let disk = SimDisk::new(4);
        let mut log = open(&disk).unwrap().log;
        log.append(&[write(1)]).unwrap();
        log.sync().unwrap();
        let refusal = log.append(&[wrong]).unwrap_err();
        assert_matches!(refusal, WalError::Refused { .. });
        assert_matches!(log.append(&[write(2)]), Err(WalError::Poisoned));
        assert_matches!(log.sync(), Err(WalError::Poisoned));
        disk.restart();
        assert_eq!(open(&disk).unwrap().restored.entries, [command_entry(1, 2, 5)]);
    }
}

#[test]
fn full_disk_accepts_votes_and_resumes_when_freed() {
    let disk = SimDisk::new(5);
    let mut log = open(&disk).unwrap().log;
    disk.set_capacity(Some(disk.used_bytes()));
    let mut written = 0;
    let append = |log: &mut Log, index| {
        let write = Write::detached(None, None, vec![command_entry(index, 1, 900)]);
        log.append(&[write]).and_then(|()| log.sync())
    };
    loop {
        if let Some(job) = log.preallocation_wanted() {
            assert!(job.run().is_err_and(|error| error.is_no_space()), "no room to preallocate");
            log.on_preallocation_failure();
        }
        match append(&mut log, written + 1) {
            Ok(()) => written += 1,
            Err(error) => break assert!(error.is_no_space(), "{error}"),
        }
    }
    assert!(written > 2, "the current segment had its room already");
    assert!(!disk.names().iter().any(|name| name.ends_with(".tmp")), "{:?}", disk.names());
    let vote = |term| HardState { term: Term(term), voted_for: Some(node(2)) };
    let mut term = 0;
    let error = loop {
        let write = Write::detached(Some(vote(term + 1)), None, Vec::new());
        match log.append(&[write]).and_then(|()| log.sync()) {
            Ok(()) => term += 1,
            Err(error) => break error,
        }
    };
    assert!(error.is_no_space(), "{error}");
    assert!(term >= 4, "room for {term} votes only");
    assert!(append(&mut log, written + 1).unwrap_err().is_no_space());
    disk.set_capacity(None);
    append(&mut log, written + 1).unwrap();
    disk.crash();
    let restored = open(&disk).unwrap().restored;
    assert_eq!(restored.entries.len() as u64, written + 1);
    assert_eq!(restored.hard_state, vote(term));
}

#[test]
fn directory_of_other_node_is_rejected_unchanged() {
    let disk = SimDisk::new(6);
    open(&disk).unwrap().log.close().unwrap();
    // The first is our temporary file from an interrupted run, the second belongs to another
    // program.
    disk.put("spare-7.tmp", vec![1]);
    disk.put("thesis.tmp", vec![1]);
    let before = disk.names();
    for foreign in [
        configure(config(), |it| it.node = node(2)),
        configure(config(), |it| it.cluster = "other".to_owned()),
    ] {
        let error = Log::open(Arc::new(disk.clone()), &foreign).err().unwrap();
        assert_matches!(error, OpenError::ForeignDirectory { .. });
        assert!(error.is_safety_refusal());
        assert!(error.to_string().contains("n1 of the cluster \"tests\""), "{error}");
    }
    assert_eq!(disk.names(), before);
    open(&disk).unwrap();
    assert!(!disk.names().contains(&"spare-7.tmp".to_owned()));
    assert!(disk.names().contains(&"thesis.tmp".to_owned()));
}

#[test]
fn directory_id_is_stable_and_unique_per_directory() {
    let disk = SimDisk::new(7);
    let first = open(&disk).unwrap().identity;
    disk.crash();
    assert_eq!(open(&disk).unwrap().identity, first);
    assert_ne!(open(&SimDisk::new(8)).unwrap().identity.directory_id, first.directory_id);
}
