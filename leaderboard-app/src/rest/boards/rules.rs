//! The rules of a board, as requests contain them.

use std::num::NonZeroU64;

use leaderboard_app_state::calendar::Window;
use leaderboard_app_state::rules::{
    Bounds, METADATA_BYTES_MAX, OPERATORS, ORDERS, RANKINGS, RulesChange, SEASONS_KEPT_MAX,
    SeasonName,
};
use leaderboard_app_state::types::{NAME_BYTES_MAX, Score};
use serde::Deserialize;
use serde::de::IntoDeserializer as _;
use serde::de::value::Error;
use serde_json::{Value, json};

use crate::rest::support::params::Params;
use crate::rest::support::problem::{Code, Problem};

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
];

/// Parses the rules that are given.
pub(super) fn read(params: &mut Params) -> Result<RulesChange, Problem> {
    let capacity = if params.take_null("capacity") {
        Some(None)
    } else {
        let capacity = params.integer("capacity", 1..=Score::MAX.get())?;
        capacity.map(|capacity| NonZeroU64::new(capacity.unsigned_abs()))
    };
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
        bounds: bounds(params)?,
        metadata_bytes_max: u16_param(params, "metadata_bytes_max", METADATA_BYTES_MAX)?,
        windows: windows.transpose()?,
        season,
        seasons_kept: u16_param(params, "seasons_kept", SEASONS_KEPT_MAX)?,
    })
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

fn bounds(params: &mut Params) -> Result<Option<Bounds>, Problem> {
    if params.take_null("bounds") {
        return Ok(Some(Bounds::default()));
    }
    let Some(mut given) = params.object("bounds", &["min", "max"])? else { return Ok(None) };
    let mut bound = |name| given.score(name)?.ok_or_else(|| given.missing_error(name));
    let bounds = Bounds { min: bound("min")?, max: bound("max")? };
    if bounds.min > bounds.max {
        let detail = "`bounds.min` is higher than `bounds.max`.";
        return Err(Problem::client_error(Code::InvalidRules, detail));
    }
    Ok(Some(bounds))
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
    let small = |max| json!({ "type": "integer", "minimum": 0, "maximum": max });
    let bounds = json!({
        "type": ["object", "null"],
        "properties": { "min": score, "max": score },
        "required": ["min", "max"],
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
    let properties = json!({
        "operator": { "enum": OPERATORS, "description": "How a new score changes the player's score." },
        "order": { "enum": ORDERS, "description": "`desc`: high scores first. `asc`: low scores first." },
        "ranking": { "enum": RANKINGS, "description": "How equal scores are ranked: 1234, 1224 or 1223." },
        "capacity": {
            "type": ["integer", "null"], "minimum": 1, "maximum": Score::MAX,
            "description": "Keep only this many of the best players. Others are forgotten, and start again from nothing.",
        },
        "bounds": bounds,
        "metadata_bytes_max": small(METADATA_BYTES_MAX),
        "windows": windows,
        "season": season,
        "seasons_kept": small(SEASONS_KEPT_MAX),
    });
    json!({ "type": "object", "properties": properties, "additionalProperties": false })
}

pub(super) fn examples() -> Value {
    json!({
        "best of the week": { "value": { "windows": ["week"] } },
        "race": { "value": { "order": "asc", "bounds": { "min": 0, "max": 3_600_000 } } },
        "best hundred": { "value": { "operator": "best", "capacity": 100 } },
    })
}

#[cfg(test)]
mod tests {
    use leaderboard_app_state::rules::Rules;

    use super::*;

    #[test]
    fn every_board_rule_is_parsed_and_in_schema() {
        let rules = serde_json::to_value(Rules::default()).unwrap();
        let mut names: Vec<_> = NAMES.to_vec();
        names.sort_unstable();
        for object in [&rules, &schema()["properties"]] {
            let mut there: Vec<_> = object.as_object().unwrap().keys().collect();
            there.sort_unstable();
            assert_eq!(there, names);
        }
        let mut params = Params::new(NAMES);
        params.add_json(rules.to_string().as_bytes()).unwrap();
        assert_eq!(
            read(&mut params).unwrap(),
            (&Rules::default()).into(),
            "what is told can be sent"
        );
    }
}
