//! HAProxy in a usual setup: reads go to all nodes in turn, writes to the leader, which its
//! configuration must name.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::load::Failure;

/// Checks that HAProxy is installed. The error says how to install it.
pub fn check_installed(program: &Path) -> Result<(), Failure> {
    let asked = Command::new(program).arg("-v").output();
    asked.map(drop).map_err(|error| {
        let program = program.display();
        format!(
            "{program}: {error}\nHAProxy is missing: install it (Debian: apt-get install haproxy), or say where it is \
             with --haproxy"
        )
        .into()
    })
}

/// Writes the configuration of HAProxy.
pub fn configure(
    dir: &Path,
    listen: SocketAddr,
    nodes: &[SocketAddr],
    leader: SocketAddr,
    threads: Option<usize>,
) -> Result<PathBuf, Failure> {
    let mut config = String::from("global\n    maxconn 4096\n");
    if let Some(threads) = threads {
        writeln!(config, "    nbthread {threads}")?;
    }
    write!(
        config,
        "defaults\n    mode http\n    option forwardfor\n    option httpchk GET /readyz?level=stale\n    \
         http-reuse always\n    timeout connect 500ms\n    timeout client 30s\n    timeout server 10s\n\
         frontend clients\n    bind {listen}\n    use_backend leader if METH_POST\n    default_backend nodes\n\
         backend leader\n    server leader {leader} check\n\
         backend nodes\n    balance roundrobin\n"
    )?;
    for (node, number) in nodes.iter().zip(1..) {
        writeln!(config, "    server n{number} {node} check")?;
    }
    let path = dir.join("haproxy.cfg");
    std::fs::write(&path, config)?;
    Ok(path)
}
