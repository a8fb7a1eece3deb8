//! Columns that could have the player or the score instead of the chosen ones. Each is judged as a whole,
//! and by the board's format. A column with a known name is never ruled out: its rivals are a question.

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
    /// Whether the first row has no time above zero, as a gap to the winner has not.
    begins_at_zero: bool,
    /// Cells that may be scores in an unknown notation.
    odd_numbers: u64,
    words: u64,
    /// Dates and addresses.
    references: u64,
    /// The most decimals of a number.
    decimals: usize,
    first: String,
    varies: bool,
    /// How many cells have the number of their row.
    ordinals: u64,
}

impl Profile {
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
            // Three digits may be thousands.
            self.decimals = self.decimals.max(if fraction.len() == 3 { 0 } else { fraction.len() });
            self.times += u64::from(text.contains(':'));
        } else if is_date(text) || text.starts_with('/') || text.contains("://") {
            self.references += 1;
        } else {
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
    rival_count: usize,
    profiles: BTreeMap<usize, Profile>,
}

impl Rivals {
    pub(crate) fn observe(&mut self, record: &Record, columns: &Columns) {
        // A later row of JSON may bring more.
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

    /// The columns that can still have the player, and the score. `has_repeats` is about the chosen players.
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

        // In a league's table each team has one row, and the columns after it describe the team.
        let own = normalize_name(heading(columns.player));
        let is_league =
            has_pattern && !has_repeats && PLAYER[WEAK..IDS].iter().any(|it| it.contains(&&*own));
        let may_be_player = |at| {
            let Profile { filled, words, references, varies, .. } = *profile(at);
            let may_be_one_players_log = is_player_open && at == columns.player;
            let describes_team = is_league && at > columns.player && !is_player_open;
            (words > 0 || is_player_open)
                && 2 * references <= filled
                && (varies || filled < ROWS_MIN || may_be_one_players_log)
                && !is_attribute(heading(at))
                && !describes_team
        };

        let has_times = |at| options.expects_times && profile(at).times > 0;
        let is_part_of_time = |at| profile(at).begins_at_zero || is_split(heading(at));
        let follows_date = |at: usize| is_score_open && profile(at.wrapping_sub(1)).references > 0;
        // After a date, it may be the time of day.
        let has_whole_times = |at| has_times(at) && !is_part_of_time(at) && !follows_date(at);
        let prefers_times = columns.candidates(1).into_iter().any(has_whole_times);
        // Only a heading shows which of several columns of times is the whole.
        let is_named_time = !is_score_open && has_whole_times(columns.score);
        let fits_format = |at| match has_times(at) {
            true => !(is_named_time && is_part_of_time(at)),
            // Fractions may be seconds.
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
            if left.is_empty() { all } else { left }
        })
    }

    /// Whether the column has more decimals than a known scale keeps.
    pub(crate) fn needs_rounding(&self, at: usize, options: &Options) -> bool {
        let Some(scale) = options.scale.or(options.board_scale) else { return false };
        let Some(profile) = self.profiles.get(&at) else { return false };
        let kept_decimals = usize::from(scale.0);
        !options.round && profile.decimals > kept_decimals
    }
}
