//! A moderator sets a player's score, removes the player, or renames the player.

use std::sync::Arc;

use http::StatusCode;
use http::header::IF_NONE_MATCH;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::describe::format_score;
use leaderboard_app_state::encoding::digest::Digest;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::outcome::{Applied, Refusal};
use leaderboard_app_state::types::{BoardId, Player, Score};
use raft_grpc::Consistency;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::corrections::explain_bounds;
use super::names;
use super::scores::{ParsedScore, Receipt};
use super::view::{ALL, find_season, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::write::{Veto, WriteOptions, WriteResult};

/// `PUT /v1/boards/{board}/players/{player}`: sets the player's score in one ranking.
pub(super) async fn set_score(api: Arc<Api>, mut request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let player = path::player(&mut request)?;
    let allowed = &["score", "metadata", "if_score"];
    // The router has refused any other value than `*`.
    let only_new = request.headers().contains_key(IF_NONE_MATCH);
    let (season, mut params, mut writing) =
        WriteOptions::parse_with_season(request, allowed, api.request_timeout).await?;
    let keeps_metadata = !params.has("metadata");
    let sent = ParsedScore::from_params_for_player(player, &mut params)?
        .normalize_player_name(&api, writing.deadline)
        .await?;
    let season = season.as_deref().filter(|season| *season != ALL);
    let (if_score, mut veto) = (params.score("if_score")?, None);
    if if_score.is_some() && (only_new || writing.condition != Condition::Always) {
        return Err(Problem::client_error(
            Code::ConflictingParameters,
            "Give `if_score` or a condition in a header, not both.",
        ));
    }
    // A command has one condition, and each of these needs it.
    if only_new && writing.player_tag.is_some() {
        let detail = "Give If-None-Match or the player's tag, not both.";
        return Err(Problem::client_error(Code::ConflictingParameters, detail));
    }
    if only_new || if_score.is_some() {
        // A change just before this must count, also on a node that lags.
        let state =
            api.raft.read_within(Consistency::Linearizable, writing.deadline.remaining()).await;
        let state = state.map_err(Problem::from_read_error)?;
        match expect_score(state.board(&board), season, &sent.player, if_score) {
            Err(other) => veto = Some(other),
            // The state checks again, because a score may come between this read and the entry.
            Ok(digest) if writing.condition == Condition::Always => {
                writing.condition = Condition::OneOf(vec![digest]);
            }
            Ok(_) => {}
        }
    }
    let score = sent.to_submission();
    let action = Action::SetScore { board: board.as_str(), season, score, keeps_metadata };
    let decided = writing.propose_with_veto(&api, action, veto).await?;
    let receipt = sent.receipt_or_problem(&decided, &board);
    match (receipt, decided.response.outcome()) {
        (Ok(receipt), _) => Ok(decided.respond(&receipt)),
        (Err(problem), Err(Refusal::PlayerBanned)) => Err(problem.append_detail(
            "To correct a score that the ban keeps, POST to this player's `corrections`, or use \
             `leaderboard players correct`.",
        )),
        (Err(problem), _) => Err(explain_bounds(&api, &writing, &decided, &board, problem).await),
    }
}

/// The digest of the player's score in this ranking, if that is the `expected` one, or none as expected.
fn expect_score(
    board: Option<Board<'_>>,
    season: Option<&str>,
    player: &Player,
    expected: Option<Score>,
) -> Result<Digest, Veto> {
    // The state refuses a missing board itself. If it has come meanwhile, this digest matches nothing.
    let Some(board) = board else { return Ok(Digest::default()) };
    let season = season.map(|name| find_season(board, name)).transpose();
    let season = season.map_err(|problem| Veto { refusal: Refusal::UnknownSeason, problem })?;
    let scores = season.map_or(board.all_time(), Season::scores);
    let detail = match scores.any_row_of(player.as_str()).map(|it| it.place.score) {
        score if score == expected => return Ok(scores.score_digest(player.as_str())),
        Some(score) => match format_score(Some(board), score) {
            shown if shown == score.to_string() => format!("The player has a score of {score}."),
            shown => format!("The player has a score of {shown} (stored as {score})."),
        },
        None => "The player has no score.".to_owned(),
    };
    Err(Veto {
        refusal: Refusal::ConditionFailed,
        problem: Problem::client_error(Code::ConditionFailed, detail),
    })
}

/// A removed player.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RemovedPlayer")]
struct Removed<'a> {
    /// The name of the player.
    player: &'a str,
    /// The number of boards that had the player.
    boards: u64,
    /// After a removal from all boards: the id stays in the list of bans. Missing if it is not there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    banned: bool,
}

/// `DELETE /v1/boards/{board}/players/{player}`: removes the player from the board and its seasons,
/// or from one season.
pub(super) async fn remove_from_board(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let player = path::player(&mut request)?;
    let (season, _, writing) =
        WriteOptions::parse_with_season(request, &[], api.request_timeout).await?;
    let (name, player) = (board.as_str(), player.as_str());
    let action = match season.as_deref() {
        None => Action::RemovePlayer { board: Some(name), player },
        Some(ALL) => {
            let detail = "Without `season`, the player goes from the board and all its seasons.";
            return Err(Problem::client_error(Code::OutOfRange, detail));
        }
        Some(season) => Action::RemoveFromSeason { board: name, season, player },
    };
    let decided = writing.propose(&api, action).await?;
    let boards = boards_of_removal(&decided, &board)?;
    Ok(decided.respond(&Removed { player, boards, banned: false }))
}

/// `DELETE /v1/players/{player}`: removes the player from all boards.
pub(super) async fn remove_from_all_boards(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let player = path::player(&mut request)?;
    let (_, writing) = WriteOptions::parse(request, &[], api.request_timeout).await?;
    let player = player.as_str();
    let action = Action::RemovePlayer { board: None, player };
    let decided = writing.propose(&api, action).await?;
    let banned = writing.read_after(&api, &decided).await.is_some_and(|it| it.is_banned(player));
    match boards_of_removal(&decided, &BoardId::default()) {
        Ok(boards) => Ok(decided.respond(&Removed { player, boards, banned })),
        Err(problem) if banned => {
            Err(problem.append_detail("The id stays in the list of bans until you lift the ban."))
        }
        Err(problem) => Err(problem),
    }
}

fn boards_of_removal(decided: &WriteResult, board: &BoardId) -> Result<u64, Problem> {
    decided.applied(board, |applied| match applied {
        Applied::PlayerRemoved(boards) => Some(boards),
        _ => None,
    })
}

/// A renamed player.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RenamedPlayer")]
struct Renamed<'a> {
    /// The new name of the player.
    player: &'a str,
    /// The number of boards that have the player.
    boards: u64,
}

/// `PATCH /v1/players/{player}`: renames the player on all boards.
pub(super) async fn rename_player(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let player = path::player(&mut request)?;
    let (mut params, writing) =
        WriteOptions::parse(request, &["player"], api.request_timeout).await?;
    let to = names::normalize_name(&api, writing.deadline, params.player("player")?).await?;
    let action = Action::RenamePlayer { player: player.as_str(), to: to.as_str() };
    let decided = writing.propose(&api, action).await?;
    let boards = decided.applied(&BoardId::default(), |applied| match applied {
        Applied::PlayerRenamed(boards) => Some(boards),
        _ => None,
    })?;
    Ok(decided.respond(&Renamed { player: to.as_str(), boards }))
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let name = json!({ "$ref": "#/components/schemas/Name" });
    let score = json!({
        "type": "object",
        "properties": {
            "score": { "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX },
            "if_score": {
                "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX,
                "description": "Only replace this score. `If-Match` with the `etag` of the score also covers its metadata.",
            },
            "metadata": { "description": "Any JSON value; `null` for none. The board limits its length. If it is missing, the metadata stays." },
        },
        "required": ["score"],
        "additionalProperties": false,
    });
    let only_new = json!({ "type": "string", "enum": ["*"] });
    let set = document.operation(&routes::SET_SCORE, "setScore", "Set a player's score");
    with_season_param(set)
        .with_description(
            "Whatever the `operator` of the board is, in one ranking: that of all time, or that of \
             `season`, which may have ended. The others stay as they are.",
        )
        .header("If-None-Match", "`*`: only if the player has no score yet.", &only_new)
        .json_body(true, &score, &json!({ "corrected": { "value": { "score": 10 } } }))
        .conditional_write()
        .problem_codes(&[Code::CrossOrigin, Code::InvalidName, Code::ScoreOutOfBounds])
        .problem_codes(&[
            Code::ConflictingParameters,
            Code::MetadataTooLong,
            Code::TooManyPlayers,
            Code::SeasonSealed,
            Code::PlayerBanned,
        ])
        .json_response(StatusCode::OK, "The score is set", &Receipt::EXAMPLE)
        .finish();
    describe_removals(document, &name);
    let schema = json!({
        "type": "object", "properties": { "player": name }, "required": ["player"],
        "additionalProperties": false,
    });
    document
        .operation(&routes::RENAME_PLAYER, "renamePlayer", "Rename a player on all boards")
        .with_description(
            "Scores and places stay, also among equal scores and in seasons that have ended.",
        )
        .json_body(true, &schema, &json!({ "new name": { "value": { "player": "alicia" } } }))
        .conditional_write()
        .problem_codes(&[Code::CrossOrigin, Code::InvalidName, Code::PlayerExists])
        .problem_codes(&[Code::PlayerBanned])
        .json_response(
            StatusCode::OK,
            "The player was renamed",
            &Renamed { player: "alicia", boards: 1 },
        )
        .finish();
}

fn describe_removals(document: &mut Document, name: &serde_json::Value) {
    let removed = Removed { player: "alice", boards: 1, banned: false };
    let season = "Remove the player only from this season: `day`, `week`, `month`, `current`, or a \
        season's name.";
    document
        .operation(&routes::REMOVE_PLAYER, "removePlayer", "Remove a player from a board")
        .with_description(
            "Also from all seasons, including those that have ended, unless `season` is given.",
        )
        .query("season", season, name)
        .conditional_write()
        .problem_codes(&[
            Code::CrossOrigin,
            Code::InvalidName,
            Code::OutOfRange,
            Code::UnknownSeason,
            Code::SeasonSealed,
        ])
        .json_response(StatusCode::OK, "The player was removed", &removed)
        .finish();
    document
        .operation(
            &routes::REMOVE_PLAYER_EVERYWHERE,
            "removePlayerEverywhere",
            "Remove a player from all boards",
        )
        .with_description("Also from seasons that have ended. In a sealed one the row stays, without name and metadata. A ban stays, with the id and without its reason.")
        .conditional_write()
        .problem_codes(&[Code::CrossOrigin])
        .json_response(StatusCode::OK, "The player was removed", &removed)
        .finish();
}
