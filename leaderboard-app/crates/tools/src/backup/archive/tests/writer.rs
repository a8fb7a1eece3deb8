//! Tests of the writer's records, and of the times at which a base is due.

use leaderboard_app_state::board_time::AHEAD_MAX;
use raft_wal::sim::Operation;

use super::*;
use crate::backup::archive::files::set_aside_name;
use crate::backup::archive::manifest::write_line;
use crate::backup::archive::retention::millis;

fn saved(disk: &SimDisk) -> Manifest {
    source(disk).unwrap().manifest
}

/// Nothing has happened after the last entry of [`filled`].
fn store_idle(writer: &mut Writer, now_ms: u64) {
    let complete_at_ms = Some(now_ms);
    let batch = LogBatch { cluster: 7, previous: id(LAST), complete_at_ms, entries: Vec::new() };
    store_at(writer, &batch, now_ms).unwrap();
}

#[test]
fn base_is_due_after_more_than_a_gibibyte_of_log() {
    let disk = filled(100);
    write_line(&disk, &Manifest { log_bytes_since_base: 1 << 30, ..saved(&disk) }.encode())
        .unwrap();
    let mut writer = open(&disk, 100).unwrap();
    assert!(!writer.progress().is_base_due, "it has not read the clocks");
    store_idle(&mut writer, 15_000);
    assert!(!writer.progress().is_base_due);
    let entries = vec![entry(LAST + 1)];
    let batch = LogBatch { cluster: 7, previous: id(LAST), entries, complete_at_ms: None };
    store_at(&mut writer, &batch, 16_000).unwrap();
    assert!(writer.progress().is_base_due);
    assert_eq!(saved(&disk).log_bytes_since_base, (1 << 30) + batch.encode().len() as u64);
}

#[test]
fn due_base_is_overdue_after_its_interval_and_twenty_seconds() {
    let disk = filled(100);
    let mut writer = open(&disk, 100).unwrap();
    for (now_ms, trouble) in
        [(17_000, None), (41_000, None), (41_001, Some(BackupTrouble::BaseOverdue))]
    {
        store_idle(&mut writer, now_ms);
        assert_eq!(writer.progress().trouble, trouble, "at {now_ms}");
    }
}

#[test]
fn idle_archive_reaches_further_every_two_seconds() {
    let disk = filled(100);
    let mut writer = open(&disk, 100).unwrap();
    for (now_ms, reach_ms) in [(16_000, 16_000), (17_999, 16_000), (18_000, 18_000)] {
        store_idle(&mut writer, now_ms);
        assert_eq!(saved(&disk).spans[0].complete_at_ms, reach_ms, "at {now_ms}");
    }
}

#[test]
fn log_that_stays_ahead_of_clock_is_one_period() {
    let disk = filled(100);
    let (mut writer, mut previous) = (open(&disk, 100).unwrap(), id(LAST));
    for (now_ms, time_ms) in
        [(20_000, 20_000 + millis(AHEAD_MAX)), (21_000, 90_000), (22_000, 91_000)]
    {
        let next = EntryId { index: previous.index + 1, time_ms, ..previous };
        let entries = vec![(next, entry(next.index).1)];
        let batch = LogBatch { cluster: 7, previous, entries, complete_at_ms: Some(now_ms) };
        store_at(&mut writer, &batch, now_ms).unwrap();
        previous = next;
    }
    assert_eq!(saved(&disk).stamped_ahead, std::slice::from_ref(&(21_000..=91_000)));
}

#[test]
fn damaged_base_is_replaced_by_one_of_its_index_but_by_no_older_one() {
    let disk = filled(100);
    disk.put(&base_name(13), Vec::new());
    let mut writer = open(&disk, 100).unwrap();
    assert!(take_base(&mut writer, 12).unwrap_err().to_string().contains("older"));
    take_base(&mut writer, 13).unwrap();
    verify(&source(&disk).unwrap()).unwrap();
}

#[test]
fn other_backup_in_place_of_base_is_damage() {
    let (disk, other) = (filled(100), filled(100));
    let bytes = disk.read(&base_name(13)).unwrap().len() as u64;
    assert_eq!(saved(&disk).bases.last().unwrap().bytes, bytes);
    write_base(&mut open(&other, 100).unwrap(), id(13), &state_at(12)).unwrap();
    disk.put(&base_name(13), other.read(&base_name(13)).unwrap());
    let error = verify(&source(&disk).unwrap()).unwrap_err().message;
    assert!(error.contains("another backup has taken its place"), "{error}");
}

#[test]
fn incomplete_base_is_deleted_at_next_start() {
    let disk = filled(100);
    let names = disk.names();
    open(&disk, 100).unwrap().begin_base().unwrap();
    assert_ne!(disk.names(), names);
    open(&disk, 100).unwrap();
    assert_eq!(disk.names(), names);
}

#[test]
fn segment_beyond_outdated_manifest_is_not_overwritten() {
    let disk = SimDisk::new(1);
    let mut writer = open(&disk, 100).unwrap();
    (1..=6).for_each(|index| store(&mut writer, index).unwrap());
    let outdated = disk.read("ARCHIVE").unwrap();
    (7..=LAST).for_each(|index| store(&mut writer, index).unwrap());
    disk.put("ARCHIVE", outdated);
    let name = segment_name(id(9));
    let content = disk.read(&name).unwrap();

    let mut writer = open(&disk, 100).unwrap();
    (7..=10).for_each(|index| store(&mut writer, index).unwrap());
    assert_eq!(restore(&disk, None), Ok(10));
    assert_eq!(disk.read(&set_aside_name(&name, 1)), Some(content));
}

#[test]
fn expired_file_stays_listed_until_it_is_gone() {
    let disk = filled(100);
    let mut writer = open_with(&disk, Options { expires_now: true, ..options(Some(5)) }).unwrap();
    disk.add_fault(FaultRule::new(Fault::Interrupted).on(&[Operation::Remove]).always());
    [16_000, 18_000].into_iter().for_each(|now_ms| store_idle(&mut writer, now_ms));
    assert!(saved(&disk).leftovers.contains_key(&base_name(1)));

    disk.clear_faults();
    assert!(disk.delete(&base_name(5)), "an operator deletes one by hand");
    [20_000, 22_000].into_iter().for_each(|now_ms| store_idle(&mut writer, now_ms));
    assert!(!disk.names().contains(&base_name(1)));
    assert!(saved(&disk).leftovers.is_empty());
}

#[test]
fn base_with_new_inode_number_needs_no_successor_until_removed() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(raft_wal::FileDisk::open(dir.path()).unwrap());
    let options = Options { base_interval: Duration::from_hours(24), ..options(None) };
    let mut writer = Writer::open(dir.path(), disk, options).unwrap();
    run_scrub(&mut writer).unwrap();
    store(&mut writer, LAST).unwrap();

    let (base, copy) = (dir.path().join(base_name(LAST)), dir.path().join("copy"));
    std::fs::copy(&base, &copy).unwrap();
    std::fs::rename(&copy, &base).unwrap();
    store_idle(&mut writer, 100_000);
    assert!(!writer.progress().is_base_due);

    std::fs::remove_file(&base).unwrap();
    store_idle(&mut writer, 200_000);
    assert!(writer.progress().is_base_due);
}
