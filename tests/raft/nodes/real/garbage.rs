//! Bytes that are no HTTP/2 are refused with a line in the log, and the cluster continues.

use std::io::{Read, Write};
use std::net::TcpStream;

use node_tests::logs::count_lines_with;
use node_tests::real::{Cluster, TEST_TIMEOUT, wait_for};

#[test]
fn non_http2_bytes_are_refused() {
    let cluster = Cluster::start_new(3);
    cluster.propose(1, 1).expect("nothing is broken");
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 4096], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\r"]
    {
        let mut connection = TcpStream::connect(cluster.configs[0].listen).expect("it listens");
        connection.set_read_timeout(Some(TEST_TIMEOUT)).expect("a timeout");
        // The other side may close before everything is written.
        let _ = connection.write_all(garbage);
        let closed = connection.read_to_end(&mut Vec::new());
        let timed_out = |error: &std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
        assert!(!closed.as_ref().is_err_and(timed_out), "the connection is closed");
    }
    let line = ["refused a connection", "it does not speak HTTP/2"];
    wait_for("the line", || (count_lines_with(&line) > 0).then_some(()));
    // A valid HTTP/2 preface, and then garbage.
    let mut connection = TcpStream::connect(cluster.configs[0].listen).expect("it listens");
    let _ = connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    let _ = connection.write_all(&[0xff; 1000]);
    let _ = connection.read_to_end(&mut Vec::new());
    // Silent connections.
    let connect = |_| TcpStream::connect(cluster.configs[0].listen).expect("it listens");
    let silent: Vec<TcpStream> = (0..64).map(connect).collect();
    cluster.propose(1, 1).expect("the cluster goes on");
    drop(silent);
}
