//! A board that is taken out of a state, and gets only some of the later changes. The command that
//! restores a board and the nodes that receive it share this one rule:
//!
//! | a later change | reaches the board |
//! |---|---|
//! | an erasure | always, even if it has found nobody: the player may be on this board only |
//! | a new name | always, so that an erasure finds the player |
//! | the hiding or unhiding of a score | always, so that no hidden score is sealed |
//! | any other that has counted, unless it creates, deletes or restores the board | if the board *merges* |

use std::collections::{BTreeMap, BTreeSet};

use raft_state_machine::{LogIndex, Timestamp};

use super::Leaderboard;
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState, Season, SeasonAction, Submission};
use crate::hiding::HiddenPlayers;
use crate::log::batch::EntryId;
use crate::log::codec::Logged;
use crate::log::model::{ALL_TIME_ONLY, Action};
use crate::log::response::{Outcomes, Response};
use crate::outcome::{Applied, Refusal};
use crate::ranking::names::Names;
use crate::ranking::standings::Scores;
use crate::staging;
use crate::types::BoardId;
use crate::version::Version;

const STAYS: &str = "no deletion reaches the board";

/// One board on its own.
#[derive(Debug)]
pub struct DetachedBoard {
    /// Has no other board.
    state: Leaderboard,
    id: BoardId,
    merges: bool,
    /// How many later changes have counted in the cluster, and not here.
    refused: u64,
    /// How many players have gone because another has got their name.
    displaced: u64,
    /// The players whose last ban is undone.
    pardoned: BTreeSet<String>,
    /// The players whose last hiding is undone.
    unhidden: BTreeSet<String>,
    /// The players with a later correction that the board lacks.
    uncorrected: BTreeSet<String>,
    /// The players who were unhidden later, or a score of whom was.
    shown_again: BTreeSet<String>,
}

impl DetachedBoard {
    /// A copy of this board, if it exists.
    #[must_use]
    pub fn copy(state: &Leaderboard, id: &BoardId, merges: bool) -> Option<Self> {
        Some(Self::new(state.boards.get(id)?.clone(), state.names.clone(), merges))
    }

    pub(super) fn new(board: BoardState, names: Names, merges: bool) -> Self {
        let id = board.id.clone();
        let boards = BTreeMap::from([(id.clone(), board)]);
        Self {
            state: Leaderboard { names, boards, ..Leaderboard::default() },
            id,
            merges,
            refused: 0,
            displaced: 0,
            pardoned: BTreeSet::new(),
            unhidden: BTreeSet::new(),
            uncorrected: BTreeSet::new(),
            shown_again: BTreeSet::new(),
        }
    }

    pub(super) fn into_inner(mut self) -> (BoardState, Names) {
        (self.state.boards.remove(&self.id).expect(STAYS), self.state.names)
    }

    /// The board as it is now.
    #[must_use]
    pub fn board(&self) -> Board<'_> {
        self.state.board(&self.id).expect(STAYS)
    }

    /// Notes a ban or a hiding that the board does not follow, so that no later change applies it.
    /// Returns false for any other action.
    pub fn pardon(&mut self, action: &Action<'_>) -> bool {
        match *action {
            Action::Ban { player } => self.pardoned.insert(player.to_owned()),
            Action::HidePlayer { player, .. } => self.unhidden.insert(player.to_owned()),
            _ => return false,
        };
        true
    }

    /// Follows an entry that `cluster` has just applied, with this response.
    pub fn follow(
        &mut self,
        cluster: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) {
        if response.replayed {
            return;
        }
        let (by, action, mut bans) =
            (context_of(cluster, entry), &logged.command.action, cluster.bans.clone());
        if !self.merges
            && action.board().is_none_or(|it| it == self.id.as_str())
            && response.outcome().is_ok()
        {
            self.note_moderation(action);
        }
        match action {
            Action::Ban { player } => self.pardoned.retain(|it| it != player),
            Action::HidePlayer { player, .. } => self.unhidden.retain(|it| it != player),
            Action::RenamePlayer { .. } | Action::ChangeSeason { .. } => {
                for player in &self.pardoned {
                    bans.remove(player);
                }
            }
            _ => {}
        }
        for change in later_changes(
            &self.id,
            self.merges,
            (&bans, &cluster.hidden),
            cluster.boards.get(&self.id),
            action,
            &response.outcomes,
        ) {
            if !matches!(change, Action::HidePlayer { player, .. } if self.unhidden.contains(player))
            {
                self.redo(&change, logged.version, by);
            }
        }
    }

    /// A board that does not merge follows an unhiding, but not the correction that made it safe.
    fn note_moderation(&mut self, action: &Action<'_>) {
        match *action {
            Action::SetScore { score: Submission { player, .. }, .. }
            | Action::RemoveFromSeason { player, .. } => {
                self.uncorrected.insert(player.to_owned());
            }
            Action::UnhideScores { player, .. } | Action::UnhidePlayer { player } => {
                self.shown_again.insert(player.to_owned());
            }
            Action::RemovePlayer { player, .. } => {
                self.uncorrected.remove(player);
            }
            Action::RenamePlayer { player, to } => {
                for players in [&mut self.uncorrected, &mut self.shown_again] {
                    if players.remove(player) {
                        players.insert(to.to_owned());
                    }
                }
            }
            _ => {}
        }
    }

    /// Follows an entry whose outcome is not known: only an erasure counts.
    pub fn follow_undecided(&mut self, entry: EntryId, logged: &Logged<'_>) {
        let nobody = Response::refusal(entry.position(), Refusal::UnknownPlayer);
        if let Action::RemovePlayer { .. } = logged.command.action {
            self.follow(&Leaderboard::default(), entry, logged, &nobody);
        }
    }

    pub(super) fn redo(&mut self, action: &Action<'_>, version: Version, by: ApplyContext) {
        // Otherwise a season could end before the banned players have left it.
        let by = if self.merges { by } else { ApplyContext { now: Timestamp(0), ..by } };
        if let Action::Unban { player } = action {
            self.state.bans.insert(player);
        }
        match (action, self.state.execute(action, version, by).as_slice()[0]) {
            // In the cluster, the name was free. From now on it means the renamed player.
            (&Action::RenamePlayer { to, .. }, Err(Refusal::NameTaken)) => {
                self.displaced += 1;
                self.state.execute(&Action::RemovePlayer { board: None, player: to }, version, by);
                self.state.execute(action, version, by);
            }
            (_, Ok(_) | Err(Refusal::UnknownPlayer | Refusal::NotHidden)) => {}
            (
                Action::HideScores { .. } | Action::UnhideScores { .. },
                Err(Refusal::UnknownSeason),
            ) if !self.merges => {}
            (_, Err(_)) => self.refused += 1,
        }
        if let Action::RenamePlayer { player, .. } = action {
            self.state.hidden.remove(player); // The id is free, even if this board did not have it.
        }
        if self.state.bans.len() > 0 {
            self.state.bans = Bans::default(); // The cluster has decided whose scores count.
        }
    }

    /// Applies the bans and hidings that `cluster` has after this entry. Returns the conflicts: what the board has
    /// lost that an operator would expect it to have.
    pub fn reconcile(&mut self, cluster: &Leaderboard, entry: EntryId) -> Vec<String> {
        self.reconcile_at(cluster, context_of(cluster, entry))
    }

    pub(super) fn reconcile_at(&mut self, cluster: &Leaderboard, by: ApplyContext) -> Vec<String> {
        let board = self.state.boards.get_mut(&self.id).expect(STAYS);
        board.has_reopened = true;
        board.remove_banned(&self.state.names, &cluster.bans, by);
        board.reconcile_hiding(
            &self.state.names,
            &cluster.hidden,
            (!self.merges).then_some(&cluster.bans),
            by,
        );
        let counts = [
            ("the restored rules refuse later scores or changes", self.refused),
            ("players go because another player has got their name", self.displaced),
            (
                "scores that were corrected and unhidden may come back uncorrected",
                self.uncorrected.intersection(&self.shown_again).count() as u64,
            ),
        ];
        let mut conflicts: Vec<_> = counts
            .iter()
            .filter(|it| it.1 > 0)
            .map(|(what, count)| format!("{what}: {count}"))
            .collect();
        let Some(live) = cluster.boards.get(&self.id).filter(|_| self.merges) else {
            return conflicts;
        };
        board.created = live.created; // The keys of the latest imports derive from it.
        board.roll_over_seasons(by);
        for (name, seal) in live.ended.iter().filter_map(|it| Some((&it.name, it.seal?))) {
            match board.ended.iter_mut().find(|it| it.name == *name).and_then(|it| it.seal.as_mut())
            {
                // An entry that did not reach this board may have been the first after its time.
                Some(own) if own.digest == seal.digest => *own = seal,
                _ => conflicts.push(format!("the seal of {name} changes")),
            }
        }
        conflicts
    }

    /// Whether the board would show a player whom it hides, because `cluster` does not hide that player.
    pub(super) fn would_unhide(&self, cluster: &Leaderboard) -> bool {
        let seasons = self.board().seasons().filter(|it| it.seal().is_none()).map(Season::scores);
        let mut hidden = seasons.chain([self.board().all_time()]).flat_map(Scores::hidden_records);
        hidden.any(|it| it.hidden_by.player && !cluster.hidden.contains(it.player))
    }

    /// The parts that restore the board under this name.
    #[must_use]
    pub fn parts(&self, name: &BoardId) -> Vec<Vec<u8>> {
        staging::parts(&self.state.boards[&self.id], &self.state.names, name)
    }
}

fn context_of(cluster: &Leaderboard, entry: EntryId) -> ApplyContext {
    ApplyContext::new(
        LogIndex(entry.index),
        cluster.time.at_log_time(Timestamp(entry.time_ms)),
        cluster.version,
    )
}

/// The parts of an action with these outcomes that reach the board. Each has at most one score.
pub(super) fn later_changes<'a>(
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
            return vec![Action::Ban { player }, action.clone()];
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
        | Action::Turn
        | Action::SetTime { .. } => first.is_ok(),
        Action::DeleteBoard { .. }
        | Action::Restore { .. }
        | Action::SetDisplayName { .. }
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
