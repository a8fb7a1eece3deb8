//! An empty proxy: nginx in front of a second nginx, which answers every request with the same text.
//! Its rate shows what two hops of HTTP cost on this machine, before a service does any work.

use std::net::SocketAddr;
use std::path::Path;

use service_bench::Failure;
use service_bench::servers::{Servers, free_addresses, listens};

/// By default, nginx closes a connection after 1,000 requests. No other side reconnects.
const KEEP_ALIVE: &str = "keepalive_requests 1000000000;";

/// Starts both processes, and returns the address of the proxy.
pub async fn start(program: &Path, dir: &Path) -> Result<(Servers, SocketAddr), Failure> {
    let addresses = free_addresses(2)?;
    let origin = addresses[0];
    let proxy = addresses[1];
    let answering = format!(
        r#"server {{ listen {origin}; return 200 '{{"player":"alice","score":10,"rank":1}}'; }}"#
    );
    let forwarding = format!(
        "upstream origin {{ server {origin}; keepalive 256; {KEEP_ALIVE} }}
        server {{
            listen {proxy};
            location / {{ proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection ''; }}
        }}"
    );
    let dir = dir.canonicalize()?;
    let mut servers = Servers::default();
    for (name, server) in [("origin", answering), ("proxy", forwarding)] {
        let file = format!("{name}.conf");
        std::fs::write(dir.join(&file), configuration(name, &server))?;
        let arguments = ["-e", "stderr", "-p", &dir.display().to_string(), "-c", &file];
        servers.start(name, program, &arguments.map(String::from), &dir)?;
    }
    listens(origin).await?;
    listens(proxy).await?;
    Ok((servers, proxy))
}

/// One process without workers, so that [`Servers`] sees all its processor time, and can end it. All
/// paths are relative, because only root may write to the default ones.
fn configuration(name: &str, server: &str) -> String {
    let temporary_paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path temporary;"))
        .join(" ");
    format!(
        "daemon off; master_process off; pid {name}.pid;
        events {{ worker_connections 1024; }}
        http {{ access_log off; {KEEP_ALIVE} {temporary_paths} {server} }}"
    )
}
