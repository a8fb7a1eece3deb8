//! A limit on how much of one resource each client holds at once.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use raft_env::sync::lock;

use super::rate::ClientId;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Holder {
    Address(ClientId<'static>),
    Player(Arc<str>),
}

impl From<IpAddr> for Holder {
    fn from(address: IpAddr) -> Self {
        Self::Address(ClientId::from_ip(address))
    }
}

/// It knows only the clients that hold something.
#[derive(Debug)]
pub(super) struct ClientLimit {
    pub(super) each_max: u32,
    taken: Mutex<HashMap<Holder, u32>>,
}

/// Counts for its holder until dropped.
#[derive(Debug)]
pub(crate) struct ClientPermit(Option<(Arc<ClientLimit>, Holder, u32)>);

impl ClientLimit {
    pub(super) fn new(each_max: u32) -> Arc<Self> {
        Arc::new(Self { each_max: each_max.max(1), taken: Mutex::default() })
    }

    /// `None` if the holder would exceed the limit. One that holds nothing always gets a permit.
    pub(super) fn try_acquire(
        self: &Arc<Self>,
        holder: Holder,
        amount: u32,
    ) -> Option<ClientPermit> {
        let (mut taken, amount) = (lock(&self.taken), amount.clamp(1, self.each_max));
        let own = taken.entry(holder.clone()).or_default();
        *own = own.checked_add(amount).filter(|sum| *sum <= self.each_max)?;
        Some(ClientPermit(Some((Arc::clone(self), holder, amount))))
    }
}

impl ClientPermit {
    /// For something that is not counted.
    pub(crate) const fn uncounted() -> Self {
        Self(None)
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        let Some((limit, holder, amount)) = self.0.take() else { return };
        let mut taken = lock(&limit.taken);
        if let Some(own) = taken.get_mut(&holder) {
            *own -= amount;
            if *own == 0 {
                taken.remove(&holder);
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
        let take =
            |address: &str| client_limit.try_acquire(address.parse::<IpAddr>().unwrap().into(), 1);
        let own = [take("10.0.0.1"), take("::ffff:10.0.0.1")];
        assert!(own.iter().all(Option::is_some));
        assert!(take("10.0.0.1").is_none());
        assert!(take("10.0.0.2").is_some());
        drop(own);
        assert!(take("10.0.0.1").is_some());
        assert!(lock(&client_limit.taken).is_empty(), "nobody who has gone is remembered");
    }
}
