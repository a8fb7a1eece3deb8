//! Log lines on standard error, written by a separate thread. If their reader is gone or blocked (a
//! pager, a frozen terminal), lines are lost, but the process neither ends nor waits.

use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::thread;
use std::time::Duration;

/// Maximum bytes that wait to be written. Further lines are lost.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// How long the process may wait at its end until the last lines are written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static QUEUE: Mutex<Queue> = Mutex::new(Queue { waiting: Vec::new(), lost: 0, writes: false });
static CHANGED: Condvar = Condvar::new();

struct Queue {
    waiting: Vec<u8>,
    /// Lines lost since the last one that was accepted.
    lost: u64,
    /// The thread is writing lines that it has taken out of `waiting`.
    writes: bool,
}

/// Accepts whole lines, and never fails.
#[derive(Clone, Copy)]
pub struct LogWriter;

impl LogWriter {
    /// The writer. The first call starts its thread.
    pub fn start() -> Self {
        static STARTED: Once = Once::new();
        STARTED.call_once(|| {
            // If no thread can start, the runtime, which needs some too, does not start either.
            let _ = thread::Builder::new().name("log-lines".to_owned()).spawn(write_lines);
        });
        Self
    }

    /// Waits until all lines are written, but not for ever.
    pub fn flush() {
        let is_busy = |queue: &mut Queue| queue.writes || !queue.waiting.is_empty();
        drop(CHANGED.wait_timeout_while(lock_queue(), FLUSH_TIMEOUT, is_busy));
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queue = lock_queue();
        if queue.waiting.len() + line.len() <= WAITING_BYTES_MAX {
            queue.waiting.extend_from_slice(line);
            CHANGED.notify_all();
        } else {
            queue.lost += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_lines() {
    loop {
        let is_idle = |queue: &mut Queue| queue.waiting.is_empty();
        let mut waited =
            CHANGED.wait_while(lock_queue(), is_idle).unwrap_or_else(PoisonError::into_inner);
        waited.writes = true;
        let (lines, lost) = (std::mem::take(&mut waited.waiting), std::mem::take(&mut waited.lost));
        drop(waited);
        // There is no other place to report an error.
        let _ = io::stderr().write_all(&lines);
        if lost > 0 {
            tracing::warn!(lost, "log lines were dropped, because they were read too slowly");
        }
        lock_queue().writes = false;
        CHANGED.notify_all();
    }
}

/// Locks the queue. Every statement leaves it consistent, so a panic elsewhere does no harm.
fn lock_queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}
