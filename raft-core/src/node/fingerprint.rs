//! A fingerprint of a node's state, which shows whether two nodes will behave the same.

use core::hash::{Hash, Hasher};

use super::Node;

impl Node {
    /// Hashes all state that can influence what this node does from now on: two nodes with the same
    /// hash give the same outputs for the same inputs. The numbers that match a write with its
    /// receipt are left out, so the receipts of one node are not valid for the other.
    ///
    /// The hash includes the clock and all deadlines. To compare nodes regardless of time, call
    /// [`Node::normalize_time`] first.
    pub fn fingerprint(&self, hasher: &mut impl Hasher) {
        // Without `..`, so that a new field cannot be forgotten.
        let Self {
            config,
            configured,
            random,
            now,
            hard_state,
            log,
            configurations,
            role,
            commit_index,
            handed_out,
            applied,
            election_deadline,
            backoff,
            commit_time,
            former_commit_time,
            commit_time_expiry,
            overtaken,
            campaigns_from,
            gave_way,
            sticky_until,
            disk_epoch,
            disks,
            voted_directory,
            cluster,
            lost,
            losses,
            peer_commit,
            compacted_terms,
            // Only the caller reads this field. The node does not act on it.
            contradicted_by: _,
            request_count,
            proposals,
            change,
            reads_taken,
            min_index_reads,
            snapshots,
            outbox,
            read_outcomes,
            proposal_outcomes,
            change_outcomes,
            events,
        } = self;
        (config, configured, random, now, hard_state, configurations, role).hash(hasher);
        log.fingerprint(hasher);
        (commit_index, handed_out, applied).hash(hasher);
        (election_deadline, campaigns_from, gave_way, sticky_until).hash(hasher);
        (disk_epoch, disks, voted_directory, cluster, lost, losses, request_count).hash(hasher);
        (backoff, commit_time, former_commit_time, commit_time_expiry, overtaken).hash(hasher);
        (peer_commit, compacted_terms).hash(hasher);
        (proposals, change, reads_taken, min_index_reads, snapshots).hash(hasher);
        outbox.fingerprint(hasher);
        (read_outcomes, proposal_outcomes, change_outcomes, events).hash(hasher);
    }
}
