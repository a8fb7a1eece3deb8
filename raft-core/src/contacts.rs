//! The address book of the members. A member's number, its [`NodeId`], identifies it; its address
//! may change. Every node announces its own address when it starts, and all nodes exchange the
//! addresses that they know.
//!
//! Each contact has a *version*, and the greatest one wins. A node announces itself with the time
//! of its start as the version, and raises that above any version of its contact that it hears of.
//! So a member's own announcement takes precedence over what others say. An address that only
//! comes from a node's configuration has version 0.
//!
//! Addresses do not decide [who is a member](crate::transport::Admission): a wrong address only
//! costs a refused handshake.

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
    /// Its address.
    pub address: String,
    /// Member metadata: data that the member announces to the others, such as the address for its
    /// clients.
    pub metadata: String,
    /// The version of this data; nodes keep the greatest.
    pub version: u64,
    /// The id of the member's data directory at its last successful handshake, for
    /// [`Admission::admit_inbound`](crate::transport::Admission::admit_inbound). It is not sent to
    /// other nodes.
    pub directory: Option<DirectoryId>,
}

/// Address book: the addresses that a node knows.
#[derive(Clone, Debug)]
pub struct Contacts {
    own: NodeId,
    entries: BTreeMap<NodeId, Contact>,
    /// The addresses in the node's configuration.
    configured: BTreeMap<NodeId, String>,
    /// A second address to try for a node, which has lost against the one in `entries`. It may be
    /// the right one all the same: a retired machine with the same number can announce a newer
    /// version, or answer at the configured address.
    alternatives: BTreeMap<NodeId, String>,
}

impl Contacts {
    /// The most contacts that a node keeps; no cluster has as many members.
    pub const MAX: usize = 1024;

    /// Merges the contacts that the node `remembered` from its last run, the `configured` addresses
    /// of nodes for which it has learned no other, and the node's own `contact`.
    ///
    /// To announce the own contact, pass `now_ms`, the milliseconds since the epoch. The time
    /// becomes the version, so that it is newer than all earlier announcements even if nothing was
    /// remembered.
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

    /// The address at which to call a node after this many failures in a row: alternately its last
    /// known address and another one, which is the configured one or one that a peer knows. After a
    /// move of the whole cluster, only the configuration has the new addresses.
    #[must_use]
    pub fn address(&self, id: NodeId, failures: usize) -> Option<&str> {
        let last_known = self.entries.get(&id).map(|entry| &entry.address);
        let configured = self.configured.get(&id);
        let alternative = self.alternatives.get(&id);
        let address = match failures % 4 {
            1 => configured.or(alternative).or(last_known),
            3 => alternative.or(configured).or(last_known),
            _ => last_known,
        };
        address.map(String::as_str)
    }

    /// Updates an address: the node answered at `there` instead of `before`, its last known
    /// address. Does nothing if the last known address is no longer `before`. Returns whether the
    /// node's contact changed.
    pub fn update_address(&mut self, id: NodeId, before: &str, there: &str) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        if entry.address != before || before == there {
            return false;
        }
        let replaced = core::mem::replace(&mut entry.address, there.to_owned());
        self.alternatives.insert(id, replaced);
        true
    }

    /// Sets a node's address, and its metadata unless that is empty, at the request of an
    /// operator. This counts until the node itself announces something else. Returns whether the
    /// node's contact changed.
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

    /// Takes over those of the contacts that a peer has `told` which are unknown here, or have a
    /// newer version. Returns whether any contact changed.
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

    /// Records the address that an admitted node has announced for itself. If its contact has
    /// another address, this one becomes the second address to try, whatever its version.
    pub fn record_address(&mut self, id: NodeId, address: &str) {
        let Some(known) = self.entries.get(&id) else { return };
        if known.address != address {
            self.alternatives.insert(id, address.to_owned());
        }
    }

    /// Records the metadata of a node, from that node itself. The version does not matter: it stays
    /// the same when a node starts with other metadata and announces no address. Returns whether
    /// the node's contact changed.
    pub fn record_metadata(&mut self, id: NodeId, metadata: &str) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        if id == self.own || entry.metadata == metadata {
            return false;
        }
        metadata.clone_into(&mut entry.metadata);
        true
    }

    /// Records the directory id of a node that was admitted. Returns whether its contact changed.
    pub fn record_directory(&mut self, id: NodeId, directory: Option<DirectoryId>) -> bool {
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        let changed = entry.directory != directory;
        entry.directory = directory;
        changed
    }

    /// Forgets the directories of these nodes, which may come back with new ones. Returns whether
    /// any contact changed.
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
