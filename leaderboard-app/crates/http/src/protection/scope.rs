//! The scopes of API keys. Which routes a scope opens stands in the table of routes.

use std::fmt;

use clap::ValueEnum;

/// The rights of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Scope {
    /// Read rankings, the cluster's status and metrics
    Read,
    /// Read, and submit scores
    Submit,
    /// Read, and take backups
    Backup,
    /// Read rankings; find, correct, hide and ban players
    Moderate,
    /// Everything, including changes of boards and members
    Admin,
}

impl Scope {
    /// The scopes that allow all that this one does. `moderate` lacks the metrics and exports of `read`.
    pub(crate) const fn and_above(self) -> Scopes {
        let above = match self {
            Self::Read => Scopes::NONE.with(Self::Submit).with(Self::Backup),
            Self::Submit | Self::Backup | Self::Moderate | Self::Admin => Scopes::NONE,
        };
        above.with(self).with(Self::Admin)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |it| f.write_str(it.get_name()))
    }
}

/// The scopes that allow a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scopes(u8);

impl Scopes {
    const NONE: Self = Self(0);

    /// These scopes, and all above them. `None` for an empty list.
    pub(crate) const fn at_least(least: &[Scope]) -> Option<Self> {
        let [first, others @ ..] = least else { return None };
        match Self::at_least(others) {
            Some(others) => Some(Self(first.and_above().0 | others.0)),
            None => Some(first.and_above()),
        }
    }

    pub(crate) const fn with(self, scope: Scope) -> Self {
        Self(self.0 | 1 << scope as u8)
    }

    pub const fn contains(self, scope: Scope) -> bool {
        self.0 == self.with(scope).0
    }

    /// Whether this is more than reading and submitting, and so needs a key by default.
    pub const fn is_administration(self) -> bool {
        !self.contains(Scope::Submit)
    }

    /// The scopes that are above no other one of these: a key needs no more.
    pub fn least(self) -> impl Iterator<Item = Scope> {
        let all =
            move || Scope::value_variants().iter().copied().filter(move |it| self.contains(*it));
        all().filter(move |scope| all().all(|it| it == *scope || !it.and_above().contains(*scope)))
    }
}

/// The least scopes, as in "`submit` or `moderate`".
impl fmt::Display for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.least().map(|scope| format!("`{scope}`")).collect();
        f.write_str(&names.join(" or "))
    }
}
