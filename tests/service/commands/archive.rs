//! What protects an archive, and the past states that it gives.

use std::fs;
use std::time::Instant;

use serde_json::Value;
use service_tests::cluster::free_address_array;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{ChildProcess, request, run};
use service_tests::single_node::SingleNode;

struct Site {
    node: SingleNode,
}

impl Site {
    fn start() -> Self {
        Self { node: SingleNode::start() }
    }

    /// Returns standard output and standard error of the last command.
    #[track_caller]
    fn ok(&self, lines: &str) -> [String; 2] {
        let run = |line| {
            let output = self.node.command(line).output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap())
        };
        lines.split("; ").map(run).fold(Default::default(), |_, last| last)
    }

    fn follow(&self, options: &str) -> ChildProcess {
        let mut backup =
            ChildProcess::start(self.node.command(&format!("backup follow {options}")));
        backup.wait_for_log("up to date");
        backup
    }

    /// Repeats a command until it prints this.
    #[track_caller]
    fn until(&self, line: &str, text: &str) {
        self.until_output(line, |output| output.contains(text));
    }

    #[track_caller]
    fn until_output(&self, line: &str, is_expected: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let output = self.node.command(line).output().unwrap();
            if [&output.stdout, &output.stderr]
                .iter()
                .any(|it| is_expected(&String::from_utf8_lossy(it)))
            {
                return;
            }
            assert!(Instant::now() < deadline, "{line}: {output:?}");
        }
    }

    fn commit_index(&self) -> u64 {
        request(&self.node.at, "GET /v1/cluster").json()["commit_index"].as_u64().unwrap()
    }

    /// The archive may get further than the present index, because the node appends entries of its own.
    #[track_caller]
    fn wait_for_archive(&self) {
        let committed = Some(self.commit_index());
        let last_entry =
            |output: &str| output.strip_suffix(")\n")?.rsplit_once("(entry ")?.1.parse().ok();
        self.until_output("backup verify archive", |output| last_entry(output) >= committed);
    }

    /// Replaces the cluster by a restore of a file.
    fn restore(&mut self, file: &str, data: &str) -> String {
        let options = "--cluster second --id 1 --peers 1=127.0.0.1:1 --data-dir";
        let [_, told] = self.ok(&format!("backup restore {file} {options} {data}"));
        self.restart(data);
        told
    }

    fn restart(&mut self, data: &str) {
        self.node.process.signal("TERM");
        self.node.process.exit_code();
        self.node.replace(data, &["--cluster", "second"]);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn displaced_archive_is_waited_for_and_replaced_one_ends_backup() {
    let site = Site::start();
    drop(site.follow("other"));
    let mut backup = site.follow("archive");
    fs::rename(site.node.path("archive"), site.node.path("away")).unwrap();
    fs::create_dir(site.node.path("archive")).unwrap();
    site.ok("submit default ann 1");
    site.until("status", "was unmounted, moved or deleted");
    let view = request(&site.node.at, "GET /v1/cluster").json();
    let finding =
        view["findings"].as_array().unwrap().iter().find(|it| it["kind"] != "note").unwrap();
    assert!(run(site.node.command("status")).1.contains(finding["text"].as_str().unwrap()));
    fs::rename(site.node.path("away"), site.node.path("archive")).unwrap(); // Only onto an empty directory.
    site.wait_for_archive();

    let manifest = fs::read(site.node.path("other/ARCHIVE")).unwrap();
    fs::rename(site.node.path("archive"), site.node.path("away")).unwrap();
    fs::rename(site.node.path("other"), site.node.path("archive")).unwrap();
    assert_eq!(backup.exit_code(), Some(3));
    assert_eq!(fs::read(site.node.path("archive/ARCHIVE")).unwrap(), manifest);
}

#[test]
fn copy_from_endpoints_of_two_clusters_is_refused() {
    let [own, other] = [Site::start(), Site::start()];
    let [at, stranger] = [&own, &other].map(|site| {
        site.ok("submit default ann 1");
        &site.node.at
    });

    for line in ["backup save copy", "backup save -", "export default copy", "export default"] {
        let (code, told) = run(own.node.command(&format!("{line} --endpoints {stranger},{at}")));
        assert!(code == Some(1) && told.contains("different clusters"), "{line}: {told}");
        assert!(!own.node.path("copy").exists(), "{line}");
    }

    // The error of an address at which nothing listens does not hide the refusal.
    let [nobody] = free_address_array();
    for endpoints in [format!("{stranger},{at}"), format!("{nobody},{stranger},{at}")] {
        let line = format!("backup follow archive --endpoints {endpoints}");
        let (code, told) = run(own.node.command(&line));
        assert!(code == Some(1) && told.contains("different clusters"), "{line}: {told}");
    }

    // Nor is that address another cluster.
    let healthy = format!("--endpoints {nobody},{at}");
    own.ok(&format!("backup save file {healthy}; export default copy {healthy}"));
    drop(own.follow(&format!("archive {healthy}")));
}

#[test]
fn shorter_keep_warns_and_missing_keep_takes_recorded_one() {
    let site = Site::start();
    drop(site.follow("archive --keep 6mo"));
    for (options, told) in [("", "for 186 days"), (" --keep 6m", "Nothing is deleted early")] {
        ChildProcess::start(site.node.command(&format!("backup follow archive{options}")))
            .wait_for_log(told);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn second_restore_of_same_file_cannot_continue_archive_across_gap() {
    let mut site = Site::start();
    site.ok("submit default ann 1; backup save file");
    assert!(site.restore("file", "one").contains("may not know of erasures"));
    drop(site.follow("archive"));
    // With the erasure, `snapshot` shortens the log on the disk.
    let leave_gap = |site: &mut Site, data| {
        site.ok("submit default bea 1; submit default bea 1; submit default bea 1; players remove bea; snapshot");
        site.restart(data);
    };
    leave_gap(&mut site, "one");
    drop(site.follow("archive"));
    site.restore("file", "two");
    (0..3).for_each(|_| leave_gap(&mut site, "two"));
    let (code, told) = run(site.node.command("backup follow archive"));
    assert!(code == Some(3) && told.contains("another cluster"), "{told}");
}

#[test]
fn past_state_lacks_persons_erased_later_under_any_id() {
    let mut site = Site::start();
    let backup = site.follow("archive");
    site.ok(
        "submit default ann 1; submit default bea 2; submit default cat 3; submit default dan 4",
    );
    site.ok("players ban ann --keep-scores --reason why");
    let past = site.commit_index();
    site.ok("players unban ann; players remove ann; players rename bea eve; players remove eve");
    // Neither erases cat or dan: the first id is free by then, and the second rename is refused.
    site.ok("players rename cat fay; submit default gus 5");
    for line in ["players remove cat", "players rename dan gus"] {
        assert_eq!(run(site.node.command(line)).0, Some(1));
    }
    site.ok("players remove gus");
    site.wait_for_archive();
    drop(backup);
    let [_, told] =
        site.ok(&format!("backup save all --archive archive --at {past} --with-erased"));
    assert!(told.contains("repeat those erasures"), "{told}");
    let told = site.restore(&format!("archive --at {past}"), "new");
    assert!(told.contains("Left out 2 players") && told.contains("may not know"), "{told}");
    assert!(
        told.contains("1 id that was erased after a rename")
            && !site.ok("players bans")[0].contains("ann"),
        "{told}"
    );
    let [top, _] = site.ok("export default");
    assert_eq!(["ann", "bea", "cat", "dan"].map(|it| top.contains(it)), [false, false, true, true]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn history_prints_all_blocks_and_takes_no_time_for_an_index() {
    let site = Site::start();
    let _backup = site.follow("archive");
    fs::write(
        site.node.path("many.csv"),
        String::from_iter((0..25_000).map(|it| format!("p{it},1\n"))),
    )
    .unwrap();
    site.ok("import default many.csv");
    site.wait_for_archive();
    let [json, _] = site.ok("backup history archive --scores -o json --since @1");
    assert_eq!(serde_json::from_str::<Vec<Value>>(&json).unwrap().len(), 25_000);
    assert_eq!(site.ok("backup history archive --scores")[0].lines().count(), 25_001);
    for time in ["1798600000", "1798600000000", "20261230"] {
        let (code, told) =
            run(site.node.command(&format!("backup history archive --since {time}")));
        assert!(code == Some(2) && told.contains("is an index"), "{time}: {told}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn history_goes_on_after_expiry_under_it() {
    use std::io::{BufRead as _, BufReader};

    let site = Site::start();
    fs::write(
        site.node.path("many.csv"),
        String::from_iter((0..12_000).map(|it| format!("p{it},1\n"))),
    )
    .unwrap();
    // Each start begins a segment.
    for line in ["import default many.csv", "submit default ann 1"] {
        let _backup = site.follow("archive");
        site.ok(line);
        site.wait_for_archive();
    }
    let mut history = site.node.command("backup history archive --scores");
    let mut history = history.stdout(std::process::Stdio::piped()).spawn().unwrap();
    // The full pipe holds it at its first block.
    let mut lines = BufReader::new(history.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    let mut backup = site.follow("archive --keep 1s --base-interval 1s --expire-now");
    backup.wait_for_log("deleted log-");
    backup.signal("TERM");
    backup.exit_code();
    let _backup = site.follow("archive --keep 1h");
    site.ok("submit default bea 1");
    site.wait_for_archive();
    assert!(lines.last().unwrap().unwrap().contains("bea scored 1"));
    assert!(history.wait().unwrap().success());
}
