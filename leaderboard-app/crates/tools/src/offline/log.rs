//! `leaderboard log`: reads the log directory of a stopped node, and changes nothing.

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use leaderboard_app_process::secrets::redact;
use raft_wal::OpenError;
use raft_wal::inspect::Inspector;
use serde::Serialize;

use crate::exit::{BAD_USAGE, DISK_FAILURE, FAILED, REFUSED_FOR_SAFETY};
use crate::output::text;

mod commands;
mod dump;
mod records;
mod rules;
mod table;
mod verify;

/// Options of `leaderboard log`.
#[derive(Clone, Debug, Args)]
pub struct LogArgs {
    #[command(subcommand)]
    what: LogCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum LogCommand {
    /// Print the records of a log directory
    #[command(after_long_help = DUMP_HELP)]
    Dump(DumpArgs),
    /// Check a log directory, and show what a node would do when it starts on it
    #[command(after_long_help = VERIFY_HELP)]
    Verify(VerifyArgs),
}

/// Options of `leaderboard log dump`.
#[derive(Clone, Debug, Args)]
struct DumpArgs {
    /// The --data-dir of a stopped node, or a copy of it
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// First log index to show
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    from: u64,
    /// Last log index to show
    #[arg(long, value_name = "INDEX", default_value_t = u64::MAX, hide_default_value = true)]
    to: u64,
    /// Show only segments and snapshots, not their records
    #[arg(long)]
    segments: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// Options of `leaderboard log verify`.
#[derive(Clone, Debug, Args)]
struct VerifyArgs {
    /// The --data-dir of a stopped node, or a copy of it
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    /// For people
    Text,
    /// For programs: JSON objects, one on each line
    Json,
}

const DUMP_HELP: &str = "\
Each line is a record: its position in the file, its index@term, the leader's clock,
and its content, or a vote, a truncation, and so on. On a terminal, lines are cut at
its width. A segment that a newer one replaces is named, but its records are left
out. The command changes nothing, and keeps at most one segment in memory.

It refuses the directory of a running node. Stop the node first, or use a copy; a
copy that was made while the node ran may look torn at its end. You may start the
node meanwhile.

Examples:
  leaderboard log dump data/1 | less
  leaderboard log dump --segments data/1
  leaderboard log dump --from 1000 --to 1010 data/1
  leaderboard log dump -o json data/1 |
      jq -c 'select(.command.player == \"alice\")'

Exit codes: 0 shown, 1 not a log directory, 2 bad usage, 3 damage was found, or
the directory is in use or of another version, 4 the disk cannot be read.";

const VERIFY_HELP: &str = "\
Reads everything and compares it with its checksums, without changing anything. The
code that a starting node runs decides what it would do, and takes as much memory.
Segments are sealed, open (written last), prepared (not used yet), torn, damaged, or
replaced by a newer one.

It refuses the directory of a running node. Stop the node first, or use a copy; a
copy that was made while the node ran may look torn at its end. You may start the
node meanwhile.

Examples:
  leaderboard log verify data/1
  leaderboard log verify -o json data/1 | jq -r .verdict

Verdicts for programs:
  sound       all is as it was written
  torn        so it is, but for a write that a power cut or a kill interrupted
              and that nobody was promised
  damaged     a start repairs it, and nothing that is needed is lost
  limping     entries are lost here; the leader has them, and fills them up
  refused     a start is refused
  unreadable  the disk or the system refuses to read something
  no_log, in_use: nothing was read

Exit codes: 0 sound or torn, 1 not a log directory, 2 bad usage, 3 damage was
found, or a start would be refused, or the directory is in use, 4 the disk
cannot be read.";

/// Why the log could not be shown, or not completely.
#[derive(Debug, thiserror::Error)]
enum LogError {
    #[error("{} is not a log directory: {reason}", dir.display())]
    NotALog { dir: PathBuf, reason: &'static str },
    #[error(
        "{} is in use: a node runs on it, and its files would change during the command; stop \
         the node, or use a copy of the directory", dir.display()
    )]
    InUse { dir: PathBuf },
    #[error("--from {from} is greater than --to {to}")]
    EmptyRange { from: u64, to: u64 },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl LogError {
    fn exit_code(&self) -> u8 {
        match self {
            Self::NotALog { .. } | Self::Output(_) => FAILED,
            Self::EmptyRange { .. } => BAD_USAGE,
            Self::Open(error) if error.is_disk_failure() => DISK_FAILURE,
            Self::InUse { .. } | Self::Open(_) => REFUSED_FOR_SAFETY,
        }
    }

    /// The verdict for programs.
    fn json_verdict(&self) -> &'static str {
        match self {
            Self::NotALog { .. } => "no_log",
            Self::InUse { .. } => "in_use",
            Self::Open(error) if error.is_disk_failure() => "unreadable",
            Self::Open(_) => "refused",
            Self::EmptyRange { .. } | Self::Output(_) => "failed",
        }
    }
}

/// An error as a line of JSON.
#[derive(Serialize)]
struct ErrorLine {
    #[serde(rename = "type")]
    kind: &'static str,
    verdict: &'static str,
    message: String,
    exit_code: u8,
}

/// Runs a command to its end; returns the exit code.
pub fn run(args: &LogArgs) -> u8 {
    let stdout = io::stdout();
    let mut out = Printer {
        width: stdout.is_terminal().then(text::terminal_columns).flatten(),
        to: BufWriter::with_capacity(64 << 10, stdout.lock()),
    };
    let (done, output) = match &args.what {
        LogCommand::Dump(args) => (dump::run(args, &mut out), args.output),
        LogCommand::Verify(args) => (verify::run(args, &mut out), args.output),
    };
    let done = done.and_then(|exit_code| {
        out.to.flush()?;
        Ok(exit_code)
    });
    match done {
        Ok(exit_code) => exit_code,
        // If the reader has closed the output, it has seen enough.
        Err(LogError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(error) => {
            let (verdict, exit_code) = (error.json_verdict(), error.exit_code());
            let message = redact(&error.to_string()).into_owned();
            // Without a standard error the exit code must suffice.
            let _ = writeln!(io::stderr(), "leaderboard: {}", text::escape_unprintable(&message));
            if output == Output::Json && !matches!(error, LogError::Output(_)) {
                let line = ErrorLine { kind: "error", verdict, message, exit_code };
                // An error here is ignored, because the message is on standard error already.
                let _ = out.print_json(&line).and_then(|()| out.to.flush());
            }
            exit_code
        }
    }
}

/// Where the output goes.
struct Printer<W> {
    to: W,
    /// The width of the terminal in columns, if the output is one.
    width: Option<usize>,
}

impl<W: Write> Printer<W> {
    /// Writes a line of text, with control characters escaped for the terminal.
    fn print_line(&mut self, line: &str) -> io::Result<()> {
        writeln!(self.to, "{}", text::escape_unprintable(line))
    }

    /// Writes a line, cut at the width of the terminal.
    fn print_truncated(&mut self, line: &str) -> io::Result<()> {
        let line = text::escape_unprintable(line);
        match self.width {
            Some(width) => writeln!(self.to, "{}", text::truncate(&line, width)),
            None => writeln!(self.to, "{line}"),
        }
    }

    /// Writes a sentence after a label, wrapped at the width of the terminal, or at `otherwise`
    /// columns for other outputs. All lines but the first are indented.
    fn print_wrapped(
        &mut self,
        label: &str,
        indent: usize,
        sentence: &str,
        otherwise: usize,
    ) -> io::Result<()> {
        let width = self.width.map_or(otherwise, |width| width.clamp(40, 120));
        let lines = text::wrap(label, indent, &text::escape_unprintable(sentence), width);
        lines.iter().try_for_each(|line| self.print_line(line))
    }

    fn print_json(&mut self, line: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.to, line)?;
        writeln!(self.to)
    }
}

/// Opens a log directory for reading.
fn open_inspector(dir: &Path) -> Result<Inspector, LogError> {
    let not_a_log = |reason| LogError::NotALog { dir: dir.to_owned(), reason };
    match std::fs::metadata(dir) {
        Ok(metadata) if !metadata.is_dir() => return Err(not_a_log("it is a file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(not_a_log("there is no such directory"));
        }
        // Any other error occurs again when the directory is opened.
        Ok(_) | Err(_) => {}
    }
    match Inspector::open(dir) {
        Err(OpenError::Locked { dir }) => Err(LogError::InUse { dir }),
        inspector => Ok(inspector?),
    }
}

/// The error for a directory without a log.
fn no_log_error(dir: &Path) -> LogError {
    let reason = "there is neither an identity nor a segment in it (a node that is started on it begins \
                  a new log)";
    LogError::NotALog { dir: dir.to_owned(), reason }
}
