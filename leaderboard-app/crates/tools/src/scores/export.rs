//! `leaderboard export`: writes a ranking to a file.

use std::fs::File;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum as _};
use leaderboard_app_score_files::{Format, Inclusion, Input, Options, Survey};

use super::input::parse_name;
use super::requests::percent_encode;
use super::style::ScoreStyle;
use crate::client::args::EndpointArgs;
use crate::client::download::{BUFFER_BYTES, ORDINARY, download, download_to_stdout};
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::{print_line, print_progress};

pub(crate) const EXPORT_HELP: &str = "\
The file has all players at one moment, best first, also while scores come in.
`leaderboard import` reads it again: the same players, scores and metadata, and the
same order among equal scores. The scores are in stored units, so on a board with
decimals the import needs --scale 1.

Examples:
  leaderboard export race race.csv
  leaderboard export race spring.json --season spring
  leaderboard export race prizes.csv --season spring --ranks --names
  leaderboard export race | head -11";

/// Options of `leaderboard export`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ExportArgs {
    /// The board
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    board: String,
    /// File to create; it must not exist yet. `-` is standard output
    #[arg(value_name = "FILE", default_value = "-")]
    file: PathBuf,
    /// Season to export: day, week, month, current, or the name of an open or ended season
    /// [default: all time]
    #[arg(long, value_name = "SEASON")]
    season: Option<String>,
    /// Format of the file [default: by its extension, else csv]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Write CSV or TSV for a spreadsheet program, so that it keeps accents, leading zeros and long
    /// numeric names
    #[arg(long)]
    spreadsheet: bool,
    /// Add the column `rank`
    #[arg(long)]
    ranks: bool,
    /// Add the column `display_name`
    #[arg(long)]
    names: bool,
    /// How much of the output may wait in memory, for tests
    #[arg(long, value_name = "BYTES", default_value_t = BUFFER_BYTES, hide = true)]
    buffer_bytes: usize,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

pub(crate) async fn export(args: &ExportArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let extension = args.file.extension().and_then(|it| it.to_str()).unwrap_or_default();
    let by_extension = match &*extension.to_lowercase() {
        "tsv" | "tab" => Format::Tsv,
        "json" => Format::Json,
        "jsonl" | "ndjson" => Format::Jsonl,
        "xlsx" | "xls" | "ods" if args.format.is_none() => {
            let message = format!(
                "cannot write {}: choose a name that ends with .csv, and --spreadsheet",
                args.file.display()
            );
            return Err(Failure { exit_code: BAD_USAGE, message });
        }
        _ => Format::Csv,
    };
    let format = args.format.unwrap_or(by_extension);
    if format == Format::Redis {
        let message = "--format redis is only for import: use csv, tsv, json or jsonl".to_owned();
        return Err(Failure { exit_code: BAD_USAGE, message });
    }
    let season = args.season.as_deref().map(|season| format!("&season={}", percent_encode(season)));
    let path = format!(
        "/v1/boards/{}/export?format={}{}{}{}{}",
        percent_encode(&args.board),
        format.to_possible_value().expect("none is hidden").get_name(),
        season.unwrap_or_default(),
        if args.spreadsheet { "&spreadsheet=true" } else { "" },
        if args.ranks { "&ranks=true" } else { "" },
        if args.names { "&names=true" } else { "" },
    );
    let is_to_stdout = args.file == Path::new("-");
    let exported = if is_to_stdout {
        download_to_stdout(&client, &path, true, args.buffer_bytes).await
    } else {
        download(&client, &path, &args.file, ORDINARY, |file| verify_export(file, format)).await
    };
    exported.map_err(|request_error| request_error.into_failure(client.guessing))?;
    if ScoreStyle::fetch(&client, &args.board).await.has_decimals() {
        let print = if is_to_stdout { print_progress } else { print_line };
        print(
            "the scores are in stored units: import them with --scale 1, or with --scale 10 into a \
             board with one more decimal",
        );
    }
    Ok(())
}

/// Reads the file as an import would, and counts the players.
fn verify_export(file: &Path, format: Format) -> Result<String, Failure> {
    let failed = |why: String| Failure {
        exit_code: FAILED,
        message: format!("the file could not be read again: {why}"),
    };
    let opened = File::open(file).map_err(|error| failed(error.to_string()))?;
    let mut players = 0;
    if opened.metadata().is_ok_and(|file| file.len() > 0) {
        let mut options = Options::default();
        options.format = Some(format);
        // Every row is a player, even one whose score happens to be the sum of the others.
        options.totals = Some(Inclusion::Keep);
        let mut bad = None;
        let survey = Survey::read(Input::Text(opened), options, |row| {
            // A sealed season has a row without a name for each erased player.
            bad = bad.take().or(row.err().filter(|row| !row.player.is_empty()));
        });
        let survey = survey.map_err(|fault| failed(fault.to_string()))?;
        if let Some(row) = bad {
            return Err(failed(format!("line {}: {}", row.line, row.why)));
        }
        players = survey.rows + survey.refused;
    }
    Ok(format!("{players} player{}", if players == 1 { "" } else { "s" }))
}
