//! An undo: from its mistake on, the state has the board a second time, as it would be without that.

use super::table::{Entry, Table};
use super::{Action, Answer, Board, Extent, State};

impl State {
    /// Gives the second board what an action has done, which has got this answer.
    pub(super) fn follow(&mut self, action: &Action, answer: &Answer) {
        let (Some(board), players) = (&mut self.without_mistake, &mut self.players.clone()) else {
            return;
        };
        match (action, answer) {
            (&Action::RemoveEverywhere(player), _)
            | (&Action::Remove(None, player), Answer::Refused("unknown_board")) => {
                board.erase(player);
            }
            (_, Answer::Refused(_) | Answer::Created) | (Action::SetName(..), _) => {}
            // No undo gets past that.
            (Action::Delete, _) => self.without_mistake = None,
            (&Action::Ban(player), _) => board.ban(player),
            (&Action::Unban(player), _) => {
                board.mark(player, |_, it| std::mem::take(&mut it.ban));
            }
            (
                &Action::Hide(Extent::Player, player) | &Action::Unhide(Extent::Player, player),
                _,
            ) => {
                let is_hidden = players.hidden.contains(&player);
                board.mark(player, |_, it| std::mem::replace(&mut it.player, is_hidden));
            }
            (&Action::Rename(from, to), _) if from != to => {
                board.erase(to);
                board.rename(from, to);
            }
            (Action::Rename(..), _) => {}
            (Action::Batch(scores), Answer::Each(answers)) => {
                let counted =
                    scores.iter().zip(answers).filter(|it| !matches!(it.1, Answer::Refused(_)));
                let _ = board.apply(&Action::Batch(counted.map(|it| *it.0).collect()), players);
            }
            (Action::Overwrite(season, rows), Answer::Each(answers)) => {
                for (row, _) in rows.iter().zip(answers).filter(|it| *it.1 == Answer::Done) {
                    let _ = board.apply(&Action::Correct(*season, row.player, row.score), players);
                }
            }
            (&Action::Submit(season, player, score), _) => {
                let season = season.filter(|it| board.open == Some(*it));
                let _ = board.apply(&Action::Submit(season, player, score), players);
            }
            _ => drop(board.apply(action, players)),
        }
    }

    /// The state after the undo, or `None` if that must be refused.
    pub(super) fn undone(&self, is_forced: bool) -> Option<Self> {
        let board = self.without_mistake.clone()?;
        let is_harmless = self.board.as_ref().is_none_or(|live| !harms(live, &board));
        let players = self.players.clone();
        (is_forced || is_harmless).then_some(Self {
            board: Some(board),
            players,
            without_mistake: None,
        })
    }
}

/// Whether the restored board changes sealed ranks, or shows a hidden row.
fn harms(live: &Board, restored: &Board) -> bool {
    live.tables.iter().any(|(season, old)| {
        let new = restored.tables.get(season);
        let ranks = |it: &Table| Vec::from_iter(it.shown().map(|it| it.score));
        let is_shown = |player| new.and_then(|it| it.get(player)).is_some_and(Entry::is_shown);
        old.is_sealed && ranks(old) != new.filter(|it| it.is_sealed).map_or_default(ranks)
            || old.entries.iter().any(|it| !it.is_shown() && is_shown(it.player))
    })
}
