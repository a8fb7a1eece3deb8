//! The part of a restore that only the *tool* `backup restore-board` runs. The tool follows the log
//! from a backup up to the present, to make the board and to find its *conflicts*: effects that
//! nobody has asked for. `apply` calls nothing here, so this file may change in any release.
//!
//! 1. The tool replays the log on a whole state, as the cluster did. That is the *first run*,
//!    `first`. Its board is the *live* board. An action has *counted* if it took effect there.
//! 2. [`Rerun::fork`] copies one board from that state into a *second run*.
//! 3. For each later entry, the tool calls [`Rerun::follow`], or [`Rerun::skip`] if the entry is a
//!    mistake that the restore shall *undo*.
//! 4. [`Rerun::settle`] gives the resulting board, and [`Settled::parts`] the parts to upload.
//!
//! A second run that *merges* follows the later scores too. Otherwise its board is a *board of the
//! past*, which follows only removals, renames, and changes of what is hidden. A *row* is a
//! player's score in one ranking. A *seal* makes the ranks of a season final.

use raft_state_machine::{LogIndex, Timestamp};

use super::conflict::{Conflict, Harm};
use super::v7::rerun::Rerun;
use super::v7::settled::Settled;
use super::v7::{counted_part, reaches_the_past};
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState, EndedSeason, Season, SeasonState, Submission};
use crate::correction::{RowChange, RowCorrection};
use crate::leaderboard::Leaderboard;
use crate::log::batch::EntryId;
use crate::log::codec::Logged;
use crate::log::command::{ALL_TIME_ONLY, Action, Command, Overrides};
use crate::log::response::Response;
use crate::outcome::{Applied, Outcome};
use crate::ranking::names::Names;
use crate::staging;
use crate::types::{BoardId, Score};
use crate::version::Version;

/// The time for an entry that must end no season.
const STANDSTILL: Timestamp = Timestamp(0);

impl Rerun {
    /// Begins a second run from the current state of the first run. The board need not exist yet.
    #[must_use]
    pub fn fork(first: &Leaderboard, id: &BoardId, merges: bool) -> Self {
        let board = first.boards.get(id).cloned();
        Self::new(id, board, first.names.clone(), first.bans.clone(), first.hidden.clone(), merges)
    }

    /// The state of the second run, to look at.
    #[must_use]
    pub const fn state(&self) -> &Leaderboard {
        &self.state
    }

    /// The board as it is now.
    #[must_use]
    pub fn board(&self) -> Option<Board<'_>> {
        self.state.board(&self.id)
    }

    /// A copy of the board, with the bans and hidden players of the first run applied to it. `None`
    /// if the second run has no board.
    #[must_use]
    pub fn settle(&self, first: &Leaderboard, entry: EntryId) -> Option<Settled<'_>> {
        let mut board = self.state.boards.get(&self.id)?.clone();
        if self.merges
            && let Some(live) = first.boards.get(&self.id)
        {
            // The board keeps the index of the entry that created the live board, because imports
            // derive their idempotency keys from that index.
            board.created = live.created;
        }
        let mut settled = Settled::new(board, &self.state.names);
        let bans_already_applied = &self.state.bans;
        settled.impose(bans_already_applied, &first.bans, &first.hidden, first.context_at(entry));
        Some(settled)
    }

    /// Takes over the bans and hidden players of the first run, after a gap in the log.
    pub fn resynchronize(&mut self, first: &Leaderboard, entry: EntryId) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        if let Some(mut settled) = self.settle(first, entry) {
            settled.move_to(first, entry);
            let (board, found) = settled.into_parts();
            self.state.boards.insert(board);
            conflicts = found;
        }
        self.state.bans = first.bans.clone();
        self.state.hidden = first.hidden.clone();
        conflicts
    }

    /// Leaves out an entry that the first run has just applied. Time advances to that entry anyway.
    pub fn skip(&mut self, first: &Leaderboard, entry: EntryId) {
        self.pass_time(first, entry);
    }

    /// Ends the seasons that are over. Every entry must do this, even if it concerns no board: the
    /// leader logs no `RollOver` for a board that only the second run has.
    fn pass_time(&mut self, first: &Leaderboard, entry: EntryId) {
        let by = self.context(first, entry);
        // A season whose time is over ends only at the next entry that concerns its board. Both
        // runs must end it at the same entry, so the second run waits for the first.
        let is_live_up_to_date =
            first.boards.get(&self.id).is_none_or(|live| live.next_season_deadline() > by.now);
        if is_live_up_to_date {
            // An empty write is enough, because every write first ends the seasons that are over.
            let _ = self.state.write_board(self.id.as_str(), by, |_, _, _| Ok(()));
        }
    }

    /// Follows an entry that the first run has just applied, with this response. Returns the
    /// conflicts that the entry causes.
    pub fn follow(
        &mut self,
        first: &Leaderboard,
        entry: EntryId,
        Logged { command, version, .. }: &Logged<'_>,
        response: &Response,
    ) -> Vec<Conflict> {
        let by = self.context(first, entry);
        if let Action::Overwrite { .. } = command.action {
            let conflicts = self.follow_overwrite(first, &command.action, *version, response, by);
            self.pass_time(first, entry);
            return conflicts;
        }

        let live = first.boards.get(&self.id);
        let counted =
            counted_part(&self.id, self.merges, live, &command.action, &response.outcomes);
        let action = match counted {
            Some(action) if self.should_follow(&action, response) => action,
            _ => {
                self.skip(first, entry);
                return Vec::new();
            }
        };
        let reinterpreted = if self.gets_other_unit(first, &action, command.overrides) {
            Some(Conflict::of_action(Harm::Reinterpreted, &action))
        } else {
            None
        };

        if let Action::CorrectRows { player, rows, .. } = &action {
            let mut conflicts = self.follow_correction(player, rows, response, *version, by);
            conflicts.extend(reinterpreted);
            self.pass_time(first, entry);
            return conflicts;
        }

        self.ban_before_rename(first, &action, *version, by);
        let condition_fails = self.condition_fails(&action, command, by);
        let (outcome, mut conflicts) = self.redo(&action, *version, by);
        self.pass_time(first, entry);

        conflicts.extend(reinterpreted);
        if condition_fails {
            conflicts.push(Conflict::of_action(Harm::Conditional, &action));
        }
        if matches!(action, Action::SetScore { .. })
            && corrects_another_row(response.outcome(), outcome)
        {
            conflicts.push(Conflict::of_action(Harm::Corrected, &action));
        }
        conflicts
    }

    /// If the action renames a banned player on a board of the past, applies the ban first.
    ///
    /// Such a board normally gets its bans at the end. But before version 8 of commands a ban stays
    /// with the old id, so at the end it would not find the renamed rows.
    fn ban_before_rename(
        &mut self,
        first: &Leaderboard,
        action: &Action<'_>,
        version: Version,
        by: ApplyContext,
    ) {
        if let Action::RenamePlayer { player, .. } = *action
            && !self.merges
            && first.bans.contains(player)
        {
            self.state.execute(&Action::plain_ban(player), version, by);
        }
    }

    /// Whether the client's condition (`If-Match`), which has held in the first run, fails here.
    /// `SetScore` is exempt, because `corrects_another_row` compares the replaced scores instead.
    fn condition_fails(
        &self,
        action: &Action<'_>,
        command: &Command<'_>,
        by: ApplyContext,
    ) -> bool {
        self.merges
            && action.board().is_some()
            && !matches!(action, Action::SetScore { .. })
            && !self.state.digest_condition_holds(command, by)
    }

    /// Follows a *correction*, which takes a false score out of several rankings.
    fn follow_correction(
        &mut self,
        player: &str,
        rows: &[RowCorrection<'_>],
        response: &Response,
        version: Version,
        by: ApplyContext,
    ) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        for (row, &first_outcome) in rows.iter().zip(response.outcomes.as_slice()) {
            let conflict = self.follow_row(player, row, first_outcome, version, by);
            conflicts.extend(conflict);
        }
        conflicts
    }

    /// Follows an overwrite of several rows. Each row that has counted becomes a `SetScore`.
    fn follow_overwrite(
        &mut self,
        first: &Leaderboard,
        overwrite: &Action<'_>,
        version: Version,
        response: &Response,
        by: ApplyContext,
    ) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        let Action::Overwrite { board, season, ref rows } = *overwrite else { return conflicts };
        if board != self.id.as_str() || !self.should_follow(overwrite, response) {
            return conflicts;
        }
        let season = season_unless_all_time(season);
        for (row, &first_outcome) in rows.iter().zip(response.outcomes.as_slice()) {
            if first_outcome.is_err() {
                continue;
            }
            let keeps_metadata = row.score.metadata.is_none();
            let action = Action::SetScore { board, season, score: row.score, keeps_metadata };
            if self.gets_other_unit(first, &action, Overrides::default()) {
                conflicts.push(Conflict::of_action(Harm::Reinterpreted, &action));
            }
            let (outcome, refused) = self.redo(&action, version, by);
            conflicts.extend(refused);
            if corrects_another_row(first_outcome, outcome) {
                conflicts.push(Conflict::of_action(Harm::Corrected, &action));
            }
        }
        conflicts
    }

    /// Follows one row of a correction.
    ///
    /// The row gets the result that it had in the first run: its removal, or its new score. A
    /// subtraction is never simply repeated, because the second run may lack the false points
    /// already.
    fn follow_row(
        &mut self,
        player: &str,
        row: &RowCorrection<'_>,
        first_outcome: Outcome,
        version: Version,
        by: ApplyContext,
    ) -> Option<Conflict> {
        let Ok(Applied::Improved(receipt) | Applied::NotImproved(receipt)) = first_outcome else {
            return None;
        };
        // `wanted` is the row after the correction in the first run, and `found` is the row that
        // the second run has. `None` is no row.
        let false_score = receipt.previous;
        let wanted = if row.change == RowChange::Remove { None } else { Some(receipt.score) };
        let id = self.id.clone();
        let season = season_unless_all_time(row.season);
        let found = self.score_in_second_run(season, player);
        // A board of the past follows only removals, and only if it has that very score.
        let removes_false_score = wanted.is_none() && found == false_score;
        if !self.merges && !removes_false_score {
            return None;
        }

        let board = id.as_str();
        let action = match (found, wanted) {
            // The row is gone already.
            (None, None) => return None,
            (None, Some(score)) => {
                let score = Submission { player, score, metadata: None };
                Action::SetScore { board, season, score, keeps_metadata: false }
            }
            (Some(found), _) => {
                let change = change_to_reach(wanted, found, row.change);
                Action::CorrectRows { board, player, rows: vec![RowCorrection { change, ..*row }] }
            }
        };

        let (outcome, _) = self.redo(&action, version, by);
        let harm = match outcome {
            Err(_) => Harm::Refused,
            // The correction has replaced a score that its author never saw.
            Ok(_) if found != false_score && found != wanted => Harm::Corrected,
            Ok(_) => return None,
        };
        Some(Conflict::new(harm, Some(player), season))
    }

    /// The player's score in the season with this name, or in the ranking of all time.
    fn score_in_second_run(&self, season: Option<&str>, player: &str) -> Option<Score> {
        let mut rankings = self.board()?.rankings();
        let (_, scores) = rankings.find(|(other, _)| other.map(Season::name) == season)?;
        scores.score_of(player)
    }

    /// Whether following this action would give scores a unit that nobody has chosen for them.
    /// Scores are stored as whole numbers, and the board's `decimals` give them their unit.
    fn gets_other_unit(
        &self,
        first: &Leaderboard,
        action: &Action<'_>,
        overrides: Overrides,
    ) -> bool {
        let (Some(second), Some(live)) = (self.board(), first.board(&self.id)) else {
            return false;
        };
        // New scores are meant for the decimals of the cluster's board.
        let has_other_decimals = second.rules().decimals != live.rules().decimals;
        match action {
            Action::SetBoard { rules, .. } => {
                // A new unit is meant if the request has agreed to it, and the live board has
                // scores to which that applies. Before version 11 a request had no way to agree, so
                // its agreement is assumed.
                let has_agreed = overrides.reinterprets_scores || !first.version.has_overrides();
                let is_meant = has_agreed && live.has_rows();
                !is_meant && second.would_reinterpret_scores(rules)
            }
            // A board of the past gets only the removals of a correction.
            Action::CorrectRows { rows, .. } => {
                let sets_score = rows.iter().any(|row| row.change != RowChange::Remove);
                self.merges && sets_score && has_other_decimals
            }
            _ => !action.scores().is_empty() && has_other_decimals,
        }
    }

    /// Whether the second run executes an action that has counted in the first run.
    fn should_follow(&self, action: &Action<'_>, response: &Response) -> bool {
        // A repeated request gets its first answer again, and changes nothing.
        if response.replayed {
            return false;
        }
        if !self.merges {
            return reaches_the_past(action) || matches!(action, Action::CorrectRows { .. });
        }
        match response.outcome() {
            // If the board's deletion was skipped, the second run still has the old board. That
            // board takes the place of the new one.
            Ok(Applied::BoardCreated) => self.board().is_none(),
            _ => true,
        }
    }

    /// As [`Settled::keep_seals`], for the board of the second run.
    pub fn keep_seals(&mut self, live: Board<'_>, through: u64) {
        self.state.boards.change(&self.id, &mut self.state.names, |board, names| {
            keep_seals(board, names, live, through);
        });
    }

    /// Follows an entry whose outcome in the first run is not known. Only a removal is executed,
    /// because an erased player must not come back.
    pub fn follow_undecided(&mut self, entry: EntryId, logged: &Logged<'_>) {
        if let action @ Action::RemovePlayer { .. } = &logged.command.action {
            let by = ApplyContext::new(LogIndex(entry.index), STANDSTILL, Version::V6);
            self.state.execute(action, logged.version, by);
        }
    }

    /// The index, time and version with which the second run executes this entry.
    fn context(&self, first: &Leaderboard, entry: EntryId) -> ApplyContext {
        let by = first.context_at(entry);
        if self.merges {
            // Nobody can review a deleted board, so its automatic seals wait.
            ApplyContext { holds_seals: !first.boards.contains_key(&self.id), ..by }
        } else {
            // On a board of the past, time stands still. Otherwise a season could end before the
            // banned players have left it.
            ApplyContext { now: STANDSTILL, ..by }
        }
    }
}

/// The season that a row of a command names; `None` for the ranking of all time.
fn season_unless_all_time(name: &str) -> Option<&str> {
    if name == ALL_TIME_ONLY { None } else { Some(name) }
}

/// The change that takes a row from the score `found` to the score `wanted`, or removes the row if
/// no score is wanted. `original` is the change of the first run.
fn change_to_reach(wanted: Option<Score>, found: Score, original: RowChange) -> RowChange {
    let Some(wanted) = wanted else { return RowChange::Remove };
    match (original, Score::new(found.get() - wanted.get())) {
        // A subtraction stays a subtraction, because no other change keeps the row's metadata.
        (RowChange::Subtract(_), Some(difference)) => RowChange::Subtract(difference),
        _ => RowChange::Replace(wanted),
    }
}

/// Gives each sealed season of `board` the seal that it has on `live`, if the ranks and scores are
/// the same. Only seals up to the log index `through` count.
///
/// A seal's digest also covers the number of changes. So an undo would otherwise change the seal of
/// a result that has stayed the same.
fn keep_seals(board: &mut BoardState, names: &Names, live: Board<'_>, through: u64) {
    fn ranks(season: Season<'_>) -> impl Iterator<Item = (u64, Option<&str>, i64)> {
        season.scores().rows_at(0).map(|row| (row.rank, row.name(), row.place.score.get()))
    }
    for restored in board.ended.iter_mut().filter(|it| it.seal.is_some()) {
        let Some(on_live) = live.season(&restored.name) else { continue };
        let is_same_season = restored.has_name(on_live.name());
        let is_sealed_in_time = on_live.seal().is_some_and(|seal| seal.index.0 <= through);
        let has_seal_already = restored.seal == on_live.seal()
            && restored.standings.ranking() == on_live.scores().ranking();
        if !is_same_season || !is_sealed_in_time || has_seal_already {
            continue;
        }
        // The season also takes over how `live` ranks ties. If the undo takes back a switch of that
        // rule, a season that was sealed since the switch stays as it was sealed.
        let mut candidate = SeasonState { seal: on_live.seal(), ..SeasonState::clone(restored) };
        candidate.standings.switch_ranking(on_live.scores().ranking());
        if ranks(on_live).eq(ranks(Season::new(&candidate, names))) {
            *restored = EndedSeason::new(candidate);
        }
    }
}

/// Whether a correction replaces another score in the second run than its author saw in the first.
fn corrects_another_row(first: Outcome, second: Outcome) -> bool {
    let receipt = |outcome| match outcome {
        Ok(Applied::Improved(receipt) | Applied::NotImproved(receipt)) => Some(receipt),
        _ => None,
    };
    let Some(first) = receipt(first) else { return false };
    let Some(second) = receipt(second) else { return false };
    // Nothing is lost if the row has the corrected score already.
    second.previous != first.previous && second.previous != Some(second.score)
}

impl Conflict {
    /// The conflict that a hidden row would be ranked.
    #[must_use]
    pub fn shown(player: &str, season: Option<&str>) -> Self {
        Self::new(Harm::Shown, Some(player), season)
    }
}

impl Leaderboard {
    fn context_at(&self, entry: EntryId) -> ApplyContext {
        let now = self.time.at_log_time(Timestamp(entry.time_ms));
        ApplyContext::new(LogIndex(entry.index), now, self.version)
    }

    /// A copy of a board, whose seasons have followed the time up to this entry.
    #[must_use]
    pub fn board_at(&self, id: &BoardId, entry: EntryId) -> Option<Settled<'_>> {
        let mut settled = Settled::new(self.boards.get(id)?.clone(), &self.names);
        settled.advance(self, entry);
        Some(settled)
    }
}

impl Settled<'_> {
    /// Takes the conflicts that have been found so far.
    pub fn take_conflicts(&mut self) -> Vec<Conflict> {
        std::mem::take(&mut self.conflicts)
    }

    /// Takes over the seals of `live` for the seasons that have the same ranks and scores. Only
    /// seals up to the log index `through` count.
    pub fn keep_seals(&mut self, live: Board<'_>, through: u64) {
        keep_seals(&mut self.board, self.names, live, through);
    }

    /// The parts that restore the board under this name.
    #[must_use]
    pub fn parts(&self, name: &BoardId) -> Vec<Vec<u8>> {
        staging::parts(&self.board, self.names, name)
    }

    /// Applies the bans and hidden players of a cluster whose log the board has not followed.
    ///
    /// The board may hide rows because of a ban that this cluster does not have. Nobody could ever
    /// lift that ban, so those rows are shown, and reported as conflicts.
    pub fn move_to(&mut self, cluster: &Leaderboard, entry: EntryId) {
        let Leaderboard { bans, hidden, .. } = cluster;
        let by = cluster.context_at(entry);
        let bans_already_applied = Bans::default();
        self.impose(&bans_already_applied, bans, hidden, by);
        self.board.match_hidden_players(self.names, hidden, by, |player, hidden_by| {
            let was_hidden = hidden_by.any();
            if !bans.contains(player) {
                hidden_by.ban = false;
            }
            if was_hidden && !hidden_by.any() {
                self.conflicts.push(Conflict::new(Harm::Shown, Some(player), None));
            }
        });
        self.conflicts.dedup();
    }

    /// Lets the seasons follow the time of a cluster up to this entry.
    pub fn advance(&mut self, cluster: &Leaderboard, entry: EntryId) {
        self.advance_by(&cluster.bans, cluster.context_at(entry));
    }
}
