//! Submission of scores: `POST /v1/boards/{board}/scores`, with one score or with a *batch* of
//! them.
//!
//! `submit` parses the scores, normalizes the players' names, proposes one log entry, and turns its
//! outcomes into the response. The items of a batch are its *rows*. An invalid or refused row does
//! not affect the others. Invalid rows never reach the log, but keep their place among the results.
//!
//! A score counts in the board's ranking of all time and in its open *seasons*, such as the current
//! day and week.
//!
//! Handlers share their threads with Raft, and a batch takes a while to parse and to render. So
//! that work runs in a *time slice*, which may first wait until Raft has had its turn. The work is
//! in the slice for as long as it holds the `SliceGuard`.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::board::{Board, Submission};
use leaderboard_app_state::log::command::{ALL_TIME_ONLY, Action, SCORES_MAX};
use leaderboard_app_state::outcome::{Applied, Outcome, Refusal};
use leaderboard_app_state::rules::{SeasonName, SeasonNameError};
use leaderboard_app_state::spelling::confusable_reason;
use leaderboard_app_state::types::{BoardId, Player, Score};
use raft_grpc::LogPosition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::names;
use super::seasons::{SeasonRank, open_season_ranks};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::{not_understood, refusal_to_problem};
use crate::rest::common::request::Deadline;
use crate::rest::common::response::json;
use crate::rest::common::write::{WriteOptions, WriteResult, mark_idempotency_unrecorded};
use crate::time_slice::{SliceGuard, Work};

/// The result of a submitted score.
#[derive(Serialize, JsonSchema)]
pub(super) struct Receipt<'a> {
    /// The log index of the entry that decided the result.
    index: u64,
    /// The term of that entry.
    term: u64,
    /// The name of the player.
    player: &'a str,
    /// The score before; `null` if the player is new.
    previous: Option<i64>,
    /// The score now. The board's `operator` computes it from the previous and the submitted score.
    score: i64,
    /// Whether the player's score is better than before.
    improved: bool,
    /// The rank now; `null` if the board has no room for the player.
    rank: Option<u64>,
    /// The number of players on the board now.
    of: u64,
    /// With `season_ranks`: the open seasons that have the player, just after the write.
    #[serde(skip_serializing_if = "Option::is_none")]
    seasons: Option<Vec<SeasonRank<'a>>>,
}

impl<'a> Receipt<'a> {
    /// Adds the player's ranks in the open seasons of `board`. Without a board, they are left out.
    fn with_season_ranks(self, board: Option<Board<'a>>) -> Self {
        Self { seasons: board.map(|board| open_season_ranks(board, self.player)), ..self }
    }
}

impl Receipt<'static> {
    pub(super) const EXAMPLE: Self = Self {
        index: 7,
        term: 1,
        player: "alice",
        previous: None,
        score: 10,
        improved: true,
        rank: Some(1),
        of: 3,
        seasons: None,
    };
}

/// A refused score. It does not affect the others of the request.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RefusedScore")]
struct Refused<'a> {
    /// The name of the player as it was sent; `null` if there was none.
    player: Option<&'a str>,
    /// The reason.
    error: Reason,
}

/// The reason for refusing a score, with the fields of `Problem`.
#[derive(Serialize, JsonSchema)]
pub(super) struct Reason {
    /// The kind of problem as a word that never changes, for programs.
    code: &'static str,
    /// The kind of problem in a few words.
    title: &'static str,
    /// An explanation of this case, for people.
    detail: String,
}

/// The result of one of several scores.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Settled<'a> {
    Counted(Receipt<'a>),
    Refused(Refused<'a>),
}

/// The results of several scores.
#[derive(Serialize, JsonSchema)]
struct Results<'a> {
    /// One result for each submitted score, in the same order.
    results: Vec<Settled<'a>>,
}

/// The answer to one score or to several.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Told<'a> {
    One(Receipt<'a>),
    Several(Results<'a>),
}

/// A score as it was sent.
pub(super) struct ParsedScore {
    pub(super) player: Player,
    score: Score,
    metadata: Option<String>,
}

/// A score that cannot count, whatever the state of the board is.
struct InvalidScore {
    player: Option<String>,
    problem: Problem,
}

impl InvalidScore {
    /// `item` is the JSON of the score.
    fn new(problem: Problem, item: &str) -> Self {
        /// Reads only the player, for the result. Parsed into a tree, the other members could take
        /// a hundred times the memory of their JSON.
        #[derive(Deserialize)]
        struct Named {
            player: String,
        }
        // serde would also read a struct from an array.
        let is_object = item.starts_with('{');
        let player = match serde_json::from_str::<Named>(item) {
            Ok(named) if is_object => Some(named.player),
            _ => None,
        };
        Self { player, problem }
    }

    fn to_batch_result(&self) -> Settled<'_> {
        let Self { player, problem } = self;
        Settled::Refused(Refused {
            player: player.as_deref(),
            error: Reason::from_problem(problem),
        })
    }
}

impl ParsedScore {
    /// The parameters of one score.
    const NAMES: &'static [&'static str] = &["player", "score", "metadata"];

    pub(super) fn from_params(params: &mut Params) -> Result<Self, Problem> {
        let player = params.player("player")?;
        Self::from_params_for_player(player, params)
    }

    /// Parses the usual form of a score: a valid `player` and `score`, and nothing else. This is
    /// several times faster than [`Self::from_params`]. On `None`, the caller falls back to that
    /// function, which knows all other forms and can say what is wrong.
    fn parse_fast(json: &str) -> Option<Self> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct PlainScore<'a> {
            player: &'a str,
            score: i64,
        }
        // serde would also read a struct from an array.
        if !json.starts_with('{') {
            return None;
        }
        let PlainScore { player, score } = serde_json::from_str(json).ok()?;
        Self::without_metadata(player, score)
    }

    /// `None` if the name or the score is not valid.
    pub(super) fn without_metadata(player: &str, score: i64) -> Option<Self> {
        Some(Self { player: Player::new(player).ok()?, score: Score::new(score)?, metadata: None })
    }

    /// Parses the score of a player whose name is known.
    pub(super) fn from_params_for_player(
        player: Player,
        params: &mut Params,
    ) -> Result<Self, Problem> {
        let score = params.score("score")?.ok_or_else(|| params.missing_error("score"))?;
        let metadata = params.metadata("metadata")?;
        Ok(Self { player, score, metadata })
    }

    /// The same score, with the name under which the state knows the player. An existing player's
    /// name stays as it is. A new player's name is composed (Unicode NFC), and is refused if people
    /// could confuse it with another.
    pub(super) async fn normalize_player_name(
        self,
        api: &Api,
        deadline: Deadline,
    ) -> Result<Self, Problem> {
        let player = names::normalize_name(api, deadline, self.player).await?;
        Ok(Self { player, ..self })
    }

    pub(super) fn to_submission(&self) -> Submission<'_> {
        let Self { player, score, metadata } = self;
        Submission { player: player.as_str(), score: *score, metadata: metadata.as_deref() }
    }

    /// The receipt for a request that had only this score, or the problem if the score was refused.
    pub(super) fn receipt_or_problem(
        &self,
        decided: &WriteResult,
        board: &BoardId,
    ) -> Result<Receipt<'_>, Problem> {
        self.to_receipt(decided.response.outcome(), decided.position(), board)
            .map_err(|problem| decided.add_position_to_problem(problem))
    }

    fn to_receipt(
        &self,
        outcome: Outcome,
        position: LogPosition,
        board: &BoardId,
    ) -> Result<Receipt<'_>, Problem> {
        let (improved, receipt) = match outcome {
            Ok(Applied::Improved(receipt)) => (true, receipt),
            Ok(Applied::NotImproved(receipt)) => (false, receipt),
            // A submission has no other kind of success.
            Ok(_) => return Err(not_understood()),
            Err(refusal) => return Err(refusal_to_problem(refusal, board)),
        };
        Ok(Receipt {
            index: position.index.0,
            term: position.term.0,
            player: self.player.as_str(),
            previous: receipt.previous.map(Score::get),
            score: receipt.score.get(),
            improved,
            // Rank 0 means that the board has no room for the player.
            rank: if receipt.rank == 0 { None } else { Some(receipt.rank) },
            of: receipt.of,
            seasons: None,
        })
    }

    /// The result for one score of a batch. `board_after` is the board after the write, if the
    /// result shall have the ranks in its seasons.
    fn to_batch_result<'a>(
        &'a self,
        outcome: Outcome,
        position: LogPosition,
        board: &BoardId,
        board_after: Option<Board<'a>>,
    ) -> Settled<'a> {
        match self.to_receipt(outcome, position, board) {
            Ok(receipt) => Settled::Counted(receipt.with_season_ranks(board_after)),
            Err(problem) => {
                let player = Some(self.player.as_str());
                Settled::Refused(Refused { player, error: Reason::from_problem(&problem) })
            }
        }
    }
}

/// `POST /v1/boards/{board}/scores`: submits one score, or several that are decided independently.
pub(super) async fn submit(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let allowed =
        &["player", "score", "metadata", "scores", "season", "all_time_only", "season_ranks"];
    let (mut params, writing) = WriteOptions::parse(request, allowed, api.request_timeout).await?;
    let season_name = params.text("season")?;
    let is_all_time_only = params.boolean("all_time_only")?.unwrap_or(false);
    let season = target_season(season_name, is_all_time_only)?;
    let wants_ranks = params.boolean("season_ranks")?.unwrap_or(false);

    // A batch is parsed in a time slice. The slice ends before the request waits for anything else.
    let slice = if params.has("scores") {
        Some(enter_slice_for_list(&api, writing.deadline).await?)
    } else {
        None
    };
    let rows = read_batch(&mut params)?;
    drop(slice);
    if let Some(rows) = rows {
        let rows = normalize_player_names(&api, &writing, rows).await?;
        return submit_batch(
            &api,
            // The check whether an idempotency key may have expired depends on the batch's size.
            &writing.for_batch(rows.len()),
            &board,
            season.as_deref(),
            &rows,
            wants_ranks,
        )
        .await;
    }

    // The request has a single score.
    let sent = ParsedScore::from_params(&mut params)?
        .normalize_player_name(&api, writing.deadline)
        .await?;
    let scores = vec![sent.to_submission()];
    let action = Action::Submit { board: board.as_str(), season: season.as_deref(), scores };
    let decided = writing.propose(&api, action).await?;

    // The outcome lacks the ranks in the seasons, so they are read from the state. If that read
    // fails, the response leaves them out: the score has counted, and must not look like a failure.
    let state = if wants_ranks { Box::pin(writing.read_after(&api, &decided)).await } else { None };
    let board_after = state.as_ref().and_then(|state| state.board(&board));
    let receipt = sent.receipt_or_problem(&decided, &board)?.with_season_ranks(board_after);
    Ok(decided.respond(&Told::One(receipt)))
}

/// Waits for a time slice in which to parse a list, such as a batch of scores.
pub(super) async fn enter_slice_for_list(
    api: &Api,
    deadline: Deadline,
) -> Result<SliceGuard<'_>, Problem> {
    let detail = "Too many lists of scores are waiting at this node; try again in a second.";
    let slice = Box::pin(api.slicer.enter(Work::List, deadline.remaining())).await;
    slice.ok_or_else(|| Problem::retryable(Code::Overloaded, detail))
}

/// Does for a batch what `normalize_player_name` does for one score. A score whose name is refused
/// becomes invalid.
async fn normalize_player_names(
    api: &Api,
    writing: &WriteOptions,
    mut rows: Vec<Result<ParsedScore, InvalidScore>>,
) -> Result<Vec<Result<ParsedScore, InvalidScore>>, Problem> {
    // In most requests no name needs a change, and then the names are not copied.
    if rows.iter().flatten().all(|sent| confusable_reason(sent.player.as_str()).is_none()) {
        return Ok(rows);
    }

    let players = rows.iter().flatten().map(|sent| sent.player.clone()).collect();
    let mut players = names::normalize_names(api, writing.deadline, players).await?.into_iter();
    for row in &mut rows {
        let Ok(sent) = row else { continue };
        match players.next().expect("there is one for each score") {
            Ok(player) => sent.player = player,
            Err(problem) => {
                *row = Err(InvalidScore { player: Some(sent.player.as_str().to_owned()), problem });
            }
        }
    }
    Ok(rows)
}

/// Proposes the valid scores of a batch in one entry, and responds with a result for every row.
async fn submit_batch(
    api: &Api,
    writing: &WriteOptions,
    board: &BoardId,
    season: Option<&str>,
    rows: &[Result<ParsedScore, InvalidScore>],
    wants_ranks: bool,
) -> Result<Response, Problem> {
    let scores: Vec<_> = rows.iter().flatten().map(ParsedScore::to_submission).collect();
    // Without a valid score there is nothing to propose. So the log does not record the request's
    // idempotency key, and a header tells the client that.
    if scores.is_empty() {
        let results =
            rows.iter().filter_map(|row| row.as_ref().err()).map(InvalidScore::to_batch_result);
        let response = json(&Told::Several(Results { results: results.collect() }));
        return Ok(mark_idempotency_unrecorded(response));
    }

    // While an import runs, batches are slowed down to make way for it. The permit is held until
    // the batch is decided.
    let permit = api.pacing.make_way_for_imports(scores.len(), writing.deadline).await?;
    let decided =
        writing.propose(api, Action::Submit { board: board.as_str(), season, scores }).await?;
    drop(permit);

    // The response is rendered in a time slice. If the state cannot be read in time, the response
    // lacks the ranks in the seasons.
    if wants_ranks
        && let Some((state, _slice)) =
            Box::pin(writing.read_after_in_slice(api, &decided, Work::List)).await
    {
        return batch_response(rows, &decided, board, state.board(board));
    }
    let _slice = api.slicer.enter_for_answer(Work::List).await;
    batch_response(rows, &decided, board, None)
}

/// The response with a result for each row. With `board_after`, the board after the write, the
/// results also have the ranks in its seasons.
fn batch_response(
    rows: &[Result<ParsedScore, InvalidScore>],
    decided: &WriteResult,
    board: &BoardId,
    board_after: Option<Board<'_>>,
) -> Result<Response, Problem> {
    // Only the valid rows were proposed. The entry has one outcome for each, in the same order.
    let mut outcomes = decided.per_score(board)?.iter().copied();
    let results = rows.iter().map(|row| match row {
        Ok(sent) => {
            let outcome = outcomes.next().unwrap_or(Err(Refusal::Unreadable));
            sent.to_batch_result(outcome, decided.position(), board, board_after)
        }
        Err(invalid) => invalid.to_batch_result(),
    });
    Ok(decided.respond(&Told::Several(Results { results: results.collect() })))
}

impl Reason {
    pub(super) fn from_problem(problem: &Problem) -> Self {
        let (code, detail) = problem.code_and_detail();
        let (_, code, title) = code.describe();
        Self { code, title, detail: detail.to_owned() }
    }
}

/// Parses the items of `scores`; `None` if the request lacks that parameter. An invalid item does
/// not affect the others.
fn read_batch(
    params: &mut Params,
) -> Result<Option<Vec<Result<ParsedScore, InvalidScore>>>, Problem> {
    // Each item goes to `parse_fast` first, and to `from_params` if that fails. If both fail, the
    // item becomes an `InvalidScore`.
    let rows = params.map_objects(
        "scores",
        SCORES_MAX,
        ParsedScore::NAMES,
        ParsedScore::parse_fast,
        ParsedScore::from_params,
        InvalidScore::new,
    )?;
    if rows.is_some() && ParsedScore::NAMES.iter().any(|name| params.has(name)) {
        return Err(Problem::client_error(
            Code::ConflictingParameters,
            "Put `player`, `score` and `metadata` into the items of `scores`, not beside it.",
        ));
    }
    Ok(rows)
}

/// The `season` of a command, from the two parameters that choose it:
///
/// - `None`: the scores count in all open rankings.
/// - The name of a season: the scores count only if that season is still open.
/// - `ALL_TIME_ONLY`: the scores count in no season, only in the ranking of all time.
pub(super) fn target_season(
    season: Option<String>,
    is_all_time_only: bool,
) -> Result<Option<String>, Problem> {
    match season {
        None if is_all_time_only => Ok(Some(ALL_TIME_ONLY.to_owned())),
        None => Ok(None),
        Some(_) if is_all_time_only => Err(Problem::client_error(
            Code::ConflictingParameters,
            "Give `season` or `all_time_only`, not both.",
        )),
        Some(name) => {
            validate_season_name(&name)?;
            Ok(Some(name))
        }
    }
}

/// Checks the parameter `season`, which keeps a late score out of the next season. An alias such as
/// `week` is refused: it always means whichever season is open, so it would keep nothing out.
fn validate_season_name(name: &str) -> Result<(), Problem> {
    let detail = match SeasonName::new(name) {
        Ok(_) => return Ok(()),
        Err(SeasonNameError::Name(error)) => format!("`season` {error}."),
        // Names that begin with a digit, such as `2026-W51`, are reserved for the calendar's
        // seasons. Nobody can give a season such a name, but a score may be meant for one.
        Err(SeasonNameError::Reserved) if name.starts_with(|c: char| c.is_ascii_digit()) => {
            return Ok(());
        }
        Err(SeasonNameError::Reserved) => {
            "`season` must be the season's own name, as in 2026-W51, which `/seasons` lists: it \
             keeps a late score out of the next season. Without it, a score counts in all open ones."
                .to_owned()
        }
    };
    Err(Problem::client_error(Code::InvalidName, detail))
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let name = json!({ "$ref": "#/components/schemas/Name" });
    let score = json!({
        "player": name,
        "score": { "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX },
        "metadata": { "description": "Any JSON value; `null` for none. The board limits its length." },
    });
    let object = |properties: &Value, required| {
        json!({
            "type": "object", "properties": properties, "required": required,
            "additionalProperties": false,
        })
    };

    let mut one = score.clone();
    one["season"] = name.clone();
    one["all_time_only"] =
        json!({ "type": "boolean", "description": "Count in no season: for old data." });
    one["season_ranks"] =
        json!({ "type": "boolean", "description": "Add the ranks in the open seasons." });

    let items = object(&score, &["player", "score"][..]);
    let several = json!({
        "scores": { "type": "array", "items": items, "minItems": 1, "maxItems": SCORES_MAX },
        "season": name,
        "all_time_only": one["all_time_only"],
        "season_ranks": one["season_ranks"],
    });

    let schema =
        json!({ "oneOf": [object(&one, &["player", "score"]), object(&several, &["scores"])] });
    let examples = json!({
        "one": { "value": { "player": "alice", "score": 10, "metadata": { "car": "red" } } },
        "several": { "value": { "scores": [{ "player": "alice", "score": 10 }, { "player": "bob", "score": 7 }] } },
    });
    document
        .operation(&routes::SUBMIT_SCORES, "submitScores", "Submit scores")
        .with_description(
            "Submit one score, or up to 1,000 in `scores`. Each is judged separately: if one \
             is malformed or breaks a rule of the board, its result says so, and the others count. With `season`, scores count only while that season is open, and the results refer to it.",
        )
        .json_body(true, &schema, &examples)
        .conditional_write()
        .problem_codes(&[
            Code::ConflictingParameters,
            Code::SeasonOver,
            Code::NodesDiffer,
            Code::PlayerBanned,
            Code::ScoreOutOfBounds,
            Code::MetadataTooLong,
        ])
        .json_response(StatusCode::OK, "The result of the score, or of each score", &Told::One(Receipt::EXAMPLE))
        .finish();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fast_score_parser_matches_full_parser() {
        let players =
            [r#""a""#, r#""é ""#, r#""a\n""#, r#""\u0061""#, r#""""#, "\"\u{7f}\"", "1", "null"];
        let scores =
            ["7", "-7", "-0", "7.0", "7.5", "1e2", "9223372036854775807", r#""7""#, "null"];
        let mut taken = 0;
        for (player, score) in players.iter().flat_map(|it| scores.map(|score| (it, score))) {
            assert!(ParsedScore::parse_fast(&format!("[{player},{score}]")).is_none());
            for more in ["", r#","score":1"#, r#","metadata":1"#, r#","other":1"#] {
                let json = format!(r#"{{"score":{score}, "player":{player}{more}}}"#);
                let Some(plain) = ParsedScore::parse_fast(&json) else { continue };
                let mut params = Params::new(ParsedScore::NAMES);
                params.add_json(json.as_bytes()).unwrap();
                assert_eq!(
                    plain.to_submission(),
                    ParsedScore::from_params(&mut params).unwrap().to_submission()
                );
                taken += 1;
            }
        }
        assert_eq!(taken, 4);
    }
}
