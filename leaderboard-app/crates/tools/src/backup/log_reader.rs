//! Reads the log of a running cluster for an archive, from one endpoint for as long as that works.
//!
//! Each batch must come from the archive's own cluster. The cluster's id does not prove that,
//! because two clusters that were restored from one backup file share their id. They differ in
//! their `Directories`: the ids of their members' data directories.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use leaderboard_app_http::headers::{BACKUP_TROUBLE, RAFT_DIRECTORIES};
use leaderboard_app_http::routes;
use leaderboard_app_ops::health::BackupTrouble;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};

use crate::backup::archive::manifest::{Directories, RESTORED_INDEX_MIN};
use crate::client::Client;
use crate::client::request_error::RequestError;
use crate::exit::{FAILED, Failure, REFUSED_FOR_SAFETY};

/// A read makes at least so many attempts before it accepts a gap or fails. One node may lack
/// entries that another has, and one address may lead to another cluster. Even a single endpoint
/// needs several attempts, because it may be a balancer, which takes its nodes in turn.
const ATTEMPTS_MIN: usize = 6;
const PAUSE: Duration = Duration::from_millis(100);

/// The time limit of a read's first attempt. After it, another node gets the request.
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) enum ReadError {
    /// Another attempt may succeed.
    Unavailable(String),
    /// The endpoints belong to different clusters, or all attempts have met another cluster, or had
    /// their key refused.
    Refused(Failure),
}

/// What a request tells the nodes about the caller's archive.
#[derive(Clone, Copy)]
pub(super) enum Report {
    Nothing,
    /// The archive is up to date, and can be restored.
    Current,
    Trouble(BackupTrouble),
}

/// The id of the archive's cluster, and the archive's last entry.
type ArchiveEnd = (u128, EntryId);

pub(super) struct LogReader {
    client: Client,
    /// The directories of the restored cluster that has sent the last batch. Empty if unknown.
    pub(super) directories: Directories,
}

impl LogReader {
    pub(super) fn new(client: &Client, directories: Directories) -> Self {
        Self { client: client.with_pool_size(1), directories }
    }

    /// Reads the batch that follows the archive's end, `after`, which is `None` for a new archive.
    ///
    /// For a new archive, the batch begins at the end of the cluster's log. The batch also begins
    /// there if no node has the archive's next entries any more, which leaves a gap in the archive.
    pub(super) async fn read(
        &mut self,
        after: Option<ArchiveEnd>,
        report: Report,
    ) -> Result<LogBatch, ReadError> {
        let (mut answer_with_gap, mut error) = (None, None);
        let mut attempts_left = self.client.endpoints.len().max(ATTEMPTS_MIN);
        let mut time_limit = FIRST_TIMEOUT;
        // The index of the endpoint to ask.
        let mut place = self.client.current_place();
        loop {
            let endpoint = self.client.endpoints[place].as_str();
            // A new archive takes the cluster of its first batch for good, so it first checks that
            // the endpoints agree on the cluster.
            let checked = match after {
                None => self.client.check_cluster_to_copy(endpoint, time_limit).await,
                Some(_) => Ok(()),
            };
            let attempt = match checked {
                Ok(()) => self.ask(place, after, report, time_limit).await,
                // The endpoints belong to different clusters. Do not retry: a later check would
                // pass as soon as the other cluster fails to answer once.
                Err(RequestError::Failed(failure)) => return Err(ReadError::Refused(failure)),
                Err(other) => {
                    Err(ReadError::Unavailable(format!("{endpoint}: {}", other.reason())))
                }
            };

            match attempt {
                Ok((batch, directories))
                    if after.is_none_or(|(_, last)| last == batch.previous) =>
                {
                    return Ok(self.accept((batch, directories)));
                }
                // This node lacks the next entries, but another node may still have them.
                Ok(answer) => answer_with_gap = Some(answer),
                // Keep the earlier error, so that the read ends as `Refused` only if every attempt
                // was refused.
                Err(ReadError::Refused(_)) if error.is_some() => {}
                Err(why) => error = Some(why),
            }

            place = self.client.fail_over(place);
            attempts_left -= 1;
            time_limit = self.client.timeout;
            if attempts_left == 0 {
                return match answer_with_gap {
                    Some(answer) => Ok(self.accept(answer)),
                    None => Err(error.expect("each attempt has left a batch or an error")),
                };
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Remembers the directories of the batch's sender, and returns the batch.
    fn accept(&mut self, (batch, directories): (LogBatch, Directories)) -> LogBatch {
        // The indexes of a restored cluster are at least `RESTORED_INDEX_MIN`. Any other cluster
        // has a unique id, and needs no directories to be recognized.
        if batch.last().index >= RESTORED_INDEX_MIN {
            self.directories = directories;
        }
        batch
    }

    /// Requests one batch from the endpoint with the index `place`, within the time `limit`.
    async fn ask(
        &self,
        place: usize,
        after: Option<ArchiveEnd>,
        report: Report,
        limit: Duration,
    ) -> Result<(LogBatch, Directories), ReadError> {
        let (is_current, trouble) = match report {
            Report::Trouble(it) => (false, Some((BACKUP_TROUBLE, it.name()))),
            Report::Current => (true, None),
            Report::Nothing => (false, None),
        };
        let (client, path) = match after {
            None => (self.client.clone(), "/v1/log".to_owned()),
            Some((id, last)) => (
                self.client.for_cluster(id),
                format!("/v1/log?after={}&current={is_current}", last.index),
            ),
        };

        let endpoint = client.endpoints[place].as_str();
        let answer = client.get_with_headers(endpoint, &path, trouble, limit);
        let (headers, bytes) = answer.await.map_err(|error| read_error(endpoint, error))?;

        let batch = LogBatch::read(&mut &*bytes)
            .map_err(|why| ReadError::Unavailable(format!("{endpoint}: {why}")))?;
        let directories = directories_in(&headers);
        let is_stranger = self.directories.excludes(&directories);
        if after.is_none_or(|end| may_continue(end, &batch, is_stranger)) {
            Ok((batch, directories))
        } else {
            Err(other_cluster(endpoint))
        }
    }
}

/// Decides whether a failed request to `endpoint` is a refusal, or may succeed another time.
fn read_error(endpoint: &str, error: RequestError) -> ReadError {
    match error {
        // The client regards this failure as final for the request.
        RequestError::Failed(failure) => ReadError::Refused(failure),
        RequestError::Refused(it) if it.code == "wrong_cluster" => other_cluster(endpoint),
        RequestError::Refused(it)
            if matches!(it.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) =>
        {
            let scopes = routes::READ_LOG.scopes().expect("the log has all data");
            let message = format!(
                "{endpoint} needs an API key with the scope {scopes} in LEADERBOARD_API_KEY: `leaderboard key new` makes one\nIt says: {}",
                it.detail
            );
            ReadError::Refused(Failure { exit_code: FAILED, message })
        }
        other => ReadError::Unavailable(format!("{endpoint}: {}", other.reason())),
    }
}

fn other_cluster(endpoint: &str) -> ReadError {
    let message = format!(
        "{endpoint} has the log of another cluster than this archive. Correct --endpoints; a new or restored cluster needs a new archive"
    );
    ReadError::Refused(Failure { exit_code: REFUSED_FOR_SAFETY, message })
}

pub(super) fn directories_in(headers: &HeaderMap) -> Directories {
    let ids = headers.get(RAFT_DIRECTORIES).and_then(|it| it.to_str().ok()).unwrap_or_default();
    Directories(ids.split(',').filter_map(|it| u128::from_str_radix(it, 16).ok()).collect())
}

/// Whether `batch` may belong to the log of `cluster`, which the archive has up to `last`.
/// `is_stranger` means that the sender has none of the directories that the archive knows.
///
/// An equal id is not enough: two restores of one backup share their id, and a lone node keeps its
/// id when it loses entries. So the batch must follow `last` directly. After a gap no entry can be
/// compared, so the batch must begin later, and the cluster must still have a known member.
fn may_continue((cluster, last): ArchiveEnd, batch: &LogBatch, is_stranger: bool) -> bool {
    let EntryId { index, term, time_ms } = batch.previous;
    let follows_directly = batch.previous == last;
    let begins_later = index > last.index && term >= last.term && time_ms >= last.time_ms;
    cluster == batch.cluster && (follows_directly || (begins_later && !is_stranger))
}
