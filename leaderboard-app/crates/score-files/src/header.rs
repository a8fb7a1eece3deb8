//! The header of a table and its columns, from its first records: by their names, or by their cells.

use super::census::question_without_rows;
use super::columns::{ColumnError, ColumnSelection, Columns, list_names, split_joined};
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
    pub refused_list: Option<Option<Scale>>,
}

impl Header {
    /// Finds the columns by their names or numbers. `None` if they are not there.
    pub(crate) fn by_names(
        records: &[Record],
        options: &Options,
    ) -> Result<Option<Self>, RowError> {
        let (selection, mut unclear) = (ColumnSelection::from_options(options), None);
        // The most cells of a row above with something in them.
        let mut most = 1;
        for record in records {
            let (line, width, names) = (record.line, record.cells.len(), record.texts());
            // A list of refused rows has its own columns, whatever those of the file were.
            if let refused_list @ Some(_) = refused_list(&names) {
                let mut columns = Columns::by_position(2, 3);
                (columns.metadata, columns.names) = (Some(4), names);
                return Ok(Some(Self { columns, line, width, refused_list, is_guess: false }));
            }
            let is_by_number = options.player_column.is_some()
                && options.score_column.is_some()
                && chosen(options).all(|it| column_by_number(record, it).is_some());
            match Columns::from_names(
                &column_names(record, options, record.filled() > most),
                &selection,
            ) {
                // A title has nothing in the columns with these numbers.
                Ok(it)
                    if is_by_number
                        && (names[it.player].is_empty() || names[it.score].is_empty()) => {}
                Ok(mut columns) => {
                    // Numbers of columns fit any row, also the first one with a score.
                    let has_number = record.has_number(columns.score);
                    let is_row =
                        is_by_number && has_number && !is_known_column(&names[columns.player]);
                    let line = line - u64::from(is_row);
                    columns.names = if is_row { Vec::new() } else { names };
                    let is_guess = (is_by_number || has_number) && records[0].line <= line;
                    return Ok(Some(Self { columns, line, width, is_guess, refused_list: None }));
                }
                Err(ColumnError::Ambiguous(tied)) => unclear = unclear.or(Some((line, tied))),
                Err(ColumnError::NotFound) => {}
            }
            most = most.max(record.filled());
        }
        let Some((line, tied)) = unclear else { return Ok(None) };
        // That question also offers the columns whose names say nothing.
        let below = &records[records.partition_point(|it| it.line < line)..];
        match Self::by_content(below, options)? {
            Some(header) if header.is_open() || options.has_ruled_out() => Ok(Some(header)),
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
        let rows =
            &records[records.partition_point(|it| heading.is_some() && it.line <= first.line)..];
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
        let mut all = candidates(heading, rows, width, [&player, &score]);
        for (candidates, ruled_out) in all.iter_mut().zip(&options.ruled_out) {
            candidates.retain(|at| ruled_out.binary_search(at).is_err());
        }
        let pairs =
            all[0].iter().take(2).flat_map(|one| all[1].iter().map(move |other| (*one, *other)));
        let Some(first_pair) = pairs.into_iter().find(|(one, other)| one != other) else {
            return fatal_error(first.line, list_names(&names, options));
        };
        (columns.player, columns.score) = first_pair;
        all[0].retain(|at| *at != columns.player);
        all[1].retain(|at| *at != columns.score);
        (columns.is_open, columns.rivals) = (all.each_ref().map(|it| !it.is_empty()), all);
        columns.player_rest = player.iter().skip(1).copied().collect();
        // Two unknown words may be a player without a score, who is to be listed as refused.
        let is_header = heading.is_some()
            && (first.filled() > 2
                || chosen(options).next().is_some()
                || names.iter().any(|it| is_known_column(it)));
        columns.names.retain(|_| is_header);
        let plain = normalize_names(&columns.names);
        columns.find_companions(&plain, options.player_column.is_none());
        Ok(Some(Self {
            columns,
            line: if is_header { first.line } else { 0 },
            width,
            ..Self::default()
        }))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.columns.is_open.contains(&true)
    }

    /// Notes the columns whose cells speak against the heading of the score: times, if the board
    /// expects those, and several columns of numbers over which that heading may be merged.
    pub(crate) fn find_rival_scores(&mut self, records: &[Record], expects_times: bool) {
        let rows = &records[records.partition_point(|it| it.line <= self.line)..];
        let Columns { names, score, .. } = &self.columns;
        // The heading `score` is ours.
        if self.refused_list.is_some()
            || self.columns.is_open[1]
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
        let rows = &records[records.partition_point(|it| it.line <= self.line)..];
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
    let first_text = free.clone().find(|at| !is_numeric(*at)).filter(|_| player.is_empty());
    // Scores in an unknown notation, or with many gaps, must not leave the choice to another column.
    let may_be_score = |at: &usize| {
        let has_digits = rows.iter().any(|row| row.text(*at).contains(char::is_numeric));
        has_digits && !is_rank(*at) && Some(*at) != first_text
    };
    let scores: Vec<_> =
        if score.is_empty() { free.clone().filter(may_be_score).collect() } else { score.to_vec() };
    // Numbers before the first text may be ids.
    let may_be_player = |at: &usize| {
        !is_numeric(*at)
            || Some(*at) < first_text && scores.binary_search(at).is_err() && !is_rank(*at)
            || may_name_players(name(*at))
    };
    [player.first().map_or_else(|| free.filter(may_be_player).collect(), |at| vec![*at]), scores]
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
    let ranks = rows.iter().map(|row| row.text(0).trim_end_matches('.').parse::<usize>());
    let mut previous = 1;
    (1..).zip(ranks).all(|(place, rank)| {
        rank.ok().is_none_or(|rank| [std::mem::replace(&mut previous, rank), place].contains(&rank))
    })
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
    let replaces = |at: &usize| !["", upper.text(*at)].contains(&lower.text(*at));
    let names: Vec<_> = chosen(options).collect();
    let is_chosen = |at: usize| names.contains(&upper.text(at));
    let has_player = |at: usize| {
        may_name_players(upper.text(at))
            && !["", upper.text(at)].contains(&upper.text(at + 1))
            && !is_known_column(lower.text(at))
    };
    options.header_lines.is_some_and(|lines| lower.line > lines)
        || (0..upper.cells.len()).filter(replaces).any(|at| is_chosen(at) || has_player(at))
}

/// Whether a heading of `upper` spans columns of numbers that have their own headings in `lower`.
fn subdivides(upper: &Record, lower: &Record, below: &[Record]) -> bool {
    let mut columns = 0..lower.cells.len();
    let spans = |at: usize| {
        !upper.text(at).is_empty()
            && ["", upper.text(at)].contains(&upper.text(at + 1))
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
fn refused_list(names: &[String]) -> Option<Option<Scale>> {
    let names = match names {
        [others @ .., last] if last == DISPLAY_NAME_COLUMN => others,
        all => all,
    };
    let [line, reason, player, score, metadata] = names else { return None };
    let (score, scale) = match score.split_once(SCALED) {
        Some((score, scale)) => (score, Some(scale.parse().ok()?)),
        None => (&**score, None),
    };
    ([&**line, reason, player, score, metadata] == BAD_ROWS_COLUMNS).then_some(scale)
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
    chosen.parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < record.cells.len())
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
