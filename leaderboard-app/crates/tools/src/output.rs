//! What commands print: lines, tables and progress bars.

use clap::ValueEnum;
pub(crate) use leaderboard_app_ops::escape;

pub(crate) mod cluster_options;
pub mod console;
pub(crate) mod progress;
pub(crate) mod table;
pub(crate) mod text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// For people
    Text,
    /// For programs
    Json,
}

/// Writes a line of output. If the reader has closed the output, the command ends successfully;
/// after any other write error it fails.
pub(crate) fn print_line(line: &str) {
    if !try_print_line(line) {
        std::process::exit(0);
    }
}

/// [`print_line`] for a command that must go on. Returns `false` if the reader has closed the output.
pub(crate) fn try_print_line(line: &str) -> bool {
    match console::write(std::io::stdout(), format!("{line}\n").as_bytes()) {
        Ok(()) => true,
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => false,
        Err(error) => {
            print_progress(&format!("leaderboard: cannot write the output: {error}"));
            std::process::exit(i32::from(crate::exit::FAILED));
        }
    }
}

/// Writes a line of JSON, in which a terminal finds nothing to obey.
pub(crate) fn print_json(json: &impl ToString) {
    print_line(&escape::escape_json(&json.to_string()));
}

/// Writes a line about the progress to standard error.
pub(crate) fn print_progress(line: &str) {
    let line = cluster_options::add_to_advice(line);
    let _ = console::write(std::io::stderr(), format!("{line}\n").as_bytes());
}
