//! Imports into a board that sums, where a row that counts twice shows.

use std::fs;

use serde_json::json;
use service_tests::client::Endpoint;
use service_tests::program::{run_cli, run_cli_ok};
use service_tests::single_node::SingleNode;
use service_tests::worlds;
use xxhash_rust::xxh3::xxh3_128;

/// The keys that release 0.2.0 gives the two batches of [`two_batches`] on the default board.
const KEYS: [&str; 2] =
    ["import-bc71feffc0232bbf706eeda56f9ab82e", "import-6dc6746babc9bd3ac74e045bb77bdeba"];
/// The same with `--season spring`.
const KEYS_IN_SPRING: [&str; 2] =
    ["import-5be6ed070cf0353bcc583eb74b2d939b", "import-092d0dc45a4b3fecd7cfd78a84fb3a13"];

const ONE_ROW: &str = "player,score\nann,1\n";

fn two_batches() -> String {
    format!("player,score\n{}", "ann,1\n".repeat(1001))
}

struct Site {
    node: SingleNode,
}

impl Site {
    /// The default board has the open season `spring`.
    fn start() -> Self {
        let node = SingleNode::start();
        run_cli_ok("boards set default --season spring", &node.at);
        Self { node }
    }

    fn path(&self, name: &str) -> String {
        self.node.path(name).to_str().unwrap().to_owned()
    }

    fn ok(&self, line: &str) -> String {
        run_cli_ok(line, &self.node.at)
    }

    /// Imports this text into the default board. Returns what the command has printed.
    #[track_caller]
    fn import(&self, text: &str, options: &str, exit_code: i32) -> String {
        fs::write(self.path("a.csv"), text).unwrap();
        let line = format!("import default {} {options}", self.path("a.csv"));
        let (code, stdout, stderr) = run_cli(line.trim(), std::slice::from_ref(&self.node.at));
        assert_eq!(code, Some(exit_code), "{options}: {stdout}{stderr}");
        stdout + &stderr
    }

    /// Sends a batch of [`two_batches`], as an earlier run has.
    fn send_batch(&self, key: &str, rows: usize, season: Option<&str>, more: &[(&str, &str)]) {
        let mut body = json!({ "scores": vec![json!({ "player": "ann", "score": 1 }); rows] });
        if let Some(season) = season {
            body["season"] = season.into();
        }
        let headers = [&[("content-type", "application/json"), ("idempotency-key", key)], more];
        let (node, path) = (Endpoint(self.node.at.parse().unwrap()), "/v1/boards/default/scores");
        let answer = worlds::run(node.send("POST", path, &headers.concat(), body.to_string()));
        assert_eq!(answer.status.is_success(), more.is_empty(), "{answer:?}");
    }

    #[track_caller]
    fn assert_ann_has(&self, score: u32) {
        let said = self.ok("rank default ann");
        assert!(said.contains(&format!("ann has {score},")), "{said}");
    }
}

#[test]
fn import_into_sum_with_scores_needs_add() {
    let site = Site::start();
    site.import(ONE_ROW, "--dry-run", 0);
    site.import(ONE_ROW, "", 0);
    let edited = "player,score\nann,1\nbob,x\n";
    for options in ["", "--dry-run", "--season spring", "--from-line 2", "--again"] {
        assert!(site.import(edited, options, 1).contains("needs --add"), "{options}");
    }
    site.import(edited, "--dry-run --add", 0);
    let told = site.import(edited, "--add", 0);
    let advised = told.split_once("and run `leaderboard import ").unwrap().1;
    assert!(advised.contains("--add "), "{told}");
    site.assert_ann_has(2);
}

#[test]
fn same_file_counts_once_whatever_its_season() {
    let site = Site::start();
    site.import(ONE_ROW, "--season spring", 0);
    site.ok("boards set default --season summer");
    // The first run must leave no note, which would make the next one count.
    site.import(ONE_ROW, "--again", 1);
    for options in ["--add", "", "--season spring", "--add --season summer --strict"] {
        let said = site.import(ONE_ROW, options, 5);
        assert!(said.contains(": 0 counted") && said.contains("--again --add"), "{said}");
    }
    site.import(ONE_ROW, "--again --add", 0);
    site.assert_ann_has(2);
}

#[test]
#[ignore = "slow: left to the gate"]
fn board_with_only_hidden_or_sealed_rows_has_scores() {
    for steps in [
        &["players hide bob --reason why"][..],
        &[
            "boards set default --season summer",
            "seasons seal default spring --yes",
            "players remove bob --board default",
        ],
    ] {
        let site = Site::start();
        site.ok("submit default bob 1");
        for step in steps {
            site.ok(step);
        }
        assert_eq!(site.ok("export default"), "player,score\n");
        for options in ["", "--dry-run"] {
            assert!(site.import(ONE_ROW, options, 1).contains("needs --add"), "{steps:?}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_into_ended_season_counts_in_another_one() {
    let site = Site::start();
    site.ok("boards set default --season summer");
    assert!(site.import(ONE_ROW, "--season spring", 1).contains("spring is not open"));
    site.import(ONE_ROW, "--season summer", 0);
    site.assert_ann_has(1);
}

#[test]
#[ignore = "slow: left to the gate"]
fn imports_at_once_into_empty_sum_count_once() {
    let site = Site::start();
    let lines = (0..6).map(|number| {
        let file = site.path(&format!("{number}.csv"));
        fs::write(&file, format!("{ONE_ROW}p{number},1\n")).unwrap();
        format!("import default {file}")
    });
    let at = std::slice::from_ref(&site.node.at);
    std::thread::scope(|scope| {
        let running = Vec::from_iter(lines.map(|line| scope.spawn(move || run_cli(&line, at))));
        for (code, _, stderr) in running.into_iter().map(|it| it.join().unwrap()) {
            assert!(code == Some(0) || stderr.contains("needs --add"), "{stderr}");
        }
    });
    site.assert_ann_has(1);
}

#[test]
fn import_overtaken_by_score_counts_once_with_add() {
    let site = Site::start();
    site.ok("submit default ann 5");
    site.send_batch(KEYS[0], 1000, None, &[("if-match", "\"of the empty board\"")]);
    assert!(site.import(&two_batches(), "", 1).contains("needs --add"));
    site.import(&two_batches(), "--add --season spring", 0);
    site.import(&two_batches(), "", 5);
    site.assert_ann_has(1006);
}

#[test]
fn import_that_release_0_2_0_has_begun_continues_without_add() {
    for (keys, season, options) in
        [(KEYS, None, "--season spring"), (KEYS_IN_SPRING, Some("spring"), "")]
    {
        let site = Site::start();
        site.send_batch(keys[0], 1000, season, &[]);
        assert!(site.import(&two_batches(), options, 0).contains(": 1 counted"));
        site.import(&two_batches(), "--add --season spring", 5);
        site.assert_ann_has(1001);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn file_that_release_0_2_0_has_imported_into_a_season_counts_no_more() {
    let site = Site::start();
    site.send_batch(KEYS_IN_SPRING[0], 1000, Some("spring"), &[]);
    site.send_batch(KEYS_IN_SPRING[1], 1, Some("spring"), &[]);
    site.ok("boards set default --season summer");
    for options in ["--add", "--season spring", "--add --season summer", "--all-time-only"] {
        site.import(&two_batches(), options, 5);
    }
    site.assert_ann_has(1001);
}

#[test]
#[ignore = "slow: left to the gate"]
fn note_of_release_0_2_0_with_season_is_continued_without_add() {
    let site = Site::start();
    site.send_batch(KEYS_IN_SPRING[0], 1000, Some("spring"), &[]);
    let [board, file] =
        [r#"["default",0,"spring"]"#, &two_batches()].map(|it| xxh3_128(it.as_bytes()));
    let hash = KEYS_IN_SPRING[0].strip_prefix("import-");
    let note = json!({
        "target": format!("{board:032x}{file:032x}"), "from_line": 0,
        "place": { "rows": 1000, "line": 1001, "hash": hash },
        "counted": 1000, "repeated": 0, "refused": 0, "refused_bytes": 0,
    });
    fs::write(site.path("a.csv.import"), note.to_string()).unwrap();
    site.import(&two_batches(), "--season spring --dry-run", 0);
    assert!(site.import(&two_batches(), "--season spring", 0).contains(": 1001 counted"));
    site.assert_ann_has(1001);
}
