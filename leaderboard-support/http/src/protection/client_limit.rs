//! The limit on connections of one client.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::rate::Who;

/// Counts the connections of each address. It holds no more addresses than there are connections.
#[derive(Debug)]
pub(super) struct ClientLimit {
    each_max: u32,
    taken: Mutex<HashMap<Who<'static>, u32>>,
}

/// Counts one connection until dropped.
#[derive(Debug)]
pub(crate) struct ClientPermit(Option<(Arc<ClientLimit>, Who<'static>)>);

impl ClientLimit {
    pub(super) fn new(each_max: u32) -> Arc<Self> {
        Arc::new(Self { each_max, taken: Mutex::default() })
    }

    /// Counts one more connection of this address; `None` if it has reached the limit.
    pub(super) fn take(self: &Arc<Self>, address: IpAddr) -> Option<ClientPermit> {
        let who = Who::at(address);
        let mut taken = self.taken();
        let own = taken.entry(who).or_default();
        // The first connection is always accepted, so a refusal leaves no empty entry.
        if *own >= self.each_max.max(1) {
            return None;
        }
        *own += 1;
        Some(ClientPermit(Some((Arc::clone(self), who))))
    }

    fn taken(&self) -> MutexGuard<'_, HashMap<Who<'static>, u32>> {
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
        let mut taken = client_limit.taken();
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
    fn each_address_has_its_places_and_gives_them_back() {
        let client_limit = ClientLimit::new(2);
        let take = |address: &str| client_limit.take(address.parse().unwrap());
        let own = [take("10.0.0.1"), take("::ffff:10.0.0.1")];
        assert!(own.iter().all(Option::is_some));
        assert!(take("10.0.0.1").is_none());
        assert!(take("10.0.0.2").is_some());
        drop(own);
        assert!(take("10.0.0.1").is_some());
        assert!(client_limit.taken().is_empty(), "nobody who has gone is remembered");
    }
}
