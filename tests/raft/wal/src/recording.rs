//! A simulated disk that records every operation that changes something.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use raft_wal::sim::SimDisk;
use raft_wal::{Disk, DiskFile};

/// The disk in a process that the next crash or restart ends.
pub struct RecordingDisk {
    disk: SimDisk,
    state: Arc<Mutex<Recording>>,
}

#[derive(Default)]
struct Recording {
    seen: Vec<String>,
    /// The current names of open files.
    names: BTreeMap<u64, String>,
    files: u64,
}

impl RecordingDisk {
    pub fn wrap(disk: &SimDisk) -> Arc<Self> {
        Arc::new(Self { disk: disk.for_this_boot(), state: Arc::default() })
    }

    /// The operations since the last call, with segments by number and snapshots by index.
    pub fn take_operations(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().seen)
    }

    fn record(&self, what: String) {
        self.state.lock().unwrap().seen.push(what);
    }

    fn wrap_file(&self, name: &str, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        let mut state = self.state.lock().unwrap();
        state.files += 1;
        let number = state.files;
        state.names.insert(number, short_name(name));
        Box::new(RecordingFile { number, file, state: Arc::clone(&self.state) })
    }
}

fn short_name(name: &str) -> String {
    let kind = ["segment", "snapshot"].into_iter().find(|kind| name.starts_with(kind));
    match kind {
        Some(kind) => {
            let digits = name.rsplit('-').next().unwrap_or_default();
            format!("{kind} {}", digits.trim_start_matches('0'))
        }
        None => name.to_owned(),
    }
}

impl Disk for RecordingDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.record(format!("create {}", short_name(name)));
        Ok(self.wrap_file(name, self.disk.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap_file(name, self.disk.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (before, after) = (short_name(from), short_name(to));
        self.record(format!("rename {before} to {after}"));
        let names = &mut self.state.lock().unwrap().names;
        names.values_mut().filter(|name| **name == before).for_each(|name| name.clone_from(&after));
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.record(format!("remove {}", short_name(name)));
        self.disk.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.record("sync the directory".to_owned());
        self.disk.sync_directory()
    }

    fn random(&self) -> io::Result<u64> {
        self.disk.random()
    }
}

struct RecordingFile {
    number: u64,
    file: Box<dyn DiskFile>,
    state: Arc<Mutex<Recording>>,
}

impl RecordingFile {
    fn record(&self, what: &str) {
        let mut state = self.state.lock().unwrap();
        let told = format!("{what} {}", state.names[&self.number]);
        state.seen.push(told);
    }
}

impl DiskFile for RecordingFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.record(&format!("write {} at {offset} of", bytes.len()));
        self.file.write_at(bytes, offset)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.record(&format!("allocate {bytes} for"));
        self.file.allocate(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.record("sync");
        self.file.sync()
    }
}
