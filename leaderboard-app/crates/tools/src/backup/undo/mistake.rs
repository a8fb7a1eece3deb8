//! What the entries of an undo name. The board may differ in that, and needs a reason for all else.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::num::NonZeroU64;

use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Provenance};
use leaderboard_app_state::ranking::standings::Row;
use leaderboard_app_state::text::pluralize;
use raft_grpc::{LogIndex, Timestamp};
use serde_json::{Map, Value};
use xxhash_rust::xxh3::xxh3_64;

/// Each of a pair changes with the other.
const TWIN_RULES: [[&str; 2]; 2] =
    [["season", "season_until_ms"], ["time_zone", "utc_offset_minutes"]];

/// The bans and hidings of one player that are undone.
#[derive(Clone, Debug, Default)]
struct Pardon {
    ban: Reach,
    player: Reach,
    /// When the scores were hidden.
    scores: Vec<Timestamp>,
}

/// The rows that a ban or a hiding of a player has hidden only by mistake.
#[derive(Clone, Copy, Debug, Default)]
enum Reach {
    #[default]
    None,
    /// Another one, which stays, came with this entry. It could not reach what was sealed by then.
    SealedBy(LogIndex),
    All,
}

impl Reach {
    fn end_at(&mut self, index: LogIndex) {
        if let Self::All = self {
            *self = Self::SealedBy(index);
        }
    }

    fn covers(self, sealed_at: Option<LogIndex>) -> bool {
        match self {
            Self::None => false,
            Self::SealedBy(end) => sealed_at.is_some_and(|at| at <= end),
            Self::All => true,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Mistake {
    pub(super) scores: u64,
    pub(super) entries: u64,
    /// By their hashes, because an import can have millions.
    players: HashSet<u64>,
    pardons: BTreeMap<String, Pardon>,
    rules: BTreeSet<String>,
    /// The imports whose further parts are undone too, each with the offset that comes next.
    imports: BTreeMap<NonZeroU64, u64>,
    has_overwrite: bool,
}

impl Mistake {
    /// Adds an action that has counted, with so many scores, and has left the board so.
    pub(super) fn add(&mut self, action: &Action<'_>, scores: u64, board: Option<Board<'_>>) {
        self.entries += 1;
        self.scores += scores;
        self.has_overwrite |= matches!(action, Action::Overwrite { .. });
        let submitted = action.scores();
        let players = submitted.iter().map(|it| it.player).chain(action.player());
        self.players.extend(players.map(|it| xxh3_64(it.as_bytes())));
        let Some(player) = action.player() else { return };
        match action {
            Action::Ban { .. } => self.pardon(player).ban = Reach::All,
            Action::HidePlayer { .. } => self.pardon(player).player = Reach::All,
            Action::HideScores { .. } => {
                let rows = board
                    .into_iter()
                    .flat_map(Board::rankings)
                    .filter_map(|(_, ranking)| ranking.any_row_of(player));
                let latest = rows.filter_map(|it| it.hidden_by.score).map(|it| it.time).max();
                self.pardon(player).scores.extend(latest);
            }
            _ => {}
        }
    }

    /// Takes an action that has counted, and stays. The pardon of an earlier one does not cover it.
    pub(super) fn end_pardon(&mut self, action: &Action<'_>, index: LogIndex) {
        let Some(pardon) = action.player().and_then(|it| self.pardons.get_mut(it)) else { return };
        match action {
            Action::Ban { .. } => pardon.ban.end_at(index),
            Action::HidePlayer { .. } => pardon.player.end_at(index),
            _ => {}
        }
    }

    fn pardon(&mut self, player: &str) -> &mut Pardon {
        self.pardons.entry(player.to_owned()).or_default()
    }

    /// Adds the players whose rows a restore has brought or changed.
    pub(super) fn add_restore(&mut self, without: Board<'_>, with: Board<'_>) {
        for (season, scores) in with.rankings() {
            let scores_without = without.counterpart(season);
            let rows = scores.all_rows();
            let changed = rows.filter(|row| {
                scores_without.and_then(|it| it.score_of(row.player)) != Some(row.place.score)
            });
            self.players.extend(changed.map(|it| xxh3_64(it.player.as_bytes())));
        }
    }

    /// Adds the rules that an entry has changed.
    pub(super) fn add_rules(&mut self, before: &Map<String, Value>, after: &Map<String, Value>) {
        for (name, _) in after.iter().filter(|(name, value)| before.get(*name) != Some(value)) {
            let twins = TWIN_RULES.iter().filter(|pair| pair.contains(&name.as_str())).flatten();
            self.rules.extend(twins.map(|it| (*it).to_owned()).chain([name.clone()]));
        }
    }

    pub(super) fn rename(&mut self, player: &str, to: &str) {
        if self.players.remove(&xxh3_64(player.as_bytes())) {
            self.players.insert(xxh3_64(to.as_bytes()));
        }
        // A ban may stay with the old id.
        if let Some(pardon) = self.pardons.get(player) {
            self.pardons.insert(to.to_owned(), pardon.clone());
        }
    }

    pub(super) fn names_player(&self, player: &str) -> bool {
        self.players.contains(&xxh3_64(player.as_bytes()))
    }

    pub(super) fn names_rule(&self, rule: &str) -> bool {
        self.rules.contains(rule)
    }

    /// Whether all that hides this row is undone.
    pub(super) fn pardons(&self, season: Option<Season<'_>>, row: &Row<'_>) -> bool {
        let Some(pardon) = self.pardons.get(row.player) else { return false };
        let sealed_at = season.and_then(Season::seal).map(|seal| seal.index);
        let by = &row.hidden_by;
        let ban_stays = by.ban && !pardon.ban.covers(sealed_at);
        let player_stays_hidden = by.player && !pardon.player.covers(sealed_at);
        let score_stays_hidden =
            by.score.as_ref().is_some_and(|hiding| !pardon.scores.contains(&hiding.time));
        by.any() && !ban_stays && !player_stays_hidden && !score_stays_hidden
    }

    /// Whether it is an import that has submitted its rows. A file that has overwritten scores must not
    /// be added afterwards, and can simply overwrite them again.
    pub(super) fn has_import(&self) -> bool {
        !self.imports.is_empty() && !self.has_overwrite
    }

    /// A player whose ban or hiding is undone but holds for the cluster, and the command that lifts it.
    pub(super) fn unlifted(
        &self,
        first: &Leaderboard,
        second: &Leaderboard,
    ) -> Option<(&str, &'static str)> {
        for player in self.pardons.keys() {
            let keeps_scores =
                |state: &Leaderboard| state.ban_of(player).map(|ban| ban.keeps_scores);
            if first.is_banned(player) && keeps_scores(first) != keeps_scores(second) {
                return Some((player.as_str(), "leaderboard players unban"));
            }
            if first.hiding_of(player).is_some() && second.hiding_of(player).is_none() {
                return Some((player.as_str(), "leaderboard players unhide"));
            }
        }
        None
    }

    /// Whether an entry with `counted` scores is a part of an import that is undone, and if so what is
    /// wrong with that. An import goes whole: the offsets show missing parts even if the source lacks them.
    pub(super) fn continue_import(
        &mut self,
        Provenance { import, import_offset, .. }: Provenance<'_>,
        counted: u64,
        is_listed: bool,
    ) -> Option<Result<(), String>> {
        if counted == 0 {
            return None;
        }
        let import = import?;
        let undone_so_far = self.imports.remove(&import);
        let undone = match undone_so_far {
            // At offset 0, the same file is imported anew, which need not be a mistake.
            Some(undone) if import_offset != Some(0) => undone,
            _ if is_listed => 0,
            _ => return None,
        };
        let offset = import_offset.unwrap_or(undone);
        self.imports.insert(import, offset.saturating_add(counted));
        Some(if offset > undone {
            let missed = pluralize(offset - undone, "score");
            Err(format!("is of an import that began earlier, and {missed} of it would stay"))
        } else if offset < undone {
            Err("is of another run of the import, and goes too".to_owned())
        } else if undone == 0 && import_offset.is_none() {
            Err("has no Import-Offset, so earlier parts may stay".to_owned())
        } else {
            Ok(())
        })
    }
}
