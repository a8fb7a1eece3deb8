//! The terminal of a command: that of the process, unless the command's output is captured.

use std::cell::RefCell;
use std::io::{self, IsTerminal, Write as _};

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

/// Resolves when the user presses Ctrl-C.
pub(crate) async fn ctrl_c() {
    if is_captured() {
        std::future::pending::<()>().await;
    }
    let _ = tokio::signal::ctrl_c().await;
}
