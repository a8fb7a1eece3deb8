//! The file of an import, and how it is read. It is surveyed as a whole before anything counts.

mod legacy;

use std::fs::File;
use std::io::{self, BufReader, IsTerminal as _, Read as _, Seek as _};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use clap::{Args, ValueEnum};
use indicatif::ProgressBar;
use leaderboard_app_score_files::{
    BadRow, DISPLAY_NAME_COLUMN, DecimalMark, Format, Gaps, Inclusion, Input, Options, Quoting,
    Reader, Row, RowError, Scale, Separator, Sheet, Survey, Times,
};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::board::Board;
use super::checkpoint::file_failure;
use crate::client::download::temporary_directory;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_progress as tell, progress};

/// Maximum bytes from a pipe, which are kept in a temporary file.
const PIPED_BYTES_MAX: u64 = 16 << 30;

/// How much of a text is kept to find its first batch again.
const HEAD_BYTES: u64 = 4 << 20;

/// The options that say how to read a file.
#[derive(Clone, Debug, Args)]
pub(super) struct ReadingArgs {
    /// Format of the file [default: detected from the content]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Encoding of the file, such as windows-1252 or shift_jis [default: UTF-8, or UTF-16 with a byte order mark]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The decimal mark of the file. It decides whether 1.234 and 1,234 are fractions or whole
    /// numbers
    #[arg(long, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Multiply all scores by this power of ten. With 1000, both 83.456 and the time 1:23.456
    /// become 83456. The board does not remember it: for fractions, give the board --decimals
    #[arg(long, value_name = "FACTOR")]
    scale: Option<Scale>,
    /// The column with the player: its name, or its number from 1. Join several columns with +, as
    /// in First+Last
    #[arg(long, value_name = "COLUMN")]
    player_column: Option<String>,
    /// The column with the score: its name, or its number from 1
    #[arg(long, value_name = "COLUMN")]
    score_column: Option<String>,
    /// Also set the players' display names from this column: its name, or its number from 1
    #[arg(long, value_name = "COLUMN", conflicts_with = "overwrite")]
    pub(super) name_column: Option<String>,
    /// Separator between the cells of a line. Colon, equals, dash and space cut a line only in two:
    /// a player and a score. A dash needs a space on each side [default: detected from the content]
    #[arg(long, value_name = "NAME")]
    separator: Option<Separator>,
    /// In a JSON file with several lists, the path of the list or object that has the rows, such as
    /// levels.easy
    #[arg(long, value_name = "PATH")]
    list: Option<String>,
    /// In an Excel workbook with several sheets, the sheet to read
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Round scores that have more decimals than the board or --scale keeps
    #[arg(long)]
    round: bool,
    /// The units of the parts of a time [default: detected from the column]
    #[arg(long, value_name = "UNITS")]
    times: Option<Times>,
    /// Whether a score such as +4.2 is a gap to the winner
    #[arg(long, value_name = "ACTION")]
    gaps: Option<Gaps>,
    /// Skip the rows that sum up other rows, or keep them as players
    #[arg(long, value_name = "ACTION")]
    totals: Option<Inclusion>,
    /// Skip the hidden rows and columns of a workbook, or keep them
    #[arg(long, value_name = "ACTION")]
    hidden: Option<Inclusion>,
    /// The number of lines above the first row of a table [default: detected from the content]
    #[arg(long, value_name = "COUNT")]
    header_lines: Option<u64>,
}

impl ReadingArgs {
    fn options(&self, board: &Board) -> Options {
        let mut options = Options::default();
        options.quoting = Quoting::Shell;
        (options.format, options.separator) = (self.format, self.separator);
        (options.encoding, options.list) = (self.encoding.clone(), self.list.clone());
        options.player_column.clone_from(&self.player_column);
        options.score_column.clone_from(&self.score_column);
        options.name_column.clone_from(&self.name_column);
        (options.decimal_mark, options.scale) = (self.decimal_mark, self.scale);
        options.board_scale = board.style.scale();
        // A dry run may not have reached the board.
        options.board_name = Some(board.name.clone()).filter(|name| !name.is_empty());
        options.board_has_scores = board.has_players();
        (options.round, options.times, options.gaps) = (self.round, self.times, self.gaps);
        (options.totals, options.hidden) = (self.totals, self.hidden);
        options.header_lines = self.header_lines;
        options.expects_times = board.style.is_time();
        options
    }
}

/// A file that has only one reading.
pub(super) struct Source {
    pub(super) survey: Survey,
    file: File,
    /// The length of the file and the time of its last change, when it was surveyed.
    stamp: (u64, SystemTime),
    head: Vec<u8>,
    sheet: Option<Arc<Sheet>>,
    options: Options,
}

impl Source {
    /// Reads all of the file, shows `each` row, and says how it was read.
    pub(super) fn open(
        path: &Path,
        args: &ReadingArgs,
        board: &Board,
        each: impl FnMut(Result<Row, BadRow>),
    ) -> Result<Self, Failure> {
        let failed = |error: io::Error| file_failure(path, &error);
        let mut file = open_seekable(path).map_err(failed)?;
        let (stamp, mut head) = (stamp(&file).map_err(failed)?, Vec::new());
        (&file).take(HEAD_BYTES).read_to_end(&mut head).map_err(failed)?;
        file.rewind().map_err(failed)?;
        let read = || Sheet::read(BufReader::new(&file), args.sheet.as_deref()).map(Arc::new);
        let sheet = head.starts_with(&Sheet::MAGIC).then(read).transpose().map_err(|why| {
            let message =
                format!("cannot import it as an .xlsx workbook: {why}. Or save the scores as CSV");
            Failure { exit_code: FAILED, message: sanitize(&message) }
        })?;
        if sheet.is_none() && args.sheet.is_some() {
            let message = "--sheet is only for .xlsx workbooks".to_owned();
            return Err(Failure { exit_code: BAD_USAGE, message });
        }
        let options = args.options(board);
        let bar = progress::byte_progress_bar("reading", Some(stamp.0));
        let text = || Input::Text(FileWithBar { file: &file, bar: bar.clone() });
        let input = sheet.clone().map_or_else(text, Input::Sheet);
        let survey = Survey::read(input, options.clone(), each);
        bar.finish_and_clear();
        let survey = survey.map_err(|stop| reading_failure(&stop))?;
        file.rewind().map_err(failed)?;
        tell(&format!("read as {}", survey.reading));
        if let Some(notice) = &survey.namesakes {
            tell(notice);
        }
        Ok(Self { survey, file, stamp, head, sheet, options })
    }

    /// The rows that were surveyed, and a bar that follows them.
    pub(super) fn rows(
        &self,
        what: &'static str,
    ) -> Result<(Reader<impl io::Read>, ProgressBar), Failure> {
        let bar = progress::byte_progress_bar(what, Some(self.stamp.0));
        let text = || Input::Text(FileWithBar { file: &self.file, bar: bar.clone() });
        let input = self.sheet.clone().map_or_else(text, Input::Sheet);
        Ok((self.survey.reread(input).map_err(|stop| reading_failure(&stop))?, bar))
    }

    /// The options, with their values, that the list of refused rows needs to be read as the file was.
    /// That list is CSV with columns of its own, and remembers the scale.
    pub(super) fn options_for_refused_rows(&self) -> Vec<(&'static str, String)> {
        let Options { decimal_mark, times, gaps, .. } = self.options;

        // Sums of gaps and the numbers of a sheet or of JSON are listed with a point, whatever the
        // file's mark is. Without the option, the import of the list asks about an unclear score.
        let has_two_marks = decimal_mark == Some(DecimalMark::Comma)
            && (self.sheet.is_some() || self.survey.is_json || gaps == Some(Gaps::Add));
        let decimal_mark = decimal_mark.filter(|_| !has_two_marks);
        // The winner to whom a gap would be added is not in the list.
        let gaps = gaps.filter(|gaps| *gaps == Gaps::Keep);

        let named = [
            ("--decimal-mark", decimal_mark.and_then(|mark| mark.to_possible_value())),
            ("--times", times.and_then(|times| times.to_possible_value())),
            ("--gaps", gaps.and_then(|gaps| gaps.to_possible_value())),
        ];
        let given = named.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let mut options: Vec<_> =
            given.map(|(name, value)| (name, value.get_name().to_owned())).collect();
        if self.has_names() {
            options.push(("--name-column", DISPLAY_NAME_COLUMN.to_owned()));
        }
        options
    }

    pub(super) const fn has_names(&self) -> bool {
        self.options.name_column.is_some()
    }

    pub(super) const fn rounds(&self) -> bool {
        self.options.round
    }

    /// Fails if the file may have rows that were not surveyed.
    pub(super) fn check_unchanged(&self) -> Result<(), Failure> {
        if self.sheet.is_some() || stamp(&self.file).is_ok_and(|stamp| stamp == self.stamp) {
            return Ok(());
        }
        let message = "the file has changed during the import: import a copy that nobody writes to";
        Err(Failure { exit_code: FAILED, message: message.to_owned() })
    }

    /// The hash of the content, which is a part of the idempotency keys.
    pub(super) fn hash(&self) -> io::Result<String> {
        if let Some(sheet) = &self.sheet {
            return Ok(format!("{:032x}", xxh3_128(&sheet.fingerprint(self.mark()))));
        }
        let (mut file, mut hash, mut piece) = (&self.file, Xxh3::new(), vec![0; 256 << 10]);
        loop {
            match file.read(&mut piece)? {
                0 => return file.rewind().map(|()| format!("{:032x}", hash.digest128())),
                read => hash.update(&piece[..read]),
            }
        }
    }

    /// A sheet with fractions has another hash under the other `--decimal-mark`.
    pub(super) fn hash_with_other_mark(&self) -> Option<String> {
        let sheet = self.sheet.as_ref()?;
        let [point, comma] =
            [DecimalMark::Point, DecimalMark::Comma].map(|it| xxh3_128(&sheet.fingerprint(it)));
        let other = if self.mark() == DecimalMark::Point { comma } else { point };
        (point != comma).then(|| format!("{other:032x}"))
    }

    fn mark(&self) -> DecimalMark {
        self.options.decimal_mark.unwrap_or(DecimalMark::Point)
    }
}

/// The bar shows the position in the file. With `wrap_read`, it would not go back after a seek.
struct FileWithBar<'a> {
    file: &'a File,
    bar: ProgressBar,
}

impl io::Read for FileWithBar<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer).inspect(|&bytes| self.bar.inc(bytes as u64))
    }
}

impl io::Seek for FileWithBar<'_> {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.file.seek(to).inspect(|&position| self.bar.set_position(position))
    }
}

pub(super) fn reading_failure(stop: &RowError) -> Failure {
    Failure { exit_code: FAILED, message: stop.to_string() }
}

fn stamp(file: &File) -> io::Result<(u64, SystemTime)> {
    file.metadata().and_then(|it| Ok((it.len(), it.modified()?)))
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
    let advise = |error: io::Error| {
        let advice = "Piped input is kept in a temporary file: set TMPDIR to a writable directory";
        io::Error::other(format!("{error}. {advice} with enough room"))
    };
    let mut copy = tempfile::tempfile_in(temporary_directory()).map_err(advise)?;
    if io::copy(&mut pipe.take(PIPED_BYTES_MAX + 1), &mut copy).map_err(advise)? > PIPED_BYTES_MAX {
        let why = format!("it has more than {} GiB: save it as a file", PIPED_BYTES_MAX >> 30);
        return Err(io::Error::other(why));
    }
    copy.rewind()?;
    Ok(copy)
}
