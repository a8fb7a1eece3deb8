//! A linearizability checker: the search of Wing and Gong, with Lowe's memory of the states that
//! were tried. It decides whether one sequential object could have given the answers of a history.
//!
//! A history is *linearizable* if each operation can be given one moment between its call and its
//! return at which it happens as a whole, so that the answers are those of a sequential [`Model`]
//! (Herlihy and Wing 1990). An operation without an answer is *pending*: it may have happened at any
//! moment since its call, or never.
//!
//! The search puts operations in order one by one. The next one can be any that was called before
//! the first return of those that are left (Wing and Gong 1993), if the model says that its answer
//! fits. The search does not try a point again that it has reached before, that is the same
//! operations in any order with the same state (Lowe 2017).
//! The search is exponential at worst, so it has a budget, and the verdict can be
//! [`Verdict::Unknown`], which a test must count as a failure.
//!
//! Independent objects are checked separately, see [`by_key`]: a history is linearizable if, and
//! only if, it is so for each object (Herlihy and Wing, theorem 1).

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;

mod explain;
mod search;

pub use explain::Explanation;
pub use search::{SearchResult, search};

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
    NotLinearizable(Explanation),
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
    /// For [`Verdict::NotLinearizable`] and [`Verdict::Unknown`].
    pub fn into_result(self) -> Result<(), String> {
        match self {
            Self::Linearizable => Ok(()),
            Self::NotLinearizable(explanation) => Err(explanation.to_string()),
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
/// at most `budget` steps of the model; the explanation of an illegal history takes one more search for each
/// answer.
///
/// One operation comes before another if it returned strictly before the other was called.
///
/// # Panics
/// If an operation returns before it is called: a mistake in the recording.
pub fn check<M: Model>(model: &M, history: &[OperationOf<M>], budget: u64) -> Verdict {
    let SearchResult { is_linearizable, steps, .. } = search(model, history, budget);
    match is_linearizable {
        Some(true) => Verdict::Linearizable,
        Some(false) => Verdict::NotLinearizable(explain::explain_violation(model, history, steps)),
        None => Verdict::Unknown { steps },
    }
}
