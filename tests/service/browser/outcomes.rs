//! The support page's messages about a change that meets a seal, a ban or a full ranking.

use serde_json::json;
use service_tests::Result;

use super::Test;
use super::page::Page;
use super::studio::Studio;
use super::support::{check_looks, confirm, hide, open_desk};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio ban_and_lifting_just_after_seal_name_what_stays,
    Studio return_to_full_ranking_names_score_that_it_drops,
    Studio hidden_score_names_its_causes_and_offers_next_step,
    Studio missing_ranking_and_failed_search_are_no_dead_ends,
];

async fn ban_and_lifting_just_after_seal_name_what_stays(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    studio.add_track("spa", None).await?;
    studio.lap("spa", "u1", 60_000).await?;
    for board in ["monza", "spa"] {
        studio.end_spring(board).await?;
    }
    open_desk(page, studio, "player=u1").await?;
    page.click("[data-action=ban]").await?;
    page.fill("#reason", "A bot").await?;
    studio.send("POST", "boards/monza/seasons/Spring:seal", &json!({})).await?;
    confirm(page).await?;
    let told = "Kenji is banned. Still ranked in sealed seasons: monza · Spring (rank 1). \
                Hidden until the ban is lifted: spa";
    page.wait_for_text("#outcome", told).await?;
    check_looks(page, "banned-too-late").await?;

    page.click("[data-action=unban]").await?;
    page.wait_for("[open] #go").await?;
    studio.send("POST", "boards/spa/seasons/Spring:seal", &json!({})).await?;
    confirm(page).await?;
    let told = "Kenji is neither banned nor hidden. Hidden for good by a seal: spa · Spring.";
    page.wait_for_text("#outcome", told).await
}

async fn return_to_full_ranking_names_score_that_it_drops(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    studio.send("PUT", "boards/podium", &json!({ "capacity": 2 })).await?;
    studio.lap("podium", "u1", 30).await?;
    studio.lap("podium", "u2", 20).await?;
    studio.send("PUT", "bans/u1", &json!({ "reason": "Fraud" })).await?;
    open_desk(page, studio, "board=podium").await?;
    page.wait_for_text("#unranked > [data-player=u1] q", "Fraud").await?;
    page.click("#unranked a").await?;
    page.click("[data-action=unban]").await?;
    page.wait_for("[open]:not(:has([data-effect=deletes])) [data-effect=shows]").await?;
    page.wait_for_text("#last-may-differ", "If a ranking with a limit of players is full").await?;
    page.click("#cancel").await?;
    page.wait_for("#confirm-body:empty").await?;
    studio.lap("podium", "u3", 10).await?;
    page.click("[data-action=unban]").await?;
    let last = "podium · All time: the last score, now that of Mika (u3)";
    page.wait_for_text("[data-effect=deletes] li", last).await?;
    page.wait_for_text_containing("#last-may-differ", "which may be another player’s").await?;
    check_looks(page, "lift-ban-drops").await?;
    confirm(page).await?;

    // The message follows its facts, and can be taken away.
    page.wait_for_text("#outcome", "Kenji is neither banned nor hidden.").await?;
    studio.send("PUT", "hidden/u1", &json!({ "reason": "Odd" })).await?;
    page.wait_for_text("#outcome", "Kenji is hidden.").await?;
    page.click("#dismiss").await?;
    page.wait_for("#outcome:empty").await?;

    studio.lap("podium", "u2", 50).await?;
    studio.lap("podium", "u3", 40).await?;
    page.click("[data-action=unhide]").await?;
    let own = "podium · All time: this player’s own score";
    page.wait_for_text("[data-effect=deletes] li", own).await?;
    confirm(page).await?;
    let told = "Kenji is neither banned nor hidden. No score is left in podium · All time.";
    page.wait_for_text("#outcome", told).await
}

async fn hidden_score_names_its_causes_and_offers_next_step(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let beats = "The hidden score still beats the player’s later ones, unless they are lower.";
    open_desk(page, studio, "player=u1").await?;
    page.click("[data-season=all] [data-action=hide-score]").await?;
    page.wait_for_text("#later", beats).await?;
    page.fill("#reason", "Fell through the track").await?;
    check_looks(page, "hide-score").await?;
    confirm(page).await?;
    let told = format!(
        "Kenji has 0:41.002 in monza · All time. Hidden until the score is unhidden. {beats} \
         Ranked: monza · Spring (rank 1)."
    );
    page.wait_for_text("#outcome", &told).await?;
    check_looks(page, "score-hidden").await?;
    page.click("#outcome [data-action=correct]").await?;
    page.click("#remove").await?;
    page.wait_for_text("#overlooked", "The removal ends the hiding in All time, so").await?;
    page.click("#remove").await?;
    page.fill("#new-score", "1:12.000").await?;
    page.click("[data-tick=Spring] input").await?;
    let advises = "document.getElementById('confirm').innerText.includes('hide it instead')";
    assert_eq!(page.evaluate(advises).await?, false);
    confirm(page).await?;
    let told = "Kenji has 1:12.000 in monza · All time. Hidden until the score is unhidden. \
                Unchanged: 0:41.002 in Spring.";
    page.wait_for_text("#outcome", told).await?;
    page.wait_for("#outcome:not(:has([data-action=correct])) [data-action=unhide-score]").await?;

    studio.send("PUT", "bans/u1", &json!({ "reason": "Fraud" })).await?;
    page.reload().await?;
    page.click("[data-season=all] [data-action=unhide-score]").await?;
    page.wait_for_text("[data-effect=stays]", "Stays hidden until the ban is lifted").await?;
    page.wait_for_text("[data-effect=stays] li", "monza · All time\n1:12.000, would be rank 2")
        .await?;
    confirm(page).await?;
    let told = "Kenji has 1:12.000 in monza · All time. Hidden until the ban is lifted.";
    page.wait_for_text("#outcome", told).await?;
    page.wait_for("[data-season=all] [data-action=hide-score]").await?;
    hide(page, "[data-season=Spring] [data-action=hide-score]", "A glitch").await?;
    let told = "Kenji has 0:41.002 in monza · Spring. \
                Hidden until the score is unhidden and the ban is lifted.";
    page.wait_for_text("#outcome", told).await?;

    studio.send("PUT", "boards/last", &json!({ "operator": "latest" })).await?;
    studio.lap("last", "u2", 5).await?;
    page.open(&format!("{}support#player=u2", studio.launcher.url())).await?;
    hide(page, "[data-board=last] [data-action=hide-score]", "Odd").await?;
    let told = "Amara has 5 in last · All time. Hidden until the score is unhidden.";
    assert_eq!(page.evaluate("document.getElementById('outcome').innerText").await?, told);
    Ok(())
}

async fn missing_ranking_and_failed_search_are_no_dead_ends(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    open_desk(page, studio, "").await?;
    page.open(&format!("{}support#board=gone", studio.launcher.url())).await?;
    page.wait_for_text("#view > .sub", "There is no such board.").await?;
    page.click("#board [value$=monza]").await?;
    page.wait_for("#ranked > [data-player=u1]").await?;

    let lap = json!({ "player": "u9", "score": 90_000, "metadata": { "name": "Zelda" } });
    studio.send("POST", "boards/monza/scores", &lap).await?;
    page.find_player("Zelda").await?;
    page.wait_for_text("#nobody", "No id and no display name matches.").await?;
    page.wait_for_text_containing("#view > .sub", "not search names in a score’s metadata").await?;
    page.open(&format!("{}support#board=monza&season=Gone", studio.launcher.url())).await?;
    page.wait_for_text("#view > .sub", "The board has no such season.").await?;
    page.click("#season [value$=Spring]").await?;
    page.wait_for_text("#ranked > [data-player=u9] .placed .sub", "Shown as Zelda").await?;

    for at in 0..=100 {
        studio.name(&format!("p{at}"), "Alex").await?;
    }
    page.find_player("alex").await?;
    page.click("[data-focus=more]").await?;
    page.wait_for("#players > :nth-child(101)").await
}
