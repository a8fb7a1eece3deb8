//! The bound on memory: admission control for writes that make the state grow.
//!
//! Every node holds the whole state, so each applies the [`limit`] of the cluster. It does so
//! before a write enters the log, and so replicas stay equal. Like `disk_full`, the refusal is not
//! recorded under the idempotency key: the same request works when there is room.
//!
//! Clients are not part of the estimate. They use up to half of the free memory, for responses that
//! wait and for followed lists. A full node still allows them about 50 MiB, and 16 MiB for request
//! bodies, so it can exceed its limit if they use all that during a backup and a snapshot.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leaderboard_app_process::memory_limit;
use leaderboard_app_state::idempotency::{IdempotencyKey, SMALL_MAX};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Command, RestoreStep};
use leaderboard_app_state::memory::{Footprint, Growth};
use leaderboard_app_state::staging::BACKLOG_BYTES_MAX;
use raft_env::sim;
use raft_grpc::{Consistency, NodeConfig, NodeId, RaftHandle};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SetOnce};

use super::problem::{Code, Problem};
use super::request::Deadline;
use crate::member_metadata;

mod calendar;
mod limit;

use limit::MemoryLimit;

/// With more boards, refused writes wait for the regular measurement: each of their own would delay heartbeats.
const MEASURED_BOARDS_MAX: usize = 1000;
/// The room for the program, its threads, connections and buffers.
const BASE_BYTES: u64 = 48 << 20;
/// The memory of a new line with its name, and that of a new board, roughly.
const LINE_BYTES: usize = 160;
const BOARD_BYTES: usize = 10 << 10;
/// The memory of a key's record, without its text.
const KEY_BYTES: u64 = 50;
/// A node admits writes for this fraction of the free memory before it measures again: the other
/// nodes admit some too, and a score may count in several rankings.
const UNMEASURED_SHARE: u64 = 32;
/// The backlog of a restore gets at most this fraction of the free memory: its board needs the rest.
const BACKLOG_SHARE: u64 = 16;
const BACKLOG_WITHOUT_SCORES_BYTES: u64 = 1 << 20;
/// The memory of a ban, a hiding or a name, with the longest text.
const DECISION_BYTES: usize = 500;
/// An import takes up to about 20 MiB while it parses its file. A node runs one
/// for each so many bytes of its limit, up to a maximum.
const LIMIT_PER_IMPORT: u64 = 256 << 20;
const IMPORTS_MAX: u64 = 8;

/// The memory of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemoryUsage {
    /// The memory that the node may need: for the state, copies of the boards, the log and buffers.
    pub(crate) used_bytes: u64,
    /// The smallest `--memory-max` of the connected voters.
    pub(crate) max_bytes: u64,
    /// The node that has this limit.
    pub(crate) limiting_node: u64,
    /// Whether writes that add players or boards are refused.
    pub(crate) full: bool,
}

impl MemoryUsage {
    const fn free_bytes(self) -> u64 {
        self.max_bytes.saturating_sub(self.used_bytes)
    }

    /// Whether there is room for an action of so many `bytes`, beside others that will need `pending`.
    const fn has_room_for(
        self,
        action: &Action<'_>,
        growth: Growth,
        (bytes, pending): (u64, u64),
        state: Footprint,
    ) -> bool {
        match action {
            // What it reserves can be large, and other nodes may admit as much at the same time.
            _ if begins_restore(action) => self.has_capacity_for(growth, 2 * (pending + bytes)),
            // Keys can be trimmed, and must not protect a cheater meanwhile.
            Action::Ban { .. } | Action::HidePlayer { .. } | Action::HideScores { .. } => {
                let lasting = peak_bytes_for_state(state.boards) + state.large_keys;
                let used_bytes = self.used_bytes.saturating_sub(peak_bytes(state) - lasting);
                Self { used_bytes, ..self }.has_capacity_for(growth, pending)
            }
            _ => self.has_capacity_for(growth, pending),
        }
    }

    const fn has_capacity_for(self, growth: Growth, pending: u64) -> bool {
        match growth {
            Growth::None => true,
            // These may take a part of the room for copies.
            Growth::Update => {
                self.used_bytes + pending < self.max_bytes.saturating_add(self.max_bytes / 8)
            }
            Growth::New => pending < self.free_bytes(),
        }
    }
}

/// The limit of this node, and how much of it is used.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    own: MemoryLimit,
    /// Why this node must stop, once the state has outgrown it.
    outgrown: SetOnce<String>,
    /// The most bytes of commands in the log.
    log_bytes: u64,
    last: Mutex<(MemoryUsage, Footprint)>,
    /// How many bytes writes may need before the next one measures the state.
    credit: AtomicU64,
    /// How many bytes of keys a full node has admitted since it last measured the state.
    unmeasured_keys: AtomicU64,
    /// How many bytes the writes in progress may need.
    pending: AtomicU64,
    /// How many bytes of calendar seasons the writes in progress add.
    pending_calendar: AtomicU64,
    imports: Arc<Semaphore>,
}

/// A write in progress, until it is dropped.
pub(crate) struct Reservation<'a> {
    memory: &'a MemoryBudget,
    bytes: u64,
    calendar_bytes: u64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.memory.pending.fetch_sub(self.bytes, Relaxed);
        if self.calendar_bytes > 0 {
            self.memory.pending_calendar.fetch_sub(self.calendar_bytes, Relaxed);
        }
    }
}

/// The memory that boards of this size need: a snapshot that is written or received can be a second
/// copy, and a backup a third.
const fn peak_bytes_for_state(bytes: u64) -> u64 {
    bytes * 3
}

/// The memory that boards and keys need. A received snapshot is a second copy of both, in place of
/// a backup's copy of the boards: the backup then keeps the old state.
const fn peak_bytes(Footprint { boards, keys, .. }: Footprint) -> u64 {
    peak_bytes_for_state(boards) + keys + keys.saturating_sub(boards)
}

/// The most bytes of log after the last snapshot, and before it, that fit a limit.
const fn log_size_limits(max: u64) -> (u64, u64) {
    (max / 16 + 1, max / 32 + 1)
}

impl MemoryBudget {
    /// Takes the given limit or that of the system, shortens the log to fit it, and tells it to the
    /// other nodes.
    pub(crate) fn configure(max: Option<u64>, raft: &mut NodeConfig) -> Self {
        let own_max = max.unwrap_or_else(memory_limit::system_limit);
        let (after, before) = log_size_limits(own_max);
        raft.snapshot_after_bytes = raft.snapshot_after_bytes.min(after);
        raft.snapshot_after_bytes_max = raft.snapshot_after_bytes_max.min(after);
        raft.trailing_bytes_max = raft.trailing_bytes_max.min(before);
        // An installed snapshot empties the log, so the entries behind it can have all of its room.
        raft.restore_backlog_bytes_max = raft.restore_backlog_bytes_max.min(after + before);
        raft.metadata = member_metadata::with_memory_max(&raft.metadata, own_max);
        let after = raft.snapshot_after_bytes.max(raft.snapshot_after_bytes_max);
        let usage = MemoryUsage {
            max_bytes: own_max,
            limiting_node: raft.id.get(),
            ..MemoryUsage::default()
        };
        Self {
            own: MemoryLimit { bytes: own_max, node: raft.id },
            outgrown: SetOnce::new(),
            log_bytes: after + raft.trailing_bytes_max,
            last: Mutex::new((usage, Footprint::default())),
            credit: AtomicU64::new(0),
            unmeasured_keys: AtomicU64::new(0),
            pending: AtomicU64::new(0),
            pending_calendar: AtomicU64::new(0),
            imports: Arc::new(Semaphore::new(
                (own_max / LIMIT_PER_IMPORT).clamp(1, IMPORTS_MAX) as usize
            )),
        }
    }

    /// The `--memory-max` of this node.
    pub(crate) fn own_bytes(&self) -> u64 {
        self.own.bytes
    }

    /// The most memory that boards and keys may take on this node.
    pub(crate) fn state_bytes_max(&self) -> u64 {
        limit::state_bytes_max(self.own.bytes)
    }

    /// Resolves when this node must stop, with the reason.
    pub(crate) async fn wait_outgrown(&self) -> String {
        self.outgrown.wait().await.clone()
    }

    fn lock_measurement(&self) -> MutexGuard<'_, (MemoryUsage, Footprint)> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The result of the last measurement.
    pub(crate) fn usage(&self) -> MemoryUsage {
        self.lock_measurement().0
    }

    /// A slot for an import, until it is dropped.
    pub(crate) fn acquire_import_slot(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.imports).try_acquire_owned().map_err(|_| {
            let detail = "This node runs as many imports as its memory allows.";
            Problem::retryable(Code::Overloaded, detail.to_owned())
        })
    }

    /// Whether old idempotency keys should go. That begins well before writes are refused.
    pub(super) fn should_trim_idempotency_keys(&self) -> bool {
        let (usage, Footprint { keys, large_keys, .. }) = *self.lock_measurement();
        keys - large_keys > usage.max_bytes / 32 && usage.free_bytes() < usage.max_bytes / 8
    }

    /// Whether idempotency keys leave no room to install a snapshot. Those of large requests
    /// are never trimmed, so they stop only other large requests.
    fn idempotency_keys_over_budget(&self, is_large: bool) -> bool {
        let (MemoryUsage { used_bytes, max_bytes, .. }, footprint) = *self.lock_measurement();
        let keys = footprint.keys - if is_large { 0 } else { footprint.large_keys };
        let only_for_backup = footprint.boards.saturating_sub(footprint.keys);
        keys > max_bytes / 8 && used_bytes - only_for_backup >= max_bytes
    }

    /// Whether keys have brought the state so close to what a node holds with a snapshot that not even a deletion may
    /// add one.
    fn has_no_room_for_any_key(&self) -> bool {
        let (MemoryUsage { max_bytes, .. }, Footprint { boards, keys, large_keys, .. }) =
            *self.lock_measurement();
        keys - large_keys > max_bytes / 8
            && 2 * boards + keys > limit::state_bytes_max(max_bytes) - max_bytes / 16
    }

    /// Whether the free memory holds this many more copies of the boards.
    pub(crate) fn can_fit_state_copies(&self, copies: usize) -> bool {
        let (usage, footprint) = *self.lock_measurement();
        footprint.boards * copies as u64 <= usage.free_bytes()
    }

    /// The memory to set aside for the changes that come during a restore, which may include scores.
    pub(crate) fn backlog_bytes(&self, has_scores: bool) -> u64 {
        let wanted =
            if has_scores { BACKLOG_BYTES_MAX as u64 } else { BACKLOG_WITHOUT_SCORES_BYTES };
        wanted.min(self.usage().free_bytes() / BACKLOG_SHARE)
    }

    /// Records the size of the state.
    pub(super) fn update_usage(
        &self,
        raft: &RaftHandle<Leaderboard>,
        footprint: Footprint,
    ) -> MemoryUsage {
        let limit = self.own.of_cluster(&raft.watch_status().borrow(), footprint);
        if self.own.is_outgrown(footprint, limit) {
            let _ = self.outgrown.set(format!(
                "the state has outgrown this node: it needs room for the program, and for {} of boards and \
                 keys with their copies for snapshots, but may use {}. Raise --memory-max, or give it more memory",
                format_bytes(peak_bytes(footprint)),
                format_bytes(self.own.bytes)
            ));
        }
        let (max_bytes, limiting_node) = (limit.bytes, limit.node.get());
        let (after, before) = log_size_limits(max_bytes);
        let log = self.log_bytes.min(after + before) * 3 / 2;
        let base = BASE_BYTES.min(max_bytes / 2);
        let used_bytes = base + log + peak_bytes(footprint) + footprint.player_index;
        let usage =
            MemoryUsage { used_bytes, max_bytes, limiting_node, full: used_bytes >= max_bytes };
        *self.lock_measurement() = (usage, footprint);
        let free = usage.free_bytes().saturating_sub(self.pending.load(Relaxed));
        self.credit.store(free / UNMEASURED_SHARE, Relaxed);
        self.unmeasured_keys.store(0, Relaxed);
        usage
    }

    /// Lets a write proceed, unless it needs memory that is not there. Keep the result until the write
    /// is decided.
    pub(crate) async fn reserve_for_write(
        &self,
        raft: &RaftHandle<Leaderboard>,
        command: &Command<'_>,
        key: Option<&IdempotencyKey>,
        deadline: Deadline,
    ) -> Result<Reservation<'_>, Problem> {
        let mut reservation = self.reserve_growth(raft, command, key, deadline).await?;
        if command.action.may_grow_calendar() {
            let state = raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
            let state = state.map_err(Problem::from_read_error)?;
            if !key.is_some_and(|key| state.keys().knows(key)) {
                reservation.add_calendar_seasons(&command.action, &state)?;
            }
        }
        Ok(reservation)
    }

    /// Reserves the memory that a write takes at once.
    async fn reserve_growth(
        &self,
        raft: &RaftHandle<Leaderboard>,
        command: &Command<'_>,
        key: Option<&IdempotencyKey>,
        deadline: Deadline,
    ) -> Result<Reservation<'_>, Problem> {
        let bytes = peak_bytes_for_state(max_growth_bytes(command) as u64);
        let admitted = |bytes| {
            self.pending.fetch_add(bytes, Relaxed);
            Ok(Reservation { memory: self, bytes, calendar_bytes: 0 })
        };
        let key_bytes = key.map_or(0, |key| KEY_BYTES + key.as_str().len() as u64);
        let cost = bytes + 2 * key_bytes;
        if self.credit.try_update(Relaxed, Relaxed, |left| left.checked_sub(cost)).is_ok() {
            return admitted(bytes);
        }
        let read = async |consistency| {
            raft.read_within(consistency, deadline.remaining())
                .await
                .map_err(Problem::from_read_error)
        };
        // Deletions go on under a key for longer than scores.
        let scores = listed_items(&command.action);
        let (adds_key, is_large) = (key.is_some() && scores > 0, scores > SMALL_MAX);
        let lacks_room_for_key = || {
            adds_key && self.idempotency_keys_over_budget(is_large)
                || key.is_some() && self.has_no_room_for_any_key()
        };
        let MemoryUsage { full, max_bytes, .. } = self.usage();
        let may_skip_measuring = full
            && self.unmeasured_keys.fetch_add(key_bytes, Relaxed)
                < max_bytes / (2 * UNMEASURED_SHARE);
        if may_skip_measuring
            && !lacks_room_for_key()
            && command.growth(&*read(Consistency::Stale).await?) == Growth::None
        {
            return admitted(0);
        }
        // A node that lags would miss players, deletions, and an earlier attempt of this write.
        let (growth, measured) = {
            let state = read(Consistency::Linearizable).await?;
            if key.is_some_and(|key| state.keys().knows(key)) {
                return admitted(0);
            }
            let skips = may_skip_measuring && state.boards().nth(MEASURED_BOARDS_MAX).is_some();
            (command.growth(&state), (!skips).then(|| state.footprint()))
        };
        let (usage, footprint) = match measured {
            Some(footprint) => (self.update_usage(raft, footprint), footprint),
            None => *self.lock_measurement(),
        };
        if usage.full {
            sim::probe("a write meets a full memory");
        }
        let fits_beside =
            |pending| usage.has_room_for(&command.action, growth, (bytes, pending), footprint);
        let fits = fits_beside(0);
        let (what, advice) = if !fits && begins_restore(&command.action) {
            NO_ROOM_FOR_RESTORE
        } else if !fits
            && (footprint.keys <= peak_bytes_for_state(footprint.boards)
                || !self.should_trim_idempotency_keys())
        {
            blame_boards(&command.action, footprint.keys > usage.max_bytes / 8)
        } else if lacks_room_for_key() && is_large && footprint.large_keys > usage.max_bytes / 16 {
            ("idempotency keys", "Send at most 20 scores at once")
        } else if lacks_room_for_key() || !fits {
            ("idempotency keys", TRY_LATER)
        } else if !fits_beside(self.pending.load(Relaxed)) {
            // Each reserves as if all its players were new, so most of that comes back.
            let detail = "Writes in progress have reserved the free memory; try again in a second.";
            return Err(Problem::retryable(Code::Overloaded, detail));
        } else {
            return admitted(if growth == Growth::None { 0 } else { bytes });
        };
        Err(memory_full(usage, what, advice))
    }

    /// Refuses a write that adds only its idempotency key, if that is new and there is no room for it.
    pub(crate) async fn check_room_for_key(
        &self,
        raft: &RaftHandle<Leaderboard>,
        key: &IdempotencyKey,
        deadline: Deadline,
    ) -> Result<(), Problem> {
        if !self.has_no_room_for_any_key() {
            return Ok(());
        }
        let state = raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
        if state.map_err(Problem::from_read_error)?.keys().knows(key) {
            return Ok(());
        }
        Err(memory_full(self.usage(), "idempotency keys", TRY_LATER))
    }

    /// Refuses a new voter with this limit if the state would outgrow it at once.
    pub(crate) async fn check_new_voter(
        &self,
        raft: &RaftHandle<Leaderboard>,
        node: NodeId,
        bytes: u64,
        deadline: Deadline,
    ) -> Result<(), Problem> {
        let state = raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
        let footprint = state.map_err(Problem::from_read_error)?.footprint();
        let usage = self.update_usage(raft, footprint);
        if bytes >= usage.max_bytes || (MemoryLimit { bytes, node }).holds(footprint, 2) {
            return Ok(());
        }
        let detail = format!(
            "Node {} may use {}, which is too little for the state. Give it the {} of the other voters \
                 with `--memory-max`, and promote it then.",
            node.get(),
            format_bytes(bytes),
            format_bytes(usage.max_bytes)
        );
        Err(Problem::client_error(Code::MemoryFull, detail))
    }
}

const fn begins_restore(action: &Action<'_>) -> bool {
    matches!(action, Action::Restore { step: RestoreStep::Begin { .. }, .. })
}

/// The cause if mostly boards fill the memory, and the advice.
const fn blame_boards(action: &Action<'_>, has_many_keys: bool) -> (&'static str, &'static str) {
    match action {
        // There may be no board left to delete.
        Action::Restore { .. } => ("this restore and the other data", "Make room"),
        _ if has_many_keys => ("boards and idempotency keys", "Delete a board"),
        _ => ("boards", "Delete a board"),
    }
}

const NO_ROOM_FOR_RESTORE: (&str, &str) = (
    "boards, and the room that a restore needs for later changes and a copy of the bans,",
    "End other restores, delete a board",
);
const TRY_LATER: &str = "Try later, when old ones have been dropped";

fn memory_full(usage: MemoryUsage, what: &str, advice: &str) -> Problem {
    let detail = format!(
        "Nothing was added: {what} fill the {} that node {} may use. {advice}, or raise its \
         `--memory-max`.",
        format_bytes(usage.max_bytes),
        usage.limiting_node
    );
    Problem::client_error(Code::MemoryFull, detail)
}

fn format_bytes(bytes: u64) -> String {
    if bytes < 1 << 20 { format!("{} KiB", bytes >> 10) } else { format!("{} MiB", bytes >> 20) }
}

/// The number of scores or names that the record of a command's idempotency key has.
fn listed_items(action: &Action<'_>) -> usize {
    match action {
        Action::SetDisplayNames { names } => names.len(),
        _ => action.scores().len(),
    }
}

/// The memory that a command takes if all that it names is new.
fn max_growth_bytes(Command { action, claimed_name, .. }: &Command<'_>) -> usize {
    let of_claim = claimed_name.map_or(0, |name| LINE_BYTES + name.len());
    of_claim
        + match *action {
            Action::Restore { step: RestoreStep::Begin { reserved_bytes, .. }, .. } => {
                BOARD_BYTES + reserved_bytes.unwrap_or_default() as usize
            }
            Action::Ban { .. }
            | Action::HidePlayer { .. }
            | Action::HideScores { .. }
            | Action::RenamePlayer { .. }
            | Action::SetDisplayName { name: Some(_), .. } => DECISION_BYTES,
            Action::SetDisplayNames { ref names } => {
                names.iter().map(|it| LINE_BYTES + it.player.len() + it.name.len()).sum()
            }
            Action::SetBoard { .. } => BOARD_BYTES,
            // A row has about twenty bytes or more.
            Action::Restore { step: RestoreStep::Part { bytes, .. }, .. } => {
                bytes.len() / 20 * LINE_BYTES
            }
            _ => {
                action.scores().iter().map(|it| LINE_BYTES + it.metadata.map_or(0, str::len)).sum()
            }
        }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use http::HeaderMap;
    use leaderboard_app_state::board::Submission;
    use leaderboard_app_state::types::Score;
    use raft_grpc::{LocalCluster, NodeId};

    use super::*;

    fn budget_with_limit(max: u64) -> MemoryBudget {
        let (id, listen) = (NodeId::new(1).unwrap(), "127.0.0.1:0".parse().unwrap());
        MemoryBudget::configure(
            Some(max),
            &mut NodeConfig::new("c", id, "unused", listen, BTreeMap::new()),
        )
    }

    #[test]
    fn restore_backlog_under_small_limit_fits_room_of_log() {
        let (id, listen) = (NodeId::new(1).unwrap(), "127.0.0.1:0".parse().unwrap());
        let mut raft = NodeConfig::new("c", id, "unused", listen, BTreeMap::new());
        let memory = MemoryBudget::configure(Some(256 << 20), &mut raft);
        assert_eq!(raft.restore_backlog_bytes_max, memory.log_bytes);
    }

    #[tokio::test]
    async fn room_reserved_by_writes_in_progress_is_overload_not_full_memory() {
        let directory = tempfile::tempdir().unwrap();
        let cluster = LocalCluster::start(directory.path(), 1, |_| Leaderboard::default());
        let cluster = cluster.await.unwrap();
        let (raft, memory) = (cluster.node(NodeId::new(1).unwrap()), budget_with_limit(8 << 20));
        let score = Submission { player: "new", score: Score::default(), metadata: None };
        let scores = vec![score; 1000];
        let list = Command::from(Action::Submit { board: "default", season: None, scores });
        let deadline = Deadline::from_headers(&HeaderMap::new(), Duration::from_mins(1)).unwrap();
        let mut in_progress = Vec::new();
        let refusal = loop {
            match memory.reserve_for_write(&raft, &list, None, deadline).await {
                Ok(reservation) => in_progress.push(reservation),
                Err(refusal) => break refusal,
            }
        };
        assert_eq!(refusal.code_and_detail().0, Code::Overloaded);
        in_progress.pop().unwrap();
        assert!(memory.reserve_for_write(&raft, &list, None, deadline).await.is_ok());
        cluster.shutdown().await.unwrap();
    }

    #[test]
    fn concurrent_import_slots_scale_with_memory_limit() {
        for (max, count) in [(200 << 20, 1), (1 << 30, 4), (u64::MAX, 8)] {
            let memory = budget_with_limit(max);
            let slots: Vec<_> = (0..count).map(|_| memory.acquire_import_slot().unwrap()).collect();
            assert_eq!(
                memory.acquire_import_slot().unwrap_err().code_and_detail().0,
                Code::Overloaded
            );
            drop(slots);
            assert!(memory.acquire_import_slot().is_ok());
        }
    }

    #[test]
    fn idempotency_keys_are_trimmed_only_under_memory_pressure() {
        let memory = budget_with_limit(200);
        for (boards, small, large_keys) in
            (0..60).flat_map(|b| (0..200).flat_map(move |s| [0, 20, 64].map(|l| (b, s, l))))
        {
            let footprint =
                Footprint { boards, player_index: 0, keys: small + large_keys, large_keys };
            let used_bytes = 76 + peak_bytes(footprint);
            *memory.lock_measurement() =
                (MemoryUsage { used_bytes, max_bytes: 200, ..MemoryUsage::default() }, footprint);
            assert!(
                !memory.idempotency_keys_over_budget(false)
                    || memory.should_trim_idempotency_keys()
            );
            // A snapshot of an accepted state fits beside that state.
            let installing = 76 + 2 * (boards + footprint.keys);
            assert!(used_bytes >= installing);
            assert_eq!(
                memory.idempotency_keys_over_budget(true),
                footprint.keys > 25 && installing >= 200
            );
            assert!(!memory.has_no_room_for_any_key() || memory.should_trim_idempotency_keys());
            assert!(!memory.should_trim_idempotency_keys() || used_bytes > 175 && small > 6);
        }
    }
}
