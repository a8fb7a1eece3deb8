//! The board that a restore will send: a copy from the past, which follows the later log.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::model::{
    Action, Applied, DetachedBoard, EntryId, Logged, Provenance, Response,
};
use leaderboard_app_state::types::BoardId;
use raft_grpc::LogIndex;

use crate::archive::point::{Point, format_gap, format_moment};
use crate::archive::replay::{Observer, Replay};
use crate::archive::source::Source;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::print_progress;
use crate::output::text::pluralize;

/// The board that is wanted.
pub(super) enum Goal {
    /// As it is, or was at its last deletion.
    Last,
    At(Point),
    /// As it would be without these entries.
    Undo(BTreeSet<u64>),
}

pub(super) struct Rebuild {
    board: DetachedBoard,
    id: BoardId,
    goal: Goal,
    /// Whether it replaces the board, and promises to keep its scores.
    is_lossless: bool,
    copied_at: EntryId,
    /// The end of the last gap that it has reported.
    seen: u64,
    undone: BTreeSet<u64>,
    /// The imports whose further parts are undone too, each with the offset that comes next.
    undone_imports: BTreeMap<NonZeroU64, u64>,
    undone_scores: u64,
    conflicts: Vec<String>,
    deleted_at: Option<EntryId>,
}

fn failure(message: String) -> Failure {
    Failure { exit_code: FAILED, message }
}

impl Rebuild {
    pub(super) fn begin(
        source: &Source,
        id: &BoardId,
        goal: Goal,
        is_lossless: bool,
    ) -> Result<(Self, Replay), Failure> {
        let replay = match &goal {
            Goal::Last => last_state_with(source, id)?,
            Goal::At(point) => Replay::at(source, source.resolve(Some(*point))?)?,
            Goal::Undo(entries) => {
                Replay::at(source, entries.first().map_or(0, |it| it.saturating_sub(1)))?
            }
        };
        let board = DetachedBoard::copy(&replay.state, id, !matches!(goal, Goal::At(_)));
        let board = board.ok_or_else(|| {
            source.failure(format!("there was no board {id} at {}", format_moment(replay.last)))
        })?;
        let rebuild = Self {
            board,
            id: id.clone(),
            goal,
            is_lossless,
            copied_at: replay.last,
            seen: replay.last.index,
            undone: BTreeSet::new(),
            undone_imports: BTreeMap::new(),
            undone_scores: 0,
            conflicts: Vec::new(),
            deleted_at: None,
        };
        Ok((rebuild, replay))
    }

    /// The parts of the board, and the words for its successful restore.
    pub(super) fn finish(
        mut self,
        cluster: Replay,
        name: &BoardId,
        accepts_conflicts: bool,
    ) -> Result<(Vec<Vec<u8>>, String), Failure> {
        let what = match (&self.goal, self.deleted_at) {
            (Goal::Undo(wanted), _) => match wanted.difference(&self.undone).next() {
                Some(index) => return Err(self.cannot_undo(*index)),
                None if self.undone_scores > 0 => {
                    format!("without {}", pluralize(self.undone_scores, "score"))
                }
                None => format!("without {}", pluralize(wanted.len() as u64, "change")),
            },
            (_, Some(deletion)) => format!("as of its deletion at {}", format_moment(deletion)),
            (_, None) => format!("as of {}", format_moment(self.copied_at)),
        };
        self.conflicts.extend(self.board.reconcile(&cluster.state, cluster.last));
        self.conflicts.iter().for_each(|it| print_progress(&sanitize(it)));
        if !self.conflicts.is_empty() && !accepts_conflicts {
            return Err(failure(
                "to accept that, add --force; or make a copy with --as".to_owned(),
            ));
        }
        drop(cluster);
        let board = self.board.board();
        let (players, seasons) = (
            pluralize(board.all_time().len(), "player"),
            pluralize(board.seasons().count() as u64, "season"),
        );
        let mut summary =
            format!("{} is restored {what}: {players}, {seasons}", sanitize(name.as_str()));
        if !self.undone_imports.is_empty() && self.conflicts.is_empty() {
            summary += "\nTo count the same file after all, check that none of its scores is left, delete FILE.import if it exists, and import with --again.";
        }
        Ok((self.board.parts(name), summary))
    }

    /// Whether an entry with `counted` scores is a part of an import that is undone. An import goes
    /// whole, or there is a conflict: the offsets show missing parts even if the source lacks them.
    fn undoes_import(&mut self, index: u64, provenance: Provenance<'_>, counted: u64) -> bool {
        let Some(import) = provenance.import.filter(|_| counted > 0) else { return false };
        let undone =
            self.undone_imports.remove(&import).filter(|_| provenance.import_offset != Some(0));
        let Some(undone) = undone.or(self.undone.contains(&index).then_some(0)) else {
            return false;
        };
        let offset = provenance.import_offset.unwrap_or(undone);
        if offset > undone {
            let missed = pluralize(offset - undone, "score");
            self.conflicts.push(format!(
                "the import of entry {index} began earlier, and {missed} of it would stay: \
                 `leaderboard backup history` has its first index, if the archive reaches back that far"
            ));
        } else if offset < undone {
            self.conflicts
                .push(format!("entry {index} is of another run of the import, and goes too"));
        } else if undone == 0 && provenance.import_offset.is_none() {
            self.conflicts
                .push(format!("entry {index} has no Import-Offset: earlier parts may stay"));
        }
        self.undone_imports.insert(import, offset.saturating_add(counted));
        true
    }

    fn cannot_undo(&self, index: u64) -> Failure {
        failure(format!(
            "entry {index} is neither a change of {} nor a ban or hiding: take the index from `leaderboard backup history`. \
             An erasure or a new name cannot be undone",
            self.id
        ))
    }
}

impl Observer for Rebuild {
    fn applied(
        &mut self,
        state: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        if response.replayed {
            return Ok(());
        }
        let (action, provenance, outcomes) =
            (&logged.command.action, logged.command.provenance, response.outcomes.as_slice());
        let is_own = action.board() == Some(self.id.as_str());
        let is_listed = matches!(&self.goal, Goal::Undo(entries) if entries.contains(&entry.index));
        if is_listed {
            if !(is_own || self.board.pardon(action)) || outcomes.iter().all(Result::is_err) {
                return Err(self.cannot_undo(entry.index));
            }
            if provenance.import.is_none() {
                self.conflicts.extend(unexpected_scores(state, action, entry.index));
            }
            self.undone.insert(entry.index);
        }
        let counted = outcomes.iter().flatten().count().min(action.scores().len()) as u64;
        if is_own && self.undoes_import(entry.index, provenance, counted) || is_listed {
            self.undone_scores += counted;
            return Ok(());
        }
        match (&self.goal, action, response.outcome()) {
            (Goal::At(_), ..) => {}
            // The last board of that name is wanted, as if the source had reached this far.
            (Goal::Last, Action::SetBoard { .. }, Ok(Applied::BoardCreated)) if is_own => {
                self.board = DetachedBoard::copy(state, &self.id, true)
                    .expect("this entry has created the board");
                (self.copied_at, self.deleted_at) = (entry, None);
                return Ok(());
            }
            (_, Action::SetBoard { .. }, Ok(Applied::BoardCreated)) if is_own => {
                let differs = state
                    .board(&self.id)
                    .is_some_and(|it| it.rules() != self.board.board().rules());
                let conflict = "the board was created again with other rules; its scores will count by the old ones";
                self.conflicts.extend(differs.then(|| conflict.to_owned()));
            }
            (Goal::Last, _, Ok(Applied::BoardDeleted)) if is_own => self.deleted_at = Some(entry),
            (
                _,
                Action::DeleteBoard { .. } | Action::Restore { .. },
                Ok(Applied::BoardDeleted | Applied::BoardCreated),
            ) if is_own => {
                return Err(failure(format!(
                    "{} was deleted or restored later, at {}. To go on as if that had not happened, add {} to --undo. \
                     If it was an undo, also add the indexes that it has undone, or those mistakes come back",
                    self.id,
                    format_moment(entry),
                    entry.index
                )));
            }
            _ => {}
        }
        self.board.follow(state, entry, logged, response);
        Ok(())
    }

    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure> {
        let gap = format_gap(from, to);
        if self.is_lossless {
            return Err(failure(format!(
                "{gap}, and its scores would be lost. To accept that, use --before; or make a copy with --as"
            )));
        }
        if std::mem::replace(&mut self.seen, to.index) < to.index {
            print_progress(&format!(
                "{gap}: the board lacks its changes, so repeat its erasures after the restore"
            ));
        }
        Ok(())
    }

    fn undecided(&mut self, entry: EntryId, logged: &Logged<'_>) {
        self.board.follow_undecided(entry, logged);
    }
}

/// The conflict if an entry, which is no part of an import, has scores that its line in the history does not show.
fn unexpected_scores(state: &Leaderboard, action: &Action<'_>, index: u64) -> Option<String> {
    match action.scores().len() {
        0 => None,
        1 => state.new_seals(action, LogIndex(index)).next().map(|_| {
            format!("entry {index} is a player's score, which goes; its automatic seal stays")
        }),
        scores => Some(format!("entry {index} has {scores} scores, and all of them go")),
    }
}

/// The last state that has the board.
fn last_state_with(source: &Source, id: &BoardId) -> Result<Replay, Failure> {
    let with_board = |index| {
        Replay::at(source, index).map(|it| Some(it).filter(|it| it.state.board(id).is_some()))
    };
    let mut end = source.last_index()?;
    if let Some(replay) = with_board(end)? {
        return Ok(replay);
    }
    for base in source.manifest.bases.iter().rev() {
        let Some(span) = source.manifest.span_with(base.index) else { continue };
        let mut candidates = Vec::new();
        for (index, entry) in (base.index..end).zip(source.entries(span, base.index)) {
            let deletes =
                |it: Logged<'_>| it.command.action == Action::DeleteBoard { board: id.as_str() };
            candidates.extend(Logged::decode(&entry?.1).is_ok_and(deletes).then_some(index));
        }
        // It may have been deleted in the gap that follows.
        candidates.extend(Some(span.end.index).filter(|&it| it < end));
        if let Some(replay) = candidates.into_iter().rev().find_map(|it| with_board(it).transpose())
        {
            return replay;
        }
        end = base.index;
    }
    Err(source.failure(format!("it has no board {id}\n{}", source.describe())))
}
