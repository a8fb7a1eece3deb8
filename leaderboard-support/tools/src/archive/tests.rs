use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leaderboard_app_state::backup::{self, Head};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::model::{Action, Command, EntryId, LogBatch, Version};
use leaderboard_app_state::types::Score;
use raft_grpc::{AppliedEntry, Timestamp};
use raft_wal::sim::{Fault, FaultRule, SimDisk};

use super::files::{Files, base_name, segment_name};
use super::point::Point;
use super::replay::Replay;
use super::source::Source;
use super::writer::{Retention, Writer};

/// The log has an entry for each second, and the archive a base for every fourth.
const LAST: u64 = 15;

fn id(index: u64) -> EntryId {
    EntryId { index, term: 1, time_ms: 1000 * index }
}

fn entry(index: u64) -> (EntryId, Bytes) {
    let (player, delta) = (&format!("p{index}"), Score::new(1).unwrap());
    (
        id(index),
        Command::from(Action::Vote { board: "default", player, delta }).encode(Version::BASE),
    )
}

fn state_at(index: u64) -> Leaderboard {
    let mut state = Leaderboard::default();
    for (id, command) in (1..=index).map(entry) {
        state.apply_entry(&AppliedEntry::new(id.position(), Timestamp(id.time_ms), command));
    }
    state
}

pub(crate) fn open(disk: &SimDisk, keep: u64) -> io::Result<Writer> {
    let [keep, base_interval] = [keep, 4].map(Duration::from_secs);
    Writer::open(Path::new("a"), Arc::new(disk.for_this_life()), Retention { keep, base_interval })
}

fn store(writer: &mut Writer, index: u64) -> io::Result<()> {
    let now = id(index).time_ms;
    let batch = LogBatch {
        cluster: 7,
        previous: id(index - 1),
        entries: vec![entry(index)],
        complete_at_ms: Some(now),
    };
    writer.store(&batch, now)?;
    if writer.progress().is_base_due { take_base(writer, index) } else { Ok(()) }
}

fn take_base(writer: &mut Writer, index: u64) -> io::Result<()> {
    write_base(writer, id(index), &state_at(index))
}

pub(crate) fn write_base(
    writer: &mut Writer,
    last: EntryId,
    state: &Leaderboard,
) -> io::Result<()> {
    let head =
        Head { cluster: "c".to_owned(), position: last.position(), taken: Timestamp(last.time_ms) };
    let (mut base, mut bytes) = (writer.begin_base()?, Vec::new());
    backup::write(&head, &state.capture(), &mut bytes)?;
    base.write(&bytes)?;
    writer.add_base(base.finish()?)
}

fn end(writer: &Writer) -> u64 {
    writer.progress().end.map_or(0, |it| it.1.index)
}

fn filled(keep: u64) -> SimDisk {
    let disk = SimDisk::new(1);
    let mut writer = open(&disk, keep).unwrap();
    (1..=LAST).for_each(|index| store(&mut writer, index).unwrap());
    disk
}

pub(crate) fn source(disk: &SimDisk) -> Result<Source, String> {
    Source::of_archive(Path::new("a"), Files::Disk(Arc::new(disk.clone())))
        .map(|it| it.without_expired(&disk.names()))
        .map_err(|it| it.to_string())
}

/// The index of the restored state, which must be the right one.
fn restore(disk: &SimDisk, point: Option<Point>) -> Result<u64, String> {
    let source = source(disk)?;
    let replay =
        source.resolve(point).and_then(|it| Replay::at(&source, it)).map_err(|it| it.message)?;
    assert_eq!(replay.state.digest(), state_at(replay.last.index).digest());
    Ok(replay.last.index)
}

#[test]
fn archive_has_each_moment_of_its_retention_and_no_older_file() {
    let disk = filled(5);
    for index in 9..LAST {
        for point in
            [Point::Index(index), Point::Time(1000 * index), Point::Time(1000 * index + 999)]
        {
            assert_eq!(restore(&disk, Some(point)), Ok(index), "{point}");
        }
    }
    for point in [Point::Index(8), Point::Index(LAST + 1), Point::Time(8999), Point::Time(15_001)] {
        let error = restore(&disk, Some(point)).unwrap_err();
        assert!(error.contains("(entry 9) to 1970-01-01T00:00:15.000Z (entry 15)"), "{error}");
    }
    assert_eq!(
        disk.names()[1..],
        [base_name(9), base_name(13), segment_name(id(9)), segment_name(id(13))]
    );
}

#[test]
fn expiry_on_full_disk_leaves_whole_archive() {
    let disk = filled(100);
    let mut writer = open(&disk, 5).unwrap();
    disk.inject(Fault::Full, 0);
    store(&mut writer, LAST + 1).unwrap_err();
    assert!(!disk.names().contains(&base_name(1)));
    source(&disk).unwrap().verify_from(0).unwrap();
    assert_eq!(restore(&disk, Some(Point::Index(9))), Ok(9));
    assert!(restore(&disk, Some(Point::Index(8))).unwrap_err().contains("(entry 9) to"));
}

#[test]
fn base_that_manifest_lacks_expires_no_other() {
    let disk = filled(5);
    let mut writer = open(&disk, 5).unwrap();
    disk.add_fault(FaultRule::new(Fault::Full).files("ARCHIVE").always());
    take_base(&mut writer, LAST).unwrap_err();
    assert!(disk.names().contains(&base_name(LAST)));
    store(&mut writer, 100).unwrap_err();
    disk.clear_faults();
    disk.crash();
    open(&disk, 5).unwrap();
    assert_eq!(restore(&disk, None), Ok(LAST));
}

#[test]
fn oldest_base_missing_beside_its_log_is_damage() {
    let disk = filled(100);
    disk.take(&base_name(1));
    assert!(source(&disk).unwrap().verify_from(0).is_err());
}

#[test]
fn clock_that_jumps_ahead_deletes_nothing() {
    let disk = filled(100);
    let batch = LogBatch { cluster: 7, previous: id(LAST), ..LogBatch::default() };
    open(&disk, 100).unwrap().store(&batch, u64::MAX).unwrap();
    assert_eq!(restore(&disk, Some(Point::Index(1))), Ok(1));
}

#[test]
fn fault_at_any_disk_operation_loses_no_stored_entry() {
    for fault in [Fault::PowerCut, Fault::Error, Fault::Full] {
        for after in 0..220 {
            let disk = SimDisk::new(after);
            disk.inject(fault, after);
            let mut writer = open(&disk, 5);
            let stored = writer
                .as_mut()
                .map_or(0, |it| (1..=LAST).take_while(|&index| store(it, index).is_ok()).count());
            disk.clear_faults();
            if writer.is_err() || fault == Fault::PowerCut {
                disk.crash();
                writer = open(&disk, 5);
            }
            let mut writer = writer.unwrap();
            assert!(end(&writer) >= stored as u64, "{fault:?} after {after}");
            (end(&writer) + 1..=LAST + 1).for_each(|index| store(&mut writer, index).unwrap());
            disk.crash();
            source(&disk).unwrap().verify_from(0).unwrap();
            assert_eq!(restore(&disk, None), Ok(LAST + 1), "{fault:?} after {after}");
        }
    }
}

#[test]
fn damaged_or_cut_file_gives_right_state_or_last_good_moment() {
    let whole = filled(5);
    for name in whole.names() {
        let bytes = whole.read(&name).unwrap();
        for (at, cuts) in (0..bytes.len()).flat_map(|at| [(at, false), (at, true)]) {
            let (disk, mut damaged) = (whole.fork(1), bytes.clone());
            damaged[at] ^= 1;
            damaged.truncate(if cuts { at } else { bytes.len() });
            disk.put(&name, damaged);
            assert!(
                name == "ARCHIVE" || source(&disk).unwrap().verify_from(0).is_err(),
                "{name} at {at}"
            );
            match restore(&disk, None) {
                Ok(index) => assert_eq!(index, LAST),
                Err(error) if name == "ARCHIVE" => {
                    assert!(cuts && error.contains("last good moment"));
                }
                Err(error) => {
                    let good = error
                        .rsplit_once("(entry ")
                        .unwrap()
                        .1
                        .trim_end_matches(").")
                        .parse()
                        .unwrap();
                    assert_eq!(restore(&disk, Some(Point::Index(good))), Ok(good));
                }
            }
        }
    }
}

#[test]
fn gap_or_damage_makes_new_base_due() {
    let disk = filled(100);
    disk.take(&segment_name(id(13)));
    let mut writer = open(&disk, 100).unwrap();
    for index in [LAST + 1, LAST + 3] {
        store(&mut writer, index).unwrap();
        assert_eq!(restore(&disk, None), Ok(index));
    }
    let error = restore(&disk, Some(Point::Index(LAST + 2))).unwrap_err();
    assert!(
        error.contains("(entry 16) to 1970-01-01T00:00:18.000Z (entry 18) is missing"),
        "{error}"
    );
}

#[test]
fn time_while_log_was_ahead_is_refused() {
    let disk = filled(100);
    let entries = vec![(EntryId { time_ms: 900_000, ..id(LAST + 1) }, entry(LAST + 1).1)];
    let batch = LogBatch { cluster: 7, previous: id(LAST), entries, complete_at_ms: Some(20_000) };
    open(&disk, 100).unwrap().store(&batch, 20_000).unwrap();
    assert!(restore(&disk, Some(Point::Time(19_000))).unwrap_err().contains("a clock was ahead"));
    assert_eq!(restore(&disk, Some(Point::Time(14_500))), Ok(14));
}
