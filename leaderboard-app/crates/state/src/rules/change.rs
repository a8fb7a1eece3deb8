//! A change of the rules of a board.

use std::num::NonZeroU64;

use super::{Bounds, Operator, Order, Ranking, Rules, ScoreFormat, SeasonName, Windows};
use crate::calendar::WeekStart;
use crate::version::Version;
use crate::zone::Zone;

/// A change of a board's [`Rules`]; a field that is `None` stays as it is.
///
/// The log and snapshots store the rules in three parts: the *basic* ones up to
/// `named_seasons_kept`, the *extra* ones up to `decimals`, and the zone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is what it is in `Rules`")]
pub struct RulesChange {
    pub operator: Option<Operator>,
    pub order: Option<Order>,
    pub ranking: Option<Ranking>,
    pub capacity: Option<Option<NonZeroU64>>,
    pub bounds: Option<Bounds>,
    pub metadata_bytes_max: Option<u16>,
    pub windows: Option<Windows>,
    pub season: Option<Option<SeasonName>>,
    /// Also sets `named_seasons_kept` if that is not given, but lowers it only along with itself.
    pub seasons_kept: Option<u16>,
    /// Only from version 11 on.
    pub named_seasons_kept: Option<u16>,
    pub utc_offset_minutes: Option<i16>,
    pub week_start: Option<WeekStart>,
    pub season_until_ms: Option<Option<u64>>,
    pub seal_after_seconds: Option<Option<u32>>,
    pub submission_bounds: Option<Bounds>,
    pub format: Option<ScoreFormat>,
    pub decimals: Option<u8>,
    /// A zone and a fixed offset replace each other.
    pub zone: Option<Option<Zone>>,
    /// Whether the extra rules and the zone get their defaults where they are `None`.
    pub resets_extra: bool,
}

impl RulesChange {
    /// The same change, but no rule stays: a basic one that is not given is that of `defaults`,
    /// and any other gets its default. Releases up to 0.2.0 have logged each `PUT` in this form.
    #[must_use]
    pub fn replacing(self, defaults: &Rules) -> Self {
        let rules = self.applied_to(defaults);
        Self {
            operator: Some(rules.operator),
            order: Some(rules.order),
            ranking: Some(rules.ranking),
            capacity: Some(rules.capacity),
            bounds: Some(rules.bounds),
            metadata_bytes_max: Some(rules.metadata_bytes_max),
            windows: Some(rules.windows),
            season: Some(rules.season),
            seasons_kept: Some(rules.seasons_kept),
            resets_extra: true,
            ..self
        }
    }

    /// The rules after the change.
    #[must_use]
    pub fn applied_to(&self, rules: &Rules) -> Rules {
        let extra = if self.resets_extra { &Rules::default() } else { rules };
        let season = self.season.clone().unwrap_or_else(|| rules.season.clone());
        // An end time belongs to one season.
        let season_until_ms = extra.season_until_ms.filter(|_| season == rules.season);
        let kept_zone = || extra.zone.clone().filter(|_| self.utc_offset_minutes.is_none());
        let zone = self.zone.clone().unwrap_or_else(kept_zone);
        let utc_offset_minutes = match zone {
            Some(_) => 0,
            None => self.utc_offset_minutes.unwrap_or(extra.utc_offset_minutes),
        };
        let named_seasons_kept = match (self.named_seasons_kept, self.seasons_kept) {
            (Some(named), _) => named,
            (None, Some(kept)) if kept < rules.seasons_kept => kept,
            // A request that asks to keep more seasons must not discard any.
            (None, Some(kept)) => kept.max(rules.named_seasons_kept),
            (None, None) => rules.named_seasons_kept,
        };
        Rules {
            operator: self.operator.unwrap_or(rules.operator),
            order: self.order.unwrap_or(rules.order),
            ranking: self.ranking.unwrap_or(rules.ranking),
            capacity: self.capacity.unwrap_or(rules.capacity),
            bounds: self.bounds.unwrap_or(rules.bounds),
            metadata_bytes_max: self.metadata_bytes_max.unwrap_or(rules.metadata_bytes_max),
            windows: self.windows.unwrap_or(rules.windows),
            season,
            seasons_kept: self.seasons_kept.unwrap_or(rules.seasons_kept),
            named_seasons_kept,
            utc_offset_minutes,
            week_start: self.week_start.unwrap_or(extra.week_start),
            season_until_ms: self.season_until_ms.unwrap_or(season_until_ms),
            seal_after_seconds: self.seal_after_seconds.unwrap_or(extra.seal_after_seconds),
            submission_bounds: self.submission_bounds.unwrap_or(extra.submission_bounds),
            format: self.format.unwrap_or(extra.format),
            decimals: self.decimals.unwrap_or(extra.decimals),
            zone,
        }
    }

    /// The difference between these basic rules and the default ones. Snapshots store only this, and
    /// digests cover only this, so that versions without a new field treat it as its default:
    /// defaults never change.
    pub(crate) fn basic_diff_from_default(rules: &Rules) -> Self {
        fn if_not_default<T: PartialEq + Clone>(value: &T, default: &T) -> Option<T> {
            (value != default).then(|| value.clone())
        }
        let default = Rules::default();
        Self {
            operator: if_not_default(&rules.operator, &default.operator),
            order: if_not_default(&rules.order, &default.order),
            ranking: if_not_default(&rules.ranking, &default.ranking),
            capacity: if_not_default(&rules.capacity, &default.capacity),
            bounds: if_not_default(&rules.bounds, &default.bounds),
            metadata_bytes_max: if_not_default(
                &rules.metadata_bytes_max,
                &default.metadata_bytes_max,
            ),
            windows: if_not_default(&rules.windows, &default.windows),
            season: if_not_default(&rules.season, &default.season),
            seasons_kept: if_not_default(&rules.seasons_kept, &default.seasons_kept),
            named_seasons_kept: if_not_default(&rules.named_seasons_kept, &rules.seasons_kept),
            ..Self::default()
        }
    }

    /// A change that sets all extra rules to these.
    pub(crate) fn extra_of(rules: &Rules) -> Self {
        Self {
            utc_offset_minutes: Some(rules.utc_offset_minutes),
            week_start: Some(rules.week_start),
            season_until_ms: Some(rules.season_until_ms),
            seal_after_seconds: Some(rules.seal_after_seconds),
            submission_bounds: Some(rules.submission_bounds),
            format: Some(rules.format),
            decimals: Some(rules.decimals),
            ..Self::default()
        }
    }

    /// Whether a handler would leave `named_seasons_kept` out of this change in version 10 of commands:
    /// it equals `seasons_kept`, or both have the values of a new board, as after a reset.
    pub(crate) fn has_implied_named_seasons_kept(&self) -> bool {
        let (Some(kept), Some(named)) = (self.seasons_kept, self.named_seasons_kept) else {
            return false;
        };
        let new = Rules::of_new_board(Version::V11);
        kept == named || (kept, named) == (new.seasons_kept, new.named_seasons_kept)
    }

    /// Whether the change gives a value to an extra rule.
    pub(crate) const fn sets_extra(&self) -> bool {
        self.utc_offset_minutes.is_some()
            || self.week_start.is_some()
            || self.season_until_ms.is_some()
            || self.seal_after_seconds.is_some()
            || self.submission_bounds.is_some()
            || self.format.is_some()
            || self.decimals.is_some()
    }
}
