//! Pages that are opened while nodes are down, paused or cut off. The selectors rely on the names
//! that `leaderboard-app/page/operators.js` promises.

use serde_json::json;
use service_tests::Result;
use service_tests::cluster::Cluster;

use super::Test;
use super::page::Page;
use super::signed_link;

pub(super) const TESTS: &[(&str, Test)] = tests![
    Launcher drill_after_outage_of_all_nodes_goes_on,
    Launcher kill_without_key_asks_for_it_and_link_signs_in,
    Cluster pages_opened_without_any_node_recover,
];

async fn drill_after_outage_of_all_nodes_goes_on(page: &Page, url: &str) -> Result<()> {
    let order = async |harm: &str, id: u32| {
        page.activate(&format!("[data-victim='{id}'] [data-harm={harm}]")).await
    };
    page.emulate_screen(1280, 800, "light").await?;
    page.open(&signed_link(url, "cluster")).await?;
    page.wait_for("[data-node][data-state=leader]").await?;
    page.activate("#load").await?;
    page.wait_for_increase("#drill", "acknowledged").await?;
    let point = "fetch('v1/boards/load/scores', { method: 'POST', \
                 headers: { 'Content-Type': 'application/json' }, \
                 body: JSON.stringify({ player: 'player 999', score: 1 }) }).then((it) => it.ok)";
    assert_eq!(page.evaluate(point).await?, json!(true), "a visitor adds a point");
    page.wait_for_increase("#drill", "acknowledged").await?;
    page.activate("#load").await?;
    page.wait_for("#drill[data-writes=false][data-compared=true][data-doubled='0']").await?;

    let cut = page.attribute("[data-node][data-state=follower]", "data-node").await?.parse()?;
    order("cut", cut).await?;
    page.wait_for_text("#now-title", &format!("Accepting writes; n{cut} is cut off")).await?;
    page.wait_for_text(&format!("[data-node='{cut}'] [data-fact=up]"), "–").await?;
    page.wait_for("#findings:not([hidden])").await?;
    let bottom = "document.getElementById('victims').getBoundingClientRect().bottom + scrollY";
    let bottom = page.evaluate(bottom).await?.as_f64().ok_or("no number")?;
    assert!(bottom <= 800.0, "the buttons end at {bottom}");
    page.wait_for_text_containing("#summary", "2 of 3 take part").await?;
    page.check_screen_sizes("cut-off").await?;
    order("reconnect", cut).await?;

    for id in 1..=3 {
        order("pause", id).await?;
    }
    page.wait_for_text("#findings li", "no node answers the balancer: start or resume").await?;
    for id in 1..=3 {
        order("kill", id).await?;
        page.wait_for(&format!("[data-victim='{id}'][data-state=down]")).await?;
    }
    page.reload().await?;
    page.wait_for_text("#now-title", "No node answers").await?;
    page.check_screen_sizes("all-down").await?;
    order("restart", 1).await?;
    page.wait_for("#findings a[href='docs/recovery.md']").await?;
    for id in 2..=3 {
        order("restart", id).await?;
    }
    page.wait_for("#status[data-state=live]:not([data-partial])").await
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
    page.check_screen_sizes("asks-for-key").await?;

    page.open(&signed_link(url, "cluster")).await?;
    page.wait_for("#sign:not([hidden])").await?;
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
