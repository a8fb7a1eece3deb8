//! `POST /v1/boards/{board}/import`: submits the scores of a file.

use std::io::Cursor;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, StatusCode};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_score_files::{
    Input, Options, PREVIEW_ROWS, Row, Scale, Survey, metadata, with_parameter_names,
};
use leaderboard_app_state::board::Submission;
use leaderboard_app_state::log::command::{Action, SCORES_MAX};
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::outcome::Applied;
use leaderboard_app_state::rules::ScoreFormat;
use leaderboard_app_state::types::{BoardId, Player};
use raft_env::sim;
use raft_env::task::spawn_blocking;
use raft_grpc::{Consistency, LogIndex};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::yield_now;

use super::export::enum_param;
use super::names;
use super::scores::target_season;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::request::Deadline;
use crate::rest::common::response::json as json_response;
use crate::rest::common::write::{WriteOptions, WriteResult, mark_idempotency_unrecorded};
use crate::rest::common::{path, request};

mod adding;
mod changes;
mod packed_rows;
mod refused_rows;
use changes::Changes;
use packed_rows::PackedRows;
use refused_rows::{RefusedRow, RefusedRows, unclear_file};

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

const PARAMETERS: &[&str] = &[
    "format",
    "encoding",
    "decimal_mark",
    "scale",
    "player_column",
    "score_column",
    "separator",
    "list",
    "round",
    "times",
    "gaps",
    "totals",
    "header_lines",
    "season",
    "all_time_only",
    "add",
    "dry_run",
    "changes",
    "strict",
];

/// How many names are checked before other tasks get their turn, heartbeats among them.
const NAMES_AT_ONCE: usize = 5000;

/// The result of an import.
#[derive(Serialize, JsonSchema)]
struct Imported {
    /// The number of rows with a score that counted; with `dry_run`, that would be submitted.
    counted: usize,
    /// Not with `dry_run`: how many of those changed nothing in the ranking of `season`, or of all time.
    #[serde(skip_serializing_if = "Option::is_none")]
    unchanged: Option<usize>,
    /// The number of rows that were refused. The others count.
    refused: usize,
    /// The number of different players in the rows that could be read. Rows with one name are one player.
    players: u64,
    /// Only if rows with further columns share a name: how many, and which columns tell them apart, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    namesakes: Option<String>,
    /// The first 1,000 refused rows.
    rows: Vec<RefusedRow>,
    /// The format and the columns that were chosen, for people.
    reading: String,
    /// Only with `dry_run`, and without `changes`: the first players and scores.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Vec<(String, i64)>>,
    /// Only with `changes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    changes: Option<Changes>,
}

impl Imported {
    fn new(counted: usize, refused: RefusedRows, survey: &Survey) -> Self {
        Self {
            counted,
            unchanged: None,
            refused: refused.count,
            players: survey.players,
            namesakes: survey.namesakes.as_deref().map(with_parameter_names),
            rows: refused.listed,
            reading: with_parameter_names(&survey.reading),
            preview: None,
            changes: None,
        }
    }
}

/// Reads the whole file before anything counts.
pub(super) async fn import(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let (head, body) = request.into_parts();
    let writing = WriteOptions::from_head(&head, api.request_timeout)?.for_batch(SCORES_MAX);
    let mut params = Params::from_query(head.uri.query(), PARAMETERS)?;
    let mut options = reading_options(&mut params, parse_upload_charset(&head.headers)?)?;
    let (is_dry_run, is_strict) = (params.flag("dry_run")?, params.flag("strict")?);
    let (may_add, shows_changes) = (params.flag("add")?, params.flag("changes")?);
    if shows_changes && (!is_dry_run || is_strict) {
        let detail = "`changes` needs `dry_run`, and excludes `strict`.";
        return Err(Problem::client_error(Code::ConflictingParameters, detail));
    }
    let season = target_season(params.text("season")?, params.flag("all_time_only")?)?;
    let file = request::read_body(&head.headers, body, writing.deadline).await?;
    let condition = read_board(&api, &board, &writing, may_add, &mut options).await?;
    let ((rows, bad, survey), _slot) = parse_in_slot(&api, file, options).await?;
    let (rows, refused) = normalize_player_names(&api, writing.deadline, rows).await?;
    let unreadable = bad.count;
    let bad = bad.merge(refused);
    if shows_changes {
        let ranking = (&board, season.as_deref());
        let (changes, refused) =
            changes::compare(&api, writing.deadline, ranking, &rows, unreadable).await?;
        let imported = Imported::new(rows.len() - refused.count, bad.merge(refused), &survey);
        return Ok(json_response(&Imported { changes: Some(changes), ..imported }));
    }
    bad.check(rows.len(), is_strict)?;
    if is_dry_run {
        let first =
            rows.chunks(PREVIEW_ROWS).take(1).flatten().map(|it| (it.player, it.score.get()));
        let imported = Imported::new(rows.len(), bad, &survey);
        return Ok(json_response(&Imported { preview: Some(first.collect()), ..imported }));
    }
    let has_key = request::idempotency_key(&head.headers)?.is_some();
    let target = Target { board: &board, season: season.as_deref(), condition, has_key };
    let Submitted { counted, unchanged, refused, last } =
        submit_parts(&api, writing, target, &rows).await?;
    let refused = bad.merge(refused);
    let checked = refused.check(counted, is_strict);
    let imported =
        Imported { unchanged: Some(unchanged), ..Imported::new(counted, refused, &survey) };
    let Some(last) = last else {
        return Ok(mark_idempotency_unrecorded(json_response(&imported)));
    };
    checked.map_err(|problem| {
        last.add_position_to_problem(partial_import_problem(problem, counted, None))
    })?;
    Ok(last.respond(&imported))
}

/// Where the rows go, and on which terms.
struct Target<'a> {
    board: &'a BoardId,
    season: Option<&'a str>,
    /// The condition of the parts until a row has counted.
    condition: Option<Condition>,
    has_key: bool,
}

struct Submitted {
    counted: usize,
    unchanged: usize,
    refused: RefusedRows,
    /// The decision of the last part.
    last: Option<WriteResult>,
}

async fn submit_parts(
    api: &Api,
    mut writing: WriteOptions,
    target: Target<'_>,
    rows: &PackedRows,
) -> Result<Submitted, Problem> {
    let Target { board, season, condition, has_key } = target;
    let mut refused = RefusedRows::default();
    let (mut counted, mut unchanged) = (0, 0);
    let (mut last, mut indexes) = (None::<WriteResult>, Vec::new());
    let _importing = api.pacing.begin_import();
    let part_rows = sim::cluster_knob("rows in a part of an import", SCORES_MAX, 2);
    let part_count = rows.len().div_ceil(part_rows);
    for rows in rows.chunks(part_rows) {
        let scores = rows.iter().map(|row| Submission {
            player: &row.player,
            score: row.score,
            metadata: row.metadata.as_deref(),
        });
        let action = Action::Submit { board: board.as_str(), season, scores: scores.collect() };
        // The last part may be short, and then its key is dropped by other rules than the first one's.
        let may_skip =
            last.as_ref().is_some_and(|it| it.response.replayed) && indexes.len() + 1 < part_count;
        let condition = condition.as_ref().filter(|_| counted == 0);
        let decided = decide_part(api, &writing, action, condition, &indexes, may_skip).await;
        let first = indexes.first().copied().filter(|_| has_key);
        let decided = decided.map_err(|problem| partial_import_problem(problem, counted, first))?;
        // The same request would be refused again, or count twice.
        let outcomes = decided.per_score(board).map_err(|problem| {
            let problem = adding::explain_condition(problem, &writing);
            decided.add_position_to_problem(partial_import_problem(problem, counted, None))
        })?;
        for (row, outcome) in rows.iter().zip(outcomes) {
            match outcome {
                Ok(_) => counted += 1,
                Err(refusal) => {
                    let problem = refusal_to_problem(*refusal, board);
                    refused.add(row.refuse(problem.code_and_detail().1));
                }
            }
        }
        unchanged += outcomes.iter().flatten().filter(|it| is_unchanged(it)).count();
        writing.audit.advance_import(outcomes.iter().flatten().count());
        indexes.push(decided.position().index);
        last = Some(decided);
    }
    Ok(Submitted { counted, unchanged, refused, last })
}

/// Whether a row has left the ranking as it was. The rank 0 is that of a player without room.
fn is_unchanged(applied: &Applied) -> bool {
    matches!(applied, Applied::NotImproved(it) if it.previous == Some(it.score) || it.rank == 0)
}

/// Keep the slot for as long as the rows.
async fn parse_in_slot(
    api: &Api,
    file: Bytes,
    options: Options,
) -> Result<((PackedRows, RefusedRows, Survey), OwnedSemaphorePermit), Problem> {
    let slot = api.memory.acquire_import_slot()?;
    // The slot goes along, because the parser runs on if the client leaves.
    let parsed = spawn_blocking(move || (parse_rows(&file, options), slot)).await;
    let (parsed, slot) = parsed.map_err(|error| {
        Problem::client_error(Code::Internal, format!("The file could not be parsed: {error}."))
    })?;
    Ok((parsed?, slot))
}

/// A retry skips the parts that have counted, or under load it might never get beyond them.
async fn decide_part(
    api: &Api,
    writing: &WriteOptions,
    action: Action<'_>,
    condition: Option<&Condition>,
    earlier: &[LogIndex],
    may_skip: bool,
) -> Result<WriteResult, Problem> {
    let mut part = writing.for_part(api, earlier).await?;
    if let Some(condition) = condition {
        part.condition = condition.clone();
    }
    if may_skip && let Some(recorded) = part.recall(api, action.clone()).await {
        sim::probe("the retry of an import skips a part");
        yield_now().await;
        return Ok(recorded);
    }
    part.propose(api, action).await
}

/// Adds the board's rules to the options. Returns the condition of the parts until a row has counted.
async fn read_board(
    api: &Api,
    board: &BoardId,
    writing: &WriteOptions,
    may_add: bool,
    options: &mut Options,
) -> Result<Option<Condition>, Problem> {
    let deadline = writing.deadline;
    let state = api.raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
    let state = state.map_err(Problem::from_read_error)?;
    let Some(board) = state.board(board) else { return Ok(None) };
    let rules = board.rules();
    options.board_scale = Scale::of_board(rules.format, rules.decimals);
    options.expects_times = rules.format == ScoreFormat::Time;
    if may_add { Ok(None) } else { adding::condition_without_add(&state, board, writing) }
}

fn reading_options(params: &mut Params, charset: Option<String>) -> Result<Options, Problem> {
    let scale = params.text("scale")?.map(|scale| scale.parse()).transpose();
    let mut options = Options::default();
    options.format = enum_param(params, "format")?;
    options.encoding = params.text("encoding")?.or(charset);
    options.decimal_mark = enum_param(params, "decimal_mark")?;
    options.player_column = params.text("player_column")?;
    options.score_column = params.text("score_column")?;
    options.scale =
        scale.map_err(|why| Problem::client_error(Code::WrongType, format!("`scale` {why}.")))?;
    options.separator = enum_param(params, "separator")?;
    options.list = params.text("list")?;
    options.round = params.flag("round")?;
    options.times = enum_param(params, "times")?;
    options.gaps = enum_param(params, "gaps")?;
    options.totals = enum_param(params, "totals")?;
    let lines = params.text("header_lines")?.map(|lines| lines.parse()).transpose();
    options.header_lines = lines.map_err(|_| {
        Problem::client_error(Code::WrongType, "`header_lines` must be a whole number.")
    })?;
    Ok(options)
}

/// Gives each row the player that its sender means, and takes out those whose names are refused.
async fn normalize_player_names(
    api: &Api,
    deadline: Deadline,
    rows: PackedRows,
) -> Result<(PackedRows, RefusedRows), Problem> {
    let (mut kept, mut refused) = (PackedRows::default(), RefusedRows::default());
    for rows in rows.chunks(NAMES_AT_ONCE) {
        let player = |row: &Row| Player::new(&row.player).expect("the reader has checked it");
        let players = names::normalize_names(api, deadline, rows.iter().map(player).collect());
        for (player, mut row) in players.await?.into_iter().zip(rows) {
            match player {
                Ok(player) => {
                    player.as_str().clone_into(&mut row.player);
                    kept.push(&row);
                }
                Err(problem) => refused.add(row.refuse(problem.code_and_detail().1)),
            }
        }
        yield_now().await;
    }
    Ok((kept, refused))
}

/// The problem that stopped an import after `counted` scores. They stay, so only the same key keeps
/// them from counting twice. `first` is the index of the first part, if a retry may go on.
fn partial_import_problem(problem: Problem, counted: usize, first: Option<LogIndex>) -> Problem {
    if counted == 0 && problem.code_and_detail().0 == Code::IdempotencyKeyReused {
        return problem.with_detail(
            "The Idempotency-Key was used for other rows. Use a new key only for another file: \
             this one may have counted, with other parameters or as an older release read it.",
        );
    }
    if counted == 0 {
        return problem;
    }
    sim::probe("an import stops halfway");
    let (code, detail) = problem.code_and_detail();
    // The sentences after the first are advice for a request that is not in parts.
    let why = detail.split(". ").next().unwrap_or_default().trim_end_matches('.');
    let why = why.strip_prefix("Nothing was added: ").unwrap_or(why);
    let why = format!("Part of the file has counted. The rest was stopped: {why}");
    let Some(first) = first.filter(|_| code != Code::IdempotencyKeyExpired) else {
        return Problem::unknown_outcome(code, &why, false);
    };
    // The load that stops an import also pushes out its keys. With this index, a node notices that.
    let since = first.0.saturating_sub(1);
    Problem::unknown_outcome(code, &why, true).with_detail(&format!(
        "{why}. To go on, send it again with the same Idempotency-Key, and with \
         `Idempotency-Since: {since}`, so that no row counts twice."
    ))
}

/// The good rows and the bad ones.
fn parse_rows(file: &[u8], options: Options) -> Result<(PackedRows, RefusedRows, Survey), Problem> {
    let (mut rows, mut bad) = (PackedRows::default(), RefusedRows::default());
    let survey = Survey::read(Input::Text(Cursor::new(file)), options, |row| match row {
        Ok(row) => match row.metadata.as_deref().map_or(Ok(None), metadata::validate_and_compact) {
            Ok(metadata) => rows.push(&Row { metadata, ..row }),
            Err(error) => bad.add(row.refuse(&format!("the metadata {error}"))),
        },
        Err(row) => bad.add(row),
    });
    let survey = survey.map_err(|stop| unclear_file(&stop.with_parameter_names()))?;
    Ok((rows, bad, survey))
}

/// Checks that the body is declared as a file, and returns its encoding if that is declared too.
fn parse_upload_charset(headers: &HeaderMap) -> Result<Option<String>, Problem> {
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

pub(super) fn add_to_openapi(document: &mut Document) {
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
            "Multiply all scores by this power of ten, to read fractions and times.",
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

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use leaderboard_app_state::outcome::Refusal;
    use leaderboard_app_state::types::BoardId;
    use raft_grpc::{NotApplied, ProposeError};

    use super::refused_rows::LISTED_MAX;
    use super::*;

    async fn problem_json(problem: &Problem) -> Value {
        let body = http_body_util::BodyExt::collect(problem.render(None)).await;
        serde_json::from_slice(&body.unwrap().to_bytes()).unwrap()
    }

    #[tokio::test]
    async fn partial_import_advises_no_retry_that_counts_twice() {
        let stopped = |problem| partial_import_problem(problem, 5, Some(LogIndex(7)));
        assert_eq!(problem_json(&stopped(Problem::key_expired())).await["retry"], "never");
        let busy = stopped(Problem::from_write_error(&NotApplied::Busy.into(), true));
        assert!(busy.code_and_detail().1.contains("`Idempotency-Since: 6`"));
    }

    #[tokio::test]
    async fn partial_import_is_retryable_only_with_same_key() {
        let no_leader = ProposeError::NotApplied(NotApplied::NoLeader);
        for problem in [
            Problem::from_write_error(&no_leader, true),
            refusal_to_problem(Refusal::UnknownBoard, &BoardId::new("b").unwrap()),
        ] {
            let first = problem_json(&partial_import_problem(problem.clone(), 0, None)).await;
            assert_eq!(first["outcome"], "not_applied");
            for (part, retry) in [(Some(LogIndex(7)), "same_key_only"), (None, "never")] {
                let later =
                    problem_json(&partial_import_problem(problem.clone(), 1000, part)).await;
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
    fn question_with_shell_characters_offers_plain_value() {
        for (file, offer) in [
            ("player,a$,zz\nann,17,40\nbea,12,50\n", r#"score_column="a$""#),
            (r#"{"it's!":{"ann":17},"z":{"bea":40}}"#, r#"list="it's!""#),
        ] {
            let problem = parse_rows(file.as_bytes(), Options::default()).err().unwrap();
            let (_, detail) = problem.code_and_detail();
            assert!(detail.contains(offer), "{detail}");
        }
    }

    #[test]
    fn result_with_namesakes_names_the_parameter_that_tells_them_apart() {
        let (_, bad, survey) =
            parse_rows(b"player,bib,score\na,7,9\na,8,5", Options::default()).unwrap();
        let notice = Imported::new(2, bad, &survey).namesakes.unwrap();
        assert!(notice.contains(r#"player_column="player+bib" gives 2 players"#), "{notice}");
    }

    #[test]
    fn import_counts_all_bad_rows_but_caps_their_list() {
        let file = format!("player,score\n{}a,1\n", "x,\n".repeat(2 * LISTED_MAX));
        let (rows, bad, _) = parse_rows(file.as_bytes(), Options::default()).unwrap();
        assert_eq!((rows.len(), bad.count, bad.listed.len()), (1, 2 * LISTED_MAX, LISTED_MAX));
        // The cluster refuses a row between them.
        let mut refused = RefusedRows::default();
        refused.add(Row { line: 2, ..rows.chunks(1).next().unwrap().remove(0) }.refuse("why"));
        let all = bad.merge(refused);
        assert_eq!((all.count, all.listed.len()), (2 * LISTED_MAX + 1, LISTED_MAX));
        assert_eq!((all.listed[1].player.as_str(), all.listed[2].line), ("a", 3));
    }

    #[test]
    #[ignore = "slow: left to the gate"]
    fn costly_file_takes_a_small_multiple_of_its_bytes() {
        const FILE_BYTES: usize = 1 << 20;
        let numbered = |row: &dyn Fn(usize) -> String| {
            let mut file = String::new();
            for at in 0.. {
                if file.len() >= FILE_BYTES {
                    break;
                }
                file += &row(at);
            }
            file
        };
        let wide = ",0".repeat(30_000);
        let row = |rest: String| numbered(&|at| format!("p{at},1{rest}\n"));
        let files = [
            (4, numbered(&|_| "a,1\n".to_owned())),
            (4, row(wide.clone())),
            (4, numbered(&|_| "a,\n".to_owned())),
            (8, row(String::new())),
            (8, "player,score,bib\n".to_owned() + &numbered(&|at| format!("p{},1,{at}\n", at / 2))),
            (8, numbered(&|at| format!("[\"p{at}\",1{wide}]\n"))),
            (8, numbered(&|at| format!(r#"{{"player":"p{at}","score":1,"metadata":[0{wide}]}}"#))),
            (8, "{".to_owned() + &numbered(&|at| format!(r#""p{at:x}":1,"#)) + r#""a":1}"#),
            // The first rows are kept as cells, to find the header.
            (20, row(",0".repeat(16_000))),
            (20, row(",".repeat(16_000))),
        ];
        for (multiple, file) in files.iter().take(test_size::quick_or_full(2, usize::MAX)) {
            let parse = || drop(parse_rows(file.as_bytes(), Options::default()));
            let peak = allocation_counter::measure(parse).bytes_max;
            assert!(peak <= multiple * FILE_BYTES as u64, "{peak} bytes for {}", &file[..40]);
        }
    }

    #[test]
    fn imported_metadata_is_validated_and_compacted() {
        let deep = "[".repeat(33) + &"]".repeat(33);
        let wide = format!("[1,{}2]", " ".repeat(5000));
        let file = ["[1, 2]", &wide, "1e999", r#""\ud83d""#, &deep]
            .map(|metadata| format!(r#"{{"player":"a","score":1,"metadata":{metadata}}}"#));
        let (rows, bad, _) = parse_rows(file.join("\n").as_bytes(), Options::default()).unwrap();
        let rows = rows.chunks(9).next().unwrap();
        let kept: Vec<_> = rows.iter().map(|row| row.metadata.as_deref()).collect();
        assert_eq!((kept, bad.count), (vec![Some("[1,2]"); 2], 3));
    }
}
