//! The first election of a group on a host. **A group has one history**: a node with an empty log
//! votes, campaigns and takes entries only as the [`rule`] allows, from the answers of all hosts
//! that it knows.

mod rule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{
    Envelope, GroupId, Instant as Moment, LogPosition, Message, Node, NodeId, Origin, Term,
};

use super::Driver;
use crate::error::Fatal;
use crate::links::inquiry::{Answer, GroupState, Inquiries, Inquiry};
use crate::status::{FoundingWait, Joining};
use rule::{Founding, Verdict};

/// A founding that takes longer is worth a warning.
const QUIET_WAIT: Duration = Duration::from_secs(2);

/// The state of a group on a host until its log has an entry.
pub(crate) struct Founder {
    inquiries: Arc<Inquiries>,
    /// `None` once the node waits to be added.
    inquiry: Option<Inquiry>,
    answers: BTreeMap<NodeId, Answer>,
    verdict: Verdict,
    has_voted: bool,
    had_term_at_start: bool,
    patience_ends: Moment,
    warns_from: Moment,
    warned: Option<FoundingWait>,
}

impl Founder {
    /// Begins the inquiry, unless the log has joined.
    pub(crate) fn new(
        inquiries: &Arc<Inquiries>,
        group: GroupId,
        node: &Node,
        joined: bool,
        (now, patience): (Moment, Duration),
    ) -> Self {
        Self {
            inquiries: Arc::clone(inquiries),
            inquiry: (!joined).then(|| inquiries.begin(group, node.membership().clone())),
            answers: BTreeMap::new(),
            verdict: Verdict::Join(Joining::NewMember),
            has_voted: false,
            had_term_at_start: node.role().1 > Term(0),
            patience_ends: now.after(patience),
            warns_from: now.after(QUIET_WAIT),
            warned: None,
        }
    }

    /// A later term erases the vote on the disk. But before a leader has named this node's
    /// directory, only the first election can have given it a term.
    fn may_have_voted(&self, id: NodeId) -> bool {
        let names_it = |it: &Answer| matches!(&it.state, GroupState::Exists(members) if members.directory(id).is_some());
        self.has_voted || self.had_term_at_start && !self.answers.values().any(names_it)
    }

    /// When the verdict may change without a new answer.
    pub(super) fn next_due(&self, now: Moment) -> Moment {
        Some(self.patience_ends).filter(|&ends| ends > now).unwrap_or(Moment::FAR_FUTURE)
    }
}

impl Driver {
    /// Decides what the node may do in this turn. Call this before it gets any input.
    pub(super) fn poll_founding(&mut self, now: Moment) -> Result<(), Fatal> {
        let Some(founder) = &mut self.founder else { return Ok(()) };
        let status = self.node.status();
        founder.has_voted |= status.voted_for.is_some();
        if status.last > LogPosition::ZERO {
            (self.founder, self.state.sweep_due) = (None, now); // The sweep looks at the evidence.
            self.identity.lock_admission().on_first_entry(self.group);
            self.publisher.set_founding(None);
            self.publisher.set_joining(None);
            self.node.campaign_from(now);
            return Ok(());
        }
        if let Some(inquiry) = &founder.inquiry {
            founder.answers = inquiry.answers();
            let founding = Founding {
                id: self.identity.id,
                directory: self.identity.directory_id(),
                has_joined: founder.inquiries.has_joined(),
                has_voted: founder.may_have_voted(self.identity.id),
                founders: self.node.membership(),
                answers: &founder.answers,
            };
            // A caller counts too, which this host may not be able to ask.
            founder.verdict = match self.identity.evidence.has_predecessor(self.group) {
                true => Verdict::Join(Joining::Replacement),
                false => founding.verdict(now >= founder.patience_ends),
            };
        }
        let (verdict, node) = (founder.verdict, self.identity.id);
        let wait = match verdict {
            Verdict::Wait(why) => Some(why),
            Verdict::Follow(host) => Some(FoundingWait::Exists(host)),
            Verdict::Found | Verdict::Join(_) => None,
        };
        if let Some(why) = wait.filter(|_| now >= founder.warns_from && founder.warned != wait) {
            founder.warned = wait;
            tracing::warn!(target: "raft_grpc::driver::members", %node, "does not found the group yet: {why}");
        }
        self.publisher.set_founding(wait);
        self.node.campaign_from(if verdict == Verdict::Found { now } else { Moment::FAR_FUTURE });
        match verdict {
            Verdict::Join(_) if self.node.membership().cluster().is_some() => {
                return Err(Fatal::GroupExists);
            }
            Verdict::Join(why) => self.join_instead(why),
            // The first leader names the directories in the address book, which may still have
            // those of replaced disks.
            Verdict::Found if status.term == Term(0) => {
                for (&id, answer) in founder.answers.iter().filter(|it| it.1.is_cofounder) {
                    self.identity.book.record_directory(id, answer.witness.map(|it| it.directory));
                }
            }
            Verdict::Found | Verdict::Follow(_) | Verdict::Wait(_) => {}
        }
        Ok(())
    }

    /// Whether a node with an empty log may receive this message.
    pub(super) fn founding_admits(&mut self, origin: Origin, envelope: &Envelope) -> bool {
        let Some(founder) = self.founder.as_ref().filter(|it| it.inquiry.is_some()) else {
            return true;
        };
        let answer = founder.answers.get(&envelope.from);
        let directory = answer.and_then(|it| it.witness).map(|it| it.directory);
        let is_cofounder =
            answer.is_some_and(|it| it.is_cofounder) && directory == origin.directory;
        match envelope.message {
            Message::RequestVote { last: LogPosition::ZERO, .. }
            | Message::RequestVoteReply { .. } => is_cofounder && founder.verdict == Verdict::Found,
            // Such a leader cannot tell whether an earlier directory had this node's place.
            Message::AppendEntries { .. } | Message::InstallSnapshot { .. }
                if answer.is_some_and(|it| it.state == GroupState::Outdated)
                    && self.node.membership().cluster().is_none() =>
            {
                self.join_instead(Joining::NewMember);
                true
            }
            // An empty log may have taken the place of one whose files were lost.
            Message::RequestVote { .. } if !founder.may_have_voted(envelope.to) => is_cofounder,
            _ => is_cofounder || matches!(founder.verdict, Verdict::Follow(_)),
        }
    }

    /// From now on the node votes only if a log names its directory.
    fn join_instead(&mut self, why: Joining) {
        let Some(founder) = &mut self.founder else { return };
        founder.verdict = Verdict::Join(why);
        founder.inquiries.mark_joined();
        self.publisher.set_joining(Some(why));
        if founder.inquiry.take().is_some() {
            let (node, group) = (self.identity.id, self.group);
            tracing::warn!(target: "raft_grpc::driver::members", %node, "the group exists already: waits to be added to it");
            self.bootstrap.joined = true;
            self.wal.mark_joined();
            self.node.mark_joined();
            self.identity.update_admission(|admission| admission.mark_joined(group));
        }
    }
}
