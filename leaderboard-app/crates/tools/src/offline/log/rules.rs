//! The rules in a dumped command, in the two parts that the log has.

use std::num::NonZeroU64;

use leaderboard_app_state::calendar::WeekStart;
use leaderboard_app_state::rules::{
    Bounds, Operator, Order, Ranking, Rules, ScoreFormat, SeasonName, Windows,
};
use serde::Serialize;

/// The rules that every version of commands has.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct BasicRulesJson {
    operator: Operator,
    order: Order,
    ranking: Ranking,
    capacity: Option<NonZeroU64>,
    bounds: Bounds,
    metadata_bytes_max: u16,
    windows: Windows,
    season: Option<SeasonName>,
    seasons_kept: u16,
    /// Only from version 11 on can it differ from `seasons_kept`.
    #[serde(skip_serializing_if = "Option::is_none")]
    named_seasons_kept: Option<u16>,
}

impl From<&Rules> for BasicRulesJson {
    fn from(rules: &Rules) -> Self {
        Self {
            operator: rules.operator,
            order: rules.order,
            ranking: rules.ranking,
            capacity: rules.capacity,
            bounds: rules.bounds,
            metadata_bytes_max: rules.metadata_bytes_max,
            windows: rules.windows,
            season: rules.season.clone(),
            seasons_kept: rules.seasons_kept,
            named_seasons_kept: Some(rules.named_seasons_kept)
                .filter(|kept| *kept != rules.seasons_kept),
        }
    }
}

/// The rules that commands have from version 5 on.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct ExtraRulesJson {
    utc_offset_minutes: i16,
    week_start: WeekStart,
    season_until_ms: Option<u64>,
    seal_after_seconds: Option<u32>,
    submission_bounds: Bounds,
    format: ScoreFormat,
    decimals: u8,
}

impl From<&Rules> for ExtraRulesJson {
    fn from(rules: &Rules) -> Self {
        Self {
            utc_offset_minutes: rules.utc_offset_minutes,
            week_start: rules.week_start,
            season_until_ms: rules.season_until_ms,
            seal_after_seconds: rules.seal_after_seconds,
            submission_bounds: rules.submission_bounds,
            format: rules.format,
            decimals: rules.decimals,
        }
    }
}
