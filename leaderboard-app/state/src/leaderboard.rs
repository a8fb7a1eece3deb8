//! The replicated state machine: boards and idempotency keys, changed only by commands in log
//! order.
//!
//! It is pure: no clock, no I/O, no random numbers, no order that differs between nodes. The time
//! is the leader's, from the entry.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_state_machine::{
    AppliedEntry, Capture, LogIndex, LogPosition, RestoreError, StateMachine, Timestamp,
};

use crate::agreement::Agreement;
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState, DROPPED_AT_ONCE, Submission};
use crate::board_time::BoardTime;
use crate::collector::NameCollector;
use crate::discard::drop_in_background;
use crate::encoding::digest::{Digest, Mark};
use crate::extra_rules::ExtraRulesChange;
use crate::idempotency::{self, Asked, Decision, IdempotencyTable, Known, Limits};
use crate::log::admin::is_admin_command;
use crate::log::change::{self, Change, ChangeCommand, Presence};
use crate::log::command::{self, VoteRef};
use crate::log::condition::Condition;
use crate::log::trim::TrimKeys;
use crate::log::{VERSION, VERSION_2};
use crate::ranking::history::RecentChanges;
use crate::ranking::names::Names;
use crate::ranking::standings::Standings;
use crate::reply::{Outcome, Outcomes, Refusal, Replies, Reply};
use crate::rules::{Rules, RulesChange};
use crate::types::{BoardId, Player};

mod admin;

/// The maximum number of boards that commands of version 1 create.
pub const BOARDS_MAX: usize = 1000;

/// All boards of one Raft group, and the idempotency keys of the commands that changed them.
#[derive(Clone, Debug)]
pub struct Leaderboard {
    names: Names,
    collector: NameCollector,
    boards: BTreeMap<BoardId, BoardState>,
    keys: IdempotencyTable,
    time: BoardTime,
    bans: Bans,
    agreement: Agreement,
    /// The latest changes, for clients that follow a board and reconnect.
    recent: Arc<RecentChanges>,
    /// The newest timestamp of the entries that this node has applied since it restored a snapshot.
    latest: Timestamp,
    /// How many snapshots this node has restored since it started.
    restores: u64,
    /// The last entry that this node has applied since then which removed a player's name.
    last_removal: LogIndex,
}

impl Default for Leaderboard {
    /// The state before the first entry: the board `default`, without players.
    fn default() -> Self {
        Self::with_limits(Limits::default())
    }
}

impl Leaderboard {
    /// Creates the initial state, with other limits on idempotency keys than the default.
    #[must_use]
    pub fn with_limits(limits: Limits) -> Self {
        let boards = BTreeMap::from([(BoardId::default(), BoardState::default_board())]);
        let keys = IdempotencyTable::with_limits(limits);
        Self::from_parts(Names::default(), boards, keys, BoardTime::default(), Bans::default())
    }

    /// Restores the state from the parts of a snapshot.
    pub(crate) fn from_parts(
        names: Names,
        boards: BTreeMap<BoardId, BoardState>,
        keys: IdempotencyTable,
        time: BoardTime,
        bans: Bans,
    ) -> Self {
        let (agreement, latest) = (Agreement::default(), Timestamp::default());
        let (recent, collector) = (Arc::default(), NameCollector::new(&names));
        let (restores, last_removal) = (0, LogIndex(0));
        Self {
            names,
            collector,
            boards,
            keys,
            time,
            bans,
            agreement,
            recent,
            latest,
            restores,
            last_removal,
        }
    }

    /// The names of players, and the state of each board, in the order of their names.
    pub(crate) const fn names_and_boards(&self) -> (&Names, &BTreeMap<BoardId, BoardState>) {
        (&self.names, &self.boards)
    }

    /// All boards, in the order of their names.
    pub fn boards(&self) -> impl ExactSizeIterator<Item = Board<'_>> {
        self.boards.values().map(|board| board.view(&self.names))
    }

    /// The board with this name.
    #[must_use]
    pub fn board(&self, id: &BoardId) -> Option<Board<'_>> {
        self.boards.get(id).map(|board| board.view(&self.names))
    }

    /// Whether this player is on any board, was in one of its seasons, or is banned.
    #[doc(hidden)]
    pub fn has_player(&self, player: &Player) -> bool {
        let number = self.names.number_of(player.as_str());
        self.bans.contains(player.as_str())
            || number
                .is_some_and(|number| self.boards.values().any(|board| board.has_player(number)))
    }

    /// The known idempotency keys.
    #[must_use]
    pub const fn keys(&self) -> &IdempotencyTable {
        &self.keys
    }

    /// The digest of the whole state. It is equal on all nodes that have applied the same index.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let rest = self.keys.digest().and(self.time.digest()).and(self.bans.digest());
        self.boards.values().fold(rest, |sum, board| sum.and(board.digest()))
    }

    /// The banned players in the order of their names, after this one.
    pub fn banned_after(&self, player: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.bans.iter_after(player)
    }

    /// Whether a command of version 5 has left its mark, so that all members know that version.
    #[doc(hidden)]
    pub fn uses_version_5(&self) -> bool {
        self.bans.len() > 0 || self.boards.values().any(|board| board.extension.is_some())
    }

    pub(crate) const fn bans(&self) -> &Bans {
        &self.bans
    }

    pub(crate) const fn board_time(&self) -> BoardTime {
        self.time
    }

    /// How far the time of the boards is ahead of the clock of the cluster. Their days, weeks and
    /// months stand still for that long.
    #[doc(hidden)]
    pub fn ahead_of(&self, now: Timestamp) -> Duration {
        let begun =
            self.boards.values().map(BoardState::latest_season_start).max().unwrap_or_default();
        let time = self.time.at_log_time(self.latest).max(begun);
        Duration::from_millis(time.0.saturating_sub(now.0))
    }

    /// The change that the leader should propose now; `now` is the clock of the cluster.
    #[doc(hidden)]
    pub fn due(&self, now: Timestamp) -> Option<Change<'static>> {
        self.time.due_time_command(now, self.latest, self.next_turn())
    }

    /// The newest timestamp of the entries that this node has applied since it restored a snapshot.
    #[doc(hidden)]
    pub const fn latest(&self) -> Timestamp {
        self.latest
    }

    /// How many snapshots this node has restored, and the last entry that removed or renamed a
    /// player, of those that it has applied since then. While this grows, the node's disk may have
    /// names that the state no longer has: a restored snapshot does not tell who was removed before
    /// it.
    #[doc(hidden)]
    pub const fn last_removal(&self) -> (u64, LogIndex) {
        (self.restores, self.last_removal)
    }

    /// Whether this node's state agrees with that of the other nodes.
    #[doc(hidden)]
    pub const fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// When the next season ends or is sealed: the time for a [`Change::Turn`].
    #[must_use]
    pub fn next_turn(&self) -> Option<Timestamp> {
        let next = self.boards.values().map(BoardState::next_season_deadline).min()?;
        (next.0 < u64::MAX).then_some(next)
    }

    /// Applies the vote in the entry at `position`, with the leader's `timestamp`.
    ///
    /// A refusal under a key is remembered like a success. Otherwise a delayed copy of the request
    /// might be applied after the client was told "not applied".
    pub fn apply_command(
        &mut self,
        position: LogPosition,
        timestamp: Timestamp,
        command: &[u8],
    ) -> Reply {
        let decided = |outcome| Reply { position, replayed: false, outcome };
        let vote = match VoteRef::read(command) {
            Ok(vote) => vote,
            Err(error) => {
                tracing::warn!(target: "leaderboard_app::leaderboard", %position, %error, "the entry holds a command that is not readable");
                return decided(Outcome::Unreadable);
            }
        };
        let by = ApplyContext { index: position.index, now: self.time.at_log_time(timestamp) };
        let Some(asked) = vote.idempotency else {
            return decided(self.apply_vote(&vote, by));
        };
        match self.keys.look_up(asked) {
            Known::Decided(Decision { position, outcome }) => {
                Reply { position, replayed: true, outcome }
            }
            Known::ForAnother => decided(Outcome::KeyReused),
            Known::No => {
                let outcome = self.apply_vote(&vote, by);
                self.keys.remember(asked, timestamp, Decision { position, outcome });
                decided(outcome)
            }
        }
    }

    /// The board, ready for the changes of this entry, the names of all players, and the bans.
    fn board_for_write(
        &mut self,
        board: &str,
        by: ApplyContext,
    ) -> Result<(&mut BoardState, &mut Names, &Bans), Outcome> {
        let board = self.boards.get_mut(board).ok_or(Outcome::UnknownBoard)?;
        board.roll_seasons_and_attach_history(&self.recent, &self.names, &self.bans, by);
        Ok((board, &mut self.names, &self.bans))
    }

    fn apply_vote(&mut self, vote: &VoteRef<'_>, by: ApplyContext) -> Outcome {
        let (board, names) = match self.board_for_write(vote.board, by) {
            Ok((.., bans)) if bans.contains(vote.player) => return BANNED,
            Ok((board, names, _)) => (board, names),
            Err(unknown) => return unknown,
        };
        let submission = Submission { player: vote.player, score: vote.delta, metadata: None };
        match board.submit(names, &submission, None, by) {
            // A vote that lowers the score counts like any other.
            Outcome::NotImproved(receipt) => Outcome::Added(receipt),
            outcome => outcome,
        }
    }

    /// Applies any other command. Under a key, a refusal is remembered as that of a vote is. Commands
    /// of version 2 remember only refusals of scores: all nodes must decide alike about old entries.
    pub fn apply_change(
        &mut self,
        position: LogPosition,
        timestamp: Timestamp,
        command: &[u8],
    ) -> Replies {
        let decided = |outcomes| Replies::new(position, false, outcomes);
        let ChangeCommand { asked, condition, change, veto, version } = match ChangeCommand::read(
            command,
        ) {
            Ok(read) => read,
            Err(error) => {
                tracing::warn!(target: "leaderboard_app::leaderboard", %position, %error, "the entry holds a command that is not readable");
                return decided(Outcomes::Single(Outcome::Unreadable));
            }
        };
        if let Some(batch) = asked.and_then(|asked| self.keys.look_up_batch(asked)) {
            return Replies::new(batch.position(), true, Outcomes::PerScore(batch.outcomes()));
        }
        let count = if let Change::Submit { scores, .. } = &change { scores.len() } else { 0 };
        match asked.map_or(Known::No, |asked| self.keys.look_up(asked)) {
            Known::Decided(first) => {
                let asked = asked.expect("only a key is known");
                let outcomes = self.replay_outcomes(asked, first.outcome, count);
                return Replies::new(first.position, true, outcomes);
            }
            Known::ForAnother => return decided(Outcomes::Single(Outcome::KeyReused)),
            Known::No => {}
        }
        let is_v1 = version == VERSION;
        if let Change::SetTime { now, back } = change {
            let now = if back { now } else { now.max(self.time.at_log_time(timestamp)) };
            self.time.set(now, timestamp);
        }
        let by = ApplyContext { index: position.index, now: self.time.at_log_time(timestamp) };
        let presence = if let Change::SetBoard { presence, .. } = change {
            presence
        } else {
            Presence::Present
        };
        let unwanted = || {
            (!self.precondition_holds(change.target_board(), presence, &condition))
                .then_some(Refusal::ConditionFailed)
        };
        let outcomes = match veto.or_else(unwanted) {
            Some(refusal) => Outcomes::Single(Outcome::Refused(refusal)),
            None => self.execute_change(&change, is_v1, by).unwrap_or_else(Outcomes::Single),
        };
        if let Outcomes::Single(Outcome::PlayerRemoved { .. } | Outcome::PlayerRenamed { .. }) =
            outcomes
        {
            self.last_removal = position.index;
            self.collector.on_player_removed();
        }
        if let Some(asked) = asked {
            let all = outcomes.as_slice();
            let adds_scores = count > 0;
            if version != VERSION_2 || adds_scores || !all.iter().all(Outcome::is_refusal) {
                self.record_outcomes(asked, timestamp, position, all, is_v1);
            }
        }
        decided(outcomes)
    }

    /// Whether the condition holds for the board that the change is about, or for all of them. What
    /// does not exist is refused without it, unless the change would create it.
    fn precondition_holds(
        &self,
        board: Option<&str>,
        presence: Presence,
        condition: &Condition,
    ) -> bool {
        if *condition == Condition::Always {
            return true;
        }
        let Some(name) = board else { return condition.matches_digest(Some(self.boards_digest())) };
        let digest = self.boards.get(name).map(BoardState::digest);
        digest.is_none() && presence == Presence::Present || condition.matches_digest(digest)
    }

    /// The digest of all boards together.
    #[doc(hidden)]
    pub fn boards_digest(&self) -> Digest {
        self.boards.values().fold(Digest::default(), |sum, board| sum.and(board.digest()))
    }

    /// Remembers the outcomes of a new command under its key: several in one record, or for version
    /// 1 (`one_by_one`) each in its own.
    fn record_outcomes(
        &mut self,
        asked: Asked<'_>,
        timestamp: Timestamp,
        position: LogPosition,
        outcomes: &[Outcome],
        one_by_one: bool,
    ) {
        if !one_by_one && outcomes.len() > 1 {
            return self.keys.insert_batch(asked, position, outcomes);
        }
        for (number, outcome) in outcomes.iter().enumerate() {
            let key = idempotency::derive_per_score_key(asked.key, number);
            let decision = Decision { position, outcome: *outcome };
            self.keys.remember(Asked { key: &key, ..asked }, timestamp, decision);
        }
    }

    /// The earlier decision under a key: one outcome for each of `count` scores, or one for all.
    fn replay_outcomes(&self, asked: Asked<'_>, first: Outcome, count: usize) -> Outcomes {
        if count == 0 || first.applies_to_whole_command() {
            return Outcomes::Single(first);
        }
        let of_part = |number| {
            let key = idempotency::derive_per_score_key(asked.key, number);
            match self.keys.look_up(Asked { key: &key, ..asked }) {
                Known::Decided(decision) => decision.outcome,
                // A client has used a key that equals one derived from this key.
                Known::No | Known::ForAnother => Outcome::KeyReused,
            }
        };
        Outcomes::PerScore((0..count).map(of_part).collect())
    }

    /// An error refuses the whole change.
    fn execute_change(
        &mut self,
        change: &Change<'_>,
        is_v1: bool,
        by: ApplyContext,
    ) -> Result<Outcomes, Outcome> {
        let outcome = match change {
            Change::Submit { board, season, scores } => {
                return self.submit(board, *season, scores, by).map(Outcomes::PerScore);
            }
            Change::SetBoard { board, presence, rules } => {
                let limits =
                    if is_v1 { (BOARDS_MAX, DROPPED_AT_ONCE) } else { (usize::MAX, u64::MAX) };
                self.set_board(board, *presence, (rules, None), limits, by)
                    .map_err(Outcome::Refused)?
            }
            Change::DeleteBoard { board } => self.delete_board(board),
            Change::RemovePlayer { board, player } => self.remove_player(*board, player, by),
            Change::SetScore { board, season, score } => {
                let (board, names, bans) = self.board_for_write(board, by)?;
                if bans.contains(score.player) {
                    return Err(BANNED);
                }
                board.set_score(names, *season, score, by)
            }
            Change::RemoveFromSeason { board, season, player } => {
                let (board, names, _) = self.board_for_write(board, by)?;
                board.remove_from_season(season, names.number_of(player), player, by)
            }
            Change::RenamePlayer { player, to } => self.rename_player(player, to, by),
            Change::Turn => {
                self.collector.request_collection();
                for board in self.boards.values_mut() {
                    board.roll_over_seasons(by);
                    board.remove_banned(&self.names, &self.bans, by);
                }
                Outcome::BoardChanged
            }
            Change::SetTime { .. } => {
                for board in self.boards.values_mut() {
                    board.set_time(&mut self.names, by);
                    board.remove_banned(&self.names, &self.bans, by);
                }
                Outcome::BoardChanged
            }
            Change::Compare { before } => {
                let now = Mark { index: by.index, digest: self.digest() };
                self.agreement.compare(*before, now);
                Outcome::BoardChanged
            }
        };
        Ok(Outcomes::Single(outcome))
    }

    fn submit(
        &mut self,
        board: &str,
        season: Option<&str>,
        scores: &[Submission<'_>],
        by: ApplyContext,
    ) -> Result<Vec<Outcome>, Outcome> {
        let (board, names, bans) = self.board_for_write(board, by)?;
        let season = match season {
            None => None,
            Some(name) => {
                let open = board.find_open_season(name);
                Some(open.ok_or(Outcome::Refused(Refusal::SeasonOver))?)
            }
        };
        if let [score] = scores
            && !bans.contains(score.player)
        {
            return Ok(vec![board.submit(names, score, season, by)]);
        }
        let mut outcomes = Vec::with_capacity(scores.len());
        for some in scores.chunks(READ_AHEAD) {
            let players = board.look_up_players(names, some);
            for (score, player) in some.iter().zip(players) {
                outcomes.push(match bans.contains(score.player) {
                    true => BANNED,
                    false => board.submit_with_lookup(names, score, player, season, by),
                });
            }
        }
        Ok(outcomes)
    }

    fn set_board(
        &mut self,
        name: &str,
        presence: Presence,
        (rules, extra): (&RulesChange, Option<ExtraRulesChange>),
        (boards_max, dropped_max): (usize, u64),
        by: ApplyContext,
    ) -> Result<Outcome, Refusal> {
        if let Some(board) = self.boards.get_mut(name) {
            if presence == Presence::Absent {
                return Err(Refusal::BoardExists);
            }
            let players =
                |board: &BoardState| board.all_rankings().map(Standings::len).sum::<u64>();
            let before = players(board);
            let mut change = |board: &mut BoardState| {
                board.change_rules(&mut self.names, rules, extra, dropped_max, by)
            };
            let changed = if extra.is_some() {
                board.track_season_changes(by, change)
            } else {
                change(board)
            };
            board.remove_banned(&self.names, &self.bans, by);
            if players(board) < before {
                self.collector.request_collection();
            }
            return changed.map(|()| Outcome::BoardChanged);
        }
        if presence == Presence::Present {
            return Ok(Outcome::UnknownBoard);
        }
        if self.boards.len() >= boards_max {
            return Err(Refusal::TooManyBoards);
        }
        let id = BoardId::new(name).expect("it was checked when it was read");
        let mut board = BoardState::new(id.clone(), Rules::default(), by.index);
        board.change_rules(&mut self.names, rules, extra, dropped_max, by)?;
        self.boards.insert(id, board);
        Ok(Outcome::BoardCreated)
    }

    fn delete_board(&mut self, name: &str) -> Outcome {
        if name == BoardId::default().as_str() {
            return Outcome::Refused(Refusal::BoardOfVotes);
        }
        match self.boards.remove(name) {
            None => Outcome::UnknownBoard,
            Some(board) => {
                drop_in_background(board);
                self.collector.request_collection();
                Outcome::BoardDeleted
            }
        }
    }

    fn remove_player(&mut self, board: Option<&str>, player: &str, by: ApplyContext) -> Outcome {
        if board.is_some_and(|board| !self.boards.contains_key(board)) {
            return Outcome::UnknownBoard;
        }
        let number = self.names.number_of(player);
        let concerned = |name: &BoardId| board.is_none_or(|board| board == name.as_str());
        let boards = self.boards.iter_mut().filter(|(name, _)| concerned(name));
        let boards = boards.filter_map(|(_, board)| {
            board.roll_seasons_and_attach_history(&self.recent, &self.names, &self.bans, by);
            number.filter(|number| board.erase_player(&mut self.names, (*number, player), by))
        });
        match boards.count() as u64 {
            0 => Outcome::Refused(Refusal::UnknownPlayer),
            boards => Outcome::PlayerRemoved { boards },
        }
    }

    fn rename_player(&mut self, player: &str, to: &str, by: ApplyContext) -> Outcome {
        let unknown = Outcome::Refused(Refusal::UnknownPlayer);
        let Some(from) = self.names.number_of(player) else { return unknown };
        let has = |board: &BoardState, player| board.has_player(player);
        let boards = self.boards.values().filter(|board| has(board, from)).count() as u64;
        if boards == 0 {
            return unknown;
        }
        if player == to {
            return Outcome::PlayerRenamed { boards };
        }
        let taken = self.names.number_of(to);
        if self.bans.contains(to)
            || taken.is_some_and(|taken| self.boards.values().any(|board| has(board, taken)))
        {
            return Outcome::Refused(Refusal::PlayerExists);
        }
        let new = self.names.intern(to);
        for board in self.boards.values_mut() {
            board.roll_seasons_and_attach_history(&self.recent, &self.names, &self.bans, by);
            board.rename_player((from, player), (new, to), by);
        }
        Outcome::PlayerRenamed { boards }
    }
}

/// The outcome of a banned player's score.
const BANNED: Outcome = Outcome::Refused(Refusal::UnknownPlayer);

/// How many scores of a request are looked up together before they count. What they need must fit
/// into the processor's cache.
const READ_AHEAD: usize = 64;

impl StateMachine for Leaderboard {
    fn knows(command: &[u8]) -> bool {
        command::is_supported_command(command)
    }

    fn is_quick(command: &[u8]) -> bool {
        command::is_vote(command) || change::is_small_submission(command)
    }

    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let AppliedEntry { position, timestamp, command, .. } = entry;
        self.latest = self.latest.max(*timestamp);
        let reply = if command::is_vote(command) {
            self.apply_command(*position, *timestamp, command).encode()
        } else if is_admin_command(command) {
            self.apply_admin(*position, *timestamp, command).encode()
        } else if let Some(trim) = TrimKeys::decode(command) {
            let outcome = trim.map_or(Outcome::Unreadable, |trim| {
                self.keys.trim(trim.through, trim.count);
                Outcome::BoardChanged
            });
            Replies::new(*position, false, Outcomes::Single(outcome)).encode()
        } else {
            self.apply_change(*position, *timestamp, command).encode()
        };
        self.collector.run_gc_step(&mut self.names, &self.boards, &self.recent);
        reply
    }

    fn snapshot(&self) -> Capture {
        let captured = self.capture();
        Capture::new(move |to| captured.write(to))
    }

    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        Ok(Self { restores: self.restores + 1, ..Self::read_snapshot(snapshot)? })
    }
}

#[cfg(test)]
pub(crate) mod tests;
