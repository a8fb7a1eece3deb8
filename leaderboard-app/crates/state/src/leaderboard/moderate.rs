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
        let has_time = by.cluster.records_undos_and_bans() && by.now.0 > 0;
        let time = if has_time { Some(by.now) } else { None };
        let reason = match (reason, self.bans.get(player)) {
            (Some(reason), _) => Some(reason.into()),
            (None, Some(earlier)) if by.cluster.has_omissions() => earlier.reason.clone(),
            (None, _) => None,
        };
        let has_room = self.bans.insert(player, Ban { keeps_scores, reason, time });
        if !has_room {
            return Err(Refusal::TooManyBans);
        }
        let number = self.names.number_of(player);
        let board_count = self.write_boards_of(number, by, |board, names| {
            board.ban(names, (number, player), keeps_scores, by)
        });
        Ok(Applied::Banned(board_count))
    }

    pub(super) fn unban(&mut self, player: &str, by: ApplyContext) -> Outcome {
        let lifted = self.bans.remove(player).is_some();
        if !lifted {
            return Err(Refusal::NotBanned);
        }
        self.last_removal = by.index;
        if by.cluster.has_moderation() {
            self.change_hiding(player, Rankings::All, by, |hidden_by| hidden_by.ban = false);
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
        if let Some(reason) = reason {
            let hiding = Hiding { reason: reason.into(), time: by.now };
            let has_room = self.hidden.insert(player, hiding);
            if !has_room {
                return Err(Refusal::TooManyHidden);
            }
        } else {
            self.hidden.remove(player);
        }
        let board_count = self.change_hiding(player, Rankings::All, by, |hidden_by| {
            hidden_by.player = reason.is_some();
        });
        Ok(Applied::HidingChanged(board_count))
    }

    /// Hides rows of a player or, without a reason, shows them again.
    pub(super) fn hide_scores(
        &mut self,
        (board, season): (&str, Option<&str>),
        player: &str,
        reason: Option<&str>,
        by: ApplyContext,
    ) -> Outcome {
        let hides = reason.is_some();
        let overrules_ban = !hides && !self.bans.keeps_scores_of(player);
        let time = by.score_time.unwrap_or(by.now);
        let mut changed_rows = 0;
        self.write_board(board, by, |board, names, _| {
            let rankings = match season {
                None => Rankings::All,
                Some(ALL_TIME_ONLY) => Rankings::AllTime,
                Some(season) => {
                    board.unsealed_season_mut(season)?;
                    Rankings::Season(season)
                }
            };
            let number = names.number_of(player);
            board.change_hiding(names, (number, player), rankings, by, |hidden_by| {
                if hides || hidden_by.score.is_some() || (hidden_by.ban && overrules_ban) {
                    changed_rows += 1;
                }
                if overrules_ban {
                    hidden_by.ban = false;
                }
                // Each row owns its reason, as it does after a snapshot is loaded.
                hidden_by.score = reason.map(|reason| Hiding { reason: reason.into(), time });
            });
            Ok(())
        })?;
        match changed_rows {
            0 if hides => Err(Refusal::UnknownPlayer),
            0 => Err(Refusal::NotHidden),
            _ => Ok(Applied::HidingChanged(changed_rows)),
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
            let locks = false;
            Ok(self.name_player(player, Some(name), locks, by))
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
        let corrected = self
            .write_board(board, by, |board, names, _| board.correct_rows(names, player, rows, by));
        let outcomes = match corrected {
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
            board.change_hiding(names, (number, player), rankings, by, |hidden_by| {
                has_row = true;
                change(hidden_by);
            });
            has_row
        })
    }
}
