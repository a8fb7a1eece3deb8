//! Tests of the service with real processes: nodes, balancers, commands and browsers.
//!
//! One program has all of them, so that the tests that wait leave the processors to the others.
//! `cargo test --test service networks::` runs one group.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};

mod browser;
mod docs;
mod durability;
mod load;
mod networks;
mod processes;

/// Each test has a cluster of processes and clients; more tests would delay each other's heartbeats.
const THREADS: usize = 6;

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    let groups = [
        processes::trials(),
        browser::trials(),
        networks::trials(),
        durability::trials(),
        docs::trials(),
    ];
    // The groups take turns: browsers need the processors, while most other tests wait.
    let mut trials: Vec<_> =
        groups.into_iter().flat_map(|group| group.into_iter().enumerate()).collect();
    trials.sort_by_key(|(turn, _)| *turn);
    libtest_mimic::run(&arguments, trials.into_iter().map(|(_, trial)| trial).collect()).exit_code()
}

type TestFuture<'a> = Pin<Box<dyn Future<Output = service_tests::Result<()>> + 'a>>;

/// A test with a directory for the logs of its processes, and whatever else explains a failure.
fn trial(
    group: &'static str,
    name: &'static str,
    test: impl for<'a> Fn(&'a Path) -> TestFuture<'a> + Send + 'static,
) -> Trial {
    Trial::test(format!("{group}::{name}"), move || {
        let keep = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(group).join(name);
        let _ = std::fs::remove_dir_all(&keep);
        std::fs::create_dir_all(&keep)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let done = runtime.block_on(test(&keep));
        done.map_err(|error| Failed::from(format!("{error}\nLogs are in {}", keep.display())))
    })
}

/// Whether a test fails, rather than being skipped, when a program that it needs is missing.
fn must_not_skip() -> bool {
    std::env::var_os("LEADERBOARD_NO_SKIP").is_some_and(|set| set == OsStr::new("1"))
}
