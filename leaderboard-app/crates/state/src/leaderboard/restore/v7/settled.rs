//! The comparison of a restored board with the live one: no seal may change, and no hidden or banned
//! player may be ranked. **What this file decides must never change**, like all of [`v7`](super).
//!
//! To *settle* a board is to give a copy of it the cluster's bans, hidden players and time. Two settled
//! boards differ only by what the restore does.

use std::collections::{BTreeMap, BTreeSet};

use raft_state_machine::LogIndex;

use crate::bans::Bans;
use crate::board::{ApplyContext, Board, BoardState, Seal, Season};
use crate::hiding::HiddenPlayers;
use crate::leaderboard::Leaderboard;
use crate::leaderboard::restore::conflict::{Conflict, Harm};
use crate::ranking::names::Names;

/// A copy of a board for a comparison, with the conflicts that have been found so far.
#[derive(Debug)]
pub struct Settled<'a> {
    pub(crate) board: BoardState,
    pub(crate) names: &'a Names,
    pub(crate) conflicts: Vec<Conflict>,
}

impl<'a> Settled<'a> {
    pub(crate) const fn new(board: BoardState, names: &'a Names) -> Self {
        Self { board, names, conflicts: Vec::new() }
    }

    pub(crate) fn into_parts(self) -> (BoardState, Vec<Conflict>) {
        (self.board, self.conflicts)
    }

    /// The board as it is now.
    #[must_use]
    pub const fn board(&self) -> Board<'_> {
        self.board.view(self.names)
    }

    /// Applies these bans, apart from those that the board has `followed`, and these hidden players.
    /// A row that a ban hides stays hidden even without a ban in `bans`: a ban may stay with the old id
    /// of a renamed player.
    pub(crate) fn impose(
        &mut self,
        followed: &Bans,
        bans: &Bans,
        hidden: &HiddenPlayers,
        by: ApplyContext,
    ) {
        let Self { board, names, conflicts } = self;
        for (player, ban) in board.bans_of_players(names, bans) {
            if followed.get(player).is_none_or(|it| it.keeps_scores != ban.keeps_scores) {
                board.ban(names, (names.number_of(player), player), ban.keeps_scores, by);
            }
        }
        // Any open ranking may have a banned player, and `remove_banned` looks only if this is set.
        board.has_reopened = true;
        board.remove_banned(names, bans, by);
        board.match_hidden_players(names, hidden, by, |player, hidden_by| {
            // The board hides this player and the cluster does not, so the row loses that hiding.
            if hidden_by.player && !hidden.contains(player) {
                conflicts.push(Conflict::new(Harm::Shown, Some(player), None));
            }
        });
        conflicts.dedup();
    }

    /// Ends and begins the seasons that are due at this time.
    pub(crate) fn advance_by(&mut self, bans: &Bans, by: ApplyContext) {
        self.board.roll_over_seasons(by);
        self.board.remove_banned(self.names, bans, by);
    }

    /// Compares the seals with the known ones, which must include those of `live`.
    pub fn check_seals(&mut self, known: &Seals, live: Option<Board<'_>>) {
        self.board.adopt_seals(|season| known.of(season));
        let board = self.board.view(self.names);
        let conflicts = &mut self.conflicts;
        let mut report = |harm, season: Season<'_>| {
            conflicts.push(Conflict::new(harm, None, Some(season.name())));
        };
        for season in board.seasons() {
            match (known.of(season.name()), season.seal()) {
                // A sealed result is final: it must neither change nor open again.
                (Some(known), own) if own != Some(known) => report(Harm::SealChanged, season),
                // The cluster has never sealed these ranks, so no moderator could review them.
                (_, Some(own))
                    if !known.digests.contains(&own.digest.get())
                        && !season.scores().is_empty() =>
                {
                    report(Harm::SealUnreviewed, season);
                }
                _ => {}
            }
        }
        // Nor may a sealed result disappear with its season.
        let Some(live) = live else { return };
        for season in live.seasons() {
            let is_final = season.seal().is_some() && !season.scores().is_empty();
            if is_final && board.counterpart(Some(season)).is_none() {
                report(Harm::SealChanged, season);
            }
        }
    }

    /// The rows that the board would rank, although `live` hides them, or does not rank their banned player.
    #[must_use]
    pub fn shown_rows(&self, cluster: &Leaderboard, live: Board<'_>) -> Vec<Conflict> {
        let board = self.board();
        let mut shown = Vec::new();
        // A ban may have removed the live row, so the hidden rows alone would miss its player.
        let banned = self.board.bans_of_players(self.names, &cluster.bans);
        for (season, own) in board.rankings() {
            let Some(live_scores) = live.counterpart(season) else { continue };
            let hidden = live_scores.hidden_rows().map(|record| record.player);
            for player in hidden.chain(banned.iter().map(|(player, _)| *player)) {
                if own.ranks(player) && !live_scores.ranks(player) {
                    shown.push(Conflict::new(Harm::Shown, Some(player), season.map(Season::name)));
                }
            }
        }
        shown
    }
}

/// The seals that a board has had. They bind a restore also after their season or their board has gone.
#[derive(Clone, Debug, Default)]
pub struct Seals {
    /// The latest seal of each season, unless the season was reopened.
    by_season: BTreeMap<String, KnownSeal>,
    /// The digests of all seals, also of the lifted ones.
    digests: BTreeSet<u128>,
}

#[derive(Clone, Debug)]
struct KnownSeal {
    seal: Seal,
    /// The entry that created its board, which tells boards of the same name apart.
    board_created: LogIndex,
}

impl Seals {
    fn of(&self, season: &str) -> Option<Seal> {
        self.by_season.get(season).map(|known| known.seal)
    }

    /// Notes the seasons of the board as it is now.
    pub fn note(&mut self, board: Board<'_>) {
        for season in board.seasons() {
            if let Some(seal) = season.seal() {
                let known = KnownSeal { seal, board_created: board.created() };
                self.by_season.insert(season.name().to_owned(), known);
                self.digests.insert(seal.digest.get());
            } else if let Some(known) = self.by_season.get(season.name())
                && known.board_created == board.created()
            {
                // The season was reopened. A board that was created again lifts no earlier seal.
                self.by_season.remove(season.name());
            }
        }
    }
}
