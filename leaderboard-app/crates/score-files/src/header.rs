//! The header of a table and its columns, from its first records: by their names, or by their cells.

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

/// The columns of a file with bad rows.
pub(crate) const BAD_ROWS_COLUMNS: [&str; 5] = ["line", "reason", "player", "score", "metadata"];

/// The heading of display names in the files that we write.
pub const DISPLAY_NAME_COLUMN: &str = "display_name";

/// The text after `score` in that header, before the scale that the scores still need.
pub(crate) const SCALED: &str = " to scale by ";

/// How many records below a header may still belong to it.
const DEPTH_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Header {
    pub columns: Columns,
    /// Its last line; 0 if the table has no header.
    pub line: u64,
    /// There may be rows up to that line.
    pub is_guess: bool,
    /// The number of columns.
    pub width: usize,
    /// If it is that of a list of refused rows, the scale of their import.
    pub refused_list: Option<RefusedList>,
}

/// A file in which an earlier import has listed the rows that it refused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusedList {
    /// The scale of that import, which the listed scores still need.
    pub scale: Option<Scale>,
}

impl Header {
    /// Finds the columns by their names or numbers. `None` if they are not there.
    pub(crate) fn by_names(
        records: &[Record],
        options: &Options,
    ) -> Result<Option<Self>, RowError> {
        let selection = ColumnSelection::from_options(options);
        let mut first_tie = None;
        let mut most_filled_above = 1;
        for record in records {
            let (line, width, names) = (record.line, record.cells.len(), record.texts());
            // A list of refused rows has its own columns, whatever those of the file were.
            if let refused_list @ Some(_) = refused_list(&names) {
                let mut columns = Columns::by_position(2, 3);
                columns.metadata = Some(4);
                columns.names = names;
                return Ok(Some(Self { columns, line, width, refused_list, is_guess: false }));
            }
            let is_by_number = options.player_column.is_some()
                && options.score_column.is_some()
                && chosen(options).all(|it| column_by_number(record, it).is_some());
            let may_be_header = record.filled() > most_filled_above;
            match Columns::from_names(&column_names(record, options, may_be_header), &selection) {
                // A title has nothing in the columns with these numbers.
                Ok(it)
                    if is_by_number
                        && (names[it.player].is_empty() || names[it.score].is_empty()) => {}
                Ok(mut columns) => {
                    // Numbers of columns fit any row, also the first one with a score.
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
        // That question also offers the columns whose names say nothing.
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
        // Below a heading such as `Score`, most players may lack a result.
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
        // Two unknown words may be a player without a score, who is to be listed as refused.
        let is_header = heading.is_some()
            && (first.filled() > 2
                || chosen(options).next().is_some()
                || names.iter().any(|it| is_known_column(it)));
        if !is_header {
            columns.names.clear();
        }
        let may_have_namesakes = options.player_column.is_none();
        columns.find_companions(&normalize_names(&columns.names), may_have_namesakes);
        Ok(Some(Self {
            columns,
            line: if is_header { first.line } else { 0 },
            width,
            ..Self::default()
        }))
    }

    pub(crate) fn has_open_choice(&self) -> bool {
        self.columns.is_open.contains(&true)
    }

    /// Notes the columns whose cells speak against the heading of the score: times, if the board
    /// expects those, and several columns of numbers over which that heading may be merged.
    pub(crate) fn find_rival_scores(&mut self, records: &[Record], expects_times: bool) {
        let rows = below_line(records, self.line);
        let Columns { names, score, .. } = &self.columns;
        // The heading `score` is ours.
        if self.refused_list.is_some()
            || self.columns.is_open[OF_SCORE]
            || names.get(*score).is_none_or(|it| it == "score")
        {
            return;
        }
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

    /// Asks if one of the first rows looks like more of a header whose end was guessed.
    pub(crate) fn check_end(&self, records: &[Record]) -> Result<(), RowError> {
        let rows = below_line(records, self.line);
        for (at, row) in rows.iter().enumerate().take(DEPTH_MAX).rev() {
            let (name, below) = (row.text(self.columns.player), &rows[at + 1..]);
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
    // Only one column can fail to have a partner, so two candidates for the player are enough.
    for player in players.iter().take(2) {
        if let Some(score) = scores.iter().find(|score| *score != player) {
            return Some((*player, *score));
        }
    }
    None
}

/// The columns that can have the player, and the score, where names have not settled that.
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
    let free = (0..width).filter(|at| {
        !player.contains(at)
            && !score.contains(at)
            && rows.iter().any(|it| !it.text(*at).is_empty())
    });
    let first_text =
        if player.is_empty() { free.clone().find(|at| !is_numeric(*at)) } else { None };
    // Scores in an unknown notation, or with many gaps, must not leave the choice to another column.
    let may_be_score = |at: &usize| {
        let has_digits = rows.iter().any(|row| row.text(*at).contains(char::is_numeric));
        has_digits && !is_rank(*at) && Some(*at) != first_text
    };
    let scores: Vec<_> =
        if score.is_empty() { free.clone().filter(may_be_score).collect() } else { score.to_vec() };
    let may_be_player = |at: &usize| {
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

/// The fullest record above the first row with a number.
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

/// Makes one record of a header of several rows. A column gets the lowest of its headings.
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

/// Whether `lower` is no part of the header: the options say so, or it has a player.
fn ends_header(upper: &Record, lower: &Record, options: &Options) -> bool {
    let replaces = |at: &usize| !is_empty_or_repeats(lower.text(*at), upper.text(*at));
    let names: Vec<_> = chosen(options).collect();
    let is_chosen = |at: usize| names.contains(&upper.text(at));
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
    let mut columns = 0..lower.cells.len();
    let spans = |at: usize| {
        !upper.text(at).is_empty()
            && spans_next_column(upper, at)
            && [at, at + 1].iter().all(|at| {
                !lower.text(*at).is_empty() && below.iter().any(|row| row.has_number(*at))
            })
    };
    // Rounds may be headed 1, 2, 3. Unlike a row of scores, such a record has no name.
    let has_name = |at| !lower.text(at).is_empty() && below.iter().all(|row| row.has_word(at));
    upper.filled() > 1
        && !upper.has_numbers()
        && columns.clone().any(spans)
        && (!lower.has_numbers() || lower.text(0).is_empty() && !columns.any(has_name))
}

/// If this is the header of a list of refused rows, their scale.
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

/// The column that was chosen by its number, from 0; `None` if it was not, or there are fewer.
fn column_by_number(record: &Record, chosen: &str) -> Option<usize> {
    let number: usize = chosen.parse().ok()?;
    if (1..=record.cells.len()).contains(&number) { Some(number - 1) } else { None }
}

/// The cells, as names of columns. A column that was chosen by its number is called like that; other
/// cells are not, but a header may have numbers as names, such as years.
fn column_names(record: &Record, options: &Options, may_be_header: bool) -> Vec<String> {
    let mut names = record.texts();
    for chosen in chosen(options) {
        let number = column_by_number(record, chosen);
        let is_year = may_be_header && chosen.len() == 4;
        if number.is_some() || chosen.parse::<usize>().is_ok() && !is_year {
            let chosen = normalize_name(chosen);
            names.iter_mut().filter(|name| normalize_name(name) == chosen).for_each(String::clear);
        }
        if let Some(number) = number {
            chosen.clone_into(&mut names[number]);
        }
    }
    names
}
