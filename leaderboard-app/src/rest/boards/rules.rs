//! The rules of a board, as requests contain them.

use std::num::NonZeroU64;
use std::ops::RangeInclusive;

use leaderboard_app_state::calendar::{WeekStart, Window};
use leaderboard_app_state::rules::{
    Bounds, DECIMALS_MAX, METADATA_BYTES_MAX, OPERATORS, ORDERS, RANKINGS, Rules, RulesChange,
    SEAL_AFTER_MAX, SEASONS_KEPT_MAX, ScoreFormat, SeasonName,
};
use leaderboard_app_state::types::{NAME_BYTES_MAX, Score};
use leaderboard_app_state::zone::{UTC_OFFSETS, Zone};
use raft_grpc::Timestamp;
use serde::Deserialize;
use serde::de::IntoDeserializer as _;
use serde::de::value::Error;
use serde_json::{Value, json};

use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::tasks::time_zones;

/// The names of the rules.
pub(super) const NAMES: &[&str] = &[
    "operator",
    "order",
    "ranking",
    "capacity",
    "bounds",
    "metadata_bytes_max",
    "windows",
    "season",
    "seasons_kept",
    "utc_offset_minutes",
    "week_start",
    "season_until_ms",
    "seal_after_seconds",
    "submission_bounds",
    "format",
    "decimals",
    "time_zone",
];

/// Parses the rules that are given; `now` decides which offsets of a time zone go into the log.
pub(super) fn parse(params: &mut Params, now: Timestamp) -> Result<RulesChange, Problem> {
    let change = parse_rules(params, now)?;
    if matches!(change.zone, Some(Some(_))) && change.utc_offset_minutes.is_some_and(|it| it != 0) {
        return Err(Problem::client_error(
            Code::InvalidRules,
            "Give `time_zone` or `utc_offset_minutes`, not both.",
        ));
    }
    Ok(change)
}

fn zone_param(params: &mut Params, now: Timestamp) -> Result<Option<Option<Zone>>, Problem> {
    if params.take_null("time_zone") {
        return Ok(Some(None));
    }
    let Some(name) = params.text("time_zone")? else { return Ok(None) };
    let detail = "`time_zone` must be a name from the IANA database, such as Europe/Berlin.";
    let zone = time_zones::look_up(&name, now)
        .ok_or_else(|| Problem::client_error(Code::InvalidRules, detail))?;
    Ok(Some(Some(zone)))
}

fn parse_rules(params: &mut Params, now: Timestamp) -> Result<RulesChange, Problem> {
    let capacity = nullable_u64_param(params, "capacity", 1..=Score::MAX.get())?
        .map(|it| NonZeroU64::new(it?));
    let season = if params.take_null("season") {
        Some(None)
    } else {
        params.text("season")?.map(|name| season_name(params, &name)).transpose()?.map(Some)
    };
    let windows = params.string_list("windows", 0..=Window::ALL.len())?.map(|windows| {
        windows.iter().map(|(name, window)| parse_enum(name, window)).collect::<Result<_, _>>()
    });
    Ok(RulesChange {
        operator: enum_param(params, "operator")?,
        order: enum_param(params, "order")?,
        ranking: enum_param(params, "ranking")?,
        capacity,
        bounds: bounds_param(params, "bounds")?,
        metadata_bytes_max: u16_param(params, "metadata_bytes_max", METADATA_BYTES_MAX)?,
        windows: windows.transpose()?,
        season,
        seasons_kept: u16_param(params, "seasons_kept", SEASONS_KEPT_MAX)?,
        utc_offset_minutes: params.integer("utc_offset_minutes", UTC_OFFSETS)?.map(|it| it as i16),
        week_start: enum_param(params, "week_start")?,
        season_until_ms: nullable_u64_param(params, "season_until_ms", 0..=Score::MAX.get())?,
        seal_after_seconds: nullable_u64_param(params, "seal_after_seconds", 0..=SEAL_AFTER_MAX)?
            .map(|it| it.map(|seconds| seconds as u32)),
        submission_bounds: bounds_param(params, "submission_bounds")?,
        format: enum_param(params, "format")?,
        decimals: params.integer("decimals", 0..=DECIMALS_MAX)?.map(|it| it as u8),
        zone: zone_param(params, now)?,
        resets_extra: false,
    })
}

/// A number that is not negative, or `null`.
fn nullable_u64_param(
    params: &mut Params,
    name: &str,
    range: RangeInclusive<i64>,
) -> Result<Option<Option<u64>>, Problem> {
    if params.take_null(name) {
        return Ok(Some(None));
    }
    Ok(params.integer(name, range)?.map(|number| Some(number.unsigned_abs())))
}

fn enum_param<T: for<'a> Deserialize<'a>>(
    params: &mut Params,
    name: &str,
) -> Result<Option<T>, Problem> {
    params.text(name)?.map(|word| parse_enum(name, &word)).transpose()
}

fn parse_enum<T: for<'a> Deserialize<'a>>(name: &str, word: &str) -> Result<T, Problem> {
    T::deserialize(word.into_deserializer()).map_err(|error: Error| {
        Problem::client_error(Code::OutOfRange, format!("`{name}` is not valid: {error}."))
    })
}

fn u16_param(params: &mut Params, name: &str, max: u16) -> Result<Option<u16>, Problem> {
    let number = params.integer(name, 0..=max.into())?;
    Ok(number.map(|number| u16::try_from(number).expect("it was checked against the most")))
}

/// A missing end is no limit.
fn bounds_param(params: &mut Params, name: &'static str) -> Result<Option<Bounds>, Problem> {
    if params.take_null(name) {
        return Ok(Some(Bounds::default()));
    }
    let Some(mut given) = params.object(name, &["min", "max"])? else { return Ok(None) };
    let (min, max) =
        (given.score("min")?.unwrap_or(Score::MIN), given.score("max")?.unwrap_or(Score::MAX));
    if min > max {
        let detail = format!("`{name}.min` is higher than `{name}.max`.");
        return Err(Problem::client_error(Code::InvalidRules, detail));
    }
    Ok(Some(Bounds { min, max }))
}

fn season_name(params: &Params, name: &str) -> Result<SeasonName, Problem> {
    SeasonName::new(name).map_err(|error| {
        let detail = format!("`{}` {error}.", params.qualified_name("season"));
        Problem::client_error(Code::InvalidName, detail)
    })
}

/// The schema of the object that [`read`] parses.
pub(super) fn schema() -> Value {
    let score = json!({ "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX });
    let bounds = json!({
        "type": ["object", "null"],
        "properties": { "min": score, "max": score },
        "additionalProperties": false,
    });
    let windows =
        json!({ "type": "array", "items": { "enum": Window::ALL }, "maxItems": Window::ALL.len() });
    let season = json!({
        "type": ["string", "null"],
        "minLength": 1,
        "maxLength": NAME_BYTES_MAX,
        "pattern": r"^[^\x00-\x1f\x7f-\x9f0-9][^\x00-\x1f\x7f-\x9f]*$",
    });
    let number = |range: RangeInclusive<i64>| json!({ "type": "integer", "minimum": range.start(), "maximum": range.end() });
    let or_null = |min, max| json!({ "type": ["integer", "null"], "minimum": min, "maximum": max });
    let rules = [
        (json!({ "enum": OPERATORS }), "How a new score changes the player's score."),
        (json!({ "enum": ORDERS }), "`desc`: high scores first. `asc`: low scores first."),
        (json!({ "enum": RANKINGS }), "How equal scores are ranked: 1234, 1224 or 1223."),
        (
            or_null(1, Score::MAX.get()),
            "Keep only this many of the best players. Others are forgotten, and start again from nothing.",
        ),
        (
            bounds.clone(),
            "The range of a player's score, in each ranking: also of a sum of all time.",
        ),
        (number(0..=METADATA_BYTES_MAX.into()), "The longest metadata of a score."),
        (windows, "The seasons that the calendar begins and ends."),
        (season, "The open named season. Another name, or `null`, ends it."),
        (
            number(0..=SEASONS_KEPT_MAX.into()),
            "How many ended seasons of each kind stay; older ones are discarded, even if sealed.",
        ),
        (number(UTC_OFFSETS), "A fixed offset east of UTC, instead of `time_zone`: 540 for Tokyo."),
        (json!({ "enum": WeekStart::ALL }), "The first day of a week."),
        (or_null(0, Score::MAX.get()), "When `season` ends by itself, in milliseconds since 1970."),
        (
            or_null(0, SEAL_AFTER_MAX),
            "Seal each season this long after its end, also those that have ended already.",
        ),
        (bounds, "The range of one submitted score."),
        (
            json!({ "enum": [ScoreFormat::Number, ScoreFormat::Time] }),
            "How pages and commands show a score; a `time` is in seconds.",
        ),
        (
            number(0..=DECIMALS_MAX),
            "How many digits of a score are shown as decimals: with 3, 71255 is 71.255.",
        ),
        (json!({ "type": ["string", "null"] }), "The zone of `windows`, such as `Europe/Berlin`."),
    ];
    let defaults = json!(Rules::default());
    let properties = NAMES.iter().zip(rules).map(|(name, (mut schema, description))| {
        // No `default`: generated clients would send it with each `PATCH`.
        let default = defaults.get(name).unwrap_or(&Value::Null);
        let default = if default.is_object() { &Value::Null } else { default };
        schema["description"] = format!("{description} Default: `{default}`.").into();
        (*name, schema)
    });
    json!({ "type": "object", "properties": Value::from_iter(properties), "additionalProperties": false })
}

pub(super) fn openapi_examples() -> Value {
    json!({
        "a week and a season": { "value": { "windows": ["week"], "season": "spring" } },
        "race": { "value": { "order": "asc", "bounds": { "min": 0 }, "format": "time", "decimals": 3 } },
        "best hundred": { "value": { "operator": "best", "capacity": 100 } },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_of_every_rule_describes_its_default() {
        let rules = &schema()["properties"];
        let description = |name: &str| rules[name]["description"].as_str().unwrap();
        assert!(NAMES.iter().all(|name| description(name).contains(". Default: `")), "{rules}");
        assert!(description("operator").ends_with("Default: `\"best\"`."));
        assert!(description("week_start").ends_with("Default: `\"monday\"`."));
        assert!(description("bounds").ends_with("Default: `null`."));
    }

    #[test]
    fn every_board_rule_is_parsed_and_in_schema() {
        let mut rules = json!(Rules::default());
        rules["time_zone"] = Value::Null;
        let mut names: Vec<_> = NAMES.to_vec();
        names.sort_unstable();
        for object in [&rules, &schema()["properties"]] {
            let mut there: Vec<_> = object.as_object().unwrap().keys().collect();
            there.sort_unstable();
            assert_eq!(there, names);
        }
        let mut params = Params::new(NAMES);
        params.add_json(rules.to_string().as_bytes()).unwrap();
        let change = parse_rules(&mut params, Timestamp(0)).unwrap();
        let all = RulesChange {
            utc_offset_minutes: Some(0),
            week_start: Some(WeekStart::Monday),
            season_until_ms: Some(None),
            seal_after_seconds: Some(None),
            submission_bounds: Some(Bounds::default()),
            format: Some(ScoreFormat::Number),
            decimals: Some(0),
            zone: Some(None),
            resets_extra: false,
            ..RulesChange::default().replacing(&Rules::default())
        };
        assert_eq!(change, all, "what is told can be sent");
    }
}
