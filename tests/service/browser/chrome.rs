//! A headless Chromium, driven through its chromedriver.

use std::fs::OpenOptions;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};
use service_tests::Result;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::web_driver::Session;

const START_TIMEOUT: Duration = Duration::from_secs(30);
/// chromedriver prints this before the number of its port.
const STARTED: &str = "started successfully on port ";
/// chromedriver prints this before it ends because its port is taken. It lets the system choose a
/// free port for `::1`, then needs the same one for `127.0.0.1`, where another program may use it.
const PORT_TAKEN: &str = "port not available";
/// After this many starts on a taken port, chance is no longer a plausible cause.
const STARTS_MAX: usize = 5;

/// The paths of the two programs.
#[derive(Clone, Debug)]
pub(crate) struct ChromePaths {
    chromedriver: PathBuf,
    chromium: PathBuf,
}

impl ChromePaths {
    /// Finds the programs in `PATH`. Returns what is missing.
    pub(crate) fn find() -> Result<Self, String> {
        let chromedriver = ["chromedriver"];
        // The first needs a fraction of the processor time, because it has no interface of its own.
        let chromium = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
        Ok(Self { chromedriver: find_in_path(&chromedriver)?, chromium: find_in_path(&chromium)? })
    }
}

pub(super) fn find_in_path(names: &[&str]) -> Result<PathBuf, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories: Vec<PathBuf> = std::env::split_paths(&path).collect();
    let files = |name| directories.iter().map(move |directory| directory.join(name));
    names
        .iter()
        .flat_map(files)
        .find(|file| file.is_file())
        .ok_or_else(|| format!("no {} in PATH", names[0]))
}

type DriverOutput = Lines<BufReader<ChildStdout>>;

/// A browser with an empty profile.
pub(crate) struct Chrome {
    session: Session,
    driver: Child,
    /// Kept open, because a chromedriver that cannot print stops.
    _printed: DriverOutput,
    _profile: TempDir,
}

impl Chrome {
    /// Starts the browser. The errors of chromedriver are written to `keep`.
    pub(crate) async fn start(programs: &ChromePaths, keep: &Path) -> Result<Self> {
        let profile = tempfile::tempdir()?;
        let (driver, printed, port) =
            start_driver(programs, profile.path(), &keep.join("chromedriver.log")).await?;
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let session = Session::start(address, capabilities(programs)).await?;
        Ok(Self { session, driver, _printed: printed, _profile: profile })
    }

    pub(crate) fn session(&self) -> Session {
        self.session.clone()
    }

    /// Ends the browser before chromedriver, which would leave it running when killed.
    pub(crate) async fn stop(mut self) -> Result<()> {
        self.session.end().await?;
        self.driver.kill().await?;
        Ok(())
    }
}

/// Starts chromedriver. Returns its process, its further output and its port.
async fn start_driver(
    programs: &ChromePaths,
    profile: &Path,
    log: &Path,
) -> Result<(Child, DriverOutput, u16)> {
    let mut printed_so_far = String::new();
    for _ in 0..STARTS_MAX {
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        let mut driver = Command::new(&programs.chromedriver)
            .arg("--port=0")
            // It makes the profile there. With `--user-data-dir`, the headless shell would have no tab.
            .env("TMPDIR", profile)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?;
        let stdout = driver.stdout.take().ok_or("chromedriver has no output")?;
        let mut printed = BufReader::new(stdout).lines();
        printed_so_far.clear();
        let port = timeout(START_TIMEOUT, read_port(&mut printed, &mut printed_so_far)).await??;
        if let Some(port) = port {
            return Ok((driver, printed, port));
        }
        if !printed_so_far.contains(PORT_TAKEN) {
            break;
        }
    }
    Err(format!("chromedriver ended before it was ready:\n{printed_so_far}").into())
}

/// Reads the port of chromedriver. `None` if it ends without having opened one.
async fn read_port(printed: &mut DriverOutput, so_far: &mut String) -> Result<Option<u16>> {
    while let Some(line) = printed.next_line().await? {
        if let Some((_, rest)) = line.split_once(STARTED) {
            return Ok(Some(rest.trim_end_matches('.').parse()?));
        }
        so_far.push_str(&line);
        so_far.push('\n');
    }
    Ok(None)
}

fn capabilities(programs: &ChromePaths) -> Value {
    let arguments = [
        "--headless",
        // The browser ends with this pipe. chromedriver would kill only the script that has started it.
        "--remote-debugging-pipe",
        // Continuous integration runs as root in containers, which have neither the sandbox nor
        // much shared memory. The browser opens only our own pages.
        "--no-sandbox",
        "--disable-dev-shm-usage",
        "--disable-gpu",
        // The browser must request only the page.
        "--disable-quic",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--no-first-run",
    ];
    json!({
        "goog:chromeOptions": { "binary": programs.chromium, "args": arguments },
        "goog:loggingPrefs": { "browser": "ALL" },
    })
}
