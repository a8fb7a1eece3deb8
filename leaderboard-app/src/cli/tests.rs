//! Flags, variables and configuration files are read as documented.

use std::assert_matches;

use clap::error::ErrorKind;

use super::*;

fn parse_line(words: &str) -> Result<Cli, clap::Error> {
    parse(&words.split_whitespace().map(OsString::from).collect::<Vec<_>>())
}

fn parse_node_args(words: &str) -> NodeOptions {
    match parse_line(words).unwrap().command {
        Command::Node(node) => *node,
        _ => panic!("asked for a node"),
    }
}

fn temp_config(content: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(content.as_bytes()).unwrap();
    file
}

const NODE: &str = "leaderboard node --id 2 --data-dir d --peers 1=a:1,2=b:2";

#[test]
fn clap_definition_is_valid() {
    command().debug_assert();
}

#[test]
fn node_without_options_is_single_node_cluster() {
    let args = parse_node_args("leaderboard node");
    assert_eq!(args.id.get(), 1);
    assert_eq!(args.peers, [(args.id, "127.0.0.1:7081".to_owned())]);
    assert_eq!(args.advertise.as_deref(), Some("127.0.0.1:7081"));
    assert!(args.data_dir.ends_with("leaderboard/node-1"), "{:?}", args.data_dir);
    let args = parse_node_args("leaderboard node --raft 127.0.0.1:0 --data-dir d");
    assert_eq!((&*args.peers[0].1, args.advertise), ("127.0.0.1:1", None), "any port");
    assert_eq!(args.data_dir, PathBuf::from("d"));
    let file = temp_config("[node]\nid = 3\npeers = ['3=a:1']\n");
    let args = parse_node_args(&format!("leaderboard node --config {}", file.path().display()));
    assert_eq!((args.id.get(), &*args.peers[0].1, args.advertise), (3, "a:1", None));
}

#[test]
fn malformed_id_or_peers_in_file_start_no_single_node() {
    for line in ["peers = ['1=a:1', 'b:2']", "id = 0"] {
        let file = temp_config(&format!("[node]\n{line}\n"));
        let parsed = parse_line(&format!("leaderboard node --config {}", file.path().display()));
        assert_eq!(parsed.map(drop).unwrap_err().exit_code(), 2, "{line}");
    }
}

#[test]
fn cluster_node_requires_id_and_peers() {
    let args = parse_node_args(NODE);
    assert_eq!((args.id.get(), args.peers.len()), (2, 2));
    assert_eq!(args.http, "127.0.0.1:8081");
    let elsewhere = parse_node_args(&NODE.replace("--data-dir d", "")).data_dir;
    assert!(elsewhere.ends_with("leaderboard/node-2"), "{elsewhere:?}");
    for missing in ["--id 2", "--peers 1=a:1,2=b:2"] {
        for join in ["", "--join"] {
            let error = parse_line(&format!("{} {join}", NODE.replace(missing, ""))).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::MissingRequiredArgument, "{missing}");
            assert_eq!(error.exit_code(), 2);
            assert!(error.to_string().contains(&missing[..4]), "{error}");
        }
    }
    assert!(parse_line("leaderboard node --join").is_err());
}

#[test]
fn invalid_option_values_are_usage_errors() {
    for wrong in [
        "--id 0",
        "--id one",
        "--peers 1:a",
        "--peers 1=a",
        "--http 8081",
        "--election-timeout 300",
        "--election-timeout 0ms",
        "--connections-max 0",
        "--advertise here",
        "--advertise-http a b:1",
        "--snapshot-after-bytes 0",
        "--trailing-bytes-max 1MB",
        "--log-format xml",
        "--log =/=",
        "--insecure-peers=maybe",
        "--no-such-flag",
    ] {
        let flag = wrong.split(' ').next().unwrap();
        let others: String = NODE
            .split(" --")
            .filter(|part| !flag.ends_with(part.split(' ').next().unwrap()))
            .collect::<Vec<_>>()
            .join(" --");
        let error = parse_line(&format!("{others} {wrong}")).unwrap_err();
        assert_eq!(error.exit_code(), 2, "{wrong}: {error}");
    }
}

#[test]
fn flags_override_config_file_defaults() {
    let file = temp_config(
        r#"
        log-format = "json"
        [node]
        id = 2
        data_dir = "from file"
        peers = { 1 = "a:1", 2 = "b:2" }
        http-peers = ["1=a:3"]
        election-timeout = "900ms"
        tls-ca = "ca.pem"
        tls_cert = "n2.pem"
        insecure-peers = true
        [balancer]
        nodes = ["a:3"]
        "#,
    );
    let path = file.path().display();
    let cli = parse_line(&format!("leaderboard node --config {path} --http 0.0.0.0:99")).unwrap();
    assert_eq!(cli.common.log_format, LogFormat::Json);
    let Command::Node(node) = cli.command else { panic!("asked for a node") };
    let args = *node;
    assert_eq!(args.id.get(), 2);
    assert_eq!(args.data_dir, file.path().with_file_name("from file"));
    assert_eq!(args.peers.len(), 2);
    assert_eq!(args.http_peers.len(), 1);
    assert_eq!(args.http, "0.0.0.0:99");
    assert_eq!(args.tls_ca, Some(file.path().with_file_name("ca.pem")));
    assert_eq!((args.tls_cert, args.tls_key), (Some(file.path().with_file_name("n2.pem")), None));
    assert!(args.insecure_peers);
    assert_eq!(args.election_timeout.as_millis(), 900);
    let args =
        parse_node_args(&format!("leaderboard --config {path} node --id 1 --election-timeout 1s"));
    assert_eq!((args.id.get(), args.election_timeout.as_millis()), (1, 1000));
    let cli = parse_line(&format!("leaderboard balancer --config={path}")).unwrap();
    assert_matches!(cli.command, Command::Balancer(_));
    let cli = parse_line(&format!("leaderboard log dump d --config {path}")).unwrap();
    assert_eq!(cli.common.log_format, LogFormat::Json);
    assert_matches!(cli.command, Command::Log(_));
}

#[test]
fn join_options_parse_from_flags_or_config_file() {
    let args = parse_node_args(
        "leaderboard node --id 4 --join --data-dir d --peers 1=a:1 --advertise b:4",
    );
    assert!(args.join && args.advertise.as_deref() == Some("b:4"));
    assert_eq!((args.snapshot_after_bytes, args.trailing_bytes_max), (32 << 20, 16 << 20));
    assert!(!parse_node_args(NODE).join);
    let file = temp_config(
        r#"
        [node]
        id = 4
        data-dir = "d"
        join = true
        peers = ["1=a:1"]
        advertise-http = "b:5"
        snapshot-after-bytes = "2MiB"
        trailing-bytes-max = 65536
        "#,
    );
    let words = format!("leaderboard node --config {}", file.path().display());
    let args = parse_node_args(&words);
    assert!(args.join && args.advertise_http.as_deref() == Some("b:5"));
    assert_eq!((args.snapshot_after_bytes, args.trailing_bytes_max), (2 << 20, 65536));
    let args = parse_node_args(&format!("{words} --snapshot-after-bytes 3KiB"));
    assert_eq!(args.snapshot_after_bytes, 3 << 10);
}

#[test]
fn admin_commands_validate_arguments() {
    for words in [
        "status",
        "status --watch -o json --endpoints a:1,b:2",
        "members list -o json",
        "members --endpoints a:1 list",
        "members add 4 a:1 b:2 --learner --endpoints a:1",
        "members promote 4 --timeout 60s",
        "members remove 4",
        "transfer",
        "transfer 2",
        "snapshot --endpoints a:1",
    ] {
        let parsed = parse_line(&format!("leaderboard {words}"));
        assert!(parsed.is_ok(), "{words}: {}", parsed.unwrap_err());
    }
    for wrong in [
        "members",
        "members add 4",
        "members add 0 a:1 b:2",
        "members add 4 a b:2",
        "members promote four",
        "members remove",
        "transfer 0",
        "status --endpoints ftp://a:1",
        "status --timeout 61s",
        "snapshot --timeout 0s",
    ] {
        let error = parse_line(&format!("leaderboard {wrong}")).unwrap_err();
        assert_eq!(error.exit_code(), 2, "{wrong}: {error}");
    }
    let file = temp_config("[members]\nendpoints = ['a:1', 'b:2']\ntimeout = '1s'\n");
    let path = file.path().display();
    let cli = parse_line(&format!("leaderboard members list --config {path}")).unwrap();
    let Command::Client(args) = cli.command else { panic!("asked for members") };
    assert!(format!("{args:?}").contains("timeout: 1s"), "{args:?}");
    for words in ["status", "members list", "members add", "members remove", "transfer", "snapshot"]
    {
        let help = parse_line(&format!("leaderboard {words} --help")).unwrap_err().to_string();
        assert!(help.contains("Example") && help.contains("--endpoints"), "{words}: {help}");
    }
}

#[test]
fn invalid_or_missing_config_file_is_usage_error() {
    for content in [
        "[node]\nidd = 1",
        "nodes = 3",
        "[no-such-command]\nid = 1",
        "[node]\nid = 1.5",
        "[node]\nid = 'zero'",
        "[node]\nconfig = 'other'",
        "not toml",
    ] {
        let file = temp_config(content);
        let path = file.path().display();
        let error = parse_line(&format!("{NODE} --config {path}").replace("--id 2 ", ""));
        let error = error.unwrap_err();
        assert_eq!(error.exit_code(), 2, "{content}: {error}");
    }
    let error = parse_line(&format!("{NODE} --config /no/such/file")).unwrap_err();
    assert_eq!(error.exit_code(), 2);
    assert!(error.to_string().contains("/no/such/file"), "{error}");
}

#[test]
fn node_help_shows_env_variables_and_defaults() {
    let error = parse_line("leaderboard node --help").unwrap_err();
    assert_eq!((error.kind(), error.exit_code()), (ErrorKind::DisplayHelp, 0));
    // The terminal decides where the lines break.
    let help = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    for shown in ["LEADERBOARD_DATA_DIR", "[default: 300ms]", "--peers <ID=HOST:PORT,…>"] {
        assert!(help.contains(shown), "{shown} is not in\n{help}");
    }
    assert!(!help.contains("exit-with-stdin"));
}

#[test]
fn every_duration_flag_takes_the_same_forms() {
    let (mut commands, mut flags) = (vec![command()], 0);
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().cloned());
        let is_duration =
            |it: &&clap::Arg| it.get_value_names().is_some_and(|it| it == ["DURATION"]);
        for flag in command.get_arguments().filter(is_duration) {
            let value = clap::Arg::new("value").value_parser(flag.get_value_parser().clone());
            let parser = clap::Command::new("flag").arg(value);
            let takes = |text| parser.clone().try_get_matches_from(["flag", text]).is_ok();
            let name = flag.get_long().unwrap();
            assert_eq!(["60000ms", "60s", "1m"].map(takes), [true; 3], "{name}");
            // That of one request is at most a minute.
            assert_eq!(
                ["1h", "1d", "1w", "1mo", "1y"].map(takes),
                [name != "timeout"; 5],
                "{name}"
            );
            assert_eq!(["1", "1.5s", "1 s", "1M"].map(takes), [false; 4], "{name}");
            flags += 1;
        }
    }
    assert!(flags >= 17, "{flags}");
}
