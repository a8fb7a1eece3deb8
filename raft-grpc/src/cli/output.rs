//! What a command prints. A closed stream is no reason to panic.

use std::fmt::Display;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

use super::exit::{FAILED, Failure};
use super::log_lines::LogWriter;

/// Logs to standard error, unless the program has a subscriber. `RUST_LOG` replaces `level`.
pub(super) fn start_logging(level: LevelFilter) {
    let filter = EnvFilter::builder().with_default_directive(level.into()).from_env_lossy();
    let logger = tracing_subscriber::fmt().with_env_filter(filter).with_writer(LogWriter::start);
    let _ = logger.with_ansi(io::stderr().is_terminal()).try_init();
}

/// Writes a result to standard output. A reader that has closed it has read enough.
pub(super) fn print_line(line: &str) -> Result<(), Failure> {
    match writeln!(io::stdout(), "{line}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::new(FAILED, format!("cannot write the output: {error}")))
        }
        _ => Ok(()),
    }
}

/// Writes a line about the progress to standard error.
pub(super) fn print_progress(line: impl Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Reports a failure after the last line of the log.
pub(super) fn finish(ended: Result<(), Failure>) -> ExitCode {
    let exit_code = ended.err().map_or(0, |Failure { exit_code, message }| {
        let path = PathBuf::from(std::env::args_os().next().unwrap_or_default());
        let program = path.file_name().unwrap_or_default().display();
        let _ = LogWriter::start().write_all(format!("{program}: {message}\n").as_bytes());
        exit_code
    });
    LogWriter::flush();
    ExitCode::from(exit_code)
}

/// `n1, n2`
pub(super) fn list(items: impl IntoIterator<Item: ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(", ")
}

/// Text of other nodes must not control the terminal.
pub(super) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
