//! Midnight takes several entries, and other commands come between them.

use raft_state_machine::{AppliedEntry, LogIndex, LogPosition, Term, Timestamp};

use super::ROLLOVER_BOARDS_MAX;
use super::test_cluster::*;
use crate::board::Submission;
use crate::calendar::Window;
use crate::log::codec::Logged;
use crate::log::command::{Action, Command, PlayerName, Presence};
use crate::outcome::Refusal;
use crate::rules::RulesChange;
use crate::types::Score;
use crate::version::Version;

const MIDNIGHT: u64 = 86_400_000;
const FIRST_DAY: &str = "1970-01-01";

/// A board whose days are sealed as they end.
fn daily(board: &str) -> Action<'_> {
    let windows = Some([Window::Day].into_iter().collect());
    let rules =
        RulesChange { windows, seal_after_seconds: Some(Some(0)), ..RulesChange::default() };
    Action::SetBoard { board, presence: Presence::Either, rules }
}

fn score<'a>(board: &'a str, player: &'a str) -> Action<'a> {
    let score = Submission { player, score: Score::new(1).unwrap(), metadata: None };
    Action::Submit { board, season: None, scores: vec![score] }
}

/// The boards `c` and `d` are due beside `b`. Ann has a score on `c`.
fn at_midnight(version: Version) -> Cluster {
    let mut cluster = Cluster::in_version(version);
    cluster.apply_all(&[daily("c"), daily("d"), score("c", "ann")]);
    cluster.now = MIDNIGHT;
    cluster
}

fn due_boards(cluster: &Cluster) -> Vec<&str> {
    cluster.state.boards.due_by(Timestamp(cluster.now)).map(|board| board.id.as_str()).collect()
}

#[test]
fn leader_names_bounded_number_of_due_boards_until_none_is_left() {
    let mut state = Cluster::new().state;
    let mut index = 100;
    let mut apply = |state: &mut super::Leaderboard, now, command| {
        index += 1;
        let position = LogPosition::new(Term(1), LogIndex(index));
        state.apply_entry(&AppliedEntry::new(position, Timestamp(now), command)).outcome().unwrap();
    };
    for number in 0..2 * ROLLOVER_BOARDS_MAX {
        let name = format!("c{number}");
        apply(&mut state, MIDNIGHT - 1, Command::from(daily(&name)).encode(Version::NEWEST));
    }

    let mut parts = Vec::new();
    while let Some(action) = state.due_action(Timestamp(MIDNIGHT)) {
        let Action::RollOverBoards { boards } = &action else { panic!("{action:?}") };
        parts.push(boards.len());
        let command = Command::from(action).encode(Version::NEWEST);
        apply(&mut state, MIDNIGHT, command);
    }
    assert_eq!(parts, [ROLLOVER_BOARDS_MAX, ROLLOVER_BOARDS_MAX, 1]);
}

#[test]
fn part_of_midnight_turns_only_its_boards_and_passes_over_deleted_one() {
    let mut cluster = at_midnight(Version::NEWEST);
    cluster.apply(Action::RollOverBoards { boards: vec!["gone", "c"] }).unwrap();
    assert_eq!(due_boards(&cluster), ["b", "d"]);
}

#[test]
fn score_between_parts_counts_in_new_day() {
    let mut cluster = at_midnight(Version::NEWEST);
    cluster.apply_all(&[Action::RollOverBoards { boards: vec!["c"] }, score("d", "bea")]);
    let board = cluster.state.board(&id("d")).unwrap();
    let players = [FIRST_DAY, "day"].map(|day| board.season(day).unwrap().scores().len());
    assert_eq!(players, [0, 1]);
}

#[test]
fn ban_or_rename_between_parts_comes_after_due_seal_and_turns_only_own_boards() {
    let rename = Action::RenamePlayer { player: "ann", to: "zoe" };
    for (action, winner) in [(Action::plain_ban("ann"), "ann"), (rename, "zoe")] {
        let mut cluster = at_midnight(Version::NEWEST);
        let mut sealed_first = cluster.clone();
        sealed_first.apply(Action::RollOverBoards { boards: vec!["c"] }).unwrap();
        cluster.apply(action).unwrap();

        let day = |cluster: &Cluster| {
            let day = cluster.state.board(&id("c")).unwrap().season(FIRST_DAY).unwrap();
            (day.seal().unwrap(), day.scores().ranks(winner))
        };
        assert_eq!(day(&cluster), (day(&sealed_first).0, true));
        assert_eq!(due_boards(&cluster), ["d"]);
    }
}

#[test]
fn ban_in_version_10_turns_all_due_boards() {
    let mut cluster = at_midnight(Version::V10);
    assert_eq!(cluster.state.due_action(Timestamp(MIDNIGHT)), Some(Action::RollOver));
    cluster.apply(Action::plain_ban("ann")).unwrap();
    assert_eq!(due_boards(&cluster), [""; 0]);
}

#[test]
fn midnight_during_upload_ends_no_restore_and_fills_its_backlog_once() {
    let mut cluster = Cluster::new();
    cluster.apply(daily("c")).unwrap();
    let parts = cluster.parts("b");
    let finish = cluster.stage("b", &parts, true).unwrap();
    cluster.now = MIDNIGHT;
    for board in ["c", "b"] {
        cluster.apply(Action::RollOverBoards { boards: vec![board] }).unwrap();
    }
    assert_eq!(cluster.state.stagings[&id("b")].backlog().len(), 1);

    let live = cluster.list("b");
    cluster.step("b", finish).unwrap();
    assert_eq!(cluster.list("b"), live);
}

#[test]
fn lists_of_boards_and_names_are_unreadable_before_version_11() {
    let names = vec![PlayerName { player: "ann", name: "Ann" }];
    for action in [Action::RollOverBoards { boards: vec!["b"] }, Action::SetDisplayNames { names }]
    {
        assert_eq!(Cluster::in_version(Version::V10).apply(action), Err(Refusal::Unreadable));
    }
}

/// The log keeps these bytes, so their meaning must never change.
#[test]
fn encoding_of_lists_of_boards_and_names_is_stable() {
    let names = vec![PlayerName { player: "p", name: "N" }];
    for (action, bytes) in [
        (Action::RollOverBoards { boards: vec!["b", "c"] }, b"\x0b\x1e\0\0\0\0\x02\x01b\x01c"),
        (Action::SetDisplayNames { names }, b"\x0b\x1f\0\0\0\0\x01\x01p\x01N"),
    ] {
        let command = Command::from(action);
        assert_eq!(command.encode(Version::V11), bytes[..]);
        assert_eq!(Logged::decode(bytes).unwrap().command, command);
    }
}
