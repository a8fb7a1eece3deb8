//! Damage at rest is harmless or reported. It never silently changes the log.

use std::sync::Arc;

use proptest::prelude::*;
use raft_core::{DiskEpoch, Entry, HardState, LogPosition, Restored, Term, Write};
use raft_wal::OpenError;
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, Fault, SimDisk};
use wal_tests::{
    LogModel, Random, command_entry, config, configure, model_from_restored, node, open,
};

const SECTOR: usize = 512;
/// The length of both copies of a segment header.
const HEADERS: usize = 2 * 4096;

/// A directory of several segments, and the content of its log.
fn build_directory(seed: u64, writes: usize, clean_shutdown: bool) -> (SimDisk, History) {
    let disk = SimDisk::new(seed);
    let mut random = Random(seed);
    let mut twin = LogModel::default();
    let mut history = vec![twin.clone()];
    let mut log = open(&disk).unwrap().log;
    let vote = HardState { term: Term(3), voted_for: Some(node(2)) };
    let mut writes_left = vec![Write::detached(Some(vote), None, vec![command_entry(1, 3, 600)])];
    for n in 0..=writes {
        let write = writes_left.pop().unwrap_or_else(|| twin.random_write(&mut random));
        twin.apply(&write);
        history.push(twin.clone());
        log.append(&[write]).unwrap();
        log.sync().unwrap();
        if n == writes / 2 {
            // The start writes the tail again, and the log continues.
            disk.restart();
            log = open(&disk).unwrap().log;
        }
    }
    if clean_shutdown {
        log.close().unwrap();
    }
    disk.restart();
    (disk, history)
}

/// The log after each write; the last one is the current log.
type History = Vec<LogModel>;

fn segment_names(disk: &SimDisk) -> Vec<String> {
    let mut names = disk.names();
    names.retain(|name| name.starts_with("segment-"));
    names.sort_by_key(|name| name[name.len() - 20..].to_owned());
    names
}

/// The outcome of opening a damaged directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// The log is the same.
    Same,
    /// The log reports the damage, keeps the vote, and knows how far it may have gone.
    Degraded,
    /// The log refuses to open.
    Refused,
}

/// Opens a damaged copy. It must have the same log, start degraded with the beginning of that log,
/// or refuse.
fn open_once(disk: &SimDisk, history: &[LogModel], damage: &str) -> (Verdict, Option<Restored>) {
    let twin = history.last().unwrap();
    let opened = match open(disk) {
        Ok(opened) => opened,
        Err(error) => {
            assert!(error.is_safety_refusal(), "{damage}: {error}");
            return (Verdict::Refused, None);
        }
    };
    let remembered = model_from_restored(&opened.restored);
    let last = twin.entries.last().map_or_default(Entry::position);
    assert_eq!(remembered.hard_state, twin.hard_state, "{damage}: the vote");
    let verdict = if remembered == *twin {
        assert!(!opened.report.degraded, "{damage}");
        Verdict::Same
    } else {
        // Entries before the damage may have been truncated after it.
        let was_there = |past: &LogModel| past.entries.starts_with(&remembered.entries);
        assert!(history.iter().any(was_there), "{damage}: silently another log");
        assert!(opened.report.degraded && opened.report.damage.is_some(), "{damage}");
        assert_eq!(opened.restored.lost, last, "{damage}");
        assert_eq!(opened.restored.disk_epoch, DiskEpoch(1), "{damage}");
        Verdict::Degraded
    };
    (verdict, Some(opened.restored))
}

/// The same, and the next start must have the same result.
fn open_and_classify(disk: &SimDisk, history: &[LogModel], damage: &str) -> Verdict {
    let (verdict, restored) = open_once(disk, history, damage);
    let Some(restored) = restored else { return verdict };
    disk.crash();
    let again = open(disk).unwrap_or_else(|error| panic!("{damage}: {error}"));
    assert_eq!(
        model_from_restored(&again.restored),
        model_from_restored(&restored),
        "{damage}: later"
    );
    assert_eq!(again.restored.lost, restored.lost, "{damage}: later");
    assert!(!again.report.degraded && again.report.damage.is_none(), "{damage}: repaired once");
    verdict
}

fn assert_rejected(disk: &SimDisk, damage: &str) {
    let error = open(disk).err().unwrap_or_else(|| panic!("{damage} was not noticed"));
    let corrupt = matches!(&error, OpenError::Corrupt { advice, .. } if !advice.is_empty());
    assert!(corrupt, "{damage}: {error}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn byte_flip_after_clean_shutdown_is_harmless_or_reported() {
    flip_every_byte(1, true);
}

#[test]
fn byte_flip_after_crash_is_harmless_or_reported() {
    flip_every_byte(2, false);
}

fn flip_every_byte(seed: u64, clean_shutdown: bool) {
    let (disk, history) = build_directory(seed, 12, clean_shutdown);
    assert!(segment_names(&disk).len() >= 3, "{:?}", disk.names());
    let mut verdicts = [0_u32; 3];
    let thinning = test_size::quick_or_full(5, 1);
    for name in disk.names() {
        let bytes = disk.read(&name).unwrap();
        for at in test_size::sample(0..bytes.len()).step_by(thinning as usize) {
            // In unused space, test only a few offsets.
            let sector = &bytes[at / SECTOR * SECTOR..][..SECTOR];
            if sector.iter().all(|&byte| byte == 0) && at % 97 != 0 {
                continue;
            }
            let copy = disk.fork(at as u64);
            let mut changed = bytes.clone();
            changed[at] ^= 1 << (at % 8);
            copy.put(&name, changed);
            // Only every byte shows that checksums cover all. A repair depends on the batch, not the byte.
            let damage = format!("{name} at {at}");
            let verdict = match at % 13 {
                0 => open_and_classify(&copy, &history, &damage),
                _ => open_once(&copy, &history, &damage).0,
            };
            verdicts[verdict as usize] += 1;
        }
    }
    let [same, degraded, refused] = verdicts;
    // A single changed byte never loses the vote.
    assert!(
        same > test_size::share(1000 / thinning)
            && degraded > test_size::share(5000 / thinning)
            && refused == 0,
        "{verdicts:?}"
    );
}

#[test]
fn sector_corruption_is_harmless_or_reported() {
    let (disk, history) = build_directory(3, 24, true);
    let mut random = Random(3);
    for name in disk.names() {
        let bytes = disk.read(&name).unwrap();
        for start in (0..bytes.len()).step_by(SECTOR * test_size::quick_or_full(17, 1)) {
            let garbage: Vec<u8> = (0..SECTOR).map(|_| random.next() as u8).collect();
            let elsewhere = random.below((bytes.len() / SECTOR) as u64) as usize * SECTOR;
            let misplaced = bytes[elsewhere..elsewhere + SECTOR].to_vec();
            for sector in [vec![0; SECTOR], vec![0xFF; SECTOR], garbage, misplaced] {
                let copy = disk.fork(start as u64);
                let mut changed = bytes.clone();
                changed[start..start + SECTOR].copy_from_slice(&sector);
                copy.put(&name, changed);
                open_and_classify(&copy, &history, &format!("{name}, the sector at {start}"));
            }
        }
    }
}

#[test]
fn missing_segment_is_detected_at_any_position() {
    for (seed, clean_shutdown) in [(4, true), (5, false)] {
        let (disk, history) = build_directory(seed, 40, clean_shutdown);
        let names = segment_names(&disk);
        for name in &names {
            let copy = disk.fork(0);
            assert!(copy.delete(name));
            let verdict = open_and_classify(&copy, &history, &format!("without {name}"));
            // Without the last segment the vote is lost.
            let expected =
                if Some(name) == names.last() { Verdict::Refused } else { Verdict::Degraded };
            assert_eq!(verdict, expected, "without {name}");
        }
        let copy = disk.fork(0);
        names.iter().for_each(|name| assert!(copy.delete(name)));
        assert_rejected(&copy, "without any segment");
        let copy = disk.fork(0);
        assert!(copy.delete("IDENTITY"));
        assert_rejected(&copy, "without an identity");
    }
}

#[test]
fn renamed_duplicated_and_swapped_segments_are_detected() {
    let (disk, history) = build_directory(6, 40, true);
    let names = segment_names(&disk);
    let last_id: u64 = names.last().unwrap()[names[0].len() - 20..].parse().unwrap();
    for (n, name) in names.iter().enumerate() {
        let bytes = disk.read(name).unwrap();
        for other in ["segment-1-1", "segment-of-nothing"] {
            let copy = disk.fork(0);
            copy.put(other, bytes.clone());
            assert_rejected(&copy, &format!("{name} once more as {other}"));
        }
        let beyond = format!("segment-{:020}-{:020}", 7, last_id + 1);
        let copy = disk.fork(0);
        copy.put(&beyond, bytes.clone());
        assert_rejected(&copy, &format!("{name} once more as {beyond}: it could be a newer one"));
        copy.delete(name);
        assert_rejected(&copy, &format!("{name} renamed to {beyond}"));
        for other in test_size::sample(&names[n + 1..]) {
            let copy = disk.fork(0);
            copy.put(name, disk.read(other).unwrap());
            let damage = format!("{other} in place of {name}");
            assert_eq!(open_and_classify(&copy.fork(0), &history, &damage), Verdict::Degraded);
            copy.put(other, bytes.clone());
            let damage = format!("{name} and {other} swapped");
            assert_ne!(open_and_classify(&copy, &history, &damage), Verdict::Same);
        }
    }
}

#[test]
fn segment_from_other_directory_is_detected() {
    let (disk, history) = build_directory(7, 40, true);
    let (other, _) = build_directory(8, 40, true);
    let first = &segment_names(&disk)[0];
    disk.put(first, other.read(&segment_names(&other)[0]).unwrap());
    let verdict = open_and_classify(&disk, &history, "the first segment of another directory");
    assert_eq!(verdict, Verdict::Degraded);
}

#[test]
fn segments_of_other_directory_are_rejected() {
    let (disk, _) = build_directory(7, 40, true);
    let (other, _) = build_directory(8, 40, true);
    segment_names(&disk).iter().for_each(|name| assert!(disk.delete(name)));
    for name in segment_names(&other) {
        disk.put(&name, other.read(&name).unwrap());
    }
    assert_rejected(&disk, "the segments of another directory of the same node");
}

/// The header of the successor has the end of the data, even before the seal is written.
#[test]
fn data_loss_during_segment_roll_is_detected() {
    let disk = SimDisk::new(13);
    let mut log = open(&disk).unwrap().log;
    let mut index = 0;
    while segment_names(&disk).len() < 2 {
        index += 1;
        // A copy of the disk before the write that rolls. The successor's header is added to it
        // later.
        let before = disk.fork(index);
        log.append(&[Write::detached(None, None, vec![command_entry(index, 1, 900)])]).unwrap();
        log.sync().unwrap();
        if segment_names(&disk).len() == 2 {
            let [first, second] = <[String; 2]>::try_from(segment_names(&disk)).unwrap();
            let mut successor = disk.read(&second).unwrap();
            successor[HEADERS..].fill(0);
            let unsealed = before.read(&first).unwrap();
            before.put(&second, successor);
            let history = [model_from_restored(&open(&before.fork(1)).unwrap().restored)];
            assert_eq!(history[0].last_index(), index - 1, "the roll alone changes nothing");
            let written = unsealed.chunks(SECTOR).rposition(|sector| sector != [0; SECTOR]);
            let mut lost = unsealed.clone();
            lost[written.unwrap() * SECTOR..].fill(0);
            before.put(&first, lost);
            let verdict =
                open_and_classify(&before, &history, "a sector lost between successor and seal");
            assert_eq!(verdict, Verdict::Degraded);
        }
    }
}

#[test]
fn stale_copy_of_sealed_segment_is_detected() {
    let disk = SimDisk::new(9);
    let mut log = open(&disk).unwrap().log;
    let mut older = None;
    for index in 1..=40 {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 1, 900)])]).unwrap();
        log.sync().unwrap();
        if index == 3 {
            let name = segment_names(&disk)[0].clone();
            older = Some((name.clone(), disk.read(&name).unwrap()));
        }
    }
    log.close().unwrap();
    let history = [model_from_restored(&open(&disk.fork(0)).unwrap().restored)];
    let (name, bytes) = older.unwrap();
    assert_eq!(segment_names(&disk)[0], name);
    disk.put(&name, bytes);
    assert_eq!(open_and_classify(&disk, &history, "an older copy"), Verdict::Degraded);
}

/// Two directories have the same history, and one of them continues. After its end, the other has a
/// sector recycled from the first. That sector must prove nothing: neither that something was
/// durable nor how the log ended. Only the random number of the segment distinguishes it.
#[test]
fn recycled_sector_from_other_directory_is_ignored() {
    let written = |seed: u64, entries: u64| {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk).unwrap().log;
        for index in 1..=entries {
            log.append(&[Write::detached(None, None, vec![command_entry(index, 1, 100)])]).unwrap();
            log.sync().unwrap();
        }
        drop(log);
        disk.restart();
        disk
    };
    let (disk, other) = (written(1, 3), written(2, 5));
    let history = [model_from_restored(&open(&disk.fork(1)).unwrap().restored)];
    let name = segment_names(&disk)[0].clone();
    assert_eq!(segment_names(&other), segment_names(&disk));
    let used = |disk: &SimDisk| {
        let content = disk.read(&name).unwrap();
        content.chunks(SECTOR).rposition(|sector| sector != [0; SECTOR]).unwrap() + 1
    };
    assert_eq!((used(&disk), used(&other)), (HEADERS / SECTOR + 4, HEADERS / SECTOR + 6));
    let at = (used(&other) - 1) * SECTOR;
    let recycled = other.read(&name).unwrap()[at..at + SECTOR].to_vec();
    let mut content = disk.read(&name).unwrap();
    content[at..at + SECTOR].copy_from_slice(&recycled);
    disk.put(&name, content);
    let verdict = open_and_classify(&disk, &history, "a recycled sector behind the end");
    assert_eq!(verdict, Verdict::Same);
}

#[test]
fn resized_segment_is_harmless_or_rejected() {
    let (disk, history) = build_directory(10, 24, true);
    for name in segment_names(&disk) {
        let bytes = disk.read(&name).unwrap();
        for length in (0..bytes.len()).step_by(256 * test_size::quick_or_full(17, 1)) {
            let copy = disk.fork(0);
            copy.put(&name, bytes[..length].to_vec());
            open_and_classify(&copy, &history, &format!("{name} cut to {length}"));
        }
        for (more, fill) in [(4096, 0), (4096, 1), (100, 0)] {
            let copy = disk.fork(0);
            copy.put(&name, [bytes.clone(), vec![fill; more]].concat());
            open_and_classify(&copy, &history, &format!("{name} with {more} more bytes of {fill}"));
        }
    }
}

#[test]
fn single_damaged_identity_copy_is_repaired() {
    let (disk, history) = build_directory(11, 10, true);
    let intact = disk.read("IDENTITY").unwrap();
    for half in [0, 4096] {
        let mut damaged = intact.clone();
        damaged[half..half + 4096].fill(0xEE);
        disk.put("IDENTITY", damaged);
        let opened = open(&disk).unwrap();
        assert!(opened.report.identity_repaired);
        assert_eq!(Some(&model_from_restored(&opened.restored)), history.last());
        assert_eq!(disk.read("IDENTITY").unwrap(), intact);
    }
    disk.put("IDENTITY", vec![0; 8192]);
    assert_rejected(&disk, "both copies damaged");
}

#[test]
fn corruption_error_gives_location_cause_and_advice() {
    let damaged = |members: &[u64], all_of_it: bool| {
        let disk = SimDisk::new(12);
        let config = configure(config(), |it| it.membership = wal_tests::members(members));
        let open = |accept_data_loss| {
            let config = configure(config.clone(), |it| it.accept_data_loss = accept_data_loss);
            Log::open(Arc::new(disk.for_this_boot()), &config)
        };
        let mut log = open(false).unwrap().log;
        let entries = vec![command_entry(1, 3, 600)];
        let vote = HardState { term: Term(3), voted_for: Some(node(1)) };
        log.append(&[Write::detached(Some(vote), None, entries)]).unwrap();
        log.sync().unwrap();
        log.close().unwrap();
        disk.restart();
        let name = segment_names(&disk)[0].clone();
        let mut bytes = disk.read(&name).unwrap();
        // The damage is after the headers and the mark of the start.
        match all_of_it {
            false => bytes[HEADERS + SECTOR + 400] ^= 1,
            true => bytes[HEADERS + SECTOR..][..4 * SECTOR].fill(0xFF),
        }
        disk.put(&name, bytes);
        let error = open(false).map(|opened| opened.report.damage.unwrap().to_string());
        let accepted = open(true).map(|opened| (opened.restored, disk.names()));
        (name, error.map_err(|error| error.to_string()), accepted)
    };
    let says = |message: &str, parts: &[&str]| {
        for part in parts {
            assert!(message.contains(part), "{part:?} is not in: {message}");
        }
    };
    let (name, report, _) = damaged(&[1, 2, 3], false);
    says(&report.unwrap(), &[&name, "offset 8704", "1@3", "durable"]);
    let (name, refusal, _) = damaged(&[1, 2, 3], true);
    says(
        &refusal.unwrap_err(),
        &[&name, "vote", "keep a copy of the directory", "empty directory"],
    );

    // A file that was only renamed is not lost.
    let disk = SimDisk::new(1);
    disk.put("segment-1.bak", vec![1; 4096]);
    let error = Log::open(Arc::new(disk), &config()).map(|opened| opened.report).unwrap_err();
    says(&error.to_string(), &["segment-1.bak", "give it back its name"]);

    // If a node is the only voter, no other node has what it lost.
    let (name, refusal, accepted) = damaged(&[1], false);
    says(&refusal.unwrap_err(), &[&name, "1@3", "only voter", "backup", "--accept-data-loss"]);
    let (restored, names) = accepted.unwrap();
    assert_eq!((restored.entries.len(), restored.hard_state.term), (0, Term(3)));
    assert_eq!(restored.lost, LogPosition::ZERO, "it may lead: there is nobody else");
    assert!(names.contains(&format!("{name}.broken")), "{names:?}");
}

#[test]
fn accepting_data_loss_quarantines_later_segments() {
    let disk = SimDisk::new(13);
    let open_on = |disk: &SimDisk, accept_data_loss| {
        let membership = wal_tests::members(&[1]);
        let config = configure(config(), |it| {
            it.membership = membership;
            it.accept_data_loss = accept_data_loss;
        });
        Log::open(Arc::new(disk.for_this_boot()), &config)
    };
    let open = |accept_data_loss| open_on(&disk, accept_data_loss);
    let mut log = open(false).unwrap().log;
    let mut vote = Some(HardState { term: Term(1), voted_for: Some(node(1)) });
    let mut index = 0;
    while segment_names(&disk).len() < 4 {
        index += 1;
        log.append(&[Write::detached(vote.take(), None, vec![command_entry(index, 1, 600)])])
            .unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
    disk.restart();
    let before = segment_names(&disk);
    let content = |name: &str| disk.read(name).unwrap();
    let (third, mut second) = (content(&before[2]), content(&before[1]));
    second[HEADERS + 400] ^= 1;
    disk.put(&before[1], second);

    assert!(open(false).is_err());
    let check = |disk: &SimDisk, context: &str| {
        // No other node has the data, so the file stays for a manual recovery.
        let kept = disk.read(&format!("{}.broken", before[2]));
        assert!(kept.as_ref() == Some(&third), "{context}: it is not as it was");
        let names = disk.names();
        for name in &before[1..] {
            assert!(names.contains(&format!("{name}.broken")), "{context}: {name}: {names:?}");
        }
    };
    // A repair that is cut short goes on with the next start.
    for place in 0.. {
        let cut = disk.fork(place);
        cut.inject(Fault::Error, place);
        let is_over = open_on(&cut, true).is_ok();
        cut.restart();
        open_on(&cut, true).unwrap();
        check(&cut, &format!("after an error at operation {place}"));
        if is_over {
            break;
        }
    }
    let opened = open(true).unwrap();
    let kept = opened.restored.entries.len() as u64;
    assert!(0 < kept && kept < index, "{kept} of {index}");
    check(&disk, "at once");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(400)))]

    #[test]
    fn arbitrary_files_never_panic(
        files in prop::collection::vec(
            ((0..3_u64, 0..4_u64), prop::collection::vec(any::<u8>(), 0..9000)), 0..4),
        identity in prop::option::of(prop::collection::vec(any::<u8>(), 0..9000)),
    ) {
        let disk = SimDisk::new(0);
        for ((base, id), bytes) in files {
            disk.put(&format!("segment-{base:020}-{id:020}"), bytes);
        }
        if let Some(identity) = identity {
            disk.put("IDENTITY", identity);
        }
        // Any outcome is fine, as long as nothing panics.
        let _outcome = open(&disk);
    }

    #[test]
    fn arbitrary_damage_is_harmless_or_reported(
        seed in 0..20_u64,
        damages in prop::collection::vec(
            (any::<u32>(), any::<u16>(), 1..700_usize, any::<u64>()), 1..4),
    ) {
        let (disk, history) = build_directory(100 + seed, 16, true);
        let names = disk.names();
        for (file, at, length, content) in damages {
            let name = &names[file as usize % names.len()];
            let mut bytes = disk.read(name).unwrap();
            let at = at as usize % bytes.len();
            let end = (at + length).min(bytes.len());
            let mut content = Random(content);
            bytes[at..end].fill_with(|| content.next() as u8);
            disk.put(name, bytes);
        }
        open_and_classify(&disk, &history, "damage");
    }
}

/// If a medium fails at single places, that is normal damage: other nodes can repair it, and the
/// node can start. If it fails everywhere, the node cannot.
#[test]
fn unreadable_sector_is_treated_as_corruption() {
    let (disk, history) = build_directory(12, 16, true);
    let mut degraded = 0;
    let files = segment_names(&disk).into_iter().chain(["IDENTITY".to_owned()]);
    for name in files {
        let sectors = disk.read(&name).unwrap().len() / SECTOR;
        for sector in (0..sectors as u64).step_by(test_size::quick_or_full(9, 3)) {
            let verdict = |damage: &Corruption| {
                let fork = disk.fork(sector);
                fork.corrupt(&name, damage);
                open_and_classify(&fork, &history, &format!("{name}: {damage:?}"))
            };
            let unreadable = verdict(&Corruption::Unreadable { sector });
            let (at, bytes) = (sector * SECTOR as u64, SECTOR as u64);
            assert_eq!(unreadable, verdict(&Corruption::Garbage { at, bytes, seed: sector }));
            degraded += u32::from(unreadable == Verdict::Degraded);
        }
    }
    assert!(degraded > test_size::quick_or_full(1, 5), "{degraded}");
    let gone = disk.fork(1);
    for sector in 0..16 {
        gone.corrupt("IDENTITY", &Corruption::Unreadable { sector });
    }
    let error = open(&gone).map(drop).unwrap_err();
    assert!(error.is_disk_failure(), "{error}");
}
