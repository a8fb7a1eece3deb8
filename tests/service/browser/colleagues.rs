//! A colleague's change comes between a dialog of the support page and its write.

use serde_json::{Value, json};
use service_tests::Result;

use super::Test;
use super::page::Page;
use super::studio::Studio;
use super::support::{check_looks, confirm, open_desk};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio decision_about_player_after_colleague_is_refused,
    Studio decision_about_score_after_colleague_is_refused,
    Studio change_in_several_writes_stops_only_for_colleague,
    Studio change_without_tag_of_player_is_not_sent,
];

async fn decision_about_player_after_colleague_is_refused(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    open_desk(page, studio, "player=u1").await?;
    change_name(page, studio).await?;
    ban_and_lift(page, studio).await?;
    hide_and_unhide_player(page, studio).await?;
    delete_scores(page, studio).await?;
    ban_renamed_player(page, studio).await
}

async fn change_name(page: &Page, studio: &Studio) -> Result<()> {
    page.click("[data-action=name]").await?;
    page.fill("#new-name", "Ken").await?;
    studio.name("u1", "Player 4712").await?;
    asks_again(page, "#confirm-title", "Change the name of Player 4712").await?;
    assert_eq!(studio.get("players/u1").await?["display_name"], "Player 4712");
    confirm(page).await?;
    page.wait_for_text("#profile h2", "Ken").await
}

async fn ban_and_lift(page: &Page, studio: &Studio) -> Result<()> {
    page.click("[data-action=ban]").await?;
    page.fill("#reason", "A bot").await?;
    studio.send("PUT", "bans/u1", &json!({ "reason": "Fraud" })).await?;
    gives_up(page, "Not done. The player has been banned meanwhile. Ken is banned.").await?;
    page.wait_for_text("#outcome q", "Fraud").await?;

    page.click("[data-action=unban]").await?;
    page.wait_for_text("[open] q", "Fraud").await?;
    studio.send("PUT", "bans/u1", &json!({ "reason": "Again" })).await?;
    asks_again(page, "[open] q", "Again").await?;
    assert_eq!(studio.get("players/u1").await?["ban"]["reason"], "Again");
    check_looks(page, "asks-again").await?;
    studio.send("DELETE", "bans/u1", &Value::Null).await?;
    gives_up(page, "Not done. The ban has been lifted meanwhile. Ken is neither banned").await
}

async fn hide_and_unhide_player(page: &Page, studio: &Studio) -> Result<()> {
    page.click("#profile:not([data-banned]) [data-action=hide]").await?;
    page.fill("#reason", "A bot").await?;
    studio.send("PUT", "hidden/u1", &json!({ "reason": "Odd" })).await?;
    gives_up(page, "Not done. The player has been hidden meanwhile. Ken is hidden.").await?;

    page.click("[data-action=unhide]").await?;
    page.wait_for_text("[open] q", "Odd").await?;
    studio.send("PUT", "boards/monza/players/u1", &json!({ "score": 1000 })).await?;
    asks_again(page, "[data-effect=shows] li", "monza · All time\n0:01.000").await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u3", "u4"]);
    confirm(page).await
}

async fn delete_scores(page: &Page, studio: &Studio) -> Result<()> {
    page.click("#profile:not([data-hidden]) [data-action=ban]").await?;
    page.fill("#reason", "A bot").await?;
    page.click("#delete-instead").await?;
    page.wait_for("[data-grave]").await?;
    studio.send("PUT", "boards/monza/players/u1", &json!({ "score": 72_000 })).await?;
    asks_again(page, "[data-effect=deletes] li", "monza · All time\n1:12.000").await?;
    assert_eq!(studio.get("boards/monza/players/u1").await?["score"], 72_000);

    // Neither the player's own lap nor the ban's first try, whose answer is lost, holds it off.
    studio.lap("monza", "u1", 900).await?;
    page.lose_next_write_response().await?;
    confirm(page).await?;
    let ban = studio.get("players/u1").await?["ban"].take();
    assert_eq!(ban["reason"], "A bot");
    assert_eq!(ban["keep_scores"], false);
    Ok(())
}

async fn ban_renamed_player(page: &Page, studio: &Studio) -> Result<()> {
    page.open(&format!("{}support#player=u2", studio.launcher.url())).await?;
    page.click("#profile[data-player=u2] [data-action=ban]").await?;
    page.fill("#reason", "A bot").await?;
    studio.send("PATCH", "players/u2", &json!({ "player": "account" })).await?;
    let told = "Not done. The player’s id or scores have changed meanwhile. Find the player again.";
    gives_up(page, told).await?;
    assert_eq!(studio.get("bans").await?["players"], json!(["u1"]));
    Ok(())
}

async fn decision_about_score_after_colleague_is_refused(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    open_desk(page, studio, "board=monza&season=Spring").await?;
    hide_and_unhide_score(page, studio).await?;
    seal(page, studio).await
}

async fn hide_and_unhide_score(page: &Page, studio: &Studio) -> Result<()> {
    page.click("#ranked > [data-player=u1] [data-action=hide-score]").await?;
    page.fill("#reason", "Impossible").await?;
    let correction = json!({ "score": 72_000 });
    studio.send("PUT", "boards/monza/players/u1?season=Spring", &correction).await?;
    asks_again(page, "[data-effect=hides] li", "monza · Spring\n1:12.000").await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u1", "u3"]);
    confirm(page).await?;

    page.click("#unranked > [data-player=u1] [data-action=unhide-score]").await?;
    page.wait_for_text("[open] q", "Impossible").await?;
    studio.send("PUT", "boards/monza/players/u1?season=Spring", &json!({ "score": 1000 })).await?;
    asks_again(page, "[data-effect=shows] li", "monza · Spring\n0:01.000").await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u3", "u4"]);

    studio.end_spring("monza").await?;
    studio.send("POST", "boards/monza/seasons/Spring:seal", &json!({})).await?;
    gives_up(page, "Not done. The season has been sealed meanwhile. Kenji has 0:01.000").await
}

async fn seal(page: &Page, studio: &Studio) -> Result<()> {
    let rules = json!({ "ranking": "competition", "season": "Spring" });
    studio.send("PUT", "boards/spa", &rules).await?;
    for (player, score) in [("u1", 9), ("u2", 5), ("u3", 5)] {
        studio.lap("spa", player, score).await?;
    }
    studio.end_spring("spa").await?;
    page.open(&format!("{}support#board=spa", studio.launcher.url())).await?;
    page.click("[data-action=seal]").await?;
    page.fill("#admin-key", &studio.admin).await?;
    studio.send("PUT", "hidden/u1", &json!({ "reason": "Odd" })).await?;
    asks_again(page, "[data-effect=hides] li", "Kenji (u1)").await?;
    assert_eq!(studio.get("boards/spa/review?season=Spring").await?["state"], "ended");
    confirm(page).await?;
    let told = "spa · Spring is sealed. Amara, Mika share the first rank.";
    page.wait_for_text("#outcome", told).await
}

async fn change_in_several_writes_stops_only_for_colleague(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    let hide_both = async |player: &str| {
        page.open(&format!("{}support#player={player}", studio.launcher.url())).await?;
        let view = format!("#view:has(#profile[data-player={player}])");
        page.click(&format!("{view} [data-season=all] [data-action=hide-score]")).await?;
        page.fill("#reason", "Impossible").await?;
        page.click("#also").await
    };
    open_desk(page, studio, "").await?;
    hide_both("u1").await?;
    page.lose_next_write_response().await?;
    confirm(page).await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u3", "u4"]);

    // The answer to the first write waits for the colleague.
    hide_both("u2").await?;
    let hold = "((send) => { window.fetch = async (path, how) => { \
                  const answer = await send(path, how); \
                  if (how?.method !== 'PUT') return answer; \
                  window.fetch = send; \
                  return new Promise((done) => { \
                    window.release = () => done(answer); \
                    document.body.dataset.held = ''; \
                  }); \
                }; })(window.fetch)";
    page.evaluate(hold).await?;
    page.click("[open] #go").await?;
    page.wait_for("body[data-held]").await?;
    studio.name("u2", "Ama").await?;
    page.evaluate("window.release()").await?;
    page.wait_for_text("#outcome[data-state=refused]", "Only partly done: something").await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u3", "u4"]);
    Ok(())
}

/// During an upgrade, a node of the last release may answer the page of a newer one.
async fn change_without_tag_of_player_is_not_sent(page: &Page, studio: &Studio) -> Result<()> {
    open_desk(page, studio, "player=u1").await?;
    let as_last_release = "((send) => { window.fetch = async (url, how) => { \
          if (!url.pathname.endsWith('/v1/players/-')) return send(url, how); \
          if (url.searchParams.has('board')) return Response.json({ code: 'unknown_parameter' }, { status: 400 }); \
          return Response.json({ ...await (await send(url, how)).json(), etag: undefined }); \
        }; })(window.fetch)";
    page.evaluate(as_last_release).await?;
    let before = studio.get("players/u1").await?;

    for (button, field) in [("ban", "#reason"), ("correct", "#new-score")] {
        page.click(&format!("[data-action={button}]")).await?;
        page.fill(field, "1:12.000").await?;
        page.click("[open] #go").await?;
        page.wait_for_text("#confirm-error", "Not done. Until all nodes are upgraded").await?;
        page.click("#cancel").await?;
        page.wait_for("#confirm-body:empty").await?;
    }
    assert_eq!(studio.get("players/u1").await?, before);
    Ok(())
}

/// Confirms, is refused, and finds the new facts in the dialog.
pub(super) async fn asks_again(page: &Page, css: &str, text: &str) -> Result<()> {
    page.click("[open] #go").await?;
    page.wait_for_text("#confirm-error", "Not done: something has changed meanwhile.").await?;
    page.wait_for("#confirm-title:focus").await?;
    page.wait_for_text(css, text).await
}

/// Confirms, and is told that nothing is left to decide.
pub(super) async fn gives_up(page: &Page, told: &str) -> Result<()> {
    page.click("[open] #go").await?;
    page.wait_for_text("#outcome[data-state=refused]", told).await
}
