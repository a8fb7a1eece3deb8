//! The stored score for a cell, or the question about its unit.
//!
//! A board remembers its decimals, but not the `--scale` of an import. So the advice for more
//! precision is always a rule of the board: a later file could otherwise count in another unit.

use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Flag, Named, Positional};
use leaderboard_app_state::types::Score;

use super::number::{self, DecimalMark, NumberError, Rounding, Scale};
use super::options::Options;
use super::{BadRow, RowError, fatal_error, quoted};

/// The advice for a score that no board can hold without rounding.
const THOUSANDTHS: Scale = Scale(3);

/// The score of a row. A fraction stops the file: if only the whole numbers counted, the
/// others would follow in another unit.
pub(crate) fn read_score(
    row: &BadRow,
    mark: Option<DecimalMark>,
    options: &Options,
) -> Result<Score, RowError> {
    let text = &row.score;
    let is_time = text.contains(':');
    let rounding = if options.round { Rounding::Nearest } else { Rounding::OfDoubles };
    let parse = |scale| number::parse_scaled(text, mark, scale, rounding);
    let needed_scale = || {
        let own = (0..=9).map(Scale).find(|scale| parse(Some(*scale)).is_ok())?;
        match options.finest_scale {
            Some(finest) if finest.0 > own.0 => Some(finest),
            _ => Some(own),
        }
    };

    let why = match (parse(options.scale), options.scale) {
        (Ok(score), _) => return Ok(score),
        (Err(NumberError::NotWhole), None) => {
            let advice = advise_rules(needed_scale().unwrap_or(THOUSANDTHS), is_time, options);
            if is_time {
                format!("is a time, and the board has whole numbers. {advice}")
            } else {
                format!(
                    "is a fraction, and the board has no decimals. {advice}. To keep whole \
                     numbers, use --round, or --scale 1 to refuse the fractions"
                )
            }
        }
        (Err(NumberError::NotWhole), Some(scale)) if scale.0 > 0 => {
            // The unit of the scores that a board has is known only if it is the board's own.
            let is_unit_known = !options.board_has_scores || options.board_scale == Some(scale);
            match needed_scale() {
                Some(needed) if is_unit_known => format!(
                    "has too many decimals. {}. To keep {}, use --round",
                    advise_rules(needed, is_time, options),
                    scale.0
                ),
                _ => format!("has too many decimals: use --round to keep {}", scale.0),
            }
        }
        (Err(_), _) if text.is_empty() => return row.clone().reject("the score is missing"),
        (Err(error), _) => return row.clone().reject(&error.to_string()),
    };
    fatal_error(row.line, format!("{} {why}", quoted(text)))
}

/// The way to a board that holds scores of this scale.
fn advise_rules(needed: Scale, is_time: bool, options: &Options) -> String {
    let board = options.board_name.as_deref().unwrap_or("BOARD");
    let decimals_now = options.board_scale.map_or(0, |scale| scale.0);
    let set_rules = |name: &str, like: Option<&str>| {
        let mut arguments = vec![Positional(&name)];
        arguments.extend(like.as_ref().map(|board| Named("--like", board)));
        if is_time && !options.expects_times {
            arguments.push(Named("--format", &"time"));
        }
        arguments.push(Named("--decimals", &needed.0));
        advice::command("leaderboard boards set", &arguments)
    };

    let mut advice = if options.board_has_scores && needed.0 > decimals_now {
        let create = set_rules("NEW", Some(board));
        let factor = Scale(needed.0 - decimals_now);
        // An export has the totals of all time, which would otherwise count in the open seasons too.
        let flags = [Named("--scale", &factor), Flag("--all-time-only")];
        let operands = [Positional(&"NEW"), Positional(&"EXPORT")];
        let copy = advice::command("leaderboard import", &[flags, operands].concat());
        format!(
            "Its scores keep their unit, so for more precision export them, run `{create}` and \
             `{copy}`, and import this file there. That copies no seasons"
        )
    } else {
        format!("First run `{}`", set_rules(board, None))
    };

    if options.board_has_scores && options.board_scale.is_none() {
        let name_unit = advice::command(
            "leaderboard boards set",
            &[Positional(&board), Named("--decimals", &"N"), Flag("--reinterpret-scores")],
        );
        advice += &format!(
            ". But if its scores are in a smaller unit already, as after an import with a scale, \
             only name that unit with `{name_unit}`"
        );
    }
    advice
}
