//! Levels of consistency: how fresh a read is.

use http::HeaderValue;

/// A level, from the strictest to the fastest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// Includes everything that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The leader's state, without asking the others whether it still leads.
    Leader,
    /// Includes at least a given index.
    Session,
    /// The state of this node, however old.
    Stale,
}

impl Level {
    pub const ALL: [Self; 4] = [Self::Linearizable, Self::Leader, Self::Session, Self::Stale];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Leader => "leader",
            Self::Session => "session",
            Self::Stale => "stale",
        }
    }

    pub const fn header_value(self) -> HeaderValue {
        HeaderValue::from_static(self.name())
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.name() == name)
    }
}
