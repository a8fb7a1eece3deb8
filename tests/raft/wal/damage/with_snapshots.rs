//! Damage to any file of a directory with snapshots, in a cluster and with a single voter.

use std::assert_matches;
use std::io::Read as _;
use std::sync::Arc;

use raft_core::{ChunkOrder, DiskEpoch, Entry, LogIndex, LogPosition, Term, Write};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, Fault, FaultRule, Operation, SimDisk};
use raft_wal::{OpenError, WalConfig, WalError};
use wal_tests::snapshots::{ALONE, CLUSTER, VOTE, log_base, snapshot, snapshot_content};
use wal_tests::workload::inspector;
use wal_tests::{command_entry, config, configure, members, node};

const LAST: u64 = 30;

/// A log of 30 entries, with snapshots up to 10 and up to 20.
struct Storage {
    disk: SimDisk,
    config: WalConfig,
}

impl Storage {
    fn with_voters(voters: &[u64]) -> Self {
        let config = configure(config(), |it| it.membership = members(voters));
        let disk = SimDisk::new(1);
        let mut log = Log::open(Arc::new(disk.for_this_boot()), &config).unwrap().log;
        log.append(&[Write::detached(Some(VOTE), None, Vec::new())]).unwrap();
        for index in 1..=LAST {
            log.append(&[Write::detached(None, None, vec![command_entry(index, 2, 900)])]).unwrap();
            log.sync().unwrap();
            if index == 15 || index == 25 {
                let base = log_base(voters, index - 5);
                let mut writer = log.snapshots().create(base.clone()).unwrap();
                writer.write(&snapshot_content(index - 5)).unwrap();
                writer.finish().unwrap();
                log.compact(&base).unwrap();
            }
        }
        log.close().unwrap();
        disk.restart();
        Self { disk, config }
    }

    fn fork(&self) -> Self {
        Self { disk: self.disk.fork(1), config: self.config.clone() }
    }

    fn open(&self) -> Result<OpenedLog, OpenError> {
        Log::open(Arc::new(self.disk.for_this_boot()), &self.config)
    }

    fn files_with_prefix(&self, prefix: &str) -> Vec<String> {
        let mut names = self.disk.names();
        names.retain(|name| name.starts_with(prefix));
        names
    }

    /// Opens the log and returns the outcome: the same state, or one of the reported losses.
    fn open_and_classify(&self, damage: &str) -> Verdict {
        let opened = match self.open() {
            Ok(opened) => opened,
            Err(error) => {
                assert!(error.is_safety_refusal(), "{damage}: {error}");
                return Verdict::Refused;
            }
        };
        let restored = opened.restored;
        assert_eq!(restored.hard_state, VOTE, "{damage}");
        let first = restored.base.position.index.0 + 1;
        let last = first - 1 + restored.entries.len() as u64;
        let known: Vec<Entry> = (first..=last).map(|index| command_entry(index, 2, 900)).collect();
        assert!(restored.entries == known, "{damage}: silently another log");
        let held = restored.snapshot.as_ref().map_or(0, |snapshot| snapshot.index().0);
        assert!([0, 10, 20].contains(&held) && first <= held + 1, "{damage}: {held}, {first}");
        if let Some(snapshot) = &restored.snapshot {
            let mut reader = opened.log.snapshots().open(snapshot.id()).unwrap().unwrap();
            let mut read = Vec::new();
            reader.read_to_end(&mut read).unwrap();
            assert!(read == snapshot_content(held), "{damage}: another snapshot");
        }
        let verdict = match (last, held) {
            (LAST, 20) => Verdict::Same,
            (LAST, 10) => Verdict::OlderSnapshot,
            _ => Verdict::Degraded,
        };
        let degraded = verdict == Verdict::Degraded;
        assert_eq!(opened.report.degraded, degraded, "{damage}");
        let (lost, boots) = match degraded {
            true => (LogPosition::new(Term(2), LogIndex(LAST)), 1),
            false => (LogPosition::ZERO, 0),
        };
        assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(boots)), "{damage}");
        let aside = self
            .files_with_prefix("snapshot-")
            .iter()
            .filter(|name| name.ends_with(".broken"))
            .count();
        assert_eq!(opened.report.snapshots_damaged, aside as u64, "{damage}");
        drop(opened.log);
        self.disk.crash();
        let again = self.open().unwrap_or_else(|error| panic!("{damage}: later {error}"));
        assert_eq!(again.restored, restored, "{damage}: later");
        assert!(!again.report.degraded && again.report.damage.is_none(), "{damage}: later");
        verdict
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    OlderSnapshot,
    Degraded,
    Refused,
}

#[test]
#[ignore = "slow: left to the gate"]
fn byte_flip_in_snapshotted_log_is_harmless_or_reported() {
    for voters in [CLUSTER, ALONE] {
        let storage = Storage::with_voters(voters);
        assert_eq!(storage.files_with_prefix("snapshot-").len(), 2);
        assert!(storage.files_with_prefix("segment-").len() > 2);
        let mut verdicts = [0; 4];
        for name in storage.disk.names() {
            let bytes = storage.disk.read(&name).unwrap();
            let is_snapshot = name.starts_with("snapshot-");
            // Test only some offsets in segments, in the content of snapshots and in unused space.
            let edge = |at: usize| is_snapshot && (at < 1024 || at + 300 > bytes.len());
            let places = (0..bytes.len()).filter(|at| edge(*at) || at % 37 == 0);
            for at in test_size::sample(places) {
                let copy = storage.fork();
                copy.disk.corrupt(&name, &Corruption::FlipBit { at: at as u64, bit: at as u8 });
                let verdict = copy.open_and_classify(&format!("{name} at {at}, {voters:?}"));
                let harmless = [Verdict::Same, Verdict::OlderSnapshot].contains(&verdict);
                assert!(harmless || !is_snapshot, "{name} at {at}: {verdict:?}");
                verdicts[verdict as usize] += 1;
            }
        }
        let [same, older, degraded, refused] = verdicts;
        assert!(same > test_size::share(500) && older > test_size::share(1000), "{verdicts:?}");
        let reported = if voters == ALONE { (refused, degraded) } else { (degraded, refused) };
        assert!(reported.0 > test_size::share(100) && reported.1 == 0, "{verdicts:?}");
    }
}

#[test]
fn unusable_snapshot_falls_back_to_older_or_is_reported() {
    let storage = Storage::with_voters(CLUSTER);
    let [older, newest] = <[String; 2]>::try_from(storage.files_with_prefix("snapshot-")).unwrap();
    let damaged = |what: &str, damage: &dyn Fn(&SimDisk)| {
        let copy = storage.fork();
        damage(&copy.disk);
        copy.open_and_classify(what)
    };
    assert_eq!(damaged("nothing", &|_| {}), Verdict::Same);
    let zeros = Corruption::Zeros { at: 512, bytes: 512 };
    let misplaced = Corruption::Misdirected { sector: 1, from: older.clone(), from_sector: 0 };
    let cut = |bytes| Corruption::Truncate { bytes };
    let longer = Corruption::Extend { bytes: 3, fill: 0 };
    // The length of the footer is at the end.
    let end = storage.disk.read(&newest).unwrap().len() as u64 - 4;
    let absurd = Corruption::Overwrite { at: end, bytes: vec![0xFF; 4] };
    let large = Corruption::Overwrite { at: end, bytes: vec![4, 0, 1, 0] };
    for damage in [zeros, misplaced, cut(0), cut(100), cut(512), cut(66_500), longer, absurd, large]
    {
        let spoil = |file: &str| {
            damaged(&format!("{file}: {damage:?}"), &|disk| assert!(disk.corrupt(file, &damage)))
        };
        assert_eq!(spoil(&newest), Verdict::OlderSnapshot);
        if damage != cut(66_500) {
            let oldest_kept = damage.clone();
            let copy = storage.fork();
            copy.disk.corrupt(&older, &oldest_kept);
            assert_eq!(copy.open_and_classify("the older one"), Verdict::Same);
        }
    }
    // The newest snapshot is missing, and nothing shows that it existed: the log since the older
    // one is still there.
    assert_eq!(
        damaged("the newest is missing", &|it| assert!(it.delete(&newest))),
        Verdict::OlderSnapshot
    );
    assert_eq!(damaged("the older is missing", &|it| assert!(it.delete(&older))), Verdict::Same);
    let swap = |disk: &SimDisk| {
        let (one, two) = (disk.read(&older).unwrap(), disk.read(&newest).unwrap());
        disk.put(&older, two);
        disk.put(&newest, one);
    };
    assert_eq!(damaged("swapped", &swap), Verdict::Degraded);
    let beyond = "snapshot-00000000000000000002-00000000000000000031";
    let copied = |disk: &SimDisk| assert!(disk.duplicate(&newest, beyond));
    assert_eq!(damaged("a copy that claims more", &copied), Verdict::Same);
    let renamed = |disk: &SimDisk| assert!(disk.rename_at_rest(&newest, beyond));
    assert_eq!(damaged("renamed", &renamed), Verdict::OlderSnapshot);
    let strange = |disk: &SimDisk| assert!(disk.duplicate(&newest, "snapshot-2-20"));
    assert_eq!(damaged("a copy with a strange name", &strange), Verdict::Same);
    let other = Storage::with_voters(CLUSTER);
    let other = Storage { disk: SimDisk::new(9), ..other };
    let _ = other.open().unwrap();
    let foreign = |disk: &SimDisk| {
        // This directory differs only in its id.
        let identity = other.disk.read("IDENTITY").unwrap();
        assert_ne!(disk.read("IDENTITY").unwrap(), identity);
        disk.put("IDENTITY", identity);
    };
    assert_eq!(damaged("the identity of another directory", &foreign), Verdict::Refused);
}

/// Without any snapshot, other nodes can fill the node up again. A single voter reports the loss,
/// and starts only when the operator accepts it; it keeps the damaged files.
#[test]
fn compacted_log_without_snapshots_is_data_loss() {
    let spoil = |storage: &Storage| {
        for name in storage.files_with_prefix("snapshot-") {
            assert!(storage.disk.corrupt(&name, &Corruption::FlipBit { at: 600, bit: 1 }));
        }
    };
    let cluster = Storage::with_voters(CLUSTER);
    spoil(&cluster);
    let opened = cluster.fork().open().unwrap();
    assert_eq!(
        (opened.restored.base.position.index, opened.restored.entries.len()),
        (LogIndex(0), 0)
    );
    let damage = opened.report.damage.unwrap().to_string();
    assert!(damage.contains("no whole snapshot stands for them"), "{damage}");
    assert_eq!(cluster.open_and_classify("both snapshots"), Verdict::Degraded);

    let mut alone = Storage::with_voters(ALONE);
    spoil(&alone);
    assert_eq!(alone.open_and_classify("both snapshots"), Verdict::Refused);
    let segments = alone.files_with_prefix("segment-");
    alone.config.accept_data_loss = true;
    let opened = alone.open().unwrap();
    assert_eq!(opened.restored.lost, LogPosition::ZERO, "it may lead: there is nobody else");
    assert_eq!(opened.restored.disk_epoch, DiskEpoch(1));
    assert_eq!(opened.restored.hard_state, VOTE);
    assert_eq!(alone.files_with_prefix("snapshot-").len(), 2, "kept aside");
    assert!(alone.files_with_prefix("snapshot-").iter().all(|name| name.ends_with(".broken")));
    assert!(segments.iter().all(|name| !alone.disk.names().contains(name)));
}

/// The log keeps only the latest generation of damaged files.
#[test]
fn new_quarantine_replaces_earlier_quarantined_files() {
    let storage = Storage::with_voters(CLUSTER);
    let [older, newest] = <[String; 2]>::try_from(storage.files_with_prefix("snapshot-")).unwrap();
    storage.disk.put("notes.broken", vec![1]);
    for name in [&newest, &older] {
        storage.disk.corrupt(name, &Corruption::FlipBit { at: 0, bit: 0 });
        storage.open().unwrap();
        let aside: Vec<String> =
            storage.disk.names().into_iter().filter(|name| name.ends_with(".broken")).collect();
        assert_eq!(aside, ["notes.broken".to_owned(), format!("{name}.broken")]);
    }
}

#[test]
fn snapshot_chunks_are_served_until_found_damaged() {
    let storage = Storage::with_voters(CLUSTER);
    let log = storage.open().unwrap().log;
    let store = log.snapshots();
    let newest = store.held()[1].clone();
    let order =
        |offset, bytes_max| ChunkOrder { to: node(2), snapshot: newest.id(), offset, bytes_max };
    let read = |offset, bytes_max| store.read_chunk(&order(offset, bytes_max)).unwrap();
    let content = snapshot_content(20);
    assert_eq!(read(0, 1 << 40).unwrap(), content);
    assert_eq!(read(65_000, 700).unwrap(), content[65_000..65_700]);
    assert_eq!(read(65_900, 700).unwrap(), content[65_900..]);
    assert_eq!(read(66_000, 700), None, "behind its end");
    let other = ChunkOrder { snapshot: snapshot(7).id(), ..order(0, 9) };
    assert_eq!(store.read_chunk(&other).unwrap(), None, "not here");
    let reader = store.open(newest.id()).unwrap().unwrap();
    assert!(format!("{reader:?}").contains("0 of 66000 bytes"), "{reader:?}");

    let [_, name] = <[String; 2]>::try_from(storage.files_with_prefix("snapshot-")).unwrap();
    storage.disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Read]).after(1));
    let failed = store.read_chunk(&order(0, 9)).unwrap_err();
    assert_matches!(failed, WalError::Disk { .. });
    assert_eq!(store.held().len(), 2, "a disk that fails says nothing about what is on it");
    storage.disk.corrupt(&name, &Corruption::FlipBit { at: 1000, bit: 1 });
    assert_eq!(read(65_900, 10).unwrap(), content[65_900..65_910], "in the other chunk");
    assert_eq!(read(0, 10), None);
    assert_eq!(store.held().len(), 1, "it is out of use");
    // Damage the header of the other snapshot.
    let [name, _] = <[String; 2]>::try_from(storage.files_with_prefix("snapshot-")).unwrap();
    storage.disk.corrupt(&name, &Corruption::FlipBit { at: 20, bit: 1 });
    assert!(store.open(store.held()[0].id()).unwrap().is_none());
    assert_eq!(store.held(), []);
}

/// All checksums are valid, but the footer does not follow the content.
#[test]
fn misplaced_snapshot_footer_is_corruption() {
    let storage = Storage::with_voters(CLUSTER);
    let newest = storage.files_with_prefix("snapshot-").pop().unwrap();
    let whole = storage.disk.read(&newest).unwrap();
    let footer = whole.windows(8).rposition(|it| it == b"SNAPDONE").unwrap();
    let [before, behind] = [&whole[..footer], &whole[footer..]];
    for between in [4, 512, 100_000] {
        let fork = storage.fork();
        fork.disk.put(&newest, [before, &vec![0; between], behind].concat());
        let described = inspector(&fork.disk).snapshots().unwrap().remove(0);
        assert_eq!(described.content.unwrap_err(), "its length changed");
        assert_matches!(fork.open_and_classify("a footer that was moved"), Verdict::OlderSnapshot);
    }
}
