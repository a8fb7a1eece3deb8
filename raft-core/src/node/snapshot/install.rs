//! Receiving a snapshot (§7): from the leader's offer, through the [download](super::download), to
//! a log that begins after the snapshot.
//!
//! The offer only names the snapshot. This node requests its chunks, and passes them to the
//! caller's storage through `snapshots.incoming`. When the storage has all bytes and has verified
//! their digest, the node *installs* the snapshot: the snapshot replaces the log, and the state
//! machine is restored from the snapshot.
//!
//! A download outlasts elections, and the log may catch up meanwhile. So the node checks twice
//! whether it needs the snapshot: at the offer, and before it installs.

use bytes::Bytes;

use super::Snapshots;
use super::download::{Download, Stored};
use crate::configurations::Configurations;
use crate::event::{Event, Ignored};
use crate::message::Message;
use crate::node::Node;
use crate::node::role::{FollowerState, Role};
use crate::node::rollback::CompactedTerms;
use crate::snapshot::{Incoming, LogBase, Snapshot, SnapshotId};
use crate::types::{LogPosition, NodeId};

impl Snapshots {
    /// The download in progress, if it is that of the snapshot `id`.
    fn download_of(&mut self, id: SnapshotId) -> Option<&mut Download> {
        self.receiving.as_mut().filter(|download| download.snapshot.id() == id)
    }
}

impl Node {
    /// Handles the leader's offer of a snapshot, which the leader makes because it has compacted
    /// entries that this node needs.
    pub(in crate::node) fn on_install_snapshot(&mut self, from: NodeId, snapshot: Snapshot) {
        // The message is of this node's term, and a term has only one leader.
        if matches!(self.role, Role::Leader(_)) || self.leader().is_some_and(|id| id != from) {
            return self.report_ignored_input(Some(from), Ignored::SecondLeader);
        }
        self.on_leader_contact(from);

        // A snapshot that differs from entries that are committed here shows that disks have lost
        // synced data (see `rollback.rs`).
        if self.contradicts_commit(snapshot.base.position) {
            return self.report_contradiction(from);
        }
        if snapshot.index() <= self.commit_index || self.log.contains(snapshot.base.position) {
            return self.skip_covered_snapshot(snapshot.base.position);
        }
        if snapshot.index() <= self.leader_match_index() {
            // The log is known to match this leader's up to that index, and yet has a different
            // entry there. So the snapshot contradicts entries that the same leader has sent.
            return self.report_ignored_input(Some(from), Ignored::BadSnapshot);
        }

        let (now, id) = (self.now, snapshot.id());
        let timeout = self.config.election_timeout;
        match &mut self.snapshots.receiving {
            // The node is fetching this snapshot already.
            Some(receiving) if receiving.snapshot == snapshot => receiving.on_offer(now, from),
            // The node is fetching a different snapshot, and keeps to it while it makes progress.
            Some(receiving) if !receiving.is_stalled(now, from) => {}
            // The storage has lost an earlier download, and the node is backing off. The leader
            // repeats its offer.
            Some(_) | None if now < self.snapshots.accepts_from => {}
            // There is no download, or only a stalled one: begin to fetch the offered snapshot.
            Some(_) | None => {
                self.snapshots.abort_download();
                self.snapshots.incoming.push(Incoming::Begin(snapshot.clone()));
                self.snapshots.receiving = Some(Download::new(snapshot, from, now, timeout));
                self.events.push(Event::SnapshotDownloadStarted { snapshot: id, from });
            }
        }
    }

    /// Sends the requests for chunks that are due.
    pub(super) fn request_chunk(&mut self) {
        let (now, commit) = (self.now, self.commit_index);
        if let Some(receiving) = &self.snapshots.receiving
            && receiving.snapshot.index() <= commit
        {
            // The log has reached that index without the snapshot.
            return self.snapshots.abort_download();
        }
        // The loop runs at most twice. The first request acknowledges the bytes that the storage
        // has. If a chunk is missing, the request is repeated, which makes the sender resend it.
        while let Some(receiving) = &mut self.snapshots.receiving
            && let Some(offset) = receiving.poll_request(now)
        {
            let (to, snapshot) = (receiving.source(), receiving.snapshot.id());
            self.send(to, Message::SnapshotRequest { snapshot, offset });
        }
    }

    /// Handles a chunk. `bytes` is `None` if the sender no longer has the snapshot.
    pub(in crate::node) fn on_snapshot_chunk(
        &mut self,
        from: NodeId,
        id: SnapshotId,
        offset: u64,
        bytes: Option<Bytes>,
    ) {
        let Some(receiving) = self.snapshots.download_of(id) else {
            return self.report_ignored_input(Some(from), Ignored::StaleSnapshot);
        };
        let Some(bytes) = bytes else {
            if !receiving.waits_for(offset) {
                return self.report_ignored_input(Some(from), Ignored::StaleSnapshot);
            }
            // If the node that serves the download no longer has the snapshot, the download ends.
            // The leader has another snapshot, and will offer it.
            if receiving.source() == from {
                self.snapshots.abort_download();
            }
            return;
        };
        match receiving.on_chunk(self.now, offset, &bytes, &self.config) {
            Ok(chunk) => self.snapshots.incoming.push(chunk),
            Err(why) => self.report_ignored_input(Some(from), why),
        }
    }

    /// Notes how much of a snapshot the storage has.
    pub(in crate::node) fn on_snapshot_stored(&mut self, id: SnapshotId, bytes: u64) {
        let now = self.now;
        let Some(receiving) = self.snapshots.download_of(id) else {
            return self.report_ignored_input(None, Ignored::StaleSnapshot);
        };
        match receiving.on_stored(now, bytes) {
            Stored::Unfinished => {}
            Stored::Complete => self.install_received_snapshot(),
            // There was no room, or the digest was wrong. The next offer starts again, with a newer
            // snapshot if there is one.
            Stored::Discarded => {
                self.snapshots.abort_and_back_off(now, self.config.election_timeout);
            }
        }
    }

    /// Installs the snapshot that has arrived and been verified, unless the log has reached it by
    /// itself or this node has become the leader.
    fn install_received_snapshot(&mut self) {
        let Some(receiving) = &self.snapshots.receiving else {
            return;
        };
        let position = receiving.snapshot.base.position;
        let log_has_caught_up = position.index <= self.commit_index || self.log.contains(position);
        if log_has_caught_up || matches!(self.role, Role::Leader(_)) {
            self.snapshots.abort_download();
            return self.skip_covered_snapshot(position);
        }
        if position.index <= self.leader_match_index() {
            // The snapshot contradicts entries that the leader has sent meanwhile.
            self.snapshots.abort_download();
            return self.report_ignored_input(None, Ignored::BadSnapshot);
        }
        if let Some(Download { snapshot, .. }) = self.snapshots.receiving.take() {
            self.snapshots.failures = 0;
            self.install_snapshot(snapshot);
        }
    }

    /// Keeps the log instead of installing a snapshot whose last entry is at `position` (§7).
    ///
    /// A snapshot holds only committed entries, so if the log has that entry, the node commits it.
    /// A follower also tells its leader how far the logs match, so that the leader goes back to
    /// sending entries.
    fn skip_covered_snapshot(&mut self, position: LogPosition) {
        if position.index > self.commit_index && self.log.contains(position) {
            self.set_commit_index(position.index);
        }
        let commit = self.commit_index;
        if let Role::Follower(FollowerState { leader: Some(leader), .. }) = &mut self.role {
            // Every leader has all committed entries (§5.4), so the logs match up to there.
            leader.verified = leader.verified.max(commit);
            leader.reply_due = true;
        }
    }

    /// Replaces the whole log by the snapshot (§7).
    fn install_snapshot(&mut self, snapshot: Snapshot) {
        let LogBase { position, timestamp, membership, membership_index } = snapshot.base.clone();
        // The disk still has the old log, which is known to agree with the snapshot only up to the
        // commit index. So no later index counts as durable until the snapshot is written. The
        // receipts of earlier writes must not change that, which is why `outbox` is told too.
        let agreed = self.commit_index;
        self.resolve_proposals_by_snapshot(position);
        self.resolve_membership_change_by_snapshot(position);
        self.log.reset(position, timestamp, agreed);
        self.compacted_terms = CompactedTerms::default();
        self.outbox.truncate_from(agreed.next());

        let members_changed = *self.membership() != membership;
        // A member can be replaced by a node with the same id and another disk, so `disks` records
        // the disk of each peer. The snapshot does not show which members were replaced, so the
        // node forgets all these records and learns them anew.
        self.disks.clear();
        self.configurations = Configurations::new(membership_index, membership, []);
        if members_changed {
            self.emit_membership_event();
        }

        self.events.push(Event::SnapshotInstalled { snapshot: snapshot.id() });
        // Peers can request the snapshot, the next write stores it, and then the state machine
        // restores it.
        self.snapshots.held.push(snapshot.clone());
        self.snapshots.unwritten = Some(snapshot.clone());
        // The caller need not hear of an earlier compaction any more, because storing the snapshot
        // drops those entries anyway.
        self.snapshots.compacted = None;
        self.snapshots.restore = Some(snapshot);

        // The state machine gets the entries up to here from the snapshot, and not one by one.
        self.handed_out = position.index;
        self.set_commit_index(position.index);
        if let Role::Follower(FollowerState { leader: Some(leader), .. }) = &mut self.role {
            leader.verified = leader.verified.max(position.index);
        }
    }
}
