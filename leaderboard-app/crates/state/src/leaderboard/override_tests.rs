//! The unit of stored scores and a locked display name change only by a command with the override.

use proptest::prelude::*;
use raft_state_machine::LogIndex;

use super::test_cluster::{Cluster, PLAYERS, any_action, id, patch_rules, submit};
use crate::log::command::{Action, Command, Overrides, Presence};
use crate::outcome::{Applied, Refusal};
use crate::rules::RulesChange;
use crate::version::Version;

const REINTERPRETS: Overrides =
    Overrides { reinterprets_scores: true, replaces_locked_name: false };
const MODERATES: Overrides = Overrides { reinterprets_scores: false, replaces_locked_name: true };

fn set_decimals(decimals: u8) -> Action<'static> {
    patch_rules(RulesChange { decimals: Some(decimals), ..RulesChange::default() })
}

const fn set_name<'a>(player: &'a str, name: Option<&'a str>, locks: bool) -> Action<'a> {
    Action::SetDisplayName { player, name, locks }
}

fn with(overrides: Overrides, action: Action<'_>) -> Command<'_> {
    Command { overrides, ..action.into() }
}

fn decimals(cluster: &Cluster) -> u8 {
    cluster.state.board(&id("b")).unwrap().rules().decimals
}

#[test]
fn decimals_of_board_with_scores_change_only_with_override() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.apply(set_decimals(0)), Ok(Applied::BoardChanged), "that is no change");
    assert_eq!(cluster.apply(set_decimals(1)), Err(Refusal::BoardNotEmpty));
    assert_eq!(cluster.apply(with(MODERATES, set_decimals(1))), Err(Refusal::BoardNotEmpty));
    let from_lagging_node = cluster.apply_in(Version::V10, set_decimals(1));
    assert_eq!(from_lagging_node, Err(Refusal::BoardNotEmpty));
    assert_eq!(decimals(&cluster), 0);

    assert_eq!(cluster.apply(with(REINTERPRETS, set_decimals(1))), Ok(Applied::BoardChanged));
    assert_eq!(decimals(&cluster), 1);
}

#[test]
fn decimals_of_board_with_only_sealed_scores_need_override() {
    let mut cluster = Cluster::new();
    for player in ["ann", "bea", "cat"] {
        cluster.apply(Action::RemovePlayer { board: Some("b"), player }).unwrap();
    }
    assert_eq!(cluster.state.board(&id("b")).unwrap().all_time().len(), 0);
    assert_eq!(cluster.apply(set_decimals(1)), Err(Refusal::BoardNotEmpty));
}

#[test]
fn decimals_of_empty_board_change_without_override() {
    let mut cluster = Cluster::new();
    for decimals in [2, 3] {
        let rules = RulesChange { decimals: Some(decimals), ..RulesChange::default() };
        cluster
            .apply(Action::SetBoard { board: "new", presence: Presence::Either, rules })
            .unwrap();
    }
    assert_eq!(cluster.state.board(&id("new")).unwrap().rules().decimals, 3);
}

#[test]
fn cluster_of_version_10_changes_decimals_and_locks_no_name() {
    let mut cluster = Cluster::in_version(Version::V10);
    assert_eq!(cluster.apply_in(Version::V10, set_decimals(1)), Ok(Applied::BoardChanged));
    for version in [Version::V10, Version::V11] {
        let outcome = cluster.apply_in(version, set_name("ann", Some("Ann"), true));
        assert_eq!(outcome, Err(Refusal::Unreadable));
    }
}

#[test]
fn change_of_decimals_during_upload_ends_restore() {
    for (new_decimals, outcome) in [(0, Ok(Applied::BoardCreated)), (1, Err(Refusal::RestoreEnded))]
    {
        let mut cluster = Cluster::new();
        let parts = cluster.parts("b");
        let finish = cluster.stage("b", &parts, true).unwrap();
        cluster.apply(with(REINTERPRETS, set_decimals(new_decimals))).unwrap();
        assert_eq!(cluster.step("b", finish), outcome);
    }
}

#[test]
fn locked_name_gives_way_only_to_moderator() {
    let mut cluster = Cluster::new();
    cluster.apply(with(MODERATES, set_name("ann", Some("Player 1"), true))).unwrap();
    for name in [Some("Rude"), None] {
        let retried = Command { key: Some("k"), ..set_name("ann", name, false).into() };
        assert_eq!(cluster.clone().apply(retried.clone()), Err(Refusal::NameLocked));
        let mut again = cluster.clone();
        again.apply(retried.clone()).unwrap_err();
        assert_eq!(again.apply(retried), Err(Refusal::NameLocked), "as the key has recorded it");
    }
    cluster.apply(Command { claimed_name: Some("Rude"), ..submit("ann", 1, None).into() }).unwrap();
    assert_eq!(cluster.state.display_name("ann"), Some("Player 1"));

    cluster.apply(with(MODERATES, set_name("ann", Some("Ann"), false))).unwrap();
    cluster.apply(set_name("ann", Some("Annie"), false)).unwrap();
    assert_eq!(cluster.state.display_name("ann"), Some("Annie"));
}

#[test]
fn locked_name_follows_rename_and_goes_with_erasure() {
    let mut cluster = Cluster::new();
    cluster.apply(with(MODERATES, set_name("ann", Some("Player 1"), true))).unwrap();
    cluster.apply(set_name("dan", Some("Rude"), false)).unwrap();
    cluster.apply(Action::RenamePlayer { player: "ann", to: "dan" }).unwrap();
    assert_eq!(cluster.state.display_name("dan"), Some("Player 1"));
    assert!(cluster.state.has_locked_name("dan") && !cluster.state.has_locked_name("ann"));

    cluster.apply(Action::RemovePlayer { board: None, player: "dan" }).unwrap();
    assert_eq!(cluster.state.display_name("dan"), None);
}

#[test]
fn retry_with_override_in_newer_version_is_replayed() {
    let mut cluster = Cluster::in_version(Version::V10);
    let command = Command { key: Some("k"), ..with(REINTERPRETS, set_decimals(1)) };
    cluster.apply_in(Version::V10, command.clone()).unwrap();
    let first = LogIndex(cluster.index);
    cluster.apply(Action::RaiseVersion).unwrap();
    let replay = cluster.state.recorded_response(&command.encode(Version::V11)).unwrap();
    assert_eq!((replay.outcome(), replay.position.index), (Ok(Applied::BoardChanged), first));
}

fn any_command() -> impl Strategy<Value = Command<'static>> {
    let action = prop_oneof![
        4 => any_action(),
        1 => (0..3_u8).prop_map(set_decimals),
        2 => (prop::sample::select(&PLAYERS[..]), 0..3_u8)
            .prop_map(|(player, kind)| set_name(player, (kind > 0).then_some("New"), kind == 2)),
    ];
    let claimed_name = prop::option::of(Just("Claimed"));
    (action, any::<[bool; 2]>(), claimed_name).prop_map(
        |(action, [reinterprets, moderates], claimed_name)| {
            let overrides =
                Overrides { reinterprets_scores: reinterprets, replaces_locked_name: moderates };
            Command { overrides, claimed_name, ..action.into() }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(128)))]

    #[test]
    fn any_history_keeps_unit_and_locked_names_unless_command_overrides(
        commands in prop::collection::vec(any_command(), 1..40),
    ) {
        let mut cluster = Cluster::new();
        for command in commands {
            let before = cluster.clone();
            let outcome = cluster.apply(command.clone());
            let Command { action, overrides, .. } = command;

            let had_scores = before.state.board(&id("b")).unwrap().has_rows();
            if had_scores && !overrides.reinterprets_scores {
                prop_assert_eq!(decimals(&cluster), decimals(&before));
            }
            for player in PLAYERS {
                let is_named = action.player() == Some(player);
                let is_locked = before.state.has_locked_name(player);
                let may_change = match action {
                    Action::SetDisplayName { .. } => is_named && overrides.replaces_locked_name,
                    Action::RenamePlayer { .. } | Action::RemovePlayer { board: None, .. } => is_named,
                    _ => false,
                };
                if is_locked && !may_change {
                    prop_assert!(cluster.state.has_locked_name(player));
                    prop_assert_eq!(cluster.state.display_name(player), before.state.display_name(player));
                }
                if is_named && outcome == Err(Refusal::NameLocked) {
                    prop_assert!(is_locked && !may_change, "a needless refusal");
                }
            }
        }
    }
}

#[test]
fn list_of_names_neither_locks_name_nor_replaces_locked_one_and_is_replayed() {
    let mut cluster = Cluster::new();
    cluster
        .apply(Action::SetDisplayName { player: "ann", name: Some("Kept"), locks: true })
        .unwrap();
    let names =
        ["ann", "bea"].map(|player| crate::log::command::PlayerName { player, name: "New" });
    let overrides = Overrides { replaces_locked_name: true, ..Overrides::default() };
    let action = Action::SetDisplayNames { names: names.to_vec() };
    let command = Command { key: Some("k"), overrides, ..action.into() };
    assert_eq!(cluster.apply(command.clone()), Err(Refusal::NameLocked));
    assert_eq!(
        ["ann", "bea"].map(|it| cluster.state.display_name(it)),
        [Some("Kept"), Some("New")]
    );

    // Without an override, so a lock would refuse it.
    cluster
        .apply(Action::SetDisplayName { player: "bea", name: Some("Own"), locks: false })
        .unwrap();
    assert_eq!(cluster.apply(command), Err(Refusal::NameLocked));
    assert_eq!(cluster.state.display_name("bea"), Some("Own"));
}

#[test]
fn list_of_names_brings_no_erased_player_back() {
    let mut cluster = Cluster::new();
    cluster.apply(Action::RemovePlayer { board: None, player: "ann" }).unwrap();
    let names = vec![crate::log::command::PlayerName { player: "ann", name: "Ann" }];
    assert_eq!(cluster.apply(Action::SetDisplayNames { names }), Err(Refusal::UnknownPlayer));
    assert_eq!(cluster.state.display_name("ann"), None);
}
