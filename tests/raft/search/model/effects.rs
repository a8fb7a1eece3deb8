//! The effects of one step of a node, and the invariants of a single node.

use raft_core::{
    AppendOutcome, BallotKind, Entry, Envelope, Event, Fate, LogIndex, LogPosition, Membership,
    Message, Payload, ReadId, ReadOutcome, RoleKind, Status, Term,
};
use raft_sim::harness::durable::Durable;

use super::action::Action;
use super::site::Site;

/// The effects of one step of a node.
#[derive(Default)]
pub struct Effects {
    pub sends: Vec<Envelope>,
    /// The node leads this term from now on.
    pub elected: Option<Term>,
    /// The entries that the node now knows to be committed, and did not know before.
    pub committed: Vec<Entry>,
    /// If the node leads: its term, and the configurations whose quorums decide what is committed.
    pub committed_by: Option<(Term, Vec<Membership>)>,
    pub read_begun: Option<ReadId>,
    pub reads: Vec<ReadOutcome>,
    pub fates: Vec<(LogPosition, LogPosition, Fate)>,
    pub restarted: bool,
    pub torn: bool,
    pub events: Vec<Event>,
    /// The kinds of events that happened, as bits of [`Coverage`].
    pub seen: u64,
}

/// Events that must happen somewhere in a configuration. Otherwise its invariants prove nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    Elected,
    ElectedByTransfer,
    ElectedInJoint,
    EntryOverwritten,
    EntryLostInCrash,
    WriteTorn,
    CommittedOldTerm,
    Superseded,
    ReceiptOutOfOrder,
    StaleReceipt,
    JointCommitted,
    ChangeCommitted,
    SnapshotInstalled,
    SnapshotPassedOver,
    ReadServed,
    ReadServedToFollower,
    ReadFailed,
    VoteRefusedForLog,
    QuorumLost,
    DiskHangs,
    TransferGivenUp,
    AppendRefused,
    TwoLeaders,
    Duplicated,
}

impl Coverage {
    pub const fn bit(self) -> u64 {
        1 << self as u32
    }
}

/// Checks that the promises in a message would survive a crash of its sender now.
pub fn check_durable_before_send(envelope: &Envelope, disk: &Durable) -> Result<(), String> {
    let voted = disk.hard_state.voted_for;
    let kept = envelope.term == disk.hard_state.term
        && match &envelope.message {
            Message::RequestVote { ballot, .. } if ballot.kind.binds() => {
                voted == Some(envelope.from)
            }
            Message::RequestVoteReply { ballot, granted: true } if ballot.kind.binds() => {
                voted == Some(envelope.to)
            }
            Message::AppendEntriesReply {
                outcome: AppendOutcome::Accepted { durable, .. },
                ..
            } => *durable <= disk.last().index,
            _ => true,
        };
    kept.ok_or_else(|| format!("durable before visible: {envelope}"))
}

/// Checks one step of a node, and records what concerns the others.
pub fn check_step(
    before: &Site,
    was: &Status,
    act: &Action,
    after: &Site,
    is: &Status,
    effects: &mut Effects,
) -> Result<(), String> {
    let id = was.id;
    check_disk(before, after, is)?;
    check_reads(effects, id)?;
    let crashed = matches!(act, Action::Crash(_));
    if !crashed {
        if is.term < was.term || is.commit < was.commit {
            return Err(format!("{id}: the term or the commit index fell"));
        }
        check_append_only(before, was, after, is)?;
        record_committed(was, after, is, effects);
    }
    if is.role == RoleKind::Leader && (was.role != RoleKind::Leader || was.term != is.term) {
        effects.elected = Some(is.term);
    }
    record_coverage(before, was, act, after, is, effects);
    Ok(())
}

/// Checks that entries that the node considers durable are on disk, and that it votes once in each
/// term.
fn check_disk(before: &Site, after: &Site, is: &Status) -> Result<(), String> {
    let (old, new) = (before.disk.hard_state, after.disk.hard_state);
    let again = old.voted_for.is_some() && new.voted_for != old.voted_for;
    if new.term < old.term || (new.term == old.term && again) {
        return Err(format!("{}: another vote in term {} on the disk", is.id, new.term));
    }
    for entry in after.entries(is).filter(|entry| entry.index <= is.durable) {
        if !after.disk.holds(entry.position()) {
            return Err(format!("{}: takes {entry} to be durable, which it is not", is.id));
        }
    }
    Ok(())
}

fn check_reads(effects: &Effects, id: raft_core::NodeId) -> Result<(), String> {
    let mut answered: Vec<ReadId> = effects.reads.iter().map(|it| it.id).collect();
    answered.sort_unstable();
    answered.dedup();
    if answered.len() < effects.reads.len() {
        return Err(format!("{id}: a read was answered twice"));
    }
    Ok(())
}

/// Checks that a leader only appends to its log, and that the match index of a peer never falls.
fn check_append_only(before: &Site, was: &Status, after: &Site, is: &Status) -> Result<(), String> {
    if was.role != RoleKind::Leader || is.role != RoleKind::Leader || was.term != is.term {
        return Ok(());
    }
    for entry in before.entries(was).filter(|entry| entry.index > is.base.index) {
        if after.node.entry(entry.index) != Some(entry) {
            return Err(format!("Leader Append-Only: {} gave up {entry}", is.id));
        }
    }
    for peer in &was.peers {
        let now = is.peers.iter().find(|now| now.id == peer.id);
        let is_replaced = was.membership.directory(peer.id) != is.membership.directory(peer.id);
        if !is_replaced && now.is_some_and(|now| now.match_index < peer.match_index) {
            return Err(format!("the match index of {} fell at {}", peer.id, is.id));
        }
    }
    Ok(())
}

fn record_committed(was: &Status, after: &Site, is: &Status, effects: &mut Effects) {
    let new = (was.commit.0 + 1..=is.commit.0).map(LogIndex);
    effects.committed.extend(new.filter_map(|index| after.node.entry(index).cloned()));
    let leads = [was, is].map(|status| status.role == RoleKind::Leader);
    effects.committed_by = match leads {
        // The first commit may complete a change, and then the next configuration counts at once.
        [true, true] => Some((was.term, vec![was.membership.clone(), is.membership.clone()])),
        [true, false] => Some((was.term, vec![was.membership.clone()])),
        [false, true] => Some((is.term, vec![is.membership.clone()])),
        [false, false] => None,
    };
}

fn record_coverage(
    before: &Site,
    was: &Status,
    act: &Action,
    after: &Site,
    is: &Status,
    effects: &mut Effects,
) {
    let mut seen = 0;
    let mut note = |sight: Coverage, happened: bool| {
        seen |= if happened { sight.bit() } else { 0 };
    };
    let crashed = effects.restarted;
    let lost = before.entries(was).filter(|it| it.index > is.base.index);
    let lost = lost.into_iter().any(|it| after.node.entry(it.index) != Some(it));
    let transfer = match act {
        Action::Deliver(_, Envelope { message: Message::RequestVoteReply { ballot, .. }, .. }) => {
            ballot.kind == BallotKind::Transfer
        }
        _ => false,
    };
    note(Coverage::Elected, effects.elected.is_some());
    note(Coverage::ElectedByTransfer, effects.elected.is_some() && transfer);
    note(Coverage::ElectedInJoint, effects.elected.is_some() && is.membership.is_joint());
    note(Coverage::EntryLostInCrash, crashed && lost);
    note(Coverage::EntryOverwritten, !crashed && lost);
    note(Coverage::WriteTorn, effects.torn);
    let leads = effects.committed_by.as_ref().map(|(term, _)| *term);
    let old = |entry: &Entry| leads.is_some_and(|term| entry.term < term);
    note(Coverage::CommittedOldTerm, effects.committed.iter().any(old));
    let joint = |entry: &Entry| matches!(&entry.payload, Payload::Membership(it) if it.is_joint());
    note(Coverage::JointCommitted, effects.committed.iter().any(joint));
    let change = |entry: &Entry| matches!(&entry.payload, Payload::Membership(_));
    let last = effects.committed.iter().rfind(|entry| change(entry));
    note(Coverage::ChangeCommitted, last.is_some_and(|entry| !joint(entry)));
    note(Coverage::Superseded, effects.fates.iter().any(|(_, _, fate)| *fate == Fate::Superseded));
    if let Action::Written(place) = act {
        note(Coverage::ReceiptOutOfOrder, *place > 0);
        note(Coverage::StaleReceipt, before.is_overwritten(*place));
    }
    let here = |it: &ReadOutcome| it.index.is_ok();
    note(Coverage::ReadServed, effects.reads.iter().any(here));
    note(Coverage::ReadServedToFollower, !after.is_leader() && effects.reads.iter().any(here));
    note(Coverage::ReadFailed, effects.reads.iter().any(|it| it.index.is_err()));
    for event in &effects.events {
        match event {
            Event::SnapshotInstalled { .. } => note(Coverage::SnapshotInstalled, true),
            Event::VoteRefused { why: raft_core::VoteRefusal::LogBehind { .. }, .. } => {
                note(Coverage::VoteRefusedForLog, true);
            }
            Event::QuorumLost { .. } => note(Coverage::QuorumLost, true),
            Event::DiskStalled { .. } => note(Coverage::DiskHangs, true),
            Event::TransferFailed { .. } => note(Coverage::TransferGivenUp, true),
            Event::AppendRefused { .. } => note(Coverage::AppendRefused, true),
            _ => {}
        }
    }
    let offered = matches!(act, Action::Deliver(_, it) if matches!(it.message, Message::InstallSnapshot { .. }));
    let has_it = effects.sends.iter().any(|it| {
        let Message::AppendEntriesReply { outcome, .. } = &it.message else { return false };
        matches!(outcome, AppendOutcome::Accepted { .. })
    });
    note(Coverage::SnapshotPassedOver, offered && has_it && is.base == was.base);
    effects.seen |= seen;
}
