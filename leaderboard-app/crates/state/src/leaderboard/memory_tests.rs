//! The estimate of memory, and which commands count as growth.

use std::num::NonZeroU64;

use raft_state_machine::{AppliedEntry, Timestamp};

use super::test_cluster::*;
use super::tests::log_position;
use crate::board::{BoardState, Submission};
use crate::encoding::digest::Digest;
use crate::log::command::{Action, Command, Presence, RestoreStep};
use crate::memory::Growth::{self, New, Update};
use crate::rules::RulesChange;
use crate::types::Score;
use crate::version::Version;

impl Cluster {
    fn growth<'a>(&self, command: impl Into<Command<'a>>) -> Growth {
        command.into().growth(&self.state)
    }
}

fn score<'a>(player: &'a str, metadata: &'a str) -> Submission<'a> {
    Submission { player, score: Score::new(1).unwrap(), metadata: Some(metadata) }
}

fn submit_with<'a>(player: &'a str, metadata: &'a str) -> Action<'a> {
    Action::Submit { board: "b", season: None, scores: vec![score(player, metadata)] }
}

fn set_board(board: &str, capacity: u64) -> Action<'_> {
    let rules = RulesChange { capacity: Some(NonZeroU64::new(capacity)), ..RulesChange::default() };
    Action::SetBoard { board, presence: Presence::Either, rules }
}

#[test]
fn score_grows_by_a_new_player_a_new_row_or_longer_metadata() {
    let mut cluster = Cluster::new();
    cluster.apply(submit_with("ann", "12")).unwrap();
    let growths = ["1", "12", "123"].map(|metadata| cluster.growth(submit_with("ann", metadata)));
    assert_eq!(growths, [Growth::None, Growth::None, Update]);
    assert_eq!(cluster.growth(submit_with("dan", "1")), New);
    cluster.apply(set_season("autumn")).unwrap();
    assert_eq!(cluster.growth(submit_with("ann", "1")), Update);

    let correct = |season, player| Action::SetScore {
        board: "b",
        season,
        score: score(player, "1"),
        keeps_metadata: false,
    };
    assert_eq!(cluster.growth(correct(None, "ann")), Growth::None);
    assert_eq!(cluster.growth(correct(None, "dan")), New);
    assert_eq!(cluster.growth(correct(Some("autumn"), "ann")), Update);
}

#[test]
fn new_player_on_a_full_board_is_growth_only_if_hidden() {
    let mut cluster = Cluster::new();
    cluster.apply(set_board("b", 4)).unwrap();
    assert_eq!(cluster.growth(submit_with("dan", "1")), New);
    cluster.apply(set_board("b", 3)).unwrap();
    let vote = Action::Vote { board: "b", player: "dan", delta: Score::new(1).unwrap() };
    assert_eq!(cluster.growth(vote.clone()), Growth::None);
    cluster
        .apply(Action::SetDisplayName { player: "dan", name: Some("Dan"), locks: false })
        .unwrap();
    cluster.apply(Action::HidePlayer { player: "dan", reason: "why" }).unwrap();
    assert_eq!(cluster.growth(vote), New);
}

#[test]
fn name_grows_if_it_is_new_or_longer() {
    let mut cluster = Cluster::new();
    let name = |name| Action::SetDisplayName { player: "ann", name: Some(name), locks: false };
    assert_eq!(cluster.growth(name("Ann")), New);
    cluster.apply(name("Ann")).unwrap();
    assert_eq!(
        ["An", "Ana", "Anna"].map(|it| cluster.growth(name(it))),
        [Growth::None, Growth::None, Update]
    );
    let rename = |to| cluster.growth(Action::RenamePlayer { player: "ann", to });
    assert_eq!(["an", "ana", "anna"].map(rename), [Growth::None, Growth::None, Update]);
}

#[test]
fn decision_is_an_update_and_a_restore_is_new() {
    let cluster = Cluster::new();
    assert_eq!(cluster.growth(Action::plain_ban("ann")), Update);
    let step =
        RestoreStep::Begin { replaces: true, merges: false, forces: false, reserved_bytes: None };
    assert_eq!(cluster.growth(Action::Restore { board: "b", step }), New);
}

#[test]
fn footprint_counts_each_board_and_each_sanction() {
    let mut cluster = Cluster::new();
    let before = cluster.state.footprint().boards;
    cluster.apply(set_board("empty", 0)).unwrap();
    let board = cluster.state.boards.get("empty").unwrap().memory_bytes();
    assert!(board > size_of::<BoardState>(), "{board}");
    let expected = before + board as u64;
    assert_eq!(cluster.state.footprint().boards, expected);

    let earlier_changes = cluster.state.staff_changes.memory_bytes();
    cluster.apply(Action::plain_ban("stranger")).unwrap();
    let ban = cluster.state.sanctions_bytes();
    assert!(ban > "stranger".len(), "{ban}");
    let change = cluster.state.staff_changes.memory_bytes() - earlier_changes;
    assert!(change > 0);
    assert_eq!(cluster.state.footprint().boards, expected + (ban + change) as u64);
}

#[test]
fn rules_grow_only_if_they_keep_more_calendar_seasons() {
    let cluster = Cluster::new();
    let keep = |seasons| {
        let rules = RulesChange { seasons_kept: Some(seasons), ..RulesChange::default() };
        cluster.growth(Action::SetBoard { board: "b", presence: Presence::Present, rules })
    };
    assert_eq!([9, 10, 11].map(keep), [Growth::None, Growth::None, Update]);
}

#[test]
fn restore_grows_the_calendar_unless_it_replaces_as_much() {
    let mut cluster = Cluster::new();
    for (board, expected) in [("b", 0), ("copy", cluster.state.calendar_bytes())] {
        let step = cluster.stage(board, &cluster.parts(board), board == "b").unwrap();
        let finish = Action::Restore { board, step };
        assert!(finish.may_grow_calendar());
        assert_eq!(finish.calendar_growth(&cluster.state), expected);
    }
}

#[test]
fn ban_keeps_caches_of_other_boards_and_rollover_renews_its_own() {
    let ban = (Action::plain_ban("ann"), 0, &["default"][..]);
    for (action, later_ms, cached) in [ban, (Action::RollOver, 86_400_000, &["b", "default"][..])] {
        let Cluster { mut state, index, now } = Cluster::new();
        let _ = (state.digest(), state.footprint());
        assert_eq!(state.boards.cached(), ["b", "default"]);
        let command = Command::from(action).encode(Version::NEWEST);
        let entry = AppliedEntry::new(log_position(index + 1), Timestamp(now + later_ms), command);
        state.apply_entry(&entry).outcome().unwrap();
        assert_eq!(state.boards.cached(), cached);
        let bytes = state.boards.values().map(BoardState::memory_bytes);
        assert_eq!(state.boards.memory().boards, bytes.sum::<usize>());
        let digests = state.boards.values().map(BoardState::digest);
        assert_eq!(Some(state.boards.digest()), digests.reduce(Digest::and));
    }
}
