//! The servers that `leaderboard cluster` does not start: the rivals, and further proxies.

use std::fs::File;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};

use crate::Failure;
use crate::process::{Process, log_path};

/// Dropping this kills them.
#[derive(Default)]
pub struct Servers(Vec<Server>);

struct Server {
    command: Command,
    child: Child,
    process: Process,
}

impl Servers {
    /// Starts another process, with its output in a file beside its data.
    pub fn start(
        &mut self,
        name: &str,
        program: &Path,
        arguments: &[String],
        dir: &Path,
    ) -> Result<(), Failure> {
        let log = File::create(log_path(name, dir))?;
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.kill_on_drop(true).spawn();
        let child = child.map_err(|error| format!("{}: {error}", program.display()))?;
        let process = Process::new(name, id_of(&child), dir);
        self.0.push(Server { command, child, process });
        Ok(())
    }

    /// Kills each, and starts it again.
    pub async fn restart(&mut self) -> Result<(), Failure> {
        for server in &mut self.0 {
            server.child.kill().await?;
            server.child = server.command.spawn()?;
            server.process.id = id_of(&server.child);
        }
        Ok(())
    }

    /// In the order of their starts.
    pub fn processes(&self) -> Vec<Process> {
        self.0.iter().map(|server| server.process.clone()).collect()
    }
}

fn id_of(child: &Child) -> u32 {
    child.id().expect("nothing has waited for a new child")
}

/// Free local addresses.
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, Failure> {
    let taken = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let taken = taken.collect::<std::io::Result<Vec<_>>>()?;
    Ok(taken.iter().map(TcpListener::local_addr).collect::<std::io::Result<_>>()?)
}

/// Waits until a process listens at this address.
pub async fn listens(address: SocketAddr) -> Result<(), Failure> {
    let deadline = Instant::now() + Duration::from_secs(30);
    while tokio::net::TcpStream::connect(address).await.is_err() {
        if Instant::now() > deadline {
            return Err(format!("nothing listens on {address}").into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
