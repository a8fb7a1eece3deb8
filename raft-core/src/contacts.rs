//! The address book of the members. A member keeps its [`NodeId`], but its address may change. So
//! every node announces its own address when it starts, and all nodes exchange the addresses that
//! they know.
//!
//! A *contact* is what the book holds about one node. Each contact has a *version*. Of two contacts
//! for the same node, the one with the greater version wins.
//!
//! A node announces itself with the time of its start as the version. If the node later hears of a
//! greater version of its own contact, it announces a version above that. So in the end, what a
//! node says about itself wins over what others say about it.
//!
//! The address book does not decide who is a member. [`Admission`](crate::transport::Admission)
//! does that in each handshake, so a wrong address normally costs only a refused handshake.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::types::{DirectoryId, NodeId};

/// The version of a contact that nobody has announced: its address comes from a configuration.
const UNANNOUNCED: u64 = 0;

/// Address book entry: the address and the metadata of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// The address at which peers call the member.
    pub address: String,
    /// Member metadata: data that the member announces to the others, such as the address for its
    /// clients.
    pub metadata: String,
    /// The version of `address` and `metadata`; 0 if nobody has announced them.
    pub version: u64,
    /// The random id of the data directory with which the member ran at its last successful
    /// handshake. [`Admission::admit_inbound`](crate::transport::Admission::admit_inbound) uses it
    /// to notice that the member has lost its disk. It is not sent to other nodes.
    pub directory: Option<DirectoryId>,
}

/// Address book: the addresses that a node knows.
#[derive(Clone, Debug)]
pub struct Contacts {
    own: NodeId,
    /// The contact of each known node, this node included. Its address is the *last known* one.
    entries: BTreeMap<NodeId, Contact>,
    /// The addresses in the node's configuration.
    configured: BTreeMap<NodeId, String>,
    /// For some nodes, an address that conflicts with the last known address. Calls try it too,
    /// because the last known address may lead to a retired machine that still runs with the same
    /// node id.
    alternatives: BTreeMap<NodeId, String>,
}

impl Contacts {
    /// The most contacts that a node keeps; no cluster has as many members.
    pub const MAX: usize = 1024;

    /// Builds the address book of the node `own` from three sources:
    ///
    /// - `contact` is the node's own contact. Its version is ignored.
    /// - `remembered` are the contacts that the node stored before its restart.
    /// - `configured` are the addresses in the node's configuration. They do not replace a
    ///   remembered address that was announced.
    ///
    /// If the node announces its own contact, `now_ms` is the wall clock in milliseconds since the
    /// epoch. That time becomes the version, which is then newer than earlier announcements even if
    /// nothing was remembered. With `None` the node announces nothing, and its contact keeps the
    /// remembered version.
    #[must_use]
    pub fn new(
        own: NodeId,
        contact: Contact,
        configured: BTreeMap<NodeId, String>,
        remembered: BTreeMap<NodeId, Contact>,
        now_ms: Option<u64>,
    ) -> Self {
        let mut entries = remembered;
        for (&id, address) in &configured {
            let entry = entries.entry(id).or_default();
            if entry.version == UNANNOUNCED {
                entry.address.clone_from(address);
            }
        }

        let remembered_version = entries.get(&own).map_or(UNANNOUNCED, |entry| entry.version);
        let version = match now_ms {
            // Even if the clock was set back, this announcement must be newer than the last one.
            Some(now_ms) => now_ms.max(remembered_version.saturating_add(1)),
            None => remembered_version,
        };
        entries.insert(own, Contact { version, ..contact });
        Self { own, entries, configured, alternatives: BTreeMap::new() }
    }

    /// All known nodes, members or not.
    #[must_use]
    pub const fn all(&self) -> &BTreeMap<NodeId, Contact> {
        &self.entries
    }

    /// The address at which to call the node `id`, after `failures` calls in a row have failed.
    ///
    /// The last known address may be outdated. For example, after a move of the whole cluster only
    /// the configuration has the new addresses. So the calls go through a cycle of four: the last
    /// known address, the configured address, the last known address again, and the alternative
    /// address.
    #[must_use]
    pub fn address(&self, id: NodeId, failures: usize) -> Option<&str> {
        let last_known = self.entries.get(&id).map(|entry| &entry.address);
        let configured = self.configured.get(&id);
        let alternative = self.alternatives.get(&id);
        // A node may have no configured or no alternative address. Then the other of the two stands
        // in for it, or else the last known address.
        let address = match failures % 4 {
            1 => configured.or(alternative).or(last_known),
            3 => alternative.or(configured).or(last_known),
            _ => last_known,
        };
        address.map(String::as_str)
    }

    /// Notes that the node `id` has answered a call at the address `there`, which becomes its last
    /// known address. The replaced address becomes the alternative. Returns whether the contact
    /// changed.
    ///
    /// `before` is the address that was the last known one when the call began. If the book has
    /// learned another address during the call, that address stays.
    pub fn update_address(&mut self, id: NodeId, before: &str, there: &str) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        if entry.address != before || before == there {
            return false;
        }
        let replaced = core::mem::replace(&mut entry.address, there.to_owned());
        self.alternatives.insert(id, replaced);
        true
    }

    /// Sets a node's address and metadata at the request of an operator. An empty `metadata` keeps
    /// the known metadata. The new contact holds until that node announces a newer one. A request
    /// for this node's own contact is ignored. Returns whether the contact changed.
    pub fn set(&mut self, id: NodeId, address: &str, metadata: &str) -> bool {
        let known = self.entries.get(&id).cloned().unwrap_or_default();
        let metadata =
            if metadata.is_empty() { known.metadata.clone() } else { metadata.to_owned() };
        let is_unchanged = known.address == address && known.metadata == metadata;
        if id == self.own || is_unchanged {
            return false;
        }
        let version = known.version.saturating_add(1);
        self.entries
            .insert(id, Contact { address: address.to_owned(), metadata, version, ..known });
        true
    }

    /// Merges the contacts that a peer has `told`: takes over each contact that is unknown here, or
    /// has a newer version. Returns whether any contact changed.
    pub fn merge(&mut self, told: Vec<(NodeId, Contact)>) -> bool {
        let mut changed = false;
        for (id, contact) in told {
            let is_changed = self.merge_one(id, contact);
            changed |= is_changed;
        }
        changed
    }

    /// Merges what a peer has `told` about the node `id`. Returns whether the contact changed.
    fn merge_one(&mut self, id: NodeId, told: Contact) -> bool {
        let Some(known) = self.entries.get_mut(&id) else {
            // The node is new to this book.
            if self.entries.len() >= Self::MAX {
                return false;
            }
            self.entries.insert(id, Contact { directory: None, ..told });
            return true;
        };

        match told.version.cmp(&known.version) {
            Ordering::Less => false,
            Ordering::Equal => {
                // Either address may be right, so the peer's address becomes the alternative. An
                // address from another node's configuration is left out, because it may be meant
                // only for that node.
                if told.version != UNANNOUNCED && told.address != known.address {
                    self.alternatives.insert(id, told.address);
                }
                false
            }
            Ordering::Greater if id == self.own => {
                // This node's clock may have been ahead at an earlier start. The node knows its own
                // address best, so it keeps the address and outbids the peer's version.
                known.version = told.version.saturating_add(1);
                true
            }
            Ordering::Greater => {
                *known = Contact { directory: known.directory, ..told };
                true
            }
        }
    }

    /// Records the address that the node `id` has announced for itself in a successful handshake.
    /// If the book has another address for that node, the announced address becomes the
    /// alternative. So it is tried even if its version has lost in [`merge`](Self::merge).
    pub fn record_address(&mut self, id: NodeId, address: &str) {
        let Some(known) = self.entries.get(&id) else { return };
        if known.address != address {
            self.alternatives.insert(id, address.to_owned());
        }
    }

    /// Records the metadata that the node `id` has sent about itself. Returns whether the contact
    /// changed.
    ///
    /// [`merge`](Self::merge) alone could miss new metadata: a node that restarts without
    /// announcing an address keeps its old version. So this method compares no versions.
    pub fn record_metadata(&mut self, id: NodeId, metadata: &str) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        if id == self.own || entry.metadata == metadata {
            return false;
        }
        metadata.clone_into(&mut entry.metadata);
        true
    }

    /// Records the id of the data directory that the node `id` has shown in a successful handshake.
    /// Returns whether the contact changed.
    pub fn record_directory(&mut self, id: NodeId, directory: Option<DirectoryId>) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        let changed = entry.directory != directory;
        entry.directory = directory;
        changed
    }

    /// Forgets the data directory of each node that `which` selects, so that the node may come back
    /// with a new directory, as after its removal from the cluster. Returns whether any contact
    /// changed.
    pub fn forget_directories(&mut self, which: impl Fn(NodeId) -> bool) -> bool {
        let mut changed = false;
        for (&id, entry) in &mut self.entries {
            if which(id) && entry.directory.is_some() {
                entry.directory = None;
                changed = true;
            }
        }
        changed
    }
}
