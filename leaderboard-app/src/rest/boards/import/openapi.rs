//! The description of an import in `/openapi.json`.

use http::StatusCode;
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use serde_json::json;

use super::imported::Imported;
use super::parsing::MEDIA_TYPES;
use super::refused_rows::RefusedRow;
use crate::rest::common::problem::Code;

pub(in crate::rest::boards) fn add_to_openapi(document: &mut Document) {
    let text = json!({ "type": "string" });
    // Generators of clients send files only with this media type.
    let file = json!({
        "schema": { "type": "string", "format": "binary" },
        "example": "player,score\nalice,10\ncarol,8\nbob,many\ndave,7",
    });
    let content = json!({ "application/octet-stream": file });
    let description = format!(
        "The file has at most 1 MiB; `leaderboard import` takes longer ones. Bad rows are listed, and the others count. \
         `Content-Type` is any of `{}`.",
        MEDIA_TYPES.join("`, `")
    );
    let row = RefusedRow {
        line: 4,
        player: "bob".to_owned(),
        score: "many".to_owned(),
        reason: "the score is not a number".to_owned(),
    };
    let reading = "CSV, player in column 1, score in column 2".to_owned();
    let example = Imported {
        counted: 3,
        unchanged: Some(0),
        index: Some(7),
        refused: 1,
        players: 3,
        namesakes: None,
        rows: vec![row],
        reading,
        preview: None,
        changes: None,
    };
    let flag = json!({ "type": "boolean" });
    let operation = document
        .operation(&routes::IMPORT, "importScores", "Submit the scores of a file")
        .with_description(&description);
    reading_parameters()
        .iter()
        .fold(operation, |it, (name, about, schema)| it.query(name, about, schema))
        .query("add", "Needed if the board sums and has scores, except in a retry.", &flag)
        .query(
            "dry_run",
            "Only read the file, and check `add`; of the rules, only `format` and `decimals` apply.",
            &flag,
        )
        .query(
            "changes",
            "With `dry_run`: list the players' scores before and after, and the rows that the board would refuse.",
            &flag,
        )
        .query("strict", "Fail if any row is refused, not only if all are.", &flag)
        .query("season", "Count the scores only while this season is open.", &text)
        .query("all_time_only", "Count the scores in no season: for old data.", &flag)
        .request_body(true, &content)
        .idempotent_write()
        .problem_codes(&[
            Code::UnclearFile,
            Code::BoardNotEmpty,
            Code::SeasonOver,
            Code::NodesDiffer,
            Code::ConflictingParameters,
        ])
        .json_response(StatusCode::OK, "What counted", &example)
        .finish();
}

/// The name, the description and the schema of each parameter that says how to read a file.
fn reading_parameters() -> [(&'static str, &'static str, serde_json::Value); 13] {
    let text = || json!({ "type": "string" });
    let one_of = |values: &str| json!({ "enum": values.split(' ').collect::<Vec<_>>() });
    [
        (
            "format",
            "The format; by default, the content decides.",
            one_of("csv tsv json jsonl redis"),
        ),
        ("encoding", "The encoding, such as `windows-1252`; by default UTF-8 or UTF-16.", text()),
        ("decimal_mark", "`,` or `.`: the character before a fraction.", one_of(", .")),
        (
            "player_column",
            "The column with the player: its name, or its number from 1. `+` joins several.",
            text(),
        ),
        ("score_column", "The column with the score: its name, or its number from 1.", text()),
        (
            "scale",
            "Multiply all scores by this power of ten. For fractions, give the board `decimals`.",
            json!({ "type": "string", "pattern": "^10{0,9}$" }),
        ),
        (
            "separator",
            "What is between the cells of a line. Colon, equals, dash and space cut a line only in \
             two: a player and a score.",
            one_of("comma semicolon tab bar colon equals dash space"),
        ),
        ("list", "The list or object with the rows of a JSON file, such as `levels.easy`.", text()),
        ("round", "Round scores that have too many decimals.", json!({ "type": "boolean" })),
        ("times", "The units of the parts of a time.", one_of("h:m:s h:m m:s m:s:f")),
        ("gaps", "Whether `+4.2` is added to the winner's score.", one_of("add keep")),
        ("totals", "Whether rows that sum up others are read.", one_of("skip keep")),
        (
            "header_lines",
            "The number of lines above the first row.",
            json!({ "type": "integer", "minimum": 0 }),
        ),
    ]
}
