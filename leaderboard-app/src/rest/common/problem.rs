//! Problems: refusals of a node, caused by Raft, by the state, or by a check before both.

use http::HeaderValue;
use leaderboard_app_http::body::Response;
use leaderboard_app_http::connection::framing::FramingError;
use leaderboard_app_http::consistency::Level;
use leaderboard_app_http::headers::{CONSISTENCY, IDEMPOTENCY_RECORDED, IDEMPOTENCY_SINCE};
pub(crate) use leaderboard_app_http::problem::Code;
pub(crate) use leaderboard_app_http::problem::{Outcome, Retry};
use leaderboard_app_http::protection::Denial;
use leaderboard_app_http::protection::QuotaExceeded;
use raft_grpc::{LogPosition, NodeId, NotApplied, ProposeError, ReadError};

/// An error response for a client.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    code: Code,
    detail: String,
    outcome: Outcome,
    retry: Retry,
    /// The log position that the refusal reflects, if the state machine refused.
    position: Option<LogPosition>,
    /// The consistency level of that position.
    level: Level,
    /// The refusal was decided by an earlier request with the same key.
    replayed: bool,
    /// The refusal is recorded under the idempotency key, so it holds for all copies of the request.
    recorded: bool,
    /// No part of this copy has counted, so a sender who sent no other may use a later index.
    offers_renewal: bool,
    /// Why the guard denied the request, if it did.
    denied: Option<Denial>,
}

impl Problem {
    /// The client's mistake: nothing happened, and the same request would fail again.
    pub(crate) fn client_error(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            outcome: Outcome::NotApplied,
            retry: Retry::Never,
            position: None,
            level: Level::default(),
            replayed: false,
            recorded: false,
            offers_renewal: false,
            denied: None,
        }
    }

    pub(crate) fn unknown_path() -> Self {
        Self::client_error(
            Code::UnknownPath,
            "This path does not exist; /docs lists all paths and their parameters.",
        )
    }

    /// A request that can be parsed in more than one way.
    pub(crate) fn from_framing_error(refusal: FramingError) -> Self {
        Self::client_error(refusal.problem_code(), format!("{}.", to_sentence(&refusal)))
    }

    /// A request that the guard denied.
    pub(crate) fn denied(why: Denial) -> Self {
        let problem = match why {
            Denial::RateLimited(_) => Self::retryable(why.code(), why.detail()),
            _ => Self::client_error(why.code(), why.detail()),
        };
        Self { denied: Some(why), ..problem }
    }

    pub(crate) fn over_quota(why: &QuotaExceeded) -> Self {
        Self { detail: why.to_string(), ..Self::denied(Denial::RateLimited(1)) }
    }

    /// Nothing happened, and the same request may succeed another time.
    pub(crate) fn retryable(code: Code, detail: impl Into<String>) -> Self {
        Self { retry: Retry::Safe, ..Self::client_error(code, detail) }
    }

    /// The same, refused by the state right after the entry at `position`.
    pub(crate) fn with_write_position(self, position: LogPosition, replayed: bool) -> Self {
        Self { position: Some(position), replayed, ..self }
    }

    /// The same, from a command that records its refusal under a key, if `records`.
    pub(crate) fn with_idempotency_recorded(self, records: bool) -> Self {
        // The record of a reused key is that of another request.
        let is_own = self.outcome == Outcome::NotApplied && self.code != Code::IdempotencyKeyReused;
        Self { recorded: records && is_own, ..self }
    }

    /// The same, refused because of the state that was read.
    pub(crate) fn with_read_position(self, position: LogPosition, level: Level) -> Self {
        Self { position: Some(position), level, ..self }
    }

    /// A write with an unknown outcome.
    pub(crate) fn unknown_outcome(code: Code, why: &str, has_key: bool) -> Self {
        let (retry, advice) = if has_key {
            (Retry::SameKeyOnly, "send it again with the same Idempotency-Key")
        } else {
            (
                Retry::Never,
                "check the player's score before you send it again, and use an Idempotency-Key \
                 so that writes can be retried",
            )
        };
        let detail = format!("{why}. It may have been applied, or may yet be: {advice}.");
        Self { outcome: Outcome::Unknown, retry, ..Self::client_error(code, detail) }
    }

    /// A write whose key the cluster may have dropped.
    pub(crate) fn key_expired() -> Self {
        let detail = "The cluster has dropped idempotency keys from after Idempotency-Since, or has \
            not reached that index, so it cannot tell whether an earlier copy of this request has counted. This copy has not. If \
            you sent no other, send it again with the Idempotency-Since of this answer.";
        Self {
            outcome: Outcome::Unknown,
            offers_renewal: true,
            ..Self::client_error(Code::IdempotencyKeyExpired, detail)
        }
    }

    /// An operator's request with an unknown outcome. No program repeats it automatically: the
    /// operators may want something else by now.
    pub(crate) fn unknown_admin_outcome(code: Code, detail: impl Into<String>) -> Self {
        Self { outcome: Outcome::Unknown, ..Self::client_error(code, detail) }
    }

    /// The same problem, after a first part of the request was done.
    pub(crate) fn with_partial_progress(self, done: &str) -> Self {
        let detail = format!("{done} {}", self.detail);
        Self { outcome: Outcome::Unknown, retry: Retry::Never, detail, ..self }
    }

    /// The same, with one more sentence in its explanation.
    pub(crate) fn append_detail(self, sentence: &str) -> Self {
        let detail = format!("{} {sentence}", self.detail);
        Self { detail, ..self }
    }

    /// The same, with another explanation.
    pub(crate) fn with_detail(self, detail: &str) -> Self {
        Self { detail: detail.to_owned(), ..self }
    }

    /// Code and detail, for a problem that is part of a successful response.
    pub(crate) fn code_and_detail(&self) -> (Code, &str) {
        (self.code, &self.detail)
    }

    /// Why a write has no reply. `has_key` is true if the client sent an `Idempotency-Key`.
    pub(crate) fn from_write_error(error: &ProposeError, has_key: bool) -> Self {
        use raft_grpc::Unknown;
        match error {
            ProposeError::NotApplied(refusal) => {
                let code = match refusal {
                    NotApplied::NoLeader => Code::NoLeader,
                    NotApplied::NotAMember => Code::NotAMember,
                    NotApplied::Superseded => Code::LeaderChanged,
                    NotApplied::DiskFull => Code::DiskFull,
                    NotApplied::LogMissing => Code::LogMissing,
                    NotApplied::TooLarge { .. } => Code::BodyTooLarge,
                    NotApplied::UnknownCommand => Code::NodesDiffer,
                    NotApplied::ShuttingDown => Code::ShuttingDown,
                    NotApplied::Timeout => Code::DeadlinePassed,
                    // `Busy`, and any future reason to refuse a request immediately.
                    _ => Code::Overloaded,
                };
                let detail = format!("Nothing was added: {refusal}.");
                // These would be refused again.
                match code {
                    Code::BodyTooLarge | Code::NodesDiffer => Self::client_error(code, detail),
                    _ => Self::retryable(code, detail),
                }
            }
            ProposeError::Unknown(why @ Unknown::Timeout) => {
                Self::unknown_outcome(Code::DeadlinePassed, &to_sentence(why), has_key)
            }
            ProposeError::Unknown(why) => {
                Self::unknown_outcome(Code::Interrupted, &to_sentence(why), has_key)
            }
            // With an unknown error, the outcome is unknown too.
            other => Self::unknown_outcome(Code::Interrupted, &to_sentence(other), has_key),
        }
    }

    /// Why a write was not proposed: a read before it has failed.
    pub(crate) fn from_read_before_write(error: ReadError) -> Self {
        let why = match error {
            ReadError::NoLeader => NotApplied::NoLeader,
            ReadError::NotAMember => NotApplied::NotAMember,
            ReadError::LogMissing => NotApplied::LogMissing,
            ReadError::Timeout => NotApplied::Timeout,
            ReadError::ShuttingDown => NotApplied::ShuttingDown,
            _ => NotApplied::Busy,
        };
        Self::from_write_error(&why.into(), false)
    }

    /// Why a read was not served.
    pub(crate) fn from_read_error(error: ReadError) -> Self {
        let code = match error {
            ReadError::NoLeader => Code::NoLeader,
            ReadError::NotAMember => Code::NotAMember,
            ReadError::LogMissing => Code::LogMissing,
            ReadError::Timeout => Code::DeadlinePassed,
            ReadError::ShuttingDown => Code::ShuttingDown,
            // `Busy`, and any future reason to refuse a request immediately.
            _ => Code::Overloaded,
        };
        Self::retryable(code, format!("The read was not served: {error}."))
    }

    /// The reply to a write cannot be decoded. The write was applied all the same.
    pub(crate) fn unreadable_reply(
        error: leaderboard_app_state::encoding::codec::DecodeError,
        has_key: bool,
    ) -> Self {
        let why = format!("This node does not understand the leader's answer ({error})");
        Self::unknown_outcome(Code::Internal, &why, has_key)
    }

    /// The complete response. `leader` is the leader, as far as this node knows.
    pub(crate) fn render(&self, leader: Option<NodeId>) -> Response {
        let (advice, leader) = ((self.outcome, self.retry), leader.map(NodeId::get));
        let mut response = self.code.response(&self.detail, advice, leader);
        if let Some((name, value)) = self.denied.and_then(Denial::header) {
            response.headers_mut().insert(name, value);
        }
        if let Some(position) = self.position {
            super::response::set_position_headers(&mut response, position);
            response.headers_mut().insert(CONSISTENCY, self.level.header_value());
            if self.offers_renewal {
                response.headers_mut().insert(IDEMPOTENCY_SINCE, position.index.0.into());
            }
        }
        if self.recorded {
            response.headers_mut().insert(IDEMPOTENCY_RECORDED, HeaderValue::from_static("true"));
        }
        if self.replayed {
            super::response::mark_replayed(&mut response);
        }
        response
    }
}

/// Makes a message of the library the start of a sentence. The name of a node stays as it is.
pub(crate) fn to_sentence(message: &dyn std::fmt::Display) -> String {
    let message = message.to_string();
    let mut characters = message.chars();
    match (characters.next(), characters.clone().next()) {
        (Some('n'), Some(digit)) if digit.is_ascii_digit() => message,
        (Some(first), _) => first.to_uppercase().chain(characters).collect(),
        (None, _) => message,
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use raft_grpc::Unknown;

    use super::*;

    #[test]
    fn retry_advice_matches_write_outcome() {
        let timeout = ProposeError::Unknown(Unknown::Timeout);
        let with_key = Problem::from_write_error(&timeout, true);
        assert_eq!((with_key.outcome, with_key.retry), (Outcome::Unknown, Retry::SameKeyOnly));
        let without = Problem::from_write_error(&timeout, false);
        assert_eq!((without.outcome, without.retry), (Outcome::Unknown, Retry::Never));
        assert_eq!(without.render(None).status(), StatusCode::GATEWAY_TIMEOUT);
        for unknown in [Unknown::ConnectionLost, Unknown::LeadershipLost, Unknown::ShuttingDown] {
            let problem = Problem::from_write_error(&ProposeError::Unknown(unknown), true);
            assert_eq!((problem.code, problem.outcome), (Code::Interrupted, Outcome::Unknown));
        }
        for refusal in
            [NotApplied::NoLeader, NotApplied::Busy, NotApplied::DiskFull, NotApplied::Superseded]
        {
            let problem = Problem::from_write_error(&ProposeError::NotApplied(refusal), false);
            assert_eq!((problem.outcome, problem.retry), (Outcome::NotApplied, Retry::Safe));
            assert_eq!(problem.render(None).status(), StatusCode::SERVICE_UNAVAILABLE);
        }
        for (refusal, status) in [
            (NotApplied::UnknownCommand, StatusCode::NOT_IMPLEMENTED),
            (NotApplied::TooLarge { bytes: 2, max: 1 }, StatusCode::PAYLOAD_TOO_LARGE),
        ] {
            let problem = Problem::from_write_error(&ProposeError::NotApplied(refusal), true);
            assert_eq!((problem.outcome, problem.retry), (Outcome::NotApplied, Retry::Never));
            assert_eq!(problem.render(None).status(), status);
        }
        assert_eq!(Problem::from_read_error(ReadError::Timeout).retry, Retry::Safe);
    }
}
