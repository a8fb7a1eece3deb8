//! A command that the program prints can be pasted into `sh`.

use std::fs;
use std::path::Path;
use std::process::Command;

use leaderboard_app_ops::advice::{
    self,
    Argument::{Named, Positional},
};
use leaderboard_app_ops::escape::sanitize;
use regex::Regex;
use service_tests::cluster::free_address_array;
use service_tests::program::{
    ChildProcess, leaderboard_command, node_command, run, start_single_node,
};

pub(crate) const HOSTILE_NAMES: [&str; 10] = [
    "Ke$ha",
    "a$(echo b)",
    "c`echo d`",
    "-e",
    "--help",
    "it's \"f\"!",
    "g\\n%s\\",
    "~h *;#{1,2}",
    "-i\u{200b}1'%d",
    "李 雷",
];

/// The arguments that `sh` makes of this text.
fn shell_words(text: &str) -> Vec<String> {
    let output =
        Command::new("sh").args(["-c", &format!("printf '%s\\0' {text}")]).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{text}: {output:?}");
    String::from_utf8(output.stdout).unwrap().split_terminator('\0').map(str::to_owned).collect()
}

/// The value of an argument, after `sh` and the program's parser have read the line.
#[track_caller]
pub(crate) fn parsed_value(line: &str, id: &str) -> String {
    let parsed = leaderboard_app::cli::command().try_get_matches_from(shell_words(line));
    let mut matches = &parsed.unwrap_or_else(|error| panic!("{line}: {error}"));
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    matches.get_raw(id).unwrap().next().unwrap().to_str().unwrap().to_owned()
}

#[test]
fn advice_with_hostile_values_keeps_them() {
    for name in HOSTILE_NAMES.into_iter().chain(["", "--", "a\nb\n\n", "\u{1b}[2J\u{202e}"]) {
        let key = advice::option("--idempotency-key", name);
        assert_eq!(shell_words(&key).join("="), format!("--idempotency-key={name}"));
        let line = advice::command(
            "leaderboard players hide",
            &[Positional(&name), Named("--reason", &name)],
        );
        assert!(sanitize(&line) == line && !line.contains('`'), "{line}");
        if HOSTILE_NAMES.contains(&name) {
            assert_eq!(["player", "reason"].map(|id| parsed_value(&line, id)), [name; 2]);
        }
    }
}

#[test]
fn member_advice_with_tls_or_ipv6_parses() {
    for (raft, http) in
        [("db:1", "https://db:2"), ("[::1]:1", "https://[::1]:2"), ("a;b:1", "$c:2")]
    {
        let line = advice::add_member(4, Some(raft), Some(http));
        assert_eq!(["id", "raft", "http"].map(|id| parsed_value(&line, id)), ["4", raft, http]);
    }
    assert_eq!(parsed_value(&advice::remove_member(4), "id"), "4");
}

#[test]
#[ignore = "slow: left to the gate"]
fn certs_advice_in_hostile_directory_names_its_files() {
    let dir = tempfile::tempdir().unwrap();
    for name in HOSTILE_NAMES {
        let mut certs =
            leaderboard_command(&["certs", "--nodes=1", "--http=::1", &format!("--out={name}")]);
        let said = String::from_utf8(certs.current_dir(&dir).output().unwrap().stdout).unwrap();
        let line = |start| said.lines().find(|line| line.starts_with(start)).unwrap();
        for (start, rest, id, file) in [
            ("leaderboard node", "", "tls_key", "n1.key"),
            ("leaderboard balancer", "--nodes a:1", "http_tls_cert", "http.pem"),
            ("leaderboard status", "", "ca", "ca.pem"),
        ] {
            assert_eq!(parsed_value(&line(start).replace('…', rest), id), format!("{name}/{file}"));
        }
        assert!(dir.path().join(&shell_words(line("curl"))[2]).exists(), "{said}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_offer_with_hostile_name_selects_it() {
    let dir = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&dir.path().join("data"));
    assert_eq!(run(leaderboard_command(&["boards", "set", "best", "--endpoints", &at])).0, Some(0));
    let import = |options: &[String]| {
        let mut import = leaderboard_command(&["import", "best", "file", "--endpoints", &at]);
        import.args(options).current_dir(&dir);
        run(import)
    };
    for name in HOSTILE_NAMES {
        let json = format!(r#"{{{}:{{"ann":17}},"z":{{"bea":40}}}}"#, serde_json::json!(name));
        let csv = format!("player,\"{}\",zz\nann,17,40\nbea,12,50\n", name.replace('"', "\"\""));
        for (content, option) in [(json, "--list"), (csv, "--score-column")] {
            fs::write(dir.path().join("file"), content).unwrap();
            let (_, question) = import(&[]);
            let offer = question[question.find(option).expect(&question)..].split(" or ").next();
            let offer = offer.unwrap().split(" (column ").next();
            let (code, said) = import(&shell_words(offer.unwrap()));
            assert!(code == Some(0) && said.contains("ann (17)"), "{question}{said}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn logged_advice_with_tls_and_host_name_adds_node() {
    let dir = tempfile::tempdir().unwrap();
    let [http, raft, second_raft] =
        free_address_array().map(|it| format!("localhost:{}", it.port()));
    let command = |line: &str| {
        let mut command = leaderboard_command(&[]);
        command.args(shell_words(line)).current_dir(&dir).env("LEADERBOARD_CA", "ca.pem");
        command.env("LEADERBOARD_ENDPOINTS", format!("https://{http}"));
        command
    };
    assert_eq!(run(command("certs --out . --http localhost")).0, Some(0));
    let node = format!("node --http-tls-cert http.pem --http-tls-key http.key --peers 1={raft}");
    let start = |rest: String| ChildProcess::start(command(&format!("{node} {rest}")));
    let first = format!("--id 1 --data-dir 1 --raft {raft} --http {http}");
    let alone = start(first.clone());
    assert_eq!(run(command("status --wait 30s")).0, Some(0));
    drop(alone);
    let _first = start(format!("{first} --peers 2={second_raft}"));
    assert_eq!(run(command("status --wait 30s")).0, Some(0));
    let mut second =
        start(format!("--id 2 --data-dir 2 --raft {second_raft} --http localhost:0 --join"));
    let logged = second.wait_for_log("members add");
    let add = logged.split('`').nth(1).unwrap().strip_prefix("leaderboard ").unwrap();
    assert!(add.contains(" https://localhost:"), "{add}");
    let (code, said) = run(command(add));
    assert_eq!(code, Some(0), "{said}");
}

#[test]
fn sources_format_no_value_into_a_command() {
    let program = leaderboard_app::cli::command();
    let names = Vec::from_iter(program.get_subcommands().map(clap::Command::get_name)).join("|");
    // A placeholder in a command, or an option's value in Rust's quotes, which a shell expands.
    let formatted = format!(
        r#"leaderboard (({names}) [^`"\n]*)?\{{[a-z_0-9:?]*\}}|--[a-z-]+[ =]\{{[a-z_0-9]*:\?\}}"#
    );
    let formatted = Regex::new(&formatted).unwrap();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut paths = vec![root.join("leaderboard-app/src"), root.join("leaderboard-app/crates")];
    while let Some(path) = paths.pop() {
        if path.file_stem().is_some_and(|it| it == "tests") {
            continue;
        }
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let text = String::from_iter(text.split("\\\n").map(|it| it.trim_start_matches(' ')));
            // Unoptimised, the expression would take seconds for all lines.
            for line in text.lines().filter(|it| it.contains('{')) {
                let may_match = line.contains("leaderboard ") || line.contains("--");
                assert!(
                    !may_match || !formatted.is_match(line),
                    "{path:?}: use `advice::command`: {line}"
                );
            }
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn advice_after_options_for_a_cluster_has_them_and_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let in_dir = |line: &str| {
        let mut command = leaderboard_command(&[]);
        command.args(shell_words(line)).current_dir(&dir);
        command
    };
    assert_eq!(run(in_dir("certs --out 'a $b' --http 127.0.0.1")).0, Some(0));
    let mut node = node_command(&dir.path().join("data"));
    node.args(["--http-tls-cert=a $b/http.pem", "--http-tls-key=a $b/http.key"]);
    node.arg("--no-api-keys").current_dir(&dir);
    let mut node = ChildProcess::start(node);
    let at = format!("https://{}", node.http_address());
    let options = format!("--endpoints {at} --ca 'a $b/ca.pem' --api-key secret");
    let said_by = |line: &str| run(in_dir(&format!("{line} {options}"))).1;
    let advice_in = |said: &str| {
        assert!(!said.contains("secret"), "{said}");
        let line = said.split('`').find(|it| it.starts_with("leaderboard ")).expect(said);
        assert!(line.contains("--endpoints"), "{said}");
        assert_eq!(["endpoints", "ca"].map(|id| parsed_value(line, id)), [&at, "a $b/ca.pem"]);
        line.to_owned()
    };
    said_by("status --wait 30s");

    said_by("boards create race");
    let undo = advice_in(&said_by("boards delete race --yes"));
    assert_eq!(parsed_value(&undo, "board"), "race");

    let list = advice_in(&said_by("top race"));
    let (code, said) = run(in_dir(list.strip_prefix("leaderboard ").unwrap()));
    assert_eq!(code, Some(0), "{list}: {said}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn advice_with_one_value_keeps_it() {
    let promote = advice::command("leaderboard members promote", &[Positional(&4)]);
    assert_eq!(parsed_value(&promote, "id"), "4");
    for name in HOSTILE_NAMES {
        for words in ["leaderboard players unhide", "leaderboard players unban"] {
            assert_eq!(parsed_value(&advice::command(words, &[Positional(&name)]), "player"), name);
        }
        let import = format!("leaderboard import race file {}", advice::option("--sheet", name));
        assert_eq!(parsed_value(&import, "sheet"), name);
    }
}

#[test]
fn names_that_look_like_secrets_stay_in_audit_log() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, at) = start_single_node(&dir.path().join("data"));
    let player = "lbk_0123456789abcdefXY";
    let ban = leaderboard_command(&["players", "ban", "-y", player, "--endpoints", &at]);
    assert_eq!(run(ban).0, Some(0));
    assert!(node.wait_for_log("banned").contains(player));
}
