//! What the *mistake* of an undo has changed. The mistake is the log entries that the undo leaves
//! out. The restored board may differ from the live one in the players and rules that the mistake
//! *names*, and may rank the rows that only the mistake has hidden.
//!
//! An action has *counted* if it took effect in the cluster. A row can be hidden in three ways: by
//! a ban of its player, by a hiding of its player, or by a hiding of that one score. A *pardon* is
//! the undoing of these. A *seal* makes the ranks of an ended season final.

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

/// Pairs of rules that change together. A mistake that has changed one rule of a pair names both.
const TWIN_RULES: [[&str; 2]; 2] =
    [["season", "season_until_ms"], ["time_zone", "utc_offset_minutes"]];

/// The bans and hidings of one player that are undone.
#[derive(Clone, Debug, Default)]
struct Pardon {
    /// The rows for which a ban is undone.
    ban: Reach,
    /// The rows for which a hiding of the player is undone.
    player: Reach,
    /// The undone hidings of single scores, each known by its time.
    scores: Vec<Timestamp>,
}

/// The rows that a ban or a hiding of a player has hidden only by mistake.
#[derive(Clone, Copy, Debug, Default)]
enum Reach {
    /// The mistake has no such ban or hiding.
    #[default]
    None,
    /// The entry with this index has banned or hidden the player again, and is not undone. It could
    /// not change the seasons that were sealed by then, so the pardon still covers their rows.
    SealedBy(LogIndex),
    /// All rows of the player.
    All,
}

impl Reach {
    fn end_at(&mut self, index: LogIndex) {
        if let Self::All = self {
            *self = Self::SealedBy(index);
        }
    }

    /// Whether this includes a row whose season was sealed at this index. `None` means not sealed.
    fn covers(self, sealed_at: Option<LogIndex>) -> bool {
        match self {
            Self::None => false,
            Self::SealedBy(end) => sealed_at.is_some_and(|at| at <= end),
            Self::All => true,
        }
    }
}

/// Whether an entry is undone as a part of an import.
pub(super) enum ImportPart {
    No,
    /// There is a warning if more or less than one whole import may go.
    Undone {
        warning: Option<String>,
    },
}

#[derive(Debug, Default)]
pub(super) struct Mistake {
    /// How many scores have counted in the mistake.
    pub(super) scores: u64,
    /// How many of its entries have counted.
    pub(super) entries: u64,
    /// The players whom it names. Only their hashes are kept, because an import can have millions.
    players: HashSet<u64>,
    pardons: BTreeMap<String, Pardon>,
    rules: BTreeSet<String>,
    /// The imports that are being undone, by their ids. An import has many entries, its *parts*.
    /// The value is the offset that the next part should have: the number of the import's scores
    /// that have counted before that part.
    imports: BTreeMap<NonZeroU64, u64>,
    /// Whether any of the entries has overwritten scores, instead of submitting them.
    has_overwrite: bool,
}

impl Mistake {
    /// Adds an action that has counted. `scores` is how many of its scores have counted, and
    /// `board` is the live board right after the action.
    pub(super) fn add(&mut self, action: &Action<'_>, scores: u64, board: Option<Board<'_>>) {
        self.entries += 1;
        self.scores += scores;
        self.has_overwrite |= matches!(action, Action::Overwrite { .. });
        let submitted = action.scores();
        let players = submitted.iter().map(|it| it.player).chain(action.player());
        self.players.extend(players.map(|it| xxh3_64(it.as_bytes())));

        let Some(player) = action.player() else { return };
        match action {
            Action::Ban { .. } => self.pardon_of(player).ban = Reach::All,
            Action::HidePlayer { .. } => self.pardon_of(player).player = Reach::All,
            Action::HideScores { .. } => {
                // The action has just been applied, so it has made the player's latest hiding.
                let rows = board
                    .into_iter()
                    .flat_map(Board::rankings)
                    .filter_map(|(_, ranking)| ranking.any_row_of(player));
                let latest = rows.filter_map(|it| it.hidden_by.score).map(|it| it.time).max();
                self.pardon_of(player).scores.extend(latest);
            }
            _ => {}
        }
    }

    /// Notes an action that has counted and is not undone. If it bans or hides a pardoned player
    /// again, it limits the pardon to the seasons that are sealed already.
    pub(super) fn end_pardon(&mut self, action: &Action<'_>, index: LogIndex) {
        let Some(pardon) = action.player().and_then(|it| self.pardons.get_mut(it)) else { return };
        match action {
            Action::Ban { .. } => pardon.ban.end_at(index),
            Action::HidePlayer { .. } => pardon.player.end_at(index),
            _ => {}
        }
    }

    fn pardon_of(&mut self, player: &str) -> &mut Pardon {
        self.pardons.entry(player.to_owned()).or_default()
    }

    /// Adds the players whose rows a mistaken restore has brought or changed. `without` is the
    /// board without that restore, and `with` the board with it.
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
        // The pardon is copied and not moved, because a ban may stay with the old id.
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

    /// Whether the row is hidden, and only by bans and hidings that are undone.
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

    /// Whether the mistake has an import whose file the operator could add again after the undo.
    /// It is false if any part of the mistake has overwritten scores: such a file must not be added
    /// to the scores, and can simply overwrite them again.
    pub(super) fn has_import(&self) -> bool {
        !self.imports.is_empty() && !self.has_overwrite
    }

    /// Finds a player whose ban or hiding is undone, but still holds in the cluster. Returns the
    /// player and the command that lifts it. `first` is the state with the mistake, and `second`
    /// the state without it.
    pub(super) fn unlifted(
        &self,
        first: &Leaderboard,
        second: &Leaderboard,
    ) -> Option<(&str, &'static str)> {
        for player in self.pardons.keys() {
            let keeps_scores =
                |state: &Leaderboard| state.ban_of(player).map(|ban| ban.keeps_scores);
            // Without the mistake, the player has no ban, or a ban of the other kind.
            if first.is_banned(player) && keeps_scores(first) != keeps_scores(second) {
                return Some((player.as_str(), "leaderboard players unban"));
            }
            if first.hiding_of(player).is_some() && second.hiding_of(player).is_none() {
                return Some((player.as_str(), "leaderboard players unhide"));
            }
        }
        None
    }

    /// Decides whether an entry is undone as a part of an import. An import is undone whole, so
    /// once the operator has listed one part (`is_listed`), the later parts follow. `counted` is
    /// the number of the entry's scores that have counted.
    ///
    /// The parts' offsets show whether exactly one whole import goes, even if the backup lacks a
    /// part.
    pub(super) fn continue_import(
        &mut self,
        Provenance { import, import_offset, .. }: Provenance<'_>,
        counted: u64,
        is_listed: bool,
    ) -> ImportPart {
        if counted == 0 {
            return ImportPart::No;
        }
        let Some(import) = import else { return ImportPart::No };

        // `undone` is the offset up to which this import is undone.
        let undone_so_far = self.imports.remove(&import);
        let undone = match undone_so_far {
            // At offset 0, the same file is imported anew, which need not be a mistake.
            Some(undone) if import_offset != Some(0) => undone,
            // The undo of an import begins with this entry.
            _ if is_listed => 0,
            _ => return ImportPart::No,
        };
        let offset = import_offset.unwrap_or(undone);
        self.imports.insert(import, offset.saturating_add(counted));

        let warning = if offset > undone {
            let missed = pluralize(offset - undone, "score");
            Some(format!("is of an import that began earlier, and {missed} of it would stay"))
        } else if offset < undone {
            Some("is of another run of the import, and goes too".to_owned())
        } else if undone == 0 && import_offset.is_none() {
            Some("has no Import-Offset, so earlier parts may stay".to_owned())
        } else {
            None
        };
        ImportPart::Undone { warning }
    }
}
