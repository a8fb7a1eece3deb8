//! A ranking together with its board and season.

use super::{Board, Season};
use crate::correction::ALL_TIME;
use crate::ranking::standings::Scores;

/// One ranking of a board.
#[derive(Clone, Copy, Debug)]
pub struct RankingOf<'a> {
    /// The board.
    pub board: Board<'a>,
    /// `None` for all time.
    pub season: Option<Season<'a>>,
}

impl<'a> RankingOf<'a> {
    /// The ranking with this name: `all`, or the name or alias of a season.
    #[must_use]
    pub fn find(board: Board<'a>, name: &str) -> Option<Self> {
        let season = if name == ALL_TIME { None } else { Some(board.season(name)?) };
        Some(Self { board, season })
    }

    /// The own name of its season, or `all`.
    #[must_use]
    pub fn name(self) -> &'a str {
        self.season.map_or(ALL_TIME, Season::name)
    }

    /// Its rows.
    #[must_use]
    pub fn scores(self) -> Scores<'a> {
        self.season.map_or(self.board.all_time(), Season::scores)
    }

    pub(crate) fn is_sealed(self) -> bool {
        self.season.is_some_and(|season| season.seal().is_some())
    }
}
