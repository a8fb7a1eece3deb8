//! One false score goes from several rankings in one step.

use std::num::NonZeroU64;

use raft_state_machine::{AppliedEntry, LogIndex, LogPosition, Term, Timestamp};

use super::Leaderboard;
use super::restore::conflict::Harm;
use super::restore::v7::rerun::Rerun;
use super::test_cluster::*;
use crate::board::{RankingOf, Submission};
use crate::correction::{RowChange, RowCorrection};
use crate::describe::describe;
use crate::encoding::digest::Digest;
use crate::log::batch::EntryId;
use crate::log::codec::Logged;
use crate::log::command::{Action, Command};
use crate::log::condition::Condition;
use crate::log::response::Response;
use crate::outcome::Refusal;
use crate::rules::{Bounds, RulesChange, ScoreFormat};
use crate::types::Score;
use crate::version::Version;

fn score(number: i64) -> Score {
    Score::new(number).unwrap()
}

/// Ann has 1,010 for all time and 1,005 in the summer, of which 1,000 are false.
fn with_false_points() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.apply(submit("ann", 1000, None)).unwrap();
    cluster
}

fn ranking<'a>(state: &'a Leaderboard, season: &str) -> RankingOf<'a> {
    let board = state.board(&id("b")).unwrap();
    RankingOf { board, season: board.season(season) }
}

fn scores(state: &Leaderboard) -> [Option<i64>; 2] {
    ["all", "summer"].map(|it| ranking(state, it).scores().score_of("ann").map(Score::get))
}

/// The correction of these rows, with the tags that the support page sends.
fn correct(cluster: &Cluster, changes: &[(&'static str, RowChange)]) -> Command<'static> {
    let row = |&(season, change): &(&'static str, RowChange)| {
        let expected = match change {
            RowChange::Subtract(_) => None,
            _ => Some(ranking(&cluster.state, season).scores().score_digest("ann")),
        };
        RowCorrection { season, change, expected }
    };
    let rows = changes.iter().map(row).collect();
    let condition = Condition::Unchanged(cluster.state.newest_staff_change());
    Command { condition, ..Action::CorrectRows { board: "b", player: "ann", rows }.into() }
}

fn subtract(cluster: &Cluster) -> Command<'static> {
    correct(cluster, &["all", "summer"].map(|it| (it, RowChange::Subtract(score(1000)))))
}

fn respond(cluster: &mut Cluster, command: &[u8]) -> Response {
    cluster.index += 1;
    let position = LogPosition::new(Term(1), LogIndex(cluster.index));
    cluster.state.apply_entry(&AppliedEntry::new(
        position,
        Timestamp(cluster.now),
        command.to_vec().into(),
    ))
}

#[test]
fn subtraction_keeps_honest_points_and_counts_once() {
    let mut cluster = with_false_points();
    let (mine, colleagues) = (subtract(&cluster), subtract(&cluster));
    let mine = Command { key: Some("k"), ..mine }.encode(Version::NEWEST);
    cluster.apply(submit("ann", 7, None)).unwrap();
    let first = respond(&mut cluster, &mine);
    assert_eq!(cluster.apply(colleagues), Err(Refusal::ConditionFailed));
    assert_eq!(respond(&mut cluster, &mine), Response { replayed: true, ..first });
    assert_eq!(scores(&cluster.state), [Some(17), Some(12)]);
}

#[test]
fn subtraction_from_row_that_began_again_is_refused() {
    let capacity = RulesChange { capacity: Some(NonZeroU64::new(1)), ..RulesChange::default() };
    let deletion = [Action::plain_ban("ann"), Action::Unban { player: "ann" }];
    let removal = [Action::RemovePlayer { board: Some("b"), player: "ann" }];
    let no_capacity = patch_rules(RulesChange { capacity: Some(None), ..RulesChange::default() });
    let eviction = [patch_rules(capacity), submit("dan", 2000, None), no_capacity];
    for meanwhile in [&deletion[..], &removal, &eviction[..2], &eviction] {
        let mut cluster = with_false_points();
        let late = subtract(&cluster);
        cluster.apply_all(meanwhile);
        cluster.apply(submit("ann", 3000, None)).unwrap();
        assert_eq!(cluster.apply(late), Err(Refusal::ConditionFailed));
    }
}

#[test]
fn subtraction_with_capacity_needs_tag_of_row() {
    let mut cluster = with_false_points();
    let capacity = RulesChange { capacity: Some(NonZeroU64::new(9)), ..RulesChange::default() };
    cluster.apply(patch_rules(capacity)).unwrap();
    let mut command = subtract(&cluster);
    assert_eq!(cluster.apply(command.clone()), Err(Refusal::ConditionFailed));

    let Action::CorrectRows { rows, .. } = &mut command.action else { unreachable!() };
    for row in rows {
        row.expected = Some(ranking(&cluster.state, row.season).scores().score_digest("ann"));
    }
    cluster.apply(command).unwrap();
    assert_eq!(scores(&cluster.state), [Some(10), Some(5)]);
}

#[test]
fn subtraction_keeps_metadata_from_version_11_on() {
    for (version, metadata) in [(Version::V10, None), (Version::V11, Some("1"))] {
        let mut cluster = Cluster::in_version(version);
        cluster.apply(subtract(&cluster).action).unwrap();
        let row = ranking(&cluster.state, "all").scores().any_row_of("ann").unwrap();
        assert_eq!((row.place.score, row.metadata), (score(-990), metadata));
    }
}

#[test]
fn correction_to_time_of_zero_or_less_is_refused() {
    let mut cluster = Cluster::new();
    let format = Some(ScoreFormat::Time);
    cluster.apply(patch_rules(RulesChange { format, ..RulesChange::default() })).unwrap();
    for (change, wanted) in [
        (RowChange::Replace(score(0)), 0),
        (RowChange::Replace(score(-72)), -72),
        (RowChange::Subtract(score(10)), 0),
    ] {
        let refusal = Refusal::OutOfBounds { score: score(10), delta: score(wanted) };
        assert_eq!(cluster.apply(correct(&cluster, &[("all", change)])), Err(refusal));
    }
    let zero = Submission { player: "ann", score: score(0), metadata: None };
    let set = Action::SetScore { board: "b", season: None, score: zero, keeps_metadata: true };
    assert_eq!(cluster.apply(set), Err(Refusal::OutOfBounds { score: score(10), delta: score(0) }));
    cluster.apply(correct(&cluster, &[("all", RowChange::Replace(score(1)))])).unwrap();
}

#[test]
fn rows_of_banned_player_change_lose_metadata_and_stay_hidden() {
    for new in [10, 1010] {
        let mut cluster = with_false_points();
        cluster.apply(Action::Ban { player: "ann", reason: None, keeps_scores: true }).unwrap();
        let changes = [("all", RowChange::Replace(score(new))), ("summer", RowChange::Remove)];
        cluster.apply(correct(&cluster, &changes)).unwrap();
        assert_eq!(scores(&cluster.state), [Some(new), None]);
        let row = ranking(&cluster.state, "all").scores().any_row_of("ann").unwrap();
        assert!(row.hidden_by.ban && row.metadata.is_none());
    }
}

#[test]
fn refusal_of_one_row_changes_none_and_is_replayed() {
    let bounds = Some(Bounds { min: score(0), max: Score::MAX });
    let too_low = Refusal::OutOfBounds { score: score(1005), delta: score(-1) };
    for (season, change, refusal) in [
        ("spring", RowChange::Remove, Refusal::SeasonSealed),
        ("autumn", RowChange::Remove, Refusal::UnknownSeason),
        ("current", RowChange::Remove, Refusal::UnknownSeason),
        ("summer", RowChange::Subtract(score(1006)), too_low),
        (
            "summer",
            RowChange::Subtract(Score::MIN),
            Refusal::OutOfBounds { score: score(1005), delta: Score::MAX },
        ),
    ] {
        let mut cluster = with_false_points();
        cluster.apply(patch_rules(RulesChange { bounds, ..RulesChange::default() })).unwrap();
        let command = correct(&cluster, &[("all", RowChange::Remove), (season, change)]);
        let (command, before) = (Command { key: Some("k"), ..command }, cluster.list("b"));
        for _ in 0..2 {
            assert_eq!(cluster.apply(command.clone()), Err(refusal));
        }
        assert_eq!(cluster.list("b"), before);
    }
}

#[test]
fn replacement_or_removal_of_newer_score_is_refused() {
    for change in [RowChange::Remove, RowChange::Replace(score(10))] {
        let mut cluster = with_false_points();
        let late = correct(&cluster, &[("all", change)]);
        cluster.apply(submit("ann", 7, None)).unwrap();
        assert_eq!(cluster.apply(late), Err(Refusal::ConditionFailed));
    }
}

#[test]
fn correction_is_unreadable_before_version_10_or_with_ranking_twice() {
    let mut old = Cluster::in_version(Version::V9);
    assert_eq!(old.apply(subtract(&old).action), Err(Refusal::Unreadable));
    let mut cluster = with_false_points();
    let twice = correct(&cluster, &[("all", RowChange::Subtract(score(1))); 2]);
    assert_eq!(cluster.apply(twice), Err(Refusal::Unreadable));
}

/// The log keeps these bytes, so their meaning must never change.
#[test]
fn encoding_of_correction_and_facts_is_stable() {
    let rows = vec![
        RowCorrection { season: "x", change: RowChange::Remove, expected: Some(Digest::of(7)) },
        RowCorrection { season: "y", change: RowChange::Replace(score(8)), expected: None },
        RowCorrection { season: "z", change: RowChange::Subtract(score(9)), expected: None },
    ];
    let action = Action::CorrectRows { board: "b", player: "p", rows };
    let command = Command { condition: Condition::Facts(Digest::of(6)), ..action.into() };
    let bytes = [
        &b"\x0a\x1c\0\x43"[..],
        &6_u128.to_le_bytes(),
        b"\0\0\x01b\x01p\x03\x01x\0\x01",
        &7_u128.to_le_bytes(),
        b"\x01y\x01\x08\0\0\0\0\0\0\0\0\x01z\x02\x09\0\0\0\0\0\0\0\0",
    ]
    .concat();
    assert_eq!(command.encode(Version::V10), bytes);
    assert_eq!(Logged::decode(&bytes).unwrap().command, command);
}

#[test]
fn correction_ends_restore_of_its_board() {
    let mut cluster = with_false_points();
    let (own, copy) = (cluster.parts("b"), cluster.parts("copy"));
    let finish = cluster.stage("b", &own, true).unwrap();
    let finish_copy = cluster.stage("copy", &copy, false).unwrap();
    cluster.apply(subtract(&cluster)).unwrap();
    assert_eq!(cluster.step("b", finish), Err(Refusal::RestoreEnded));
    cluster.step("copy", finish_copy).unwrap();
}

#[test]
fn audit_line_has_each_old_and_new_score() {
    let mut cluster = with_false_points();
    let changes = [("all", RowChange::Subtract(score(1000))), ("summer", RowChange::Remove)];
    let action = correct(&cluster, &changes).action;
    let response = respond(&mut cluster, &Command::from(action.clone()).encode(Version::NEWEST));
    assert_eq!(
        describe(None, &cluster.state, &action, &response).unwrap(),
        "corrected the score of ann: from 1010 to 10 in the ranking of all time, removed 1005 in the season summer"
    );
}

/// Ann's scores and the harms in a second run that lacks the false points, and gets this correction.
fn second_run(
    merges: bool,
    changes: &[(&'static str, RowChange)],
) -> ([Option<i64>; 2], Vec<Harm>) {
    let mut cluster = Cluster::new();
    let second = Rerun::fork(&cluster.state, &id("b"), merges);
    cluster.apply(submit("ann", 1000, None)).unwrap();
    follow(cluster, second, changes)
}

fn follow(
    mut cluster: Cluster,
    mut second: Rerun,
    changes: &[(&'static str, RowChange)],
) -> ([Option<i64>; 2], Vec<Harm>) {
    let command = correct(&cluster, changes).encode(Version::NEWEST);
    let response = respond(&mut cluster, &command);
    let entry = EntryId { index: cluster.index, time_ms: cluster.now, ..EntryId::default() };
    let conflicts =
        second.follow(&cluster.state, entry, &Logged::decode(&command).unwrap(), &response);
    (scores(second.state()), conflicts.into_iter().map(|it| it.harm).collect())
}

#[test]
fn undo_of_false_points_does_not_subtract_them_again() {
    let changes = ["all", "summer"].map(|it| (it, RowChange::Subtract(score(1000))));
    assert_eq!(second_run(true, &changes), ([Some(10), Some(5)], vec![]));
}

#[test]
fn undo_warns_of_correction_or_removal_that_meets_another_score() {
    let changes = [("all", RowChange::Replace(score(3))), ("summer", RowChange::Remove)];
    assert_eq!(second_run(true, &changes), ([Some(3), None], vec![Harm::Corrected; 2]));
}

#[test]
fn board_of_past_loses_removed_score_and_keeps_earlier_one() {
    let changes = [("all", RowChange::Replace(score(3))), ("summer", RowChange::Remove)];
    assert_eq!(second_run(false, &changes), ([Some(10), Some(5)], vec![]));
    let cluster = with_false_points();
    let second = Rerun::fork(&cluster.state, &id("b"), false);
    assert_eq!(follow(cluster, second, &changes), ([Some(1010), None], vec![]));
}

#[test]
fn undo_follows_subtraction_with_its_metadata() {
    let mut cluster = with_false_points();
    let mut second = Rerun::fork(&cluster.state, &id("b"), true);
    let command = subtract(&cluster).encode(Version::NEWEST);
    let response = respond(&mut cluster, &command);
    let entry = EntryId { index: cluster.index, time_ms: cluster.now, ..EntryId::default() };
    second.follow(&cluster.state, entry, &Logged::decode(&command).unwrap(), &response);
    let row = ranking(second.state(), "all").scores().any_row_of("ann").unwrap();
    assert_eq!((row.place.score, row.metadata), (score(10), Some("1")));
}
