//! nginx as a child process: a proxy in front of the service, or the server of another site.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use service_tests::Result;
use service_tests::polling::Polling;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::chrome::find_in_path;

pub(super) fn find() -> Result<PathBuf, String> {
    // On Debian, only root has this directory in its PATH.
    find_in_path(&["nginx", "/usr/sbin/nginx"])
}

/// The block of the manual, for a balancer at this address.
pub(super) fn block_of_manual(balancer: SocketAddr) -> Result<String> {
    let manual = std::fs::read_to_string(crate::docs::repo_root().join("docs/deploy.md"))?;
    let block = manual.split("```").find_map(|it| it.strip_prefix("nginx"));
    let parts = block.and_then(|it| it.split_once("127.0.0.1:8080"));
    let (before, after) =
        parts.ok_or("the manual has no block for a balancer at 127.0.0.1:8080")?;
    Ok(format!("{before}{balancer}{after}"))
}

/// Starts one server with these directives, and all its files in `keep`. It ends when it is dropped.
pub(super) async fn start(keep: &Path, address: SocketAddr, directives: &str) -> Result<Child> {
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|it| format!("{it}_temp_path temp;"))
        .concat();
    let configuration = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
         http {{ access_log access.log; {paths} server {{ listen {address}; {directives} }} }}"
    );
    std::fs::write(keep.join("nginx.conf"), configuration)?;
    let mut command = Command::new(find()?);
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(keep);
    let mut nginx =
        command.stderr(File::create(keep.join("nginx.log"))?).kill_on_drop(true).spawn()?;
    let polling = Polling::start();
    while TcpStream::connect(address).await.is_err() {
        if let Some(status) = nginx.try_wait()? {
            return Err(format!("nginx ended with {status}").into());
        }
        polling.sleep_or_fail(format!("nginx does not listen on {address}")).await?;
    }
    Ok(nginx)
}
