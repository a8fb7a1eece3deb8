//! Each kind of a colleague's change comes before the write of each dialog about a player. All of
//! them refuse it, and the player's own scores do not.

use serde_json::{Value, json};
use service_tests::Result;

use super::Test;
use super::page::Page;
use super::studio::Studio;
use super::support::{confirm, open_desk};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Studio dialog_about_player_after_any_change_by_staff_is_refused,
    Studio dialog_about_score_after_any_change_by_staff_is_refused,
];

/// What comes between a dialog and its write. A change of the player's rows is on `spa`, which no
/// dialog names, so that no row's tag can stand in for the player's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    OwnScores,
    Correction,
    Removal,
    ScoreHiding,
    PlayerHiding,
    Ban,
    Name,
    Rename,
    Erasure,
    /// Of another player's score, on the boards that the dialogs name.
    Overwrite,
    /// Of those boards, which are then made again with the same scores.
    Deletion,
}

const OF_PLAYER: [Change; 9] = [
    Change::OwnScores,
    Change::Correction,
    Change::Removal,
    Change::ScoreHiding,
    Change::PlayerHiding,
    Change::Ban,
    Change::Name,
    Change::Rename,
    Change::Erasure,
];
const OF_BOARD: [Change; 2] = [Change::Overwrite, Change::Deletion];

/// A dialog, and what makes it ready to be confirmed.
struct Dialog {
    /// The route, without the player, that must get a `PUT` before the page has the button.
    needs: Option<&'static str>,
    button: &'static str,
    /// A field with its text, or something to click.
    entry: Option<(&'static str, Option<&'static str>)>,
}

const REASON: Option<(&str, Option<&str>)> = Some(("#reason", Some("A bot")));
const CORRECT_TOTAL: &str = "[data-board=coins] [data-action=correct]";
const CORRECT_LAP: &str = "[data-board=laps] [data-action=correct]";

const ABOUT_PLAYER: [Dialog; 6] = [
    Dialog { needs: None, button: "[data-action=name]", entry: Some(("#new-name", Some("Ken"))) },
    Dialog { needs: None, button: "[data-action=hide]", entry: REASON },
    Dialog { needs: Some("hidden"), button: "[data-action=unhide]", entry: None },
    Dialog { needs: None, button: "[data-action=ban]", entry: REASON },
    Dialog { needs: None, button: "[data-action=ban]", entry: Some(("#delete-instead", None)) },
    Dialog { needs: Some("bans"), button: "[data-action=unban]", entry: None },
];

const ABOUT_SCORE: [Dialog; 5] = [
    Dialog { needs: None, button: "[data-board=laps] [data-action=hide-score]", entry: REASON },
    Dialog { needs: Some("boards/laps/hidden"), button: "[data-action=unhide-score]", entry: None },
    Dialog { needs: None, button: CORRECT_LAP, entry: Some(("#new-score", Some("9"))) },
    Dialog { needs: None, button: CORRECT_LAP, entry: Some(("#remove", None)) },
    Dialog { needs: None, button: CORRECT_TOTAL, entry: Some(("#new-score", Some("9"))) },
];

const BOARDS: [(&str, &str); 3] = [("laps", "best"), ("coins", "sum"), ("spa", "best")];

async fn dialog_about_player_after_any_change_by_staff_is_refused(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    check_all(page, studio, &ABOUT_PLAYER, &OF_PLAYER).await
}

async fn dialog_about_score_after_any_change_by_staff_is_refused(
    page: &Page,
    studio: &Studio,
) -> Result<()> {
    check_all(page, studio, &ABOUT_SCORE, &[&OF_PLAYER[..], &OF_BOARD].concat()).await
}

async fn check_all(
    page: &Page,
    studio: &Studio,
    dialogs: &[Dialog],
    changes: &[Change],
) -> Result<()> {
    for (board, operator) in BOARDS {
        studio.send("PUT", &format!("boards/{board}"), &json!({ "operator": operator })).await?;
    }
    open_desk(page, studio, "view=banned").await?;

    for (at, dialog) in dialogs.iter().enumerate() {
        for &change in changes {
            // A banned player gets no other id.
            if dialog.needs == Some("bans") && change == Change::Rename {
                continue;
            }
            let player = format!("{change:?}{at}");
            let checked = check(page, studio, dialog, change, &player).await;
            checked.map_err(|error| format!("{player}, {}: {error}", dialog.button))?;
        }
    }
    Ok(())
}

async fn check(
    page: &Page,
    studio: &Studio,
    dialog: &Dialog,
    change: Change,
    player: &str,
) -> Result<()> {
    open_dialog(page, studio, dialog, player).await?;
    if dialog.needs != Some("bans") || change != Change::OwnScores {
        make_change(studio, change, player).await?;
    }

    // The text of any player's tag moves on with each change by staff.
    let last_change = async || studio.get("players/u1").await.map(|mut it| it["etag"].take());
    let before = last_change().await?;
    if change == Change::OwnScores {
        confirm(page).await?;
        assert_ne!(last_change().await?, before, "{player}");
    } else {
        page.click("[open] #go").await?;
        let refusal = "[open] #confirm-error:not(:empty), #outcome[data-state=refused]";
        page.wait_for_text(refusal, "Not done").await?;
        assert_eq!(last_change().await?, before, "{player}");
    }
    // While the dialog is busy, the page opens no other.
    page.wait_for("#go[aria-disabled=false]").await
}

async fn open_dialog(page: &Page, studio: &Studio, dialog: &Dialog, player: &str) -> Result<()> {
    for (board, _) in BOARDS {
        studio.lap(board, player, 50).await?;
    }
    if let Some(route) = dialog.needs {
        studio.send("PUT", &format!("{route}/{player}"), &json!({ "reason": "Odd" })).await?;
    }

    page.open(&format!("{}support#player={player}", studio.launcher.url())).await?;
    page.click(&format!("#view:has(#profile[data-player={player}]) {}", dialog.button)).await?;
    match dialog.entry {
        Some((field, Some(text))) => page.fill(&format!("[open] {field}"), text).await?,
        Some((control, None)) => page.click(&format!("[open] {control}")).await?,
        None => {}
    }
    // The cases of the earlier dialogs have overwritten this board, so a subtraction must be confirmed.
    if dialog.button == CORRECT_TOTAL {
        page.click("[open] #not-twice input").await?;
    }
    page.wait_for("[open] .staff").await
}

async fn make_change(studio: &Studio, change: Change, player: &str) -> Result<()> {
    let reason = json!({ "reason": "Fraud" });
    let (method, path, body) = match change {
        Change::OwnScores => return play(studio, player).await,
        Change::Overwrite | Change::Deletion => return change_boards(studio, change, player).await,
        Change::Correction => {
            let rankings = json!({ "rankings": [{ "season": "all", "score": 5 }] });
            ("POST", format!("boards/spa/players/{player}/corrections"), rankings)
        }
        Change::Removal => ("DELETE", format!("boards/spa/players/{player}"), Value::Null),
        Change::ScoreHiding => ("PUT", format!("boards/spa/hidden/{player}"), reason),
        Change::PlayerHiding => ("PUT", format!("hidden/{player}"), reason),
        Change::Ban => ("PUT", format!("bans/{player}"), reason),
        Change::Name => return studio.name(player, "Anonymous").await,
        Change::Rename => {
            ("PATCH", format!("players/{player}"), json!({ "player": format!("new-{player}") }))
        }
        Change::Erasure => ("DELETE", format!("players/{player}"), Value::Null),
    };
    studio.send(method, &path, &body).await.map(drop)
}

/// Changes every row but that on `laps`, whose correction rests on the score that it shows.
async fn play(studio: &Studio, player: &str) -> Result<()> {
    for (board, score) in [("laps", 1), ("coins", 1), ("spa", 60), ("default", 1)] {
        studio.lap(board, player, score).await?;
    }
    Ok(())
}

async fn change_boards(studio: &Studio, change: Change, player: &str) -> Result<()> {
    for (board, operator) in &BOARDS[..2] {
        let path = format!("boards/{board}");
        if change == Change::Overwrite {
            let scores =
                json!({ "scores": [{ "player": format!("beside-{player}"), "score": 1 }] });
            studio.send("POST", &format!("{path}/scores:overwrite"), &scores).await?;
        } else {
            studio.send("DELETE", &path, &Value::Null).await?;
            studio.send("PUT", &path, &json!({ "operator": operator })).await?;
            studio.lap(board, player, 50).await?;
        }
    }
    Ok(())
}
