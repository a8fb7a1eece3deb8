//! The rules of restores that began in version 6 of commands. **They must never change**: logs and
//! snapshots of release 0.1.2 have such restores, and every node must reach the same state from
//! them.
//!
//! While a *staged* board is uploaded, the *live* board still takes writes. `defer` copies the
//! writes that the staged board needs into its *backlog*. At the last step, `finish` executes the
//! backlog on the staged board. The result *fits* if it has no *conflict*: no effect that nobody
//! has asked for.
//!
//! A restore that *merges* keeps the later scores. Any other restores a *board of the past*, which
//! follows only removals, renames and the hiding of scores. A *seal* makes a season's ranks final.

use raft_state_machine::Timestamp;

use crate::bans::{Ban, Bans};
use crate::board::{ApplyContext, BoardState, Rankings, Season, SeasonAction};
use crate::hiding::HiddenPlayers;
use crate::leaderboard::Leaderboard;
use crate::log::codec::Logged;
use crate::log::command::{ALL_TIME_ONLY, Action, Command};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Refusal};
use crate::ranking::standings::Scores;
use crate::staging::Staging;
use crate::types::BoardId;
use crate::version::Version;

/// Adds to the backlog what the staged board needs of an action that was just executed. `sanctions`
/// are the cluster's bans and hidden players. Returns false if the restore must end.
pub(super) fn defer(
    (name, staging): (&BoardId, &mut Staging),
    sanctions: (&Bans, &HiddenPlayers),
    live: Option<&BoardState>,
    (action, outcomes): (&Action<'_>, &Outcomes),
    by: ApplyContext,
) -> bool {
    for change in later_changes(name, staging.merges, sanctions, live, action, outcomes) {
        // This backlog can hold only commands of version 6.
        if change.version_needed() > Version::V6 {
            return false;
        }
        staging.defer(by, &Command::from(change).encode(Version::V6));
    }
    true
}

/// Executes the backlog on the staged `board`. Returns the board, and whether it fits.
pub(super) fn finish(
    cluster: &mut Leaderboard,
    staging: &Staging,
    board: BoardState,
    by: ApplyContext,
) -> (BoardState, bool) {
    // The backlog runs on a state that has only this board. Rows refer to players by number, so
    // that state borrows the cluster's table of names.
    let (id, names) = (board.id.clone(), std::mem::take(&mut cluster.names));
    let boards = [board].into_iter().collect();
    let (mut state, mut fits) = (Leaderboard { names, boards, ..Leaderboard::default() }, true);
    for (then, command) in staging.backlog() {
        if let Ok(logged) = Logged::decode(command) {
            fits &= redo(&mut state, staging.merges, &logged, *then);
        }
    }
    let mut board = state.boards.remove(&id).expect("no deletion reaches the board");
    cluster.names = state.names;

    fits &= !would_unhide(&board, cluster);
    fits &= reconcile(&mut board, staging.merges, cluster, by);
    board.roll_over_seasons(by);
    board.remove_banned(&cluster.names, &cluster.bans, by);
    (board, fits)
}

/// Executes one command of the backlog. `by` describes its original entry. Returns whether it fits.
fn redo(state: &mut Leaderboard, merges: bool, logged: &Logged<'_>, by: ApplyContext) -> bool {
    let (action, version) = (&logged.command.action, logged.version);
    // On a board of the past, time stands still, so that no season ends.
    let by = if merges { by } else { ApplyContext { now: Timestamp(0), ..by } };
    // `state` has no bans, so it would refuse an `Unban`. It gets a ban for that action to lift.
    if let Action::Unban { player } = action {
        state.bans.insert(player, Ban::default());
    }

    let fits = match (action, state.execute(action, version, by).as_slice()[0]) {
        // The new id was free in the cluster, but is taken here. The player who has it is removed.
        (&Action::RenamePlayer { to, .. }, Err(Refusal::NameTaken)) => {
            state.execute(&Action::RemovePlayer { board: None, player: to }, version, by);
            state.execute(action, version, by);
            false
        }
        // With these refusals, there was nothing to do.
        (_, Ok(_) | Err(Refusal::UnknownPlayer | Refusal::NotHidden)) => true,
        // A board of the past lacks the seasons that began later.
        (Action::HideScores { .. } | Action::UnhideScores { .. }, Err(Refusal::UnknownSeason)) => {
            !merges
        }
        (_, Err(_)) => false,
    };

    // The old id does not stay hidden, even if the rename has found no row on this board.
    if let Action::RenamePlayer { player, .. } = action {
        state.hidden.remove(player);
    }
    // No ban carries over to the next command. `reconcile` applies the cluster's bans at the end.
    if state.bans.len() > 0 {
        state.bans = Bans::default();
    }
    fits
}

/// Whether an unsealed ranking hides a player whom the cluster does not hide. `reconcile` would
/// show that player.
fn would_unhide(board: &BoardState, cluster: &Leaderboard) -> bool {
    let board = board.view(&cluster.names);
    let seasons = board.seasons().filter(|it| it.seal().is_none()).map(Season::scores);
    let mut hidden = seasons.chain([board.all_time()]).flat_map(Scores::hidden_rows);
    hidden.any(|it| it.hidden_by.player && !cluster.hidden.contains(it.player))
}

/// Gives the board the cluster's bans and hidden players. If the restore merges, the board also
/// gets the seals of the live board. Returns false if such a seal would change or disappear.
fn reconcile(
    board: &mut BoardState,
    merges: bool,
    cluster: &Leaderboard,
    by: ApplyContext,
) -> bool {
    let Leaderboard { names, bans, hidden, .. } = cluster;
    // `remove_banned` looks for banned players only if this is set, as after a reopened season.
    board.has_reopened = true;
    board.remove_banned(names, bans, by);
    board.match_hidden_players(names, hidden, by, |player, it| {
        // On a board of the past, a ban hides a row only if the cluster still has that ban.
        it.ban &= merges || bans.contains(player);
    });
    // A board of the past also hides banned players in the seasons that wait for their seal.
    if !merges {
        // All ids sort after "", so this visits every banned player.
        for player in bans.iter_after("") {
            let player = (names.number_of(player), player);
            board.change_hiding(names, player, Rankings::AwaitingSeal, by, |it| it.ban = true);
        }
        return true;
    }

    let Some(live) = cluster.boards.get(&board.id) else { return true };
    // The board takes the place of the live one, and so takes the index of its creation.
    board.created = live.created;
    board.roll_over_seasons(by);
    // Each sealed season of the live board must be sealed here too, with the same ranks.
    let mut fits = true;
    for (name, seal) in live.ended.iter().filter_map(|it| Some((&it.name, it.seal?))) {
        match board.ended.iter_mut().find(|it| it.name == *name).and_then(|it| it.seal.as_mut()) {
            Some(own) if own.digest == seal.digest => *own = seal,
            _ => fits = false,
        }
    }
    fits
}

/// The actions that go into the backlog for an action with these outcomes. Each has at most one
/// score.
fn later_changes<'a>(
    board: &BoardId,
    merges: bool,
    (bans, hidden): (&'a Bans, &HiddenPlayers),
    live: Option<&'a BoardState>,
    action: &Action<'a>,
    outcomes: &Outcomes,
) -> Vec<Action<'a>> {
    if action.board().is_some_and(|it| it != board.as_str()) {
        return Vec::new();
    }
    let (outcomes, first) = (outcomes.as_slice(), outcomes.as_slice()[0]);
    // The backlog runs on a state that begins without hidden players. So the score of a hidden
    // player is preceded by an action that hides the player.
    let with_hiding = |score: Action<'a>| {
        let player = score.scores()[0].player;
        hidden
            .contains(player)
            .then_some(Action::HidePlayer { player, reason: "hidden" })
            .into_iter()
            .chain([score])
    };
    // Whether the action itself goes into the backlog. Arms that need other actions return early.
    let reaches = match action {
        // A removal counts even if it has found nothing: the staged board may have the player.
        Action::RemovePlayer { .. } => {
            matches!(first, Ok(_) | Err(Refusal::UnknownPlayer | Refusal::UnknownBoard))
        }
        // A ban stays with the old id, and would not find the renamed rows. So the backlog gets a
        // plain ban, which removes the scores, before the rename.
        &Action::RenamePlayer { player, .. } if first.is_ok() && bans.contains(player) => {
            return vec![Action::plain_ban(player), action.clone()];
        }
        Action::RenamePlayer { .. } | Action::HideScores { .. } | Action::UnhideScores { .. } => {
            first.is_ok()
        }
        // A board of the past follows nothing else.
        _ if !merges => false,
        Action::Submit { board, season, scores } => {
            // The score has counted in the cluster. It must count here even if its season never
            // began on this board, so the name of the season is dropped. `ALL_TIME_ONLY` stays: it
            // is no season, but keeps the score out of all seasons.
            let season = season.filter(|it| *it == ALL_TIME_ONLY);
            let counted = scores.iter().zip(outcomes).filter(|it| it.1.is_ok());
            return counted
                .flat_map(|it| with_hiding(Action::Submit { board, season, scores: vec![*it.0] }))
                .collect();
        }
        Action::Vote { .. } | Action::SetScore { .. } if first.is_ok() => {
            return with_hiding(action.clone()).collect();
        }
        // In the cluster, reopening has removed all banned players from the season. The backlog
        // runs without bans, so it gets a removal for each of those players.
        &Action::ChangeSeason { board, season, action: SeasonAction::Reopen } if first.is_ok() => {
            let banned = bans.iter_after("").map(|player| Action::RemoveFromSeason {
                board,
                season,
                player,
            });
            return std::iter::once(action.clone()).chain(banned).collect();
        }
        Action::SetBoard { .. } => first == Ok(Applied::BoardChanged),
        Action::Vote { .. }
        | Action::ChangeSeason { .. }
        | Action::SetScore { .. }
        | Action::RemoveFromSeason { .. }
        | Action::Ban { .. }
        | Action::Unban { .. }
        | Action::HidePlayer { .. }
        | Action::UnhidePlayer { .. }
        | Action::RenewZone { .. }
        | Action::RollOver
        | Action::SetTime { .. } => first.is_ok(),
        Action::DeleteBoard { .. }
        | Action::CorrectRows { .. }
        | Action::Overwrite { .. }
        | Action::Restore { .. }
        | Action::SetDisplayName { .. }
        | Action::SetDisplayNames { .. }
        | Action::RollOverBoards { .. }
        | Action::Note { .. }
        | Action::Compare { .. }
        | Action::TrimKeys { .. }
        | Action::RaiseVersion => false,
    };
    // The result is the action if it `reaches` the backlog, and otherwise empty. Only a board of
    // the past needs its aliases resolved, so a restore that merges passes no live board.
    Vec::from_iter(reaches.then(|| resolve_alias(action.clone(), live.filter(|_| !merges))))
}

/// Replaces an alias such as `week` by the name of the season that it means on the `live` board. On
/// a board of the past, the alias would mean another season. Without `live`, nothing changes.
fn resolve_alias<'a>(mut action: Action<'a>, live: Option<&'a BoardState>) -> Action<'a> {
    if let Action::HideScores { season: Some(season), .. }
    | Action::UnhideScores { season: Some(season), .. } = &mut action
        && let Some(meant) =
            live.and_then(|it| it.open.iter().find(|it| it.matches_name_or_alias(season)))
    {
        *season = &meant.name;
    }
    action
}
