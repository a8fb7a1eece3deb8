//! HAProxy, set up for overload: it queues what exceeds 256 requests for each node, and drops a
//! request whose caller has left.

use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;

use super::program::Program;
use crate::Failure;
use crate::client::connection::Proxy;

/// Writes its configuration, and returns its arguments.
pub fn configure(
    program: &Program,
    proxy: &Proxy,
    nodes: &[SocketAddr],
    threads: Option<usize>,
) -> Result<Vec<String>, Failure> {
    let mut bind = proxy.address.to_string();
    if proxy.tls.is_some() {
        write!(bind, " ssl crt {} alpn h2,http/1.1", program.certificate())?;
    }
    let threads = threads.map_or_default(|count| format!("nbthread {count}"));
    let mut config = format!(
        "global
            {threads}
            maxconn 16000
            ulimit-n 20000
            no strict-limits
        defaults
            mode http
            timeout client 30s
            timeout server 10s
            timeout connect 3s
            timeout queue 2400ms
            option abortonclose
            option redispatch 1
            http-reuse always
        listen front
            bind {bind}
            balance leastconn\n"
    );
    for (node, id) in nodes.iter().zip(1..) {
        writeln!(config, "server n{id} {node} maxconn 256 check inter 500ms rise 1")?;
    }
    let file = program.path(&format!("haproxy-{}.cfg", proxy.address.port()));
    fs::write(&file, config)?;
    Ok(vec!["-db".into(), "-f".into(), file])
}
