//! Uses of the library that must keep working. `tests/interface/released.txt` guards its paths.

use leaderboard_app::command::{AddVote, Command};
use leaderboard_app::idempotency::Limits;
use leaderboard_app::leaderboard::Leaderboard;
use leaderboard_app::node::NodeSettings;
use leaderboard_app::types::{BoardId, Player, Score};
use raft_grpc::{LogIndex, LogPosition, Term, Timestamp};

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
    let before = crate::server::settings(directory.path(), 1);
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
