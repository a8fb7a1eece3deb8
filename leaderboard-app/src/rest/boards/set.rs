//! Creates a board, or changes its rules.

use std::sync::Arc;

use http::StatusCode;
use http::header::IF_NONE_MATCH;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::board::Board;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Presence};
use leaderboard_app_state::outcome::{Applied, Refusal};
use leaderboard_app_state::rules::RulesChange;
use leaderboard_app_state::spelling::confusable_reason;
use leaderboard_app_state::text::format_score_as;
use leaderboard_app_state::types::BoardId;
use leaderboard_app_state::version::Version;
use raft_grpc::Consistency;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::rules;
use super::seasons::EffectsJson;
use crate::rest::common::api::Api;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::write::{Veto, WriteOptions, WriteResult};

/// The result of creating or changing a board.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "BoardSet")]
struct Set<'a> {
    /// The name of the board.
    board: &'a str,
    /// Whether the board is new.
    created: bool,
    #[serde(flatten)]
    effects: EffectsJson<'a>,
}

/// `PUT /v1/boards/{board}`: creates the board, or changes the given rules.
pub(super) async fn put_board(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    // The router has refused any other value than `*`.
    let only_creates = request.headers().contains_key(IF_NONE_MATCH);
    let presence = if only_creates { Presence::Absent } else { Presence::Either };
    let change = BoardChange::parse(&api, request, presence).await?;
    let BoardChange { board, rules, writing, .. } = &change;

    let veto = check_if_new(&api, writing, board).await?;
    let mut decided = change.propose(&api, veto).await?;

    // The key may be that of this very request, as a release up to 0.2.0 has logged it.
    if decided.response.outcome() == Err(Refusal::KeyReused) {
        let refused = Consistency::AtLeast(decided.position().index);
        let state = api.raft.read_within(refused, writing.deadline.remaining()).await;
        drop(state.map_err(Problem::from_read_before_write)?);
        let rules = rules.clone().replacing(&rules::defaults_of(board, Version::BASE));
        let logged = Action::SetBoard { board: board.as_str(), presence, rules };
        decided = writing.recall(&api, logged).await.unwrap_or(decided);
    }
    board_set_response(&decided, board)
}

/// `PATCH /v1/boards/{board}`: changes only the given rules.
pub(super) async fn patch_board(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let change = BoardChange::parse(&api, request, Presence::Present).await?;
    board_set_response(&change.propose(&api, None).await?, &change.board)
}

/// A parsed `PUT` or `PATCH`.
struct BoardChange {
    board: BoardId,
    presence: Presence,
    rules: RulesChange,
    writing: WriteOptions,
    /// The cluster's version of commands when the request came.
    cluster: Version,
}

impl BoardChange {
    async fn parse(api: &Api, request: Request, presence: Presence) -> Result<Self, Problem> {
        let board = path::board(&request)?;
        let (mut params, mut writing) =
            WriteOptions::parse(request, rules::FIELDS, api.request_timeout).await?;
        writing.overrides.reinterprets_scores =
            params.boolean(rules::REINTERPRET_SCORES)?.unwrap_or(false);
        let cluster = writing.cluster_version(api).await?;
        let defaults = rules::defaults_of(&board, cluster);
        let mut rules = rules::parse(&mut params, &defaults, api.raft.time())?;
        // Before version 11, `seasons_kept` is the number of named seasons too.
        if !cluster.keeps_named_seasons_apart() && rules.named_seasons_kept == rules.seasons_kept {
            rules.named_seasons_kept = None;
        }
        Ok(Self { board, presence, rules, writing, cluster })
    }

    async fn propose(&self, api: &Api, veto: Option<Veto>) -> Result<WriteResult, Problem> {
        let Self { board, presence, rules, writing, .. } = self;
        let veto = match veto {
            None => self.check_unit_before_version_11(api).await?,
            veto => veto,
        };
        let action =
            Action::SetBoard { board: board.as_str(), presence: *presence, rules: rules.clone() };
        let decided = writing.propose_with_veto(api, action, veto).await?;

        // The record of a refusal has no details, so they come from the state.
        if decided.response.outcome() == Err(Refusal::BoardNotEmpty)
            && let Some(state) = writing.read_after(api, &decided).await
            && let Some(problem) = self.refusal_of_other_unit(&state)
        {
            return Err(decided.add_position_to_problem(problem));
        }
        Ok(decided)
    }

    /// Version 10 of commands lets `decimals` change in any case. While a cluster is held there,
    /// this read has to do. It misses only a first score that arrives before the entry.
    async fn check_unit_before_version_11(&self, api: &Api) -> Result<Option<Veto>, Problem> {
        if self.cluster.has_overrides() || self.presence == Presence::Absent {
            return Ok(None);
        }
        let state =
            api.raft.read_within(Consistency::Linearizable, self.writing.deadline.remaining());
        let state = state.await.map_err(Problem::from_read_before_write)?;
        let problem = self.refusal_of_other_unit(&state);
        Ok(problem.map(|problem| Veto { refusal: Refusal::BoardNotEmpty, problem }))
    }

    /// The refusal, if the change would give scores another unit without saying so.
    fn refusal_of_other_unit(&self, state: &Leaderboard) -> Option<Problem> {
        let board = state.board(&self.board)?;
        if self.writing.overrides.reinterprets_scores
            || !board.would_reinterpret_scores(&self.rules)
        {
            return None;
        }
        let old = board.rules();
        let new = self.rules.applied_to(old);
        let best = best_score(board)?;
        // An export has stored units, so each further decimal is a factor of 10.
        let more_precision = match new.decimals.checked_sub(old.decimals) {
            Some(further) => format!(
                "For more precision, export the board, and import the file into a new board with these \
                 decimals, with a scale of {} and for all time only. ",
                10_u64.pow(further.into())
            ),
            None => String::new(),
        };
        let detail = format!(
            "The board has scores, and other `decimals` would change what they mean: the best, {}, \
             would become {}, in sealed seasons too. {more_precision}\
             Only if the second reading is the right \
             one, add `\"{}\": true`, under a new idempotency key.",
            format_score_as(best, old.format, old.decimals),
            format_score_as(best, new.format, new.decimals),
            rules::REINTERPRET_SCORES,
        );
        Some(Problem::client_error(Code::BoardNotEmpty, detail))
    }
}

/// The first score of the first ranking that has any, be it a hidden one.
fn best_score(board: Board<'_>) -> Option<i64> {
    let mut rows =
        board.rankings().flat_map(|(_, scores)| scores.rows_at(0).chain(scores.hidden_rows()));
    rows.next().map(|row| row.place.score.get())
}

/// Whether the board is new, and there are as many boards as this node allows. Nodes may have
/// different limits, so this is no part of the replicated state: requests that arrive at the same
/// moment can exceed the limit by a few boards.
fn exceeds_board_limit(api: &Api, state: &Leaderboard, board: &BoardId) -> bool {
    state.boards().len() >= api.boards_max && state.board(board).is_none()
}

/// Checks the name and the number of boards, unless this one exists.
pub(super) async fn check_if_new(
    api: &Api,
    writing: &WriteOptions,
    board: &BoardId,
) -> Result<Option<Veto>, Problem> {
    let state = writing.read_stale(api).await?;
    let (is_new, is_too_many) =
        (state.board(board).is_none(), exceeds_board_limit(api, &state, board));
    if let Some(why) = confusable_reason(board.as_str())
        && is_new
    {
        return Err(Problem::client_error(
            Code::InvalidName,
            format!("The name of the new board {why}."),
        ));
    }
    Ok(is_too_many.then(|| {
        let refusal = Refusal::TooManyBoards;
        Veto { refusal, problem: refusal_to_problem(refusal, board) }
    }))
}

fn board_set_response(decided: &WriteResult, board: &BoardId) -> Result<Response, Problem> {
    let created = decided.applied(board, |applied| Some(applied == Applied::BoardCreated))?;
    let mut response = decided.respond(&Set {
        board: board.as_str(),
        created,
        effects: EffectsJson::from_write_result(decided),
    });
    if created {
        *response.status_mut() = StatusCode::CREATED;
    }
    Ok(response)
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let set = |created| Set { board: "sprint", created, effects: EffectsJson::default() };
    let schema = rules::schema(document);
    let schema = document.define_schema("Rules", schema);
    let only_new = json!({ "type": "string", "enum": ["*"] });
    let refusals = &[Code::CrossOrigin, Code::InvalidName, Code::InvalidRules, Code::BoardNotEmpty];
    let more = &[Code::BoardOfVotes, Code::SeasonOver, Code::TooManyPlayers, Code::TooManyBoards];
    document
        .operation(&routes::SET_BOARD, "setBoard", "Create a board, or change some of its rules")
        .with_description("Missing rules stay as they are; a new board gets their defaults. `null` resets a rule.")
        .header("If-None-Match", "`*`: only create a new board.", &only_new)
        .json_body(true, &schema, &rules::openapi_examples())
        .conditional_write()
        .problem_codes(refusals)
        .problem_codes(more)
        .problem_codes(&[Code::BoardExists])
        .json_response(StatusCode::CREATED, "Created", &set(true))
        .json_response(StatusCode::OK, "Changed", &set(false))
        .finish();
    document
        .operation(&routes::CHANGE_BOARD, "changeBoard", "Change some rules of a board")
        .with_description("Missing rules stay as they are. `null` resets a rule.")
        .json_body(true, &schema, &rules::openapi_examples())
        .conditional_write()
        .problem_codes(refusals)
        .problem_codes(more)
        .json_response(StatusCode::OK, "Changed", &set(false))
        .finish();
}
