//! What the support page says after a change that met a seal, a ban or a colleague.

use serde_json::{Value, json};
use service_tests::Result;

use super::Test;
use super::page::Page;
use super::studio::Studio;
use super::support::{check_looks, confirm, hide, open_desk};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio ban_and_lifting_just_after_seal_name_what_stays,
    Studio change_after_decision_of_colleague_leaves_it_in_force,
    Studio hidden_score_names_its_causes_and_offers_next_step,
    Studio missing_board_and_many_namesakes_are_no_dead_ends,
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

async fn change_after_decision_of_colleague_leaves_it_in_force(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let overtaken = async |method, path, body: Value, told| {
        page.wait_for("[open] #go").await?;
        studio.send(method, path, &body).await?;
        page.click("#go").await?;
        page.wait_for_text("#outcome[data-state=refused]", told).await
    };
    open_desk(page, studio, "player=u1").await?;
    page.click("[data-action=ban]").await?;
    page.fill("#reason", "A bot").await?;
    page.click("#delete-instead").await?;
    page.wait_for("[data-grave]").await?;
    assert_eq!(page.attribute("#reason", "value").await?, "A bot");
    let told = "Not done: another decision is in force, with the reason “Fraud”. \
                Kenji is banned.";
    overtaken("PUT", "bans/u1", json!({ "reason": "Fraud" }), told).await?;
    let ban = studio.get("players/u1").await?["ban"].take();
    assert_eq!((&ban["reason"], &ban["keep_scores"]), (&json!("Fraud"), &json!(true)));

    page.click("[data-action=unban]").await?;
    let told = "Not done: another decision is in force, with the reason “Again”.";
    overtaken("PUT", "bans/u1", json!({ "reason": "Again" }), told).await?;
    // The profile is drawn again after the outcome, and a click during that would be lost.
    page.wait_for_text("#profile q", "Again").await?;
    page.click("[data-action=unban]").await?;
    let told = "Not done: something has changed meanwhile. Kenji is neither banned nor hidden.";
    overtaken("DELETE", "bans/u1", Value::Null, told).await?;

    page.click("#profile:not([data-banned]) [data-action=hide]").await?;
    page.fill("#reason", "A bot").await?;
    let told = "Not done: another decision is in force, with the reason “Odd”. \
                Kenji is hidden.";
    overtaken("PUT", "hidden/u1", json!({ "reason": "Odd" }), told).await?;

    // A ban whose answer is lost is the moderator's own.
    page.click("#profile[data-hidden] [data-action=ban]").await?;
    page.fill("#reason", "A bot").await?;
    page.lose_next_write_response().await?;
    confirm(page).await?;
    page.wait_for_text("#outcome", "Kenji is banned and hidden.").await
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
    page.fill("#new-score", "1:12.000").await?;
    let advises = "document.getElementById('confirm').innerText.includes('hide it instead')";
    assert_eq!(page.evaluate(advises).await?, false);
    confirm(page).await?;
    let told = "Kenji has 1:12.000 in monza · All time. Hidden until the score is unhidden. \
                The former score, 0:41.002, stays in monza · Spring.";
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

async fn missing_board_and_many_namesakes_are_no_dead_ends(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    open_desk(page, studio, "").await?;
    page.open(&format!("{}support#board=gone", studio.launcher.url())).await?;
    page.wait_for_text("#view > .sub", "There is no such board.").await?;
    page.click("#board [value$=monza]").await?;
    page.wait_for("#ranked > [data-player=u1]").await?;

    for at in 0..=100 {
        studio.name(&format!("p{at}"), "Alex").await?;
    }
    page.find_player("alex").await?;
    page.click("[data-focus=more]").await?;
    page.wait_for("#players > :nth-child(101)").await
}
