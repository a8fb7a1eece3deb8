//! The page `/` with more players than it shows: it claims nothing about those it has not seen.

use serde_json::json;
use service_tests::Result;
use service_tests::client::{Client, request};
use service_tests::cluster::Cluster;

use super::Test;
use super::page::Page;

pub(super) const TESTS: &[(&str, Test)] = tests![
    Cluster page_of_large_board_says_only_what_it_knows,
];

async fn page_of_large_board_says_only_what_it_knows(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    find_player_in_tie(page, cluster).await?;
    page.click("#forget").await?;

    add_club(cluster).await?;
    page.open(&format!("{}?board=club", cluster.url())).await?;
    page.wait_for_text("#extent", "64 players").await?;
    find_players(page).await?;
    add_lookalikes(page).await?;

    page.click("#seasons a[href$='season=current']").await?;
    page.wait_for_text("#extent", "2 players").await?;
    page.wait_for("#form-error:empty").await?;
    cluster.wait_for_equal_digests(&[1, 2, 3]).await?;
    for id in [1, 2] {
        cluster.kill(id).await?;
    }
    let status = page.evaluate(STATUS_AT_ONE_NODE).await?;
    assert!(status.as_str().is_some_and(|it| !it.starts_with("Live")), "{status}");
    page.reload().await?;
    page.wait_for("#rows[data-state=live] > [data-player=p0]").await?;
    assert_eq!(page.evaluate("document.getElementById('extent').innerText").await?, "2 players");
    page.wait_for("#seasons [aria-current][title=Cup]").await?;
    page.check_screen_sizes("season-in-outage").await
}

/// The player is beyond the first 1,000 rows of the tie, which are all that one request gives.
async fn find_player_in_tie(page: &Page, cluster: &Cluster) -> Result<()> {
    let rows: Vec<_> = (0..1100).map(|at| format!("p{at},7")).collect();
    send(cluster, "PUT", "tie", json!({ "ranking": "competition" }).to_string()).await?;
    send(cluster, "POST", "tie/import", format!("player,score\n{}\n", rows.join("\n"))).await?;

    page.open(&format!("{}?board=tie", cluster.url())).await?;
    page.find_player("p1070").await?;
    page.click("#found[data-player=p1070][data-rank='1'] #to-place:not([hidden])").await?;
    page.wait_for("#rows[data-state=live] > [data-player=p1070][data-me]").await?;
    page.wait_for("#to-place[hidden]").await
}

/// Sends a request to a path below `/v1/boards/`.
async fn send(cluster: &Cluster, method: &str, path: &str, body: String) -> Result<()> {
    let media_type = if path.ends_with("/import") { "text/csv" } else { "application/json" };
    let request =
        request(method, &format!("/v1/boards/{path}"), &[("content-type", media_type)], body);
    let answer = Client::new().send(cluster.balancer_address(), request).await?;
    assert!(answer.status.is_success(), "{answer:?}");
    Ok(())
}

/// A board of 64 players, of whom one has a score in the open season.
async fn add_club(cluster: &Cluster) -> Result<()> {
    let others: Vec<_> = (0..60).map(|at| format!("p{at},{}", 500 + at)).collect();
    let named = "Felipe Piastri,900\nFelipe Massa,9\nJosé Pérez,7\nAnna Berg,7";
    send(cluster, "PUT", "club", json!({ "ranking": "competition" }).to_string()).await?;
    send(cluster, "POST", "club/import", format!("player,score\n{named}\n{}\n", others.join("\n")))
        .await?;
    send(cluster, "PATCH", "club", json!({ "season": "Cup" }).to_string()).await?;
    send(cluster, "POST", "club/scores", json!({ "player": "p0", "score": 1 }).to_string()).await
}

/// The page's status as soon as the page knows that only one node answers.
const STATUS_AT_ONE_NODE: &str = "new Promise((done) => {
    const line = document.getElementById('nodes-line');
    const look = () => line.dataset.answer === '1' && done(document.getElementById('status').innerText.trim());
    new MutationObserver(look).observe(line, { attributes: true });
    look();
})";

async fn find_players(page: &Page) -> Result<()> {
    page.find_player("jose").await?;
    page.wait_for_text("#matches-words", "No name on this page contains that.").await?;
    page.wait_for_text_containing("#matches-words", "same capitals, accents and apostrophes")
        .await?;
    page.find_player("Felipe").await?;
    page.wait_for_text("#matches-words", "This player? The list may lack players").await?;
    page.wait_for("#forget[hidden]").await?;
    page.check_screen_sizes("part-of-name").await?;
    page.click("#match-list > [data-player='Felipe Piastri'] button").await?;
    page.wait_for("#found[data-rank='1'] #to-place[hidden]").await?;

    page.find_player("josé pérez").await?;
    page.wait_for_text("#found[data-player='José Pérez'] [data-me] .rank", "=63").await?;
    page.check_screen_sizes("found").await?;
    page.click("#to-place").await?;
    page.wait_for("#rows[data-state=live] > [data-player='José Pérez'][data-me]").await?;
    page.click("#back").await?;
    page.wait_for("#rows[data-state=live] > [data-rank='1']").await
}

async fn add_lookalikes(page: &Page) -> Result<()> {
    for name in ["anna berg", "Anna  Berg"] {
        page.add_score(name, "1").await?;
        let question = format!("“Anna Berg” is on this board. If “{name}” is another player");
        page.wait_for_text("#form-error", &question).await?;
    }
    // An answer that comes too soon passes for a double click, and is asked for again.
    let confirm = "new Promise((done) => {
        const again = setInterval(() => {
            if (document.getElementById('receipt')) done(clearInterval(again));
            else document.getElementById('submit').click();
        }, 500);
    })";
    page.evaluate(confirm).await?;
    page.wait_for("#receipt[data-state=committed][data-player='Anna  Berg']").await?;

    // The test goes on to another ranking, where this is not true.
    page.add_score("josé pérez", "1").await?;
    page.wait_for_text("#form-error", "“José Pérez” is on this board.").await
}
