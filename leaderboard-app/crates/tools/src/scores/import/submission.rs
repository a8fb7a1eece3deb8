//! The submission of batches, and the checks that keep a row from counting twice.

mod decision;
mod legacy;

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::Method;
use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Flag, Named, Positional};
use leaderboard_app_score_files::{Row, RowError};
use leaderboard_app_state::log::command::{ALL_TIME_ONLY, SCORES_MAX};
use leaderboard_app_state::text::{pluralize, quote_if_needed};
use raft_env::durable;
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinHandle;
use xxhash_rust::xxh3::xxh3_128;

pub(super) use self::decision::needs_add_failure;
use super::batch::Batch;
use super::board::{Board, HASH_CHARACTERS};
use super::checkpoint::{BadRowsFile, Checkpoint, ImportProgress};
use super::preview::{Extremes, print_players, print_undo_command};
use super::retry::until_answered;
use super::source::{Source, reading_failure};
use crate::client::Client;
use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_progress as tell, try_print_line};
use crate::scores::requests::unexpected_response;

/// The end of the name of a list of refused rows.
pub(super) const REFUSED: &str = ".refused.csv";

/// An import that is under way.
pub(super) struct Import<'a> {
    pub(super) client: &'a Client,
    pub(super) source: &'a Source,
    pub(super) board: &'a Board,
    pub(super) season: Option<&'a str>,
    /// The season of the requests from which the keys are derived. It is a real one only if an older
    /// release has begun the import.
    pub(super) season_in_keys: Option<&'a str>,
    /// The season for which an earlier import has sent the previous batch.
    pub(super) earlier_season: Option<&'a str>,
    /// The log index of the cluster when the command began.
    pub(super) begun: u64,
    /// The file that notes how far it is.
    pub(super) note: Option<PathBuf>,
    pub(super) done: ImportProgress,
    /// Writes the note while the next batch is read and checked, which hides the time of its syncs.
    pub(super) noting: Option<JoinHandle<Result<(), Failure>>>,
    pub(super) may_add: bool,
    /// The rows count also if an earlier import has brought them, so the keys are random.
    pub(super) counts_anyway: bool,
    pub(super) is_continued: bool,
    /// The next batch is refused, so the same command cannot continue.
    pub(super) is_refused_for_good: bool,
    pub(super) bad: BadRowsFile,
    pub(super) extremes: Extremes,
}

/// What a probe does with an idempotency key that the cluster does not know.
#[derive(Clone, Copy)]
enum Probe {
    /// The key stays unknown.
    Look,
    /// The cluster remembers the key, with this probe.
    Claim,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<RowResult>,
}

/// The result of a row.
#[derive(Deserialize)]
struct RowResult {
    index: Option<u64>,
    previous: Option<i64>,
    score: Option<i64>,
    /// `None` if the board has no room for the player.
    rank: Option<u64>,
    error: Option<Reason>,
}

#[derive(Deserialize)]
struct Reason {
    detail: String,
}

fn changed_file_failure(done: &Checkpoint) -> Failure {
    let message = format!(
        "the file or an option has changed since the import was interrupted. The rows up to line {} had \
         counted, and up to {SCORES_MAX} more may have. Restore what was changed and run the command again, or see which rows \
         are on the board, and name the first one that is not with --from-line",
        done.line
    );
    Failure { exit_code: FAILED, message }
}

/// The key that records how the file of this target was read, after so many rows.
fn reading_key(target: &str, rows: u64) -> String {
    format!("import-of-{:032x}", xxh3_128(format!("{target}{rows}").as_bytes()))
}

fn other_name_column_failure(before: Option<&str>) -> Failure {
    let way = match before {
        Some(column) => format!("with --name-column {}", quote_if_needed(column)),
        None => "without --name-column".to_owned(),
    };
    let message = format!("this import was interrupted, and has begun {way}: finish it that way");
    Failure { exit_code: BAD_USAGE, message: sanitize(&message) }
}

fn other_reading_failure() -> Failure {
    let message = "the file was imported to this board before, with other options, or by \
                   an older program that read it differently. Rows that counted \
                   then would count twice. Use the options of before. To read the file in another way, \
                   first take those rows out: delete the board and create it again, or undo that \
                   import (see `leaderboard backup restore-board --help`) and then add --again. \
                   Alone, --again is right only if no row counted, or all should count again";
    Failure { exit_code: FAILED, message: message.to_owned() }
}

impl Import<'_> {
    /// The import that this one continues, if one was interrupted.
    pub(super) fn load_progress(
        &mut self,
        from_line: Option<u64>,
    ) -> Result<Option<ImportProgress>, Failure> {
        let Some(note) = &self.note else { return Ok(None) };
        match ImportProgress::read(note, from_line)? {
            Some(before) => {
                // The batches that the note covers are not sent again, and so neither are their names.
                if before.place.rows > 0 && before.name_column != self.done.name_column {
                    return Err(other_name_column_failure(before.name_column.as_deref()));
                }
                let season = self.board.season_in(&before.target);
                let season = season.ok_or_else(|| self.mismatched_import_failure())?;
                self.season_in_keys = season.or(self.season_in_keys);
                (self.done.target, self.done.from_line) = (before.target.clone(), before.from_line);
                self.is_continued = true;
                before.write(note)?; // Its writer may have been killed before the sync.
                Ok(Some(before).filter(|before| before.place.rows > 0))
            }
            // Otherwise a repetition would not even know the key of the first batch.
            None if self.counts_anyway => self.done.write(note).map(|()| None),
            None => ImportProgress::check_writable(note).map(|()| None),
        }
    }

    /// Submits the rows after those that `before` knows of.
    pub(super) async fn run(
        &mut self,
        rows: impl Iterator<Item = Result<Row, RowError>>,
        before: Option<ImportProgress>,
    ) -> Result<(), Failure> {
        let submitted = self.submit_batches(rows, before).await;
        submitted.and(self.wait_for_note().await)?;
        self.bad.sync()
    }

    async fn wait_for_note(&mut self) -> Result<(), Failure> {
        let Some(noting) = self.noting.take() else { return Ok(()) };
        noting.await.expect("writing a note does not panic")
    }

    async fn submit_batches(
        &mut self,
        mut rows: impl Iterator<Item = Result<Row, RowError>>,
        mut before: Option<ImportProgress>,
    ) -> Result<(), Failure> {
        let from_line = self.done.from_line;
        self.bad.scale = self.source.survey.scale;
        let mut batch = Batch::new();
        loop {
            let next = rows.next();
            let is_over = next.is_none();
            match next {
                Some(Ok(row)) if row.line >= from_line => {
                    // The interrupted run has submitted this row, but has shown no summary.
                    if before.is_some() {
                        self.extremes.add(&row);
                    }
                    batch.push(row);
                }
                Some(Err(RowError::Row(row))) if before.is_none() && row.line >= from_line => {
                    self.bad.add(&row, &mut self.done)?;
                }
                Some(Ok(_) | Err(RowError::Row(_))) | None => {}
                Some(Err(other)) => return Err(reading_failure(&other)),
            }
            if batch.is_full() || is_over && !batch.rows.is_empty() {
                let batch = std::mem::replace(&mut batch, Batch::new());
                if self.done.place.rows == 0 && !self.counts_anyway && !self.is_continued {
                    self.adopt_keys_with_season(&batch).await?;
                }
                let request = batch.request(self.season_in_keys);
                let place = self.done.place.advanced_by(&batch.rows, &request, &self.done.target);
                match &before {
                    Some(it) if place.rows < it.place.rows => self.done.place = place,
                    Some(it) if place == it.place => {
                        self.check_idempotency_key_retained(it).await?;
                        self.done = it.clone();
                        before = None;
                    }
                    Some(before) => return Err(changed_file_failure(&before.place)),
                    None => self.submit(&batch, place).await?,
                }
            }
            if is_over {
                return before.map_or(Ok(()), |before| Err(changed_file_failure(&before.place)));
            }
        }
    }

    /// Submits the rows, and notes the results.
    async fn submit(&mut self, batch: &Batch, place: Checkpoint) -> Result<(), Failure> {
        self.source.check_unchanged()?;
        let terms = self.choose_terms(batch, &place).await?;
        if !self.counts_anyway && self.done.place.rows == 0 {
            if self.note.is_none() {
                self.check_not_piped_by_older_release(batch).await?;
            }
            if let Some(alias) = self.source.hash_with_other_mark() {
                let target = format!("{}{alias}", &self.done.target[..HASH_CHARACTERS]);
                self.check_reading_unchanged(&target, "other-mark").await?;
            }
        }
        self.check_reading_unchanged(&self.done.target, &place.hash).await?;
        // So at most one batch counts beyond the durable note.
        self.wait_for_note().await?;
        let said = self.decide(batch, &place, terms).await?;
        let Results { results } =
            serde_json::from_slice(&said).map_err(|_| unexpected_response())?;
        let mut counted = Vec::new();
        for (row, settled) in batch.rows.iter().zip(results) {
            if let Some(Reason { detail }) = settled.error {
                self.bad.add(&row.refuse(&detail), &mut self.done)?;
            } else {
                if self.done.counted == 0 {
                    self.done.first_index = settled.index;
                }
                // A player for whom a full board has no room leaves nothing behind, not even a name.
                counted.extend(settled.rank.map(|_| row));
                self.done.counted += 1;
                self.extremes.add(row);
                let is_unchanged = settled.previous == settled.score || settled.rank.is_none();
                self.done.unchanged += u64::from(is_unchanged);
                let is_old = settled.index.is_some_and(|index| index <= self.begun);
                self.done.repeated += u64::from(is_old);
            }
        }
        // Before the note, so that an interrupted import comes back to these names.
        self.done.names.submit(self.client, &counted, &place.hash, self.begun).await?;
        self.done.place = place;
        if let Some(note) = self.note.clone() {
            self.bad.sync()?;
            let done = self.done.clone();
            self.noting = Some(raft_env::task::spawn_blocking(move || done.write(&note)));
        }
        Ok(())
    }

    fn remove_unused_note(&self) {
        if let Some(note) = self.note.as_ref().filter(|_| self.done.place.rows == 0) {
            let _ = durable::remove(note);
        }
    }

    async fn send(
        &self,
        client: &Client,
        request: Bytes,
        write: KeyedWrite<'_>,
    ) -> Result<Bytes, RequestError> {
        let path = format!("{}/scores", self.board.path());
        let write = write.of_import(&self.done.target, self.done.counted);
        until_answered(client, |endpoint, limit| {
            let request = Some(request.clone());
            client.request_raw(endpoint, &Method::POST, &path, request, Some(&write), limit)
        })
        .await
    }

    /// Fetches the answer that this request has got under `key`. Nothing counts.
    async fn recall(&self, request: Bytes, key: &str) -> Result<Bytes, RequestError> {
        self.send(self.client, request, KeyedWrite::only_if_known(key)).await
    }

    async fn is_known(&self, key: &str) -> Result<bool, Failure> {
        self.probe(key, "batch", Probe::Look).await
    }

    /// Checks that the cluster still knows the last batch that was submitted, so that the next one, which
    /// may have arrived too, cannot count twice.
    async fn check_idempotency_key_retained(&self, before: &ImportProgress) -> Result<(), Failure> {
        let place = &before.place;
        if self.probe(&place.idempotency_key(), &place.hash, Probe::Claim).await? {
            return Ok(());
        }
        let message = format!(
            "the cluster does not remember this import: it was interrupted too long ago, or this is \
             another cluster. The rows up to line {} had counted, and up to {SCORES_MAX} more may have. \
             See which are on the board, and choose where to go on with --from-line; --from-line 1 \
             imports all",
            place.line
        );
        Err(Failure { exit_code: FAILED, message })
    }

    /// Checks that no earlier import has read the next batch of the same file in another way, with
    /// another encoding or column: the batch would have another key, and its rows count again.
    async fn check_reading_unchanged(&self, target: &str, batch: &str) -> Result<(), Failure> {
        let place = &self.done.place;
        match self.probe(&reading_key(target, place.rows), batch, Probe::Claim).await? {
            false => Ok(()),
            true if self.is_continued => Err(changed_file_failure(place)),
            true => Err(other_reading_failure()),
        }
    }

    /// Asks under `key`, with a request that contains `name`. True if the key was used for something
    /// else. The request changes nothing: it is for a season that does not exist.
    async fn probe(&self, key: &str, name: &str, probe: Probe) -> Result<bool, Failure> {
        let write = match probe {
            Probe::Look => KeyedWrite::only_if_known(key),
            Probe::Claim => KeyedWrite::new(key),
        };
        let season = format!("no-{name}");
        let request = json!({ "scores": [{ "player": "-", "score": 0 }], "season": season });
        match self.send(self.client, request.to_string().into(), write).await {
            Err(error) if error.is_key_expired() && matches!(probe, Probe::Look) => Ok(false),
            Err(RequestError::Refused(refusal)) if refusal.code == "idempotency_key_reused" => {
                Ok(true)
            }
            Err(RequestError::Refused(refusal))
                if ["season_over", "unknown_board"].contains(&&*refusal.code) =>
            {
                Ok(false)
            }
            Err(request_error) => Err(request_error.into_failure(self.client.guessing)),
            Ok(_) => Err(unexpected_response()),
        }
    }

    fn progress_file_name(&self) -> String {
        self.note.as_ref().map_or_default(|note| note.display().to_string())
    }

    fn mismatched_import_failure(&self) -> Failure {
        let message = format!(
            "{} is from an unfinished import of this file to another board. Finish that \
             one first, or delete this note to give it up",
            self.progress_file_name()
        );
        Failure { exit_code: BAD_USAGE, message }
    }

    /// Whether rows have counted, but all of them in an earlier import.
    pub(super) const fn is_repetition(&self) -> bool {
        // No other import has the random keys of `counts_anyway`.
        !self.counts_anyway && self.done.counted > 0 && self.done.repeated == self.done.counted
    }

    /// Whether it is a repetition that has set no display name either.
    pub(super) const fn has_changed_nothing(&self) -> bool {
        self.is_repetition() && !self.done.names.has_new()
    }

    fn print_unchanged(&self) {
        let ImportProgress { counted, unchanged, .. } = self.done;
        let ranking = match self.season.filter(|it| *it != ALL_TIME_ONLY) {
            Some(season) => format!("the season {season}"),
            None => "the ranking of all time".to_owned(),
        };
        if unchanged > 0 {
            tell(&sanitize(&format!(
                "{unchanged} of {} changed nothing in {ranking}; to correct scores, undo the earlier import or use --overwrite",
                pluralize(counted, "counted row")
            )));
        }
    }

    /// The command that counts the corrected rows where the others have counted, and in their unit.
    fn command_for_refused_rows(&self) -> String {
        let list = self.bad.path.display();
        let reading = self.source.options_for_refused_rows();

        let mut arguments = vec![Positional(&self.board.name), Positional(&list)];
        arguments.extend(reading.iter().map(|(name, value)| Named(name, value)));
        if self.source.rounds() {
            arguments.push(Flag("--round"));
        }
        match &self.season {
            Some(season) if *season == ALL_TIME_ONLY => arguments.push(Flag("--all-time-only")),
            Some(season) => arguments.push(Named("--season", season)),
            None => {}
        }
        if self.board.sums() {
            arguments.push(Flag("--add"));
        }
        advice::command("leaderboard import", &arguments)
    }

    /// Says what has counted, and what to do about the rest.
    pub(super) fn print_summary(
        &mut self,
        ended: Result<(), Failure>,
        file: &Path,
    ) -> Result<(), Failure> {
        let ImportProgress { counted, repeated, refused, .. } = self.done;
        if let Err(Failure { exit_code, message }) = ended {
            if self.done.place.rows == 0 {
                self.bad.discard(); // The next attempt reads them again.
            }
            // Its keys are random and no file notes them, so the client's advice to repeat is wrong.
            if self.counts_anyway && self.note.is_none() && !self.is_refused_for_good {
                let (why, line) =
                    (message.lines().next().unwrap_or_default(), self.done.place.line);
                let message = format!(
                    "{why}\n{counted} counted up to line {line}, and up to {SCORES_MAX} more may have. The same \
                     command would count them again: name the first row that is not on the board with --from-line."
                );
                return Err(Failure { exit_code, message });
            }
            let advice = match counted {
                0 => String::new(),
                _ if self.is_refused_for_good => format!("\n{counted} counted before them."),
                _ => format!("\n{counted} counted so far. Run the command again to continue."),
            };
            return Err(Failure { exit_code, message: format!("{message}{advice}") });
        }
        let is_list = self.note.is_some() && file.to_string_lossy().ends_with(REFUSED);
        let renamed = if refused > 0 && is_list { self.bad.replace_input(file) } else { None };
        // After an interruption, they are those that this import had submitted before it.
        let earlier = if self.is_continued && !self.is_repetition() { 0 } else { repeated };
        let counted = counted - earlier;
        try_print_line(&format!("{}: {counted} counted, {refused} refused", file.display()));
        if self.source.has_names() {
            self.done.names.print();
        }
        // The note outlasts the result, because a user who has seen none repeats the command.
        if let Some(note) = &self.note {
            // If a crash brought it back, the next --again would count nothing.
            let _ = durable::remove(note);
        }
        print_players(&self.source.survey);
        self.extremes.print();
        if earlier == 0 {
            self.print_unchanged();
        }
        if refused > 0 {
            tell(&format!(
                "{} lists the refused rows with the reasons: correct them there, and run `{}`",
                self.bad.path.display(),
                self.command_for_refused_rows()
            ));
        }
        if let Some(renamed) = renamed {
            tell(&format!("the imported list is now {}", renamed.display()));
        }
        if earlier > 0 && !self.has_changed_nothing() {
            tell(&format!(
                "{earlier} of the rows had counted in an earlier import, and did not count again; \
                 with --again, they do"
            ));
        }
        if let Some(index) = self.done.first_index.filter(|_| !self.is_repetition()) {
            print_undo_command(&self.board.name, index);
        }
        Ok(())
    }
}
