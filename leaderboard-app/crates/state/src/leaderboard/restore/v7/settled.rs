//! The comparison of a restored board with the *live* one, which clients see: no seal may change,
//! and no hidden or banned player may be ranked. A violation is a *conflict*. **What this file
//! decides must never change**, like all of [`v7`](super).
//!
//! A *seal* makes the ranks of a season final, and holds their digest. To *settle* a board is to
//! give a copy of it the cluster's bans, hidden players and time. Two settled boards differ only by
//! what the restore does.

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

    /// Applies `bans` and `hidden` to the board. `followed` are the bans that the board has got
    /// already, and that are not applied again.
    ///
    /// A row that a ban has hidden stays hidden, even if `bans` lacks its player. The player may
    /// have been renamed, while the ban stayed with the old id.
    pub(crate) fn impose(
        &mut self,
        followed: &Bans,
        bans: &Bans,
        hidden: &HiddenPlayers,
        by: ApplyContext,
    ) {
        let Self { board, names, conflicts } = self;
        for (player, ban) in board.bans_of_players(names, bans) {
            // The ban is new to the board, or has changed between keeping and removing the scores.
            if followed.get(player).is_none_or(|it| it.keeps_scores != ban.keeps_scores) {
                board.ban(names, (names.number_of(player), player), ban.keeps_scores, by);
            }
        }
        // Any open ranking may have a banned player, and `remove_banned` looks for them only if
        // this flag is set.
        board.has_reopened = true;
        board.remove_banned(names, bans, by);
        board.match_hidden_players(names, hidden, by, |player, hidden_by| {
            // The board hides this player and the cluster does not. Matching the cluster shows the
            // player, which is a conflict.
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

    /// Notes a conflict for each seal that differs from the `known` seals. Those must include the
    /// seals of `live`.
    pub fn check_seals(&mut self, known: &Seals, live: Option<Board<'_>>) {
        // Where the ranks are the same, the board first takes over the known seal.
        self.board.adopt_seals(|season| known.of(season));
        let board = self.board.view(self.names);
        let conflicts = &mut self.conflicts;
        let mut report = |harm, season: Season<'_>| {
            conflicts.push(Conflict::new(harm, None, Some(season.name())));
        };
        // Each season is compared by its known seal and by `own`, its seal on this board.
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

    /// A conflict for each row that this board ranks and `live` does not, if `live` hides the row
    /// or the player is banned.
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

/// The seals that a board has had. A restore must respect them even after their season or their
/// board has gone.
#[derive(Clone, Debug, Default)]
pub struct Seals {
    /// The latest seal of each season, unless the season was reopened.
    by_season: BTreeMap<String, KnownSeal>,
    /// The digests of all seals, including those of seasons that were reopened.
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
                // The season was reopened, which lifts its seal. On a new board of the same name,
                // an unsealed season is another season, and lifts nothing.
                self.by_season.remove(season.name());
            }
        }
    }
}
