//! The import of a file that resembles an earlier one.

use std::fs;

use service_tests::program::{ChildProcess, run_cli, run_cli_ok, start_single_node};
use tempfile::TempDir;

struct Site {
    _node: ChildProcess,
    at: String,
    directory: TempDir,
}

impl Site {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (_node, at) = start_single_node(&directory.path().join("data"));
        Self { _node, at, directory }
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).to_str().unwrap().to_owned()
    }

    /// Saves the text, and imports it. Returns false if it is stopped as a copy.
    #[track_caller]
    fn import(&self, board_and_options: &str, name: &str, text: &str) -> bool {
        fs::write(self.path(name), text).unwrap();
        let line = format!("import {board_and_options} {}", self.path(name));
        let (code, _, stderr) = run_cli(&line, std::slice::from_ref(&self.at));
        let is_stopped = stderr.contains("edited copy") && stderr.contains("--again");
        assert_eq!(code, Some(is_stopped.into()), "{stderr}");
        !is_stopped
    }

    fn export(&self) -> String {
        run_cli_ok("export default", &self.at)
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn edited_copy_on_board_that_sums_is_stopped_and_both_ways_on_work() {
    let site = Site::start();
    let original = "player,score\nann,4\nbob,3\ncat,2\nzoe,1O\n";
    let corrected = original.replace("1O", "10");
    assert!(site.import("default", "a.csv", original));
    for copy in [corrected.clone(), corrected.replace(',', ";")] {
        assert!(!site.import("default", "a.csv", &copy), "{copy}");
    }
    assert!(site.import("default", "a.csv", original), "the same file is a repetition");
    assert!(site.import("default", "b.csv", "player,score\nzoe,10\n"));
    assert_eq!(site.export(), "player,score\nzoe,10\nann,4\nbob,3\ncat,2\n");
    assert!(site.import("default --again", "a.csv", &corrected));
    assert!(!site.import("default", "a.csv", &corrected), "--again is remembered");
    assert_eq!(site.export(), "player,score\nzoe,20\nann,8\nbob,6\ncat,4\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn similar_file_passes_with_other_events_and_on_other_boards() {
    let site = Site::start();
    let relayed = |first: usize| {
        let row = |it| format!("{{\"event\":{},\"player\":\"p{it}\",\"score\":1}}\n", first + it);
        String::from_iter((0..3).map(row))
    };
    assert!([0, 3].iter().all(|first| site.import("default", "a.jsonl", &relayed(*first))));
    assert_eq!(site.export(), "player,score\np0,2\np1,2\np2,2\n");
    run_cli_ok("boards set best", &site.at);
    assert!(site.import("best", "a.jsonl", &relayed(0)));
    assert!(site.import("best", "a.jsonl", &relayed(0).replace("p2", "p3")));
}

#[test]
#[ignore = "slow: left to the gate"]
fn list_of_refused_rows_passes_as_it_shrinks_but_not_when_edited() {
    let site = Site::start();
    for player in ["a", "b", "c", "d"] {
        run_cli_ok(&format!("players ban {player}"), &site.at);
    }
    assert!(site.import("default", "a.csv", "player,score\na,1\nb,1\nc,1\nd,1\ne,1\n"));
    let name = "a.csv.refused.csv";
    let list = || fs::read_to_string(site.path(name)).unwrap();
    for players in [&["d"][..], &["a", "b", "c"]] {
        for player in players {
            run_cli_ok(&format!("players unban {player}"), &site.at);
        }
        assert!(site.import("default", name, &list()));
    }
    assert!(!site.import("default", name, &list().replace(",c,1", ",c,2")));
    assert_eq!(site.export().matches(",1\n").count(), 5);
}

#[test]
#[ignore = "slow: left to the gate"]
fn list_with_whole_block_of_file_passes_but_file_with_two_corrections_is_stopped() {
    let site = Site::start();
    run_cli_ok("boards set b --operator sum --submission-bounds 0..90", &site.at);
    let rows = (0..40).map(|row| format!("p{row},{}\n", 110 - row));
    let file = format!("player,score\n{}", String::from_iter(rows));
    assert!(site.import("b", "a.csv", &file));
    assert!(!site.import("b", "b.csv", &file.replace(",105", ",5").replace(",75", ",6")));

    run_cli_ok("boards set b --submission-bounds 0..200", &site.at);
    let name = "a.csv.refused.csv";
    assert!(site.import("b", name, &fs::read_to_string(site.path(name)).unwrap()));
    let export = run_cli_ok("export b", &site.at);
    assert!(export.contains(",110\n") && export.contains(",71\n"), "{export}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn file_with_corrections_of_refused_and_of_counted_row_is_stopped() {
    let site = Site::start();
    let rows = (0..20).map(|row| format!("p{row},{}\n", 1000 - row));
    let file = format!("player,score\n{}", String::from_iter(rows));
    assert!(site.import("default", "a.csv", &file.replace(",998", ",99B")));
    assert!(!site.import("default", "a.csv", &file.replace(",988", ",5")));
}

#[test]
fn short_file_with_several_refused_rows_corrected_in_place_is_stopped() {
    let site = Site::start();
    let file = |a, b, c| format!("player,score\na,{a}\nd,5\nb,{b}\ne,6\nc,{c}\n");
    assert!(site.import("default", "a.csv", &file("x", "y", "z")));
    assert!(!site.import("default", "a.csv", &file("1", "2", "3")));
}

#[test]
#[ignore = "slow: left to the gate"]
fn copy_of_file_whose_rows_the_board_has_refused_in_part_is_stopped() {
    let site = Site::start();
    run_cli_ok("boards set b --operator sum --submission-bounds 0..9", &site.at);
    let file = "player,score\na,1\nb,11\nc,12\nd,4\ne,5\n";
    assert!(site.import("b", "a.csv", file));
    assert!(!site.import("b", "a.csv", &file.replace("11", "2").replace("12", "3")));
    assert!(!site.import("b", "b.csv", &file.replace("e,5", "e,6").replace('\n', "\r\n")));
}
