//! All rules of a board, as one value. Programs make [`rules::Rules`] with struct literals and
//! borrow it from a board, so it stays a part of its own; a new rule goes into [`ExtraRules`].

use std::ops::Deref;

use raft_state_machine::Timestamp;

use crate::extra_rules::{ExtraRules, ExtraRulesChange};
use crate::rules;

/// The rules of a board.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) basic: rules::Rules,
    pub(crate) extra: ExtraRules,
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
        Self { basic, extra: ExtraRules::default() }
    }
}

impl Rules {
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
        Rules { basic, extra: self.extra.applied_to(&extra) }
    }
}
