//! Viewers that follow top lists over HTTP/1.1, and reconnect when their stream ends or is silent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use service_bench::Failure;
use service_bench::client::answer::LAST_CHUNK;
use service_bench::client::connection::{Proxy, Request};
use service_bench::client::credentials::Sender;
use service_bench::client::events::subscribe;
use tokio::io::AsyncReadExt as _;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::call::backoff;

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
        let proxies = proxies.iter().map(Proxy::over_http1).collect::<Result<Vec<_>, _>>()?;
        for (player, proxy) in proxies.into_iter().cycle().take(count).enumerate() {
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
    let target = format!("/v1/boards/default/stream?n={}", 1 + player % LISTS);
    loop {
        let opening = subscribe(&proxy, Request::get(Sender::Player(player), target.clone()));
        if let Ok(Ok(Some(mut stream))) = timeout(SILENCE_TIMEOUT, opening).await {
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
