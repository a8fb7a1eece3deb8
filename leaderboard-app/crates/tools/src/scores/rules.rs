//! The rules of a board, as people type and read them.

use clap::Args;
use leaderboard_app_ops::duration::parse_duration;
use leaderboard_app_state::rules::DECIMALS_MAX;
use leaderboard_app_state::text::format_timestamp;
use leaderboard_app_state::types::Score;
use serde_json::{Map, Value, json};

use super::score_input::ScoreInput;
use super::style::ScoreStyle;
use crate::exit::{BAD_USAGE, Failure};
use crate::output::table::format_table;
use crate::time_input::{TIME_FORMS, parse_offset, parse_time};

/// Options for a board's rules. The nodes check the values, so that newer nodes can accept more.
#[derive(Clone, Debug, Args)]
pub(super) struct RulesArgs {
    /// How a player's scores combine: best, latest, sum, min, max or first. A new board has best
    #[arg(long, value_name = "OPERATOR")]
    operator: Option<String>,
    /// Order of the ranking: desc (high scores first) or asc (low scores first). A new board has
    /// desc
    #[arg(long, value_name = "ORDER")]
    order: Option<String>,
    /// How equal scores are ranked: ordinal (1, 2, 3, 4), competition (1, 2, 2, 4) or dense (1, 2,
    /// 2, 3). A new board has ordinal
    #[arg(long, value_name = "RANKING")]
    ranking: Option<String>,
    /// Keep only this many of the best players
    #[arg(long, value_name = "N")]
    capacity: Option<u64>,
    /// Also keep a ranking for each calendar period of these kinds: day, week, month
    #[arg(long, value_name = "WINDOW,…", value_delimiter = ',')]
    windows: Option<Vec<String>>,
    /// Start a season with this name, and end the current one
    #[arg(long, value_name = "NAME")]
    season: Option<String>,
    /// End the named season automatically at this time, such as '2030-12-31 18:00 +09:00'; `never`
    /// removes the time
    #[arg(long, value_name = "TIME", value_parser = parse_end_time)]
    season_until: Option<Value>,
    /// Seal each season this long after its end (s, m, h, d, w, mo, y), which makes its ranks final. Also
    /// applies to seasons that have already ended; `never` turns it off
    #[arg(long, value_name = "DURATION", value_parser = parse_grace_period)]
    seal_after: Option<Value>,
    /// Keep this many ended seasons of each kind (days, weeks, months, named seasons), and discard
    /// older ones. Without this, a new board keeps 400 named seasons, and 10 of the others. A higher number than before discards none
    #[arg(long, value_name = "N")]
    seasons_kept: Option<u64>,
    /// Offset from UTC at which days, weeks and months begin, such as +09:00
    #[arg(long, value_name = "OFFSET", value_parser = parse_offset, allow_hyphen_values = true)]
    utc_offset: Option<i64>,
    /// Time zone in which days, weeks and months begin, with its summer time, such as
    /// Europe/Berlin; `none` removes it. It replaces --utc-offset, and the reverse
    #[arg(long, value_name = "ZONE", conflicts_with = "utc_offset")]
    time_zone: Option<String>,
    /// First day of a week, as in sunday
    #[arg(long, value_name = "DAY")]
    week_start: Option<String>,
    /// Allowed range of a player's resulting score, such as 0..1000 or 0:30.000..5:00.000; with 0..
    /// there is no upper limit
    #[arg(long, value_name = "MIN..MAX", value_parser = parse_bounds, allow_hyphen_values = true)]
    bounds: Option<Bounds>,
    /// Allowed range of a single submitted score, such as 1..100
    #[arg(long, value_name = "MIN..MAX", value_parser = parse_bounds, allow_hyphen_values = true)]
    submission_bounds: Option<Bounds>,
    /// How scores are shown: number, or time (in seconds)
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Digits of a score that are shown as decimals: with 3, 71255 is 71.255
    #[arg(long, value_name = "N")]
    decimals: Option<u8>,
    /// Any of the board's rules, as JSON; a node's /docs page lists them
    #[arg(long, value_name = "JSON", value_parser = parse_json_object)]
    rules: Option<Map<String, Value>>,
}

/// A range of scores, whose ends may be open.
#[derive(Clone, Debug)]
struct Bounds {
    min: Option<ScoreInput>,
    max: Option<ScoreInput>,
}

impl RulesArgs {
    /// The given rules. Bounds are `null` until [`Self::resolve_bounds`] knows their unit.
    pub(super) fn to_json(&self) -> Result<Map<String, Value>, Failure> {
        let zone = |name: &str| if name == "none" { Value::Null } else { name.into() };
        let mut rules = self.rules.clone().unwrap_or_default();
        for (name, value) in [
            ("operator", self.operator.clone().map(Value::from)),
            ("order", self.order.clone().map(Value::from)),
            ("ranking", self.ranking.clone().map(Value::from)),
            ("capacity", self.capacity.map(Value::from)),
            ("windows", self.windows.clone().map(Value::from)),
            ("season", self.season.clone().map(Value::from)),
            ("season_until_ms", self.season_until.clone()),
            ("seal_after_seconds", self.seal_after.clone()),
            ("seasons_kept", self.seasons_kept.map(Value::from)),
            ("utc_offset_minutes", self.utc_offset.map(Value::from)),
            ("time_zone", self.time_zone.as_deref().map(zone)),
            ("week_start", self.week_start.clone().map(Value::from)),
            ("bounds", self.bounds.as_ref().map(|_| Value::Null)),
            ("submission_bounds", self.submission_bounds.as_ref().map(|_| Value::Null)),
            ("format", self.format.clone().map(Value::from)),
            ("decimals", self.decimals.map(Value::from)),
        ] {
            let Some(value) = value else { continue };
            if rules.insert(name.to_owned(), value).is_some() {
                let message = format!("--rules and another option both set {name}");
                return Err(Failure { exit_code: BAD_USAGE, message });
            }
        }
        Ok(rules)
    }

    /// Completes `rules` with the bounds, read as the board will show scores after the change.
    pub(super) fn resolve_bounds(
        &self,
        mut rules: Map<String, Value>,
        current: ScoreStyle,
    ) -> Result<Value, Failure> {
        let style = current.with_rules(&rules);
        let end = |score: &Option<ScoreInput>, open: Score| {
            score.as_ref().map_or(Ok(open.get()), |it| it.resolve(style))
        };
        for (name, bounds) in
            [("bounds", &self.bounds), ("submission_bounds", &self.submission_bounds)]
        {
            let Some(Bounds { min, max }) = bounds else { continue };
            let bounds = json!({ "min": end(min, Score::MIN)?, "max": end(max, Score::MAX)? });
            rules.insert(name.to_owned(), bounds);
        }
        Ok(Value::Object(rules))
    }
}

/// Adds the rules of another board that `rules` lacks.
pub(super) fn inherit_rules(rules: &mut Map<String, Value>, mut other: Map<String, Value>) {
    // A board has a zone or an offset, so either overrides both.
    if rules.contains_key("time_zone") || other.contains_key("time_zone") {
        other.remove("utc_offset_minutes");
    }
    if rules.contains_key("utc_offset_minutes") {
        other.remove("time_zone");
    }
    keep_range_of_bounds(rules, &other);
    // `seasons_kept` is for all kinds of seasons.
    if rules.contains_key("seasons_kept") {
        other.remove("named_seasons_kept");
    }
    for (name, rule) in other {
        if !["board", "players", "created_index"].contains(&&*name) {
            rules.entry(name).or_insert(rule);
        }
    }
}

/// Bounds are in stored units. So if `rules` has other decimals than `board`, this adds the numbers
/// for the same range as that board has, unless `rules` has bounds of its own.
pub(super) fn keep_range_of_bounds(rules: &mut Map<String, Value>, board: &Map<String, Value>) {
    // `null` resets the decimals to 0, and the nodes refuse more than `DECIMALS_MAX`.
    let factor_of = |rules: &Map<String, Value>| {
        let decimals = rules.get("decimals")?.as_u64().unwrap_or(0).min(DECIMALS_MAX as u64);
        Some(10_i128.pow(decimals as u32))
    };
    let (Some(old), Some(new)) = (factor_of(board), factor_of(rules)) else { return };
    if old == new {
        return;
    }

    let (lowest, highest) = (Score::MIN.get(), Score::MAX.get());
    // Rounds down, and leaves an open end open. The limits of a score are symmetric.
    let rescale_max = |max: i64| {
        if max == highest {
            return max;
        }
        let rescaled = (i128::from(max) * new).div_euclid(old);
        rescaled.clamp(lowest.into(), highest.into()) as i64
    };
    for name in ["bounds", "submission_bounds"] {
        let end = |end: &str| board.get(name)?[end].as_i64();
        let (Some(min), Some(max)) = (end("min"), end("max")) else { continue };
        // The lower end rounds up, so that the range never gets wider.
        let bounds = json!({ "min": -rescale_max(min.saturating_neg()), "max": rescale_max(max) });
        rules.entry(name).or_insert(bounds);
    }
}

/// All that a node says about a board, so that newer nodes can say more.
pub(super) fn rules_table(board: &Map<String, Value>) -> String {
    let style = ScoreStyle::default().with_rules(board);
    let rows = board.iter().map(|(name, value)| {
        let shown = match (&**name, value.as_i64()) {
            ("season_until_ms", Some(ms @ 0..)) => {
                format!("{ms} ({})", format_timestamp(ms.unsigned_abs()))
            }
            ("bounds" | "submission_bounds", _) => {
                let [stored, shown] =
                    [ScoreStyle::default(), style].map(|it| format_bounds(value, it));
                if stored == shown { stored } else { format!("{stored} ({shown})") }
            }
            ("utc_offset_minutes", _) if board.contains_key("time_zone") => String::new(),
            ("utc_offset_minutes", Some(minutes)) => {
                let (sign, size) = (if minutes < 0 { '-' } else { '+' }, minutes.unsigned_abs());
                format!("{minutes} ({sign}{:02}:{:02})", size / 60, size % 60)
            }
            _ => format_rule(value),
        };
        let is_unset = matches!(&*shown, "" | "..");
        vec![name.clone(), if is_unset { "-".to_owned() } else { shown }]
    });
    format_table(&["NAME", "VALUE"], &rows.collect::<Vec<_>>())
}

fn format_bounds(value: &Value, style: ScoreStyle) -> String {
    let end = |name: &str| {
        let limit =
            value[name].as_i64().filter(|it| ![Score::MIN.get(), Score::MAX.get()].contains(it));
        limit.map_or_default(|it| style.format(it))
    };
    format!("{}..{}", end("min"), end("max"))
}

fn format_rule(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(format_rule).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

fn parse_json_object(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text).map_err(|error| format!("it must be a JSON object: {error}"))
}

fn parse_bounds(text: &str) -> Result<Bounds, &'static str> {
    let (min, max) = text.split_once("..").ok_or("expected a range, as in 0..100 or 0..")?;
    let end = |text: &str| (!text.is_empty()).then(|| text.parse()).transpose();
    Ok(Bounds { min: end(min)?, max: end(max)? })
}

/// Seconds, or `null`.
fn parse_grace_period(text: &str) -> Result<Value, String> {
    if text == "never" {
        return Ok(Value::Null);
    }
    match parse_duration(text).map_err(|why| format!("{why}; or never"))? {
        period if period.subsec_millis() == 0 => Ok(period.as_secs().into()),
        _ => Err("give whole seconds".to_owned()),
    }
}

/// Milliseconds since 1970, or `null`.
fn parse_end_time(text: &str) -> Result<Value, String> {
    let time = if text == "never" { Some(Value::Null) } else { parse_time(text).map(Value::from) };
    time.ok_or_else(|| format!("expected {TIME_FORMS}; or never"))
}
