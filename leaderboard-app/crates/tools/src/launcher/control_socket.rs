//! Receives requests from the operators' page. The balancer forwards them over a Unix socket in the
//! data directory. No browser can reach that socket, so the balancer alone decides who may send
//! requests.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// The time limit for one request with its answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum length of a request in bytes.
const LINE_BYTES_MAX: u64 = 100;

/// The pause after a failed accept, which prevents a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A request: one line, as in the terminal. An empty line only asks for the status.
#[derive(Debug)]
pub(crate) struct PageRequest {
    pub(crate) line: String,
    /// Receives the document for the page.
    pub(crate) answer: oneshot::Sender<String>,
}

/// Listens for requests, and serves one connection after the other.
pub(crate) fn listen(socket: &Path) -> io::Result<mpsc::Receiver<PageRequest>> {
    // A killed launcher may have left its socket; the data directory belongs to this one.
    match fs::remove_file(socket) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(socket)?;
    fs::set_permissions(socket, Permissions::from_mode(0o600))?;
    let (page_requests, received) = mpsc::channel(1);
    tokio::spawn(async move {
        while !page_requests.is_closed() {
            match listener.accept().await {
                // A client that closes the connection gets no answer.
                Ok((stream, _)) => {
                    drop(timeout(REQUEST_TIMEOUT, serve(stream, &page_requests)).await);
                }
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    });
    Ok(received)
}

async fn serve(stream: UnixStream, page_requests: &mpsc::Sender<PageRequest>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    (&mut stream).take(LINE_BYTES_MAX).read_line(&mut line).await?;
    let (answer, answered) = oneshot::channel();
    let page_request = PageRequest { line: line.trim().to_owned(), answer };
    page_requests.send(page_request).await.map_err(|_| ErrorKind::BrokenPipe)?;
    let answer = answered.await.map_err(|_| ErrorKind::BrokenPipe)?;
    stream.write_all(answer.as_bytes()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn send_line(socket: &Path, line: &str) -> String {
        let mut stream = UnixStream::connect(socket).await.unwrap();
        stream.write_all(line.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn control_socket_answers_normal_long_and_empty_lines() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("socket");
        fs::write(&socket, "left behind").unwrap();
        let mut page_requests = listen(&socket).unwrap();
        tokio::spawn(async move {
            while let Some(PageRequest { line, answer }) = page_requests.recv().await {
                let _ = answer.send(format!("{} bytes", line.len()));
            }
        });
        assert_eq!(send_line(&socket, "kill 2\n").await, "6 bytes");
        assert_eq!(send_line(&socket, &"x".repeat(100)).await, "100 bytes");
        assert_eq!(send_line(&socket, "\n").await, "0 bytes");
        assert_eq!(fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
