//! The child process: it writes to a log, and reports its submitted and acknowledged writes.
//!
//! It reports on its standard output, each line in one `write`:
//!
//!     opened            the log is there
//!     submit N          the writes up to number N are submitted from now on
//!     ack N             the write N was acknowledged; said before the writer thread goes on
//!     failed WHY        the log failed
//!     refused WHY       the log was not opened
//!     damaged WHAT      something at rest is damaged
//!     done              the log was closed

use std::fmt::Display;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, channel};

use raft_core::{GroupId, Payload, Write};
use raft_wal::{Completion, OpenError, Opened, SharedLog, Wal, WalConfig};
use wal_tests::{LogModel, Random, command_entry, config, configure, model_from_restored};

/// The first argument that makes this program the child.
pub(crate) const RUN_CHILD: &str = "run-child";

/// The parameters of a child. The seed determines the rest.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The directory of the log.
    pub(crate) dir: PathBuf,
    pub(crate) is_shared: bool,
    /// Determines the writes.
    pub(crate) seed: u64,
    pub(crate) segment_bytes: u64,
    /// The most writes submitted at once. With 1 the child waits for each acknowledgement.
    pub(crate) burst_max: u64,
    /// The number of writes before it closes the log.
    pub(crate) writes: u64,
}

impl Plan {
    pub(crate) fn wal_config(&self) -> WalConfig {
        configure(config_for_directory(&self.dir, self.allocates()), |it| {
            it.segment_bytes = self.segment_bytes;
        })
    }

    /// Whether the segments after the first are allocated, and not filled with zeros.
    fn allocates(&self) -> bool {
        self.seed % 2 == 1
    }

    pub(crate) fn to_cli_args(&self) -> Vec<String> {
        let Self { dir, is_shared, seed, segment_bytes, burst_max, writes } = self;
        let dir = dir.to_str().unwrap().to_owned();
        let numbers = [seed, segment_bytes, burst_max, writes].map(ToString::to_string);
        [RUN_CHILD.to_owned(), dir, is_shared.to_string()].into_iter().chain(numbers).collect()
    }

    fn parse(arguments: &[String]) -> Self {
        let [dir, is_shared, numbers @ ..] = arguments else { panic!("no directory") };
        let numbers: Vec<u64> = numbers.iter().map(|number| number.parse().unwrap()).collect();
        let &[seed, segment_bytes, burst_max, writes] = numbers.as_slice() else {
            panic!("{arguments:?}")
        };
        Self {
            dir: dir.into(),
            is_shared: is_shared.parse().unwrap(),
            seed,
            segment_bytes,
            burst_max,
            writes,
        }
    }
}

pub(crate) fn config_for_directory(dir: &Path, allocates: bool) -> WalConfig {
    configure(config(), |it| {
        it.dir = dir.to_owned();
        it.long_batch_bytes = if allocates { 0 } else { u64::MAX };
    })
}

/// Opens a log of its own, or the only group of a shared one.
pub(crate) fn open_wal(
    config: &WalConfig,
    is_shared: bool,
    on_completion: impl FnMut(Completion) + Send + 'static,
) -> Result<Opened, OpenError> {
    if is_shared {
        SharedLog::open(config, u64::MAX)?.claim(GroupId(0))?.open(config, on_completion)
    } else {
        Wal::open(config.clone(), on_completion)
    }
}

/// The writes of one boot, the same for parent and child.
pub(crate) struct Script {
    random: Random,
    /// The expected content of the log after the writes so far.
    pub(crate) twin: LogModel,
}

impl Script {
    pub(crate) fn new(seed: u64, start: LogModel) -> Self {
        Self { random: Random(seed), twin: start }
    }

    pub(crate) fn next_write(&mut self) -> Write {
        let write = if self.random.one_in(30) {
            // Some layer splits long writes.
            let (index, term) = (self.twin.last_index() + 1, self.twin.hard_state.term.0);
            let bytes = 5000 << self.random.below(8);
            Write::detached(None, None, vec![command_entry(index, term, bytes)])
        } else {
            self.twin.random_write(&mut self.random)
        };
        self.twin.apply(&write);
        write
    }
}

/// The bytes of the commands in a write, which is the least that it takes on disk.
pub(crate) fn payload_bytes(write: &Write) -> u64 {
    let bytes = |payload: &Payload| match payload {
        Payload::Command(command) => command.len() as u64,
        Payload::Noop | Payload::Membership(_) => 0,
    };
    write.entries().iter().map(|entry| bytes(&entry.payload)).sum()
}

/// Prints one line, in one system call.
fn print_line(line: impl Display) {
    // Without its parent the child has nothing to do.
    std::io::stdout().write_all(format!("{line}\n").as_bytes()).expect("the parent is there");
}

pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let plan = Plan::parse(arguments);
    let (tell, told) = channel();
    let mut acknowledged = 0_u64;
    let on_completion = move |completion| match completion {
        Completion::Durable(_receipt) => {
            acknowledged += 1;
            print_line(format_args!("ack {acknowledged}"));
            let _ = tell.send(());
        }
        Completion::Failed(error) => print_line(format_args!("failed {error}")),
        Completion::Damaged(repair) => print_line(format_args!("damaged {repair:?}")),
    };
    let Opened { wal, restored, .. } =
        match open_wal(&plan.wal_config(), plan.is_shared, on_completion) {
            Ok(opened) => opened,
            Err(error) => {
                print_line(format_args!("refused {error}"));
                return ExitCode::FAILURE;
            }
        };
    print_line("opened");
    let script = Script::new(plan.seed, model_from_restored(&restored));
    submit_all(&plan, script, &wal, &told);
    match wal.close() {
        Ok(()) => {
            print_line("done");
            ExitCode::SUCCESS
        }
        Err(_) => ExitCode::FAILURE,
    }
}

/// Submits the writes of the plan, until the log fails.
fn submit_all(plan: &Plan, mut script: Script, wal: &Wal, acknowledgements: &Receiver<()>) {
    // The sizes of the bursts have their own random numbers: they are not in the log, and so not in
    // the parent's script.
    let mut random = Random(!plan.seed);
    let (mut submitted, mut acknowledged) = (0, 0);
    while submitted < plan.writes {
        let burst = (1 + random.below(plan.burst_max)).min(plan.writes - submitted);
        let writes: Vec<Write> = (0..burst).map(|_| script.next_write()).collect();
        submitted += burst;
        print_line(format_args!("submit {submitted}"));
        writes.into_iter().for_each(|write| wal.submit(write));
        let in_flight = random.below(plan.burst_max);
        while submitted - acknowledged > in_flight {
            if acknowledgements.recv().is_err() {
                return;
            }
            acknowledged += 1;
        }
    }
}

/// A running child, for its parent.
pub(crate) struct ChildProcess {
    child: Child,
    lines: BufReader<ChildStdout>,
    pub(crate) said: ChildReport,
}

/// The reports of a child so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChildReport {
    pub(crate) opened: bool,
    pub(crate) submitted: u64,
    pub(crate) acknowledged: u64,
    pub(crate) failed: Vec<String>,
    pub(crate) refused: Option<String>,
    pub(crate) done: bool,
}

impl ChildProcess {
    /// Starts this program as the child; `under` precedes it on the command line, for instance
    /// `strace` and its options.
    pub(crate) fn start(plan: &Plan, under: &[String]) -> Self {
        let this = std::env::current_exe().unwrap();
        let mut command = match under {
            [] => Command::new(this),
            [program, options @ ..] => {
                let mut command = Command::new(program);
                command.args(options).arg(this);
                command
            }
        };
        command.args(plan.to_cli_args()).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self { child, lines, said: ChildReport::default() }
    }

    /// Reads one more line; false when the child has ended.
    fn read_report_line(&mut self) -> bool {
        let mut line = String::new();
        self.lines.read_line(&mut line).unwrap();
        // Ignore an incomplete line of a killed process.
        let Some(line) = line.strip_suffix('\n') else {
            return false;
        };
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let said = &mut self.said;
        match word {
            "opened" => said.opened = true,
            "submit" => said.submitted = rest.parse().unwrap(),
            "ack" => {
                assert!(said.failed.is_empty(), "acknowledged after a failure: {rest}");
                let number = rest.parse().unwrap();
                assert_eq!(said.acknowledged + 1, number, "in order");
                said.acknowledged = number;
            }
            "failed" => said.failed.push(rest.to_owned()),
            "refused" => said.refused = Some(rest.to_owned()),
            "done" => said.done = true,
            // No test here damages data at rest.
            _ => panic!("the child says {line:?}"),
        }
        true
    }

    /// Reads until the log is open and this many writes are acknowledged, or the child has ended.
    pub(crate) fn wait_for_acks(&mut self, acknowledged: u64) {
        while (!self.said.opened || self.said.acknowledged < acknowledged)
            && self.read_report_line()
        {}
    }

    /// Reads until the child is about to submit something, or has ended.
    pub(crate) fn wait_for_submission(&mut self) {
        let submitted = self.said.submitted;
        while self.said.submitted == submitted && self.read_report_line() {}
    }

    /// Kills the child, and returns all its reports.
    pub(crate) fn kill(mut self) -> ChildReport {
        // It may have ended by itself.
        let _ = self.child.kill();
        self.finish()
    }

    /// Waits for the child to end, and returns all its reports.
    pub(crate) fn finish(mut self) -> ChildReport {
        while self.read_report_line() {}
        self.child.wait().unwrap();
        self.said.clone()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // A test may have panicked.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The number of writes after which the log equals the restored one: at least the acknowledged
/// ones, at most the submitted ones. `None` if there is no such number.
pub(crate) fn matching_write_count(
    seed: u64,
    start: &LogModel,
    said: &ChildReport,
    restored: &LogModel,
) -> Option<u64> {
    let mut script = Script::new(seed, start.clone());
    for number in 0..=said.submitted {
        if number >= said.acknowledged && script.twin == *restored {
            return Some(number);
        }
        let _ = script.next_write();
    }
    None
}
