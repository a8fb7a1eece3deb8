//! Reads of a board: as fresh as requested, with the log index that the response reflects, and
//! without a body if the client has the same response already. See `docs/freshness.md`.

use std::time::Duration;

use http::header::{CACHE_CONTROL, ETAG};
use http::{HeaderMap, HeaderValue, StatusCode};
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::consistency::Level;
use leaderboard_app_http::etag::IfNoneMatch;
use leaderboard_app_http::headers::{CONSISTENCY, RAFT_MIN_INDEX};
use leaderboard_app_http::queue::Priority;
use leaderboard_app_http::routes;
use leaderboard_app_http::weight::{Cost, ROWS_PER_WEIGHT};
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::types::BoardId;
use raft_grpc::{Consistency, LogIndex, LogPosition, ReadError, ReadGuard, RoleKind};

use super::api::Api;
use super::cost::{self, HasRoom};
use super::etag::Validator;
use super::params::Params;
use super::problem::{Code, Problem};
use super::request::{Deadline, single_header};
use super::response::set_position_headers;
use crate::time_slice::Work;

/// The parameter that names a level; all reads of boards allow it.
pub(crate) const PARAMETER: &str = "consistency";

/// Parses the parameter `consistency` or the header `Consistency`; if both are given, they must
/// agree.
fn parse_level(headers: &HeaderMap, params: &mut Params) -> Result<Level, Problem> {
    let wrong = |place: &str, code| {
        let names = Level::ALL.map(Level::name).join(", ");
        Problem::client_error(code, format!("{place} must be one of: {names}."))
    };
    let header = single_header(headers, &CONSISTENCY)?.map(|name| {
        Level::from_name(name).ok_or_else(|| wrong("The header Consistency", Code::InvalidHeader))
    });
    let parameter = params.text(PARAMETER)?.map(|name| {
        Level::from_name(&name).ok_or_else(|| wrong("`consistency`", Code::OutOfRange))
    });
    match (header.transpose()?, parameter.transpose()?) {
        (Some(header), Some(parameter)) if header != parameter => {
            let (header, parameter) = (header.name(), parameter.name());
            let detail = format!(
                "The header Consistency says {header}, the parameter `consistency` {parameter}."
            );
            Err(Problem::client_error(Code::ConflictingParameters, detail))
        }
        (header, parameter) => Ok(header.or(parameter).unwrap_or_default()),
    }
}

/// An index that the answer must reflect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MinIndex {
    index: LogIndex,
    /// The cluster has reported this index, so its newest state includes it. If it does not, the
    /// index is from an earlier history of the cluster, and waiting for it would be useless.
    seen: bool,
}

impl MinIndex {
    /// Parses the header `Raft-Min-Index`: `7`, or `7;seen`.
    fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let Some(text) = single_header(headers, &RAFT_MIN_INDEX)? else { return Ok(None) };
        let (digits, seen) = match text.strip_suffix(";seen") {
            Some(digits) => (digits, true),
            None => (text, false),
        };
        let index = digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok());
        let Some(index) = index.flatten() else {
            return Err(Problem::client_error(
                Code::InvalidHeader,
                "Raft-Min-Index must be a log index, as in the header Raft-Index of an answer; \
                 `;seen` may follow.",
            ));
        };
        Ok(Some(Self { index: LogIndex(index), seen }))
    }
}

/// The index that the response must reflect, if the request sets one.
pub(crate) fn parse_min_index(headers: &HeaderMap) -> Result<Option<LogIndex>, Problem> {
    Ok(MinIndex::from_headers(headers)?.map(|least| least.index))
}

/// The options that all reads have in common.
#[derive(Debug)]
pub(crate) struct ReadOptions {
    level: Level,
    least: Option<MinIndex>,
    deadline: Deadline,
    known: IfNoneMatch,
    /// The key of the response in the cache of pages, if it is one. Its links depend on the level.
    page: Option<String>,
    hashes_body: bool,
    cost: Cost,
    /// Whether the read is a search, or one of the staff. Neither waits for the room of long answers.
    is_scan: bool,
}

impl ReadOptions {
    /// Parses the headers and the parameter [`PARAMETER`], which
    /// `params` must allow; `timeout` is for requests that set none.
    pub(crate) fn from_request(
        request: &Request,
        params: &mut Params,
        timeout: Duration,
    ) -> Result<Self, Problem> {
        let headers = request.headers();
        let deadline = Deadline::from_headers(headers, timeout)?;
        let (level, least) = (parse_level(headers, params)?, MinIndex::from_headers(headers)?);
        // With other methods, the header is a condition, not a question (RFC 9110 §13.1.2).
        let known = if request.method().is_safe() {
            IfNoneMatch::from_headers(headers)
        } else {
            IfNoneMatch::default()
        };
        let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
        let route = routes::find(path);
        let is_page = route.is_page(request.method());
        let is_scan =
            route.pattern == routes::FIND_ROWS.pattern || !route.is_public_read(request.method());
        let cost = cost::of_request(route, request);
        let page = is_page.then(|| [level.name(), path, "?", query].concat());
        Ok(Self { level, least, deadline, known, page, hashes_body: false, cost, is_scan })
    }

    /// The same, for a request that continues a response which reflected `index`.
    pub(crate) fn with_min_index(self, index: LogIndex) -> Self {
        match self.least {
            Some(least) if least.index >= index => self,
            _ => Self { least: Some(MinIndex { index, seen: true }), ..self },
        }
    }

    /// The same, for a request that needs an entry which this node has, and so no other node.
    pub(crate) fn with_applied(self, index: LogIndex) -> Self {
        match self.least {
            Some(least) if least.index >= index => self,
            _ => Self { least: Some(MinIndex { index, seen: false }), ..self },
        }
    }

    /// The same, for a response that depends on more than the digests of the boards cover. Its tag
    /// is known only after it is rendered, so it is not cached.
    pub(crate) fn with_body_in_etag(self) -> Self {
        Self { hashes_body: true, page: None, ..self }
    }

    /// The parameter for links that should be answered in the same way.
    pub(crate) fn consistency_query_param(&self) -> String {
        match self.level {
            Level::Linearizable => String::new(),
            level => format!("&{PARAMETER}={}", level.name()),
        }
    }

    /// Waits until this node is fresh enough. The returned level is that of the state, which may be
    /// stricter than requested.
    pub(crate) async fn read_state<'a>(
        &self,
        api: &'a Api,
    ) -> Result<(ReadGuard<'a, Leaderboard>, Level), Problem> {
        let read = |consistency| api.raft.read_within(consistency, self.deadline.remaining());
        let (level, consistency) = if self.level == Level::Linearizable {
            (Level::Linearizable, Consistency::Linearizable)
        } else {
            let state = read(Consistency::Stale).await.map_err(Problem::from_read_error)?;
            match self.choose_consistency(api, state.applied()) {
                (level, Consistency::Stale) => return Ok((state, level)),
                plan => plan,
            }
        };
        Ok((read(consistency).await.map_err(Problem::from_read_error)?, level))
    }

    fn choose_consistency(&self, api: &Api, applied: LogPosition) -> (Level, Consistency) {
        let is_here = self.least.is_none_or(|least| applied.index >= least.index);
        match (self.level, self.least) {
            (Level::Leader, _) if is_here && is_caught_up_leader(api, applied) => {
                (Level::Leader, Consistency::Stale)
            }
            (Level::Linearizable | Level::Leader, _) => {
                (Level::Linearizable, Consistency::Linearizable)
            }
            (Level::Session | Level::Stale, None) => (Level::Stale, Consistency::Stale),
            (Level::Session | Level::Stale, Some(_)) if is_here => {
                (Level::Session, Consistency::Stale)
            }
            (Level::Session | Level::Stale, Some(least)) if least.seen => {
                (Level::Linearizable, Consistency::Linearizable)
            }
            (Level::Session | Level::Stale, Some(least)) => {
                (Level::Session, Consistency::AtLeast(least.index))
            }
        }
    }

    /// Responds with the result of `look` for the board, as it is right after the entry at the
    /// index.
    pub(crate) async fn read_board(
        self,
        api: &Api,
        board: &BoardId,
        look: impl FnOnce(Board<'_>, LogIndex) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        self.read_season(api, board, None, look).await
    }

    /// The same for a response about a season.
    pub(crate) async fn read_season(
        self,
        api: &Api,
        board: &BoardId,
        season: Option<&str>,
        look: impl FnOnce(Board<'_>, LogIndex) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let look = |state: &Leaderboard, index| {
            let missing =
                || Problem::client_error(Code::UnknownBoard, format!("There is no board {board}."));
            let board = state.board(board).ok_or_else(missing)?;
            self.render(api, Validator::for_board(board, season), || look(board, index))
        };
        let rows_max = |state: &Leaderboard| {
            let Some(board) = state.board(board) else { return 0 };
            let season = season.and_then(|name| board.season(name));
            season.map_or_else(|| board.all_time(), Season::scores).len() as usize
        };
        self.read_with_etag(api, rows_max, look).await
    }

    /// Responds with the result of `look` for all boards.
    pub(crate) async fn read_all_boards(
        self,
        api: &Api,
        look: impl FnOnce(&Leaderboard) -> Response,
    ) -> Result<Response, Problem> {
        let look = |state: &Leaderboard, _| {
            self.render(api, Validator::for_all_boards(state), || Ok(look(state)))
        };
        self.read_with_etag(api, |state| state.boards().len(), look).await
    }

    /// Responds with the result of `look` for the whole state. No digest covers that, so the tag has the body.
    pub(crate) async fn read_all(
        self,
        api: &Api,
        look: impl FnOnce(&Leaderboard) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let this = self.with_body_in_etag();
        let look = |state: &Leaderboard, _| {
            this.render(api, Validator::for_all_boards(state), || look(state))
        };
        this.read_with_etag(api, |_| usize::MAX, look).await
    }

    /// Responds with the result of `look` for the boards that the caller may read. No such response is
    /// cached, and its tag covers exactly what it shows.
    pub(crate) async fn read_some_boards(
        self,
        api: &Api,
        look: impl FnOnce(&Leaderboard) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let this = self.with_body_in_etag();
        let look = |state: &Leaderboard, _| this.render(api, Validator::for_body(), || look(state));
        this.read_with_etag(api, |_| usize::MAX, look).await
    }

    /// The response, from the cache if it is a page, and its tag.
    fn render(
        &self,
        api: &Api,
        validator: Validator,
        render: impl FnOnce() -> Result<Response, Problem>,
    ) -> Result<(Response, HeaderValue), Problem> {
        if let Some(page) = &self.page {
            let tag = validator.to_etag();
            return Ok((api.pages.get_or_render(page, &tag, render)?, tag));
        }
        let response = render()?;
        let validator = match response.body() {
            Body::Full(body) if self.hashes_body => validator.covering(body),
            _ => validator,
        };
        Ok((response, validator.to_etag()))
    }

    /// `rows_max` is how many rows the state has to offer: a small board makes every read light.
    async fn read_with_etag(
        &self,
        api: &Api,
        rows_max: impl FnOnce(&Leaderboard) -> usize,
        look: impl FnOnce(&Leaderboard, LogIndex) -> Result<(Response, HeaderValue), Problem>,
    ) -> Result<Response, Problem> {
        let (work, level) = {
            let (state, level) = self.read_state(api).await?;
            let work = match self.cost.expected_bytes(&api.sizes) {
                _ if self.is_scan => Work::Scan,
                1.. => Work::HeavyRead,
                0 if self.cost.weight > 1 && rows_max(&state) > ROWS_PER_WEIGHT => Work::HeavyRead,
                0 => Work::LightRead,
            };
            if let Some(_slice) = api.slicer.try_enter(work) {
                return self.respond(api, &state, level, work, look);
            }
            (work, level)
        };
        // A later state is as fresh. Boxed, so that the future of a read that need not wait stays small.
        let waiting = Box::pin(api.slicer.enter_with_state(
            work,
            Priority::New,
            &api.raft,
            self.deadline.remaining(),
        ));
        let (state, _slice) = waiting.await.map_err(|error| match (error, work) {
            (ReadError::Busy, Work::HeavyRead) if !api.answers.long_answers().has_room() => {
                cost::no_room()
            }
            (error, _) => Problem::from_read_error(error),
        })?;
        self.respond(api, &state, level, work, look)
    }

    fn respond(
        &self,
        api: &Api,
        state: &ReadGuard<'_, Leaderboard>,
        level: Level,
        work: Work,
        look: impl FnOnce(&Leaderboard, LogIndex) -> Result<(Response, HeaderValue), Problem>,
    ) -> Result<Response, Problem> {
        let position = state.applied();
        let looked = look(state, position.index);
        let (mut response, tag) =
            looked.map_err(|problem| problem.with_read_position(position, level))?;
        if let Body::Full(body) = response.body() {
            self.cost.record_answer(&api.sizes, body.len());
        }
        // Only now is it certain that the resource exists (RFC 9110 §13.2.1).
        if self.known.matches(&tag) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            *response.body_mut() = Body::empty();
        }
        if work == Work::HeavyRead {
            response.extensions_mut().insert(HasRoom);
        }
        set_position_headers(&mut response, position);
        let headers = response.headers_mut();
        headers.insert(CONSISTENCY, level.header_value());
        headers.insert(ETAG, tag);
        // Clients may keep the response, but must revalidate it before they use it again.
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        Ok(response)
    }
}

/// Whether this node leads, as far as it knows, and has everything that earlier leaders
/// acknowledged. It has that as soon as it has applied an entry of its own term.
fn is_caught_up_leader(api: &Api, applied: LogPosition) -> bool {
    let term = {
        let status = api.raft.watch_status();
        let raft = &status.borrow().raft;
        (raft.role == RoleKind::Leader).then_some(raft.term)
    };
    term == Some(applied.term)
}
