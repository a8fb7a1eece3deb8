//! Viewers that follow top lists over HTTP/1.1, and reconnect when their stream ends or is silent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::call::backoff;
use crate::load::Failure;
use service_bench::client::answer::{LAST_CHUNK, Reading};
use service_bench::client::connection::{Proxy, Request, Stream};
use service_bench::client::credentials::{Sender, tls_connector};

/// Viewers of the same list share a stream from a node. The lists differ in their length.
const LISTS: usize = 50;
const SILENCE_TIMEOUT: Duration = Duration::from_secs(8);
const CONNECTING_MAX: usize = 100;
const START_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Viewers {
    tasks: JoinSet<()>,
    /// Each open stream holds a weak reference.
    streams: Arc<()>,
}

impl Viewers {
    /// Returns when all have their streams.
    pub async fn start(proxies: &[Proxy], count: usize) -> Result<Self, Failure> {
        let mut viewers = Self { tasks: JoinSet::new(), streams: Arc::default() };
        let http1 = tls_connector("http/1.1")?;
        for (player, mut proxy) in proxies.iter().cloned().cycle().take(count).enumerate() {
            proxy.tls = proxy.tls.map(|_| http1.clone());
            viewers.tasks.spawn(follow(proxy, player, Arc::clone(&viewers.streams)));
            viewers.wait_for(player.saturating_sub(CONNECTING_MAX)).await?;
        }
        viewers.wait_for(count).await?;
        Ok(viewers)
    }

    async fn wait_for(&self, count: usize) -> Result<(), Failure> {
        let deadline = Instant::now() + START_TIMEOUT;
        while self.connected() < count {
            if Instant::now() > deadline {
                return Err(format!("only {} viewers got a stream", self.connected()).into());
            }
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    pub fn count(&self) -> usize {
        self.tasks.len()
    }

    pub fn connected(&self) -> usize {
        Arc::weak_count(&self.streams)
    }
}

async fn follow(proxy: Proxy, player: usize, streams: Arc<()>) {
    let (mut failures, mut events) = (0, [0; 4096]);
    loop {
        if let Ok(Ok(mut stream)) = timeout(SILENCE_TIMEOUT, open_stream(&proxy, player)).await {
            let _open = Arc::downgrade(&streams);
            while let Ok(Ok(size @ 1..)) = timeout(SILENCE_TIMEOUT, stream.read(&mut events)).await
                && !events[..size].ends_with(LAST_CHUNK)
            {}
            failures = 0;
        }
        failures += 1;
        sleep(backoff(failures)).await;
    }
}

async fn open_stream(proxy: &Proxy, player: usize) -> Result<impl Stream, Failure> {
    let target = format!("/v1/boards/default/stream?n={}", 1 + player % LISTS);
    let mut request = Request::get(Sender::Player(player), target);
    proxy.authorize(&mut request);
    let mut stream = proxy.connect(Reading::Quick).await?;
    stream.write_all(request.to_http1().as_bytes()).await?;
    stream.flush().await?;
    let (mut stream, mut head) = (BufReader::with_capacity(1024, stream), String::new());
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await? > 0 {}
    if head.starts_with("HTTP/1.1 200") { Ok(stream) } else { Err("the stream is refused".into()) }
}
