//! The rule of restores that began in version 6 of commands. **It must never change**: logs and
//! snapshots of release 0.1.2 have such restores, and every node must reach the same state from them.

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

/// Keeps what the staged board needs of an action. Returns false if the restore must end.
pub(super) fn defer(
    (name, staging): (&BoardId, &mut Staging),
    sanctions: (&Bans, &HiddenPlayers),
    live: Option<&BoardState>,
    (action, outcomes): (&Action<'_>, &Outcomes),
    by: ApplyContext,
) -> bool {
    for change in later_changes(name, staging.merges, sanctions, live, action, outcomes) {
        if change.version_needed() > Version::V6 {
            return false;
        }
        staging.defer(by, &Command::from(change).encode(Version::V6));
    }
    true
}

/// The board after its backlog, and whether it has no conflict.
pub(super) fn finish(
    cluster: &mut Leaderboard,
    staging: &Staging,
    board: BoardState,
    by: ApplyContext,
) -> (BoardState, bool) {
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

fn redo(state: &mut Leaderboard, merges: bool, logged: &Logged<'_>, by: ApplyContext) -> bool {
    let (action, version) = (&logged.command.action, logged.version);
    let by = if merges { by } else { ApplyContext { now: Timestamp(0), ..by } };
    if let Action::Unban { player } = action {
        state.bans.insert(player, Ban::default());
    }
    let fits = match (action, state.execute(action, version, by).as_slice()[0]) {
        (&Action::RenamePlayer { to, .. }, Err(Refusal::NameTaken)) => {
            state.execute(&Action::RemovePlayer { board: None, player: to }, version, by);
            state.execute(action, version, by);
            false
        }
        (_, Ok(_) | Err(Refusal::UnknownPlayer | Refusal::NotHidden)) => true,
        (Action::HideScores { .. } | Action::UnhideScores { .. }, Err(Refusal::UnknownSeason)) => {
            !merges
        }
        (_, Err(_)) => false,
    };
    if let Action::RenamePlayer { player, .. } = action {
        state.hidden.remove(player);
    }
    if state.bans.len() > 0 {
        state.bans = Bans::default();
    }
    fits
}

fn would_unhide(board: &BoardState, cluster: &Leaderboard) -> bool {
    let board = board.view(&cluster.names);
    let seasons = board.seasons().filter(|it| it.seal().is_none()).map(Season::scores);
    let mut hidden = seasons.chain([board.all_time()]).flat_map(Scores::hidden_rows);
    hidden.any(|it| it.hidden_by.player && !cluster.hidden.contains(it.player))
}

/// Returns false if a seal changes.
fn reconcile(
    board: &mut BoardState,
    merges: bool,
    cluster: &Leaderboard,
    by: ApplyContext,
) -> bool {
    let Leaderboard { names, bans, hidden, .. } = cluster;
    board.has_reopened = true;
    board.remove_banned(names, bans, by);
    board.match_hidden_players(names, hidden, by, |player, it| {
        it.ban &= merges || bans.contains(player);
    });
    if !merges {
        for player in bans.iter_after("") {
            let player = (names.number_of(player), player);
            board.change_hiding(names, player, Rankings::AwaitingSeal, by, |it| it.ban = true);
        }
        return true;
    }
    let Some(live) = cluster.boards.get(&board.id) else { return true };
    board.created = live.created;
    board.roll_over_seasons(by);
    let mut fits = true;
    for (name, seal) in live.ended.iter().filter_map(|it| Some((&it.name, it.seal?))) {
        match board.ended.iter_mut().find(|it| it.name == *name).and_then(|it| it.seal.as_mut()) {
            Some(own) if own.digest == seal.digest => *own = seal,
            _ => fits = false,
        }
    }
    fits
}

/// The parts of an action with these outcomes that reach the board. Each has at most one score.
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
    // The board does not know who was hidden before it was detached.
    let with_hiding = |score: Action<'a>| {
        let player = score.scores()[0].player;
        hidden
            .contains(player)
            .then_some(Action::HidePlayer { player, reason: "hidden" })
            .into_iter()
            .chain([score])
    };
    let reaches = match action {
        Action::RemovePlayer { .. } => {
            matches!(first, Ok(_) | Err(Refusal::UnknownPlayer | Refusal::UnknownBoard))
        }
        // The ban stays with the old name.
        &Action::RenamePlayer { player, .. } if first.is_ok() && bans.contains(player) => {
            return vec![Action::plain_ban(player), action.clone()];
        }
        Action::RenamePlayer { .. } | Action::HideScores { .. } | Action::UnhideScores { .. } => {
            first.is_ok()
        }
        _ if !merges => false,
        Action::Submit { board, season, scores } => {
            // The score has counted, even if its season never began on this board.
            let season = season.filter(|it| *it == ALL_TIME_ONLY);
            let counted = scores.iter().zip(outcomes).filter(|it| it.1.is_ok());
            return counted
                .flat_map(|it| with_hiding(Action::Submit { board, season, scores: vec![*it.0] }))
                .collect();
        }
        Action::Vote { .. } | Action::SetScore { .. } if first.is_ok() => {
            return with_hiding(action.clone()).collect();
        }
        // The season has lost the players who were banned at that moment.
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
    Vec::from_iter(reaches.then(|| resolve_alias(action.clone(), live.filter(|_| !merges))))
}

/// On a board from the past, an alias such as `week` would mean another season than on the `live` one.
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
