//! The rules of `raft-core` for admission, addresses and bootstrap, between simulated nodes. A
//! refused node cannot send anything to the node that refused it. The handshake of `raft-grpc`,
//! which applies these rules, does not run here but in `raft-testkit`.
//!
//! Messages of senders that do not exist pass, because they must be harmless even so.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::transport::{Admission, AdmissionError, Contact, Contacts};
use raft_core::{
    DirectoryId, Entry, Event, GroupId, Instant, LogPosition, Membership, NodeId, Payload, RoleKind,
};

use super::{SimEvent, Simulation};
use crate::kinds::Kind;
use crate::machine::Workload;
use crate::storage::Storage;

/// A node's side of its connections.
pub(super) struct Endpoint {
    admission: Admission,
    contacts: Contacts,
    /// The connected nodes, each with its boot and its directory.
    callers: BTreeMap<NodeId, (u64, Option<DirectoryId>)>,
    /// The nodes whose last hello had an empty log.
    empty_peers: BTreeSet<NodeId>,
    /// How often in a row each node was not found.
    failures: BTreeMap<NodeId, usize>,
}

/// The address of a node and its configuration by operators, which outlive the node.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeSetup {
    pub(super) address: String,
    /// Its file of addresses.
    pub(super) remembered: BTreeMap<NodeId, Contact>,
}

impl Endpoint {
    /// Whether the node is an initial member with an empty log.
    pub(super) fn may_bootstrap(&self) -> bool {
        self.admission.is_founder()
    }

    /// Closes all connections to this node.
    pub(super) fn disconnect_all(&mut self) {
        self.callers.clear();
    }
}

impl<W: Workload> Simulation<W> {
    /// Opens the connections of all nodes at their first start. They know each other's addresses.
    pub(super) fn open_endpoints(&mut self) {
        let ids = self.cluster.ids();
        for &id in &ids {
            let address = format!("{id}:1");
            self.setups.insert(id, NodeSetup { address, ..NodeSetup::default() });
        }
        ids.into_iter().for_each(|id| self.open_endpoint(id));
    }

    /// Gives a node that has started a new endpoint, and lets it connect to the others.
    pub(super) fn open_endpoint(&mut self, id: NodeId) {
        let (restored, boot) = {
            let member = &self.cluster.members[&id];
            (member.disk.durable().restored(), member.boots)
        };
        let new = || NodeSetup { address: format!("{id}:{boot}"), ..NodeSetup::default() };
        self.setups.entry(id).or_insert_with(new);
        let member = &self.cluster.members[&id];
        let mut admission = Admission::with_directory(id, member.directory);
        admission.register(GroupId(0), restored.configurations(), restored.is_new());
        if member.joined {
            admission.mark_joined(GroupId(0));
        }
        let configured = self.setups.iter().map(|(&id, setup)| (id, setup.address.clone()));
        let configured = configured.collect();
        let setup = &self.setups[&id];
        let contact = Contact { address: setup.address.clone(), ..Contact::default() };
        let now = self.cluster.now.as_nanos() / 1_000_000;
        let remembered = setup.remembered.clone();
        let contacts = Contacts::new(id, contact, configured, remembered, Some(now));
        let (callers, empty_peers, failures) = Default::default();
        let door = Endpoint { admission, contacts, callers, empty_peers, failures };
        self.doors.insert(id, door);
        self.dial_peers(id, boot);
    }

    /// Lets a node call the other members again and again. An initial member waits for them, and a
    /// leader adds their directories to the log.
    pub(super) fn dial_peers(&mut self, id: NodeId, boot: u64) {
        if !self.cluster.is_up(id) || self.boot_count(id) != boot {
            return;
        }
        let members = self.cluster.node(id).status().membership;
        let others: Vec<NodeId> = members.nodes().filter(|&other| other != id).collect();
        if !self.paused.contains(&id) {
            for &other in others.iter().filter(|_| members.contains(id)) {
                if let Some(why) = self.connect(id, other).filter(AdmissionError::ends_founder)
                    && self.doors[&id].may_bootstrap()
                    && !self.is_outdated_refusal(id, &why)
                {
                    return self.abort_bootstrap(id);
                }
            }
            self.await_bootstrap_peers(id, &members);
            if self.cluster.node(id).role().0 == RoleKind::Leader {
                // The leader that had the addresses may be gone, so operators set them again.
                self.set_member_addresses(id, &members);
                self.record_directory_ids(id, &members);
            }
        }
        let is_alone = others.iter().any(|&other| !self.is_connected(id, other));
        let wait = self.max_election_timeout() / if is_alone { 8 } else { 1 };
        let wait = wait / 2 + self.random_delay(wait / 2);
        self.schedule(wait, SimEvent::Dial(id, boot));
    }

    /// Whether there is a connection for messages from the first node to the second.
    fn is_connected(&self, from: NodeId, to: NodeId) -> bool {
        let caller = self.doors.get(&to).and_then(|door| door.callers.get(&from));
        caller.is_some_and(|&(boot, _)| boot == self.boot_count(from))
    }

    /// Whether a node has a connection from the node with this number and this directory.
    pub(super) fn has_caller(&self, id: NodeId, from: NodeId, of: Option<DirectoryId>) -> bool {
        let caller = self.doors.get(&id).and_then(|door| door.callers.get(&from));
        caller.is_some_and(|&(_, directory)| directory == of)
    }

    /// Whether messages of the first node reach the second.
    pub(super) fn admits(&mut self, from: NodeId, to: NodeId) -> bool {
        if !self.cluster.members.contains_key(&from) {
            return true;
        }
        if self.cluster.is_up(from) && !self.is_connected(from, to) {
            self.connect(from, to);
        }
        // Messages of a process still arrive after its end.
        self.doors.get(&to).is_some_and(|door| door.callers.contains_key(&from))
    }

    /// Opens a connection, if the address of the other node is right and both admit each other.
    /// Returns the reason if the other node refuses.
    fn connect(&mut self, from: NodeId, to: NodeId) -> Option<AdmissionError> {
        let is_there = self.is_running(to) && self.doors.contains_key(&to);
        if self.is_partitioned(from, to) || !is_there {
            return None;
        }
        if self.is_connected(from, to) {
            self.exchange_contacts(from, to);
            return None;
        }
        let directory = |id: NodeId| self.cluster.members[&id].directory;
        let [(theirs, hello), (ours, welcome)] = [from, to].map(|id| {
            let door = &self.doors[&id];
            (door, door.admission.hello(directory(id)))
        });
        let met = |door: &Endpoint, id| door.contacts.all().get(&id).and_then(|it| it.directory);
        let failures = theirs.failures.get(&to).copied().unwrap_or(0);
        let is_found = theirs.contacts.address(to, failures) == Some(&self.setups[&to].address);
        let refused =
            is_found.then(|| ours.admission.admit_inbound(&hello, met(ours, from)).err()).flatten();
        let refuses = || theirs.admission.admit_outbound(&welcome, met(theirs, to)).err();
        let refuses = if is_found && refused.is_none() { refuses() } else { None };
        if !is_found {
            let address = theirs.contacts.address(to, failures).unwrap_or("any address").to_owned();
            self.trace_frequent_event(&(12_u8, from, to), || {
                format!("{from} does not find {to} at {address}")
            });
        }
        if !is_found || refused.is_some() || refuses.is_some() {
            *self.endpoint(from).failures.entry(to).or_default() += 1;
            let told = [(from, to, &refused), (to, from, &refuses)];
            for (who, by, why) in
                told.into_iter().filter_map(|(a, b, why)| Some((a, b, why.as_ref()?)))
            {
                let may_refuse = *why == AdmissionError::Unverified || !self.are_voters([who, by]);
                assert!(may_refuse, "{by} refuses {who}, and both are voters: {why}");
                self.count_fault(Kind::NotAdmitted);
                self.trace_frequent_event(&(11_u8, who, by), || {
                    format!("{by} does not let {who} in: {why}")
                });
            }
            return refused;
        }
        self.exchange_contacts(from, to);
        for (one, other, directory) in [(to, from, hello.directory), (from, to, welcome.directory)]
        {
            self.endpoint(one).contacts.record_directory(other, directory);
        }
        self.endpoint(from).failures.remove(&to);
        let boot = self.boot_count(from);
        let door = self.endpoint(to);
        door.callers.insert(from, (boot, hello.directory));
        if hello.groups.iter().any(|group| group.is_empty) {
            door.empty_peers.insert(from);
        } else {
            door.empty_peers.remove(&from);
        }
        None
    }

    /// Whether the committed configuration and all later ones have these very nodes as voters, and
    /// one of the two nodes has such a configuration, as the winner of an election must.
    fn are_voters(&self, ids: [NodeId; 2]) -> bool {
        let votes = |open: &Membership, id| {
            open.is_voter(id) && open.directory(id) == self.cluster.members[&id].directory
        };
        let open = self.possible_configurations();
        // A handshake knows of a configuration only after the poll that reports it.
        let has_one = |id| self.doors[&id].admission.groups().any(|(_, it)| open.contains(it));
        // One from before a node's removal can have the same members as that after its return.
        let (committed_at, _) = self.committed_configuration();
        let is_recent = |id| self.cluster.node(id).status().membership_index >= committed_at;
        ids.iter().all(|&id| open.iter().all(|open| votes(open, id)))
            && ids.iter().any(|&id| has_one(id) && is_recent(id))
    }

    /// Exchanges the known addresses over a connection, in both directions.
    fn exchange_contacts(&mut self, one: NodeId, other: NodeId) {
        for (from, to) in [(one, other), (other, one)] {
            // Hardly ever is anything new, and a copy of all would take much of a run.
            let known = self.doors[&to].contacts.all();
            let differs = |(id, contact): &(&NodeId, &Contact)| {
                known.get(id).is_none_or(|known| known.version != contact.version)
            };
            let told = self.doors[&from].contacts.all().iter().filter(differs);
            let told: Vec<_> = told.map(|(&id, contact)| (id, contact.clone())).collect();
            self.endpoint(to).contacts.merge(told);
            let contacts = self.doors[&to].contacts.all();
            let remembered = &mut self.setups.entry(to).or_default().remembered;
            if remembered != contacts {
                remembered.clone_from(contacts);
            }
        }
    }

    /// Sets the addresses of members, as an operator does when adding them.
    pub(super) fn set_member_addresses(&mut self, leader: NodeId, members: &Membership) {
        members.nodes().for_each(|id| self.set_address(leader, id));
    }

    pub(super) fn set_address(&mut self, at: NodeId, of: NodeId) {
        if let Some(address) = self.setups.get(&of).map(|setup| setup.address.clone()) {
            self.endpoint(at).contacts.set(of, &address, "");
        }
    }

    pub(super) fn has_address(&self, at: NodeId, of: NodeId) -> bool {
        self.doors[&at].contacts.address(of, 0).is_some()
    }

    fn endpoint(&mut self, id: NodeId) -> &mut Endpoint {
        self.doors.get_mut(&id).unwrap_or_else(|| panic!("{id} has never run"))
    }

    /// Closes these connections: both sides must admit each other again.
    pub(super) fn disconnect(&mut self, links: impl Iterator<Item = (NodeId, NodeId)>) {
        for (from, to) in links {
            if let Some(door) = self.doors.get_mut(&to) {
                door.callers.remove(&from);
            }
        }
    }

    /// Updates the nodes that a node admits, according to the events of its log.
    pub(super) fn update_admission(&mut self, id: NodeId, event: &Event) {
        let status = matches!(event, Event::SnapshotInstalled { .. })
            .then(|| self.cluster.node(id).status());
        let Endpoint { admission, contacts, callers, .. } = self.endpoint(id);
        match (event, status) {
            (Event::MembershipChanged { index, membership }, _) => {
                admission.on_members(GroupId(0), *index, membership);
                callers
                    .retain(|&id, &mut (_, directory)| admission.matches_identity(id, directory));
            }
            (Event::Committed { index }, _) => {
                let left = admission.on_committed(GroupId(0), *index);
                contacts.forget_directories(|id| left.contains(&id));
                if left.is_empty() {
                    return;
                }
                callers.retain(|id, _| !left.contains(id));
            }
            (_, Some(status)) => {
                let (index, members) = (status.membership_index, &status.membership);
                admission.on_snapshot(GroupId(0), index, members);
                callers
                    .retain(|&id, &mut (_, directory)| admission.matches_identity(id, directory));
                contacts.forget_directories(|id| !admission.is_member(id));
            }
            _ => return,
        }
        // Only a handshake records the directory of a node that has become a member again.
        let is_unnamed = |other| {
            admission.groups().any(|(_, it)| it.contains(other) && it.directory(other).is_none())
        };
        let forgotten = contacts.all().iter().filter(|(_, contact)| contact.directory.is_none());
        let unmet = forgotten.map(|(&other, _)| other).filter(|&other| is_unnamed(other));
        let links: Vec<_> = unmet.map(|other| (id, other)).collect();
        self.disconnect(links.into_iter());
    }

    /// Lets an initial member with an empty log campaign only while all others are connected and empty.
    fn await_bootstrap_peers(&mut self, id: NodeId, members: &Membership) {
        let door = &self.doors[&id];
        let is_present = |other| {
            door.empty_peers.contains(&other)
                && self.is_connected(other, id)
                && self.is_running(other)
                && !self.is_partitioned(other, id)
        };
        // Admission takes a log for empty until something is committed.
        let is_empty =
            door.may_bootstrap() && self.cluster.node(id).status().last == LogPosition::ZERO;
        let waits = is_empty && !members.nodes().all(|it| it == id || is_present(it));
        let from = if waits { Instant::FAR_FUTURE } else { Instant::default() };
        self.cluster.campaign_from(id, from);
    }

    /// Adds to these members the directories of those that are connected to this node, and its own
    /// directory as the name of the cluster.
    pub(super) fn with_directory_ids(&self, by: NodeId, members: &Membership) -> Membership {
        let (door, own) = (&self.doors[&by], self.cluster.members[&by].directory);
        let callers = door.callers.iter().map(|(&id, &(_, directory))| (id, directory));
        let known = callers.chain([(by, own)]).filter_map(|(id, directory)| Some((id, directory?)));
        members.named(door.admission.cluster_id(GroupId(0)).or(own), known)
    }

    /// Lets a leader write the directories of the members to the log.
    fn record_directory_ids(&mut self, id: NodeId, members: &Membership) {
        let named = self.with_directory_ids(id, members);
        if named != *members && members.nodes().nth(1).is_some() {
            let expected = Some(self.cluster.node(id).status().membership_index);
            // If the change is refused now, the leader soon tries again.
            if self.cluster.change(id, &named, expected).is_ok() {
                self.count_fault(Kind::Named);
                self.poll_soon(id);
            }
        }
    }

    /// Whether a node may vote: one that joined under an old number may not before the log names
    /// its directory.
    pub(super) fn may_vote(&self, id: NodeId) -> bool {
        let Some(member) = self.cluster.members.get(&id) else { return false };
        let log = member.disk.durable().restored().configurations();
        let newest = log.iter().rev().find(|(_, of)| of.contains(id));
        !member.joined || newest.is_some_and(|(_, of)| of.directory(id) == member.directory)
    }

    /// Makes learners of those target members that may not vote yet.
    pub(super) fn demote_unready_voters(&self, target: Membership) -> Membership {
        let early = target.voters().iter().copied().filter(|&id| !self.may_vote(id));
        let early: Vec<NodeId> = early.filter(|id| self.cluster.members.contains_key(id)).collect();
        early.into_iter().fold(target, |target, id| target.with_learner(id).unwrap_or(target))
    }

    /// Whether this initial member had lost its vote by a committed change, and is a voter again. A
    /// peer that has missed its return rightly refuses it. It then waits for a leader, as in
    /// `raft-grpc`.
    fn is_outdated_refusal(&self, id: NodeId, why: &AdmissionError) -> bool {
        let took_vote =
            |entry: &Entry| matches!(&entry.payload, Payload::Membership(it) if !it.is_voter(id));
        matches!(why, AdmissionError::NonMember | AdmissionError::MustJoin)
            && self.cluster.checker.committed.iter().any(took_vote)
            && self.possible_configurations().iter().all(|open| open.is_voter(id))
    }

    /// Stops a node that was to bootstrap a cluster, and has learnt of an existing one.
    fn abort_bootstrap(&mut self, id: NodeId) {
        let needed = self.possible_configurations().iter().all(|open| open.is_voter(id));
        assert!(!needed, "{id} is a voter, and told to stop because it bootstraps no cluster");
        self.count_fault(Kind::BootstrapAborted);
        self.trace(|| format!("{id} stops: there is a cluster already"));
        self.cluster.stop(id);
        self.destroy_node(id);
    }

    /// Restarts all nodes at other addresses; the operators change all lists of peers.
    pub(super) fn change_all_addresses(&mut self) {
        self.count_fault(Kind::Moved);
        self.trace(|| "all nodes move to other addresses".to_owned());
        let ids = self.cluster.ids();
        let mut addresses: Vec<String> =
            ids.iter().map(|id| self.setups[id].address.clone()).collect();
        if self.random.bool() {
            addresses.rotate_left(1); // Each node takes the old address of another.
        } else {
            addresses.iter_mut().for_each(|address| address.push('0'));
        }
        for (&id, address) in ids.iter().zip(addresses) {
            self.crash(id);
            let setup = self.setups.entry(id).or_default();
            setup.address = address;
            if self.random.u8(..4) == 0 {
                setup.remembered.clear(); // A crash may lose the file, which is not synced.
            }
        }
    }

    /// Starts new nodes that should join, but with lists of peers that make them bootstrap: so many
    /// that they have a majority of their own.
    pub(super) fn bootstrap_rival_cluster(&mut self) {
        let Some(leader) = self.pick_leader() else { return };
        let now = self.cluster.node(leader).status().membership;
        let (others, count) = (now.voters().len() + 1, self.cluster.members.len());
        if now.is_joint() || count + others > super::operators::NODES_MAX {
            return;
        }
        self.count_fault(Kind::BootstrappedBeside);
        self.cluster.checker.disable_spec(); // The specification describes only one cluster.
        let new: Vec<NodeId> = (0..others).map(|_| self.next_node_id()).collect();
        let list = new.iter().fold(now.target(), |list, &id| list.with_voter(id));
        for id in new {
            self.trace(|| format!("{id} is to found a cluster with {list}"));
            let address = format!("{id}:1");
            self.setups.insert(id, NodeSetup { address, ..NodeSetup::default() });
            let drift = self.random_drift();
            self.cluster.add_with_members(id, &list, drift);
            self.open_endpoint(id);
        }
    }
}
