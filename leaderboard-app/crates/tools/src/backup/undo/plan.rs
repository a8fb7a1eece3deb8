//! The plan of a restore: the restored board, and its conflicts with the cluster as it is now.
//!
//! `Runs` runs the log twice. The *first run* applies all entries, and the *second run*, in
//! `Rebuild`, makes the restored board. The entries come from the *source*, which is an archive or
//! another backup, and then from the log that the nodes still keep. So the first run usually ends
//! in the cluster's present state.
//!
//! It cannot get there if the source is not the cluster's *own*, or if a *gap* lies between the end
//! of the source and the nodes' log. Then the command downloads the cluster's state to compare
//! with. The *live* board is the cluster's board that the restore would replace. A *seal* makes the
//! ranks of a season final. A `Settled` board is a copy of a board as of one moment, with the bans
//! and hidden players applied.

use std::collections::BTreeSet;
use std::time::Duration;

use leaderboard_app_ops::health::view::MemoryView;
use leaderboard_app_state::board::Board;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::conflict::Harm;
use leaderboard_app_state::leaderboard::restore::v7::settled::{Seals, Settled};
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use leaderboard_app_state::log::command::RestoreStep;
use leaderboard_app_state::text::pluralize;
use leaderboard_app_state::types::BoardId;

use super::compare::{check_rules, is_same, preview};
use super::conflicts::{Conflicts, Kind, NO_SINGLE_ENTRY};
use super::erasures;
use super::rebuild::{Goal, Rebuild, Undos, failure};
use crate::backup::archive::replay::{Observer as _, Replay};
use crate::backup::archive::source::Source;
use crate::exit::Failure;

/// During a long replay, the nodes may drop the entries that come next. A running backup has added
/// them to the archive by then, so the command reads the archive again. One pass reads it at most
/// this many times.
const ARCHIVE_READS_MAX: usize = 3;

/// As the last index to apply, it means all entries that there are.
const END_OF_LOG: u64 = u64::MAX;

/// The time after which a running backup has a change in its archive.
pub(super) const LAG: Duration = Duration::from_secs(1);

/// A pass over the log must be repeated if it meets an earlier undo that it did not know. The first
/// pass finds the undos after the mistake. The second starts early enough for those, and finds the
/// undos in that earlier part. The third can succeed, and one more is for an undo that ends
/// meanwhile.
const PASSES_MAX: usize = 4;

/// The *record* of an undo lists the entries that it leaves out. In base64, it must fit into the
/// body of a request. Unit tests have short logs, so they need a lower limit to reach it.
const RECORD_BYTES_MAX: usize = if cfg!(test) { 256 } else { 700 << 10 };

/// The changes that are lost with a part of the log. Bans and players who are hidden on all boards
/// are not among them, because the cluster's state has those.
const ONLY_IN_LOG: &str = "scores, corrections, removals, new ids (and their bans), hidden scores, rules, ends of seasons and seals";

/// The surroundings of a restore: the source, and the cluster that gets the board.
pub(super) trait Site {
    /// Waits for `delay`, and then opens the source.
    async fn source(&mut self, delay: Duration) -> Result<Source, Failure>;

    /// Whether the source is of this cluster.
    fn is_own(&self) -> bool;

    /// Reads the cluster's next entries after `after`. If the nodes have dropped them, the batch
    /// begins later. The source must be of this cluster.
    async fn read_log(&mut self, after: EntryId) -> Result<LogBatch, Failure>;

    /// The state of the cluster, with its last entry and the time.
    async fn download(&mut self) -> Result<(Leaderboard, EntryId), Failure>;

    /// Commits one step of the restore, and returns the index of its entry.
    async fn step(&mut self, step: RestoreStep<'_>) -> Result<u64, StepError>;
}

pub(super) enum StepError {
    /// The nodes have ended the restore, and nothing has changed.
    Ended(Failure),
    /// The nodes have no room for the step.
    MemoryFull(Failure, MemoryView),
    Failed(Failure),
}

/// What the operator asks for.
pub(super) struct RestoreRequest {
    /// The name of the board in the source.
    pub(super) board: BoardId,
    /// The name of the restored board.
    pub(super) name: BoardId,
    pub(super) goal: Goal,
    /// Whether the restore may bring back people whom the cluster has erased.
    pub(super) accepts_erased: bool,
}

/// What a restore would do now.
pub(super) struct RestorePlan<'a> {
    pub(super) restored: Settled<'a>,
    /// The board that it replaces.
    live: Option<Settled<'a>>,
    /// These need `--force`.
    pub(super) conflicts: Conflicts,
    pub(super) notes: Vec<String>,
    /// Whether the scores that the cluster takes during the upload count on the restored board too.
    pub(super) merges: bool,
    /// The record of an undo, which goes to the log so that later undos keep this one in force.
    pub(super) record: Option<Vec<u8>>,
    /// The words that complete "BOARD is restored …".
    pub(super) summary: String,
    /// Whether an import is undone whose file could be added again.
    pub(super) has_import: bool,
}

impl RestorePlan<'_> {
    pub(super) const fn replaces(&self) -> bool {
        self.live.is_some()
    }

    /// Whether it is an undo that would leave the board as it is.
    pub(super) fn changes_nothing(&self) -> bool {
        self.merges
            && self.live.as_ref().is_some_and(|it| is_same(it.board(), self.restored.board()))
    }

    /// The rows in all rankings of the restored board.
    pub(super) fn rows(&self) -> u64 {
        let board = self.restored.board();
        board.all_time().len() + board.seasons().map(|it| it.scores().len()).sum::<u64>()
    }

    pub(super) fn preview(&self) -> String {
        preview(self.live.as_ref().map(Settled::board), self.restored.board())
    }
}

/// Both runs, and the state of the cluster if the first run cannot reach that.
pub(super) struct Runs<'a> {
    request: &'a RestoreRequest,
    first: Replay,
    rebuild: Rebuild,
    downloaded: Option<(Leaderboard, EntryId)>,
    is_own: bool,
    /// The latest time for which the first run's state is known to be current.
    now_ms: u64,
}

impl<'a> Runs<'a> {
    /// Runs up to the present of the cluster.
    pub(super) async fn start(
        request: &'a RestoreRequest,
        site: &mut impl Site,
    ) -> Result<Self, Failure> {
        let source = site.source(Duration::ZERO).await?;
        let (rebuild, first) =
            Rebuild::begin(&source, &request.board, &request.goal, Undos::new())?;
        let mut runs =
            Self { request, first, rebuild, downloaded: None, is_own: site.is_own(), now_ms: 0 };
        runs.update_from(site, source).await?;
        Ok(runs)
    }

    /// Goes on to the present of the cluster.
    pub(super) async fn update(&mut self, site: &mut impl Site) -> Result<(), Failure> {
        let source = site.source(Duration::ZERO).await?;
        self.update_from(site, source).await
    }

    async fn update_from(
        &mut self,
        site: &mut impl Site,
        mut source: Source,
    ) -> Result<(), Failure> {
        for _ in 0..PASSES_MAX {
            // Run through the source, and then through the log of the nodes.
            // `gap_end` is the entry after which the nodes' log begins, if that leaves a gap.
            let mut gap_end = None;
            let reads_max = if source.is_archive() { ARCHIVE_READS_MAX } else { 1 };
            for read in 0..reads_max {
                if read > 0 {
                    source = site.source(LAG).await?;
                }
                self.first.run_through(&source, END_OF_LOG, &mut self.rebuild)?;
                gap_end = if self.is_own { self.follow_log(site, END_OF_LOG).await? } else { None };
                if gap_end.is_none() {
                    break;
                }
            }

            // A pass is outdated if it has met an earlier undo, whose mistake it has not left out.
            if self.rebuild.is_outdated {
                let RestoreRequest { board, goal, .. } = self.request;
                let undos = std::mem::take(&mut self.rebuild.undos);
                source = site.source(Duration::ZERO).await?;
                (self.rebuild, self.first) = Rebuild::begin(&source, board, goal, undos)?;
                continue;
            }

            if let Some(gap_end) = gap_end {
                self.rebuild.gap(self.first.last, gap_end)?;
            }
            self.downloaded = None;
            self.check_gaps()?;
            if gap_end.is_some() || !self.is_own {
                self.downloaded = Some(site.download().await?);
            }
            return Ok(());
        }
        Err(failure("other undos of this board end all the time: try again after them".to_owned()))
    }

    /// Follows the cluster's log through the entry `begin`, the first step of the restore. The
    /// nodes apply all later entries to the restored board. Returns false if a gap or an unknown
    /// undo is in the way, so that the caller must `update` and begin again.
    pub(super) async fn reach(
        &mut self,
        site: &mut impl Site,
        begin: u64,
    ) -> Result<bool, Failure> {
        if self.downloaded.is_some() {
            return Ok(true); // The first run does not lead to the cluster's log.
        }
        let gap_end = self.follow_log(site, begin).await?;
        Ok(gap_end.is_none() && !self.rebuild.is_outdated)
    }

    /// The conflicts right before the entry `finish`, the last step of a restore. Returns `None` if
    /// the runs cannot get there, for whatever reason.
    pub(super) async fn conflicts_at(
        &mut self,
        site: &mut impl Site,
        finish: u64,
    ) -> Option<Conflicts> {
        // The uploaded board could take over only the live seals up to here.
        self.rebuild.keeps_seals_through = self.first.last.index;
        if self.downloaded.is_some() {
            return None;
        }
        let is_reached = self.reach(site, finish - 1).await.ok()?;
        if !is_reached {
            return None;
        }
        // The plan needs the time of the last step itself, because a seal may have become due since
        // the entry before it.
        let batch = site.read_log(self.first.last).await.ok()?;
        let &(finish_entry, _) = batch.entries.first()?;
        self.now_ms = finish_entry.time_ms;
        drop(batch);
        Some(self.plan().ok()?.conflicts)
    }

    /// Whether another restore of the same board has begun after the entry `begin`.
    pub(super) fn has_successor(&self, begin: u64) -> bool {
        self.is_same_board() && self.rebuild.last_begin > begin
    }

    /// Follows the log of the cluster through an index, or through `END_OF_LOG`. Returns `None` if
    /// it got there. If the nodes lack the next entries, it returns the end of that gap.
    async fn follow_log(
        &mut self,
        site: &mut impl Site,
        through: u64,
    ) -> Result<Option<EntryId>, Failure> {
        loop {
            let batch = site.read_log(self.first.last).await?;
            if batch.previous != self.first.last {
                return Ok(Some(batch.previous));
            }
            for entry in batch.entries.into_iter().take_while(|(id, _)| id.index <= through) {
                self.first.apply(entry, Some(&mut self.rebuild))?;
            }
            self.now_ms = self.first.last.time_ms;
            if self.first.last.index >= through {
                return Ok(None);
            }
            // A batch has `complete_at_ms` only if no entry had followed it by that time.
            if through == END_OF_LOG
                && let Some(now_ms) = batch.complete_at_ms
            {
                self.now_ms = self.now_ms.max(now_ms);
                return Ok(None);
            }
        }
    }

    pub(super) const fn name(&self) -> &BoardId {
        &self.request.name
    }

    /// Whether the board returns to its own cluster, under its own name.
    fn is_same_board(&self) -> bool {
        self.is_own && self.request.name == self.request.board
    }

    /// Refuses an undo that replaces the board itself if the log has a gap, because the board would
    /// lose the scores of the gap.
    fn check_gaps(&self) -> Result<(), Failure> {
        match (self.rebuild.gaps.first(), &self.request.goal) {
            (Some(gap), Goal::Undo(_)) if self.is_same_board() => Err(failure(format!(
                "{gap}, and its scores would be lost. To accept that, use --before; or make a copy with --as"
            ))),
            _ => Ok(()),
        }
    }

    /// Notes for the operator on the changes that the restored board may lack.
    fn unknown_changes(&self) -> impl Iterator<Item = String> {
        let gaps = self.rebuild.gaps.iter().map(|gap| format!("{gap}, so the board lacks its"));
        let end = (!self.is_own).then(|| "This source does not know of later".to_owned());
        gaps.chain(end).map(|it| format!("{it} {ONLY_IN_LOG}: repeat them after the restore."))
    }

    fn check_erasures(&self, cluster: &Leaderboard, to: &mut Conflicts, notes: &mut Vec<String>) {
        let found =
            erasures::check(&self.first.state, self.rebuild.gap_after, cluster, self.is_own);
        if self.request.accepts_erased { notes.extend(found.lines()) } else { to.update(found) }
    }

    /// The record of the undo, unless the cluster's version of commands is too old for records.
    fn record(&self) -> Result<Option<Vec<u8>>, Failure> {
        if !self.first.state.command_version().records_undos_and_bans() {
            return Ok(None);
        }
        match self.rebuild.record() {
            Some(record) if record.len() > RECORD_BYTES_MAX => Err(failure(
                "these are too many indexes for one undo: give a range, or undo half of them at a time".to_owned(),
            )),
            record => Ok(record),
        }
    }

    /// What a restore would do at the point that the runs have reached.
    pub(super) fn plan(&self) -> Result<RestorePlan<'_>, Failure> {
        let Self { first, rebuild, .. } = self;
        let RestoreRequest { board, name, goal, .. } = self.request;

        // The two moments differ only if the cluster's state was downloaded.
        let run_now = EntryId { time_ms: self.now_ms.max(first.last.time_ms), ..first.last };
        let (cluster, cluster_now) = match &self.downloaded {
            Some((state, last)) => (state, *last),
            None => (&first.state, run_now),
        };
        // The restored board gets the cluster's bans and hidden players, and its seasons follow the
        // cluster's time.
        let mut restored = rebuild.settle(first, run_now)?;
        if self.downloaded.is_some() {
            restored.move_to(cluster, cluster_now);
        }
        restored.advance(cluster, cluster_now);

        // The first comparison is with the original: the board as the first run has it. That is the
        // live board, unless the state was downloaded or the restored board gets another name.
        let original_is_live = self.downloaded.is_none() && name == board;
        let original = first.state.board_at(board, run_now);
        let live = cluster.board_at(name, cluster_now);
        let live_board = live.as_ref().map(Settled::board);
        let mut conflicts =
            self.compare_with_original(&mut restored, original.as_ref(), live_board);

        // A copy under another name takes nothing away from its original, but anybody can read it.
        // So only what it would reveal is a conflict, and the rest becomes notes.
        let is_copy = self.is_own && name != board;
        let reveals = |kind| matches!(kind, Kind::Harm(Harm::Shown) | Kind::Uncorrected);
        let is_only_note = |kind| is_copy && !reveals(kind);
        let mut notes = Vec::from_iter(conflicts.split_off(is_only_note).lines());

        // The second comparison is with the board that is replaced, in all that the first
        // comparison has not covered.
        if let Some(live) = live_board {
            if !self.is_same_board() {
                self.check_seals_of_other_board(&mut restored, live, &mut conflicts);
            }
            if !original_is_live {
                // The rows that the restored board would rank, although the cluster hides them or
                // has banned their players.
                conflicts.add_all(restored.shown_rows(cluster, live), NO_SINGLE_ENTRY);
            }
            let has_compared_rules = original_is_live && matches!(goal, Goal::Undo(_));
            if !has_compared_rules {
                check_rules(live, restored.board(), &rebuild.mistake, &mut conflicts);
            }
        }

        self.check_erasures(cluster, &mut conflicts, &mut notes);
        notes.extend(rebuild.notes());
        notes.extend(self.unknown_changes());
        let merges = original_is_live && !matches!(goal, Goal::At { .. });
        let players = pluralize(restored.board().all_time().len(), "player");
        let seasons = pluralize(restored.board().seasons().count() as u64, "season");
        Ok(RestorePlan {
            summary: format!("{}: {players}, {seasons}", rebuild.describe()),
            record: if merges { self.record()? } else { None },
            has_import: rebuild.mistake.has_import(),
            restored,
            live,
            conflicts,
            notes,
            merges,
        })
    }

    /// The conflicts that the runs have found, and those between `restored` and `original`, the
    /// board of the first run. If the board returns to its own cluster and name, `restored` also
    /// takes over the seals of `live`, for the seasons that have the same ranks and scores.
    fn compare_with_original(
        &self,
        restored: &mut Settled<'_>,
        original: Option<&Settled<'_>>,
        live: Option<Board<'_>>,
    ) -> Conflicts {
        let Self { first, rebuild, .. } = self;
        let mut conflicts = rebuild.conflicts.clone();
        let mut seals = rebuild.seals.clone();
        // The rows that the restored board ranks, although they were hidden.
        let mut shown = BTreeSet::from_iter(
            rebuild.still_shown(restored.board(), original.map(Settled::board)),
        );
        if let Some(original) = original {
            seals.note(original.board());
            rebuild.compare(restored, original, &mut conflicts);
            shown.extend(rebuild.shown_rows(restored, &first.state, original));
        }
        conflicts.add_all(shown, NO_SINGLE_ENTRY);

        // The seals are checked against the live ones, and against those noted along the log.
        let same_board = if self.is_same_board() { live } else { None };
        if let Some(live) = same_board {
            seals.note(live);
            restored.keep_seals(live, rebuild.keeps_seals_through);
        }
        restored.check_seals(&seals, same_board);
        conflicts.add_all(restored.take_conflicts(), NO_SINGLE_ENTRY);
        conflicts
    }

    /// Finds the conflicts of seals if the restored board replaces a board that is not its own
    /// later state.
    fn check_seals_of_other_board(
        &self,
        restored: &mut Settled<'_>,
        live: Board<'_>,
        to: &mut Conflicts,
    ) {
        restored.keep_seals(live, self.rebuild.keeps_seals_through);
        let mut seals = Seals::default();
        seals.note(restored.board());
        seals.note(live);
        restored.check_seals(&seals, Some(live));
        to.add_all(restored.take_conflicts(), NO_SINGLE_ENTRY);
    }
}
