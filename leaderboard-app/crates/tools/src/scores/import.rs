//! `leaderboard import`: submits the scores of a file, each row once.
//!
//! The rows go in batches. The idempotency key of a batch is a hash of the board, the file, and all
//! rows up to the end of the batch, so that a repeated import sends the same keys, whatever its
//! season. The `checkpoint` file says which batches need not be sent again.

use std::path::PathBuf;
use std::{fs, io};

use clap::Args;
use leaderboard_app_http::routes;
use leaderboard_app_score_files::RowError;
use leaderboard_app_state::log::command::ALL_TIME_ONLY;
use leaderboard_app_state::rules::SeasonName;

use super::input::parse_name;
use super::requests::new_idempotency_key;
use crate::client::args::EndpointArgs;
use crate::exit::{ALREADY_COUNTED, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::print_progress as tell;

mod batch;
mod board;
mod checkpoint;
mod dry_run;
mod names;
mod overwrite;
mod preview;
mod retry;
mod source;
mod submission;
use board::Board;
use checkpoint::{BadRowsFile, ImportProgress, NOTE, file_failure, path_with_suffix};
use names::NameCounts;
use preview::{Extremes, check_refusals};
use source::{ReadingArgs, Source};
use submission::{Import, REFUSED};

pub(crate) const IMPORT_HELP: &str = "\
The file is CSV, TSV, .xlsx, JSON, JSON lines, `name: score` lines, or what `redis-cli
zrange KEY 0 -1 withscores` prints. If it can be read in two ways, nothing counts, and
the message names the option that decides. Scores count by the rules of the board, in
the order of the file. Rows that cannot count are listed in FILE.refused.csv; correct
them there, and run the command that is printed.

With --name-column, each row that counts also sets its player's display name, unless
the cell is empty or a moderator has locked the name. A refused name is printed, and
its score counts.

An import into a board that sums and has scores needs --add. After an interruption,
run the same command again: it continues, and no row counts twice.

To correct a file that has counted, undo its import with the command that it has
printed, and import the corrected file. For a file of totals, or without a continuous
backup, use --overwrite. It shows the scores that differ from the file, asks, and then
sets them in one ranking, whatever other files have brought. It lists its refused rows
on the screen, and fails if a score has changed since it was shown. It writes nothing
if a row cannot be read, and adds no player to a board with a capacity.

Exit codes: 0 done, 1 failed, 2 bad usage, 5 every row had counted in an earlier
import of the same file, 6 all rows are refused.

Examples:
  leaderboard import race scores.csv --dry-run
  leaderboard import race totals.csv --overwrite
  leaderboard import race players.csv --player-column id --name-column nickname
  leaderboard import race laps.xlsx --sheet Final
  leaderboard import race export.csv --encoding windows-1252 \\
      --score-column Punkte
  redis-cli zrevrange race 0 -1 withscores | leaderboard import race -";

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
    /// Add the rows to a board that sums and has scores. Each row is added to its player's score,
    /// also a row that was in an earlier file
    #[arg(long)]
    add: bool,
    /// Give the players of the file its scores, whatever they have now, in the ranking of all time or
    /// in that of --season. Needs the scope `moderate`
    #[arg(long, conflicts_with_all = ["add", "again", "from_line", "all_time_only"])]
    overwrite: bool,
    /// With --overwrite, don't ask for confirmation
    #[arg(short, long, requires = "overwrite")]
    yes: bool,
    /// Submit nothing: show how the file is read, its first rows, and how many rows would be
    /// refused. Uses the rules of the board if the cluster answers
    #[arg(long)]
    dry_run: bool,
    /// Fail if any row or display name is refused. If a row cannot be read, nothing is submitted, except with
    /// --from-line. If the board refuses a row, the other rows still count
    #[arg(long)]
    strict: bool,
    /// Count the scores only while this season is open, such as 2026-W51. With --overwrite, the
    /// season to correct, which may have ended
    #[arg(long, value_name = "NAME")]
    season: Option<String>,
    /// Count the scores in the ranking of all time only, and in no season: for old data
    #[arg(long, conflicts_with = "season")]
    all_time_only: bool,
    /// Begin at this line of the file. The rows from there on count even if an earlier import has
    /// counted them
    #[arg(long, value_name = "LINE")]
    from_line: Option<u64>,
    /// Count all rows, even if an earlier import of this file has counted them
    #[arg(long)]
    again: bool,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

pub(crate) async fn import(args: &ImportArgs) -> Result<(), Failure> {
    if args.file.is_dir() {
        return Err(file_failure(&args.file, &io::ErrorKind::IsADirectory.into()));
    }
    if args.overwrite {
        return overwrite::overwrite(args).await;
    }
    if args.dry_run {
        return dry_run::dry_run(args).await;
    }
    if args.season.as_deref() == Some(ALL_TIME_ONLY) {
        let message =
            "--season needs the name of a season; --all-time-only counts in none".to_owned();
        return Err(Failure { exit_code: FAILED, message });
    }
    let client = args.endpoints.client()?.with_pool_size(1);
    // First, so that all further requests go to one cluster.
    client.with_purpose(&routes::IMPORT).fetch_any_view().await?;
    let board = Board::fetch(&client, &args.board).await?;
    let begun = client.latest_index();
    check_season_begun(&board, args.season.as_deref())?;
    let from_line = args.from_line.unwrap_or_default();
    let size = fs::metadata(&args.file).ok().filter(fs::Metadata::is_file).map(|file| file.len());
    let name = if size.is_some() { args.file.clone() } else { PathBuf::from("import") };
    let source = survey_file(args, &board)?;
    let counts_anyway = args.again || args.from_line.is_some();
    let content = match counts_anyway {
        true => new_idempotency_key(),
        // Another input may begin with the same rows.
        false => source.hash().map_err(|error| file_failure(&args.file, &error))?,
    };
    let target = format!("{}{content}", board.hash(None));
    let all_time_only = args.all_time_only.then_some(ALL_TIME_ONLY);
    let mut import = Import {
        client: &client,
        board: &board,
        season: all_time_only.or(args.season.as_deref()),
        season_in_keys: all_time_only,
        earlier_season: None,
        begun,
        note: size.map(|_| path_with_suffix(&args.file, NOTE)),
        done: ImportProgress {
            target,
            from_line,
            name_column: args.reading.name_column.clone(),
            ..ImportProgress::default()
        },
        noting: None,
        may_add: args.add,
        counts_anyway,
        source: &source,
        is_continued: false,
        is_refused_for_good: false,
        bad: BadRowsFile::new(path_with_suffix(&name, REFUSED)),
        extremes: Extremes::new(board.order, board.style),
    };
    let (rows, bar) = source.rows("importing")?;
    let ended = match import.load_progress(args.from_line) {
        Ok(before) => import.run(rows, before).await,
        Err(failure) => Err(failure),
    };
    bar.finish_and_clear();
    import.print_summary(ended, &name)?;
    let ImportProgress { counted, refused, .. } = import.done;
    if counted == 0 && refused > source.survey.refused {
        tell("the same input gets the same refusals: after a change of rules or bans, add --again");
    }
    check_refusals(counted, refused, args.strict)?;
    import.done.names.check_refusals(args.strict)?;
    if import.has_changed_nothing() { Err(repetition_failure(&board)) } else { Ok(()) }
}

fn repetition_failure(board: &Board) -> Failure {
    let options = if board.sums() { "--again --add" } else { "--again" };
    let message = format!(
        "every row had counted in an earlier import of the same file, so nothing has changed. If \
         these are new results, count them with {options}"
    );
    Failure { exit_code: ALREADY_COUNTED, message }
}

/// Reads the whole file before anything counts.
fn survey_file(args: &ImportArgs, board: &Board) -> Result<Source, Failure> {
    let is_strict = args.strict && args.from_line.is_none();
    let mut names = NameCounts::default();
    let source = Source::open(&args.file, &args.reading, board, |row| {
        if is_strict && let Ok(row) = row {
            names.foresee(&row);
        }
    })?;
    if let Some(row) = source.survey.first_refused.clone().filter(|_| is_strict) {
        let (why, all) = (RowError::Row(row), source.survey.refused);
        let message = format!(
            "{why}. Nothing has counted, because --strict allows no refused row, and there are {all}"
        );
        return Err(Failure { exit_code: FAILED, message });
    }
    names.check_refusals(is_strict).map_err(|failure| Failure {
        message: format!("nothing has counted, because {}", failure.message),
        ..failure
    })?;
    Ok(source)
}

/// Checks with a read that the board has the season. The refusal of a batch would be recorded under
/// its key, and repeated after the season has begun. One that has ended passes: the keys say which
/// rows have counted in it.
fn check_season_begun(board: &Board, season: Option<&str>) -> Result<(), Failure> {
    // A node explains why an alias is not allowed.
    let is_name =
        |it: &&str| SeasonName::new(it).is_ok() || it.starts_with(|c: char| c.is_ascii_digit());
    let Some(season) = season.filter(is_name) else { return Ok(()) };
    if board.season(season).is_some() {
        return Ok(());
    }
    let message = format!(
        "the board has no season {season}, so nothing was submitted now. If it is still to come, run \
         the command again then; `leaderboard seasons list` has the names"
    );
    Err(Failure { exit_code: FAILED, message: sanitize(&message) })
}
