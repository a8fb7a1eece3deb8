//! DNS look-ups that outlive the attempt to connect, and the last good addresses of each name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tower_service::Service;

/// How long after a look-up its addresses are used without another one.
const FRESH: Duration = Duration::from_secs(1);

/// How long after the start of a look-up callers still wait for it, if they could use the last good
/// addresses. With a quick name server, no connection goes to an outdated address.
const GRACE: Duration = Duration::from_millis(100);

/// A look-up that takes longer is reported.
const SLOW: Duration = Duration::from_secs(1);

/// The maximum number of names that are kept, apart from those with a look-up in progress.
const NAMES_MAX: usize = 1024;

type Lookup = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// A DNS resolver that serves stale addresses (RFC 8767) while the name server is slow or fails.
///
/// Each name has at most one look-up in progress. It takes as long as it needs, whether or not a
/// caller still waits. Clones share the addresses, whose port is 0. As a [`Service`], this is a
/// resolver for hyper's `HttpConnector`.
#[derive(Clone)]
pub struct Resolver {
    look_up: Arc<dyn Fn(String) -> Lookup + Send + Sync>,
    lookup_timeout: Duration,
    names: Arc<Mutex<BTreeMap<String, CacheEntry>>>,
}

/// The cache entry of one name.
#[derive(Debug, Default)]
struct CacheEntry {
    addresses: Vec<SocketAddr>,
    /// When the last look-up began, and a token that is cancelled at its end.
    lookup: Option<(Instant, CancellationToken)>,
    ended_at: Option<Instant>,
    trouble: Option<String>,
}

impl CacheEntry {
    fn pending_lookup(&self) -> Option<(Instant, CancellationToken)> {
        self.lookup.clone().filter(|(_, ended)| !ended.is_cancelled())
    }

    /// Logs each change once.
    fn log_dns_health_change(&mut self, host: &str, trouble: Option<String>) {
        match &trouble {
            _ if trouble == self.trouble => {}
            None => tracing::info!("DNS resolves {host} again"),
            Some(why) if self.addresses.is_empty() => tracing::warn!("{why}"),
            Some(why) => tracing::warn!("{why}; using its last known address"),
        }
        self.trouble = trouble;
    }
}

impl Resolver {
    /// Uses the resolver of the system. `lookup_timeout` is how long a caller waits for the
    /// first address of a name.
    #[must_use]
    pub fn new(lookup_timeout: Duration) -> Self {
        Self::with_lookup(lookup_timeout, crate::net::lookup)
    }

    /// Like [`Self::new`], with another function that finds the addresses of a name.
    pub fn with_lookup<F>(
        lookup_timeout: Duration,
        look_up: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        let look_up = Arc::new(move |host| Box::pin(look_up(host)) as Lookup);
        Self { look_up, lookup_timeout, names: Arc::default() }
    }

    /// The addresses of a host, which may be an IP address. Looks them up again unless they are
    /// fresh.
    ///
    /// # Errors
    /// No look-up of this name has succeeded yet.
    pub async fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = host.trim_matches(['[', ']']).parse() {
            return Ok(vec![SocketAddr::new(ip, 0)]);
        }
        if let Some((begun, ended)) = self.start_lookup_if_stale(host) {
            let _ = match self.is_cached(host) {
                true => timeout_at(begun + GRACE, ended.cancelled()).await,
                false => timeout(self.lookup_timeout, ended.cancelled()).await,
            };
        }
        let known = self.lock_cache().get(host).map(|name| name.addresses.clone());
        known.filter(|addresses| !addresses.is_empty()).ok_or_else(|| {
            io::Error::other(self.last_error(host).unwrap_or_else(|| slow_dns_message(host)))
        })
    }

    /// Waits for the first address of a host. Call this before a timeout for connecting begins, so
    /// that the error names DNS.
    ///
    /// # Errors
    /// No look-up of this name has succeeded yet.
    pub async fn prefetch(&self, host: &str) -> io::Result<()> {
        if self.is_cached(host) { Ok(()) } else { self.resolve(host).await.map(drop) }
    }

    /// The last DNS error of a host: its last look-up has failed or was slow, so its addresses may
    /// be stale.
    #[must_use]
    pub fn last_error(&self, host: &str) -> Option<String> {
        self.lock_cache().get(host)?.trouble.clone()
    }

    fn is_cached(&self, host: &str) -> bool {
        self.lock_cache().get(host).is_some_and(|name| !name.addresses.is_empty())
    }

    fn lock_cache(&self) -> MutexGuard<'_, BTreeMap<String, CacheEntry>> {
        // Each statement leaves the names consistent, so a poisoned lock is harmless.
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The look-up in progress, begun now if necessary; `None` if the addresses are fresh.
    fn start_lookup_if_stale(&self, host: &str) -> Option<(Instant, CancellationToken)> {
        let mut names = self.lock_cache();
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            names.retain(|_, name| name.pending_lookup().is_some());
        }
        let name = names.entry(host.to_owned()).or_default();
        if !name.addresses.is_empty() && name.ended_at.is_some_and(|at| at.elapsed() < FRESH) {
            return None;
        }
        name.pending_lookup().or_else(|| {
            let ended = CancellationToken::new();
            let (this, host, guard) = (self.clone(), host.to_owned(), ended.clone().drop_guard());
            tokio::spawn(async move {
                this.look_up(&host).await;
                drop(guard);
            });
            Some(name.lookup.insert((Instant::now(), ended)).clone())
        })
    }

    async fn look_up(&self, host: &str) {
        let mut lookup = pin!((self.look_up)(host.to_owned()));
        let (found, delay) = match timeout(SLOW, &mut lookup).await {
            Ok(found) => (found, None),
            Err(_) => {
                if let Some(name) =
                    self.lock_cache().get_mut(host).filter(|it| it.trouble.is_none())
                {
                    name.log_dns_health_change(host, Some(slow_dns_message(host)));
                }
                (lookup.await, Some(slow_dns_message(host)))
            }
        };
        let mut names = self.lock_cache();
        let Some(name) = names.get_mut(host) else { return };
        name.ended_at = Some(Instant::now());
        let trouble = match found {
            Ok(found) if found.is_empty() => Some(format!("DNS has no address for {host}")),
            Ok(found) => {
                name.addresses = found;
                delay
            }
            Err(error) => Some(format!("DNS cannot resolve {host}: {error}")),
        };
        name.log_dns_health_change(host, trouble);
    }
}

fn slow_dns_message(host: &str) -> String {
    format!("DNS is slow to resolve {host}")
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").field("names", &self.names).finish_non_exhaustive()
    }
}

impl<Host: fmt::Display> Service<Host> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, host: Host) -> Self::Future {
        let (this, host) = (self.clone(), host.to_string());
        Box::pin(async move { this.resolve(&host).await.map(Vec::into_iter) })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A resolver whose look-ups take these seconds and end with 10.0.0.x or fail, and their count.
    fn scripted_resolver(script: &'static [(u32, Option<u8>)]) -> (Resolver, Arc<AtomicUsize>) {
        let count = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&count);
        let look_up = move |_| {
            let (seconds, found) = script[counted.fetch_add(1, Ordering::Relaxed)];
            async move {
                sleep(seconds * SECOND).await;
                found.map(addresses).ok_or_else(|| io::Error::other("no such name"))
            }
        };
        (Resolver::with_lookup(SECOND, look_up), count)
    }

    fn addresses(last: u8) -> Vec<SocketAddr> {
        vec![([10, 0, 0, last], 0).into()]
    }

    #[tokio::test(start_paused = true)]
    async fn slow_lookup_runs_once_and_serves_later_callers() {
        let (resolver, count) = scripted_resolver(&[(5, Some(1))]);
        for _ in 0..4 {
            let error = resolver.prefetch("a").await.unwrap_err();
            assert_eq!(error.to_string(), "DNS is slow to resolve a");
        }
        sleep(SECOND / 2).await;
        assert_eq!(resolver.resolve("a").await.unwrap(), addresses(1));
        assert_eq!(count.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn resolver_serves_stale_address_until_dns_recovers() {
        let (resolver, _) =
            scripted_resolver(&[(0, Some(1)), (0, None), (5, Some(2)), (0, Some(3))]);
        let failed = Some("DNS cannot resolve a: no such name");
        for (pause, address, trouble) in [
            (0, 1, None),
            (2, 1, failed),
            (2, 1, failed),
            (5, 2, Some("DNS is slow to resolve a")),
            (2, 3, None),
        ] {
            sleep(pause * SECOND).await;
            let begun = Instant::now();
            assert_eq!(resolver.resolve("a").await.unwrap(), addresses(address));
            assert_eq!(resolver.last_error("a").as_deref(), trouble);
            assert!(begun.elapsed() < 2 * GRACE);
        }
    }

    #[tokio::test]
    async fn ip_address_needs_no_lookup() {
        let (resolver, _) = scripted_resolver(&[]);
        assert_eq!(resolver.resolve("10.0.0.1").await.unwrap(), addresses(1));
        assert!(resolver.resolve("[::1]").await.unwrap()[0].ip().is_loopback());
    }
}
