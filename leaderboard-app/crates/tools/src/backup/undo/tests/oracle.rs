//! The plain replay: a new state machine gets the entries that have counted, without the mistake. It
//! shares no code with the second run of the command.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::describe::rules_of;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::restore::conflict::Harm;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::outcome::{Applied, Outcome, Refusal};
use serde_json::{Map, Value};

use super::world::{Decided, VERSION_7, apply, board};
use crate::backup::undo::conflicts::Kind;

/// All that a client can see of the board.
#[derive(Clone, PartialEq)]
pub(super) struct Listing {
    rules: Map<String, Value>,
    /// By their seasons.
    pub(super) rankings: BTreeMap<String, Ranking>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Ranking {
    pub(super) is_open: bool,
    pub(super) seal: Option<u128>,
    pub(super) rows: Vec<Row>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    pub(super) player: String,
    score: i64,
    pub(super) is_ranked: bool,
    /// Whether a ban hides it, its player is hidden, its score is.
    causes: [bool; 3],
    /// Its metadata, its time, and why it is hidden.
    rest: String,
}

impl fmt::Debug for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", Value::from(self.rules.clone()))?;
        self.rankings.iter().try_for_each(|(name, Ranking { is_open, seal, rows })| {
            writeln!(f, "  {name}, open: {is_open}, seal: {seal:x?}")?;
            rows.iter().try_for_each(|it| writeln!(f, "    {} {} {}", it.player, it.score, it.rest))
        })
    }
}

impl Ranking {
    fn row(&self, player: &str) -> Option<&Row> {
        self.rows.iter().find(|it| it.player == player)
    }

    fn ranks(&self) -> impl Iterator<Item = (&str, i64)> {
        self.rows.iter().filter(|it| it.is_ranked).map(|it| (&*it.player, it.score))
    }

    fn has_ranks(&self) -> bool {
        self.rows.iter().any(|it| it.is_ranked)
    }
}

pub(super) fn list(state: &Leaderboard) -> Option<Listing> {
    let board = state.board(&board())?;
    let rankings = board.rankings().map(|(season, scores)| {
        let rows = scores.all_rows().map(|it| Row {
            player: it.name().unwrap_or_default().to_owned(),
            score: it.place.score.get(),
            is_ranked: !it.hidden_by.any(),
            causes: [it.hidden_by.ban, it.hidden_by.player, it.hidden_by.score.is_some()],
            rest: format!("{:?} {:?} {:?}", it.metadata, it.time, it.hidden_by),
        });
        let seal = season.and_then(Season::seal).map(|it| it.digest.get());
        let ranking =
            Ranking { is_open: season.is_none_or(Season::is_open), seal, rows: rows.collect() };
        (season.map_or("all", |it| it.name()).to_owned(), ranking)
    });
    Some(Listing { rules: rules_of(board), rankings: rankings.collect() })
}

/// The seals that the cluster has made.
#[derive(Clone, Debug, Default)]
pub(super) struct Seals {
    /// By their seasons.
    latest: BTreeMap<String, Seal>,
    all: BTreeSet<u128>,
    /// Each season, sealed or not, with each entry after which the board had it.
    seasons: BTreeSet<(String, u64)>,
}

#[derive(Clone, Debug)]
struct Seal {
    digest: u128,
    /// The last entry after which the board had it.
    last_seen: u64,
    is_deleted: bool,
}

impl Seals {
    /// Notes the seasons that the board has after this entry.
    pub(super) fn note<'a>(
        &mut self,
        index: u64,
        seasons: impl Iterator<Item = (&'a str, Option<u128>)>,
    ) {
        for (name, seal) in seasons {
            self.seasons.insert((name.to_owned(), index));
            if let Some(digest) = seal {
                let seal = Seal { digest, last_seen: index, is_deleted: false };
                self.latest.insert(name.to_owned(), seal);
                self.all.insert(digest);
            } else if self.latest.get(name).is_some_and(|it| !it.is_deleted) {
                self.latest.remove(name); // It was reopened.
            }
        }
    }

    /// Notes the board that this entry deletes. A new board of its name reopens none of its seasons.
    pub(super) fn note_deletion(&mut self, index: u64, board: &Listing) {
        self.note(index - 1, board.rankings.iter().map(|(name, it)| (&**name, it.seal)));
        for seal in self.latest.values_mut() {
            seal.is_deleted = true;
        }
    }

    /// Forgets the seals that had already gone by this entry, with their board or their season. A
    /// restore that differs only after it cannot change them, even if it has a season of that name.
    pub(super) fn forget_gone_by(&mut self, start: u64) {
        self.latest.retain(|_, seal| start <= seal.last_seen);
    }

    /// Forgets the seal of a deleted board if its season began after this entry, and an operator has
    /// opened a namesake on the `live` board. A restore of that entry can only have the namesake.
    pub(super) fn forget_superseded(&mut self, start: u64, live: Option<&Listing>) {
        self.latest.retain(|name, seal| {
            let has_namesake = live.is_some_and(|it| it.rankings.contains_key(name));
            !(seal.is_deleted && has_namesake) || self.seasons.contains(&(name.clone(), start))
        });
    }
}

/// How a board is worse than the one that it replaces, each with the player, season or rule.
pub(super) fn harms(
    old: Option<&Listing>,
    new: &Listing,
    seals: &Seals,
) -> BTreeSet<(Kind, String)> {
    let mut found = old.map_or_default(|old| harms_to_rows_and_rules(old, new));
    for (name, ranking) in &new.rankings {
        if seals.latest.get(name).is_some_and(|it| Some(it.digest) != ranking.seal) {
            found.insert((Kind::Harm(Harm::SealChanged), name.clone()));
        } else if ranking.seal.is_some_and(|it| !seals.all.contains(&it)) && ranking.has_ranks() {
            found.insert((Kind::Harm(Harm::SealUnreviewed), name.clone()));
        }
    }
    for (name, ranking) in old.iter().flat_map(|it| &it.rankings) {
        if ranking.seal.is_some() && ranking.has_ranks() && !new.rankings.contains_key(name) {
            found.insert((Kind::Harm(Harm::SealChanged), name.clone()));
        }
    }
    found
}

fn harms_to_rows_and_rules(old: &Listing, new: &Listing) -> BTreeSet<(Kind, String)> {
    let rules = old.rules.iter().filter(|(name, value)| new.rules[*name] != **value);
    let mut found: BTreeSet<_> = rules.map(|it| (Kind::RuleChanged, it.0.clone())).collect();
    let is_less = |new: i64, old_score: i64| match (
        old.rules["operator"].as_str(),
        old.rules["order"] == "asc",
    ) {
        (Some("sum"), _) | (Some("best" | "latest" | "first"), false) => new < old_score,
        _ => new > old_score,
    };
    for (name, ranking) in &old.rankings {
        let Some(other) = new.rankings.get(name) else {
            if !ranking.is_open && ranking.seal.is_none() && ranking.has_ranks() {
                found.insert((Kind::SeasonLost, name.clone()));
            }
            continue;
        };
        for row in &ranking.rows {
            let counterpart = other.row(&row.player);
            if !row.is_ranked && counterpart.is_some_and(|it| it.is_ranked) {
                let causes = (0..3).filter(|it| row.causes[*it]);
                found.extend(
                    causes.map(|it| (Kind::Harm(Harm::Shown), format!("{}{it}", row.player))),
                );
            }
            if ranking.seal.is_none() && counterpart.is_none_or(|it| is_less(it.score, row.score)) {
                found.insert((Kind::Loss, row.player.clone()));
            }
        }
    }
    found
}

#[derive(Default)]
pub(super) struct Replayed {
    pub(super) state: Leaderboard,
    /// Whether something that has counted is refused, and that matters.
    pub(super) has_refusal: bool,
    /// Whether the board was deleted or replaced after the mistake, by an entry that stays.
    pub(super) has_obstacle: bool,
    /// Whether it has sealed a season while the cluster did not have the board.
    pub(super) has_sealed_while_gone: bool,
    found: BTreeSet<Kind>,
    /// The players of the mistake; those whose ban or hiding it is, each with the number of that cause; and whether it is about rules.
    players: BTreeSet<String>,
    pardoned: BTreeSet<String>,
    pub(super) changes_rules: bool,
    /// For the digest of a seal, the one that the cluster has for the same ranks.
    kept_seals: BTreeMap<u128, u128>,
    /// Whether the mistake is more than scores.
    is_decision: bool,
    has_hidden_row: bool,
}

/// Replays the log without the `mistake`, and without what earlier undos have left out.
pub(super) fn replay_without(
    log: &[Decided],
    inherited: &BTreeSet<u64>,
    mistake: &BTreeSet<u64>,
) -> Replayed {
    let (mut plain, left_out) = (Replayed::default(), inherited | mistake);
    let mut is_gone = false;
    for entry in log {
        is_gone = entry.deleted.is_some() && entry.restored.is_none()
            || is_gone && entry.restored.is_none();
        let seals_before = is_gone.then(|| plain.seals());
        let (command, index) = (entry.logged().command, entry.index());
        let is_later = left_out.first().is_some_and(|it| *it < index);
        if entry.outcome_counts() {
            plain.note(entry, &command.action, mistake.contains(&index));
        }
        if let Some(deleted) = entry.deleted.as_ref().filter(|_| left_out.contains(&index)) {
            plain.run(entry, Action::RollOver);
            let found =
                list(&plain.state).map(|it| plain.harms(Some(deleted), &it, &Seals::default()));
            let found = found.into_iter().flatten().filter(|it| !matches!(it, Kind::Harm(_)));
            plain.found.extend(found.filter(|_| !inherited.contains(&index)));
        }
        if !left_out.contains(&index) && !entry.response.replayed {
            plain.has_obstacle |= is_later && entry.deleted.is_some();
            if is_later
                && entry.outcome_counts()
                && entry.is_own()
                && command.condition != Condition::Always
            {
                plain.found.insert(Kind::Harm(Harm::Conditional));
            }
            plain.follow_in_version_7(entry, command.action);
        }
        if !entry.is_rollover_due {
            plain.run(entry, Action::RollOver);
        }
        plain.keep_seals(entry.sealed.as_ref().or(entry.restored.as_ref()));
        plain.has_sealed_while_gone |= seals_before.is_some_and(|it| !plain.seals().is_subset(&it));
    }
    plain
}

impl Replayed {
    pub(super) fn keep_seals(&mut self, cluster: Option<&Listing>) {
        let Some(cluster) = cluster else { return };
        for (name, own) in list(&self.state).into_iter().flat_map(|it| it.rankings) {
            if let Some(other) = cluster.rankings.get(&name).filter(|it| it.ranks().eq(own.ranks()))
            {
                self.kept_seals.extend(own.seal.zip(other.seal));
            }
        }
    }

    /// The board that an undo must give.
    pub(super) fn expected(&self) -> Option<Listing> {
        let mut listing = list(&self.state)?;
        for seal in listing.rankings.values_mut().filter_map(|it| it.seal.as_mut()) {
            *seal = *self.kept_seals.get(seal).unwrap_or(seal);
        }
        Some(listing)
    }

    fn seals(&self) -> BTreeSet<u128> {
        let seasons = self.state.board(&board()).into_iter().flat_map(Board::seasons);
        seasons.filter_map(|it| Some(it.seal()?.digest.get())).collect()
    }

    fn run(&mut self, entry: &Decided, action: Action<'_>) -> Vec<Outcome> {
        // A rename that has counted counts again, even if the replay has another ban.
        let command = Command::from(action).encode(VERSION_7);
        apply(&mut self.state, entry.id, command).outcomes.as_slice().to_vec()
    }

    fn note(&mut self, entry: &Decided, action: &Action<'_>, is_mistake: bool) {
        if let Action::RenamePlayer { player, to } = *action {
            if self.players.remove(player) {
                self.players.insert(to.to_owned());
            }
            for cause in 0..3 {
                if self.pardoned.contains(&format!("{player}{cause}")) {
                    self.pardoned.insert(format!("{to}{cause}"));
                }
            }
        }
        self.has_hidden_row |= matches!(action, Action::HideScores { .. } | Action::Ban { .. });
        if !is_mistake {
            return;
        }
        self.is_decision |= !entry.has_scores();
        let scores = action.scores();
        self.players
            .extend(scores.iter().map(|it| it.player).chain(action.player()).map(str::to_owned));
        match *action {
            Action::Ban { player, .. } => self.pardoned.extend([format!("{player}0")]),
            Action::HidePlayer { player, .. } => self.pardoned.extend([format!("{player}1")]),
            Action::HideScores { player, .. } => self.pardoned.extend([format!("{player}2")]),
            Action::SetBoard { .. } | Action::ChangeSeason { .. } | Action::Restore { .. } => {
                self.changes_rules = true;
            }
            _ => {}
        }
        if let (Action::Restore { .. }, Some(restored)) = (action, &entry.restored) {
            let without = list(&self.state);
            for (name, ranking) in &restored.rankings {
                let score = |player| Some(without.as_ref()?.rankings.get(name)?.row(player)?.score);
                let changed = ranking.rows.iter().filter(|it| score(&it.player) != Some(it.score));
                self.players.extend(changed.map(|it| it.player.clone()));
            }
        }
        // A batch, a part of an import, or the entry at which a seal was due.
        if scores.len() > 1 || scores.len() == 1 && entry.sealed.is_some() {
            self.found.insert(Kind::Extent);
        }
    }

    /// Follows an action of a later version as the actions of version 7 that do the same.
    fn follow_in_version_7(&mut self, entry: &Decided, action: Action<'_>) {
        let first = entry.response.outcomes.as_slice();
        match action {
            Action::RollOverBoards { .. } => self.follow(entry, Action::RollOver, first),
            Action::Overwrite { board, season, rows } => {
                let season = Some(season).filter(|name| *name != "all");
                for (row, outcome) in rows.iter().zip(first) {
                    let score = row.score;
                    let action = Action::SetScore { board, season, score, keeps_metadata: false };
                    self.follow(entry, action, &[*outcome]);
                }
            }
            action => self.follow(entry, action, first),
        }
    }

    fn follow(&mut self, entry: &Decided, mut action: Action<'_>, first: &[Outcome]) {
        let counts = match (&mut action, first[0]) {
            (action, _) if action.board() == Some("other") => false,
            (Action::Submit { scores, .. }, _) => {
                *scores =
                    scores.iter().zip(first).filter(|it| it.1.is_ok()).map(|it| *it.0).collect();
                !scores.is_empty()
            }
            (Action::RemovePlayer { board: None, .. }, Err(Refusal::UnknownPlayer))
            | (Action::RemovePlayer { .. }, Err(Refusal::UnknownBoard)) => true,
            (Action::SetBoard { .. }, Ok(Applied::BoardCreated)) => {
                self.state.board(&board()).is_none()
            }
            (Action::Restore { .. }, _) => false,
            (_, outcome) => outcome.is_ok(),
        };
        if !counts {
            return;
        }
        if let Action::HidePlayer { player, .. } = action {
            // The cluster may know the player from another board.
            self.run(entry, Action::SetDisplayName { player, name: Some("known"), locks: false });
        }
        self.note_unit(entry, &action);
        let second = self.run(entry, action.clone());
        match (&action, first[0], second[0]) {
            (&Action::RenamePlayer { player, to }, _, Err(Refusal::UnknownPlayer)) => {
                self.rename_elsewhere(entry, player, to);
            }
            (
                Action::SetScore { .. },
                Ok(Applied::Improved(a) | Applied::NotImproved(a)),
                Ok(Applied::Improved(b) | Applied::NotImproved(b)),
            ) => {
                if a.previous != b.previous && b.previous != Some(b.score) {
                    self.found.insert(Kind::Harm(Harm::Corrected));
                }
            }
            (Action::RemovePlayer { .. }, ..)
            | (_, _, Err(Refusal::UnknownPlayer | Refusal::NotHidden | Refusal::NotBanned)) => {}
            _ => self.has_refusal |= second.iter().any(Result::is_err),
        }
    }

    /// Scores get another unit if the replay has them at a change of decimals and the cluster had none,
    /// or if they were submitted under other decimals than the replay has.
    fn note_unit(&mut self, entry: &Decided, action: &Action<'_>) {
        let (Some(own), Some((decimals, had_rows))) = (self.state.board(&board()), entry.unit)
        else {
            return;
        };
        let is_misread = match action {
            Action::SetBoard { rules, .. } => {
                rules.decimals.is_some() && own.has_rows() && !had_rows
            }
            _ => !action.scores().is_empty(),
        };
        if is_misread && own.rules().decimals != decimals {
            self.found.insert(Kind::Harm(Harm::Reinterpreted));
        }
    }

    /// The player has rows only on another board, or only because of the mistake.
    fn rename_elsewhere(&mut self, entry: &Decided, player: &str, to: &str) {
        if player == to {
            return;
        }
        let has_row = |it: &Listing| it.rankings.values().any(|it| it.row(to).is_some());
        self.has_refusal |= list(&self.state).is_some_and(|it| has_row(&it));
        if self.state.hiding_of(player).is_some() {
            self.run(entry, Action::UnhidePlayer { player });
            self.run(
                entry,
                Action::SetDisplayName { player: to, name: Some("known"), locks: false },
            );
            self.run(entry, Action::HidePlayer { player: to, reason: "why" });
        }
        if self.state.ban_of(player).is_some_and(|it| it.keeps_scores) {
            self.run(entry, Action::Unban { player });
            self.run(entry, Action::Ban { player: to, reason: None, keeps_scores: true });
        }
    }

    pub(super) fn has_unlifted(&self, cluster: &Leaderboard) -> bool {
        self.pardoned
            .iter()
            .map(|it| &it[..it.len() - 1])
            .any(|it| cluster.is_banned(it) || cluster.hiding_of(it).is_some())
    }

    /// The harms that the mistake does not explain.
    pub(super) fn harms(
        &self,
        old: Option<&Listing>,
        new: &Listing,
        seals: &Seals,
    ) -> BTreeSet<Kind> {
        let mut found = harms(old, new, seals);
        for (name, ranking) in &new.rankings {
            let Some(other) = old.and_then(|it| it.rankings.get(name)) else { continue };
            let is_new = |it: &&Row| it.is_ranked && other.row(&it.player).is_none();
            let banned =
                ranking.rows.iter().filter(is_new).filter(|it| self.state.is_banned(&it.player));
            found.extend(banned.map(|it| (Kind::Harm(Harm::Shown), it.player.clone())));
        }
        let is_explained = |(kind, name): &(Kind, String)| match kind {
            Kind::Loss => self.players.contains(name),
            Kind::Harm(Harm::Shown) => self.pardoned.contains(name),
            _ => false,
        };
        found.into_iter().filter(|it| !is_explained(it)).map(|it| it.0).collect()
    }

    /// All that stands against replacing the `live` board by that of this replay.
    pub(super) fn conflicts(&self, live: Option<&Listing>, seals: &Seals) -> BTreeSet<Kind> {
        let harms = self.expected().map(|new| self.harms(live, &new, seals));
        harms.into_iter().flatten().chain(self.found.iter().copied()).collect()
    }

    /// The same, and what may be a reason besides: a row was hidden, and the mistake is a decision by
    /// which the cluster may have lost it; or a seal has waited for the board.
    pub(super) fn possible_conflicts(
        &self,
        live: Option<&Listing>,
        seals: &Seals,
    ) -> BTreeSet<Kind> {
        let shown = (self.has_hidden_row && self.is_decision).then_some(Kind::Harm(Harm::Shown));
        let waited = [Harm::SealChanged, Harm::SealUnreviewed].map(Kind::Harm);
        let waited = waited.into_iter().filter(|_| self.has_sealed_while_gone);
        self.conflicts(live, seals).into_iter().chain(shown).chain(waited).collect()
    }
}
