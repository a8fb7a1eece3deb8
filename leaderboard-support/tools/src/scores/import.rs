//! `leaderboard import`: submits the scores of a file, each row once.
//!
//! The rows go in batches. The idempotency key of a batch is a hash of the board, the file, and all
//! rows up to the end of the batch, so that a repeated import sends the same keys. The `checkpoint`
//! file says which batches need not be sent again.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http::Method;
use indicatif::ProgressBar;
use leaderboard_app_score_files::{Format, Hints, Reader, Row, RowError, Writer, is_failure};
use leaderboard_app_state::log::change::SCORES_MAX;
use leaderboard_app_state::model::ALL_TIME_ONLY;
use leaderboard_app_state::rules::SeasonName;
use raft_env::sim;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::input::parse_name;
use super::requests::{from_json, new_idempotency_key, percent_encode, unexpected_response};
use super::seasons::fetch_season_names;
use super::style::ScoreStyle;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::failover::RetryPolicy;
use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_line, print_progress as tell, progress};

mod checkpoint;
mod source;
mod workbook;
use checkpoint::{BadRowsFile, Checkpoint, ImportProgress, file_failure, path_with_suffix};
use source::{ReadingArgs, Source};

pub(crate) const IMPORT_HELP: &str = "\
The file is CSV, TSV, .xlsx, JSON, JSON lines, `name: score` lines, or what `redis-cli
zrange KEY 0 -1 withscores` prints. If it can be read in two ways, nothing counts, and
the message names the option that decides. Scores count by the rules of the board, in
the order of the file. Rows that cannot count are listed in FILE.refused.csv; correct
them there, and import that file. The command fails if all rows are refused.

After an interruption, run the same command again: it continues, and no row counts
twice.

Examples:
  leaderboard import race scores.csv --dry-run
  leaderboard import race laps.xlsx --scale 1000
  leaderboard import race export.csv --encoding windows-1252 --score-column Punkte
  redis-cli zrevrange race 0 -1 withscores | leaderboard import race -";

/// How long an import waits for a cluster that does not answer.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// The end of the name of a list of refused rows.
const REFUSED: &str = ".refused.csv";

/// Maximum bytes of a batch, unless a single row is longer; a node accepts twice as much.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Options of `leaderboard import`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ImportArgs {
    /// The board, which must exist
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    board: String,
    /// The file; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    reading: ReadingArgs,
    /// Submit nothing: show how the file is read, its first rows, and how many rows would be
    /// refused. Does not contact the cluster
    #[arg(long)]
    dry_run: bool,
    /// Fail if any row is refused. If a row cannot be read, nothing is submitted, except with
    /// --from-line. If the board refuses a row, the other rows still count
    #[arg(long)]
    strict: bool,
    /// Count the scores only while this season is open, such as 2026-W51
    #[arg(long, value_name = "NAME")]
    season: Option<String>,
    /// Count the scores in the ranking of all time only, and in no season: for old data
    #[arg(long, conflicts_with = "season")]
    all_time_only: bool,
    /// Begin at this line of the file. The rows from there on count even if an earlier import has
    /// counted them
    #[arg(long, value_name = "LINE")]
    from_line: Option<u64>,
    /// Count all rows, even if an earlier import of the same file has counted them
    #[arg(long)]
    again: bool,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Deserialize)]
struct Board {
    created_index: u64,
    #[serde(flatten)]
    style: ScoreStyle,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<RowResult>,
}

/// The result of a row.
#[derive(Deserialize)]
struct RowResult {
    index: Option<u64>,
    error: Option<Reason>,
}

#[derive(Deserialize)]
struct Reason {
    detail: String,
}

pub(crate) async fn import(args: &ImportArgs) -> Result<(), Failure> {
    if args.file.is_dir() {
        return Err(file_failure(&args.file, &io::ErrorKind::IsADirectory.into()));
    }
    if args.dry_run {
        let source = Source::open(&args.file, &args.reading, None)?;
        source.print_preview(&args.file);
        return check_refusals(source.survey.rows, source.survey.refused, args.strict);
    }
    if args.season.as_deref() == Some(ALL_TIME_ONLY) {
        let message =
            "--season needs the name of a season; --all-time-only counts in none".to_owned();
        return Err(Failure { exit_code: FAILED, message });
    }
    let client = args.endpoints.client()?.with_pool_size(1);
    // First, so that all further requests go to one cluster.
    let (cluster, _) = client.fetch_any_view().await?;
    let path = format!("/v1/boards/{}", percent_encode(&args.board));
    let board: Board = from_json(client.request(&Method::GET, &path, None, None).await?)?;
    check_season_begun(&client, &path, args.season.as_deref()).await?;
    let Source { text, hints, survey, version } =
        Source::open(&args.file, &args.reading, board.style.scale())?;
    if let Some(row) = survey.first_refused.filter(|_| args.strict && args.from_line.is_none()) {
        let (why, all) = (RowError::Row(row), survey.refused);
        let message = format!(
            "{why}. Nothing has counted, because --strict allows no refused row, and there are {all}"
        );
        return Err(Failure { exit_code: FAILED, message });
    }
    let size = fs::metadata(&args.file).ok().filter(fs::Metadata::is_file).map(|file| file.len());
    let bar = progress::byte_progress_bar("importing", text.metadata().ok().map(|file| file.len()));
    // A board that was deleted and created again has none of the rows.
    let target = json!([args.board, board.created_index, args.season]).to_string();
    let counts_anyway = args.again || args.from_line.is_some();
    let source = match counts_anyway {
        true => new_idempotency_key(),
        // Another input may begin with the same rows.
        false => hash_file(&text).map_err(|error| file_failure(&args.file, &error))?,
    };
    let target = format!("{:032x}{source}", xxh3_128(target.as_bytes()));
    let from_line = args.from_line.unwrap_or_default();
    let name = if size.is_some() { args.file.clone() } else { PathBuf::from("import") };
    let mut import = Import {
        client: &client,
        path: format!("{path}/scores"),
        season: if args.all_time_only { Some(ALL_TIME_ONLY) } else { args.season.as_deref() },
        begun: cluster.commit_index,
        note: size.map(|_| path_with_suffix(&args.file, ".import")),
        done: ImportProgress { target, from_line, ..ImportProgress::default() },
        counts_anyway,
        version,
        is_continued: false,
        is_refused_for_good: false,
        bad: BadRowsFile::new(path_with_suffix(&name, REFUSED)),
        bar,
    };
    let input = import.bar.wrap_read(text);
    let ended = match import.load_progress(args.from_line) {
        Ok(before) => import.run(input, hints, before).await,
        Err(failure) => Err(failure),
    };
    import.bar.finish_and_clear();
    import.print_summary(ended, &name)?;
    let ImportProgress { counted, refused, .. } = import.done;
    if counted == 0 && refused > survey.refused {
        tell("the same input gets the same refusals: after a change of rules or bans, add --again");
    }
    check_refusals(counted, refused, args.strict)
}

/// Checks with a read that the board has the season. The refusal of a batch would be recorded under
/// its key, and repeated after the season has begun. One that has ended passes: the keys say which
/// rows have counted in it.
async fn check_season_begun(
    client: &Client,
    board_path: &str,
    season: Option<&str>,
) -> Result<(), Failure> {
    // A node explains why an alias is not allowed.
    let is_name =
        |it: &&str| SeasonName::new(it).is_ok() || it.starts_with(|c: char| c.is_ascii_digit());
    let Some(season) = season.filter(is_name) else { return Ok(()) };
    if fetch_season_names(client, board_path).await?.iter().any(|it| it == season) {
        return Ok(());
    }
    let message = format!(
        "the board has no season {season}, so nothing was submitted now. If it is still to come, run \
         the command again then; `leaderboard seasons list` has the names"
    );
    Err(Failure { exit_code: FAILED, message: sanitize(&message) })
}

fn check_refusals(counted: u64, refused: u64, is_strict: bool) -> Result<(), Failure> {
    if !is_failure(counted, refused, is_strict) {
        return Ok(());
    }
    let why = if counted == 0 { "all rows are refused" } else { "--strict allows no refused row" };
    Err(Failure { exit_code: FAILED, message: why.to_owned() })
}

fn hash_file(mut file: &File) -> io::Result<String> {
    let (mut hash, mut piece) = (Xxh3::new(), vec![0; 256 << 10]);
    loop {
        match file.read(&mut piece)? {
            0 => return file.rewind().map(|()| format!("{:032x}", hash.digest128())),
            read => hash.update(&piece[..read]),
        }
    }
}

/// An import that is under way.
struct Import<'a> {
    client: &'a Client,
    version: source::FileVersion,
    path: String,
    season: Option<&'a str>,
    /// The log index of the cluster when the command began.
    begun: u64,
    /// The file that notes how far it is.
    note: Option<PathBuf>,
    done: ImportProgress,
    /// The rows count also if an earlier import has brought them, so the keys are random.
    counts_anyway: bool,
    is_continued: bool,
    /// The cluster has recorded the refusal of a batch, so the same command cannot continue.
    is_refused_for_good: bool,
    bad: BadRowsFile,
    bar: ProgressBar,
}

/// Consecutive rows that are submitted together.
struct Batch {
    rows: Vec<Row>,
    json: Vec<u8>,
    writer: Writer,
}

impl Batch {
    fn new() -> Self {
        let mut json = b"{\"scores\":".to_vec();
        let writer = Writer::new(Format::Json, true, &mut json);
        Self { rows: Vec::new(), json, writer }
    }

    fn push(&mut self, row: Row) {
        let metadata = row.metadata.as_deref();
        self.writer.write_row(&row.player, row.score, metadata, &mut self.json);
        self.rows.push(row);
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= sim::cluster_knob("rows in a batch of an import", SCORES_MAX, 2)
            || self.json.len() >= BATCH_BYTES_MAX
    }

    /// The rows, and the request with them.
    fn finish(self, season: Option<&str>) -> (Vec<Row>, Bytes) {
        let Self { rows, mut json, writer } = self;
        writer.finish(&mut json);
        if season == Some(ALL_TIME_ONLY) {
            json.extend_from_slice(b",\"all_time_only\":true");
        } else if let Some(season) = season {
            json.extend_from_slice(format!(",\"season\":{}", json!(season)).as_bytes());
        }
        json.push(b'}');
        (rows, json.into())
    }
}

impl Checkpoint {
    /// The place after these rows.
    fn advanced_by(&self, rows: &[Row], request: &Bytes, target: &str) -> Self {
        let mut hash = Xxh3::new();
        hash.update(target.as_bytes());
        hash.update(self.hash.as_bytes());
        hash.update(request);
        Self {
            rows: self.rows + rows.len() as u64,
            line: rows.last().map_or(self.line, |row| row.line),
            hash: format!("{:032x}", hash.digest128()),
        }
    }

    fn idempotency_key(&self) -> String {
        format!("import-{}", self.hash)
    }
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

impl Import<'_> {
    /// The import that this one continues, if one was interrupted.
    fn load_progress(&mut self, from_line: Option<u64>) -> Result<Option<ImportProgress>, Failure> {
        let Some(note) = &self.note else { return Ok(None) };
        let before = ImportProgress::read(note)?;
        let before = before.filter(|it| from_line.is_none_or(|line| line == it.from_line));
        match before {
            Some(before) if before.target.starts_with(&self.done.target[..32]) => {
                (self.done.target, self.done.from_line) = (before.target.clone(), before.from_line);
                self.is_continued = true;
                Ok(Some(before).filter(|before| before.place.rows > 0))
            }
            Some(_) => Err(self.mismatched_import_failure()),
            // Otherwise a repetition would not even know the key of the first batch.
            None if self.counts_anyway => self.done.write(note).map(|()| None),
            None => ImportProgress::check_writable(note).map(|()| None),
        }
    }

    /// Submits the rows after those that `before` knows of.
    async fn run(
        &mut self,
        input: impl Read + Seek,
        hints: Hints,
        mut before: Option<ImportProgress>,
    ) -> Result<(), Failure> {
        let from_line = self.done.from_line;
        let fault = |fault: RowError| Failure { exit_code: FAILED, message: fault.to_string() };
        let mut rows = Reader::open(input, hints).map_err(fault)?;
        self.bad.scale = rows.scale();
        let mut batch = Batch::new();
        loop {
            let next = rows.next();
            let is_over = next.is_none();
            match next {
                Some(Ok(row)) if row.line >= from_line => batch.push(row),
                Some(Err(RowError::Row(row))) if before.is_none() && row.line >= from_line => {
                    self.bad.add(&row, &mut self.done)?;
                }
                Some(Ok(_) | Err(RowError::Row(_))) | None => {}
                Some(Err(other)) => return Err(fault(other)),
            }
            if batch.is_full() || is_over && !batch.rows.is_empty() {
                let (rows, request) =
                    std::mem::replace(&mut batch, Batch::new()).finish(self.season);
                let place = self.done.place.advanced_by(&rows, &request, &self.done.target);
                match &before {
                    Some(it) if place.rows < it.place.rows => self.done.place = place,
                    Some(it) if place == it.place => {
                        self.check_idempotency_key_retained(it).await?;
                        self.done = it.clone();
                        before = None;
                    }
                    Some(before) => return Err(changed_file_failure(&before.place)),
                    None => self.submit(&rows, request, place).await?,
                }
            }
            if is_over {
                return before.map_or(Ok(()), |before| Err(changed_file_failure(&before.place)));
            }
        }
    }

    /// Submits the rows, and notes the results.
    async fn submit(
        &mut self,
        rows: &[Row],
        request: Bytes,
        place: Checkpoint,
    ) -> Result<(), Failure> {
        self.version.check()?;
        if self.note.is_none() && !self.counts_anyway && self.done.place.rows == 0 {
            self.check_not_piped_by_older_release(rows, &request).await?;
        }
        self.check_parse_options_unchanged(&place).await?;
        let said = match self.send_with_retries(request, &place.idempotency_key()).await {
            Err(RequestError::Refused(refusal)) if refusal.code == "season_over" => {
                return Err(self.give_up_after_season_end(rows));
            }
            Err(request_error) if request_error.is_key_expired() => {
                return Err(self.give_up_after_key_expiry(rows));
            }
            said => said.map_err(|error| error.into_failure(self.client.guessing))?,
        };
        let Results { results } =
            serde_json::from_slice(&said).map_err(|_| unexpected_response())?;
        for (row, settled) in rows.iter().zip(results) {
            if let Some(Reason { detail }) = settled.error {
                self.bad.add(&row.refuse(&detail), &mut self.done)?;
            } else {
                self.done.counted += 1;
                let is_old = settled.index.is_some_and(|index| index <= self.begun);
                self.done.repeated += u64::from(is_old);
            }
        }
        self.done.place = place;
        self.note.as_deref().map_or(Ok(()), |note| self.done.write(note))
    }

    /// The failure for a batch that the season has refused. Another key is not chosen silently: a
    /// repetition of the command would choose one too, and count the rows twice.
    fn give_up_after_season_end(&mut self, rows: &[Row]) -> Failure {
        self.is_refused_for_good = true;
        if let Some(note) = self.note.as_ref().filter(|_| self.done.place.rows == 0) {
            // Otherwise the same --from-line would continue with the refused key.
            let _ = fs::remove_file(note);
        }
        let line = rows.first().map_or(1, |row| row.line);
        let message = format!(
            "the season was not open for the rows from line {line} on, and the same command always \
             gets this refusal. When it is open, import them with --from-line {line}, unless you have \
             done so already"
        );
        Failure { exit_code: FAILED, message }
    }

    /// The failure for a batch that may have counted under a key that the cluster has dropped.
    fn give_up_after_key_expiry(&mut self, rows: &[Row]) -> Failure {
        self.is_refused_for_good = true;
        let (line, count) = (rows.first().map_or(1, |row| row.line), rows.len());
        let message = format!(
            "the cluster does not remember whether the {count} rows from line {line} on have counted. \
             See which are on the board, and choose where to go on with --from-line"
        );
        Failure { exit_code: FAILED, message }
    }

    /// Checks that release 0.1.1 has not imported piped input that begins with this first batch. Its
    /// keys lack the hash of the whole input, so the rows would count again.
    async fn check_not_piped_by_older_release(
        &self,
        rows: &[Row],
        request: &Bytes,
    ) -> Result<(), Failure> {
        let older = Checkpoint::default().advanced_by(rows, request, &self.done.target[..32]);
        if !self.probe_idempotency_key_conflict(&older.idempotency_key(), &older.hash).await? {
            return Ok(());
        }
        let message = "an older program has imported input that begins with the same rows, so they \
                       could count twice. Finish that import with the older program, or name the \
                       first line that is not on the board with --from-line; --again counts all";
        Err(Failure { exit_code: FAILED, message: message.to_owned() })
    }

    /// Sends a batch until a node has decided it, also through a restart of the cluster.
    async fn send_with_retries(&self, request: Bytes, key: &str) -> Result<Bytes, RequestError> {
        let policy = RetryPolicy::UntilAnswered;
        let begin = Instant::now();
        let write = KeyedWrite::new(key).of_import(&self.done.target, self.done.counted);
        let mut is_waiting = false;
        loop {
            let sent = self.client.try_endpoints(policy, |endpoint, limit| {
                let request = Some(request.clone());
                self.client.request_raw(
                    endpoint,
                    &Method::POST,
                    &self.path,
                    request,
                    Some(&write),
                    limit,
                )
            });
            match sent.await {
                Err(request_error)
                    if policy.should_retry(&request_error) && begin.elapsed() < RETRY_TIMEOUT =>
                {
                    if !std::mem::replace(&mut is_waiting, true) {
                        let (limit, why) = (RETRY_TIMEOUT.as_secs(), request_error.reason());
                        tell(&format!("waiting up to {limit} s for the cluster: {why}"));
                    }
                    tokio::time::sleep(PAUSE).await;
                }
                sent => return sent,
            }
        }
    }

    /// Checks that the cluster still knows the last batch that was submitted, so that the next one, which
    /// may have arrived too, cannot count twice.
    async fn check_idempotency_key_retained(&self, before: &ImportProgress) -> Result<(), Failure> {
        let place = &before.place;
        if self.probe_idempotency_key_conflict(&place.idempotency_key(), &place.hash).await? {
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
    async fn check_parse_options_unchanged(&self, next: &Checkpoint) -> Result<(), Failure> {
        let ImportProgress { target, place, .. } = &self.done;
        let file = format!("{target}{}", place.rows);
        let key = format!("import-of-{:032x}", xxh3_128(file.as_bytes()));
        if !self.probe_idempotency_key_conflict(&key, &next.hash).await? {
            return Ok(());
        }
        if self.is_continued {
            return Err(changed_file_failure(place));
        }
        let message = "the file was imported to this board before, with other options. Rows that counted \
                       then would count twice. Use the options of before; or --again, if none counted, or \
                       all should count again";
        Err(Failure { exit_code: FAILED, message: message.to_owned() })
    }

    /// Asks under `key`, with a request that contains `name`. True if the key was used for something
    /// else; otherwise the cluster now remembers this request, which changes nothing: it is for a
    /// season that does not exist.
    async fn probe_idempotency_key_conflict(&self, key: &str, name: &str) -> Result<bool, Failure> {
        let season = format!("no-{name}");
        let probe = json!({ "scores": [{ "player": "-", "score": 0 }], "season": season });
        match self.send_with_retries(probe.to_string().into(), key).await {
            Err(RequestError::Refused(refusal)) if refusal.code == "idempotency_key_reused" => {
                Ok(true)
            }
            Err(RequestError::Refused(refusal)) if refusal.code == "season_over" => Ok(false),
            Err(request_error) => Err(request_error.into_failure(self.client.guessing)),
            Ok(_) => Err(unexpected_response()),
        }
    }

    fn progress_file_name(&self) -> String {
        self.note.as_ref().map(|note| note.display().to_string()).unwrap_or_default()
    }

    fn mismatched_import_failure(&self) -> Failure {
        let message = format!(
            "{} is from an unfinished import of this file to another board or season. Finish that \
             one first, or delete this note to give it up",
            self.progress_file_name()
        );
        Failure { exit_code: BAD_USAGE, message }
    }

    /// Says what has counted, and what to do about the rest.
    fn print_summary(&mut self, ended: Result<(), Failure>, file: &Path) -> Result<(), Failure> {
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
        if let Some(note) = &self.note {
            let _ = fs::remove_file(note);
        }
        // After an interruption, they are those that this import had submitted before it.
        let earlier = if self.is_continued { 0 } else { repeated };
        let counted = counted - earlier;
        print_line(&format!("{}: {counted} counted, {refused} refused", file.display()));
        if refused > 0 {
            tell(&format!(
                "{} lists the refused rows with the reasons: correct them there, and import it",
                self.bad.path.display()
            ));
        }
        if let Some(renamed) = renamed {
            tell(&format!("the imported list is now {}", renamed.display()));
        }
        if earlier > 0 {
            tell(&format!(
                "{earlier} of the rows had counted in an earlier import, and did not count again; \
                 with --again, they do"
            ));
        }
        Ok(())
    }
}
