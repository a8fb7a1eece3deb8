//! A command's side of the socket. It blocks its thread, which has nothing else to do.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write as _};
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

/// Sends a request to the node of `config`, and shows its progress. Returns the command's output.
pub(super) fn ask(config: &NodeConfig, request: Request, stop: &Stop) -> Result<String, Failure> {
    let is_read_only = request.is_read_only();
    let stream = send(config, request, stop).map_err(|why| unreachable(&config.data_dir, &why))?;
    let mut from = BufReader::new(stream);
    while let Some(reply) = receive(&mut from) {
        match reply {
            Reply::Progress(line) => print_progress(line),
            Reply::Done(text) => return Ok(text),
            Reply::Chunk(_) => break,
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

/// The bytes of a backup that the node sends. A read fails with the node's error, if the node is
/// silent, and once the stop is requested.
pub(super) struct BackupStream {
    from: BufReader<UnixStream>,
    /// The rest of the current chunk. `None` once the node has sent all.
    bytes_left: Option<usize>,
}

impl BackupStream {
    pub(super) fn request(config: &NodeConfig, stop: &Stop) -> Result<Self, Failure> {
        let sent = send(config, Request::Backup, stop);
        let stream = sent.map_err(|why| unreachable(&config.data_dir, &why))?;
        let mut backup = Self { from: BufReader::new(stream), bytes_left: Some(0) };
        backup.wait_for_chunk().map_err(|why| match why.kind() {
            _ if stop.is_requested() => Failure::new(FAILED, "interrupted"),
            ErrorKind::InvalidInput => Failure::new(BAD_USAGE, why),
            _ => Failure::new(FAILED, why),
        })?;
        Ok(backup)
    }

    fn wait_for_chunk(&mut self) -> io::Result<()> {
        while self.bytes_left == Some(0) {
            match receive(&mut self.from).ok_or_else(silence)? {
                Reply::Progress(line) => print_progress(line),
                Reply::Chunk(bytes) => self.bytes_left = Some(bytes),
                Reply::Done(_) => self.bytes_left = None,
                Reply::Failed(AdminFailure::Invalid(why)) => {
                    return Err(io::Error::new(ErrorKind::InvalidInput, why));
                }
                Reply::Failed(why) => return Err(io::Error::other(why)),
            }
        }
        Ok(())
    }
}

impl Read for BackupStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.wait_for_chunk()?;
        let Some(bytes_left) = self.bytes_left else { return Ok(0) };
        let count = bytes_left.min(into.len());
        self.from.read_exact(&mut into[..count]).map_err(|_| silence())?;
        self.bytes_left = Some(bytes_left - count);
        Ok(count)
    }
}

fn silence() -> io::Error {
    io::Error::other("the node has stopped answering: it is frozen, or has ended")
}

/// After an error, the node has no whole request.
fn send(config: &NodeConfig, request: Request, stop: &Stop) -> io::Result<UnixStream> {
    let mut stream = socket::connect(&config.data_dir)?;
    stream.set_read_timeout(Some(SILENCE_TIMEOUT))?;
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads from a node that has sent these bytes, and then freezes.
    fn read_backup(sent: &str) -> Result<String, String> {
        let (mut node, command) = UnixStream::pair().unwrap();
        node.write_all(sent.as_bytes()).unwrap();
        command.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
        let stream = BackupStream { from: BufReader::new(command), bytes_left: Some(0) };
        io::read_to_string(stream).map_err(|why| why.to_string())
    }

    #[test]
    fn backup_of_node_that_freezes_at_any_byte_fails() {
        let whole = "{\"chunk\":2}\nab{\"chunk\":0}\n{\"chunk\":1}\nc{\"done\":\"\"}\n";
        assert_eq!(read_backup(whole), Ok("abc".to_owned()));
        for length in 0..whole.len() {
            assert_eq!(read_backup(&whole[..length]), Err(silence().to_string()), "{length}");
        }
    }
}
