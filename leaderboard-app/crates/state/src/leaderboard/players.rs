//! The facts about a player that belong to no board: the display name, and whether the player is
//! banned or hidden.
//!
//! Clients identify a player by an *id*, which is `player` in this file. The table `names` gives
//! each id a *number*, by which rankings refer to it. A *display name* is shown in place of the id.
//! It comes from a request, or from a *claim* in the token with which the player submits a score. A
//! moderator can *lock* a display name, so that only a moderator can change it.
//!
//! A *row* is a player's score in one ranking. `by` describes the entry that makes a change.

use raft_state_machine::LogIndex;

use super::Leaderboard;
use crate::bans::Ban;
use crate::board::{ApplyContext, Board};
use crate::encoding::digest::Digest;
use crate::hiding::Hiding;
use crate::log::command::{Action, Command};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Refusal};
use crate::ranking::names::{DisplayName, Matches, NameSource};
use crate::ranking::standings::{Row, Scores};
use crate::types::Player;

/// How many of the first rows of a ranking count as winners, who may expect a prize.
pub(super) const WINNERS: usize = 100;

/// Finds the rows of one player, even hidden ones. It holds the player's number, if the id has one.
#[derive(Clone, Copy, Debug)]
pub struct RecordFinder(Option<u32>);

impl RecordFinder {
    pub fn find(self, scores: Scores<'_>) -> Option<Row<'_>> {
        let Self(number) = self;
        scores.row_by_number(number?)
    }
}

impl Leaderboard {
    /// Whether this player has a row in any ranking, or a display name, or is banned or hidden.
    pub fn has_player(&self, player: &Player) -> bool {
        self.knows_player(player.as_str())
    }

    /// Looks the id up once, for a walk over many rankings of this state.
    pub fn record_finder(&self, player: &str) -> RecordFinder {
        RecordFinder(self.names.number_of(player))
    }

    /// The boards on which the player has a row, even a hidden one, in the order of their names.
    pub fn boards_of(&self, player: &str) -> impl Iterator<Item = Board<'_>> + use<'_> {
        self.boards.of_player(self.names.number_of(player)).map(|board| board.view(&self.names))
    }

    /// The player's display name, if one is set.
    pub fn display_name(&self, player: &str) -> Option<&str> {
        self.names.display_name(player).map(|it| it.text)
    }

    /// Whether a moderator has locked the player's display name.
    pub fn has_locked_name(&self, player: &str) -> bool {
        self.names.display_name(player).is_some_and(|name| name.source == NameSource::Locked)
    }

    /// The digest of all display names.
    pub const fn display_names_digest(&self) -> Digest {
        self.names.display_digest()
    }

    /// The last entry that changed a display name since this node has restored a snapshot.
    pub const fn last_display_name_change(&self) -> LogIndex {
        self.last_display_name
    }

    /// Whether the player is banned.
    pub fn is_banned(&self, player: &str) -> bool {
        self.bans.contains(player)
    }

    /// The player's ban, if there is one.
    pub fn ban_of(&self, player: &str) -> Option<&Ban> {
        self.bans.get(player)
    }

    /// The banned players among the first hundred rows of this ranking.
    pub fn banned_winners<'a>(&self, scores: Scores<'a>) -> Vec<&'a str> {
        scores
            .rows_at(0)
            .take(WINNERS)
            .map(|row| row.player)
            .filter(|it| self.is_banned(it))
            .collect()
    }

    /// Why and since when the player is hidden on all boards, if so.
    pub fn hiding_of(&self, player: &str) -> Option<&Hiding> {
        self.hidden.get(player)
    }

    /// The hidden players whose ids come after `player`, in order.
    pub fn hidden_after(&self, player: &str) -> impl Iterator<Item = (&str, &Hiding)> + use<'_> {
        self.hidden.iter_after(player)
    }

    /// Another player whose display name is the id `player`. An imported file that has display
    /// names in place of ids may mean that other player.
    ///
    /// Hidden and banned players are left out, because any importer may ask.
    pub fn namesake_of(&self, player: &str) -> Option<&str> {
        let is_shown = |other: &str| !self.is_banned(other) && !self.hidden.contains(other);
        self.names.namesakes(player).into_iter().find(|other| *other != player && is_shown(other))
    }

    /// The player whose id is `text`, and the players whose display name begins with `text`.
    pub fn find_players<'a>(&'a self, text: &'a str) -> Matches<'a> {
        // The table `names` may still have the id of a player who is gone. So the search skips the
        // id `text`, and that id is added afterwards if its player still exists.
        let id_if_other = |number| {
            let id = self.names.name_store().get(number);
            if id == text { None } else { Some(id) }
        };
        let mut matches = self.names.search(text, id_if_other);
        if self.knows_player(text) {
            matches.players.insert(0, text);
        }
        matches
    }
}

impl Leaderboard {
    pub(super) fn knows_player(&self, player: &str) -> bool {
        let is_used = |number| {
            self.names.name_store().display_name(number).is_some() || self.boards.has_player(number)
        };
        self.bans.contains(player)
            || self.hidden.contains(player)
            || self.names.number_of(player).is_some_and(is_used)
    }

    /// Updates the display names after a command was executed. This is no part of `execute`: the
    /// restore of a board runs old commands through that, and they must not change today's names.
    pub(super) fn update_display_names(
        &mut self,
        command: &Command<'_>,
        outcomes: &mut Outcomes,
        by: ApplyContext,
    ) {
        let is_ok = outcomes.as_slice()[0].is_ok();
        match (&command.action, command.claimed_name) {
            // A removal from all boards also removes the display name.
            (Action::RemovePlayer { board: None, player }, _) => {
                let had_name = self.set_display_name(player, None, by);
                // `execute` has refused the removal, because it found nothing. But a display name
                // was removed, so the removal succeeds, with rows on no board.
                if had_name && outcomes.as_slice() == [Err(Refusal::UnknownPlayer)] {
                    let board_count = 0;
                    *outcomes = Outcomes::Single(Ok(Applied::PlayerRemoved(board_count)));
                }
            }
            (Action::RenamePlayer { player, to }, _) if is_ok && player != to => {
                self.move_display_name(player, to, by);
            }
            // The player's token has a claim. Claims count from version 6 of commands on.
            (Action::Vote { .. } | Action::Submit { .. }, Some(text))
                if is_ok && by.cluster.has_moderation() =>
            {
                let player = command.action.scores()[0].player;
                if self.takes_claimed_name(player, command.action.board()) {
                    let name = DisplayName { text, source: NameSource::Claim };
                    self.set_display_name(player, Some(name), by);
                }
            }
            _ => {}
        }
    }

    /// Lets the display name follow the rename of `player` to the id `to`.
    fn move_display_name(&mut self, player: &str, to: &str, by: ApplyContext) {
        // If the new id has a display name, that name stays. But a name that a moderator has locked
        // wins over a name that is not locked.
        let name_of_old_id = self.names.display_name(player);
        let name = if self.has_locked_name(player) && !self.has_locked_name(to) {
            name_of_old_id
        } else {
            self.names.display_name(to).or(name_of_old_id)
        };
        let Some(DisplayName { text, source }) = name else { return };
        let text = text.to_owned();
        self.set_display_name(to, Some(DisplayName { text: &text, source }), by);
        self.set_display_name(player, None, by);
    }

    /// Whether the player gets the display name from the token that has submitted to `board`.
    fn takes_claimed_name(&self, player: &str, board: Option<&str>) -> bool {
        if let Some(current) = self.names.display_name(player) {
            // An old token must not bring back a name that a request has changed.
            return current.source == NameSource::Claim;
        }
        // A first name needs a row. A full board may not have taken the player, who must then leave
        // nothing in the state.
        let Some(board) = board.and_then(|name| self.boards.get(name)) else { return false };
        self.names.number_of(player).is_some_and(|number| board.has_player(number))
    }

    /// Sets the player's display name, or removes it with `None`. Returns whether that is a change.
    pub(super) fn set_display_name(
        &mut self,
        player: &str,
        name: Option<DisplayName<'_>>,
        by: ApplyContext,
    ) -> bool {
        let has_changed = self.names.set_display_name(player, name);
        if !has_changed {
            return false;
        }
        self.last_display_name = by.index;
        // `last_removal` tells the node that its disk still has the removed name. The collector
        // frees unused ids, and this player's id may have become one.
        if name.is_none() {
            self.last_removal = by.index;
            self.collector.on_player_removed();
        }
        true
    }
}
