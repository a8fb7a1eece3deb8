//! Tests of the log on real files, with a real kernel: power cuts, failing syncs, the order of
//! system calls.
//!
//! A child process, which is this program started again, writes to a log and reports which writes
//! were acknowledged. For power cuts, it writes to an ext4 in a file, whose power this program
//! cuts. For the other tests it runs under `strace`, which makes syncs fail, or records the system
//! calls.
//!
//! The tests need Linux; the power cuts need root, loop devices and perl, the others `strace`. If
//! something is missing, the tests that need it are skipped with a message: see `missing`.
//!
//! A seed of the power cuts repeats the writes, sizes and moments. What the kernel had written by then
//! differs from run to run.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Completion, Trial};

use wal_tests::strace;

mod acknowledgements;
mod child;
mod full_disk;
mod loop_device;
mod power_cuts;
mod sync_errors;

/// Shows that this program has its own mount namespace.
const IN_NAMESPACE: &str = "RAFT_WAL_TEST_IN_NAMESPACE";

/// Runs the tests, or the child if a test started this program.
fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [first, rest @ ..] = arguments.as_slice()
        && first == child::RUN_CHILD
    {
        return child::run(rest);
    }
    let no_loop = loop_device::skip_reason();
    let no_strace = strace::skip_reason();
    if no_loop.is_none() && std::env::var_os(IN_NAMESPACE).is_none() {
        // A mount in its own namespace disappears with the last process in it, however that ends.
        // This call returns only on failure.
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--propagation", "private", "--"]);
        let error = unshare.arg(std::env::current_exe().unwrap()).args(&arguments);
        let error = error.env(IN_NAMESPACE, "1").exec();
        panic!("cannot start `unshare`: {error}");
    }
    let trials = vec![
        test_or_skip("power_cuts_lose_nothing_acknowledged", &no_loop, power_cuts::run),
        // Slow: left to the gate.
        test_or_skip("full_disk_blocks_entries_but_not_votes", &no_loop, full_disk::run)
            .with_ignored_flag(true),
        test_or_skip("failed_sync_stops_log", &no_strace, sync_errors::run),
        test_or_skip("acknowledgement_follows_sync", &no_strace, acknowledgements::run),
        test_or_skip(
            "checker_detects_early_acknowledgement",
            &None,
            acknowledgements::assert_checker_detects_faults,
        ),
    ];
    // Run one test at a time, because they measure real time on real disks.
    let arguments = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// A test, skipped if something is missing.
fn test_or_skip(name: &'static str, missing: &Option<String>, test: fn()) -> Trial {
    let missing = missing.clone();
    Trial::ignorable_test(name, move || {
        if let Some(missing) = missing {
            eprintln!("{name} is skipped: {missing}");
            return Ok(Completion::ignored());
        }
        // The command that replays a seed takes the name of the test from its thread.
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(test).unwrap();
        thread.join().map_err(|_| "it has panicked")?;
        Ok(Completion::Completed)
    })
}

/// A new directory for the images and traces of one test. It stays if the test fails.
fn scratch_dir(name: &str) -> PathBuf {
    let dir = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("real_disk").join(name);
    // An earlier run may have been killed.
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir).unwrap();
    dir
}
