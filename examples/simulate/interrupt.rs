//! Handles Ctrl-C: the first one stops a campaign; the second one ends the process, and so does the
//! first if no campaign runs.

use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::out;

/// The exit code that shells report for a program that SIGINT has ended.
pub(crate) const EXIT_CODE: u8 = 130;

/// Handles Ctrl-C and remembers whether it was pressed.
pub(crate) struct Interrupt {
    /// Whether the next Ctrl-C ends the process.
    ends: Arc<AtomicBool>,
    seen: Arc<AtomicBool>,
}

impl Interrupt {
    /// From now on the first Ctrl-C sets `stop`.
    pub(crate) fn install(stop: &Arc<AtomicBool>) -> Self {
        let (ends, seen) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let interrupt = Self { ends: Arc::clone(&ends), seen: Arc::clone(&seen) };
        let stop = Arc::clone(stop);
        std::thread::spawn(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build()
            else {
                return; // Ctrl-C then ends the process as usual.
            };
            while runtime.block_on(tokio::signal::ctrl_c()).is_ok() {
                if ends.swap(true, Ordering::Relaxed) {
                    process::exit(i32::from(EXIT_CODE));
                }
                seen.store(true, Ordering::Relaxed);
                stop.store(true, Ordering::Relaxed);
                out::eprint_line("\nno other seed is begun; Ctrl-C once more ends at once");
            }
        });
        interrupt
    }

    pub(crate) fn was_pressed(&self) -> bool {
        self.seen.load(Ordering::Relaxed)
    }

    /// Lets the next Ctrl-C end the process, because the campaign is over.
    pub(crate) fn exit_on_next(&self) {
        self.ends.store(true, Ordering::Relaxed);
    }
}
