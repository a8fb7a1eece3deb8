//! The processes of one side, with their processor time and memory.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use tokio::process::{Child, Command};

use crate::load::Failure;

/// The server processes of one side. Dropping this kills them.
pub struct Servers {
    children: Vec<(String, Child)>,
    commands: Vec<Command>,
    logs: Vec<PathBuf>,
}

/// Free local addresses.
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, Failure> {
    let taken = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let taken = taken.collect::<std::io::Result<Vec<_>>>()?;
    Ok(taken.iter().map(TcpListener::local_addr).collect::<std::io::Result<_>>()?)
}

impl Servers {
    pub fn none() -> Self {
        Self { children: Vec::new(), commands: Vec::new(), logs: Vec::new() }
    }

    /// Starts another process, with its output in a file beside its data.
    pub fn start(
        &mut self,
        name: &str,
        program: &Path,
        arguments: &[String],
        dir: &Path,
    ) -> Result<(), Failure> {
        let path = dir.join(format!("{name}.log"));
        let log = fs::File::create(&path)?;
        self.logs.push(path);
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        if !arguments.iter().any(|it| it.starts_with("--api-keys")) {
            command.env("LEADERBOARD_NO_API_KEYS", "1");
        }
        let child = command.kill_on_drop(true).spawn();
        let child = child.map_err(|error| format!("{}: {error}", program.display()))?;
        self.children.push((name.to_owned(), child));
        self.commands.push(command);
        Ok(())
    }

    /// Signals a process. `at` counts in the order of the starts.
    pub fn signal(&self, at: usize, signal: Signal) -> Result<(), Failure> {
        let (name, child) = &self.children[at];
        let id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(kill_process(id.ok_or_else(|| format!("{name} has ended"))?, signal)?)
    }

    /// Kills a process, and waits for its end.
    pub async fn kill(&mut self, at: usize) -> Result<(), Failure> {
        Ok(self.children[at].1.kill().await?)
    }

    /// The place of a process in the order of the starts.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.children.iter().position(|it| it.0 == name)
    }

    /// The names of the processes that have ended.
    pub fn ended(&mut self) -> Vec<String> {
        let ended = |(name, child): &mut (String, Child)| {
            child.try_wait().is_ok_and(|status| status.is_some()).then(|| name.clone())
        };
        self.children.iter_mut().filter_map(ended).collect()
    }

    /// Lets the peak of each process's memory begin anew.
    pub fn reset_peaks(&self) -> Result<(), Failure> {
        Ok(self.ids().iter().try_for_each(|id| fs::write(format!("/proc/{id}/clear_refs"), "5"))?)
    }

    /// Starts a killed process again.
    pub fn restart(&mut self, at: usize) -> Result<(), Failure> {
        self.children[at].1 = self.commands[at].spawn()?;
        Ok(())
    }

    /// How often all processes together have logged this text.
    pub fn logged(&self, text: &str) -> Result<usize, Failure> {
        self.logs.iter().map(|log| Ok(fs::read_to_string(log)?.matches(text).count())).sum()
    }

    /// The process ids, in the order of their starts.
    pub fn ids(&self) -> Vec<u32> {
        self.children.iter().filter_map(|(_, child)| child.id()).collect()
    }

    /// The processor time of each process, in the order of their starts.
    pub fn processor_times(&self) -> Vec<Duration> {
        self.ids().into_iter().map(|id| processor_time(id).unwrap_or_default()).collect()
    }

    /// The resident memory of each process in MiB, now and at its peak. It falls with each snapshot.
    pub fn memory(&self) -> Vec<(String, u64, u64)> {
        let of = |(name, child): &(String, Child)| {
            let status = fs::read_to_string(format!("/proc/{}/status", child.id()?)).ok()?;
            let mib = |field| {
                let line = status.lines().find_map(|line| line.strip_prefix(field))?;
                Some(line.trim_end_matches(" kB").trim().parse::<u64>().ok()? / 1024)
            };
            Some((name.clone(), mib("VmRSS:")?, mib("VmHWM:")?))
        };
        self.children.iter().filter_map(of).collect()
    }
}

/// Lets this process and its children open as many files as they may, and returns that number.
pub fn raise_file_limit() -> Result<u64, Failure> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    Ok(maximum.unwrap_or(u64::MAX))
}

/// The processor time that a process has used.
pub fn processor_time(id: u32) -> Option<Duration> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // After the name, which may contain spaces: fields 14 and 15 of the whole line, in ticks of 10
    // ms.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some(Duration::from_millis(10 * (ticks(11)? + ticks(12)?)))
}

/// How long the host has kept the processors of this virtual machine waiting. The tail grows with it.
pub fn steal_time() -> Duration {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks = stat.split_whitespace().nth(8).and_then(|field| field.parse::<u64>().ok());
    Duration::from_millis(10 * ticks.unwrap_or_default())
}

/// Waits until a process listens at this address.
pub async fn listens(address: SocketAddr) -> Result<(), Failure> {
    let deadline = Instant::now() + Duration::from_secs(30);
    while tokio::net::TcpStream::connect(address).await.is_err() {
        if Instant::now() > deadline {
            return Err(format!("nothing listens on {address}").into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
