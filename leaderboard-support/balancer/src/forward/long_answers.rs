//! Which heavy reads have answers that are too long for a trunk. A node finds that out by rendering
//! the answer, and then renders it again for a separate connection. So the balancer remembers it for
//! each route and board. A wrong guess costs only time.

use std::sync::atomic::{AtomicBool, Ordering};

use http::{Response, StatusCode};
use leaderboard_app_http::mux::ANSWER_BYTES_MAX;
use leaderboard_app_http::routes;

use super::reply::ReplyBody;
use crate::request::ClientRequest;

/// Routes and boards share so many flags.
const FLAGS: usize = 1024;

#[derive(Debug)]
pub(super) struct LongAnswers(Box<[AtomicBool; FLAGS]>);

impl Default for LongAnswers {
    fn default() -> Self {
        Self(Box::new([const { AtomicBool::new(false) }; FLAGS]))
    }
}

impl LongAnswers {
    /// Whether the last answer to such a request was too long.
    pub(super) fn is_expected(&self, request: &ClientRequest) -> bool {
        self.flag(request).is_some_and(|flag| flag.load(Ordering::Relaxed))
    }

    pub(super) fn record(&self, request: &ClientRequest, answer: &Response<ReplyBody>) {
        if let Some(flag) = self.flag(request).filter(|_| answer.status() == StatusCode::OK) {
            flag.store(answer.body().length() > ANSWER_BYTES_MAX, Ordering::Relaxed);
        }
    }

    fn flag(&self, request: &ClientRequest) -> Option<&AtomicBool> {
        if request.weight == 1 || request.is_write() {
            return None;
        }
        let path = request.target.path();
        let board = routes::segment(path, "board").unwrap_or_default().bytes();
        let mix = |hash, byte| (hash * 31 + usize::from(byte)) % FLAGS;
        Some(&self.0[board.fold(routes::find(path).number, mix)])
    }
}
