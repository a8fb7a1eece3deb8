//! A season that has ended, as its board keeps it.
//!
//! A board has dozens of them, and a midnight goes through those of all boards several times. So each
//! is behind a pointer, beside a summary that answers what a midnight asks. A copy of the board, which
//! a change during a snapshot makes, shares them.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use raft_state_machine::{LogIndex, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use super::{SeasonKind, SeasonState};
use crate::encoding::digest::Digest;
use crate::rules::{Ranking, Rules};

/// A season that is copied on write. Its own methods answer as its state would, but from the summary.
#[derive(Clone, Debug)]
pub(crate) struct EndedSeason {
    state: Arc<SeasonState>,
    /// `None` from a change of `state` until [`EndedSeason::summarize`], so it is never out of date.
    summary: Option<Summary>,
}

/// Packed, because it adds to the memory of each season.
#[derive(Clone, Copy, Debug)]
struct Summary {
    /// The bytes of a [`Digest`], whose alignment would need padding.
    digest: [u8; 16],
    memory_bytes: usize,
    /// The low half of the index of the seal.
    seal_index: Option<u32>,
    rows: u32,
    name_hash: u16,
    kind: SeasonKind,
    ranking: Ranking,
}

impl EndedSeason {
    pub(crate) fn new(state: SeasonState) -> Self {
        Self { summary: Some(Summary::of(&state)), state: Arc::new(state) }
    }

    pub(super) fn into_inner(self) -> SeasonState {
        Arc::unwrap_or_clone(self.state)
    }

    /// Renews the summary after a change.
    pub(super) fn summarize(&mut self) {
        self.summary.get_or_insert_with(|| Summary::of(&self.state));
    }

    pub(super) fn kind(&self) -> SeasonKind {
        self.summary.map_or_else(|| self.state.kind, |it| it.kind)
    }

    pub(super) fn ranking(&self) -> Ranking {
        self.summary.map_or_else(|| self.state.standings.ranking(), |it| it.ranking)
    }

    pub(super) fn row_count(&self) -> u64 {
        self.summary.map_or_else(|| self.state.standings.row_count(), |it| it.rows.into())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.summary.map_or_else(|| self.state.memory_bytes(), |it| it.memory_bytes)
    }

    pub(super) fn digest(&self) -> Digest {
        let unpack = |it: Summary| Digest::of(u128::from_ne_bytes(it.digest));
        self.summary.map_or_else(|| self.state.digest(), unpack)
    }

    pub(super) fn auto_seal_time(&self, rules: &Rules) -> Option<Timestamp> {
        let is_sealed = self.summary.is_some_and(|it| it.seal_index.is_some());
        if is_sealed || rules.seal_after_seconds.is_none() {
            return None;
        }
        self.state.auto_seal_time(rules)
    }

    pub(super) fn was_sealed_by(&self, index: LogIndex) -> bool {
        self.summary.is_none_or(|it| it.seal_index == Some(index.0 as u32))
            && self.state.seal.is_some_and(|seal| seal.index == index)
    }

    /// Reads the reference counts that a clone of these seasons will raise, so that the processor
    /// waits for all of them together.
    pub(super) fn prefetch(seasons: &[Self]) {
        let counts = seasons.iter().map(|season| Arc::strong_count(&season.state));
        std::hint::black_box(counts.sum::<usize>());
    }

    /// The position of the season with this name.
    pub(super) fn position_in(seasons: &[Self], name: &str) -> Option<usize> {
        let hash = hash_name(name);
        seasons.iter().position(|season| {
            season.summary.is_none_or(|it| it.name_hash == hash) && season.state.has_name(name)
        })
    }
}

impl Summary {
    fn of(season: &SeasonState) -> Self {
        let rows = season.standings.row_count();
        Self {
            digest: season.digest().get().to_ne_bytes(),
            memory_bytes: season.memory_bytes(),
            seal_index: season.seal.map(|seal| seal.index.0 as u32),
            rows: u32::try_from(rows).expect("the players have numbers of 32 bits"),
            name_hash: hash_name(&season.name),
            kind: season.kind,
            ranking: season.standings.ranking(),
        }
    }
}

fn hash_name(name: &str) -> u16 {
    xxh3_64(name.as_bytes()) as u16
}

impl Deref for EndedSeason {
    type Target = SeasonState;

    fn deref(&self) -> &SeasonState {
        &self.state
    }
}

impl DerefMut for EndedSeason {
    fn deref_mut(&mut self) -> &mut SeasonState {
        self.summary = None;
        Arc::make_mut(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::board::SeasonEnd;
    use crate::types::{BoardId, Score};

    fn ended(name: &str) -> EndedSeason {
        let (board, rules, end) = (BoardId::default(), Rules::default(), Timestamp(1));
        let (kind, until) = (SeasonKind::Named, SeasonEnd::Ended(end));
        EndedSeason::new(SeasonState::new(&board, &rules, kind, name.into(), end, until))
    }

    fn assert_answers_as_its_state(season: &EndedSeason) {
        let state: &SeasonState = season;
        let rules = Rules { seal_after_seconds: Some(1), ..Rules::default() };
        assert_eq!((season.kind(), season.ranking()), (state.kind, state.standings.ranking()));
        assert_eq!(season.row_count(), state.standings.row_count());
        assert_eq!(season.memory_bytes(), state.memory_bytes());
        assert_eq!(season.digest(), state.digest());
        assert_eq!(season.auto_seal_time(&rules), state.auto_seal_time(&rules));
        for index in [3, 4, 3 + (1 << 32)].map(LogIndex) {
            assert_eq!(season.was_sealed_by(index), state.seal.is_some_and(|it| it.index == index));
        }
    }

    #[test]
    fn changed_season_answers_as_its_state_and_leaves_its_clone_unchanged() {
        let changes: [fn(&mut SeasonState); 3] = [
            |it| _ = it.standings.set_score(0, "ann", Score::new(5).unwrap(), None, LogIndex(2)),
            |it| it.standings.switch_ranking(it.standings.ranking().counterpart().unwrap()),
            |it| it.seal(LogIndex(3)),
        ];
        let mut season = ended("spring");
        for change in changes {
            let clone = season.clone();
            change(&mut season);
            assert_answers_as_its_state(&season);
            season.summarize();
            assert_answers_as_its_state(&season);
            assert_answers_as_its_state(&clone);
        }
    }

    #[test]
    fn names_with_one_hash_are_told_apart() {
        let mut names = (0..).map(|number| format!("season-{number}"));
        let twin = names.find(|name| hash_name(name) == hash_name("spring")).unwrap();
        let seasons = [ended(&twin), ended("spring")];
        assert_eq!(EndedSeason::position_in(&seasons, "spring"), Some(1));
        assert_eq!(EndedSeason::position_in(&seasons[..1], "spring"), None);
    }

    /// With the counts of its `Arc`, the state fills a size class of the allocators. The next has 448.
    #[test]
    fn ended_season_takes_little_more_memory_than_an_open_one() {
        assert!(size_of::<SeasonState>() + 2 * size_of::<usize>() <= 384);
        assert!(size_of::<EndedSeason>() <= 48);
    }
}
