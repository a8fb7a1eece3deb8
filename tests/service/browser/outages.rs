//! Pages that are opened while nodes are down, paused or cut off. The selectors rely on the names
//! that `leaderboard-app/page/operators.js` promises.

use serde_json::json;
use service_tests::Result;
use service_tests::cluster::{Cluster, free_address_array};

use super::Test;
use super::page::Page;
use super::signed_link;
use super::web_driver::ENTER;

pub(super) const TESTS: &[(&str, Test)] = tests![
    Launcher drill_after_outage_of_all_nodes_goes_on,
    Launcher kill_without_key_asks_for_it_and_link_signs_in,
    Cluster pages_opened_without_any_node_recover,
];

/// Gives the drill's button the second click of a double click, and counts the requests.
const SECOND_CLICK: &str = "(() => {
    const send = window.fetch;
    let requests = 0;
    window.fetch = (...request) => (requests += 1) && send(...request);
    document.getElementById('load').dispatchEvent(new MouseEvent('click', { detail: 2 }));
    window.fetch = send;
    return requests;
})()";

/// The node that has the latest report of the backup.
const BACKUP_NODE: &str = "fetch('lb/cluster').then((it) => it.json()).then(({ nodes }) => nodes
    .map((it) => [it.cluster?.backup_age_seconds ?? Infinity, it.cluster?.node])
    .sort(([a], [b]) => a - b)[0][1])";

async fn order(page: &Page, harm: &str, id: u64) -> Result<()> {
    page.activate(&format!("[data-victim='{id}'] [data-harm={harm}]")).await
}

async fn visitor_adds(page: &Page, points: u32) -> Result<()> {
    let add = format!(
        "fetch('v1/boards/load/scores', {{ method: 'POST', \
         headers: {{ 'Content-Type': 'application/json' }}, \
         body: JSON.stringify({{ player: 'player 999', score: {points} }}) }}).then((it) => it.ok)"
    );
    assert_eq!(page.evaluate(&add).await?, json!(true), "a visitor adds points");
    Ok(())
}

async fn drill_after_outage_of_all_nodes_goes_on(page: &Page, url: &str) -> Result<()> {
    page.emulate_screen(1280, 800, "light").await?;
    page.open(&signed_link(url, "cluster")).await?;
    page.wait_for("[data-node][data-state=leader]").await?;
    page.activate("#load").await?;
    page.wait_for_increase("#drill", "acknowledged").await?;
    visitor_adds(page, 1).await?;
    page.wait_for_increase("#drill", "acknowledged").await?;
    page.activate("#load").await?;
    page.wait_for("#drill[data-writes=false][data-compared=true][data-doubled='0']").await?;
    assert_eq!(page.evaluate(SECOND_CLICK).await?, 0);
    lose_order(page).await?;
    cut_off_nodes(page).await?;
    pause_nodes(page).await?;

    for id in 1..=3 {
        order(page, "kill", id).await?;
        page.wait_for(&format!("[data-victim='{id}'][data-state=down]")).await?;
    }
    page.reload().await?;
    page.wait_for_text("#now-title", "No node answers").await?;
    page.wait_for("[data-node='1'] + [data-node='2'] + [data-node='3']").await?;
    page.check_screen_sizes("all-down").await?;
    page.activate("#load").await?;
    page.wait_for("#drill[data-writes=true][data-acknowledged='0']").await?;
    page.wait_for_text_containing("#gap", " s").await?;
    order(page, "restart", 1).await?;
    page.wait_for("#findings a[href='docs/recovery.md']").await?;
    for id in 2..=3 {
        order(page, "restart", id).await?;
    }
    page.wait_for("#status[data-state=live]:not([data-partial])").await?;
    page.wait_for_increase("#drill", "acknowledged").await?;
    visitor_adds(page, 10_007).await?; // The drill takes these points for a score of its own.
    page.wait_for_text("#now-title", "The drill has counted 1 score twice").await
}

/// The complaint about an order without an answer stays only until the launcher answers again.
async fn lose_order(page: &Page) -> Result<()> {
    // Once a poll of the launcher has failed, no earlier answer can still come.
    let go_offline = "new Promise((done) => {
        window.send = window.fetch;
        window.fetch = async (path) => {
            if (String(path).includes('launcher')) done();
            throw new TypeError('offline');
        };
    })";
    page.evaluate(go_offline).await?;
    page.activate("#load").await?;
    page.wait_for_text("#drill-refused", "The service does not answer").await?;
    page.evaluate("(window.fetch = window.send, 0)").await?;
    page.wait_for("#drill-refused:empty").await?;
    page.wait_for("#status[data-state=live]").await
}

async fn cut_off_nodes(page: &Page) -> Result<()> {
    let cut = page.attribute("[data-node][data-state=follower]", "data-node").await?.parse()?;
    order(page, "cut", cut).await?;
    page.wait_for_text("#now-title", &format!("Accepting writes; n{cut} is cut off")).await?;
    page.wait_for_text(&format!("[data-node='{cut}'] [data-fact=up]"), "–").await?;
    page.wait_for("#findings:not([hidden])").await?;
    let bottom = "document.getElementById('victims').getBoundingClientRect().bottom + scrollY";
    let bottom = page.evaluate(bottom).await?.as_f64().ok_or("no number")?;
    assert!(bottom <= 800.0, "the buttons end at {bottom}");
    page.wait_for_text_containing("#summary", "2 of 3 take part").await?;
    page.check_screen_sizes("cut-off").await?;

    let second = cut % 3 + 1;
    order(page, "cut", second).await?;
    page.wait_for_text_containing("#summary", "3 of 3 answer, but no majority is connected")
        .await?;
    page.wait_for_text(&format!("[data-node='{cut}'] [data-fact=up]"), "–").await?;
    page.wait_for_text_containing("#findings > :nth-child(2)", "is cut off: press “Rejoin”")
        .await?;
    page.wait_for_text("#findings summary", "What the nodes report").await?;
    page.check_screen_sizes("two-cut-off").await?;
    for id in [cut, second] {
        order(page, "reconnect", id).await?;
    }
    page.wait_for("#status[data-state=live]:not([data-partial])").await
}

/// The first node to be paused is the one to which the backup reports.
async fn pause_nodes(page: &Page) -> Result<()> {
    page.wait_for_text("#backup-state", "The backup reported healthy").await?;
    let first = page.evaluate(BACKUP_NODE).await?.as_u64().ok_or("no node")?;
    order(page, "pause", first).await?;
    page.wait_for(&format!("[data-node='{first}'][data-state=down]")).await?;
    let alarms = "document.getElementById('backup-state').innerText.includes('healthy backup')";
    assert_eq!(page.evaluate(alarms).await?, false);
    for id in (1..=3).filter(|id| *id != first) {
        order(page, "pause", id).await?;
    }
    page.wait_for_text("#findings > :nth-child(3)", "Node 3 is paused: press “Resume”").await?;
    page.wait_for_text_containing("#findings", "node answers the balancer: start or resume").await
}

/// Adds a learner. Only the removal of a voter changes how many nodes may fail.
pub(super) async fn check_removal_dialogs(page: &Page, cluster: &mut Cluster) -> Result<()> {
    let [http, raft] = free_address_array();
    cluster.start_joining_node(http, raft)?;
    cluster.wait_for_view(4, "a start", |view| view["node"] == 4).await?;
    let (raft, http) = (raft.to_string(), http.to_string());
    cluster.run_command(&["members", "add", "--learner", "4", &raft, &http], &[1, 2, 3]).await?;
    page.open(&format!("{}cluster", cluster.url())).await?;
    for (id, words) in [(4, "The voters stay as they are."), (1, "2 voters will be left: none")] {
        page.activate(&format!("[data-node='{id}'] [data-order=remove]")).await?;
        page.wait_for_text_containing("#confirm-words", words).await?;
        page.activate("#cancel").await?;
    }
    Ok(())
}

async fn kill_without_key_asks_for_it_and_link_signs_in(page: &Page, url: &str) -> Result<()> {
    let kill = "[data-victim='1'] [data-harm=kill]";
    page.emulate_screen(1280, 500, "light").await?;
    page.open(&format!("{url}cluster")).await?;
    page.activate(kill).await?;
    page.wait_for("#key:focus").await?;
    let is_in_view = "document.getElementById('key').getBoundingClientRect().top >= 0";
    assert_eq!(page.evaluate(is_in_view).await?, json!(true));
    page.wait_for_text_containing("#key-help", "leaderboard key show").await?;
    page.press_keys(&format!("wrong{ENTER}")).await?;
    page.wait_for_text("#key-error", "This key is not valid.").await?;
    page.wait_for("#sign[hidden]").await?;
    page.check_screen_sizes("asks-for-key").await?;

    page.open(&signed_link(url, "cluster")).await?;
    page.wait_for("#sign:not([hidden])").await?;
    page.wait_for("#drill-refused:empty").await?;
    page.wait_for("#key-form[hidden] #key-error:empty").await?;
    assert_eq!(page.evaluate("location.href").await?, json!(format!("{url}cluster")));
    page.activate(kill).await?;
    page.wait_for("[data-victim='1'][data-state=down]").await?;
    page.activate("#sign").await?;
    page.wait_for("#sign[hidden]").await
}

async fn pages_opened_without_any_node_recover(page: &Page, cluster: &mut Cluster) -> Result<()> {
    let ids = Vec::from_iter(cluster.ids());
    page.open(&signed_link(&cluster.url(), "")).await?;
    for (path, during, after) in [
        ("support", "body[data-page=error]", "body[data-page=ready] #review"),
        ("docs", "#failed:not([hidden])", "body:has(#failed[hidden]) #submitScores"),
    ] {
        for &id in &ids {
            cluster.kill(id).await?;
        }
        page.open(&format!("{}{path}", cluster.url())).await?;
        page.wait_for(during).await?;
        // The balancer cannot know whether the nodes let players write their own metadata.
        let words = "fetch('words.js').then((it) => it.text())\
                     .then((it) => it.includes('TRUSTS_METADATA = false'))";
        assert_eq!(page.evaluate(words).await?, json!(true));
        for &id in &ids {
            cluster.restart(id)?;
        }
        page.wait_for(after).await?;
    }
    Ok(())
}
