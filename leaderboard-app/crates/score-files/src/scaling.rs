//! The stored score for a cell, or the question about its unit.

use leaderboard_app_state::types::Score;

use super::number::{self, DecimalMark, NumberError, Rounding, Scale};
use super::options::Options;
use super::{BadRow, RowError, fatal_error, quoted};

/// The score of a row. A fraction stops the file: if only the whole numbers counted, the
/// others would follow in another unit.
pub(crate) fn read_score(
    row: &BadRow,
    mark: Option<DecimalMark>,
    options: &Options,
) -> Result<Score, RowError> {
    let text = &row.score;
    let rounding = if options.round { Rounding::Nearest } else { Rounding::OfDoubles };
    let parse = |scale| number::parse_scaled(text, mark, scale, rounding);
    let why = match (parse(options.scale), options.scale) {
        (Ok(score), _) => return Ok(score),
        (Err(NumberError::NotWhole), None) => format!(
            "is a fraction or a time, and scores are whole numbers: choose the unit for all \
                 rows, as in --scale 1000 for thousandths or milliseconds; --scale 1 refuses fractions{}",
            if text.contains(':') { "" } else { ", and --round rounds them" }
        ),
        (Err(NumberError::NotWhole), Some(scale)) if scale.0 > 0 => {
            let larger = (scale.0..=9).map(Scale).find(|it| parse(Some(*it)).is_ok());
            let larger = larger.filter(|_| options.board_scale.is_none());
            let larger = larger.map_or_default(|it| format!(", or --scale {it}"));
            format!("has too many decimals: use --round to keep {}{larger}", scale.0)
        }
        (Err(_), _) if text.is_empty() => return row.clone().reject("the score is missing"),
        (Err(error), _) => return row.clone().reject(&error.to_string()),
    };
    fatal_error(row.line, format!("{} {why}", quoted(text)))
}
