//! Produces each row of the table in `docs/trouble.md`, and checks what `status` prints.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use libtest_mimic::Trial;
use serde_json::{Value, json};
use tokio::process::Command;

use super::compare::tells;
use super::monitoring::ALERTS;
use super::root;
use crate::real::Result;
use crate::real::client::Client;
use crate::real::cluster::{Cluster, RUN_LEADERBOARD, free_addresses};
use crate::real::polling::Polling;
use lab::{Lab, Wire, pretend};

mod lab;

/// Causes a fault, and checks that `status` prints the given text.
type Case = for<'a> fn(&'a mut Lab, &'a str) -> crate::Running<'a>;

macro_rules! cases {
    ($($symptom:literal => $case:ident,)*) => {
        &[$(($symptom, stringify!($case), |lab, text| Box::pin($case(lab, text))),)*]
    };
}

const CASES: &[(&str, &str, Case)] = cases! {
    "a node is gone" => voter_that_is_gone_is_named_by_any_node,
    "all writes fail" => minority_has_no_leader,
    "clients cannot connect" => endpoint_that_is_down_is_counted,
    "two nodes cannot reach each other" => followers_without_a_link_are_named_by_the_leader,
    "a node falls behind after a large write" => link_that_loses_large_packets_is_named,
    "writes time out, although a node leads" => leader_that_cannot_commit_is_not_ready,
    "a node answers no reads" => node_whose_state_machine_hangs_is_not_ready,
    "`APPLIED` of a node is far behind" => node_that_applies_nothing_is_named,
    "a node has lost its volume" => node_without_its_volume_is_named,
    "a data directory was deleted" => node_without_its_log_is_named,
    "a node logs damage" => damage_at_the_start_is_counted_and_noted,
    "writes fail with `disk_full`" => disk_that_is_full_is_named,
    "new players get `memory_full`" => memory_that_is_full_allows_a_restart,
    "an upgrade is not complete" => versions_that_are_mixed_are_noted,
    "the same `APPLIED`, but different `DIGEST`" => state_that_differs_is_named,
    "two nodes lead" => clusters_that_are_two_are_named,
    "seasons end at the wrong time" => clock_that_is_wrong_is_named,
};

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = vec![
        Trial::test("docs::trouble::each_row_has_a_case_and_an_alert", || Ok(check_rows()?)),
        crate::trial("docs::trouble", "node_that_is_paused_is_named_by_the_balancer", |keep| {
            Box::pin(node_that_is_paused_is_named_by_the_balancer(keep))
        }),
    ];
    trials.extend(CASES.iter().map(|&(symptom, name, case)| {
        crate::trial("docs::trouble", name, move |keep| {
            Box::pin(async move {
                let row = rows()?.into_iter().find(|row| row[0] == symptom).ok_or("no such row")?;
                let mut lab = Lab::start(keep, 3).await?;
                let outcome = case(&mut lab, row[1].trim_matches('`')).await;
                lab.end().await.and(outcome)
            })
        })
    }));
    trials
}

/// The cells of the table.
fn rows() -> Result<Vec<Vec<String>>> {
    let page = fs::read_to_string(root().join("docs/trouble.md"))?;
    let lines = page.lines().skip_while(|line| !line.starts_with("| symptom |")).skip(2);
    let cells = |line: &str| line.split('|').skip(1).map(|it| it.trim().to_owned()).collect();
    Ok(lines.take_while(|line| line.starts_with('|')).map(cells).collect())
}

fn check_rows() -> Result<()> {
    let (alerts, rows) = (fs::read_to_string(root().join(ALERTS))?, rows()?);
    assert!(rows.iter().map(|row| &row[0]).eq(CASES.iter().map(|case| case.0)), "{rows:#?}");
    for row in rows {
        assert!(alerts.contains(&format!("- alert: {}\n", row[2].trim_matches('`'))), "{row:?}");
    }
    Ok(())
}

/// Runs a command. Returns whether it has succeeded, and all its output.
async fn run(words: &[&str], at: &[SocketAddr]) -> Result<(bool, String)> {
    let endpoints: Vec<String> = at.iter().map(ToString::to_string).collect();
    let mut command = Command::new(std::env::current_exe()?);
    command.arg(RUN_LEADERBOARD).args(words).args(["--endpoints", &endpoints.join(",")]);
    let output = command.output().await?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

/// Waits until `status` prints this text. After a note it must succeed, otherwise fail.
async fn prints(text: &str, at: &[SocketAddr]) -> Result<()> {
    let (polling, pattern) = (Polling::start(), format!("…{text}…"));
    loop {
        let (succeeds, said) = run(&["status"], at).await?;
        if said.lines().any(|line| tells(&[&pattern], &[line]))
            && succeeds == text.starts_with("note:")
        {
            return Ok(());
        }
        polling.pause_or(format!("{text:?} is not in:\n{said}")).await?;
    }
}

/// Checks that `status` prints this text, and that `--wait` allows a restart only after a note.
async fn reports(text: &str, at: SocketAddr) -> Result<()> {
    prints(text, &[at]).await?;
    let is_note = text.starts_with("note:");
    let (succeeds, said) =
        run(&["status", "--wait", if is_note { "30s" } else { "300ms" }], &[at]).await?;
    assert_eq!(succeeds, is_note, "{said}");
    Ok(())
}

/// For faults that a test cannot cause in seconds: freezes the real answers of all nodes, changes the
/// leader's, and gives them as a balancer would.
async fn reports_if(lab: &Lab, text: &str, change: impl Fn(&mut Value)) -> Result<()> {
    let said = lab.succeed(&["status", "--wait", "30s", "-o", "json"]).await?;
    let mut nodes: Vec<Value> = serde_json::from_str(&said)?;
    let leader = nodes.iter_mut().map(|it| &mut it["cluster"]).find(|it| it["role"] == "leader");
    let leader = leader.ok_or("no leader")?;
    change(leader);
    let mut answer = leader.clone();
    answer["nodes"] = nodes.into();
    reports(text, pretend(&answer).await?).await
}

async fn readiness(at: SocketAddr, level: &str) -> Result<Value> {
    let said = Client::new().text(at, &format!("/readyz?level={level}")).await?;
    let said: Value = serde_json::from_str(&said)?;
    Ok(said.get("code").unwrap_or(&said["status"]).clone())
}

async fn is_listed_as_unhealthy(lab: &Lab, number: u64) -> Result<()> {
    let polling = Polling::start();
    loop {
        let list = lab.succeed(&["members", "list"]).await?;
        if list.lines().any(|it| it.starts_with(&format!("{number} ")) && it.ends_with(" no")) {
            return Ok(());
        }
        polling.pause_or(list).await?;
    }
}

async fn node_that_is_paused_is_named_by_the_balancer(keep: &Path) -> Result<()> {
    let (cluster, polling) = (Cluster::start(keep).await?, Polling::start());
    while let (false, said) = run(&["status", "--wait", "5s"], &[cluster.address()]).await? {
        polling.pause_or(said).await?;
    }
    // A node that answers twice is not two nodes.
    let twice =
        [cluster.address(), cluster.address_of(1), cluster.address_of(2), cluster.address_of(3)];
    let (succeeds, said) = run(&["status", "--wait", "30s"], &twice).await?;
    assert!(succeeds && !said.contains("note:"), "{said}");
    cluster.pause(3)?;
    reports("node 3 is down or cut off", cluster.address()).await
}

async fn voter_that_is_gone_is_named_by_any_node(lab: &mut Lab, text: &str) -> Result<()> {
    let [_, asked, gone] = lab.roles()?;
    lab.stop(gone).await?;
    reports(text, lab.at(asked)).await?;
    lab.restart(gone).await?;
    let (succeeds, said) = run(&["status", "--wait", "30s"], &[lab.at(asked)]).await?;
    assert!(succeeds, "{said}");
    Ok(())
}

async fn minority_has_no_leader(lab: &mut Lab, text: &str) -> Result<()> {
    lab.stop(1).await?;
    lab.stop(2).await?;
    reports(text, lab.at(3)).await
}

async fn endpoint_that_is_down_is_counted(_: &mut Lab, text: &str) -> Result<()> {
    reports(text, free_addresses(1)?[0]).await
}

async fn followers_without_a_link_are_named_by_the_leader(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, other] = lab.roles()?;
    lab.set(one, other, Wire::Cut);
    lab.set(other, one, Wire::Cut);
    reports(text, lab.at(leader)).await
}

async fn link_that_loses_large_packets_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, other] = lab.roles()?;
    lab.set(leader, one, Wire::Narrow);
    lab.set(other, one, Wire::Narrow);
    lab.write_much(leader);
    reports(text, lab.at(other)).await?;
    is_listed_as_unhealthy(lab, one).await
}

async fn leader_that_cannot_commit_is_not_ready(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, other] = lab.roles()?;
    // Without this node, no other one could take over.
    lab.stop(other).await?;
    lab.set(leader, one, Wire::Narrow);
    lab.write_much(leader);
    reports(text, lab.at(one)).await?;
    let polling = Polling::start();
    while readiness(lab.at(leader), "linearizable").await? != "stalled" {
        polling.pause_or("the leader is ready").await?;
    }
    assert_eq!(readiness(lab.at(leader), "stale").await?, "ready");
    Ok(())
}

async fn node_whose_state_machine_hangs_is_not_ready(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, _] = lab.roles()?;
    let _blocks_apply = lab.nodes[&one].raft().read_stale();
    lab.write_much(leader);
    reports(text, lab.at(leader)).await?;
    for level in ["linearizable", "stale"] {
        assert_eq!(readiness(lab.at(one), level).await?, "stalled");
    }
    is_listed_as_unhealthy(lab, one).await
}

async fn node_that_applies_nothing_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    reports_if(lab, text, |view| view["applied_index"] = json!(0)).await
}

async fn node_without_its_volume_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, _] = lab.roles()?;
    lab.stop(one).await?;
    fs::remove_dir_all(lab.directory(one))?;
    lab.restart(one).await?;
    reports(text, lab.at(leader)).await
}

async fn node_without_its_log_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, _] = lab.roles()?;
    fs::rename(lab.directory(one), lab.directory(one).with_extension("moved"))?;
    reports(text, lab.at(leader)).await
}

async fn damage_at_the_start_is_counted_and_noted(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, _] = lab.roles()?;
    for number in 0..20 {
        lab.succeed(&["submit", "default", &format!("{number:050}"), "1"]).await?;
    }
    lab.succeed(&["status", "--wait", "30s"]).await?;
    lab.stop(one).await?;
    let files = fs::read_dir(lab.directory(one))?.flatten();
    let segments = files.filter(|it| it.file_name().to_string_lossy().starts_with("segment-"));
    let first = segments.map(|it| it.path()).min().ok_or("no segment")?;
    let mut bytes = fs::read(&first)?;
    bytes[2 * 4096 + 700] ^= 0x40; // Behind both copies of the header.
    fs::write(first, bytes)?;
    lab.restart(one).await?;
    reports(text, lab.at(leader)).await?;
    let metrics = Client::new().text(lab.at(one), "/metrics").await?;
    for line in ["\nwal_damages_total 1\n", "\nwal_repairs_total 1\n", "\nleaderboard_build_info{"]
    {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }
    Ok(())
}

async fn disk_that_is_full_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    reports_if(lab, text, |view| view["log"]["space"] = json!("low")).await
}

async fn memory_that_is_full_allows_a_restart(lab: &mut Lab, text: &str) -> Result<()> {
    let [leader, one, _] = lab.roles()?;
    lab.write_much(leader);
    lab.stop(one).await?;
    lab.settings.get_mut(&one).ok_or("no node")?.protection.memory_max = Some(16 << 10);
    lab.restart(one).await?;
    prints(text, &[lab.at(leader)]).await?;
    lab.succeed(&["status", "--wait", "30s"]).await.map(drop)
}

async fn versions_that_are_mixed_are_noted(lab: &mut Lab, text: &str) -> Result<()> {
    reports_if(lab, text, |view| view["build"]["commit"] = json!("other")).await
}

async fn state_that_differs_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    reports_if(lab, text, |view| view["diverged"] = json!({ "index": 1 })).await
}

async fn clusters_that_are_two_are_named(lab: &mut Lab, text: &str) -> Result<()> {
    let other = Lab::start(&lab.directory(1).with_extension("other"), 1).await?;
    let outcome = prints(text, &[lab.at(2), other.at(1)]).await;
    other.end().await.and(outcome)
}

async fn clock_that_is_wrong_is_named(lab: &mut Lab, text: &str) -> Result<()> {
    let ahead = |view: &mut Value| {
        view["links"][0]["clock_ahead_seconds"] = json!(60);
        view["links"][1]["clock_ahead_seconds"] = json!(0);
    };
    reports_if(lab, text, ahead).await
}
