//! A board with scores switches between ordinal and competition ranks.

use super::restore::v7::rerun::Rerun;
use super::test_cluster::*;
use crate::board::{Board, SeasonAction};
use crate::log::command::{Action, Presence};
use crate::outcome::Refusal;
use crate::rules::{Ranking, RulesChange, SeasonName};
use crate::version::Version;

fn switch(ranking: Ranking) -> Action<'static> {
    patch_rules(RulesChange { ranking: Some(ranking), ..RulesChange::default() })
}

/// Two players are tied for all time, in the sealed spring, the ended summer and the open autumn.
fn ordinal_board(version: Version) -> Cluster {
    let mut cluster = Cluster::in_version(version);
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    for season in SEASONS {
        let rules =
            RulesChange { season: Some(SeasonName::new(season).ok()), ..RulesChange::default() };
        let presence = Presence::Either;
        cluster.apply(Action::SetBoard { board: "b", presence, rules }).unwrap();
        for player in ["ann", "bea"] {
            cluster.apply(submit(player, 5, None)).unwrap();
        }
    }
    cluster.apply(change_season("spring", SeasonAction::Seal)).unwrap();
    cluster
}

/// Bea's ranks for all time, and in autumn, summer and spring.
fn ranks(board: Option<Board<'_>>) -> Vec<u64> {
    board.unwrap().rankings().map(|it| it.1.any_row_of("bea").unwrap().rank).collect()
}

#[test]
fn switch_spares_sealed_seasons_and_their_seals() {
    let mut cluster = ordinal_board(Version::NEWEST);
    let spring = cluster.list("b").unwrap().pop();
    cluster.apply(switch(Ranking::Competition)).unwrap();
    assert_eq!(ranks(cluster.state.board(&id("b"))), [1, 1, 1, 2]);
    assert_eq!(cluster.list("b").unwrap().pop(), spring);
    cluster.apply(change_season("summer", SeasonAction::Seal)).unwrap();
    cluster.apply(switch(Ranking::Ordinal)).unwrap();
    assert_eq!(ranks(cluster.state.board(&id("b"))), [2, 2, 1, 2]);
}

#[test]
fn switch_is_refused_before_version_10_and_for_dense_ranks() {
    for (version, ranking) in
        [(Version::V9, Ranking::Competition), (Version::NEWEST, Ranking::Dense)]
    {
        assert_eq!(ordinal_board(version).apply(switch(ranking)), Err(Refusal::BoardNotEmpty));
    }
}

#[test]
fn restored_copy_keeps_ranking_of_sealed_season_and_needs_version_10() {
    let mut cluster = ordinal_board(Version::NEWEST);
    cluster.apply(switch(Ranking::Competition)).unwrap();
    let parts = cluster.parts("copy");
    let finish = cluster.stage("copy", &parts, false).unwrap();
    cluster.step("copy", finish).unwrap();
    assert_eq!(cluster.list("copy"), cluster.list("b"));
    let mut old = Cluster::in_version(Version::V9);
    assert_eq!(old.stage("copy", &parts, false), Err(Refusal::InvalidPart));
}

#[test]
fn switch_during_upload_ends_even_forced_restore() {
    for (ranking, refusal) in
        [(Ranking::Competition, Some(Refusal::RestoreEnded)), (Ranking::Ordinal, None)]
    {
        let mut cluster = ordinal_board(Version::NEWEST);
        let parts = cluster.parts("b");
        let finish = cluster.stage("b", &parts, true).unwrap();
        cluster.state.stagings.get_mut("b").unwrap().forces = true;
        cluster.apply(switch(ranking)).unwrap();
        assert_eq!(cluster.step("b", finish).err(), refusal);
        assert_eq!(cluster.state.board(&id("b")).unwrap().rules().ranking, ranking);
    }
}

#[test]
fn undo_of_switch_spares_season_sealed_during_upload() {
    let mut cluster = ordinal_board(Version::NEWEST);
    let parts = cluster.parts("b");
    cluster.apply(switch(Ranking::Competition)).unwrap();
    let finish = cluster.stage("b", &parts, true).unwrap();
    cluster.apply(change_season("summer", SeasonAction::Seal)).unwrap();
    cluster.step("b", finish).unwrap();
    assert_eq!(ranks(cluster.state.board(&id("b"))), [2, 2, 1, 2]);
}

#[test]
fn undo_of_switch_spares_season_sealed_since() {
    let mut without = ordinal_board(Version::NEWEST);
    let mut live = without.clone();
    without.apply(Action::RollOver).unwrap();
    live.apply(switch(Ranking::Competition)).unwrap();
    for cluster in [&mut without, &mut live] {
        cluster.apply(change_season("summer", SeasonAction::Seal)).unwrap();
    }
    let mut second = Rerun::fork(&without.state, &id("b"), true);
    second.keep_seals(live.state.board(&id("b")).unwrap(), u64::MAX);
    assert_eq!(ranks(second.board()), [2, 2, 1, 2]);
}
