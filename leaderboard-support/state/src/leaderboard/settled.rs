//! The outcome of a restore, and its comparison with the board that it replaces. The command makes
//! the comparison to name the conflicts, and the entry that commits the restore makes it once more.

use std::collections::{BTreeMap, BTreeSet};

use raft_state_machine::{LogIndex, Timestamp};

use super::Leaderboard;
use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState, Seal, Season};
use crate::hiding::HiddenPlayers;
use crate::log::batch::EntryId;
use crate::log::model::Action;
use crate::ranking::names::Names;
use crate::staging;
use crate::types::BoardId;

/// What a restore would do that nobody has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// A seal would change or go.
    SealChanged,
    /// A season would be sealed with ranks that the cluster has never sealed.
    SealUnreviewed,
    /// A hidden or banned player would be ranked.
    Shown,
    /// The second run refuses a score or a change that has counted.
    Refused,
    /// Scores were for a season that is not open in the second run. They count in the open rankings.
    SeasonClosed,
    /// A correction meets another score than the one for which it was made.
    Corrected,
    /// A change was made on a condition that fails in the second run.
    Conditional,
    /// A player goes, because another one has got the id.
    Displaced,
}

/// A harm, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Conflict {
    /// What would happen.
    pub harm: Harm,
    /// To whom.
    pub player: Option<String>,
    /// In which season.
    pub season: Option<String>,
}

impl Conflict {
    pub(super) fn new(harm: Harm, player: Option<&str>, season: Option<&str>) -> Self {
        Self { harm, player: player.map(str::to_owned), season: season.map(str::to_owned) }
    }

    pub(super) fn of_action(harm: Harm, action: &Action<'_>) -> Self {
        let season = match *action {
            Action::ChangeSeason { season, .. } | Action::RemoveFromSeason { season, .. } => {
                Some(season)
            }
            Action::SetScore { season, .. } | Action::HideScores { season, .. } => season,
            _ => None,
        };
        let player = action.player().or_else(|| action.scores().first().map(|it| it.player));
        Self::new(harm, player, season)
    }
}

/// The seals that a board has had. They bind a restore also after their season or their board has gone.
#[derive(Clone, Debug, Default)]
pub struct Seals {
    /// Each with the entry that created its board.
    by_season: BTreeMap<String, (Seal, LogIndex)>,
    digests: BTreeSet<u128>,
}

impl Seals {
    fn of(&self, season: &str) -> Option<Seal> {
        self.by_season.get(season).map(|it| it.0)
    }

    /// Notes the seasons of the board as it is now.
    pub fn note(&mut self, board: Board<'_>) {
        for season in board.seasons() {
            if let Some(seal) = season.seal() {
                self.by_season.insert(season.name().to_owned(), (seal, board.created()));
                self.digests.insert(seal.digest.get());
            } else if self.by_season.get(season.name()).is_some_and(|it| it.1 == board.created()) {
                // A board that was created again lifts no seal of the one before.
                self.by_season.remove(season.name());
            }
        }
    }
}

/// A copy of a board for a comparison, with the conflicts that have been found so far.
#[derive(Debug)]
pub struct Settled<'a> {
    board: BoardState,
    names: &'a Names,
    conflicts: Vec<Conflict>,
}

impl Leaderboard {
    pub(super) fn context_at(&self, entry: EntryId) -> ApplyContext {
        let now = self.time.at_log_time(Timestamp(entry.time_ms));
        ApplyContext::new(LogIndex(entry.index), now, self.version)
    }

    /// A copy of a board, whose seasons have followed the time up to this entry.
    #[doc(hidden)]
    #[must_use]
    pub fn board_at(&self, id: &BoardId, entry: EntryId) -> Option<Settled<'_>> {
        let mut settled = Settled::new(self.boards.get(id)?.clone(), &self.names);
        settled.advance(self, entry);
        Some(settled)
    }
}

impl<'a> Settled<'a> {
    pub(super) const fn new(board: BoardState, names: &'a Names) -> Self {
        Self { board, names, conflicts: Vec::new() }
    }

    pub(super) fn into_parts(self) -> (BoardState, Vec<Conflict>) {
        (self.board, self.conflicts)
    }

    /// The board as it is now.
    #[must_use]
    pub const fn board(&self) -> Board<'_> {
        self.board.view(self.names)
    }

    /// Takes the conflicts that have been found so far.
    pub fn take_conflicts(&mut self) -> Vec<Conflict> {
        std::mem::take(&mut self.conflicts)
    }

    /// The parts that restore the board under this name.
    #[must_use]
    pub fn parts(&self, name: &BoardId) -> Vec<Vec<u8>> {
        staging::parts(&self.board, self.names, name)
    }

    /// Applies the bans and hidden players of a cluster whose log the board has not followed. Nothing
    /// would ever lift a ban that the cluster does not have, so its rows are shown.
    pub fn move_to(&mut self, cluster: &Leaderboard, entry: EntryId) {
        let (Leaderboard { bans, hidden, .. }, by) = (cluster, cluster.context_at(entry));
        self.impose(&Bans::default(), (bans, hidden), by);
        self.board.match_hidden_players(self.names, hidden, by, |player, it| {
            let was_hidden = it.any();
            it.ban &= bans.contains(player);
            if was_hidden && !it.any() {
                self.conflicts.push(Conflict::new(Harm::Shown, Some(player), None));
            }
        });
        self.conflicts.dedup();
    }

    /// Applies these bans, apart from those that the board has `followed`, and these hidden players.
    /// No row that a ban hides is shown: the ban may be that of an earlier id.
    pub(super) fn impose(
        &mut self,
        followed: &Bans,
        (bans, hidden): (&Bans, &HiddenPlayers),
        by: ApplyContext,
    ) {
        let Self { board, names, conflicts } = self;
        for (player, ban) in bans.iter() {
            if followed.get(player).is_none_or(|it| it.keeps_scores != ban.keeps_scores) {
                board.ban(names, player, ban.keeps_scores, by);
            }
        }
        board.has_reopened = true;
        board.remove_banned(names, bans, by);
        board.match_hidden_players(names, hidden, by, |player, it| {
            if it.player && !hidden.contains(player) {
                conflicts.push(Conflict::new(Harm::Shown, Some(player), None));
            }
        });
        conflicts.dedup();
    }

    /// Lets the seasons follow the time of a cluster up to this entry.
    pub fn advance(&mut self, cluster: &Leaderboard, entry: EntryId) {
        self.advance_by(&cluster.bans, cluster.context_at(entry));
    }

    pub(super) fn advance_by(&mut self, bans: &Bans, by: ApplyContext) {
        self.board.roll_over_seasons(by);
        self.board.remove_banned(self.names, bans, by);
    }

    /// Compares the seals with the known ones, which must include those of `live`.
    pub fn check_seals(&mut self, known: &Seals, live: Option<Board<'_>>) {
        self.board.adopt_seals(|season| known.of(season));
        let (board, conflicts) = (self.board.view(self.names), &mut self.conflicts);
        let mut report = |harm, season: Season<'_>| {
            conflicts.push(Conflict::new(harm, None, Some(season.name())));
        };
        for season in board.seasons() {
            match (known.of(season.name()), season.seal()) {
                (Some(known), own) if own != Some(known) => report(Harm::SealChanged, season),
                (_, Some(own))
                    if !known.digests.contains(&own.digest.get())
                        && !season.scores().is_empty() =>
                {
                    report(Harm::SealUnreviewed, season);
                }
                _ => {}
            }
        }
        for season in live.into_iter().flat_map(Board::seasons) {
            let is_final = season.seal().is_some() && !season.scores().is_empty();
            if is_final && board.counterpart(Some(season)).is_none() {
                report(Harm::SealChanged, season);
            }
        }
    }

    /// The rows that the board would rank, although `live` hides them, or does not rank their banned player.
    #[must_use]
    pub fn shown_rows(&self, cluster: &Leaderboard, live: Board<'_>) -> Vec<Conflict> {
        let (board, mut shown) = (self.board(), Vec::new());
        let is_known = |player: &&str| self.names.number_of(player).is_some();
        let banned: Vec<_> = cluster.bans.iter_after("").filter(is_known).collect();
        for (season, own) in board.rankings() {
            let Some(scores) = live.counterpart(season) else { continue };
            let hidden = scores.hidden_records().map(|it| it.row.player);
            let players = hidden.chain(banned.iter().copied());
            for player in players.filter(|it| own.ranks(it) && !scores.ranks(it)) {
                shown.push(Conflict::new(Harm::Shown, Some(player), season.map(Season::name)));
            }
        }
        shown
    }
}
