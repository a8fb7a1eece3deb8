//! The released codes of problems. Programs match on all their variants.

use http::{Response, StatusCode};

use crate::connection::framing::FramingError;
use crate::model;
use crate::openapi::Operation;
use crate::problem::{Outcome, Retry};

macro_rules! released_codes {
    ($($name:ident)*) => {
        /// The code of a problem. Clients may match on it, so it never changes its meaning. The codes
        /// are in the order of their status.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($name),*
        }

        impl Code {
            /// Every code.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$name),*].into_iter()
            }

            const fn to_model(self) -> model::Code {
                match self {
                    $(Self::$name => model::Code::$name),*
                }
            }
        }
    };
}

released_codes! {
    MalformedRequest MalformedJson MalformedParameters IncompleteBody MissingParameter WrongType
    UnknownParameter DuplicateParameter ConflictingParameters InvalidHeader InvalidCursor
    TlsRequired KeyRequired CrossOrigin ScopeRequired PlayerBanned UnknownPath UnknownBoard
    UnknownSeason UnknownPlayer UnknownMember MethodNotAllowed SlowRequest BoardNotEmpty
    BoardOfVotes SeasonOver SeasonSealed SeasonState TooManyBoards TooManyPlayers ChangeInProgress
    ClocksApart LastVoter LostDirectory NoSnapshot NoSuccessor NotAVoter NotCaughtUp WouldLoseQuorum
    PlayerExists BoardExists ConditionFailed BodyTooLarge UnsupportedMediaType WrongCluster
    InvalidAddress InvalidName InvalidRules MetadataTooLong OutOfRange ScoreOutOfBounds
    IdempotencyKeyReused UnclearFile TooManyRequests HeadTooLarge Internal NodesDiffer NoLeader
    NoNodeReachable Overloaded DiskFull LogMissing ShuttingDown NotAMember NotTheLeader Loading
    Stalled LeaderChanged Interrupted DeadlinePassed MemoryFull
}

impl Code {
    /// Status, word and title.
    pub const fn describe(self) -> (StatusCode, &'static str, &'static str) {
        self.to_model().describe()
    }
}

/// A [`Code`], or a code that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCode {
    Of(Code),
    IdempotencyKeyExpired,
}

impl ErrorCode {
    /// Every code.
    pub fn all() -> impl Iterator<Item = Self> {
        Code::all().map(Self::Of).chain([Self::IdempotencyKeyExpired])
    }

    /// Status, word and title.
    pub const fn describe(self) -> (StatusCode, &'static str, &'static str) {
        self.to_model().describe()
    }

    /// The response that refuses a request with this code.
    pub fn response<B: From<Vec<u8>>>(
        self,
        detail: &str,
        advice: (Outcome, Retry),
        leader: Option<u64>,
    ) -> Response<B> {
        self.to_model().response(detail, advice, leader)
    }

    const fn to_model(self) -> model::Code {
        match self {
            Self::Of(code) => code.to_model(),
            Self::IdempotencyKeyExpired => model::Code::IdempotencyKeyExpired,
        }
    }
}

impl From<Code> for ErrorCode {
    fn from(code: Code) -> Self {
        Self::Of(code)
    }
}

impl PartialEq<Code> for ErrorCode {
    fn eq(&self, code: &Code) -> bool {
        *self == Self::from(*code)
    }
}

/// The response that refuses a request.
pub fn response<B: From<Vec<u8>>>(
    code: Code,
    detail: &str,
    advice: (Outcome, Retry),
    leader: Option<u64>,
) -> Response<B> {
    code.to_model().response(detail, advice, leader)
}

impl FramingError {
    pub const fn code(self) -> Code {
        match self.problem_code() {
            model::Code::HeadTooLarge => Code::HeadTooLarge,
            _ => Code::MalformedRequest,
        }
    }
}

impl<'d> Operation<'d> {
    /// Adds reasons for a refusal.
    pub fn error_codes(self, codes: &[Code]) -> Self {
        codes.iter().fold(self, |operation, code| operation.problem_codes(&[code.to_model()]))
    }
}
