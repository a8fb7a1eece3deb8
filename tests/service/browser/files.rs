//! Scores from a file, on the page `/`. The selectors rely on the names that
//! `leaderboard-app/page/app.js` promises.

use std::path::PathBuf;

use serde_json::{Value, json};
use service_tests::Result;
use service_tests::access::LOCAL_KEY;
use service_tests::client::Client;
use service_tests::cluster::Cluster;

use super::page::Page;
use super::web_driver::ENTER;
use super::{Test, signed_link};

pub(super) const TESTS: &[(&str, Test)] = tests![
    Cluster corrected_file_corrects_board_of_each_operator,
    Cluster file_overwrites_only_the_scores_that_it_showed,
    Cluster file_overwrites_as_its_dialog_says,
    Cluster long_file_overwrites_in_lists_of_one_import,
    Cluster file_that_has_counted_is_recognised_after_reload,
    Cluster file_shows_all_refused_rows_before_anything_counts,
    Cluster questions_about_file_are_answered_in_its_dialog,
    Cluster unanswered_file_counts_once_after_another_was_chosen,
];

const RESULTS: &str = "Name,Points\nAnna,25\nBen,81\nCara,25\nDan,12\n";
/// One score falls and one rises. The players of the tie have changed places.
const CORRECTED: &str = "Name,Points\nCara,25\nBen,18\nAnna,25\nDan,21\n";

fn save(page: &Page, name: &str, content: impl AsRef<[u8]>) -> Result<PathBuf> {
    let file = std::path::absolute(page.keep().join(name))?;
    std::fs::write(&file, content)?;
    Ok(file)
}

async fn choose(page: &Page, content: impl AsRef<[u8]>) -> Result<()> {
    page.choose_file("#import-file", &save(page, "results.csv", content)?).await
}

/// Presses a button of the dialog, and waits for an outcome that has these words.
async fn press(page: &Page, button: &str, outcome: &str) -> Result<()> {
    page.click(button).await?;
    page.wait_for_text_containing("#import-outcome", outcome).await
}

async fn put(cluster: &Cluster, path: &str, body: Value) -> Result<()> {
    let (path, key) = (format!("/v1/{path}"), format!("{:x}", fastrand::u128(..)));
    let (status, answer) =
        Client::new().write(cluster.balancer_address(), "PUT", &path, &key, &body).await?;
    status.is_success().ok_or_else(|| format!("{path}: {answer}").into())
}

/// The players and scores of a ranking, the best first.
async fn ranking(cluster: &Cluster, board: &str, season: &str) -> Result<String> {
    let path = format!("/v1/boards/{board}/top?season={season}");
    let top = Client::new().get(cluster.balancer_address(), &path).await?;
    let rows = top["rows"].as_array().ok_or("no rows")?.iter();
    let rows = rows.map(|it| format!("{} {}", it["player"].as_str().unwrap_or("?"), it["score"]));
    Ok(Vec::from_iter(rows).join(", "))
}

async fn corrected_file_corrects_board_of_each_operator(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    for (operator, added) in [
        ("best", "stays"),
        ("max", "stays"),
        ("first", "stays"),
        ("min", "18"),
        ("latest", "18"),
        ("sum", "99"),
    ] {
        let rules = json!({ "operator": operator, "season": "spring" });
        put(cluster, &format!("boards/{operator}"), rules).await?;
        page.open(&signed_link(&cluster.url(), &format!("?board={operator}"))).await?;
        choose(page, RESULTS).await?;
        page.wait_for_text_containing("#import-summary", "4 players are new").await?;
        page.wait_for_text("#import-summary small", "Names must match exactly").await?;
        press(page, "#import-add", "4 rows have counted.").await?;
        page.click("#import-close").await?;

        choose(page, CORRECTED).await?;
        page.wait_for_text_containing("#import-overwriting", "keep their scores: spring").await?;
        for (column, text) in [(2, "81"), (3, added), (4, "18")] {
            let cell = format!("#import-changes [data-player=Ben] > :nth-child({column})");
            page.wait_for_text(&cell, text).await?;
        }
        let outcome = "2 scores were overwritten in the ranking of all time. 2 were right already.";
        press(page, "#import-overwrite", outcome).await?;
        assert_eq!(ranking(cluster, operator, "all").await?, "Anna 25, Cara 25, Dan 21, Ben 18");
        assert_eq!(ranking(cluster, operator, "spring").await?, "Ben 81, Anna 25, Cara 25, Dan 12");
    }
    page.open(&format!("{}?board=best", cluster.url())).await?;
    choose(page, RESULTS).await?;
    page.wait_for_text_containing("#import-adding", "3 of 4 rows would change nothing").await?;
    page.check_screen_sizes("file-preview").await?;
    press(page, "#import-again", "3 of them changed nothing").await
}

async fn file_overwrites_only_the_scores_that_it_showed(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    put(cluster, "boards/cup", json!({ "season": "spring" })).await?;
    let set = async |player: &str, score: u32| {
        let path = format!("boards/cup/players/{player}?season=spring");
        put(cluster, &path, json!({ "score": score })).await
    };
    for player in ["Anna", "Ben", "Cara"] {
        set(player, 1).await?;
    }
    put(cluster, "boards/cup", json!({ "season": "summer" })).await?;
    page.open(&format!("{}?board=cup&season=spring", cluster.url())).await?;
    choose(page, CORRECTED).await?;
    page.click("#import-sign").await?;
    page.wait_for("#key:focus").await?;
    page.press_keys(&format!("wrong{ENTER}")).await?;
    page.wait_for_text("#key-error", "This key is not valid.").await?;
    page.wait_for("#support-link[href='support#board=cup&season=spring']").await?;

    // The file opens again by itself.
    page.fill("#key", &format!("{}{ENTER}", *LOCAL_KEY)).await?;
    page.wait_for("#import-overwrite").await?;
    page.expect_invisible("#import-add").await?;
    set("Ben", 50).await?;
    set("Dan", 5).await?;
    page.lose_next_write_response().await?;
    let outcome = "2 scores were overwritten in the season spring. 2 changes were refused.";
    press(page, "#import-overwrite", outcome).await?;
    page.wait_for_text_containing("#import-refused", "Ben 18").await?;
    page.check_screen_sizes("file-changed").await?;
    assert_eq!(ranking(cluster, "cup", "spring").await?, "Ben 50, Cara 25, Anna 25, Dan 5");
    page.click("#import-retry").await?;
    press(page, "#import-overwrite", "2 were right already.").await
}

async fn file_overwrites_as_its_dialog_says(page: &Page, cluster: &mut Cluster) -> Result<()> {
    let bounds = json!({ "min": 0, "max": 100 });
    let rules = json!({ "operator": "sum", "capacity": 3, "submission_bounds": bounds });
    put(cluster, "boards/cup", rules).await?;
    for (player, score) in [("Ed", 90), ("Ben", 80), ("Cara", 70)] {
        put(cluster, &format!("boards/cup/players/{player}"), json!({ "score": score })).await?;
    }
    page.open(&signed_link(&cluster.url(), "?board=cup")).await?;
    page.wait_for("#key-form[hidden]").await?;
    choose(page, "Name;Points\nBen;12\nBen;3x\n").await?;
    page.wait_for("#import-unreadable").await?;
    page.expect_invisible("#import-overwrite").await?;
    page.click("#import-close").await?;

    choose(page, "Name;Points\nDan;75\nBen;10\nEd;900\n").await?;
    page.wait_for_text("#import-refused h3", "1 row cannot be added").await?;
    page.wait_for_text_containing("#import-refused li", "the player has 900").await?;
    page.wait_for_text_containing("#import-overwriting", "It refuses new players").await?;
    page.wait_for_text("#import-changes [data-player=Dan] > :nth-child(4)", "refused").await?;
    page.wait_for_text_containing("#import-overwriting", "all points from other files").await?;
    let absent = "1 player of the ranking is not in the file, and stays: Cara.";
    page.wait_for_text("#import-absent", absent).await?;
    page.check_screen_sizes("file-limits").await?;
    press(page, "#import-overwrite", "1 player was left out").await?;
    assert_eq!(ranking(cluster, "cup", "all").await?, "Ed 900, Cara 70, Ben 10");
    Ok(())
}

async fn long_file_overwrites_in_lists_of_one_import(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    put(cluster, "boards/default/players/p0", json!({ "score": 1 })).await?;
    page.open(&signed_link(&cluster.url(), "")).await?;
    page.wait_for("#key-form[hidden]").await?;
    let rows: String = (0..1002).map(|at| format!("p{at},7\n")).collect();
    choose(page, format!("Name,Points\n{rows}")).await?;
    page.wait_for("#import-overwrite").await?;
    put(cluster, "boards/default/players/p0", json!({ "score": 2 })).await?;

    let record = "((send) => { window.lists = []; window.fetch = async (url, how) => { \
          const answer = await send(url, how); \
          const [id, offset] = ['Import-Id', 'Import-Offset'].map((name) => how.headers[name]); \
          if (id && answer.ok) window.lists.push([id, offset, answer.headers.get('Raft-Index')]); \
          return answer; \
        }; })(window.fetch)";
    page.evaluate(record).await?;
    press(page, "#import-overwrite", "1,001 scores were overwritten").await?;
    let [[id, offset, index], [next_id, next_offset, _]]: [[String; 3]; 2] =
        serde_json::from_value(page.evaluate("window.lists").await?)?;
    assert_eq!((id, &*offset, &*next_offset), (next_id, "0", "999"));
    let undo = format!("leaderboard backup restore-board ARCHIVE default --undo {index} --replace");
    page.wait_for_text("#import-undo code", &undo).await?;

    let last = "/v1/boards/default/players/p1001";
    assert_eq!(Client::new().get(cluster.balancer_address(), last).await?["rank"], 1001);
    Ok(())
}

async fn file_that_has_counted_is_recognised_after_reload(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    let board = "-Jo's%20cup";
    put(cluster, &format!("boards/{board}"), json!({ "operator": "sum" })).await?;
    page.open(&format!("{}?board={board}", cluster.url())).await?;
    page.lose_next_write_response().await?;
    let file = "player,score\nann,7\n";
    choose(page, file).await?;
    press(page, "#import-add", "The rows of this file may have counted.").await?;

    page.reload().await?;
    choose(page, file).await?;
    page.wait_for_text("#import-counted", "This file has already counted").await?;
    page.expect_invisible("#import-add, #import-complete").await?;
    page.check_screen_sizes("file-counted").await?;
    press(page, "#import-again", "1 row has counted.").await?;
    let quoted = r"--replace -- ARCHIVE '-Jo'\''s cup'";
    page.wait_for_text_containing("#import-undo code", quoted).await?;
    page.check_screen_sizes("file-undo").await?;
    assert_eq!(ranking(cluster, board, "all").await?, "ann 14");

    // A file of several parts may have been interrupted.
    let file = format!("player,score\n{}", "ben,1\n".repeat(1001));
    put(cluster, "boards/long", json!({ "operator": "sum" })).await?;
    page.open(&format!("{}?board=long", cluster.url())).await?;
    for button in ["#import-add", "#import-complete"] {
        choose(page, &file).await?;
        press(page, button, "1,001 rows have counted.").await?;
        page.click("#import-close").await?;
    }
    assert_eq!(ranking(cluster, "long", "all").await?, "ben 1001");
    Ok(())
}

async fn file_shows_all_refused_rows_before_anything_counts(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    put(cluster, "players/u17/name", json!({ "display_name": "Marta Ruiz" })).await?;
    put(cluster, "bans/cheat", json!({})).await?;
    let mistyped: String = (1..=5).map(|n| format!("Runner {n};{n}O\n")).collect();
    let file = format!("Name;Points\nalice;7\nMarta Ruiz;10\ncheat;99\n{mistyped}");
    page.open(&cluster.url()).await?;
    choose(page, &file).await?;
    page.wait_for_text("#import-refused li:nth-child(6)", "Line 9: Runner 5 5O").await?;
    page.wait_for_text_containing("#import-twins", "the player with the id u17").await?;
    page.check_screen_sizes("file-refusals").await?;
    page.click("#import-close").await?;
    assert_eq!(ranking(cluster, "default", "all").await?, "");

    // The board sums, and gets a score after it was shown empty.
    choose(page, &file).await?;
    page.wait_for("#import-add").await?;
    put(cluster, "boards/default/players/alice", json!({ "score": 7 })).await?;
    page.click("#import-add").await?;
    page.wait_for_text("#import-changes [data-player=alice] > :nth-child(3)", "14").await?;
    press(page, "#import-add", "2 rows have counted. 6 rows were refused.").await?;
    page.click("#import-close").await?;
    assert_eq!(ranking(cluster, "default", "all").await?, "alice 14, Marta Ruiz 10");
    page.click("#export").await?;
    page.wait_for_text("#file-told", "default.csv has ").await
}

async fn questions_about_file_are_answered_in_its_dialog(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    page.open(&cluster.url()).await?;
    choose(page, "\n").await?;
    page.wait_for_text("#import-body", "The file is empty.").await?;
    choose(page, b"player;club;score\nJ\xfcrgen;North;12.5\nJ\xfcrgen;South;5\n").await?;
    let western = "[data-option='encoding=windows-1252']";
    page.wait_for_text_containing(western, "Jürgen;North").await?;
    page.expect_invisible("[data-option='encoding=windows-1250']").await?;
    page.check_screen_sizes("file-encoding").await?;
    page.click(western).await?;
    page.wait_for_text_containing(".question", "boards set --decimals 1 default").await?;
    page.check_screen_sizes("file-fractions").await?;
    page.click("[data-option='scale=1']").await?;
    page.wait_for("#import-changes [data-player='Jürgen']").await?;
    page.click("#import-back").await?;
    page.click(".question > p + [data-option='round=true']").await?;
    page.wait_for_text("#import-namesakes", "1 of 2 rows repeats a name").await?;
    page.wait_for_text("#import-namesakes button", "The player is in “player” and “club”").await?;
    page.check_screen_sizes("file-namesakes").await?;
    page.click("#import-namesakes button").await?;
    page.wait_for("#import-changes [data-player='Jürgen North']").await?;
    press(page, "#import-add", "2 rows have counted.").await?;
    assert_eq!(ranking(cluster, "default", "all").await?, "Jürgen North 13, Jürgen South 5");
    check_advice_fits_page(page).await
}

/// Each answer that the dialog offers can be followed there, and is no guess.
async fn check_advice_fits_page(page: &Page) -> Result<()> {
    choose(page, "Name,Points\nAnna,25\nBen,81\nTotal,106\n").await?;
    page.wait_for("#import-totals").await?;
    let reason = page.evaluate("document.querySelector('#import-refused small').textContent");
    assert_eq!(reason.await?, "it sums up other rows");
    page.click("#import-totals").await?;
    page.wait_for("#import-changes [data-player=Total]").await?;

    let rows = "Anna,Berg,7\nBo,Lind,DNF\nCy,Moe,\nDi,Roy,5\n";
    choose(page, format!("First name,Last name,Score\n{rows}")).await?;
    page.wait_for("[data-option='player_column=First name+Last name']").await?;
    page.expect_invisible("[data-option^=header_lines], [data-option*=score_column]").await?;

    choose(page, format!("First name,Last name,Laps\n{rows}")).await?;
    page.wait_for_text_containing(".question", "Enter their columns below.").await?;
    page.wait_for("#import-other[open]").await?;
    page.expect_invisible("[data-option]").await?;

    let gap = "parseFloat(getComputedStyle(document.querySelector('#import-body > *')).marginTop)";
    assert_eq!(page.evaluate(&format!("{gap} > 3")).await?, true, "the focus frame needs room");
    Ok(())
}

async fn unanswered_file_counts_once_after_another_was_chosen(
    page: &Page,
    cluster: &mut Cluster,
) -> Result<()> {
    let file = save(page, "scores.csv", "player,score\nann,7\n")?;
    page.open(&cluster.url()).await?;
    page.lose_next_write_response().await?;
    page.choose_file("#import-file", &file).await?;
    press(page, "#import-add", "The service does not answer. The rows of this file may").await?;
    choose(page, RESULTS).await?;
    page.wait_for("#import-add").await?;
    page.choose_file("#import-file", &file).await?;
    page.wait_for_text("#import-outcome", "1 row has counted.").await?;
    assert_eq!(ranking(cluster, "default", "all").await?, "ann 7");
    Ok(())
}
