//! A continuous backup on a machine with faults of its own, and an operator who undoes mistakes
//! with it.

use std::cell::Cell;
use std::fs;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use leaderboard_app::cli::run_embedded;
use leaderboard_app::leaderboard::Leaderboard;
use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::board_time::AHEAD_MAX;
use raft_core::LogPosition;
use raft_testkit::Machine;
use raft_wal::sim::Fault;

use crate::cluster::{Cluster, endpoints};
use crate::credentials::BACKUP_KEY;
use crate::kinds::Kind;
use crate::oracles::LONG_TIMEOUT;
use crate::site::{RunContext, Violation};

/// How many mistakes the operator tries to undo, before the faults of the archive's machine begin.
const UNDOS: usize = 5;

/// The manual says that a write is in the archive after about a second.
const LAG_MAX: Duration = Duration::from_secs(3);

/// The clock of an idle client is up to the idle interval of the world behind when an answer wakes it.
const CLOCK_LAG_MAX: Duration = Duration::from_millis(50);

/// The indexes of a restored cluster are at least this.
const RESTORED_INDEX_MIN: u64 = 1 << 32;

pub(crate) struct Archive<'a> {
    site: &'a RunContext,
    cluster: &'a Cluster,
    machine: Machine,
    keep: &'static str,
    /// Whether the backup has taken the cluster for another one, since its last start.
    has_refused_cluster: Rc<Cell<bool>>,
}

impl<'a> Archive<'a> {
    pub(crate) fn new(site: &'a RunContext, cluster: &'a Cluster) -> Self {
        let machine = site.world.machine(&format!("vault-{}", cluster.name));
        let keep = if site.one_in(3) { "10s" } else { "1d" };
        Self { site, cluster, machine, keep, has_refused_cluster: Rc::default() }
    }

    /// With several endpoints, a command learns an index for its idempotency key before it writes.
    fn balancers(&self) -> String {
        format!("{0},{0}", endpoints(&self.cluster.balancers.borrow()))
    }

    /// Runs the backup as a supervisor does.
    fn start(&self, endpoints: &str) {
        let line = format!(
            "backup follow /archive --keep {} --base-interval 8s --api-key {BACKUP_KEY} --endpoints {endpoints}",
            self.keep
        );
        let arguments = self.site.arguments(&line);
        let has_refused_cluster = Rc::clone(&self.has_refused_cluster);
        has_refused_cluster.set(false);
        drop(self.machine.spawn(async move {
            loop {
                let ended = run_embedded(arguments.clone(), std::future::pending()).await;
                tracing::info!("the backup ends with {}: {}", ended.exit_code, ended.output);
                if ended.output.contains("has the log of another cluster") {
                    has_refused_cluster.set(true);
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }));
    }

    /// Under faults, few runs would get as far as a base.
    pub(crate) async fn prepare(&self) {
        self.start(&self.balancers());
        self.site.world.sleep(Duration::from_secs(1)).await;
    }

    pub(crate) async fn run_with_faults(&self, until: Duration) -> Result<(), Violation> {
        let (site, disk) = (self.site, self.machine.disk());
        for _ in 0..UNDOS {
            self.undo_mistake().await;
        }
        while site.world.now() < until {
            match site.random_in(0..=3) {
                0 => disk.inject(Fault::Full, site.random_in(0..=20)),
                1 => disk.inject(Fault::Error, site.random_in(0..=20)),
                2 => self.machine.power_off_after(site.random_in(1..=20) as u32),
                _ => {}
            }
            site.sleep_random(1000..=4000).await;
            disk.clear_faults();
            site.sleep_random(1000..=8000).await;
            self.machine.power_off();
            let has_cluster = self.check_random_state().await?.is_some();
            site.sleep_random(100..=8000).await;
            // A node of another cluster may answer at the address of a member.
            self.start(&if has_cluster {
                endpoints(&self.cluster.servers())
            } else {
                self.balancers()
            });
            self.undo_mistake().await;
        }
        Ok(())
    }

    /// Takes a recent write of the clients for a mistake, and undoes it while they go on.
    async fn undo_mistake(&self) -> Option<()> {
        let (site, history) = (self.site, &self.cluster.history);
        site.sleep_random(200..=2000).await;
        let undo = history.begin_undo(site.one_in(3), site.one_in(2))?;
        let line = format!(
            "backup restore-board /archive {} --endpoints {}",
            undo.arguments,
            self.balancers()
        );
        let ended = site.run_command_for(&self.machine, &line, Duration::from_secs(15)).await?;
        let kind = if undo.is_of_deletion { Kind::UndoDeletion } else { Kind::UndoChange };
        history.end_undo(&undo, &ended.output).then(|| site.count_event(kind))
    }

    /// The archive's word on how far it reaches.
    async fn reach(&self) -> String {
        let line = format!("backup save $FILES/never --archive /archive --at {}", u64::MAX);
        self.site.run_command(&self.machine, &line).await.output
    }

    /// Restores the state at an index or a time.
    async fn restore(&self, point: &str) -> Result<(LogPosition, Leaderboard), Violation> {
        let line = format!("backup save $FILES/past --archive /archive --at {point} --with-erased");
        let saved = self.site.run_command(&self.machine, &line).await;
        let file = self.site.files.path().join("past");
        let read = || {
            let bytes = &mut &*fs::read(&file).ok()?;
            fs::remove_file(&file).ok()?;
            Some((BackupHead::read(bytes).ok()?.position, Leaderboard::from_snapshot(bytes).ok()?))
        };
        read().ok_or(format!("archive: no state at {point}: {}", saved.output))
    }

    /// A restore to a time has every write that was acknowledged before it. A lag is most likely to
    /// show at the last time of a range.
    async fn check_time(&self, reach: &str) -> Result<(), Violation> {
        let ranges = reach.lines().filter(|line| line.starts_with("it reaches"));
        let Some(range) = self.site.pick(&ranges.collect::<Vec<_>>()) else { return Ok(()) };
        let mut times = range.split(' ').filter_map(|it| it.parse::<jiff::Timestamp>().ok());
        let (start, end) = times.next().zip(times.next()).expect("a range has two times");
        let restore = async |time: jiff::Timestamp| {
            let point = format!("@{}.{:03}", time.as_second(), time.subsec_millisecond());
            self.restore(&point).await.map(|(position, _)| (time, position))
        };
        // The archive may lack more entries of its last millisecond, and then refuses that.
        let (time, position) = match restore(end).await {
            Ok(restored) => restored,
            Err(_) if start == end => return Ok(()),
            Err(_) => restore(end - Duration::from_millis(1)).await?,
        };
        let wall_time = UNIX_EPOCH + time.as_duration().unsigned_abs();
        let acknowledged = self.cluster.history.highest_before(wall_time - CLOCK_LAG_MAX);
        if position.index.0 < acknowledged {
            return Err(format!(
                "archive: at {time} it has {position}, but {acknowledged} was acknowledged"
            ));
        }
        self.site.count_event(Kind::ArchiveTimeCheck);
        Ok(())
    }

    /// Compares a state in the stopped archive with that of the nodes. Returns its last index.
    async fn check_random_state(&self) -> Result<Option<u64>, Violation> {
        let (site, reach) = (self.site, self.reach().await);
        if !site.had_wrong_clock()
            && let Err(violation) = self.check_time(&reach).await
        {
            // A documented limit: after a pause, the messages that have waited look like clocks that lag.
            let had_long_pause = site.longest_pause.get() >= AHEAD_MAX;
            if !(had_long_pause && violation.contains("a clock was ahead")) {
                return Err(violation);
            }
        }
        let ranges = parse_ranges(&reach);
        let Some(range) = site.pick(&ranges) else { return Ok(None) };
        let index = site.random_in(range);
        let (position, state) = self.restore(&index.to_string()).await?;
        if position.index.0 != index {
            return Err(format!("archive: its state at {index} is that of {position}"));
        }
        let digests = site.replicas.borrow().digests_at(position);
        if digests.contains(&state.digest()) {
            site.count_event(Kind::ArchiveCheck);
        } else if !digests.is_empty() {
            return Err(format!("archive: its state at {position} is not that of the nodes"));
        }
        Ok(ranges.last().map(|it| *it.end()))
    }

    /// Without faults the backup catches up, and then keeps up.
    pub(crate) async fn check_after_faults(&self) -> Result<(), Violation> {
        let (site, deadline) = (self.site, self.site.world.now() + LONG_TIMEOUT);
        let leader = site.last_leader(&self.cluster.nodes());
        let goal =
            leader.as_ref().and_then(|it| site.replicas.borrow().commit_of(it.machine.name()));
        loop {
            self.machine.kill();
            let last = self.check_random_state().await?;
            if let (Some(leader), Some(last)) = (&leader, last)
                && self.needs_new_archive(&leader.machine, last)
            {
                tracing::info!("all nodes were replaced during a gap: the archive begins anew");
                self.machine.wipe();
            }
            self.start(&self.balancers());
            if last >= goal {
                return self.check_lag().await;
            }
            if site.world.now() > deadline {
                return Err(format!("liveness: the archive has {last:?} of {goal:?} entries"));
            }
            site.world.sleep(Duration::from_secs(3)).await;
        }
    }

    /// The manual asks for a new archive if all nodes were replaced during a gap. Two restores of
    /// one backup share their id, so only a known member shows that the cluster is still the same.
    /// `last` is the archive's last index.
    fn needs_new_archive(&self, leader: &Machine, last: u64) -> bool {
        self.has_refused_cluster.get()
            && last >= RESTORED_INDEX_MIN
            && self.site.replicas.borrow().are_all_members_newer_than(leader.name(), last)
    }

    async fn check_lag(&self) -> Result<(), Violation> {
        self.site.world.sleep(LAG_MAX).await;
        let goal = self.cluster.history.highest();
        self.site.world.sleep(LAG_MAX).await;
        self.machine.kill();
        let last = self.check_random_state().await?;
        if last < Some(goal) {
            return Err(format!(
                "liveness: after {LAG_MAX:?}, the archive has {last:?} of {goal} entries"
            ));
        }
        Ok(())
    }
}

/// The indexes that an archive claims to have.
fn parse_ranges(reach: &str) -> Vec<RangeInclusive<u64>> {
    let range = |line: &str| {
        let words = line.strip_prefix("it reaches")?.split([' ', ')']);
        let mut indexes = words.filter_map(|it| it.parse().ok());
        Some(indexes.next()?..=indexes.next()?)
    };
    reach.lines().filter_map(range).collect()
}
