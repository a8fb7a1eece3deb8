//! Produces each row of the table in `docs/trouble.md`, and checks what `status` prints.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use libtest_mimic::Trial;
use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::{Cluster, free_addresses, run_command};
use service_tests::embedded::EmbeddedCluster;
use service_tests::polling::Polling;

use super::compare::{lines_about_cluster, matches_output};
use super::monitoring::ALERTS;
use super::repo_root;
use lab::{run_ok, shut_down, spawn_large_write, start_lab, start_stub_server};

mod lab;

/// Causes a fault, and checks that `status` prints the given text.
type Case = for<'a> fn(&'a mut EmbeddedCluster, &'a str) -> crate::TestFuture<'a>;

macro_rules! cases {
    ($($symptom:literal => $case:ident,)*) => {
        &[$(($symptom, stringify!($case), |lab, text| Box::pin($case(lab, text))),)*]
    };
}

const CASES: &[(&str, &str, Case)] = cases! {
    "a node is gone" => status_via_follower_reports_stopped_voter,
    "all writes fail" => status_reports_no_leader_in_minority,
    "clients cannot connect" => status_reports_unreachable_endpoint,
    "two nodes cannot reach each other" => status_reports_cut_link_between_followers,
    "nodes refuse each other" => status_reports_reason_of_refusal,
    "a node falls behind after a large write" => status_reports_link_dropping_large_packets,
    "writes are slow" => status_notes_slow_disk,
    "a node stores nothing" => status_notes_hanging_disk,
    "writes time out, although a node leads" => leader_unable_to_commit_is_not_ready,
    "a node answers no reads" => node_with_hung_state_machine_is_not_ready,
    "`APPLIED` of a node is far behind" => status_reports_apply_lag,
    "a node has lost its volume" => status_reports_lost_volume,
    "a data directory was deleted" => status_reports_deleted_data_directory,
    "a node logs damage" => wal_damage_at_startup_shows_in_status_and_metrics,
    "writes fail with `disk_full`" => status_reports_full_disk,
    "new players get `memory_full`" => status_reports_memory_limit_but_allows_restart,
    "the archive does not grow" => status_reports_stopped_backup_but_allows_restart,
    "the archive is damaged, or does not expire" => status_reports_unhealthy_backup,
    "an upgrade is not complete" => status_notes_mixed_versions,
    "the same `APPLIED`, but different `DIGEST`" => status_reports_diverged_state,
    "two nodes lead" => status_reports_two_clusters,
    "seasons end at the wrong time" => status_reports_clock_skew,
};

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = vec![
        Trial::test("docs::trouble::every_symptom_has_test_case_and_alert", || {
            Ok(check_symptom_table()?)
        }),
        crate::trial("docs::trouble", "status_via_balancer_reports_paused_node", |keep| {
            Box::pin(status_via_balancer_reports_paused_node(keep))
        }),
    ];
    trials.extend(CASES.iter().map(|&(symptom, name, case)| {
        crate::trial("docs::trouble", name, move |keep| {
            Box::pin(async move {
                let row = symptom_rows()?
                    .into_iter()
                    .find(|row| row[0] == symptom)
                    .ok_or("no such row")?;
                let mut lab = start_lab(keep, 3).await?;
                let outcome = case(&mut lab, row[1].trim_matches('`')).await;
                shut_down(lab).await;
                outcome
            })
        })
    }));
    trials
}

/// The cells of the table.
fn symptom_rows() -> Result<Vec<Vec<String>>> {
    let page = fs::read_to_string(repo_root().join("docs/trouble.md"))?;
    let lines = page.lines().skip_while(|line| !line.starts_with("| symptom |")).skip(2);
    let cells = |line: &str| line.split('|').skip(1).map(|it| it.trim().to_owned()).collect();
    Ok(lines.take_while(|line| line.starts_with('|')).map(cells).collect())
}

fn check_symptom_table() -> Result<()> {
    let (alerts, rows) = (fs::read_to_string(repo_root().join(ALERTS))?, symptom_rows()?);
    assert!(rows.iter().map(|row| &row[0]).eq(CASES.iter().map(|case| case.0)), "{rows:#?}");
    for row in rows {
        assert!(alerts.contains(&format!("- alert: {}\n", row[2].trim_matches('`'))), "{row:?}");
    }
    Ok(())
}

/// Waits until `status` prints this text. After a note it must succeed, otherwise fail.
async fn wait_for_status_text(text: &str, at: &[SocketAddr]) -> Result<()> {
    let (polling, pattern) = (Polling::start(), format!("…{text}…"));
    loop {
        let (succeeds, said) = run_command(&["status"], at).await?;
        if said.lines().any(|line| matches_output(&[&pattern], &[line]))
            && succeeds == text.starts_with("note:")
        {
            return Ok(());
        }
        polling.sleep_or_fail(format!("{text:?} is not in:\n{said}")).await?;
    }
}

/// Checks that `status` prints this text, and that `--wait` allows a restart only after a note.
async fn expect_status(text: &str, at: SocketAddr) -> Result<()> {
    wait_for_status_text(text, &[at]).await?;
    let is_note = text.starts_with("note:");
    let (succeeds, said) =
        run_command(&["status", "--wait", if is_note { "30s" } else { "300ms" }], &[at]).await?;
    assert_eq!(succeeds, is_note, "{said}");
    Ok(())
}

async fn expect_mocked_status(
    lab: &EmbeddedCluster,
    text: &str,
    change: impl Fn(&mut Value),
) -> Result<()> {
    expect_status(text, mock_cluster(lab, change).await?).await
}

/// For faults that a test cannot cause in seconds: freezes the real answers of all nodes, changes the
/// leader's, and gives them as a balancer would.
async fn mock_cluster(lab: &EmbeddedCluster, change: impl Fn(&mut Value)) -> Result<SocketAddr> {
    let said = run_ok(lab, &["status", "--wait", "30s", "-o", "json"]).await?;
    let mut nodes: Vec<Value> = serde_json::from_str(&said)?;
    let leader = nodes.iter_mut().map(|it| &mut it["cluster"]).find(|it| it["role"] == "leader");
    let leader = leader.ok_or("no leader")?;
    change(leader);
    let mut answer = leader.clone();
    answer["nodes"] = nodes.into();
    start_stub_server(&answer).await
}

async fn fetch_readiness(at: SocketAddr, level: &str) -> Result<Value> {
    let said = Client::new().get_text(at, &format!("/readyz?level={level}")).await?;
    let said: Value = serde_json::from_str(&said)?;
    Ok(said.get("code").unwrap_or(&said["status"]).clone())
}

async fn wait_until_unhealthy(lab: &EmbeddedCluster, number: usize) -> Result<()> {
    let polling = Polling::start();
    loop {
        let list = run_ok(lab, &["members", "list"]).await?;
        if list.lines().any(|it| it.starts_with(&format!("{number} ")) && it.ends_with(" no")) {
            return Ok(());
        }
        polling.sleep_or_fail(list).await?;
    }
}

async fn status_via_balancer_reports_paused_node(keep: &Path) -> Result<()> {
    let (cluster, polling) = (Cluster::start(keep).await?, Polling::start());
    while let (false, said) =
        run_command(&["status", "--wait", "5s"], &[cluster.balancer_address()]).await?
    {
        polling.sleep_or_fail(said).await?;
    }
    // A node that answers twice is not two nodes.
    let twice = [
        cluster.balancer_address(),
        cluster.address_of(1),
        cluster.address_of(2),
        cluster.address_of(3),
    ];
    let (succeeds, said) = run_command(&["status", "--wait", "30s"], &twice).await?;
    assert!(succeeds && !lines_about_cluster(&said).concat().contains("note:"), "{said}");
    cluster.pause(3)?;
    expect_status("node 3 is down or cut off", cluster.balancer_address()).await
}

async fn status_via_follower_reports_stopped_voter(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [_, asked, gone] = lab.leader_and_followers();
    lab.stop(gone).await;
    expect_status(text, lab.address_of(asked)).await?;
    lab.start_node(gone).await;
    let (succeeds, said) =
        run_command(&["status", "--wait", "30s"], &[lab.address_of(asked)]).await?;
    assert!(succeeds, "{said}");
    Ok(())
}

async fn status_reports_no_leader_in_minority(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    lab.stop(1).await;
    lab.stop(2).await;
    expect_status(text, lab.address_of(3)).await
}

async fn status_reports_unreachable_endpoint(_: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_status(text, free_addresses(1)?[0]).await
}

async fn status_reports_cut_link_between_followers(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [leader, one, other] = lab.leader_and_followers();
    lab.link(one, other).cut();
    lab.link(other, one).cut();
    expect_status(text, lab.address_of(leader)).await
}

async fn status_reports_reason_of_refusal(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    let refused = |view: &mut Value| {
        view["links"][0]["connected"] = json!(false);
        view["links"][0]["error"] = json!("refused: it belongs to another cluster");
    };
    expect_mocked_status(lab, text, refused).await
}

async fn status_reports_link_dropping_large_packets(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [leader, one, other] = lab.leader_and_followers();
    lab.link(leader, one).narrow();
    lab.link(other, one).narrow();
    spawn_large_write(lab.address_of(leader));
    expect_status(text, lab.address_of(other)).await?;
    wait_until_unhealthy(lab, one).await
}

async fn leader_unable_to_commit_is_not_ready(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    let [leader, one, other] = lab.leader_and_followers();
    // Without this node, no other one could take over.
    lab.stop(other).await;
    lab.link(leader, one).narrow();
    spawn_large_write(lab.address_of(leader));
    expect_status(text, lab.address_of(one)).await?;
    let polling = Polling::start();
    while fetch_readiness(lab.address_of(leader), "linearizable").await? != "stalled" {
        polling.sleep_or_fail("the leader is ready").await?;
    }
    assert_eq!(fetch_readiness(lab.address_of(leader), "stale").await?, "ready");
    Ok(())
}

async fn node_with_hung_state_machine_is_not_ready(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [leader, one, _] = lab.leader_and_followers();
    let _blocks_apply = lab.node(one).raft().read_stale();
    spawn_large_write(lab.address_of(leader));
    expect_status(text, lab.address_of(leader)).await?;
    for level in ["linearizable", "stale"] {
        assert_eq!(fetch_readiness(lab.address_of(one), level).await?, "stalled");
    }
    wait_until_unhealthy(lab, one).await
}

async fn status_reports_apply_lag(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_mocked_status(lab, text, |view| view["applied_index"] = json!(0)).await
}

async fn status_reports_lost_volume(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    let [leader, one, _] = lab.leader_and_followers();
    lab.stop(one).await;
    fs::remove_dir_all(lab.directory_of(one))?;
    lab.start_node(one).await;
    expect_status(text, lab.address_of(leader)).await
}

async fn status_reports_deleted_data_directory(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [leader, one, _] = lab.leader_and_followers();
    fs::rename(lab.directory_of(one), lab.directory_of(one).with_extension("moved"))?;
    expect_status(text, lab.address_of(leader)).await
}

async fn wal_damage_at_startup_shows_in_status_and_metrics(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [leader, one, _] = lab.leader_and_followers();
    for number in 0..20 {
        run_ok(lab, &["submit", "default", &format!("{number:050}"), "1"]).await?;
    }
    run_ok(lab, &["status", "--wait", "30s"]).await?;
    lab.stop(one).await;
    let files = fs::read_dir(lab.directory_of(one))?.flatten();
    let segments = files.filter(|it| it.file_name().to_string_lossy().starts_with("segment-"));
    let first = segments.map(|it| it.path()).min().ok_or("no segment")?;
    let mut bytes = fs::read(&first)?;
    bytes[2 * 4096 + 700] ^= 0x40; // Behind both copies of the header.
    fs::write(first, bytes)?;
    lab.start_node(one).await;
    expect_status(text, lab.address_of(leader)).await?;
    let metrics = Client::new().get_text(lab.address_of(one), "/metrics").await?;
    for line in ["\nwal_damages_total 1\n", "\nwal_repairs_total 1\n", "\nleaderboard_build_info{"]
    {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }
    Ok(())
}

async fn status_notes_slow_disk(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_mocked_status(lab, text, |view| view["log"]["recent_sync_ms"] = json!(700)).await
}

async fn status_notes_hanging_disk(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_mocked_status(lab, text, |view| view["log"]["pending_sync_seconds"] = json!(60)).await
}

async fn status_reports_full_disk(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_mocked_status(lab, text, |view| view["log"]["space"] = json!("low")).await
}

async fn status_reports_memory_limit_but_allows_restart(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let [leader, one, _] = lab.leader_and_followers();
    let score = |number| json!({ "player": format!("{number:050}"), "score": 1 });
    let body = json!({ "scores": (0..1000).map(score).collect::<Value>() });
    let path = "/v1/boards/default/scores";
    let polling = Polling::start();
    // On a busy machine, an election can come between.
    loop {
        match Client::new().write(lab.address_of(leader), "POST", path, "fill", &body).await {
            Ok((status, _)) if status.is_success() => break,
            failed => polling.sleep_or_fail(format!("the scores do not count: {failed:?}")).await?,
        }
    }
    lab.stop(one).await;
    lab.settings_mut(one).memory_max = Some(1 << 20);
    lab.start_node(one).await;
    wait_for_status_text(text, &[lab.address_of(leader)]).await?;
    run_ok(lab, &["status", "--wait", "30s"]).await.map(drop)
}

async fn status_reports_stopped_backup_but_allows_restart(
    lab: &mut EmbeddedCluster,
    text: &str,
) -> Result<()> {
    let at = mock_cluster(lab, |view| view["backup_age_seconds"] = json!(60)).await?;
    wait_for_status_text(text, &[at]).await?;
    let (succeeds, said) = run_command(&["status", "--wait", "30s"], &[at]).await?;
    assert!(succeeds, "{said}");
    Ok(())
}

async fn status_reports_unhealthy_backup(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    let trouble = json!({ "kind": "damaged", "age_seconds": 0 });
    let at = mock_cluster(lab, |view| view["backup_trouble"] = trouble.clone()).await?;
    wait_for_status_text(text, &[at]).await
}

async fn status_notes_mixed_versions(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_mocked_status(lab, text, |view| view["build"]["commit"] = json!("other")).await
}

async fn status_reports_diverged_state(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    expect_mocked_status(lab, text, |view| view["diverged"] = json!({ "index": 1 })).await
}

async fn status_reports_two_clusters(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    let other = start_lab(&lab.directory_of(1).with_extension("other"), 1).await?;
    let outcome = wait_for_status_text(text, &[lab.address_of(2), other.address_of(1)]).await;
    shut_down(other).await;
    outcome
}

async fn status_reports_clock_skew(lab: &mut EmbeddedCluster, text: &str) -> Result<()> {
    let ahead = |view: &mut Value| {
        view["links"][0]["clock_ahead_seconds"] = json!(60);
        view["links"][1]["clock_ahead_seconds"] = json!(0);
    };
    expect_mocked_status(lab, text, ahead).await
}
