//! The oracle: checks a history against the model, in real time and in log order.

use std::collections::BTreeMap;

use raft_sim::linearizability::{OperationOf, SearchResult, search};

use super::model::{Action, Answer, Board, BoardModel, Rules, State};
use super::stamps::check_stamps;
use super::{BoardId, History, Observation, Outcome, Record};

/// The number of operations that an error shows on each side of the offending one.
const CONTEXT: usize = 10;
/// The maximum number of model steps in one search, besides those for each operation.
const STEPS_MAX: u64 = 5_000_000;
const STEPS_PER_OPERATION: u64 = 50;

/// The clock by which operations are ordered.
#[derive(Clone, Copy, Debug)]
enum Order {
    /// Linearizability proper: it ignores `Raft-Index` and weak reads.
    RealTime,
    /// Every answer, at any consistency level, shows the state at its `Raft-Index`.
    Log,
}

impl Order {
    fn record_to_operation(self, record: &Record) -> Option<OperationOf<BoardModel>> {
        let (call, returned) = match (self, &record.outcome) {
            (_, Outcome::NotApplied) => return None,
            (Self::RealTime, _) if !record.is_linearizable => return None,
            (Self::RealTime, Outcome::Unknown) => (record.call, None),
            (Self::RealTime, Outcome::Answered(at, seen)) => {
                (record.call, Some((*at, seen.answer.clone())))
            }
            (Self::Log, Outcome::Unknown) => (2 * (record.floor + 1), None),
            // Its index is not told, but is at least that of its write.
            (Self::Log, Outcome::Answered(_, seen))
                if matches!(seen.answer, Answer::SeasonRank(_)) =>
            {
                (2 * record.floor + 1, Some((u64::MAX / 4, seen.answer.clone())))
            }
            (Self::Log, Outcome::Answered(_, seen)) => {
                // A read comes after the write with the same index.
                let at = 2 * seen.index? + u64::from(record.operation.is_read());
                (at, Some((at, seen.answer.clone())))
            }
        };
        Some(OperationOf::<BoardModel> {
            client: 0,
            call,
            input: record.operation.clone(),
            returned,
        })
    }
}

impl History {
    /// Checks all answers so far. A search that runs out of budget is no error: the caller must
    /// look for `undecided` in [`History::stats`].
    ///
    /// # Errors
    /// The first violation, with the operations around it.
    pub fn check(&self) -> Result<(), String> {
        let shared = self.shared.borrow();
        shared.violation.clone().map_or(Ok(()), Err)?;
        let (records, mut undecided) = (&shared.records[..], 0);
        let mut rare_cases = BTreeMap::new();
        for order in [Order::RealTime, Order::Log] {
            for &board in self.boards {
                let own = records.iter().enumerate().filter(|(_, record)| record.board == board);
                let (numbers, operations): (Vec<_>, Vec<_>) =
                    own.filter_map(|(at, it)| Some((at, order.record_to_operation(it)?))).unzip();
                let initial = (board == BoardId::Default).then(|| Board::new(Rules::SUM));
                let model = BoardModel::new(State { board: initial, ..State::default() });
                let budget = STEPS_MAX + STEPS_PER_OPERATION * operations.len() as u64;
                match search(&model, &operations, budget) {
                    SearchResult { is_linearizable: None, .. } => undecided += 1,
                    SearchResult { unexplained: Some(at), state, .. } => {
                        let why = format!("does not fit in {order:?} order, after {state:?}");
                        return Err(self.describe_violation(records, numbers[at], &why));
                    }
                    SearchResult { unexplained: None, .. } => {}
                }
                // In real time, the search tries too many orders that have not happened.
                if matches!(order, Order::Log) {
                    for (case, is_met) in model.rare_cases.take() {
                        *rare_cases.entry(case).or_default() += u64::from(is_met);
                    }
                }
            }
        }
        let checked = check_probes(records).and_then(|()| check_indexes(records));
        let checked = checked.and_then(|()| check_stamps(records));
        checked.map_err(|(number, why)| self.describe_violation(records, number, &why))?;
        drop(shared);
        self.shared.borrow_mut().rare_cases.extend(rare_cases);
        self.shared.borrow_mut().counts.insert("undecided", undecided);
        if undecided > 0 {
            tracing::warn!(target: "client", "{undecided} searches are undecided");
        }
        Ok(())
    }

    /// Lists the operations of the board around one, and the earlier writes that are still unknown.
    fn describe_violation(&self, records: &[Record], number: usize, why: &str) -> String {
        let board = records[number].board;
        let mut own: Vec<_> = records.iter().enumerate().filter(|it| it.1.board == board).collect();
        own.retain(|(_, it)| {
            !it.operation.is_read() || matches!(it.outcome, Outcome::Answered(..))
        });
        own.sort_by_key(|(_, record)| record.call);
        let middle = own.iter().position(|it| it.0 == number).unwrap_or(0);
        let mut lines = vec![format!("board {}: #{number} {why}", self.board_name(board))];
        for (at, (other, record)) in own.iter().enumerate().take(middle + CONTEXT) {
            let is_open = matches!(record.outcome, Outcome::Unknown) && board != BoardId::Probe;
            if is_open || at + CONTEXT >= middle {
                lines.push(format!("{} #{other} {record}", if at == middle { '>' } else { ' ' }));
            }
        }
        lines.join("\n")
    }
}

fn answered_records(
    records: &[Record],
) -> impl Iterator<Item = (usize, &Record, u64, &Observation)> {
    records.iter().enumerate().filter_map(|(number, record)| match &record.outcome {
        Outcome::Answered(at, seen) => Some((number, record, *at, seen)),
        _ => None,
    })
}

/// Checks across all boards that indexes follow real time, that one index has one write and one
/// state, and that one entity tag has one state.
fn check_indexes(records: &[Record]) -> Result<(), (usize, String)> {
    let (mut writes, mut by_index, mut by_tag) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (number, record, _, seen) in answered_records(records) {
        let Some(index) = seen.index else { continue };
        let Record { board, operation, floor, .. } = record;
        if record.is_linearizable && index < floor + u64::from(!operation.is_read()) {
            return Err((number, format!("was called after an answer with index {floor}")));
        }
        let rival = if operation.is_read() {
            let read = (board, &operation.action);
            let same_index = *by_index.entry((read, index)).or_insert((number, seen));
            let same_tag = seen.tag.as_ref().map(|tag| by_tag.entry((read, tag)));
            let same_tag = same_tag.map(|entry| *entry.or_insert((number, seen)));
            let rival = same_tag.filter(|(_, other)| {
                (&other.answer, &other.stamps) != (&seen.answer, &seen.stamps)
            });
            rival.or((same_index.1 != seen).then_some(same_index)).map(|(other, _)| other)
        } else {
            writes.insert(index, number)
        };
        if let Some(other) = rival {
            return Err((number, format!("has the index or tag of #{other} {}", records[other])));
        }
    }
    Ok(())
}

/// Checks the probes by counting, because too many are unknown for a search. Each adds 1.
fn check_probes(records: &[Record]) -> Result<(), (usize, String)> {
    let (mut calls, mut acknowledgements, mut created) = (Vec::new(), Vec::new(), u64::MAX);
    for record in records.iter().filter(|it| it.board == BoardId::Probe) {
        match (&record.operation.action, &record.outcome) {
            (Action::Put(_), Outcome::Answered(at, _)) => created = created.min(*at),
            (Action::Submit(..), Outcome::Unknown) => calls.push(record.call),
            (Action::Submit(..), Outcome::Answered(at, _)) => {
                calls.push(record.call);
                acknowledgements.push(*at);
            }
            _ => {}
        }
    }
    acknowledgements.sort_unstable();
    for (number, record, at, seen) in
        answered_records(records).filter(|it| it.1.board == BoardId::Probe)
    {
        let total = match seen.answer {
            Answer::Created if record.call < created => continue,
            Answer::Done => continue,
            Answer::Place { score, .. } => score,
            Answer::Refused("unknown_player") => 0,
            Answer::Refused("unknown_board") if record.call < created => 0,
            _ => return Err((number, "misses a board that was created".to_owned())),
        };
        let own = usize::from(!record.operation.is_read());
        let least = own + acknowledgements.partition_point(|&other| other < record.call);
        let most = calls.partition_point(|&call| call <= at);
        if !usize::try_from(total).is_ok_and(|total| (least..=most).contains(&total)) {
            return Err((number, format!("must count {least} to {most} probes")));
        }
    }
    Ok(())
}
