//! A linearizability checker: the search of Wing and Gong, with Lowe's memory of the states that
//! were tried. It decides whether one sequential object could have given the answers of a history.
//!
//! A history is *linearizable* if each operation can be given one moment between its call and its
//! return at which it happens as a whole, so that the answers are those of a sequential [`Model`]
//! (Herlihy and Wing 1990). An operation without an answer is *pending*: it may have happened at any
//! moment since its call, or never.
//!
//! The search puts operations in order one by one. The next one can be any that was called before
//! the first return of those that are left (Wing and Gong 1993). The model says whether its answer
//! fits; if nothing fits, the search takes the last choice back. It does not try a point again that
//! it has reached before, that is the same operations in any order with the same state (Lowe 2017).
//! The search is exponential at worst, so it has a budget, and the verdict can be
//! [`Verdict::Unknown`], which a test must count as a failure.
//!
//! Independent objects are checked separately, see [`by_key`]: a history is linearizable if, and
//! only if, it is so for each object (Herlihy and Wing, theorem 1).

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;

mod explain;

pub use explain::Explanation;

/// A sequential object: it takes one input after the other, and answers each with an output.
pub trait Model {
    /// The state of the object.
    type State: Clone + Eq + Hash + Debug;
    /// The request.
    type Input: Clone + PartialEq + Debug;
    /// The answer.
    type Output: Clone + Debug;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the state after `input`, or `None` if `output` is not a possible answer in `state`.
    /// Without an output it returns `None` only if the operation cannot happen there at all.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Whether this operation certainly changes no state, whatever the state was: a read, or a
    /// refusal. Without an output, whether no possible answer changes the state. This makes the
    /// search much faster: if such an operation is pending, nobody can tell whether it happened,
    /// and if it was answered, it can be ordered as soon as its answer fits.
    fn changes_nothing(&self, _input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        false
    }
}

/// One operation of a client. All times are from one clock, in any unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The client, only for explanations.
    pub client: u64,
    /// When the client made the request.
    pub call: u64,
    /// The request.
    pub input: I,
    /// The time of the answer, and the answer; `None` while the operation is pending.
    pub returned: Option<(u64, O)>,
}

/// An operation with the types of this model.
pub type OperationOf<M> = Operation<<M as Model>::Input, <M as Model>::Output>;

/// The result of the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is an order that explains every answer.
    Linearizable,
    /// Not linearizable: no order explains every answer.
    #[doc(alias = "NotLinearizable")]
    Illegal(Explanation),
    /// The budget ran out before the result was certain. A test must count this as a failure.
    Unknown {
        /// How many steps of the model were tried.
        steps: u64,
    },
}

impl Verdict {
    /// `Ok` if the history is linearizable, otherwise an explanation for people.
    ///
    /// # Errors
    /// For [`Verdict::Illegal`] and [`Verdict::Unknown`].
    pub fn into_result(self) -> Result<(), String> {
        match self {
            Self::Linearizable => Ok(()),
            Self::Illegal(explanation) => Err(explanation.to_string()),
            Self::Unknown { steps } => {
                Err(format!("nothing is known of this history after {steps} steps: a failure"))
            }
        }
    }
}

/// Splits a history by object; the operations of each keep their order.
pub fn by_key<K: Ord, T>(
    operations: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> BTreeMap<K, Vec<T>> {
    let mut parts = BTreeMap::<K, Vec<T>>::new();
    for operation in operations {
        parts.entry(key(&operation)).or_default().push(operation);
    }
    parts
}

/// Checks whether this history, given in any order, is linearizable for `model`. The search tries
/// at most `budget` steps of the model; the explanation of an illegal history takes a few times as
/// many again.
///
/// One operation comes before another if it returned strictly before the other was called.
///
/// # Panics
/// If an operation returns before it is called: a mistake in the recording.
pub fn check<M: Model>(model: &M, history: &[OperationOf<M>], budget: u64) -> Verdict {
    let mut search = Search::new(model, history);
    match search.run(budget) {
        Some(true) => Verdict::Linearizable,
        Some(false) => Verdict::Illegal(explain::explain_violation(model, history, search.steps)),
        None => Verdict::Unknown { steps: search.steps },
    }
}

/// A call or a return in the history. At equal times calls come before returns, so that the two
/// operations overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HistoryEvent {
    Call(usize),
    Return,
    /// The end and the start of the ring of moments.
    End,
}

/// The place of [`HistoryEvent::End`] in the ring.
const END: usize = 0;

/// The state of the search: an order of some operations, and the moments of those that are left.
struct Search<'a, M: Model> {
    model: &'a M,
    history: &'a [OperationOf<M>],
    moments: Vec<HistoryEvent>,
    /// The ring of the moments that are left.
    next: Vec<usize>,
    before: Vec<usize>,
    /// For each operation the places of its call and, unless it is pending, its return.
    call_at: Vec<usize>,
    return_at: Vec<Option<usize>>,
    stage: Vec<Stage>,
    /// For a pending operation an earlier pending one with the same input. Of such twins the search
    /// tries only the first that is left, because it could stand wherever the other one does.
    twin: Vec<Option<usize>>,
    /// The order so far, each with the state before it.
    order: Vec<(usize, M::State)>,
    state: M::State,
    taken: BitSet,
    /// How many operations with an answer are left.
    answers_left: usize,
    seen: HashSet<(BitSet, M::State)>,
    longest: Vec<usize>,
    steps: u64,
}

/// The position of the search for the next operation.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    stage: Stage,
    at: usize,
}

/// The order in which operations are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// An operation with an answer that would change no state. If it fits now, it can stand here in
    /// any order in which it stands later, so the search need not try anything else instead.
    Neutral,
    /// Any other operation with an answer.
    Answered,
    /// An operation without an answer. Most of them did not happen, or not yet.
    Pending,
}

impl Stage {
    fn classify<M: Model>(model: &M, operation: &OperationOf<M>) -> Self {
        match &operation.returned {
            None => Self::Pending,
            Some((_, output)) if model.changes_nothing(&operation.input, Some(output)) => {
                Self::Neutral
            }
            Some(_) => Self::Answered,
        }
    }
}

/// The outcome of trying an operation.
enum StepResult {
    /// It is the next one.
    Taken,
    /// It does not fit, or its choice leads nowhere.
    Left,
    /// It must be the next one, but that leads nowhere.
    Hopeless,
}

impl<'a, M: Model> Search<'a, M> {
    fn new(model: &'a M, history: &'a [OperationOf<M>]) -> Self {
        let mut moments = Vec::new();
        for (number, operation) in history.iter().enumerate() {
            let returned = operation.returned.as_ref().map(|(time, _)| *time);
            if returned.is_none() && model.changes_nothing(&operation.input, None) {
                continue;
            }
            moments.push((operation.call, false, number));
            if let Some(time) = returned {
                assert!(operation.call <= time, "returned before it was called: {operation:?}");
                moments.push((time, true, number));
            }
        }
        moments.sort_unstable();
        let ring = moments.len() + 1;
        let mut search = Self {
            model,
            history,
            moments: vec![HistoryEvent::End],
            next: (1..ring).chain([END]).collect(),
            before: [ring - 1].into_iter().chain(0..ring - 1).collect(),
            call_at: vec![END; history.len()],
            return_at: vec![None; history.len()],
            stage: history.iter().map(|operation| Stage::classify(model, operation)).collect(),
            twin: vec![None; history.len()],
            order: Vec::new(),
            state: model.initial(),
            taken: BitSet::new(history.len()),
            answers_left: history.iter().filter(|operation| operation.returned.is_some()).count(),
            seen: HashSet::new(),
            longest: Vec::new(),
            steps: 0,
        };
        search.build_event_list(moments);
        search
    }

    /// Gives the sorted moments their places in the ring.
    fn build_event_list(&mut self, moments: Vec<(u64, bool, usize)>) {
        let mut pending: Vec<usize> = Vec::new();
        for (at, (_, is_return, number)) in (1..).zip(moments) {
            if is_return {
                self.return_at[number] = Some(at);
                self.moments.push(HistoryEvent::Return);
                continue;
            }
            self.call_at[number] = at;
            self.moments.push(HistoryEvent::Call(number));
            if self.history[number].returned.is_none() {
                let input = &self.history[number].input;
                let twin = pending.iter().rev().find(|&&other| self.history[other].input == *input);
                self.twin[number] = twin.copied();
                pending.push(number);
            }
        }
    }

    /// Whether some order explains all answers; `None` if the budget ends before that is certain.
    fn run(&mut self, budget: u64) -> Option<bool> {
        let mut cursor = self.first_cursor();
        while self.answers_left > 0 {
            let tried = match self.next_candidate(&mut cursor) {
                Some(_) if self.steps == budget => return None,
                Some(number) => (self.try_linearize(number), number),
                None => (StepResult::Hopeless, END),
            };
            match tried {
                (StepResult::Taken, _) => cursor = self.first_cursor(),
                (StepResult::Left, number) => cursor.at = self.next[self.call_at[number]],
                (StepResult::Hopeless, _) => match self.backtrack() {
                    Some(number) => {
                        let (stage, at) = (self.stage[number], self.next[self.call_at[number]]);
                        cursor = Cursor { stage, at };
                    }
                    None => return Some(false),
                },
            }
        }
        Some(true)
    }

    fn first_cursor(&self) -> Cursor {
        Cursor { stage: Stage::Neutral, at: self.next[END] }
    }

    /// The next operation, from the cursor on, that could come next in the order.
    fn next_candidate(&self, cursor: &mut Cursor) -> Option<usize> {
        loop {
            match self.moments[cursor.at] {
                HistoryEvent::Call(number) => {
                    let twin_left =
                        self.twin[number].is_some_and(|twin| !self.taken.contains(twin));
                    if self.stage[number] == cursor.stage && !twin_left {
                        return Some(number);
                    }
                    cursor.at = self.next[cursor.at];
                }
                // An operation that was called after this return comes after the one that returned.
                HistoryEvent::Return | HistoryEvent::End => {
                    let stage = match cursor.stage {
                        Stage::Neutral => Stage::Answered,
                        Stage::Answered => Stage::Pending,
                        Stage::Pending => return None,
                    };
                    *cursor = Cursor { stage, at: self.next[END] };
                }
            }
        }
    }

    /// Puts an operation next, if its answer fits and the resulting point was not tried before.
    fn try_linearize(&mut self, number: usize) -> StepResult {
        let neutral = self.stage[number] == Stage::Neutral;
        self.steps += 1;
        let Operation { input, returned, .. } = &self.history[number];
        let output = returned.as_ref().map(|(_, output)| output);
        let Some(after) = self.model.step(&self.state, input, output) else {
            return StepResult::Left;
        };
        // A pending operation that changes nothing explains nothing: it might as well not have
        // happened.
        if output.is_none() && after == self.state {
            return StepResult::Left;
        }
        self.taken.flip(number);
        if !self.seen.insert((self.taken.clone(), after.clone())) {
            self.taken.flip(number);
            return if neutral { StepResult::Hopeless } else { StepResult::Left };
        }
        self.order.push((number, std::mem::replace(&mut self.state, after)));
        if self.order.len() > self.longest.len() {
            self.longest = self.order.iter().map(|(number, _)| *number).collect();
        }
        self.unlink(self.call_at[number]);
        if let Some(at) = self.return_at[number] {
            self.unlink(at);
            self.answers_left -= 1;
        }
        StepResult::Taken
    }

    /// Backtracks to the last operation that has an alternative: removes it, and all later ones,
    /// from the order.
    fn backtrack(&mut self) -> Option<usize> {
        loop {
            let (number, before) = self.order.pop()?;
            self.state = before;
            self.taken.flip(number);
            // Links go back in the opposite order of their removal: only then do the neighbours
            // still name each other.
            if let Some(at) = self.return_at[number] {
                self.relink(at);
                self.answers_left += 1;
            }
            self.relink(self.call_at[number]);
            if self.stage[number] != Stage::Neutral {
                return Some(number);
            }
        }
    }

    fn unlink(&mut self, at: usize) {
        let (before, next) = (self.before[at], self.next[at]);
        self.next[before] = next;
        self.before[next] = before;
    }

    fn relink(&mut self, at: usize) {
        let (before, next) = (self.before[at], self.next[at]);
        self.next[before] = at;
        self.before[next] = at;
    }
}

/// A set of small numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct BitSet(Box<[u64]>);

impl BitSet {
    fn new(count: usize) -> Self {
        Self(vec![0; count.div_ceil(64)].into())
    }

    fn contains(&self, number: usize) -> bool {
        self.0[number / 64] >> (number % 64) & 1 == 1
    }

    fn flip(&mut self, number: usize) {
        self.0[number / 64] ^= 1 << (number % 64);
    }
}
