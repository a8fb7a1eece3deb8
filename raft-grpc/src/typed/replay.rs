//! The check of a replay. **A node takes no snapshot of a state that differs from the one it had
//! before its start.**
//!
//! The log has the digests of earlier rounds. The node takes its digest again at the last mark that it
//! has reported. While that differs, it takes no snapshot, and logs that its reports are not to be
//! trusted. So each start finds the same digest in the same log: the alarm needs no file, and the old
//! release ends it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::LogIndex;

use super::check::check;
use super::codec::ReadBack;
use super::digest::CborDigest;
use super::format::{DigestReport, state_codec};
use super::notice::Notice;
use super::replicated::Replicated;
use crate::common::state_link::{Replay, StateLink};
use crate::error::catch_panic;

pub(super) struct ReplayCheck {
    pub(super) link: Arc<StateLink>,
    /// All are of one mark. The replay must agree with one of them.
    expected: Vec<DigestReport>,
    /// Whether a tick has fired no deadline. It may have fired one in the previous release.
    has_needless_tick: AtomicBool,
}

impl ReplayCheck {
    pub(super) fn begin(link: Arc<StateLink>) -> Self {
        let reports = link.take_reports();
        let mut expected = Vec::from_iter(reports.iter().filter_map(|it| DigestReport::decode(it)));
        let distrusted = BTreeSet::from_iter(expected.iter().filter_map(|it| match it.notice() {
            Some(Notice::Distrust { mark }) => Some((it.node, mark)),
            _ => None,
        }));
        expected
            .retain(|it| it.mark > link.restored_at() && !distrusted.contains(&(it.node, it.mark)));
        // The others may have run another release, so their digests count only if it has none.
        if expected.iter().any(|it| it.node == link.id) {
            expected.retain(|it| it.node == link.id);
        }
        let last = expected.iter().map(|it| it.mark).max();
        expected.retain(|it| Some(it.mark) == last);
        expected.shrink_to_fit();
        if last.is_some() {
            link.replay.send_replace(Replay::Unchecked);
        }
        Self { link, expected, has_needless_tick: AtomicBool::new(false) }
    }

    pub(super) fn on_needless_tick(&self) {
        self.has_needless_tick.store(true, Ordering::Relaxed);
    }

    pub(super) fn on_mark<A: Replicated>(&self, index: LogIndex, state: &A) {
        let is_reached = self.expected.first().is_some_and(|it| it.mark <= index);
        if !is_reached || self.link.replay() != Replay::Unchecked {
            return;
        }
        // Without a call or a tick since the snapshot, only the form of the state can differ.
        let is_untouched = self.link.changed_at() == LogIndex(0)
            && !self.has_needless_tick.load(Ordering::Relaxed);
        if is_untouched || self.is_expected(state) {
            self.link.replay.send_replace(Replay::Trusted);
            return;
        }
        tracing::error!(
            node = %self.link.id, index = index.0,
            "the replay of the log gives another state than before this start. Unless this release \
             only writes the state in another form, a released command has changed its effect. The log \
             is kept: see \"A replay that differs\" in the guide to typed state machines"
        );
        self.link.replay.send_replace(Replay::Differs(index));
    }

    /// The order of lists does not count, because that of a `HashSet` changes with each start.
    fn is_expected<A: Replicated>(&self, state: &A) -> bool {
        let is_reported =
            |own: CborDigest| self.expected.iter().any(|it| it.digest.unordered == own.unordered);
        // Only a state that reads back in another form needs more than its digest in memory. Even
        // for that, a log of release 0.2.0 has the digest in memory.
        let in_memory = catch_panic("a comparison", || state_codec::<A>().digest(state));
        matches!(in_memory, Ok(Ok((own, _))) if is_reported(own))
            || check(state, ReadBack::Equal, true).digest.is_some_and(is_reported)
    }
}
