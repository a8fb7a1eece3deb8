//! All rules of a board, as one value. Programs make [`rules::Rules`] with struct literals and
//! borrow it from a board, so it stays a part of its own; a new rule goes into [`ExtraRules`].

use std::ops::Deref;

use raft_state_machine::Timestamp;

use crate::calendar::{Span, Window};
use crate::extra_rules::{ExtraRules, ExtraRulesChange};
use crate::rules;
use crate::zone::Zone;

/// The rules of a board.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) basic: rules::Rules,
    pub(crate) extra: ExtraRules,
    /// With a zone, `utc_offset_minutes` is 0.
    pub(crate) zone: Option<Zone>,
}

/// Rankings need only the basic rules.
impl Deref for Rules {
    type Target = rules::Rules;

    fn deref(&self) -> &rules::Rules {
        &self.basic
    }
}

impl From<rules::Rules> for Rules {
    fn from(basic: rules::Rules) -> Self {
        Self { basic, ..Self::default() }
    }
}

impl Rules {
    /// The day, week or month of this moment.
    pub(crate) fn span_at(&self, window: Window, moment: Timestamp) -> Span {
        let fixed = [(Timestamp(0), self.extra.utc_offset_minutes)];
        let transitions = self.zone.as_ref().map_or(&fixed[..], Zone::transitions);
        window.local_span_at(moment, transitions, self.extra.week_start)
    }

    pub(crate) fn has_same_calendar(&self, other: &Self) -> bool {
        (self.extra.utc_offset_minutes, self.extra.week_start, &self.zone)
            == (other.extra.utc_offset_minutes, other.extra.week_start, &other.zone)
    }

    /// Whether a planned end has its season, and is still to come.
    pub(crate) fn has_valid_season_end(&self, now: Timestamp) -> bool {
        self.extra.season_until_ms.is_none_or(|until| self.season.is_some() && until > now.0)
    }
}

/// A change of a board's rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RulesChange {
    /// The change of the rules that every version of commands has.
    pub basic: rules::RulesChange,
    /// The change of the others.
    pub extra: ExtraRulesChange,
    /// Whether the rules that `extra` lacks get their defaults, instead of staying as they are.
    pub resets_extra: bool,
    /// The change of the time zone. A zone and a fixed offset replace each other.
    pub zone: Option<Option<Zone>>,
}

impl From<rules::RulesChange> for RulesChange {
    fn from(basic: rules::RulesChange) -> Self {
        Self { basic, ..Self::default() }
    }
}

impl RulesChange {
    /// The rules after the change.
    pub(crate) fn applied_to(&self, rules: &Rules) -> Rules {
        let basic = self.basic.applied_to(rules);
        let mut extra = if self.resets_extra { ExtraRules::default() } else { rules.extra };
        if basic.season != rules.season {
            extra.season_until_ms = None; // An end time belongs to one season.
        }
        let keeps_zone = !self.resets_extra && self.extra.utc_offset_minutes.is_none();
        let zone = self.zone.clone().unwrap_or_else(|| rules.zone.clone().filter(|_| keeps_zone));
        extra = self.extra.applied_to(&extra);
        if zone.is_some() {
            extra.utc_offset_minutes = 0;
        }
        Rules { basic, extra, zone }
    }
}
