//! The lifecycle of a board's seasons: they begin, end, may be reopened, are sealed, and are
//! discarded.
//!
//! Invariant: a sealed season never opens again, and none of its scores and ranks changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_state_machine::{LogIndex, Timestamp};

use super::set_time::merge_scores;
use super::{ApplyContext, BoardState, EndedSeason, Seal, SeasonEnd, SeasonKind, SeasonState};
use crate::calendar::Window;
use crate::correction::ALL_TIME;
use crate::discard::drop_in_background;
use crate::outcome::Refusal;
use crate::ranking::names::Names;
use crate::rules::{Rules, SeasonName};
use crate::version::Version;

/// What an administrator does with a season. Doing it again changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeasonAction {
    /// Ends a named season.
    End,
    /// Makes the ranks of an ended season final.
    Seal,
    /// Opens a named season again that is not sealed, and ends the open one.
    Reopen,
}

impl SeasonAction {
    pub(crate) const ALL: [Self; 3] = [Self::End, Self::Seal, Self::Reopen];
}

/// The seasons that a change has ended or discarded, and the rows that it has dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Effects {
    /// The names of the seasons that were open, and are no longer.
    pub ended: Vec<Arc<str>>,
    /// The names of the seasons that are gone, with their scores.
    pub discarded: Vec<Arc<str>>,
    /// How many rows each ranking has lost, by the name of its season or by `all`. Empty before
    /// version 11 of commands.
    pub dropped: BTreeMap<Arc<str>, u64>,
}

impl BoardState {
    /// Ends the seasons whose time is over, begins the next ones, and seals those that are due.
    pub(crate) fn roll_over_seasons(&mut self, by: ApplyContext) {
        let now = by.now;
        if now < self.next_end {
            return;
        }
        if self.rules.season_until_ms.is_some_and(|until| until <= now.0) {
            self.set_named_season(None);
        }
        self.end_seasons(
            |season| matches!(season.until, SeasonEnd::Planned(end) if end <= now),
            now,
        );
        self.open_missing_seasons(by);
        let rules = &self.rules;
        let is_due =
            |season: &&mut EndedSeason| season.auto_seal_time(rules).is_some_and(|at| at <= now);
        for season in self.ended.iter_mut().filter(|it| !by.holds_seals && is_due(it)) {
            season.seal(by.index);
            self.last_seal = by.index;
        }
        self.ended.iter_mut().for_each(EndedSeason::summarize);
        self.next_end = self.compute_season_deadline();
    }

    /// Replaces each seal by the one that is known for its season, if that has the same digest. An
    /// entry that did not reach this board may have been the first after its time.
    pub(crate) fn adopt_seals(&mut self, known: impl Fn(&str) -> Option<Seal>) {
        for season in &mut self.ended {
            let SeasonState { name, seal, .. } = &mut **season;
            let is_same = |known: &Seal| seal.is_some_and(|own| own.digest == known.digest);
            *seal = known(name).filter(is_same).or(*seal);
        }
    }

    /// The earliest time at which a season ends or is sealed.
    pub(crate) const fn next_season_deadline(&self) -> Timestamp {
        self.next_end
    }

    /// The latest begin of an open calendar season.
    pub(crate) fn latest_season_start(&self) -> Timestamp {
        let of_calendar = self.open.iter().filter(|season| season.kind != SeasonKind::Named);
        of_calendar.map(|season| season.from).max().unwrap_or_default()
    }

    pub(super) fn compute_season_deadline(&self) -> Timestamp {
        let ends = self.open.iter().filter_map(|season| match season.until {
            SeasonEnd::Planned(end) => Some(end),
            SeasonEnd::Open | SeasonEnd::Ended(_) => None,
        });
        let rules = &self.rules;
        let seals = self.ended.iter().filter_map(|season| season.auto_seal_time(rules));
        ends.chain(seals).min().unwrap_or(Timestamp(u64::MAX))
    }

    pub(super) fn end_seasons(&mut self, is_over: impl Fn(&SeasonState) -> bool, now: Timestamp) {
        for mut season in self.open.extract_if(.., |season| is_over(season)) {
            if season.standings.has_rows() || self.version.keeps_empty_seasons() {
                season.end(now);
                push_exact(&mut self.ended, EndedSeason::new(season));
            }
        }
        self.prune_ended_seasons();
    }

    /// Keeps as many of the latest seasons of each kind as the rules say. Empty ones push out none with
    /// players, and those that wait for their seal do not count yet.
    fn prune_ended_seasons(&mut self) {
        let lists_empty = self.version.keeps_empty_seasons();
        let is_empty = |season: &EndedSeason| lists_empty && season.row_count() == 0;
        let rules = &self.rules;
        let counts = |season: &EndedSeason| season.auto_seal_time(rules).is_none();
        // For each kind: the seasons that are still to come, and those of them with players.
        let mut later_by_kind = [(0, 0); 4];
        for season in self.ended.iter().filter(|season| counts(season)) {
            let (later, later_with_players) =
                &mut later_by_kind[usize::from(season.kind().number())];
            *later += 1;
            *later_with_players += usize::from(!is_empty(season));
        }
        let goes = |season: &mut EndedSeason| {
            if !counts(season) {
                return false;
            }
            let (later, later_with_players) =
                &mut later_by_kind[usize::from(season.kind().number())];
            *later -= 1;
            *later_with_players -= usize::from(!is_empty(season));
            let kept = match season.kind() {
                SeasonKind::Calendar(_) => rules.seasons_kept,
                SeasonKind::Named => rules.named_seasons_kept,
            };
            usize::from(kept) <= if is_empty(season) { *later } else { *later_with_players }
        };
        self.ended.extract_if(.., goes).for_each(drop_in_background);
        // With room for the next one, so that a midnight seldom allocates.
        self.ended.shrink_to(self.ended.len() + 1);
    }

    /// Begins the seasons that the rules ask for.
    pub(super) fn open_missing_seasons(&mut self, by: ApplyContext) {
        for window in self.rules.windows.iter() {
            if !self.open.iter().any(|season| season.kind == SeasonKind::Calendar(window)) {
                self.begin_calendar_season(window, by);
            }
        }
        let until = self.rules.season_until_ms.map(Timestamp);
        let until = until.map_or(SeasonEnd::Open, SeasonEnd::Planned);
        if let Some(open) = self.open.iter_mut().find(|season| season.kind == SeasonKind::Named) {
            open.until = until;
        } else if let Some(name) = &self.rules.season {
            let (kind, name) = (SeasonKind::Named, name.as_str().into());
            let season = SeasonState::new(&self.id, &self.rules, kind, name, by.now, until);
            self.begin_season(season, by.index);
        }
        self.next_end = self.compute_season_deadline();
    }

    fn begin_calendar_season(&mut self, window: Window, by: ApplyContext) {
        let span = self.rules.span_at(window, by.now);
        let until = SeasonEnd::Planned(span.until);
        // A season that was sealed before its time was over stays, and the rest gets a number.
        let mut name = Arc::clone(&span.label);
        for number in 2.. {
            let before = EndedSeason::position_in(&self.ended, &name);
            if before.is_none_or(|at| self.ended[at].seal.is_none()) {
                break;
            }
            name = format!("{}.{number}", span.label).into();
        }
        let before = EndedSeason::position_in(&self.ended, &name);
        let season = match before.map(|at| self.ended.remove(at)) {
            // The season goes on: the rules had left it out for a part of its time.
            Some(season) if !season.ended_at_or_after(span.until) => {
                SeasonState { until, ..season.into_inner() }
            }
            // There is none, or its scores date from when the clock was ahead and do not belong to
            // this time.
            other => {
                other.into_iter().for_each(drop_in_background);
                let kind = SeasonKind::Calendar(window);
                SeasonState::new(&self.id, &self.rules, kind, name, span.from, until)
            }
        };
        self.begin_season(season, by.index);
    }

    fn begin_season(&mut self, mut season: SeasonState, index: LogIndex) {
        season.standings.start_history_at(index);
        self.has_reopened |= season.standings.has_rows();
        push_exact(&mut self.open, season);
    }

    /// Moves the open days, weeks and months to the new calendar. One that is ahead of it hands its
    /// scores to the season of the present, which opens again. If that is sealed or gone, the one
    /// ahead keeps its end, unless nothing has happened yet. Returns the seasons that were ahead, and are gone.
    pub(super) fn follow_calendar(
        &mut self,
        before: &Rules,
        names: &mut Names,
        by: ApplyContext,
    ) -> Vec<Arc<str>> {
        let mut merged = Vec::new();
        if before.has_same_calendar(&self.rules) {
            return merged;
        }
        for window in Window::ALL {
            let (span, kind) = (self.rules.span_at(window, by.now), SeasonKind::Calendar(window));
            let Some(at) = self.open.iter().position(|season| season.kind == kind) else {
                continue;
            };
            let present = self.ended.iter().rposition(|it| {
                it.kind == kind && it.seal.is_none() && it.has_calendar_label(&span.label)
            });
            let season = &mut self.open[at];
            if season.has_calendar_label(&span.label) {
                (season.from, season.until) = (span.from, SeasonEnd::Planned(span.until));
            } else if *season.name < *span.label {
                self.end_seasons(|season| season.kind == kind, by.now);
            } else if let Some(present) = present {
                let (ahead, until) = (self.open.remove(at), SeasonEnd::Planned(span.until));
                let present = self.ended.remove(present).into_inner();
                let season = SeasonState { from: span.from, until, ..present };
                self.begin_season(season, by.index);
                let season = self.open.last_mut().expect("it has just begun");
                merge_scores(&mut season.standings, &ahead.standings, &self.rules, names, by);
                merged.push(Arc::clone(&ahead.name));
                drop_in_background(ahead);
            } else if !season.standings.has_rows() && self.ended.iter().all(|it| it.kind != kind) {
                merged.push(self.open.remove(at).name);
            }
        }
        merged
    }

    fn set_named_season(&mut self, name: Option<SeasonName>) {
        self.rules.season = name;
        self.rules.season_until_ms = None;
        self.version = Version::V5;
    }

    /// A season by its name or an alias, as [`Board::season`](super::Board::season) describes.
    pub(super) fn find_season(&self, name: &str) -> Option<&SeasonState> {
        let mut seasons = self.seasons();
        seasons.clone().find(|season| season.matches_name_or_alias(name)).or_else(|| {
            let kind = match name.strip_prefix("previous")? {
                "-day" => SeasonKind::Calendar(Window::Day),
                "-week" => SeasonKind::Calendar(Window::Week),
                "-month" => SeasonKind::Calendar(Window::Month),
                "" if seasons.any(|season| season.kind == SeasonKind::Named) => SeasonKind::Named,
                "" => SeasonKind::Calendar(self.rules.windows.iter().last()?),
                _ => return None,
            };
            self.ended.iter().rfind(|season| season.kind() == kind).map(|season| &**season)
        })
    }

    /// Ends, seals or reopens a season.
    pub(crate) fn change_season(
        &mut self,
        name: &str,
        action: SeasonAction,
        by: ApplyContext,
    ) -> Result<(), Refusal> {
        // No alias: it would mean another season when the request is repeated.
        let season = self.seasons().find(|season| season.has_name(name));
        let season = season.ok_or(Refusal::UnknownSeason)?;
        let at = self.ended.iter().position(|it| it.name == season.name);
        let is_named = |season: &SeasonState| season.kind == SeasonKind::Named;
        match (action, at) {
            (SeasonAction::End, Some(_)) | (SeasonAction::Reopen, None) => return Ok(()),
            (SeasonAction::End, None) if is_named(season) => {
                self.set_named_season(None);
                self.end_seasons(is_named, by.now);
            }
            (SeasonAction::Seal, Some(at)) => {
                self.version = Version::V5;
                self.ended[at].seal(by.index);
                self.last_seal = by.index;
            }
            (SeasonAction::Reopen, Some(at)) if is_named(season) && season.seal.is_none() => {
                let name = SeasonName::new(&season.name).map_err(|_| Refusal::SeasonState)?;
                let season =
                    SeasonState { until: SeasonEnd::Open, ..self.ended.remove(at).into_inner() };
                self.set_named_season(Some(name));
                self.end_seasons(is_named, by.now);
                self.begin_season(season, by.index);
            }
            _ => return Err(Refusal::SeasonState),
        }
        self.next_end = self.compute_season_deadline();
        self.roll_over_seasons(by);
        Ok(())
    }

    /// Makes a change, and records its [`Effects`]. `change` returns the seasons whose scores it has
    /// moved: nothing of them is discarded.
    pub(crate) fn track_season_changes(
        &mut self,
        by: ApplyContext,
        change: impl FnOnce(&mut Self) -> Result<Vec<Arc<str>>, Refusal>,
    ) -> Result<(), Refusal> {
        // A season that time alone ends is no effect of this change.
        self.roll_over_seasons(by);
        let were_open = self.open_season_names();
        let mut rows_before = self.row_counts_by_name();

        let merged = change(self)?;
        rows_before.retain(|name, _| !merged.contains(name));

        let ended = were_open.difference(&self.open_season_names()).cloned().collect();
        let mut effects = Effects { ended, ..Effects::default() };
        let rows_after = self.row_counts_by_name();
        for (name, before) in rows_before {
            let after = rows_after.get(&name).copied();
            if after.is_none() {
                effects.discarded.push(Arc::clone(&name));
            }
            let dropped = before.saturating_sub(after.unwrap_or(0));
            if dropped > 0 && by.cluster.counts_dropped_rows() {
                effects.dropped.insert(name, dropped);
            }
        }

        if effects != Effects::default() {
            self.version = Version::V5;
            self.effects = (by.index, Arc::new(effects));
        }
        Ok(())
    }

    fn open_season_names(&self) -> BTreeSet<Arc<str>> {
        self.open.iter().map(|season| Arc::clone(&season.name)).collect()
    }

    /// The number of rows of each ranking. No season can have the name [`ALL_TIME`].
    fn row_counts_by_name(&self) -> BTreeMap<Arc<str>, u64> {
        let seasons = self.seasons().map(|season| Arc::clone(&season.name));
        std::iter::once(ALL_TIME.into()).chain(seasons).zip(self.row_counts()).collect()
    }

    /// The effects of the entry at `index`, unless those of a later one have replaced them.
    pub(crate) fn season_changes_at(&self, index: LogIndex) -> Option<Effects> {
        let (last, effects) = &self.effects;
        (self.version.extends_boards() && self.created <= index && *last <= index)
            .then(|| if *last == index { Effects::clone(effects) } else { Effects::default() })
    }
}

/// Appends without spare capacity, which would take as much memory as empty seasons do.
fn push_exact<T>(seasons: &mut Vec<T>, season: T) {
    seasons.reserve_exact(1);
    seasons.push(season);
}
