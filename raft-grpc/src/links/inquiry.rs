//! Inquiries: a host asks other hosts what they have of a group. A *host* is a node that runs many
//! groups.
//!
//! Before a group is bootstrapped, each initial member asks every host that it knows, or that has
//! called it, so that no group is bootstrapped twice. An initial member creates its own log before
//! it asks. So if two hosts would bootstrap the same group separately, at least one of them learns
//! of the other. `driver/group_bootstrap/rule.rs` decides what follows from the answers.
//!
//! A *participant* is a host that has answered that it is bootstrapping the group with the same
//! initial members. For each host, one task, its *poller*, keeps asking about all open inquiries.

mod answers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{DirectoryId, GroupId, LogIndex, LogPosition, Membership, NodeId, Term};
use raft_env::sync::lock;
use raft_wal::{GroupFiles, SharedLog};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::transport::Channel;

use crate::inbox::Notice;
use crate::links::connect::{KEEPALIVE_TIMEOUT, LinkError, connect_to, with_handshake_timeout};
use crate::links::convert::{decode_node_id, decode_raw_directory_id, directory_id_to_wire};
use crate::links::groups::dispatch::GroupEndpoints;
use crate::links::handshake::LocalNode;
use crate::links::wire;
use crate::links::wire::inquiry_reply::State as WireState;
use crate::links::wire::raft_client::RaftClient;
use answers::{Bound, bound_after_removal};
pub(crate) use answers::{GroupState, HostAnswer, Presence, Witness};

/// The answer of a host about one group.
struct GroupAnswer {
    state: GroupState,
    /// The host's term and last entry, if it knows that its members are committed.
    bound: Option<Bound>,
    /// The latest members in the host's log, if that log has entries.
    members: Option<Membership>,
}

/// The most groups in one request.
const GROUPS_MAX: usize = 4096;

/// The bounds of the exponential backoff between two requests to a host.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The inquiries of this node, and its answers to those of others.
pub(crate) struct Inquiries {
    identity: Arc<LocalNode>,
    groups: Arc<GroupEndpoints>,
    /// The log that all groups of this host share. `None` after a shutdown, and on a node that is
    /// no host.
    log: Mutex<Option<SharedLog>>,
    /// Whether this host has joined a group, or may have: a deleted or damaged log counts too.
    has_joined: AtomicBool,
    state: Mutex<InquiryState>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

#[derive(Default)]
struct InquiryState {
    open: BTreeMap<GroupId, OpenInquiry>,
    /// The hosts that have a poller. A notification makes the poller ask again soon.
    pollers: BTreeMap<NodeId, Arc<Notify>>,
    /// The number of the inquiry that began last.
    last_number: u64,
}

struct OpenInquiry {
    /// Tells successive inquiries about one group apart. An answer counts only for the inquiry that
    /// was open when the request was sent.
    number: u64,
    initial_members: Membership,
    answers: BTreeMap<NodeId, HostAnswer>,
    /// When a participant last *arrived*, which means that it answered after being absent.
    last_arrival: Instant,
}

impl OpenInquiry {
    /// The earlier answers of `host`, merged with what it has just `told` about the group.
    /// `witness` is what its reply says about the host itself, or `None` if the request has failed.
    fn merged_answer(
        &self,
        host: NodeId,
        told: GroupAnswer,
        witness: Option<Witness>,
    ) -> HostAnswer {
        let before = self.answers.get(&host);
        let members = if told.state == GroupState::Unreachable {
            // A failed request does not erase the members that the host reported earlier.
            before.and_then(|it| it.members.clone())
        } else {
            told.members
        };
        let answer = before.cloned().unwrap_or_default();
        let answer = answer.updated(told.state, witness, &self.initial_members);
        HostAnswer { bound: told.bound, members, ..answer }
    }

    /// Stores the answer to a request that was sent at `asked_at`. Returns whether the host is a
    /// participant that has arrived with this answer.
    ///
    /// A bootstrap needs all participants to be present at the same time. So after each arrival,
    /// every participant is unconfirmed until it has answered a later request.
    fn insert(&mut self, host: NodeId, mut answer: HostAnswer, asked_at: Instant) -> bool {
        let is_present = |it: &HostAnswer| it.presence != Presence::Absent;
        let was_present = self.answers.get(&host).is_some_and(is_present);
        let arrives = is_present(&answer) && !was_present;
        if is_present(&answer) && asked_at < self.last_arrival {
            answer.presence = Presence::Unconfirmed;
        }
        self.answers.insert(host, answer);

        if arrives {
            self.last_arrival = Instant::now();
            for answer in self.answers.values_mut().filter(|it| is_present(it)) {
                answer.presence = Presence::Unconfirmed;
            }
        }
        arrives
    }
}

/// The inquiry about one group. The pollers keep asking about the group until this is dropped.
pub(crate) struct Inquiry {
    inquiries: Arc<Inquiries>,
    group: GroupId,
}

impl Inquiries {
    /// A host passes its `log`, and whether it may have joined a group. Other nodes pass `None`.
    pub(crate) fn new(
        identity: &Arc<LocalNode>,
        groups: &Arc<GroupEndpoints>,
        log: Option<(SharedLog, bool)>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        let (log, has_joined) = match log {
            Some((log, has_joined)) => (Some(log), has_joined),
            None => (None, false),
        };
        Arc::new(Self {
            identity: Arc::clone(identity),
            groups: Arc::clone(groups),
            has_joined: AtomicBool::new(has_joined),
            log: Mutex::new(log),
            state: Mutex::default(),
            tasks: tasks.clone(),
            stop: stop.clone(),
        })
    }

    pub(crate) fn log(&self) -> Option<SharedLog> {
        lock(&self.log).clone()
    }

    /// Gives the log up. The host answers no more inquiries.
    pub(crate) fn take_log(&self) -> Option<SharedLog> {
        lock(&self.log).take()
    }

    /// Whether any group in this data directory was joined rather than bootstrapped. If so, the
    /// directory may be the replacement of a lost one, which had groups that this one does not
    /// know.
    pub(crate) fn has_joined(&self) -> bool {
        self.has_joined.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_joined(&self) {
        self.has_joined.store(true, Ordering::Relaxed);
    }

    /// Begins to ask about a group. The group's log on this host must exist already.
    pub(crate) fn begin(self: &Arc<Self>, group: GroupId, initial_members: Membership) -> Inquiry {
        let mut state = lock(&self.state);
        state.last_number += 1;
        let open = OpenInquiry {
            number: state.last_number,
            initial_members,
            answers: BTreeMap::new(),
            last_arrival: Instant::now(),
        };
        state.open.insert(group, open);
        state.pollers.values().for_each(|poller| poller.notify_one());
        Inquiry { inquiries: Arc::clone(self), group }
    }

    /// Answers the inquiry of another host.
    pub(crate) fn answer(
        &self,
        request: &wire::InquiryRequest,
    ) -> Result<wire::InquiryReply, Status> {
        let caller = decode_node_id(request.from, "InquiryRequest.from")
            .map_err(|why| Status::invalid_argument(why.to_string()))?;
        if request.groups.len() > GROUPS_MAX {
            return Err(Status::invalid_argument(format!("more than {GROUPS_MAX} groups")));
        }
        let log = self.log();
        if self.identity.is_host() && log.is_none() {
            return Err(Status::unavailable("the host was shut down"));
        }

        let answer_about = |&group: &u64| {
            let (state, membership) = self.own_state(GroupId(group), log.as_ref())?;
            let bound = membership.as_ref().and_then(|it| self.own_bound(GroupId(group), it));
            // On the wire, zeros stand for no bound.
            let (term, last) = bound.unwrap_or_default();
            Some(wire::inquiry_reply::Group {
                group,
                state: state.into(),
                membership: membership.map(Into::into),
                term: term.0,
                last_term: last.term.0,
                last_index: last.index.0,
            })
        };
        let groups = request.groups.iter().filter_map(answer_about).collect();
        self.ask_back(caller, &request.groups);

        // The caller's data directory, as this host last met it. The caller learns from it whether
        // it has replaced another directory.
        let met = self.identity.book.directory(caller);
        Ok(wire::InquiryReply {
            directory: directory_id_to_wire(self.identity.directory_id),
            caller_directory: met.map_or_default(|it| directory_id_to_wire(it.get())),
            has_joined: self.has_joined(),
            groups,
        })
    }

    /// What this host has of a group, with the members in its log if there are any to report.
    /// `None` if the host has nothing to report: the reply then leaves the group out.
    fn own_state(
        &self,
        group: GroupId,
        log: Option<&SharedLog>,
    ) -> Option<(WireState, Option<Membership>)> {
        let admission = self.identity.lock_admission();
        match admission.group_members(group) {
            // The group runs with an empty log, and is to be bootstrapped.
            Some(it) if it.is_empty => Some((WireState::Founding, Some(it.membership))),
            // The group runs, and its log has had entries.
            Some(_) if admission.has_history(group) => {
                Some((WireState::Exists, admission.membership(group).cloned()))
            }
            // The group runs with an empty log, and waits to be added to a cluster. Only the
            // deletion of an earlier log is worth reporting.
            Some(_) => match log {
                Some(log) if log.was_deleted(group) => Some((WireState::Deleted, None)),
                _ => None,
            },
            // The group does not run.
            None => {
                let log = log?;
                match log.files_of(group) {
                    GroupFiles::Never => None,
                    GroupFiles::Deleted => Some((WireState::Deleted, None)),
                    _ => Some((WireState::Stopped, log.members_of(group))),
                }
            }
        }
    }

    /// This host's term and last entry in a running group. `None` unless `members` are the group's
    /// present members and known to be committed. Also `None` while the log is degraded, which
    /// means that it lacks entries that it once had.
    fn own_bound(&self, group: GroupId, members: &Membership) -> Option<Bound> {
        let raft = self.groups.endpoint(group)?.status.as_ref()?.unless_degraded()?;
        let is_committed = raft.membership == *members && raft.commit >= raft.membership_index;
        if is_committed { Some((raft.term, raft.last)) } else { None }
    }

    /// Waits until a majority of a group confirms that the group has removed this host. Returns the
    /// highest term and the highest last entry among the members that confirm it.
    ///
    /// A host calls this if it has deleted its log of the group, and no longer knows its votes and
    /// acknowledgements there. The result is an upper bound for those that still matter: after the
    /// removal, only a stale leader or candidate can count this host as a member.
    pub(crate) async fn confirm_removal(
        self: &Arc<Self>,
        group: GroupId,
        own_members: Membership,
    ) -> Bound {
        let inquiry = self.begin(group, own_members);
        loop {
            if let Some(bound) = bound_after_removal(self.identity.id, &inquiry.answers()) {
                return bound;
            }
            tokio::time::sleep(PAUSE_MIN).await;
        }
    }

    /// The other hosts that have entries of a group, each with the cluster id in its log, if there
    /// is one. A host that has not answered within the timeout is left out.
    pub(crate) async fn find_holders(
        self: &Arc<Self>,
        group: GroupId,
        own_members: Membership,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Option<DirectoryId>> {
        let inquiry = self.begin(group, own_members);
        let all_answered = async {
            while inquiry.answers().values().any(|it| it.state == GroupState::Pending) {
                tokio::time::sleep(PAUSE_MIN).await;
            }
        };
        let _ = tokio::time::timeout(timeout, all_answered).await;
        let answers = inquiry.answers().into_iter();
        answers.filter_map(|(host, it)| Some((host, it.members?.cluster()))).collect()
    }

    /// Wakes the poller for `caller`, if that host's answers so far may be outdated. A host that
    /// asks about `groups` is probably bootstrapping them.
    fn ask_back(&self, caller: NodeId, groups: &[u64]) {
        let state = lock(&self.state);
        let needs_new_answer = |open: &OpenInquiry| match open.answers.get(&caller) {
            None => true,
            // A host that has answered from two data directories cannot become a participant.
            Some(answer) if answer.is_replaced => false,
            Some(answer) => {
                // The call shows that an absent participant is back.
                let has_returned = answer.is_participant && answer.presence == Presence::Absent;
                has_returned || !matches!(answer.state, GroupState::Bootstrapping(_))
            }
        };

        let mut inquiries = groups.iter().filter_map(|&group| state.open.get(&GroupId(group)));
        if inquiries.any(needs_new_answer)
            && let Some(poller) = state.pollers.get(&caller)
        {
            poller.notify_one();
        }
    }

    /// The poller of one host: asks it about all open inquiries, again and again.
    async fn poll_host(self: Arc<Self>, host: NodeId, wake: Arc<Notify>) {
        let mut client = None;
        let mut failures = 0;
        let mut pause = PAUSE_MIN;
        loop {
            let open: Vec<_> =
                lock(&self.state).open.iter().map(|(&id, it)| (id, it.number)).collect();
            if open.is_empty() {
                // Close the connection until there is something to ask.
                client = None;
                wake.notified().await;
                pause = PAUSE_MIN;
                continue;
            }

            for groups in open.chunks(GROUPS_MAX) {
                let asked_at = Instant::now();
                let reply = self.ask(host, &mut client, failures, groups).await;
                if reply.is_err() {
                    failures += 1;
                }
                self.record(host, groups, asked_at, reply);
            }

            // A notification cuts the pause short, but never below `PAUSE_MIN`.
            tokio::time::sleep(PAUSE_MIN).await;
            let is_woken = tokio::time::timeout(pause - PAUSE_MIN, wake.notified()).await.is_ok();
            pause = if is_woken { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
        }
    }

    /// Sends one request about `groups`, each of which comes with the number of its inquiry.
    /// `kept_client` holds the connection between requests, and a failed request closes it. The
    /// count of `failures` selects the address for a new connection.
    async fn ask(
        &self,
        host: NodeId,
        kept_client: &mut Option<RaftClient<Channel>>,
        failures: usize,
        groups: &[(GroupId, u64)],
    ) -> Result<wire::InquiryReply, LinkError> {
        let mut client = match kept_client.take() {
            Some(client) => client,
            None => {
                let identity = &self.identity;
                let address = identity.address_of(host, failures);
                // A host that is not in the address book may have given its address when it called.
                let address = address.or_else(|| identity.peer_reports.callers().remove(&host));
                let address = address.ok_or(LinkError::NoAddress)?;
                connect_to(identity, host, &address, KEEPALIVE_TIMEOUT).await?
            }
        };

        let request = wire::InquiryRequest {
            cluster: self.identity.cluster.clone(),
            from: self.identity.id.get(),
            to: host.get(),
            groups: groups.iter().map(|(group, _)| group.0).collect(),
        };
        let asking = async { Ok(client.inquire(request).await?) };
        let reply = with_handshake_timeout(&self.identity, host, asking).await?;
        *kept_client = Some(client);
        Ok(reply.into_inner())
    }

    /// Stores a host's reply, or the failure of the request, in each inquiry that was `asked`
    /// about. Wakes the groups whose answer has changed.
    fn record(
        &self,
        host: NodeId,
        asked: &[(GroupId, u64)],
        asked_at: Instant,
        reply: Result<wire::InquiryReply, LinkError>,
    ) {
        // A malformed reply counts as a failed request.
        let (witness, mut listed) = match reply.map(|reply| self.decode(reply)) {
            Ok(Some((witness, listed))) => (Some(witness), listed),
            Ok(None) | Err(_) => (None, BTreeMap::new()),
        };
        // A reply leaves out the groups of which the host has nothing to report.
        let has_replied = witness.is_some();
        let state_if_unlisted =
            if has_replied { GroupState::Never } else { GroupState::Unreachable };

        for &(group, number) in asked {
            let mut state = lock(&self.state);
            let open = match state.open.get_mut(&group) {
                Some(open) if open.number == number => open,
                // The inquiry has ended since the request was sent.
                _ => continue,
            };

            let told = listed.remove(&group).unwrap_or_else(|| GroupAnswer {
                state: state_if_unlisted.clone(),
                bound: None,
                members: None,
            });
            let answer = open.merged_answer(host, told, witness);
            if open.answers.get(&host) == Some(&answer) {
                continue;
            }

            let has_arrived = open.insert(host, answer, asked_at);
            if has_arrived {
                // Every participant has to answer again.
                state.pollers.values().for_each(|poller| poller.notify_one());
            }
            drop(state);
            self.groups.notify(group, Notice::Wake);
        }
    }

    /// Splits a reply into what it says about the host itself, and its answer for each group that
    /// it lists. `None` if the reply is malformed.
    fn decode(
        &self,
        reply: wire::InquiryReply,
    ) -> Option<(Witness, BTreeMap<GroupId, GroupAnswer>)> {
        let directory = |bytes: &[u8]| DirectoryId::new(decode_raw_directory_id(bytes).ok()?);
        let met_caller = directory(&reply.caller_directory);
        let witness = Witness {
            directory: directory(&reply.directory)?,
            knows_predecessor: met_caller.is_some() && met_caller != self.identity.directory_id(),
        };
        let mut listed = BTreeMap::new();
        for told in reply.groups {
            listed.insert(GroupId(told.group), GroupAnswer::decode(told)?);
        }
        Some((witness, listed))
    }
}

impl GroupAnswer {
    /// `None` if the state needs members, and they are missing or malformed.
    fn decode(told: wire::inquiry_reply::Group) -> Option<Self> {
        let kind = told.state();
        let members = told.membership.and_then(|it| Membership::try_from(it).ok());
        let state = match kind {
            WireState::Founding => GroupState::Bootstrapping(members.clone()?),
            WireState::Exists => GroupState::Exists(members.clone()?),
            WireState::Deleted => GroupState::Deleted,
            // An unknown state comes from a later release. Like `Stopped`, it forbids a bootstrap.
            WireState::Stopped | WireState::Unspecified => GroupState::Stopped,
        };
        let last = LogPosition::new(Term(told.last_term), LogIndex(told.last_index));
        // On the wire, zeros stand for no bound.
        let bound = match told.term {
            0 => None,
            term => Some((Term(term), last)),
        };
        let is_log_empty = kind == WireState::Founding;
        let members = if is_log_empty { None } else { members };
        Some(Self { state, bound, members })
    }
}

impl std::fmt::Debug for Inquiries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inquiries").finish_non_exhaustive()
    }
}

impl Inquiry {
    /// The answer of every other host that this node knows, or that has called it. A host that has
    /// not answered yet is `Pending`. Also starts a poller for each host that has none.
    pub(crate) fn answers(&self) -> BTreeMap<NodeId, HostAnswer> {
        let Inquiries { identity, state, tasks, stop, .. } = &*self.inquiries;
        let hosts =
            identity.book.ids().into_iter().chain(identity.peer_reports.callers().into_keys());
        let hosts = hosts.filter(|&id| id != identity.id);
        let InquiryState { open, pollers, .. } = &mut *lock(state);
        let mut answers = open.get(&self.group).map_or_default(|it| it.answers.clone());
        for host in hosts {
            answers.entry(host).or_default();
            pollers.entry(host).or_insert_with(|| {
                let wake = Arc::<Notify>::default();
                let polling = Arc::clone(&self.inquiries).poll_host(host, Arc::clone(&wake));
                tasks.spawn(stop.clone().run_until_cancelled_owned(polling));
                wake
            });
        }
        answers
    }
}

impl Drop for Inquiry {
    fn drop(&mut self) {
        lock(&self.inquiries.state).open.remove(&self.group);
    }
}
