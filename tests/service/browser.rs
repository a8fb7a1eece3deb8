//! Tests of the pages in a real browser, served by real processes: three nodes and a balancer. Some
//! of them are killed with SIGKILL while a page is open.
//!
//! These tests need Chromium and its chromedriver, and some need nginx. Without these, they are skipped
//! with a message; with `LEADERBOARD_NO_SKIP=1` they fail. One test takes a package from the npm
//! registry; if it is not available, the test only prints a line. The logs of the processes are in
//! `browser/` below the directory that Cargo keeps for tests, `target/tmp`, and a
//! picture if a test fails; with `LEADERBOARD_PICTURES=1` there are many.

use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use libtest_mimic::Trial;
use serde_json::json;
use service_tests::Result;
use service_tests::access::LOCAL_KEY;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::votes::{Outcome, Vote};

use crate::{TestFuture, must_not_skip};
use chrome::{Chrome, ChromePaths};
use launcher::Launcher;
use page::Page;
use studio::Studio;
use web_driver::ENTER;

/// A table of tests, each with its name and its kind of [`Test`].
macro_rules! tests {
    ($($kind:ident $name:ident,)*) => {
        &[$((stringify!($name), Test::$kind(|page, service| Box::pin($name(page, service))))),*]
    };
}

mod axe;
mod chrome;
mod colleagues;
mod conditions;
mod corrections;
mod files;
mod large_board;
pub(crate) mod launcher;
mod nginx;
mod operators;
mod outages;
mod outcomes;
mod page;
mod reference;
mod setups;
mod studio;
mod support;
mod web_driver;

/// The tests of the modules that need no nginx.
const TABLES: &[&[(&str, Test)]] = &[
    files::TESTS,
    support::TESTS,
    colleagues::TESTS,
    conditions::TESTS,
    corrections::TESTS,
    outcomes::TESTS,
    outages::TESTS,
    operators::TESTS,
    reference::TESTS,
    large_board::TESTS,
];

pub(crate) fn trials() -> Vec<Trial> {
    let programs = ChromePaths::find();
    let skipped = match &programs {
        Err(missing) if !must_not_skip() => {
            eprintln!("browser tests skipped: {missing} (LEADERBOARD_NO_SKIP=1 forbids it)");
            true
        }
        _ => false,
    };
    let any_trial = |name: &'static str, test: Test| {
        let programs = programs.clone();
        let trial = crate::trial("browser", name, move |keep| {
            let programs = programs.clone();
            Box::pin(async move { run_in_chrome(keep, &programs?, test).await })
        });
        crate::skip_if(skipped, trial)
    };
    let trial = |name, test| any_trial(name, Test::Cluster(test));
    let mut trials = vec![
        trial("score_survives_leader_kill", |page, cluster| {
            Box::pin(score_survives_leader_kill(page, cluster))
        }),
        trial("score_stays_pending_until_quorum_returns", |page, cluster| {
            Box::pin(score_stays_pending_until_quorum_returns(page, cluster))
        }),
        trial("ranking_updates_live_with_other_clients_scores", |page, cluster| {
            Box::pin(ranking_updates_live_with_other_clients_scores(page, cluster))
        }),
        trial("season_has_separate_ranking", |page, cluster| {
            Box::pin(season_has_separate_ranking(page, cluster))
        }),
        trial("race_shows_times_display_names_and_sealed_season", |page, cluster| {
            Box::pin(race_shows_times_display_names_and_sealed_season(page, cluster))
        }),
        trial("error_link_in_reference_opens_its_section", |page, cluster| {
            Box::pin(error_link_in_reference_opens_its_section(page, cluster))
        }),
        trial("pages_work_with_keyboard_only", |page, cluster| {
            Box::pin(pages_work_with_keyboard_only(page, cluster))
        }),
        trial("pages_pass_axe_accessibility_checks", |page, cluster| {
            Box::pin(pages_pass_axe_accessibility_checks(page, cluster))
        }),
        any_trial(
            "faults_injected_from_ui_lose_no_scores",
            Test::Launcher(|page, url| Box::pin(faults_injected_from_ui_lose_no_scores(page, url))),
        ),
    ];
    for tests in TABLES {
        trials.extend(tests.iter().map(|&(name, test)| any_trial(name, test)));
    }
    let lacks_nginx = nginx::find().is_err() && !must_not_skip();
    for &(name, test) in setups::TESTS {
        trials.push(crate::skip_if(lacks_nginx, any_trial(name, test)));
    }
    trials
}

/// The environment of a test, besides the browser.
#[derive(Clone, Copy)]
enum Test {
    /// Nodes that the test itself starts and kills.
    Cluster(for<'a> fn(&'a Page, &'a mut Cluster) -> TestFuture<'a>),
    /// `leaderboard cluster`, whose page is at this address.
    Launcher(for<'a> fn(&'a Page, &'a str) -> TestFuture<'a>),
    /// A game on a cluster with API keys.
    Studio(for<'a> fn(&'a Page, &'a Studio) -> TestFuture<'a>),
}

async fn run_in_chrome(keep: &Path, programs: &ChromePaths, test: Test) -> Result<()> {
    match test {
        Test::Cluster(test) => {
            let mut cluster = Cluster::start(keep).await?;
            let chrome = Chrome::start(programs, keep).await?;
            let page = Page::new(chrome.session(), keep);
            let done = test(&page, &mut cluster).await;
            tear_down(&page, chrome, done).await
        }
        Test::Launcher(test) => {
            let visit = Launcher::start(keep, &[]).await?;
            let chrome = Chrome::start(programs, keep).await?;
            let page = Page::new(chrome.session(), keep);
            let done = test(&page, &visit.url()).await;
            tear_down(&page, chrome, done).await.and(visit.stop().await)
        }
        Test::Studio(test) => {
            let studio = Studio::start(keep).await?;
            let chrome = Chrome::start(programs, keep).await?;
            let page = Page::new(chrome.session(), keep);
            let done = test(&page, &studio).await;
            tear_down(&page, chrome, done).await.and(studio.launcher.stop().await)
        }
    }
}

/// A link as a start prints it on a terminal.
fn signed_link(url: &str, path: &str) -> String {
    format!("{url}{path}#key={}", *LOCAL_KEY)
}

async fn tear_down(page: &Page, chrome: Chrome, done: Result<()>) -> Result<()> {
    if done.is_err() {
        // The picture shows more than the error; if there is none, the error must suffice.
        let _ = page.screenshot("failed").await;
    }
    let quiet = page.check_console_errors().await;
    chrome.stop().await?;
    done.and(quiet)
}

/// A user adds scores and watches while the leader is killed and comes back.
async fn score_survives_leader_kill(page: &Page, cluster: &mut Cluster) -> Result<()> {
    let operators = |cluster: &Cluster| format!("{}cluster", cluster.url());
    page.open(&cluster.url()).await?;
    page.wait_for("#status[data-state=live]").await?;
    page.wait_for("#empty:not([hidden])").await?;
    page.check_screen_sizes("empty").await?;
    page.add_score("alice", "1,5").await?;
    page.wait_for_text("#form-error", "Write a whole number").await?;
    page.add_score("alice", "10").await?;
    page.wait_for("#receipt[data-state=committed][data-player=alice][data-total='10']").await?;
    page.wait_for("#rows > [data-player=alice][data-rank='1'][data-score='10']").await?;
    let hostile = "<img src=x onerror=alert(1)>";
    page.add_score(hostile, "3").await?;
    page.wait_for("#rows > [data-rank='2'][data-score='3'][data-me]").await?;
    page.expect_players(&["alice", hostile]).await?;
    page.wait_for("#found[data-rank='2']").await?;
    page.find_player("alice").await?;
    page.wait_for("#found[data-player=alice][data-rank='1']").await?;
    page.check_screen_sizes("live").await?;

    page.open(&operators(cluster)).await?;
    for id in cluster.ids() {
        page.wait_for(&format!("[data-node='{id}']:not([data-state=down])")).await?;
    }
    let leader = page.attribute("[data-node][data-state=leader]", "data-node").await?.parse()?;
    page.check_screen_sizes("cluster").await?;
    cluster.kill(leader).await?;
    page.wait_for(&format!("[data-node='{leader}'][data-state=down]")).await?;
    page.wait_for(&format!("[data-state=leader]:not([data-node='{leader}'])")).await?;
    page.wait_for("#events > [data-kind=down]").await?;
    page.wait_for("#status[data-state=live][data-partial]").await?;
    page.wait_for_text("#now-title", &format!("Accepting writes; n{leader} is down")).await?;
    page.check_screen_sizes("cluster-one-down").await?;

    page.open(&cluster.url()).await?;
    page.wait_for("#status[data-state=live][data-partial]").await?;
    page.wait_for("#nodes-line[data-answer='2']").await?;
    page.wait_for_text("#nodes-line", "See the nodes").await?;
    page.add_score("alice", "5").await?;
    page.wait_for("#receipt[data-state=committed][data-total='15']").await?;
    page.wait_for("#rows > [data-player=alice][data-score='15']").await?;
    page.check_screen_sizes("one-down").await?;

    cluster.restart(leader)?;
    page.wait_for("#status[data-state=live]:not([data-partial])").await?;
    page.open(&operators(cluster)).await?;
    let back = format!("[data-node='{leader}']:is([data-state=follower], [data-state=leader])");
    page.wait_for(&back).await?;
    page.wait_for("#digest[data-state=same]").await?;
    page.wait_for("#disputes[hidden]").await?;

    // The node that was killed also serves the pages, without a balancer.
    page.open(&cluster.url_of(leader)).await?;
    page.wait_for("#rows > [data-player=alice][data-rank='1'][data-score='15']").await?;
    page.open(&format!("{}cluster", cluster.url_of(leader))).await?;
    page.wait_for(&back).await?;
    page.wait_for("[data-node][data-state=seen]").await?;
    page.check_screen_sizes("one-node").await?;
    outages::check_removal_dialogs(page, cluster).await
}

/// A score that no majority can commit is shown as pending, survives a reload of the page, and
/// counts once when the majority is back.
async fn score_stays_pending_until_quorum_returns(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    page.open(&cluster.url()).await?;
    page.add_score("bob", "1").await?;
    page.wait_for("#receipt[data-state=committed][data-total='1']").await?;
    page.wait_for("#rows > [data-player=bob][data-score='1']:not([data-pending])").await?;

    for id in [1, 2] {
        cluster.kill(id).await?;
    }
    page.wait_for("#nodes-line[data-answer='1']").await?;
    page.add_score("bob", "4").await?;
    page.wait_for("#receipt[data-state=pending]").await?;
    page.wait_for("#rows > [data-player=bob][data-pending][data-score='1']").await?;
    page.wait_for_text("#rows > [data-player=bob] .note", "unconfirmed: may include +4").await?;
    page.wait_for("#status[data-state=no-leader]").await?;
    page.wait_for("#banner:not([hidden])").await?;
    page.check_screen_sizes("waiting").await?;
    page.reload().await?;
    page.wait_for("#receipt[data-state=pending][data-player=bob]").await?;
    page.wait_for("#status[data-state=no-leader]").await?;
    // A page that is opened now shows the last known state.
    page.wait_for("#rows[data-state=live] > [data-player=bob][data-pending][data-score='1']")
        .await?;

    cluster.restart(1)?;
    page.wait_for("#receipt[data-state=committed][data-total='5']").await?;
    page.wait_for("#rows > [data-player=bob][data-score='5']:not([data-pending])").await?;
    page.wait_for("#status[data-state=live]").await?;
    page.wait_for("#banner[hidden]").await?;
    page.check_screen_sizes("majority").await
}

/// The page shows the changes of other clients without any action, also after the node that sends
/// them has ended.
async fn ranking_updates_live_with_other_clients_scores(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    let others = Client::new();
    others.add_score(cluster.balancer_address(), &new_vote("alice", 2)).await?;
    others.add_score(cluster.balancer_address(), &new_vote("bob", 1)).await?;
    page.open(&cluster.url()).await?;
    page.wait_for("#rows > [data-player=alice]:first-child").await?;
    page.watch_rows().await?;
    page.delay_responses().await?;
    page.add_score("alice", "1").await?;
    page.wait_for("#receipt[data-state=committed][data-total='3']").await?;
    page.wait_for("#rows > [data-player=alice][data-score='3']:not([data-pending])").await?;
    others.add_score(cluster.address_of(1), &new_vote("bob", 5)).await?;
    page.wait_for("#rows > [data-player=bob][data-rank='1'][data-score='6']:first-child").await?;
    // One of them is the node that sends the changes.
    for id in cluster.ids().collect::<Vec<_>>() {
        cluster.kill(id).await?;
        let zoe = Vote { key: Some(format!("zoe-{id}")), ..new_vote("zoe", 10) };
        while others.add_score(cluster.balancer_address(), &zoe).await? != Outcome::Acknowledged {}
        page.wait_for(&format!("#rows > [data-player=zoe][data-score='{}']", 10 * id)).await?;
        cluster.restart(id)?;
        page.wait_for("#status[data-state=live]:not([data-partial])").await?;
    }
    page.expect_players(&["zoe", "bob", "alice"]).await?;
    page.check_watched_rows().await
}

fn new_vote(player: &str, score: i64) -> Vote {
    Vote { player: player.to_owned(), score, key: None }
}

/// Scores from before a season do not count in it, and the browser's back button leaves it.
async fn season_has_separate_ranking(page: &Page, cluster: &mut Cluster) -> Result<()> {
    let others = Client::new();
    others.add_score(cluster.balancer_address(), &new_vote("alice", 10)).await?;
    let season = json!({ "season": "Cup" });
    let board = "/v1/boards/default";
    let (status, answer) =
        others.write(cluster.balancer_address(), "PATCH", board, "season", &season).await?;
    assert!(status.is_success(), "{answer}");
    others.add_score(cluster.balancer_address(), &new_vote("bob", 3)).await?;

    page.open(&cluster.url()).await?;
    page.wait_for("#rows[data-state=live] > [data-player=bob][data-rank='2']").await?;
    page.expect_players(&["alice", "bob"]).await?;
    page.click("#seasons a[href$='season=current']").await?;
    page.wait_for("#rows[data-state=live] > [data-player=bob][data-rank='1']").await?;
    page.expect_players(&["bob"]).await?;
    others.add_score(cluster.balancer_address(), &new_vote("alice", 4)).await?;
    page.wait_for("#rows > [data-player=alice][data-rank='1'][data-score='4']").await?;
    page.go_back().await?;
    page.wait_for("#rows[data-state=live] > [data-player=alice][data-score='14']").await
}

/// A race from its first lap to its seal, on one page that is never reloaded.
async fn race_shows_times_display_names_and_sealed_season(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    let others = Client::new();
    let writes = AtomicU32::new(0);
    let write = async |method: &str, path: &str, body: serde_json::Value| -> Result<()> {
        let key = writes.fetch_add(1, Ordering::Relaxed).to_string();
        let (status, answer) = others
            .write(cluster.balancer_address(), method, &format!("/v1/{path}"), &key, &body)
            .await?;
        status.is_success().ok_or_else(|| format!("{method} {path}: {answer}").into())
    };
    let rules = json!({
        "order": "asc", "format": "time", "decimals": 3, "season": "Spring",
        "windows": ["day", "week", "month"],
    });
    write("PUT", "boards/race", rules).await?;
    let markup = "<b>Ann</b>";
    for (player, score, name) in
        [("u1", 69_000, json!(markup)), ("u2", 70_500, json!(7)), ("u3", 3_723_004, json!("Cy"))]
    {
        let lap = json!({ "player": player, "score": score, "metadata": { "name": name } });
        write("POST", "boards/race/scores", lap).await?;
    }
    page.open(&format!("{}?board=race&season=current", cluster.url())).await?;
    page.wait_for_text("label[for=score]", "Time").await?;
    page.wait_for("#seasons a[href$='=day'] + a[href$='=week'] + a[href$='=month']").await?;
    page.add_score("bea", "1:71").await?;
    page.wait_for_text("#form-error", "Write a time like 1:11.255").await?;
    page.add_score("bea", "83").await?;
    page.wait_for_text("#form-error", "Write 1:23.000 or 0:00.083").await?;
    page.add_score("bea", "0").await?;
    page.wait_for_text("#form-error", "A time must be more than zero").await?;
    page.add_score("bea", "1:11.25").await?;
    page.wait_for("#rows > [data-player=bea][data-score='71250']").await?;
    page.wait_for_text("#rows > [data-player=u3] .score", "1:02:03.004").await?;
    let renamed = json!({ "score": 3_723_004, "metadata": { "name": "Cyril" } });
    write("PUT", "boards/race/players/u3?season=Spring", renamed).await?;
    page.wait_for_text("#rows > [data-player=u3] .name", "Cyril").await?;
    page.expect_players(&[markup, "u2", "bea", "Cyril"]).await?;
    page.check_screen_sizes("race").await?;
    page.find_player("Cyril").await?;
    page.wait_for("#found[data-player=u3][data-rank='4']").await?;

    write("PATCH", "boards/race", json!({ "season": "Summer" })).await?;
    page.wait_for("#empty:not([hidden])").await?;
    page.wait_for("#seasons [aria-current][title=Summer]").await?;
    // No season follows, so the page stays with the one that has ended.
    write("POST", "boards/race/seasons/Summer:end", json!({})).await?;
    page.wait_for("#add[hidden]").await?;
    page.click("#seasons option[value$=Spring]").await?;
    page.wait_for_text("#extent", "4 players · ended").await?;
    write("POST", "boards/race/seasons/Spring:seal", json!({})).await?;
    for player in ["u2", "bea"] {
        write("DELETE", &format!("players/{player}"), json!({})).await?;
    }
    page.wait_for("#rows > [data-erased][data-rank='2'] + [data-erased][data-rank='3']").await?;
    page.wait_for_text("#extent", "4 players · sealed").await?;
    page.wait_for("#neighbours > [data-erased] + [data-erased]").await?;
    page.wait_for("#add[hidden]").await?;
    page.wait_for("#import-offer[hidden]").await?;
    page.check_screen_sizes("sealed").await?;
    import_laps(page, cluster).await
}

/// A file of times is read at once, and plain digits get a question.
async fn import_laps(page: &Page, cluster: &Cluster) -> Result<()> {
    page.open(&format!("{}?board=race", cluster.url())).await?;
    let file = tempfile::Builder::new().suffix(".csv").tempfile()?;
    std::fs::write(file.path(), "name,time\nada,1:23.456\n")?;
    page.choose_file("#import-file", file.path()).await?;
    page.click("#import-add").await?;
    page.wait_for("#rows > [data-player=ada][data-score='83456']").await?;
    std::fs::write(file.path(), "bo,61\n")?;
    page.choose_file("#import-file", file.path()).await?;
    page.wait_for("[data-option='scale=1']").await?;
    page.check_screen_sizes("question").await?;
    page.wait_for_text("[data-option='scale=1000']", "61 means 1:01.000").await?;
    page.click("[data-option='scale=1000']").await?;
    page.click("#import-add").await?;
    page.wait_for("#rows > [data-player=bo][data-score='61000']").await
}

/// Everything works without a mouse: adding a score, finding a player, sending a request as an
/// operator.
async fn pages_work_with_keyboard_only(page: &Page, cluster: &mut Cluster) -> Result<()> {
    page.open(&signed_link(&cluster.url(), "")).await?;
    page.wait_for("body[data-may~=submit]").await?;
    page.tab_to("#player").await?;
    page.press_keys("alice").await?;
    page.tab_to("#score").await?;
    page.press_keys(&format!("7{ENTER}")).await?;
    page.wait_for("#rows > [data-player=alice][data-pending], #receipt[data-state=committed]")
        .await?;
    page.wait_for("#rows > [data-player=alice]:not([data-pending])").await?;
    page.tab_to("#find-player").await?;
    page.press_keys(&format!("nobody{ENTER}")).await?;
    page.wait_for("#found[data-player$=nobody]:not([data-rank])").await?;
    page.tab_to("#nodes-line").await?;
    page.press_keys(ENTER).await?;

    // A leader abandons a transfer after one election timeout, which a busy machine can exceed.
    for attempt in 1..=5 {
        page.wait_for("[data-node][data-state=leader]").await?;
        let follower = page.attribute("[data-node][data-state=follower]", "data-node").await?;
        page.tab_to(&format!("[data-node='{follower}'] [data-order=transfer]")).await?;
        page.press_keys(ENTER).await?;
        page.wait_for("#confirm[open]").await?;
        page.tab_to("#go").await?;
        page.press_keys(ENTER).await?;
        let ended = format!("#orders > :nth-last-child({attempt}):not([data-state=pending])");
        if page.attribute(&ended, "data-state").await? == "committed" {
            page.wait_for(&format!("[data-node='{follower}'][data-state=leader]")).await?;
            return page.check_screen_sizes("ordered").await;
        }
    }
    Err("no transfer of the leadership succeeded".into())
}

/// A developer reads about the first request, follows one of its errors, and goes on in the manual.
async fn error_link_in_reference_opens_its_section(page: &Page, cluster: &Cluster) -> Result<()> {
    page.open(&format!("{}docs", cluster.url())).await?;
    page.wait_for(".intro + .group > #submitScores:first-of-type + #top").await?;
    let link = "#getPlayer a[href$='#key_required']";
    page.click(link).await?;
    page.wait_for("h3#key_required:target").await?;
    page.go_back().await?;
    page.wait_for(link).await?;
    let top = format!("document.querySelector(\"{link}\").getBoundingClientRect().top");
    assert_eq!(page.evaluate(&format!("{top} >= 0 && {top} < innerHeight")).await?, true);
    page.click(link).await?;
    page.wait_for("h3#key_required:target").await?;
    page.check_screen_sizes("errors").await?;
    page.click("a[href='protection.md#player-tokens']").await?;
    page.wait_for("h2#player-tokens:target").await?;
    page.check_screen_sizes("protection").await
}

/// axe finds no accessibility problem on the pages, light or dark.
async fn pages_pass_axe_accessibility_checks(page: &Page, cluster: &mut Cluster) -> Result<()> {
    let axe = match axe::cached_axe_script() {
        Ok(axe) => axe,
        Err(missing) => {
            eprintln!("not asked what keeps people out: {missing}");
            return Ok(());
        }
    };
    page.open(&cluster.url()).await?;
    for (player, score) in [("alice", "7"), ("bob", "5"), ("zoe", "1")] {
        page.add_score(player, score).await?;
        page.wait_for(&format!("#rows > [data-player={player}]:not([data-pending])")).await?;
    }
    page.wait_for("#found[data-rank]").await?;
    for scheme in ["light", "dark"] {
        page.emulate_screen(1280, 900, scheme).await?;
        page.open(&cluster.url()).await?;
        page.wait_for("#rows > [data-player=alice]").await?;
        page.check_accessibility(&axe).await?;
        page.open(&format!("{}cluster", cluster.url())).await?;
        page.wait_for("[data-node][data-state=leader]").await?;
        page.check_accessibility(&axe).await?;
        page.open(&format!("{}docs/freshness.md#browsers", cluster.url())).await?;
        page.check_accessibility(&axe).await?;
    }
    Ok(())
}

/// The steps of a visitor of `leaderboard cluster`: start the load, kill the leader, cut off the next one,
/// pause the third, all by button, and read the score.
async fn faults_injected_from_ui_lose_no_scores(page: &Page, url: &str) -> Result<()> {
    page.open(&signed_link(url, "cluster")).await?;
    page.wait_for("[data-node][data-state=leader]").await?;
    page.click("#load").await?;
    page.wait_for_increase("#drill", "acknowledged").await?;
    let harms = [
        ("kill", "restart", "down"),
        ("cut", "reconnect", "running"),
        ("pause", "resume", "paused"),
    ];
    for (harm, remedy, state) in harms {
        let leader = page.attribute("[data-victim][data-leads]", "data-victim").await?;
        let victim = format!("[data-victim='{leader}']");
        page.activate(&format!("{victim} [data-harm={harm}]")).await?;
        page.wait_for(&format!("{victim}[data-state={state}]")).await?;
        page.wait_for(&format!("[data-node][data-state=leader]:not([data-node='{leader}'])"))
            .await?;
        // A node that is cut off takes no part, even if it answers.
        page.wait_for("#status[data-state=live][data-partial]").await?;
        page.wait_for_increase("#drill", "acknowledged").await?;
        let label = if harm == "cut" { "cut off" } else { state };
        page.wait_for_text("#now-title", &format!("Accepting writes; n{leader} is {label}"))
            .await?;
        page.check_screen_sizes(harm).await?;
        page.activate(&format!("{victim} [data-harm={remedy}]")).await?;
        page.wait_for(&format!("[data-node='{leader}'][data-state=follower]")).await?;
        page.wait_for("#disputes[hidden]").await?;
    }
    page.wait_for_increase("#drill", "acknowledged").await?;
    page.click("#load").await?;
    page.wait_for("#drill[data-writes=false][data-compared=true][data-lost='0'][data-doubled='0']")
        .await?;
    page.wait_for("#drill-refused:empty").await?;
    match axe::cached_axe_script() {
        Ok(axe) => page.check_accessibility(&axe).await,
        Err(_) => Ok(()), // Another test reports that axe is missing.
    }
}
