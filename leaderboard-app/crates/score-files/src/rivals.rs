//! Judges the *rivals*: columns that could have the player or the score instead of the ones taken.
//!
//! Each column is judged by all its cells, by its heading, and by whether the board expects times.
//! If more than one column is left, the user is asked. A column that was taken for its known
//! heading is never ruled out. Without such a heading the choice is *open*, and the column that was
//! taken is judged like its rivals.

use std::collections::BTreeMap;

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
            let fraction = text.rsplit_once(['.', ',']).map_or("", |it| it.1.trim_end_matches('0'));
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
        let empty = Profile::default();
        let profile = |at| self.profiles.get(&at).unwrap_or(&empty);
        let heading = |at: usize| columns.names.get(at).map_or("", String::as_str);
        let has_pattern = self.rows >= ROWS_MIN;
        let [is_player_open, is_score_open] = columns.is_open;

        // A table is a league's if its players are headed `Team`, and each team has one row. The
        // columns after that one then describe the team.
        let own = normalize_name(heading(columns.player));
        let is_league =
            has_pattern && !has_repeats && PLAYER[WEAK..IDS].iter().any(|it| it.contains(&&*own));
        let may_be_player = |at| {
            let Profile { filled, words, references, varies, .. } = *profile(at);
            // A text that never changes is no player, except in the log of a single player.
            let may_be_one_players_log = is_player_open && at == columns.player;
            let describes_team = is_league && at > columns.player && !is_player_open;
            (words > 0 || is_player_open)
                && 2 * references <= filled
                && (varies || filled < ROWS_MIN || may_be_one_players_log)
                && !is_attribute(heading(at))
                && !describes_team
        };

        let has_times = |at| options.expects_times && profile(at).times > 0;
        // A gap to the winner, or the time for a part of the race, such as `10K`.
        let is_part_of_time = |at| profile(at).begins_at_zero || is_split(heading(at));
        let follows_date = |at: usize| is_score_open && profile(at.wrapping_sub(1)).references > 0;
        // A time in the column after a date may be the time of day.
        let has_whole_times = |at| has_times(at) && !is_part_of_time(at) && !follows_date(at);
        let prefers_times = columns.candidates(OF_SCORE).into_iter().any(has_whole_times);
        // Only a heading can show which of several columns has the time for the whole race. If one
        // does, the columns with parts of that time are ruled out.
        let is_named_time = !is_score_open && has_whole_times(columns.score);
        let fits_format = |at| match has_times(at) {
            true => !(is_named_time && is_part_of_time(at)),
            // Beside a column of whole times, other numbers stay only if their heading names
            // scores, or if the choice is open and they have decimals, which may be seconds.
            false => {
                !prefers_times
                    || may_name_scores(heading(at))
                    || is_score_open && profile(at).decimals > 0
            }
        };
        let may_be_score = |at| {
            let Profile { filled, numbers, odd_numbers, ordinals, .. } = *profile(at);
            // A few numbers among texts come from shifted rows.
            let is_common = |count| count > filled / 10;
            let has_unknown_notation =
                is_score_open && odd_numbers > numbers && is_common(odd_numbers);
            let has_row_numbers = has_pattern && ordinals == self.rows && at < columns.player;
            (has_unknown_notation || is_common(numbers) && fits_format(at))
                && !has_row_numbers
                && !is_attribute(heading(at))
        };

        let fits: [&dyn Fn(usize) -> bool; 2] = [&may_be_player, &may_be_score];
        [(OF_PLAYER, columns.player), (OF_SCORE, columns.score)].map(|(part, own)| {
            let all = columns.candidates(part);
            let is_named = |at| at == own && !columns.is_open[part];
            let left: Vec<_> =
                all.iter().copied().filter(|at| is_named(*at) || fits[part](*at)).collect();
            // If no column fits, the cells have decided nothing.
            if left.is_empty() { all } else { left }
        })
    }

    /// Whether the column has more decimals than the scale keeps, so that choosing it needs
    /// `--round`.
    pub(crate) fn needs_rounding(&self, at: usize, options: &Options) -> bool {
        let Some(scale) = options.scale.or(options.board_scale) else { return false };
        let Some(profile) = self.profiles.get(&at) else { return false };
        let kept_decimals = usize::from(scale.0);
        !options.round && profile.decimals > kept_decimals
    }
}
