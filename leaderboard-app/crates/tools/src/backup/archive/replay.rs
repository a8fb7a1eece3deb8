//! Replays a [`Source`] with the state machine of the nodes.
//!
//! A source has *bases*, which are full states, and *spans*, which are parts of the log without a
//! gap. A replay loads a base, and applies the entries after it. It cannot cross the gap between
//! two spans, so after a gap it begins again at the next base.

use std::io::{self, Write};

use bytes::Bytes;
use leaderboard_app_state::backup::{self, BackupHead};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::response::Response;
use raft_grpc::{AppliedEntry, StateMachine as _, Timestamp};

use super::manifest::{Base, Span};
use super::point::{Point, format_moment};
use super::source::{Source, check_digest};
use crate::exit::{FAILED, Failure};
use crate::output::progress;

/// The progress bar is updated once in so many entries. An update reads the clock, which costs as
/// much as applying a small entry.
const ENTRIES_PER_TICK: u64 = 64;

/// Sees the commands of a replay.
pub(crate) trait Observer {
    /// The command is applied next.
    fn before(&mut self, _state: &Leaderboard, _entry: EntryId, _logged: &Logged<'_>) {}

    /// The command was applied, and `state` is the result.
    fn applied(
        &mut self,
        state: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure>;

    /// The outcomes between these two entries are not known.
    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure>;

    /// A command between a gap and the next base. The log has it, but without a state to apply it
    /// to, its outcome is unknown.
    fn undecided(&mut self, _entry: EntryId, _logged: &Logged<'_>) {}
}

/// The state of the cluster after an entry.
#[derive(Clone)]
pub(crate) struct Replay {
    pub(crate) state: Leaderboard,
    pub(crate) last: EntryId,
    cluster: String,
    /// The index of the last entry at which the state is known to have been that of the cluster:
    /// that of the base, or of the last digest that matched the leader's.
    confirmed: u64,
}

impl Replay {
    /// The state right after the entry at `index`, replayed from the newest base that is whole.
    pub(crate) fn at(source: &Source, index: u64) -> Result<Self, Failure> {
        let span = source.manifest.span_with(index);
        // A base is of use only if no gap lies between it and `index`.
        let reach = span.map_or(index, |it| it.start.index)..=index;
        let mut bases =
            source.manifest.bases.iter().rev().filter(|it| reach.contains(&it.index)).peekable();
        let mut replay = loop {
            let Some(base) = bases.next() else { return Err(source.lacks(Point::Index(index))) };
            match Self::load(source, base) {
                Err(damage) if bases.peek().is_some() => {
                    tracing::warn!("{}; taking the one before", damage.message);
                }
                loaded => break loaded?,
            }
        };
        if let Some(span) = span {
            let observer = None;
            replay.run(source, span, index, observer)?;
        }
        Ok(replay)
    }

    fn load(source: &Source, base: &Base) -> Result<Self, Failure> {
        let load = || {
            let (BackupHead { cluster, position, taken }, mut snapshot) = source.open_base(base)?;
            let state = Leaderboard::default().restore(&mut snapshot).map_err(io::Error::other)?;
            check_digest(base, state.digest().get())?;
            // A base has the time at which it was taken, and only the log has the time of its last
            // entry. If a span ends with that very entry, the span's time is used.
            let last = match source.manifest.span_with(base.index) {
                Some(span) if span.end.position() == position => span.end,
                _ => EntryId::new(position, taken),
            };
            Ok(Self { state, last, cluster, confirmed: base.index })
        };
        load().map_err(|why| source.damaged_base(base, &why))
    }

    /// Continues up to `index`, or to the end of the source. After a gap, the next base replaces
    /// the state.
    pub(crate) fn run_through(
        &mut self,
        source: &Source,
        index: u64,
        observer: &mut dyn Observer,
    ) -> Result<(), Failure> {
        for span in source.manifest.spans.iter().take_while(|it| it.start.index <= index) {
            if span.start.index > self.last.index {
                let Some(at_base) = self.cross_gap(source, span, observer)? else { continue };
                *self = at_base;
            }
            self.run(source, span, span.end.index.min(index), Some(observer))?;
        }
        Ok(())
    }

    /// Tells the observer of the gap before `span`, and of the span's commands whose outcomes are
    /// unknown: those up to its first base, or all if it has none. Returns the state of that base.
    fn cross_gap(
        &self,
        source: &Source,
        span: &Span,
        observer: &mut dyn Observer,
    ) -> Result<Option<Self>, Failure> {
        let at_base = match source.manifest.first_base_in(span) {
            Some(base) => Some(Self::load(source, base)?),
            None => None,
        };
        let to = at_base.as_ref().map_or(span.end, |it| it.last);
        let span_before = source.manifest.span_with(self.last.index);
        observer.gap(span_before.map_or(self.last, Span::last_moment), to)?;
        // The range only limits the number of entries, so that none after `to` is read.
        for (_, entry) in (span.start.index..to.index).zip(source.entries(span, span.start.index)) {
            let (id, command) = entry?;
            if let Ok(logged) = Logged::decode(&command) {
                observer.undecided(id, &logged);
            }
        }
        Ok(at_base)
    }

    /// Applies the entries of `span` that follow the current state, up to the index `through`.
    pub(crate) fn run(
        &mut self,
        source: &Source,
        span: &Span,
        through: u64,
        mut observer: Option<&mut (dyn Observer + '_)>,
    ) -> Result<(), Failure> {
        let count = through.saturating_sub(self.last.index);
        let bar = progress::count_progress_bar("replaying", count);
        for (done, entry) in (0..count).zip(source.entries(span, self.last.index)) {
            self.apply(entry?, observer.as_deref_mut())?;
            if done % ENTRIES_PER_TICK == 0 {
                bar.set_position(done);
            }
        }
        Ok(())
    }

    /// Applies the next entry.
    pub(crate) fn apply(
        &mut self,
        (id, command): (EntryId, Bytes),
        observer: Option<&mut (dyn Observer + '_)>,
    ) -> Result<(), Failure> {
        let failed = |message| Err(Failure { exit_code: FAILED, message });
        if !Leaderboard::knows(&command) {
            let last = format_moment(self.last);
            return failed(format!(
                "the log has a command of a later release: upgrade this program. The last good moment is {last}."
            ));
        }
        self.last = id;
        // Raft's own entries have no command.
        if command.is_empty() {
            return Ok(());
        }
        let entry = AppliedEntry::new(id.position(), Timestamp(id.time_ms), command);
        if let Some(observer) = observer
            && let Ok(logged) = Logged::decode(&entry.command)
        {
            observer.before(&self.state, id, &logged);
            let response = self.state.apply_entry(&entry);
            observer.applied(&self.state, id, &logged, &response)?;
        } else {
            drop(self.state.apply_entry(&entry));
        }

        // The leader puts digests of its state into the log, and the state machine compares them
        // with its own. A difference means that this replay has gone wrong.
        let agreement = self.state.agreement();
        if let Some(difference) = agreement.difference() {
            let (index, good) = (difference.here.index.0, self.confirmed);
            return failed(format!(
                "at entry {index}, the replay differs from the state that the leader had. The last good moment is entry {good}."
            ));
        }
        if let Some(index) = agreement.compared_at() {
            self.confirmed = index.0;
        }
        Ok(())
    }

    /// Writes the state as a backup.
    pub(crate) fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let head = BackupHead {
            cluster: self.cluster.clone(),
            position: self.last.position(),
            taken: Timestamp(self.last.time_ms),
        };
        backup::write(&head, &self.state.capture(), to)
    }
}
