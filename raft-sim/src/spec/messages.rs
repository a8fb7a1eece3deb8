//! The messages that a server may send: each is true when it leaves the server, and would still be
//! true after a crash at that moment.

use raft_core::{
    AppendOutcome, BallotKind, Entry, Envelope, HardState, LogIndex, LogPosition, Message,
};

use super::{Spec, SpecResult, Violation, require};
use crate::storage::durable::Durable;

impl Spec {
    /// Checks a message that leaves a node with this disk.
    ///
    /// # Panics
    /// If it says what is not so.
    pub fn send(&mut self, envelope: &Envelope, disk: &Durable) {
        if let Err(Violation { action, broken }) = self.check_message(envelope, disk) {
            panic!("not a true message: {envelope}\n{action}: {broken}\n{:?}", self.servers);
        }
    }

    fn check_message(&mut self, envelope: &Envelope, disk: &Durable) -> SpecResult {
        let (id, to) = (envelope.from, envelope.to);
        let server = self.server(id);
        let (term, voted_for) = (server.current_term, server.voted_for);
        require(envelope.term == term, "Send", "another term")?;
        require(envelope.disk_epoch == server.disk_epoch, "Send", "another disk epoch")?;
        let durable = disk.hard_state == HardState { term, voted_for };
        require(durable, "Send", "a term or a vote that is not durable")?;
        server.promised = HardState { term, voted_for };
        match &envelope.message {
            Message::RequestVote { ballot, last } => {
                let binds = ballot.kind.binds();
                let consent = ballot.kind != BallotKind::Transfer || server.consent;
                require(!binds || voted_for == Some(id), "RequestVote", "it votes for another")?;
                require(consent, "RequestVote", "without the leader's consent")?;
                require(server.announced.contains(last), "RequestVote", "not where its log ended")?;
                server.start_ballot(*ballot);
                Ok(())
            }
            Message::RequestVoteReply { ballot, granted } => {
                let binds = *granted && ballot.kind.binds();
                let voted = !binds || voted_for == Some(to);
                require(voted, "RequestVoteReply", "it did not vote for the receiver")
            }
            Message::AppendEntries { prev, entries, commit, .. } => {
                self.check_append_entries(envelope, *prev, entries, *commit)
            }
            Message::AppendEntriesReply {
                outcome: AppendOutcome::Accepted { durable, received },
                ..
            } => self.check_acknowledgement(envelope, *durable, *received, disk),
            Message::InstallSnapshot { snapshot } => {
                let base = &snapshot.base;
                require(self.is_from_leader(envelope), "InstallSnapshot", "it did not lead")?;
                self.check_snapshot_committed(base.position)?;
                let brought = self.configurations.iter().filter(|(at, _)| {
                    at.index <= base.position.index && self.committed.contains(**at)
                });
                let latest = brought.max_by_key(|(at, _)| at.index);
                let latest = latest.is_some_and(|(at, membership)| {
                    at.index == base.membership_index && *membership == base.membership
                });
                require(latest, "InstallSnapshot", "not the members as of its end")
            }
            Message::SnapshotChunk { snapshot, bytes: Some(_), .. } => {
                self.check_snapshot_committed(snapshot.position)
            }
            Message::ReadIndexReply { index: Some(index), .. } => {
                let leader = self.elections.get(&term).filter(|it| it.leader == id);
                let committed = leader.is_some_and(|leader| *index <= leader.commit_index);
                require(committed, "ReadIndexReply", "not committed by this leader")
            }
            Message::TimeoutNow => self.check_timeout_now(envelope),
            Message::AppendEntriesReply { outcome: AppendOutcome::Refused { .. }, .. }
            | Message::SnapshotChunk { bytes: None, .. }
            | Message::ReadIndexReply { index: None, .. }
            | Message::ReadIndex { .. }
            | Message::SnapshotRequest { .. } => Ok(()),
        }
    }

    fn is_from_leader(&self, envelope: &Envelope) -> bool {
        let leader = self.elections.get(&envelope.term).map(|election| election.leader);
        leader == Some(envelope.from)
    }

    fn check_snapshot_committed(&self, position: LogPosition) -> SpecResult {
        let committed = self.committed.contains(position);
        require(committed, "SendSnapshot", "of what is not committed")
    }

    /// The entries are a part of the leader's log, and the commit index is not beyond the leader's.
    fn check_append_entries(
        &self,
        envelope: &Envelope,
        prev: LogPosition,
        entries: &[Entry],
        commit: LogIndex,
    ) -> SpecResult {
        let refuse = |holds, why| require(holds, "SendAppendEntries", why);
        refuse(self.is_from_leader(envelope), "it did not lead")?;
        let leader = &self.elections[&envelope.term];
        refuse(leader.log.contains(prev), "not the entry before")?;
        let follows = (prev.index.0 + 1..).zip(entries).all(|(index, entry)| {
            entry.index == LogIndex(index) && leader.log.contains(entry.position())
        });
        refuse(follows, "not the leader's entries")?;
        refuse(commit <= leader.commit_index, "more than it has committed")
    }

    /// The acknowledged log equals the leader's, and its durable part is on the disk.
    fn check_acknowledgement(
        &self,
        envelope: &Envelope,
        durable: LogIndex,
        received: LogIndex,
        disk: &Durable,
    ) -> SpecResult {
        let refuse = |holds, why| require(holds, "HandleAppendEntriesRequest", why);
        let leader = self.elections.get(&envelope.term).filter(|it| it.leader == envelope.to);
        let leader =
            leader.ok_or(Violation { action: "HandleAppendEntriesRequest", broken: "to whom" })?;
        let log = &self.servers[&envelope.from].log;
        refuse(log.matches_up_to(&leader.log, received), "received what is not the leader's log")?;
        refuse(durable <= received, "durable before it was received")?;
        let on_disk = log.position_at(durable).is_some_and(|position| disk.holds(position));
        refuse(on_disk, "it is not on the disk")
    }

    /// A leader consents only to the election of a voter that has all committed entries.
    fn check_timeout_now(&self, envelope: &Envelope) -> SpecResult {
        let refuse = |holds, why| require(holds, "TimeoutNow", why);
        refuse(self.is_from_leader(envelope), "it did not lead")?;
        let (server, to) = (&self.servers[&envelope.from], envelope.to);
        refuse(server.is_possible_voter(to), "to one without a vote")?;
        let held = server.match_index.get(&to).map_or(LogIndex(0), |(_, _, index)| *index);
        refuse(held >= server.commit_index, "to one that lacks what is committed")
    }
}
