//! The failure detector of a *host*, which is a node that runs many Raft groups.
//!
//! Hosts send each other *keepalives*: a frame at a regular interval, even without messages. So
//! idle groups need no heartbeats of their own. They watch the *presence* of their peers instead,
//! and the detector wakes them whenever a presence changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::NodeId;
use raft_env::sync::lock;
use tokio::sync::watch;

use crate::inbox::Notice;
use crate::links::groups::dispatch::GroupEndpoints;

/// A host is down when it has been silent for this many keepalive intervals. That many intervals
/// make an election timeout.
pub(crate) const KEEPALIVES_PER_TIMEOUT: u32 = 3;

/// What this host knows of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerPresence {
    /// Not connected, or silent.
    Down,
    /// Connected, but it sends no keepalives, and expects heartbeats.
    Unmonitored,
    /// Alive. The *epoch* is a number that changes with each new connection in either direction. It
    /// shows that messages may have been lost, or that the peer may have restarted.
    Up { epoch: u64 },
}

/// The presence of all nodes at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Presences(Arc<BTreeMap<NodeId, PeerPresence>>);

impl Presences {
    pub(crate) fn of(&self, id: NodeId) -> PeerPresence {
        self.0.get(&id).copied().unwrap_or(PeerPresence::Down)
    }
}

#[derive(Debug)]
pub(crate) struct FailureDetector {
    interval: Duration,
    groups: Arc<GroupEndpoints>,
    state: Mutex<DetectorState>,
    published: watch::Sender<Presences>,
}

#[derive(Debug, Default)]
struct DetectorState {
    /// The peers to which this host has a connection.
    peers: BTreeMap<NodeId, Monitored>,
    /// The last epoch that was given to any peer.
    last_epoch: u64,
}

#[derive(Debug)]
struct Monitored {
    /// Identifies the outgoing connection, by the epoch that began with it.
    connection: u64,
    /// The current epoch. A new incoming connection changes it too.
    epoch: u64,
    /// The interval of the peer's keepalives, or `None` if it sends none.
    keepalive: Option<Duration>,
    /// The time since the peer's last frame. Each tick adds one interval to it. No clock is read,
    /// so that a pause of this process makes no peer look silent.
    silence: Duration,
}

/// The guard of an outgoing connection. The peer is down when the guard of its latest connection is
/// dropped.
pub(crate) struct Connected {
    detector: Arc<FailureDetector>,
    peer: NodeId,
    connection: u64,
}

impl FailureDetector {
    /// Creates a detector that gets a [tick](Self::tick) at this interval, and wakes these groups.
    pub(crate) fn new(interval: Duration, groups: &Arc<GroupEndpoints>) -> Arc<Self> {
        Arc::new(Self {
            interval,
            groups: Arc::clone(groups),
            state: Mutex::default(),
            published: watch::Sender::default(),
        })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Presences> {
        self.published.subscribe()
    }

    /// Records a new outgoing connection to `peer`, which begins an epoch. `keepalive` is the
    /// interval of the peer's keepalives, if it sends any.
    pub(crate) fn on_connected(
        self: &Arc<Self>,
        peer: NodeId,
        keepalive: Option<Duration>,
    ) -> Connected {
        let connection = self.update(|DetectorState { peers, last_epoch }| {
            *last_epoch += 1;
            let (epoch, silence) = (*last_epoch, Duration::ZERO);
            peers.insert(peer, Monitored { connection: epoch, epoch, keepalive, silence });
            epoch
        });
        Connected { detector: Arc::clone(self), peer, connection }
    }

    /// Records a frame on a peer's stream of urgent messages. `is_first` marks the first frame of a
    /// new incoming connection, which begins an epoch.
    pub(crate) fn on_frame(&self, peer: NodeId, is_first: bool) {
        let mut state = lock(&self.state);
        let DetectorState { peers, last_epoch } = &mut *state;
        let Some(peer) = peers.get_mut(&peer) else { return };
        let before = self.presence(peer);
        peer.silence = Duration::ZERO;
        if is_first {
            *last_epoch += 1;
            peer.epoch = *last_epoch;
        }
        if self.presence(peer) != before {
            drop(state);
            // The state has changed already, and only has to be published.
            self.update(|_| ());
        }
    }

    /// Counts one more interval of silence for every peer.
    pub(crate) fn tick(&self) {
        self.update(|state| state.peers.values_mut().for_each(|it| it.silence += self.interval));
    }

    fn presence(&self, peer: &Monitored) -> PeerPresence {
        // The longer of the two hosts' intervals counts.
        let timeout =
            |theirs: Duration| theirs.max(self.interval).saturating_mul(KEEPALIVES_PER_TIMEOUT);
        match peer.keepalive {
            None => PeerPresence::Unmonitored,
            Some(theirs) if peer.silence > timeout(theirs) => PeerPresence::Down,
            Some(_) => PeerPresence::Up { epoch: peer.epoch },
        }
    }

    /// Applies `change`, and publishes the resulting presences. Wakes all groups if any presence
    /// has changed.
    fn update<T>(&self, change: impl FnOnce(&mut DetectorState) -> T) -> T {
        let mut state = lock(&self.state);
        let outcome = change(&mut state);
        let presences = state.peers.iter().map(|(&id, peer)| (id, self.presence(peer)));
        let presences = Presences(Arc::new(presences.collect()));
        let is_new = self.published.send_if_modified(|published| {
            let before = std::mem::replace(published, presences);
            before != *published
        });
        drop(state);
        if is_new {
            self.groups.notify_all(Notice::Wake);
        }
        outcome
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        self.detector.update(|state| {
            // If a newer connection has replaced this one, the peer stays.
            if let Some(peer) = state.peers.get(&self.peer)
                && peer.connection == self.connection
            {
                state.peers.remove(&self.peer);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(100);

    fn detector_and_peer() -> (Arc<FailureDetector>, NodeId) {
        (FailureDetector::new(INTERVAL, &Arc::default()), NodeId::new(2).unwrap())
    }

    #[test]
    fn silent_peer_is_down_and_returns_in_same_epoch() {
        let (detector, peer) = detector_and_peer();
        let presence = || detector.subscribe().borrow().of(peer);
        // Its keepalives are rarer than this host's.
        let _connected = detector.on_connected(peer, Some(2 * INTERVAL));
        let up = presence();
        (0..2 * KEEPALIVES_PER_TIMEOUT).for_each(|_| detector.tick());
        assert_matches!(presence(), PeerPresence::Up { .. });
        detector.tick();
        assert_eq!(presence(), PeerPresence::Down);
        detector.on_frame(peer, false);
        assert_eq!(presence(), up);
        detector.on_frame(peer, true);
        assert!(matches!(presence(), PeerPresence::Up { .. }) && presence() != up);
    }

    #[test]
    fn end_of_replaced_connection_keeps_peer_present() {
        let (detector, peer) = detector_and_peer();
        let presence = || detector.subscribe().borrow().of(peer);
        let [old, new] = [(); 2].map(|()| detector.on_connected(peer, None));
        drop(old);
        assert_eq!(presence(), PeerPresence::Unmonitored);
        drop(new);
        assert_eq!(presence(), PeerPresence::Down);
    }
}
