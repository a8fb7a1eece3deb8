//! The conditions of commands. [`Leaderboard::check_condition`] checks them all, in the entry that makes
//! the change, so that nothing can come in between.
//!
//! **A conditional change is refused if staff has changed its player since the moderator looked. The
//! player's own submissions refuse only the correction of a row that no longer has the score shown.**
//!
//! | condition | holds if |
//! |---|---|
//! | a player's tag | staff has not changed the player since. If the change names a board, the rows of that board were not replaced or cut since |
//! | a row's tag | the row has the same score, metadata and place among ties |
//! | the tag of a seal | the first ranks, the bans among them, and the first hidden rows are the same |
//! | a board's tag | the whole board is the same |
//!
//! Logs have these conditions, so what they decide is frozen with version 11 of commands. A cluster
//! at an earlier version decides by `v10`.

pub(crate) mod revisions;
mod seal;
mod v10;

use raft_state_machine::{LogIndex, Timestamp};

use super::Leaderboard;
use crate::board::{ApplyContext, BoardState, RankingOf, SeasonAction};
use crate::correction::{ALL_TIME, RowChange, RowCorrection};
use crate::log::command::{Action, Command};
use crate::log::condition::Condition;
use crate::outcome::Refusal;
use crate::staff_changes::Subject;

impl Leaderboard {
    /// What a read gives as the tag of any player, for [`Condition::Unchanged`]. Before version 11 of
    /// commands it is 0, which never holds.
    #[must_use]
    pub fn newest_staff_change(&self) -> LogIndex {
        self.staff_changes.newest()
    }

    /// When staff last changed the player, if the state still knows that.
    #[must_use]
    pub fn staff_change_time(&self, player: &str) -> Option<Timestamp> {
        self.staff_changes.last(Subject::Player(player)).map(|change| change.time)
    }

    /// When staff last restored the board, overwrote its scores or cut its rows, if the state still knows that.
    #[must_use]
    pub fn board_change_time(&self, board: &str) -> Option<Timestamp> {
        self.staff_changes.last(Subject::Board(board)).map(|change| change.time)
    }

    /// Checks the condition of a command, and those of the rows of a correction.
    pub(super) fn check_condition(
        &self,
        command: &Command<'_>,
        by: ApplyContext,
    ) -> Result<(), Refusal> {
        if !by.cluster.has_player_tags() {
            return self.check_condition_of_version_10(command, by);
        }
        let action = &command.action;
        let holds = match command.condition {
            Condition::Always => true,
            Condition::Unchanged(seen) => self.player_tag_holds(action, seen, by.now),
            Condition::Facts(expected) => match *action {
                Action::ChangeSeason { board, season, action: SeasonAction::Seal } => {
                    self.seal_digest(self.find_ranking(board, season)?) == expected
                }
                _ => false,
            },
            Condition::Exists | Condition::OneOf(_) => self.digest_condition_holds(command, by),
        };
        if !holds {
            return Err(Refusal::ConditionFailed);
        }
        if let Action::CorrectRows { board, player, rows } = action {
            for row in rows {
                self.check_corrected_row(board, player, row, &command.condition)?;
            }
        }
        Ok(())
    }

    fn player_tag_holds(&self, action: &Action<'_>, seen: LogIndex, now: Timestamp) -> bool {
        let is_unchanged = |subject| self.staff_changes.is_unchanged_since(subject, seen);
        let Some(player) = action.player() else { return false };
        if !is_unchanged(Subject::Player(player)) {
            return false;
        }
        let Some(board) = action.board() else { return true };
        let is_same_season = |name| {
            // The change itself refuses a ranking that does not exist.
            let Ok(ranking) = self.find_ranking(board, name) else { return true };
            let season = ranking.name();
            keeps_meaning(name, ranking, now) && is_unchanged(Subject::Season { board, season })
        };
        is_unchanged(Subject::AllBoards)
            && is_unchanged(Subject::Board(board))
            && named_rankings(action).into_iter().all(is_same_season)
    }

    fn check_corrected_row(
        &self,
        board: &str,
        player: &str,
        row: &RowCorrection<'_>,
        condition: &Condition,
    ) -> Result<(), Refusal> {
        let holds = if let Some(expected) = row.expected {
            let scores = self.find_unsealed_ranking(board, row.season)?.scores();
            scores.score_of(player).is_some() && scores.score_digest(player) == expected
        } else {
            // On a full board, other players' scores can drop the row with the false points, and the
            // player can earn a new one. The player's tag does not notice that.
            let has_capacity = self.boards.get(board).is_some_and(|it| it.rules.capacity.is_some());
            let subtracts = matches!(row.change, RowChange::Subtract(_));
            let relies_on_player_tag = matches!(condition, Condition::Unchanged(_));
            let needs_row_tag = subtracts && has_capacity && relies_on_player_tag;
            !needs_row_tag
        };
        holds.ok_or(Refusal::ConditionFailed)
    }

    /// Whether a condition that lists digests holds, for the board or for the rows that would change.
    pub(super) fn digest_condition_holds(&self, command: &Command<'_>, by: ApplyContext) -> bool {
        self.board_digest_matches(command) || self.row_digests_match(command, by)
    }

    /// Whether the condition allows the board that the action is about, or else all boards. What does
    /// not exist is refused without it, unless the action would create it.
    fn board_digest_matches(&self, Command { action, condition, .. }: &Command<'_>) -> bool {
        if !condition.is_about_digests() {
            return true;
        }
        let Some(name) = action.board() else {
            return condition.matches_digest(Some(self.boards_digest()));
        };
        let digest = self.boards.get(name).map(BoardState::digest);
        if digest.is_none() && !action.creates_board() {
            return true;
        }
        condition.matches_digest(digest)
    }

    /// Whether the action replaces or removes rows, and the condition lists the digest of each.
    fn row_digests_match(&self, command: &Command<'_>, by: ApplyContext) -> bool {
        let Command { action, condition, .. } = command;
        let (Some(board), Some(player)) = (action.board(), action.player()) else { return false };
        let Some(board) = self.boards.get(board).map(|it| it.view(&self.names)) else {
            return false;
        };
        let is_listed = |ranking: RankingOf<'_>| {
            condition.matches_digest(Some(ranking.scores().score_digest(player)))
        };
        match action {
            Action::RemovePlayer { .. } => {
                let rankings = board.rankings().map(|(season, _)| RankingOf { board, season });
                let mut with_player =
                    rankings.filter(|it| it.scores().score_of(player).is_some()).peekable();
                let has_any_row = with_player.peek().is_some();
                has_any_row && with_player.all(is_listed)
            }
            Action::SetScore { .. }
            | Action::CorrectRows { .. }
            | Action::RemoveFromSeason { .. } => named_rankings(action).into_iter().all(|name| {
                let Some(ranking) = RankingOf::find(board, name) else { return false };
                keeps_meaning(name, ranking, by.now) && is_listed(ranking)
            }),
            _ => false,
        }
    }

    fn find_ranking(&self, board: &str, season: &str) -> Result<RankingOf<'_>, Refusal> {
        let board = self.boards.get(board).ok_or(Refusal::UnknownBoard)?;
        RankingOf::find(board.view(&self.names), season).ok_or(Refusal::UnknownSeason)
    }

    /// A seal says more than a failed condition, so it is named first.
    fn find_unsealed_ranking(&self, board: &str, season: &str) -> Result<RankingOf<'_>, Refusal> {
        let ranking = self.find_ranking(board, season)?;
        if ranking.is_sealed() { Err(Refusal::SeasonSealed) } else { Ok(ranking) }
    }
}

/// The rankings that a change of a player names.
fn named_rankings<'a>(action: &Action<'a>) -> Vec<&'a str> {
    match *action {
        Action::CorrectRows { ref rows, .. } => rows.iter().map(|row| row.season).collect(),
        Action::SetScore { season, .. } => vec![season.unwrap_or(ALL_TIME)],
        Action::RemoveFromSeason { season, .. } => vec![season],
        Action::HideScores { season, .. } | Action::UnhideScores { season, .. } => {
            Vec::from_iter(season)
        }
        _ => Vec::new(),
    }
}

/// The entry first ends a season whose time is over. An alias such as `week` then means the next one.
fn keeps_meaning(name: &str, ranking: RankingOf<'_>, now: Timestamp) -> bool {
    let Some(season) = ranking.season else { return true };
    let is_own_name = season.name() == name;
    is_own_name || season.until().is_none_or(|end| end > now)
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod v10_tests;
