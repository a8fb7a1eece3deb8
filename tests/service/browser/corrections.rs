//! The support page takes one false score out of the rankings that have it.

use serde_json::json;
use service_tests::Result;

use super::Test;
use super::colleagues::{asks_again, gives_up};
use super::page::Page;
use super::studio::Studio;
use super::support::{check_looks, confirm, open_desk};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio false_lap_goes_only_from_rankings_that_show_it,
    Studio false_lap_gives_way_to_best_lap_within_each_ranking,
    Studio false_points_are_subtracted_once_and_new_ones_stay,
    Studio subtraction_after_colleague_and_reload_needs_a_tick,
];

async fn false_lap_goes_only_from_rankings_that_show_it(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    // JavaScript's numbers cannot hold this id.
    let metadata = json!({ "replay": 76_561_198_000_000_001_u64, "metadata": ["\"},"] });
    let lap = json!({ "player": "u5", "score": 9001, "metadata": metadata });
    studio.send("POST", "boards/monza/scores", &lap).await?;
    open_desk(page, studio, "player=u5").await?;
    page.wait_for_text_containing("[data-season=all] code", "76561198000000001").await?;
    page.click("[data-season=all] [data-action=correct]").await?;
    page.fill("#new-score", "1:72").await?;
    page.wait_for_text(".advice", "Write a time like").await?;
    page.click("#go").await?;
    page.wait_for_text("#confirm-error", "Write a time like").await?;
    page.wait_for("#new-score + .advice:empty").await?;
    page.fill("#new-score", "72").await?;
    page.wait_for_text(".advice", "Write 1:12.000 or 0:00.072").await?;
    for impossible in ["0", "-1:12.000"] {
        page.fill("#new-score", impossible).await?;
        page.click("#go").await?;
        page.wait_for_text("#confirm-error", "A time must be more than zero.").await?;
    }
    page.fill("#new-score", "1:12.350").await?;
    for season in ["all", "Spring"] {
        page.wait_for_text(&format!("[data-tick={season}] .change"), "0:09.001 → 1:12.350").await?;
    }
    check_looks(page, "correct").await?;

    let correction = json!({ "score": 75_000 });
    studio.send("PUT", "boards/monza/players/u5?season=Spring", &correction).await?;
    asks_again(page, "[data-tick=Spring] .change", "1:15.000 stays").await?;
    assert_eq!(studio.get("boards/monza/players/u5").await?["score"], 9001);
    // Another player's lap is no conflict.
    studio.lap("monza", "u2", 70_000).await?;
    confirm(page).await?;
    page.wait_for("[data-season=all][data-score='72350']:not(:has(code))").await?;
    page.wait_for("[data-season=Spring][data-score='75000']").await?;

    // An honest lap that comes first is not replaced.
    page.click("[data-season=Spring] [data-action=correct]").await?;
    page.wait_for_text("[data-tick=all] .change", "1:12.350 stays").await?;
    page.fill("#new-score", "1:16.000").await?;
    studio.lap("monza", "u5", 74_000).await?;
    let told = "Not done. The score has changed meanwhile. Łukasz Wójcik has 1:14.000 in monza";
    gives_up(page, told).await?;
    remove_lap_of_banned_player(page, studio).await
}

async fn remove_lap_of_banned_player(page: &Page, studio: &Studio) -> Result<()> {
    studio.send("PUT", "bans/u1", &json!({ "reason": "Fraud" })).await?;
    page.open(&format!("{}support#player=u1", studio.launcher.url())).await?;
    page.click("#view:has([data-banned]) [data-season=Spring] [data-action=correct]").await?;
    page.click("#remove").await?;
    page.wait_for_text("[data-tick=all] .change", "0:41.002 → removed").await?;
    check_looks(page, "remove").await?;
    confirm(page).await?;
    page.wait_for_text("#outcome", "Kenji has no score in monza · All time.").await?;
    page.click("#view:not(:has([data-board])) [data-action=unban]").await?;
    confirm(page).await?;
    studio.lap("monza", "u1", 72_500).await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u1", "u3"]);
    Ok(())
}

async fn false_lap_gives_way_to_best_lap_within_each_ranking(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    studio.send("PATCH", "boards/monza", &json!({ "season": "Summer" })).await?;
    studio.lap("monza", "u2", 9001).await?;
    open_desk(page, studio, "player=u2").await?;
    page.click("[data-season=Summer] [data-action=correct]").await?;
    let shows = async |all_time: &str, summer: &str| {
        page.wait_for_text("[data-tick=all] .change", &format!("0:09.001 → {all_time}")).await?;
        page.wait_for_text("[data-tick=Summer] .change", &format!("0:09.001 → {summer}")).await
    };
    shows("1:11.255", "…").await?;
    page.wait_for_text("[data-tick=all] .origin", "the player’s score in Spring").await?;
    page.wait_for_text("#beaten", "Scores that the false one has beaten are not kept").await?;
    page.click("#go").await?;
    page.wait_for_text("#confirm-error", "Enter the correct time, or remove").await?;

    page.fill("#new-score", "1:10.000").await?;
    shows("1:10.000", "1:10.000").await?;
    page.fill("#new-score", "1:12.000").await?;
    shows("1:11.255", "1:12.000").await?;
    check_looks(page, "proposal").await?;
    page.click("#remove").await?;
    shows("1:11.255", "removed").await?;

    page.click("#each").await?;
    page.fill("[data-tick=Summer] [type=text]", "1:09.000").await?;
    shows("1:09.000", "1:09.000").await?;
    page.fill("[data-tick=Summer] [type=text]", "1:13.000").await?;
    page.fill("[data-tick=all] [type=text]", "1:12.000").await?;
    page.wait_for_text("#overlooked", "The player has 1:11.255 in Spring, which is better").await?;
    check_looks(page, "own-values").await?;
    page.fill("[data-tick=all] [type=text]", "1:11.000").await?;
    page.wait_for("#overlooked:empty").await?;
    confirm(page).await?;
    for (season, score) in [("all", 71_000), ("Summer", 73_000), ("Spring", 71_255)] {
        page.wait_for(&format!("[data-season={season}][data-score='{score}']")).await?;
    }
    check_looks(page, "corrected").await
}

async fn subtraction_after_colleague_and_reload_needs_a_tick(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    studio.send("PUT", "boards/coins", &json!({ "operator": "sum", "season": "Spring" })).await?;
    studio.lap("coins", "rich", 50_000).await?;
    studio.send("PATCH", "boards/coins", &json!({ "season": "Summer" })).await?;
    studio.lap("coins", "rich", 940).await?;
    open_desk(page, studio, "player=rich").await?;
    page.wait_for_text("#profile .staff", "No change by staff is known.").await?;

    let subtract = async |points: &str| {
        page.click("[data-season=Summer] [data-action=correct]").await?;
        page.fill("#new-score", points).await?;
        page.click("#go").await
    };
    subtract("-900").await?;
    page.wait_for_text("#confirm-error", "Write the false points without a minus").await?;
    page.click("#remove").await?;
    page.wait_for_text("[data-tick=Summer] .change", "940 → removed").await?;
    page.wait_for_text("[data-tick=all] .change", "50,940 → 50,000").await?;
    page.click("#remove").await?;
    page.fill("#new-score", "9000").await?;
    page.wait_for_text("#overlooked", "This leaves less than zero in Summer.").await?;
    page.fill("#new-score", "900").await?;
    page.wait_for_text("[data-tick=all] .change", "50,940 → 50,040").await?;
    page.wait_for_text("[data-tick=Spring] .change", "50,000 stays").await?;
    confirm(page).await?;

    // The next moderator sees totals that look as before.
    studio.lap("coins", "rich", 900).await?;
    page.reload().await?;
    page.wait_for_text("#profile .staff[data-changed]", "Last changed by staff").await?;
    subtract("900").await?;
    page.wait_for_text("#confirm-error", "Staff has changed this player before.").await?;
    page.wait_for_text("#confirm .staff[data-changed]", "Last changed by staff").await?;
    check_looks(page, "not-twice").await?;

    // The tick is about the changes so far.
    page.click("#not-twice input").await?;
    studio.name("rich", "Richard").await?;
    asks_again(page, "[data-tick=all] .change", "50,940 → 50,040").await?;
    page.wait_for("#not-twice input:not(:checked)").await?;
    assert_eq!(studio.get("boards/coins/players/rich").await?["score"], 50_940);
    Ok(())
}

async fn false_points_are_subtracted_once_and_new_ones_stay(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let bounds = json!({ "min": 0, "max": 9_000_000 });
    studio.send("PUT", "boards/coins", &json!({ "operator": "sum", "bounds": bounds })).await?;
    studio.lap("coins", "u1", 100).await?;
    studio.send("PATCH", "boards/coins", &json!({ "season": "Spring" })).await?;
    studio.lap("coins", "u1", 1_000_025).await?;
    open_desk(page, studio, "player=u1").await?;
    page.click("[data-board=coins] [data-season=all] [data-action=correct]").await?;
    page.fill("#new-score", "2,000,000").await?;
    page.click("#not-twice input").await?;
    page.click("#go").await?;
    page.wait_for_text_containing("#confirm-error", "but the board allows 0 to 9").await?;
    page.fill("#new-score", "1,000,000").await?;
    page.wait_for_text("[data-tick=all] .change", "1,000,125 → 125").await?;
    page.wait_for_text("[data-tick=Spring] .change", "1,000,025 stays").await?;
    page.click("[data-tick=Spring] input").await?;
    page.wait_for_text("[data-tick=Spring] .change", "1,000,025 → 25").await?;
    check_looks(page, "subtract").await?;
    studio.lap("coins", "u1", 7).await?;
    page.lose_next_write_response().await?;
    confirm(page).await?;
    let told = "Kenji has 132 in coins · All time, rank 1. Also 32 in Spring.";
    page.wait_for_text("#outcome", told).await?;

    page.click("[data-score='132'] [data-action=correct]").await?;
    page.fill("#new-score", "7").await?;
    page.click("#not-twice input").await?;
    let rankings = json!({ "rankings": [{ "season": "all", "subtract": 7 }] });
    studio.send("POST", "boards/coins/players/u1/corrections", &rankings).await?;
    let told = "Not done. The score has changed meanwhile. Kenji has 125 in coins · All time, \
                rank 1. Unchanged: 32 in Spring.";
    gives_up(page, told).await?;
    correct_total_that_has_changed_since_shown(page, studio).await
}

async fn correct_total_that_has_changed_since_shown(page: &Page, studio: &Studio) -> Result<()> {
    // The button is kept, so that no refresh can replace it.
    let button = "[data-score='125'] [data-action=correct]";
    page.wait_for(button).await?;
    page.evaluate(&format!("!!(window.shown = document.querySelector({button:?}))")).await?;
    studio.lap("coins", "u1", 5).await?;
    page.evaluate("!window.shown.click()").await?;
    page.wait_for("#confirm:has(#confirm-error:empty) #new-score:focus").await?;
    page.click("#cancel").await?;
    page.wait_for("#confirm-body:empty").await?;

    let rankings = json!({ "rankings": [{ "season": "all", "subtract": 100 }] });
    studio.send("POST", "boards/coins/players/u1/corrections", &rankings).await?;
    page.evaluate("!window.shown.click()").await?;
    let told = "The score in All time has changed meanwhile, from 125 to 30. Staff has just";
    page.wait_for_text("#confirm-error", told).await?;
    page.wait_for("#confirm-title:focus").await?;

    page.fill("#new-score", "1").await?;
    page.click("#not-twice input").await?;
    studio.send("PATCH", "players/u1", &json!({ "player": "u9" })).await?;
    gives_up(page, "Not done. The player may have got a new id").await
}
