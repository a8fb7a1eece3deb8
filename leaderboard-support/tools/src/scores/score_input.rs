//! A score as an argument. Its spelling decides the unit, and never its value: `83.000` is as the
//! board shows it, like `83.456`, and `83` is as the board stores it, unless it is refused.

use std::str::FromStr;

use leaderboard_app_http::integer::parse_integer;
use leaderboard_app_score_files::{PLAUSIBLE_SECONDS_MAX, Scale};
use leaderboard_app_state::types::{BoardId, Score};

use super::style::ScoreStyle;
use crate::exit::{BAD_USAGE, Failure};
use crate::output::print_progress;

#[derive(Clone, Debug)]
pub(super) enum ScoreInput {
    /// A whole number, also with an exponent, which no board shows.
    Stored(i64),
    /// The same, but in plain digits, and so small that it may be meant as seconds.
    Small(i64),
    /// A fraction or a time, whose value depends on the board's rules.
    Shown(String),
}

impl FromStr for ScoreInput {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Files may group thousands. Here `83,456` and `1.12.350` are more likely mistyped times.
        let mut parts = text.strip_prefix('-').unwrap_or(text).split(['.', ':']);
        let is_plain = parts.all(|it| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit()));
        if is_plain && text.contains(['.', ':']) && text.matches('.').count() <= 1 {
            return Ok(Self::Shown(text.to_owned()));
        }
        let score = parse_integer(text).ok().flatten().and_then(Score::new);
        let small = 1..=u64::from(PLAUSIBLE_SECONDS_MAX);
        let whole = |score: i64| match small.contains(&score.unsigned_abs()) {
            true if !text.contains(['e', 'E']) => Self::Small(score),
            _ => Self::Stored(score),
        };
        score.map(|score| whole(score.get())).ok_or(
            "a score is a whole number within ±9007199254740991, or as the board shows it, such as \
             83.456 or 1:12.350",
        )
    }
}

impl ScoreInput {
    /// Whether the rules of this board must be read first. A vote replaces no score, so it waits for
    /// no such read unless it has to.
    pub(super) fn needs_style(&self, board: &str) -> bool {
        match self {
            Self::Stored(_) => false,
            Self::Small(_) => board != BoardId::default().as_str(),
            Self::Shown(_) => true,
        }
    }

    /// [`Self::resolve`] for a player's new score, where the wrong unit would be a record.
    pub(super) fn resolve_unambiguous(&self, style: ScoreStyle) -> Result<i64, Failure> {
        match *self {
            Self::Small(score) if style.is_time() && style.has_decimals() => {
                let shown = style.format(score);
                let message = format!(
                    "{score} is unclear on a board of times: write {score}.0 for seconds, or \
                     {score}e0 for stored units, which is {shown}"
                );
                Err(Failure { exit_code: BAD_USAGE, message })
            }
            _ => self.resolve(style),
        }
    }

    /// The score in stored units. Nothing is rounded.
    pub(super) fn resolve(&self, style: ScoreStyle) -> Result<i64, Failure> {
        let text = match self {
            Self::Stored(score) | Self::Small(score) => return Ok(*score),
            Self::Shown(text) => text,
        };
        Scale::parse_shown(style.scale(), text).map(Score::get).ok_or_else(|| {
            let kind = match style.scale() {
                None => "are whole numbers".to_owned(),
                Some(_) => format!("look like {}", style.format(72_350)),
            };
            let message = format!("{text} does not fit this board, whose scores {kind}");
            Failure { exit_code: BAD_USAGE, message }
        })
    }

    /// Says how a whole number is read, if the board gives it a second meaning.
    pub(super) fn explain_unit(&self, style: ScoreStyle) {
        if let Self::Stored(score) | Self::Small(score) = *self
            && score != 0
            && style.has_decimals()
        {
            let shown = style.format(score);
            print_progress(&format!(
                "{score} is read as {shown}: a number without a decimal point is in stored units"
            ));
        }
    }
}
