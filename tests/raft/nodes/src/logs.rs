//! Captures the log lines of the nodes in this test process.

use std::io;
use std::sync::{Mutex, Once, PoisonError};

static LINES: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Capture;

impl io::Write for Capture {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.lock().unwrap_or_else(PoisonError::into_inner).extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Captures all lines of level `info` and above; if `RUST_LOG` is set they go to stderr instead.
pub fn capture() {
    capture_with_filter("info");
}

/// [`capture`] with another filter. It has an effect only if it is called first.
pub fn capture_with_filter(filter: &str) {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let lines = tracing_subscriber::fmt().with_ansi(false);
        if std::env::var_os("RUST_LOG").is_some() {
            let filter = tracing_subscriber::EnvFilter::from_default_env();
            lines.with_env_filter(filter).with_writer(io::stderr).init();
        } else {
            lines.with_env_filter(filter).with_writer(|| Capture).init();
        }
    });
}

/// The number of lines that contain all of these parts.
pub fn count_lines_with(parts: &[&str]) -> usize {
    lines_with(parts).len()
}

/// The captured lines that contain all these parts.
pub fn lines_with(parts: &[&str]) -> Vec<String> {
    let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    let lines = String::from_utf8_lossy(&lines);
    let has_parts = |line: &&str| parts.iter().all(|part| line.contains(part));
    lines.lines().filter(has_parts).map(str::to_owned).collect()
}
