//! The way of one batch to its decision: whether it may count, and under which key.
//!
//! Without `--add`, the first row that counts must find a board that sums without scores. Until a row
//! has counted, a batch therefore names the entity tag of the empty board, which `apply` compares. A
//! batch that may not count is still sent if the cluster knows its key: that only fetches its results.
//!
//! So of two imports that begin at once on an empty board, only one gets in, and later scores stop
//! no import. A row in any ranking is a score, whatever `--season` says. `--again` and
//! `--from-line` begin a new import, which is checked again.
//!
//! Hidden rows and the rows of ended seasons are scores too. An interrupted import continues
//! without `--add`.

use bytes::Bytes;
use leaderboard_app_state::log::command::ALL_TIME_ONLY;

use super::Import;
use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::scores::import::batch::Batch;
use crate::scores::import::checkpoint::Checkpoint;

const WITH_ADD: &str = "With --add, each row is added to its player's score, also a row that was in \
                        an earlier file. To correct that file, undo its import first; for a file of \
                        totals, use --overwrite instead";

/// The terms on which a batch is sent.
pub(super) enum Terms {
    Always,
    /// The board must still have this entity tag.
    IfMatch(String),
    /// The batch was decided under this key.
    Known(String),
}

pub(crate) fn needs_add_failure() -> Failure {
    let message =
        format!("the board adds scores up and has scores, so an import needs --add. {WITH_ADD}");
    Failure { exit_code: FAILED, message }
}

pub(super) fn is_refusal(said: &Result<Bytes, RequestError>, code: &str) -> bool {
    matches!(said, Err(RequestError::Refused(refusal)) if refusal.code == code)
}

impl Import<'_> {
    /// Fails if the batch may not count. That records nothing, so another run can submit it.
    pub(super) async fn choose_terms(
        &mut self,
        batch: &Batch,
        place: &Checkpoint,
    ) -> Result<Terms, Failure> {
        let is_beginning = self.done.counted == 0 && self.board.sums();
        // The cluster may drop the refusal under the first key long before these results.
        if is_beginning && self.is_known(&place.second_key()).await? {
            return Ok(Terms::Known(place.second_key()));
        }
        let season = self.season.and_then(|name| self.board.season(name));
        let obstacle = if let Some(season) = season.filter(|it| !it.open) {
            let message = format!(
                "the season {} is not open, so the rows from line {} on were not submitted. Reopen \
                 it, or choose another --season",
                season.name,
                batch.first_line()
            );
            Failure { exit_code: FAILED, message: sanitize(&message) }
        } else if is_beginning && !self.may_add {
            match self.board.fetch_tag_if_empty(self.client).await? {
                Some(tag) => return Ok(Terms::IfMatch(tag)),
                None => needs_add_failure(),
            }
        } else {
            return Ok(Terms::Always);
        };
        match self.is_known(&place.idempotency_key()).await? {
            true => Ok(Terms::Known(place.idempotency_key())),
            false => Err(self.stop_before_batch(obstacle)),
        }
    }

    /// The results of the batch, be they those of an earlier import.
    pub(super) async fn decide(
        &mut self,
        batch: &Batch,
        place: &Checkpoint,
        terms: Terms,
    ) -> Result<Bytes, Failure> {
        let mut said = self.send_batch(batch, &place.idempotency_key(), terms).await;
        if is_refusal(&said, "condition_failed") {
            if self.board.sums() && !self.may_add {
                let message = format!(
                    "the board adds scores up, and has changed as the import began, so the import \
                     needs --add. {WITH_ADD}"
                );
                return Err(self.stop_before_batch(Failure { exit_code: FAILED, message }));
            }
            said = self.send_batch(batch, &place.second_key(), Terms::Always).await;
        }
        if is_refusal(&said, "season_over") {
            return Err(self.give_up(batch, "the season was not open", "open"));
        }
        if is_refusal(&said, "unknown_board") {
            return Err(self.give_up(batch, "the board was gone", "restored"));
        }
        let is_forgotten = is_refusal(&said, "idempotency_key_reused");
        said.map_err(|error| match is_forgotten || error.is_key_expired() {
            true => self.give_up_in_doubt(batch),
            false => error.into_failure(self.client.guessing),
        })
    }

    async fn send_batch(
        &mut self,
        batch: &Batch,
        key: &str,
        terms: Terms,
    ) -> Result<Bytes, RequestError> {
        let request = batch.request(self.season);
        let (key, said) = match &terms {
            Terms::Always => (key, self.send(self.client, request, KeyedWrite::new(key)).await),
            Terms::IfMatch(tag) => {
                let client = self.client.if_match(tag.clone());
                (key, self.send(&client, request, KeyedWrite::new(key)).await)
            }
            Terms::Known(key) => (key.as_str(), self.recall(request, key).await),
        };
        if !is_refusal(&said, "idempotency_key_reused") {
            return said;
        }
        // The key stands for these rows, so an earlier import has sent them for another season. Only
        // the same request gets its results.
        let others =
            [None, Some(ALL_TIME_ONLY)].into_iter().chain(self.board.season_names().map(Some));
        for season in std::iter::once(self.earlier_season).chain(others) {
            let said = self.recall(batch.request(season), key).await;
            if !is_refusal(&said, "idempotency_key_reused") {
                self.earlier_season = season;
                return said;
            }
        }
        said
    }

    fn stop_before_batch(&mut self, failure: Failure) -> Failure {
        self.is_refused_for_good = true;
        // The note of `--again` would make the next run count all rows, also without that option.
        if !self.is_continued {
            self.remove_unused_note();
        }
        failure
    }

    /// The failure for a batch whose refusal is recorded. Another key is not chosen silently: a
    /// repetition of the command would choose one too, and count the rows twice.
    fn give_up(&mut self, batch: &Batch, why: &str, remedy: &str) -> Failure {
        self.is_refused_for_good = true;
        // Otherwise the same --from-line would continue with the refused key.
        self.remove_unused_note();
        let line = batch.first_line();
        let message = format!(
            "{why} for the rows from line {line} on, and the same command always \
             gets this refusal. When it is {remedy}, import them with --from-line {line}, unless you have \
             done so already"
        );
        Failure { exit_code: FAILED, message }
    }

    /// The failure for a batch that may have counted under a key, or in a season, that the cluster has
    /// dropped.
    fn give_up_in_doubt(&mut self, batch: &Batch) -> Failure {
        self.is_refused_for_good = true;
        let (line, count) = (batch.first_line(), batch.rows.len());
        let message = format!(
            "the cluster does not remember whether the {count} rows from line {line} on have counted. \
             See which are on the board, and choose where to go on with --from-line"
        );
        Failure { exit_code: FAILED, message }
    }
}
