//! A command's side of the socket. It blocks its thread, which has nothing else to do.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use super::exit::{BAD_USAGE, FAILED, Failure};
use super::output::print_progress;
use super::request::{Envelope, Reply, Request};
use super::socket;
use super::stop::Stop;
use crate::admin::AdminFailure;
use crate::config::NodeConfig;

const UNKNOWN: &str =
    "The change may have taken effect, wholly or in part, or may yet: look at `status`";

/// A node that is silent for so long is frozen: while it works, it sends progress far more often.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(1);

/// The answer to a request that has succeeded.
pub(super) enum Answer {
    Text(String),
    /// Has the bytes of a backup. They end early once the stop is requested.
    Backup(BufReader<UnixStream>),
}

/// Sends a request to the node of `config`, and shows its progress.
pub(super) fn ask(config: &NodeConfig, request: Request, stop: &Stop) -> Result<Answer, Failure> {
    let is_read_only = request.is_read_only();
    let stream = send(config, request, stop).map_err(|why| unreachable(&config.data_dir, &why))?;
    let mut from = BufReader::new(stream);
    while let Some(reply) = receive(&mut from) {
        match reply {
            Reply::Progress(line) => print_progress(line),
            Reply::Done(text) => return Ok(Answer::Text(text)),
            Reply::Backup => {
                // The state machine may pause between bytes for any time. On macOS this call fails
                // if the node has sent all, and then no read waits.
                let _ = from.get_ref().set_read_timeout(None);
                return Ok(Answer::Backup(from));
            }
            Reply::Failed(AdminFailure::Invalid(why)) => return Err(Failure::new(BAD_USAGE, why)),
            Reply::Failed(AdminFailure::InDoubt(why)) => {
                return Err(Failure::new(FAILED, format!("{why}\n{UNKNOWN}")));
            }
            Reply::Failed(why) => return Err(Failure::new(FAILED, why)),
        }
    }
    let why = if stop.is_requested() { "interrupted" } else { "the node has not answered" };
    Err(Failure::new(FAILED, if is_read_only { why.into() } else { format!("{why}\n{UNKNOWN}") }))
}

/// After an error, the node has no whole request.
fn send(config: &NodeConfig, request: Request, stop: &Stop) -> io::Result<UnixStream> {
    let mut stream = socket::connect(&config.data_dir)?;
    // The read with which a backup begins sends no progress.
    stream.set_read_timeout(Some(SILENCE_TIMEOUT.saturating_add(config.request_timeout)))?;
    let (interrupted, same) = (stop.requested(), stream.try_clone()?);
    tokio::spawn(async move {
        interrupted.await;
        same.shutdown(Shutdown::Both)
    });
    let envelope = Envelope { cluster: config.cluster.clone(), node: config.id, request };
    stream.write_all((serde_json::to_string(&envelope)? + "\n").as_bytes())?;
    Ok(stream)
}

fn receive(from: &mut BufReader<UnixStream>) -> Option<Reply> {
    let mut line = String::new();
    from.read_line(&mut line).ok()?;
    serde_json::from_str(&line).ok()
}

fn unreachable(data_dir: &Path, error: &io::Error) -> Failure {
    let advice = match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            "\nThe node does not run, is starting or stopping, or has another data directory. A \
             relative `data_dir` begins at the working directory"
        }
        ErrorKind::PermissionDenied => "\nRun this command as the node's user",
        _ => "",
    };
    let path = socket::path(data_dir);
    let path = std::path::absolute(&path).unwrap_or(path);
    Failure::new(FAILED, format!("cannot reach the node at {}: {error}{advice}", path.display()))
}
