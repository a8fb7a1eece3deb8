//! The frozen conditions of version 10. A moderator reads the facts, a colleague or the player acts, and then the decision is applied.

use std::num::NonZeroU64;

use crate::board::{RankingOf, SeasonAction, Submission};
use crate::correction::{RowChange, RowCorrection};
use crate::encoding::digest::Digest;
use crate::leaderboard::test_cluster::*;
use crate::log::command::{Action, Command};
use crate::log::condition::Condition;
use crate::outcome::{Outcome, Refusal};
use crate::rules::RulesChange;
use crate::types::Score;
use crate::version::Version;

const FAILED: Outcome = Err(Refusal::ConditionFailed);

const BAN: Action<'_> = Action::Ban { player: "ann", reason: Some("mine"), keeps_scores: true };
const DELETE: Action<'_> = Action::Ban { player: "ann", reason: None, keeps_scores: false };
const UNBAN: Action<'_> = Action::Unban { player: "ann" };
const HIDE: Action<'_> = Action::HidePlayer { player: "ann", reason: "mine" };
const UNHIDE: Action<'_> = Action::UnhidePlayer { player: "ann" };
const NAME: Action<'_> = Action::SetDisplayName { player: "ann", name: Some("Ann"), locks: false };
const HIDE_ROW: Action<'_> =
    Action::HideScores { board: "b", season: Some("summer"), player: "ann", reason: "mine" };
const UNHIDE_ROW: Action<'_> =
    Action::UnhideScores { board: "b", season: Some("summer"), player: "ann" };
const RENAME: Action<'_> = Action::RenamePlayer { player: "ann", to: "zoe" };

fn correct(player: &str) -> Action<'_> {
    let score = Submission { player, score: Score::new(3).unwrap(), metadata: None };
    Action::SetScore { board: "b", season: Some("summer"), score, keeps_metadata: false }
}

fn capacity(rows: u64) -> Action<'static> {
    patch_rules(RulesChange { capacity: Some(NonZeroU64::new(rows)), ..RulesChange::default() })
}

fn read_facts(cluster: &Cluster, decision: &Action<'_>) -> Digest {
    let (facts, board) = (cluster.state.facts(), cluster.state.board(&id("b")).unwrap());
    let summer = RankingOf { board, season: board.season("summer") };
    match decision {
        Action::Ban { keeps_scores: false, .. } => facts.deletion("ann"),
        Action::Ban { .. } | Action::Unban { .. } => facts.ban("ann"),
        Action::HidePlayer { .. } | Action::UnhidePlayer { .. } => facts.hiding("ann"),
        Action::SetDisplayName { .. } => facts.name("ann"),
        Action::ChangeSeason { .. } => cluster.state.seal_digest(summer),
        _ => facts.score_hiding(summer, "ann"),
    }
}

fn on_facts(cluster: &Cluster, decision: Action<'static>) -> Command<'static> {
    Command { condition: Condition::Facts(read_facts(cluster, &decision)), ..decision.into() }
}

/// The outcome of a decision whose facts were read between `before` and `meanwhile`.
fn decide(before: &[Action<'_>], meanwhile: &[Action<'_>], decision: Action<'static>) -> Outcome {
    let mut cluster = Cluster::in_version(Version::V10);
    cluster.apply_all(before);
    let command = on_facts(&cluster, decision);
    cluster.apply_all(meanwhile);
    let digest = cluster.state.digest();
    let outcome = cluster.apply(command);
    assert_eq!(outcome.is_err(), cluster.state.digest() == digest);
    outcome
}

#[test]
fn ban_hiding_and_name_are_not_held_off_by_submissions_or_other_players() {
    let busy = [submit("ann", 9, None), submit("dan", 1, None), correct("bea")];
    for decision in [BAN, DELETE, HIDE, NAME] {
        decide(&[], &busy, decision).unwrap();
    }
    decide(&[], &[correct("ann"), HIDE], BAN).unwrap();
    decide(&[], &[HIDE_ROW], DELETE).unwrap();
    decide(&[], &busy[1..], HIDE_ROW).unwrap();
    decide(&[BAN], &busy[1..], UNBAN).unwrap();
    decide(&[HIDE], &busy[1..], UNHIDE).unwrap();
    decide(&[HIDE_ROW], &busy[1..], UNHIDE_ROW).unwrap();
}

#[test]
fn newer_decision_of_colleague_is_neither_replaced_nor_lifted() {
    for (decision, lifting) in [(BAN, UNBAN), (HIDE, UNHIDE), (HIDE_ROW, UNHIDE_ROW)] {
        let sanction = std::slice::from_ref(&decision);
        assert_eq!(decide(&[], sanction, decision.clone()), FAILED);
        assert_eq!(decide(sanction, &[lifting.clone(), decision.clone()], lifting), FAILED);
    }
    assert_eq!(decide(&[], &[DELETE], BAN), FAILED);
    assert_eq!(decide(&[], &[BAN], DELETE), FAILED);
    let other_name =
        Action::SetDisplayName { player: "ann", name: Some("Player 4712"), locks: false };
    assert_eq!(decide(&[], &[other_name], NAME), FAILED);
}

#[test]
fn corrected_score_is_neither_hidden_nor_deleted_unseen() {
    for decision in [HIDE_ROW, DELETE] {
        assert_eq!(decide(&[], &[correct("ann")], decision.clone()), FAILED);
        assert_eq!(
            decide(&[], &[correct("ann"), submit("ann", 1, None)], decision.clone()),
            FAILED
        );
        decide(&[correct("ann")], &[], decision).unwrap();
    }
}

#[test]
fn deleting_ban_is_refused_if_season_has_ended_or_board_was_restored() {
    assert_eq!(decide(&[], &[change_season("summer", SeasonAction::End)], DELETE), FAILED);
    let mut cluster = Cluster::in_version(Version::V10);
    let (command, parts) = (on_facts(&cluster, DELETE), cluster.parts("b"));
    let finish = cluster.stage("b", &parts, true).unwrap();
    cluster.step("b", finish).unwrap();
    assert_eq!(cluster.apply(command), FAILED);
    // Here the ban's own entry would end the day.
    let command = on_facts(&cluster, DELETE);
    cluster.now += 60_000;
    assert_eq!(cluster.apply(command), FAILED);
}

#[test]
fn unseen_score_is_not_unhidden() {
    assert_eq!(decide(&[HIDE], &[submit("ann", 999, None)], UNHIDE), FAILED);
    assert_eq!(decide(&[HIDE_ROW], &[submit("ann", 999, None)], UNHIDE_ROW), FAILED);
}

#[test]
fn decision_about_renamed_player_is_refused_even_if_old_id_plays_on() {
    for decision in [BAN, DELETE, HIDE, NAME] {
        assert_eq!(decide(&[], &[RENAME], decision.clone()), FAILED);
        assert_eq!(decide(&[], &[RENAME, submit("ann", 1, None)], decision), FAILED);
    }
}

#[test]
fn return_to_ranking_that_has_filled_up_is_refused() {
    for (sanction, lifting) in [(BAN, UNBAN), (HIDE, UNHIDE), (HIDE_ROW, UNHIDE_ROW)] {
        assert_eq!(decide(&[capacity(3), sanction], &[submit("dan", 1, None)], lifting), FAILED);
    }
}

#[test]
fn row_dropped_by_return_is_the_one_that_goes() {
    for (newcomer, dropped) in [(1, "dan"), (99, "bea")] {
        for player in ["ann", "bea"] {
            let mut cluster = Cluster::in_version(Version::V10);
            let foreseen = |cluster: &Cluster| {
                let board = cluster.state.board(&id("b")).unwrap();
                board.dropped_by_return(None, player).map(|it| it.player.to_owned())
            };
            cluster.apply(capacity(3)).unwrap();
            cluster.apply(Action::HidePlayer { player, reason: "why" }).unwrap();
            assert_eq!(foreseen(&cluster), None);
            cluster.apply(submit("dan", newcomer, None)).unwrap();
            assert_eq!(foreseen(&cluster).as_deref(), Some(dropped));
            cluster.apply(Action::UnhidePlayer { player }).unwrap();
            assert_eq!(cluster.state.board(&id("b")).unwrap().all_time().score_of(dropped), None);
        }
    }
}

#[test]
fn seal_is_refused_if_ranks_or_their_bans_have_changed() {
    let [end, seal] = [SeasonAction::End, SeasonAction::Seal].map(|it| change_season("summer", it));
    let ended = std::slice::from_ref(&end);
    for meanwhile in [correct("ann"), HIDE_ROW, DELETE] {
        assert_eq!(decide(ended, &[meanwhile], seal.clone()), FAILED);
    }
    decide(ended, &[submit("ann", 9, None), NAME], seal.clone()).unwrap();
    assert_eq!(decide(&[], &[correct("ann"), end, seal], HIDE_ROW), Err(Refusal::SeasonSealed));
}

#[test]
fn late_retry_gets_first_result_and_leaves_newer_ban() {
    let mut cluster = Cluster::in_version(Version::V10);
    cluster.apply(BAN).unwrap();
    let lifting = Command { key: Some("k"), ..on_facts(&cluster, UNBAN) };
    let first = cluster.apply(lifting.clone());
    cluster.apply(BAN).unwrap();
    assert_eq!(cluster.apply(lifting), first);
    assert!(first.is_ok() && cluster.state.is_banned("ann"));
}

#[test]
fn facts_never_hold_before_version_10_or_for_another_action() {
    let mut cluster = Cluster::in_version(Version::V9);
    let command = on_facts(&cluster, BAN);
    assert_eq!(cluster.apply(command.clone()), FAILED);
    assert_eq!(cluster.apply_in(Version::V9, command.clone()), Err(Refusal::Unreadable));
    cluster.apply_in(Version::V10, Action::RaiseVersion).unwrap();
    assert_eq!(cluster.apply(command), FAILED, "a rename may have left no trace");
    let condition = on_facts(&cluster, BAN).condition;
    for other in [DELETE, RENAME, submit("ann", 1, None)] {
        assert_eq!(cluster.apply(Command { condition: condition.clone(), ..other.into() }), FAILED);
    }
}

/// Logs have these digests as conditions, so what they cover must never change.
#[test]
fn digests_of_facts_are_stable() {
    let mut cluster = Cluster::in_version(Version::V10);
    cluster.apply_all(&[
        capacity(3),
        NAME,
        correct("ann"),
        HIDE_ROW,
        HIDE,
        BAN,
        submit("dan", 1, None),
    ]);
    let decisions =
        [BAN, DELETE, HIDE, NAME, HIDE_ROW, change_season("summer", SeasonAction::Seal)];
    let all_time = RankingOf { board: cluster.state.board(&id("b")).unwrap(), season: None };
    let subtraction = cluster.state.facts().subtraction(all_time, "ann").unwrap();
    let sum = decisions.iter().fold(subtraction, |sum, it| sum.and(read_facts(&cluster, it)));
    assert_eq!(
        sum.and(cluster.state.revisions.digest()).to_string(),
        "ffc375b8ac43851d72316da141f725df"
    );
}

#[test]
fn conditional_hiding_during_restore_reaches_restored_board() {
    let mut cluster = Cluster::in_version(Version::V10);
    let parts = cluster.parts("b");
    let finish = cluster.stage("b", &parts, true).unwrap();
    cluster.apply(on_facts(&cluster, HIDE_ROW)).unwrap();
    cluster.step("b", finish).unwrap();
    assert!(
        !cluster.state.board(&id("b")).unwrap().season("summer").unwrap().scores().ranks("ann")
    );
}

#[test]
fn subtraction_is_refused_after_correction_but_not_after_new_points() {
    for (meanwhile, holds) in [(submit("ann", 7, None), true), (correct("ann"), false)] {
        let mut cluster = Cluster::in_version(Version::V10);
        let all_time = RankingOf { board: cluster.state.board(&id("b")).unwrap(), season: None };
        let expected = cluster.state.facts().subtraction(all_time, "ann");
        let change = RowChange::Subtract(Score::new(1).unwrap());
        let rows = vec![RowCorrection { season: "all", change, expected }];
        cluster.apply(meanwhile).unwrap();
        let outcome = cluster.apply(Action::CorrectRows { board: "b", player: "ann", rows });
        assert_eq!(outcome.is_ok(), holds);
    }
}

#[test]
fn facts_of_decision_never_hold_once_version_is_11() {
    let mut cluster = Cluster::in_version(Version::V10);
    let command = on_facts(&cluster, BAN);
    cluster.apply(Action::RaiseVersion).unwrap();
    assert_eq!(cluster.apply_in(Version::V10, command), FAILED);
}
