//! The rows that the first run has hidden while the second ranked them. **Such a row is a conflict
//! unless somebody unhides it later.** The first run may lose it, so its end does not show them all.

use std::collections::{BTreeMap, BTreeSet};

use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::hiding::HiddenBy;
use leaderboard_app_state::leaderboard::restore::conflict::Conflict;
use leaderboard_app_state::log::command::Action;
use raft_grpc::Timestamp;

/// A player's rankings by their season (`None` is all time), each with the times at which the score
/// was hidden. Unlike a ban, such a hiding belongs to one row, which another may have replaced.
type Rankings = BTreeMap<Option<String>, BTreeSet<Timestamp>>;

#[derive(Default)]
pub(super) struct Shown {
    by_player: BTreeMap<String, Rankings>,
    /// The hidden rows of the player whom the current entry may unhide, each with its score's hiding.
    hidden_before: BTreeMap<Option<String>, Option<Timestamp>>,
}

impl Shown {
    /// `hidden_by` is `None` if a ban has removed the row.
    pub(super) fn add(&mut self, conflict: Conflict, hidden_by: Option<&HiddenBy>) {
        if let Some(player) = conflict.player {
            let rankings = self.by_player.entry(player).or_default();
            rankings.entry(conflict.season).or_default().extend(hidden_by.and_then(score_hiding));
        }
    }

    pub(super) fn rename(&mut self, player: &str, to: &str) {
        for (season, hidings) in self.by_player.remove(player).unwrap_or_default() {
            let rankings = self.by_player.entry(to.to_owned()).or_default();
            rankings.entry(season).or_default().extend(hidings);
        }
    }

    /// Call this before the first run applies an entry.
    pub(super) fn before(&mut self, live: Option<Board<'_>>, action: &Action<'_>) {
        self.hidden_before.clear();
        let Some(live) = live else { return };
        let Some(player) = unhidden_player(action) else { return };
        for (season, scores) in live.rankings() {
            if let Some(row) = scores.any_row_of(player).filter(|row| row.hidden_by.any()) {
                self.hidden_before.insert(name_of(season), score_hiding(&row.hidden_by));
            }
        }
    }

    /// Forgets the rows that this entry has unhidden.
    pub(super) fn after(&mut self, live: Option<Board<'_>>, action: &Action<'_>) {
        let Some(live) = live else { return };
        let Some(player) = unhidden_player(action) else { return };
        let Some(rankings) = self.by_player.get_mut(player) else { return };
        for (season, scores) in live.rankings() {
            let name = name_of(season);
            let Some(hiding_before) = self.hidden_before.get(&name) else { continue };
            let Some(hidings) = rankings.get_mut(&name) else { continue };
            let Some(row) = scores.any_row_of(player) else { continue };
            // Only this row's hiding is lifted, and not that of a row that it has replaced.
            if let Some(time) = hiding_before
                && row.hidden_by.score.is_none()
            {
                hidings.remove(time);
            }
            if hidings.is_empty() && !row.hidden_by.any() {
                rankings.remove(&name);
            }
        }
    }

    pub(super) fn conflicts(&self) -> impl Iterator<Item = Conflict> {
        self.by_player.iter().flat_map(|(player, rankings)| {
            rankings.keys().map(|season| Conflict::shown(player, season.as_deref()))
        })
    }
}

fn score_hiding(by: &HiddenBy) -> Option<Timestamp> {
    by.score.as_ref().map(|hiding| hiding.time)
}

fn name_of(season: Option<Season<'_>>) -> Option<String> {
    season.map(|it| it.name().to_owned())
}

fn unhidden_player<'a>(action: &Action<'a>) -> Option<&'a str> {
    match *action {
        Action::UnhideScores { player, .. }
        | Action::UnhidePlayer { player }
        | Action::Unban { player } => Some(player),
        _ => None,
    }
}
