//! Nodes with TLS: a node with a missing or wrong certificate is refused with a line in the log,
//! and the cluster continues; certificates are replaced at run time.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use node_tests::logs::count_lines_with;
use node_tests::real::{Cluster, Counter, RunningNode, id, number_command, wait_for};
use raft_grpc::{PeerSecurity, StartError, TlsFiles};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use test_certificates::{Authority, DAY, VALID};

/// Creates nodes of the cluster `test` with certificates of `authority`, without starting them.
fn tls_cluster(size: usize, authority: &Authority) -> Cluster {
    let mut cluster = Cluster::new(size);
    for number in 1..=size {
        let name = format!("n{number}.test.raft.internal");
        issue_certificate(&mut cluster, number, authority, &name, VALID);
    }
    cluster
}

/// Writes a certificate for a node, and sets it in the configuration.
fn issue_certificate(
    cluster: &mut Cluster,
    number: usize,
    authority: &Authority,
    name: &str,
    valid: std::ops::Range<i64>,
) {
    let stem = format!("n{number}-tls");
    let [ca, certificate, key] = authority.write(cluster.dir.path(), &stem, &[name], valid);
    cluster.configs[number - 1].security = PeerSecurity::Tls(TlsFiles { ca, certificate, key });
}

fn tls_files(cluster: &Cluster, number: usize) -> TlsFiles {
    match &cluster.configs[number - 1].security {
        PeerSecurity::Tls(files) => files.clone(),
        other => panic!("it has {other:?}"),
    }
}

fn start_tls_cluster(size: usize, authority: &Authority) -> Cluster {
    let mut cluster = tls_cluster(size, authority);
    for number in 1..=size {
        cluster.start(number);
    }
    cluster
}

/// Three stopped nodes that have bootstrapped, so that two of them can go on.
fn stopped_tls_cluster(authority: &Authority) -> Cluster {
    let mut cluster = start_tls_cluster(3, authority);
    cluster.wait_for_convergence();
    (1..=3).for_each(|number| cluster.kill(number));
    cluster
}

fn wait_for_links(cluster: &Cluster, number: usize) {
    wait_for("the links", || {
        let links = cluster.handle(number).status().peers;
        links.iter().all(|link| link.connected).then_some(())
    });
}

fn wait_for_log_line(parts: &[&str]) {
    wait_for(&format!("{parts:?} in the log"), || (count_lines_with(parts) > 0).then_some(()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn nodes_with_certificates_elect_and_commit() {
    let cluster = start_tls_cluster(3, &Authority::new("ours"));
    let leader = cluster.leader();
    for number in 1..=3 {
        wait_for_links(&cluster, number);
        // Node `number` is the leader, or forwards the command to it.
        let sum = cluster.propose(number, 10).expect("it is committed");
        assert_eq!(sum, 10 * number as u64, "leader {leader}");
    }
    assert_eq!(cluster.wait_for_convergence(), (30, 3));
}

#[test]
fn start_with_certificate_of_another_node_fails() {
    let authority = Authority::new("ours");
    let mut cluster = tls_cluster(2, &authority);
    cluster.configs[0].security = cluster.configs[1].security.clone();
    let started = RunningNode::start(cluster.configs[0].clone(), Counter::default());
    let Err(StartError::Tls(error)) = started else { panic!("it started") };
    let words = error.to_string();
    assert!(words.contains("n1.test.raft.internal") && words.contains("n2-tls.pem"), "{words}");
    assert!(!cluster.configs[0].data_dir.exists(), "nothing was touched");
}

#[test]
#[ignore = "slow: left to the gate"]
fn certificate_of_untrusted_ca_is_refused_in_both_directions() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let mut cluster = stopped_tls_cluster(&ours);
    // Node 2 accepts its own certificate, and those of the others.
    issue_certificate(&mut cluster, 2, &theirs, "n2.test.raft.internal", VALID);
    std::fs::write(tls_files(&cluster, 2).ca, ours.pem() + &theirs.pem()).expect("a file");
    for number in 1..=3 {
        cluster.start(number);
    }
    wait_for_log_line(&["refused a connection", "UnknownIssuer"]);
    wait_for_log_line(&["no connection to n2", "UnknownIssuer"]);
    let two = cluster.take_node(2);
    assert!(two.handle.status().peers.iter().all(|link| !link.connected));
    assert_eq!(two.handle.status().raft.leader, None, "it has heard nothing");
    cluster.propose(1, 1).expect("the cluster goes on");
}

#[test]
#[ignore = "slow: left to the gate"]
fn dialer_rejects_certificate_of_another_node() {
    let mut cluster = stopped_tls_cluster(&Authority::new("ours"));
    // Node 1 expects node 2 at the address of node 3.
    let three = cluster.configs[2].listen.to_string();
    cluster.configs[0].peers.insert(id(2), three.clone());
    cluster.start(1);
    cluster.start(3);
    let line = ["node=n1", "no connection to n2", &three, "n2.test.raft.internal"];
    wait_for_log_line(&line);
    cluster.propose(3, 1).expect("nodes 1 and 3 are a majority");
}

#[test]
fn certificate_of_another_cluster_with_same_ca_is_refused() {
    let ours = Authority::new("ours");
    let mut cluster = stopped_tls_cluster(&ours);
    issue_certificate(&mut cluster, 2, &ours, "n2.another.raft.internal", VALID);
    cluster.configs[1].cluster = "another".into();
    cluster.configs[1].data_dir = cluster.dir.path().join("another");
    for number in 1..=3 {
        cluster.start(number);
    }
    // Neither side accepts the other's certificate.
    wait_for_log_line(&["node=n2", "no connection to n1", "n1.another.raft.internal"]);
    wait_for_log_line(&["no connection to n2", "n2.another.raft.internal"]);
    cluster.take_node(2).kill();
    cluster.propose(1, 1).expect("the cluster goes on");
}

#[test]
#[ignore = "slow: left to the gate"]
fn expired_certificate_is_refused_until_replaced() {
    let authority = Authority::new("ours");
    let mut cluster = stopped_tls_cluster(&authority);
    let name = "n2.test.raft.internal";
    issue_certificate(&mut cluster, 2, &authority, name, -30 * DAY..-2 * DAY);
    for number in 1..=3 {
        cluster.start(number);
    }
    wait_for_log_line(&["ERROR", "node=n2", "expired 2 days ago"]);
    wait_for_log_line(&["refused a connection", "certificate expired"]);
    wait_for_log_line(&["no connection to n2", "certificate expired"]);
    cluster.propose(1, 1).expect("the others are a majority");
    assert!(cluster.handle(2).status().peers.iter().all(|link| !link.connected));
    // The new certificate needs no restart.
    issue_certificate(&mut cluster, 2, &authority, name, -9 * DAY..2 * DAY);
    wait_for_links(&cluster, 2);
    assert_eq!(cluster.propose(2, 1), Ok(2));
    wait_for_log_line(&["WARN", "node=n2", "expires in"]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn certificate_and_ca_rotation_interrupts_no_writes() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let mut cluster = start_tls_cluster(3, &old);
    cluster.leader();
    let stop = Arc::new(AtomicBool::new(false));
    let (handle, stopped) = (cluster.handle(1), Arc::clone(&stop));
    let writer = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let mut written = 0;
            while !stopped.load(Ordering::Relaxed) {
                handle.propose(number_command(1)).await.expect("nobody notices");
                written += 1;
            }
            written
        })
    });
    // Other tests in this process write into the same log.
    let dir = cluster.dir.path().display().to_string();
    let changes = || count_lines_with(&["the certificates have changed: new connections", &dir]);
    let all_changed = |before: usize| {
        wait_for("the change", || (changes() >= before + 3).then_some(()));
    };
    let before = changes();
    for number in 1..=3 {
        std::fs::write(tls_files(&cluster, number).ca, old.pem() + &new.pem()).expect("a file");
    }
    all_changed(before);
    let before = changes();
    for number in 1..=3 {
        issue_certificate(
            &mut cluster,
            number,
            &new,
            &format!("n{number}.test.raft.internal"),
            VALID,
        );
    }
    all_changed(before);
    stop.store(true, Ordering::Relaxed);
    let written: u64 = writer.join().expect("every write succeeded");
    assert!(written > 0);
    // The restarted node trusts only the new authority, and so do the running ones.
    cluster.kill(3);
    cluster.start(3);
    wait_for_links(&cluster, 3);
    assert_eq!(cluster.propose(3, 1), Ok(written + 1));
    // Unusable files change nothing.
    let certificate = tls_files(&cluster, 1).certificate;
    std::fs::write(&certificate, "nonsense").expect("a file");
    let file = certificate.display().to_string();
    wait_for_log_line(&["ERROR", "node=n1", "cannot be used", &file, "goes on with the old"]);
    cluster.kill(3);
    cluster.start(3);
    wait_for_links(&cluster, 3);
    assert_eq!(cluster.propose(3, 1), Ok(written + 2));
}

#[test]
#[ignore = "slow: left to the gate"]
fn tls_and_plaintext_mismatch_is_logged_on_both_sides() {
    let mut cluster = stopped_tls_cluster(&Authority::new("ours"));
    cluster.configs[1].security = PeerSecurity::PlaintextOnLoopback;
    for number in 1..=3 {
        cluster.start(number);
    }
    wait_for_log_line(&["INFO", "node=n2", "no TLS between nodes"]);
    wait_for_log_line(&[
        "node=n2",
        "refused a connection",
        "it speaks TLS, and this node was started",
    ]);
    wait_for_log_line(&[
        "node=n2",
        "no connection to n1",
        "it speaks TLS, and this node was started",
    ]);
    wait_for_log_line(&[
        "node=n1",
        "refused a connection",
        "does not speak TLS, as this node does",
    ]);
    wait_for_log_line(&[
        "node=n1",
        "no connection to n2",
        "speak",
        "TLS",
        "was it started without",
    ]);
    let two = cluster.take_node(2);
    assert!(two.handle.status().peers.iter().all(|link| !link.connected));
    assert_eq!(two.handle.status().raft.leader, None, "it has heard nothing");
    cluster.propose(1, 1).expect("the cluster goes on");
}

/// Sends bytes and reads until the other side closes the connection; fails if it does not.
fn send_until_closed(address: SocketAddr, bytes: &[u8]) -> std::io::Result<()> {
    let mut connection = TcpStream::connect(address)?;
    connection.set_read_timeout(Some(node_tests::real::TEST_TIMEOUT))?;
    // The other side may close or reset the connection before everything is written.
    let _ = connection.write_all(bytes);
    match connection.read_to_end(&mut Vec::new()) {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(()),
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn non_tls_bytes_are_refused() {
    let cluster = start_tls_cluster(3, &Authority::new("ours"));
    cluster.propose(1, 1).expect("nothing is broken");
    let address = cluster.configs[0].listen;
    let tls = |length: u16| [&[0x16, 3, 1][..], &length.to_be_bytes(), &[1; 20000]].concat();
    for garbage in [
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        vec![0; 100_000],
        vec![0xff; 100_000],
        tls(512),
        tls(16384),
        tls(u16::MAX),
    ] {
        send_until_closed(address, &garbage).expect("it is closed");
    }
    wait_for_log_line(&["refused a connection", "it does not speak TLS"]);
    cluster.propose(1, 1).expect("the cluster goes on");
}

/// Connects as a client that trusts this authority, but has no certificate of its own.
fn connect_without_certificate(
    authority: &Authority,
    name: &str,
    address: SocketAddr,
) -> std::io::Result<Vec<u8>> {
    let mut roots = rustls::RootCertStore::empty();
    let certificate = CertificateDer::from_pem_slice(authority.pem().as_bytes());
    roots.add(certificate.expect("a certificate")).expect("an authority");
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("it is there")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let server = ServerName::try_from(name.to_owned()).expect("a name");
    let client = rustls::ClientConnection::new(Arc::new(config), server).expect("a client");
    let connection = TcpStream::connect(address)?;
    connection.set_read_timeout(Some(node_tests::real::TEST_TIMEOUT))?;
    let mut stream = rustls::StreamOwned::new(client, connection);
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    Ok(answer)
}

#[test]
fn client_without_certificate_is_refused() {
    let authority = Authority::new("ours");
    let cluster = start_tls_cluster(1, &authority);
    let address = cluster.configs[0].listen;
    let refused = connect_without_certificate(&authority, "n1.test.raft.internal", address)
        .expect_err("refused");
    assert!(refused.to_string().contains("CertificateRequired"), "{refused}");
    wait_for_log_line(&["refused a connection", "peer sent no certificates"]);
    cluster.propose(1, 1).expect("the cluster goes on");
}

#[test]
#[ignore = "slow: left to the gate"]
fn silent_tls_handshakes_are_limited_and_time_out() {
    let cluster = start_tls_cluster(3, &Authority::new("ours"));
    cluster.propose(1, 1).expect("nothing is broken");
    for number in 1..=3 {
        wait_for_links(&cluster, number);
    }
    let connect = |_| TcpStream::connect(cluster.configs[0].listen).expect("it listens");
    let silent: Vec<TcpStream> = (0..200).map(connect).collect();
    wait_for_log_line(&["refused a connection", "128 TLS handshakes are under way"]);
    cluster.propose(1, 1).expect("the cluster goes on");
    for mut connection in silent {
        connection.set_read_timeout(Some(node_tests::real::TEST_TIMEOUT)).expect("a timeout");
        let read = connection.read_to_end(&mut Vec::new());
        assert!(!read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock));
    }
    wait_for_log_line(&["refused a connection", "no TLS handshake in time"]);
}

#[test]
fn world_readable_private_key_logs_warning() {
    use std::os::unix::fs::PermissionsExt as _;
    let mut cluster = tls_cluster(1, &Authority::new("ours"));
    let key: PathBuf = tls_files(&cluster, 1).key;
    let chmod = |mode| std::fs::set_permissions(&key, std::fs::Permissions::from_mode(mode));
    chmod(0o604).expect("it is ours");
    cluster.start(1);
    let file = key.display().to_string();
    wait_for_log_line(&["WARN", "every user", &file]);
    cluster.kill(1);
    let lines = count_lines_with(&["every user", &file]);
    chmod(0o600).expect("it is ours");
    cluster.start(1);
    cluster.propose(1, 1).expect("it runs");
    assert_eq!(count_lines_with(&["every user", &file]), lines);
}
