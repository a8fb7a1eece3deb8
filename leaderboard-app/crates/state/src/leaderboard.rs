//! The replicated state machine: boards and idempotency keys, changed only by commands in log
//! order.
//!
//! It is pure: no clock, no I/O, no random numbers, no order that differs between nodes. The time
//! is the leader's, from the entry.
//!
//! A *board* has a ranking of all time, and a ranking for each of its *seasons*, such as a day or a
//! week. A *rollover* ends the seasons whose time is over, and begins the next ones. An ended
//! season can be *sealed*, which makes its ranks final. To *erase* a person is to remove a player
//! from all boards. A player's *name* is the id by which clients know the player. A *display name*
//! may be shown in its place.
//!
//! Each command is written in a *version of commands*, and keeps the meaning of that version. The
//! cluster has a version too, which an entry in the log raises. Some parts of the state exist only
//! from a certain version on.
//!
//! This file has the state and its getters. An entry goes from [`Leaderboard::apply_entry`] to
//! `decide.rs`, which decides whether its action runs, and then to `execute.rs`.

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_env::sim;
use raft_state_machine::{
    AppliedEntry, Capture, LogIndex, LogPosition, RestoreError, StateMachine, Timestamp,
};

use self::condition::revisions::Revisions;
use crate::agreement::Agreement;
use crate::bans::Bans;
use crate::board::{Board, BoardState};
use crate::board_time::BoardTime;
use crate::boards::Boards;
use crate::collector::NameCollector;
use crate::encoding::digest::Digest;
use crate::erasure_mark::ErasureMark;
use crate::hiding::HiddenPlayers;
use crate::idempotency::{IdempotencyTable, Limits};
use crate::log::codec;
use crate::log::command::{Action, Command};
use crate::log::response::Response;
use crate::ranking::names::Names;
use crate::ranking::recent_changes::RecentChanges;
use crate::staff_changes::StaffChanges;
use crate::staging::Stagings;
use crate::types::BoardId;
use crate::version::Version;

pub mod audit;
pub mod condition;
mod decide;
mod execute;
mod moderate;
mod players;
pub mod restore;
mod staff;

/// The most boards that one entry rolls over. So many take a few milliseconds.
const ROLLOVER_BOARDS_MAX: usize = 200;

/// A simulation may lower [`ROLLOVER_BOARDS_MAX`] down to this.
const SIMULATED_ROLLOVER_BOARDS_MIN: usize = 1;

/// All boards of one Raft group, and the idempotency keys of the commands that changed them.
#[derive(Clone, Debug)]
pub struct Leaderboard {
    /// The table of players' names. Rankings refer to a player by a number from this table.
    names: Names,
    /// Frees the names that are no longer in use.
    collector: NameCollector,
    boards: Boards,
    /// The boards that are being restored from a backup. No reader sees them yet.
    pub(crate) stagings: Stagings,
    keys: IdempotencyTable,
    /// The time of the boards. It is the time of the log, unless an operator has set it back.
    time: BoardTime,
    bans: Bans,
    /// The players whose scores count, but are not shown.
    pub(crate) hidden: HiddenPlayers,
    /// The version of commands that the cluster writes. It only rises.
    version: Version,
    /// The entry that first raised the version above `Version::BASE`, to 6 or more. It is 0 before
    /// that entry, and in a new cluster, where that entry finds the initial state.
    raised_at: LogIndex,
    /// The last entry that may have erased a person. Before version 9 it keeps its default.
    pub(crate) erasure_mark: ErasureMark,
    /// When staff (moderators and administrators) last changed each player. Conditional commands
    /// read this. It is empty except in version 10.
    pub(crate) revisions: Revisions,
    /// The successor of `revisions`. Empty before version 11.
    pub(crate) staff_changes: StaffChanges,

    // The remaining fields belong to this node. They are in no snapshot and in no digest.
    /// The result of comparing this node's digest with the leader's.
    agreement: Agreement,
    /// The latest changes, for clients that follow a board and reconnect.
    recent: Arc<RecentChanges>,
    /// The newest timestamp of the entries that this node has applied since it restored a snapshot.
    latest: Timestamp,
    /// How many snapshots this node has restored since it started.
    restores: u64,
    /// The last entry that removed a player's name. This field and the next three cover only the
    /// entries that this node has applied since it restored a snapshot.
    last_removal: LogIndex,
    /// The last entry that erased a person.
    last_erasure: LogIndex,
    /// The last entry that was refused, at least in part, or was the copy of an earlier request.
    last_without_effect: LogIndex,
    /// The last entry that changed a display name.
    last_display_name: LogIndex,
    auditor: Option<Arc<dyn audit::Auditor>>,
    /// The most memory that a state from a snapshot may take on this node.
    restore_bytes_max: u64,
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
        let boards = Boards::from_iter([BoardState::default_board()]);
        let keys = IdempotencyTable::with_limits(limits);
        let raised_at = LogIndex(0);
        Self::from_parts(
            Names::default(),
            boards,
            keys,
            BoardTime::default(),
            Bans::default(),
            (Version::BASE, raised_at),
        )
    }

    /// The same state in the newest version of commands. In a cluster, a node raises the version
    /// with the first entry. Use this for a state that runs without a node.
    #[must_use]
    pub fn in_newest_version(mut self) -> Self {
        let raise = Command::from(Action::RaiseVersion).encode(Version::NEWEST);
        self.respond(LogPosition::default(), Timestamp::default(), &raise);
        self
    }

    /// Restores the state from the parts of a snapshot.
    pub(crate) fn from_parts(
        names: Names,
        boards: Boards,
        keys: IdempotencyTable,
        time: BoardTime,
        bans: Bans,
        (version, raised_at): (Version, LogIndex),
    ) -> Self {
        let collector = NameCollector::new(&names);
        Self {
            names,
            collector,
            boards: boards.freshly_loaded(),
            stagings: Stagings::new(),
            keys,
            time,
            bans,
            version,
            raised_at,
            erasure_mark: ErasureMark::default(),
            revisions: Revisions::default(),
            staff_changes: StaffChanges::default(),
            agreement: Agreement::default(),
            recent: Arc::default(),
            latest: Timestamp::default(),
            restores: 0,
            last_removal: LogIndex(0),
            hidden: HiddenPlayers::default(),
            last_erasure: LogIndex(0),
            last_without_effect: LogIndex(0),
            last_display_name: LogIndex(0),
            auditor: None,
            restore_bytes_max: u64::MAX,
        }
    }

    /// The same state, which refuses to restore a snapshot that takes more memory than this.
    #[must_use]
    pub fn with_restore_limit(self, bytes: u64) -> Self {
        Self { restore_bytes_max: bytes, ..self }
    }

    /// The version of commands that the cluster writes.
    #[must_use]
    pub const fn command_version(&self) -> Version {
        self.version
    }

    /// Whether the cluster had reached version 6 of commands before the entry at `index`. This
    /// state must have applied that entry.
    #[must_use]
    pub fn was_raised_before(&self, index: LogIndex) -> bool {
        self.version > Version::BASE && self.raised_at < index
    }

    pub(crate) const fn raised_at(&self) -> LogIndex {
        self.raised_at
    }

    /// The names of players, and the state of each board, in the order of their names.
    pub(crate) const fn names_and_boards(&self) -> (&Names, &Boards) {
        (&self.names, &self.boards)
    }

    /// All boards, in the order of their names.
    pub fn boards(&self) -> impl ExactSizeIterator<Item = Board<'_>> {
        self.boards.values().map(|board| board.view(&self.names))
    }

    /// The boards whose names begin with `prefix` and sort after the name `after`, in order.
    pub fn boards_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
        after: &str,
    ) -> impl Iterator<Item = Board<'a>> + use<'a> {
        let first = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let boards = self.boards.values_from(first);
        let boards = boards.take_while(move |board| board.id.as_str().starts_with(prefix));
        boards.map(|board| board.view(&self.names))
    }

    /// The board with this name.
    #[must_use]
    pub fn board(&self, id: &BoardId) -> Option<Board<'_>> {
        self.boards.get(id).map(|board| board.view(&self.names))
    }

    /// The known idempotency keys.
    #[must_use]
    pub const fn keys(&self) -> &IdempotencyTable {
        &self.keys
    }

    /// The digest of the whole state. It is equal on all nodes that have applied the same index.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut digest = self.keys.digest().and(self.time.digest()).and(self.bans.digest());
        digest = digest.and(self.hidden.digest()).and(self.names.display_digest());
        // From version 6 on, the digest also covers the version and the *watermarks*, which tell up
        // to which entry idempotency keys have been dropped.
        if self.version.has_watermarks() {
            let mut bytes = vec![b'v', self.version.get()];
            bytes.extend(self.raised_at.0.to_le_bytes());
            bytes.extend(self.keys.watermarks().iter().flat_map(|it| it.dropped.0.to_le_bytes()));
            if let Some(mark) = self.erasure_mark() {
                mark.encode_into(&mut bytes);
            }
            digest.add(&bytes);
        }
        for (name, staging) in &self.stagings {
            staging.add_to_digest(name, &mut digest);
        }
        digest = digest.and(self.revisions.digest()).and(self.staff_changes.digest());
        digest.and(self.boards.digest())
    }

    /// The banned players whose names come after `player`, in order.
    pub fn banned_after(&self, player: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.bans.iter_after(player)
    }

    pub(crate) const fn bans(&self) -> &Bans {
        &self.bans
    }

    pub(crate) const fn board_time(&self) -> BoardTime {
        self.time
    }

    /// How far the time of the boards is ahead of `now`, the clock of the cluster. That happens
    /// after a clock has run ahead. The boards' days, weeks and months stand still until the clock
    /// has caught up.
    pub fn ahead_of(&self, now: Timestamp) -> Duration {
        let latest_season_start =
            self.boards.values().map(BoardState::latest_season_start).max().unwrap_or_default();
        let time = self.time.at_log_time(self.latest).max(latest_season_start);
        Duration::from_millis(time.0.saturating_sub(now.0))
    }

    /// The action that the leader should propose because time has passed: a rollover, or an update
    /// of the boards' time. `now` is the clock of the cluster.
    pub fn due_action(&self, now: Timestamp) -> Option<Action<'_>> {
        let action = self.time.due_time_command(now, self.latest, self.next_rollover())?;
        match action {
            // At midnight all boards may be due. Other writes wait while an entry is applied, so
            // each entry rolls over only some of the boards.
            Action::RollOver if self.version.rolls_over_in_parts() => {
                let boards_max = sim::knob(
                    "boards in a part of midnight",
                    ROLLOVER_BOARDS_MAX,
                    SIMULATED_ROLLOVER_BOARDS_MIN,
                );
                let due = self.boards.due_by(now).take(boards_max);
                Some(Action::RollOverBoards { boards: due.map(|it| it.id.as_str()).collect() })
            }
            action => Some(action),
        }
    }

    /// The newest timestamp of the entries that this node has applied since it restored a snapshot.
    pub const fn latest(&self) -> Timestamp {
        self.latest
    }

    /// How many snapshots this node has restored, and the last entry since then that removed or
    /// renamed a player.
    ///
    /// Whenever this pair grows, the node's disk may hold names that the state no longer has. A
    /// restore counts too, because a snapshot does not tell who was removed before it.
    pub const fn last_removal(&self) -> (u64, LogIndex) {
        (self.restores, self.last_removal)
    }

    /// The last entry that erased a person, since this node restored a snapshot.
    pub const fn last_erasure(&self) -> LogIndex {
        self.last_erasure
    }

    /// The last entry whose request was repeated, or refused wholly or in part, since this node
    /// restored a snapshot. Such an entry may put an erased person's name into the log, although
    /// the state does not get it back.
    pub const fn last_without_effect(&self) -> LogIndex {
        self.last_without_effect
    }

    /// The last entry of the whole log that may have erased a person; `None` if the cluster's
    /// version of commands cannot tell.
    #[must_use]
    pub fn erasure_mark(&self) -> Option<ErasureMark> {
        self.version.marks_erasures().then_some(self.erasure_mark)
    }

    /// Whether this node's state agrees with that of the other nodes.
    pub const fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// When the next season ends or is sealed.
    #[must_use]
    pub fn next_rollover(&self) -> Option<Timestamp> {
        const NEVER: Timestamp = Timestamp(u64::MAX);
        let first_due = self.boards.due_by(NEVER).next()?;
        let deadline = first_due.next_season_deadline();
        if deadline == NEVER { None } else { Some(deadline) }
    }

    /// Applies an entry, as a node does.
    pub fn apply_entry(&mut self, entry: &AppliedEntry) -> Response {
        let AppliedEntry { position, timestamp, command, .. } = entry;
        self.latest = self.latest.max(*timestamp);
        let response = self.respond(*position, *timestamp, command);
        // Each entry does a small share of the cleanup of unused names, and of the index from
        // players to their boards.
        self.collector.run_gc_step(&mut self.names, &self.boards, &self.stagings, &self.recent);
        self.boards.prune_index();
        response
    }

    /// The digest of all boards together.
    pub fn boards_digest(&self) -> Digest {
        self.boards.digest()
    }
}

impl StateMachine for Leaderboard {
    fn knows(command: &[u8]) -> bool {
        codec::is_known(command)
    }

    fn is_quick(command: &[u8]) -> bool {
        codec::is_quick(command)
    }

    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.apply_audited(entry).encode(codec::version_of(&entry.command))
    }

    fn snapshot(&self) -> Capture {
        let captured = self.capture();
        Capture::new(move |to| captured.write(to))
    }

    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        let (restores, restore_bytes_max) = (self.restores + 1, self.restore_bytes_max);
        Ok(Self {
            restores,
            restore_bytes_max,
            auditor: self.auditor.clone(),
            ..Self::read_snapshot(snapshot, restore_bytes_max)?
        })
    }
}

#[cfg(test)]
mod admin_tests;
#[cfg(test)]
mod correction_tests;
#[cfg(test)]
mod footprint_tests;
#[cfg(test)]
mod late_copy_tests;
#[cfg(test)]
mod memory_tests;
#[cfg(test)]
mod midnight_tests;
#[cfg(test)]
mod moderation_tests;
#[cfg(test)]
mod old_version_tests;
#[cfg(test)]
mod omission_tests;
#[cfg(test)]
mod override_tests;
#[cfg(test)]
mod overwrite_tests;
#[cfg(test)]
mod player_index_tests;
#[cfg(test)]
mod ranking_tests;
#[cfg(test)]
mod retention_tests;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
pub(crate) mod tests;
