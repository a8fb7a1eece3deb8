//! Long answers of nodes, to a file or to standard output.

use std::io::{self, BufWriter, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http_body::Body as _;
use leaderboard_app_http::body::Body;
use leaderboard_app_http::headers::EXPORT_ROWS;
use leaderboard_app_score_files::{Format, RowCounter};
use raft_env::durable::{self, Draft};

use super::failover::RetryPolicy;
use super::request_error::RequestError;
use super::{Client, next_frame};
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{console, print_line, progress};

/// The connection counts as lost after this time without data.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The beginning of the reason if a node has answered, but not to the end.
const CUT_OFF: &str = "the download was cut off";

/// The mode of a backup, which only administrators may take.
pub(crate) const PRIVATE: u32 = 0o600;

/// The mode of a file whose readers the umask decides.
pub(crate) const ORDINARY: u32 = 0o666;

/// A new file, which gets its name when it is complete.
pub(crate) struct PartialFile<'a> {
    file: &'a Path,
    incomplete: PathBuf,
    mode: u32,
}

impl<'a> PartialFile<'a> {
    pub(crate) fn for_path(file: &'a Path, mode: u32) -> Result<Self, Failure> {
        if file.exists() {
            let why = match file.is_file() || file.is_dir() {
                true => "it already exists: choose another name, or remove it",
                false => "it is no regular file: for a pipe, give - and redirect the output",
            };
            return Err(file_failure(file, &io::Error::new(io::ErrorKind::AlreadyExists, why)));
        }
        let mut name = file.file_name().unwrap_or_default().to_owned();
        name.push(".incomplete");
        Ok(Self { file, incomplete: file.with_file_name(name), mode })
    }

    /// Begins the file, or begins it again.
    pub(crate) fn create(&self) -> Result<BufWriter<Draft<'static>>, Failure> {
        let draft = Draft::create(&self.incomplete, self.file, self.mode);
        draft.map(BufWriter::new).map_err(|error| self.write_failure(&error))
    }

    pub(crate) fn write_failure(&self, error: &io::Error) -> Failure {
        file_failure(&self.incomplete, error)
    }

    /// Gives the file its name, once `check` has read it and described it.
    pub(crate) fn finish(
        &self,
        written: BufWriter<Draft>,
        check: impl FnOnce(&Path) -> Result<String, Failure>,
    ) -> Result<(), Failure> {
        let file = self.file;
        let draft = written.into_inner().map_err(|it| self.write_failure(it.error()))?;
        // Some shares have the file only once it is closed.
        let draft = draft.close().map_err(|error| self.write_failure(&error))?;
        let about = check(&self.incomplete)?;
        durable::publish([draft]).map_err(|error| file_failure(file, &error))?;
        print_line(&format!("{}: {about}", file.display()));
        Ok(())
    }
}

/// Downloads a new file, which gets its name when `check` has read it and described it.
pub(crate) async fn download(
    client: &Client,
    path: &str,
    file: &Path,
    mode: u32,
    check: impl FnOnce(&Path) -> Result<String, Failure>,
) -> Result<(), RequestError> {
    let new = PartialFile::for_path(file, mode).map_err(RequestError::Failed)?;
    let fetched = client.try_endpoints(RetryPolicy::UntilAnswered, |endpoint, limit| {
        download_from(client, endpoint, path, &new, limit)
    });
    new.finish(fetched.await.map_err(report_cut)?, check).map_err(RequestError::Failed)
}

/// The error after all addresses were tried, which is not that none answers if one has begun to.
fn report_cut(request_error: RequestError) -> RequestError {
    match request_error {
        RequestError::NotSent(why) if why.contains(CUT_OFF) => {
            let message = format!("{why}\nNothing was written. Run the command again.");
            RequestError::Failed(Failure { exit_code: FAILED, message })
        }
        other => other,
    }
}

/// The body of a file. Behind a proxy that speaks HTTP/1.0, a cut looks like the end, so the rows of
/// an export are counted.
struct Download {
    body: Body,
    /// The announced number of rows, and those that have come.
    rows: Option<(u64, RowCounter)>,
}

impl Download {
    async fn open(
        client: &Client,
        endpoint: &str,
        path: &str,
        limit: Duration,
    ) -> Result<Self, RequestError> {
        client.check_cluster_to_copy(endpoint, limit).await?;

        let (head, body) = client.open_stream(endpoint, path, None, limit).await?.into_parts();
        let header = |name| head.headers.get(name)?.to_str().ok();
        let format = match header(CONTENT_TYPE).and_then(|it| it.split(';').next()) {
            Some("application/json") => Format::Json,
            Some("application/jsonl") => Format::Jsonl,
            _ => Format::Csv,
        };
        let rows = header(EXPORT_ROWS).and_then(|rows| rows.parse().ok());
        Ok(Self { body, rows: rows.map(|rows| (rows, RowCounter::new(format))) })
    }

    async fn next_piece(&mut self) -> Result<Option<Bytes>, RequestError> {
        let cut = |why: String| RequestError::Broken(format!("{CUT_OFF}: {why}"));
        let piece = next_frame(&mut self.body, SILENCE_MAX).await.map_err(|it| cut(it.reason()))?;
        match (&piece, &mut self.rows) {
            (Some(piece), Some((_, counter))) => counter.add(piece),
            (None, Some((rows, counter))) if !counter.is_complete(*rows) => {
                return Err(cut(format!("it has fewer than its {rows} rows")));
            }
            _ => {}
        }
        Ok(piece)
    }
}

/// Fetches a file from one address.
async fn download_from(
    client: &Client,
    endpoint: &str,
    path: &str,
    to: &PartialFile<'_>,
    limit: Duration,
) -> Result<BufWriter<Draft<'static>>, RequestError> {
    let mut download = Download::open(client, endpoint, path, limit).await?;
    let failed = |error: io::Error| RequestError::Failed(to.write_failure(&error));
    let mut file = to.create().map_err(RequestError::Failed)?;
    let bar = progress::byte_progress_bar("saving", download.body.size_hint().exact());
    while let Some(frame) = download.next_piece().await? {
        file.write_all(&frame).map_err(failed)?;
        bar.inc(frame.len() as u64);
    }
    Ok(file)
}

/// How much of an export waits in memory until it is complete. The rest waits in a temporary file.
pub(crate) const BUFFER_BYTES: usize = 16 << 20;

/// Writes a file to standard output. A reader that ends early, such as `head`, is a failure unless
/// `in_part` says that a part of the file is of use.
pub(crate) async fn download_to_stdout(
    client: &Client,
    path: &str,
    in_part: bool,
    buffer_bytes: usize,
) -> Result<(), RequestError> {
    let poured = client.try_endpoints(RetryPolicy::UntilAnswered, |endpoint, limit| {
        download_to_stdout_from(client, endpoint, path, in_part, buffer_bytes, limit)
    });
    poured.await.map_err(report_cut)
}

/// The same from one address. Once the output has begun, no other node can go on with it.
async fn download_to_stdout_from(
    client: &Client,
    endpoint: &str,
    path: &str,
    in_part: bool,
    buffer_bytes: usize,
    limit: Duration,
) -> Result<(), RequestError> {
    let mut download = Download::open(client, endpoint, path, limit).await?;
    let failed = |why: String| RequestError::Failed(Failure { exit_code: FAILED, message: why });
    if download.rows.is_some() && !console::is_terminal(&io::stdout()) {
        return spool_to_stdout(download, buffer_bytes).await;
    }
    let mut has_begun = false;
    let mut unfinished = console::is_terminal(&io::stdout()).then(Vec::new);
    loop {
        let frame = match download.next_piece().await {
            Err(request_error) if has_begun => {
                return Err(failed(format!(
                    "the output is incomplete: {}",
                    request_error.reason()
                )));
            }
            frame => frame?,
        };
        let Some(frame) = frame else { break };
        has_begun = true;
        let frame =
            unfinished.as_mut().map_or(frame.clone(), |rest| printable(rest, &frame).into());
        match console::write(io::stdout(), &frame) {
            Err(error) if in_part && error.kind() == io::ErrorKind::BrokenPipe => {
                std::process::exit(0)
            }
            written => {
                written.map_err(|error| failed(format!("cannot write the output: {error}")))?;
            }
        }
    }
    io::stdout().flush().map_err(|error| failed(format!("cannot write the output: {error}")))
}

/// Writes an export once it is complete: an import at the other end of a pipe would count a part.
async fn spool_to_stdout(mut download: Download, buffer_bytes: usize) -> Result<(), RequestError> {
    let failed = |error: io::Error| {
        RequestError::Failed(Failure {
            exit_code: FAILED,
            message: format!("cannot write the output: {error}"),
        })
    };
    let directory = temporary_directory();
    let spool_failed = |error: io::Error| {
        let message = format!(
            "cannot keep the export in the temporary directory {}: {error}\n\
             Set TMPDIR to a writable directory with enough space, or export to a file.",
            directory.display()
        );
        RequestError::Failed(Failure { exit_code: FAILED, message })
    };
    let mut spool = tempfile::spooled_tempfile_in(buffer_bytes, &directory);
    while let Some(piece) = download.next_piece().await? {
        spool.write_all(&piece).map_err(spool_failed)?;
    }
    spool.rewind().map_err(spool_failed)?;
    let mut piece = vec![0; 64 << 10];
    loop {
        let written = match spool.read(&mut piece).map_err(spool_failed)? {
            0 => return io::stdout().flush().map_err(failed),
            read => console::write(io::stdout(), &piece[..read]),
        };
        match written {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            written => written.map_err(failed)?,
        }
    }
}

/// The directory for temporary files. A container with a read-only root still has shared memory.
pub(crate) fn temporary_directory() -> PathBuf {
    let mut candidates = [std::env::temp_dir(), PathBuf::from("/dev/shm")].into_iter();
    candidates.find(|it| tempfile::tempfile_in(it).is_ok()).unwrap_or_else(std::env::temp_dir)
}

/// A piece of text that cannot control a terminal. A character that it cuts waits in `rest`.
fn printable(rest: &mut Vec<u8>, piece: &[u8]) -> String {
    rest.extend_from_slice(piece);
    let cut = rest.utf8_chunks().last().map_or(0, |last| last.invalid().len());
    let whole: Vec<u8> = rest.drain(..rest.len() - cut).collect();
    let line = |line: &str| line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t");
    String::from_utf8_lossy(&whole).split('\n').map(line).collect::<Vec<_>>().join("\n")
}

pub(crate) fn file_failure(file: &Path, error: &io::Error) -> Failure {
    Failure { exit_code: FAILED, message: format!("{}: {error}", file.display()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_output_has_no_control_characters_wherever_it_is_cut() {
        let mut rest = Vec::new();
        let pieces = "ë\t\u{9b}\u{202e}\n".bytes().map(|byte| printable(&mut rest, &[byte]));
        assert_eq!(pieces.collect::<String>(), "ë\t\u{fffd}\u{fffd}\n");
    }
}
