//! Changes of a board: how the request is parsed, the change proposed, and the response made.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::headers::IDEMPOTENCY_RECORDED;
use leaderboard_app_http::protection::PlayerToken;
use leaderboard_app_state::idempotency::IdempotencyKey;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::admin::{self, AdminChange, AdminReply, Effects};
use leaderboard_app_state::log::change::Change;
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::reply::{Outcome, Refusal, Replies};
use leaderboard_app_state::types::{self, BoardId};
use raft_grpc::{Consistency, LogPosition, NotApplied, ReadError, ReadGuard};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::api::Api;
use super::params::Params;
use super::problem::{Code, Problem};
use super::request::{Deadline, MediaType};
use super::response::{json, mark_replayed, set_position_headers};
use super::{etag, memory, request};

/// The options that all changes have in common.
#[derive(Clone)]
pub(crate) struct WriteOptions {
    pub(crate) key: Option<IdempotencyKey>,
    condition: Condition,
    pub(crate) deadline: Deadline,
    token: Option<Arc<PlayerToken>>,
}

impl WriteOptions {
    /// Parses options and body, as [`read_object`] does; `timeout` is for requests that set none.
    pub(crate) async fn parse(
        request: Request,
        allowed: &'static [&'static str],
        timeout: Duration,
    ) -> Result<(Params, Self), Problem> {
        let (_, params, writing) = Self::parse_with_query(request, &[], allowed, timeout).await?;
        Ok((params, writing))
    }

    /// The same for a change of one ranking, with the season in the query; `None` if there is none.
    pub(crate) async fn parse_with_season(
        request: Request,
        allowed: &'static [&'static str],
        timeout: Duration,
    ) -> Result<(Option<String>, Params, Self), Problem> {
        let (mut query, params, writing) =
            Self::parse_with_query(request, &["season"], allowed, timeout).await?;
        let season = query.text("season")?;
        if let Some(error) = season.as_deref().and_then(|season| types::checked(season).err()) {
            return Err(Problem::client_error(Code::InvalidName, format!("`season` {error}.")));
        }
        Ok((season, params, writing))
    }

    async fn parse_with_query(
        request: Request,
        in_query: &'static [&'static str],
        allowed: &'static [&'static str],
        timeout: Duration,
    ) -> Result<(Params, Params, Self), Problem> {
        let (head, body) = request.into_parts();
        let writing = Self::from_head(&head, timeout)?;
        let query = Params::from_query(head.uri.query(), in_query)?;
        let params = read_object(&head.headers, body, writing.deadline, allowed).await?;
        Ok((query, params, writing))
    }

    /// Parses the options in the headers; `timeout` is for requests that set none.
    pub(crate) fn from_head(head: &Parts, timeout: Duration) -> Result<Self, Problem> {
        let (headers, token) = (&head.headers, head.extensions.get::<Arc<PlayerToken>>().cloned());
        let deadline = Deadline::from_headers(headers, timeout)?;
        let mut key = request::idempotency_key(headers)?;
        if let (Some(key), Some(token)) = (&mut key, &token) {
            let scoped = token.scoped_idempotency_key(key.as_str());
            *key = IdempotencyKey::new(&scoped).expect("letters and digits");
        }
        Ok(Self { key, condition: etag::parse_if_match(headers)?, deadline, token })
    }

    /// The options for one of several changes that a request makes, each with a key of its own. The
    /// condition is for the first only, because that changes the board.
    pub(crate) fn for_sub_request(&self, number: usize) -> Self {
        if number == 0 {
            return self.clone();
        }
        let key = self.key.as_ref().map(|key| {
            let hash = xxh3_128_with_seed(key.as_str().as_bytes(), number as u64);
            IdempotencyKey::new(&format!("import-{hash:032x}")).expect("letters and digits")
        });
        Self { key, condition: Condition::Always, ..self.clone() }
    }

    /// This node's state, however old, for a check before the change is proposed.
    pub(crate) async fn read_stale<'a>(
        &self,
        api: &'a Api,
    ) -> Result<ReadGuard<'a, Leaderboard>, Problem> {
        let state = api.raft.read_within(Consistency::Stale, self.deadline.remaining()).await;
        state.map_err(|error| {
            let why = match error {
                ReadError::Timeout => NotApplied::Timeout,
                _ => NotApplied::ShuttingDown,
            };
            Problem::from_write_error(&why.into(), self.key.is_some())
        })
    }

    /// Proposes the change, and waits until it is committed and applied.
    pub(crate) async fn propose(
        &self,
        api: &Api,
        change: &Change<'_>,
    ) -> Result<WriteResult, Problem> {
        let (command, records_refusal) = self.encode_command(api, change)?;
        self.reserve_memory_and_propose(api, change, command, records_refusal).await
    }

    /// Proposes a `command` that encodes the change.
    pub(crate) async fn reserve_memory_and_propose(
        &self,
        api: &Api,
        change: &Change<'_>,
        command: Bytes,
        records_refusal: bool,
    ) -> Result<WriteResult, Problem> {
        // Every submission passes here, with its final names. Tokens reach no other change.
        if let (Some(token), Change::Submit { scores, .. }) = (&self.token, change) {
            token.authorize_players(scores.iter().map(|it| it.player)).map_err(Problem::denied)?;
        }
        let _admitted =
            memory::reserve_for_write(api, change, self.key.as_ref(), self.deadline).await?;
        self.propose_encoded(api, command, records_refusal).await
    }

    /// The same, unless this node has a `veto`. That goes through the log too: another node may
    /// have accepted a copy of the request, or may still get one.
    pub(crate) async fn propose_with_local_veto(
        &self,
        api: &Api,
        change: &Change<'_>,
        veto: Option<Veto>,
    ) -> Result<WriteResult, Problem> {
        let Some(Veto { refusal, problem }) = veto else { return self.propose(api, change).await };
        if self.key.is_none() || !api.all_members_support(3) {
            return Err(problem);
        }
        let command = change.encode_v3(self.key.as_ref(), &self.condition, Some(refusal));
        self.propose_encoded(api, command, true)
            .await?
            .fail_if_vetoed(Some(Veto { refusal, problem }))
    }

    /// Proposes a change of version 5, like [`Self::propose_with_local_veto`].
    pub(crate) async fn propose_admin(
        &self,
        api: &Api,
        change: &AdminChange<'_>,
        veto: Option<Veto>,
    ) -> Result<WriteResult, Problem> {
        if !self.all_support_admin_commands(api).await? {
            return Err(version_skew_problem());
        }
        let command =
            change.encode(self.key.as_ref(), &self.condition, veto.as_ref().map(|it| it.refusal));
        self.propose_encoded(api, command, true).await?.fail_if_vetoed(veto)
    }

    /// Whether all members know version 5. They do if it is in use, also if this node has not
    /// heard from all of them since it started.
    pub(crate) async fn all_support_admin_commands(&self, api: &Api) -> Result<bool, Problem> {
        if api.all_members_support(admin::VERSION.into()) {
            return Ok(true);
        }
        // Linearizable: an older version would give `PUT` another meaning.
        let state =
            api.raft.read_within(Consistency::Linearizable, self.deadline.remaining()).await;
        Ok(state.map_err(Problem::from_read_error)?.uses_version_5())
    }

    async fn propose_encoded(
        &self,
        api: &Api,
        command: Bytes,
        records_refusal: bool,
    ) -> Result<WriteResult, Problem> {
        let has_key = self.key.is_some();
        let is_admin = admin::is_admin_command(&command);
        let applied = api.raft.propose_within(command, self.deadline.remaining()).await;
        let applied = applied.map_err(|error| Problem::from_write_error(&error, has_key))?;
        let reply = match is_admin {
            true => AdminReply::decode(&applied.response).map(|it| (it.replies, it.effects)),
            false => Replies::decode(&applied.response).map(|replies| (replies, None)),
        };
        let (replies, effects) =
            reply.map_err(|error| Problem::unreadable_reply(error, has_key))?;
        Ok(WriteResult {
            is_recorded: replies.replayed || has_key && records_refusal,
            replies,
            effects,
        })
    }

    /// Encodes the change in a version that all members know, and says whether that version records
    /// a refusal of it under the key.
    fn encode_command(&self, api: &Api, change: &Change<'_>) -> Result<(Bytes, bool), Problem> {
        let key = self.key.as_ref();
        // Version 3 adds nothing for scores.
        let is_submit = matches!(change, Change::Submit { .. });
        if !is_submit && api.all_members_support(3) {
            return Ok((change.encode_v3(key, &self.condition, None), true));
        }
        if api.all_members_support(2) {
            return Ok((change.encode_v2(key, &self.condition), is_submit));
        }
        if change.is_of_v1() && self.condition == Condition::Always {
            return Ok((change.encode(key), true));
        }
        Err(version_skew_problem())
    }
}

fn version_skew_problem() -> Problem {
    let detail = "Not all nodes have said that they know this request. Upgrade them all, and \
            start those that are down.";
    Problem::client_error(Code::NodesDiffer, detail)
}

/// A refusal by this node, for a reason that the state machine does not check and that may pass.
pub(crate) struct Veto {
    /// The record under the idempotency key.
    pub(crate) refusal: Refusal,
    /// The answer to the client.
    pub(crate) problem: Problem,
}

/// Parses the JSON object in the body, which may be missing if nothing is `allowed` in it.
pub(crate) async fn read_object(
    headers: &HeaderMap,
    body: Body,
    deadline: Deadline,
    allowed: &'static [&'static str],
) -> Result<Params, Problem> {
    let media = MediaType::from_headers(headers)?;
    let body = request::read_body(headers, body, deadline).await?;
    let mut params = Params::new(allowed);
    match media {
        _ if allowed.is_empty() && body.is_empty() => {}
        MediaType::Json => params.add_json(&body)?,
        MediaType::Undeclared | MediaType::Form => {
            return Err(Problem::client_error(
                Code::UnsupportedMediaType,
                "Send a JSON object, with `Content-Type: application/json`.",
            ));
        }
    }
    Ok(params)
}

/// The result of a change.
pub(crate) struct WriteResult {
    pub(crate) replies: Replies,
    /// The seasons that the change has ended or discarded, if that is known.
    pub(crate) effects: Option<Effects>,
    /// Whether the result is recorded under an idempotency key, even if it is a refusal.
    is_recorded: bool,
}

impl WriteResult {
    pub(crate) const fn position(&self) -> LogPosition {
        self.replies.position
    }

    fn fail_if_vetoed(self, veto: Option<Veto>) -> Result<Self, Problem> {
        match veto.filter(|veto| self.outcome() == Outcome::Refused(veto.refusal)) {
            Some(veto) => Err(self.add_position_to_problem(veto.problem)),
            None => Ok(self),
        }
    }

    /// Fails with this problem if the change was refused with a `refusal` that has another meaning
    /// for other changes.
    pub(crate) fn fail_on_refusal(
        self,
        refusal: Refusal,
        code: Code,
        detail: &str,
    ) -> Result<Self, Problem> {
        self.fail_if_vetoed(Some(Veto { refusal, problem: Problem::client_error(code, detail) }))
    }

    /// The outcome of a change that submits at most one score.
    pub(crate) fn outcome(&self) -> Outcome {
        let first = || self.replies.per_score().first().copied();
        self.replies.single().or_else(first).unwrap_or(Outcome::Unreadable)
    }

    /// The result of `take` for the only outcome, or the refusal that it returns.
    pub(crate) fn single_outcome<T>(
        &self,
        board: &BoardId,
        take: impl FnOnce(Outcome) -> Result<T, Outcome>,
    ) -> Result<T, Problem> {
        take(self.outcome())
            .map_err(|refusal| self.add_position_to_problem(refusal_to_problem(refusal, board)))
    }

    /// The refusal, with its log position.
    pub(crate) fn add_position_to_problem(&self, problem: Problem) -> Problem {
        problem
            .with_write_position(self.replies.position, self.replies.replayed)
            .with_idempotency_recorded(self.is_recorded)
    }

    /// The response with this value, if nothing was refused.
    pub(crate) fn respond(&self, value: &impl Serialize) -> Response {
        let mut response = json(value);
        set_position_headers(&mut response, self.replies.position);
        if self.replies.replayed {
            mark_replayed(&mut response);
        }
        response
    }
}

/// Why the state machine has refused a score.
pub(crate) fn score_refusal_to_problem(refusal: Outcome, board: &BoardId) -> Problem {
    match refusal {
        Outcome::Refused(Refusal::UnknownPlayer) => {
            Problem::client_error(Code::PlayerBanned, "The player is banned.")
        }
        refusal => refusal_to_problem(refusal, board),
    }
}

/// Why the state machine has refused a change.
pub(crate) fn refusal_to_problem(refusal: Outcome, board: &BoardId) -> Problem {
    let (code, detail) = match refusal {
        Outcome::UnknownBoard => (Code::UnknownBoard, format!("There is no board {board}.")),
        Outcome::KeyReused => (
            Code::IdempotencyKeyReused,
            "The Idempotency-Key was used for a different request; use a new one for each request."
                .to_owned(),
        ),
        Outcome::OutOfBounds { score, delta } => (
            Code::ScoreOutOfBounds,
            format!(
                "{delta} would exceed `bounds` or `submission_bounds` of the board; the current \
                 score is {score}."
            ),
        ),
        Outcome::Refused(refusal) => explain_refusal(refusal, board),
        _ => {
            // Nodes of a newer version may have understood it.
            let why = "This node does not understand the result: the nodes run different \
                versions. Upgrade them all";
            return Problem::unknown_outcome(Code::Internal, why, false);
        }
    };
    Problem::client_error(code, detail)
}

fn explain_refusal(refusal: Refusal, board: &BoardId) -> (Code, String) {
    use Refusal as R;
    match refusal {
        R::MetadataTooLong => (
            Code::MetadataTooLong,
            "`metadata` is longer than the `metadata_bytes_max` of the board.".to_owned(),
        ),
        R::InvalidRules => (
            Code::InvalidRules,
            "`season_until_ms` needs a `season`, and a future time in milliseconds.".to_owned(),
        ),
        R::BoardOfVotes => (
            Code::BoardOfVotes,
            format!(
                "{board} is reserved for votes: it cannot be deleted, and its operator, \
                     order, ranking and capacity cannot change."
            ),
        ),
        R::BoardNotEmpty => (
            Code::BoardNotEmpty,
            "`operator`, `order` and `ranking` can only change while the board has no scores."
                .to_owned(),
        ),
        R::SeasonOver => (
            Code::SeasonOver,
            "The season is not open: it has ended, or never was. One that has ended \
             starts again only by `:reopen`."
                .to_owned(),
        ),
        R::TooManyToDrop => (
            Code::TooManyPlayers,
            "Too many players would be removed; change `capacity` first, in steps.".to_owned(),
        ),
        R::TooManyBoards => (
            Code::TooManyBoards,
            "There are as many boards as `--boards-max` allows; delete one first.".to_owned(),
        ),
        R::BoardExists => (Code::BoardExists, format!("The board {board} already exists.")),
        R::UnknownPlayer => (
            Code::UnknownPlayer,
            "The player has no score, or the rankings spell the name otherwise.".to_owned(),
        ),
        R::ConditionFailed => (
            Code::ConditionFailed,
            "The state has changed since the one with this entity tag; read it again.".to_owned(),
        ),
        R::UnknownSeason => (
            Code::UnknownSeason,
            format!(
                "The board {board} has no such season now. A change needs its own name, as \
                 `seasons` lists it."
            ),
        ),
        R::PlayerExists => (
            Code::PlayerExists,
            "Another player has the new name, or it is banned; rename or remove that one."
                .to_owned(),
        ),
    }
}

/// Marks an answer that refuses every row without an entry in the log: a copy of the request may
/// have found other names acceptable.
pub(crate) fn mark_idempotency_unrecorded(mut answer: Response) -> Response {
    answer.headers_mut().insert(IDEMPOTENCY_RECORDED, HeaderValue::from_static("false"));
    answer
}
