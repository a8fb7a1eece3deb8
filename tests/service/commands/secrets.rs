//! No message shows a secret, from any flag, variable or file.
//!
//! The options come from the definition of the command line, so a new one is tried too.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt as _;
use std::process::Command;

use clap::Arg;
use service_tests::program::{
    add_api_key, leaderboard_command, node_command, run, start_node, start_single_node,
};
use service_tests::single_node::SingleNode;

/// Each secret here contains this.
const SECRET: &str = "5ec2e75ec2e75ec2e75ec2e75ec2e7ab";

/// Options whose names sound like secrets, but whose values are none.
const HARMLESS: [&str; 4] =
    ["idempotency-key", "keys-max", "token-connections-max", "token-rate-limit"];

/// For each option that names a file with secrets, or with certificates, which may stand beside
/// their key: a command that reads it, and ends there.
const READERS: [&str; 11] = [
    "node --api-keys",
    "node --token-keys",
    "node --http-tls-key http.key --http-tls-cert",
    "node --http-tls-cert http.pem --http-tls-key",
    "node --tls-cert n1.pem --tls-key n1.key --tls-ca",
    "node --tls-ca ca.pem --tls-key n1.key --tls-cert",
    "node --tls-ca ca.pem --tls-cert n1.pem --tls-key",
    "balancer --listen 127.0.0.1:0 --nodes-ca",
    "key sign --player a --token-keys",
    "status --ca",
    "status --config",
];

#[test]
#[ignore = "slow: left to the gate"]
fn secret_from_any_option_is_never_shown() {
    let site = Site::new();
    let mut tried = BTreeSet::new();
    for (command, option) in options() {
        let name = option.get_long().unwrap();
        let kind = option.get_value_names().map_or_default(|it| it[0].to_string());
        let sounds_secret = ["key", "secret", "token", "pass", "credential"]
            .iter()
            .any(|word| format!("{name} {kind}").to_lowercase().contains(word));
        // Many commands share one definition.
        if !tried.insert((name.to_owned(), option.get_help().map(ToString::to_string))) {
            continue;
        }
        if option.is_hide_env_values_set() {
            site.give_malformed_key(&command, &option);
        } else if ["HOST:PORT", "URL", "ORIGIN"].iter().any(|it| kind.contains(it)) {
            site.give(&command, &option, &format!("https://me:{SECRET}, {SECRET}@127.0.0.1:1"));
        } else if sounds_secret && !HARMLESS.contains(&name) {
            let is_read = READERS.iter().any(|it| it.ends_with(&format!(" --{name}")));
            assert!(is_read, "--{name} needs `hide_env_values`, or a place in a list of this test");
        }
    }
    site.give_secrets_in_wrong_places();
}

#[test]
#[ignore = "slow: left to the gate"]
fn secret_in_faulty_file_is_never_shown() {
    let site = Site::new();
    for reader in READERS {
        site.give_faulty_files(reader);
    }
}

#[test]
fn key_with_line_end_is_accepted_and_not_logged() {
    let site = Site::new();
    let (file, data) = (site.node.path("api-keys"), site.node.path("guarded"));
    let key = add_api_key(&file, "a", "admin");
    let mut node = node_command(&data);
    node.arg("--api-keys").arg(file);
    let (_node, address) = start_node(node);

    let mut top = site.command(&format!("top default --log trace --endpoints {address}"));
    top.env("LEADERBOARD_API_KEY", format!(" {key}\r\n"));
    let (code, stderr) = run(top);
    assert!(code == Some(0) && !stderr.contains(&key[4..]), "{stderr}");
}

/// Each option that takes a value, with the words of a command that has it.
fn options() -> Vec<(String, Arg)> {
    fn collect(command: &clap::Command, words: &str, found: &mut Vec<(String, Arg)>) {
        let below = std::iter::successors(Some(command), |it| it.get_subcommands().next())
            .skip(1)
            .map(clap::Command::get_name);
        let whole = below.fold(words.to_owned(), |words, name| format!("{words} {name}"));
        let takes_value = |it: &&Arg| it.get_long().is_some() && it.get_action().takes_values();
        found.extend(
            command.get_arguments().filter(takes_value).map(|it| (whole.clone(), it.clone())),
        );
        for inner in command.get_subcommands() {
            collect(inner, format!("{words} {}", inner.get_name()).trim(), found);
        }
    }
    let mut found = Vec::new();
    collect(&leaderboard_app::cli::command(), "", &mut found);
    found
}

/// Secrets that are known by their form.
fn well_formed_secrets() -> [String; 5] {
    [
        format!("lbk_{SECRET}"),
        format!("first HS256 {SECRET}"),
        format!("eyJhbGciOiJIUzI1NiJ9.e30.{SECRET}"),
        format!("redis://:{SECRET}@127.0.0.1:1/0"),
        format!("-----BEGIN PRIVATE KEY-----\n{SECRET}\n{SECRET}==\n-----END PRIVATE KEY-----\n"),
    ]
}

/// Runs a command to its end, and returns its exit code.
#[track_caller]
fn assert_discreet(command: &mut Command) -> Option<i32> {
    let output = command.output().unwrap();
    let told = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let part = &SECRET[..12];
    let as_numbers = format!("{:?}", part.as_bytes());
    let is_shown = told.contains(part) || told.contains(as_numbers.trim_matches(['[', ']']));
    assert!(!told.is_empty() && !is_shown, "{command:?}:\n{told}");
    output.status.code()
}

/// A working directory with certificates, and a node for the commands.
struct Site {
    node: SingleNode,
}

impl Site {
    fn new() -> Self {
        let site = Self { node: SingleNode::start() };
        let (code, stderr) = run(site.command("certs --nodes 1 --http localhost --out ."));
        assert_eq!(code, Some(0), "{stderr}");
        site
    }

    /// A command that reaches no other cluster, and leaves no data elsewhere.
    fn command(&self, words: &str) -> Command {
        let mut command = self.node.command(words);
        command.env("XDG_DATA_HOME", self.node.path("."));
        command.env("LEADERBOARD_ID", "1").env("LEADERBOARD_PEERS", "1=127.0.0.1:1");
        command.env("LEADERBOARD_NODES", &self.node.at);
        command.env("LEADERBOARD_HTTP", "127.0.0.1:0").env("LEADERBOARD_RAFT", "127.0.0.1:0");
        command
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.node.path(name), text).unwrap();
    }

    /// Gives a value that the option refuses: as a flag, as a variable, and in a configuration file.
    fn give(&self, words: &str, option: &Arg, value: &str) {
        let name = option.get_long().unwrap();
        let refuses = |command: &mut Command| {
            // A server that takes the value must not run for ever.
            command.env("LEADERBOARD_EXIT_WITH_STDIN", "1");
            assert_eq!(assert_discreet(command), Some(2), "{command:?}");
        };
        refuses(self.command(words).arg(format!("--{name}={value}")));
        if let Some(variable) = option.get_env() {
            refuses(self.command(words).env(variable, value));
            assert_discreet(self.command(words).env(variable, value).arg("--help"));
        }
        let table = words.split(' ').next().unwrap();
        self.write("config", &format!("[{table}]\n{name} = '{value}'"));
        let mut configured = self.command(&format!("{words} --config config"));
        refuses(option.get_env().into_iter().fold(&mut configured, Command::env_remove));
    }

    fn give_malformed_key(&self, words: &str, option: &Arg) {
        self.give(words, option, &format!("Bearer {SECRET}"));
        let no_text = OsString::from_vec([SECRET.as_bytes(), b"\xff"].concat());
        assert_discreet(self.command(words).env(option.get_env().unwrap(), no_text));
    }

    fn give_faulty_files(&self, reader: &str) {
        let pem = |label: &str, end: &str| {
            format!("-----BEGIN {label}-----{end}{SECRET}{end}-----END {label}-----{end}")
        };
        for text in [
            format!("[status]\napi-key = {SECRET}"),
            format!("name {SECRET} {SECRET}"),
            pem("PRIVATE KEY", " "),
            pem("PRIVATE KEY", "\\n"),
        ] {
            self.write("faulty", &text);
            assert_ne!(assert_discreet(self.command(reader).arg("faulty")), Some(0), "{reader}");
        }
        // The content in the place of the name.
        assert_discreet(self.command(reader).arg(format!("lbk_{SECRET}")));
    }

    fn give_secrets_in_wrong_places(&self) {
        for secret in well_formed_secrets() {
            for words in ["status", "import --dry-run default --", "log verify --", "--"] {
                assert_discreet(self.command(words).arg(&secret));
            }
            for format in ["human", "json"] {
                let mut node = self.command(&format!("node --log-format {format}"));
                assert_discreet(node.env("LEADERBOARD_API_KEYS", &secret));
            }
            assert_discreet(self.command("node --help").env("LEADERBOARD_TLS_KEY", &secret));
        }
        assert_discreet(&mut self.command(&format!("status --api-key Bearer {SECRET}")));
        // Without a subcommand, the program shows its help, with the defaults from the file.
        self.write("config", &format!("[members]\napi-key = '{SECRET}'"));
        assert_discreet(self.command("members").env("LEADERBOARD_CONFIG", "config"));
        let key =
            format!("-----BEGIN PRIVATE KEY-----\n{SECRET}\n\nAA==\n-----END PRIVATE KEY-----\n");
        self.write("ca.key", &key);
        assert_eq!(assert_discreet(&mut self.command("certs --nodes 2 --out .")), Some(1));
    }
}

#[test]
fn redirected_secret_or_backup_makes_only_new_file_private() {
    use std::os::unix::fs::PermissionsExt as _;
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    let path = directory.path().join("output");
    for (words, before, modes) in [
        ("key new-secret --name a", "", [0o600, 0o644]),
        ("key new-secret --name a", "# shared\n", [0o644, 0o644]),
        ("key new --name a --scope read", "", [0o644, 0o600]),
        (&format!("backup save - --endpoints {at}"), "", [0o600, 0o644]),
    ] {
        let [stdout, stderr] = ["1", "2"].map(|stream| {
            fs::write(path.with_extension(stream), before).unwrap();
            let file = fs::File::options().append(true).open(path.with_extension(stream)).unwrap();
            file.set_permissions(fs::Permissions::from_mode(0o644)).unwrap();
            file
        });
        let mut command = leaderboard_command(&Vec::from_iter(words.split(' ')));
        command.stdout(stdout.try_clone().unwrap()).stderr(stderr.try_clone().unwrap());
        assert!(command.status().unwrap().success(), "{words}");
        let mode = |file: fs::File| file.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!([stdout, stderr].map(mode), modes, "{words}");
    }
}
