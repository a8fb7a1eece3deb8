//! Commands that run inside another program.

use leaderboard_app::cli::{Embedded, run_embedded};
use service_tests::cluster::free_address_array;

async fn run(line: &str) -> Embedded {
    run_embedded(line.split(' ').map(str::to_owned).collect(), std::future::pending()).await
}

#[tokio::test]
async fn in_process_commands_return_output_and_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let [http] = free_address_array();
    let node = format!(
        "node --data-dir {} --raft 127.0.0.1:0 --http {http} --segment-bytes 64KiB --no-api-keys \
         --snapshot-after-bytes 8KiB --snapshot-after-bytes-max 8KiB --trailing-bytes-max 4KiB",
        dir.path().display()
    );
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let node = run_embedded(node.split(' ').map(str::to_owned).collect(), async {
        let _ = stopped.await;
    });
    let commands = async {
        let status = run(&format!("status --wait 60s --endpoints {http}")).await;
        let members = run(&format!("members list --endpoints {http}")).await;
        drop(stop);
        (status, members)
    };
    let (node, (status, members)) = tokio::join!(node, commands);
    assert_eq!(node.exit_code, 0, "{node:?}");
    assert!(status.exit_code == 0 && status.output.contains("leader"), "{status:?}");
    assert!(members.exit_code == 0 && members.output.contains("voter"), "{members:?}");
}

#[tokio::test]
async fn failed_embedded_command_returns_exit_code_and_message() {
    for (line, exit_code, told) in [
        ("fly", 2, "fly"),
        ("completions bash", 2, "a process of its own"),
        ("node --id 4", 2, "--peers"),
        ("backup verify no-such.backup", 1, "leaderboard: no-such.backup"),
    ] {
        let ended = run(line).await;
        assert!(ended.exit_code == exit_code && ended.output.contains(told), "{line}: {ended:?}");
    }
}
