//! Failing syncs: the log ends at once and reports it once. Afterwards nothing is acknowledged, no
//! file is synced, and the next start recovers.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use raft_wal::FileDisk;
use raft_wal::internal::Log;
use wal_tests::order::CALLS;
use wal_tests::strace::{self, Call};
use wal_tests::{LogModel, model_from_restored};

use super::child::{ChildProcess, ChildReport, Plan, matching_write_count};
use crate::scratch_dir;

/// The syncs of each thread that fail, by number; a run has some hundred of the first kind.
const FDATASYNCS: [u64; 10] = [1, 2, 3, 4, 5, 8, 13, 21, 34, 55];
const FSYNCS: [u64; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

pub(crate) fn run() {
    let (mut failures, mut refusals) = (0, 0);
    let cases = FDATASYNCS.map(|number| ("fdatasync", number)).into_iter();
    let cases = cases.chain(FSYNCS.map(|number| ("fsync", number)));
    for (call, number) in cases.step_by(test_size::quick_or_full(5, 1)) {
        let dir = scratch_dir("sync_errors");
        let log = dir.join("log");
        let plan = Plan {
            dir: log,
            is_shared: false,
            seed: number,
            segment_bytes: 16 << 10,
            burst_max: 4,
            writes: 200,
        };
        let inject = format!("inject={call}:error=EIO:when={number}");
        let trace = dir.join("trace");
        let strace =
            strace::strace_command_line(&trace, &format!("write,{CALLS}"), &["-e", &inject]);
        let said = ChildProcess::start(&plan, &strace).finish();
        let calls = strace::parse(&fs::read_to_string(&trace).unwrap());
        let context = format!("{inject}: {said:?}; see {}", trace.display());
        check_stop_after_failed_sync(&calls, &said, &context);
        failures += said.failed.len();
        refusals += usize::from(said.refused.is_some());

        let disk = Arc::new(FileDisk::open(&plan.dir).unwrap());
        let restored = Log::open(disk, &plan.wal_config()).expect(&context).restored;
        matching_write_count(
            plan.seed,
            &LogModel::default(),
            &said,
            &model_from_restored(&restored),
        )
        .expect(&context);
        fs::remove_dir_all(&dir).unwrap();
    }
    eprintln!("{failures} logs failed, {refusals} were not opened");
    let has_both = failures >= test_size::share(6) && refusals >= test_size::share(3);
    assert!(has_both, "{failures} failures, {refusals} refusals");
}

fn check_stop_after_failed_sync(calls: &[Call], said: &ChildReport, context: &str) {
    let injected: Vec<&Call> = calls.iter().filter(|call| call.injected).collect();
    assert!(!injected.is_empty(), "no sync failed: {context}");
    for failed in &injected {
        // The name identifies the file, because an unsynced file is not renamed.
        let again = calls.iter().find(|call| {
            call.name.ends_with("sync")
                && call.began > failed.ended
                && call.fd_path() == failed.fd_path()
        });
        assert_eq!(again, None, "synced again: {context}");
    }
    // The log does not need a segment whose preparation in the background failed.
    let fatal = injected.iter().find(|call| !is_preallocated_file(call.fd_path()));
    match fatal {
        Some(fatal) => {
            let acknowledged = calls.iter().find(|call| {
                call.name == "write"
                    && call.began > fatal.ended
                    && call.first_quoted_arg().starts_with("ack")
            });
            assert_eq!(acknowledged, None, "acknowledged after a failure: {context}");
            let told = said.failed.len() + usize::from(said.refused.is_some());
            assert_eq!(told, 1, "told once: {context}");
            assert!(!said.done, "{context}");
        }
        None => assert!(said.failed.len() <= 1, "{context}"),
    }
    for line in said.failed.iter().chain(&said.refused) {
        assert!(line.contains("cannot ") && line.contains("(os error 5)"), "{context}");
    }
}

fn is_preallocated_file(path: &str) -> bool {
    Path::new(path).extension().is_some_and(|extension| extension == "tmp")
}
