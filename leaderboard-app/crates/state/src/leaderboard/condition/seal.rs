//! The facts on which a moderator decides to *seal* a season, which makes its ranks final.
//!
//! The moderator's review of the season returns the digest of these facts as `seal_etag`. A request
//! to seal can carry that digest, and is refused if the facts have changed. Stored logs have such
//! requests, so **what the digest covers must never change**.

use bytes::BufMut as _;

use crate::board::RankingOf;
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::leaderboard::Leaderboard;
use crate::leaderboard::players::WINNERS;

impl Leaderboard {
    /// The digest of the first ranks, the bans among them, and the best rows that stay hidden.
    #[must_use]
    pub fn seal_digest(&self, ranking: RankingOf<'_>) -> Digest {
        let mut bytes = vec![b'z'];
        codec::put_short_string(&mut bytes, ranking.board.id().as_str());
        codec::put_short_string(&mut bytes, ranking.name());

        let scores = ranking.scores();
        for row in scores.rows_at(0).take(WINNERS).chain(scores.hidden_rows().take(WINNERS)) {
            let is_hidden = row.hidden_by.any();
            codec::put_short_string(&mut bytes, row.player);
            bytes.put_i64_le(row.place.score.get());
            // For a hidden row, only the player and the score count. Its rank and ban are written
            // as 0.
            bytes.put_u64_le(if is_hidden { 0 } else { row.rank });
            bytes.put_u8((!is_hidden && self.is_banned(row.player)).into());
        }

        let mut digest = Digest::default();
        digest.add(&bytes);
        digest
    }
}
