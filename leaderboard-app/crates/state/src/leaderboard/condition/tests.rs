//! A moderator reads a tag, a colleague or the player acts, and then the decision is applied.

use std::num::NonZeroU64;

use proptest::prelude::*;
use raft_state_machine::{LogIndex, Timestamp};

use crate::board::{RankingOf, Replacement, SeasonAction, Submission};
use crate::correction::{RowChange, RowCorrection};
use crate::leaderboard::test_cluster::*;
use crate::log::codec::Logged;
use crate::log::command::{Action, Command, Overrides};
use crate::log::condition::Condition;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::rules::{RulesChange, SeasonName};
use crate::types::Score;
use crate::version::Version;

const FAILED: Outcome = Err(Refusal::ConditionFailed);

const BAN: Action<'_> = Action::Ban { player: "ann", reason: Some("mine"), keeps_scores: true };
const HIDE_ROW: Action<'_> =
    Action::HideScores { board: "b", season: Some("summer"), player: "ann", reason: "mine" };
const NAME: Action<'_> = Action::SetDisplayName { player: "ann", name: Some("Ann"), locks: false };

fn score(player: &str, score: i64) -> Submission<'_> {
    Submission { player, score: Score::new(score).unwrap(), metadata: None }
}

fn correction<'a>(player: &'a str, season: &'a str, change: RowChange) -> Action<'a> {
    let rows = vec![RowCorrection { season, change, expected: None }];
    Action::CorrectRows { board: "b", player, rows }
}

fn subtraction<'a>(player: &'a str, season: &'a str) -> Action<'a> {
    correction(player, season, RowChange::Subtract(Score::new(1).unwrap()))
}

/// Each kind of change that staff can make of a player, as a moderator's key sends it.
fn staff_changes(player: &'static str) -> Vec<Command<'static>> {
    let (board, season) = ("b", Some("summer"));
    let actions = [
        Action::Ban { player, reason: None, keeps_scores: true },
        Action::plain_ban(player),
        Action::HidePlayer { player, reason: "why" },
        Action::HideScores { board, season, player, reason: "why" },
        Action::SetDisplayName { player, name: Some("Name"), locks: false },
        Action::SetScore { board, season, score: score(player, 3), keeps_metadata: true },
        subtraction(player, "all"),
        correction(player, "summer", RowChange::Remove),
        Action::RemoveFromSeason { board, season: "summer", player },
        Action::RemovePlayer { board: Some(board), player },
        Action::RemovePlayer { board: None, player },
        Action::RenamePlayer { player, to: if player == "ann" { "zoe" } else { "yan" } },
    ];
    actions.into_iter().map(by_moderator).collect()
}

fn by_moderator(action: Action<'_>) -> Command<'_> {
    let overrides = Overrides { replaces_locked_name: true, ..Overrides::default() };
    Command { overrides, ..action.into() }
}

fn on_tag<'a>(cluster: &Cluster, decision: impl Into<Command<'a>>) -> Command<'a> {
    let condition = Condition::Unchanged(cluster.state.newest_staff_change());
    Command { condition, ..decision.into() }
}

/// The outcome of a decision whose tag was read before `meanwhile`.
fn decide<'a>(decision: impl Into<Command<'a>>, meanwhile: impl FnOnce(&mut Cluster)) -> Outcome {
    let mut cluster = Cluster::new();
    let command = on_tag(&cluster, decision);
    meanwhile(&mut cluster);
    let boards = cluster.state.boards_digest();
    let outcome = cluster.apply(command);
    assert!(outcome != FAILED || cluster.state.boards_digest() == boards);
    outcome
}

fn rules(change: impl FnOnce(&mut RulesChange)) -> Action<'static> {
    let mut rules = RulesChange::default();
    change(&mut rules);
    patch_rules(rules)
}

#[test]
fn decision_after_any_change_of_colleague_is_refused() {
    for decision in staff_changes("ann") {
        for colleagues in staff_changes("ann") {
            let outcome = decide(decision.clone(), |cluster| {
                cluster.apply(colleagues.clone()).unwrap();
                // Also if the id plays on.
                let _ = cluster.apply(submit("ann", 1, None));
            });
            assert_eq!(outcome, FAILED, "{decision:?} after {colleagues:?}");
        }
    }
}

#[test]
fn decision_after_submissions_and_changes_of_other_players_is_made() {
    for (decision, other) in staff_changes("ann").into_iter().zip(staff_changes("bea")) {
        let outcome = decide(decision.clone(), |cluster| {
            // The game's server names the player, and a day ends.
            cluster.apply_all(&[submit("ann", 9, None), NAME]);
            cluster.now += 60_000;
            cluster.apply(other).unwrap();
        });
        assert!(outcome.is_ok(), "{decision:?}: {outcome:?}");
    }
}

#[test]
fn lifting_after_colleague_has_lifted_and_imposed_again_is_refused() {
    let unhide = Action::UnhideScores { board: "b", season: Some("summer"), player: "ann" };
    let hide_player = Action::HidePlayer { player: "ann", reason: "why" };
    for (sanction, lifting) in [
        (BAN, Action::Unban { player: "ann" }),
        (hide_player, Action::UnhidePlayer { player: "ann" }),
        (HIDE_ROW, unhide),
    ] {
        let mut cluster = Cluster::new();
        cluster.apply(sanction.clone()).unwrap();
        let [mine, colleagues] = [(); 2].map(|()| on_tag(&cluster, lifting.clone()));
        cluster.apply(colleagues).unwrap();
        cluster.apply(sanction).unwrap();
        assert_eq!(cluster.apply(mine), FAILED);
    }
}

#[test]
fn replaced_or_cut_board_refuses_only_decisions_that_name_it() {
    let overwrite = |cluster: &mut Cluster| {
        let rows = vec![Replacement { score: score("dan", 1), previous: None }];
        cluster.apply(Action::Overwrite { board: "b", season: "all", rows }).unwrap();
    };
    let restore = |cluster: &mut Cluster| {
        let parts = cluster.parts("b");
        let finish = cluster.stage("b", &parts, true).unwrap();
        cluster.step("b", finish).unwrap();
    };
    let create_again = |cluster: &mut Cluster| {
        let deletion = Action::DeleteBoard { board: "b" };
        cluster.apply_all(&[deletion, set_season("summer"), submit("ann", 1, None)]);
    };
    let cut = |cluster: &mut Cluster| {
        cluster.apply(rules(|it| it.capacity = Some(NonZeroU64::new(2)))).unwrap();
    };
    let other_unit = |cluster: &mut Cluster| {
        let overrides = Overrides { reinterprets_scores: true, ..Overrides::default() };
        cluster.apply(Command { overrides, ..rules(|it| it.decimals = Some(2)).into() }).unwrap();
    };
    let changes: [fn(&mut Cluster); 5] = [overwrite, restore, create_again, cut, other_unit];
    for (number, meanwhile) in changes.into_iter().enumerate() {
        assert_eq!(decide(HIDE_ROW, meanwhile), FAILED, "change {number}");
        decide(BAN, meanwhile).unwrap();
    }
}

#[test]
fn change_of_rules_that_cuts_nothing_refuses_no_decision() {
    let capacity = rules(|it| it.capacity = Some(NonZeroU64::new(9)));
    for change in [capacity, set_season("summer"), set_season("autumn")] {
        decide(HIDE_ROW, |cluster| cluster.apply_all(&[change])).unwrap();
    }
}

#[test]
fn subtraction_never_reaches_later_season_of_same_name() {
    // Time alone discards the season: in an entry of its own, or in the one that begins the next.
    for rollover in [&[Action::RollOver][..], &[]] {
        let mut cluster = Cluster::new();
        let until = cluster.now + 5000;
        cluster.apply_all(&[rules(|it| {
            (it.seasons_kept, it.named_seasons_kept) = (Some(0), Some(0));
            it.season_until_ms = Some(Some(until));
        })]);
        let late = on_tag(&cluster, subtraction("ann", "summer"));

        cluster.now = until;
        cluster.apply_all(rollover);
        let again = rules(|it| it.season = Some(SeasonName::new("summer").ok()));
        cluster.apply_all(&[again, submit("ann", 30, None)]);
        assert_eq!(cluster.apply(late), FAILED);
    }
}

#[test]
fn alias_never_reaches_season_that_operator_began_after_read() {
    let removal = Action::RemoveFromSeason { board: "b", season: "current", player: "ann" };
    decide(removal.clone(), |_| {}).unwrap();
    let next = [set_season("autumn"), submit("ann", 1, None)];
    assert_eq!(decide(removal, |cluster| cluster.apply_all(&next)), FAILED);
}

#[test]
fn time_that_was_set_back_refuses_only_decisions_that_name_board() {
    let back = |cluster: &mut Cluster| {
        cluster.apply(Action::SetTime { now: Timestamp(5), back: true }).unwrap();
    };
    assert_eq!(decide(HIDE_ROW, back), FAILED);
    decide(BAN, back).unwrap();
}

#[test]
fn name_that_staff_sets_again_refuses_no_decision() {
    let mut cluster = Cluster::new();
    cluster.apply(by_moderator(NAME)).unwrap();
    let ban = on_tag(&cluster, BAN);
    cluster.apply(by_moderator(NAME)).unwrap();
    cluster.apply(ban).unwrap();
}

#[test]
fn tag_from_before_version_11_or_beyond_log_or_without_player_fails() {
    let mut cluster = Cluster::in_version(Version::V10);
    let early = on_tag(&cluster, BAN);
    assert_eq!(cluster.apply(early.clone()), FAILED);
    assert_eq!(cluster.apply_in(Version::V10, early.clone()), Err(Refusal::Unreadable));
    cluster.apply(Action::RaiseVersion).unwrap();
    assert_eq!(cluster.apply(early), FAILED);

    let beyond = Condition::Unchanged(LogIndex(cluster.index + 9));
    assert_eq!(cluster.apply(Command { condition: beyond, ..BAN.into() }), FAILED);
    assert_eq!(cluster.apply(on_tag(&cluster, submit("ann", 1, None))), FAILED);
    cluster.apply(on_tag(&cluster, BAN)).unwrap();
}

#[test]
fn tag_of_row_holds_for_each_change_of_that_row_until_its_score_changes() {
    let set = score("ann", 3);
    for decision in [
        Action::SetScore { board: "b", season: Some("summer"), score: set, keeps_metadata: true },
        Action::RemoveFromSeason { board: "b", season: "summer", player: "ann" },
        correction("ann", "summer", RowChange::Remove),
    ] {
        for (meanwhile, holds) in [("bea", true), ("ann", false)] {
            let mut cluster = Cluster::new();
            let summer = RankingOf::find(cluster.state.board(&id("b")).unwrap(), "summer").unwrap();
            let condition = Condition::OneOf(vec![summer.scores().score_digest("ann")]);
            cluster.apply(submit(meanwhile, 1, None)).unwrap();
            let outcome = cluster.apply(Command { condition, ..decision.clone().into() });
            assert_eq!(outcome.err(), FAILED.err().filter(|_| !holds), "{decision:?}");
        }
    }
}

#[test]
fn removal_from_board_needs_tags_of_all_its_rows() {
    let mut cluster = Cluster::new();
    let rankings = cluster.state.board(&id("b")).unwrap().rankings();
    let digests = Vec::from_iter(rankings.map(|(_, scores)| scores.score_digest("ann")));
    let removal = |digests: &[_]| Command {
        condition: Condition::OneOf(digests.to_vec()),
        ..Action::RemovePlayer { board: Some("b"), player: "ann" }.into()
    };
    assert_eq!(cluster.apply(removal(&digests[..1])), FAILED);
    cluster.apply(removal(&digests)).unwrap();
}

#[test]
fn seal_is_refused_only_if_its_ranks_have_changed() {
    for (meanwhile, holds) in [(HIDE_ROW, false), (submit("ann", 9, None), true)] {
        let mut cluster = Cluster::new();
        cluster.apply(change_season("summer", SeasonAction::End)).unwrap();
        let summer = RankingOf::find(cluster.state.board(&id("b")).unwrap(), "summer").unwrap();
        let condition = Condition::Facts(cluster.state.seal_digest(summer));
        cluster.apply(meanwhile).unwrap();
        let seal = Command { condition, ..change_season("summer", SeasonAction::Seal).into() };
        assert_eq!(cluster.apply(seal).is_ok(), holds);
    }
}

#[test]
fn conditional_hiding_during_restore_reaches_restored_board() {
    let mut cluster = Cluster::new();
    let parts = cluster.parts("b");
    let finish = cluster.stage("b", &parts, true).unwrap();
    cluster.apply(on_tag(&cluster, HIDE_ROW)).unwrap();
    cluster.step("b", finish).unwrap();
    let summer = cluster.state.board(&id("b")).unwrap().season("summer").unwrap();
    assert!(!summer.scores().ranks("ann"));
}

#[test]
fn erasure_leaves_time_of_change_but_no_id_in_snapshot() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.state.staff_change_time("erika"), None);
    let hide = Action::HidePlayer { player: "erika", reason: "why" };
    let erase = Action::RemovePlayer { board: None, player: "erika" };
    cluster.apply_all(&[submit("erika", 1, None), hide, erase]);
    assert_eq!(cluster.state.staff_change_time("erika"), Some(Timestamp(cluster.now)));
    assert!(!cluster.state.to_snapshot().windows(5).any(|bytes| bytes == b"erika"));
}

/// The log keeps these bytes, so their meaning must never change.
#[test]
fn encoding_of_tag_is_stable() {
    let action = Action::Unban { player: "p" };
    let command = Command { condition: Condition::Unchanged(LogIndex(6)), ..action.into() };
    let bytes = b"\x0b\x11\0\x44\x06\0\0\0\0\0\0\0\0\0\x01p";
    assert_eq!(command.encode(Version::V11), bytes[..]);
    assert_eq!(Logged::decode(bytes).unwrap().command, command);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(128)))]

    #[test]
    fn ban_after_random_history_is_refused_exactly_if_staff_has_changed_its_player(
        history in prop::collection::vec(any_action(), 0..12),
    ) {
        let mut is_changed = false;
        let outcome = decide(BAN, |cluster| {
            for action in history {
                let is_about_ann = action.player() == Some("ann");
                let is_erasure = matches!(action, Action::RemovePlayer { board: None, .. });
                let outcome = cluster.apply(by_moderator(action));
                let has_counted = is_erasure || outcome.is_ok_and(|it| it != Applied::DisplayNameSet(false));
                is_changed |= is_about_ann && has_counted;
            }
        });
        prop_assert_eq!(outcome == FAILED, is_changed);
    }
}
