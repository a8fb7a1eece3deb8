//! The history that no node knows and no step may contradict: leaders, committed entries, and the
//! commit index at the begin of each read. Also the invariants between nodes.

use raft_core::{Entry, Fate, LogIndex, LogPosition, Membership, NodeId, ReadId, Term};

use super::effects::Effects;
use super::site::Site;

/// The history that the invariants need. It is a part of every state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// Election Safety: the leader of each term.
    leaders: Vec<(Term, NodeId)>,
    /// The committed entries, from index 1, each with the term in which it was committed.
    committed: Vec<(Entry, Term)>,
    /// Proposals that a node has reported as superseded. They must never be committed.
    dead: Vec<LogPosition>,
    /// Open reads, each with the commit index when it began.
    reads: Vec<(NodeId, ReadId, LogIndex)>,
}

impl Ghost {
    fn commit_index(&self) -> LogIndex {
        LogIndex(self.committed.len() as u64)
    }

    fn committed_at(&self, index: LogIndex) -> Option<&(Entry, Term)> {
        self.committed.get(usize::try_from(index.0.checked_sub(1)?).ok()?)
    }

    /// Whether a step with these effects leaves the history unchanged.
    pub fn is_unaffected_by(effects: &Effects) -> bool {
        effects.elected.is_none()
            && effects.committed.is_empty()
            && effects.read_begun.is_none()
            && effects.reads.is_empty()
            && effects.fates.is_empty()
            && !effects.restarted
    }

    /// The history after a step of node `id` that has resulted in `sites`.
    pub fn after_step(
        &self,
        id: NodeId,
        effects: &Effects,
        sites: &[&Site],
    ) -> Result<Self, String> {
        let mut ghost = self.clone();
        if effects.restarted {
            ghost.reads.retain(|(at, _, _)| *at != id);
        }
        if let Some(read) = effects.read_begun {
            ghost.reads.push((id, read, self.commit_index()));
            ghost.reads.sort_unstable();
        }
        ghost.record_election(id, effects)?;
        ghost.record_commits(id, effects, sites)?;
        ghost.check_reads(id, effects)?;
        ghost.record_outcomes(id, effects)?;
        Ok(ghost)
    }

    fn record_election(&mut self, id: NodeId, effects: &Effects) -> Result<(), String> {
        let Some(term) = effects.elected else { return Ok(()) };
        match self.leaders.iter().find(|(led, _)| *led == term) {
            Some((_, other)) => Err(format!("Election Safety: {other} and {id} lead term {term}")),
            None => {
                self.leaders.push((term, id));
                self.leaders.sort_unstable();
                Ok(())
            }
        }
    }

    fn record_commits(
        &mut self,
        id: NodeId,
        effects: &Effects,
        sites: &[&Site],
    ) -> Result<(), String> {
        for entry in &effects.committed {
            if let Some((chosen, _)) = self.committed_at(entry.index) {
                if chosen != entry {
                    return Err(format!(
                        "State Machine Safety: {id} commits {entry}, not {chosen}"
                    ));
                }
                continue;
            }
            let Some((term, members)) = &effects.committed_by else {
                return Err(format!("{id} commits {entry}, which no leader has"));
            };
            if entry.index != self.commit_index().next() {
                return Err(format!("{id} commits {entry} behind a gap"));
            }
            if !members.iter().any(|members| is_durable_on_quorum(members, entry.position(), sites))
            {
                return Err(format!(
                    "{id} commits {entry} without a durable majority of {}",
                    members[0]
                ));
            }
            if self.dead.contains(&entry.position()) {
                return Err(format!("{id} commits {entry}, which was called superseded"));
            }
            self.committed.push((entry.clone(), *term));
        }
        Ok(())
    }

    fn check_reads(&mut self, id: NodeId, effects: &Effects) -> Result<(), String> {
        for outcome in &effects.reads {
            let waits = |read: &(NodeId, ReadId, LogIndex)| read.0 == id && read.1 == outcome.id;
            let Some(place) = self.reads.iter().position(waits) else {
                return Err(format!("{id} answers a read that nobody waits for"));
            };
            let (_, _, least) = self.reads.remove(place);
            if let Ok(index) = outcome.index
                && index < least
            {
                return Err(format!("stale read: {id} reads at {index}, {least} was committed"));
            }
        }
        Ok(())
    }

    fn record_outcomes(&mut self, id: NodeId, effects: &Effects) -> Result<(), String> {
        for &(first, last, fate) in &effects.fates {
            for index in (first.index.0..=last.index.0).map(LogIndex) {
                let position = LogPosition::new(first.term, index);
                let chosen =
                    self.committed_at(index).is_some_and(|(entry, _)| entry.position() == position);
                match fate {
                    Fate::Committed if !chosen => {
                        return Err(format!("{id} calls {position} committed"));
                    }
                    Fate::Superseded if chosen => {
                        return Err(format!("{id} calls {position} superseded"));
                    }
                    Fate::Superseded if !self.dead.contains(&position) => self.dead.push(position),
                    Fate::Committed | Fate::Superseded | Fate::Unknown => {}
                }
            }
        }
        self.dead.sort_unstable();
        Ok(())
    }

    /// Checks the invariants between a node and the history.
    pub fn check_node_invariants(&self, site: &Site) -> Result<(), String> {
        let (status, id) = (site.node.status(), site.id());
        if status.commit > self.commit_index() {
            return Err(format!("{id} takes {} to be committed, which is not", status.commit));
        }
        for (entry, term) in &self.committed {
            let index = entry.index;
            let here = site.position_at(index);
            let agrees = here == Some(entry.position()) || index < status.base.index;
            if index <= status.commit && !agrees {
                return Err(format!("State Machine Safety: {id} does not have {entry}"));
            }
            if site.is_leader() && *term < status.term && !agrees {
                return Err(format!(
                    "Leader Completeness: {id} leads {} without {entry}",
                    status.term
                ));
            }
        }
        Ok(())
    }
}

fn is_durable_on_quorum(members: &Membership, position: LogPosition, sites: &[&Site]) -> bool {
    let holds = |site: &Site| site.is_member_of(members) && site.disk.holds(position);
    members.is_quorum(|id| sites.iter().any(|site| site.id() == id && holds(site)))
}

/// Checks the invariants between two nodes.
pub fn check_pairwise_invariants(a: &Site, b: &Site) -> Result<(), String> {
    check_log_matching(a, b)?;
    check_match_index(a, b)?;
    check_match_index(b, a)
}

/// Log Matching: if two logs have an entry with the same index and term, they are equal up to there
/// (§5.3).
fn check_log_matching(a: &Site, b: &Site) -> Result<(), String> {
    let status = a.node.status();
    let mut differ = None;
    for entry in a.entries(&status) {
        match b.node.entry(entry.index) {
            Some(other) if other.position() != entry.position() => differ = Some(other),
            Some(other) if other != entry || differ.is_some() => {
                let (a, b) = (a.id(), b.id());
                return Err(format!("Log Matching: {a} and {b} agree on {entry}, not before"));
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// The match index of a peer must not exceed the log on the peer's disk. Once the peer knows a
/// newer term, its log may change, and the old leader's match index no longer counts.
fn check_match_index(leader: &Site, peer: &Site) -> Result<(), String> {
    let status = leader.node.status();
    let is_its =
        |it: &&raft_core::PeerStatus| it.id == peer.id() && peer.is_member_of(&status.membership);
    let Some(progress) = status.peers.iter().find(is_its) else { return Ok(()) };
    let Some(position) = leader.position_at(progress.match_index) else { return Ok(()) };
    if peer.disk.hard_state.term == status.term && !peer.disk.holds(position) {
        let (a, b) = (leader.id(), peer.id());
        return Err(format!("{a} takes {b} to have {position}, which it does not"));
    }
    if progress.match_index >= progress.next_index {
        return Err(format!("{}: next not above match", leader.id()));
    }
    Ok(())
}
