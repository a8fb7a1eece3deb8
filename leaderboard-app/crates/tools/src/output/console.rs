//! The terminal of a command: that of the process, unless the command's output is captured.

use std::cell::RefCell;
use std::io::{self, IsTerminal, Write as _};
use std::os::fd::AsFd;

use rustix::fs::{FileType, Mode, fchmod, fstat};

tokio::task_local! {
    static CAPTURED: RefCell<Vec<u8>>;
}

/// Runs a command without a terminal, and returns its result and all that it has printed.
pub async fn capture<T>(command: impl Future<Output = T>) -> (T, Vec<u8>) {
    CAPTURED
        .scope(RefCell::default(), async { (command.await, CAPTURED.with(RefCell::take)) })
        .await
}

pub(crate) fn is_captured() -> bool {
    CAPTURED.try_with(|_| ()).is_ok()
}

/// Writes to standard output or standard error.
pub fn write(mut to: impl io::Write, bytes: &[u8]) -> io::Result<()> {
    let captured = CAPTURED.try_with(|captured| captured.borrow_mut().write_all(bytes));
    captured.unwrap_or_else(|_| to.write_all(bytes))
}

/// Whether a person reads the stream.
pub fn is_terminal(stream: &impl IsTerminal) -> bool {
    !is_captured() && stream.is_terminal()
}

/// Makes a stream private before it gets a secret, if the shell has redirected it to a new file. A
/// file with content keeps the readers that its owner has chosen, such as the group of a service.
pub fn make_private(stream: &impl AsFd) {
    let is_new =
        |it: rustix::fs::Stat| FileType::from_raw_mode(it.st_mode).is_file() && it.st_size == 0;
    if !is_captured() && fstat(stream).is_ok_and(is_new) {
        // It fails for the file of another user, and on a file system without modes.
        let _ = fchmod(stream, Mode::RUSR | Mode::WUSR);
    }
}

/// Resolves when the user presses Ctrl-C.
pub(crate) async fn ctrl_c() {
    if is_captured() {
        std::future::pending::<()>().await;
    }
    let _ = tokio::signal::ctrl_c().await;
}
