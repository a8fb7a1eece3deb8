//! One season of a board: its time and its ranking.

use std::sync::Arc;

use raft_state_machine::{LogIndex, Timestamp};

use crate::calendar::Window;
use crate::encoding::digest::Digest;
use crate::ranking::arc_allocation_size;
use crate::ranking::names::Names;
use crate::ranking::standings::{RankingScope, Scores, Standings};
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
    /// A number below 4, which snapshots store.
    pub(crate) const fn number(self) -> u8 {
        match self {
            Self::Calendar(Window::Day) => 0,
            Self::Calendar(Window::Week) => 1,
            Self::Calendar(Window::Month) => 2,
            Self::Named => 3,
        }
    }
}

/// The end of a season.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SeasonEnd {
    /// The end is not known.
    Open,
    /// The season will end at this time.
    Planned(Timestamp),
    /// The season ended at this time.
    Ended(Timestamp),
}

/// The proof that a season's ranks are final. It never changes, and is the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Seal {
    /// The entry that sealed the season.
    pub index: LogIndex,
    /// The digest of the season's ranking at that entry.
    pub digest: Digest,
}

/// The state of a season.
#[derive(Clone, Debug)]
pub(crate) struct SeasonState {
    pub(crate) name: Arc<str>,
    pub(crate) kind: SeasonKind,
    pub(crate) from: Timestamp,
    pub(crate) until: SeasonEnd,
    pub(crate) standings: Standings,
    /// Only an ended season has one.
    pub(crate) seal: Option<Seal>,
}

impl SeasonState {
    /// Creates a season without players.
    pub(crate) fn new(
        board: &BoardId,
        rules: &Rules,
        kind: SeasonKind,
        name: Arc<str>,
        from: Timestamp,
        until: SeasonEnd,
    ) -> Self {
        let scope = RankingScope { board: board.clone(), season: Some(Arc::clone(&name)) };
        Self { name, kind, from, until, standings: Standings::new(scope, rules), seal: None }
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        *self.name == *name
    }

    pub(super) fn has_player(&self, player: u32) -> bool {
        self.standings.player_place(player).is_some()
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

    /// Whether the calendar gave the season this label, perhaps with a number behind it.
    pub(crate) fn has_calendar_label(&self, label: &str) -> bool {
        self.name.strip_prefix(label).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// An estimate of the memory of the season, without the names of its players.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + arc_allocation_size(self.name.len()) + self.standings.memory_bytes()
    }

    /// The digest of the ranking and of the seal.
    pub(crate) fn digest(&self) -> Digest {
        let seal = self.seal.map(|seal| seal.digest.and(Digest::of(seal.index.0.into())));
        self.standings.digest().and(seal.unwrap_or_default())
    }

    /// Makes the ranks final, unless they are.
    pub(crate) fn seal(&mut self, index: LogIndex) {
        self.seal.get_or_insert(Seal { index, digest: self.standings.ranked_digest() });
    }

    /// When the rules seal a season that has ended, and has no seal.
    pub(super) fn auto_seal_time(&self, rules: &Rules) -> Option<Timestamp> {
        let SeasonEnd::Ended(end) = self.until else { return None };
        let grace = rules.seal_after_seconds.filter(|_| self.seal.is_none())?;
        Some(Timestamp(end.0.saturating_add(u64::from(grace) * 1000)))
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
    pub(super) state: &'a SeasonState,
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

    /// The seal, if the ranks are final.
    #[must_use]
    pub const fn seal(self) -> Option<Seal> {
        self.state.seal
    }

    /// The ranking of the season.
    #[must_use]
    pub const fn scores(self) -> Scores<'a> {
        Scores::new(&self.state.standings, self.names)
    }
}
