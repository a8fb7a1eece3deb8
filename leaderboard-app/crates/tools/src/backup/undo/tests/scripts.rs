//! Undos of logs that are too rare, or have too many players, to be drawn.

use std::num::NonZeroU64;

use futures_util::FutureExt as _;
use leaderboard_app_state::board::{SeasonAction, Submission};
use leaderboard_app_state::calendar::Window;
use leaderboard_app_state::correction::{RowChange, RowCorrection};
use leaderboard_app_state::log::command::{Action, Command, Presence};
use leaderboard_app_state::rules::{Operator, RulesChange, SeasonName};
use leaderboard_app_state::types::Score;
use leaderboard_app_state::version::Version;

use super::world::{DAY, VERSION_7, World, board, zone};
use super::{
    Ending, Goal, Point, RestoreRequest, Runs, Selection, check_harmless, run, run_with_output,
};

fn submit(player: &str, score: i64) -> Action<'_> {
    let scores = vec![Submission { player, score: Score::new(score).unwrap(), metadata: None }];
    Action::Submit { board: "b", season: None, scores }
}

/// Returns the index of the entry.
fn append(world: &mut World, action: Action<'_>) -> u64 {
    world.propose(action).unwrap();
    world.log.len() as u64
}

fn undo(entries: &[u64]) -> Goal {
    Goal::Undo(Selection::from_iter(entries.iter().map(|it| *it..=*it)))
}

fn best_scores() -> RulesChange {
    RulesChange { operator: Some(Operator::Best), ..RulesChange::default() }
}

/// Lets the season `spring` end in so many milliseconds.
fn set_end(world: &mut World, ms: u64) -> u64 {
    let rules = RulesChange {
        season: Some(SeasonName::new("spring").ok()),
        season_until_ms: Some(Some(world.now + ms)),
        ..RulesChange::default()
    };
    append(world, Action::SetBoard { board: "b", presence: Presence::Present, rules })
}

#[track_caller]
fn assert_refused(world: &mut World, entries: &[u64], why: &str) {
    let Ok(Ending::Refused(conflicts)) = run(world, undo(entries), false) else {
        panic!("no conflict:\n{world}");
    };
    assert!(conflicts.to_string().contains(why), "{conflicts}");
}

#[test]
fn undo_across_deletion_with_banned_player_in_ended_season_is_refused() {
    let mut world = World::scripted(best_scores());
    set_end(&mut world, 1000);
    append(&mut world, submit("ann", 9));
    let extension = set_end(&mut world, 9000);
    world.now += 2000;
    append(&mut world, Action::Ban { player: "ann", reason: None, keeps_scores: false });
    let deletion = append(&mut world, Action::DeleteBoard { board: "b" });
    assert_refused(&mut world, &[extension, deletion], "would be ranked: ann in spring");
}

#[test]
fn restore_beside_namesake_of_deleted_sealed_season_is_harmful_only_if_it_unseals_that() {
    let set = |presence, rules| Action::SetBoard { board: "b", presence, rules };
    let spring =
        RulesChange { season: Some(SeasonName::new("spring").ok()), ..RulesChange::default() };
    for unseals in [false, true] {
        let mut world = World::scripted(best_scores());
        let before_spring = append(&mut world, submit("bea", 1));
        append(&mut world, set(Presence::Present, spring.clone()));
        let in_spring = append(&mut world, submit("ann", 9));
        for action in [SeasonAction::End, SeasonAction::Seal] {
            append(&mut world, Action::ChangeSeason { board: "b", season: "spring", action });
        }
        append(&mut world, Action::DeleteBoard { board: "b" });
        append(&mut world, set(Presence::Absent, best_scores()));
        world.late_requests = vec![set(Presence::Present, spring.clone())];

        let start = if unseals { in_spring } else { before_spring };
        let goal = Goal::At { point: Point::Index(start), mistake: None };
        assert!(matches!(run(&mut world, goal, unseals), Ok(Ending::Restored(_))), "{world}");
        let harm = check_harmless(&mut world, start).err();
        assert_eq!(harm.map(|it| it.contains("SealChanged")), unseals.then_some(true), "{world}");
    }
}

/// Ann has a row in `spring`. Returns the rule by which that season will await an automatic seal:
/// only then does a ban hide her row after the season's end.
fn with_automatic_seal(version: Version) -> (World, u64) {
    let mut world = World::scripted_in(version, best_scores());
    set_end(&mut world, 1000);
    append(&mut world, submit("ann", 9));
    let rules = RulesChange { seal_after_seconds: Some(Some(1000)), ..RulesChange::default() };
    let rule =
        append(&mut world, Action::SetBoard { board: "b", presence: Presence::Present, rules });
    (world, rule)
}

const BAN: Action<'_> = Action::Ban { player: "ann", reason: None, keeps_scores: false };

#[test]
fn undo_with_second_ban_after_undone_one_is_refused() {
    for (then, player, version) in [
        ("nothing", "ann", Version::NEWEST),
        ("new id", "anna", VERSION_7),
        ("seal", "ann", Version::NEWEST),
    ] {
        let (mut world, rule) = with_automatic_seal(version);
        let wrong_ban = append(&mut world, BAN);
        append(&mut world, Action::Unban { player: "ann" });
        let ending = run(&mut world, undo(&[wrong_ban]), false);
        assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");
        world.now += 2000;
        append(&mut world, BAN);
        if then == "new id" {
            append(&mut world, Action::RenamePlayer { player: "ann", to: player });
        } else if then == "seal" {
            world.now += 2_000_000;
            append(&mut world, submit("bea", 1));
        }
        assert_refused(&mut world, &[rule], &format!("would be ranked: {player} in spring"));
    }
}

#[test]
fn undo_of_second_ban_while_first_stays_is_refused() {
    let (mut world, rule) = with_automatic_seal(Version::NEWEST);
    world.now += 2000;
    append(&mut world, BAN);
    let second_ban = append(&mut world, BAN);
    assert_refused(&mut world, &[rule, second_ban], "would be ranked: ann in spring");
}

#[test]
fn undo_of_hiding_before_seal_blames_no_hiding_after_it() {
    let (mut world, _) = with_automatic_seal(Version::NEWEST);
    let hide = || Action::HidePlayer { player: "ann", reason: "why" };
    let wrong_hiding = append(&mut world, hide());
    world.now += 2_000_000;
    append(&mut world, submit("bea", 1));
    append(&mut world, hide());
    let Ok(Ending::Refused(conflicts)) = run(&mut world, undo(&[wrong_hiding]), false) else {
        panic!("the seal changes:\n{world}");
    };
    assert!(!conflicts.to_string().contains("would be ranked"), "{conflicts}");
}

#[test]
fn undo_heeds_seal_of_deleted_board_only_with_its_deletion() {
    let mut world = World::scripted(best_scores());
    set_rules(&mut world, "spring", None);
    let score = append(&mut world, submit("ann", 9));
    for action in [SeasonAction::End, SeasonAction::Seal] {
        append(&mut world, Action::ChangeSeason { board: "b", season: "spring", action });
    }
    let deletion = append(&mut world, Action::DeleteBoard { board: "b" });
    assert_refused(&mut world, &[score, deletion], "seals would change or go: spring");

    let rules = best_scores();
    append(&mut world, Action::SetBoard { board: "b", presence: Presence::Absent, rules });
    set_rules(&mut world, "spring", None);
    assert_refused(&mut world, &[score, deletion], "seals would change or go: spring");
    let mistake = append(&mut world, submit("bea", 1));
    let ending = run(&mut world, undo(&[mistake]), false);
    assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");
}

fn set_rules(world: &mut World, season: &str, seasons_kept: Option<u16>) -> u64 {
    let rules = RulesChange {
        season: Some(SeasonName::new(season).ok()),
        seasons_kept,
        ..RulesChange::default()
    };
    append(world, Action::SetBoard { board: "b", presence: Presence::Present, rules })
}

#[test]
fn undo_that_ranks_banned_player_in_dropped_season_is_refused() {
    let mut world = World::scripted(best_scores());
    set_end(&mut world, 1000);
    append(&mut world, submit("ann", 9));
    let extension = set_end(&mut world, 9000);
    world.now += 2000;
    append(&mut world, BAN);
    let rules = RulesChange { seasons_kept: Some(1), ..RulesChange::default() };
    let rule =
        append(&mut world, Action::SetBoard { board: "b", presence: Presence::Present, rules });
    for season in ["summer", "autumn"] {
        set_rules(&mut world, season, None);
        append(&mut world, submit("bea", 1));
    }
    assert_refused(&mut world, &[extension, rule], "would be ranked: ann in spring");
}

#[test]
fn undo_that_ranks_hidden_score_of_dropped_season_is_refused() {
    let mut world = World::scripted(best_scores());
    set_rules(&mut world, "spring", None);
    let import = append(&mut world, submit("ann", 50));
    let season = Some("spring");
    append(&mut world, Action::HideScores { board: "b", season, player: "ann", reason: "why" });
    append(&mut world, submit("ann", 70));
    let rule = set_rules(&mut world, "spring", Some(1));
    for season in ["summer", "autumn"] {
        set_rules(&mut world, season, None);
        append(&mut world, submit("bea", 1));
    }
    assert_refused(&mut world, &[import, rule], "would be ranked: ann in spring");
}

#[test]
fn undo_that_ranks_hidden_score_of_player_with_new_row_is_refused() {
    let hide = || Action::HideScores { board: "b", season: None, player: "ann", reason: "why" };
    for was_unhidden_before in [false, true] {
        let mut world = World::scripted(best_scores());
        let import = append(&mut world, submit("ann", 1));
        if was_unhidden_before {
            append(&mut world, hide());
            append(&mut world, Action::UnhideScores { board: "b", season: None, player: "ann" });
        }
        append(&mut world, hide());
        append(&mut world, submit("ann", 9999));
        let removal = append(&mut world, Action::RemovePlayer { board: Some("b"), player: "ann" });
        append(&mut world, submit("ann", 5));
        // This concerns her new row, and not what hid the removed one.
        append(&mut world, Action::HidePlayer { player: "ann", reason: "why" });
        append(&mut world, Action::UnhidePlayer { player: "ann" });
        assert_refused(&mut world, &[import, removal], "would be ranked: ann");
    }
}

#[test]
fn restore_of_past_takes_repeated_hiding_for_no_unhiding() {
    let rules = RulesChange { operator: Some(Operator::Sum), ..RulesChange::default() };
    let mut world = World::scripted(rules);
    let point = Point::Index(append(&mut world, submit("ann", 100)));
    append(&mut world, submit("ann", -50));
    let scores = submit("ann", 1).scores().to_vec();
    append(&mut world, Action::Submit { board: "other", season: None, scores });
    let hide = Action::HideScores { board: "other", season: None, player: "ann", reason: "why" };
    let mut request = Command::from(hide);
    request.key = Some("key");
    world.propose(request.clone()).unwrap();
    world.propose(request).unwrap();
    let ending = run(&mut world, Goal::At { point, mistake: None }, false);
    assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");
}

#[test]
fn restore_after_day_with_any_one_entry_has_season_of_that_day() {
    for only_entry in [
        Action::Note { text: "note" },
        Action::RenewZone { zone: zone(120) },
        Action::Ban { player: "bea", reason: None, keeps_scores: false },
        Action::Unban { player: "cat" },
        Action::HidePlayer { player: "ann", reason: "why" },
        Action::RenamePlayer { player: "ann", to: "dan" },
        Action::RemovePlayer { board: None, player: "ann" },
    ] {
        let mut rules = best_scores();
        rules.windows = Some([Window::Day].into_iter().collect());
        let mut world = World::scripted(rules);
        append(&mut world, Action::Vote { board: "other", player: "ann", delta: Score::default() });
        append(&mut world, Action::Ban { player: "cat", reason: None, keeps_scores: false });
        append(&mut world, Action::DeleteBoard { board: "b" });
        world.now += DAY;
        append(&mut world, only_entry);
        world.now += DAY;

        let ending = run(&mut world, Goal::Last, false);
        assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");
        assert_eq!(world.state.board(&board()).unwrap().seasons().count(), 3, "{world}");
    }
}

#[test]
fn undo_after_lifted_hiding_calls_nobody_hidden() {
    for operator in [Operator::Best, Operator::Sum] {
        let rules = RulesChange { operator: Some(operator), ..RulesChange::default() };
        let mut world = World::scripted(rules);
        let import = append(&mut world, submit("ann", 50));
        append(
            &mut world,
            Action::HideScores { board: "b", season: None, player: "ann", reason: "why" },
        );
        append(&mut world, submit("ann", 70));
        append(&mut world, submit("bea", 5));
        let removal = append(&mut world, Action::RemovePlayer { board: Some("b"), player: "bea" });
        let rules = RulesChange { metadata_bytes_max: Some(1), ..RulesChange::default() };
        let rule =
            append(&mut world, Action::SetBoard { board: "b", presence: Presence::Present, rules });
        append(&mut world, Action::UnhideScores { board: "b", season: None, player: "ann" });
        let ending = run(&mut world, undo(&[import, removal, rule]), false);
        assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");
    }
}

#[test]
fn undo_without_log_after_its_last_step_warns() {
    for loses_log in [false, true] {
        let mut world = World::scripted(best_scores());
        let mistake = append(&mut world, submit("ann", 1));
        world.loses_log = loses_log;
        let (_, said) = run_with_output(&mut world, undo(&[mistake]), false);
        assert_eq!(said.contains("warning: the command cannot tell"), loses_log, "{said}");
    }
}

#[test]
fn conflicts_during_upload_are_all_named_beside_many_earlier_ones() {
    let names = |prefix| Vec::from_iter((10..22).map(|it| &*format!("{prefix}{it}").leak()));
    let mut rules = best_scores();
    rules.capacity = Some(NonZeroU64::new(24));
    let mut world = World::scripted(rules);
    let mut removals = Vec::new();
    for player in [names("a"), names("b")].concat() {
        append(&mut world, submit(player, 100));
        removals.push(append(&mut world, Action::RemovePlayer { board: Some("b"), player }));
    }
    for player in names("early") {
        append(&mut world, submit(player, 9));
    }
    world.late_requests = Vec::from_iter(names("late").into_iter().map(|it| submit(it, 5)));
    let (_, said) = run_with_output(&mut world, undo(&removals), true);
    assert!(said.contains("early19 and 2 more"), "{said}");
    assert!(said.contains(&names("late").join(", ")), "{said}");
}

/// `--dry-run` prints the plan, and takes no step.
#[test]
fn plan_with_too_many_indexes_is_refused() {
    let mut world = World::scripted(best_scores());
    let entries = Vec::from_iter((0..200).map(|it| append(&mut world, submit("ann", it))));
    world.archive();
    for (entries, is_refused) in [(&entries[100..], false), (&entries[..], true)] {
        let request = RestoreRequest {
            board: board(),
            name: board(),
            goal: undo(entries),
            accepts_erased: false,
        };
        let runs = Runs::start(&request, &mut world).now_or_never().unwrap().unwrap();
        let failure = runs.plan().err();
        assert_eq!(failure.is_some_and(|it| it.message.contains("too many indexes")), is_refused);
    }
}

#[test]
fn undo_that_brings_scores_under_other_decimals_is_refused() {
    let set = |presence, decimals| {
        let rules = RulesChange { decimals: Some(decimals), ..best_scores() };
        Action::SetBoard { board: "b", presence, rules }
    };
    let removal = Action::RemovePlayer { board: Some("b"), player: "ann" };
    let deletion = Action::DeleteBoard { board: "b" };
    for (mistake, presence, conflict) in [
        (removal, Presence::Present, "scores would get another unit"),
        (deletion, Presence::Absent, "decimals 0 in place of 2"),
    ] {
        for decimals in [0, 2] {
            let mut world = World::scripted(best_scores());
            append(&mut world, submit("ann", 9));
            let mistake = append(&mut world, mistake.clone());
            append(&mut world, set(presence, decimals));
            append(&mut world, submit("bea", 1));
            if decimals == 0 {
                let ending = run(&mut world, undo(&[mistake]), false);
                assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");
            } else {
                assert_refused(&mut world, &[mistake], conflict);
            }
        }
    }
}

#[test]
fn undo_of_other_decimals_is_refused_only_if_scores_came_since() {
    // Version 7 lets the decimals change without an override.
    let mut world = World::scripted_in(VERSION_7, best_scores());
    append(&mut world, submit("ann", 9));
    let rules = RulesChange { decimals: Some(2), ..RulesChange::default() };
    let change = Action::SetBoard { board: "b", presence: Presence::Present, rules };
    let mistake = append(&mut world, change.clone());
    let ending = run(&mut world, undo(&[mistake]), false);
    assert!(matches!(ending, Ok(Ending::Restored(_))), "{world}");

    let mistake = append(&mut world, change);
    append(&mut world, submit("bea", 125));
    assert_refused(&mut world, &[mistake], "scores would get another unit");
}

#[test]
fn undo_of_other_decimals_is_refused_after_correction_or_repeated_rule() {
    let rules = RulesChange { decimals: Some(2), ..RulesChange::default() };
    let change = Action::SetBoard { board: "b", presence: Presence::Present, rules };
    let row = RowCorrection {
        season: "all",
        change: RowChange::Replace(Score::new(700).unwrap()),
        expected: None,
    };
    for later in
        [Action::CorrectRows { board: "b", player: "ann", rows: vec![row] }, change.clone()]
    {
        let mut world = World::scripted(best_scores());
        append(&mut world, submit("ann", 9));
        let mut command = Command::from(change.clone());
        command.overrides.reinterprets_scores = true;
        world.propose(command).unwrap();
        let mistake = world.log.len() as u64;
        append(&mut world, later);
        assert_refused(&mut world, &[mistake], "scores would get another unit");
    }
}
