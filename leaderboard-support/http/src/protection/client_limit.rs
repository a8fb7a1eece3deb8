//! The limit on connections of one client.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::rate::ClientId;

/// Counts the connections of each address. It holds no more addresses than there are connections.
#[derive(Debug)]
pub(super) struct ClientLimit {
    each_max: u32,
    taken: Mutex<HashMap<ClientId<'static>, u32>>,
}

/// Counts one connection until dropped.
#[derive(Debug)]
pub(crate) struct ClientPermit(Option<(Arc<ClientLimit>, ClientId<'static>)>);

impl ClientLimit {
    pub(super) fn new(each_max: u32) -> Arc<Self> {
        Arc::new(Self { each_max, taken: Mutex::default() })
    }

    /// Counts one more connection of this address; `None` if it has reached the limit.
    pub(super) fn try_acquire(self: &Arc<Self>, address: IpAddr) -> Option<ClientPermit> {
        let who = ClientId::from_ip(address);
        let mut taken = self.lock_counts();
        let own = taken.entry(who).or_default();
        // The first connection is always accepted, so a refusal leaves no empty entry.
        if *own >= self.each_max.max(1) {
            return None;
        }
        *own += 1;
        Some(ClientPermit(Some((Arc::clone(self), who))))
    }

    fn lock_counts(&self) -> MutexGuard<'_, HashMap<ClientId<'static>, u32>> {
        // No code panics between two related changes.
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientPermit {
    /// For a connection that is not counted.
    pub(crate) const fn uncounted() -> Self {
        Self(None)
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        let Some((client_limit, who)) = self.0.take() else { return };
        let mut taken = client_limit.lock_counts();
        if let Some(own) = taken.get_mut(&who) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&who);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_per_address_and_released_on_drop() {
        let client_limit = ClientLimit::new(2);
        let take = |address: &str| client_limit.try_acquire(address.parse().unwrap());
        let own = [take("10.0.0.1"), take("::ffff:10.0.0.1")];
        assert!(own.iter().all(Option::is_some));
        assert!(take("10.0.0.1").is_none());
        assert!(take("10.0.0.2").is_some());
        drop(own);
        assert!(take("10.0.0.1").is_some());
        assert!(client_limit.lock_counts().is_empty(), "nobody who has gone is remembered");
    }
}
