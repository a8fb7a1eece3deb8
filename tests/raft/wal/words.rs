//! Tests the messages of a log when it opens: it reports everything that needs attention, each at
//! its level, and nothing else.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::Write;
use raft_wal::WalConfig;
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, SimDisk};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use wal_tests::history::{
    HEADERS, append, log_with_entries, persist_vote, segment_names, take_snapshot,
};
use wal_tests::{command_entry, config, configure, members};

/// A lock for every test. `tracing` caches for the whole process whether any subscriber wants an
/// event, and may ask a thread without one while another thread installs its own.
fn lock_tracing() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records the events of the thread whose default subscriber it is.
#[derive(Clone, Default)]
struct LogCapture(Arc<Mutex<Vec<String>>>);

impl Subscriber for LogCapture {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line { told: event.metadata().level().to_string(), fields: String::new() };
        event.record(&mut line);
        self.0.lock().unwrap().push(line.told + &line.fields);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// The level and the message, then the other fields except the report.
struct Line {
    told: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            "message" => write!(self.told, " {value:?}").unwrap(),
            "report" => {}
            name => write!(self.fields, ", {name}={value:?}").unwrap(),
        }
    }
}

/// The messages while the directory is opened.
fn log_messages_with_config(disk: &SimDisk, config: &WalConfig) -> Vec<String> {
    let scribe = LogCapture::default();
    tracing::subscriber::with_default(scribe.clone(), || {
        Log::open(Arc::new(disk.for_this_boot()), config).unwrap()
    });
    disk.restart();
    std::mem::take(&mut scribe.0.lock().unwrap())
}

fn log_messages_on_open(disk: &SimDisk) -> Vec<String> {
    log_messages_with_config(disk, &config())
}

const OPENED: &str = "INFO opened the log, dir=simulated";

fn flip_bit(disk: &SimDisk, name: &str, at: u64) {
    assert!(disk.corrupt(name, &Corruption::FlipBit { at, bit: 1 }), "{name} at {at}");
}

fn closed_log(entries: u64) -> (SimDisk, Vec<String>) {
    let (disk, log) = log_with_entries(entries);
    log.close().unwrap();
    disk.restart();
    let names = segment_names(&disk);
    (disk, names)
}

#[test]
fn intact_log_opens_without_warnings() {
    let _alone = lock_tracing();
    let disk = SimDisk::new(1);
    assert_eq!(log_messages_on_open(&disk), [OPENED]);
    assert_eq!(log_messages_on_open(&disk), [OPENED]);
}

#[test]
fn recoverable_damage_logs_warning() {
    let _alone = lock_tracing();
    let (disk, mut log) = log_with_entries(1);
    log.append(&[Write::detached(None, None, vec![command_entry(2, 2, 600)])]).unwrap();
    let cut = disk.power_cuts(100, 1).find(|cut| {
        let used = cut.disk.read(&segment_names(&cut.disk)[0]).unwrap();
        let at = HEADERS as usize + 512 + 512 + 1536;
        used[at..at + 512] == [0; 512] && used[at + 512..] != vec![0; used.len() - at - 512][..]
    });
    let torn = "WARN dropped a torn write, never acknowledged, bytes=1024";
    assert_eq!(log_messages_on_open(&cut.unwrap().disk), [OPENED, torn]);

    let (disk, names) = closed_log(10);
    flip_bit(&disk, &names[1], 100);
    let one = "WARN one of the two copies of the header of a segment was damaged, segments=1";
    assert_eq!(log_messages_on_open(&disk), [OPENED, one]);
    flip_bit(&disk, "IDENTITY", 20);
    let identity = "WARN one of the two copies of IDENTITY was damaged, and was written again";
    assert_eq!(log_messages_on_open(&disk), [OPENED, identity, one]);
    assert_eq!(log_messages_on_open(&disk), [OPENED, one], "the identity was written again");
}

#[test]
fn corruption_logs_error_with_voting_restriction() {
    let _alone = lock_tracing();
    let (disk, names) = closed_log(30);
    flip_bit(&disk, &names[4], HEADERS + 700);
    let place = format!("damage={} at offset {HEADERS}: ", names[4]);
    let told = log_messages_on_open(&disk);
    assert_eq!(told.len(), 2, "{told:?}");
    let careful = "ERROR the log was damaged: this node's vote is restricted, and it can't lead, \
        until a leader has sent the lost entries, ";
    assert!(told[1].starts_with(&format!("{careful}{place}")), "{told:?}");
    assert!(told[1].ends_with("lost=30@2"), "{told:?}");
    // It was reported, and is not reported again.
    assert_eq!(log_messages_on_open(&disk), [OPENED]);

    // After a snapshot, damage loses nothing, whatever was lost before.
    let config = config();
    let mut log = Log::open(Arc::new(disk.for_this_boot()), &config).unwrap().log;
    append(&mut log, 2, 13..=16);
    take_snapshot(&log, 16);
    log.close().unwrap();
    disk.restart();
    let last = segment_names(&disk).pop().unwrap();
    flip_bit(&disk, &last, HEADERS + 700);
    let told = log_messages_on_open(&disk);
    assert_eq!(told.len(), 2, "{told:?}");
    let put_right = "ERROR the log was damaged, and has been repaired, ";
    assert!(told[1].starts_with(&format!("{put_right}damage={last}")), "{told:?}");
}

/// A node that is the only voter and accepts a loss has no promises to other nodes.
#[test]
fn accepted_data_loss_logs_error() {
    let _alone = lock_tracing();
    let disk = SimDisk::new(1);
    let config = configure(config(), |it| {
        it.membership = members(&[1]);
        it.accept_data_loss = true;
    });
    let mut log = Log::open(Arc::new(disk.for_this_boot()), &config).unwrap().log;
    persist_vote(&mut log, 2);
    append(&mut log, 2, 1..=2);
    log.close().unwrap();
    disk.restart();
    let name = segment_names(&disk)[0].clone();
    flip_bit(&disk, &name, HEADERS + 1024 + 200);
    let told = log_messages_with_config(&disk, &config);
    assert_eq!(told.len(), 2, "{told:?}");
    let put_right = format!(
        "ERROR the log was damaged, and has been repaired, damage={name} at \
        offset"
    );
    assert!(told[1].starts_with(&put_right), "{told:?}");
}
