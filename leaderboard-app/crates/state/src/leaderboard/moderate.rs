//! The effect of a moderator's decisions: bans, hidings, names, and corrections of a false score.

use super::Leaderboard;
use crate::bans::Ban;
use crate::board::{ApplyContext, Rankings};
use crate::correction::{RowChange, RowCorrection};
use crate::hiding::{HiddenBy, Hiding};
use crate::log::command::{ALL_TIME_ONLY, PlayerName};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::{DisplayName, NameSource};

impl Leaderboard {
    pub(super) fn ban(
        &mut self,
        player: &str,
        reason: Option<&str>,
        keeps_scores: bool,
        by: ApplyContext,
    ) -> Outcome {
        let time = Some(by.now).filter(|now| by.cluster.records_undos_and_bans() && now.0 > 0);
        let earlier = self.bans.get(player).filter(|_| by.cluster.has_omissions());
        let reason = reason.map(Into::into).or_else(|| earlier?.reason.clone());
        if !self.bans.insert(player, Ban { keeps_scores, reason, time }) {
            return Err(Refusal::TooManyBans);
        }
        let number = self.names.number_of(player);
        let boards = self.write_boards_of(number, by, |board, names| {
            board.ban(names, (number, player), keeps_scores, by)
        });
        Ok(Applied::Banned(boards))
    }

    pub(super) fn unban(&mut self, player: &str, by: ApplyContext) -> Outcome {
        if self.bans.remove(player).is_none() {
            return Err(Refusal::NotBanned);
        }
        self.last_removal = by.index;
        if by.cluster.has_moderation() {
            self.change_hiding(player, Rankings::All, by, |it| it.ban = false);
        }
        Ok(Applied::Unbanned)
    }

    /// Hides a player or, without a reason, shows the player again.
    pub(super) fn hide_player(
        &mut self,
        player: &str,
        reason: Option<&str>,
        by: ApplyContext,
    ) -> Outcome {
        match reason {
            Some(reason)
                if self.hidden.insert(player, Hiding { reason: reason.into(), time: by.now }) => {}
            Some(_) => return Err(Refusal::TooManyHidden),
            None => drop(self.hidden.remove(player)),
        }
        Ok(Applied::HidingChanged(
            self.change_hiding(player, Rankings::All, by, |it| it.player = reason.is_some()),
        ))
    }

    /// Hides rows of a player or, without a reason, shows them again.
    pub(super) fn hide_scores(
        &mut self,
        (board, season): (&str, Option<&str>),
        player: &str,
        reason: Option<&str>,
        by: ApplyContext,
    ) -> Outcome {
        // Otherwise an open ranking would show a banned player.
        let lifts_ban = reason.is_none() && !self.bans.keeps_scores_of(player);
        let time = by.score_time.unwrap_or(by.now); // `now` stands still for a board from the past.
        let mut rows = 0;
        self.write_board(board, by, |board, names, _| {
            let rankings = match season {
                None => Rankings::All,
                Some(ALL_TIME_ONLY) => Rankings::AllTime,
                Some(season) => {
                    board.unsealed_season_mut(season).map(|_| Rankings::Season(season))?
                }
            };
            board.change_hiding(names, (names.number_of(player), player), rankings, by, |it| {
                rows += u64::from(reason.is_some() || it.score.is_some() || it.ban && lifts_ban);
                it.ban &= !lifts_ban;
                // Each row owns its reason, as it does after a snapshot is loaded.
                it.score = reason.map(|reason| Hiding { reason: reason.into(), time });
            });
            Ok(())
        })?;
        match (rows, reason) {
            (0, Some(_)) => Err(Refusal::UnknownPlayer),
            (0, None) => Err(Refusal::NotHidden),
            _ => Ok(Applied::HidingChanged(rows)),
        }
    }

    pub(super) fn name_player(
        &mut self,
        player: &str,
        name: Option<&str>,
        locks: bool,
        by: ApplyContext,
    ) -> Applied {
        let source = if locks { NameSource::Locked } else { NameSource::Request };
        let name = name.map(|text| DisplayName { text, source });
        Applied::DisplayNameSet(self.set_display_name(player, name, by))
    }

    /// A file from the game has the very names that moderators have replaced, so their locks hold.
    pub(super) fn import_names(&mut self, names: &[PlayerName<'_>], by: ApplyContext) -> Outcomes {
        let set_name = |&PlayerName { player, name }: &PlayerName<'_>| {
            if self.has_locked_name(player) {
                return Err(Refusal::NameLocked);
            }
            // The file may also have a person who was erased since its scores counted.
            if !self.names.number_of(player).is_some_and(|number| self.boards.has_player(number)) {
                return Err(Refusal::UnknownPlayer);
            }
            Ok(self.name_player(player, Some(name), false, by))
        };
        Outcomes::of_rows(names.iter().map(set_name).collect())
    }

    pub(super) fn correct_rows(
        &mut self,
        board: &str,
        player: &str,
        rows: &[RowCorrection<'_>],
        by: ApplyContext,
    ) -> Outcomes {
        let outcomes = match self
            .write_board(board, by, |it, names, _| it.correct_rows(names, player, rows, by))
        {
            Ok(outcomes) => outcomes,
            Err(refusal) => return Outcomes::Single(Err(refusal)),
        };
        if rows.iter().any(|row| row.change == RowChange::Remove) {
            self.last_removal = by.index;
            self.collector.on_player_removed();
        }
        Outcomes::of_rows(outcomes)
    }

    /// Changes a player's rows on all boards. Returns the number of boards that have any.
    fn change_hiding(
        &mut self,
        player: &str,
        rankings: Rankings<'_>,
        by: ApplyContext,
        change: impl Fn(&mut HiddenBy),
    ) -> u64 {
        let number = self.names.number_of(player);
        self.write_boards_of(number, by, |board, names| {
            let mut has_row = false;
            board.change_hiding(names, (number, player), rankings, by, |it| {
                has_row = true;
                change(it);
            });
            has_row
        })
    }
}
