//! The rules of restores that began in version 7 of commands. **What they decide must never change**:
//! `apply` runs them, logs and snapshots of release 0.1.3 have such restores, and every node must
//! reach the same state from them. Another decision needs a new version of commands, and a new file.
//!
//! That holds although the command's preview calls them too: mend a preview in `preview.rs`.
//! `pinned_tests.rs` replays logs of that release, and fails if a decision differs.

use std::collections::{BTreeMap, BTreeSet};

use raft_env::sim;
use raft_state_machine::LogIndex;

use super::conflict::{Conflict, Harm};
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState, Seal, Season};
use crate::hiding::HiddenPlayers;
use crate::leaderboard::Leaderboard;
use crate::log::codec::Logged;
use crate::log::condition::Condition;
use crate::log::model::{ALL_TIME_ONLY, Action, Command};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::Names;
use crate::staging::{Staging, Terms};
use crate::types::BoardId;
use crate::version::Version;

/// Keeps what the staged board needs of a command. Returns false if the restore must end.
pub(super) fn defer(
    (name, staging): (&BoardId, &mut Staging),
    live: Option<&BoardState>,
    (command, outcomes): (&Command<'_>, &Outcomes),
    by: ApplyContext,
) -> bool {
    let Some(action) = counted_part(name, staging.merges, live, &command.action, outcomes) else {
        return true;
    };
    if outcomes.as_slice() == [Ok(Applied::BoardCreated)] {
        return !staging.replaces; // Then the last step says that the board exists.
    }
    let is_for_what_was_seen = matches!(action, Action::SetScore { .. })
        || action.board().is_some() && matches!(command.condition, Condition::OneOf(_));
    let mut keep = |action| staging.defer(by, &Command::from(action).encode(Version::V7));
    match action {
        // One by one, so that each fits into a record of a snapshot.
        Action::Submit { board, season, scores } => {
            scores
                .into_iter()
                .for_each(|it| keep(Action::Submit { board, season, scores: vec![it] }));
        }
        action => keep(action),
    }
    !is_for_what_was_seen
}

/// What an action with these outcomes has done to a board, its bans or its hidden players, unless it
/// has deleted or restored the board. `live` is the board in the first run.
pub(super) fn counted_part<'a>(
    board: &BoardId,
    merges: bool,
    live: Option<&'a BoardState>,
    action: &Action<'a>,
    outcomes: &Outcomes,
) -> Option<Action<'a>> {
    if action.board().is_some_and(|it| it != board.as_str()) {
        return None;
    }
    let outcomes = outcomes.as_slice();
    let has_counted = match (action, outcomes[0]) {
        (Action::Vote { .. } | Action::Submit { .. }, _) if !merges => false,
        (Action::Submit { board, season, scores }, _) => {
            let counted = scores.iter().zip(outcomes).filter(|it| it.1.is_ok());
            let scores: Vec<_> = counted.map(|it| *it.0).collect();
            return (!scores.is_empty()).then_some(Action::Submit {
                board,
                season: *season,
                scores,
            });
        }
        // The person may be on no other board than the one that is gone.
        (Action::RemovePlayer { board: None, .. }, Err(Refusal::UnknownPlayer))
        | (Action::RemovePlayer { .. }, Err(Refusal::UnknownBoard)) => true,
        (
            Action::DeleteBoard { .. }
            | Action::Restore { .. }
            | Action::SetDisplayName { .. }
            | Action::Note { .. }
            | Action::Compare { .. }
            | Action::TrimKeys { .. }
            | Action::RaiseVersion,
            _,
        ) => false,
        (_, outcome) => outcome.is_ok(),
    };
    has_counted.then(|| if merges { action.clone() } else { resolve_alias(action.clone(), live) })
}

/// Whether a board of the past follows this. Bans come when it is settled, unless they are lifted by then.
pub(super) const fn reaches_the_past(action: &Action<'_>) -> bool {
    matches!(
        action,
        Action::RemovePlayer { .. }
            | Action::RemoveFromSeason { .. }
            | Action::RenamePlayer { .. }
            | Action::Unban { .. }
            | Action::HidePlayer { .. }
            | Action::UnhidePlayer { .. }
            | Action::HideScores { .. }
            | Action::UnhideScores { .. }
    )
}

/// On a board of the past, an alias such as `week` would mean another season than on the `live` one.
fn resolve_alias<'a>(mut action: Action<'a>, live: Option<&'a BoardState>) -> Action<'a> {
    if let Action::HideScores { season: Some(season), .. }
    | Action::UnhideScores { season: Some(season), .. }
    | Action::RemoveFromSeason { season, .. } = &mut action
        && *season != ALL_TIME_ONLY
        && let Some(meant) =
            live.and_then(|it| it.open.iter().find(|it| it.matches_name_or_alias(season)))
    {
        *season = &meant.name;
    }
    action
}

impl Leaderboard {
    /// The board after its backlog, and whether it has no conflict.
    pub(super) fn conclude(
        &mut self,
        staging: &Staging,
        Terms { bans, hidden, .. }: &Terms,
        staged: BoardState,
        is_undo: bool,
        by: ApplyContext,
    ) -> (BoardState, bool) {
        let mut begun = Settled::new(staged.clone(), &self.names);
        // A board that merges has followed this log, in which a moderator may have overruled a ban.
        let followed = if staging.merges { bans } else { &Bans::default() };
        begun.impose(followed, (bans, hidden), by);
        let (board, mut conflicts) = begun.into_parts();

        let (names, sanctions) = (std::mem::take(&mut self.names), (bans.clone(), hidden.clone()));
        let mut rerun = Rerun::new(&staged.id, Some(board), names, sanctions, staging.merges);
        let mut sanctioned = BTreeSet::new();
        for (then, command) in staging.backlog() {
            sim::probe("a restored board gets a change that came meanwhile");
            if let Ok(logged) = Logged::decode(command) {
                if let Action::Ban { player, .. } | Action::HideScores { player, .. } =
                    logged.command.action
                {
                    sanctioned.insert(player);
                }
                conflicts.extend(rerun.redo(&logged.command.action, logged.version, *then).1);
            }
        }
        let (board, names) = rerun.into_parts();
        self.names = names;

        let settle = |board| {
            let mut settled = Settled::new(board, &self.names);
            settled.advance_by(&self.bans, by);
            settled
        };
        let mut restored = settle(board.expect("no deletion reaches the board"));
        let live = self.boards.get(&staged.id).cloned().map(settle);
        let (live, mut seals) = (live.as_ref().map(Settled::board), Seals::default());
        seals.note(staged.view(&self.names));
        live.into_iter().for_each(|live| seals.note(live));
        restored.check_seals(&seals, live);
        if let Some(live) = live {
            // An undo may be that of a hiding, so it may show what it had ranked from the start.
            let mut wanted = Vec::new();
            if is_undo {
                wanted = Settled::new(staged, &self.names).shown_rows(self, live);
                wanted.retain(|it| !it.player.as_deref().is_some_and(|it| sanctioned.contains(it)));
                wanted.sort_unstable();
            }
            let shown = restored.shown_rows(self, live).into_iter();
            conflicts.extend(shown.filter(|it| wanted.binary_search(it).is_err()));
        }
        let (board, of_seals) = restored.into_parts();
        (board, conflicts.is_empty() && of_seals.is_empty())
    }
}

/// The second run of a log: one board, with the bans and the hidden players, on another course than
/// the cluster. The first run decides what has counted, and the state machine executes that again.
#[derive(Debug)]
pub struct Rerun {
    /// Has no other board.
    pub(super) state: Leaderboard,
    pub(super) id: BoardId,
    /// Whether later scores count. If not, [`Rerun::follow`] leaves the board in its past, and only
    /// takes players out of it or out of sight.
    pub(super) merges: bool,
}

impl Rerun {
    pub(super) fn new(
        id: &BoardId,
        board: Option<BoardState>,
        names: Names,
        (bans, hidden): (Bans, HiddenPlayers),
        merges: bool,
    ) -> Self {
        let boards = BTreeMap::from_iter(board.map(|board| (id.clone(), board)));
        let state = Leaderboard { names, boards, bans, hidden, ..Leaderboard::default() };
        Self { state, id: id.clone(), merges }
    }

    fn into_parts(mut self) -> (Option<BoardState>, Names) {
        (self.state.boards.remove(&self.id), self.state.names)
    }

    /// Executes an action that has counted in the first run. Returns its first outcome, and a conflict
    /// for each part that does not count here, unless the result is the same either way.
    pub(super) fn redo(
        &mut self,
        action: &Action<'_>,
        version: Version,
        by: ApplyContext,
    ) -> (Outcome, Vec<Conflict>) {
        if let Action::RenamePlayer { player, to } = *action {
            return (Ok(Applied::Done), self.rename(player, to, version, by));
        }
        let outcomes = self.state.execute(action, version, by);
        let outcome = outcomes.as_slice()[0];
        let conflicts = match (action, &outcomes) {
            (
                Action::Submit { board, season, scores },
                Outcomes::Single(Err(Refusal::SeasonNotOpen)),
            ) => {
                let anyway = Action::Submit { board, season: None, scores: scores.clone() };
                let mut conflicts = self.redo(&anyway, version, by).1;
                conflicts.push(Conflict::new(Harm::SeasonClosed, None, *season));
                conflicts
            }
            (Action::Submit { scores, .. }, Outcomes::PerScore(outcomes)) => {
                let refused = scores.iter().zip(outcomes).filter(|it| it.1.is_err());
                refused.map(|it| Conflict::new(Harm::Refused, Some(it.0.player), None)).collect()
            }
            _ => match outcome {
                // There is nothing to remove, to hide or to lift.
                Ok(_) | Err(Refusal::UnknownPlayer | Refusal::NotHidden | Refusal::NotBanned) => {
                    Vec::new()
                }
                Err(Refusal::UnknownBoard) if matches!(action, Action::RemovePlayer { .. }) => {
                    Vec::new()
                }
                Err(Refusal::UnknownSeason) if !self.merges && reaches_the_past(action) => {
                    Vec::new()
                }
                Err(_) => vec![Conflict::of_action(Harm::Refused, action)],
            },
        };
        (outcome, conflicts)
    }

    /// The first run has found the player, perhaps on another board, and the new id free.
    fn rename(
        &mut self,
        player: &str,
        to: &str,
        version: Version,
        by: ApplyContext,
    ) -> Vec<Conflict> {
        if player == to {
            return Vec::new();
        }
        let earlier_owner = Action::RemovePlayer { board: Some(self.id.as_str()), player: to };
        let is_taken = self.state.execute(&earlier_owner, version, by).as_slice()[0].is_ok();
        self.state.move_player(player, to, by);
        Vec::from_iter(is_taken.then(|| Conflict::new(Harm::Displaced, Some(to), None)))
    }
}

/// A copy of a board for a comparison, with the conflicts that have been found so far.
#[derive(Debug)]
pub struct Settled<'a> {
    pub(super) board: BoardState,
    pub(super) names: &'a Names,
    pub(super) conflicts: Vec<Conflict>,
}

impl<'a> Settled<'a> {
    pub(super) const fn new(board: BoardState, names: &'a Names) -> Self {
        Self { board, names, conflicts: Vec::new() }
    }

    pub(super) fn into_parts(self) -> (BoardState, Vec<Conflict>) {
        (self.board, self.conflicts)
    }

    /// The board as it is now.
    #[must_use]
    pub const fn board(&self) -> Board<'_> {
        self.board.view(self.names)
    }

    /// Applies these bans, apart from those that the board has `followed`, and these hidden players.
    /// No row that a ban hides is shown: the ban may be that of an earlier id.
    pub(super) fn impose(
        &mut self,
        followed: &Bans,
        (bans, hidden): (&Bans, &HiddenPlayers),
        by: ApplyContext,
    ) {
        let Self { board, names, conflicts } = self;
        for (player, ban) in bans.iter() {
            if followed.get(player).is_none_or(|it| it.keeps_scores != ban.keeps_scores) {
                board.ban(names, player, ban.keeps_scores, by);
            }
        }
        board.has_reopened = true;
        board.remove_banned(names, bans, by);
        board.match_hidden_players(names, hidden, by, |player, it| {
            if it.player && !hidden.contains(player) {
                conflicts.push(Conflict::new(Harm::Shown, Some(player), None));
            }
        });
        conflicts.dedup();
    }

    pub(super) fn advance_by(&mut self, bans: &Bans, by: ApplyContext) {
        self.board.roll_over_seasons(by);
        self.board.remove_banned(self.names, bans, by);
    }

    /// Compares the seals with the known ones, which must include those of `live`.
    pub fn check_seals(&mut self, known: &Seals, live: Option<Board<'_>>) {
        self.board.adopt_seals(|season| known.of(season));
        let (board, conflicts) = (self.board.view(self.names), &mut self.conflicts);
        let mut report = |harm, season: Season<'_>| {
            conflicts.push(Conflict::new(harm, None, Some(season.name())));
        };
        for season in board.seasons() {
            match (known.of(season.name()), season.seal()) {
                (Some(known), own) if own != Some(known) => report(Harm::SealChanged, season),
                (_, Some(own))
                    if !known.digests.contains(&own.digest.get())
                        && !season.scores().is_empty() =>
                {
                    report(Harm::SealUnreviewed, season);
                }
                _ => {}
            }
        }
        for season in live.into_iter().flat_map(Board::seasons) {
            let is_final = season.seal().is_some() && !season.scores().is_empty();
            if is_final && board.counterpart(Some(season)).is_none() {
                report(Harm::SealChanged, season);
            }
        }
    }

    /// The rows that the board would rank, although `live` hides them, or does not rank their banned player.
    #[must_use]
    pub fn shown_rows(&self, cluster: &Leaderboard, live: Board<'_>) -> Vec<Conflict> {
        let (board, mut shown) = (self.board(), Vec::new());
        let is_known = |player: &&str| self.names.number_of(player).is_some();
        let banned: Vec<_> = cluster.bans.iter_after("").filter(is_known).collect();
        for (season, own) in board.rankings() {
            let Some(scores) = live.counterpart(season) else { continue };
            let hidden = scores.hidden_records().map(|it| it.row.player);
            let players = hidden.chain(banned.iter().copied());
            for player in players.filter(|it| own.ranks(it) && !scores.ranks(it)) {
                shown.push(Conflict::new(Harm::Shown, Some(player), season.map(Season::name)));
            }
        }
        shown
    }
}

/// The seals that a board has had. They bind a restore also after their season or their board has gone.
#[derive(Clone, Debug, Default)]
pub struct Seals {
    /// Each with the entry that created its board.
    by_season: BTreeMap<String, (Seal, LogIndex)>,
    digests: BTreeSet<u128>,
}

impl Seals {
    fn of(&self, season: &str) -> Option<Seal> {
        self.by_season.get(season).map(|it| it.0)
    }

    /// Notes the seasons of the board as it is now.
    pub fn note(&mut self, board: Board<'_>) {
        for season in board.seasons() {
            if let Some(seal) = season.seal() {
                self.by_season.insert(season.name().to_owned(), (seal, board.created()));
                self.digests.insert(seal.digest.get());
            } else if self.by_season.get(season.name()).is_some_and(|it| it.1 == board.created()) {
                // A board that was created again lifts no seal of the one before.
                self.by_season.remove(season.name());
            }
        }
    }
}
