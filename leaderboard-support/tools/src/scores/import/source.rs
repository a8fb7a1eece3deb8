//! The file of an import, and how it is read. It is surveyed as a whole before anything counts.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, IsTerminal as _, Read as _, Seek as _};
use std::path::Path;
use std::time::SystemTime;

use clap::Args;
use leaderboard_app_score_files::{DecimalMark, Format, Hints, Scale, Separator, Survey};

use super::checkpoint::file_failure;
use super::workbook;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::table::format_table;
use crate::output::{print_line, print_progress as tell, progress};

/// Maximum bytes from a pipe, which are kept in a temporary file.
const PIPED_BYTES_MAX: u64 = 16 << 30;

/// The options that say how to read a file.
#[derive(Clone, Debug, Args)]
pub(super) struct ReadingArgs {
    /// Format of the file [default: detected from the content]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Encoding of the file, such as windows-1252 or shift_jis [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The decimal mark of the file. It decides whether 1.234 and 1,234 are fractions or whole
    /// numbers
    #[arg(long, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Multiply all scores by this power of ten. With 1000, both 83.456 and the time 1:23.456
    /// become 83456
    #[arg(long, value_name = "FACTOR")]
    scale: Option<Scale>,
    /// The column with the player: its name, or its number from 1
    #[arg(long, value_name = "COLUMN")]
    player_column: Option<String>,
    /// The column with the score: its name, or its number from 1
    #[arg(long, value_name = "COLUMN")]
    score_column: Option<String>,
    /// Separator between the cells of a line [default: detected from the content]
    #[arg(long, value_name = "NAME")]
    separator: Option<Separator>,
    /// In a JSON file with several lists, the path of the list or object that has the rows, such as
    /// levels.easy
    #[arg(long, value_name = "PATH")]
    list: Option<String>,
    /// In an Excel workbook with several sheets, the sheet to read
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
}

/// A text that has only one reading.
pub(super) struct Source {
    /// At its beginning.
    pub(super) text: File,
    pub(super) hints: Hints,
    pub(super) survey: Survey,
    pub(super) version: FileVersion,
}

/// The length of an open file and the time of its last change, when it was surveyed.
pub(super) struct FileVersion(File, (u64, SystemTime));

impl FileVersion {
    fn stamp(file: &File) -> io::Result<(u64, SystemTime)> {
        file.metadata().and_then(|it| Ok((it.len(), it.modified()?)))
    }

    /// Fails if the file may have rows that were not surveyed.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if Self::stamp(&self.0).is_ok_and(|stamp| stamp == self.1) {
            return Ok(());
        }
        let message = "the file has changed during the import: import a copy that nobody writes to"
            .to_owned();
        Err(Failure { exit_code: FAILED, message })
    }
}

impl Source {
    /// Reads all of the file, and says how.
    pub(super) fn open(
        path: &Path,
        args: &ReadingArgs,
        board_scale: Option<Scale>,
    ) -> Result<Self, Failure> {
        let ReadingArgs { format, encoding, decimal_mark, scale, separator, list, .. } =
            args.clone();
        let (player_column, score_column) = (args.player_column.clone(), args.score_column.clone());
        let mut hints = Hints {
            format,
            encoding,
            decimal_mark,
            player_column,
            score_column,
            scale,
            board_scale,
            separator,
            list,
        };
        let failed = |error: io::Error| file_failure(path, &error);
        let mut text = open_seekable(path).map_err(failed)?;
        let mut magic = [0; 4];
        let is_workbook = text.read_exact(&mut magic).is_ok() && magic == workbook::MAGIC;
        let mut sheet = None;
        if is_workbook {
            let mut to = BufWriter::new(tempfile::tempfile().map_err(failed)?);
            let name = workbook::convert(
                BufReader::new(text),
                args.sheet.as_deref(),
                decimal_mark,
                &mut to,
            );
            sheet = Some(name.map_err(|why| {
                let message = format!(
                    "cannot read it as an .xlsx workbook: {why}. Or save the scores as CSV"
                );
                Failure { exit_code: FAILED, message: sanitize(&message) }
            })?);
            text = to.into_inner().map_err(|error| failed(error.into_error()))?;
            (hints.format, hints.separator, hints.encoding) = (Some(Format::Tsv), None, None);
        } else if args.sheet.is_some() {
            let message = "--sheet is only for .xlsx workbooks".to_owned();
            return Err(Failure { exit_code: BAD_USAGE, message });
        }
        text.rewind().map_err(failed)?;
        let version = FileVersion(
            text.try_clone().map_err(failed)?,
            FileVersion::stamp(&text).map_err(failed)?,
        );
        let bar =
            progress::byte_progress_bar("reading", text.metadata().ok().map(|file| file.len()));
        let survey = Survey::of(bar.wrap_read(&text), hints.clone(), drop);
        bar.finish_and_clear();
        let survey =
            survey.map_err(|stop| Failure { exit_code: FAILED, message: stop.to_string() })?;
        text.rewind().map_err(failed)?;
        hints.scale = survey.scale;
        let sheet = sheet.map(|name| format!("the sheet {name:?}"));
        tell(&format!(
            "read as {}",
            survey.reading.replacen("TSV", sheet.as_deref().unwrap_or("TSV"), 1)
        ));
        Ok(Self { text, hints, survey, version })
    }

    /// Shows what an import would submit.
    pub(super) fn print_preview(&self, name: &Path) {
        let Survey { first_rows, first_refused, rows, refused, .. } = &self.survey;
        let first = first_rows.iter();
        let first =
            first.map(|it| vec![it.line.to_string(), it.player.clone(), it.score.to_string()]);
        print_line(&format_table(&["LINE", "PLAYER", "SCORE"], &first.collect::<Vec<_>>()));
        print_line(&format!(
            "{}: {rows} to submit, {refused} refused; nothing was written",
            name.display()
        ));
        if let Some(row) = first_refused {
            tell(&format!("the first refused row is in line {}: {}", row.line, sanitize(&row.why)));
        }
    }
}

/// The file, or a copy of it if it can be read only once.
fn open_seekable(path: &Path) -> io::Result<File> {
    let pipe: Box<dyn io::Read> = if path == Path::new("-") {
        if io::stdin().is_terminal() {
            tell("reading from the terminal; Ctrl-D ends the input");
        }
        Box::new(io::stdin())
    } else {
        let file = File::open(path)?;
        if file.metadata()?.is_file() {
            return Ok(file);
        }
        Box::new(file)
    };
    let mut copy = tempfile::tempfile()?;
    if io::copy(&mut pipe.take(PIPED_BYTES_MAX + 1), &mut copy)? > PIPED_BYTES_MAX {
        let why = format!("it has more than {} GiB: save it as a file", PIPED_BYTES_MAX >> 30);
        return Err(io::Error::other(why));
    }
    copy.rewind()?;
    Ok(copy)
}
