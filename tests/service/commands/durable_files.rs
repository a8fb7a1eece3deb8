//! Files outside the log: the order of their syncs, failed syncs, and killed restores. The tests
//! under `strace` are skipped with one line where that is missing.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use service_tests::program::{
    ChildProcess, command_under, node_command, run, run_cli_ok, start_single_node,
};
use tempfile::TempDir;
use wal_tests::strace::{self, Call};

const CALLS: &str = "/^(f(data)?sync|rename.*|unlink.*|mkdir.*|openat|writev?|sendto|sendmsg)$";

/// A directory in which commands run.
struct Site {
    _parent: TempDir,
    dir: PathBuf,
}

impl Site {
    fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().canonicalize().unwrap().join("here");
        fs::create_dir(&dir).unwrap();
        Self { _parent: parent, dir }
    }

    fn with_strace() -> Option<Self> {
        strace::skip_reason().inspect(|why| eprintln!("skipped: {why}")).is_none().then(Self::new)
    }

    fn run_under(&self, prefix: &[String], line: &str) -> (Option<i32>, String) {
        let mut command = command_under(prefix);
        command.args(line.split(' ')).current_dir(&self.dir);
        run(command)
    }

    fn run(&self, line: &str) -> (Option<i32>, String) {
        self.run_under(&[], line)
    }

    fn trace(&self, line: &str, options: &[&str]) -> (Option<i32>, String, Vec<Call>) {
        let trace = self.dir.with_file_name("trace");
        let prefix = strace::strace_command_line(&trace, CALLS, options);
        let (code, stderr) = self.run_under(&prefix, line);
        (code, stderr, strace::parse(&fs::read_to_string(trace).unwrap()))
    }

    /// The syncs, renames and removals of a command that succeeds, and its requests with rows.
    fn steps(&self, line: &str) -> Vec<String> {
        let (code, stderr, calls) = self.trace(line, &["-s", "1000"]);
        assert_eq!(code, Some(0), "{stderr}");
        let step = |call: &Call| match call.name.as_str() {
            "fsync" | "fdatasync" => Some(format!("sync {}", call.file_name())),
            name if name.starts_with("rename") => Some(format!("name {}", call.quoted_arg(1))),
            name if name.starts_with("unlink") => Some(format!("remove {}", call.quoted_arg(0))),
            _ => (call.fd_path().starts_with("TCP") && call.arguments.contains("row-"))
                .then(|| "send".to_owned()),
        };
        let mut steps =
            Vec::from_iter(calls.iter().filter(|it| it.result >= Some(0)).filter_map(step));
        steps.dedup(); // A request may take several writes.
        steps
    }

    fn start_node(&self) -> (ChildProcess, String) {
        start_single_node(&self.dir.with_file_name("data"))
    }
}

#[test]
fn import_syncs_refused_rows_then_note_then_sends_next_batch() {
    let Some(site) = Site::with_strace() else { return };
    let (_node, at) = site.start_node();
    let rows = String::from_iter((0..1001).map(|number| format!("row-{number},1\n")));
    fs::write(site.dir.join("a.csv"), format!("player,score\nann,5\nbob,many\n{rows}")).unwrap();
    let note = "sync a.csv.import.new, name a.csv.import, sync here";
    assert_eq!(
        site.steps(&format!("import default a.csv --again --endpoints {at}")).join(", "),
        format!(
            "{note}, send, sync a.csv.refused.csv, {note}, send, {note}, remove a.csv.import, sync here"
        )
    );
}

#[test]
fn import_with_damaged_note_warns_of_counting_twice() {
    let site = Site::new();
    let (_node, at) = site.start_node();
    fs::write(site.dir.join("a.csv"), "player,score\nann,5\n").unwrap();
    for note in ["", "{\"target\":\"01", "\0\0\0\0"] {
        fs::write(site.dir.join("a.csv.import"), note).unwrap();
        let (code, stderr) = site.run(&format!("import default a.csv --again --endpoints {at}"));
        assert!(
            code == Some(1) && stderr.contains("twice") && stderr.contains("--from-line"),
            "{stderr}"
        );
    }
    assert!(!run_cli_ok("export default", &at).contains("ann"));
}

#[test]
fn certs_are_synced_before_their_names_and_those_before_success() {
    let Some(site) = Site::with_strace() else { return };
    let each = |verb: &str, names: &[&str], end: &str| {
        Vec::from_iter(names.iter().map(|name| format!("{verb}{name}{end}"))).join(", ")
    };
    let publish = |names| {
        format!("{}, {}, sync b", each("sync ", names, ".new"), each("name a/b/", names, ""))
    };
    let names = ["ca.key", "ca.pem", "n1.key", "n1.pem"];
    let steps = site.steps("certs --out a/b --nodes 1").join(", ");
    assert_eq!(steps, format!("sync a, sync here, {}", publish(&names[..])));
    assert_eq!(site.steps("certs --out a/b --nodes 1 --renew").join(", "), publish(&names[2..]));
}

#[test]
#[ignore = "slow: left to the gate"]
fn directory_sync_that_is_not_offered_is_tolerated_but_io_error_fails() {
    let Some(site) = Site::with_strace() else { return };
    let (_node, at) = site.start_node();
    let dir = site.dir.to_str().unwrap();
    fs::write(site.dir.join("a.csv"), "player,score\nann,5\n").unwrap();
    let faults =
        ["fsync:error=EINVAL", "fsync:error=EOPNOTSUPP", "openat:error=EACCES", "fsync:error=EIO"];
    for (number, fault) in (1..).zip(faults) {
        for line in [
            format!("import default {dir}/a.csv --again --add --endpoints {at}"),
            format!("export default {dir}/{number}.csv --endpoints {at}"),
            format!("backup save {dir}/{number}.backup --endpoints {at}"),
            format!("certs --out {dir} --nodes {number}"),
        ] {
            let (code, stderr, calls) =
                site.trace(&line, &["-P", dir, "-e", &format!("inject={fault}")]);
            assert_eq!(code, Some(fault.ends_with("EIO").into()), "{line}, {fault}: {stderr}");
            assert!(calls.iter().any(|it| it.injected), "{line} does not sync its directory");
        }
    }
    assert_eq!(run_cli_ok("export default", &at), "player,score\nann,15\n");
}

#[test]
fn named_pipe_is_never_replaced() {
    let site = Site::new();
    let (_node, at) = site.start_node();
    assert_eq!(site.run("certs --out . --nodes 1").0, Some(0));
    let pipe = site.dir.join("n2.key");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    assert_eq!(site.run(&format!("export default n2.key --endpoints {at}")).0, Some(1));
    assert_eq!(site.run("certs --out . --nodes 2 --renew").0, Some(1));
    assert!(fs::metadata(pipe).unwrap().file_type().is_fifo());
}

#[test]
#[ignore = "slow: left to the gate"]
fn backup_in_pipe_is_refused_as_pipe() {
    let site = Site::new();
    let pipe = site.dir.join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(pipe).status().unwrap().success());
    for file in ["pipe", "-"] {
        for line in [
            "restore FILE --cluster new --id 1 --data-dir new --peers 1=127.0.0.1:1",
            "restore-board FILE default --endpoints 127.0.0.1:1",
            "history FILE",
        ] {
            let (code, said) = site.run(&format!("backup {}", line.replace("FILE", file)));
            assert!(code == Some(2) && said.contains("must be a file"), "{line}, {file}: {said}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_with_closed_output_leaves_no_note() {
    let site = Site::new();
    let (_node, at) = site.start_node();
    fs::write(site.dir.join("a.csv"), "player,score\nann,5\n").unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut import = command_under(&[]);
    import.args(["import", "default", "a.csv", "--again", "--endpoints", &at]);
    assert!(import.current_dir(&site.dir).stdout(writer).status().unwrap().success());
    assert_eq!(run_cli_ok("export default", &at), "player,score\nann,5\n");
    assert!(!site.dir.join("a.csv.import").exists());
}

#[test]
#[ignore = "slow: left to the gate"]
fn strict_import_with_closed_output_fails_after_refusal() {
    let site = Site::new();
    let (_node, at) = site.start_node();
    run_cli_ok("players ban bob --keep-scores", &at);
    for (rows, options) in [("ann,5\nbob,many", &["--dry-run"][..]), ("ann,5\nbob,6", &[])] {
        fs::write(site.dir.join("a.csv"), format!("player,score\n{rows}\n")).unwrap();
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut import = command_under(&[]);
        import.args(["import", "default", "a.csv", "--strict", "--endpoints", &at]).args(options);
        assert_eq!(import.current_dir(&site.dir).stdout(writer).status().unwrap().code(), Some(1));
    }
    assert_eq!(run_cli_ok("export default", &at), "player,score\nann,5\n");
}

const RESTORE: &str =
    "backup restore backup --cluster second --id 1 --data-dir new --peers 1=127.0.0.1:1";

impl Site {
    fn with_backup() -> Option<Self> {
        let site = Self::with_strace()?;
        let (_node, at) = site.start_node();
        run_cli_ok("submit default ann 5", &at);
        assert_eq!(site.run(&format!("backup save backup --endpoints {at}")).0, Some(0));
        Some(site)
    }

    /// Returns false if the restore makes fewer such calls, and ends.
    fn kill_restore(&self, call: &str, number: u32) -> bool {
        let inject = format!("inject=/^{call}$:signal=KILL:when={number}");
        let (code, stderr, _) = self.trace(RESTORE, &["-e", &inject]);
        assert_matches!(code, Some(0) | None, "{call} {number}: {stderr}");
        code.is_none()
    }

    fn restored_node(&self) -> ChildProcess {
        let mut command = node_command(&self.dir.join("new"));
        command.args(["--cluster", "second"]);
        ChildProcess::start(command)
    }

    /// Unless the restore has finished, a node must refuse, and a repetition must work.
    fn assert_restore_can_finish(&self) {
        if !self.dir.join("new/IDENTITY").exists() {
            let mut node = self.restored_node();
            let (code, log) = (node.exit_code(), node.rest_of_log());
            assert!(code == Some(3) && log.contains("repeat the restore"), "{log}");
            let (code, stderr) = self.run(RESTORE);
            assert_eq!(code, Some(0), "{stderr}");
        }
        let mut node = self.restored_node();
        let at = node.http_address();
        service_tests::program::wait_until_ready(&at);
        assert_eq!(run_cli_ok("export default", &at), "player,score\nann,5\n");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_refuses_killed_restore_but_not_leftover_beside_finished_one() {
    let Some(site) = Site::with_backup() else { return };
    assert!(site.kill_restore("fdatasync", 2));
    // A repetition that fails must leave the trace too.
    assert_ne!(site.trace(RESTORE, &["-e", "inject=fdatasync:error=EIO"]).0, Some(0));
    site.assert_restore_can_finish();
    for leftover in ["new/restore.incomplete", "new/restore.moving"] {
        fs::create_dir(site.dir.join(leftover)).unwrap();
    }
    site.assert_restore_can_finish();
}

#[test]
fn node_refuses_restore_killed_while_it_reads_backup() {
    let Some(site) = Site::with_backup() else { return };
    let backup = site.dir.join("backup");
    let killed =
        ["-P", backup.to_str().unwrap(), "-e", "trace=read", "-e", "inject=read:signal=KILL"];
    assert_eq!(site.trace(RESTORE, &killed).0, None);
    site.assert_restore_can_finish();
}

#[test]
#[ignore = "slow: left to the gate"]
fn restore_killed_at_any_call_never_starts_empty_and_can_be_repeated() {
    let Some(site) = Site::with_backup() else { return };
    let new = site.dir.join("new");
    // The first attempt, and the repetitions of one that was writing and of one that was moving.
    let attempts: [(_, &[_]); 3] = [
        (None, &["fsync", "fdatasync", "unlinkat"]),
        (Some(("fdatasync", 2)), &["mkdir(at)?", "unlinkat"]),
        (Some(("rename", 3)), &["mkdir(at)?", "unlinkat", "unlink"]),
    ];
    for (earlier, calls) in attempts {
        for call in calls {
            for number in 1.. {
                let _ = fs::remove_dir_all(&new);
                if let Some((call, number)) = earlier {
                    site.kill_restore(call, number);
                }
                if !site.kill_restore(call, number) {
                    break;
                }
                eprintln!("after {earlier:?}, killed at {call} {number}");
                let has_trace =
                    fs::read_dir(&new).unwrap().any(|it| it.unwrap().file_name() != "LOCK");
                if has_trace || earlier.is_some() {
                    site.assert_restore_can_finish();
                }
            }
        }
    }
}

/// Clippy cannot forbid these calls in the product alone.
#[test]
fn product_outside_log_writes_and_renames_only_through_durable_module() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut paths = vec![root.join("raft-grpc/src"), root.join("leaderboard-app/src")];
    let inner = fs::read_dir(root.join("leaderboard-app/crates")).unwrap();
    paths.extend(inner.map(|it| it.unwrap().path().join("src")).filter(|it| it.exists()));
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if path.file_stem().unwrap().to_string_lossy().ends_with("tests") {
            continue;
        }
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|it| it.unwrap().path()));
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            // Test code with a body stands at the end of its file.
            let is_product = |part: &&str| part.lines().next().is_some_and(|it| !it.ends_with('{'));
            let product = String::from_iter(text.split("\n#[cfg(test)]\n").take_while(is_product));
            let calls = ["fs::write(", "fs::rename(", "File::create", "sync_all(", "sync_data("];
            found.extend(
                calls.iter().filter(|it| product.contains(*it)).map(|it| (path.clone(), *it)),
            );
        }
    }
    assert!(found.is_empty(), "use raft_env::durable: {found:#?}");
}
