//! One child process, from its start to its end.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::future::Future;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

/// Signals that wait to be sent to one child; more are dropped, since the first ones suffice.
const ORDERS_MAX: usize = 4;

/// How much of the end of a log is searched for a line.
const LOG_TAIL_BYTES: u64 = 64 << 10;

/// A running child.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) pid: u32,
    pub(crate) started: Instant,
    /// The length of the log before the process started.
    pub(crate) log_start: u64,
    /// Whether the process is paused.
    pub(crate) is_paused: bool,
    orders: mpsc::Sender<Signal>,
}

impl Process {
    /// Starts this program again with these arguments. The second value is the
    /// child's exit, which has to be awaited for signals to be sent.
    ///
    /// The child holds the other end of a pipe as its standard input and stops when it closes:
    /// when this process ends, however it ends, no child stays behind. It is in a process group of
    /// its own, so that Ctrl-C reaches only the launcher, which stops the children in order.
    pub(crate) fn start(
        exe: &Path,
        arguments: &[OsString],
        api_key: Option<&str>,
        log: &Path,
    ) -> io::Result<(Self, impl Future<Output = io::Result<ExitStatus>> + use<>)> {
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        let log_start = log.metadata()?.len();
        let child = Command::new(exe)
            .arg0("leaderboard") // By its name, a program that embeds this one knows what to be.
            .args(arguments)
            .envs(api_key.map(|key| ("LEADERBOARD_API_KEY", key)))
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let pid = child.id().ok_or_else(|| io::Error::other("the child has no pid"))?;
        let (orders, received) = mpsc::channel(ORDERS_MAX);
        let process = Self { pid, started: Instant::now(), log_start, is_paused: false, orders };
        Ok((process, supervise(child, pid, received)))
    }

    /// Sends a signal, unless the child has ended.
    pub(crate) fn signal(&self, signal: Signal) {
        // The only reason to fail is that there is no child any more, or that it has been told
        // several times already.
        let _ = self.orders.try_send(signal);
    }
}

/// Waits for the end of the child and passes signals on. Only this task sends signals and reaps the
/// child, so a signal cannot reach another process with the same pid.
async fn supervise(
    mut child: Child,
    pid: u32,
    mut orders: mpsc::Receiver<Signal>,
) -> io::Result<ExitStatus> {
    // Taken out of the child, because waiting would close it, and then the child would stop.
    let _stdin = child.stdin.take();
    loop {
        let signal = tokio::select! {
            ended = child.wait() => return ended,
            Some(signal) = orders.recv() => signal,
        };
        if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
            // This fails only if the child has just ended, which the next step notices.
            let _ = kill_process(pid, signal);
        }
    }
}

/// Whether the process refused to run. Then a restart is useless until an operator has fixed the
/// cause.
pub(crate) fn is_permanent_failure(status: &io::Result<ExitStatus>) -> bool {
    status.as_ref().is_ok_and(|status| status.code() == Some(3))
}

/// Describes how a child ended, in words that follow its name.
pub(crate) fn describe_exit(status: &io::Result<ExitStatus>) -> String {
    let status = match status {
        Ok(status) => status,
        Err(error) => return format!("cannot be watched any more: {error}"),
    };
    match (status.code(), status.signal()) {
        (Some(0), _) => "has stopped".to_owned(),
        (Some(3), _) => "refused to run for safety (exit code 3)".to_owned(),
        (Some(4), _) => "stopped because its disk failed (exit code 4)".to_owned(),
        (Some(code), _) => format!("failed with exit code {code}"),
        (None, Some(9)) => "was killed with SIGKILL".to_owned(),
        (None, Some(signal)) => format!("was ended by signal {signal}"),
        (None, None) => "has ended".to_owned(),
    }
}

/// The last line of a log, after the offset `start`, that contains `about`: a child that fails or
/// is refused writes the reason there.
pub(crate) fn last_matching_line(log: &Path, start: u64, about: &str) -> Option<String> {
    let mut file = File::open(log).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES).max(start))).ok()?;
    let mut tail = Vec::new();
    file.take(LOG_TAIL_BYTES).read_to_end(&mut tail).ok()?;
    let tail = String::from_utf8_lossy(&tail);
    let mut lines = tail.lines().map(str::trim);
    // A usage error ends with lines that only point to the help.
    let usage_error = lines.clone().find(|line| line.starts_with("error: "));
    let line = usage_error.or_else(|| lines.rfind(|it| !it.is_empty() && it.contains(about)))?;
    Some(line.chars().filter(|character| !character.is_control()).collect())
}
