//! Prints to standard output and error. A closed pipe, as with `head`, is not a failure of any
//! seed; a full disk is reported once, at the end.

use std::io::{self, Write as _};
use std::sync::Mutex;

/// The first error of standard output; after it nothing more is printed.
static BROKEN: Mutex<Option<io::Error>> = Mutex::new(None);

/// Prints a line on standard output, unless an earlier one failed.
pub(crate) fn print_line(text: impl AsRef<str>) {
    if cfg!(test) {
        // The test harness captures only this macro, and tests print reports of failed campaigns.
        return println!("{}", text.as_ref());
    }
    let mut broken = BROKEN.lock().expect("nobody panics with it");
    if broken.is_none() {
        *broken = writeln!(io::stdout(), "{}", text.as_ref()).err();
    }
}

/// Prints a line on standard error. If that is closed, there is nowhere to report the error.
pub(crate) fn eprint_line(text: impl AsRef<str>) {
    let _nobody_reads_it = writeln!(io::stderr(), "{}", text.as_ref());
}

/// Flushes standard output, and reports whether everything was written that had a reader.
///
/// # Errors
/// A message that says why the output is incomplete.
pub(crate) fn flush_stdout() -> Result<(), String> {
    let flushed = io::stdout().flush().err();
    let broken = BROKEN.lock().expect("nobody panics with it").take().or(flushed);
    match broken {
        None => Ok(()),
        Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Some(error) => Err(format!("standard output: {error}")),
    }
}
