//! `leaderboard cluster` as a visitor starts it, in a new process of this program.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::program::command_under;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

const LAUNCHER_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);
/// The launcher needs consecutive ports. If one is taken, it ends, and the test starts it on
/// others.
const STARTS_MAX: u32 = 20;
const PORT_TAKEN: &str = "is in use";

/// Counts the starts, so that tests which run at the same time try different ports.
static STARTS: AtomicU32 = AtomicU32::new(0);

/// A launcher with its nodes and a balancer, which end with it.
pub(crate) struct Launcher {
    launcher: Child,
    address: SocketAddr,
    data: TempDir,
}

impl Launcher {
    /// Starts the launcher and waits until the balancer answers. The launcher's output is written
    /// to `keep`.
    pub(crate) async fn start(keep: &Path, options: &[&str]) -> Result<Self> {
        Self::start_under(keep, &[], options).await
    }

    /// The same behind a command prefix.
    pub(crate) async fn start_under(
        keep: &Path,
        under: &[String],
        options: &[&str],
    ) -> Result<Self> {
        let log = keep.join("launcher.log");
        for _ in 0..STARTS_MAX {
            let start = STARTS.fetch_add(1, Ordering::Relaxed);
            // Below the ports that the system assigns, and above 10080, the last that browsers refuse.
            let port = 10_100 + (std::process::id() * 50 + start * 970) % 20_000;
            let address = SocketAddr::from(([127, 0, 0, 1], u16::try_from(port)?));
            let data = tempfile::tempdir()?;
            let launcher = spawn(address, data.path(), &log, under, options)?;
            let mut visit = Self { launcher, address, data };
            if visit.wait_until_serving().await? {
                return Ok(visit);
            }
            if !std::fs::read_to_string(&log)?.contains(PORT_TAKEN) {
                break;
            }
        }
        Err(format!("the launcher ended at once; see {}", log.display()).into())
    }

    async fn wait_until_serving(&mut self) -> Result<bool> {
        let (client, deadline) = (Client::new(), Instant::now() + LAUNCHER_TIMEOUT);
        while client.get(self.address, "/readyz").await.is_err() {
            if self.launcher.try_wait()?.is_some() {
                return Ok(false);
            }
            if Instant::now() > deadline {
                return Err("the balancer of the launcher does not answer".into());
            }
            sleep(POLL).await;
        }
        // Another program may have answered, after the launcher ended because the port was taken.
        Ok(self.launcher.try_wait()?.is_none())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn node_log(&self, node: u16) -> Result<String> {
        Ok(std::fs::read_to_string(self.data.path().join(format!("node-{node}.log")))?)
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    pub(crate) fn pid(&self) -> Result<Pid> {
        let pid = self.launcher.id().ok_or("it has ended")?;
        Ok(Pid::from_raw(i32::try_from(pid)?).ok_or("no process")?)
    }

    /// Presses Ctrl-C. All processes must stop in order, whatever was done to the nodes.
    pub(crate) async fn stop(mut self) -> Result<()> {
        kill_process(self.pid()?, Signal::INT)?;
        let status = timeout(LAUNCHER_TIMEOUT, self.launcher.wait()).await??;
        status.success().ok_or_else(|| format!("the launcher: {status}").into())
    }
}

fn spawn(
    address: SocketAddr,
    data: &Path,
    log: &Path,
    under: &[String],
    options: &[&str],
) -> Result<Child> {
    let log = File::create(log)?;
    let mut command = Command::from(command_under(under));
    command.args(["cluster", "--data-dir"]).arg(data);
    command.args(["--base-port", &address.port().to_string()]).args(options);
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
    Ok(command.spawn()?)
}
