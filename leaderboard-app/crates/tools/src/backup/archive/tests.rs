mod retention;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leaderboard_app_ops::health::BackupTrouble;
use leaderboard_app_state::backup::{self, BackupHead};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::types::Score;
use leaderboard_app_state::version::Version;
use raft_grpc::{AppliedEntry, Timestamp};
use raft_wal::sim::{Fault, FaultRule, SimDisk};

use super::erasures::apply_later_erasures;
use super::files::{Files, base_name, segment_name};
use super::manifest::{Directories, Manifest};
use super::point::Point;
use super::replay::Replay;
use super::scrub::verify;
use super::source::Source;
use super::writer::{MachineClocks, Options, Writer};

/// The log has an entry for each second, and the archive a base for every fourth.
const LAST: u64 = 15;

fn id(index: u64) -> EntryId {
    EntryId { index, term: 1, time_ms: 1000 * index }
}

fn entry(index: u64) -> (EntryId, Bytes) {
    let (player, delta) = (&format!("p{index}"), Score::new(1).unwrap());
    (
        id(index),
        Command::from(Action::Vote { board: "default", player, delta }).encode(Version::NEWEST),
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
    open_with(disk, options(Some(keep)))
}

fn options(keep: Option<u64>) -> Options {
    let (keep, base_interval) = (keep.map(Duration::from_secs), Duration::from_secs(4));
    Options { keep, expires_now: false, base_interval }
}

fn open_with(disk: &SimDisk, options: Options) -> io::Result<Writer> {
    let mut writer = Writer::open(Path::new("a"), Arc::new(disk.for_this_boot()), options)?;
    run_scrub(&mut writer).map(|()| writer)
}

fn run_scrub(writer: &mut Writer) -> io::Result<()> {
    let scrub = writer.begin_scrub()?;
    scrub.find_damage(0).map(|damage| writer.end_scrub(&scrub, damage))
}

/// For a writer that was opened at the time 0, and a wall clock that is right.
pub(crate) fn store_at(writer: &mut Writer, batch: &LogBatch, now_ms: u64) -> io::Result<()> {
    let clocks = MachineClocks { wall_ms: now_ms, uptime: Duration::from_millis(now_ms) };
    writer.store(batch, Directories::default(), clocks)
}

fn store(writer: &mut Writer, index: u64) -> io::Result<()> {
    let now = id(index).time_ms;
    let batch = LogBatch {
        cluster: 7,
        previous: id(index - 1),
        entries: vec![entry(index)],
        complete_at_ms: Some(now),
    };
    store_at(writer, &batch, now)?;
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
    let head = BackupHead {
        cluster: "c".to_owned(),
        position: last.position(),
        taken: Timestamp(last.time_ms),
    };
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
    let files = Files::Disk(Arc::new(disk.clone()));
    (Manifest::read(&files).and_then(|it| Source::of_archive(Path::new("a"), files, it.0)))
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
    assert!(source(&disk).unwrap().manifest.leftovers.is_empty());
}

#[test]
fn later_erasure_clears_reason_of_ban_in_past_state_of_version_9() {
    let disk = SimDisk::new(1);
    let (mut writer, mut state) = (open(&disk, 1000).unwrap(), Leaderboard::default());
    let ban = Action::Ban { player: "ann", reason: Some("why"), keeps_scores: true };
    let erasure = Action::RemovePlayer { board: None, player: "ann" };
    for (at, action) in (1..).map(id).zip([Action::RaiseVersion, ban, erasure]) {
        let command = Command::from(action).encode(Version::new(9));
        let (previous, entries) = (id(at.index - 1), vec![(at, command.clone())]);
        let batch = LogBatch { cluster: 7, previous, entries, complete_at_ms: Some(at.time_ms) };
        store_at(&mut writer, &batch, at.time_ms).unwrap();
        state.apply_entry(&AppliedEntry::new(at.position(), Timestamp(at.time_ms), command));
        if at.index == 1 {
            write_base(&mut writer, at, &state).unwrap();
        }
    }
    let source = source(&disk).unwrap();
    let mut past = Replay::at(&source, 2).unwrap();
    assert!(past.state.ban_of("ann").unwrap().reason.is_some());
    apply_later_erasures(&source, &mut past);
    assert_eq!(past.state.ban_of("ann").unwrap().reason, None);
}

#[test]
fn expiry_on_full_disk_leaves_whole_archive() {
    let disk = filled(100);
    let mut writer = open_with(&disk, Options { expires_now: true, ..options(Some(5)) }).unwrap();
    disk.inject(Fault::Full, 0);
    store(&mut writer, LAST + 1).unwrap_err();
    assert!(!disk.names().contains(&base_name(1)));
    verify(&source(&disk).unwrap()).unwrap();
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
    disk.delete(&base_name(1));
    assert!(verify(&source(&disk).unwrap()).is_err());
}

#[test]
fn clocks_that_all_jump_ahead_delete_nothing() {
    let disk = filled(100);
    let complete_at_ms = Some(u64::MAX);
    let batch = LogBatch { cluster: 7, previous: id(LAST), complete_at_ms, entries: Vec::new() };
    store_at(&mut open(&disk, 100).unwrap(), &batch, u64::MAX).unwrap();
    assert_eq!(restore(&disk, Some(Point::Index(1))), Ok(1));
}

#[test]
fn fault_at_any_disk_operation_loses_no_stored_entry() {
    for fault in [Fault::PowerCut, Fault::Error, Fault::Full] {
        for after in test_size::sample(0..220) {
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
            verify(&source(&disk).unwrap()).unwrap();
            assert_eq!(restore(&disk, None), Ok(LAST + 1), "{fault:?} after {after}");
        }
    }
}

#[test]
fn damaged_or_cut_file_gives_right_state_or_last_good_moment() {
    let whole = filled(5);
    for name in whole.names() {
        let bytes = whole.read(&name).unwrap();
        for (at, cuts) in test_size::sample(0..bytes.len()).flat_map(|at| [(at, false), (at, true)])
        {
            let (disk, mut damaged) = (whole.fork(1), bytes.clone());
            damaged[at] ^= 1;
            damaged.truncate(if cuts { at } else { bytes.len() });
            disk.put(&name, damaged);
            assert!(
                name == "ARCHIVE" || verify(&source(&disk).unwrap()).is_err(),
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
                    let has_value = error.contains(&format!(" --at {good} FILE`"));
                    assert_eq!(has_value, error.contains("backup save"), "{error}");
                }
            }
        }
    }
}

#[test]
fn gap_or_damage_makes_new_base_due() {
    let disk = filled(100);
    disk.delete(&segment_name(id(13)));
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
    store_at(&mut open(&disk, 100).unwrap(), &batch, 20_000).unwrap();
    assert!(restore(&disk, Some(Point::Time(19_000))).unwrap_err().contains("a clock was ahead"));
    assert_eq!(restore(&disk, Some(Point::Time(14_500))), Ok(14));
}

#[test]
fn last_millisecond_that_may_be_incomplete_is_refused_with_its_index() {
    let disk = filled(100);
    let entries = vec![entry(LAST + 1)];
    let batch = LogBatch { cluster: 7, previous: id(LAST), entries, complete_at_ms: None };
    store_at(&mut open(&disk, 100).unwrap(), &batch, 16_000).unwrap();
    assert!(restore(&disk, Some(Point::Time(16_000))).unwrap_err().ends_with("index 16"));
}

fn scrub(writer: &mut Writer) -> Option<BackupTrouble> {
    run_scrub(writer).unwrap();
    writer.progress().trouble
}

#[test]
fn damaged_old_base_is_trouble_and_its_moments_keep_the_base_before() {
    let disk = SimDisk::new(1);
    let mut writer = open(&disk, 20).unwrap();
    (1..=LAST).for_each(|index| store(&mut writer, index).unwrap());
    assert_eq!(scrub(&mut writer), None);
    disk.put(&base_name(5), Vec::new());
    assert_eq!(scrub(&mut writer), Some(BackupTrouble::Damaged));
    (LAST + 1..=28).for_each(|index| store(&mut writer, index).unwrap());
    assert_eq!(restore(&disk, Some(Point::Index(8))), Ok(8));
    store(&mut writer, 29).unwrap();
    assert_eq!(scrub(&mut writer), None);
}

#[test]
fn damage_counts_although_base_expires_under_scrub() {
    let disk = SimDisk::new(1);
    let mut writer = open(&disk, 12).unwrap();
    (1..=LAST).for_each(|index| store(&mut writer, index).unwrap());
    let scrub = writer.begin_scrub().unwrap();
    (LAST + 1..=18).for_each(|index| store(&mut writer, index).unwrap());
    writer.end_scrub(&scrub, scrub.find_damage(0).unwrap());
    assert!(!disk.names().contains(&base_name(1)) && writer.progress().trouble.is_none());
    disk.delete(&segment_name(id(9)));
    writer.end_scrub(&scrub, scrub.find_damage(0).unwrap());
    assert_eq!(writer.progress().trouble, Some(BackupTrouble::Damaged));
}

#[test]
fn base_or_expiry_that_is_overdue_is_trouble() {
    let idle = |writer: &mut Writer, wall_ms, uptime| {
        let complete_at_ms = Some(wall_ms);
        let batch =
            LogBatch { cluster: 7, previous: id(LAST), complete_at_ms, entries: Vec::new() };
        let clocks = MachineClocks { wall_ms, uptime: Duration::from_secs(uptime) };
        writer.store(&batch, Directories::default(), clocks).unwrap();
        writer.progress().trouble
    };
    let disk = filled(100);
    let mut writer = open(&disk, 100).unwrap();
    assert_eq!(idle(&mut writer, 20_000, 0), None);
    assert_eq!(idle(&mut writer, 50_000, 30), Some(BackupTrouble::BaseOverdue));
    let mut writer = open_with(&disk, options(None)).unwrap();
    assert_eq!(idle(&mut writer, 200_000, 0), Some(BackupTrouble::ExpiryOverdue));
    assert_eq!(restore(&disk, Some(Point::Index(1))), Ok(1));
    let mut writer = open_with(&disk, Options { expires_now: true, ..options(None) }).unwrap();
    assert_eq!(idle(&mut writer, 200_000, 0), None);
    assert!(!disk.names().contains(&base_name(9)));
}

#[test]
fn outdated_manifest_costs_no_file_until_retention_has_passed() {
    let disk = SimDisk::new(1);
    let mut writer = open(&disk, 30).unwrap();
    (1..=6).for_each(|index| store(&mut writer, index).unwrap());
    let outdated = disk.read("ARCHIVE").unwrap();
    (7..=LAST).for_each(|index| store(&mut writer, index).unwrap());
    disk.put("ARCHIVE", outdated.clone());
    assert!(store(&mut writer, LAST + 1).unwrap_err().to_string().contains("another archive"));
    assert_eq!(disk.read("ARCHIVE"), Some(outdated));

    let later = [segment_name(id(13)), base_name(13)].map(|it| disk.read(&it));
    let count = || disk.names().iter().filter(|it| later.contains(&disk.read(it))).count();
    let mut writer = open(&disk, 30).unwrap();
    (20..30).for_each(|index| store(&mut writer, index).unwrap());
    assert_eq!(count(), 2);
    store(&mut writer, 30).unwrap();
    assert_eq!(count(), 0);
}

#[test]
fn archive_without_recorded_retention_loses_nothing_to_shorter_keep() {
    let disk = filled(100);
    let mut manifest = source(&disk).unwrap().manifest;
    manifest.retention = Default::default();
    manifest.bases.iter_mut().for_each(|it| (it.added_ms, it.until_ms) = (0, 0));
    super::manifest::write_line(&disk, &manifest.encode()).unwrap();
    let batch = LogBatch { cluster: 7, previous: id(LAST), ..LogBatch::default() };
    let clocks = MachineClocks { wall_ms: 16_000, uptime: Duration::from_secs(1) };
    open(&disk, 1).unwrap().store(&batch, Directories::default(), clocks).unwrap();
    assert_eq!(restore(&disk, Some(Point::Index(1))), Ok(1));
    assert!(source(&disk).unwrap().manifest.describe_shortening().is_some());
}
