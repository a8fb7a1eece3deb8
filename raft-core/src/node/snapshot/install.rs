//! Receiving a snapshot: from the leader's offer, over the [download](super::download), to a log that
//! begins behind it.

use bytes::Bytes;

use super::download::{Download, Stored};
use crate::configurations::Configurations;
use crate::event::{Event, Ignored};
use crate::message::Message;
use crate::node::Node;
use crate::node::role::{FollowerState, Role};
use crate::node::rollback::CompactedTerms;
use crate::snapshot::{Incoming, LogBase, Snapshot, SnapshotId};
use crate::types::{LogPosition, NodeId};

impl Node {
    /// Handles the leader's offer of a snapshot, which it makes because its log begins after the
    /// end of this one.
    pub(in crate::node) fn on_install_snapshot(&mut self, from: NodeId, snapshot: Snapshot) {
        if matches!(self.role, Role::Leader(_)) || self.leader().is_some_and(|id| id != from) {
            return self.report_ignored_input(Some(from), Ignored::SecondLeader);
        }
        self.on_leader_contact(from);
        if self.contradicts_commit(snapshot.base.position) {
            return self.report_contradiction(from);
        }
        if snapshot.index() <= self.commit_index || self.log.contains(snapshot.base.position) {
            return self.skip_covered_snapshot(snapshot.base.position);
        }
        if snapshot.index() <= self.leader_match_index() {
            // It contradicts entries that this leader has sent.
            return self.report_ignored_input(Some(from), Ignored::BadSnapshot);
        }
        let (now, id) = (self.now, snapshot.id());
        let timeout = self.config.election_timeout;
        match &mut self.snapshots.receiving {
            Some(receiving) if receiving.snapshot == snapshot => receiving.on_offer(now, from),
            // The content is another one, but the earlier transfer still makes progress, so the
            // node keeps its chunks.
            Some(receiving) if !receiving.is_stalled(now, from) => {}
            Some(_) | None if now < self.snapshots.accepts_from => {}
            Some(_) | None => {
                self.snapshots.abort_download();
                self.snapshots.incoming.push(Incoming::Begin(snapshot.clone()));
                self.snapshots.receiving = Some(Download::new(snapshot, from, now, timeout));
                self.events.push(Event::SnapshotDownloadStarted { snapshot: id, from });
            }
        }
    }

    pub(super) fn request_chunk(&mut self) {
        let (now, commit) = (self.now, self.commit_index);
        if self.snapshots.receiving.as_ref().is_some_and(|it| it.snapshot.index() <= commit) {
            return self.snapshots.abort_download(); // The log has reached that index without the snapshot.
        }
        // At most two: an acknowledgement, and its repetition for a gap.
        while let Some(receiving) = &mut self.snapshots.receiving
            && let Some(offset) = receiving.poll_request(now)
        {
            let (to, snapshot) = (receiving.source(), receiving.snapshot.id());
            self.send(to, Message::SnapshotRequest { snapshot, offset });
        }
    }

    /// Handles a chunk, or the answer that the snapshot is gone.
    pub(in crate::node) fn on_snapshot_chunk(
        &mut self,
        from: NodeId,
        id: SnapshotId,
        offset: u64,
        bytes: Option<Bytes>,
    ) {
        let expected = |receiving: &&mut Download| {
            receiving.snapshot.id() == id && (bytes.is_some() || receiving.waits_for(offset))
        };
        let Some(receiving) = self.snapshots.receiving.as_mut().filter(expected) else {
            return self.report_ignored_input(Some(from), Ignored::StaleSnapshot);
        };
        let Some(bytes) = bytes else {
            // The snapshot is gone. The leader has another one, and will offer it.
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
        let has_id = |receiving: &&mut Download| receiving.snapshot.id() == id;
        let Some(receiving) = self.snapshots.receiving.as_mut().filter(has_id) else {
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
    /// itself.
    fn install_received_snapshot(&mut self) {
        let Some(position) = self.snapshots.receiving.as_ref().map(|it| it.snapshot.base.position)
        else {
            return;
        };
        let overtaken = position.index <= self.commit_index || self.log.contains(position);
        if overtaken || matches!(self.role, Role::Leader(_)) {
            self.snapshots.abort_download();
            return self.skip_covered_snapshot(position);
        }
        if position.index <= self.leader_match_index() {
            // It contradicts entries that the leader has sent meanwhile.
            self.snapshots.abort_download();
            return self.report_ignored_input(None, Ignored::BadSnapshot);
        }
        if let Some(Download { snapshot, .. }) = self.snapshots.receiving.take() {
            self.snapshots.failures = 0;
            self.install_snapshot(snapshot);
        }
    }

    /// Keeps the log, because it contains all entries of the snapshot. These are committed, so the
    /// log is right up to there (§7: entries that follow are retained).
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
        let agreed = self.commit_index;
        self.resolve_proposals_by_snapshot(position);
        self.resolve_membership_change_by_snapshot(position);
        self.log.reset(position, timestamp, agreed);
        self.compacted_terms = CompactedTerms::default();
        self.outbox.truncate_from(agreed.next());
        let changed = *self.membership() != membership;
        // The snapshot does not show which members were replaced meanwhile. As after a start, the
        // first disk epoch heard of each counts.
        self.disks.clear();
        self.configurations = Configurations::new(membership_index, membership, []);
        if changed {
            self.emit_membership_event();
        }
        self.events.push(Event::SnapshotInstalled { snapshot: snapshot.id() });
        self.snapshots.held.push(snapshot.clone());
        self.snapshots.unwritten = Some(snapshot.clone());
        self.snapshots.compacted = None; // Storing the snapshot drops more of the log.
        self.snapshots.restore = Some(snapshot);
        self.handed_out = position.index;
        self.set_commit_index(position.index);
        if let Role::Follower(FollowerState { leader: Some(leader), .. }) = &mut self.role {
            leader.verified = leader.verified.max(position.index);
        }
    }
}
