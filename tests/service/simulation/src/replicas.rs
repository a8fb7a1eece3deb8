//! Checks inside the nodes, at each entry that one applies: all have the same state, a key counts
//! once, and no `not_applied` of a node is in the log.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use bytes::Bytes;
use leaderboard_app::WriteFact;
use leaderboard_app::leaderboard::{BoardId, Digest, Leaderboard};
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::Action;
use leaderboard_app_state::log::response::Response;
use raft_core::{DirectoryId, Entry, LogPosition, Payload, RoleKind, Status, Term, Timestamp};
use raft_grpc::Fact;

use crate::clients::TagResets;
use crate::midnight::MidnightParts;

/// An entry in any cluster of the run: the timestamp tells their logs apart.
type EntryId = (LogPosition, Timestamp);

/// What the nodes have shown of themselves.
#[derive(Default)]
pub(crate) struct Replicas {
    /// The last status of each machine.
    views: BTreeMap<String, Status>,
    /// For each data directory, the index of the first configuration that has named it.
    named_at: BTreeMap<DirectoryId, u64>,
    /// The entry to which the next observed state belongs.
    current: Option<EntryId>,
    /// The first machine that has got to an entry, and its state there.
    states: BTreeMap<EntryId, (String, Digests)>,
    responses: BTreeMap<EntryId, (String, Bytes)>,
    /// How many more entries may have a key: the copies at the nodes, less those that were refused.
    copies: BTreeMap<String, i64>,
    /// The entry at which the request with a key has had an effect.
    effects: BTreeMap<String, LogPosition>,
    pub(crate) tag_resets: TagResets,
    pub(crate) midnight: MidnightParts,
}

/// A step of a node at which a fault is most likely to do harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// The node asks for votes, and no other node knows its new term yet.
    Campaigned,
    Voted,
    Elected,
    /// The leader has new entries, which no other node has yet.
    Appended,
    /// The same, and one of them changes the members.
    ChangedMembers,
    /// The leader has committed entries, and no other node knows that yet.
    Committed,
    /// The leader begins to hand over.
    Transferring,
    Started,
    /// A branch that the product marks as rare.
    Probe(&'static str),
}

#[derive(PartialEq, Eq)]
struct Digests {
    all: Digest,
    boards: BTreeMap<BoardId, Digest>,
}

impl Digests {
    fn of(state: &Leaderboard) -> Self {
        let boards = state.boards().map(|board| (board.id().clone(), board.digest()));
        Self { all: state.digest(), boards: boards.collect() }
    }

    fn difference(&self, other: &Self) -> String {
        let mut boards: BTreeSet<_> = self.boards.keys().chain(other.boards.keys()).collect();
        boards.retain(|id| self.boards.get(*id) != other.boards.get(*id));
        match boards.is_empty() {
            true => "the idempotency keys, the bans or the time".to_owned(),
            false => {
                boards.iter().map(|id| format!("the board {id}")).collect::<Vec<_>>().join(", ")
            }
        }
    }
}

fn directories_of_members(status: &Status) -> impl Iterator<Item = DirectoryId> {
    status.membership.nodes().filter_map(|id| status.membership.directory(id))
}

impl Replicas {
    pub(crate) fn observe(&mut self, machine: &str, fact: &dyn Any) -> Result<(), String> {
        if let Some(state) = fact.downcast_ref() {
            return self.compare_state(machine, state);
        }
        match fact.downcast_ref() {
            Some(WriteFact::Received(key)) => {
                *self.copies.entry(key.to_str().unwrap_or_default().to_owned()).or_default() += 1;
            }
            Some(WriteFact::NotApplied(key)) => {
                self.use_up_copy(key.to_str().unwrap_or_default())?;
            }
            _ => {}
        }
        match fact.downcast_ref() {
            Some(Fact::Polled { status, .. }) => self.record_status(machine, status),
            Some(&Fact::Restored { position, timestamp }) => {
                self.current = Some((position, timestamp));
            }
            Some(Fact::Applied { entry, response }) => {
                self.current = Some((entry.position(), entry.timestamp));
                self.check_entry(machine, entry, response)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn record_status(&mut self, machine: &str, status: &Status) {
        for directory in directories_of_members(status) {
            let first = self.named_at.entry(directory).or_insert(u64::MAX);
            *first = status.membership_index.0.min(*first);
        }
        match self.views.get_mut(machine) {
            Some(view) => view.clone_from(status),
            None => drop(self.views.insert(machine.to_owned(), status.clone())),
        }
    }

    /// The moment that a fact shows, before it is [observed](Self::observe).
    pub(crate) fn moment_of(&self, machine: &str, fact: &dyn Any) -> Option<Moment> {
        if let Some(&name) = fact.downcast_ref() {
            return Some(Moment::Probe(name));
        }
        match fact.downcast_ref()? {
            Fact::Started { .. } => Some(Moment::Started),
            Fact::Sent { from, vote: Some(vote), .. } if vote == from => Some(Moment::Campaigned),
            Fact::Sent { vote: Some(_), .. } => Some(Moment::Voted),
            Fact::Polled { status, .. } if status.role == RoleKind::Leader => {
                let before = self.views.get(machine)?;
                let moments = [
                    (self.term_led_by(machine) != Some(status.term), Moment::Elected),
                    (status.transferring_to > before.transferring_to, Moment::Transferring),
                    (status.membership_index > before.membership_index, Moment::ChangedMembers),
                    (status.commit > before.commit, Moment::Committed),
                    (status.last > before.last, Moment::Appended),
                ];
                moments.into_iter().find_map(|(is_it, moment)| is_it.then_some(moment))
            }
            _ => None,
        }
    }

    fn compare_state(&mut self, machine: &str, state: &Leaderboard) -> Result<(), String> {
        let Some(entry @ (position, _)) = self.current.take() else { return Ok(()) };
        let first = || (machine.to_owned(), Digests::of(state));
        let (other, digests) = self.states.entry(entry).or_insert_with(first);
        if digests.all == state.digest() {
            return Ok(());
        }
        let what = digests.difference(&Digests::of(state));
        Err(format!("agreement: {machine} and {other} first differ at {position}, in {what}"))
    }

    fn check_entry(&mut self, machine: &str, entry: &Entry, bytes: &Bytes) -> Result<(), String> {
        let (position, Payload::Command(command)) = (entry.position(), &entry.payload) else {
            return Ok(());
        };
        let unreadable = |why| format!("agreement: the entry {position} is unreadable: {why}");
        let logged = Logged::decode(command).map_err(unreadable)?.command;
        let decode = |bytes| Response::decode(bytes, command, &logged.action).map_err(unreadable);
        let response = decode(bytes)?;
        if let Some((other, first)) = self.responses.get(&(position, entry.timestamp)) {
            let first = decode(first)?;
            // A restored node no longer knows the effects of a change that is replayed.
            if (first.position, &first.outcomes) == (response.position, &response.outcomes) {
                return Ok(());
            }
            return Err(format!(
                "agreement: at {position}, {machine} answers {response:?}, and {other} {first:?}"
            ));
        }
        self.responses.insert((position, entry.timestamp), (machine.to_owned(), bytes.clone()));
        let has_effect =
            !response.replayed && response.outcomes.as_slice().iter().any(Result::is_ok);
        if has_effect {
            self.note_effect(&logged.action, entry);
        }
        let Some(key) = logged.key else { return Ok(()) };
        self.use_up_copy(key)?;
        if has_effect && let Some(first) = self.effects.insert(key.to_owned(), position) {
            return Err(format!(
                "outcome: the key {key} counts at {first}, and again at {position}"
            ));
        }
        Ok(())
    }

    fn note_effect(&mut self, action: &Action<'_>, entry: &Entry) {
        let index = entry.position().index.0;
        match action {
            Action::RaiseVersion => self.tag_resets.new_versions.extend([index]),
            Action::SetTime { back: true, .. } | Action::RenewZone { .. } => {
                self.tag_resets.new_calendars.insert(index);
            }
            _ => self.midnight.observe(action, entry.timestamp),
        }
    }

    /// The index of the entry at which the request with this key has had an effect.
    pub(crate) fn counted_at(&self, key: &str) -> Option<u64> {
        self.effects.get(key).map(|position| position.index.0)
    }

    fn use_up_copy(&mut self, key: &str) -> Result<(), String> {
        // The log has other keys for the parts of imports, and for players with tokens.
        let Some(copies) = self.copies.get_mut(key) else { return Ok(()) };
        *copies -= 1;
        let why =
            || format!("outcome: a node has answered not_applied to {key}, and it is in the log");
        (*copies >= 0).ok_or_else(why)
    }

    /// Checks the keys of which a client has only heard `not_applied`.
    pub(crate) fn check_never_applied(&self, keys: &[String]) -> Result<(), String> {
        let applied = keys.iter().find_map(|key| Some((key, self.effects.get(key)?)));
        applied.map_or(Ok(()), |(key, position)| {
            Err(format!(
                "outcome: a client has got not_applied for {key}, which counts at {position}"
            ))
        })
    }

    /// The digests that nodes of any cluster have had right after this entry.
    pub(crate) fn digests_at(&self, position: LogPosition) -> Vec<Digest> {
        let states = self.states.range((position, Timestamp(0))..=(position, Timestamp(u64::MAX)));
        states.map(|(_, (_, digests))| digests.all).collect()
    }

    pub(crate) fn commit_of(&self, machine: &str) -> Option<u64> {
        self.views.get(machine).map(|view| view.commit.0)
    }

    /// Whether all members that the machine knows have got their directories after this index.
    pub(crate) fn are_all_members_newer_than(&self, machine: &str, index: u64) -> bool {
        let Some(view) = self.views.get(machine) else { return false };
        directories_of_members(view).all(|directory| self.named_at[&directory] > index)
    }

    pub(crate) fn term_of(&self, machine: &str) -> Option<Term> {
        self.views.get(machine).map(|view| view.term)
    }

    /// Whether the leader on this machine has lately had an answer from the node with this number.
    pub(crate) fn hears(&self, machine: &str, id: u64) -> bool {
        let mut peers = self.views.get(machine).into_iter().flat_map(|view| &view.peers);
        peers.any(|peer| peer.id.get() == id && peer.recently_active)
    }

    /// The term in which the machine led when it was last seen.
    pub(crate) fn term_led_by(&self, machine: &str) -> Option<Term> {
        self.views.get(machine).filter(|view| view.role == RoleKind::Leader).map(|view| view.term)
    }

    /// Whether the machine was its cluster's leader and only voter when it was last seen.
    pub(crate) fn leads_alone(&self, machine: &str) -> bool {
        self.views.get(machine).is_some_and(|view| {
            view.role == RoleKind::Leader && view.membership.voters() == [view.id]
        })
    }

    /// The last status of a machine, in one line.
    pub(crate) fn describe(&self, machine: &str) -> Option<String> {
        let Status {
            role, term, leader, last, durable, commit, applied, membership, peers, ..
        } = self.views.get(machine)?;
        let leader = leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let mut line = format!(
            "{role} in term {term}, leader {leader}, last {last}, durable {durable}, \
             commit {commit}, applied {applied}, members {membership}"
        );
        for peer in peers {
            let _ = write!(line, ", {} has {}", peer.id, peer.match_index);
        }
        Some(line)
    }
}
