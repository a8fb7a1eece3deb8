//! A linearizability checker: the search of Wing and Gong with Lowe's memoization, best first.
//!
//! Depth first, every dead end would try all permutations of the pending operations. Here a pending
//! operation costs priority, so the search first takes back a few other choices.

use std::collections::{BTreeMap, BinaryHeap};
use std::rc::Rc;

use super::model::{self, Answer, Operation, State};

/// The maximum number of model steps in one search, besides those for each operation.
const STEPS_MAX: usize = 300_000;
const STEPS_PER_OPERATION: usize = 50;
/// The priority that a pending operation costs, in answered operations.
const PENDING_COST: i64 = 4;

/// An operation precedes another if it returned strictly before the other's call.
pub(super) struct Event<'a> {
    /// The number of the record.
    pub(super) number: usize,
    pub(super) operation: &'a Operation,
    pub(super) call: u64,
    pub(super) returned: Option<(u64, &'a Answer)>,
}

#[derive(Debug)]
pub(super) enum Verdict {
    Linearizable,
    /// No order gets past the operation with this number; one gets to it in this state.
    Illegal(usize, State),
    Undecided,
}

/// A prefix of an order. Answered operations are numbered by their returns.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SearchNode {
    /// All answered operations before this one are placed.
    first: usize,
    /// The later ones that are placed too, ascending.
    ahead: Vec<usize>,
    state: State,
}

impl SearchNode {
    fn successor(&self, placed: usize, state: State) -> Self {
        let (mut first, mut ahead) = (self.first, self.ahead.clone());
        ahead.insert(ahead.partition_point(|&other| other < placed), placed);
        while ahead.first() == Some(&first) {
            ahead.remove(0);
            first += 1;
        }
        Self { first, ahead, state }
    }
}

/// The points to explore, each with the set of pending operations that it has used.
#[derive(Default)]
struct Frontier {
    queue: BinaryHeap<(i64, u128, Rc<SearchNode>)>,
    seen: BTreeMap<Rc<SearchNode>, Vec<u128>>,
}

impl Frontier {
    fn push(&mut self, point: SearchNode, used: u128) {
        let point = Rc::new(point);
        let before = self.seen.entry(Rc::clone(&point)).or_default();
        // A pending operation need not happen, so having used fewer is at least as good.
        if before.iter().all(|other| other & !used != 0) {
            before.push(used);
            let placed = (point.first + point.ahead.len()) as i64;
            self.queue.push((placed - PENDING_COST * i64::from(used.count_ones()), used, point));
        }
    }
}

/// Searches for an order of the events that explains all answers. A pending operation may take
/// effect at any time after its call, or never.
pub(super) fn search(initial: State, events: &[Event<'_>]) -> Verdict {
    let is_pending = |event: &&Event<'_>| event.returned.is_none() && !event.operation.is_read();
    let pending: Vec<_> = events.iter().filter(is_pending).collect();
    let mut answered: Vec<_> = events.iter().filter_map(|it| Some((it, it.returned?))).collect();
    answered.sort_by_key(|(_, (time, _))| *time);
    let mut earliest_call: Vec<u64> = answered.iter().map(|(event, _)| event.call).collect();
    for at in (1..answered.len()).rev() {
        earliest_call[at - 1] = earliest_call[at - 1].min(earliest_call[at]);
    }
    let mut budget = STEPS_MAX + STEPS_PER_OPERATION * events.len();
    let mut furthest = Rc::new(SearchNode { first: 0, ahead: Vec::new(), state: initial });
    let mut frontier = Frontier::default();
    frontier.push(SearchNode::clone(&furthest), 0);
    'points: while let Some((_, used, point)) = frontier.queue.pop() {
        let Some(&(_, (limit, _))) = answered.get(point.first) else {
            return Verdict::Linearizable;
        };
        if budget == 0 {
            return Verdict::Undecided;
        }
        if point.first > furthest.first {
            furthest = Rc::clone(&point);
        }
        let mut step = |event: &Event<'_>| {
            budget = budget.saturating_sub(1);
            model::step(&point.state, event.operation, event.returned.map(|it| it.1))
        };
        let mut next = Vec::new();
        for at in (point.first..answered.len()).take_while(|&at| earliest_call[at] <= limit) {
            let (event, (_, answer)) = answered[at];
            if event.call <= limit
                && !point.ahead.contains(&at)
                && let Some(state) = step(event)
            {
                // An operation without effect that fits now can stand here in any legal order.
                if event.operation.is_read() || matches!(answer, Answer::Refused(_)) {
                    frontier.push(point.successor(at, state), used);
                    continue 'points;
                }
                next.push(point.successor(at, state));
            }
        }
        next.into_iter().for_each(|point| frontier.push(point, used));
        for (bit, event) in (0..u128::BITS).zip(&pending) {
            if event.call <= limit
                && used >> bit & 1 == 0
                && let Some(state) = step(event)
            {
                let ahead = point.ahead.clone();
                frontier.push(SearchNode { first: point.first, ahead, state }, used | 1 << bit);
            }
        }
    }
    if pending.len() > u128::BITS as usize {
        return Verdict::Undecided;
    }
    Verdict::Illegal(answered[furthest.first].0.number, furthest.state.clone())
}
