//! The invariants of one node's state. Each step is checked against the node's state before it, all
//! disks, and everything that is known to be committed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use raft_core::{
    DirectoryId, DiskEpoch, LogIndex, LogPosition, Membership, Node, NodeId, RoleKind, Status, Term,
};

use super::Checker;
use crate::member::{Member, live_member_disk};
use crate::spec::{Cause, STEPS_BETWEEN_AUDITS, is_quorum};
use crate::storage::Storage;
use crate::storage::durable::Durable;

/// The state of a node after its last step in this boot.
pub(super) struct ObservedState {
    role: RoleKind,
    term: Term,
    voted_for: Option<NodeId>,
    commit: LogIndex,
    applied: LogIndex,
    durable: LogIndex,
    base: LogPosition,
    /// The whole log, including compacted entries.
    log: Vec<LogPosition>,
    /// As a leader: how many of the entries committed in earlier terms were found in its log.
    complete: usize,
    /// As a leader: the match index of each peer, and the disk epoch in which it last fell.
    matches: Vec<(NodeId, LogIndex, DiskEpoch)>,
    membership_index: LogIndex,
    membership: Membership,
    /// As a leader: whether a configuration without its vote is committed.
    removed: bool,
    steps: u64,
    pub(super) handed_out: LogIndex,
    /// The index ranges that a snapshot replaced before the node handed their entries out. The node
    /// cannot know the fate of its proposals there.
    pub(super) hidden: Vec<(LogIndex, LogIndex)>,
    /// The proposals and membership changes that the node took in this boot and whose outcome it has
    /// not reported.
    pub(super) open: BTreeSet<LogPosition>,
}

impl ObservedState {
    /// The state of a starting node. Its first step fills in the rest.
    pub(super) fn at_boot(status: &Status) -> Self {
        Self {
            role: status.role,
            term: status.term,
            voted_for: status.voted_for,
            commit: LogIndex(0),
            applied: status.applied,
            durable: LogIndex(0),
            base: LogPosition::ZERO,
            log: Vec::new(),
            complete: 0,
            matches: Vec::new(),
            membership_index: status.membership_index,
            membership: status.membership.clone(),
            removed: false,
            steps: 0,
            handed_out: status.applied,
            hidden: Vec::new(),
            open: BTreeSet::new(),
        }
    }

    /// Whether the fate of a proposal at these indexes may be unknown on this node: a snapshot has
    /// them, or the node is no member any more.
    pub(super) fn may_have_unknown_outcome(
        &self,
        id: NodeId,
        indexes: RangeInclusive<LogIndex>,
    ) -> bool {
        let has_left = self.membership_index <= self.commit && !self.membership.contains(id);
        has_left
            || self.hidden.iter().any(|(from, to)| from <= indexes.end() && indexes.start() <= to)
    }
}

fn to_usize(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("a small log")
}

/// Whether the disk holds this entry, or may have lost it.
fn has_or_may_have_lost_entry(disk: &Durable, position: LogPosition) -> bool {
    let lost = disk.lost >= position && disk.lost.index >= position.index;
    disk.holds(position) || lost
}

/// The position at `index` of a whole log; index 0 has the position `0@0`.
fn position_at(log: &[LogPosition], index: LogIndex) -> Option<LogPosition> {
    let Some(place) = to_usize(index).checked_sub(1) else { return Some(LogPosition::ZERO) };
    log.get(place).copied()
}

impl Checker {
    /// Checks the state of a node after a step.
    pub(super) fn check_node(
        &mut self,
        members: &BTreeMap<NodeId, Member<impl Storage>>,
        id: NodeId,
        status: &Status,
        cause: &Cause,
    ) {
        let member = &members[&id];
        let node = member.node.as_ref().expect("a node that moves runs");
        self.check_indexes(id, status);
        let before = self.last_seen[&id].log.len();
        let kept = self.check_log(node, id, status);
        let seen = &self.last_seen[&id];
        if kept < before.max(seen.log.len()) || seen.durable != status.durable {
            let durable = position_at(&seen.log, status.durable);
            let there = durable.is_some_and(|it| member.disk.durable().holds(it));
            assert!(there, "{id}: {} is not durable", status.durable);
        }
        // A commit needs a majority of the members before the step: a new configuration is appended
        // only after the commit that allows it.
        self.check_commit(members, id, status);
        if status.role == RoleKind::Leader {
            self.check_leader((id, member.directory), status, kept == before);
            self.check_match_indexes(members, id, status);
        }
        self.check_step_down_rules(id, status, cause);
        let seen = self.last_seen.get_mut(&id).expect("looked at just now");
        (seen.role, seen.term, seen.voted_for) = (status.role, status.term, status.voted_for);
        (seen.commit, seen.applied, seen.durable) = (status.commit, status.applied, status.durable);
        if seen.membership_index != status.membership_index || seen.membership != status.membership
        {
            seen.membership_index = status.membership_index;
            seen.membership = status.membership.clone();
        }
    }

    fn check_indexes(&self, id: NodeId, status: &Status) {
        let seen = &self.last_seen[&id];
        assert!(status.term >= seen.term, "{id}: the term fell");
        assert!(status.commit >= seen.commit, "{id}: the commit index fell");
        assert!(status.applied >= seen.applied, "{id}: the applied index fell");
        assert!(status.commit <= status.last.index, "{id}: committed beyond the log");
        assert!(status.applied <= status.commit, "{id}: applied before it was committed");
        assert!(status.applied <= seen.handed_out, "{id}: applied before it was handed out");
        assert!(status.durable <= status.last.index, "{id}: durable beyond the log");
        if seen.term == status.term && seen.voted_for.is_some() {
            assert_eq!(seen.voted_for, status.voted_for, "{id}: a second vote in one term");
        }
    }

    /// Log Matching: every new entry equals the entry at this position on all other nodes, and
    /// follows the same predecessor. Returns how many entries of the earlier log are still there.
    fn check_log(&mut self, node: &Node, id: NodeId, status: &Status) -> usize {
        let Self { last_seen, entries, committed, .. } = self;
        let seen = last_seen.get_mut(&id).expect("looked at just now");
        seen.steps += 1;
        let (base, last) = (to_usize(status.base.index), to_usize(status.last.index));
        if status.base != seen.base {
            assert!(base <= committed.len(), "{id}: compacted beyond what is committed");
            let below = base.checked_sub(1).map(|place| committed[place].position());
            let below = below.unwrap_or(LogPosition::ZERO);
            assert_eq!(below, status.base, "{id}: the log stands on something else");
            seen.base = status.base;
        }
        // Compacted entries were committed, so `committed` has them.
        let entry = |index: usize| node.entry(LogIndex(index as u64)).expect("a log has no gap");
        let now = |index: usize| {
            if index <= base { committed[index - 1].position() } else { entry(index).position() }
        };
        let mut kept = seen.log.len().min(last);
        while kept > 0 && seen.log[kept - 1] != now(kept) {
            kept -= 1;
        }
        assert!(kept >= to_usize(seen.commit), "{id}: a committed entry is gone");
        seen.log.truncate(kept);
        let audit = seen.steps.is_multiple_of(STEPS_BETWEEN_AUDITS);
        let first = if audit { base + 1 } else { base.max(kept) + 1 };
        for index in kept + 1..=base {
            seen.log.push(now(index));
        }
        let mut prev = first.checked_sub(2).map_or(Term(0), |place| seen.log[place].term);
        for index in first..=last {
            let entry = entry(index);
            let position = entry.position();
            let said = entries.entry(position).or_insert_with(|| (entry.clone(), prev));
            assert!(said.0 == *entry && said.1 == prev, "Log Matching: {id} has another {entry}");
            prev = entry.term;
            if index > seen.log.len() {
                seen.log.push(position);
            }
            assert_eq!(seen.log[index - 1], position, "{id}: {entry} was changed");
        }
        assert_eq!(seen.log.last().copied().unwrap_or_default(), status.last, "{id}: another end");
        kept
    }

    /// All nodes agree on the committed entries, and a majority has them on disk.
    fn check_commit(
        &mut self,
        members: &BTreeMap<NodeId, Member<impl Storage>>,
        id: NodeId,
        status: &Status,
    ) {
        let seen = &self.last_seen[&id];
        if seen.commit == status.commit {
            return;
        }
        let node = members[&id].node.as_ref().expect("a node that moves runs");
        for index in (seen.commit.0 + 1..=status.commit.0).map(LogIndex) {
            let here = position_at(&seen.log, index).expect("committed is in the log");
            if let Some(chosen) = self.committed_position(index) {
                assert_eq!(chosen, here, "State Machine Safety: {id} at {index}");
                continue;
            }
            let entry = node.entry(index);
            let entry = entry
                .unwrap_or_else(|| panic!("{id} has a snapshot of what is not committed: {index}"));
            // A disk that lost the entry still counts: its node votes for no log that lacks it. A
            // node that is gone for good votes for no log at all.
            let on_disk = |id: &NodeId| {
                self.is_on_member_disk(members, &seen.membership, *id, |it| {
                    has_or_may_have_lost_entry(it, entry.position())
                })
            };
            let have = seen.membership.nodes().filter(on_disk).collect();
            assert!(
                is_quorum(&seen.membership, &have),
                "committed without a durable majority: {entry} by {id}"
            );
            assert!(!self.dead.contains(&entry.position()), "committed after all: {entry}");
            self.committed.push(entry.clone());
            self.committed_in.push(status.term);
        }
    }

    fn check_leader(
        &mut self,
        leader: (NodeId, Option<DirectoryId>),
        status: &Status,
        append_only: bool,
    ) {
        let first = *self.leaders.entry(status.term).or_insert(leader);
        assert_eq!(first, leader, "Election Safety: two leaders in term {}", status.term);
        let id = leader.0;
        let seen = self.last_seen.get_mut(&id).expect("looked at just now");
        let led = seen.role == RoleKind::Leader && seen.term == status.term;
        if !led {
            (seen.complete, seen.matches) = (0, Vec::new());
        }
        let earlier = self.committed_in.partition_point(|&term| term < status.term);
        for (place, entry) in self.committed[..earlier].iter().enumerate().skip(seen.complete) {
            let chosen = entry.position();
            assert_eq!(seen.log.get(place), Some(&chosen), "Leader Completeness: {id}");
        }
        seen.complete = seen.complete.max(earlier);
        assert!(!led || append_only, "Leader Append-Only: {id}");
        if led && seen.membership_index != status.membership_index {
            self.configurations += 1;
            check_quorums_overlap(&seen.membership, &status.membership);
        }
    }

    /// Within its term a leader steps down only when its timer says so, or when a configuration
    /// without its vote is committed, and then it must (thesis §4.2.2). Any leader ends a committed
    /// joint phase at once (§6). Both require that an entry of the leader's own term is committed.
    fn check_step_down_rules(&mut self, id: NodeId, status: &Status, cause: &Cause) {
        let seen = self.last_seen.get_mut(&id).expect("looked at just now");
        let (commit, led) = (status.commit, seen.role == RoleKind::Leader);
        let of_term = position_at(&seen.log, commit).is_some_and(|last| last.term == status.term);
        let without_it = |at: LogIndex, membership: &Membership| {
            of_term && at <= commit && !membership.is_joint() && !membership.is_voter(id)
        };
        // The step that commits a configuration may append the next one.
        seen.removed = led && seen.term == status.term && seen.removed
            || led && without_it(seen.membership_index, &seen.membership)
            || without_it(status.membership_index, &status.membership);
        if status.role != RoleKind::Leader {
            let gave_up = led && seen.term == status.term;
            let reason = seen.removed || matches!(cause, Cause::Timer);
            assert!(!gave_up || reason, "{id} gives up leadership for no reason");
            return;
        }
        let joint = of_term && status.membership_index <= commit && status.membership.is_joint();
        assert!(!joint, "{id} goes on with a joint phase that is committed");
        let leads_on = seen.removed && matches!(cause, Cause::Poll);
        assert!(!leads_on, "{id} leads on, although it was removed");
    }

    /// The match index of a peer never exceeds the entries on the peer's disk. It never falls,
    /// unless the peer has come back with another disk.
    fn check_match_indexes(
        &mut self,
        members: &BTreeMap<NodeId, Member<impl Storage>>,
        id: NodeId,
        status: &Status,
    ) {
        let ObservedState { matches, log, .. } =
            self.last_seen.get_mut(&id).expect("looked at just now");
        // The leader forgets removed members: if their numbers come back, they count from zero.
        matches.retain(|(peer, ..)| status.membership.contains(*peer));
        for peer in &status.peers {
            assert!(peer.match_index < peer.next_index, "match below next: {id} of {}", peer.id);
            assert!(peer.next_index <= status.last.index.next(), "next beyond the log: {id}");
            let disk = live_member_disk(members, &status.membership, peer.id);
            let disk_epoch = disk.map_or(DiskEpoch(0), |it| it.disk_epoch);
            match matches.iter_mut().find(|(known, ..)| *known == peer.id) {
                Some(known) => {
                    // A node with another directory has taken the number of this member.
                    let is_replaced = disk.is_none() && members.contains_key(&peer.id);
                    // The leader learns of another disk later than this checker: its match index
                    // may fall once for each.
                    if peer.match_index < known.1 && !is_replaced {
                        let repaired = disk_epoch > known.2;
                        assert!(repaired, "the match index of {} fell at {id}", peer.id);
                        known.2 = disk_epoch;
                    }
                    known.1 = peer.match_index;
                }
                // The peer's acknowledgement from an earlier disk may still be on its way.
                None if status.membership.contains(peer.id) => {
                    matches.push((peer.id, peer.match_index, DiskEpoch(0)));
                }
                None => {}
            }
            let matching = position_at(log, peer.match_index).expect("it matches within the log");
            // Once the peer knows a newer term, its log may change without the knowledge of a
            // deposed leader.
            if let Some(disk) = disk.filter(|disk| disk.hard_state.term == status.term) {
                let had = has_or_may_have_lost_entry(disk, matching);
                assert!(had, "match beyond the disk: {id} of {}", peer.id);
            }
        }
    }
}

/// Any two majorities of consecutive configurations must share a node (thesis §4.1).
fn check_quorums_overlap(before: &Membership, after: &Membership) {
    let mut all: Vec<NodeId> = before.nodes().chain(after.nodes()).collect();
    all.sort_unstable();
    all.dedup();
    for side in 0..1_u32 << all.len() {
        let on_side = |id: NodeId| {
            let place = all.iter().position(|&other| other == id).expect("one of all");
            side & (1 << place) != 0
        };
        let disjoint = before.is_quorum(on_side) && after.is_quorum(|id| !on_side(id));
        assert!(!disjoint, "disjoint majorities: {before} and {after}");
    }
}
