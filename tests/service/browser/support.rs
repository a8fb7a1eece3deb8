//! The support page, and the players' page as the public sees it. The selectors rely on the names
//! that `leaderboard-app/page/support.js` and `app.js` promise.

use serde_json::json;
use service_tests::Result;
use service_tests::cluster::Cluster;

use super::page::Page;
use super::signed_link;
use super::studio::Studio;
use super::web_driver::ENTER;
use super::{Test, axe};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio cheater_hidden_in_grace_period_is_not_sealed,
    Studio hiding_just_after_seal_names_rank_that_stays,
    Studio wrongly_hidden_player_gets_same_rank_back,
    Studio wrongly_banned_player_gets_same_rank_back,
    Studio ban_names_its_effects_before_it_has_them,
    Studio markup_in_names_and_reasons_stays_text,
    Studio public_visitor_sees_ranking_and_nothing_locked,
    Studio ranking_shows_although_proxy_holds_events_back,
    Studio score_for_display_name_creates_no_second_player,
    Cluster support_with_local_key_works_with_keyboard_only,
];

async fn cheater_hidden_in_grace_period_is_not_sealed(page: &Page, studio: &Studio) -> Result<()> {
    studio.end_spring("monza").await?;
    page.open(&format!("{}support", studio.launcher.url())).await?;
    sign_in(page, &studio.game).await?;
    page.wait_for_text("#key-words", "This key may not moderate.").await?;
    check_looks(page, "sign-in").await?;
    sign_in(page, &studio.moderator).await?;
    page.wait_for_text("#review [data-until]", "in ").await?;
    page.find_player("kenj").await?;
    page.wait_for_text("#players > [data-player=u1] p.sub", "monza").await?;
    check_looks(page, "search").await?;
    page.click("#players > [data-player=u1] a").await?;
    page.wait_for_text("[data-season=Spring][data-rank='1'] strong", "0:41.002").await?;
    page.click("[data-action=hide]").await?;
    page.click("[open] #go").await?;
    page.wait_for_text("#confirm-error", "Give a reason").await?;
    page.fill("#reason", "Cut the chicane").await?;
    confirm(page).await?;
    page.wait_for("#profile[data-hidden]").await?;
    check_looks(page, "player").await?;
    check_targets_on_phone(page).await?;

    page.click("[data-season=Spring] a").await?;
    page.wait_for_text("#unranked > [data-player=u1] q", "Cut the chicane").await?;
    page.wait_for("#view:has(#board [value$=monza]:checked) [value$=Spring]:checked").await?;
    page.wait_for(".panel:has(#unranked) + .panel #ranked").await?;
    check_looks(page, "review").await?;
    page.click("[data-action=seal]").await?;
    page.wait_for_text("[data-effect=shows] li", "Amara (u2)").await?;
    page.click("#go").await?;
    page.wait_for_text("#confirm-error", "Not sealed: that needs an admin’s key.").await?;
    check_looks(page, "seal").await?;
    page.fill("#admin-key", &studio.admin).await?;
    confirm(page).await?;
    page.wait_for("#view:not(:has([data-action])) #review[data-state=sealed]").await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u3", "u4"]);
    page.click("#views [href$=hidden]").await?;
    page.click("[data-action=unhide]").await?;
    confirm(page).await?;
    page.wait_for_text("#outcome", "Kenji is neither banned nor hidden. Hidden for good by").await
}

async fn hiding_just_after_seal_names_rank_that_stays(page: &Page, studio: &Studio) -> Result<()> {
    studio.end_spring("monza").await?;
    open_desk(page, studio, "player=u1").await?;
    page.click("[data-action=hide]").await?;
    page.fill("#reason", "Cut the chicane").await?;
    studio.send("POST", "boards/monza/seasons/Spring:seal", &json!({})).await?;
    confirm(page).await?;
    let told = "Kenji is hidden. Still ranked in sealed seasons: monza · Spring (rank 1).";
    page.wait_for_text("#outcome", told).await
}

async fn wrongly_hidden_player_gets_same_rank_back(page: &Page, studio: &Studio) -> Result<()> {
    let before = studio.get("boards/monza/top?season=Spring").await?;
    open_desk(page, studio, "player=u3").await?;
    hide(page, "[data-action=hide]", "Reported by a rival").await?;
    assert_eq!(studio.winners("monza").await?, ["u1", "u2", "u4"]);
    page.click("#views [href$=hidden]").await?;
    page.wait_for("#players > [data-player=u3]").await?;
    check_looks(page, "hidden").await?;
    page.click("[data-action=unhide]").await?;
    confirm(page).await?;
    page.wait_for("#nobody").await?;

    page.click("#views [href$=review]").await?;
    hide(page, "#ranked > [data-player=u3][data-rank='3'] [data-action=hide-score]", "Again")
        .await?;
    assert_eq!(studio.get("boards/monza/players/u3").await?["rank"], 3, "only in the season");
    page.click("#unranked > [data-player=u3] [data-action=unhide-score]").await?;
    confirm(page).await?;
    assert_eq!(studio.get("boards/monza/top?season=Spring").await?, before);
    Ok(())
}

async fn wrongly_banned_player_gets_same_rank_back(page: &Page, studio: &Studio) -> Result<()> {
    let before = studio.get("boards/monza/top?season=Spring").await?;
    open_desk(page, studio, "player=u3").await?;
    page.click("[data-action=ban]").await?;
    page.wait_for_text("[data-effect=hides] li", "monza").await?;
    page.fill("#reason", "Reported by a rival").await?;
    check_looks(page, "ban-keeping").await?;
    confirm(page).await?;
    assert_eq!(studio.winners("monza").await?, ["u1", "u2", "u4"]);
    page.click("#views [href$=banned]").await?;
    page.wait_for_text("#players > [data-player=u3] q", "Reported by a rival").await?;
    check_looks(page, "banned").await?;
    page.click("[data-action=unban]").await?;
    confirm(page).await?;
    assert_eq!(studio.get("boards/monza/top?season=Spring").await?, before);
    Ok(())
}

async fn ban_names_its_effects_before_it_has_them(page: &Page, studio: &Studio) -> Result<()> {
    studio.add_track("spa", None).await?;
    for player in ["u1", "u2"] {
        studio.lap("spa", player, 60_000).await?;
    }
    for board in ["monza", "spa"] {
        studio.end_spring(board).await?;
    }
    open_desk(page, studio, "player=u1").await?;
    page.click("[data-action=ban]").await?;
    page.click("#delete-instead").await?;
    page.wait_for_text("[data-effect=deletes]", "Deletes 2 scores").await?;
    page.wait_for_text("[data-effect=hides] li", "monza · Spring").await?;
    page.wait_for_text("[data-effect=stays] li", "spa · Spring").await?;
    check_looks(page, "ban").await?;
    page.wait_for_text_containing("#deletes-later", "until you confirm are deleted too").await?;
    studio.lap("default", "u1", 1).await?;
    page.click("#also").await?;
    page.fill("#reason", "A bot").await?;
    confirm(page).await?;
    page.wait_for("#view:not(:has([data-season=all])) #profile[data-banned]").await?;
    assert_eq!(studio.winners("monza").await?, ["u2", "u3", "u4"]);
    assert_eq!(studio.winners("spa").await?, ["u2"]);

    studio.send("PUT", "bans/u2", &json!({ "keep_scores": false })).await?;
    page.click("[data-board=spa] [data-season=Spring] a").await?;
    page.wait_for("#view:has(#warning) #ranked > [data-player=u2][data-banned]").await?;
    page.click("#views [href$=banned]").await?;
    page.click("#players > [data-player=u1] [data-action=unban]").await?;
    page.wait_for_text("[data-effect=shows] li", "monza · Spring").await?;
    confirm(page).await?;
    assert_eq!(studio.winners("monza").await?, ["u1", "u3", "u4"]);
    Ok(())
}

async fn markup_in_names_and_reasons_stays_text(page: &Page, studio: &Studio) -> Result<()> {
    let (id, name) = (".../<b>&x=#+%", "<b><img src=x onerror=alert(1)>");
    let reason = format!("\"></q><b>{}", "W".repeat(150));
    studio.lap("monza", id, 1000).await?;
    open_desk(page, studio, "").await?;
    page.find_player(id).await?;
    page.click("#players a").await?;
    page.click("[data-action=name]").await?;
    page.fill("#new-name", name).await?;
    confirm(page).await?;
    page.wait_for_text("#profile h2", name).await?;
    hide(page, "[data-action=hide]", &reason).await?;
    page.wait_for_text("#outcome", name).await?;
    page.wait_for_text("#profile q", &reason).await?;
    page.check_screen_sizes("markup").await?;
    for (view, list) in [("review", "#unranked"), ("hidden", "#players")] {
        page.click(&format!("#views [href$={view}]")).await?;
        for (part, text) in [("a", name), ("code", id), ("q", &reason)] {
            page.wait_for_text(&format!("{list} {part}"), text).await?;
        }
        page.check_screen_sizes(&format!("markup-{view}")).await?;
    }
    page.click("[data-action=unhide]").await?;
    page.wait_for_text("#confirm-title", &format!("Unhide {name} ({id})")).await?;
    confirm(page).await?;
    page.open(&studio.launcher.url()).await?;
    page.wait_for_text("#rows > [data-rank='1'] .name", name).await
}

async fn public_visitor_sees_ranking_and_nothing_locked(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    add_backmarkers(studio).await?;
    page.open(&studio.launcher.url()).await?;
    page.wait_for_text("#rows > [data-rank='1'] .name", "Kenji").await?;
    page.wait_for_text("#sign", "Sign in").await?;
    page.expect_invisible("#key, #add, #to-add, #import, #export, #boards, [href=cluster]").await?;
    check_looks(page, "public").await?;
    page.wait_for_text("#rows > [data-player=p0] .name", "Guest 0").await?;
    studio.name("p0", "Ingrid").await?;
    page.wait_for_text("#rows > [data-player=p0] .name", "Ingrid").await?;
    page.find_player("ines").await?;
    page.wait_for("#found[data-player=p59][data-rank='65']").await?;
    page.find_player("In").await?;
    page.wait_for("#match-list > [data-player=p59]").await?;
    check_looks(page, "public-find").await?;
    page.click("#match-list > [data-player=p0] button").await?;
    page.wait_for("#found[data-player=p0][data-rank='6']").await?;

    page.click("#sign").await?;
    sign_in(page, &studio.reader).await?;
    page.wait_for("body[data-may=inspect]").await?;
    page.expect_invisible("#key, #add").await?;
    page.click("#sign").await?;
    page.wait_for("body[data-may='']").await
}

async fn score_for_display_name_creates_no_second_player(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    add_backmarkers(studio).await?;
    studio.name("p58", "Mika").await?;
    page.open(&studio.launcher.url()).await?;
    page.wait_for("body[data-may] #rows > [data-player=u1]").await?;
    page.click("#sign").await?;
    sign_in(page, &studio.game).await?;
    page.add_score("Ines", "1:10.000").await?;
    page.wait_for_text("#rows > [data-player=p59][data-score='70000'] .name", "Ines").await?;
    page.add_score("Guest 1", "1:09.000").await?;
    page.wait_for_text("#rows > [data-player=p1][data-score='69000'] .name", "Guest 1").await?;
    page.add_score("Mika", "1:08.000").await?;
    page.wait_for_text("#form-error", "Several players have that name.").await?;
    // The game's key cannot search beyond the board.
    studio.name("u6", "Noor").await?;
    page.add_score("Noor", "1:07.000").await?;
    page.wait_for_text("#form-error", "Nobody on this board has that name.").await?;
    assert_eq!(studio.get("boards/monza/top").await?["of"], 65);
    Ok(())
}

async fn support_with_local_key_works_with_keyboard_only(
    page: &Page,
    cluster: &Cluster,
) -> Result<()> {
    page.open(&signed_link(&cluster.url(), "")).await?;
    page.add_score("alice", "1200").await?;
    page.wait_for("#receipt[data-state=committed]").await?;
    for (control, text, result) in [
        ("#support-link", "", "#review"),
        ("#find-player", "alice", "#players"),
        ("#players a", "", "#profile"),
        ("[data-action=correct]", "", "#new-score:focus"),
    ] {
        page.tab_to(control).await?;
        page.press_keys(&format!("{text}{ENTER}")).await?;
        page.wait_for(result).await?;
    }
    page.press_keys(&format!("1,100{ENTER}")).await?;
    page.wait_for("[data-score='100'] [data-action=correct]:focus").await?;
    page.tab_to("[data-action=hide-score]").await?;
    page.press_keys(ENTER).await?;
    page.wait_for("#reason:focus").await?;
    page.press_keys(&format!("Too good{ENTER}")).await?;
    page.wait_for("[data-action=unhide-score]:focus").await?;
    page.expect_invisible("#key").await
}

async fn ranking_shows_although_proxy_holds_events_back(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    page.silence_streams().await?;
    page.open(&studio.launcher.url()).await?;
    page.wait_for("#rows > [data-player=u1]").await
}

async fn check_targets_on_phone(page: &Page) -> Result<()> {
    let small = "[...document.querySelectorAll('button, .plain, #views a')]\
                 .filter((it) => it.checkVisibility() && Math.min(it.offsetWidth, it.offsetHeight) < 44)\
                 .map((it) => it.outerHTML)";
    page.emulate_screen(360, 780, "light").await?;
    page.check_screen_width("targets", 360).await?;
    assert_eq!(page.evaluate(small).await?, json!([]));
    page.emulate_screen(1280, 900, "light").await
}

/// More drivers than the page shows, named in their metadata. The last one has a display name.
async fn add_backmarkers(studio: &Studio) -> Result<()> {
    let scores = Vec::from_iter((0..60).map(|at| {
        let metadata = json!({ "name": format!("Guest {at}") });
        json!({ "player": format!("p{at}"), "score": 81_000 + 317 * at, "metadata": metadata })
    }));
    studio.send("POST", "boards/monza/scores", &json!({ "scores": scores })).await?;
    studio.name("p59", "Ines").await
}

pub(super) async fn open_desk(page: &Page, studio: &Studio, view: &str) -> Result<()> {
    page.open(&format!("{}support#{view}", studio.launcher.url())).await?;
    sign_in(page, &studio.moderator).await?;
    page.wait_for("body[data-page=ready]").await
}

pub(super) async fn sign_in(page: &Page, key: &str) -> Result<()> {
    page.fill("#key-form:not([hidden]) #key", &format!("{key}{ENTER}")).await
}

pub(super) async fn hide(page: &Page, button: &str, reason: &str) -> Result<()> {
    page.click(button).await?;
    page.fill("#reason", reason).await?;
    confirm(page).await
}

pub(super) async fn confirm(page: &Page) -> Result<()> {
    page.click("[open] #go").await?;
    page.wait_for("#outcome[data-state=committed]").await
}

/// Nothing overflows, and axe finds nothing on a dark phone or a light desktop.
pub(super) async fn check_looks(page: &Page, name: &str) -> Result<()> {
    page.check_screen_sizes(name).await?;
    // Another test reports that axe is missing.
    let Ok(axe) = axe::cached_axe_script() else { return Ok(()) };
    for (width, scheme) in [(360, "dark"), (1280, "light")] {
        page.emulate_screen(width, 900, scheme).await?;
        page.check_accessibility(&axe).await?;
    }
    Ok(())
}
