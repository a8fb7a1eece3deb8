//! TLS from end to end, as an operator sets it up: `leaderboard certs`, a node, a balancer, and
//! commands to both.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use service_tests::program::{ChildProcess, leaderboard_command, node_command, request, run};

/// Runs a command that must succeed. Returns its output.
fn run_cli_ok(words: &[&str], at: &str, ca: &Path) -> String {
    let mut command = leaderboard_command(words);
    command.args(["--endpoints", at, "--ca"]).arg(ca);
    let output = command.output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert_eq!(output.status.code(), Some(0), "{words:?}: {stdout}{stderr}");
    stdout
}

/// Starts a balancer, and returns its address.
fn start_balancer(balancer: Command) -> (ChildProcess, String) {
    let mut balancer = ChildProcess::start(balancer);
    let line = balancer.wait_for_log("balancer listens");
    let port = line.split("127.0.0.1:").nth(1).unwrap();
    let port: String = port.chars().take_while(char::is_ascii_digit).collect();
    (balancer, format!("127.0.0.1:{port}"))
}

/// Starts a relay to this server. Returns its address, and all that clients have sent through it.
fn start_wiretap(server: String) -> (String, Arc<Mutex<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, heard) = (listener.local_addr().unwrap().to_string(), Arc::default());
    let record: Arc<Mutex<String>> = Arc::clone(&heard);
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(&server) else { return };
            let mut back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            std::thread::spawn(move || {
                let _ = std::io::copy(&mut back.0, &mut back.1);
                back.1.shutdown(std::net::Shutdown::Write)
            });
            let (record, mut bytes) = (Arc::clone(&record), [0; 4096]);
            std::thread::spawn(move || {
                while let Ok(count @ 1..) = client.read(&mut bytes) {
                    record.lock().unwrap().push_str(&String::from_utf8_lossy(&bytes[..count]));
                    let _ = server.write_all(&bytes[..count]);
                }
            });
        }
    });
    (address, heard)
}

#[test]
fn forgotten_https_in_command_or_balancer_sends_no_key() {
    const KEY: &str = "lbk_never_in_plaintext";
    let dir = tempfile::tempdir().unwrap();
    let mut certs = leaderboard_command(&["certs", "--http", "127.0.0.1", "--out"]);
    certs.arg(dir.path());
    assert_eq!(run(certs).0, Some(0));
    let mut node = node_command(&dir.path().join("data"));
    node.args("--http-tls-cert http.pem --http-tls-key http.key".split(' ')).current_dir(&dir);
    let mut node = ChildProcess::start(node);
    let (plain, heard) = start_wiretap(node.http_address().to_string());

    for words in ["status", "top default", "boards set cup", "watch default"] {
        let mut command = leaderboard_command(&Vec::from_iter(words.split(' ')));
        let done = command.args(["--endpoints", &plain, "--api-key", KEY]).output().unwrap();
        let said = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
        assert!(!done.status.success() && said.contains("use https://"), "{words}: {said}");
    }
    let (_balancer, front) = start_balancer(leaderboard_command(&[
        "balancer",
        "--listen=127.0.0.1:0",
        &format!("--nodes={plain}"),
        &format!("--nodes-key={KEY}"),
    ]));
    let through_balancer =
        ["top", "default", "--timeout=1s", "--endpoints", &front, "--api-key", KEY];
    assert_eq!(run(leaderboard_command(&through_balancer)).0, Some(1));
    let status = request(&front, "GET /lb/status").text().to_owned();
    assert!(status.contains("https://"), "{status}");

    let heard = heard.lock().unwrap();
    assert!(heard.contains("/readyz") && !heard.contains(KEY), "{heard}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn generated_certs_work_for_node_balancer_and_cli() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name);
    let mut certs = leaderboard_command(&["certs", "--nodes", "1", "--http", "127.0.0.1", "--out"]);
    certs.arg(directory.path());
    assert_eq!(run(certs).0, Some(0));
    let ca = file("ca.pem");

    let with_tls = |mut command: Command| {
        command.arg("--http-tls-cert").arg(file("http.pem"));
        command.arg("--http-tls-key").arg(file("http.key"));
        command
    };
    let mut node = ChildProcess::start(with_tls(node_command(&file("data"))));
    let plain = node.http_address();
    let at = format!("https://{plain}");
    let balancer = || {
        let mut balancer =
            leaderboard_command(&["balancer", "--listen", "127.0.0.1:0", "--nodes", &at]);
        balancer.arg("--nodes-ca").arg(&ca);
        balancer
    };
    let (_balancer, front) = start_balancer(with_tls(balancer()));
    let front = format!("https://{front}");

    assert_eq!(
        run_cli_ok(&["submit", "default", "alice", "10"], &front, &ca),
        "alice has 10, rank 1 of 1\n"
    );
    for at in [&at, &front] {
        assert!(run_cli_ok(&["top", "default"], at, &ca).contains("alice"));
        assert!(run_cli_ok(&["status"], at, &ca).contains("leader"));
        assert!(run_cli_ok(&["members", "list"], at, &ca).contains("voter"));
    }
    run_cli_ok(&["bench", "--seconds", "1", "--connections", "4"], &front, &ca);
    let backup = file("backup");
    run_cli_ok(&["backup", "save", backup.to_str().unwrap()], &front, &ca);

    // Monitoring may read the metrics in plaintext, through a balancer without a certificate.
    let (_balancer, plain_front) = start_balancer(balancer());
    let metrics = request(&plain_front, "GET /metrics").text().to_owned();
    assert!(metrics.contains("\nhttp_certificate_expires_timestamp_seconds "), "{metrics}");

    // Each mistake has its own error message.
    let no_ca = leaderboard_command(&["top", "default", "--endpoints", &at]);
    let mut others = leaderboard_command(&["certs", "--http", "127.0.0.1", "--out"]);
    others.arg(file("others"));
    assert_eq!(run(others).0, Some(0));
    let mut wrong_ca = leaderboard_command(&["top", "default", "--endpoints", &at, "--ca"]);
    wrong_ca.arg(file("others").join("ca.pem"));
    let plaintext = leaderboard_command(&["top", "default", "--endpoints", &plain]);
    for (command, code, told) in [
        (no_ca, 2, "needs --ca FILE"),
        (wrong_ca, 1, "certificate"),
        (plaintext, 1, "use https://"),
    ] {
        let (found, stderr) = run(command);
        assert_eq!(found, Some(code), "{stderr}");
        assert!(stderr.contains(told), "{stderr}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn status_with_refused_certificate_fails_until_it_is_restored() {
    let dir = tempfile::tempdir().unwrap();
    let mut certs = leaderboard_command(&["certs", "--nodes", "1", "--out"]);
    certs.arg(dir.path());
    assert_eq!(run(certs).0, Some(0));
    let mut node = node_command(&dir.path().join("data"));
    node.args("--tls-ca ca.pem --tls-cert n1.pem --tls-key n1.key --leader-priority 7".split(' '));
    node.current_dir(&dir);
    let mut node = ChildProcess::start(node);
    let at = node.http_address().to_string();
    let [key, away] = ["n1.key", "away"].map(|name| dir.path().join(name));
    std::fs::rename(&key, &away).unwrap();
    node.wait_for_log("cannot be used");
    let (code, said) = run(leaderboard_command(&["status", "--wait", "30s", "--endpoints", &at]));
    assert!(code == Some(1) && said.contains("would not survive a restart"), "{said}");
    std::fs::rename(&away, &key).unwrap();
    node.wait_for_log("match those in use again");
    let table = run_cli_ok(&["status"], &at, &dir.path().join("ca.pem"));
    assert!(table.contains("PRIORITY\n") && table.ends_with(" 7\n"), "{table}");
}

#[test]
fn command_through_proxy_with_only_tls12_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let mut certs = leaderboard_command(&["certs", "--http", "127.0.0.1", "--out"]);
    certs.arg(dir.path());
    assert_eq!(run(certs).0, Some(0));
    let certificate = CertificateDer::from_pem_file(dir.path().join("http.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.path().join("http.key")).unwrap();
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let config =
        ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_protocol_versions(&[&rustls::version::TLS12])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let tls = ServerConnection::new(config.into()).unwrap();
        let mut stream = StreamOwned::new(tls, listener.accept().unwrap().0);
        BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
        let answer =
            b"HTTP/1.1 200 OK\r\nraft-node: 1\r\ncontent-length: 13\r\n\r\n{\"boards\":[]}";
        stream.write_all(answer).unwrap();
    });
    run_cli_ok(&["boards", "list"], &at, &dir.path().join("ca.pem"));
}
