//! Finds the header of a table, and the columns of the player and the score, in its first records.
//!
//! The *header* is all that is above the first row of scores, titles included. A *heading* is the
//! name of one column. `Header::by_names` looks for headings that are known, such as `Points`, or
//! that the user has *chosen* with an option. Failing that, `Header::by_content` guesses from the
//! cells. If several columns fit, the first is taken for the time being and the others are its
//! *rivals*. The choice is then *open*, until a pass over all rows or the user settles it.

use super::census::question_without_rows;
use super::columns::{
    ColumnError, ColumnSelection, Columns, OF_PLAYER, OF_SCORE, list_names, split_joined,
};
use super::headings::{
    is_known_column, is_player_name, is_rank_or_id, may_name_players, may_name_scores,
    normalize_name, normalize_names,
};
use super::number::Scale;
use super::options::Options;
use super::record::{Cell, Record};
use super::{RowError, fatal_error, quoted};

/// The headings of a list of refused rows, which an import writes so that they can be corrected.
pub(crate) const BAD_ROWS_COLUMNS: [&str; 5] = ["line", "reason", "player", "score", "metadata"];

/// The heading of display names in the files that we write.
pub const DISPLAY_NAME_COLUMN: &str = "display_name";

/// In a list of refused rows, the heading of the scores may go on with this text and the scale that
/// they still need, as in `score to scale by 1000`.
pub(crate) const SCALED: &str = " to scale by ";

/// How many records below a header may still belong to it.
const DEPTH_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Header {
    pub columns: Columns,
    /// The last line of the header; 0 if the table has none.
    pub line: u64,
    /// No heading proves that the header ends at `line`, so rows of scores may be skipped with it.
    pub is_guess: bool,
    /// The number of columns.
    pub width: usize,
    /// `Some` if the table is a list of refused rows.
    pub refused_list: Option<RefusedList>,
}

/// A file in which an earlier import has listed the rows that it refused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusedList {
    /// The scale of that import, which the listed scores still need.
    pub scale: Option<Scale>,
}

impl Header {
    /// Finds the first record that has known or chosen headings for both columns. An option may
    /// also choose a column by its number. `None` if no record fits.
    pub(crate) fn by_names(
        records: &[Record],
        options: &Options,
    ) -> Result<Option<Self>, RowError> {
        let selection = ColumnSelection::from_options(options);
        // The first record in which several headings fit equally well, with its line.
        let mut first_tie = None;
        // A chosen year such as `2024` counts as a heading only in a record that has several filled
        // cells, more than any record above.
        let mut most_filled_above = 1;
        for record in records {
            let (line, width, names) = (record.line, record.cells.len(), record.texts());

            // A list of refused rows has fixed columns. The options may name those of the original
            // file, and are ignored.
            if let refused_list @ Some(_) = refused_list(&names) {
                // Their places in `BAD_ROWS_COLUMNS`.
                let (player, score, metadata) = (2, 3, 4);
                let mut columns = Columns::by_position(player, score);
                columns.metadata = Some(metadata);
                columns.names = names;
                return Ok(Some(Self { columns, line, width, refused_list, is_guess: false }));
            }

            // Whether the user has chosen both columns by their numbers.
            let is_by_number = options.player_column.is_some()
                && options.score_column.is_some()
                && chosen(options).all(|it| column_by_number(record, it).is_some());
            let may_be_header = record.filled() > most_filled_above;
            match Columns::from_names(&column_names(record, options, may_be_header), &selection) {
                // A record that is empty in a column chosen by number is a title. Skip it.
                Ok(it)
                    if is_by_number
                        && (names[it.player].is_empty() || names[it.score].is_empty()) => {}
                Ok(mut columns) => {
                    // Column numbers fit any record, so this one may be the first row of scores.
                    // The header then ends in the line above.
                    let has_number = record.has_number(columns.score);
                    let is_row =
                        is_by_number && has_number && !is_known_column(&names[columns.player]);
                    let line = if is_row { line - 1 } else { line };
                    columns.names = if is_row { Vec::new() } else { names };
                    let skips_records = records[0].line <= line;
                    let is_guess = (is_by_number || has_number) && skips_records;
                    return Ok(Some(Self { columns, line, width, is_guess, refused_list: None }));
                }
                Err(ColumnError::Ambiguous(tied)) if first_tie.is_none() => {
                    first_tie = Some((line, tied));
                }
                Err(ColumnError::Ambiguous(_) | ColumnError::NotFound) => {}
            }
            most_filled_above = most_filled_above.max(record.filled());
        }

        let Some((line, tied)) = first_tie else { return Ok(None) };
        // The user must break the tie. If the cells leave the choice open too, prefer that result:
        // its question also offers the columns whose headings are unknown.
        let below = &records[records.partition_point(|it| it.line < line)..];
        match Self::by_content(below, options)? {
            Some(header) if header.has_open_choice() || options.has_ruled_out() => Ok(Some(header)),
            _ => fatal_error(line, question_without_rows(&tied)),
        }
    }

    /// Finds the columns by what is in them. `None` if the records are no table with numbers.
    pub(crate) fn by_content(
        records: &[Record],
        options: &Options,
    ) -> Result<Option<Self>, RowError> {
        let heading = heading(records);
        let Some(first) = heading.or_else(|| records.iter().find(|it| it.filled() > 1)) else {
            return Ok(None);
        };
        let rows = if heading.is_some() { below_line(records, first.line) } else { records };
        let (width, names) = (first.cells.len(), first.texts());

        // A column of scores has mostly numbers. Below a heading such as `Score`, one number is
        // enough, since most players may lack a result.
        let is_headed = |at| heading.is_some_and(|heading| may_name_scores(heading.text(at)));
        let may_have_scores = |at| {
            mostly(rows, |row| row.has_number(at))
                || is_headed(at) && rows.iter().any(|row| row.has_number(at))
        };
        if !(0..width).any(may_have_scores) {
            return Ok(None);
        }
        let mut columns =
            Columns::with_names(heading.map_or_default(Record::texts), options.quoting);
        // Each list is empty unless an option or a clear heading settles that column.
        let [player, score] = columns.named(options, width).or_else(|wanted| {
            let why = format!(
                "there is no column {}, so {}",
                quoted(wanted),
                list_names(&names, options)
            );
            fatal_error(first.line, why)
        })?;

        let [mut players, mut scores] = candidates(heading, rows, width, [&player, &score]);
        players.retain(|at| options.ruled_out[OF_PLAYER].binary_search(at).is_err());
        scores.retain(|at| options.ruled_out[OF_SCORE].binary_search(at).is_err());
        let Some(pair) = first_pair(&players, &scores) else {
            return fatal_error(first.line, list_names(&names, options));
        };
        (columns.player, columns.score) = pair;
        players.retain(|at| *at != columns.player);
        scores.retain(|at| *at != columns.score);
        columns.is_open = [!players.is_empty(), !scores.is_empty()];
        columns.rivals = [players, scores];
        columns.player_rest = player.iter().skip(1).copied().collect();

        // A record of just two unknown words may be a player without a score. Unless the user has
        // chosen a column, it is treated as a row, so that it shows up among the refused rows.
        let is_header = heading.is_some()
            && (first.filled() > 2
                || chosen(options).next().is_some()
                || names.iter().any(|it| is_known_column(it)));
        if !is_header {
            columns.names.clear();
        }
        let may_have_namesakes = options.player_column.is_none();
        // Finds the metadata, and the columns that could tell apart people with the same name.
        columns.find_companions(&normalize_names(&columns.names), may_have_namesakes);
        Ok(Some(Self {
            columns,
            line: if is_header { first.line } else { 0 },
            width,
            ..Self::default()
        }))
    }

    /// Whether several columns could still have the player, or several the score.
    pub(crate) fn has_open_choice(&self) -> bool {
        self.columns.is_open.contains(&true)
    }

    /// Adds rivals to a column of scores that was found by its heading, if the cells cast doubt on
    /// it. The heading may be merged over several columns of numbers. Or the board expects times,
    /// and only other columns have some.
    pub(crate) fn find_rival_scores(&mut self, records: &[Record], expects_times: bool) {
        let rows = below_line(records, self.line);
        let Columns { names, score, .. } = &self.columns;
        // Our own exports have the heading `score`, so it is never doubted.
        if self.refused_list.is_some()
            || self.columns.is_open[OF_SCORE]
            || names.get(*score).is_none_or(|it| it == "score")
        {
            return;
        }

        // A merged heading is in the first of its columns, and leaves the others without one.
        // A single column without a heading does not count as a sign of merging.
        let is_spanned =
            |at: &usize| names[*at].is_empty() && mostly(rows, |it| it.has_number(*at));
        let mut rivals: Vec<_> = (score + 1..names.len()).take_while(is_spanned).collect();
        if rivals.len() < 2 {
            rivals.clear();
        }

        let has_times =
            |at: &usize| rows.iter().any(|it| it.text(*at).contains(':') && it.has_number(*at));
        if expects_times && !has_times(score) {
            rivals.extend((0..names.len()).filter(has_times));
        }
        self.columns.add_rival_scores(rivals);
    }

    /// If the end of the header is a guess, fails with a question when one of the first rows would
    /// count as a score but looks like headings: its name ends in a word such as `Player`, or it
    /// has a word above a column of numbers.
    pub(crate) fn check_end(&self, records: &[Record]) -> Result<(), RowError> {
        let rows = below_line(records, self.line);
        // From the bottom up, so that the question names the last row that may be in the header.
        for (index, row) in rows.iter().enumerate().take(DEPTH_MAX).rev() {
            let (name, below) = (row.text(self.columns.player), &rows[index + 1..]);
            let heads_numbers = |at| {
                row.has_word(at) && below.len() > 1 && below.iter().all(|it| it.has_number(at))
            };
            let is_heading = name.rsplit(' ').next().is_some_and(is_player_name)
                || (0..row.cells.len()).any(heads_numbers);
            if self.is_guess && is_heading && row.has_number(self.columns.score) {
                let why = format!(
                    "{} may belong to the header: use --header-lines {} if so, or --header-lines {} \
                     if it is a player",
                    quoted(name),
                    row.line,
                    self.line
                );
                return fatal_error(row.line, why);
            }
        }
        Ok(())
    }
}

fn below_line(records: &[Record], line: u64) -> &[Record] {
    &records[records.partition_point(|it| it.line <= line)..]
}

/// The first candidates for the player and for the score that are two different columns.
fn first_pair(players: &[usize], scores: &[usize]) -> Option<(usize, usize)> {
    // The first player fails only if its column is the only score. The second then fits.
    for player in players.iter().take(2) {
        if let Some(score) = scores.iter().find(|score| *score != player) {
            return Some((*player, *score));
        }
    }
    None
}

/// The columns that could have the player, and those that could have the score. `player` and
/// `score` are the columns that an option or a heading has settled, and are empty otherwise.
fn candidates(
    heading: Option<&Record>,
    rows: &[Record],
    width: usize,
    [player, score]: [&[usize]; 2],
) -> [Vec<usize>; 2] {
    let name = |at| heading.map_or("", |it| it.text(at));
    let is_numeric = |at| mostly(rows, |row| row.has_number(at));
    let has_ranks = heading.is_some() && width > 2 && rows.len() > 1 && counts_rows(rows);
    let is_rank = |at| is_rank_or_id(name(at)) || at == 0 && has_ranks && is_numeric(at);
    // The columns that are neither settled nor empty.
    let free = (0..width).filter(|at| {
        !player.contains(at)
            && !score.contains(at)
            && rows.iter().any(|it| !it.text(*at).is_empty())
    });
    // The first column of text is the likeliest player, so it is no candidate for the score.
    let first_text =
        if player.is_empty() { free.clone().find(|at| !is_numeric(*at)) } else { None };

    // Any digit is enough. Otherwise scores in an unknown notation, or with many empty cells, would
    // leave another column as the only candidate.
    let may_be_score = |at: &usize| {
        let has_digits = rows.iter().any(|row| row.text(*at).contains(char::is_numeric));
        has_digits && !is_rank(*at) && Some(*at) != first_text
    };
    let scores: Vec<_> =
        if score.is_empty() { free.clone().filter(may_be_score).collect() } else { score.to_vec() };

    let may_be_player = |at: &usize| {
        // Numbers to the left of the first text may be ids, unless they may be scores or ranks.
        let is_before_text = first_text.is_some_and(|text| *at < text);
        let may_have_ids = is_before_text && scores.binary_search(at).is_err() && !is_rank(*at);
        !is_numeric(*at) || may_have_ids || may_name_players(name(*at))
    };
    let players = match player.first() {
        Some(settled) => vec![*settled],
        None => free.filter(may_be_player).collect(),
    };
    [players, scores]
}

fn mostly(rows: &[Record], test: impl Fn(&Record) -> bool) -> bool {
    2 * rows.iter().filter(|row| test(row)).count() > rows.len()
}

/// The record that most likely has the headings: the fullest one above the first row with a number.
pub(crate) fn heading(records: &[Record]) -> Option<&Record> {
    let is_above = |it: &&Record| it.is_joined || !it.has_numbers();
    let above = records.iter().filter(|it| it.filled() > 1).take_while(is_above);
    above.min_by_key(|it| std::cmp::Reverse(it.filled()))
}

/// Whether the first column has the ranks 1, 2, 3, perhaps with ties.
fn counts_rows(rows: &[Record]) -> bool {
    let mut previous = 1;
    for (place, row) in (1..).zip(rows) {
        let Ok(rank) = row.text(0).trim_end_matches('.').parse::<usize>() else { continue };
        if rank != place && rank != previous {
            return false;
        }
        previous = rank;
    }
    true
}

/// Makes one record of a header of several rows, such as `Rounds` above `1` and `2`. Each column
/// gets the lowest of its headings.
pub(crate) fn join_header_rows(mut records: Vec<Record>, options: &Options) -> Vec<Record> {
    let mut at = 0;
    while let [upper, lower, below @ ..] = &mut records[at..] {
        if options.is_legacy
            || ends_header(upper, lower, options)
            || !subdivides(upper, lower, &below[..below.len().min(DEPTH_MAX)])
        {
            at += 1;
            continue;
        }
        lower.cells.resize(lower.cells.len().max(upper.cells.len()), Cell::default());
        for (cell, above) in lower.cells.iter_mut().zip(&upper.cells) {
            if cell.text.is_empty() {
                cell.clone_from(above);
            }
        }
        lower.is_joined = true;
        records.remove(at);
    }
    records
}

/// Whether the header ends with `upper`, so that `lower` must not be joined to it. That is so if
/// `--header-lines` says it, if joining would replace a heading that the user has chosen, or if
/// `lower` has a player below a heading such as `Name`.
fn ends_header(upper: &Record, lower: &Record, options: &Options) -> bool {
    let replaces = |at: &usize| !is_empty_or_repeats(lower.text(*at), upper.text(*at));
    let chosen_names: Vec<_> = chosen(options).collect();
    let is_chosen = |at: usize| chosen_names.contains(&upper.text(at));
    let has_player = |at: usize| {
        may_name_players(upper.text(at))
            && !spans_next_column(upper, at)
            && !is_known_column(lower.text(at))
    };
    options.header_lines.is_some_and(|lines| lower.line > lines)
        || (0..upper.cells.len()).filter(replaces).any(|at| is_chosen(at) || has_player(at))
}

/// Whether the heading in column `at` may be merged with the cell to its right.
fn spans_next_column(record: &Record, at: usize) -> bool {
    is_empty_or_repeats(record.text(at + 1), record.text(at))
}

fn is_empty_or_repeats(text: &str, heading: &str) -> bool {
    text.is_empty() || text == heading
}

/// Whether a heading of `upper` spans columns of numbers that have their own headings in `lower`.
fn subdivides(upper: &Record, lower: &Record, below: &[Record]) -> bool {
    let width = lower.cells.len();
    let spans = |at: usize| {
        !upper.text(at).is_empty()
            && spans_next_column(upper, at)
            && [at, at + 1].iter().all(|at| {
                !lower.text(*at).is_empty() && below.iter().any(|row| row.has_number(*at))
            })
    };
    // `lower` may have numbers, since rounds may be headed 1, 2, 3. Unlike a row of scores, it then
    // has nothing in the first column, and nothing above a column of words.
    let has_name = |at| !lower.text(at).is_empty() && below.iter().all(|row| row.has_word(at));
    let is_row_of_scores =
        || lower.has_numbers() && (!lower.text(0).is_empty() || (0..width).any(has_name));
    upper.filled() > 1 && !upper.has_numbers() && (0..width).any(spans) && !is_row_of_scores()
}

/// Recognises the headings of a list of refused rows.
fn refused_list(names: &[String]) -> Option<RefusedList> {
    let names = match names {
        [others @ .., last] if last == DISPLAY_NAME_COLUMN => others,
        all => all,
    };
    let [line, reason, player, score, metadata] = names else { return None };
    let (score, scale) = match score.split_once(SCALED) {
        Some((score, scale)) => (score, Some(scale.parse().ok()?)),
        None => (&**score, None),
    };
    let is_list = [&**line, reason, player, score, metadata] == BAD_ROWS_COLUMNS;
    if is_list { Some(RefusedList { scale }) } else { None }
}

/// The names and numbers of the chosen columns.
fn chosen(options: &Options) -> impl Iterator<Item = &str> {
    options
        .player_column
        .iter()
        .flat_map(|it| split_joined(it))
        .chain(options.score_column.as_deref())
}

/// The index of the column, if `chosen` is the number (from 1) of a column that the record has.
fn column_by_number(record: &Record, chosen: &str) -> Option<usize> {
    let number: usize = chosen.parse().ok()?;
    if (1..=record.cells.len()).contains(&number) { Some(number - 1) } else { None }
}

/// The cells of a record, prepared for a search by name.
///
/// A column that was chosen by its number gets that number as its name. Any other cell with that
/// text is cleared, so that the score `2` is not taken for the column `2`. The exception is a year
/// such as `2024`, which is a real heading if the record `may_be_header`.
fn column_names(record: &Record, options: &Options, may_be_header: bool) -> Vec<String> {
    let mut names = record.texts();
    for chosen in chosen(options) {
        let index = column_by_number(record, chosen);
        let is_year = may_be_header && chosen.len() == 4;
        if index.is_some() || (chosen.parse::<usize>().is_ok() && !is_year) {
            let chosen = normalize_name(chosen);
            names.iter_mut().filter(|name| normalize_name(name) == chosen).for_each(String::clear);
        }
        if let Some(index) = index {
            chosen.clone_into(&mut names[index]);
        }
    }
    names
}
