//! The running cluster that gets a restored board, reached over HTTP, and the *source*: the archive
//! or backup that the board comes from.
//!
//! A restore is a series of *steps*: `Begin`, the parts of the board, and `Finish`. It must not
//! bring back a person whom the cluster has *erased*. The command usually learns of erasures from
//! the cluster's log. If it cannot follow that log, it downloads the cluster's state instead.

use std::path::Path;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::Method;
use leaderboard_app_http::routes;
use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::{EntryId, LogBatch};
use leaderboard_app_state::log::command::RestoreStep;
use leaderboard_app_state::log::undo::UndoRecord;
use leaderboard_app_state::types::BoardId;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::plan::{LAG, Site, StepError};
use super::rebuild::failure;
use crate::backup::archive::source::Source;
use crate::backup::log_reader::{LogReader, ReadError, Report};
use crate::client::download::SILENCE_MAX;
use crate::client::failover::RetryPolicy;
use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::client::{Client, next_frame, parse_response};
use crate::exit::Failure;
use crate::output::{print_progress, progress};
use crate::scores::requests::{board_path, new_idempotency_key, unexpected_response};

/// For how long a request is retried, so that it outlasts an election.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Cluster<'a> {
    client: Client,
    reader: LogReader,
    source: &'a Path,
    /// The source as `connect` has opened it, until its first use.
    opened: Option<Source>,
    /// The name of the restored board.
    name: &'a BoardId,
    /// The id of the cluster, if the source is of this cluster.
    own_cluster_id: Option<u128>,
    /// The index of the last erasure in the downloaded state. It is `None` if no download is in
    /// use, or if the cluster's version does not track erasures.
    last_erasure: Option<u64>,
    /// The user accepts that the board may bring an erased player back.
    accepts_erased: bool,
}

impl<'a> Cluster<'a> {
    /// Opens the source, and finds out whether it is of this cluster.
    pub(super) async fn connect(
        client: Client,
        path: &'a Path,
        name: &'a BoardId,
        accepts_erased: bool,
    ) -> Result<Self, Failure> {
        let mut source = Source::open(path)?;
        // A view is the status report of one node.
        let (view, _) = client.with_purpose(&routes::RESTORE_BOARD).fetch_any_view().await?;
        let own_cluster_id =
            source.manifest.cluster.filter(|id| view.cluster_id == Some(format!("{id:032x}")));

        // A node that is not sure of its cluster can make the cluster's own source seem foreign.
        // The command would then not read the cluster's log for the entries that the source lacks.
        let seems_foreign = source.manifest.cluster.is_some() && own_cluster_id.is_none();
        if seems_foreign && (view.commit_index == 0 || view.is_unconfirmed) {
            let message = "the first endpoint does not know its cluster yet: try again, or put another one first in --endpoints";
            return Err(failure(message.to_owned()));
        }

        // A backup may be writing to the archive. Give it a moment to reach the commit index.
        // `LAG` is the time that it usually takes to copy a change.
        let deadline = Instant::now() + 3 * LAG;
        while own_cluster_id.is_some()
            && source.is_archive()
            && source.manifest.last_index() < Some(view.commit_index)
            && Instant::now() < deadline
        {
            sleep(PAUSE).await;
            source = Source::open(path)?;
        }
        let reader = LogReader::new(&client, source.manifest.directories.clone());
        Ok(Self {
            client,
            reader,
            source: path,
            opened: Some(source),
            name,
            own_cluster_id,
            last_erasure: None,
            accepts_erased,
        })
    }

    pub(super) async fn has_board(&self) -> Result<bool, Failure> {
        let (suffix, body) = ("", None);
        match self.request(&Method::GET, suffix, body, STEP_TIMEOUT).await {
            Err(RequestError::Refused(refusal)) if refusal.code == "unknown_board" => Ok(false),
            Err(error) => Err(error.into_failure(self.client.guessing)),
            Ok(_) => Ok(true),
        }
    }

    /// Sends a request to the board's path plus `suffix`, and retries it for the time `within`.
    async fn request(
        &self,
        method: &Method,
        suffix: &str,
        body: Option<Bytes>,
        within: Duration,
    ) -> Result<Value, RequestError> {
        let path = board_path(self.name.as_str()) + suffix;
        let key = new_idempotency_key();
        let write = body.is_some().then(|| KeyedWrite::new(&key));
        let send = |endpoint, limit| {
            self.client.request_raw(endpoint, method, &path, body.clone(), write.as_ref(), limit)
        };
        parse_response(&self.retry_until_answered(send, within).await?)
    }

    /// Tries the endpoints again and again, until one answers or the time `within` is over.
    async fn retry_until_answered<'s, T, F: Future<Output = Result<T, RequestError>>>(
        &'s self,
        send: impl Fn(&'s str, Duration) -> F + Copy,
        within: Duration,
    ) -> Result<T, RequestError> {
        let policy = RetryPolicy::UntilAnswered;
        let deadline = Instant::now() + within;
        loop {
            match self.client.try_endpoints(policy, send).await {
                Err(error) if policy.should_retry(&error) && Instant::now() < deadline => {
                    sleep(PAUSE).await;
                }
                answer => return answer,
            }
        }
    }

    /// Cancels the restore `id` if a person was erased between the download and the `Begin` step,
    /// unless the operator accepts that. `begun` is the answer to that step. From that step on, the
    /// nodes themselves apply each erasure to the restored board.
    async fn check_no_erasure_since_download(&self, id: u64, begun: &Value) -> Result<(), Failure> {
        let Some(known) = self.last_erasure else { return Ok(()) };
        if begun["last_erasure"] == known {
            return Ok(());
        }
        if self.accepts_erased {
            print_progress(
                "a person may have been erased just now: erase that player again after the restore",
            );
            return Ok(());
        }
        let cancel = json!({ "step": "cancel", "id": id }).to_string().into();
        // If this fails, the nodes drop the restore after a while.
        let _ = self.request(&Method::POST, "/restore", Some(cancel), self.client.timeout).await;
        let message = "a person may have been erased just now, so nothing was restored: run the command again, or accept that with --with-erased";
        Err(failure(message.to_owned()))
    }

    async fn fetch_backup(&self, endpoint: &str, limit: Duration) -> Result<Vec<u8>, RequestError> {
        let last_event_id = None;
        let mut body = self
            .client
            .open_stream(endpoint, "/v1/backup", last_event_id, limit)
            .await?
            .into_body();
        let bar = progress::byte_progress_bar("comparing", None);
        let mut bytes = Vec::new();
        while let Some(piece) = next_frame(&mut body, SILENCE_MAX).await? {
            bytes.extend_from_slice(&piece);
            bar.inc(piece.len() as u64);
        }
        Ok(bytes)
    }
}

impl Site for Cluster<'_> {
    async fn source(&mut self, delay: Duration) -> Result<Source, Failure> {
        sleep(delay).await;
        // The caller reads the source to make a new plan, so an earlier download is outdated.
        self.last_erasure = None;
        match self.opened.take() {
            Some(source) => Ok(source),
            None => Source::open(self.source),
        }
    }

    fn is_own(&self) -> bool {
        self.own_cluster_id.is_some()
    }

    async fn read_log(&mut self, after: EntryId) -> Result<LogBatch, Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            match self.reader.read(self.own_cluster_id.map(|id| (id, after)), Report::Nothing).await
            {
                Ok(batch) => return Ok(batch),
                // The reader pauses between its own attempts, so no pause is needed here.
                Err(ReadError::Unavailable(_)) if Instant::now() < deadline => {}
                Err(ReadError::Unavailable(message)) => return Err(failure(message)),
                Err(ReadError::Refused(failure)) => return Err(failure),
            }
        }
    }

    async fn download(&mut self) -> Result<(Leaderboard, EntryId), Failure> {
        let bytes = self
            .retry_until_answered(
                |endpoint, limit| self.fetch_backup(endpoint, limit),
                STEP_TIMEOUT,
            )
            .await;
        let bytes = &mut &*bytes.map_err(|it| it.into_failure(self.client.guessing))?;
        let unreadable =
            |why: String| failure(format!("cannot read the state of the cluster: {why}"));
        let head = BackupHead::read(bytes).map_err(|why| unreadable(why.to_string()))?;
        let state = Leaderboard::from_snapshot(bytes).map_err(|why| unreadable(why.to_string()))?;
        self.last_erasure = state.erasure_mark().map(|it| it.index.0);
        Ok((state, EntryId::new(head.position, head.taken)))
    }

    async fn step(&mut self, step: RestoreStep<'_>) -> Result<u64, StepError> {
        let base64 = |bytes| BASE64_STANDARD.encode(bytes);
        let body = match step {
            RestoreStep::Begin { replaces, merges, forces, .. } => {
                json!({ "step": "begin", "replace": replaces, "merge": merges, "force": forces })
            }
            RestoreStep::Part { id, number, bytes } => {
                json!({ "step": "part", "id": id.0, "parts": number, "data": base64(bytes) })
            }
            RestoreStep::Finish { id, parts, undo } => {
                let record = base64(undo.map_or_default(UndoRecord::as_bytes));
                json!({ "step": "finish", "id": id.0, "parts": parts, "data": record })
            }
            RestoreStep::Cancel { id } => json!({ "step": "cancel", "id": id.0 }),
        };
        // A cancellation need not succeed, because the nodes drop an idle restore after a while.
        let within = if matches!(step, RestoreStep::Cancel { .. }) {
            self.client.timeout
        } else {
            STEP_TIMEOUT
        };
        match self.request(&Method::POST, "/restore", Some(body.to_string().into()), within).await {
            Ok(done) => {
                let index = done["index"].as_u64().ok_or_else(unexpected_response)?;
                if matches!(step, RestoreStep::Begin { .. }) {
                    self.check_no_erasure_since_download(index, &done).await?;
                }
                Ok(index)
            }
            // The nodes have ended the restore, and nothing has changed.
            Err(error) if matches!(&error, RequestError::Refused(it) if it.code == "condition_failed") => {
                Err(StepError::Ended(failure(error.reason())))
            }
            Err(RequestError::Refused(refusal)) if refusal.code == "memory_full" => {
                let why = failure(refusal.detail);
                Err(match self.client.fetch_leader_view().await {
                    Ok((view, _)) => StepError::MemoryFull(why, view.memory),
                    Err(_) => StepError::Failed(why),
                })
            }
            Err(error) => Err(StepError::Failed(failure(error.reason()))),
        }
    }
}
