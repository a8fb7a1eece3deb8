//! The evidence that a file was read right: its number of players, and its best and worst rows. A misread
//! row is most often among those.

use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Flag, Named, Positional};
use leaderboard_app_score_files::{Row, Survey, is_failure};
use leaderboard_app_state::rules::Order;
use leaderboard_app_state::text::pluralize;

use crate::exit::{ALL_REFUSED, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::print_progress;
use crate::scores::style::ScoreStyle;

const ROWS_AT_EACH_END: usize = 3;

/// Without further columns, namesakes show only here, as fewer players than rows.
pub(super) fn print_players(survey: &Survey) {
    let (players, rows) = (pluralize(survey.players, "player"), pluralize(survey.rows, "row"));
    let repeat = survey.rare_repeat.as_ref().filter(|_| survey.namesakes.is_none());
    let repeat = repeat
        .map(|(line, name)| format!("; the first name that repeats is {name}, in line {line}"));
    print_progress(&sanitize(&format!("{players} in {rows}{}", repeat.unwrap_or_default())));
}

pub(super) fn check_refusals(counted: u64, refused: u64, is_strict: bool) -> Result<(), Failure> {
    if !is_failure(counted, refused, is_strict) {
        return Ok(());
    }
    let (exit_code, why) = match counted {
        0 => (ALL_REFUSED, "all rows are refused"),
        _ => (FAILED, "--strict allows no refused row"),
    };
    Err(Failure { exit_code, message: why.to_owned() })
}

pub(super) struct Extremes {
    order: Order,
    style: ScoreStyle,
    /// Best first.
    rows: Vec<(i64, String)>,
}

impl Extremes {
    pub(super) const fn new(order: Order, style: ScoreStyle) -> Self {
        Self { order, style, rows: Vec::new() }
    }

    pub(super) fn add(&mut self, row: &Row) {
        let (score, sign) = (row.score.get(), if self.order == Order::Asc { 1 } else { -1 });
        let at = self.rows.partition_point(|(other, _)| sign * other <= sign * score);
        if at == ROWS_AT_EACH_END && self.rows.len() == 2 * ROWS_AT_EACH_END {
            return;
        }
        self.rows.insert(at, (score, row.player.clone()));
        if self.rows.len() > 2 * ROWS_AT_EACH_END {
            self.rows.remove(ROWS_AT_EACH_END);
        }
    }

    pub(super) fn print(&self) {
        let show =
            |(score, player): &(i64, String)| format!("{player} ({})", self.style.format(*score));
        let rows: Vec<_> = self.rows.iter().map(show).collect();
        let (best, worst) = rows.split_at(rows.len().div_ceil(2));
        for (end, rows) in [("best", best), ("worst", worst)] {
            if !rows.is_empty() {
                print_progress(&sanitize(&format!("{end} rows: {}", rows.join(", "))));
            }
        }
    }
}

/// Ends an import with its index, which takes back all its rows and nothing else.
pub(super) fn print_undo_command(board: &str, index: u64) {
    let arguments =
        [Positional(&"ARCHIVE"), Positional(&board), Named("--undo", &index), Flag("--replace")];
    let undo = advice::command("leaderboard backup restore-board", &arguments);
    print_progress(&format!(
        "The import is entry {index}. To undo it from a continuous backup, run `{undo}`."
    ));
}
