//! Finds the banned or hidden players of one board. A cluster can have 100,000 of each, and a board
//! hundreds of rankings, so visiting every ranking for every one of them takes seconds.

use std::collections::BTreeSet;

use super::BoardState;
use crate::bans::{Ban, Bans};
use crate::hiding::HiddenPlayers;
use crate::ranking::names::Names;

/// Looking up the id of a row in a list costs about as much as looking for a player in so many rankings.
const ROW_COST: u64 = 8;

impl BoardState {
    /// The bans of the players of any ranking, in the order of their names.
    pub(crate) fn bans_of_players<'a>(
        &self,
        names: &'a Names,
        bans: &'a Bans,
    ) -> Vec<(&'a str, &'a Ban)> {
        let listed = bans.iter().map(|(player, _)| player);
        let players = self.players_in_list(names, listed, bans.len(), |it| bans.contains(it));
        players.into_iter().filter_map(|player| Some((player, bans.get(player)?))).collect()
    }

    /// The hidden players of any ranking, in the order of their names.
    pub(super) fn hidden_players<'a>(
        &self,
        names: &'a Names,
        hidden: &'a HiddenPlayers,
    ) -> BTreeSet<&'a str> {
        let listed = hidden.iter_after("").map(|(player, _)| player);
        self.players_in_list(names, listed, hidden.len(), |it| hidden.contains(it))
    }

    /// The players who are both on this board and in a list. It walks the side that costs less.
    fn players_in_list<'a>(
        &self,
        names: &'a Names,
        listed: impl Iterator<Item = &'a str>,
        count: usize,
        is_listed: impl Fn(&str) -> bool,
    ) -> BTreeSet<&'a str> {
        let rankings = self.row_counts().count() as u64;
        if self.row_count() * ROW_COST < count as u64 * rankings {
            let numbers =
                self.all_rankings().flat_map(|it| it.player_places().numbers_from(0, usize::MAX));
            let players = numbers.map(|number| names.name_store().get(number));
            players.filter(|player| is_listed(player)).collect()
        } else {
            let is_on_board =
                |player| names.number_of(player).is_some_and(|it| self.has_player(it));
            listed.filter(|player| is_on_board(player)).collect()
        }
    }
}
