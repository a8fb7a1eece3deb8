//! Takes the persons who were erased later out of a past state.
//!
//! An *erasure* removes a player from all boards, and a restore must not bring that player back. So
//! the log after the past state is searched for erasures. An erasure names the *id* that the player
//! had at that time, and renames change ids. The search therefore tracks the *owner* of each id:
//! the player who holds it, named by the id that this player has in the past state.

use std::collections::{BTreeMap, BTreeSet};

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::text::pluralize;
use leaderboard_app_state::version::Version;
use raft_grpc::{AppliedEntry, Timestamp};

use super::manifest::Span;
use super::point::{format_gap, format_moment};
use super::replay::{Observer, Replay};
use super::source::Source;
use crate::exit::Failure;

/// What the log says about the erasures after the past state.
#[derive(Default)]
struct LaterErasures {
    /// The erased players, by their ids in the past state.
    erased: BTreeSet<String>,
    /// The ids that were erased after a rename had changed their owner. The past state may still
    /// show such an id, for a player who was not erased.
    vacated: BTreeSet<String>,
    /// The players whose last ban was lifted. An erasure leaves a player in the list of bans, so
    /// these players must be taken out of that list separately.
    unbanned: BTreeSet<String>,
    /// The owner of each id that a rename has touched. `None` if no player of the past state holds
    /// the id.
    owners: BTreeMap<String, Option<String>>,
    /// For each id that a player was renamed to, the players who owned the id before. They had no
    /// rows at the time of the rename, but may have some in the past state. An erasure of the id
    /// applies to them too.
    earlier_owners: BTreeMap<String, Vec<String>>,
    /// A description of each part of the log that is missing or unreadable, and may hide erasures.
    blind_spots: Vec<String>,
}

/// Applies to `past` the later erasures that the source has. Returns notes for the operator, which
/// also say where the source cannot know of erasures.
pub(crate) fn apply_later_erasures(source: &Source, past: &mut Replay) -> Vec<String> {
    let found = LaterErasures::find(source, past.clone());
    let mut count = 0;
    for player in &found.erased {
        // A removal that names no board is an erasure.
        let was_there = apply(past, Action::RemovePlayer { board: None, player });
        let was_banned = found.unbanned.contains(player) && apply(past, Action::Unban { player });
        if was_there || was_banned {
            count += 1;
        }
    }

    let mut notes = Vec::new();
    if count > 0 {
        let players = pluralize(count, "player");
        notes.push(format!("Left out {players} erased later; --with-erased keeps them."));
    }
    let is_back = |id: &&String| past.state.find_players(id).players.contains(&id.as_str());
    let ids_back = found.vacated.iter().filter(is_back).count() as u64;
    if ids_back > 0 {
        let ids =
            pluralize(ids_back, "id") + if ids_back == 1 { " that was" } else { " that were" };
        notes.push(format!(
            "warning: this state has {ids} erased after a rename: repeat the renames, which `backup history` lists"
        ));
    }
    for why in &found.blind_spots {
        notes.push(format!("warning: {why}: repeat its renames and erasures after a restore"));
    }
    notes.push(unknown_after(source.manifest.spans.last().map_or(past.last, Span::last_moment)));
    notes
}

/// Applies an action to the state, at the position of its last entry. Returns whether the action
/// has changed the state.
fn apply(Replay { state, last, .. }: &mut Replay, action: Action<'_>) -> bool {
    // The command has version 10, however old the state is, because in that version an erasure
    // also clears the reason of a ban.
    let command = Command::from(action).encode(Version::V10);
    let entry = AppliedEntry::new(last.position(), Timestamp(last.time_ms), command);
    state.apply_entry(&entry).outcome().is_ok()
}

/// The note that a source which ends at `end` lacks the later erasures.
pub(crate) fn unknown_after(end: EntryId) -> String {
    let end = format_moment(end);
    format!(
        "This source may not know of erasures after {end}: repeat them in the restored cluster."
    )
}

impl LaterErasures {
    /// Replays the rest of the source, because only the state can tell whether a rename took
    /// effect.
    fn find(source: &Source, mut replay: Replay) -> Self {
        let mut found = Self::default();
        while let Err(failure) = replay.run_through(source, u64::MAX, &mut found) {
            // The log cannot be read here. Go on from the next base (a full state) that is whole.
            let (last, why) = (replay.last, failure.message.lines().next().unwrap_or_default());
            let mut later = source.manifest.bases.iter().filter(|it| it.index > last.index);
            let next = later.find_map(|it| Replay::at(source, it.index).ok());
            let end = next.as_ref().map_or("its end".to_owned(), |it| format_moment(it.last));
            found.blind_spots.push(format!(
                "the log from {} to {end} cannot be read ({why})",
                format_moment(last)
            ));
            let Some(next) = next else { break };
            replay = next;
        }
        found
    }

    /// An id that no rename has touched still belongs to the player who has it in the past state.
    fn owner(&self, id: &str) -> Option<String> {
        match self.owners.get(id) {
            Some(owner) => owner.clone(),
            None => Some(id.to_owned()),
        }
    }

    fn rename(&mut self, from: &str, to: &str) {
        let (player, earlier) = (self.owner(from), self.owner(to));
        self.earlier_owners.entry(to.to_owned()).or_default().extend(earlier);
        self.owners.insert(from.to_owned(), None);
        self.owners.insert(to.to_owned(), player);
    }

    fn erase(&mut self, id: &str) {
        let owner = self.owner(id);
        if owner.as_deref() != Some(id) {
            self.vacated.insert(id.to_owned());
        }
        let earlier_owners = self.earlier_owners.remove(id).unwrap_or_default();
        self.erased.extend(owner);
        self.erased.extend(earlier_owners);
    }
}

impl Observer for LaterErasures {
    fn applied(
        &mut self,
        _: &Leaderboard,
        _: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        match (&logged.command.action, response.outcomes.as_slice()) {
            // The response to a repeated idempotency key: the command did nothing.
            _ if response.replayed => {}
            // An erasure counts even if it found no rows, because the past state may have some.
            (
                Action::RemovePlayer { board: None, player },
                [Ok(_) | Err(Refusal::UnknownPlayer)],
            ) => {
                self.erase(player);
            }
            (Action::RenamePlayer { player, to }, [Ok(_)]) if player != to => {
                self.rename(player, to);
            }
            (Action::Unban { player }, [Ok(_)]) => {
                self.unbanned.extend(self.owner(player));
                self.unbanned.insert((*player).to_owned());
            }
            (Action::Ban { player, .. }, [Ok(_)]) => {
                self.unbanned.remove(*player);
            }
            _ => {}
        }
        Ok(())
    }

    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure> {
        self.blind_spots.push(format_gap(from, to));
        Ok(())
    }

    // After a gap in the log, a command's outcome is unknown until the next base. An erasure counts
    // whatever its outcome was.
    fn undecided(&mut self, _: EntryId, logged: &Logged<'_>) {
        if let Action::RemovePlayer { board: None, player } = logged.command.action {
            self.erase(player);
        }
    }
}
