//! The handshake on every stream: the caller sends a `Hello`, the callee replies with a `Welcome`,
//! and each node checks the other's identity. A non-member is refused before it can send a Raft
//! message.
//!
//! A node id does not prove that a peer is a member: the peer may have lost its disk, or belong to
//! another cluster. So both messages also carry the sender's *directory*, which is the random id of
//! its data directory, and the members in the sender's logs. A log *names* a directory if its
//! membership records that directory for a member.
//!
//! A *host* is a node that runs many Raft groups over shared connections. Any other node runs a
//! single group.
//!
//! raft-core's `Admission` compares the logs of the two nodes. Two of its refusals matter here:
//! `NonMember`, and `Unverified` for a member whose directory the log does not name. A node
//! *verifies* such a peer by calling the member's address, and finding the peer there.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::transport::{Admission, AdmissionError, GroupMembers, Hello};
use raft_core::{DirectoryId, GroupId, Membership, NodeId};
use raft_env::net::Network;
use raft_env::random;
use raft_env::resolver::Resolver;
use tokio::sync::watch;

use crate::config::security::{CertificateNames, Security};
use crate::links::address_book::AddressBook;
use crate::links::convert::{decode_node_id, decode_raw_directory_id, directory_id_to_wire};
use crate::links::slow_links::SlowLinks;
use crate::links::wire;
use crate::only_initial_member::OnlyInitialMember;

mod members;
mod peer_reports;
mod refusal;
mod sessions;
mod updates;
mod version;

use peer_reports::PeerReports;
pub(crate) use refusal::{HandshakeRefusal, RefusalReason};
pub(crate) use sessions::{PeerProcess, PeerSession, Sessions};
pub(crate) use updates::{ReceivedUpdates, SentUpdates};
pub(crate) use version::negotiate_version;
use version::{NEWEST_VERSION, OLDEST_VERSION};

/// How long a removed node keeps its streams. A leader that was removed asks another node to take
/// over, and that message may arrive after the removal is committed here.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// How long an attempt to connect waits for the first address of a name. A later attempt gets the
/// answer of a slower look-up.
const LOOKUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// The most groups in a handshake. The peer learns of each further group with the first message of
/// that group.
const HELLO_GROUPS_MAX: usize = 4096;

/// The identity of this node, and what it knows about the other nodes.
#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) cluster: String,
    pub(crate) id: NodeId,
    pub(crate) directory_id: u128,
    /// Distinguishes this process from another one that runs on a copy of the directory.
    boot_id: u64,
    pub(crate) book: AddressBook,
    pub(crate) resolver: Resolver,
    pub(crate) slow_links: SlowLinks,
    /// The replacement for TCP, if there is one.
    pub(crate) network: Option<Arc<dyn Network>>,
    /// How this node and the others authenticate each other.
    pub(crate) security: Security,
    /// If this node is a host of many groups: how often it tells other hosts that it is alive.
    pub(crate) keepalive: Option<Duration>,
    /// A peer is refused if its metadata has one of these words. See
    /// [`NodeConfig::incompatible_metadata`](crate::NodeConfig::incompatible_metadata).
    incompatible_metadata: Vec<String>,
    /// Whether this node would bootstrap a cluster on an empty directory, without asking any other
    /// node.
    pub(crate) bootstraps_alone: bool,
    /// The processes that are connected.
    pub(crate) sessions: Sessions,
    /// The members in the logs of this node, which decide who is accepted.
    admission: Mutex<members::Versioned<Admission>>,
    /// Wakes the open streams when that decision may have changed.
    changes: watch::Sender<()>,
    /// The groups that this node was started to bootstrap, but that turned out to exist with this
    /// node as a learner. Each comes with the peer that has reported this.
    joining_groups: Mutex<BTreeMap<GroupId, NodeId>>,
    /// What peers have said about their logs and addresses, even if they were refused.
    pub(crate) peer_reports: PeerReports,
}

/// The node at the other end of an accepted stream.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) process: PeerProcess,
    pub(crate) hello: Arc<Hello>,
    /// The version of the protocol on this stream.
    pub(crate) version: u32,
    /// The interval of the peer's keepalives, from its `Welcome`. Only a host sends keepalives.
    pub(crate) keepalive: Option<Duration>,
    /// Signals that the peer's admission has to be checked again.
    changes: watch::Receiver<()>,
    direction: Direction,
}

/// Who has opened a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    /// The peer has called this node.
    Inbound,
    /// This node has called, and so has found the peer at its address.
    Outbound,
}

impl LocalNode {
    /// Lets the node call others over this network instead of TCP.
    pub(crate) fn with_network(self, network: Option<Arc<dyn Network>>) -> Self {
        let Some(dns) = network.clone() else { return self };
        let resolver = Resolver::with_lookup(LOOKUP_TIMEOUT, move |host| dns.lookup(host));
        Self { resolver, network, ..self }
    }

    /// Makes this the identity of a host of many groups, if it has a keepalive interval.
    pub(crate) fn with_keepalive(self, keepalive: Option<Duration>) -> Self {
        Self { keepalive, ..self }
    }

    pub(crate) fn with_incompatible_metadata(self, incompatible_metadata: Vec<String>) -> Self {
        Self { incompatible_metadata, ..self }
    }

    pub(crate) fn with_bootstraps_alone(self, bootstraps_alone: bool) -> Self {
        Self { bootstraps_alone, ..self }
    }

    /// Checks that this node may be in a cluster with these voters. A node that bootstraps alone
    /// would begin a second cluster if it lost its disk.
    pub(crate) fn check_voters(&self, members: &Membership) -> Result<(), OnlyInitialMember> {
        if !self.bootstraps_alone {
            return Ok(());
        }
        OnlyInitialMember::check(self.id, members, |id| Some(self.book.get(id)?.address))
    }

    pub(crate) const fn is_host(&self) -> bool {
        self.keepalive.is_some()
    }

    /// Creates the identity of a node on which no group runs yet.
    pub(crate) fn new(
        cluster: String,
        id: NodeId,
        directory_id: u128,
        book: AddressBook,
        security: Security,
    ) -> Self {
        Self {
            cluster,
            id,
            directory_id,
            boot_id: random(),
            slow_links: SlowLinks::default(),
            book,
            resolver: Resolver::new(LOOKUP_TIMEOUT),
            network: None,
            security,
            keepalive: None,
            incompatible_metadata: Vec::new(),
            bootstraps_alone: false,
            sessions: Sessions::default(),
            admission: Mutex::new(members::Versioned::new(Admission::with_directory(
                id,
                DirectoryId::new(directory_id),
            ))),
            changes: watch::Sender::new(()),
            joining_groups: Mutex::default(),
            peer_reports: PeerReports::default(),
        }
    }

    /// The id of this node's data directory, as recorded in memberships.
    pub(crate) fn directory_id(&self) -> Option<DirectoryId> {
        DirectoryId::new(self.directory_id)
    }

    /// The first request on a stream to `to`.
    pub(crate) fn hello_message(&self, to: NodeId) -> wire::Hello {
        self.hello_with(to, self.groups_to_wire(to))
    }

    /// The handshake of a single request to one group.
    pub(crate) fn hello_for_group(&self, to: NodeId, group: GroupId) -> wire::Hello {
        self.hello_with(to, self.group_to_wire(group))
    }

    fn hello_with(&self, to: NodeId, mut groups: Vec<wire::GroupMembers>) -> wire::Hello {
        // The members of group 0 have their own fields in a `Hello`. On the wire, the directory is
        // called `incarnation`, and the boot id `life`.
        let group_zero = groups.extract_if(.., |it| it.group == 0).next().unwrap_or_default();
        wire::Hello {
            protocol_version: NEWEST_VERSION,
            cluster: self.cluster.clone(),
            from: self.id.get(),
            to: to.get(),
            incarnation: directory_id_to_wire(self.directory_id),
            members: self.book.to_wire(),
            membership: group_zero.membership,
            membership_index: group_zero.membership_index,
            oldest_protocol_version: OLDEST_VERSION,
            groups,
            life: self.boot_id,
            is_empty: group_zero.is_empty,
        }
    }

    /// The first reply on a stream from `to`, with the [negotiated](Peer::version) version.
    pub(crate) fn welcome_message(&self, to: NodeId, version: u32) -> wire::Welcome {
        self.welcome_with(self.groups_to_wire(to), version)
    }

    /// The reply to [`hello_for_group`](Self::hello_for_group).
    pub(crate) fn welcome_for_group(&self, group: GroupId, version: u32) -> wire::Welcome {
        self.welcome_with(self.group_to_wire(group), version)
    }

    fn welcome_with(&self, groups: Vec<wire::GroupMembers>, version: u32) -> wire::Welcome {
        wire::Welcome {
            node: self.id.get(),
            incarnation: directory_id_to_wire(self.directory_id),
            members: self.book.to_wire(),
            protocol_version: version,
            groups,
            life: self.boot_id,
            // 0 means that this node sends no keepalives, so a real interval is at least 1.
            keepalive_ms: self.keepalive.map_or(0, |it| it.as_millis().max(1) as u64),
        }
    }

    /// The members of the groups on this node, for a handshake with the peer `to`.
    fn groups_to_wire(&self, to: NodeId) -> Vec<wire::GroupMembers> {
        let mut groups = self.lock_admission().hello(self.directory_id()).groups;
        // Start at a random group, so that a group that does not fit can come with a later
        // handshake.
        if groups.len() > HELLO_GROUPS_MAX {
            let first = random() as usize % groups.len();
            groups.rotate_left(first);
        }

        // The groups in which the peer is a learner come first, then those in which it is a voter.
        // A learner's log may not have this node yet, so the learner can admit this node only by
        // what the handshake says.
        groups.sort_by_key(|it| {
            let is_outsider = !it.membership.contains(to);
            let is_voter = it.membership.is_voter(to);
            (is_outsider, is_voter)
        });
        groups.into_iter().take(HELLO_GROUPS_MAX).map(Into::into).collect()
    }

    fn group_to_wire(&self, group: GroupId) -> Vec<wire::GroupMembers> {
        self.lock_admission().group_members(group).into_iter().map(Into::into).collect()
    }

    /// Checks that the caller's certificate has the name of the node that it claims to be. `names`
    /// are the names in the certificate. Without TLS there is no certificate, and every caller
    /// passes.
    pub(crate) fn check_certificate(
        &self,
        from: u64,
        names: Option<&CertificateNames>,
    ) -> Result<(), HandshakeRefusal> {
        let Security::Tls(rotation) = &self.security else { return Ok(()) };
        let needed = rotation.dns_name(decode_node_id(from, "Hello.from")?);
        let names = names.cloned().unwrap_or_default();
        if names.contains(&needed) {
            return Ok(());
        }
        let text = format!("its certificate names {names}, not {needed}, which it claims to be");
        Err(RefusalReason::Certificate.with(text))
    }

    /// Accepts or refuses a caller by its `Hello`. [`check_certificate`](Self::check_certificate)
    /// checks that the caller is the node that it claims to be.
    pub(crate) fn check_hello(&self, hello: &wire::Hello) -> Result<PeerSession, HandshakeRefusal> {
        let version = negotiate_version(hello.oldest_protocol_version, hello.protocol_version)?;
        self.check_callee(&hello.cluster, hello.to)?;
        let id = decode_node_id(hello.from, "Hello.from")?;
        self.check_metadata(id, &hello.members)?;

        let group_zero = wire::GroupMembers {
            group: 0,
            membership: hello.membership.clone(),
            membership_index: hello.membership_index,
            is_empty: hello.is_empty,
        };
        let groups = std::iter::once(group_zero).chain(hello.groups.iter().cloned());
        let peer = self.decode_peer(id, &hello.incarnation, hello.life, version, groups)?;
        if (id, hello.life) == (self.id, self.boot_id) {
            return Err(RefusalReason::Itself.with("it has called itself"));
        }

        self.peer_reports.note_caller(id, &hello.members);
        self.check_admission(&peer, Direction::Inbound)?;
        let (session, is_new_process) = self.sessions.open(peer)?;
        self.record_peer(&session.peer, hello.members.clone(), Direction::Inbound);
        if is_new_process {
            // Open streams in either direction may still lead to an earlier process with this node
            // id. Have them checked again.
            self.changes.send_replace(());
        }
        Ok(session)
    }

    /// Checks that a caller means this node of this cluster.
    pub(crate) fn check_callee(&self, cluster: &str, to: u64) -> Result<(), HandshakeRefusal> {
        if cluster != self.cluster {
            // A hostile name is shortened and escaped, so that it stays on one log line.
            let theirs: String = cluster.chars().take(64).collect();
            let text =
                format!("it belongs to the cluster {theirs:?}, this node to {:?}", self.cluster);
            return Err(RefusalReason::ClusterName.with(text));
        }
        check_target(decode_node_id(to, "Hello.to")?, self.id)
    }

    /// Refuses a peer whose metadata shows an incompatible release. Only the peer's own entry in
    /// `members` counts, because its entries for other nodes may be outdated.
    fn check_metadata(
        &self,
        peer: NodeId,
        members: &[wire::Member],
    ) -> Result<(), HandshakeRefusal> {
        let metadata = match members.iter().find(|it| it.node == peer.get()) {
            Some(wire::Member { note: metadata, .. }) => metadata.as_str(),
            None => "",
        };
        let is_announced = |word: &&String| metadata.split(' ').any(|it| it == *word);
        let Some(word) = self.incompatible_metadata.iter().find(is_announced) else {
            return Ok(());
        };
        Err(RefusalReason::Version.with(format!(
            "{peer} runs a release with `{word}`, which cannot run beside that of {}; upgrade {peer}",
            self.id
        )))
    }

    /// Converts what the other node said about itself. Also records its reports about its logs,
    /// which count even if the node is refused afterwards.
    fn decode_peer(
        &self,
        id: NodeId,
        directory: &bytes::Bytes,
        boot_id: u64,
        version: u32,
        groups: impl Iterator<Item = wire::GroupMembers>,
    ) -> Result<Peer, HandshakeRefusal> {
        let directory = DirectoryId::new(decode_raw_directory_id(directory)?);
        let groups = groups.filter(|members| members.membership.is_some()).map(TryInto::try_into);
        let mut groups: Vec<GroupMembers> = groups.collect::<Result<_, _>>()?;
        groups.sort_by_key(|it| it.group);
        self.record_reports(id, &groups);

        // The index since which the peer's own logs name its directory, or 0 if none does.
        let naming_logs = groups.iter().filter(|it| it.membership.directory(id) == directory);
        let member_since = naming_logs.map(|it| it.index).max().unwrap_or_default();
        let process = PeerProcess { id, directory, boot_id, member_since };
        let hello = Arc::new(Hello { from: id, directory, groups });
        Ok(Peer {
            process,
            hello,
            version,
            keepalive: None,
            direction: Direction::Inbound,
            changes: self.changes.subscribe(),
        })
    }

    /// Checks a peer against the logs, and against the connected processes.
    fn check_admission(
        &self,
        Peer { process, hello, .. }: &Peer,
        direction: Direction,
    ) -> Result<(), HandshakeRefusal> {
        let admission = self.lock_admission();
        if admission.groups().next().is_none() {
            return Err(RefusalReason::NotReady.with("no group runs on this node yet"));
        }

        let id = process.id;
        if let Err(why) = self.check_against_logs(&admission, hello, direction) {
            let was_member = process.member_since.0 > 0;
            let mut refusal = HandshakeRefusal::not_admitted(&why, id, was_member);
            // The peer has a member's id, but another directory and another cluster: it has
            // bootstrapped a second cluster in place of the member. Such a peer stops when it is
            // refused as `OtherDirectory`.
            if refusal.reason == RefusalReason::OtherCluster
                && !admission.matches_identity(id, process.directory)
            {
                refusal.reason = RefusalReason::OtherDirectory;
            }
            return Err(refusal);
        }

        // A learner with this id is being added, but the peer's log is from before that. So
        // the peer may be a removed node whose id was given to a new one. Only an operator can
        // tell, by giving the learner's address to this node.
        if admission.is_former_member(hello) && self.book.operator_address(id).is_none() {
            return Err(RefusalReason::Other.with(format!(
                "{id} is being added, and this one has an older log: stop it if it was removed; if \
                 it is the new node, add it again"
            )));
        }
        self.sessions.check_node_id_conflict(process)
    }

    /// Asks raft-core whether the members in the logs of this node admit the sender of `hello`.
    fn check_against_logs(
        &self,
        admission: &Admission,
        hello: &Hello,
        direction: Direction,
    ) -> Result<(), AdmissionError> {
        // The directory that the peer had when this node last met it in a handshake.
        let met = self.book.directory(hello.from);
        if !self.is_host() {
            return match direction {
                Direction::Inbound => admission.admit_inbound(hello, met),
                Direction::Outbound => admission.admit_outbound(hello, met),
            };
        }

        // A host keeps a connection that any of its groups admits. Each group then checks the
        // peer's messages for itself (see `updates.rs`).
        let was_found_at_address = met.is_some() && met == hello.directory;
        match (direction, admission.admit_to_any_group(hello, met)) {
            // After a restore from a backup, raft-core may refuse a voter without a cluster id as a
            // non-member. That hits a voter that has deleted a wrongly restored group in order to
            // join. The log can name its directory only while it is connected, so it is admitted
            // once this host has found it at its address.
            (Direction::Inbound, Err(AdmissionError::NonMember))
                if was_found_at_address && admission.is_member(hello.from) =>
            {
                Ok(())
            }
            // The call itself verifies the peer. And a callee may be a non-member only because this
            // host's request has just removed it.
            (Direction::Outbound, Err(AdmissionError::Unverified | AdmissionError::NonMember)) => {
                Ok(())
            }
            (_, result) => result,
        }
    }

    /// Returns when the stream with an admitted peer must end, with the reason. The peer is checked
    /// again whenever the members or the connected processes change.
    pub(crate) async fn wait_for_revocation(&self, mut peer: Peer) -> HandshakeRefusal {
        loop {
            let _ = peer.changes.changed().await; // The sender is in `self`.
            let admitted = self.check_admission(&peer, Direction::Inbound);
            if admitted.is_err_and(|why| why.reason == RefusalReason::NonMember) {
                // The peer was removed. Give its last messages time to arrive.
                let _ = tokio::time::timeout(REMOVAL_GRACE, peer.changes.changed()).await;
            }
            if let Err(why) = self.check_admission(&peer, Direction::Inbound) {
                return why;
            }

            // The peer may have become a member since the handshake. Only a handshake records a
            // member's directory, so end the stream to get a new one. A host records directories
            // only when it calls, so ending an inbound stream would not help there.
            let id = peer.process.id;
            let handshake_records_directory =
                peer.direction == Direction::Outbound || !self.is_host();
            if handshake_records_directory && self.is_member_without_directory(id) {
                let was_member = false;
                return HandshakeRefusal::not_admitted(&AdmissionError::Unverified, id, was_member);
            }
        }
    }

    /// Whether the node is a member of a group whose log does not name its directory, and has an
    /// entry without a directory in the address book.
    fn is_member_without_directory(&self, id: NodeId) -> bool {
        let lacks_directory = |it: &Membership| it.contains(id) && it.directory(id).is_none();
        self.book.get(id).is_some_and(|it| it.directory.is_none())
            && self.lock_admission().groups().any(|(_, members)| lacks_directory(members))
    }

    /// Records the addresses and the directory of an accepted peer.
    ///
    /// This node may have been started to bootstrap a group in which the peer has it as a learner.
    /// That group exists already, so it is marked as joined.
    fn record_peer(
        &self,
        Peer { hello, .. }: &Peer,
        members: Vec<wire::Member>,
        direction: Direction,
    ) {
        self.book.merge_hello(hello.from, members);
        let mut admission = self.lock_admission();
        // A recorded directory verifies the peer for all groups. A host admits a caller if
        // a single group does, which proves nothing to the other groups. So a host records a
        // directory only when it has found the peer at its address.
        let is_verified = !self.is_host() || direction == Direction::Outbound;
        if is_verified && admission.is_member(hello.from) {
            self.book.record_directory(hello.from, hello.directory);
        }

        if self.is_host() {
            return; // A host asks the other hosts whether a group exists (see `inquiry.rs`).
        }
        let has_this_node_as_learner = |it: &&GroupMembers| {
            it.membership.contains(self.id) && !it.membership.is_voter(self.id)
        };
        for GroupMembers { group, .. } in hello.groups.iter().filter(has_this_node_as_learner) {
            let would_bootstrap = admission.is_founder_of(*group);
            if would_bootstrap {
                admission.mark_joined(*group);
                self.lock_joining_groups().insert(*group, hello.from);
            }
        }
    }

    /// The groups that `record_peer` has marked as joined, each with the peer that has reported it.
    pub(crate) fn lock_joining_groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, NodeId>> {
        self.joining_groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the node that answered is the one that this node called.
    pub(crate) fn check_welcome(
        &self,
        welcome: Option<wire::Welcome>,
        meant: NodeId,
    ) -> Result<Peer, HandshakeRefusal> {
        let welcome = welcome.ok_or_else(HandshakeRefusal::no_hello)?;
        // A `Welcome` has a single version instead of a range.
        let (oldest, newest) = (welcome.protocol_version, welcome.protocol_version);
        let version = negotiate_version(oldest, newest)?;
        let reached = decode_node_id(welcome.node, "Welcome.node")?;
        check_target(meant, reached)?;
        self.check_metadata(reached, &welcome.members)?;

        let groups = welcome.groups.into_iter();
        let peer =
            self.decode_peer(reached, &welcome.incarnation, welcome.life, version, groups)?;
        self.check_admission(&peer, Direction::Outbound)?;
        self.record_peer(&peer, welcome.members, Direction::Outbound);
        let keepalive = match welcome.keepalive_ms {
            0 => None,
            millis => Some(Duration::from_millis(millis)),
        };
        Ok(Peer { keepalive, direction: Direction::Outbound, ..peer })
    }
}

/// Checks that a call has reached the node for which it was meant.
fn check_target(meant: NodeId, reached: NodeId) -> Result<(), HandshakeRefusal> {
    if meant == reached {
        return Ok(());
    }
    Err(RefusalReason::Other.with(format!(
        "the address is that of {reached}, not of {meant}; correct the caller's list of peers"
    )))
}

#[cfg(test)]
mod tests;
