//! The bound on answers: each that is not small counts until its client has it.
//!
//! Long answers to reads, short ones, answers to writes and fixed files each have a [`BytePool`], so that
//! no kind takes the room of another. A read is refused when its answer is known, and a write only
//! before it runs, if its body has 1 KiB or more. A read that only operators or moderators may make
//! is never refused for lack of room.
//! The balancer never waits for room, because it would have to keep the answer meanwhile.

use std::sync::Arc;

use http::Method;
use http_body::Body as _;
use raft_env::sim;

use super::held_body::{HeldBody, small_bytes_max};
use super::pool::BytePool;
use crate::body::Body;
use crate::routes::Path;

/// An answer of up to this size is short.
const SHORT_BYTES_MAX: usize = 64 << 10;

/// The bounds of the room for long answers. The other pools have shares of that size.
const LONG_BYTES_MIN: usize = 16 << 20;
const LONG_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerKind {
    Read,
    Write,
    /// No rate limit applies to these.
    File,
}

impl AnswerKind {
    pub fn of(route: &Path, method: &Method) -> Self {
        if route.kind(method).is_write() {
            Self::Write
        } else if route.is_file() {
            Self::File
        } else {
            Self::Read
        }
    }
}

#[derive(Clone, Debug)]
pub struct AnswerBudget {
    long: Arc<BytePool>,
    short: Arc<BytePool>,
    writes: Arc<BytePool>,
    files: Arc<BytePool>,
}

/// The smallest budget.
impl Default for AnswerBudget {
    fn default() -> Self {
        let budget = Self {
            long: Arc::default(),
            short: Arc::default(),
            writes: Arc::default(),
            files: Arc::default(),
        };
        budget.resize(LONG_BYTES_MIN);
        budget
    }
}

impl AnswerBudget {
    /// Why a request is refused for lack of room.
    pub const FULL: &str = "too many large answers are waiting for clients; try again in a second";

    /// Gives long answers so many bytes, within bounds.
    pub fn resize(&self, bytes: usize) {
        let bytes_max = sim::knob("bytes of waiting answers", LONG_BYTES_MAX, 4 << 10);
        let bytes = bytes.max(LONG_BYTES_MIN).min(bytes_max);
        self.long.resize(bytes);
        self.short.resize(bytes / 4);
        self.writes.resize(bytes / 4);
        self.files.resize(bytes / 2);
    }

    /// The pool for which a read of many rows waits before it is rendered.
    pub fn long_answers(&self) -> &BytePool {
        &self.long
    }

    /// Whether an answer of this size to a read may be sent.
    pub fn admits_answer(&self, bytes: usize, kind: AnswerKind) -> bool {
        self.pool_for(bytes, kind).is_none_or(|pool| pool.has_room())
    }

    /// Whether a write whose answer may be large may run.
    pub fn admits_heavy_write(&self) -> bool {
        self.writes.has_room()
    }

    /// `None` for a small answer, which is part of the memory of its connection.
    pub(crate) fn pool_for(&self, bytes: usize, kind: AnswerKind) -> Option<&Arc<BytePool>> {
        match kind {
            _ if !self.counts(bytes) => None,
            AnswerKind::Write => Some(&self.writes),
            AnswerKind::File => Some(&self.files),
            AnswerKind::Read if bytes <= SHORT_BYTES_MAX => Some(&self.short),
            AnswerKind::Read => Some(&self.long),
        }
    }

    /// Whether [`Self::hold`] would count a body of this size.
    pub fn counts(&self, bytes: usize) -> bool {
        bytes > small_bytes_max()
    }

    /// Counts a body of a known length until it is sent. It keeps at most `buffered_max` bytes in
    /// memory. Downloads of unknown length have limits of their own.
    pub fn hold(&self, body: Body, buffered_max: usize, kind: AnswerKind) -> Body {
        let bytes = body.size_hint().exact().map_or(0, |it| it as usize);
        match self.pool_for(bytes, kind) {
            Some(pool) => Body::new(HeldBody::whole(body, pool, bytes.min(buffered_max))),
            None => body,
        }
    }

    /// Counts each large message of an event stream until it is sent.
    pub fn hold_events(&self, events: Body) -> Body {
        Body::new(HeldBody::by_message(events, &self.long))
    }
}
