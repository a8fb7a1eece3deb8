//! The search for an order, best first.
//!
//! Depth first, every dead end would try all permutations of the pending operations. Here a pending
//! operation costs priority, so the search first takes back a few other choices. That is slow if
//! many pending operations did happen, so the second half of the budget goes depth first.

use std::collections::{BinaryHeap, HashMap, HashSet};
use std::hash::Hash;
use std::rc::Rc;

use super::{Model, OperationOf};

/// The priority that a pending operation costs, in answered operations.
const PENDING_COST: isize = 4;
/// A new way to a point is compared with at most this many earlier ones, so that the budget bounds
/// the time.
const COMPARED_MAX: usize = 64;

/// How far a [`search`] came. Operations are given as places in the history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchResult<S> {
    /// `None` if the budget ended before that was certain.
    pub is_linearizable: Option<bool>,
    /// How many steps of the model were tried.
    pub steps: u64,
    /// The order that explains the answers up to the latest return.
    pub longest_order: Vec<usize>,
    /// The state after that order.
    pub state: S,
    /// The first operation, by its return, whose answer that order does not explain.
    pub unexplained: Option<usize>,
}

/// [`check`](super::check) without the explanation, which takes long for a long history.
///
/// # Panics
/// If an operation returns before it is called: a mistake in the recording.
pub fn search<M: Model>(
    model: &M,
    history: &[OperationOf<M>],
    budget: u64,
) -> SearchResult<M::State> {
    let start = SearchPoint { first: 0, ahead: Vec::new(), state: model.initial() };
    let mut search = LinearizationSearch::new(model, history, budget);
    search.frontier.push(start, Vec::new(), None);
    let mut furthest = 0;
    let is_linearizable = loop {
        if search.steps >= budget / 2 {
            search.frontier.go_depth_first();
        }
        let Some((_, visit)) = search.frontier.queue.pop() else { break Some(false) };
        let first_of = |visit: usize| search.frontier.visits[visit].point.first;
        if first_of(visit) > first_of(furthest) {
            furthest = visit;
        }
        if first_of(visit) == search.answered.len() {
            break Some(true);
        }
        if search.expand(visit).is_err() {
            break None;
        }
    };
    let SearchPoint { first, state, .. } = &*search.frontier.visits[furthest].point;
    SearchResult {
        is_linearizable,
        steps: search.steps,
        longest_order: search.frontier.order_to(furthest),
        state: state.clone(),
        unexplained: search.answered.get(*first).map(|answered| answered.operation),
    }
}

/// The answered operations that an order has placed, numbered by their returns, and its state.
#[derive(PartialEq, Eq, Hash)]
struct SearchPoint<S> {
    /// All before this one are placed.
    first: usize,
    /// The later ones that are placed too, ascending.
    ahead: Vec<usize>,
    state: S,
}

impl<S> SearchPoint<S> {
    fn successor(&self, placed: usize, state: S) -> Self {
        let (mut first, mut ahead) = (self.first, with_inserted(&self.ahead, placed));
        while ahead.first() == Some(&first) {
            ahead.remove(0);
            first += 1;
        }
        Self { first, ahead, state }
    }
}

fn with_inserted(ascending: &[usize], number: usize) -> Vec<usize> {
    let (lower, higher) = ascending.split_at(ascending.partition_point(|&other| other < number));
    [lower, &[number], higher].concat()
}

/// A point of the search, and the order of operations by which it was reached.
struct Visit<S> {
    point: Rc<SearchPoint<S>>,
    /// The pending operations on this way, ascending.
    used: Vec<usize>,
    /// The visit before, and the operation that leads from there to here.
    previous: Option<(usize, usize)>,
}

struct Frontier<S> {
    visits: Vec<Visit<S>>,
    /// The visits that are not expanded yet, by priority; among equals the latest comes first.
    queue: BinaryHeap<(isize, usize)>,
    /// The first visits of each point.
    visits_by_point: HashMap<Rc<SearchPoint<S>>, Vec<usize>>,
    /// The later ones, with the pending operations that they have used.
    later_visits: HashSet<(Rc<SearchPoint<S>>, Vec<usize>)>,
    is_depth_first: bool,
}

impl<S: Eq + Hash> Frontier<S> {
    fn push(&mut self, point: SearchPoint<S>, used: Vec<usize>, previous: Option<(usize, usize)>) {
        let point = Rc::new(point);
        let earlier = self.visits_by_point.entry(Rc::clone(&point)).or_default();
        // A pending operation need not happen, so having used fewer is at least as good.
        let is_as_good = |&other: &usize| {
            self.visits[other].used.iter().all(|operation| used.binary_search(operation).is_ok())
        };
        if earlier.iter().any(is_as_good) {
            return;
        }
        if earlier.len() < COMPARED_MAX {
            earlier.push(self.visits.len());
        } else if !self.later_visits.insert((Rc::clone(&point), used.clone())) {
            return;
        }
        let placed = (point.first + point.ahead.len()) as isize;
        let priority = placed - PENDING_COST * used.len() as isize;
        self.queue.push((if self.is_depth_first { 0 } else { priority }, self.visits.len()));
        self.visits.push(Visit { point, used, previous });
    }

    /// Gives all visits the same priority from now on.
    fn go_depth_first(&mut self) {
        if !std::mem::replace(&mut self.is_depth_first, true) {
            self.queue = self.queue.iter().map(|&(_, visit)| (0, visit)).collect();
        }
    }

    fn order_to(&self, mut visit: usize) -> Vec<usize> {
        let mut order = Vec::new();
        while let Some((previous, operation)) = self.visits[visit].previous {
            order.push(operation);
            visit = previous;
        }
        order.reverse();
        order
    }
}

#[derive(Clone, Copy)]
struct Answered {
    operation: usize,
    returned: u64,
    /// The earliest call of this operation and of all that return later.
    earliest_call: u64,
}

#[derive(Clone, Copy)]
struct PendingOperation {
    operation: usize,
    /// An earlier pending operation with the same input. Of such twins the search tries only the
    /// first that is left, because it could stand wherever the other one does.
    twin: Option<usize>,
}

struct OutOfBudget;

struct LinearizationSearch<'a, M: Model> {
    model: &'a M,
    history: &'a [OperationOf<M>],
    /// By their returns.
    answered: Vec<Answered>,
    /// By their calls. Those that change nothing explain nothing, and are left out.
    pending: Vec<PendingOperation>,
    frontier: Frontier<M::State>,
    steps: u64,
    budget: u64,
}

impl<'a, M: Model> LinearizationSearch<'a, M> {
    fn new(model: &'a M, history: &'a [OperationOf<M>], budget: u64) -> Self {
        let (mut answered, mut pending) = (Vec::new(), Vec::new());
        for (operation, it) in history.iter().enumerate() {
            if let Some((returned, _)) = it.returned {
                assert!(it.call <= returned, "returned before it was called: {it:?}");
                answered.push(Answered { operation, returned, earliest_call: it.call });
            } else if !model.changes_nothing(&it.input, None) {
                pending.push(PendingOperation { operation, twin: None });
            }
        }
        answered.sort_by_key(|it| it.returned);
        let mut earliest = u64::MAX;
        for it in answered.iter_mut().rev() {
            earliest = earliest.min(it.earliest_call);
            it.earliest_call = earliest;
        }
        pending.sort_by_key(|it| history[it.operation].call);
        for at in 0..pending.len() {
            let input = &history[pending[at].operation].input;
            let mut earlier = pending[..at].iter().map(|it| it.operation);
            pending[at].twin = earlier.rfind(|&other| history[other].input == *input);
        }
        let (visits, queue, visits_by_point, later_visits) = Default::default();
        let frontier =
            Frontier { visits, queue, visits_by_point, later_visits, is_depth_first: false };
        Self { model, history, answered, pending, frontier, steps: 0, budget }
    }

    fn step(
        &mut self,
        state: &M::State,
        operation: usize,
    ) -> Result<Option<M::State>, OutOfBudget> {
        if self.steps == self.budget {
            return Err(OutOfBudget);
        }
        self.steps += 1;
        let operation = &self.history[operation];
        let output = operation.returned.as_ref().map(|(_, output)| output);
        Ok(self.model.step(state, &operation.input, output))
    }

    /// Adds the points that one more operation leads to.
    fn expand(&mut self, visit: usize) -> Result<(), OutOfBudget> {
        let Visit { point, used, .. } = &self.frontier.visits[visit];
        let (point, used, history) = (Rc::clone(point), used.clone(), self.history);
        // An operation that was called after this return comes after the one that returned.
        let limit = self.answered[point.first].returned;
        let mut fitting = Vec::new();
        for at in point.first..self.answered.len() {
            let Answered { operation, earliest_call, .. } = self.answered[at];
            if earliest_call > limit {
                break;
            }
            let candidate = &history[operation];
            if candidate.call > limit || point.ahead.contains(&at) {
                continue;
            }
            let Some(state) = self.step(&point.state, operation)? else { continue };
            // An operation without effect that fits now can stand here in any legal order.
            let output = candidate.returned.as_ref().map(|(_, output)| output);
            if self.model.changes_nothing(&candidate.input, output) {
                self.frontier.push(point.successor(at, state), used, Some((visit, operation)));
                return Ok(());
            }
            fitting.push((point.successor(at, state), operation));
        }
        let is_used = |operation| used.binary_search(&operation).is_ok();
        for at in 0..self.pending.partition_point(|it| history[it.operation].call <= limit) {
            let PendingOperation { operation, twin } = self.pending[at];
            if !is_used(operation)
                && twin.is_none_or(is_used)
                && let Some(state) = self.step(&point.state, operation)?
            {
                let next = SearchPoint { first: point.first, ahead: point.ahead.clone(), state };
                self.frontier.push(next, with_inserted(&used, operation), Some((visit, operation)));
            }
        }
        // Last and in reverse, so that the operation with the first return is tried first.
        for (next, operation) in fitting.into_iter().rev() {
            self.frontier.push(next, used.clone(), Some((visit, operation)));
        }
        Ok(())
    }
}
