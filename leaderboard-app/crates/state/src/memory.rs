//! How much memory the state takes, and which writes add to it. The figures are counted, not asked
//! of the allocator, which keeps freed pages: so they fall as soon as a board is deleted.

use crate::board::{BoardState, SeasonState, Submission};
use crate::boards::Memory;
use crate::calendar::Window;
use crate::leaderboard::Leaderboard;
use crate::log::command::{ALL_TIME_ONLY, Action, Command, Presence, RestoreStep};
use crate::ranking::arc_allocation_size;
use crate::ranking::standings::Standings;
use crate::rules::Rules;
use crate::staging::{Staging, sanctions_bytes};

/// The memory of a day, week or month without rows.
const EMPTY_SEASON_BYTES: usize =
    size_of::<SeasonState>() + arc_allocation_size("2026-12-18".len());

/// An estimate of the memory of the state, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// Rankings and names. They are copied on write, so a capture may come to take as much again.
    pub boards: u64,
    /// The index of each player's boards, which no capture has.
    pub player_index: u64,
    /// Idempotency keys, which a capture shares.
    pub keys: u64,
    /// The part of `keys` that is for large requests, which is never trimmed.
    pub large_keys: u64,
}

/// The growth of the boards by a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Growth {
    /// Nothing, or only in place of something else.
    None,
    /// More of what the state has: longer metadata or names, a line in a season, a moderator's decision.
    Update,
    /// A board, a player of a board, or a restore.
    New,
}

impl Leaderboard {
    /// The memory of the bans and the hidden players, of which each restore keeps a copy.
    #[must_use]
    pub fn sanctions_bytes(&self) -> usize {
        sanctions_bytes(self.bans(), &self.hidden)
    }

    /// Estimates the memory of the state. The time depends on the number of boards.
    #[must_use]
    pub fn footprint(&self) -> Footprint {
        let (names, boards) = self.names_and_boards();
        let Memory { boards, player_index } = boards.memory();
        let boards = names.memory_bytes()
            + boards
            + self.stagings.values().map(Staging::memory_bytes).sum::<usize>()
            + self.revisions.memory_bytes()
            + self.staff_changes.memory_bytes()
            + self.sanctions_bytes();
        let large_keys = self.keys().batches().large_batch_bytes() as u64;
        Footprint {
            boards: boards as u64,
            player_index: player_index as u64,
            keys: self.keys().memory_bytes() as u64,
            large_keys,
        }
    }

    /// The most memory that time alone can add to the boards, as empty days, weeks and months.
    #[must_use]
    pub fn calendar_bytes(&self) -> u64 {
        self.names_and_boards().1.values().map(|board| calendar_bytes(&board.rules)).sum()
    }
}

/// The memory of all empty calendar seasons that these rules keep at a time. The seasons that a
/// board has are not deducted: those with players stay beside the empty ones.
fn calendar_bytes(rules: &Rules) -> u64 {
    let seasons = |window| {
        let days_min = match window {
            Window::Day => 1,
            Window::Week => 7,
            Window::Month => 28,
        };
        // A season that gets its seal pushes out an older one only when the next season ends.
        let grace = rules.seal_after_seconds;
        let unsealed = grace.map_or(0, |seconds| seconds.div_ceil(days_min * 86_400) + 1);
        1 + u64::from(unsealed) + u64::from(rules.seasons_kept)
    };
    rules.windows.iter().map(seasons).sum::<u64>() * EMPTY_SEASON_BYTES as u64
}

impl Command<'_> {
    /// The growth of the boards, as they are now, by this command.
    #[must_use]
    pub fn growth(&self, state: &Leaderboard) -> Growth {
        let claim = self.claimed_name.zip(self.action.scores().first().map(|it| it.player));
        // Its player is on the board, or counts as new for the score.
        let of_claim =
            claim.map(|(name, player)| name_growth(state, player, name).min(Growth::Update));
        self.action.growth(state).max(of_claim.unwrap_or(Growth::None))
    }
}

fn name_growth(state: &Leaderboard, player: &str, name: &str) -> Growth {
    match state.display_name(player) {
        None => Growth::New,
        Some(old) if old.len() < name.len() => Growth::Update,
        Some(_) => Growth::None,
    }
}

impl Action<'_> {
    /// Whether [`Action::calendar_growth`] is above zero for any state.
    #[must_use]
    pub fn may_grow_calendar(&self) -> bool {
        match self {
            Self::SetBoard { rules, .. } => match rules.windows {
                Some(windows) => windows.iter().next().is_some(),
                None => {
                    rules.seasons_kept.is_some() || rules.seal_after_seconds.flatten().is_some()
                }
            },
            Self::Restore { step: RestoreStep::Finish { .. }, .. } => true,
            _ => false,
        }
    }

    /// The bytes that this action adds to [`Leaderboard::calendar_bytes`].
    #[must_use]
    pub fn calendar_growth(&self, state: &Leaderboard) -> u64 {
        let rules_of = |board: &str| state.names_and_boards().1.get(board).map(|it| &it.rules);
        let (board, after) = match *self {
            Self::SetBoard { board, presence, ref rules } => match (rules_of(board), presence) {
                (Some(_), Presence::Absent) | (None, Presence::Present) => return 0,
                (old, _) => {
                    (board, calendar_bytes(&rules.applied_to(old.unwrap_or(&Rules::default()))))
                }
            },
            Self::Restore { board, step: RestoreStep::Finish { .. } } => {
                let staged = state.stagings.get(board).and_then(|it| it.board.as_ref());
                (board, staged.map_or(0, |it| calendar_bytes(&it.rules)))
            }
            _ => return 0,
        };
        after.saturating_sub(rules_of(board).map_or(0, calendar_bytes))
    }

    pub(crate) fn growth(&self, state: &Leaderboard) -> Growth {
        match *self {
            Self::Restore {
                step: RestoreStep::Begin { .. } | RestoreStep::Part { .. }, ..
            } => {
                return Growth::New;
            }
            Self::SetDisplayName { player, name: Some(name), .. } => {
                return name_growth(state, player, name);
            }
            Self::SetDisplayNames { ref names } => {
                let growths = names.iter().map(|it| name_growth(state, it.player, it.name));
                return growths.max().unwrap_or(Growth::None);
            }
            Self::Ban { .. } | Self::HidePlayer { .. } | Self::HideScores { .. } => {
                return Growth::Update;
            }
            Self::RenamePlayer { player, to } if to.len() > player.len() => return Growth::Update,
            _ => {}
        }
        let (names, boards) = state.names_and_boards();
        let Some(name) = self.board() else { return Growth::None };
        let Some(board) = boards.get(name) else {
            return if self.creates_board() { Growth::New } else { Growth::None };
        };
        let growth = |ranking, score: &Submission<'_>| {
            let is_hidden = state.hiding_of(score.player).is_some();
            let player = names.number_of(score.player);
            estimate_memory_growth(board, ranking, (player, is_hidden), score.metadata)
        };
        let scores = self.scores();
        let most = match self {
            Self::Vote { .. } | Self::Submit { .. } => board
                .open_rankings()
                .flat_map(|it| scores.iter().map(move |score| growth(it, score)))
                .max(),
            Self::SetScore { season: None, score, .. } => Some(growth(&board.all_time, score)),
            Self::SetScore { season: Some(name), score, .. } => {
                let season = board.seasons().find(|it| it.matches_name_or_alias(name));
                season.map(|season| growth(&season.standings, score))
            }
            Self::Overwrite { season, .. } => {
                let ranking = match *season {
                    ALL_TIME_ONLY => Some(&board.all_time),
                    name => board.seasons().find(|it| it.has_name(name)).map(|it| &it.standings),
                };
                ranking.and_then(|ranking| scores.iter().map(|score| growth(ranking, score)).max())
            }
            Self::SetBoard { .. } if self.calendar_growth(state) > 0 => Some(Growth::Update),
            _ => None,
        };
        most.unwrap_or(Growth::None)
    }
}

/// The growth of one ranking of a board by a score.
fn estimate_memory_growth(
    board: &BoardState,
    ranking: &Standings,
    (player, is_hidden): (Option<u32>, bool),
    metadata: Option<&str>,
) -> Growth {
    let is_ranked = player.is_some_and(|player| ranking.player_place(player).is_some());
    // A hidden row evicts none.
    let has_room =
        is_hidden || board.rules.capacity.is_none_or(|capacity| ranking.len() < capacity.get());
    if !is_ranked && has_room {
        let is_known = player.is_some_and(|player| board.has_player(player));
        return if is_known { Growth::Update } else { Growth::New };
    }
    let before = player.and_then(|player| ranking.metadata_of(player));
    if metadata.map(str::len) > before.map(str::len) { Growth::Update } else { Growth::None }
}
