//! A board that is copied on write, so that a capture of all boards copies only pointers.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use super::{BoardState, EndedSeason};

/// A live board. It is shared only with captures, which never change it.
#[derive(Debug)]
pub(crate) struct SharedBoard(Arc<BoardState>);

impl SharedBoard {
    pub(crate) fn new(board: BoardState) -> Self {
        Self(Arc::new(board))
    }

    /// The board as it is now. O(1).
    pub(crate) fn capture(&self) -> Arc<BoardState> {
        Arc::clone(&self.0)
    }

    pub(crate) fn into_inner(self) -> BoardState {
        Arc::unwrap_or_clone(self.0)
    }
}

impl Clone for SharedBoard {
    /// Copies the board at once, because two live boards must not write into one history.
    fn clone(&self) -> Self {
        Self::new(BoardState::clone(self))
    }
}

impl Deref for SharedBoard {
    type Target = BoardState;

    fn deref(&self) -> &BoardState {
        &self.0
    }
}

impl DerefMut for SharedBoard {
    fn deref_mut(&mut self) -> &mut BoardState {
        if Arc::strong_count(&self.0) > 1 {
            EndedSeason::prefetch(&self.ended);
            let mut copy = BoardState::clone(self);
            // In this order, `zip` stops before it makes the copy own an ended season.
            for (original, (own, _)) in self.open_rankings().zip(copy.rankings_mut()) {
                own.continue_history_of(original);
            }
            self.0 = Arc::new(copy);
        }
        Arc::make_mut(&mut self.0)
    }
}

#[cfg(test)]
mod tests {
    use raft_state_machine::LogIndex;

    use super::*;
    use crate::types::Score;

    #[test]
    fn board_written_after_capture_keeps_history_and_leaves_capture_unchanged() {
        let mut board = SharedBoard::new(BoardState::default_board());
        board.all_time.attach_history(&Arc::default(), LogIndex(1));
        let score = Score::new(5).unwrap();
        board.all_time.set_score(0, "ann", score, None, LogIndex(1));
        let (captured, digest) = (board.capture(), board.digest());
        board.all_time.set_score(1, "bea", score, None, LogIndex(2));
        assert_eq!(captured.digest(), digest);
        let rows_at = |index| board.all_time.top_as_of_index(LogIndex(index), 9).map(|it| it.len());
        assert_eq!([0, 1, 2].map(rows_at), [Some(0), Some(1), Some(2)]);
    }
}
