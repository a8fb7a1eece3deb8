//! The state that outlasts a board: bans, hidden players and display names.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, Name, Places, Player, Standing, State};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::clients) struct Players {
    pub(super) banned: BTreeSet<Player>,
    pub(super) hidden: BTreeSet<Player>,
    /// Each with whether it is from a token.
    names: BTreeMap<Player, (Name, bool)>,
}

impl Players {
    pub(super) fn name(&self, player: Player) -> Option<Name> {
        self.names.get(&player).map(|it| it.0)
    }

    pub(super) fn set_name(&mut self, player: Player, name: Option<Name>) {
        self.names.remove(&player);
        self.names.extend(name.map(|name| (player, (name, false))));
    }

    pub(super) fn claim_name(&mut self, player: Player, name: Name) {
        if self.names.get(&player).is_none_or(|it| it.1) {
            self.names.insert(player, (name, true));
        }
    }

    pub(super) fn matches(&self, player: Player, wanted: Option<Name>) -> bool {
        self.name(player).is_some_and(|name| wanted.is_none_or(|it| it == name))
    }

    pub(super) fn search(&self, name: Option<Name>) -> Answer {
        let found = self.names.keys().filter(|it| self.matches(**it, name));
        Answer::Players(found.map(|&it| (it, self.standing(it))).collect())
    }

    fn standing(&self, player: Player) -> Standing {
        let (is_banned, is_hidden) = (self.banned.contains(&player), self.hidden.contains(&player));
        Standing { name: self.name(player), is_banned, is_hidden }
    }
}

impl State {
    pub(super) fn ban(&mut self, player: Player) {
        self.players.banned.insert(player);
        self.board.iter_mut().for_each(|it| it.ban(player));
    }

    pub(super) fn unban(&mut self, player: Player) -> Result<(), &'static str> {
        self.players.banned.take(&player).ok_or("unknown_player")?;
        if let Some(board) = &mut self.board {
            board.mark(player, |_, it| std::mem::take(&mut it.ban));
        }
        Ok(())
    }

    pub(super) fn erase(&mut self, player: Player) -> Result<(), &'static str> {
        let was_hidden = self.players.hidden.remove(&player);
        let had_name = self.players.names.remove(&player).is_some();
        (was_hidden || had_name || self.has_row(player)).ok_or("unknown_player")?;
        self.board.iter_mut().for_each(|it| it.erase(player));
        Ok(())
    }

    pub(super) fn rename(&mut self, from: Player, to: Player) -> Result<(), &'static str> {
        if from != to && self.players.banned.contains(&from) {
            return Err("player_banned");
        }
        self.has_row(from).ok_or("unknown_player")?;
        let Standing { is_banned, is_hidden, .. } = self.players.standing(to);
        if from != to && (is_banned || is_hidden || self.has_row(to)) {
            return Err("player_exists");
        }
        if self.players.hidden.remove(&from) {
            self.players.hidden.insert(to);
        }
        if let Some(name) = self.players.names.remove(&from) {
            self.players.names.entry(to).or_insert(name);
        }
        self.board.iter_mut().for_each(|it| it.rename(from, to));
        Ok(())
    }

    pub(super) fn set_hidden(
        &mut self,
        player: Player,
        is_hidden: bool,
    ) -> Result<Answer, &'static str> {
        if is_hidden {
            self.require(player)?;
            self.players.hidden.insert(player);
        } else {
            self.players.hidden.take(&player).ok_or("unknown_player")?;
        }
        let rows = self.board.as_mut().map_or(0, |board| {
            board.mark(player, |_, it| {
                it.player = is_hidden;
                true
            })
        });
        Ok(Answer::Count(rows.min(1)))
    }

    pub(super) fn profile(&self, player: Player) -> Result<Answer, &'static str> {
        self.require(player)?;
        Ok(Answer::Profile(self.players.standing(player), self.places(player)))
    }

    /// A receipt does not tell that a row is hidden.
    pub(super) fn season_rank(&self, player: Player) -> Answer {
        let open = self.board.as_ref().and_then(|it| it.open);
        let place = open.and_then(|_| self.places(player).remove(&open));
        Answer::SeasonRank(open.zip(place).map(|(season, it)| (season, it.0, it.1)))
    }

    fn places(&self, player: Player) -> Places {
        let tables = self.board.iter().flat_map(|it| &it.tables);
        let places = tables.filter_map(|(season, table)| {
            table.get(player).map(|it| (*season, (it.score, table.rank(player), it.hidden_by)))
        });
        places.collect()
    }

    fn has_row(&self, player: Player) -> bool {
        self.board.as_ref().is_some_and(|it| it.has_player(player))
    }

    fn require(&self, player: Player) -> Result<(), &'static str> {
        let is_known = self.players.standing(player) != Standing::default() || self.has_row(player);
        is_known.ok_or("unknown_player")
    }
}
