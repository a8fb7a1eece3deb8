//! The specification of a restore, against random logs and without a network: **either the result is
//! the plain replay without the mistake, or the restore is refused for a true reason and nothing has
//! changed.** A forced undo tells of each harm that it does, and names each that its first plan lacked.
//! The command's code and the nodes' state machine are the real ones.
//! `--nocapture` shows how often each refusal occurs.

mod oracle;
mod scripts;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use futures_util::FutureExt as _;
use leaderboard_app_state::leaderboard::restore::conflict::Harm;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::condition::Condition;
use raft_env::sync::lock;
use test_size::{has_default_seeds, run_seeds};

use super::conflicts::{Conflicts, Kind};
use super::plan::{RestoreRequest, Runs};
use super::rebuild::Goal;
use super::selection::Selection;
use super::upload::{Consent, Ending, Restored, restore};
use crate::backup::archive::point::Point;
use crate::exit::Failure;
use crate::output::console::capture;
use oracle::{Listing, Replayed, harms, list, replay_without};
use world::{Decided, Undo, World, board};

/// Enough to reach each rare outcome.
const CASES: u64 = 400;

type Counts = BTreeMap<String, u64>;

#[test]
fn restore_is_plain_replay_without_mistake_or_refused_for_true_reason() {
    let counts = Mutex::new(Counts::new());
    run_seeds(test_size::share(CASES), |seed| {
        let mut world = World::new(seed);
        for round in 0..3 {
            // No plain replay leads past a forced undo, so that comes last.
            let forces = round == 2 && seed % 2 == 1;
            world.play(25);
            let outcome =
                if world.rng.u8(..6) == 0 { go_back(&mut world) } else { undo(&mut world, forces) };
            let outcome = outcome.unwrap_or_else(|why| panic!("{world}\nseed {seed}: {why}"));
            *lock(&counts).entry(outcome.clone()).or_default() += 1;
            if outcome == "at: restored" {
                break;
            }
        }
    });
    let counts = lock(&counts);
    println!("{counts:#?}");
    let is_whole = test_size::is_full() && has_default_seeds();
    for rare in [
        "restored",
        "restored after another undo",
        "restored at a later attempt",
        "at: restored",
        "forced",
    ] {
        assert!(!is_whole || counts.contains_key(rare), "{rare}");
    }
}

fn run(world: &mut World, goal: Goal, forces: bool) -> Result<Ending, Failure> {
    run_with_output(world, goal, forces).0
}

fn run_with_output(
    world: &mut World,
    goal: Goal,
    forces: bool,
) -> (Result<Ending, Failure>, String) {
    let request = RestoreRequest { board: board(), name: board(), goal, accepts_erased: false };
    let consent = Consent { replaces: world.state.board(&board()).is_some(), forces };
    world.archive();
    let command = async {
        let mut runs = Runs::start(&request, world).await?;
        let first = runs.plan()?.conflicts;
        let ending = restore(&mut runs, world, consent, |_| Ok(false)).await?;
        if let Ending::Restored(restored) = &ending {
            let unforeseen = restored.accepted.clone().split_off_new(&first);
            assert!(unforeseen.is_empty(), "these may vanish in a count:\n{unforeseen}");
            super::report(&board(), restored, true, forces);
        }
        Ok(ending)
    };
    let (ending, output) = capture(command).now_or_never().expect("nothing waits");
    (ending, String::from_utf8(output).unwrap())
}

fn check(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    holds.ok_or_else(why)
}

/// Restores a moment of the past, which must do no harm.
fn go_back(world: &mut World) -> Result<String, String> {
    let start = world.rng.u64(2..=world.log.len() as u64);
    let point = Point::Index(start);
    let Ok(Ending::Restored(_)) = run(world, Goal::At { point, mistake: None }, false) else {
        return Ok("at: refused".to_owned());
    };
    check_harmless(world, start).map(|()| "at: restored".to_owned())
}

/// Judges the restore of the moment after the entry `start`, which has just finished.
fn check_harmless(world: &mut World, start: u64) -> Result<(), String> {
    world.seals_before_restore.forget_gone_by(start);
    world.seals_before_restore.forget_superseded(start, world.replaced.as_ref());
    let (before, after) = (&world.replaced, list(&world.state).expect("it is restored"));
    let mut found = harms(before.as_ref(), &after, &world.seals_before_restore);
    found.retain(|it| !matches!(it.0, Kind::Loss | Kind::SeasonLost));
    let state = &world.state;
    let is_out = |player: &str| state.is_banned(player) || state.hiding_of(player).is_some();
    let shows = after.rankings.values().filter(|it| it.is_open).flat_map(|it| &it.rows);
    let shown = shows.filter(|it| it.is_ranked && is_out(&it.player)).count();
    check(found.is_empty() && shown == 0, || format!("entry {start}: {found:?}, {shown} shown"))
}

fn last_deletion(world: &World) -> Option<u64> {
    world.log.iter().rfind(|it| it.deleted.is_some()).map(Decided::index)
}

/// A goal, and the entries that it means.
fn draw_mistake(world: &mut World) -> Option<(Goal, BTreeSet<u64>)> {
    let deletion = last_deletion(world).filter(|_| world.state.board(&board()).is_none());
    if let Some(deletion) = deletion.filter(|_| world.rng.bool()) {
        return Some((Goal::Last, [deletion].into()));
    }
    let candidates: Vec<_> =
        world.log[2..].iter().filter(|it| it.can_be_undone()).map(Decided::index).collect();
    let (one, other) = (*world.rng.choice(&candidates)?, *world.rng.choice(&candidates)?);
    let mut items = Vec::from_iter(std::iter::once(one..=one));
    match world.rng.u8(..6) {
        0 => items.push(other..=other),
        1 => items[0] = one.min(other)..=one.max(other),
        _ => {}
    }
    items.extend(deletion.map(|it| it..=it));
    let selection = Selection::from_iter(items);
    let (mut meant, mut import) = (BTreeSet::new(), None);
    for entry in world.log.iter().filter(|it| !it.response.replayed) {
        let (index, own_import) = (entry.index(), entry.logged().command.provenance.import);
        if selection.entries.contains(&index) && entry.outcome_counts() {
            import = own_import.or(import);
        }
        if selection.has(index, entry.has_scores()) || own_import.is_some() && own_import == import
        {
            meant.insert(index);
        }
    }
    Some((Goal::Undo(selection), meant))
}

fn undo(world: &mut World, forces: bool) -> Result<String, String> {
    let Some((goal, mut mistake)) = draw_mistake(world) else { return Ok("no mistake".to_owned()) };
    let (said, attempts_before) = (format!("{goal:?}"), world.begins);
    let is_last = matches!(goal, Goal::Last);
    let earliest = earliest_start(world, &goal);
    let last_before = world.log.len() as u64;
    let ending = run(world, goal, forces);
    if is_last {
        mistake = last_deletion(world).into_iter().collect(); // There may be a later one by now.
    }
    let mut inherited = BTreeSet::new();
    for Undo { index, undone, .. } in world.undos.iter().rev() {
        if !mistake.contains(index) && !inherited.contains(index) {
            inherited.extend(undone);
        }
    }
    let start = last_common_entry(world, &inherited, &mistake).unwrap_or(last_before);
    world.seals_before_restore.forget_gone_by(start);
    let is_restored = matches!(ending, Ok(Ending::Restored(_)));
    let mut plain = replay_without(
        &world.log[..world.log.len() - usize::from(is_restored)],
        &inherited,
        &mistake,
    );
    plain
        .keep_seals(if is_restored { world.replaced.clone() } else { list(&world.state) }.as_ref());
    let has_effect = mistake.iter().any(|index| world.log[*index as usize - 1].has_effect());
    let outcome = match ending {
        Err(Failure { message, .. }) if !has_effect && message.contains("nothing to undo") => {
            Ok("failed: nothing to undo".to_owned())
        }
        Ok(_) if !has_effect => Err("an undo of nothing is no success".to_owned()),
        Ok(Ending::Restored(restored)) if forces && !told(&restored).is_empty() => {
            check_named(world, &plain, &told(&restored), is_last).map(|()| "forced".to_owned())
        }
        Ok(Ending::Needless) if forces => Ok("needless".to_owned()),
        Ok(Ending::Restored(restored)) => {
            let (earlier, attempts) = (world.undos.len(), world.begins - attempts_before);
            world.undos.push(Undo { index: restored.index, undone: mistake, earliest });
            check_result(world, world.replaced.as_ref(), &plain, &restored.late, is_last).map(
                |()| match (earlier, attempts) {
                    (_, 2..) => "restored at a later attempt".to_owned(),
                    (1.., _) => "restored after another undo".to_owned(),
                    _ => "restored".to_owned(),
                },
            )
        }
        // It has decided that at its first step.
        Ok(Ending::Needless) if world.has_played_during_upload => Ok("needless".to_owned()),
        Ok(Ending::Needless) => {
            check_result(world, list(&world.state).as_ref(), &plain, &Conflicts::default(), is_last)
                .map(|()| "needless".to_owned())
        }
        Ok(Ending::Refused(conflicts)) => {
            // The command may begin earlier than it must, and then heeds older seals too.
            let (live, mut seals) = (list(&world.state), world.seals.clone());
            // For the last board, it begins at the end of the archive, which may be anywhere.
            if !is_last {
                seals.forget_gone_by(earliest);
            }
            let mut found = plain.possible_conflicts(live.as_ref(), &seals);
            seals.forget_gone_by(start);
            found.extend(plain.possible_conflicts(live.as_ref(), &seals));
            // After a refusal, the second run is on a course that no plain replay takes.
            let is_true = |kind| plain.has_refusal || found.contains(&kind);
            let first = conflicts.kinds().next().expect("it is a reason");
            check(conflicts.kinds().all(is_true), || format!("{conflicts}is not among {found:?}"))
                .map(|()| format!("refused: {first:?}"))
        }
        Err(Failure { message, .. }) => {
            check_failure(world, &plain, &message).map(|it| format!("failed: {it}"))
        }
    };
    outcome.map_err(|why| format!("{said}: {why}"))
}

/// The earliest entry that the record of this undo may name as the start of its second run.
fn earliest_start(world: &World, goal: &Goal) -> u64 {
    let first = match goal {
        Goal::Undo(selection) => selection.first(),
        _ => last_deletion(world),
    };
    let mut start = first.expect("a goal means an entry") - 1;
    for undo in world.undos.iter().rev() {
        if start < undo.index {
            start = start.min(undo.earliest);
        }
    }
    start
}

/// The entry up to which the board is the same with and without the mistake, if that has an effect.
fn last_common_entry(
    world: &World,
    inherited: &BTreeSet<u64>,
    mistake: &BTreeSet<u64>,
) -> Option<u64> {
    // A removal holds even if it was refused because the board was gone.
    let has_effect = |it: &Decided| {
        it.outcome_counts() || matches!(it.logged().command.action, Action::RemovePlayer { .. })
    };
    let first_effect = |entries: &BTreeSet<u64>| {
        entries.iter().copied().find(|index| has_effect(&world.log[*index as usize - 1]))
    };
    let mut first = first_effect(mistake)?;
    // An undo that comes after the mistake stays in force, and may reach further back.
    for Undo { index, undone, .. } in world.undos.iter().rev() {
        if first < *index && !mistake.contains(index) && !inherited.contains(index) {
            first = first.min(first_effect(undone).unwrap_or(first));
        }
    }
    Some(first - 1)
}

/// The conflicts that the command has named or counted.
fn told(restored: &Restored) -> Vec<(Kind, String)> {
    let both = [&restored.accepted, &restored.late];
    both.into_iter().flat_map(|it| it.kinds().zip(it.full_lines())).collect()
}

/// Compares the boards right before and after the last step, so it sees what came during the upload.
fn check_named(
    world: &World,
    plain: &Replayed,
    named: &[(Kind, String)],
    is_last: bool,
) -> Result<(), String> {
    let (old, seals) = (world.replaced.as_ref(), &world.seals_before_restore);
    let new = list(&world.state).expect("it is restored");
    let mut silent = plain.harms(old, &new, seals);
    silent.retain(|it| !named.iter().any(|(kind, _)| kind == it));
    silent.retain(|it| *it != Kind::RuleChanged || !plain.changes_rules);
    silent.retain(|it| !is_last || matches!(it, Kind::Harm(_)));
    for (kind, season) in harms(old, &new, seals) {
        let names_it = |(of, line): &(Kind, String)| *of == kind && line.contains(&season);
        if kind == Kind::Harm(Harm::SealChanged) && !named.iter().any(names_it) {
            return Err(format!("the seal of {season} was forced, and is not among\n{named:?}"));
        }
    }
    check(silent.is_empty(), || format!("{silent:?} was forced, and is not among\n{named:?}"))
}

fn check_result(
    world: &World,
    replaced: Option<&Listing>,
    plain: &Replayed,
    named: &Conflicts,
    is_last: bool,
) -> Result<(), String> {
    let (mut live, expected) = (list(&world.state), plain.expected());
    if let Some(live) = live.as_ref().filter(|_| plain.has_sealed_while_gone) {
        // Automatic seals wait while the board is gone, so only its seals can be judged.
        let mut found = harms(replaced, live, &world.seals_before_restore);
        found.retain(|it| matches!(it.0, Kind::Harm(Harm::SealChanged | Harm::SealUnreviewed)));
        return check(found.is_empty(), || format!("silent harm: {found:?}"));
    }
    // A refused entry lets time pass on the live board, but not on the one that is being uploaded. So
    // that may discard its oldest season later.
    if let (Some(live), Some(expected), true) =
        (&mut live, &expected, world.has_played_during_upload)
    {
        live.rankings.retain(|name, it| it.seal.is_none() || expected.rankings.contains_key(name));
    }
    let mut found = plain.conflicts(replaced, &world.seals_before_restore);
    // These may be true or not; and from its first step on, the board competes like any other.
    found.retain(|it| !matches!(it, Kind::Extent | Kind::Harm(Harm::Conditional)));
    found.retain(|it| *it != Kind::RuleChanged || !plain.changes_rules);
    for kind in [Kind::Loss, Kind::SeasonLost, Kind::RuleChanged] {
        let is_named = named.kinds().any(|it| it == kind);
        if is_last || (world.has_played_during_upload && is_named) {
            found.remove(&kind);
        }
    }
    // The nodes do not compare units, so the command names what has come during the upload.
    let reinterpreted = Kind::Harm(Harm::Reinterpreted);
    if world.has_played_during_upload && named.kinds().any(|it| it == reinterpreted) {
        found.remove(&reinterpreted);
    }
    check(!plain.has_refusal && found.is_empty(), || {
        format!("silent harm: {found:?}, {}", plain.has_refusal)
    })?;
    check(live == expected, || format!("the board is\n{live:?}\nand not\n{expected:?}"))
}

fn check_failure(world: &World, plain: &Replayed, message: &str) -> Result<&'static str, String> {
    let is_decision = |it: &Decided| {
        let command = it.logged().command;
        // A score with a condition is meant for the board that its client has seen.
        let is_conditional = command.condition != Condition::Always;
        !matches!(command.action, Action::Restore { .. }) && (is_conditional || !it.has_scores())
    };
    let reasons = [
        ("deleted or restored later", plain.has_obstacle),
        ("still holds", plain.has_unlifted(&world.state)),
        ("there is no board", plain.state.board(&board()).is_none()),
        ("created meanwhile", world.state.board(&board()).is_some()),
        ("exists", world.state.board(&board()).is_some()),
        ("has ended the restore", world.log.iter().rev().take(30).any(is_decision)),
    ];
    let reason = reasons.iter().find(|it| message.contains(it.0) && it.1);
    reason.map(|it| it.0).ok_or_else(|| format!("no true reason: {message}"))
}
