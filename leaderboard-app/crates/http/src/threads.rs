//! How many threads serve requests.

use std::io;
use std::num::NonZeroUsize;

use tokio::runtime::{Builder, Runtime};

/// The option `--threads`, of the commands that serve.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Threads {
    /// Number of threads that serve requests [default: one less than the number of processors]
    #[arg(
        long,
        env = "LEADERBOARD_THREADS",
        value_name = "COUNT",
        value_parser = clap::value_parser!(u16).range(1..=1024)
    )]
    pub threads: Option<u16>,
}

impl Threads {
    /// The number of threads. The log and the state machine have their own threads, and the network
    /// uses time of every processor too: one more thread would only pass work back and forth.
    #[must_use]
    pub fn count(self) -> usize {
        let processors = || std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        self.threads.map_or_else(|| processors().saturating_sub(1).max(1), usize::from)
    }

    /// A runtime with these threads. A single one needs no work stealing: its scheduler runs tasks
    /// in the order in which they became ready, which makes larger batches.
    pub fn build_runtime(self) -> io::Result<Runtime> {
        match self.count() {
            1 => Builder::new_current_thread().enable_all().build(),
            count => Builder::new_multi_thread().worker_threads(count).enable_all().build(),
        }
    }
}
