//! An operator's undo, as an operation of the history. Any write of a client can be the mistake.

use super::model::{Action, Answer, Operation};
use super::{BoardId, History, Observation, Outcome, Record};

/// How many of the latest writes may be taken for the mistake.
const CANDIDATES: usize = 12;

/// An undo that has been called.
pub(crate) struct Undo {
    /// Those of `backup restore-board`, after the source.
    pub(crate) arguments: String,
    pub(crate) is_of_deletion: bool,
    mistake: usize,
    number: usize,
}

impl History {
    /// Marks a mistake, and records the call of its undo.
    pub(crate) fn begin_undo(&self, prefers_deletion: bool, is_forced: bool) -> Option<Undo> {
        let mut shared = self.shared.borrow_mut();
        let records = &shared.records;
        let writes = records
            .iter()
            .enumerate()
            .rev()
            .filter_map(|(at, it)| Some((at, index_of_change(it)?)));
        // The model has one second run for each board, so an earlier undo must be over.
        let is_free = |&(at, index): &(usize, u64)| {
            let mut undos = records.iter().filter(|it| {
                it.board == records[at].board && matches!(it.operation.action, Action::Undo { .. })
            });
            undos.all(|it| match &it.outcome {
                Outcome::Unknown => false,
                Outcome::NotApplied => true,
                Outcome::Answered(ended, seen) => {
                    *ended < records[at].call && seen.index < Some(index)
                }
            })
        };
        let candidates: Vec<_> = writes.take(CANDIDATES).filter(is_free).collect();
        let deletes = |at: usize| records[at].operation.action == Action::Delete;
        let deletion = candidates.iter().find(|it| prefers_deletion && deletes(it.0));
        let &(mistake, index) = deletion.or(candidates.get(candidates.len() / 2))?;
        let (board, is_of_deletion) = (records[mistake].board, deletes(mistake));
        shared.records[mistake].operation.is_mistake = true;
        drop(shared);
        let number = self.record_call(board, &Operation::from(Action::Undo { is_forced }), true);
        let force = if is_forced { " --force" } else { "" };
        let arguments = format!("{} --undo {index} --replace{force}", self.board_name(board));
        Some(Undo { arguments, is_of_deletion, mistake, number })
    }

    /// Records the outcome of a command that has ended by itself. Returns whether the board is restored.
    pub(crate) fn end_undo(&self, undo: &Undo, output: &str) -> bool {
        let said =
            output.split_once("The restore is entry ").and_then(|it| it.1.split([',', '.']).next());
        let index = said.and_then(|it| it.parse().ok());
        if index.is_some() {
            let seen = Observation { answer: Answer::Done, index, tag: None, stamps: Vec::new() };
            self.record_answer(undo.number, seen);
        } else if !output.contains("whole or not at all") {
            self.record_not_applied(undo.number);
            self.shared.borrow_mut().records[undo.mistake].operation.is_mistake = false;
        }
        index.is_some()
    }
}

/// The index of a write that has changed a board which existed, and which is not that of votes.
fn index_of_change(Record { board, operation, outcome, .. }: &Record) -> Option<u64> {
    use Action as A;
    let (BoardId::Own(_), Outcome::Answered(_, seen)) = (board, outcome) else { return None };
    let is_change = matches!(
        operation.action,
        A::Submit(..)
            | A::Claim(..)
            | A::Batch(_)
            | A::Correct(..)
            | A::Overwrite(..)
            | A::Remove(..)
            | A::Delete
            | A::Put(_)
            | A::StartSeason(_)
            | A::End(_)
            | A::Reopen(_)
    );
    seen.index.filter(|_| is_change && !matches!(seen.answer, Answer::Refused(_) | Answer::Created))
}
