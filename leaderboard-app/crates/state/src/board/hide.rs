//! Hides rows of a board, and shows them again. Sealed seasons are out of reach.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use super::{ApplyContext, BoardState, SeasonState};
use crate::hiding::{HiddenBy, HiddenPlayers};
use crate::ranking::names::Names;
use crate::ranking::standings::Standings;

/// Some of the unsealed rankings of a board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rankings<'a> {
    All,
    AllTime,
    Season(&'a str),
    /// The seasons that have ended, and that the rules will seal.
    AwaitingSeal,
}

impl BoardState {
    /// Calls `change` with the causes that hide each of a player's rows in these rankings.
    pub(crate) fn change_hiding(
        &mut self,
        names: &Names,
        (number, player): (Option<u32>, &str),
        rankings: Rankings<'_>,
        by: ApplyContext,
        mut change: impl FnMut(&mut HiddenBy),
    ) {
        let Some(number) = number else { return };
        let Self { rules, all_time, open, ended, .. } = self;
        let is_chosen = |season: &SeasonState| match rankings {
            _ if season.seal.is_some() => false,
            Rankings::All => true,
            Rankings::AllTime => false,
            Rankings::Season(name) => season.matches_name_or_alias(name),
            Rankings::AwaitingSeal => season.auto_seal_time(rules).is_some(),
        };
        let all_time = matches!(rankings, Rankings::All | Rankings::AllTime).then_some(all_time);
        let capacity = rules.capacity.map_or(u64::MAX, NonZeroU64::get);
        for standings in
            open.iter_mut().filter(|it| is_chosen(it)).map(|it| &mut it.standings).chain(all_time)
        {
            let before = standings.len();
            standings.change_hiding((number, player), by.index, &mut change);
            standings.truncate_to_capacity(capacity.max(before), names.name_store(), by.index);
        }
        for season in ended.iter_mut().filter(|it| is_chosen(it) && it.has_player(number)) {
            season.standings.change_hiding((number, player), by.index, &mut change);
            season.standings.drop_history();
        }
    }

    /// Makes a restored board agree with these hidden players. `also` may change the other causes of
    /// their rows, and of the rows that are hidden.
    pub(crate) fn match_hidden_players(
        &mut self,
        names: &Names,
        hidden: &HiddenPlayers,
        by: ApplyContext,
        mut also: impl FnMut(&str, &mut HiddenBy),
    ) {
        let keys = self.all_rankings().flat_map(Standings::hidden_keys);
        let were_hidden: BTreeSet<_> = keys.map(|key| names.name_store().get(key.player)).collect();
        // Those who leave the ranks come first, so that those who return evict as few as possible.
        for player in self.hidden_players(names, hidden).into_iter().chain(were_hidden) {
            self.change_hiding(names, (names.number_of(player), player), Rankings::All, by, |it| {
                also(player, it);
                it.player = hidden.contains(player);
            });
        }
    }
}
