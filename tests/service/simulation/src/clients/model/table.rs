//! The rows of one ranking. A hidden row stays in the list, and so keeps its place among ties.

use super::{Answer, HiddenBy, Player, Rules};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Entry {
    pub(super) player: Player,
    pub(super) score: i64,
    pub(super) hidden_by: HiddenBy,
}

impl Entry {
    pub(super) fn is_shown(&self) -> bool {
        self.hidden_by == HiddenBy::default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Table {
    /// The best first.
    pub(super) entries: Vec<Entry>,
    pub(super) is_sealed: bool,
}

impl Table {
    pub(super) fn get(&self, player: Player) -> Option<&Entry> {
        self.entries.iter().find(|it| it.player == player)
    }

    pub(super) fn shown(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|it| it.is_shown())
    }

    /// The rank that a row has, or would have if it were shown; 0 without a row.
    pub(super) fn rank(&self, player: Player) -> usize {
        let mut ranked = self.entries.iter().filter(|it| it.is_shown() || it.player == player);
        ranked.position(|it| it.player == player).map_or(0, |at| at + 1)
    }

    pub(super) fn remove(&mut self, player: Player) {
        self.entries.retain(|it| it.player != player);
    }

    /// A capacity that spares the rows which the ranking has beyond that of the rules.
    pub(super) fn lenient_capacity(&self, rules: Rules) -> Option<usize> {
        rules.capacity.map(|it| it.max(self.shown().count()))
    }

    pub(super) fn evict(&mut self, capacity: Option<usize>) {
        let mut rank = 0;
        self.entries.retain(|it| {
            rank += usize::from(it.is_shown());
            !it.is_shown() || capacity.is_none_or(|capacity| rank <= capacity)
        });
    }

    /// The sort is stable: of equal scores, the one that was reached first is ahead.
    pub(super) fn set_score(
        &mut self,
        rules: Rules,
        player: Player,
        score: i64,
        is_hidden: bool,
    ) -> Answer {
        let previous = self.get(player).map(|it| it.score);
        let fresh = HiddenBy { player: is_hidden, ..HiddenBy::default() };
        let entry =
            Entry { player, score, hidden_by: self.get(player).map_or(fresh, |it| it.hidden_by) };
        if previous != Some(score) {
            self.remove(player);
            self.entries.push(entry);
            self.entries.sort_by_key(|it| if rules.ascending { it.score } else { -it.score });
        }
        let mut rank = self.rank(player);
        if previous.is_none() && rules.capacity.is_some_and(|it| rank > it) {
            self.remove(player);
            rank = 0;
        } else if previous != Some(score) {
            self.evict(rules.capacity);
        }
        let of = self.shown().count() + usize::from(rank > 0 && !entry.is_shown());
        Answer::Place { previous, score, rank, of }
    }
}
