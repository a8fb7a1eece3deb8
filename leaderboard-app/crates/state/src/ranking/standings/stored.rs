//! Reads all rows of a ranking, without ranks and display names. The parts of consecutive rows lie all
//! over the memory. So each part is read for many rows at once, and the processor waits for them together.

use super::{Place, Row, Standings};
use crate::ranking::names::NameStore;
use crate::ranking::ordered_index::Key;
use crate::ranking::prefetch_texts;

/// So many rows fit into the processor's cache.
const READ_TOGETHER: usize = 128;

impl Standings {
    /// The ranked and the hidden rows in the order of their places, some at a time.
    pub(crate) fn stored_rows<'a>(
        &'a self,
        texts: &'a NameStore,
    ) -> impl Iterator<Item = Vec<Row<'a>>> {
        let mut ranked = self.index.iter_from(0).peekable();
        let mut hidden = self.hidden_keys().into_iter().peekable();
        let keys = std::iter::from_fn(move || match hidden.peek() {
            Some(next) => ranked.next_if(|key| key < next).or_else(|| hidden.next()),
            None => ranked.next(),
        });
        self.rows_of(texts, keys)
    }

    /// The same in the order in which their scores were reached.
    pub(crate) fn stored_rows_by_seq<'a>(
        &'a self,
        texts: &'a NameStore,
    ) -> impl Iterator<Item = Vec<Row<'a>>> {
        let mut keys = self.hidden_keys();
        keys.reserve_exact(self.index.len());
        keys.extend(self.index.iter_from(0));
        keys.sort_unstable_by_key(|key| key.seq);
        self.rows_of(texts, keys.into_iter())
    }

    fn rows_of<'a>(
        &'a self,
        texts: &'a NameStore,
        mut all: impl Iterator<Item = Key>,
    ) -> impl Iterator<Item = Vec<Row<'a>>> {
        let mut keys: Vec<Key> = Vec::new();
        std::iter::from_fn(move || {
            keys.clear();
            keys.extend(all.by_ref().take(READ_TOGETHER));
            (!keys.is_empty()).then(|| self.read_together(texts, &keys))
        })
    }

    fn read_together<'a>(&'a self, texts: &'a NameStore, keys: &[Key]) -> Vec<Row<'a>> {
        let players: Vec<u32> = keys.iter().map(|key| key.player).collect();
        let names = texts.get_many(&players);
        let slots = self.places.get_many(players.iter().copied());
        let times: Vec<_> = slots.into_iter().map(|slot| slot?.time()).collect();
        let metadata = self.metadata.get_many(players.iter().copied());
        prefetch_texts(metadata.iter().filter_map(|it| Some((*it)?.as_ref()?.as_bytes())));
        let row = |(at, key): (usize, &Key)| Row {
            rank: 0,
            player: names[at],
            place: Place::from_index_key(*key, self.order),
            metadata: metadata[at].and_then(Option::as_deref),
            time: times[at],
            display_name: None,
            hidden_by: self.hidden_by(key.player),
        };
        keys.iter().enumerate().map(row).collect()
    }
}
