//! How many seasons a board keeps, and what a change of rules reports as dropped.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use super::test_cluster::{Cluster, id, patch_rules, submit};
use crate::board::Season;
use crate::log::command::{Action, Command, Presence};
use crate::outcome::{Applied, Refusal};
use crate::rules::{RulesChange, SeasonName};
use crate::version::Version;

fn set_board(board: &str, rules: RulesChange) -> Action<'_> {
    Action::SetBoard { board, presence: Presence::Either, rules }
}

/// `seasons_kept` and `named_seasons_kept`.
fn kept(cluster: &Cluster, board: &str) -> (u16, u16) {
    let rules = cluster.state.board(&id(board)).unwrap().rules();
    (rules.seasons_kept, rules.named_seasons_kept)
}

fn keep(seasons_kept: Option<u16>, named_seasons_kept: Option<u16>) -> RulesChange {
    RulesChange { seasons_kept, named_seasons_kept, ..RulesChange::default() }
}

/// The rows that the last entry has dropped from the board `b`, as a retry would learn them.
fn dropped(cluster: &Cluster) -> BTreeMap<&str, u64> {
    let effects = &cluster.state.boards.get("b").unwrap().effects.1;
    effects.dropped.iter().map(|(ranking, rows)| (&**ranking, *rows)).collect()
}

#[test]
fn new_board_keeps_400_named_seasons_unless_seasons_kept_is_set() {
    let mut cluster = Cluster::new();
    cluster.apply(set_board("plain", RulesChange::default())).unwrap();
    cluster.apply(set_board("set", keep(Some(10), None))).unwrap();
    let boards = ["default", "plain", "set"];
    assert_eq!(boards.map(|board| kept(&cluster, board)), [(10, 400), (10, 400), (10, 10)]);
}

#[test]
fn seasons_kept_lowers_number_of_named_seasons_only_if_it_is_lowered_itself() {
    let mut cluster = Cluster::new();
    cluster.apply(set_board("cup", RulesChange::default())).unwrap();
    for (seasons_kept, expected) in
        [(10, (10, 400)), (30, (30, 400)), (20, (20, 20)), (25, (25, 25))]
    {
        cluster.apply(set_board("cup", keep(Some(seasons_kept), None))).unwrap();
        assert_eq!(kept(&cluster, "cup"), expected);
    }
}

#[test]
fn board_from_before_version_11_keeps_its_rule() {
    let mut cluster = Cluster::in_version(Version::V10);
    cluster.apply_in(Version::V10, set_board("old", RulesChange::default())).unwrap();
    for version in [Version::V10, Version::V11] {
        let outcome = cluster.apply_in(version, set_board("old", keep(None, Some(20))));
        assert_eq!(outcome, Err(Refusal::Unreadable));
    }
    cluster.apply(Action::RaiseVersion).unwrap();
    cluster.apply(set_board("old", RulesChange::default())).unwrap();
    assert_eq!(["default", "old"].map(|board| kept(&cluster, board)), [(10, 10); 2]);
}

#[test]
fn named_seasons_and_days_are_kept_by_their_own_numbers() {
    let mut cluster = Cluster::new();
    cluster.apply(patch_rules(keep(Some(2), Some(4)))).unwrap();
    for number in 0..6 {
        cluster.now += 86_400_000;
        let season = Some(SeasonName::new(&format!("s{number}")).ok());
        cluster.apply(patch_rules(RulesChange { season, ..RulesChange::default() })).unwrap();
        cluster.apply(submit("ann", 1, None)).unwrap();
    }
    let ended = cluster.state.board(&id("b")).unwrap().seasons().filter(|season| !season.is_open());
    let mut names: Vec<_> = ended.map(Season::name).collect();
    names.sort_unstable();
    assert_eq!(names, ["1970-01-05", "1970-01-06", "s1", "s2", "s3", "s4"]);
}

#[test]
fn lower_capacity_or_seasons_kept_counts_dropped_rows() {
    let mut cluster = Cluster::new();
    let capacity = Some(NonZeroU64::new(1));
    cluster.apply(patch_rules(RulesChange { capacity, ..RulesChange::default() })).unwrap();
    assert_eq!(dropped(&cluster), BTreeMap::from([("1970-01-01", 2), ("all", 2), ("summer", 2)]));

    cluster.apply(patch_rules(keep(Some(0), None))).unwrap();
    assert_eq!(dropped(&cluster), BTreeMap::from([("spring", 3)]));
}

#[test]
fn reset_of_seasons_kept_that_version_10_has_decided_is_replayed() {
    let mut cluster = Cluster::in_version(Version::V10);
    let keyed = |rules| Command { key: Some("k"), ..patch_rules(rules).into() };
    cluster.apply_in(Version::V10, keyed(keep(Some(10), None))).unwrap();
    cluster.apply(Action::RaiseVersion).unwrap();
    assert_eq!(cluster.apply(keyed(keep(Some(10), Some(400)))), Ok(Applied::BoardChanged));
    assert_eq!(kept(&cluster, "b"), (10, 10));
    assert_eq!(cluster.apply(keyed(keep(Some(10), Some(20)))), Err(Refusal::KeyReused));
}

#[test]
fn change_of_named_seasons_kept_during_upload_ends_restore() {
    let mut cluster = Cluster::new();
    let parts = cluster.parts("b");
    let finish = cluster.stage("b", &parts, true).unwrap();
    cluster.apply(patch_rules(keep(None, Some(20)))).unwrap();
    assert_eq!(cluster.step("b", finish), Err(Refusal::RestoreEnded));
}

#[test]
fn restored_board_keeps_named_seasons_kept_only_from_version_11_on() {
    let mut cluster = Cluster::new();
    cluster.apply(patch_rules(keep(None, Some(20)))).unwrap();
    let parts = cluster.parts("copy");
    let finish = cluster.stage("copy", &parts, false).unwrap();
    cluster.step("copy", finish).unwrap();
    assert_eq!(kept(&cluster, "copy"), (10, 20));
    let refused = Cluster::in_version(Version::V10).stage("copy", &parts, false);
    assert_eq!(refused, Err(Refusal::InvalidPart));
}
