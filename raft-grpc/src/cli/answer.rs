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
use crate::error::catch_panic;

const REQUEST_BYTES_MAX: u64 = 16 << 10;
const CONNECTIONS_MAX: usize = 32;
const CHUNK_BYTES_MAX: usize = 64 << 10;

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
            () = sleep(SILENCE_MAX) => still_at_work(began),
        };
        send(&mut stream, &Reply::Progress(line)).await?;
    }
}

fn still_at_work(began: Instant) -> String {
    format!("still at work, after {} s", began.elapsed().as_secs())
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
    let (from_writer, to_reader) = std::os::unix::net::UnixStream::pair()?;
    from_writer.set_nonblocking(true)?;
    let written = UnixStream::from_std(from_writer)?;
    let writing = write_backup(node, to_reader);
    let (outcome, ()) = tokio::try_join!(async { Ok(writing.await) }, relay(written, &mut stream))?;
    send(&mut stream, &outcome.map_or_else(Reply::Failed, |()| Reply::Done(String::new()))).await
}

/// Sends all of `from` in chunks. A state machine may pause for any time, so progress between the
/// chunks tells the command that the node is not frozen.
async fn relay(mut from: UnixStream, to: &mut UnixStream) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES_MAX];
    let began = Instant::now();
    loop {
        let Ok(read) = timeout(SILENCE_MAX, from.read(&mut chunk)).await else {
            send(to, &Reply::Progress(still_at_work(began))).await?;
            continue;
        };
        let count = read?;
        if count == 0 {
            return Ok(());
        }
        send(to, &Reply::Chunk(count)).await?;
        timeout(STALL_TIMEOUT, to.write_all(&chunk[..count])).await??;
    }
}

/// `to` blocks in the kernel. A channel of tokio would panic if a capture wrote inside a `block_on`.
async fn write_backup<S: StateMachine>(
    node: &RaftHandle<S>,
    mut to: impl io::Write + Send + 'static,
) -> Result<(), AdminFailure> {
    let (backup, permit) = node.begin_backup().await?;
    let write = move || {
        let _permit = permit;
        let written = catch_panic("its capture", || backup.write_to(&mut to));
        let written = written.unwrap_or_else(|panic| Err(io::Error::other(panic)));
        written.inspect_err(|why| tracing::warn!("a backup was not sent whole: {why}"))
    };
    let written = spawn_blocking(write).await.unwrap_or_else(|why| Err(io::Error::other(why)));
    written.map_err(|why| AdminFailure::Refused(format!("the node cannot write its state: {why}")))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_state_machine::{AppliedEntry, Capture, RestoreError};

    use super::*;
    use crate::api::local::LocalCluster;

    struct Unwritable;

    impl StateMachine for Unwritable {
        fn apply(&mut self, _: &AppliedEntry) -> Bytes {
            Bytes::new()
        }

        fn snapshot(&self) -> Capture {
            Capture::new(|_| Err(io::Error::other("its field `progress` is odd")))
        }

        fn restore(&self, _: &mut dyn io::Read) -> Result<Self, RestoreError> {
            Ok(Self)
        }
    }

    #[tokio::test]
    async fn backup_whose_capture_fails_ends_with_that_error() {
        let directory = tempfile::tempdir().unwrap();
        let be_patient = |config: &mut crate::config::NodeConfig| {
            config.request_timeout = Duration::from_mins(1);
            config.segment_bytes = 2 << 20;
        };
        let cluster = LocalCluster::start_with(directory.path(), 1, |_| Unwritable, be_patient);
        let cluster = cluster.await.unwrap();
        let (own, mut command) = UnixStream::pair().unwrap();
        send_backup(&cluster.nodes()[0], own).await.unwrap();

        let mut sent = Vec::new();
        command.read_to_end(&mut sent).await.unwrap();
        let why = "the node cannot write its state: its field `progress` is odd";
        let last =
            serde_json::to_string(&Reply::Failed(AdminFailure::Refused(why.into()))).unwrap();
        assert!(sent.ends_with(format!("{last}\n").as_bytes()), "{}", sent.escape_ascii());
        cluster.shutdown().await.unwrap();
    }
}
