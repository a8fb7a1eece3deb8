//! What the example cluster and its nodes say at their first start.

use std::path::Path;
use std::time::Duration;

use libtest_mimic::Trial;
use service_tests::Result;
use tokio::time::{sleep, timeout};

use crate::browser::launcher::Launcher;

/// Words of the warnings that a busy or small machine deserves.
const ABOUT_MACHINE: [&str; 3] = ["disk", "open files", "slow"];

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        #[cfg(target_os = "linux")]
        crate::trial("first_start", "launcher_under_nohup_outlasts_hangup", |keep| {
            Box::pin(launcher_under_nohup_outlasts_hangup(keep))
        }),
    ]
}

/// The tests that the quick suite leaves to the gate.
pub(crate) fn slow_trials() -> Vec<Trial> {
    vec![crate::trial("first_start", "launcher_names_pages_and_nodes_log_no_warning", |keep| {
        Box::pin(launcher_names_pages_and_nodes_log_no_warning(keep))
    })]
}

#[cfg(target_os = "linux")]
async fn launcher_under_nohup_outlasts_hangup(keep: &Path) -> Result<()> {
    use rustix::process::{Signal, kill_process};

    let launcher = Launcher::start_under(keep, &["nohup".to_owned()], &["--nodes", "1"]).await?;
    let pid = launcher.pid()?;
    kill_process(pid, Signal::HUP)?;
    // The kernel discards an ignored signal, so there is no late effect to wait for.
    let status = std::fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()))?;
    let ignored = status.lines().find_map(|it| it.strip_prefix("SigIgn:")).ok_or("no mask")?;
    assert_eq!(u128::from_str_radix(ignored.trim(), 16)? & 1, 1, "{status}");
    launcher.stop().await
}

async fn launcher_names_pages_and_nodes_log_no_warning(keep: &Path) -> Result<()> {
    // The nodes inherit this. A leader whose peers starve for an election timeout rightly warns.
    let long_timeout = ["env", "LEADERBOARD_ELECTION_TIMEOUT=1500ms"].map(str::to_owned);
    let launcher = Launcher::start_under(keep, &long_timeout, &[]).await?;
    for node in 1..=3 {
        let log = timeout(Duration::from_mins(1), log_with_leader(&launcher, node)).await??;
        let mut warnings = log.lines().filter(|line| line.contains("WARN"));
        assert!(warnings.all(|line| ABOUT_MACHINE.iter().any(|it| line.contains(it))), "{log}");
        assert_eq!(log.matches("RecoveryReport").count(), 1, "{log}");
    }
    let page = format!("{}cluster ", launcher.url());
    launcher.stop().await?;
    let printed = std::fs::read_to_string(keep.join("launcher.log"))?;
    assert!(printed.contains(&page), "{printed}");
    Ok(())
}

async fn log_with_leader(launcher: &Launcher, node: u16) -> Result<String> {
    loop {
        let log = launcher.node_log(node)?;
        if log.contains("leads term") || log.contains("follows n") {
            return Ok(log);
        }
        sleep(Duration::from_millis(20)).await;
    }
}
