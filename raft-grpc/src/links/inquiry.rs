//! Inquiries: before a group is bootstrapped, each initial member asks every host that it knows, or
//! that has called it, about that group.
//!
//! An initial member's own log exists before it asks. So of two hosts that would bootstrap the same
//! group apart, at least one learns of the other.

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
type GroupAnswer = (GroupState, Option<Bound>, Option<Membership>);

/// The most groups in one request.
const GROUPS_MAX: usize = 4096;

/// The bounds of the exponential backoff between two requests to a host.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));

/// The inquiries of this node, and its answers to those of others.
pub(crate) struct Inquiries {
    identity: Arc<LocalNode>,
    groups: Arc<GroupEndpoints>,
    /// The disk of a host, until it is closed.
    log: Mutex<Option<SharedLog>>,
    has_joined: AtomicBool,
    state: Mutex<InquiryState>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

#[derive(Default)]
struct InquiryState {
    open: BTreeMap<GroupId, OpenInquiry>,
    /// Makes the task that asks a host ask soon.
    pollers: BTreeMap<NodeId, Arc<Notify>>,
    last_number: u64,
}

struct OpenInquiry {
    /// Tells the runs of a group apart: an answer counts only if it was asked for in this one.
    number: u64,
    initial_members: Membership,
    answers: BTreeMap<NodeId, HostAnswer>,
    /// When a participant has last answered that was absent before.
    last_arrival: Instant,
}

impl OpenInquiry {
    /// Stores an answer, and returns whether a participant has arrived with it. All participants
    /// must then answer again, which shows that they were there at the same time.
    fn insert(&mut self, host: NodeId, mut answer: HostAnswer, asked_at: Instant) -> bool {
        let is_present = |it: &HostAnswer| it.presence != Presence::Absent;
        let arrives = is_present(&answer) && !self.answers.get(&host).is_some_and(is_present);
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

/// The inquiry about one group. It goes on until this is dropped.
pub(crate) struct Inquiry {
    inquiries: Arc<Inquiries>,
    group: GroupId,
}

impl Inquiries {
    pub(crate) fn new(
        identity: &Arc<LocalNode>,
        groups: &Arc<GroupEndpoints>,
        log: Option<(SharedLog, bool)>,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            identity: Arc::clone(identity),
            groups: Arc::clone(groups),
            has_joined: AtomicBool::new(log.as_ref().is_some_and(|it| it.1)),
            log: Mutex::new(log.map(|it| it.0)),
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

    /// Whether any log of this directory has joined its group. It may then have replaced another
    /// directory, which had groups that this one does not remember.
    pub(crate) fn has_joined(&self) -> bool {
        self.has_joined.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_joined(&self) {
        self.has_joined.store(true, Ordering::Relaxed);
    }

    /// Begins to ask about a group. Its log must exist.
    pub(crate) fn begin(self: &Arc<Self>, group: GroupId, initial_members: Membership) -> Inquiry {
        let mut state = lock(&self.state);
        state.last_number += 1;
        let (number, last_arrival) = (state.last_number, Instant::now());
        let open = OpenInquiry { number, initial_members, answers: BTreeMap::new(), last_arrival };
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
        let known = |&group: &u64| {
            let (state, membership) = self.own_state(GroupId(group), log.as_ref())?;
            let bound = membership.as_ref().and_then(|it| self.own_bound(GroupId(group), it));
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
        let groups = request.groups.iter().filter_map(known).collect();
        self.ask_back(caller, &request.groups);
        let met = self.identity.book.directory(caller);
        Ok(wire::InquiryReply {
            directory: directory_id_to_wire(self.identity.directory_id),
            caller_directory: met.map_or_default(|it| directory_id_to_wire(it.get())),
            has_joined: self.has_joined(),
            groups,
        })
    }

    fn own_state(
        &self,
        group: GroupId,
        log: Option<&SharedLog>,
    ) -> Option<(WireState, Option<Membership>)> {
        let admission = self.identity.lock_admission();
        match admission.group_members(group) {
            Some(it) if it.is_empty => Some((WireState::Founding, Some(it.membership))),
            Some(_) if admission.has_history(group) => {
                Some((WireState::Exists, admission.membership(group).cloned()))
            }
            // It waits to be added.
            Some(_) => log?.was_deleted(group).then_some((WireState::Deleted, None)),
            None => match log?.files_of(group) {
                GroupFiles::Never => None,
                GroupFiles::Deleted => Some((WireState::Deleted, None)),
                _ => Some((WireState::Stopped, log?.members_of(group))),
            },
        }
    }

    /// The term and the last entry, if these members are known to be committed, and no entries are lost.
    fn own_bound(&self, group: GroupId, members: &Membership) -> Option<Bound> {
        let raft = self.groups.endpoint(group)?.status.as_ref()?.unless_degraded()?;
        let is_committed = raft.membership == *members && raft.commit >= raft.membership_index;
        is_committed.then_some((raft.term, raft.last))
    }

    /// For a host that has lost its promises in a group: waits until a majority confirms that the group
    /// has removed it, and returns their highest term and last entry. These bound all promises that
    /// still matter. Only a stale leader or candidate can count the host as a member, and it has neither.
    pub(crate) async fn confirm_removal(
        self: &Arc<Self>,
        group: GroupId,
        own: Membership,
    ) -> Bound {
        let inquiry = self.begin(group, own);
        loop {
            if let Some(bound) = bound_after_removal(self.identity.id, &inquiry.answers()) {
                return bound;
            }
            tokio::time::sleep(PAUSES.0).await;
        }
    }

    /// The other hosts that have entries of a group, each with the id of its cluster if its log names
    /// one. Those that have not answered within the timeout are left out.
    pub(crate) async fn find_holders(
        self: &Arc<Self>,
        group: GroupId,
        own: Membership,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Option<DirectoryId>> {
        let inquiry = self.begin(group, own);
        let all_answered = async {
            while inquiry.answers().values().any(|it| it.state == GroupState::Pending) {
                tokio::time::sleep(PAUSES.0).await;
            }
        };
        let _ = tokio::time::timeout(timeout, all_answered).await;
        let answers = inquiry.answers().into_iter();
        answers.filter_map(|(host, it)| Some((host, it.members?.cluster()))).collect()
    }

    /// A host that asks about a group is bootstrapping it, which may be news.
    fn ask_back(&self, caller: NodeId, groups: &[u64]) {
        let state = lock(&self.state);
        let is_known = |it: &HostAnswer| {
            let has_returned = it.is_participant && it.presence == Presence::Absent;
            matches!(it.state, GroupState::Bootstrapping(_)) && !has_returned || it.is_replaced
        };
        let mut open = groups.iter().filter_map(|&group| state.open.get(&GroupId(group)));
        if open.any(|it| !it.answers.get(&caller).is_some_and(is_known)) {
            state.pollers.get(&caller).inspect(|poller| poller.notify_one());
        }
    }

    /// Asks one host about all open inquiries, again and again.
    async fn poll_host(self: Arc<Self>, host: NodeId, wake: Arc<Notify>) {
        let (mut client, mut failures, mut pause) = (None, 0, PAUSES.0);
        loop {
            let open: Vec<_> =
                lock(&self.state).open.iter().map(|(&id, it)| (id, it.number)).collect();
            if open.is_empty() {
                client = None;
                wake.notified().await;
                pause = PAUSES.0;
                continue;
            }
            for groups in open.chunks(GROUPS_MAX) {
                let asked_at = Instant::now();
                let reply = self.ask(host, &mut client, failures, groups).await;
                failures += usize::from(reply.is_err());
                self.record(host, groups, asked_at, reply);
            }
            tokio::time::sleep(PAUSES.0).await;
            let is_woken = tokio::time::timeout(pause - PAUSES.0, wake.notified()).await.is_ok();
            pause = if is_woken { PAUSES.0 } else { (pause * 2).min(PAUSES.1) };
        }
    }

    async fn ask(
        &self,
        host: NodeId,
        kept: &mut Option<RaftClient<Channel>>,
        failures: usize,
        groups: &[(GroupId, u64)],
    ) -> Result<wire::InquiryReply, LinkError> {
        let mut client = match kept.take() {
            Some(client) => client,
            None => {
                let identity = &self.identity;
                let address = identity.address_of(host, failures);
                let address = address.or_else(|| identity.peer_reports.callers().remove(&host));
                connect_to(identity, host, &address.ok_or(LinkError::NoAddress)?, KEEPALIVE_TIMEOUT)
                    .await?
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
        *kept = Some(client);
        Ok(reply.into_inner())
    }

    fn record(
        &self,
        host: NodeId,
        asked: &[(GroupId, u64)],
        asked_at: Instant,
        reply: Result<wire::InquiryReply, LinkError>,
    ) {
        let (witness, mut states, unlisted) = match reply.map(|reply| self.decode(reply)) {
            Ok(Some((witness, states))) => (Some(witness), states, GroupState::Never),
            Ok(None) | Err(_) => (None, BTreeMap::new(), GroupState::Unreachable),
        };
        for &(group, number) in asked {
            let mut state = lock(&self.state);
            let Some(open) = state.open.get_mut(&group).filter(|it| it.number == number) else {
                continue;
            };
            let (told, bound, members) =
                states.remove(&group).unwrap_or_else(|| (unlisted.clone(), None, None));
            let before = open.answers.get(&host);
            // A failed call takes nothing back.
            let kept = before
                .filter(|_| told == GroupState::Unreachable)
                .and_then(|it| it.members.clone());
            let members = members.or(kept);
            let answer =
                before.cloned().unwrap_or_default().updated(told, witness, &open.initial_members);
            let answer = HostAnswer { bound, members, ..answer };
            if before != Some(&answer) {
                if open.insert(host, answer, asked_at) {
                    state.pollers.values().for_each(|poller| poller.notify_one());
                }
                drop(state);
                self.groups.notify(group, Notice::Wake);
            }
        }
    }

    /// `None` if the reply is malformed.
    fn decode(
        &self,
        reply: wire::InquiryReply,
    ) -> Option<(Witness, BTreeMap<GroupId, GroupAnswer>)> {
        let directory = |bytes: &[u8]| DirectoryId::new(decode_raw_directory_id(bytes).ok()?);
        let (own, theirs) = (self.identity.directory_id(), directory(&reply.directory)?);
        let witness = Witness {
            directory: theirs,
            knows_predecessor: directory(&reply.caller_directory).is_some_and(|it| Some(it) != own),
        };
        let state = |told: wire::inquiry_reply::Group| {
            let kind = told.state();
            let members = told.membership.and_then(|it| Membership::try_from(it).ok());
            let state = match kind {
                WireState::Founding => GroupState::Bootstrapping(members.clone()?),
                WireState::Exists => GroupState::Exists(members.clone()?),
                WireState::Deleted => GroupState::Deleted,
                // A state of a later release forbids a bootstrap too.
                WireState::Stopped | WireState::Unspecified => GroupState::Stopped,
            };
            let last = LogPosition::new(Term(told.last_term), LogIndex(told.last_index));
            let bound = (told.term > 0).then_some((Term(told.term), last));
            let members = members.filter(|_| kind != WireState::Founding);
            Some((GroupId(told.group), (state, bound, members)))
        };
        Some((witness, reply.groups.into_iter().map(state).collect::<Option<_>>()?))
    }
}

impl std::fmt::Debug for Inquiries {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inquiries").finish_non_exhaustive()
    }
}

impl Inquiry {
    /// The answer of each other known host. Hosts that have become known are asked from now on.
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
