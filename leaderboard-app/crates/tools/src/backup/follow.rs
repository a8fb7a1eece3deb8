//! `leaderboard backup follow`: the continuous backup into a directory, the *archive*.
//!
//! Three loops share the archive's writer, so that the log never waits for long work:
//!
//! - `copy_log` appends the cluster's log. Its requests also report the archive's health to the
//!   nodes.
//! - `take_bases` downloads a *base*, a full backup, whenever the writer says that one is due.
//! - `scrub` reads the whole archive to find damage.
//!
//! An archive never mixes two clusters. Two clusters that were restored from one backup file have
//! the same id, so the ids of their members' data directories (*directories*) are compared too.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use leaderboard_app_ops::duration::parse_duration;
use leaderboard_app_ops::health::BackupTrouble;
use leaderboard_app_state::log::batch::EntryId;
use raft_env::Disk;
use raft_env::sync::lock;
use raft_wal::{FileDisk, OpenError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::log_reader::{LogReader, ReadError, Report, directories_in};
use crate::backup::archive::directory::DirectoryRefusal;
use crate::backup::archive::writer::{ArchiveProgress, MachineClocks, Options, Writer};
use crate::client::args::EndpointArgs;
use crate::client::download::{SILENCE_MAX, file_failure};
use crate::client::failover::RetryPolicy;
use crate::client::request_error::RequestError;
use crate::client::{Client, next_frame};
use crate::exit::{FAILED, Failure, REFUSED_FOR_SAFETY};

/// The pause after the end of the log, and after a failure.
const INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a failed base doubles up to this limit. Each attempt may fill the disk, and so
/// stop the copying of the log for a moment.
const BASE_PAUSE_MAX: Duration = Duration::from_mins(10);

/// How often a lasting failure is logged.
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);

/// Writes that fail for so long are reported to the nodes.
const UNWRITABLE_TIME: Duration = Duration::from_secs(3);

/// The pause after a scrub is the scrub's duration times this factor, but at least the minimum.
const SCRUB_PAUSE_FACTOR: u32 = 100;
const SCRUB_PAUSE_MIN: Duration = Duration::from_secs(10);

pub(super) const HELP: &str = "\
Runs until it is stopped, about a second behind the cluster, and continues where
it was. It needs a key with the scope backup, if the cluster has keys.

A duration is a number of s, m (minutes), h, d, w, mo (months) or y.

Example:
  leaderboard backup follow /backups/archive --keep 6mo \\
      --endpoints 10.0.0.9:8080

Exit codes: 0 stopped, 1 failed, 2 bad usage, 3 the directory is the archive of
another cluster, has other files, or was replaced by another archive.";

#[derive(Clone, Debug, Args)]
pub(super) struct FollowArgs {
    /// Directory of the archive; it is created if it is missing
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// How far back the archive reaches; what is older is deleted. The archive records it, and a new
    /// one has 7d. A shorter one deletes nothing early
    #[arg(long, env = "LEADERBOARD_KEEP", value_name = "DURATION", value_parser = parse_positive_period)]
    keep: Option<Duration>,
    /// Apply --keep at once: with --keep 7d, delete all that is not needed to restore any moment of
    /// the last 7 days. This trusts the clocks of this machine and of the cluster: check them first
    #[arg(long)]
    expire_now: bool,
    /// Time between two base backups
    #[arg(long, env = "LEADERBOARD_BASE_INTERVAL", value_name = "DURATION", default_value = "1d", value_parser = parse_positive_period)]
    base_interval: Duration,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

fn parse_positive_period(text: &str) -> Result<Duration, String> {
    let period = parse_duration(text)?;
    if period.as_secs() > 0 { Ok(period) } else { Err("give 1s or more".to_owned()) }
}

pub(super) async fn run(args: &FollowArgs) -> Result<(), Failure> {
    let (client, dir) = (args.endpoints.client()?, args.dir.clone());
    let FollowArgs { keep, expire_now: expires_now, base_interval, .. } = *args;
    let options = Options { keep, expires_now, base_interval };
    let opened = blocking(move || {
        let disk = match raft_env::disk(&dir) {
            Some(simulated) => simulated,
            None => open_real_disk(&dir)?,
        };
        Writer::open(&dir, disk, options)
    });
    let writer = opened.await.map_err(|error| archive_failure(&args.dir, &error))?;
    let reader = LogReader::new(&client, writer.directories().clone());
    let progress = watch::Sender::new(writer.progress());
    let follower = BackupFollower { client, progress, writer: Arc::new(Mutex::new(writer)) };
    tokio::select! {
        failure = follower.copy_log(reader, &args.dir) => Err(failure),
        never = follower.take_bases() => match never {},
        never = follower.scrub() => match never {},
    }
}

fn open_real_disk(dir: &Path) -> io::Result<Arc<dyn Disk>> {
    match FileDisk::open(dir) {
        Ok(disk) => Ok(Arc::new(disk)),
        Err(OpenError::Locked { .. }) => Err(io::Error::other("another process writes to it")),
        Err(error) => Err(io::Error::other(error)),
    }
}

fn archive_failure(dir: &Path, error: &io::Error) -> Failure {
    let exit_code = if DirectoryRefusal::of(error).is_some() { REFUSED_FOR_SAFETY } else { FAILED };
    Failure { exit_code, ..file_failure(dir, error) }
}

fn read_machine_clocks(opened: Instant) -> MachineClocks {
    let wall = raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
    MachineClocks { wall_ms: wall.as_millis() as u64, uptime: opened.elapsed() }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    raft_env::task::spawn_blocking(work).await?
}

/// Logs that all is well once, and what is wrong once a minute.
#[derive(Default)]
struct HealthLog {
    /// When the last warning was logged, unless all has been well since.
    warned: Option<Instant>,
    has_logged_current: bool,
}

impl HealthLog {
    /// `end` is the archive's cluster id and last entry.
    fn tell(&mut self, report: Report, end: Option<(u128, EntryId)>) {
        match report {
            Report::Current if !self.has_logged_current => {
                tracing::info!(entry = end.map(|(_, last)| last.index), "the backup is up to date");
                *self = Self { warned: None, has_logged_current: true };
            }
            Report::Trouble(it) => {
                self.warn(&format!("the backup is not healthy: {}", it.advice()));
            }
            _ => {}
        }
    }

    fn warn(&mut self, text: &str) {
        if self.warned.is_none_or(|it| it.elapsed() >= REMINDER_INTERVAL) {
            tracing::warn!("{text}");
            *self = Self { warned: Some(Instant::now()), has_logged_current: false };
        }
    }
}

/// Why writes to the archive fail, and from when on that is reported to the nodes.
#[derive(Clone, Copy)]
struct WriteFailure {
    trouble: BackupTrouble,
    report_from: Instant,
}

impl WriteFailure {
    /// The failure after `error`. `earlier` is the failure of the write before, if that has failed
    /// too. Returns `None` if the backup must stop.
    fn after(error: &io::Error, earlier: Option<Self>) -> Option<Self> {
        match DirectoryRefusal::of(error) {
            // The directory was unmounted or moved, and may come back.
            Some(DirectoryRefusal::Displaced(_)) => {
                Some(Self { trouble: BackupTrouble::Displaced, report_from: Instant::now() })
            }
            // Another archive may have taken the place of this one.
            Some(_) => None,
            // An ordinary error of the disk is reported only if it lasts.
            None => {
                let if_first = Instant::now() + UNWRITABLE_TIME;
                let report_from = earlier.map_or(if_first, |it| it.report_from);
                Some(Self { trouble: BackupTrouble::Unwritable, report_from })
            }
        }
    }
}

/// How far one batch has brought the archive.
#[derive(PartialEq)]
enum Copied {
    ToEndOfLog,
    Partly,
}

struct BackupFollower {
    client: Client,
    writer: Arc<Mutex<Writer>>,
    progress: watch::Sender<ArchiveProgress>,
}

impl BackupFollower {
    /// Runs `work` with the writer on a blocking thread, and publishes the writer's progress.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Writer) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (writer, progress) = (Arc::clone(&self.writer), self.progress.clone());
        let work = move || {
            let mut writer = lock(&writer);
            let done = work(&mut writer);
            progress.send_replace(writer.progress());
            done
        };
        blocking(work).await
    }

    /// Copies the log batch by batch. Returns only with a failure that no retry can mend.
    async fn copy_log(&self, mut reader: LogReader, dir: &Path) -> Failure {
        let opened = Instant::now();
        let mut health_log = HealthLog::default();
        let mut is_at_end = false;
        let mut failing = None::<WriteFailure>;
        loop {
            let ArchiveProgress { end, has_base, trouble, .. } = *self.progress.borrow();
            let write_trouble = match failing {
                Some(it) if it.report_from <= Instant::now() => Some(it.trouble),
                _ => None,
            };
            let report = match write_trouble.or(trouble) {
                Some(trouble) => Report::Trouble(trouble),
                None if is_at_end && has_base => Report::Current,
                None => Report::Nothing,
            };
            if is_at_end {
                health_log.tell(report, end);
            }

            let copied = match reader.read(end, report).await {
                Err(ReadError::Refused(failure)) => return failure,
                Err(ReadError::Unavailable(why)) => Err(format!("cannot read the log: {why}")),
                Ok(batch) => {
                    let clocks = read_machine_clocks(opened);
                    let reaches_end_of_log = batch.complete_at_ms.is_some();
                    let directories = reader.directories.clone();
                    match self.write(move |it| it.store(&batch, directories, clocks)).await {
                        Ok(()) => {
                            failing = None;
                            Ok(if reaches_end_of_log { Copied::ToEndOfLog } else { Copied::Partly })
                        }
                        Err(error) => {
                            let Some(failure) = WriteFailure::after(&error, failing) else {
                                return archive_failure(dir, &error);
                            };
                            failing = Some(failure);
                            Err(format!("cannot write the archive: {error}"))
                        }
                    }
                }
            };

            is_at_end = copied == Ok(Copied::ToEndOfLog);
            if let Err(why) = &copied {
                health_log.warn(&format!("{why}; trying again"));
            }
            if copied != Ok(Copied::Partly) {
                sleep(INTERVAL).await;
            }
        }
    }

    async fn scrub(&self) -> Infallible {
        const FROM_START: u64 = 0;
        loop {
            let begun = Instant::now();
            // The reading happens between `begin_scrub` and `end_scrub`, without the writer's lock.
            // An error is ignored: if the directory cannot be read, the other loops say so.
            if let Ok(scrub) = self.write(Writer::begin_scrub).await
                && let Ok((damage, scrub)) =
                    blocking(|| Ok((scrub.find_damage(FROM_START)?, scrub))).await
            {
                let end = move |it: &mut Writer| {
                    it.end_scrub(&scrub, damage);
                    Ok(())
                };
                let _ = self.write(end).await;
            }
            sleep(SCRUB_PAUSE_MIN.max(SCRUB_PAUSE_FACTOR * begun.elapsed())).await;
        }
    }

    async fn take_bases(&self) -> Infallible {
        let (mut progress, mut pause) = (self.progress.subscribe(), INTERVAL);
        loop {
            let end = progress.wait_for(|it| it.is_base_due).await.ok().and_then(|it| it.end);
            let (cluster, _) = end.expect("only a log needs a base");
            let client = self.client.for_cluster(cluster);
            let take = |endpoint, limit| self.take_base(&client, endpoint, limit);
            match client.try_endpoints(RetryPolicy::UntilAnswered, take).await {
                Ok(entry) => {
                    tracing::info!(entry, "took a base backup");
                    pause = INTERVAL;
                }
                Err(error) => {
                    tracing::warn!(
                        "cannot take a base backup: {}; trying again in {pause:?}",
                        error.reason()
                    );
                    let _ = self.write(Writer::abandon_base).await; // There may be no file.
                    sleep(pause).await;
                    pause = BASE_PAUSE_MAX.min(2 * pause);
                }
            }
            // Take no other base until the writer is used again. Usually it then stores a batch,
            // which shows that the cluster is still there, and still the same.
            progress.mark_unchanged();
            let _ = progress.changed().await; // The sender is in `self`.
        }
    }

    /// Downloads a base from `endpoint`, adds it to the archive, and returns the base's index.
    /// `limit` is the time limit for the response to begin.
    async fn take_base(
        &self,
        client: &Client,
        endpoint: &str,
        limit: Duration,
    ) -> Result<u64, RequestError> {
        let failed = |why: io::Error| {
            RequestError::Failed(Failure { exit_code: FAILED, message: why.to_string() })
        };
        let mut file = self.write(Writer::begin_base).await.map_err(failed)?;
        let last_event_id = None;
        let (head, mut body) =
            client.open_stream(endpoint, "/v1/backup", last_event_id, limit).await?.into_parts();
        let directories = directories_in(&head.headers);
        let is_other_restore = self.write(move |it| Ok(it.directories().excludes(&directories)));
        if is_other_restore.await.map_err(failed)? {
            // With `NotSent`, the caller goes on to the next endpoint.
            let why = "it belongs to another restore of the same backup";
            return Err(RequestError::NotSent(why.to_owned()));
        }

        while let Some(piece) = next_frame(&mut body, SILENCE_MAX).await? {
            file = blocking(move || file.write(&piece).map(|()| file)).await.map_err(failed)?;
        }
        let base = blocking(move || file.finish()).await.map_err(failed)?;

        // The base has the time at which it was taken, and only the log has the time of the base's
        // last entry. So the base is added only when `copy_log` has reached that entry.
        let has_entry =
            |it: &ArchiveProgress| it.end.is_some_and(|(_, last)| last.index >= base.index);
        drop(self.progress.subscribe().wait_for(has_entry).await);
        self.write(move |it| it.add_base(base)).await.map_err(failed)?;
        Ok(base.index)
    }
}
