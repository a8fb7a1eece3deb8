//! `POST /v1/boards/{board}/import`: submits the scores of a file.

use std::sync::Arc;

use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, StatusCode};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_score_files::{BadRow, Hints, Reader, Row, RowError, metadata};
use leaderboard_app_state::board::Submission;
use leaderboard_app_state::log::change::{Change, SCORES_MAX};
use leaderboard_app_state::reply::Outcome;
use leaderboard_app_state::types::Player;
use raft_env::task::spawn_blocking;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::yield_now;

use super::export::enum_param;
use super::names;
use super::scores::check_season;
use crate::rest::support::api::Api;
use crate::rest::support::params::Params;
use crate::rest::support::problem::{Code, Problem};
use crate::rest::support::request::Deadline;
use crate::rest::support::response::json as json_response;
use crate::rest::support::write::{WriteOptions, mark_unrecorded, score_refusal_to_problem};
use crate::rest::support::{path, request};

/// The media types of files. A page of another site cannot send any of them unasked.
const MEDIA_TYPES: [&str; 8] = [
    "text/csv",
    "text/tab-separated-values",
    "application/json",
    "application/jsonl",
    "application/x-ndjson",
    "application/octet-stream",
    // Browsers on Windows call CSV so.
    "application/vnd.ms-excel",
    "application/csv",
];

/// Maximum number of rows in a response that are listed as refused.
const LISTED_MAX: usize = 1000;

/// How many names are checked before other tasks get their turn, heartbeats among them.
const NAMES_AT_ONCE: usize = 10_000;

/// The result of an import.
#[derive(Serialize, JsonSchema)]
struct Imported {
    /// The number of rows with a score that counted.
    counted: usize,
    /// The number of rows that were refused. The others count.
    refused: usize,
    /// The first 1,000 refused rows.
    rows: Vec<RefusedRow>,
}

/// A refused row of a file.
#[derive(Serialize, JsonSchema)]
struct RefusedRow {
    /// The line where the row begins, from 1.
    line: u64,
    /// The player as in the file.
    player: String,
    /// The score as in the file.
    score: String,
    /// The reason, for people.
    reason: String,
}

/// The refused rows.
#[derive(Default)]
struct RefusedRows {
    /// The number of all.
    count: usize,
    /// The first ones of the file, at most [`LISTED_MAX`].
    listed: Vec<RefusedRow>,
}

/// Reads the whole file before anything counts.
pub(super) async fn import(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let (head, body) = request.into_parts();
    let writing = WriteOptions::from_head(&head, api.request_timeout)?;
    let allowed =
        &["format", "encoding", "decimal_mark", "player_column", "score_column", "season"];
    let mut params = Params::from_query(head.uri.query(), allowed)?;
    let charset = charset(&head.headers)?;
    let hints = Hints {
        format: enum_param(&mut params, "format")?,
        encoding: params.text("encoding")?.or(charset),
        decimal_mark: enum_param(&mut params, "decimal_mark")?,
        player_column: params.text("player_column")?,
        score_column: params.text("score_column")?,
    };
    let season = params.text("season")?;
    season.as_deref().map_or(Ok(()), check_season)?;
    let file = request::read_body(&head.headers, body, writing.deadline).await?;
    let slot = api.memory.acquire_import_slot()?;
    // The slot goes along, because the parser runs on if the client leaves.
    let parsed = spawn_blocking(move || (parse_rows(&file, hints), slot)).await;
    let (parsed, _slot) = parsed.map_err(|error| {
        Problem::client_error(Code::Internal, format!("The file could not be parsed: {error}."))
    })?;
    let (mut rows, bad) = parsed?;
    let refused = resolve_players(&api, writing.deadline, &mut rows).await?;
    let bad = bad.merge(refused);
    let has_key = request::idempotency_key(&head.headers)?.is_some();
    let mut refused = RefusedRows::default();
    let mut counted = 0;
    let mut last = None;
    for (part, rows) in rows.chunks(SCORES_MAX).enumerate() {
        let scores = rows.iter().map(|row| Submission {
            player: &row.player,
            score: row.score,
            metadata: row.metadata.as_deref(),
        });
        let (name, season) = (board.as_str(), season.as_deref());
        let change = Change::Submit { board: name, season, scores: scores.collect() };
        let decided = writing.for_part(part).propose(&api, &change).await;
        let decided =
            decided.map_err(|problem| partial_import_problem(problem, counted, has_key))?;
        if let Some(refusal) = decided.replies.single() {
            // The same request would be refused again, or count twice.
            return Err(decided.annotate_problem(partial_import_problem(
                score_refusal_to_problem(refusal, &board),
                counted,
                false,
            )));
        }
        for (row, outcome) in rows.iter().zip(decided.replies.per_score()) {
            match outcome {
                Outcome::Added(_) | Outcome::NotImproved(_) => counted += 1,
                refusal => {
                    let problem = score_refusal_to_problem(*refusal, &board);
                    refused.add(RefusedRow::from_row(row, problem.code_and_detail().1));
                }
            }
        }
        last = Some(decided);
    }
    let RefusedRows { count, listed } = bad.merge(refused);
    let imported = Imported { counted, refused: count, rows: listed };
    Ok(last
        .map_or_else(|| mark_unrecorded(json_response(&imported)), |last| last.respond(&imported)))
}

/// Gives each row the player that its sender means, and takes out those whose names are refused.
/// It works in place, because the rows take many times the memory of their file.
async fn resolve_players(
    api: &Api,
    deadline: Deadline,
    rows: &mut Vec<Row>,
) -> Result<RefusedRows, Problem> {
    let (mut kept, mut refused) = (0, RefusedRows::default());
    for first in (0..rows.len()).step_by(NAMES_AT_ONCE) {
        let player = |row: &Row| Player::new(&row.player).expect("the reader has checked it");
        let players = rows[first..].iter().take(NAMES_AT_ONCE).map(player).collect();
        let players = names::resolve_all(api, deadline, players).await?;
        for (at, player) in (first..).zip(players) {
            match player {
                Ok(player) => {
                    player.as_str().clone_into(&mut rows[at].player);
                    rows.swap(kept, at);
                    kept += 1;
                }
                Err(problem) => {
                    refused.add(RefusedRow::from_row(&rows[at], problem.code_and_detail().1));
                }
            }
        }
        yield_now().await;
    }
    rows.truncate(kept);
    Ok(refused)
}

/// The problem that stopped an import after `counted` scores. They stay, so only the same key keeps
/// them from counting twice.
fn partial_import_problem(problem: Problem, counted: usize, has_key: bool) -> Problem {
    if counted == 0 {
        return problem;
    }
    let (code, detail) = problem.code_and_detail();
    // The sentences after the first are advice for a request that is not in parts.
    let why = detail.split(". ").next().unwrap_or_default().trim_end_matches('.');
    let why = why.strip_prefix("Nothing was added: ").unwrap_or(why);
    let why = format!("Part of the file has counted. The rest was stopped: {why}");
    Problem::unknown_outcome(code, &why, has_key)
}

/// The good rows and the bad ones.
fn parse_rows(file: &[u8], hints: Hints) -> Result<(Vec<Row>, RefusedRows), Problem> {
    let unclear = |fault: RowError| {
        // The parameters are called like the options of the command.
        let mut detail = fault.to_string();
        for name in ["format", "encoding", "decimal-mark", "player-column", "score-column"] {
            detail = detail.replace(&format!("--{name} "), &format!("{}=", name.replace('-', "_")));
        }
        Problem::client_error(Code::UnclearFile, format!("Nothing was added: {detail}."))
    };
    let (mut rows, mut bad) = (Vec::new(), RefusedRows::default());
    for row in Reader::open(file, hints).map_err(unclear)? {
        match row {
            Ok(row) => {
                match row.metadata.as_deref().map_or(Ok(None), metadata::validate_and_compact) {
                    Ok(metadata) => rows.push(Row { metadata, ..row }),
                    Err(error) => {
                        bad.add(RefusedRow::from_row(&row, &format!("the metadata {error}")));
                    }
                }
            }
            Err(RowError::Row(row)) => bad.add(row.into()),
            Err(fault) => return Err(unclear(fault)),
        }
    }
    Ok((rows, bad))
}

/// Checks that the body is declared as a file, and returns its encoding if that is declared too.
fn charset(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let declared = request::single_header(headers, &CONTENT_TYPE)?.unwrap_or_default();
    let mut parts = declared.split(';').map(|part| part.trim().to_ascii_lowercase());
    let is_file = parts.next().is_some_and(|essence| MEDIA_TYPES.contains(&&*essence));
    if !is_file || headers.get(CONTENT_ENCODING).is_some_and(|coding| coding != "identity") {
        let detail = "Send the file uncompressed, with `Content-Type: text/csv`, \
            text/tab-separated-values, application/json or application/jsonl.";
        return Err(Problem::client_error(Code::UnsupportedMediaType, detail));
    }
    let charset = parts.find_map(|part| part.strip_prefix("charset=").map(str::to_owned));
    Ok(charset.map(|charset| charset.trim_matches('"').to_owned()))
}

impl RefusedRows {
    /// Adds a row that is after the others in the file.
    fn add(&mut self, row: RefusedRow) {
        self.count += 1;
        if self.listed.len() < LISTED_MAX {
            self.listed.push(row);
        }
    }

    /// These and the others, in the order of the file.
    fn merge(mut self, others: Self) -> Self {
        self.count += others.count;
        self.listed.extend(others.listed);
        self.listed.sort_by_key(|row| row.line);
        self.listed.truncate(LISTED_MAX);
        self
    }
}

impl From<BadRow> for RefusedRow {
    fn from(BadRow { line, player, score, why, .. }: BadRow) -> Self {
        Self { line, player, score, reason: why }
    }
}

impl RefusedRow {
    fn from_row(row: &Row, reason: &str) -> Self {
        let (player, score) = (row.player.clone(), row.score.to_string());
        Self { line: row.line, player, score, reason: reason.to_owned() }
    }
}

pub(super) fn describe(document: &mut Document) {
    let text = json!({ "type": "string" });
    let content: Value = MEDIA_TYPES
        .iter()
        .filter(|it| it.starts_with("text/") || it.ends_with("json") || it.ends_with("jsonl"))
        .map(|it| ((*it).to_owned(), json!({ "schema": if *it == "application/json" { json!({}) } else { text.clone() } })))
        .collect::<serde_json::Map<_, _>>()
        .into();
    let row = RefusedRow {
        line: 4,
        player: "bob".to_owned(),
        score: "many".to_owned(),
        reason: "the score is not a number".to_owned(),
    };
    let formats = json!({ "enum": ["csv", "tsv", "json", "jsonl", "redis"] });
    document
        .operation(&routes::IMPORT, "importScores", "Submit the scores of a file")
        .with_description(
            "The file has at most 1 MiB; `leaderboard import` takes longer ones. Bad rows are listed, and the others count.",
        )
        .query("format", "The format; by default, the content decides.", &formats)
        .query("encoding", "The encoding, such as `windows-1252`; by default UTF-8 or UTF-16.", &text)
        .query("decimal_mark", "`,` or `.`: the character before a fraction.", &json!({ "enum": [",", "."] }))
        .query("player_column", "The column with the player: its name, or its number from 1.", &text)
        .query("score_column", "The column with the score: its name, or its number from 1.", &text)
        .query("season", "Count the scores only while this season is open.", &text)
        .request_body(true, &content)
        .idempotent_write()
        .error_codes(&[Code::UnclearFile, Code::SeasonOver])
        .json_response(StatusCode::OK, "What counted", &Imported { counted: 3, refused: 1, rows: vec![row] })
        .finish();
}

#[cfg(test)]
mod tests {
    use leaderboard_app_state::types::BoardId;
    use raft_grpc::{NotApplied, ProposeError};

    use super::*;

    async fn problem_json(problem: &Problem) -> Value {
        let body = http_body_util::BodyExt::collect(problem.render(None)).await;
        serde_json::from_slice(&body.unwrap().to_bytes()).unwrap()
    }

    #[tokio::test]
    async fn partial_import_is_retryable_only_with_same_key() {
        let no_leader = ProposeError::NotApplied(NotApplied::NoLeader);
        for problem in [
            Problem::from_write_error(&no_leader, true),
            score_refusal_to_problem(Outcome::UnknownBoard, &BoardId::new("b").unwrap()),
        ] {
            let first = problem_json(&partial_import_problem(problem.clone(), 0, true)).await;
            assert_eq!(first["outcome"], "not_applied");
            for (has_key, retry) in [(true, "same_key_only"), (false, "never")] {
                let later =
                    problem_json(&partial_import_problem(problem.clone(), 1000, has_key)).await;
                assert_eq!(later["code"], first["code"]);
                assert_eq!(
                    (&later["outcome"], &later["retry"]),
                    (&json!("unknown"), &json!(retry))
                );
                let detail = later["detail"].as_str().unwrap();
                assert!(detail.starts_with("Part of the file has counted. "), "{detail}");
                assert!(!detail.contains("Nothing was added"), "{detail}");
            }
        }
    }

    #[test]
    fn import_counts_all_bad_rows_and_lists_the_first() {
        let file = format!("player,score\n{}a,1\n", "x,\n".repeat(2 * LISTED_MAX));
        let (rows, bad) = parse_rows(file.as_bytes(), Hints::default()).unwrap();
        assert_eq!((rows.len(), bad.count, bad.listed.len()), (1, 2 * LISTED_MAX, LISTED_MAX));
        // The cluster refuses a row between them.
        let mut refused = RefusedRows::default();
        refused.add(RefusedRow::from_row(&Row { line: 2, ..rows[0].clone() }, "why"));
        let all = bad.merge(refused);
        assert_eq!((all.count, all.listed.len()), (2 * LISTED_MAX + 1, LISTED_MAX));
        assert_eq!((all.listed[1].player.as_str(), all.listed[2].line), ("a", 3));
    }

    #[test]
    fn imported_metadata_is_validated_and_compacted() {
        let deep = "[".repeat(33) + &"]".repeat(33);
        let wide = format!("[1,{}2]", " ".repeat(5000));
        let file = ["[1, 2]", &wide, "1e999", r#""\ud83d""#, &deep]
            .map(|metadata| format!(r#"{{"player":"a","score":1,"metadata":{metadata}}}"#));
        let (rows, bad) = parse_rows(file.join("\n").as_bytes(), Hints::default()).unwrap();
        let kept: Vec<_> = rows.iter().map(|row| row.metadata.as_deref()).collect();
        assert_eq!((kept, bad.count), (vec![Some("[1,2]"); 2], 3));
    }
}
