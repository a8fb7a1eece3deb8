//! What Linux tells of a process: its state, processor time and memory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::Failure;

/// The unit of the times in `/proc`.
const TICK_MILLIS: u64 = 10;

/// A server, which may have ended.
#[derive(Clone)]
pub struct Process {
    pub name: String,
    pub id: u32,
    log: PathBuf,
}

/// Resident memory.
pub struct Memory {
    pub mib: u64,
    pub peak_mib: u64,
}

impl Process {
    pub fn new(name: &str, id: u32, dir: &Path) -> Self {
        Self { name: name.into(), id, log: log_path(name, dir) }
    }

    pub fn signal(&self, signal: Signal) -> Result<(), Failure> {
        Ok(kill_process(Pid::from_raw(self.id.try_into()?).ok_or("no process id")?, signal)?)
    }

    /// Whether SIGSTOP has reached all its threads.
    pub fn is_stopped(&self) -> Result<bool, Failure> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id))?;
        let mut threads = threads.flatten().filter_map(|thread| stat(&thread.path()));
        Ok(threads.all(|fields| fields[0] == "T"))
    }

    pub fn processor_time(&self) -> Duration {
        processor_time(&self.id.to_string()).unwrap_or_default()
    }

    /// The name and the exact processor time of each living thread, by its id.
    pub fn thread_times(&self) -> Result<BTreeMap<OsString, (String, Duration)>, Failure> {
        let read = |thread: DirEntry| {
            let name = fs::read_to_string(thread.path().join("comm")).ok()?;
            let times = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            let time = Duration::from_nanos(times.split(' ').next()?.parse().ok()?);
            Some((thread.file_name(), (name, time)))
        };
        Ok(fs::read_dir(format!("/proc/{}/task", self.id))?.flatten().filter_map(read).collect())
    }

    /// `None` once it has ended.
    pub fn memory(&self) -> Option<Memory> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id)).ok()?;
        let mib = |field| {
            let line = status.lines().find_map(|line| line.strip_prefix(field))?;
            Some(line.trim_suffix(" kB").trim().parse::<u64>().ok()? / 1024)
        };
        Some(Memory { mib: mib("VmRSS:")?, peak_mib: mib("VmHWM:")? })
    }

    /// Lets the peak of its memory begin anew.
    pub fn reset_peak(&self) -> Result<(), Failure> {
        Ok(fs::write(format!("/proc/{}/clear_refs", self.id), "5")?)
    }

    /// How often it has logged this text.
    pub fn logged(&self, text: &str) -> Result<usize, Failure> {
        Ok(fs::read_to_string(&self.log)?.matches(text).count())
    }
}

/// The file for a server's output, as `leaderboard cluster` names it.
pub(crate) fn log_path(name: &str, dir: &Path) -> PathBuf {
    dir.join(format!("{name}.log"))
}

/// The processor time that this program has used.
pub fn own_processor_time() -> Duration {
    processor_time("self").unwrap_or_default()
}

fn processor_time(process: &str) -> Option<Duration> {
    let fields = stat(&Path::new("/proc").join(process))?;
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some(Duration::from_millis(TICK_MILLIS * (ticks(11)? + ticks(12)?)))
}

/// The fields after the name, which may contain spaces. The first is the state.
fn stat(dir: &Path) -> Option<Vec<String>> {
    let line = fs::read_to_string(dir.join("stat")).ok()?;
    Some(line.rsplit_once(')')?.1.split_whitespace().map(String::from).collect())
}

/// How long the host has kept the processors of this virtual machine waiting. The tail grows with it.
pub fn steal_time() -> Duration {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks = stat.split_whitespace().nth(8).and_then(|field| field.parse::<u64>().ok());
    Duration::from_millis(TICK_MILLIS * ticks.unwrap_or_default())
}

/// Lets this process and its children open as many files as they may, and returns that number.
pub fn raise_file_limit() -> Result<u64, Failure> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    Ok(maximum.unwrap_or(u64::MAX))
}
