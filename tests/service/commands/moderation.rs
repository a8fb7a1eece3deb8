//! The commands of a support desk: find, show, name, correct, hide, ban and review.

use std::io::{BufRead as _, BufReader, Write as _};

use serde_json::{Value, json};
use service_tests::program::{ChildProcess, PROGRAM, leaderboard_command, run_cli};
use service_tests::single_node::SingleNode;

use crate::terminal;

/// A node with keys. In the season `spring` of `laps`, u1 (Kenji) leads, and u2 and u3 are tied.
struct Desk {
    node: SingleNode,
}

impl Desk {
    fn start() -> Self {
        let keys = ["admin", "moderate"].map(|scope| (scope, scope));
        let desk = Self { node: SingleNode::start_with_keys(&keys) };
        desk.admin("boards create laps --order asc --format time --decimals 3 --season spring");
        for row in ["u1 0:09.000", "u2 1:12.350", "u3 1:12.350"] {
            desk.admin(&format!("submit laps {row}"));
        }
        assert_eq!(desk.moderator("players name u1 Kenji"), "u1 is shown as Kenji\n");
        desk
    }

    fn admin(&self, words: &str) -> String {
        self.node.run_as("admin", words, 0)
    }

    fn moderator(&self, words: &str) -> String {
        self.node.run_as("moderate", words, 0)
    }

    fn refused(&self, words: &str) -> String {
        self.node.run_as("moderate", words, 1)
    }

    fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.moderator(&format!("{words} -o json"))).unwrap()
    }

    /// Runs the words through a shell on a pseudo-terminal, and types a line.
    fn on_terminal(&self, words: &str, typed: &str, code: i32) -> String {
        let variables = [
            ("PROGRAM", PROGRAM.to_str().unwrap()),
            ("LEADERBOARD_ENDPOINTS", &self.node.at),
            ("LEADERBOARD_API_KEY", self.node.key("admin")),
        ];
        let done = terminal::run(&format!("\"$PROGRAM\" {words}"), &variables, typed);
        let screen = String::from_utf8(done.stdout).unwrap();
        assert_eq!(done.status.code(), Some(code), "{words}: {screen}");
        screen
    }
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    parts.iter().fold(text, |rest, part| {
        rest.split_once(part).unwrap_or_else(|| panic!("{part:?} is missing in:\n{text}")).1
    });
}

/// A moderator may not even read the cluster's status, with which these commands begin.
#[test]
#[ignore = "slow: left to the gate"]
fn refused_command_names_scope_of_whole_command() {
    let desk = Desk::start();
    for (words, scope) in [
        ("members list", "read"),
        ("members remove 7", "admin"),
        ("boards reset-time", "admin"),
        ("import laps -", "submit"),
    ] {
        let told = desk.refused(words);
        assert_in_order(&told, &[&format!("the scope `{scope}`"), &format!("--scope {scope}`")]);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn display_name_is_found_and_shown_beside_id() {
    let desk = Desk::start();
    assert_eq!(desk.moderator("players find ken"), "PLAYER  NAME   STANDING\nu1      Kenji  -\n");
    assert_eq!(desk.json("players find ken")["players"][0]["player"], "u1");
    assert_in_order(&desk.moderator("top laps"), &["PLAYER  NAME\n", "u1      Kenji\n", "u2\n"]);
    assert_in_order(&desk.moderator("rank laps u1"), &["u1 (Kenji) has 0:09.000"]);
    let shown = desk.moderator("players show u1");
    assert_in_order(
        &shown,
        &["u1 (Kenji)\n", "laps", "all", "0:09.000  1 of 3", "Z  ranked", "spring"],
    );
    assert_eq!(desk.json("players show u1")["scores"][1]["score"], 9000);

    let mut watch =
        leaderboard_command(&["watch", "laps", "-n", "1", "--endpoints", &desk.node.at]);
    watch.env("LEADERBOARD_API_KEY", desk.node.key("moderate"));
    let mut watch = ChildProcess::start(watch);
    let mut lines = BufReader::new(watch.child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "1\t0:09.000\tu1\tKenji");
    assert_eq!(desk.json("players name u1 Ken")["display_name"], "Ken");
    assert_eq!(lines.next().unwrap().unwrap(), "1\t0:09.000\tu1\tKen");
    assert_eq!(desk.moderator("players name u1 --clear"), "u1 has no display name\n");
    assert_eq!(lines.next().unwrap().unwrap(), "1\t0:09.000\tu1");
    assert_in_order(&desk.moderator("players find ken"), &["no player"]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn display_name_in_place_of_id_is_refused_with_ids() {
    let desk = Desk::start();
    desk.moderator("players name u3 kenji");
    for words in
        ["ban Kenji", "show KENJI", "hide Kenji --reason x", "set laps Kenji 1.0", "name Kenji K"]
    {
        let told = desk.refused(&format!("players {words}"));
        assert_in_order(&told, &["display name of", "u1", "u3"]);
    }
    assert_eq!(
        desk.moderator("players ban --delete-scores Ken"),
        "Ken is banned, and removed from 0 boards\n"
    );
    assert_eq!(desk.moderator("players bans"), "Ken\n");
    desk.moderator("players ban --delete-scores Kenji --exact-id");
    assert_in_order(
        &desk.moderator("players ban --delete-scores Kenji"),
        &["0 boards", "warning", "u1"],
    );
}

#[test]
fn false_score_goes_from_rankings_that_show_it() {
    let desk = Desk::start();
    desk.moderator("players ban u1");
    let correct = "players correct laps u1 --from 0:09.000";
    if !terminal::is_missing() {
        let each = "--season all --to 1:15.000 --season spring --to 1:16.000";
        let asked = desk.on_terminal(&format!("{correct} {each}"), "no\n", 1);
        let table = ["all", "0:09.000", "1:15.000", "spring", "1:16.000", "u1 stays as it is"];
        assert_in_order(&asked, &table);
    }
    let unnamed = desk.node.run_as("moderate", &format!("{correct} --to 1:15.000"), 2);
    assert_in_order(&unnamed, &["2 rankings", "--season all --to SCORE --season spring"]);
    let removed = desk.moderator(&format!("{correct} --remove --season current"));
    assert_in_order(&removed, &["spring", "0:09.000", "removed"]);
    assert_eq!(
        desk.json(&format!("{correct} --to 1:15.000"))["rankings"],
        json!([{ "season": "all", "previous": 9000, "score": 75_000, "rank": 3 }])
    );
    assert!(desk.refused(&format!("{correct} --remove")).contains("no score of 0:09.000"));
}

#[test]
fn repeated_subtraction_is_refused() {
    let desk = Desk::start();
    desk.admin("boards create coins --operator sum");
    desk.admin("submit coins u2 1000");
    desk.admin("boards set coins --season spring");
    desk.admin("submit coins u2 1125");
    for (words, told) in [
        ("coins u2 --subtract 1000 --season all", "--from"),
        ("coins u2 --subtract 1000 --from 2125", "--season"),
        ("coins u2 --subtract 1000 --season all --from 2125 --from 1125", "once for each"),
        ("coins u2 --subtract -5 --season all --from 2125", "more than 0"),
        ("laps u1 --subtract 1.0 --season all --from 0:09.000", "--to or --remove"),
    ] {
        let words = format!("players correct {words}");
        assert_in_order(&desk.node.run_as("moderate", &words, 2), &[told]);
    }
    let subtract = "players correct coins u2 --subtract 1000 --season all --from 2125";
    let both = format!("{subtract} --season spring --from 1125");
    assert_in_order(&desk.moderator(&both), &["all", "2125  1125", "spring", "1125  125"]);
    for words in [subtract, &both] {
        assert_in_order(&desk.refused(words), &["no score of 2125", "corrected already"]);
    }
    let told = desk.moderator("players correct coins u2 --subtract 5 --season all --from 1125");
    assert_in_order(&told, &["1125  1120", "Unchanged by this correction: 125 in spring"]);
    assert!(told.contains("staff last changed this player"), "{told}");
}

#[test]
fn correction_of_all_time_names_better_score_of_season() {
    let desk = Desk::start();
    desk.admin("boards set laps --season summer");
    desk.admin("submit laps u2 0:08.000");
    for (change, is_named) in [
        ("--from 0:08.000 --to 1:20.000 --season all --season summer", true),
        ("--from 1:20.000 --to 1:12.350 --season all --season summer", false),
        ("--from 1:12.350 --to 0:08.000 --season all --season summer", false),
        ("--from 0:08.000 --remove --season all", true),
    ] {
        let told = desk.moderator(&format!("players correct laps u2 {change}"));
        assert_eq!(told.contains("1:12.350 in spring, which is better"), is_named, "{told}");
    }
}

#[test]
fn removal_of_hidden_row_says_that_hiding_ends() {
    let desk = Desk::start();
    desk.moderator("players hide u1 --board laps --season all --reason why");
    let told = desk.moderator("players correct laps u1 --from 0:09.000 --remove");
    assert!(told.contains("ends the hiding in all time") && !told.contains("in spring"), "{told}");
}

#[test]
fn change_with_if_match_fails_once_staff_has_changed_player() {
    let desk = Desk::start();
    assert!(desk.moderator("players show u1").contains("last changed by staff at"));
    for change in ["name u1 Ken", "hide u1 --reason why", "unhide u1", "ban u1", "unban u1"] {
        let profile = desk.json("players show u1");
        let words = format!("players {change} --if-match {}", profile["etag"].as_str().unwrap());
        desk.moderator(&words);
        assert_in_order(&desk.refused(&words), &["nothing was changed", "players show"]);
    }
    desk.admin("seasons end laps spring");
    let seal = || {
        let review = desk.json("seasons review laps spring");
        format!("seasons seal laps spring --if-match {}", review["seal_etag"].as_str().unwrap())
    };
    let stale = seal();
    desk.moderator("players ban u1");
    desk.node.run_as("admin", &stale, 1);
    desk.admin(&seal());
}

#[test]
#[ignore = "slow: left to the gate"]
fn hiding_tells_effect_on_later_scores_by_operator() {
    let desk = Desk::start();
    for (operator, effect) in [
        ("best", Some("still beats the player's later ones, unless they are higher")),
        ("min", Some("unless they are lower")),
        ("first", Some("still beats all")),
        ("sum", Some("stays in the sum")),
        ("latest", None),
    ] {
        desk.admin(&format!("boards create {operator} --operator {operator}"));
        desk.admin(&format!("submit {operator} ann 5"));
        let told = desk.moderator(&format!("players hide ann --board {operator} --reason x"));
        match effect {
            Some(effect) => assert_in_order(&told, &[effect, "players correct"]),
            None => assert_eq!(told, "ann is hidden in 1 ranking of latest\n"),
        }
    }
    desk.admin("boards set laps --season summer");
    let told = desk.moderator("players hide u1 --board laps --season spring --reason x");
    assert_eq!(told, "u1 is hidden in 1 ranking of laps\n", "no later score counts there");
}

#[test]
#[ignore = "slow: left to the gate"]
fn hidden_player_after_unhide_has_same_place() {
    let desk = Desk::start();
    let before = desk.moderator("top laps");
    assert!(
        desk.moderator("players hide u2 --reason odd").starts_with("u2 is hidden on 1 board\n")
    );
    assert!(!desk.moderator("top laps").contains("u2"));
    assert_in_order(&desk.moderator("players hidden"), &["REASON", "u2", "odd"]);
    assert_eq!(desk.json("players hidden")["players"][0]["reason"], "odd");
    assert_in_order(
        &desk.moderator("players show u2"),
        &["hidden since", "odd", "(2)", "(player)"],
    );

    let hidden = desk.moderator("players hide u2 --reason cut --board laps --season current");
    assert!(hidden.starts_with("u2 is hidden in 1 ranking of laps\n"), "{hidden}");
    assert_in_order(&desk.moderator("players unhide u2"), &["stay hidden", "spring", "cut"]);
    assert_eq!(desk.moderator("top laps"), before);
    desk.moderator("players hide u2 --reason cut --board laps --season all");
    assert_eq!(desk.json("players unhide u2 --board laps")["scores"], 2);
    assert_eq!(desk.moderator("top laps --season spring"), before);
    desk.refused("players unhide u2");
}

#[test]
#[ignore = "slow: left to the gate"]
fn conditional_correction_keeps_newer_score() {
    let desk = Desk::start();
    desk.admin("submit laps u2 1:10.000");
    let told = desk.refused("players set laps u2 1:15.000 --if-score 1:12.350");
    assert_in_order(&told, &["--if-score does not match"]);
    assert_in_order(&told, &["a score of 1:10.000 (stored as 70000)"]);
    let told = desk.moderator("players set laps u2 1:15.000 --if-score 1:10.000");
    assert_eq!(told, "u2 has 1:15.000, rank 3 of 3\n");
}

#[test]
fn ban_on_terminal_lists_losses_and_asks() {
    if terminal::is_missing() {
        return;
    }
    let desk = Desk::start();
    let screen = desk.on_terminal("players ban --delete-scores u1", "y\n", 1);
    assert_in_order(&screen, &["u1 (Kenji)", "Only a backup", "0:09.000", "players hide", "stays"]);
    assert_eq!(desk.moderator("players bans"), "");
    desk.on_terminal("players ban --delete-scores u1", "u1\n", 0);
    desk.on_terminal("players ban --delete-scores newcomer", "newcomer\n", 0);
    desk.on_terminal("players ban --delete-scores u2 --yes", "", 0);
    assert_eq!(desk.moderator("players bans"), "newcomer\nu1\nu2\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn ban_in_grace_period_reports_hidden_rows() {
    let desk = Desk::start();
    desk.admin("boards set laps --seal-after 1h --season summer");
    assert_in_order(
        &desk.moderator("players ban --delete-scores u1"),
        &["hidden in season spring of laps", "rank 1"],
    );
    let review = desk.moderator("seasons review laps previous");
    let parts = ["ended, 2 ranked players, to be sealed at", "(1)", "Kenji", "hidden (ban)", "u2"];
    assert_in_order(&review, &parts);
    assert_eq!(desk.json("seasons review laps spring")["hidden"][0]["player"], "u1");
}

#[test]
#[ignore = "slow: left to the gate"]
fn ban_that_leaves_rank_suggests_working_command() {
    if terminal::is_missing() {
        return;
    }
    let desk = Desk::start();
    let quoted = r#"-- "-o'b \$HOME\\""#;
    desk.on_terminal(&format!("submit laps {quoted} 1.0"), "", 0);
    desk.admin("seasons end laps spring");
    let told = desk.on_terminal(&format!("players ban --delete-scores --yes {quoted}"), "", 0);
    assert_in_order(&told, &["warning", "still has rank 1", "spring"]);
    desk.on_terminal(told.split_once("  leaderboard ").unwrap().1.trim(), "", 0);
    assert_eq!(desk.admin("seasons seal laps spring"), "season spring is sealed\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn seal_with_banned_winner_warns_with_and_without_terminal() {
    if terminal::is_missing() {
        return;
    }
    let desk = Desk::start();
    desk.admin("seasons end laps spring");
    desk.moderator("players ban --delete-scores u1");
    let warning = "warning: u1 (Kenji) is banned, and has rank 1";
    assert_in_order(&desk.moderator("seasons review laps spring"), &["banned, ranked", warning]);
    let screen = desk.on_terminal("seasons seal laps spring", "\n", 1);
    assert_in_order(&screen, &[warning, "players hide", "Type its name"]);
    let told = desk.admin("seasons seal laps spring");
    assert_in_order(&told, &[warning, "banned players: u1"]);
    assert!(!told.contains("players hide"), "{told}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn board_deletion_with_only_hidden_rows_asks() {
    if terminal::is_missing() {
        return;
    }
    let desk = Desk::start();
    for player in ["u1", "u2", "u3"] {
        desk.moderator(&format!("players hide {player} --reason x"));
    }
    assert_in_order(&desk.on_terminal("boards delete laps", "\n", 1), &["Only a backup", "stays"]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn submit_with_season_ranks_shows_open_seasons() {
    let desk = Desk::start();
    desk.admin("boards set laps --season summer");
    assert_eq!(
        desk.admin("submit laps u2 1:20.000 --season-ranks"),
        "u2 stays at 1:12.350, rank 2 of 3\nseason summer: 1:20.000, rank 1 of 1\n"
    );
    assert_eq!(desk.admin("submit default u2 1 --season-ranks"), "u2 has 1, rank 1 of 1\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn time_zone_is_shown_copied_and_replaced() {
    let desk = Desk::start();
    desk.admin("boards set laps --windows day --time-zone Europe/Berlin");
    assert_in_order(&desk.admin("boards show laps"), &["time_zone", "Europe/Berlin"]);
    for (board, options, zone) in [
        ("a", "--like laps", json!("Europe/Berlin")),
        ("b", "--like laps --utc-offset +09:00", Value::Null),
        ("c", "--like default --time-zone Asia/Tokyo", json!("Asia/Tokyo")),
        ("copy", "--like default", Value::Null),
        ("copy", "--time-zone Asia/Tokyo", json!("Asia/Tokyo")),
        ("copy", "--time-zone none", Value::Null),
    ] {
        desk.admin(&format!("boards set {board} {options}"));
        assert_eq!(desk.json(&format!("boards show {board}"))["time_zone"], zone, "{options}");
    }
    desk.node.run_as("admin", "boards set copy --time-zone Europe/Atlantis", 1);
}

/// Answers each request line with a status and a body. Returns its address.
fn start_mock(answer: fn(&str) -> (u16, Value)) -> [String; 1] {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (status, body) = answer(&BufReader::new(&stream).lines().next().unwrap().unwrap());
            let length = body.to_string().len();
            let _ = write!(
                stream,
                "HTTP/1.1 {status} -\r\nconnection: close\r\nraft-node: 1\r\ncontent-length: {length}\r\n\r\n{body}"
            );
            // An unread body would reset the connection.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    [address]
}

fn problem(status: u16, code: &str) -> (u16, Value) {
    (status, json!({ "code": code, "detail": "No.", "outcome": "not_applied", "retry": "never" }))
}

#[test]
fn older_node_runs_released_commands_and_is_named_for_others() {
    let at = start_mock(|line| match line {
        _ if line.starts_with("GET /v1/players/") => problem(405, "method_not_allowed"),
        _ if line.contains("/review") => problem(501, "nodes_differ"),
        _ if line.contains("/v1/players") || line.contains("/hidden") => {
            problem(404, "unknown_path")
        }
        _ => (200, json!({ "player": "a", "season": "s", "score": 1, "improved": true, "of": 1 })),
    });
    for words in ["players ban a", "players unban a", "players set b a 1", "seasons seal b s"] {
        let (code, _, stderr) = run_cli(words, &at);
        assert_eq!((code, &*stderr), (Some(0), ""), "{words}");
    }
    for words in ["players show a", "players hide a --reason x"] {
        let (code, _, stderr) = run_cli(words, &at);
        assert_eq!(code, Some(1));
        assert_in_order(
            &stderr,
            &["leaderboard: the node runs an older version", "Finish the upgrade"],
        );
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn names_and_reasons_of_all_pages_are_escaped() {
    let at = start_mock(|line| {
        let text = "x\u{1b}[2J\u{202e}";
        let hiding = json!({ "reason": text, "time_ms": 1 });
        let row = json!({
            "player": "a", "display_name": text, "reason": text, "time_ms": 1, "banned": true,
            "hidden": true, "board": text, "season": text, "state": "ended", "format": "number",
            "decimals": 0, "score": 1, "rank": 1, "of": 1, "hidden_by": ["score"], "hiding": hiding,
            "more": false, "percentile": 1, "etag": "1", "deletion_etag": "2",
        });
        let mut page = row.clone();
        for list in ["players", "scores", "rows", "hidden_in", "still_ranked_in"] {
            page[list] = json!([row]);
        }
        page["hidden"] = if line.contains("/review") { json!([row]) } else { hiding };
        page["next"] = json!((!line.contains("cursor=2")).then_some("-?player=a&cursor=2"));
        (200, page)
    });
    let commands = "players show a,players find x,players hidden,players name a x,players ban a,\
                    seasons review b s,top b,rank b a";
    for words in commands.split(',') {
        for output in ["text", "json"] {
            let (code, stdout, stderr) = run_cli(&format!("{words} -o {output}"), &at);
            let told = stdout + &stderr;
            assert!(code == Some(0) && told.contains("[2J"), "{words}: {told}");
            assert!(!told.contains(['\u{1b}', '\u{202e}']), "{words}: {told:?}");
        }
    }
    assert_eq!(run_cli("players show a", &at).1.matches("hidden (score)").count(), 2);
}

#[test]
fn moderators_change_is_logged_with_key_and_index() {
    let mut desk = Desk::start();
    desk.moderator("players hide u1 --reason speedhack");
    let line = desk.node.process.wait_for_log("speedhack");
    assert!(["INFO", "u1", "moderate", "index"].iter().all(|it| line.contains(it)), "{line}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn hiding_and_unhiding_after_seals_list_newest_rows_that_stay() {
    let desk = Desk::start();
    desk.moderator("players hide u2 --reason odd");
    for season in 1..=6 {
        desk.admin(&format!("boards set laps --season s{season} --seal-after 0s"));
        desk.admin("submit laps u1 0:09.000");
    }
    let told = desk.moderator("players hide u1 --reason odd");
    assert_in_order(&told, &["u1 is hidden", "ranks stay", "s5", "1 of 1", "s1", "and 1 more"]);
    assert!(!told.contains("s6") && !told.contains("spring"), "{told}");
    assert_eq!(desk.moderator("players unhide u1"), "u1 is unhidden on 1 board\n");
    assert_in_order(&desk.moderator("players unhide u2"), &["hidden at their seal", "spring"]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn display_name_with_odd_spaces_or_turkish_i_is_found() {
    if terminal::is_missing() {
        return;
    }
    let desk = Desk::start();
    for (name, typed) in
        [("Big  Bob", "big bob"), ("Big\u{a0}Bob", "big  bob"), ("İpek", "ipek"), ("Işık", "İşik")]
    {
        desk.on_terminal(&format!("players name u2 '{name}'"), "", 0);
        assert_in_order(&desk.on_terminal(&format!("players find '{typed}'"), "", 0), &["u2"]);
        let told = desk.on_terminal(&format!("players ban --yes '{typed}'"), "", 1);
        assert_in_order(&told, &["display name of", "u2"]);
    }
}

#[test]
fn key_sign_with_empty_board_prefix_is_refused() {
    let words = ["key", "sign", "--token-keys", "keys", "--player", "a", "--board-prefix", ""];
    let done = leaderboard_command(&words).output().unwrap();
    assert_eq!(done.status.code(), Some(2));
    assert_in_order(&String::from_utf8_lossy(&done.stderr), &["would match every board"]);
}

#[test]
fn key_sign_with_decomposed_player_warns() {
    let secret = leaderboard_command(&["key", "new-secret", "--name", "a"]).output().unwrap();
    let mut keys = tempfile::NamedTempFile::new().unwrap();
    keys.write_all(&secret.stdout).unwrap();
    let keys = keys.path().to_str().unwrap();
    for (player, warns) in [("zoe\u{308}", true), ("zo\u{eb}", false)] {
        let words = ["key", "sign", "--token-keys", keys, "--player", player];
        let done = leaderboard_command(&words).output().unwrap();
        assert!(done.status.success() && done.stdout.starts_with(b"ey"), "{done:?}");
        assert_eq!(String::from_utf8_lossy(&done.stderr).contains("NFC"), warns, "{done:?}");
    }
}

#[test]
fn ban_without_options_keeps_scores() {
    let desk = Desk::start();
    let before = desk.moderator("top laps");
    for options in ["", " --keep-scores"] {
        assert_in_order(&desk.moderator(&format!("players ban u1{options}")), &["hidden on 1"]);
        desk.moderator("players unban u1");
        assert_eq!(desk.moderator("top laps"), before);
    }
}
