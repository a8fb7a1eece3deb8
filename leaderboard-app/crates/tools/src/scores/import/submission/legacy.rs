//! The idempotency keys of earlier releases, which the cluster may still have.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use leaderboard_app_state::log::command::ALL_TIME_ONLY;

use super::decision::is_refusal;
use super::{Import, Probe, other_reading_failure, reading_key};
use crate::exit::{FAILED, Failure};
use crate::scores::import::batch::Batch;
use crate::scores::import::board::HASH_CHARACTERS;
use crate::scores::import::checkpoint::Checkpoint;

/// How many seasons are looked at together, so that their probes share a sync of the log.
const SEASONS_AT_ONCE: usize = 8;

impl Import<'_> {
    /// Up to release 0.2.0, the keys of an import depended on its `--season`. If such an import has
    /// submitted this first batch, this import goes on under its keys. Only a board that sums is worth
    /// the probes for the seasons that the user has not named.
    pub(super) async fn adopt_keys_with_season(&mut self, first: &Batch) -> Result<(), Failure> {
        let (own, sums) = (self.season, self.board.sums());
        let mut seasons = Vec::from_iter(self.board.season_names());
        seasons.retain(|it| sums || Some(*it) == own);
        seasons.sort_by_key(|it| Some(*it) != own);
        let looks = stream::iter(&seasons).map(|season| self.was_begun_in(season, first));
        let found: Vec<_> = looks.buffered(SEASONS_AT_ONCE).try_collect().await?;
        if let Some((season, _)) = seasons.into_iter().zip(found).find(|it| it.1) {
            (self.done.target, self.season_in_keys) = (self.target_with(season), Some(season));
        }
        Ok(())
    }

    fn target_with(&self, season: &str) -> String {
        format!("{}{}", self.board.hash(Some(season)), &self.done.target[HASH_CHARACTERS..])
    }

    async fn was_begun_in(&self, season: &str, first: &Batch) -> Result<bool, Failure> {
        let (target, request) = (self.target_with(season), first.request(Some(season)));
        let place = Checkpoint::default().advanced_by(&first.rows, &request, &target);
        if !self.is_known(&place.idempotency_key()).await? {
            let is_misread = self.probe(&reading_key(&target, 0), &place.hash, Probe::Look).await?;
            return if is_misread { Err(other_reading_failure()) } else { Ok(false) };
        }
        match self.recall(request, &place.idempotency_key()).await {
            said if is_refusal(&said, "season_over") => Ok(false),
            Ok(_) => Ok(true),
            // The batch itself gets the same refusal, and explains it.
            Err(error) if error.is_rejection() => Ok(true),
            Err(error) => Err(error.into_failure(self.client.guessing)),
        }
    }

    /// Checks that release 0.1.1 has not imported piped input that begins with this first batch. Its
    /// keys lack the hash of the whole input, so the rows would count again.
    pub(super) async fn check_not_piped_by_older_release(
        &self,
        first: &Batch,
    ) -> Result<(), Failure> {
        let readings = self.source.older_readings();
        let mut requests: Vec<_> =
            readings.map(|rows| Batch::first(rows).request(self.season)).collect();
        requests.push(first.request(self.season));
        requests.dedup();
        let target = self.board.hash(self.season.filter(|it| *it != ALL_TIME_ONLY));
        let mut is_known = false;
        for request in requests {
            let older = Checkpoint::default().advanced_by(&[], &request, &target);
            is_known |= self.probe(&older.idempotency_key(), &older.hash, Probe::Claim).await?;
        }
        if !is_known {
            return Ok(());
        }
        let message = "an older program has imported input that begins with the same rows, so they \
                       could count twice. Finish that import with the older program, or name the \
                       first line that is not on the board with --from-line; --again counts all";
        Err(Failure { exit_code: FAILED, message: message.to_owned() })
    }
}
