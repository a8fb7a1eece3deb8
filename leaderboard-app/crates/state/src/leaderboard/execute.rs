//! The effect of each action on the boards. `decide.rs` has checked the command before it gets
//! here.
//!
//! A board has a ranking of all time, and one for each *season*. A *row* is a player's score in one
//! ranking. A season *rolls over* when its time is up: it ends, and the next one begins. A *sealed*
//! season is final. An *erasure* is the removal of a player from all boards.
//!
//! These recur throughout the file:
//!
//! - `by` describes the entry that makes the change: its index, its time, and the cluster's version
//!   of commands (`by.cluster`). `version` is the version in which the command was written.
//! - A player's *name* is the id by which clients know the player. Rows refer to a name by its
//!   *number* in the table `names`. The `collector` frees unused names, so it is told when rows go.
//! - No open ranking may show a banned player. So `remove_banned` follows each change that may have
//!   opened a season again.

use raft_state_machine::LogIndex;

use super::Leaderboard;
use super::condition::revisions::Revisions;
use crate::bans::Bans;
use crate::board::{ApplyContext, BoardState, Replacement, SeasonAction, Submission};
use crate::discard::drop_in_background;
use crate::encoding::digest::Mark;
use crate::erasure_mark::ErasureMark;
use crate::hiding::HiddenPlayers;
use crate::log::command::{ALL_TIME_ONLY, Action, Presence};
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Outcome, Refusal};
use crate::ranking::names::Names;
use crate::rules::{Rules, RulesChange};
use crate::staff_changes::StaffChanges;
use crate::types::BoardId;
use crate::version::Version;
use crate::zone::Zone;

/// How many players of a request are looked up together, before their scores are applied. The data
/// of so many players must fit into the processor's cache.
const READ_AHEAD: usize = 64;

/// The banned players, whose scores are refused, and the hidden players, whose scores count but are
/// not shown.
#[derive(Clone, Copy)]
pub(super) struct Sanctions<'a> {
    bans: &'a Bans,
    hidden: &'a HiddenPlayers,
}

impl Sanctions<'_> {
    /// Refuses the score of a banned player. Otherwise returns `by`, with the note whether the
    /// player is hidden. Every submitted score passes here.
    fn admit(self, player: &str, by: ApplyContext) -> Result<ApplyContext, Refusal> {
        let Self { bans, hidden } = self;
        if bans.contains(player) {
            return Err(Refusal::PlayerBanned);
        }
        Ok(ApplyContext { is_player_hidden: hidden.contains(player), ..by })
    }
}

impl Leaderboard {
    /// Executes the action of a command that was written in `version`.
    pub(super) fn execute(
        &mut self,
        action: &Action<'_>,
        version: Version,
        by: ApplyContext,
    ) -> Outcomes {
        // An action with a list of scores, rows or names returns early, with an outcome for each.
        let outcome = match *action {
            Action::Vote { board, player, delta } => {
                self.vote(board, &Submission { player, score: delta, metadata: None }, by)
            }
            Action::Submit { board, season, ref scores } => {
                match self.submit(board, season, scores, version, by) {
                    Ok(outcomes) => return Outcomes::PerScore(outcomes),
                    Err(refusal) => Err(refusal),
                }
            }
            Action::SetBoard { board, presence, ref rules } => {
                self.set_board(board, presence, rules, version, by)
            }
            Action::DeleteBoard { board } => self.delete_board(board),
            Action::ChangeSeason { board, season, action } => {
                self.change_season(board, season, action, by)
            }
            Action::SetScore { board, season, ref score, keeps_metadata } => {
                self.set_score(board, season, score, keeps_metadata, by)
            }
            Action::RemovePlayer { board, player } => {
                self.remove_player(board, player, version, by)
            }
            Action::CorrectRows { board, player, ref rows } => {
                return self.correct_rows(board, player, rows, by);
            }
            Action::Overwrite { board, season, ref rows } => {
                return self.overwrite(board, season, rows, by);
            }
            Action::RemoveFromSeason { board, season, player } => {
                self.write_board(board, by, |board, names, _| {
                    board.remove_from_season(season, names.number_of(player), player, by)
                })
            }
            Action::RenamePlayer { player, to } => self.rename_player(player, to, by),
            Action::Ban { player, reason, keeps_scores } => {
                self.ban(player, reason, keeps_scores, by)
            }
            Action::Unban { player } => self.unban(player, by),
            Action::HidePlayer { player, reason } => self.hide_player(player, Some(reason), by),
            Action::UnhidePlayer { player } => self.hide_player(player, None, by),
            Action::HideScores { board, season, player, reason } => {
                self.hide_scores(board, season, player, Some(reason), by)
            }
            Action::UnhideScores { board, season, player } => {
                self.hide_scores(board, season, player, None, by)
            }
            Action::SetDisplayName { player, name, locks } => {
                Ok(self.name_player(player, name, locks, by))
            }
            Action::SetDisplayNames { ref names } => return self.import_names(names, by),
            Action::RollOver => self.roll_over(None, by),
            Action::RollOverBoards { ref boards } => self.roll_over(Some(boards), by),
            // `decide` has set the time already.
            Action::SetTime { .. } => {
                self.move_seasons(by, |board, names| board.set_time(names, by))
            }
            Action::RenewZone { ref zone } => self.renew_zone(zone, version, by),
            Action::Compare { before } => self.compare(before, by),
            // Drops old idempotency keys.
            Action::TrimKeys { through, count } => {
                self.keys.trim(through, count);
                Ok(Applied::Done)
            }
            Action::RaiseVersion => self.raise_version(version, by),
            Action::Note { .. } => Ok(Applied::Done),
            Action::Restore { board, step } => self.restore_board(board, step, by),
        };
        self.note_removal(action, outcome, by);
        Outcomes::Single(outcome)
    }

    /// Notes if the action may have taken a player's name out of the state. The node must know
    /// that, because its disk still has the name.
    fn note_removal(&mut self, action: &Action<'_>, outcome: Outcome, by: ApplyContext) {
        if let Ok(Applied::PlayerRemoved(_) | Applied::PlayerRenamed(_) | Applied::Banned(_)) =
            outcome
        {
            self.last_removal = by.index;
            self.collector.on_player_removed();
        }
        // An erasure is noted even if it finds no row: its own entry puts the name into the log.
        if let Action::RemovePlayer { board: None, .. } = action {
            self.last_removal = by.index;
            self.last_erasure = by.index;
            self.mark_erasure(by);
        }
    }

    /// Notes the erasure in the replicated state. The mark tells whether an older copy of the state
    /// may still have an erased person.
    fn mark_erasure(&mut self, by: ApplyContext) {
        if self.version.marks_erasures() {
            self.erasure_mark = ErasureMark { index: by.index, time: by.now };
        }
    }

    /// Calls `write` with the board, the names of all players, and their sanctions.
    ///
    /// The board is prepared first: its due seasons roll over, and its rankings are connected to
    /// `recent`, the history of changes for clients that follow the board.
    pub(super) fn write_board<T>(
        &mut self,
        board: &str,
        by: ApplyContext,
        write: impl FnOnce(&mut BoardState, &mut Names, Sanctions<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let written = self.boards.change(board, &mut self.names, |board, names| {
            board.roll_seasons_and_attach_history(&self.recent, names, &self.bans, by);
            write(board, names, Sanctions { bans: &self.bans, hidden: &self.hidden })
        });
        written.unwrap_or(Err(Refusal::UnknownBoard))
    }

    /// Calls `write` for each board on which the player with this number has a row. `player` is
    /// `None` for an unknown name. Each board is prepared as in `write_board`, so that `write`
    /// finds the seasons as they are at this entry. Returns how often `write` has returned true.
    ///
    /// Before version 11, `write` also gets every other board that is due to roll over. All nodes
    /// must roll over the same boards, but an unused name may have a number on only some nodes. So
    /// callers must make this call even if the name has no number.
    pub(super) fn write_boards_of(
        &mut self,
        player: Option<u32>,
        by: ApplyContext,
        mut write: impl FnMut(&mut BoardState, &mut Names) -> bool,
    ) -> u64 {
        let mut count = 0;
        let also_due_by = if by.cluster.rolls_over_in_parts() { None } else { Some(by.now) };
        self.boards.change_affected(player, also_due_by, &mut self.names, |board, names| {
            board.roll_seasons_and_attach_history(&self.recent, names, &self.bans, by);
            count += u64::from(write(board, names));
        });
        count
    }

    /// Adds to a player's score.
    fn vote(&mut self, board: &str, vote: &Submission<'_>, by: ApplyContext) -> Outcome {
        let outcome = self.write_board(board, by, |board, names, sanctions| {
            let by = sanctions.admit(vote.player, by)?;
            let no_season = None;
            board.submit(names, vote, no_season, by)
        });
        outcome.map(|applied| match applied {
            // A vote that lowers the score counts like any other.
            Applied::Improved(receipt) | Applied::NotImproved(receipt) => Applied::Voted(receipt),
            other => other,
        })
    }

    /// Submits scores to all open rankings. If `season` names a season, that season must be open.
    /// If it is `ALL_TIME_ONLY`, the scores count in the ranking of all time alone.
    fn submit(
        &mut self,
        board: &str,
        season: Option<&str>,
        scores: &[Submission<'_>],
        version: Version,
        by: ApplyContext,
    ) -> Result<Vec<Outcome>, Refusal> {
        self.write_board(board, by, |board, names, sanctions| {
            if season == Some(ALL_TIME_ONLY) && version.takes_old_data() {
                // The scores are imported from the past, so they get no time. To keep them out of
                // the open seasons, those seasons are taken off the board during the submission.
                let by = ApplyContext { score_time: None, ..by };
                let seasons = std::mem::take(&mut board.open);
                let no_season = None;
                let outcomes = Self::submit_each(board, names, sanctions, no_season, scores, by);
                board.open = seasons;
                return Ok(outcomes);
            }
            let season = match season {
                Some(name) => Some(board.find_open_season(name).ok_or(Refusal::SeasonNotOpen)?),
                None => None,
            };
            Ok(Self::submit_each(board, names, sanctions, season, scores, by))
        })
    }

    /// Decides each score separately. `season` is the position of the requested season among the
    /// board's open seasons.
    fn submit_each(
        board: &mut BoardState,
        names: &mut Names,
        sanctions: Sanctions<'_>,
        season: Option<usize>,
        scores: &[Submission<'_>],
        by: ApplyContext,
    ) -> Vec<Outcome> {
        // A single score needs no lookup in advance. If its player is banned, the loop refuses it.
        if let [score] = scores
            && let Ok(by) = sanctions.admit(score.player, by)
        {
            return vec![board.submit(names, score, season, by)];
        }
        let mut outcomes = Vec::with_capacity(scores.len());
        for chunk in scores.chunks(READ_AHEAD) {
            let players = board.look_up_players(names, chunk);
            for (score, player) in chunk.iter().zip(players) {
                let outcome = match sanctions.admit(score.player, by) {
                    Ok(by) => board.submit_with_lookup(names, score, player, season, by),
                    Err(refusal) => Err(refusal),
                };
                outcomes.push(outcome);
            }
        }
        outcomes
    }

    /// Changes the rules of a board, or creates the board. `presence` says which of the two the
    /// request allows.
    fn set_board(
        &mut self,
        name: &str,
        presence: Presence,
        rules: &RulesChange,
        version: Version,
        by: ApplyContext,
    ) -> Outcome {
        let outcome_if_exists = self.boards.change(name, &mut self.names, |board, names| {
            let must_be_new = presence == Presence::Absent;
            if must_be_new {
                return Err(Refusal::BoardExists);
            }
            let rows_before = board.row_count();
            let mut change = |board: &mut BoardState| board.change_rules(names, rules, version, by);
            // From version 5 on, the board records which seasons the change has ended or discarded.
            let changed = if version.extends_boards() {
                board.track_season_changes(by, change)
            } else {
                change(board).map(drop)
            };
            board.remove_banned(names, &self.bans, by);
            self.collector.on_rows_dropped(rows_before.saturating_sub(board.row_count()));
            changed.map(|()| Applied::BoardChanged)
        });
        if let Some(outcome) = outcome_if_exists {
            return outcome;
        }

        // The board does not exist yet.
        let must_exist = presence == Presence::Present;
        if must_exist {
            return Err(Refusal::UnknownBoard);
        }
        if self.boards.len() >= version.boards_max() {
            return Err(Refusal::TooManyBoards);
        }
        let id = BoardId::new(name).expect("it was checked when it was read");
        // `Rules::of_new_board` adds a separate limit on how many named seasons are kept. If the
        // request gives `seasons_kept`, that one number limits all seasons instead.
        let defaults = match rules.seasons_kept {
            Some(_) => Rules::default(),
            None => Rules::of_new_board(by.cluster),
        };
        let mut board = BoardState::new(id, defaults, by.index);
        board.change_rules(&mut self.names, rules, version, by)?;
        self.boards.insert(board);
        Ok(Applied::BoardCreated)
    }

    fn delete_board(&mut self, name: &str) -> Outcome {
        // The board `default`, which takes the votes, always exists.
        if name == BoardId::default().as_str() {
            return Err(Refusal::BoardOfVotes);
        }
        let board = self.boards.remove(name).ok_or(Refusal::UnknownBoard)?;
        self.collector.on_rows_dropped(board.row_count());
        drop_in_background(board);
        Ok(Applied::BoardDeleted)
    }

    /// Ends, seals or reopens a season.
    fn change_season(
        &mut self,
        board: &str,
        season: &str,
        action: SeasonAction,
        by: ApplyContext,
    ) -> Outcome {
        let dropped = self.write_board(board, by, |board, names, sanctions| {
            let rows_before = board.row_count();
            board.track_season_changes(by, |board| {
                board.change_season(season, action, by)?;
                let seasons_with_moved_scores = Vec::new();
                Ok(seasons_with_moved_scores)
            })?;
            board.remove_banned(names, sanctions.bans, by);
            Ok(rows_before.saturating_sub(board.row_count()))
        })?;
        self.collector.on_rows_dropped(dropped);
        Ok(Applied::SeasonChanged)
    }

    /// Ends the seasons that are over, on these boards or on all.
    fn roll_over(&mut self, boards: Option<&[&str]>, by: ApplyContext) -> Outcome {
        let mut roll_over = |board: &mut BoardState, names: &mut Names| {
            let rows_before = board.row_count();
            board.roll_over_seasons(by);
            board.remove_banned(names, &self.bans, by);
            self.collector.on_rows_dropped(rows_before.saturating_sub(board.row_count()));
        };
        match boards {
            None => {
                let (no_player, due_by) = (None, Some(by.now));
                self.boards.change_affected(no_player, due_by, &mut self.names, roll_over);
            }
            Some(boards) => {
                // A board may be gone since the leader has named it.
                for board in boards {
                    self.boards.change(*board, &mut self.names, &mut roll_over);
                }
            }
        }
        Ok(Applied::Done)
    }

    /// Gives the offsets of `zone` to all boards that have a time zone of that name.
    fn renew_zone(&mut self, zone: &Zone, version: Version, by: ApplyContext) -> Outcome {
        let new_zone = Some(zone.clone());
        let change = RulesChange { zone: Some(new_zone), ..RulesChange::default() };
        self.move_seasons(by, |board, names| {
            if board.rules.zone.as_ref().is_some_and(|current| current.name() == zone.name()) {
                // Only the zone changes, and the other rules were valid before.
                let _ = board.change_rules(names, &change, version, by);
            }
        })
    }

    /// Records this node's digest. `leaders_previous` is the leader's digest at the previous
    /// `Compare` entry, and is checked against the digest that this node recorded there.
    fn compare(&mut self, leaders_previous: Option<Mark>, by: ApplyContext) -> Outcome {
        let own = Mark { index: by.index, digest: self.digest() };
        self.agreement.compare(leaders_previous, own);
        Ok(Applied::Done)
    }

    /// Calls `follow` on every board, to adapt its seasons to a new time or time zone.
    fn move_seasons(
        &mut self,
        by: ApplyContext,
        follow: impl Fn(&mut BoardState, &mut Names),
    ) -> Outcome {
        self.boards.change_all(&mut self.names, |board, names| {
            follow(board, names);
            board.remove_banned(names, &self.bans, by);
        });
        Ok(Applied::Done)
    }

    /// Sets a player's score in one season or, without `season`, in the ranking of all time.
    fn set_score(
        &mut self,
        board: &str,
        season: Option<&str>,
        score: &Submission<'_>,
        keeps_metadata: bool,
        by: ApplyContext,
    ) -> Outcome {
        self.write_board(board, by, |board, names, sanctions| {
            let by = sanctions.admit(score.player, by)?;
            if keeps_metadata {
                board.set_score_keeping_metadata(names, season, score, by)
            } else {
                board.set_score(names, season, score, by)
            }
        })
    }

    /// Sets the scores of several players in one ranking. Each row is decided separately.
    fn overwrite(
        &mut self,
        board: &str,
        season: &str,
        rows: &[Replacement<'_>],
        by: ApplyContext,
    ) -> Outcomes {
        let outcomes = self.write_board(board, by, |board, names, sanctions| {
            // A missing or sealed ranking refuses the whole list.
            board.unsealed_ranking_mut(season)?;
            let overwrite_row = |row: &Replacement<'_>| {
                let by = sanctions.admit(row.score.player, by)?;
                board.overwrite_row(names, season, row, by)
            };
            Ok(rows.iter().map(overwrite_row).collect())
        });
        match outcomes {
            Ok(outcomes) => Outcomes::of_rows(outcomes),
            Err(refusal) => Outcomes::Single(Err(refusal)),
        }
    }

    /// Removes a player from one board or, without `board`, erases the player everywhere.
    fn remove_player(
        &mut self,
        board: Option<&str>,
        player: &str,
        version: Version,
        by: ApplyContext,
    ) -> Outcome {
        if board.is_some_and(|board| !self.boards.contains_key(board)) {
            return Err(Refusal::UnknownBoard);
        }
        let number = self.names.number_of(player);

        // An erasure also takes the player off the list of hidden players, and clears the reason of
        // a ban. The ban itself stays.
        let mut was_hidden = false;
        let mut had_ban_reason = false;
        let is_erasure = board.is_none();
        if is_erasure {
            was_hidden = self.hidden.remove(player).is_some();
            // The newer version decides, because a node that lags may write commands in an older
            // version than the cluster has.
            if version.max(by.cluster).erases_ban_reasons() {
                had_ban_reason = self.bans.clear_reason(player);
            }
        }

        let remove_rows = |board: &mut BoardState, names: &mut Names| match number {
            Some(number) => board.erase_player(names, (number, player), by),
            None => false,
        };
        let board_count = match board {
            None => self.write_boards_of(number, by, remove_rows),
            // The board is written if it has the player, or is due to roll over.
            Some(name) if self.boards.get(name).is_some_and(|it| it.is_affected(number, by)) => {
                let had_rows =
                    self.write_board(name, by, |board, names, _| Ok(remove_rows(board, names)))?;
                u64::from(had_rows)
            }
            Some(_) => 0,
        };
        if board_count == 0 && !was_hidden && !had_ban_reason {
            return Err(Refusal::UnknownPlayer);
        }
        Ok(Applied::PlayerRemoved(board_count))
    }

    fn rename_player(&mut self, player: &str, to: &str, by: ApplyContext) -> Outcome {
        let from = self.names.number_of(player).ok_or(Refusal::UnknownPlayer)?;
        let board_count = self.boards.of_player(Some(from)).count() as u64;
        if board_count == 0 {
            return Err(Refusal::UnknownPlayer);
        }
        if player == to {
            return Ok(Applied::PlayerRenamed(board_count));
        }
        let is_taken = self.bans.contains(to)
            || self.hidden.contains(to)
            || self.names.number_of(to).is_some_and(|number| self.boards.has_player(number));
        if is_taken {
            return Err(Refusal::NameTaken);
        }
        self.move_player(player, to, by);
        Ok(Applied::PlayerRenamed(board_count))
    }

    /// Moves a player's rows to the id `to`, which must have none. The player's hiding moves along,
    /// and so does a ban that keeps the scores, because both hide those rows.
    pub(super) fn move_player(&mut self, player: &str, to: &str, by: ApplyContext) {
        if let Some(hiding) = self.hidden.remove(player) {
            self.hidden.insert(to, hiding);
        }
        if self.bans.keeps_scores_of(player)
            && let Some(ban) = self.bans.remove(player)
        {
            self.bans.insert(to, ban);
        }
        let from = self.names.intern(player);
        self.write_boards_of(Some(from), by, |board, names| {
            board.rename_player(names, (from, player), to, by);
            true
        });
    }

    /// Raises the cluster's version of commands to `version`, and prepares the parts of the state
    /// that begin with the new version.
    fn raise_version(&mut self, version: Version, by: ApplyContext) -> Outcome {
        // A cluster is new if its state equals the initial one, apart from the version.
        let is_new_cluster =
            self.digest() == Self { version: self.version, ..Self::default() }.digest();

        // From version 6 on, the table of idempotency keys knows up to which entry it has dropped
        // keys, and refuses requests from before. So far that is unknown, and must be estimated.
        if !self.version.has_watermarks() {
            // A new cluster has dropped no key. Its first requests may be under way, and 0 keeps
            // them from being refused.
            self.raised_at = if is_new_cluster { LogIndex(0) } else { by.index };
            self.keys.derive_history(self.raised_at);
        }
        let may_have_unmarked_erasures = !is_new_cluster && !self.version.marks_erasures();
        // In version 11, `staff_changes` replaces `revisions` as the record that conditions read.
        if version.has_player_tags() && !self.version.has_player_tags() {
            self.staff_changes = StaffChanges::beginning_after(by.index);
            self.revisions = Revisions::default();
        }
        self.version = self.version.max(version);

        // The board `default` was created before the cluster had a version. In a new cluster it
        // gets the rules that a board created in this version would have.
        if is_new_cluster && self.version.keeps_named_seasons_apart() {
            let kept = Rules::of_new_board(self.version).named_seasons_kept;
            self.boards.change(BoardId::default().as_str(), &mut self.names, |board, _| {
                board.rules.named_seasons_kept = kept;
            });
        }
        // Any earlier entry may have been an erasure without a mark, so this entry counts as one.
        if may_have_unmarked_erasures {
            self.mark_erasure(by);
        }
        Ok(Applied::Done)
    }
}
