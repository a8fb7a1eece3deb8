//! Tests of the service with real processes: nodes, balancers, commands and browsers.
//!
//! One program has all of them, so that the tests that wait leave the processors to the others.
//! `cargo test --test service networks::` runs one group, also one that the quick suite leaves out.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Completion, Failed, Trial};

mod browser;
mod docs;
mod durability;
mod first_start;
mod load;
mod networks;
mod processes;

/// Each test has a cluster of processes and clients; more tests would delay each other's heartbeats.
const THREADS: usize = 6;

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    // A filter asks for its tests by name, so they run at either size.
    let marks_slow = arguments.filter.is_none() || arguments.ignored;
    let slow = |trials: Vec<Trial>| {
        trials
            .into_iter()
            .map(|it| if marks_slow { it.with_kind("slow").with_ignored_flag(true) } else { it })
            .collect()
    };
    let groups = [
        processes::trials(),
        first_start::trials(),
        slow(processes::slow_trials()),
        slow(first_start::slow_trials()),
        slow(browser::trials()),
        slow(networks::trials()),
        slow(durability::trials()),
        docs::trials(),
        slow(docs::cluster_trials()),
    ];
    // The groups are interleaved: browsers need the processors, while most other tests wait.
    let mut trials: Vec<_> =
        groups.into_iter().flat_map(|group| group.into_iter().enumerate()).collect();
    trials.sort_by_key(|(position, _)| *position);
    let conclusion =
        libtest_mimic::run(&arguments, trials.into_iter().map(|(_, trial)| trial).collect());
    if marks_slow && !test_size::is_full() && !arguments.list {
        print_left_to_gate();
    }
    conclusion.exit_code()
}

fn print_left_to_gate() {
    eprintln!(
        "This is the quick suite. It leaves to the gate (.ci/run):
  - the pages in a browser, the manual's transcripts, cut networks, and nodes under strace;
  - most files of earlier releases, and the other slow tests that are listed as ignored;
  - most cases of long random and exhaustive tests: it runs about 1 in {}, and fewer states of the model.
`-- --include-ignored` runs them too; tests/README.md has the optimised commands for that.
",
        test_size::DIVISOR
    );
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

/// Skips a test whose tools are missing. Unlike the flag for slow tests, this holds in the full suite too.
fn skip_if(lacks_tools: bool, trial: Trial) -> Trial {
    if !lacks_tools {
        return trial;
    }
    Trial::ignorable_test(trial.name(), || {
        Ok(Completion::ignored_with("a tool or a permission is missing"))
    })
}

/// Whether a test fails, rather than being skipped, when a program that it needs is missing.
fn must_not_skip() -> bool {
    std::env::var_os("LEADERBOARD_NO_SKIP").is_some_and(|set| set == OsStr::new("1"))
}
