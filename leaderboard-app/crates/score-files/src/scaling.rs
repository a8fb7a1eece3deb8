//! Turns a cell into the integer that a board stores, by multiplying it with the *scale*, a power
//! of ten. A `Scale` holds its number of decimals: `Scale(2)` is 100. If the product is not whole,
//! the import stops with advice.
//!
//! A board remembers its number of decimals, but not the `--scale` of an import. So the advice for
//! more precision is always to change the board's rules, never to give `--scale`. Otherwise a later
//! file could count in another unit.

use leaderboard_app_ops::advice;
use leaderboard_app_ops::advice::Argument::{Flag, Named, Positional};
use leaderboard_app_state::types::Score;

use super::number::{self, DecimalMark, NumberError, Rounding, Scale};
use super::options::Options;
use super::{BadRow, RowError, fatal_error, quoted};

/// The scale that is advised for a score that no board can hold without rounding.
const THOUSANDTHS: Scale = Scale(3);

/// The stored score of a row. A text that is no score refuses only its row, but a score with too
/// many decimals stops the whole import. If only that row were refused, the user would import it
/// later with a scale, and so in another unit than the rest.
///
/// `BadRow` is the type of any row as the file has it, also of a good one.
pub(crate) fn read_score(
    row: &BadRow,
    mark: Option<DecimalMark>,
    options: &Options,
) -> Result<Score, RowError> {
    let text = &row.score;
    let is_time = text.contains(':');
    // Even without `--round`, the error of a double is dropped, as in `71.254999999999995`.
    let rounding = if options.round { Rounding::Nearest } else { Rounding::OfDoubles };
    let parse = |scale| number::parse_scaled(text, mark, scale, rounding);
    // The smallest scale that holds this score, and also the file's score with the most decimals.
    let needed_scale = || {
        let own = (0..=9).map(Scale).find(|scale| parse(Some(*scale)).is_ok())?;
        match options.finest_scale {
            Some(finest) if finest.decimals() > own.decimals() => Some(finest),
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
        (Err(NumberError::NotWhole), Some(scale)) if scale.decimals() > 0 => {
            // Advice to add decimals needs the unit of the scores that the board has already. That
            // unit is known only if this import's scale is the board's own.
            let is_unit_known = !options.board_has_scores || options.board_scale == Some(scale);
            match needed_scale() {
                Some(needed) if is_unit_known => format!(
                    "has too many decimals. {}. To keep {}, use --round",
                    advise_rules(needed, is_time, options),
                    scale.decimals()
                ),
                _ => format!("has too many decimals: use --round to keep {}", scale.decimals()),
            }
        }
        // Any other error refuses only the row. So does a fraction if the user gave `--scale 1`.
        (Err(_), _) if text.is_empty() => return row.clone().reject("the score is missing"),
        (Err(error), _) => return row.clone().reject(&error.to_string()),
    };
    fatal_error(row.line, format!("{} {why}", quoted(text)))
}

/// The advice, with commands, on how to get a board that holds scores of the `needed` scale.
fn advise_rules(needed: Scale, is_time: bool, options: &Options) -> String {
    let board = options.board_name.as_deref().unwrap_or("BOARD");
    let decimals_now = options.board_scale.map_or(0, Scale::decimals);
    let decimals_needed = needed.decimals();
    // The command that gives the board `name` these decimals. `like` is a board to copy rules from.
    let set_rules = |name: &str, like: Option<&str>| {
        let mut arguments = vec![Positional(&name)];
        arguments.extend(like.as_ref().map(|board| Named("--like", board)));
        if is_time && !options.expects_times {
            arguments.push(Named("--format", &"time"));
        }
        arguments.push(Named("--decimals", &decimals_needed));
        advice::command("leaderboard boards set", &arguments)
    };

    // A board with scores keeps its decimals, so more decimals take a new board.
    let mut advice = if options.board_has_scores && decimals_needed > decimals_now {
        let create = set_rules("NEW", Some(board));
        let factor = Scale(decimals_needed - decimals_now);
        // An export has the scores of all time. Without `--all-time-only`, they would count in the
        // open seasons too.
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
