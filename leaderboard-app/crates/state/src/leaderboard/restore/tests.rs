use proptest::prelude::*;

use super::*;
use crate::board::SeasonAction;
use crate::leaderboard::test_cluster::*;
use crate::log::command::{ALL_TIME_ONLY, Action};
use crate::log::undo::UndoRecord;
use crate::version::Version;

#[test]
fn restored_board_appears_at_last_step_with_seals_and_ties() {
    let mut cluster = Cluster::new();
    let (parts, before) = (cluster.parts("copy"), cluster.list("b"));
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    let finish = cluster.stage("copy", &parts, false).unwrap();
    cluster.apply(Action::RollOver).unwrap(); // Collects unused names.
    assert_eq!(cluster.list("copy"), None);
    assert_eq!(cluster.step("copy", finish), Ok(Applied::BoardCreated));
    assert_eq!(cluster.step("copy", finish), Err(Refusal::RestoreEnded));
    assert_eq!(cluster.list("copy"), before);
}

#[test]
fn restore_without_replace_never_overwrites() {
    let mut cluster = Cluster::new();
    let parts = cluster.parts("b");
    assert_eq!(cluster.stage("b", &parts, false), Err(Refusal::BoardExists));
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    let finish = cluster.stage("b", &parts, false).unwrap();
    cluster.apply(set_season("autumn")).unwrap();
    assert_eq!(cluster.step("b", finish), Err(Refusal::BoardExists));
}

#[test]
fn incomplete_superseded_or_abandoned_restore_shows_nothing() {
    let mut cluster = Cluster::new();
    let (parts, id) = (cluster.parts("copy"), LogIndex(cluster.index + 1));
    let first = cluster.stage("copy", &parts[..2], false).unwrap();
    let part = |number| RestoreStep::Part { id, number, bytes: &parts[number as usize] };
    assert_eq!(cluster.step("copy", part(1)), Ok(Applied::Done), "a repetition");
    assert_eq!(cluster.step("copy", part(3)), Err(Refusal::RestoreEnded));
    assert_eq!(
        cluster.step("copy", RestoreStep::Finish { id, parts: 5, undo: None }),
        Err(Refusal::RestoreEnded)
    );
    cluster.stage("copy", &parts[..2], false).unwrap();
    assert_eq!(cluster.step("copy", first), Err(Refusal::RestoreEnded));
    cluster.now += 600_000;
    cluster.apply(Action::RollOver).unwrap();
    assert!(cluster.state.stagings.is_empty() && cluster.list("copy").is_none());
}

#[test]
fn players_erased_or_banned_during_restore_do_not_come_back() {
    let mut cluster = Cluster::new();
    let (parts, before) = (cluster.parts("b"), cluster.list("b").unwrap());
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    let finish = cluster.stage("b", &parts, false).unwrap();
    cluster.apply(Action::RemovePlayer { board: None, player: "ann" }).unwrap_err();
    cluster.apply(Action::plain_ban("bea")).unwrap();
    cluster.step("b", finish).unwrap();
    for ((_, seal, rows), before) in cluster.list("b").unwrap().into_iter().zip(before) {
        assert_eq!((seal, rows.len()), (before.1, if seal.is_some() { 3 } else { 1 }));
        assert!(!rows.concat().contains("ann"), "{rows:?}");
    }
}

#[test]
fn new_name_neither_lifts_ban_nor_merges_two_players() {
    let mut cluster = Cluster::in_version(Version::V7); // Later ones refuse the second rename.
    let parts = cluster.parts("copy");
    cluster.apply(Action::RemovePlayer { board: Some("b"), player: "cat" }).unwrap();
    let finish = cluster.stage("copy", &parts, false).unwrap();
    let mut other = cluster.clone();
    other.apply(Action::RenamePlayer { player: "ann", to: "cat" }).unwrap();
    assert_eq!(other.step("copy", finish), Err(Refusal::RestoreEnded));

    cluster.apply(Action::plain_ban("ann")).unwrap();
    cluster.apply(Action::RenamePlayer { player: "ann", to: "eve" }).unwrap();
    cluster.step("copy", finish).unwrap();
    assert_eq!(cluster.list("copy").unwrap()[0].2.len(), 2);
}

#[test]
fn backlog_counts_as_used_from_the_start_and_ends_restore_when_full() {
    let mut cluster = Cluster::new();
    let before = cluster.state.footprint().boards;
    let reserved_bytes = Some(1000);
    let begin = RestoreStep::Begin { replaces: true, merges: true, forces: true, reserved_bytes };
    cluster.step("b", begin).unwrap();
    let admitted = cluster.state.footprint().boards;
    assert_eq!(admitted, before + 1000);
    for _ in 0..10 {
        cluster.apply(submit("ann", 0, None)).unwrap();
        assert!(cluster.state.footprint().boards <= admitted);
    }
    assert!(cluster.state.stagings.is_empty());
}

#[test]
fn restore_ends_only_by_its_own_cancellation_or_the_deletion_of_its_board() {
    let mut cluster = Cluster::new();
    let (parts, id) = (cluster.parts("copy"), LogIndex(cluster.index + 1));
    cluster.stage("copy", &parts, false).unwrap();
    cluster.step("copy", RestoreStep::Cancel { id: LogIndex(1) }).unwrap();
    cluster.apply(Action::DeleteBoard { board: "b" }).unwrap();
    assert_eq!(cluster.state.stagings.len(), 1);
    let removal = cluster.state.last_removal;
    cluster.step("copy", RestoreStep::Cancel { id }).unwrap();
    assert!(cluster.state.stagings.is_empty());
    assert_eq!(cluster.state.last_removal, removal, "its parts had no player who was erased");
}

#[test]
fn undo_may_show_the_row_whose_hiding_it_undoes() {
    let mut cluster = Cluster::new();
    let (before, parts) = (cluster.list("b"), cluster.parts("b"));
    cluster
        .apply(Action::HideScores { board: "b", season: None, player: "ann", reason: "why" })
        .unwrap();
    let RestoreStep::Finish { id, parts, .. } = cluster.stage("b", &parts, true).unwrap() else {
        unreachable!()
    };
    cluster.step("b", RestoreStep::Finish { id, parts, undo: UndoRecord::new(&[0]).ok() }).unwrap();
    assert_eq!(cluster.list("b"), before);
}

#[test]
fn correction_during_upload_ends_restore() {
    let mut cluster = Cluster::new();
    let finish = cluster.stage("b", &cluster.parts("b"), true).unwrap();
    let score = submit("ann", 7, None).scores()[0];
    cluster
        .apply(Action::SetScore { board: "b", season: None, score, keeps_metadata: false })
        .unwrap();
    assert_eq!(cluster.step("b", finish), Err(Refusal::RestoreEnded));
}

#[test]
fn last_step_refuses_board_that_lacks_a_seal_or_a_hiding() {
    let hide = Action::HideScores { board: "b", season: None, player: "ann", reason: "why" };
    let seal = [SeasonAction::End, SeasonAction::Seal].map(|it| change_season("summer", it));
    for later in [&[hide][..], &seal] {
        let mut cluster = Cluster::new();
        let parts = cluster.parts("b");
        for action in later {
            cluster.apply(action.clone()).unwrap();
        }
        let (before, finish) = (cluster.list("b"), cluster.stage("b", &parts, true).unwrap());
        assert_eq!(cluster.step("b", finish), Err(Refusal::RestoreEnded));
        assert_eq!(cluster.list("b"), before);
    }
}

#[test]
fn score_for_all_time_only_leaves_seasons_alone() {
    let mut cluster = Cluster::new();
    let before = cluster.list("b").unwrap();
    cluster.apply(submit("veteran", 99, Some(ALL_TIME_ONLY))).unwrap();
    let after = cluster.list("b").unwrap();
    assert!(after[0].2[0].contains("veteran") && after[1..] == before[1..]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn board_merged_with_its_own_copy_stays_the_same(
        before in prop::collection::vec(any_action(), 0..10),
        meanwhile in prop::collection::vec(any_action(), 0..25),
    ) {
        let mut cluster = Cluster::new();
        for action in before {
            let _ = cluster.apply(action);
        }
        let finish = cluster.stage("b", &cluster.parts("b"), true).unwrap();
        for action in meanwhile {
            let _ = cluster.apply(action);
        }
        let mut untouched = cluster.clone();
        untouched.apply(Action::RollOver).unwrap();
        cluster.step("b", finish).unwrap();
        prop_assert_eq!(cluster.list("b"), untouched.list("b"));
    }

    #[test]
    fn forged_part_leaves_valid_state(part in 0..5_usize, at: prop::sample::Index, byte in 0..8_u8) {
        let mut cluster = Cluster::new();
        let mut parts = cluster.parts("copy");
        *at.get_mut(&mut parts[part]) = byte;
        let restored = cluster.stage("copy", &parts, false).and_then(|it| cluster.step("copy", it));
        cluster.apply(Action::RollOver).unwrap();
        prop_assert_eq!(restored.is_ok(), cluster.list("copy").is_some());
        prop_assert!(cluster.state.stagings.is_empty());
    }
}

#[test]
fn hiding_by_alias_spares_earlier_season_of_restored_board() {
    let mut cluster = Cluster::new();
    let (before, parts) = (cluster.list("b"), cluster.parts("b"));
    cluster.apply(set_season("autumn")).unwrap();
    cluster
        .step(
            "b",
            RestoreStep::Begin {
                replaces: true,
                merges: false,
                forces: false,
                reserved_bytes: Some(1 << 20),
            },
        )
        .unwrap();
    let id = LogIndex(cluster.index);
    for (number, bytes) in (0..).zip(&parts) {
        cluster.step("b", RestoreStep::Part { id, number, bytes }).unwrap();
    }
    cluster.apply(submit("ann", 1, None)).unwrap();
    cluster
        .apply(Action::HideScores {
            board: "b",
            season: Some("current"),
            player: "ann",
            reason: "why",
        })
        .unwrap();
    cluster.step("b", RestoreStep::Finish { id, parts: parts.len() as u64, undo: None }).unwrap();
    assert_eq!(cluster.list("b"), before);
}
