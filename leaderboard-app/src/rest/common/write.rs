//! Changes of a board: how the request is parsed, the change proposed, and the response made.

use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::headers::IDEMPOTENCY_RECORDED;
use leaderboard_app_http::protection::PlayerToken;
use leaderboard_app_http::queue::Priority;
use leaderboard_app_state::idempotency::IdempotencyKey;
use leaderboard_app_state::idempotency::watermarks::Since;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Command, Overrides};
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::log::response::{self, Outcomes};
use leaderboard_app_state::outcome::{Applied, Outcome, Refusal};
use leaderboard_app_state::spelling;
use leaderboard_app_state::types::{self, BoardId};
use leaderboard_app_state::version::Version;
use raft_grpc::{Consistency, LogIndex, LogPosition, ReadGuard};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::api::Api;
use super::audit::Audit;
use super::etag::PlayerTag;
use super::params::Params;
use super::problem::{Code, Problem};
use super::refusal::{not_understood, refusal_to_problem};
use super::request::{Deadline, MediaType};
use super::response::{json, mark_replayed, set_position_headers};
use super::{etag, request};
use crate::time_slice::{StateInSlice, Work};

/// XXH3 folds its seed into a shorter input, so that other inputs give the same hash with other seeds.
const SEEDED_BYTES_MIN: usize = 17;

/// The options that all changes have in common.
#[derive(Clone)]
pub(crate) struct WriteOptions {
    pub(crate) key: Option<IdempotencyKey>,
    since: Option<Since>,
    pub(crate) condition: Condition,
    /// If the request has one, it gives the condition.
    pub(crate) player_tag: Option<PlayerTag>,
    pub(crate) overrides: Overrides,
    pub(crate) deadline: Deadline,
    token: Option<Arc<PlayerToken>>,
    pub(crate) audit: Audit,
}

impl WriteOptions {
    /// Parses options and a JSON body, which may be missing if nothing is `allowed` in it.
    /// `timeout` is for requests that set none.
    pub(crate) async fn parse(
        request: Request,
        allowed: &'static [&'static str],
        timeout: Duration,
    ) -> Result<(Params, Self), Problem> {
        let (_, params, writing) = Self::parse_with_query(request, &[], allowed, timeout).await?;
        Ok((params, writing))
    }

    /// The same for a request whose body may be missing.
    pub(crate) async fn parse_optional(
        request: Request,
        allowed: &'static [&'static str],
        timeout: Duration,
    ) -> Result<(Params, Self), Problem> {
        let (head, body) = request.into_parts();
        let writing = Self::from_head(&head, timeout)?;
        let (_, params) = Params::of_query_and_body(head.uri.query(), &[], allowed)?;
        Ok((read_object(&head.headers, body, writing.deadline, params, true).await?, writing))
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
        let (query, params) = Params::of_query_and_body(head.uri.query(), in_query, allowed)?;
        let params =
            read_object(&head.headers, body, writing.deadline, params, allowed.is_empty()).await?;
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
        let since = request::idempotency_since(headers)?
            .filter(|_| key.is_some())
            .map(|index| Since::new(index, 1));
        let audit = head.extensions.get().cloned().unwrap_or_default();
        let condition = etag::parse_if_match(headers)?;
        let overrides = Overrides::default();
        let player_tag = PlayerTag::from_headers(headers);
        Ok(Self { key, since, condition, player_tag, overrides, deadline, token, audit })
    }

    /// The options for a request with up to so many scores.
    pub(crate) fn for_batch(self, scores: usize) -> Self {
        Self { since: self.since.map(|since| Since::new(since.index, scores)), ..self }
    }

    /// The options for one of several changes that a request makes, after those at the `earlier` indexes.
    /// Each has a key of its own. The condition is for the first only, because that changes the board.
    pub(crate) async fn for_part(&self, api: &Api, earlier: &[LogIndex]) -> Result<Self, Problem> {
        let (Some(&first), Some(&previous)) = (earlier.first(), earlier.last()) else {
            return Ok(self.clone());
        };
        let mut later = Self { condition: Condition::Always, player_tag: None, ..self.clone() };
        // No copy proposes this part before the previous one is decided. So the keys that the earlier
        // parts have pushed out do not expire it.
        later.since.iter_mut().for_each(|it| it.index = it.index.max(previous));
        if let Some(key) = &mut later.key {
            let mut text = key.as_str().to_owned();
            if text.len() < SEEDED_BYTES_MIN && self.pads_key(api, first).await? {
                text = format!("{text:\0<SEEDED_BYTES_MIN$}");
            }
            let hash = xxh3_128_with_seed(text.as_bytes(), earlier.len() as u64);
            *key = IdempotencyKey::new(&format!("import-{hash:032x}")).expect("letters and digits");
        }
        Ok(later)
    }

    /// Whether an earlier copy of the request was decided, or may have been under a dropped key.
    pub(crate) fn may_be_retry(&self, state: &Leaderboard) -> bool {
        self.key.as_ref().is_some_and(|key| state.keys().knows(key))
            || self.since.is_some_and(|since| state.keys().may_have_dropped(since))
    }

    /// The result that this node has recorded for an earlier copy of the action, if any.
    ///
    /// The log does not see this copy, so it cannot refuse a further one when the key is dropped. An
    /// older key of the same request, which is dropped first, must have gone through the log for that.
    pub(crate) async fn recall(&self, api: &Api, action: Action<'_>) -> Option<WriteResult> {
        let version = api.command_version.for_write(self.deadline.remaining()).await.ok()?;
        let command = self.command(action).encode(version);
        let response = self.read_stale(api).await.ok()?.recorded_response(&command)?;
        Some(WriteResult { response, has_key: true })
    }

    fn command<'a>(&'a self, action: Action<'a>) -> Command<'a> {
        let mut command = Command::from(action);
        (command.key, command.since) = (self.key.as_ref().map(IdempotencyKey::as_str), self.since);
        command.condition = self.condition.clone();
        command.overrides = self.overrides;
        command.provenance = self.audit.provenance();
        command
    }

    /// Whether a short idempotency key is padded to [`SEEDED_BYTES_MIN`] before the keys of the later
    /// parts are hashed from it. Without padding, the parts of two requests can get the same key.
    ///
    /// A state may have keys from before version 6 of commands, which were hashed without it. A retry
    /// must derive the same keys, so the version at the entry of the request's `first` part decides.
    async fn pads_key(&self, api: &Api, first: LogIndex) -> Result<bool, Problem> {
        let state = api.raft.read_within(Consistency::AtLeast(first), self.deadline.remaining());
        Ok(state.await.map_err(Problem::from_read_before_write)?.was_raised_before(first))
    }

    /// The version in which the cluster takes commands now, also if this node lags.
    pub(crate) async fn cluster_version(&self, api: &Api) -> Result<Version, Problem> {
        let version = api.command_version.current(self.deadline.remaining()).await;
        Ok(version.map_err(Problem::from_read_before_write)?.written())
    }

    /// Makes sure that the command will be written in a version that carries all of it, or refuses it.
    async fn check_version(&self, api: &Api, action: &Action<'_>) -> Result<(), Problem> {
        let needed = if self.player_tag.is_some() { Version::V11 } else { action.version_needed() };
        if needed <= self.cluster_version(api).await? {
            return Ok(());
        }
        let feature = match action {
            _ if self.player_tag.is_some() => "check a player's `etag`, so nothing was changed",
            Action::SetDisplayName { .. } => "lock a display name",
            Action::SetDisplayNames { .. } => "set a list of display names",
            Action::Overwrite { .. } => "overwrite a list of scores",
            _ => "keep another number of named seasons than `seasons_kept`",
        };
        let detail = format!(
            "Until all nodes are upgraded, and none has --version-max, the cluster cannot {feature}."
        );
        Err(Problem::client_error(Code::NodesDiffer, detail))
    }

    /// This node's state, however old, for a check before the change is proposed.
    pub(crate) async fn read_stale<'a>(
        &self,
        api: &'a Api,
    ) -> Result<ReadGuard<'a, Leaderboard>, Problem> {
        let state = api.raft.read_within(Consistency::Stale, self.deadline.remaining()).await;
        state.map_err(Problem::from_read_before_write)
    }

    /// A state that has this change, for more details in its answer. If there is none in time, the answer
    /// lacks them: the change is made, so that must not look like a failure.
    pub(crate) async fn read_after<'a>(
        &self,
        api: &'a Api,
        change: &WriteResult,
    ) -> Option<ReadGuard<'a, Leaderboard>> {
        api.raft
            .read_within(
                Consistency::AtLeast(change.position().index),
                self.deadline.remaining() / 2,
            )
            .await
            .ok()
    }

    /// The same within a time slice, to render many details.
    pub(crate) async fn read_after_in_slice<'a>(
        &self,
        api: &'a Api,
        change: &WriteResult,
        work: Work,
    ) -> Option<StateInSlice<'a>> {
        drop(self.read_after(api, change).await?);
        let time_left = self.deadline.remaining() / 2; // The rest is for the answer.
        api.slicer.enter_with_state(work, Priority::Begun, &api.raft, time_left).await.ok()
    }

    /// Proposes the action, and waits until it is committed and applied.
    pub(crate) async fn propose(
        &self,
        api: &Api,
        action: Action<'_>,
    ) -> Result<WriteResult, Problem> {
        self.propose_with_veto(api, action, None).await
    }

    /// The same, unless this node has a `veto`. That goes through the log too: another node may
    /// have accepted a copy of the request, or may still get one.
    pub(crate) async fn propose_with_veto(
        &self,
        api: &Api,
        action: Action<'_>,
        veto: Option<Veto>,
    ) -> Result<WriteResult, Problem> {
        // Every score passes here, with its final name. Tokens reach no other change.
        if let Some(token) = &self.token {
            token
                .check_players(action.scores().iter().map(|it| it.player))
                .map_err(Problem::denied)?;
        }
        let claimed_name =
            self.token.as_ref().and_then(|it| spelling::display_name(it.display_name()?).ok());
        let mut command = self.command(action);
        command.veto = veto.as_ref().map(|it| it.refusal);
        command.claimed_name = claimed_name.as_deref();
        // A node that lags would write an older version than the cluster has, and so drop an override.
        if command.action.version_needed() > Version::OLDEST_WRITTEN
            || command.overrides != Overrides::default()
            || self.player_tag.is_some()
        {
            Box::pin(self.check_version(api, &command.action)).await?;
        }
        if let Some(tag) = self.player_tag {
            command.condition = tag.condition_for(api, command.action.player());
        }
        let _reservation = match (&veto, self.key.as_ref()) {
            (Some(_), None) => None,
            (Some(_), Some(key)) => {
                api.memory.check_room_for_key(&api.raft, key, self.deadline).await.map(|()| None)?
            }
            (None, key) => {
                Some(api.memory.reserve_for_write(&api.raft, &command, key, self.deadline).await?)
            }
        };
        let decided = self.commit(api, &command).await?;
        match veto.filter(|veto| decided.response.outcome() == Err(veto.refusal)) {
            Some(veto) => Err(decided.add_position_to_problem(veto.problem)),
            None => Ok(decided),
        }
    }

    async fn commit(&self, api: &Api, command: &Command<'_>) -> Result<WriteResult, Problem> {
        let version = api.command_version.for_write(self.deadline.remaining()).await;
        let version = version.map_err(Problem::from_read_before_write)?;
        let bytes = command.encode(version);
        let has_key = self.key.is_some();
        let applied = api.raft.propose_within(bytes.clone(), self.deadline.remaining()).await;
        let applied = applied.map_err(|error| Problem::from_write_error(&error, has_key))?;
        let response = response::Response::decode(&applied.response, &bytes, &command.action);
        let response = response.map_err(|error| Problem::unreadable_reply(error, has_key))?;
        Ok(WriteResult { response, has_key })
    }
}

/// A refusal by this node, for a reason that the state machine does not check and that may pass.
pub(crate) struct Veto {
    /// The record under the idempotency key.
    pub(crate) refusal: Refusal,
    /// The answer to the client.
    pub(crate) problem: Problem,
}

/// Adds the JSON object in the body to `params`.
pub(crate) async fn read_object(
    headers: &HeaderMap,
    body: Body,
    deadline: Deadline,
    mut params: Params,
    is_optional: bool,
) -> Result<Params, Problem> {
    let media = MediaType::from_headers(headers)?;
    let body = request::read_body(headers, body, deadline).await?;
    match media {
        _ if is_optional && body.is_empty() => {}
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
    pub(crate) response: response::Response,
    /// Whether the result is recorded under an idempotency key, even if it is a refusal.
    has_key: bool,
}

impl WriteResult {
    pub(crate) const fn position(&self) -> LogPosition {
        self.response.position
    }

    /// The part that `take` finds in the effect of a change of `board`, unless that was refused.
    pub(crate) fn applied<T>(
        &self,
        board: &BoardId,
        take: impl FnOnce(Applied) -> Option<T>,
    ) -> Result<T, Problem> {
        let problem = match self.response.outcome().map(take) {
            Ok(Some(taken)) => return Ok(taken),
            Ok(None) => not_understood(),
            Err(refusal) => refusal_to_problem(refusal, board),
        };
        Err(self.add_position_to_problem(problem))
    }

    /// The outcome of each submitted score, unless all were refused together.
    pub(crate) fn per_score(&self, board: &BoardId) -> Result<&[Outcome], Problem> {
        match &self.response.outcomes {
            Outcomes::PerScore(outcomes) => Ok(outcomes),
            _ => self.applied(board, |_| None),
        }
    }

    /// The refusal, with its log position.
    pub(crate) fn add_position_to_problem(&self, problem: Problem) -> Problem {
        problem
            .with_write_position(self.position(), self.response.replayed)
            .with_idempotency_recorded(self.has_key)
    }

    /// The response with this value, if nothing was refused.
    pub(crate) fn respond(&self, value: &impl Serialize) -> Response {
        let mut response = json(value);
        set_position_headers(&mut response, self.position());
        if self.response.replayed {
            mark_replayed(&mut response);
        }
        response
    }
}

/// Marks an answer that refuses every row without an entry in the log: a copy of the request may
/// have found other names acceptable.
pub(crate) fn mark_idempotency_unrecorded(mut answer: Response) -> Response {
    answer.headers_mut().insert(IDEMPOTENCY_RECORDED, HeaderValue::from_static("false"));
    answer
}
