//! Judges the *rivals*: columns that could have the player or the score instead of the ones taken.
//!
//! Each column is judged by all its cells, by its heading, and by whether the board expects times.
//! If more than one column is left, the user is asked. A column that was taken for its known
//! heading is never ruled out. Without such a heading the choice is *open*, and the column that was
//! taken is judged like its rivals.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::columns::{Columns, OF_PLAYER, OF_SCORE};
use super::headings::{IDS, PLAYER, WEAK, is_attribute, is_split, may_name_scores, normalize_name};
use super::number::is_number;
use super::options::Options;
use super::record::Record;

/// Fewer rows show no pattern.
const ROWS_MIN: u64 = 3;

/// The kinds of cells in one column.
#[derive(Default)]
struct Profile {
    filled: u64,
    numbers: u64,
    /// Those of the numbers that have a colon.
    times: u64,
    /// Whether the first row is empty or zero here, as in a column of gaps to the winner.
    begins_at_zero: bool,
    /// Cells that may be scores in an unknown notation.
    odd_numbers: u64,
    words: u64,
    /// Dates, paths and URLs.
    references: u64,
    /// The most decimals of a number.
    decimals: usize,
    /// The first filled cell.
    first: String,
    /// Whether some filled cell differs from the first.
    varies: bool,
    /// How many cells have the number of their row.
    ordinals: u64,
}

impl Profile {
    /// Counts a filled cell. `row` is the number of its row, from 1.
    fn observe(&mut self, text: &str, row: u64) {
        if self.filled == 0 {
            text.clone_into(&mut self.first);
            self.begins_at_zero = row > 1 || !text.contains(|it| ('1'..='9').contains(&it));
        }
        self.filled += 1;
        self.varies |= text != self.first;
        if is_number(text) {
            self.numbers += 1;
            self.ordinals += u64::from(text.parse() == Ok(row));
            let fraction =
                text.rsplit_once(['.', ',']).map_or("", |(_, digits)| digits.trim_end_matches('0'));
            // Three digits may be a group of thousands, as in `1,234`, so they count as no
            // decimals.
            self.decimals = self.decimals.max(if fraction.len() == 3 { 0 } else { fraction.len() });
            self.times += u64::from(text.contains(':'));
        } else if is_date(text) || text.starts_with('/') || text.contains("://") {
            self.references += 1;
        } else {
            // A JSON list, object or truth value is neither a word nor a score.
            let is_value = text.starts_with(['[', '{']) || ["true", "false"].contains(&text);
            self.words += u64::from(text.contains(char::is_alphabetic) && !is_value);
            let has_digits =
                text.contains(char::is_numeric) && !text.starts_with(char::is_alphabetic);
            self.odd_numbers += u64::from(has_digits && !is_value);
        }
    }
}

/// The heading of a column, which is empty if the table has none.
fn heading(columns: &Columns, at: usize) -> &str {
    columns.names.get(at).map_or("", String::as_str)
}

/// The candidates for `part`, which is `OF_PLAYER` or `OF_SCORE`, that pass the test `fits`. A
/// column that was taken for its heading is kept without the test.
fn keep_fitting(columns: &Columns, part: usize, fits: impl Fn(usize) -> bool) -> Vec<usize> {
    let all = columns.candidates(part);
    let taken = if part == OF_PLAYER { columns.player } else { columns.score };
    let is_taken_by_heading = |at| at == taken && !columns.is_open[part];
    let left: Vec<_> =
        all.iter().copied().filter(|at| is_taken_by_heading(*at) || fits(*at)).collect();
    // If no column fits, the cells have decided nothing.
    if left.is_empty() { all } else { left }
}

/// Whether a text begins as `2026-03-14` or `14/03/2026` does.
fn is_date(text: &str) -> bool {
    let mut parts = text.split([' ', 'T']).next().unwrap_or_default().split(['-', '/', '.']);
    let mut digits =
        || parts.next().filter(|it| it.bytes().all(|it| it.is_ascii_digit())).map(str::len);
    matches!(
        [digits(), digits(), digits()],
        [Some(4), Some(1 | 2), Some(1 | 2)] | [Some(1 | 2), Some(1 | 2), Some(4)]
    )
}

#[derive(Default)]
pub(crate) struct Rivals {
    rows: u64,
    /// How many rivals there were at the last row.
    rival_count: usize,
    /// The profile of each contested column, by its index.
    profiles: BTreeMap<usize, Profile>,
}

impl Rivals {
    pub(crate) fn observe(&mut self, record: &Record, columns: &Columns) {
        // The first row starts the profiles. A later row of JSON may have new keys, and so new
        // rivals.
        let rival_count = columns.rivals.iter().map(Vec::len).sum();
        let has_new_rivals = rival_count > self.rival_count;
        self.rival_count = rival_count;
        if has_new_rivals {
            let contested =
                [OF_PLAYER, OF_SCORE].into_iter().filter(|part| !columns.rivals[*part].is_empty());
            for at in contested.flat_map(|part| columns.candidates(part)) {
                self.profiles.entry(at).or_default();
            }
        }

        self.rows += 1;
        for (at, profile) in self.profiles.range_mut(..record.cells.len()) {
            if !record.text(*at).is_empty() {
                profile.observe(record.text(*at), self.rows);
            }
        }
    }

    /// The columns that can still have the player, and those that can still have the score.
    /// `has_repeats` says whether a name occurs twice in the column that was taken for the player.
    pub(crate) fn judge(
        &self,
        columns: &Columns,
        options: &Options,
        has_repeats: bool,
    ) -> [Vec<usize>; 2] {
        [
            keep_fitting(columns, OF_PLAYER, self.test_for_player(columns, has_repeats)),
            keep_fitting(columns, OF_SCORE, self.test_for_score(columns, options)),
        ]
    }

    /// A column that was never contested has an empty profile.
    fn profile(&self, at: usize) -> &Profile {
        static EMPTY: LazyLock<Profile> = LazyLock::new(Profile::default);
        self.profiles.get(&at).unwrap_or(&EMPTY)
    }

    /// Returns the test of whether a column may have the player.
    fn test_for_player(&self, columns: &Columns, has_repeats: bool) -> impl Fn(usize) -> bool {
        let is_player_open = columns.is_open[OF_PLAYER];

        // A table is a league's if its players are headed `Team`, and each team has one row. The
        // columns after that one then describe the team.
        let team_headings = &PLAYER[WEAK..IDS];
        let player_heading = normalize_name(heading(columns, columns.player));
        let is_league = self.rows >= ROWS_MIN
            && !has_repeats
            && team_headings.iter().any(|group| group.contains(&&*player_heading));
        move |at| {
            let Profile { filled, words, references, varies, .. } = *self.profile(at);
            // A text that never changes is no player, except in the log of a single player.
            let may_be_one_players_log = is_player_open && at == columns.player;
            let describes_team = is_league && at > columns.player && !is_player_open;
            let has_mostly_references = 2 * references > filled;
            (words > 0 || is_player_open)
                && !has_mostly_references
                && (varies || filled < ROWS_MIN || may_be_one_players_log)
                && !is_attribute(heading(columns, at))
                && !describes_team
        }
    }

    /// Returns the test of whether a column's numbers suit the board. On a board that does not
    /// expect times, all numbers do.
    fn test_for_format(&self, columns: &Columns, options: &Options) -> impl Fn(usize) -> bool {
        let is_score_open = columns.is_open[OF_SCORE];
        let has_times = move |at| options.expects_times && self.profile(at).times > 0;
        // A gap to the winner, or the time for a part of the race, such as `10K`.
        let is_part_of_time =
            move |at| self.profile(at).begins_at_zero || is_split(heading(columns, at));
        let follows_date =
            |at: usize| is_score_open && at > 0 && self.profile(at - 1).references > 0;
        // A time in the column after a date may be the time of day.
        let has_whole_times = |at| has_times(at) && !is_part_of_time(at) && !follows_date(at);
        let prefers_times = columns.candidates(OF_SCORE).into_iter().any(has_whole_times);
        // Only a heading can show which of several columns has the time for the whole race. If one
        // does, the columns with parts of that time are ruled out.
        let is_named_time = !is_score_open && has_whole_times(columns.score);
        move |at| {
            if has_times(at) {
                return !(is_named_time && is_part_of_time(at));
            }
            // Beside a column of whole times, other numbers stay only if their heading names
            // scores, or if the choice is open and they have decimals, which may be seconds.
            !prefers_times
                || may_name_scores(heading(columns, at))
                || (is_score_open && self.profile(at).decimals > 0)
        }
    }

    /// Returns the test of whether a column may have the score.
    fn test_for_score(&self, columns: &Columns, options: &Options) -> impl Fn(usize) -> bool {
        let is_score_open = columns.is_open[OF_SCORE];
        let has_pattern = self.rows >= ROWS_MIN;
        let fits_format = self.test_for_format(columns, options);
        move |at| {
            let Profile { filled, numbers, odd_numbers, ordinals, .. } = *self.profile(at);
            // A few numbers among texts come from shifted rows.
            let is_common = |count| count > filled / 10;
            let has_unknown_notation =
                is_score_open && odd_numbers > numbers && is_common(odd_numbers);
            let has_row_numbers = has_pattern && ordinals == self.rows && at < columns.player;
            (has_unknown_notation || is_common(numbers) && fits_format(at))
                && !has_row_numbers
                && !is_attribute(heading(columns, at))
        }
    }

    /// Whether the column has more decimals than the scale keeps, so that choosing it needs
    /// `--round`.
    pub(crate) fn needs_rounding(&self, at: usize, options: &Options) -> bool {
        let Some(scale) = options.scale.or(options.board_scale) else { return false };
        let Some(profile) = self.profiles.get(&at) else { return false };
        let kept_decimals = usize::from(scale.decimals());
        !options.round && profile.decimals > kept_decimals
    }
}
