//! The rules of a board, as requests contain them.

use std::num::NonZeroU64;
use std::ops::RangeInclusive;

use leaderboard_app_http::openapi::Document;
use leaderboard_app_state::calendar::{WeekStart, Window};
use leaderboard_app_state::rules::{
    Bounds, DECIMALS_MAX, METADATA_BYTES_MAX, OPERATORS, ORDERS, RANKINGS, Rules, RulesChange,
    SEAL_AFTER_MAX, SEASONS_KEPT_MAX, ScoreFormat, SeasonName, Windows,
};
use leaderboard_app_state::types::{BoardId, NAME_BYTES_MAX, Score};
use leaderboard_app_state::version::Version;
use leaderboard_app_state::zone::{UTC_OFFSETS, Zone};
use raft_grpc::Timestamp;
use serde::de::IntoDeserializer as _;
use serde::de::value::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::tasks::time_zones;

/// The field by which a request agrees that other `decimals` give the stored scores another unit.
pub(super) const REINTERPRET_SCORES: &str = "reinterpret_scores";

/// The names of the rules.
const NAMES: &[&str] = FIELDS.split_last().expect("there are fields").1;

/// The fields of a request: the rules, and then [`REINTERPRET_SCORES`].
pub(super) const FIELDS: &[&str] = &[
    "operator",
    "order",
    "ranking",
    "capacity",
    "bounds",
    "metadata_bytes_max",
    "windows",
    "season",
    "seasons_kept",
    "named_seasons_kept",
    "utc_offset_minutes",
    "week_start",
    "season_until_ms",
    "seal_after_seconds",
    "submission_bounds",
    "format",
    "decimals",
    "time_zone",
    REINTERPRET_SCORES,
];

/// The rules that `null` stands for, in a cluster of this version.
pub(super) fn defaults_of(board: &BoardId, cluster: Version) -> Rules {
    let rules = Rules::of_new_board(cluster);
    if *board == BoardId::default() {
        Rules { operator: Rules::of_votes().operator, ..rules }
    } else {
        rules
    }
}

/// Parses the rules that are given; `now` decides which offsets of a time zone go into the log.
pub(super) fn parse(
    params: &mut Params,
    defaults: &Rules,
    now: Timestamp,
) -> Result<RulesChange, Problem> {
    let change = parse_rules(params, defaults, now)?;
    if matches!(change.zone, Some(Some(_))) && change.utc_offset_minutes.is_some_and(|it| it != 0) {
        return Err(Problem::client_error(
            Code::InvalidRules,
            "Give `time_zone` or `utc_offset_minutes`, not both.",
        ));
    }
    Ok(change)
}

fn parse_rules(
    params: &mut Params,
    defaults: &Rules,
    now: Timestamp,
) -> Result<RulesChange, Problem> {
    let (seasons_kept, named_seasons_kept) = seasons_kept_params(params, defaults)?;
    let change = &mut Nullable(params);
    Ok(RulesChange {
        operator: change.rule("operator", defaults.operator, enum_param)?,
        order: change.rule("order", defaults.order, enum_param)?,
        ranking: change.rule("ranking", defaults.ranking, enum_param)?,
        capacity: change
            .number("capacity", None, 1..=Score::MAX.get(), |it| NonZeroU64::new(it as u64))?,
        bounds: change.rule("bounds", defaults.bounds, bounds_param)?,
        metadata_bytes_max: change.number(
            "metadata_bytes_max",
            defaults.metadata_bytes_max,
            0..=METADATA_BYTES_MAX.into(),
            |it| it as u16,
        )?,
        windows: change.rule("windows", defaults.windows, windows_param)?,
        season: change.rule("season", None, season_param)?,
        seasons_kept,
        named_seasons_kept,
        utc_offset_minutes: change.number("utc_offset_minutes", 0, UTC_OFFSETS, |it| it as i16)?,
        week_start: change.rule("week_start", defaults.week_start, enum_param)?,
        season_until_ms: change
            .number("season_until_ms", None, 0..=Score::MAX.get(), |it| Some(it as u64))?,
        seal_after_seconds: change.number(
            "seal_after_seconds",
            None,
            0..=SEAL_AFTER_MAX,
            |it| Some(it as u32),
        )?,
        submission_bounds: change.rule(
            "submission_bounds",
            defaults.submission_bounds,
            bounds_param,
        )?,
        format: change.rule("format", defaults.format, enum_param)?,
        decimals: change.number("decimals", defaults.decimals, 0..=DECIMALS_MAX, |it| it as u8)?,
        zone: change.rule("time_zone", None, |params, name| zone_param(params, name, now))?,
        resets_extra: false,
    })
}

/// Parses `seasons_kept` and `named_seasons_kept`. `null` for the first resets both, unless the
/// second is given.
fn seasons_kept_params(
    params: &mut Params,
    defaults: &Rules,
) -> Result<(Option<u16>, Option<u16>), Problem> {
    let range = 0..=i64::from(SEASONS_KEPT_MAX);
    let mut named = Nullable(params).number(
        "named_seasons_kept",
        defaults.named_seasons_kept,
        range.clone(),
        |count| count as u16,
    )?;
    let kept = if params.take_null("seasons_kept") {
        named = named.or(Some(defaults.named_seasons_kept));
        Some(defaults.seasons_kept)
    } else {
        params.integer("seasons_kept", range)?.map(|count| count as u16)
    };
    Ok((kept, named))
}

/// Parameters of which each stands for its default if it is `null`, and is `None` if it is missing.
struct Nullable<'a>(&'a mut Params);

impl Nullable<'_> {
    fn rule<T>(
        &mut self,
        name: &'static str,
        default: T,
        parse: impl FnOnce(&mut Params, &'static str) -> Result<Option<T>, Problem>,
    ) -> Result<Option<T>, Problem> {
        if self.0.take_null(name) { Ok(Some(default)) } else { parse(self.0, name) }
    }

    fn number<T>(
        &mut self,
        name: &'static str,
        default: T,
        range: RangeInclusive<i64>,
        convert: impl FnOnce(i64) -> T,
    ) -> Result<Option<T>, Problem> {
        self.rule(name, default, |params, name| Ok(params.integer(name, range)?.map(convert)))
    }
}

fn zone_param(
    params: &mut Params,
    name: &str,
    now: Timestamp,
) -> Result<Option<Option<Zone>>, Problem> {
    let Some(name) = params.text(name)? else { return Ok(None) };
    let detail = "`time_zone` must be a name from the IANA database, such as Europe/Berlin.";
    let zone = time_zones::look_up(&name, now)
        .ok_or_else(|| Problem::client_error(Code::InvalidRules, detail))?;
    Ok(Some(Some(zone)))
}

fn windows_param(params: &mut Params, name: &'static str) -> Result<Option<Windows>, Problem> {
    let Some(windows) = params.string_list(name, 0..=Window::ALL.len())? else { return Ok(None) };
    windows
        .iter()
        .map(|(name, window)| parse_enum::<Window>(name, window))
        .collect::<Result<_, _>>()
        .map(Some)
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

/// A missing end is no limit.
fn bounds_param(params: &mut Params, name: &'static str) -> Result<Option<Bounds>, Problem> {
    let Some(mut given) = params.object(name, &["min", "max"])? else { return Ok(None) };
    let (min, max) =
        (given.score("min")?.unwrap_or(Score::MIN), given.score("max")?.unwrap_or(Score::MAX));
    if min > max {
        let detail = format!("`{name}.min` is higher than `{name}.max`.");
        return Err(Problem::client_error(Code::InvalidRules, detail));
    }
    Ok(Some(Bounds { min, max }))
}

fn season_param(params: &mut Params, name: &str) -> Result<Option<Option<SeasonName>>, Problem> {
    let Some(text) = params.text(name)? else { return Ok(None) };
    let season = SeasonName::new(&text).map_err(|error| {
        let detail = format!("`{}` {error}.", params.qualified_name(name));
        Problem::client_error(Code::InvalidName, detail)
    })?;
    Ok(Some(Some(season)))
}

/// The schema of the object that [`parse`] takes.
pub(super) fn schema(document: &mut Document) -> Value {
    let score = json!({ "type": "integer", "minimum": Score::MIN, "maximum": Score::MAX });
    let bounds = json!({
        "type": ["object", "null"],
        "properties": { "min": score, "max": score },
        "additionalProperties": false,
    });
    let bounds = document.define_schema("Limits", bounds);
    let windows = json!({ "type": ["array", "null"], "items": { "enum": Window::ALL }, "maxItems": Window::ALL.len() });
    let season = json!({
        "type": ["string", "null"],
        "minLength": 1,
        "maxLength": NAME_BYTES_MAX,
        "pattern": r"^[^\x00-\x1f\x7f-\x9f0-9][^\x00-\x1f\x7f-\x9f]*$",
    });
    let number = |range: RangeInclusive<i64>| json!({ "type": ["integer", "null"], "minimum": range.start(), "maximum": range.end() });
    let rules = [
        (word_or_null(OPERATORS), "How a new score changes the player's score."),
        (word_or_null(ORDERS), "`desc`: high scores first. `asc`: low scores first."),
        (word_or_null(RANKINGS), "How equal scores are ranked: 1234, 1224 or 1223."),
        (
            number(1..=Score::MAX.get()),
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
            "How many ended seasons of each kind stay; older ones are discarded, even if sealed. \
             Also sets `named_seasons_kept` if that is not given, but lowers it only along with itself.",
        ),
        (number(0..=SEASONS_KEPT_MAX.into()), "How many ended named seasons stay."),
        (number(UTC_OFFSETS), "A fixed offset east of UTC, instead of `time_zone`: 540 for Tokyo."),
        (word_or_null(WeekStart::ALL), "The first day of a week."),
        (number(0..=Score::MAX.get()), "When `season` ends by itself, in milliseconds since 1970."),
        (
            number(0..=SEAL_AFTER_MAX),
            "Seal each season this long after its end, also those that have ended already.",
        ),
        (bounds, "The range of one submitted score."),
        (
            word_or_null([ScoreFormat::Number, ScoreFormat::Time]),
            "How pages and commands show a score; a `time` is in seconds.",
        ),
        (
            number(0..=DECIMALS_MAX),
            "How many digits of a score are shown as decimals: with 3, 71255 is 71.255.",
        ),
        (json!({ "type": ["string", "null"] }), "The zone of `windows`, such as `Europe/Berlin`."),
    ];
    object_of_rules(rules)
}

/// Takes the schema and the description of each rule, in the order of [`NAMES`].
fn object_of_rules(rules: [(Value, &str); NAMES.len()]) -> Value {
    let defaults = json!(Rules::of_new_board(Version::NEWEST));
    let properties = NAMES.iter().zip(rules).map(|(name, (mut schema, description))| {
        // No `default`: generated clients would send it with each `PATCH`.
        let default = defaults.get(name).unwrap_or(&Value::Null);
        let default = if default.is_object() { &Value::Null } else { default };
        schema["description"] = format!("{description} Default: `{default}`.").into();
        (*name, schema)
    });
    let mut properties = Value::from_iter(properties);
    properties[REINTERPRET_SCORES] = json!({
        "type": "boolean",
        "description": "No rule. Allows other `decimals` on a board with scores, whose stored numbers \
            stay: from 2 to 3 decimals, 71.25 becomes 7.125.",
    });
    json!({ "type": "object", "properties": properties, "additionalProperties": false })
}

fn word_or_null(words: impl IntoIterator<Item: Serialize>) -> Value {
    let values = words.into_iter().map(|word| json!(word)).chain([Value::Null]);
    json!({ "type": ["string", "null"], "enum": Value::from_iter(values) })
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
        let rules = &schema(&mut Document::default())["properties"];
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
        let mut properties = schema(&mut Document::default())["properties"].take();
        properties.as_object_mut().unwrap().remove(REINTERPRET_SCORES).unwrap();
        for object in [&rules, &properties] {
            let mut there: Vec<_> = object.as_object().unwrap().keys().collect();
            there.sort_unstable();
            assert_eq!(there, names);
        }
        let parse = |rules: Value| {
            let mut params = Params::new(NAMES);
            params.add_json(rules.to_string().as_bytes()).unwrap();
            parse_rules(&mut params, &Rules::default(), Timestamp(0)).unwrap()
        };
        let all = RulesChange {
            utc_offset_minutes: Some(0),
            week_start: Some(WeekStart::Monday),
            season_until_ms: Some(None),
            seal_after_seconds: Some(None),
            submission_bounds: Some(Bounds::default()),
            format: Some(ScoreFormat::Number),
            decimals: Some(0),
            zone: Some(None),
            named_seasons_kept: Some(10),
            resets_extra: false,
            ..RulesChange::default().replacing(&Rules::default())
        };
        assert_eq!(parse(rules), all, "what is told can be sent");
        assert_eq!(parse(NAMES.iter().map(|name| (*name, Value::Null)).collect()), all);
        assert_eq!(parse(json!({})), RulesChange::default());
    }
}
