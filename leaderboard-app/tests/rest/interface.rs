//! The public paths of this crate and of `raft-grpc`: programs that use them must still compile.

#![allow(unused_imports, reason = "they only have to compile")]

use leaderboard_app::balancer::{
    self, Balancer, BalancerArgs, BalancerConfig, BalancerError, NodeAddress, NodeAddressError,
    WritesTo,
};
use leaderboard_app::board::{Board, Season, SeasonKind, Submission};
use leaderboard_app::certs::{self, CertsArgs, CertsError};
use leaderboard_app::change::{Change, Presence, SCORES_MAX};
use leaderboard_app::cli::{command, main as run_program, run_for_launcher, run_from};
use leaderboard_app::command::{AddVote, Command};
use leaderboard_app::digest::{Digest, Mark};
use leaderboard_app::idempotency::{
    Asked, Decision, Idempotency, IdempotencyKey, IdempotencyTable, KEY_CHARACTERS_MAX, KeyError,
    Known, Limits,
};
use leaderboard_app::leaderboard::{BOARDS_MAX, Leaderboard};
use leaderboard_app::node::{self, Node, NodeArgs, NodeError, NodeSettings};
use leaderboard_app::ordered_index::{Iter, Key, NotAscending, OrderedIndex};
use leaderboard_app::protection::{
    Access, CertificateFiles, Network, NetworkError, Origin, OriginError, Protection,
    ProtectionArgs, RateLimit, RateLimitError,
};
use leaderboard_app::reply::{Outcome, Receipt, Refusal, Replies, Reply};
use leaderboard_app::rules::{
    Bounds, METADATA_BYTES_MAX, Operator, Order, Ranking, Rules, RulesChange, SEASONS_KEPT_MAX,
    SeasonName, SeasonNameError, Windows,
};
use leaderboard_app::standings::{Place, Row, Scores};
use leaderboard_app::types::{BoardId, NAME_BYTES_MAX, NameError, Player, Score};
use leaderboard_app::{DecodeError, Threads, Window};
use raft_grpc::{
    Applied, AppliedEntry, Capture, ChangeRefusal, ConfigError, Consistency, Event, Events, Fatal,
    GroupId, Host, Ignored, Incarnation, Lag, LocalCluster, LogIndex, LogPosition, LogStatus,
    Membership, NodeConfig, NodeEvent, NodeId, NodeStatus, NodeTask, NotApplied, OpenError,
    OrderError, PeerLink, PeerPace, PeerSecurity, PeerStatus, ProposeError, QueueDepths,
    RESPONSE_BYTES_MAX, RaftHandle, ReadError, ReadGuard, RestoreError, RoleKind, SharedDiskStats,
    SnapshotId, Space, StartError, StateMachine, Status, Term, Timestamp, TlsError, TlsFiles,
    TransferRefusal, Unknown, VoteRefusal, WalError, WalStats, restore_backup, start, start_on,
};

/// A program can use the state machine without a cluster.
#[test]
fn state_machine_works_without_cluster() {
    let mut state = Leaderboard::with_limits(Limits::default());
    let vote = AddVote {
        board: BoardId::default(),
        player: Player::new("alice").unwrap(),
        delta: Score::new(3).unwrap(),
        idempotency: None,
    };
    let position = LogPosition::new(Term(1), LogIndex(1));
    state.apply_command(position, Timestamp(0), &Command::AddVote(vote).encode());
    let board = state.board(&BoardId::default()).unwrap();
    let rows: Vec<_> = board.all_time().rows_at(0).map(|row| (row.rank, row.player)).collect();
    assert_eq!(rows, [(1, "alice")]);
    let copy = Leaderboard::from_snapshot(&state.to_snapshot()).unwrap();
    assert_eq!(copy.digest(), state.digest());
}

/// A program may name all fields, so the struct can have no new ones: see `Protection`.
#[test]
fn node_settings_fields_are_stable() {
    let directory = tempfile::tempdir().unwrap();
    let before = crate::client::settings(directory.path(), 1);
    let settings = NodeSettings {
        raft: before.raft,
        http: before.http,
        http_peers: before.http_peers,
        advertise_http: before.advertise_http,
        protection: before.protection,
        connections_max: 7,
        head_timeout: before.head_timeout,
        drain_timeout: before.drain_timeout,
    };
    assert_eq!(settings.connections_max, 7);
}
