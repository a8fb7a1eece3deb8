//! The refinement map: it finds the actions of the specification that explain a step of a node.
//!
//! A step of a node is a sequence of actions, in this order: it adopts a newer term, notes votes
//! and acknowledgements, begins a campaign, gives a vote, changes its role. Then a leader commits
//! entries and appends new ones; a follower appends entries and commits them. Last, a snapshot or a
//! compaction replaces the start of the log. A node that ignores a message takes no action, which
//! needs no explanation.

use raft_core::{
    AppendOutcome, DirectoryId, Envelope, Input, LogIndex, LogPosition, Membership, Message, Node,
    NodeId, Payload, RoleKind, SnapshotId, Status, Term,
};

use super::{STEPS_BETWEEN_AUDITS, Spec, SpecResult, Violation, matches_member_directory, require};
use crate::storage::durable::Durable;

/// A node after a step, with its disk as a start would find it after a crash at this moment.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The node.
    pub node: &'a Node,
    /// The status of the node.
    pub status: &'a Status,
    /// The disk of the node.
    pub disk: &'a Durable,
}

/// The cause of a step.
#[derive(Clone, Debug)]
pub enum Cause {
    /// A message arrived.
    Receive(Envelope),
    /// The timer expired.
    Timer,
    /// This many bytes of a snapshot have arrived.
    SnapshotHeld(SnapshotId, u64),
    /// The disk or the state machine has made progress.
    Progress,
    /// A client proposed commands.
    Propose,
    /// An operator made a request; the members are those of a change that the node accepted.
    Operator(Option<Membership>),
    /// The node was polled.
    Poll,
}

impl Cause {
    /// The cause of a step with this input.
    #[must_use]
    pub fn of(input: &Input) -> Self {
        match input {
            Input::Timer => Self::Timer,
            Input::SnapshotHeld { snapshot, bytes } => Self::SnapshotHeld(*snapshot, *bytes),
            // A hint may be wrong, so it explains nothing.
            Input::PeerGone(_)
            | Input::PeerConnected(_)
            | Input::Written(_)
            | Input::Applied(_)
            | Input::SnapshotCut(_)
            | Input::ChunkRead { .. } => Self::Progress,
        }
    }
}

impl Spec {
    /// Records the directory of the node that has this number from now on.
    pub(crate) fn set_identity(
        &mut self,
        id: NodeId,
        directory: Option<DirectoryId>,
        joined: bool,
    ) {
        self.identities.insert(id, (directory, joined));
    }

    /// Records that a node was started from its disk.
    ///
    /// # Panics
    /// If the disk has forgotten what it promised, or has what nobody wrote.
    pub fn start(&mut self, id: NodeId, disk: &Durable) {
        let before = self.servers.get(&id).map(|server| format!("{server:?}"));
        if let Err(Violation { action, broken }) = self.restart(id, disk) {
            panic!("{action} of {id} has no explanation: {broken}\nbefore: {before:?}\n{disk:?}");
        }
    }

    /// Checks the commit index with which a node has started.
    ///
    /// # Panics
    /// If its entry there is not committed.
    pub fn restore_commit(&mut self, id: NodeId, index: LogIndex) {
        let server = self.servers.get_mut(&id).expect("it has started");
        let is_committed =
            server.log.position_at(index).is_some_and(|it| self.committed.contains(it));
        assert!(is_committed, "{id} starts with the commit index {index}, which is not committed");
        server.commit_index = server.commit_index.max(index);
    }

    /// Records that a node is gone for good.
    pub fn end(&mut self, id: NodeId) {
        self.servers.remove(&id);
    }

    /// Checks a step of a node, with its cause.
    ///
    /// # Panics
    /// If no actions of the specification explain what it has done.
    pub fn observe(&mut self, id: NodeId, cause: &Cause, view: View<'_>) {
        self.observe_from(id, cause, None, view);
    }

    /// `former` is the directory of a message's sender, if another node has its number now.
    pub(crate) fn observe_from(
        &mut self,
        id: NodeId,
        cause: &Cause,
        former: Option<DirectoryId>,
        view: View<'_>,
    ) {
        self.steps += 1;
        let explained = self
            .validate_step(id, cause, former, view)
            .and_then(|()| self.check_state_matches(id, view));
        if let Err(Violation { action, broken }) = explained {
            panic!(
                "{action} of {id} has no explanation: {broken}\ncause: {cause:?}\nas far as explained: \
                 {:?}\nafter: {:?}",
                self.servers[&id], view.status
            );
        }
    }

    fn validate_step(
        &mut self,
        id: NodeId,
        cause: &Cause,
        former: Option<DirectoryId>,
        view: View<'_>,
    ) -> SpecResult {
        let after = view.status;
        if let Cause::Receive(envelope) = cause
            && envelope.to == id
            && envelope.group == self.group
        {
            if envelope.term > self.server(id).current_term && after.term >= envelope.term {
                self.update_term(id, envelope.term);
            }
            if envelope.term == self.server(id).current_term {
                self.record_reply(id, envelope, former);
            }
        }
        if after.term > self.server(id).current_term {
            let consent = is_timeout_now(cause, self.server(id).current_term);
            self.timeout(id, consent)?;
        }
        require(
            after.term == self.server(id).current_term,
            "UpdateTerm",
            "no message has that term",
        )?;
        if after.voted_for != self.server(id).voted_for {
            self.validate_vote(id, cause, after)?;
        }
        self.validate_role_change(id, cause, view)?;
        if after.role == RoleKind::Leader {
            self.validate_commit(id, cause, view)?;
            self.validate_leader_append(id, cause, view)?;
        } else {
            self.validate_follower_log_change(id, cause, view)?;
            self.validate_commit(id, cause, view)?;
        }
        self.learn_cluster_id(id, view.node.cluster_id())?;
        self.validate_durability_and_compaction(id, view)
    }

    /// Notes the votes and acknowledgements in a message of the current term.
    fn record_reply(&mut self, id: NodeId, envelope: &Envelope, former: Option<DirectoryId>) {
        let directory = former.or_else(|| self.identities.get(&envelope.from)?.0);
        let server = self.server(id);
        if !matches_member_directory(&server.configuration().1, envelope.from, directory) {
            return;
        }
        match envelope.message {
            Message::RequestVoteReply { ballot, granted: true }
                if server.asked == Some(ballot) || server.open_pre_votes.contains(&ballot) =>
            {
                if ballot.kind.binds() {
                    server.votes_granted.insert(envelope.from);
                } else {
                    server.pre_votes_granted.insert(envelope.from);
                }
            }
            // To a leader that has stepped down, a late answer is as good as a pre-vote.
            Message::AppendEntriesReply { .. } if server.has_resigned => {
                server.pre_votes_granted.insert(envelope.from);
            }
            Message::AppendEntriesReply {
                outcome: AppendOutcome::Accepted { durable, .. },
                ..
            } => {
                // Acknowledgements from an earlier disk do not count any more.
                let said = (directory, envelope.disk_epoch, durable);
                let known = server.match_index.entry(envelope.from).or_insert(said);
                *known = if known.0 == directory { (*known).max(said) } else { said };
            }
            _ => {}
        }
    }

    fn validate_vote(&mut self, id: NodeId, cause: &Cause, after: &Status) -> SpecResult {
        let Cause::Receive(Envelope { from, term, message, .. }) = cause else {
            return require(false, "HandleRequestVoteRequest", "nobody asked for this vote");
        };
        let Message::RequestVote { ballot, last } = message else {
            return require(false, "HandleRequestVoteRequest", "nobody asked for this vote");
        };
        let asked = ballot.kind.binds() && *term == after.term && after.voted_for == Some(*from);
        require(asked, "HandleRequestVoteRequest", "nobody asked for this vote")?;
        self.handle_request_vote_request(id, *from, *last)
    }

    fn validate_role_change(&mut self, id: NodeId, cause: &Cause, view: View<'_>) -> SpecResult {
        let after = view.status.role;
        let server = self.server(id);
        if after == RoleKind::PreCandidate && matches!(cause, Cause::Timer) {
            server.announced.insert(server.log.last());
        }
        if after == server.role {
            return Ok(());
        }
        server.has_resigned = server.role == RoleKind::Leader && matches!(cause, Cause::Timer);
        match after {
            RoleKind::Leader => {
                self.become_leader(id, view.disk)?;
                let opening = view.node.entry(self.server(id).log.last().index.next());
                let none = Violation { action: "BecomeLeader", broken: "its term is not opened" };
                self.client_request(id, opening.ok_or(none)?, true, false)
            }
            RoleKind::Follower => {
                server.role = RoleKind::Follower; // Stepping down is always allowed.
                Ok(())
            }
            RoleKind::PreCandidate => {
                require(server.role != RoleKind::Leader, "PreVote", "a leader does not campaign")?;
                server.pre_votes_granted.clear();
                server.open_pre_votes.clear();
                server.role = RoleKind::PreCandidate;
                Ok(())
            }
            RoleKind::Candidate => require(false, "Timeout", "a second campaign in this term"),
        }
    }

    fn validate_commit(&mut self, id: NodeId, cause: &Cause, view: View<'_>) -> SpecResult {
        let (to, from) = (view.status.commit, self.server(id).commit_index);
        if to == from {
            return Ok(());
        }
        require(to > from, "AdvanceCommitIndex", "it fell")?;
        if let Cause::SnapshotHeld(snapshot, bytes) = cause {
            let end = self.server(id).log.position_at(to);
            let end =
                end.ok_or(Violation { action: "InstallSnapshot", broken: "beyond the log" })?;
            let whole = *bytes == snapshot.length && end == snapshot.position;
            require(whole, "InstallSnapshot", "not what has arrived")?;
            return self.install_snapshot(id, end, false);
        }
        if view.status.role == RoleKind::Leader {
            return self.advance_commit_index(id, to, view.disk);
        }
        self.learn_commit_index(id, to)
    }

    /// Explains the entries that a leader has appended.
    fn validate_leader_append(&mut self, id: NodeId, cause: &Cause, view: View<'_>) -> SpecResult {
        let last = self.server(id).log.last();
        if last == view.status.last {
            return Ok(());
        }
        let kept = position_at(view, last.index).is_none_or(|position| position == last);
        let grown = view.status.last.index > last.index;
        require(kept && grown, "ClientRequest", "Leader Append-Only")?;
        let asked = matches!(cause, Cause::Propose);
        for index in (last.index.0 + 1..=view.status.last.index.0).map(LogIndex) {
            let entry = view.node.entry(index);
            let gap = Violation { action: "ClientRequest", broken: "a gap in the log" };
            let entry = entry.ok_or(gap)?;
            if let Payload::Membership(next) = &entry.payload {
                self.validate_membership_change(id, cause, next)?;
            }
            self.client_request(id, entry, false, asked)?;
        }
        Ok(())
    }

    /// A configuration changes because an operator requested it, because a joint phase ends, or
    /// because a learner has caught up.
    fn validate_membership_change(
        &mut self,
        id: NodeId,
        cause: &Cause,
        next: &Membership,
    ) -> SpecResult {
        let now = self.server(id).configuration().1.clone();
        if now.is_joint() {
            return Ok(()); // `is_valid_transition` checks how a joint phase ends.
        }
        // The change may also add directories.
        let target = next.target();
        let same = |asked: &Membership| {
            asked.voters() == target.voters() && asked.learners() == target.learners()
        };
        let as_asked = match cause {
            Cause::Operator(asked) => asked.as_ref().is_some_and(same),
            _ => now.learners().iter().any(|&learner| same(&now.with_voter(learner))),
        };
        require(as_asked, "ChangeMembership", "not the members that somebody asked for")
    }

    /// Explains how the log of a node that does not lead has changed.
    fn validate_follower_log_change(
        &mut self,
        id: NodeId,
        cause: &Cause,
        view: View<'_>,
    ) -> SpecResult {
        let after = view.status;
        if self.server(id).log.last() == after.last {
            return Ok(());
        }
        match cause {
            Cause::Receive(Envelope {
                term,
                message: Message::AppendEntries { prev, entries, .. },
                ..
            }) if *term == after.term => {
                self.append_entries(id, *prev, entries)?;
                let server = self.server(id);
                let same = entries.iter().all(|entry| {
                    let position = entry.position();
                    position_at(view, entry.index).is_none_or(|it| it == position)
                });
                let same = same && server.log.last() == after.last;
                require(same, "AppendEntries", "the log is not what the message makes of it")
            }
            Cause::SnapshotHeld(snapshot, bytes) => {
                require(after.base == after.last, "InstallSnapshot", "something is behind it")?;
                let whole = *bytes == snapshot.length && after.last == snapshot.position;
                require(whole, "InstallSnapshot", "not what has arrived")?;
                self.install_snapshot(id, after.last, true)
            }
            _ => require(false, "AppendEntries", "the log changes, and nobody sent anything"),
        }
    }

    /// Explains the durable index and the compaction of a node.
    fn validate_durability_and_compaction(&mut self, id: NodeId, view: View<'_>) -> SpecResult {
        let after = view.status;
        let server = self.server(id);
        if after.durable != server.durable {
            server.durable = after.durable;
            let durable = server.log.position_at(after.durable);
            let there = durable.is_some_and(|position| view.disk.holds(position));
            require(there, "Written", "it is not on the disk")?;
        }
        if after.base == server.base {
            return Ok(());
        }
        self.compact_log(id, after.base, view.disk)
    }

    /// Compares the node with the result of the actions, in everything that is cheap to compare.
    fn check_state_matches(&self, id: NodeId, view: View<'_>) -> SpecResult {
        let (server, after) = (&self.servers[&id], view.status);
        require(server.role == after.role, "no action", "another role")?;
        require(server.voted_for == after.voted_for, "no action", "another vote")?;
        require(server.log.last() == after.last, "no action", "another log")?;
        require(server.commit_index == after.commit, "no action", "another commit index")?;
        require(after.durable <= after.last.index, "Written", "beyond the log")?;
        require(after.applied <= after.commit, "Apply", "beyond what is committed")?;
        let (at, configuration) = server.configuration();
        let same = *at == after.membership_index && *configuration == after.membership;
        require(same, "ChangeMembership", "not the last configuration in the log")?;
        for peer in &after.peers {
            let known =
                server.match_index.get(&peer.id).map_or(LogIndex(0), |(_, _, index)| *index);
            let action = "HandleAppendEntriesResponse";
            require(peer.match_index <= known, action, "more than was acknowledged")?;
            require(peer.next_index > peer.match_index, action, "next below match")?;
            require(peer.next_index <= after.last.index.next(), action, "next beyond the log")?;
        }
        if self.steps.is_multiple_of(STEPS_BETWEEN_AUDITS) {
            let mut all = server.log.positions_between(after.base.index, after.last.index);
            let same = all.all(|position| position_at(view, position.index) == Some(position));
            require(same, "no action", "another log")?;
        }
        Ok(())
    }
}

/// Whether the leader of this term told the node to campaign at once.
fn is_timeout_now(cause: &Cause, term: Term) -> bool {
    let Cause::Receive(envelope) = cause else { return false };
    envelope.term == term && matches!(envelope.message, Message::TimeoutNow)
}

/// The position at `index` of a node's log, its base included, if it is there.
fn position_at(view: View<'_>, index: LogIndex) -> Option<LogPosition> {
    let Status { base, last, .. } = view.status;
    if index == base.index {
        return Some(*base);
    }
    if index == last.index {
        return Some(*last);
    }
    view.node.entry(index).map(raft_core::Entry::position)
}
