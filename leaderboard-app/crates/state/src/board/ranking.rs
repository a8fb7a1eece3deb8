//! Switches a board between ordinal and competition ranks.
//!
//! Invariant: only a sealed season has another ranking than its board. The digest of a seal does not
//! cover the ranking, so the board's digest does.

use super::{ApplyContext, BoardState, SeasonState};
use crate::encoding::codec;
use crate::encoding::digest::Digest;

impl BoardState {
    /// Gives all that is not sealed the ranking of the rules.
    pub(super) fn switch_ranking(&mut self, by: ApplyContext) {
        let ranking = self.rules.ranking;
        for (standings, _) in self.rankings_mut().filter(|(_, is_sealed)| !is_sealed) {
            standings.switch_ranking(ranking);
        }
        // A stream that resumed from before would go on counting ranks in the old way.
        self.all_time.start_history_at(by.index);
        self.open.iter_mut().for_each(|season| season.standings.start_history_at(by.index));
    }

    /// Gives each season of a restored board the ranking with which `live` has got the same seal.
    pub(crate) fn adopt_sealed_rankings(&mut self, live: &Self) {
        for own in self.ended.iter_mut().filter(|it| it.seal.is_some()) {
            if let Some(other) =
                live.ended.iter().find(|it| it.seal == own.seal && it.name == own.name)
            {
                own.standings.switch_ranking(other.standings.ranking());
            }
        }
    }

    pub(crate) fn has_own_ranking(&self, season: &SeasonState) -> bool {
        season.standings.ranking() != self.rules.ranking
    }

    /// Hashes `o`, board, season, for each season that has its own ranking.
    pub(super) fn add_own_rankings(&self, digest: &mut Digest) {
        for season in self.ended.iter().filter(|it| it.ranking() != self.rules.ranking) {
            let mut bytes = vec![b'o'];
            codec::put_short_string(&mut bytes, self.id.as_str());
            codec::put_short_string(&mut bytes, &season.name);
            digest.add(&bytes);
        }
    }
}
