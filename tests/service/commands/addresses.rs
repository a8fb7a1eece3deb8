//! Options with an address take host names, and their errors name the cause.

use service_tests::program::{ChildProcess, leaderboard_command, node_command, run};

#[test]
#[ignore = "slow: left to the gate"]
fn unusable_listen_address_names_its_option() {
    let dir = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("localhost:0").unwrap();
    let taken = format!("localhost:{}", listener.local_addr().unwrap().port());
    for (line, option) in [
        ("node --data-dir a --http 127.0.0.1:0", "--raft"),
        ("node --data-dir b --raft 127.0.0.1:0", "--http"),
        ("balancer --nodes 127.0.0.1:1", "--listen"),
        ("cluster --data-dir c", "--listen"),
    ] {
        // A name with an empty label fails without a query to DNS.
        for (address, code, cause) in
            [("a..b:1", 1, "cannot resolve"), (&taken, 1, "in use"), ("no-port", 2, "HOST:PORT")]
        {
            let mut command = leaderboard_command(&Vec::from_iter(line.split(' ')));
            command.args([option, address]).current_dir(&dir);
            let (found, said) = run(command);
            assert!(
                found == Some(code) && said.contains(option) && said.contains(cause),
                "{line}: {said}"
            );
        }
    }
}

#[test]
fn balancer_with_own_name_in_nodes_is_refused() {
    let (code, said) =
        run(leaderboard_command(&["balancer", "--listen=localhost:1", "--nodes=localhost:1"]));
    assert!(code == Some(2) && said.contains("own address"), "{said}");
}

#[test]
fn listen_name_on_loopback_is_warned_of() {
    let dir = tempfile::tempdir().unwrap();
    // Only the system's resolver knows this short form, so it counts as a name.
    let mut node =
        leaderboard_command(&["node", "--raft=127.1:0", "--http=localhost:0", "--data-dir"]);
    node.arg(dir.path());
    let line = ChildProcess::start(node).wait_for_log("127.0.0.1");
    assert!(line.contains("--raft 127.1:0 is the loopback address"), "{line}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn authority_as_server_certificate_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let in_dir = |words: &[&str]| {
        let mut command = leaderboard_command(words);
        command.current_dir(&dir);
        run(command)
    };
    assert_eq!(in_dir(&["certs", "--out=.", "--nodes=1"]).0, Some(0));
    let mut node = node_command(&dir.path().join("data"));
    node.args(["--http-tls-cert=ca.pem", "--http-tls-key=ca.key"]).current_dir(&dir);
    let mut node = ChildProcess::start(node);
    let at = format!("--endpoints=https://{}", node.http_address());
    let (code, said) = in_dir(&["top", "default", &at, "--ca=ca.pem"]);
    assert!(code == Some(1) && said.contains("`leaderboard certs --http"), "{said}");
    assert!(!said.contains("running?"), "{said}");
}
