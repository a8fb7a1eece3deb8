//! The rules of `raft-core` for admission, addresses and bootstrap, between simulated nodes. A
//! refused node cannot send anything to the node that refused it. The handshake of `raft-grpc`,
//! which applies these rules, does not run here but in `raft-testkit`.
//!
//! Messages of senders that do not exist pass, because they must be harmless even so.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{
    Admission, Contact, Contacts, DirectoryId, Event, Founding, GroupId, Instant, Membership,
    NodeId, NotAdmitted, RoleKind,
};

use super::{Happening, Simulation};
use crate::kinds::Kind;
use crate::machine::Workload;
use crate::storage::Storage;

/// Bootstrap timeout: how long initial members wait for each other, in election timeouts.
const FOUNDING: u32 = 2;
/// Bootstrap timeout of a node that was started without `join` beside a live cluster. It is longer
/// than anything that could keep the node from finding that cluster.
const FOUNDING_BESIDE: u32 = 10_000;

/// A node's side of its connections.
pub(super) struct Door {
    admission: Admission,
    contacts: Contacts,
    founding: Founding,
    /// The connected nodes, each with its life and its directory.
    callers: BTreeMap<NodeId, (u64, Option<DirectoryId>)>,
    /// The nodes that have reported that they bootstrap the cluster, too.
    founders: BTreeSet<NodeId>,
    /// How often in a row each node was not found.
    failures: BTreeMap<NodeId, usize>,
}

/// The address of a node and its configuration by operators, which outlive the node.
#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    pub(super) address: String,
    /// Whether it is configured to bootstrap a cluster beside one that exists.
    pub(super) founds_beside: bool,
    /// Its file of addresses.
    pub(super) remembered: BTreeMap<NodeId, Contact>,
}

impl Door {
    /// Closes all connections to this node.
    pub(super) fn hang_up(&mut self) {
        self.callers.clear();
    }
}

impl<W: Workload> Simulation<W> {
    /// Opens the connections of all nodes at their first start. They know each other's addresses.
    pub(super) fn open_doors(&mut self) {
        let ids = self.cluster.ids();
        for &id in &ids {
            let address = format!("{id}:1");
            self.places.insert(id, Site { address, ..Site::default() });
        }
        ids.into_iter().for_each(|id| self.open_door(id));
    }

    /// Gives a node that has started a new endpoint, and lets it connect to the others.
    pub(super) fn open_door(&mut self, id: NodeId) {
        let (restored, life) = {
            let member = &self.cluster.members[&id];
            (member.disk.durable().restored(), member.lives)
        };
        let new = || Site { address: format!("{id}:{life}"), ..Site::default() };
        self.places.entry(id).or_insert_with(new);
        let member = &self.cluster.members[&id];
        let mut admission = Admission::with_directory(id, member.directory);
        admission.enter(GroupId(0), restored.configurations(), restored.is_new());
        if member.joined {
            admission.mark_joined(GroupId(0));
        }
        let configured = self.places.iter().map(|(&id, place)| (id, place.address.clone()));
        let configured = configured.collect();
        let place = &self.places[&id];
        let contact = Contact { address: place.address.clone(), ..Contact::default() };
        let now = self.cluster.now.as_nanos() / 1_000_000;
        let remembered = place.remembered.clone();
        let contacts = Contacts::new(id, contact, configured, remembered, Some(now));
        let patience = if place.founds_beside { FOUNDING_BESIDE } else { FOUNDING };
        let founding = Founding::new(self.timeout() * patience);
        let (callers, founders, failures) = Default::default();
        let door = Door { admission, contacts, founding, callers, founders, failures };
        self.doors.insert(id, door);
        self.greet(id, life);
    }

    /// Lets a node call the other members again and again. A founder waits for them, and a leader
    /// adds their directories to the log.
    pub(super) fn greet(&mut self, id: NodeId, life: u64) {
        if !self.cluster.is_up(id) || self.life(id) != life {
            return;
        }
        let members = self.cluster.node(id).status().membership;
        let others: Vec<NodeId> = members.nodes().filter(|&other| other != id).collect();
        if !self.paused.contains(&id) {
            for &other in others.iter().filter(|_| members.contains(id)) {
                if self.call(id, other).is_some_and(|why| why.ends_founder())
                    && self.doors[&id].admission.is_founder()
                {
                    return self.end_founder(id);
                }
            }
            self.found(id, &members);
            if self.cluster.node(id).role().0 == RoleKind::Leader {
                // The leader that had the addresses may be gone, so operators set them again.
                self.introduce(id, &members);
                self.name_members(id, &members);
            }
        }
        let is_alone = others.iter().any(|&other| !self.is_connected(id, other));
        let wait = self.timeout() / if is_alone { 8 } else { 1 };
        let wait = wait / 2 + self.up_to(wait / 2);
        self.later(wait, Happening::Greet(id, life));
    }

    /// Whether there is a connection for messages from the first node to the second.
    fn is_connected(&self, from: NodeId, to: NodeId) -> bool {
        let caller = self.doors.get(&to).and_then(|door| door.callers.get(&from));
        caller.is_some_and(|&(life, _)| life == self.life(from))
    }

    /// Whether messages of the first node reach the second.
    pub(super) fn lets_in(&mut self, from: NodeId, to: NodeId) -> bool {
        if !self.cluster.members.contains_key(&from) {
            return true;
        }
        if self.cluster.is_up(from) && !self.is_connected(from, to) {
            self.call(from, to);
        }
        // Messages of a process still arrive after its end.
        self.doors.get(&to).is_some_and(|door| door.callers.contains_key(&from))
    }

    /// Opens a connection, if the address of the other node is right and both admit each other.
    /// Returns the reason if the other node refuses.
    fn call(&mut self, from: NodeId, to: NodeId) -> Option<NotAdmitted> {
        let is_there = self.runs(to) && self.doors.contains_key(&to);
        if self.is_cut(from, to) || !is_there {
            return None;
        }
        if self.is_connected(from, to) {
            self.exchange_contacts(from, to);
            return None;
        }
        let directory = |id: NodeId| self.cluster.members[&id].directory;
        let [(theirs, hello), (ours, welcome)] = [from, to].map(|id| {
            let door = &self.doors[&id];
            (door, door.admission.greeting(directory(id)))
        });
        let met = |door: &Door, id| door.contacts.all().get(&id).and_then(|it| it.directory);
        let failures = theirs.failures.get(&to).copied().unwrap_or(0);
        let is_found = theirs.contacts.address(to, failures) == Some(&self.places[&to].address);
        let refused =
            is_found.then(|| ours.admission.admit(&hello, met(ours, from)).err()).flatten();
        let refuses = || theirs.admission.admit_called(&welcome, met(theirs, to)).err();
        let refuses = if is_found && refused.is_none() { refuses() } else { None };
        if !is_found {
            let address = theirs.contacts.address(to, failures).unwrap_or("any address").to_owned();
            self.note_often(&(12_u8, from, to), || {
                format!("{from} does not find {to} at {address}")
            });
        }
        if !is_found || refused.is_some() || refuses.is_some() {
            *self.door(from).failures.entry(to).or_default() += 1;
            let told = [(from, to, &refused), (to, from, &refuses)];
            for (who, by, why) in
                told.into_iter().filter_map(|(a, b, why)| Some((a, b, why.as_ref()?)))
            {
                let may_refuse = *why == NotAdmitted::NeverMet || !self.are_voters([who, by]);
                assert!(may_refuse, "{by} refuses {who}, and both are voters: {why}");
                self.count(Kind::NotAdmitted);
                self.note_often(&(11_u8, who, by), || format!("{by} does not let {who} in: {why}"));
            }
            return refused;
        }
        self.exchange_contacts(from, to);
        for (one, other, directory) in [(to, from, hello.directory), (from, to, welcome.directory)]
        {
            self.door(one).contacts.note_directory(other, directory);
        }
        self.door(from).failures.remove(&to);
        let life = self.life(from);
        let door = self.door(to);
        door.callers.insert(from, (life, hello.directory));
        if hello.groups.iter().any(|group| group.is_empty) {
            door.founders.insert(from);
        }
        None
    }

    /// Whether the committed configuration and all later ones have these very nodes as voters, and
    /// one of the two nodes has such a configuration, as the winner of an election must.
    fn are_voters(&self, ids: [NodeId; 2]) -> bool {
        let votes = |open: &Membership, id| {
            open.is_voter(id) && open.directory(id) == self.cluster.members[&id].directory
        };
        let open = self.open_configurations();
        ids.iter().all(|&id| open.iter().all(|open| votes(open, id)))
            && ids.iter().any(|&id| open.contains(&self.cluster.node(id).status().membership))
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
            self.door(to).contacts.merge(told);
            let contacts = self.doors[&to].contacts.all();
            let remembered = &mut self.places.entry(to).or_default().remembered;
            if remembered != contacts {
                remembered.clone_from(contacts);
            }
        }
    }

    /// Sets the addresses of members, as an operator does when adding them.
    pub(super) fn introduce(&mut self, leader: NodeId, members: &Membership) {
        for id in members.nodes() {
            if let Some(address) = self.places.get(&id).map(|place| place.address.clone()) {
                self.door(leader).contacts.set(id, &address, "");
            }
        }
    }

    fn door(&mut self, id: NodeId) -> &mut Door {
        self.doors.get_mut(&id).unwrap_or_else(|| panic!("{id} has never run"))
    }

    /// Closes these connections: both sides must admit each other again.
    pub(super) fn hang_up(&mut self, links: impl Iterator<Item = (NodeId, NodeId)>) {
        for (from, to) in links {
            if let Some(door) = self.doors.get_mut(&to) {
                door.callers.remove(&from);
            }
        }
    }

    /// Updates the nodes that a node admits, according to the events of its log.
    pub(super) fn follow_members(&mut self, id: NodeId, event: &Event) {
        let status = matches!(event, Event::SnapshotInstalled { .. })
            .then(|| self.cluster.node(id).status());
        let Door { admission, contacts, callers, .. } = self.door(id);
        match (event, status) {
            (Event::MembershipChanged { index, membership }, _) => {
                admission.on_members(GroupId(0), *index, membership);
                callers.retain(|&id, &mut (_, directory)| admission.may_be(id, directory));
            }
            (Event::Committed { index }, _) => {
                let left = admission.on_committed(GroupId(0), *index);
                contacts.forget_directories(|id| left.contains(&id));
                callers.retain(|id, _| !left.contains(id));
                let back = left.into_iter().filter(|&id| admission.is_member(id));
                let back: Vec<NodeId> = back.collect();
                self.hang_up(back.into_iter().map(|other| (id, other)));
            }
            (_, Some(status)) => {
                let (index, members) = (status.membership_index, &status.membership);
                admission.on_snapshot(GroupId(0), index, members);
                callers.retain(|&id, &mut (_, directory)| admission.may_be(id, directory));
                contacts.forget_directories(|id| !admission.is_member(id));
            }
            _ => {}
        }
    }

    /// Makes an initial member wait for the others at bootstrap, before it campaigns.
    fn found(&mut self, id: NodeId, members: &Membership) {
        let now = self.cluster.clock(id);
        let from = if self.doors[&id].admission.is_founder() {
            let Door { founding, founders, .. } = self.door(id);
            founding.look(now, id, members, |other| founders.contains(&other))
        } else {
            Instant::default()
        };
        self.cluster.campaign_from(id, from);
    }

    /// Adds to these members the directories of those that are connected to this node, and its own
    /// directory as the name of the cluster.
    pub(super) fn named(&self, by: NodeId, members: &Membership) -> Membership {
        let (door, own) = (&self.doors[&by], self.cluster.members[&by].directory);
        let callers = door.callers.iter().map(|(&id, &(_, directory))| (id, directory));
        let known = callers.chain([(by, own)]).filter_map(|(id, directory)| Some((id, directory?)));
        members.named(door.admission.cluster(GroupId(0)).or(own), known)
    }

    /// Lets a leader write the directories of the members to the log.
    fn name_members(&mut self, id: NodeId, members: &Membership) {
        let named = self.named(id, members);
        if named != *members && members.nodes().nth(1).is_some() {
            let expected = Some(self.cluster.node(id).status().membership_index);
            // If the change is refused now, the leader soon tries again.
            if self.cluster.change(id, &named, expected).is_ok() {
                self.count(Kind::Named);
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
    pub(super) fn learners_first(&self, target: Membership) -> Membership {
        let early = target.voters().iter().copied().filter(|&id| !self.may_vote(id));
        let early: Vec<NodeId> = early.filter(|id| self.cluster.members.contains_key(id)).collect();
        early.into_iter().fold(target, |target, id| target.with_learner(id).unwrap_or(target))
    }

    /// Stops a node that was to bootstrap a cluster, and has learnt of an existing one.
    fn end_founder(&mut self, id: NodeId) {
        let needed = self.open_configurations().iter().all(|open| open.is_voter(id));
        assert!(!needed, "{id} is a voter, and told to stop because it founds no cluster");
        self.count(Kind::FounderEnded);
        self.note(|| format!("{id} stops: there is a cluster already"));
        self.cluster.stop(id);
        self.lose(id);
    }

    /// Restarts all nodes at other addresses; the operators change all lists of peers.
    pub(super) fn move_all(&mut self) {
        self.count(Kind::Moved);
        self.note(|| "all nodes move to other addresses".to_owned());
        let ids = self.cluster.ids();
        let mut addresses: Vec<String> =
            ids.iter().map(|id| self.places[id].address.clone()).collect();
        if self.random.bool() {
            addresses.rotate_left(1); // Each node takes the old address of another.
        } else {
            addresses.iter_mut().for_each(|address| address.push('0'));
        }
        for (&id, address) in ids.iter().zip(addresses) {
            self.crash(id);
            let place = self.places.entry(id).or_default();
            place.address = address;
            if self.random.u8(..4) == 0 {
                place.remembered.clear(); // A crash may lose the file, which is not synced.
            }
        }
    }

    /// Starts new nodes that should join, but with lists of peers that make them bootstrap: so many
    /// that they have a majority of their own.
    pub(super) fn found_beside(&mut self) {
        let Some(leader) = self.leader() else { return };
        let now = self.cluster.node(leader).status().membership;
        let (others, count) = (now.voters().len() + 1, self.cluster.members.len());
        if now.is_joint() || count + others > super::operators::NODES_MAX {
            return;
        }
        self.count(Kind::FoundedBeside);
        self.cluster.checker.forgo_spec(); // The specification describes only one cluster.
        let new: Vec<NodeId> = (0..others).map(|_| self.next_number()).collect();
        let list = new.iter().fold(now.target(), |list, &id| list.with_voter(id));
        for id in new {
            self.note(|| format!("{id} is to found a cluster with {list}"));
            let address = format!("{id}:1");
            self.places.insert(id, Site { address, founds_beside: true, ..Site::default() });
            let drift = self.drift();
            self.cluster.add_told(id, &list, drift);
            self.open_door(id);
        }
    }
}
