//! The codes of problems, each with its status and title.

use StatusCode as S;
use http::StatusCode;

/// The code of a problem. Clients may match on it, so it never changes its meaning. The codes are
/// in the order of their status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    MalformedRequest,
    MalformedJson,
    MalformedParameters,
    IncompleteBody,
    MissingParameter,
    WrongType,
    UnknownParameter,
    DuplicateParameter,
    ConflictingParameters,
    InvalidHeader,
    InvalidCursor,
    TlsRequired,
    KeyRequired,
    CrossOrigin,
    ScopeRequired,
    PlayerBanned,
    UnknownPath,
    UnknownBoard,
    UnknownSeason,
    UnknownPlayer,
    UnknownMember,
    MethodNotAllowed,
    SlowRequest,
    BoardNotEmpty,
    BoardOfVotes,
    SeasonOver,
    SeasonSealed,
    SeasonState,
    TooManyBoards,
    TooManyPlayers,
    ChangeInProgress,
    ClocksApart,
    LastVoter,
    LostDirectory,
    NoSnapshot,
    NoSuccessor,
    NotAVoter,
    NotCaughtUp,
    WouldLoseQuorum,
    PlayerExists,
    BoardExists,
    ConditionFailed,
    BodyTooLarge,
    UnsupportedMediaType,
    WrongCluster,
    InvalidAddress,
    InvalidName,
    InvalidRules,
    MetadataTooLong,
    OutOfRange,
    ScoreOutOfBounds,
    IdempotencyKeyReused,
    UnclearFile,
    TooManyRequests,
    HeadTooLarge,
    Internal,
    NodesDiffer,
    NoLeader,
    /// Only the balancer uses this code.
    NoNodeReachable,
    Overloaded,
    DiskFull,
    LogMissing,
    ShuttingDown,
    NotAMember,
    NotTheLeader,
    Loading,
    Stalled,
    LeaderChanged,
    Interrupted,
    DeadlinePassed,
    MemoryFull,
}

/// The status, word and title of each code, in the order of the codes.
const TABLE: [(Code, StatusCode, &str, &str); 71] = [
    (Code::MalformedRequest, S::BAD_REQUEST, "malformed_request", "The request is malformed"),
    (Code::MalformedJson, S::BAD_REQUEST, "malformed_json", "The body is not JSON"),
    (
        Code::MalformedParameters,
        S::BAD_REQUEST,
        "malformed_parameters",
        "The query or form cannot be decoded",
    ),
    (Code::IncompleteBody, S::BAD_REQUEST, "incomplete_body", "The body is incomplete"),
    (Code::MissingParameter, S::BAD_REQUEST, "missing_parameter", "A field is missing"),
    (Code::WrongType, S::BAD_REQUEST, "wrong_type", "A field has the wrong type"),
    (Code::UnknownParameter, S::BAD_REQUEST, "unknown_parameter", "A field is unknown"),
    (Code::DuplicateParameter, S::BAD_REQUEST, "duplicate_parameter", "A field is given twice"),
    (
        Code::ConflictingParameters,
        S::BAD_REQUEST,
        "conflicting_parameters",
        "Two fields exclude each other",
    ),
    (Code::InvalidHeader, S::BAD_REQUEST, "invalid_header", "A header is not valid"),
    (Code::InvalidCursor, S::BAD_REQUEST, "invalid_cursor", "The cursor is not valid"),
    (Code::TlsRequired, S::BAD_REQUEST, "tls_required", "This port requires TLS"),
    (Code::KeyRequired, S::UNAUTHORIZED, "key_required", "An API key is required"),
    (Code::CrossOrigin, S::FORBIDDEN, "cross_origin", "Other sites cannot administer the cluster"),
    (Code::ScopeRequired, S::FORBIDDEN, "scope_required", "The API key does not allow this"),
    (Code::PlayerBanned, S::FORBIDDEN, "player_banned", "The player is banned"),
    (Code::UnknownPath, S::NOT_FOUND, "unknown_path", "This path does not exist"),
    (Code::UnknownBoard, S::NOT_FOUND, "unknown_board", "The board does not exist"),
    (Code::UnknownSeason, S::NOT_FOUND, "unknown_season", "The season does not exist"),
    (Code::UnknownPlayer, S::NOT_FOUND, "unknown_player", "The player has no score"),
    (Code::UnknownMember, S::NOT_FOUND, "unknown_member", "The node is not a member"),
    (
        Code::MethodNotAllowed,
        S::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        "The path does not support this method",
    ),
    (Code::SlowRequest, S::REQUEST_TIMEOUT, "slow_request", "The body came too slowly"),
    (Code::BoardNotEmpty, S::CONFLICT, "board_not_empty", "The board has scores"),
    (Code::BoardOfVotes, S::CONFLICT, "board_of_votes", "The default board is reserved for votes"),
    (Code::SeasonOver, S::CONFLICT, "season_over", "The season is not open"),
    (Code::SeasonSealed, S::CONFLICT, "season_sealed", "The season is sealed"),
    (Code::SeasonState, S::CONFLICT, "season_state", "The season does not allow this"),
    (Code::TooManyBoards, S::CONFLICT, "too_many_boards", "There are too many boards"),
    (
        Code::TooManyPlayers,
        S::CONFLICT,
        "too_many_players",
        "Too many players would be removed at once",
    ),
    (Code::ChangeInProgress, S::CONFLICT, "change_in_progress", "Another change is in progress"),
    (Code::ClocksApart, S::CONFLICT, "clocks_apart", "The nodes' clocks differ"),
    (Code::LastVoter, S::CONFLICT, "last_voter", "The node is the only voter"),
    (Code::LostDirectory, S::CONFLICT, "lost_directory", "The member came back without its data"),
    (Code::NoSnapshot, S::CONFLICT, "no_snapshot", "No snapshot was taken"),
    (Code::NoSuccessor, S::CONFLICT, "no_successor", "No node took over leadership"),
    (Code::NotAVoter, S::CONFLICT, "not_a_voter", "The node is not a voter"),
    (Code::NotCaughtUp, S::CONFLICT, "not_caught_up", "The node has not caught up"),
    (Code::WouldLoseQuorum, S::CONFLICT, "would_lose_quorum", "The change would cost the majority"),
    (Code::PlayerExists, S::CONFLICT, "player_exists", "Another player has this name"),
    (Code::BoardExists, S::PRECONDITION_FAILED, "board_exists", "The board already exists"),
    (
        Code::ConditionFailed,
        S::PRECONDITION_FAILED,
        "condition_failed",
        "The condition in If-Match does not hold",
    ),
    (Code::BodyTooLarge, S::PAYLOAD_TOO_LARGE, "body_too_large", "The body is too large"),
    (
        Code::UnsupportedMediaType,
        S::UNSUPPORTED_MEDIA_TYPE,
        "unsupported_media_type",
        "The body's content type is not supported",
    ),
    (
        Code::WrongCluster,
        S::MISDIRECTED_REQUEST,
        "wrong_cluster",
        "The request is for another cluster",
    ),
    (Code::InvalidAddress, S::UNPROCESSABLE_ENTITY, "invalid_address", "The address is not valid"),
    (Code::InvalidName, S::UNPROCESSABLE_ENTITY, "invalid_name", "The name is not valid"),
    (
        Code::InvalidRules,
        S::UNPROCESSABLE_ENTITY,
        "invalid_rules",
        "The board's rules are not valid",
    ),
    (
        Code::MetadataTooLong,
        S::UNPROCESSABLE_ENTITY,
        "metadata_too_long",
        "The score's metadata is too long",
    ),
    (Code::OutOfRange, S::UNPROCESSABLE_ENTITY, "out_of_range", "A number is out of its range"),
    (
        Code::ScoreOutOfBounds,
        S::UNPROCESSABLE_ENTITY,
        "score_out_of_bounds",
        "The score would be out of bounds",
    ),
    (
        Code::IdempotencyKeyReused,
        S::UNPROCESSABLE_ENTITY,
        "idempotency_key_reused",
        "The idempotency key was used for another request",
    ),
    (
        Code::UnclearFile,
        S::UNPROCESSABLE_ENTITY,
        "unclear_file",
        "The file can be read in more than one way, or in none",
    ),
    (
        Code::TooManyRequests,
        S::TOO_MANY_REQUESTS,
        "too_many_requests",
        "The client sends too many requests",
    ),
    (
        Code::HeadTooLarge,
        S::REQUEST_HEADER_FIELDS_TOO_LARGE,
        "head_too_large",
        "The request's headers are too large",
    ),
    (Code::Internal, S::INTERNAL_SERVER_ERROR, "internal", "Internal error"),
    (Code::NodesDiffer, S::NOT_IMPLEMENTED, "nodes_differ", "Some nodes run an older version"),
    (Code::NoLeader, S::SERVICE_UNAVAILABLE, "no_leader", "No leader is known"),
    (Code::NoNodeReachable, S::SERVICE_UNAVAILABLE, "no_node_reachable", "No node can be reached"),
    (Code::Overloaded, S::SERVICE_UNAVAILABLE, "overloaded", "The node is overloaded"),
    (Code::DiskFull, S::SERVICE_UNAVAILABLE, "disk_full", "The leader's disk is full"),
    (Code::LogMissing, S::SERVICE_UNAVAILABLE, "log_missing", "This node's log files are missing"),
    (Code::ShuttingDown, S::SERVICE_UNAVAILABLE, "shutting_down", "This node is stopping"),
    (
        Code::NotAMember,
        S::SERVICE_UNAVAILABLE,
        "not_a_member",
        "This node is not a member of the cluster",
    ),
    (Code::NotTheLeader, S::SERVICE_UNAVAILABLE, "not_the_leader", "Another node leads"),
    (Code::Loading, S::SERVICE_UNAVAILABLE, "loading", "This node is loading its state"),
    (Code::Stalled, S::SERVICE_UNAVAILABLE, "stalled", "This node makes no progress"),
    (Code::LeaderChanged, S::SERVICE_UNAVAILABLE, "leader_changed", "The leader changed meanwhile"),
    (
        Code::Interrupted,
        S::SERVICE_UNAVAILABLE,
        "interrupted",
        "The write was interrupted, its outcome is unknown",
    ),
    (Code::DeadlinePassed, S::GATEWAY_TIMEOUT, "deadline_passed", "The request timed out"),
    (Code::MemoryFull, S::INSUFFICIENT_STORAGE, "memory_full", "The memory of a node is full"),
];

/// A row in the wrong place does not compile.
const _: () = {
    let mut at = 0;
    while at < TABLE.len() {
        assert!(TABLE[at].0 as usize == at);
        at += 1;
    }
};

impl Code {
    /// Every code.
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|row| row.0)
    }

    /// Status, word and title.
    pub const fn describe(self) -> (StatusCode, &'static str, &'static str) {
        let (_, status, word, title) = TABLE[self as usize];
        (status, word, title)
    }
}

/// Any code of a problem. Programs match on all variants of [`Code`], so a new code is a variant
/// of this type.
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
        match self {
            Self::Of(code) => code.describe(),
            Self::IdempotencyKeyExpired => (
                S::CONFLICT,
                "idempotency_key_expired",
                "The idempotency key may have been dropped",
            ),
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
