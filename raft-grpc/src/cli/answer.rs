//! The node's side of its socket.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use raft_env::task::spawn_blocking;
use raft_state_machine::StateMachine;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use super::members::{self, STEP_TIMEOUT};
use super::request::{Envelope, Output, Reply, Request};
use super::{socket, status};
use crate::admin::{AdminFailure, AdminRequest};
use crate::api::handle::RaftHandle;

const REQUEST_BYTES_MAX: u64 = 16 << 10;
const CONNECTIONS_MAX: usize = 32;

/// How long a command may take to send its request, or to take the next bytes of an answer.
const STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// How long a command gets no news about work that goes on.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// The pause after the socket has failed.
const PAUSE: Duration = Duration::from_secs(1);

/// Answers commands. The node runs without its socket too, as it must on a full disk.
pub(super) async fn listen<S: StateMachine>(node: &RaftHandle<S>, data_dir: &Path) -> Infallible {
    let mut is_logged = false;
    let listener = loop {
        match socket::bind(data_dir) {
            Ok(listener) => break listener,
            Err(why) if !std::mem::replace(&mut is_logged, true) => tracing::error!(
                "no command can reach this node until it can create {}: {why}",
                socket::path(data_dir).display()
            ),
            Err(_) => {}
        }
        sleep(PAUSE).await;
    };
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        // Further commands wait in the kernel's backlog.
        let slot = Arc::clone(&slots).acquire_owned().await;
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let node = node.clone();
        tokio::spawn(async move {
            // A command that has gone needs no answer.
            let _ = converse(&node, stream).await;
            drop(slot);
        });
    }
}

async fn converse<S: StateMachine>(node: &RaftHandle<S>, mut stream: UnixStream) -> io::Result<()> {
    let mut line = Vec::new();
    let mut from = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX));
    timeout(STALL_TIMEOUT, from.read_until(b'\n', &mut line)).await??;
    let request = match parse(node, &line) {
        Ok(Request::Backup) => return send_backup(node, stream).await,
        Ok(request) => request,
        Err(why) => return send(&mut stream, &Reply::Failed(AdminFailure::Invalid(why))).await,
    };
    if !request.is_read_only() {
        tracing::info!("an operator asks for {request:?}");
    }
    let (progress, mut news) = watch::channel(String::new());
    let mut outcome = pin!(carry_out(node, request, &progress));
    let began = Instant::now();
    loop {
        let line = tokio::select! {
            biased;
            // The operator has interrupted the command, perhaps long ago, so no further step begins.
            _ = stream.read_u8() => return Ok(()),
            outcome = &mut outcome => {
                return send(&mut stream, &outcome.map_or_else(Reply::Failed, Reply::Done)).await;
            }
            _ = news.changed() => news.borrow().clone(),
            () = sleep(SILENCE_MAX) => format!("still at work, after {} s", began.elapsed().as_secs()),
        };
        send(&mut stream, &Reply::Progress(line)).await?;
    }
}

fn parse<S: StateMachine>(node: &RaftHandle<S>, line: &[u8]) -> Result<Request, String> {
    let Envelope { cluster, node: id, request } = serde_json::from_slice(line).map_err(|why| {
        format!("the node cannot read this request; use the program that it runs: {why}")
    })?;
    let own = node.status();
    if (&cluster, id) != (&own.cluster, own.raft.id) {
        return Err(format!(
            "{} of the cluster {:?} runs in this data directory, not {id} of {cluster:?}: correct the settings",
            own.raft.id, own.cluster
        ));
    }
    Ok(request)
}

async fn send(stream: &mut UnixStream, reply: &Reply) -> io::Result<()> {
    let line = serde_json::to_string(reply)? + "\n";
    timeout(STALL_TIMEOUT, stream.write_all(line.as_bytes())).await?
}

/// Returns the command's output.
async fn carry_out<S: StateMachine>(
    node: &RaftHandle<S>,
    request: Request,
    progress: &watch::Sender<String>,
) -> Result<String, AdminFailure> {
    let (request, done) = match request {
        Request::Status { output: Output::Text } => {
            return Ok(status::format(&node.admin_status(), node.certificates()));
        }
        Request::Status { output: Output::Json } => {
            let json = serde_json::to_string(&node.admin_status());
            return json.map_err(|why| AdminFailure::Unavailable(why.to_string()));
        }
        Request::Members(change) => return members::change(node, change, progress).await,
        Request::Transfer { to } => {
            let leader = node.transfer_leadership(to, STEP_TIMEOUT).await?;
            return match to.filter(|&to| to != leader) {
                None => Ok(format!("{leader} leads now")),
                Some(to) => Err(AdminFailure::Refused(format!(
                    "{leader} has won the election, not {to}: try again"
                ))),
            };
        }
        Request::Ready => (AdminRequest::Ready {}, "ready"),
        Request::Snapshot => (AdminRequest::Snapshot {}, "the snapshot is taken"),
        Request::Forget => {
            check_majority_for_forget(node).await?;
            (AdminRequest::Forget {}, "the log of this node is purged")
        }
        Request::AcceptReplay if node.shared().requests.link.replay_differs().is_none() => {
            return Ok("this node has no alarm about its replay: nothing to do".to_owned());
        }
        Request::AcceptReplay => (AdminRequest::AcceptReplay {}, "this node's state is accepted"),
        Request::Backup => unreachable!("a backup has a conversation of its own"),
    };
    // A snapshot takes as long as the state needs, and `Ready` has a limit of its own.
    node.admin(request, Duration::MAX).await?;
    Ok(done.to_owned())
}

/// With a typed state machine, `forget` replicates commands, and would wait for a majority as
/// patiently as for its snapshots.
async fn check_majority_for_forget<S: StateMachine>(
    node: &RaftHandle<S>,
) -> Result<(), AdminFailure> {
    if node.shared().requests.link.layer.get().is_none() {
        return Ok(());
    }
    node.admin(AdminRequest::Ready {}, Duration::MAX).await.map(drop).map_err(|why| {
        AdminFailure::Unavailable(format!("nothing is purged, because that needs a leader: {why}"))
    })
}

/// The command writes the file, with its own rights, working directory and mounts.
async fn send_backup<S: StateMachine>(
    node: &RaftHandle<S>,
    mut stream: UnixStream,
) -> io::Result<()> {
    let (backup, permit) = match node.begin_backup().await {
        Ok(begun) => begun,
        Err(why) => return send(&mut stream, &Reply::Failed(why.into())).await,
    };
    send(&mut stream, &Reply::Backup).await?;
    let mut stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_write_timeout(Some(STALL_TIMEOUT))?;
    let write = move || {
        let written = backup.write_to(&mut stream);
        drop(permit); // Before the command sees the end, so that it can ask again at once.
        written.inspect_err(|why| tracing::warn!("a backup was not sent whole: {why}"))
    };
    spawn_blocking(write).await?
}
