//! A list of scores replaces those of one ranking, each on its own condition.

use std::num::NonZeroU64;

use raft_state_machine::{AppliedEntry, LogIndex, LogPosition, Term, Timestamp};

use super::restore::conflict::Harm;
use super::restore::v7::rerun::Rerun;
use super::test_cluster::*;
use crate::board::{Board, Replacement, Submission};
use crate::log::batch::EntryId;
use crate::log::codec::Logged;
use crate::log::command::{Action, Command};
use crate::log::response::Response;
use crate::outcome::Refusal;
use crate::rules::RulesChange;
use crate::types::Score;
use crate::version::Version;

/// Each row has a player, the previous score and the new one.
fn overwrite<'a>(season: &'a str, rows: &[(&'a str, Option<i64>, i64)]) -> Action<'a> {
    let row = |&(player, previous, score): &(&'a str, Option<i64>, i64)| Replacement {
        score: Submission { player, score: Score::new(score).unwrap(), metadata: None },
        previous: previous.and_then(Score::new),
    };
    Action::Overwrite { board: "b", season, rows: rows.iter().map(row).collect() }
}

fn respond(cluster: &mut Cluster, command: &Command<'_>) -> Response {
    cluster.index += 1;
    let position = LogPosition::new(Term(1), LogIndex(cluster.index));
    let command = command.encode(Version::NEWEST);
    cluster.state.apply_entry(&AppliedEntry::new(position, Timestamp(cluster.now), command))
}

fn refusals(response: &Response) -> Vec<Option<Refusal>> {
    response.outcomes.as_slice().iter().map(|outcome| outcome.err()).collect()
}

fn all_time(board: Option<Board<'_>>) -> Vec<(&str, i64, Option<&str>)> {
    let rows = board.unwrap().all_time().rows_at(0);
    rows.map(|row| (row.player, row.place.score.get(), row.metadata)).collect()
}

#[test]
fn rows_are_decided_one_by_one_and_replayed() {
    let mut cluster = Cluster::new();
    cluster.apply(Action::plain_ban("eve")).unwrap();
    let rows = [("bea", Some(10), 0), ("dan", None, 0), ("ann", Some(10), 0)];
    let refused = [("cat", Some(9), 1), ("cat", None, 1), ("fay", Some(0), 1), ("eve", None, 1)];
    let action = overwrite("all", &[&rows[..], &refused].concat());
    let command = Command { key: Some("k"), ..action.into() };

    let first = respond(&mut cluster, &command);
    let [stale, banned] = [Refusal::ConditionFailed, Refusal::PlayerBanned].map(Some);
    assert_eq!(refusals(&first), [None, None, None, stale, stale, stale, banned]);
    assert_eq!(respond(&mut cluster, &command), Response { replayed: true, ..first });

    // Ties keep the order of the list, and rows their metadata.
    let kept = Some("1");
    let board = cluster.state.board(&id("b"));
    assert_eq!(
        all_time(board),
        [("cat", 10, kept), ("bea", 0, kept), ("dan", 0, None), ("ann", 0, kept)]
    );
    assert_eq!(board.unwrap().season("summer").unwrap().scores().score_of("ann"), Score::new(5));
}

#[test]
fn list_for_sealed_or_unknown_ranking_is_refused_whole_and_replayed() {
    for (season, refusal) in [
        ("spring", Refusal::SeasonSealed),
        ("autumn", Refusal::UnknownSeason),
        ("current", Refusal::UnknownSeason),
    ] {
        let mut cluster = Cluster::new();
        let action = overwrite(season, &[("ann", Some(5), 1), ("bea", Some(5), 1)]);
        let command = Command { key: Some("k"), ..action.into() };
        for _ in 0..2 {
            assert_eq!(refusals(&respond(&mut cluster, &command)), [Some(refusal)]);
        }
    }
}

#[test]
fn new_player_is_refused_on_board_with_capacity() {
    let mut cluster = Cluster::new();
    let capacity = RulesChange { capacity: Some(NonZeroU64::new(3)), ..RulesChange::default() };
    cluster.apply(patch_rules(capacity)).unwrap();
    let action = overwrite("all", &[("dan", None, 99), ("ann", Some(10), 1)]);
    let response = respond(&mut cluster, &action.into());
    assert_eq!(refusals(&response), [Some(Refusal::TooManyEvictions), None]);
}

#[test]
fn overwrite_is_unreadable_before_version_11() {
    let mut cluster = Cluster::in_version(Version::V10);
    assert_eq!(cluster.apply(overwrite("all", &[("dan", None, 1)])), Err(Refusal::Unreadable));
}

#[test]
fn overwrite_with_any_counted_row_ends_restore_of_its_board() {
    for (previous, ends) in [(10, true), (9, false)] {
        let mut cluster = Cluster::new();
        let parts = cluster.parts("b");
        let finish = cluster.stage("b", &parts, true).unwrap();
        let _ = cluster.apply(overwrite("all", &[("cat", None, 1), ("ann", Some(previous), 1)]));
        assert_eq!(cluster.step("b", finish).err(), ends.then_some(Refusal::RestoreEnded));
    }
}

#[test]
fn undo_follows_counted_rows_and_warns_of_one_that_meets_another_score() {
    let mut cluster = Cluster::new();
    let mut second = Rerun::fork(&cluster.state, &id("b"), true);
    cluster.apply(submit("ann", 1000, None)).unwrap();
    let rows = [("cat", None, 1), ("bea", Some(10), 2), ("ann", Some(1010), 3)];
    let command = Command::from(overwrite("all", &rows));
    let response = respond(&mut cluster, &command);

    let entry = EntryId { index: cluster.index, time_ms: cluster.now, ..EntryId::default() };
    let bytes = command.encode(Version::NEWEST);
    let conflicts =
        second.follow(&cluster.state, entry, &Logged::decode(&bytes).unwrap(), &response);
    let conflicts = Vec::from_iter(conflicts.iter().map(|it| (it.harm, it.player.as_deref())));
    assert_eq!(conflicts, [(Harm::Corrected, Some("ann"))]);
    assert_eq!(all_time(second.board()), all_time(cluster.state.board(&id("b"))));
}

/// The log keeps these bytes, so their meaning must never change.
#[test]
fn encoding_of_overwrite_is_stable() {
    let command = Command::from(overwrite("s", &[("p", None, 1), ("q", Some(2), 3)]));
    let bytes = [
        &b"\x0b\x1d\0\0\0\0\x01b\x01s\x02"[..],
        b"\x01p\x01\0\0\0\0\0\0\0\0\0",
        b"\x01q\x03\0\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0",
    ]
    .concat();
    assert_eq!(command.encode(Version::V11), bytes);
    assert_eq!(Logged::decode(&bytes).unwrap().command, command);
}
