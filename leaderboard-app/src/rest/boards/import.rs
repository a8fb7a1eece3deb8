//! `POST /v1/boards/{board}/import`: submits the scores of a file.

use std::sync::Arc;

use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_score_files::{Options, PREVIEW_ROWS, Row, Scale};
use leaderboard_app_state::log::command::SCORES_MAX;
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::rules::ScoreFormat;
use leaderboard_app_state::types::{BoardId, Player};
use raft_grpc::Consistency;
use tokio::task::yield_now;
use xxhash_rust::xxh3::xxh3_128;

use super::names;
use super::scores::target_season;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request::Deadline;
use crate::rest::common::response::json as json_response;
use crate::rest::common::write::{WriteOptions, mark_idempotency_unrecorded};
use crate::rest::common::{path, request};

mod adding;
mod changes;
mod file_key;
mod imported;
mod openapi;
mod packed_rows;
mod parsing;
mod parts;
mod refused_rows;
use imported::Imported;
pub(super) use openapi::add_to_openapi;
use packed_rows::PackedRows;
use parsing::{parse_in_slot, parse_upload_charset, reading_options};
use parts::{Submitted, Target, partial_import_problem, submit_parts};
use refused_rows::RefusedRows;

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

/// How many names are checked before other tasks run, heartbeats among them.
const NAMES_AT_ONCE: usize = 5000;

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
    options.board_name = Some(board.as_str().to_owned());
    let condition = read_board(&api, &board, &writing, may_add, &mut options).await?;
    let file_hash = shows_changes.then(|| xxh3_128(&file));
    let ((rows, bad, survey), _slot) = parse_in_slot(&api, file, options).await?;
    let (rows, refused) = normalize_player_names(&api, writing.deadline, rows).await?;
    let unreadable = bad.count;
    let bad = bad.merge(refused);
    if let Some(file_hash) = file_hash {
        let ranking = (&board, season.as_deref());
        let (changes, refused) =
            changes::compare(&api, writing.deadline, ranking, &rows, unreadable, file_hash).await?;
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
    let Submitted { counted, unchanged, refused, index, last } =
        submit_parts(&api, writing, target, &rows).await?;
    let refused = bad.merge(refused);
    let checked = refused.check(counted, is_strict);
    let imported =
        Imported { unchanged: Some(unchanged), index, ..Imported::new(counted, refused, &survey) };
    let Some(last) = last else {
        return Ok(mark_idempotency_unrecorded(json_response(&imported)));
    };
    checked.map_err(|problem| {
        last.add_position_to_problem(partial_import_problem(problem, counted, None))
    })?;
    Ok(last.respond(&imported))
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
    options.board_has_scores = board.has_rows();
    options.board_scale = Scale::of_board(rules.format, rules.decimals);
    options.expects_times = rules.format == ScoreFormat::Time;
    if may_add { Ok(None) } else { adding::condition_without_add(&state, board, writing) }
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
