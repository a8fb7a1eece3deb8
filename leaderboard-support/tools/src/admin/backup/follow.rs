//! `leaderboard backup follow`: the continuous backup. One loop copies the log, and another takes
//! base backups, so that the log never waits for a long download.

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use leaderboard_app_http::duration::parse_duration;
use raft_env::sync::lock;
use raft_wal::{FileDisk, OpenError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::log_reader::{LogReader, ReadError};
use crate::archive::writer::{Progress, Retention, Writer};
use crate::client::args::EndpointArgs;
use crate::client::download::{SILENCE_MAX, file_failure};
use crate::client::failover::RetryPolicy;
use crate::client::request_error::RequestError;
use crate::client::{Client, next_frame};
use crate::exit::{FAILED, Failure, REFUSED_FOR_SAFETY};

/// The pause after the end of the log, and after a failure.
const INTERVAL: Duration = Duration::from_millis(500);

/// A base that fails may fill the disk each time, and so stop the log for a moment.
const BASE_PAUSE_MAX: Duration = Duration::from_secs(600);

/// How often a lasting failure is logged.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

pub(super) const HELP: &str = "\
Runs until it is stopped, about a second behind the cluster, and continues where
it was. It needs a key with the scope backup, if the cluster has keys.

Example:
  leaderboard backup follow /backups/archive --endpoints 10.0.0.9:8080

Exit codes: 0 stopped, 1 failed, 2 bad usage, 3 the directory is the archive of
another cluster, or has other files.";

#[derive(Clone, Debug, Args)]
pub(super) struct FollowArgs {
    /// Directory of the archive; it is created if it is missing
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// How far back the archive reaches (s, m, h, d); what is older is deleted
    #[arg(long, env = "LEADERBOARD_KEEP", value_name = "DURATION", default_value = "7d", value_parser = parse_period)]
    keep: Duration,
    /// Time between two base backups (s, m, h, d)
    #[arg(long, env = "LEADERBOARD_BASE_INTERVAL", value_name = "DURATION", default_value = "1d", value_parser = parse_period)]
    base_interval: Duration,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

fn parse_period(text: &str) -> Result<Duration, &'static str> {
    let of_unit = |(unit, minutes)| {
        Some(parse_duration(&format!("{}m", text.strip_suffix(unit)?))? * minutes)
    };
    let period =
        [('h', 60), ('d', 24 * 60)].into_iter().find_map(of_unit).or_else(|| parse_duration(text));
    period.filter(|it| it.as_secs() > 0).ok_or("give a whole number with s, m, h or d, such as 7d")
}

pub(super) async fn run(args: &FollowArgs) -> Result<(), Failure> {
    let (client, dir) = (args.endpoints.client()?, args.dir.clone());
    let retention = Retention { keep: args.keep, base_interval: args.base_interval };
    let opened = blocking(move || {
        let real = || match FileDisk::open(&dir) {
            Ok(disk) => Ok(Arc::new(disk) as _),
            Err(OpenError::Locked { .. }) => Err(io::Error::other("another process writes to it")),
            Err(error) => Err(io::Error::other(error)),
        };
        Writer::open(&dir, raft_env::disk(&dir).map_or_else(real, Ok)?, retention)
    });
    let writer = opened.await.map_err(|error| {
        let exit_code =
            if error.kind() == io::ErrorKind::AlreadyExists { REFUSED_FOR_SAFETY } else { FAILED };
        Failure { exit_code, ..file_failure(&args.dir, &error) }
    })?;
    let progress = watch::Sender::new(writer.progress());
    let follower = Follower { client, progress, writer: Arc::new(Mutex::new(writer)) };
    tokio::select! {
        failure = follower.copy_log() => Err(failure),
        never = follower.take_bases() => match never {},
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    raft_env::task::spawn_blocking(work).await?
}

struct Follower {
    client: Client,
    writer: Arc<Mutex<Writer>>,
    progress: watch::Sender<Progress>,
}

impl Follower {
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

    async fn copy_log(&self) -> Failure {
        let (mut reader, mut is_at_end) = (LogReader::new(&self.client), false);
        let (mut warned, mut is_told) = (None::<Instant>, false);
        loop {
            let Progress { end, has_base, .. } = *self.progress.borrow();
            if is_at_end && has_base && !std::mem::replace(&mut is_told, true) {
                tracing::info!(entry = end.map(|it| it.1.index), "the backup is up to date");
                warned = None;
            }
            let copied = match reader.read(end, is_at_end && has_base).await {
                Err(ReadError::Refused(failure)) => return failure,
                Err(ReadError::Unavailable(why)) => Err(format!("cannot read the log: {why}")),
                Ok(batch) => {
                    let now = raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
                    let is_last = batch.complete_at_ms.is_some();
                    let stored =
                        self.write(move |it| it.store(&batch, now.as_millis() as u64)).await;
                    stored
                        .map(|()| is_last)
                        .map_err(|why| format!("cannot write the archive: {why}"))
                }
            };
            is_at_end = copied == Ok(true);
            if let Err(why) = &copied
                && warned.is_none_or(|it| it.elapsed() >= REMINDER_INTERVAL)
            {
                tracing::warn!("{why}; trying again");
                (warned, is_told) = (Some(Instant::now()), false);
            }
            if copied != Ok(false) {
                sleep(INTERVAL).await;
            }
        }
    }

    async fn take_bases(&self) -> Infallible {
        let (mut progress, mut pause) = (self.progress.subscribe(), INTERVAL);
        loop {
            let end = progress.wait_for(|it| it.is_base_due).await.ok().and_then(|it| it.end);
            let client = self.client.for_cluster(end.expect("only a log needs a base").0);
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
                    let _ = self.write(|it| it.abandon_base()).await; // There may be no file.
                    sleep(pause).await;
                    pause = BASE_PAUSE_MAX.min(2 * pause);
                }
            }
            // Only a round of the log shows that the cluster is still there, and still the same.
            progress.mark_unchanged();
            let _ = progress.changed().await; // The sender is in `self`.
        }
    }

    /// Returns its index.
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
        let mut body = client.open_stream(endpoint, "/v1/backup", None, limit).await?.into_body();
        while let Some(piece) = next_frame(&mut body, SILENCE_MAX).await? {
            file = blocking(move || file.write(&piece).map(|()| file)).await.map_err(failed)?;
        }
        let base = blocking(move || file.finish()).await.map_err(failed)?;
        // Only the log has the time of its entry.
        let has_entry = |it: &Progress| it.end.is_some_and(|end| end.1.index >= base.index);
        drop(self.progress.subscribe().wait_for(has_entry).await);
        self.write(move |it| it.add_base(base)).await.map(|()| base.index).map_err(failed)
    }
}
