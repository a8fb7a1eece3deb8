//! `leaderboard backup restore-board`: brings one board back into a running cluster.
//!
//! **Each later change reaches the board once.** This command follows the log up to the entry that
//! begins the restore, first in the source and then in the cluster. From there on, the nodes do.

mod rebuild;

use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use clap::Args;
use http::Method;
use leaderboard_app_http::routes;
use leaderboard_app_state::model::EntryId;
use leaderboard_app_state::types::BoardId;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::log_reader::{LogReader, ReadError};
use crate::archive::point::PointArgs;
use crate::archive::replay::{Observer as _, Replay};
use crate::archive::source::Source;
use crate::client::args::EndpointArgs;
use crate::client::failover::RetryPolicy;
use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::client::{Client, parse_response};
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::{print_line, print_progress, progress};
use crate::scores::input::confirm;
use crate::scores::requests::{board_path, new_idempotency_key, unexpected_response};
use rebuild::{Goal, Rebuild};

/// For how long a step is repeated, as through an election.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// A backup that runs has the latest changes after this time.
const LAG_MAX: Duration = Duration::from_secs(3);

/// A long replay leaves the command behind a running backup, so it looks at the archive again.
const ROUNDS: usize = 3;

pub(super) const HELP: &str = "\
The board comes back with its rules, seasons and seals, whole or not at all. Without
--undo, --at and --before, it is as it was last: a deleted board has all its scores.

Examples:
  leaderboard backup restore-board /backups/archive monza
  leaderboard backup restore-board /backups/archive monza --undo 5120 --replace
  leaderboard backup restore-board /backups/archive monza --as monza-noon --at 2026-12-29T12:00:00Z
  leaderboard backup restore-board monday.backup monza --endpoints other-cluster:8080";

#[derive(Clone, Debug, Args)]
pub(super) struct RestoreBoardArgs {
    /// An archive, a backup file, or the data directory of a stopped node
    #[arg(value_name = "SOURCE")]
    source: PathBuf,
    /// The name that the board has there
    #[arg(value_name = "BOARD", value_parser = parse_board)]
    board: BoardId,
    /// Give the restored board this name
    #[arg(long = "as", value_name = "NAME", value_parser = parse_board)]
    name: Option<BoardId>,
    /// Leave out these changes or imports of `backup history`, and keep all later scores
    #[arg(long, value_name = "INDEX,…", value_delimiter = ',', conflicts_with = "point")]
    undo: Vec<u64>,
    #[command(flatten)]
    point: PointArgs,
    /// Overwrite a board of that name. Without --undo, its later scores are gone
    #[arg(long)]
    replace: bool,
    /// Go on although later scores, rules or seals conflict with the restored board
    #[arg(long)]
    force: bool,
    /// Don't ask on a terminal before --replace
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

fn parse_board(text: &str) -> Result<BoardId, String> {
    BoardId::new(text).map_err(|error| format!("a name {error}"))
}

pub(super) async fn run(args: &RestoreBoardArgs) -> Result<(), Failure> {
    let mut source = Source::open(&args.source)?;
    let target = Target {
        client: args.endpoints.client()?.with_pool_size(1),
        name: args.name.as_ref().unwrap_or(&args.board),
    };
    let cluster = target.client.with_purpose(&routes::RESTORE_BOARD).fetch_any_view().await?.0;
    let own = source.manifest.cluster.filter(|id| cluster.cluster_id == Some(format!("{id:032x}")));
    // Mistaken for another cluster, it would not be asked for what the source lacks.
    if own != source.manifest.cluster && (cluster.commit_index == 0 || cluster.is_unconfirmed) {
        let message = "the first endpoint does not know its cluster yet: try again, or put another one first in --endpoints";
        return Err(Failure { exit_code: FAILED, message: message.to_owned() });
    }
    let deadline = Instant::now() + LAG_MAX;
    while own.is_some()
        && source.is_archive()
        && source.manifest.last_index() < Some(cluster.commit_index)
        && Instant::now() < deadline
    {
        sleep(PAUSE).await;
        source = Source::open(&args.source)?;
    }
    let goal = match args.point.get() {
        Some(point) => Goal::At(point),
        None if args.undo.is_empty() => Goal::Last,
        None => Goal::Undo(args.undo.iter().copied().collect()),
    };
    let replaces = target.exists().await?;
    let merges = replaces && check_replacement(args, target.name, &goal, own.is_some())?;
    let (mut rebuild, mut replay) = Rebuild::begin(&source, &args.board, goal, merges)?;
    replay.run_to_end(&source, &mut rebuild)?;
    for _ in 1..if source.is_archive() { ROUNDS } else { 1 } {
        source = Source::open(&args.source)?;
        replay.run_to_end(&source, &mut rebuild)?;
    }
    if !source.is_archive() && own.is_none() {
        print_progress(
            "This source does not know of later erasures: repeat them after the restore.",
        );
    }
    let forces = args.force || *target.name != args.board; // A copy takes nothing away.
    // In another cluster, even a copy may show players who are hidden in its own.
    let force = args.force || forces && own.is_some();
    let id = target
        .step(json!({ "step": "begin", "replace": replaces, "merge": merges, "force": force }))
        .await?;
    let staged = async {
        if let Some(cluster) = own {
            catch_up(&target.client, cluster, id, &mut replay, &mut rebuild).await?;
        }
        let (parts, summary) = rebuild.finish(replay, target.name, forces)?;
        target.upload(id, &parts).await.map(|()| (parts.len(), summary))
    };
    let (parts, summary) = match staged.await {
        Ok(staged) => staged,
        Err(failure) => return Err(target.cancel(id, failure).await),
    };
    target.finish(id, parts).await?;
    print_line(&summary);
    Ok(())
}

/// Checks that the existing board may go. Returns whether its scores must be merged.
fn check_replacement(
    args: &RestoreBoardArgs,
    name: &BoardId,
    goal: &Goal,
    is_own_cluster: bool,
) -> Result<bool, Failure> {
    let refuse = |exit_code, message| Err(Failure { exit_code, message });
    let is_same = is_own_cluster && *name == args.board;
    let warning = match goal {
        Goal::Last if is_same => {
            return refuse(
                FAILED,
                format!(
                    "the board {name} exists. Find the mistake with `leaderboard backup history`, and add --undo INDEX --replace; or make a copy with --as NAME"
                ),
            );
        }
        _ if !args.replace => {
            return refuse(
                FAILED,
                format!(
                    "the board {name} exists: add --replace to overwrite it, or choose another name with --as"
                ),
            );
        }
        Goal::Undo(_) if is_same => "This replaces the board, and keeps its other scores.",
        Goal::Undo(_) if *name == args.board => {
            return refuse(
                BAD_USAGE,
                format!(
                    "the source is not known to be of this cluster, so --undo cannot keep the later scores of {name}: use --before, or --as"
                ),
            );
        }
        _ => "This overwrites the board, with all scores that it has now.",
    };
    if !args.yes {
        confirm(name.as_str(), warning)?;
    }
    Ok(is_same && matches!(goal, Goal::Undo(_)))
}

/// Follows the log of the cluster from the end of the source up to an index.
async fn catch_up(
    client: &Client,
    cluster: u128,
    through: u64,
    replay: &mut Replay,
    rebuild: &mut Rebuild,
) -> Result<(), Failure> {
    let (mut reader, mut deadline) = (LogReader::new(client), Instant::now() + STEP_TIMEOUT);
    // At least once, to see that this is the same log.
    loop {
        match reader.read(Some((cluster, replay.last)), false).await {
            Ok(batch) if batch.previous != replay.last => {
                return rebuild.gap(replay.last, batch.previous);
            }
            Ok(batch) => {
                let is_wanted = |it: &(EntryId, Bytes)| it.0.index <= through;
                batch
                    .entries
                    .into_iter()
                    .take_while(is_wanted)
                    .try_for_each(|it| replay.apply(it, Some(rebuild)))?;
                if replay.last.index >= through {
                    return Ok(());
                }
                deadline = Instant::now() + STEP_TIMEOUT;
            }
            Err(ReadError::Unavailable(_)) if Instant::now() < deadline => {}
            Err(ReadError::Unavailable(message)) => {
                return Err(Failure { exit_code: FAILED, message });
            }
            Err(ReadError::Refused(failure)) => return Err(failure),
        }
    }
}

/// The board in the running cluster.
struct Target<'a> {
    client: Client,
    name: &'a BoardId,
}

impl Target<'_> {
    async fn exists(&self) -> Result<bool, Failure> {
        match self.request(&Method::GET, "", None).await {
            Err(RequestError::Refused(refusal)) if refusal.code == "unknown_board" => Ok(false),
            found => found.map(|_| true).map_err(|it| it.into_failure(self.client.guessing)),
        }
    }

    async fn upload(&self, id: u64, parts: &[Vec<u8>]) -> Result<(), Failure> {
        let bar = progress::count_progress_bar("restoring", parts.len() as u64);
        for (number, part) in parts.iter().enumerate() {
            self.step(json!({ "step": "part", "id": id, "parts": number, "data": BASE64_STANDARD.encode(part) })).await?;
            bar.inc(1);
        }
        Ok(())
    }

    async fn finish(&self, id: u64, parts: usize) -> Result<u64, Failure> {
        self.step(json!({ "step": "finish", "id": id, "parts": parts })).await.map_err(|mut failure| {
            failure.message += "\nThe board is restored whole or not at all: `leaderboard backup history` tells which.";
            failure
        })
    }

    async fn cancel(&self, id: u64, mut failure: Failure) -> Failure {
        // If this fails, the nodes drop the parts after a while.
        let _ = tokio::time::timeout(
            self.client.timeout,
            self.step(json!({ "step": "cancel", "id": id })),
        )
        .await;
        failure.message += "\nNothing was restored.";
        failure
    }

    /// Returns the index of the step.
    async fn step(&self, body: Value) -> Result<u64, Failure> {
        let done = self.request(&Method::POST, "/restore", Some(body.to_string().into())).await;
        let done = done.map_err(|it| Failure { exit_code: FAILED, message: it.reason() })?;
        done["index"].as_u64().ok_or_else(unexpected_response)
    }

    async fn request(
        &self,
        method: &Method,
        suffix: &str,
        body: Option<Bytes>,
    ) -> Result<Value, RequestError> {
        let (path, key) = (board_path(self.name.as_str()) + suffix, new_idempotency_key());
        let (policy, deadline) = (RetryPolicy::UntilAnswered, Instant::now() + STEP_TIMEOUT);
        let write = body.is_some().then(|| KeyedWrite::new(&key));
        let send = |endpoint, limit| {
            self.client.request_raw(endpoint, method, &path, body.clone(), write.as_ref(), limit)
        };
        loop {
            match self.client.try_endpoints(policy, send).await {
                Err(error) if policy.should_retry(&error) && Instant::now() < deadline => {
                    sleep(PAUSE).await;
                }
                answer => return parse_response(&answer?),
            }
        }
    }
}
