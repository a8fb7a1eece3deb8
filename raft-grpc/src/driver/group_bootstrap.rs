//! The bootstrap of a group on a *host*, which is a process with many Raft groups.
//!
//! A *lineage* is the log that one bootstrap begins, with its own cluster id. **A group must have
//! only one lineage.** But a node with an empty log cannot tell by itself whether its group is new.
//! Nor does the handshake tell, because the host's connections are older than the group. So an
//! initial member sends an *inquiry* about the group to every host that it knows, or that has
//! called it. From the answers, the [`rule`] derives a *verdict*: proceed with the first election,
//! follow an existing leader, wait, or give up and join as a new member.
//!
//! - A *directory* is the random id of a host's data directory, so a new disk means a new
//!   directory. A leader records, or *names*, the directory of each member in the log.
//! - A *participant* is a host that has answered with an empty log and the same initial members.
//! - A *lone* initial member is the only voter of its new group.
//! - `Driver::superseded` is a marker file which says that the group has an older lineage. Its
//!   field `by` is the host that has shown this, and `None` as long as no host has.
//!
//! If all initial members are empty, and no host that has the group answers, a second lineage
//! begins after all. A report of the older lineage then stops the younger one (`lineage.rs`).
//!
//! A node that gives up the bootstrap marks its log as *joined*: the log then waits to be added to
//! the existing group. That mark is stored just after the status says `joining`, and lasts until
//! the empty log is started with other members. Only a lone initial member also stores the marker
//! file.

mod rule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{
    DirectoryId, Envelope, GroupId, Instant as Moment, LogPosition, Message, Node, NodeId, Origin,
    Status, Term,
};
use tokio::sync::oneshot;

use super::Driver;
use crate::error::Fatal;
use crate::links::connect::{CONNECT_TIMEOUT, PAUSE_MAX};
use crate::links::inquiry::{GroupState, HostAnswer, Inquiries, Inquiry};
use crate::status::{FoundingWait, Joining};
use rule::{BootstrapVerdict, BootstrapView};

/// A bootstrap that takes longer is worth a warning.
const QUIET_WAIT: Duration = Duration::from_secs(2);

/// A lone initial member campaigns only when its host has listened for so long. It may not know the
/// hosts that have the group, so it gives them time to call. Their last call may have met a silent
/// address. Their next call then comes after a timeout and a pause, and needs time to connect.
const CALLERS_WAIT: Duration =
    CONNECT_TIMEOUT.saturating_add(PAUSE_MAX).saturating_add(Duration::from_millis(500));

/// How often a lone initial member looks whether its marker file is stored.
const STORING_INTERVAL: Duration = Duration::from_millis(10);

/// The state of a group on a host until its log has an entry.
pub(crate) struct GroupBootstrap {
    inquiries: Arc<Inquiries>,
    /// `None` once the node waits to be added.
    inquiry: Option<Inquiry>,
    answers: BTreeMap<NodeId, HostAnswer>,
    verdict: BootstrapVerdict,
    /// Whether the node was seen with a vote since it started.
    has_voted: bool,
    had_term_at_start: bool,
    callers_wait_ends: Moment,
    /// Set while the marker file is on its way to the disk. The verdict does not change meanwhile.
    storing: Option<oneshot::Receiver<Result<(), Fatal>>>,
    warns_from: Moment,
    /// The reason for waiting that was last logged.
    warned: Option<FoundingWait>,
}

impl GroupBootstrap {
    /// Begins the inquiry, unless the log is marked as `joined`.
    pub(crate) fn new(
        inquiries: &Arc<Inquiries>,
        group: GroupId,
        node: &Node,
        joined: bool,
        now: Moment,
        host_uptime: Duration,
    ) -> Self {
        let is_alone = node.membership().voters().len() == 1;
        let (_role, term) = node.role();
        let wait = if is_alone { CALLERS_WAIT.saturating_sub(host_uptime) } else { Duration::ZERO };
        Self {
            inquiries: Arc::clone(inquiries),
            inquiry: (!joined).then(|| inquiries.begin(group, node.membership().clone())),
            answers: BTreeMap::new(),
            // This stays if the log has joined. Otherwise the first poll replaces it.
            verdict: BootstrapVerdict::Join(Joining::NewMember),
            has_voted: false,
            had_term_at_start: term > Term(0),
            callers_wait_ends: now.after(wait),
            storing: None,
            warns_from: now.after(QUIET_WAIT),
            warned: None,
        }
    }

    /// Whether this node, `id`, may have voted with its empty log.
    ///
    /// A later term erases a vote from the disk, so a restarted node may not know of its vote. But
    /// until a leader has named this node's directory, only the first election can have given the
    /// node a term. So a term at the start counts as a vote until then.
    fn may_have_voted(&self, id: NodeId) -> bool {
        let records_directory = |answer: &HostAnswer| match &answer.state {
            GroupState::Exists(members) => members.directory(id).is_some(),
            _ => false,
        };
        self.has_voted || (self.had_term_at_start && !self.answers.values().any(records_directory))
    }

    /// From when the node may campaign. It never may, unless the verdict is to proceed.
    pub(super) fn earliest_campaign(&self) -> Moment {
        if self.verdict == BootstrapVerdict::Proceed {
            self.callers_wait_ends
        } else {
            Moment::FAR_FUTURE
        }
    }

    /// When the verdict may change, or is worth a warning, without a new answer.
    pub(super) fn next_due(&self, now: Moment) -> Moment {
        if self.storing.is_some() {
            return now.after(STORING_INTERVAL);
        }
        if now < self.warns_from { self.warns_from } else { Moment::FAR_FUTURE }
    }
}

impl Driver {
    /// Updates the verdict and acts on it. Call this in each turn of the event loop, before the
    /// node gets any input.
    pub(super) fn poll_group_bootstrap(&mut self, now: Moment) -> Result<(), Fatal> {
        let Some(state) = &mut self.group_bootstrap else { return Ok(()) };
        let status = self.node.status();
        if status.voted_for.is_some() {
            state.has_voted = true;
        }
        if status.last > LogPosition::ZERO {
            self.end_group_bootstrap(now);
            return Ok(());
        }

        let missing = self.update_bootstrap_verdict(&status);
        let Some(state) = &mut self.group_bootstrap else { return Ok(()) };
        self.publisher.set_missing_members(&missing);
        let (verdict, node) = (state.verdict, self.identity.id);
        let wait = match verdict {
            BootstrapVerdict::Wait(why) => Some(why),
            BootstrapVerdict::Follow(host) => Some(FoundingWait::Exists(host)),
            BootstrapVerdict::Proceed | BootstrapVerdict::Join(_) => None,
        };
        if let Some(why) = wait
            && now >= state.warns_from
            && state.warned != wait
        {
            state.warned = wait;
            tracing::warn!(%node, "does not found the group yet: {why}");
        }
        self.publisher.set_founding(wait);

        match verdict {
            BootstrapVerdict::Join(why) => self.give_up_bootstrap(why)?,
            // The first leader copies the members' directories from its address book into the log.
            // The book may still have the directories of replaced disks, so the answers update it.
            BootstrapVerdict::Proceed if status.term == Term(0) => {
                for (&id, answer) in state.answers.iter().filter(|(_, it)| it.is_participant) {
                    self.identity.book.record_directory(id, directory_of(answer));
                }
            }
            BootstrapVerdict::Proceed | BootstrapVerdict::Follow(_) | BootstrapVerdict::Wait(_) => {
            }
        }
        Ok(())
    }

    /// Derives the verdict from the latest answers. Returns the initial members that are missing,
    /// if the verdict is to wait for them.
    fn update_bootstrap_verdict(&mut self, status: &Status) -> Vec<NodeId> {
        let Some(state) = &mut self.group_bootstrap else { return Vec::new() };
        // Without an inquiry the node waits to be added, and that verdict is final.
        let Some(inquiry) = &state.inquiry else { return Vec::new() };
        state.answers = inquiry.answers();
        let view = BootstrapView {
            id: self.identity.id,
            directory: self.identity.directory_id(),
            has_joined: state.inquiries.has_joined(),
            has_voted: state.may_have_voted(self.identity.id),
            initial_members: self.node.membership(),
            answers: &state.answers,
        };
        // Two signs of an older lineage override the answers. One is the marker file of an
        // earlier start. The other is a peer's report that this node's id has had another
        // directory in the group, a predecessor. This host may be unable to ask that peer.
        let lineages = self.identity.peer_reports.lineages(self.group);
        let reported_by = lineages.iter().find(|it| it.has_predecessor).map(|it| it.by);
        let stored_by = self.superseded.as_ref().and_then(|it| it.by);
        let older_lineage_at = stored_by.or(reported_by);
        if state.storing.is_none() {
            state.verdict = match older_lineage_at {
                Some(_) => BootstrapVerdict::Join(Joining::Replacement),
                None => view.verdict(),
            };
        }
        // Only a lone initial member needs the marker file. One of several initial members
        // cannot bootstrap without asking the others, even after a restart.
        if view.initial_members.voters() == [view.id]
            && let Some(superseded) = &mut self.superseded
        {
            superseded.by = older_lineage_at.or_else(|| view.host_to_join());
        }

        let lacks_member =
            matches!(state.verdict, BootstrapVerdict::Wait(FoundingWait::MissingFounder(_)));
        if !lacks_member {
            return Vec::new();
        }
        let missing = view.missing_members().collect();
        // An initial member that has changed its directory can take part only in a new inquiry.
        if view.waits_for_replaced_member() {
            // Dropping an `Inquiry` ends any inquiry of the group, so the old one goes first.
            state.inquiry = None;
            state.inquiry = Some(state.inquiries.begin(self.group, status.membership.clone()));
        }
        missing
    }

    /// Ends the bootstrap, because the log has its first entry.
    fn end_group_bootstrap(&mut self, now: Moment) {
        self.group_bootstrap = None;
        // The driver's periodic sweep checks the peers' reports for an older lineage.
        self.state.sweep_due = now;
        self.identity.lock_admission().on_first_entry(self.group);
        self.publisher.set_founding(None);
        self.publisher.set_missing_members(&[]);
        self.publisher.set_joining(None);
    }

    /// Acts on the verdict to join. Stops the group if this log cannot join. Otherwise the node
    /// waits to be added, but only once a marker file that is due has been stored. Until then, each
    /// turn calls this again.
    fn give_up_bootstrap(&mut self, why: Joining) -> Result<(), Fatal> {
        let by = self.superseded.as_ref().and_then(|it| it.by);
        // A log with a term may have voted, and such a log keeps its members. So it must be deleted
        // before the host can join.
        let (_role, term) = self.node.role();
        if let Some(by) = by
            && term > Term(0)
        {
            return Err(self.older_lineage(by));
        }
        // The log has a cluster id of its own, so it cannot become part of another lineage.
        if self.node.membership().cluster().is_some() {
            return Err(Fatal::GroupExists);
        }
        if by.is_some()
            && let (Some(state), Some(marker)) = (&mut self.group_bootstrap, &self.superseded)
        {
            let storing = state.storing.get_or_insert_with(|| {
                let (tell, outcome) = oneshot::channel();
                let store =
                    marker.clone().store(self.workers.clone(), self.requests.draining.clone());
                tokio::spawn(async move { drop(tell.send(store.await)) });
                outcome
            });
            let Ok(outcome) = storing.try_recv() else {
                return Ok(()); // The marker file is not stored yet.
            };
            state.storing = None;
            outcome?;
        }
        self.join_instead(why);
        Ok(())
    }

    /// Whether a node with an empty log may receive this message.
    pub(super) fn group_bootstrap_admits(&mut self, origin: Origin, envelope: &Envelope) -> bool {
        let Some(state) = &self.group_bootstrap else { return true };
        let waits_to_be_added = state.inquiry.is_none();
        if waits_to_be_added {
            return true;
        }
        if state.storing.is_some() {
            return false;
        }
        // A host counts as a participant only with the directory from which it has answered.
        let answer = state.answers.get(&envelope.from);
        let directory = answer.and_then(directory_of);
        let is_participant =
            answer.is_some_and(|it| it.is_participant) && directory == origin.directory;
        match envelope.message {
            // The first election is among the participants, and needs the verdict to proceed.
            Message::RequestVote { last: LogPosition::ZERO, .. }
            | Message::RequestVoteReply { .. } => {
                is_participant && state.verdict == BootstrapVerdict::Proceed
            }
            // This candidate has entries. An empty log that has not voted may have taken the place
            // of a log whose files were lost. So the candidate must be a participant, even under
            // the verdict to follow.
            Message::RequestVote { .. } if !state.may_have_voted(envelope.to) => is_participant,
            _ => is_participant || matches!(state.verdict, BootstrapVerdict::Follow(_)),
        }
    }

    /// Makes the node wait to be added. From then on it votes only if a log names its directory.
    fn join_instead(&mut self, why: Joining) {
        let Some(state) = &mut self.group_bootstrap else { return };
        state.verdict = BootstrapVerdict::Join(why);
        state.inquiries.mark_joined();
        self.publisher.set_joining(Some(why));
        if state.inquiry.is_some() {
            state.inquiry = None;
            let (node, group) = (self.identity.id, self.group);
            tracing::warn!(%node, "the group exists already: waits to be added to it");
            self.bootstrap.joined = true;
            // A joined log gets the entries of the older lineage, so nothing supersedes it.
            self.superseded = None;
            self.wal.mark_joined();
            self.node.mark_joined();
            self.identity.update_admission(|admission| admission.mark_joined(group));
        }
    }
}

/// The directory from which a host has answered. `None` until the host has replied.
fn directory_of(answer: &HostAnswer) -> Option<DirectoryId> {
    answer.witness.map(|it| it.directory)
}
