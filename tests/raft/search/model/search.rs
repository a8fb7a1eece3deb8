//! Breadth-first search: it visits each reachable state once, the nearest first, so the path to a
//! broken invariant is a shortest one.

use std::time::Instant;

use xxhash_rust::xxh3::xxh3_64;

use super::effects::Coverage;
use super::model::{Model, Move, Scope};
use super::rows::{Row, Rows};
use super::table::Table;

/// The maximum number of compared sites that were reached in two ways.
const TWINS_MAX: usize = 500;

/// The steps to the first state of a configuration.
pub type Prologue = fn(&mut Model) -> Vec<u32>;

/// The result of a search.
pub struct Report {
    pub states: usize,
    pub transitions: usize,
    pub depth: usize,
    pub seconds: f64,
    /// The numbers of sites, messages, and computed steps of single nodes.
    pub parts: [usize; 3],
    pub bytes: usize,
    pub seen: u64,
    /// The number of compared sites that were reached in two ways, and how many of them differ in
    /// irrelevant details: see `Model::check_merged_node_states`.
    pub twins: (usize, usize),
    pub broken: Option<Violation>,
}

/// A broken invariant.
pub struct Violation {
    pub what: String,
    /// The steps to the state that breaks it.
    pub path: Vec<String>,
}

impl Report {
    /// The probability that a state was missed because its fingerprint equals that of another one,
    /// computed as in TLC: over all pairs of a new state and a state that was found again.
    pub fn collision_probability(&self) -> f64 {
        let (distinct, all) = (self.states as f64, self.transitions as f64);
        distinct * (all - distinct).max(0.0) / 2f64.powi(64)
    }

    pub fn covered(&self, sight: Coverage) -> bool {
        self.seen & sight.bit() != 0
    }
}

/// The state in which a search stopped.
struct FailedState {
    row: Vec<u32>,
    by: Option<Move>,
    what: String,
}

struct Search {
    model: Model,
    table: Table,
    first: Vec<u32>,
    transitions: usize,
    depth: usize,
    bytes: usize,
}

/// Visits every state of the cluster, beginning after the prologue. Goes no deeper once it has
/// visited `states_enough`.
pub fn explore(scope: &Scope, prologue: Prologue, states_enough: usize) -> Report {
    let begun = Instant::now();
    let mut search = Search::new(scope, prologue, false);
    let stop = search.run(states_enough);
    let twins = if stop.is_none() { search.model.check_merged_node_states() } else { (0, 0) };
    let broken = stop.map(|stop| {
        if stop.by.is_none() {
            return Violation { what: stop.what, path: Vec::new() };
        }
        // Search again and record how each state was reached. That takes memory, so only a failure
        // does it.
        let mut again = Search::new(scope, prologue, true);
        let stop = again.run(states_enough).unwrap_or(stop);
        Violation { path: again.counterexample(&stop), what: stop.what }
    });
    Report {
        states: search.table.len(),
        transitions: search.transitions,
        depth: search.depth,
        seconds: begun.elapsed().as_secs_f64(),
        parts: search.model.table_sizes(),
        bytes: search.bytes,
        seen: search.model.seen,
        twins,
        broken,
    }
}

impl Search {
    fn new(scope: &Scope, prologue: Prologue, with_parents: bool) -> Self {
        let mut model = Model::new(scope.clone());
        let first = prologue(&mut model);
        model.seen = 0;
        model.twins_wanted = TWINS_MAX;
        let table = Table::new(with_parents);
        Self { model, table, first, transitions: 0, depth: 0, bytes: 0 }
    }

    fn run(&mut self, states_enough: usize) -> Option<FailedState> {
        let mut now = Rows::default();
        now.push(&self.first);
        self.table.insert(fingerprint(&self.first), 0);
        let first = self.first.clone();
        if let Err(what) = self.model.check_invariants(&first) {
            let what = format!("in the first state: {what}");
            return Some(FailedState { row: first, by: None, what });
        }
        let mut next = Rows::default();
        let limit = state_limit();
        while now.count > 0 && self.table.len() < states_enough {
            if let Err(stop) = self.expand_level(&now, &mut next) {
                return Some(stop);
            }
            self.bytes = self
                .bytes
                .max(self.table.memory_bytes() + now.memory_bytes() + next.memory_bytes());
            if next.count > 0 {
                self.depth += 1;
            }
            if self.table.len() > limit {
                let what = format!("MODEL_LIMIT at depth {}", self.depth);
                return Some(FailedState { row: self.first.clone(), by: None, what });
            }
            std::mem::swap(&mut now, &mut next);
            next.clear();
        }
        None
    }

    /// Visits all successors of the states at one depth.
    fn expand_level(&mut self, now: &Rows, next: &mut Rows) -> Result<(), FailedState> {
        let (mut rows, mut moves, mut keys) = (Rows::default(), Vec::new(), Vec::new());
        for row in now.iter() {
            rows.clear();
            moves.clear();
            let expanded = self.model.expand(row, &mut rows, &mut moves);
            let from = fingerprint(row);
            keys.clear();
            keys.extend(rows.iter().map(fingerprint));
            self.table.prefetch(&keys);
            for ((successor, &by), &key) in rows.iter().zip(&moves).zip(&keys) {
                self.transitions += 1;
                if !self.table.insert(key, from) {
                    continue;
                }
                if let Err(what) = self.model.check_invariants(successor) {
                    return Err(FailedState { row: row.to_vec(), by: Some(by), what });
                }
                next.push(successor);
            }
            if let Err((by, what)) = expanded {
                return Err(FailedState { row: row.to_vec(), by: Some(by), what });
            }
        }
        Ok(())
    }

    /// Describes the path to the state in which the search stopped.
    fn counterexample(&mut self, stop: &FailedState) -> Vec<String> {
        let mut chain = vec![fingerprint(&stop.row)];
        while let Some(parent) = chain.last().and_then(|&last| self.table.parent(last))
            && parent != 0
        {
            chain.push(parent);
        }
        let mut row = self.first.clone();
        let mut lines = Vec::new();
        for &wanted in chain.iter().rev().skip(1) {
            let (mut rows, mut moves) = (Rows::default(), Vec::new());
            let _broken = self.model.expand(&row, &mut rows, &mut moves);
            let found = rows.iter().zip(&moves).find(|(it, _)| fingerprint(it) == wanted);
            let Some((next, &by)) = found else { break };
            let next = next.to_vec();
            lines.extend(self.model.describe_move(&row, by));
            lines.extend(self.model.describe_lost_messages(&row, by, &next));
            row = next;
        }
        lines.extend(stop.by.map_or_default(|by| self.model.describe_move(&row, by)));
        lines
    }
}

/// `MODEL_LIMIT=1000000` stops after this many states, to estimate the size of a configuration.
fn state_limit() -> usize {
    let set = std::env::var("MODEL_LIMIT").ok();
    set.map_or(usize::MAX, |text| text.parse().expect("MODEL_LIMIT is a number"))
}

/// The fingerprint of a state.
fn fingerprint(row: &Row) -> u64 {
    let mut bytes = [0; 4 * 64];
    let bytes = &mut bytes[..4 * row.len()];
    for (place, word) in bytes.as_chunks_mut().0.iter_mut().zip(row) {
        *place = word.to_le_bytes();
    }
    xxh3_64(bytes)
}
