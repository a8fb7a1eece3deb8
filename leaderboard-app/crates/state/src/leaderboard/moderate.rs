//! The effect of a moderator's decisions: bans, hidings, display names, and corrections of a false
//! score.
//!
//! A *row* is a player's score in one ranking. A hidden row is kept, but not ranked. `HiddenBy` has
//! the three causes that can hide a row: the player is hidden, the player is banned, or this one
//! score is hidden. The row returns when no cause is left.
//!
//! `by` describes the entry that makes the change, and `by.cluster` is the cluster's version of
//! commands at that entry. `last_removal` tells the node that its disk may hold a player's name
//! that the state no longer has.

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
    /// Bans a player, so that later scores are refused. With `keeps_scores` the player's rows are
    /// hidden, and otherwise they are removed from the open rankings.
    pub(super) fn ban(
        &mut self,
        player: &str,
        reason: Option<&str>,
        keeps_scores: bool,
        by: ApplyContext,
    ) -> Outcome {
        // Bans have a time from version 7 on. A time of 0 is left out, because a snapshot could not
        // tell it from a missing time.
        let has_time = by.cluster.records_undos_and_bans() && by.now.0 > 0;
        let time = if has_time { Some(by.now) } else { None };
        // From version 9 on, a ban without a reason keeps the reason of the ban that it replaces.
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
        // Before version 6 there are no hidden rows.
        if by.cluster.has_moderation() {
            self.change_hiding(player, Rankings::All, by, |hidden_by| hidden_by.ban = false);
        }
        Ok(Applied::Unbanned)
    }

    /// Hides a player on all boards. If `reason` is `None`, shows the player again.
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

    /// Hides a player's rows on one board: in the ranking `season`, or else in all unsealed
    /// rankings. If `reason` is `None`, shows the rows again.
    pub(super) fn hide_scores(
        &mut self,
        board: &str,
        season: Option<&str>,
        player: &str,
        reason: Option<&str>,
        by: ApplyContext,
    ) -> Outcome {
        let hides = reason.is_some();
        // If a ban has hidden the row, showing the row removes that cause too. But it does not
        // while the player has a ban that keeps the scores: open rankings must show no banned
        // player.
        let overrules_ban = !hides && !self.bans.keeps_scores_of(player);
        // A restore may run this again with a `now` that stands still. `score_time` is the time of
        // the entry even then.
        let time = by.score_time.unwrap_or(by.now);
        let mut changed_rows = 0;
        self.write_board(board, by, |board, names, _| {
            let rankings = match season {
                None => Rankings::All,
                Some(ALL_TIME_ONLY) => Rankings::AllTime,
                Some(season) => {
                    // This refuses a season that is missing or sealed.
                    board.unsealed_season_mut(season)?;
                    Rankings::Season(season)
                }
            };
            let number = names.number_of(player);
            board.change_hiding(names, (number, player), rankings, by, |hidden_by| {
                let loses_cause = hidden_by.score.is_some() || (hidden_by.ban && overrules_ban);
                if hides || loses_cause {
                    changed_rows += 1;
                }
                if overrules_ban {
                    hidden_by.ban = false;
                }
                // Each row gets a separate copy of the reason, as it has in a loaded snapshot.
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

    /// Sets or removes a display name. With `locks`, only a moderator can change the name again.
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

    /// Sets the display names from an imported file, each with its own outcome.
    pub(super) fn import_names(&mut self, names: &[PlayerName<'_>], by: ApplyContext) -> Outcomes {
        let set_name = |&PlayerName { player, name }: &PlayerName<'_>| {
            // The file comes from the game, and may still have a name that a moderator has
            // replaced.
            if self.has_locked_name(player) {
                return Err(Refusal::NameLocked);
            }
            // Only a player with a row gets a name. The file may list a person who was erased
            // since, and whose name must not return.
            if !self.names.number_of(player).is_some_and(|number| self.boards.has_player(number)) {
                return Err(Refusal::UnknownPlayer);
            }
            let locks = false;
            Ok(self.name_player(player, Some(name), locks, by))
        };
        Outcomes::of_rows(names.iter().map(set_name).collect())
    }

    /// Takes a false score out of several rankings of a board: out of all of them, or out of none.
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

    /// Calls `change` on the causes that hide each of the player's rows, on all boards. Returns the
    /// number of boards that have such a row.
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
