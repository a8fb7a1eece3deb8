//! One season of a board: its time and its ranking.

use std::sync::Arc;

use raft_state_machine::Timestamp;

use crate::calendar::Window;
use crate::ranking::names::Names;
use crate::ranking::standings::{Scope, Scores, Standings};
use crate::rules::Rules;
use crate::types::BoardId;

/// The kind of a season, which decides when it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeasonKind {
    /// A day, week or month of the calendar.
    Calendar(Window),
    /// An operator begins the season with its name; it ends when the rules name another or none.
    Named,
}

impl SeasonKind {
    pub(crate) const ALL: [Self; 4] = [
        Self::Calendar(Window::Day),
        Self::Calendar(Window::Week),
        Self::Calendar(Window::Month),
        Self::Named,
    ];
}

/// The end of a season.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SeasonEnd {
    /// The end is not known.
    Open,
    /// The calendar ends the season at this time.
    Planned(Timestamp),
    /// The season ended at this time.
    Ended(Timestamp),
}

/// The state of a season.
#[derive(Clone, Debug)]
pub(crate) struct SeasonState {
    pub(crate) name: Arc<str>,
    pub(crate) kind: SeasonKind,
    pub(crate) from: Timestamp,
    pub(crate) until: SeasonEnd,
    pub(crate) standings: Standings,
}

impl SeasonState {
    /// Creates a season without players.
    pub(crate) fn new(
        board: &BoardId,
        rules: &Rules,
        kind: SeasonKind,
        name: &str,
        from: Timestamp,
        until: SeasonEnd,
    ) -> Self {
        let name: Arc<str> = Arc::from(name);
        let scope = Scope { board: board.clone(), season: Some(Arc::clone(&name)) };
        Self { name, kind, from, until, standings: Standings::new(scope, rules) }
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        *self.name == *name
    }

    /// Whether a client means this season: by its name, or if it is open as `day`, `week`, `month`
    /// or `current`.
    pub(crate) fn matches_name_or_alias(&self, name: &str) -> bool {
        let kind = match name {
            "day" => SeasonKind::Calendar(Window::Day),
            "week" => SeasonKind::Calendar(Window::Week),
            "month" => SeasonKind::Calendar(Window::Month),
            "current" => SeasonKind::Named,
            _ => return self.has_name(name),
        };
        self.kind == kind && !self.has_ended()
    }

    pub(crate) const fn has_ended(&self) -> bool {
        matches!(self.until, SeasonEnd::Ended(_))
    }

    /// Whether the season has ended, at `planned` or later.
    pub(crate) fn ended_at_or_after(&self, planned: Timestamp) -> bool {
        matches!(self.until, SeasonEnd::Ended(end) if end >= planned)
    }

    /// Ends the season at its planned end or now, whichever is earlier.
    pub(crate) fn end(&mut self, now: Timestamp) {
        self.until = SeasonEnd::Ended(match self.until {
            SeasonEnd::Planned(end) => end.min(now),
            SeasonEnd::Open | SeasonEnd::Ended(_) => now,
        });
        self.standings.drop_history();
    }
}

/// A read-only view of a season.
#[derive(Clone, Copy, Debug)]
pub struct Season<'a> {
    state: &'a SeasonState,
    names: &'a Names,
}

impl<'a> Season<'a> {
    pub(crate) const fn new(state: &'a SeasonState, names: &'a Names) -> Self {
        Self { state, names }
    }

    /// The name of the season.
    #[must_use]
    pub fn name(self) -> &'a str {
        &self.state.name
    }

    /// The kind of the season, which decides when it ends.
    #[must_use]
    pub const fn kind(self) -> SeasonKind {
        self.state.kind
    }

    /// When the season began.
    #[must_use]
    pub const fn from(self) -> Timestamp {
        self.state.from
    }

    /// When the season ended or will end, if that is known.
    #[must_use]
    pub const fn until(self) -> Option<Timestamp> {
        match self.state.until {
            SeasonEnd::Open => None,
            SeasonEnd::Planned(end) | SeasonEnd::Ended(end) => Some(end),
        }
    }

    /// Whether submissions still count.
    #[must_use]
    pub const fn is_open(self) -> bool {
        !self.state.has_ended()
    }

    /// The ranking of the season.
    #[must_use]
    pub const fn scores(self) -> Scores<'a> {
        Scores::new(&self.state.standings, self.names)
    }
}
