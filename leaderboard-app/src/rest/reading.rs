//! Reads of a board: as fresh as requested, with the log index that the response reflects, and
//! without a body if the client has the same response already.

use std::time::Duration;

use http::header::{CACHE_CONTROL, ETAG};
use http::{HeaderValue, StatusCode};
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::headers::CONSISTENCY;
use leaderboard_app_state::board::Board;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::types::BoardId;
use raft_grpc::LogIndex;

use super::freshness::Freshness;
use super::params::Params;
use super::problem::{Code, Problem};
use super::request::Deadline;
use super::tags::{self, IfNoneMatch};
use super::{Api, reflects};

/// The options that all reads have in common.
#[derive(Debug)]
pub(crate) struct Reading {
    freshness: Freshness,
    deadline: Deadline,
    known: IfNoneMatch,
}

impl Reading {
    /// Parses the headers and the parameter [`PARAMETER`](super::freshness::PARAMETER), which
    /// `params` must allow; `timeout` is for requests that set none.
    pub(crate) fn of(
        request: &Request,
        params: &mut Params,
        timeout: Duration,
    ) -> Result<Self, Problem> {
        let headers = request.headers();
        let deadline = Deadline::of(headers, timeout)?;
        let freshness = Freshness::of(headers, params)?;
        // With other methods, the header is a condition, not a question (RFC 9110 §13.1.2).
        let known = if request.method().is_safe() {
            IfNoneMatch::of(headers)
        } else {
            IfNoneMatch::default()
        };
        Ok(Self { freshness, deadline, known })
    }

    /// The same, for a request that continues a response which reflected `index`.
    pub(crate) fn not_before(self, index: LogIndex) -> Self {
        Self { freshness: self.freshness.not_before(index), ..self }
    }

    /// The same, but always with a body: the tag of the board does not cover all of it.
    pub(crate) fn whole(self) -> Self {
        Self { known: IfNoneMatch::default(), ..self }
    }

    /// The parameter for links that should be answered in the same way.
    pub(crate) fn in_link(&self) -> String {
        self.freshness.in_link()
    }

    /// Responds with the result of `look` for the board, as it is right after the entry at the
    /// index.
    pub(crate) async fn answer(
        self,
        api: &Api,
        board: &BoardId,
        look: impl FnOnce(Board<'_>, LogIndex) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let look = |state: &Leaderboard, index| {
            let missing =
                || Problem::refused(Code::UnknownBoard, format!("There is no board {board}."));
            let board = state.board(board).ok_or_else(missing)?;
            Ok((look(board, index)?, tags::of_board(board)))
        };
        self.look(api, look).await
    }

    /// Responds with the result of `look` for all boards.
    pub(crate) async fn answer_all(
        self,
        api: &Api,
        look: impl FnOnce(&Leaderboard) -> Response,
    ) -> Result<Response, Problem> {
        self.look(api, |state, _| Ok((look(state), tags::of_boards(state)))).await
    }

    async fn look(
        self,
        api: &Api,
        look: impl FnOnce(&Leaderboard, LogIndex) -> Result<(Response, HeaderValue), Problem>,
    ) -> Result<Response, Problem> {
        let (state, level) = self.freshness.state(api, self.deadline).await?;
        let position = state.applied();
        let looked = look(&state, position.index);
        let (mut response, tag) = looked.map_err(|problem| problem.seen_at(position, level))?;
        // Only now is it certain that the resource exists (RFC 9110 §13.2.1).
        if self.known.has(&tag) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            *response.body_mut() = Body::empty();
        }
        reflects(&mut response, position);
        let headers = response.headers_mut();
        headers.insert(CONSISTENCY, level.header());
        headers.insert(ETAG, tag);
        // Clients may keep the response, but must revalidate it before they use it again.
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        Ok(response)
    }
}
