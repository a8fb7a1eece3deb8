//! The codes of problems, each with its status and title.

use http::StatusCode;

macro_rules! codes {
    ($($name:ident: $status:ident $word:literal $title:literal;)*) => {
        /// The code of a problem. Clients may match on its word, so that never changes its meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Code {
            $($name),*
        }

        impl Code {
            /// Every code, in the order of their status.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Status, word and title.
            pub const fn describe(self) -> (StatusCode, &'static str, &'static str) {
                match self {
                    $(Self::$name => (StatusCode::$status, $word, $title)),*
                }
            }
        }
    };
}

codes! {
    MalformedRequest: BAD_REQUEST "malformed_request" "The request is malformed";
    MalformedJson: BAD_REQUEST "malformed_json" "The body is not JSON";
    MalformedParameters: BAD_REQUEST "malformed_parameters" "The query or form cannot be decoded";
    IncompleteBody: BAD_REQUEST "incomplete_body" "The body is incomplete";
    MissingParameter: BAD_REQUEST "missing_parameter" "A field is missing";
    WrongType: BAD_REQUEST "wrong_type" "A field has the wrong type";
    UnknownParameter: BAD_REQUEST "unknown_parameter" "A field is unknown";
    DuplicateParameter: BAD_REQUEST "duplicate_parameter" "A field is given twice";
    ConflictingParameters: BAD_REQUEST "conflicting_parameters" "Two fields exclude each other";
    InvalidHeader: BAD_REQUEST "invalid_header" "A header is not valid";
    InvalidCursor: BAD_REQUEST "invalid_cursor" "The cursor is not valid";
    TlsRequired: BAD_REQUEST "tls_required" "This port requires TLS";
    KeyRequired: UNAUTHORIZED "key_required" "An API key is required";
    CrossOrigin: FORBIDDEN "cross_origin" "Other sites cannot administer the cluster";
    ScopeRequired: FORBIDDEN "scope_required" "The API key does not allow this";
    PlayerBanned: FORBIDDEN "player_banned" "The player is banned";
    NameLocked: FORBIDDEN "name_locked" "A moderator has locked the display name";
    UnknownPath: NOT_FOUND "unknown_path" "This path does not exist";
    UnknownBoard: NOT_FOUND "unknown_board" "The board does not exist";
    UnknownSeason: NOT_FOUND "unknown_season" "The season does not exist";
    UnknownPlayer: NOT_FOUND "unknown_player" "The player has no score";
    UnknownMember: NOT_FOUND "unknown_member" "The node is not a member";
    MethodNotAllowed: METHOD_NOT_ALLOWED "method_not_allowed" "The path does not support this method";
    SlowRequest: REQUEST_TIMEOUT "slow_request" "The body came too slowly";
    BoardNotEmpty: CONFLICT "board_not_empty" "The board has scores";
    BoardOfVotes: CONFLICT "board_of_votes" "The default board is reserved for votes";
    SeasonOver: CONFLICT "season_over" "The season is not open";
    SeasonSealed: CONFLICT "season_sealed" "The season is sealed";
    SeasonState: CONFLICT "season_state" "The season does not allow this";
    TooManyBoards: CONFLICT "too_many_boards" "There are too many boards";
    TooManyPlayers: CONFLICT "too_many_players" "Too many players would be removed at once";
    ChangeInProgress: CONFLICT "change_in_progress" "Another change is in progress";
    ClocksApart: CONFLICT "clocks_apart" "The nodes' clocks differ";
    LastVoter: CONFLICT "last_voter" "The node is the only voter";
    LostDirectory: CONFLICT "lost_directory" "The node is not the member with this id";
    NoSnapshot: CONFLICT "no_snapshot" "No snapshot was taken";
    NoSuccessor: CONFLICT "no_successor" "No new leader is confirmed";
    NotAVoter: CONFLICT "not_a_voter" "The node is not a voter";
    NotCaughtUp: CONFLICT "not_caught_up" "The node has not caught up";
    OnlyInitialMember: CONFLICT "only_initial_member" "The first node needs a longer list of peers";
    WouldLoseQuorum: CONFLICT "would_lose_quorum" "The change would cost the majority";
    PlayerExists: CONFLICT "player_exists" "Another player has this name";
    IdempotencyKeyExpired: CONFLICT "idempotency_key_expired" "The idempotency key may have been dropped";
    BoardExists: PRECONDITION_FAILED "board_exists" "The board already exists";
    ConditionFailed: PRECONDITION_FAILED "condition_failed" "The condition in If-Match does not hold";
    BodyTooLarge: PAYLOAD_TOO_LARGE "body_too_large" "The body is too large";
    UnsupportedMediaType: UNSUPPORTED_MEDIA_TYPE "unsupported_media_type" "The body's content type is not supported";
    WrongCluster: MISDIRECTED_REQUEST "wrong_cluster" "The request is for another cluster";
    InvalidAddress: UNPROCESSABLE_ENTITY "invalid_address" "The address is not valid";
    InvalidName: UNPROCESSABLE_ENTITY "invalid_name" "The name is not valid";
    InvalidRules: UNPROCESSABLE_ENTITY "invalid_rules" "The board's rules are not valid";
    MetadataTooLong: UNPROCESSABLE_ENTITY "metadata_too_long" "The score's metadata is too long";
    OutOfRange: UNPROCESSABLE_ENTITY "out_of_range" "A number is out of its range";
    ScoreOutOfBounds: UNPROCESSABLE_ENTITY "score_out_of_bounds" "The score would be out of bounds";
    IdempotencyKeyReused: UNPROCESSABLE_ENTITY "idempotency_key_reused" "The idempotency key was used for another request";
    UnclearFile: UNPROCESSABLE_ENTITY "unclear_file" "The file can be read in more than one way, or in none";
    TooManyRequests: TOO_MANY_REQUESTS "too_many_requests" "The client sends too many requests";
    HeadTooLarge: REQUEST_HEADER_FIELDS_TOO_LARGE "head_too_large" "The request's headers are too large";
    Internal: INTERNAL_SERVER_ERROR "internal" "Internal error";
    NodesDiffer: NOT_IMPLEMENTED "nodes_differ" "Some nodes run an older version";
    NoLeader: SERVICE_UNAVAILABLE "no_leader" "No leader is known";
    // Only the balancer uses this code.
    NoNodeReachable: SERVICE_UNAVAILABLE "no_node_reachable" "No node can be reached";
    Overloaded: SERVICE_UNAVAILABLE "overloaded" "The node is overloaded";
    DiskFull: SERVICE_UNAVAILABLE "disk_full" "The leader's disk is full";
    LogMissing: SERVICE_UNAVAILABLE "log_missing" "This node's log files are missing";
    ShuttingDown: SERVICE_UNAVAILABLE "shutting_down" "This node is stopping";
    NotAMember: SERVICE_UNAVAILABLE "not_a_member" "This node is not a member of the cluster";
    NotTheLeader: SERVICE_UNAVAILABLE "not_the_leader" "Another node leads";
    Loading: SERVICE_UNAVAILABLE "loading" "This node is loading its state";
    Stalled: SERVICE_UNAVAILABLE "stalled" "This node makes no progress";
    LeaderChanged: SERVICE_UNAVAILABLE "leader_changed" "The leader changed meanwhile";
    Interrupted: SERVICE_UNAVAILABLE "interrupted" "The write was interrupted, its outcome is unknown";
    DeadlinePassed: GATEWAY_TIMEOUT "deadline_passed" "The request timed out";
    MemoryFull: INSUFFICIENT_STORAGE "memory_full" "The memory of a node is full";
}
