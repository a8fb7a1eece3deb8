//! The conditions of commands. A read gives the client a *tag* (an HTTP entity tag), and the client
//! can make a change depend on it with `If-Match`. `Leaderboard::check_condition` checks the tag
//! in the entry that makes the change, so that nothing can come in between.
//!
//! **A conditional change is refused if *staff* (a moderator or an administrator) has changed its
//! player since the read. The player's own submissions do not refuse it, unless it corrects a row
//! that no longer has the score that was read.** A *row* is a player's score in one ranking.
//!
//! | tag | its `Condition` | holds if |
//! |---|---|---|
//! | of a player | `Unchanged` | staff has not changed the player, nor the named board's rows |
//! | of a row | `OneOf` | the row has the same score, metadata and place among ties |
//! | of a seal | `Facts` | the first ranks, their bans, and the first hidden rows are the same |
//! | of a board | `OneOf` | the whole board is the same |
//!
//! A player's tag is a log index, and the other tags are digests. A *seal* makes the ranks of a
//! season final. A *correction* takes a false score out of several rows. Each of those rows can
//! carry its own tag, as `expected`.
//!
//! Stored logs have these conditions, so what they decide in version 11 of commands must never
//! change. A cluster at an earlier version decides by the module `v10`.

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
    /// The index of the newest change by staff. A read gives it as the tag of any player, for
    /// [`Condition::Unchanged`]. Before version 11 of commands it is 0, a tag that never holds.
    #[must_use]
    pub fn newest_staff_change(&self) -> LogIndex {
        self.staff_changes.newest()
    }

    /// When staff last changed the player, if the state still knows that.
    #[must_use]
    pub fn staff_change_time(&self, player: &str) -> Option<Timestamp> {
        self.staff_changes.last(Subject::Player(player)).map(|change| change.time)
    }

    /// When staff last restored the board, overwrote its scores or made it drop rows, if the state
    /// still knows that.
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
            // `Exists` is `If-Match: *`, which any digest matches.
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

    /// Whether staff has changed nothing that the action is about since the index `seen`: neither
    /// the player, nor the board and the seasons that the action names.
    fn player_tag_holds(&self, action: &Action<'_>, seen: LogIndex, now: Timestamp) -> bool {
        let is_unchanged = |subject| self.staff_changes.is_unchanged_since(subject, seen);
        // A player's tag cannot hold for an action that names no player.
        let Some(player) = action.player() else { return false };
        if !is_unchanged(Subject::Player(player)) {
            return false;
        }
        // For an action on all boards, only the player counts.
        let Some(board) = action.board() else { return true };
        let is_same_season = |name| {
            // If the ranking does not exist, the action is refused for that when it is executed.
            let Ok(ranking) = self.find_ranking(board, name) else { return true };
            let season = ranking.name();
            keeps_meaning(name, ranking, now) && is_unchanged(Subject::Season { board, season })
        };
        is_unchanged(Subject::AllBoards)
            && is_unchanged(Subject::Board(board))
            && named_rankings(action).into_iter().all(is_same_season)
    }

    /// Checks one row of a correction against the row's own tag, `expected`. Without that tag,
    /// checks that the `condition` of the whole command is enough.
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
            // A subtraction assumes that the row still contains the false points. On a board with a
            // capacity, other players' scores can drop that row, and the player can earn a new one.
            // The player's tag does not notice that.
            let has_capacity = self.boards.get(board).is_some_and(|it| it.rules.capacity.is_some());
            let subtracts = matches!(row.change, RowChange::Subtract(_));
            let relies_on_player_tag = matches!(condition, Condition::Unchanged(_));
            let needs_row_tag = subtracts && has_capacity && relies_on_player_tag;
            !needs_row_tag
        };
        holds.ok_or(Refusal::ConditionFailed)
    }

    /// Whether `Exists` or `OneOf` holds, for the board or for the rows that would change. Any
    /// other condition passes.
    pub(super) fn digest_condition_holds(&self, command: &Command<'_>, by: ApplyContext) -> bool {
        self.board_digest_matches(command) || self.row_digests_match(command, by)
    }

    /// Whether the condition matches the digest of the action's board. For an action that names no
    /// board, the digest of all boards counts.
    fn board_digest_matches(&self, Command { action, condition, .. }: &Command<'_>) -> bool {
        if !condition.is_about_digests() {
            return true;
        }
        let Some(name) = action.board() else {
            return condition.matches_digest(Some(self.boards_digest()));
        };
        let digest = self.boards.get(name).map(BoardState::digest);
        // The action is refused anyway when it is executed, because its board is missing.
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
            // This action names no ranking. It removes every row of the player on the board.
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

    /// Refuses a sealed ranking, because `SeasonSealed` tells the client more than a failed
    /// condition.
    fn find_unsealed_ranking(&self, board: &str, season: &str) -> Result<RankingOf<'_>, Refusal> {
        let ranking = self.find_ranking(board, season)?;
        if ranking.is_sealed() { Err(Refusal::SeasonSealed) } else { Ok(ranking) }
    }
}

/// The names of the rankings in which the action changes a player's row, if it names any.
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

/// Whether `name` will still mean `ranking` when the action runs. Before the action, the entry ends
/// any season whose time is over. An alias such as `week` then means the next season.
fn keeps_meaning(name: &str, ranking: RankingOf<'_>, now: Timestamp) -> bool {
    // The ranking of all time never ends.
    let Some(season) = ranking.season else { return true };
    let is_alias = season.name() != name;
    !is_alias || season.until().is_none_or(|end| end > now)
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod v10_tests;
