//! Explains why a history is not linearizable, with as few operations as possible.

use std::fmt;

use super::{Model, OperationOf, SearchResult, search};

/// The explanation: a few operations whose answers no order explains, whatever the other operations
/// did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The operations whose answers contradict each other, as places in the history, in the order
    /// of their calls. If any one of these answers were unknown, there would be an order, or the
    /// search would give up.
    pub contradiction: Vec<usize>,
    /// The longest order that the search found for the operations in it.
    pub longest_order: Vec<usize>,
    text: String,
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Explains a history that `steps` steps of a search have shown to be illegal.
pub(super) fn explain_violation<M: Model>(
    model: &M,
    history: &[OperationOf<M>],
    steps: u64,
) -> Explanation {
    // Each attempt with fewer answers may take a few times as long as the proof itself, because
    // more operations are pending.
    let shrinking = Minimizer { model, budget: steps.saturating_mul(4).saturating_add(10_000) };
    let prefix = shrinking.shortest_illegal_prefix(history);
    let core = shrinking.drop_unneeded_responses(prefix);
    let SearchResult { longest_order, state, .. } = search(model, &core, shrinking.budget);
    let mut contradiction: Vec<usize> =
        (0..core.len()).filter(|&number| core[number].returned.is_some()).collect();
    contradiction.sort_by_key(|&number| core[number].call);
    let text = format_explanation(model, history, &core, &contradiction, &longest_order, &state);
    Explanation { contradiction, longest_order, text }
}

struct Minimizer<'a, M> {
    model: &'a M,
    budget: u64,
}

impl<M: Model> Minimizer<'_, M> {
    fn is_illegal(&self, history: &[OperationOf<M>]) -> bool {
        search(self.model, history, self.budget).is_linearizable == Some(false)
    }

    /// The history as it was known right after the return that made it illegal. Every prefix of a
    /// linearizable history is linearizable too, so there is one such return.
    fn shortest_illegal_prefix(&self, history: &[OperationOf<M>]) -> Vec<OperationOf<M>> {
        let mut times: Vec<u64> =
            history.iter().filter_map(|one| one.returned.as_ref().map(|(time, _)| *time)).collect();
        times.sort_unstable();
        let legal =
            times.partition_point(|&time| !self.is_illegal(&history_until::<M>(history, time)));
        // Only a search that gave up can make every prefix look legal.
        times.get(legal).map_or_else(|| history.to_vec(), |&time| history_until::<M>(history, time))
    }

    /// Forgets answers, the oldest first, as long as the rest is still illegal. Forgetting an
    /// answer never makes a linearizable history illegal, so the rest is a reason. Leaving out
    /// whole operations would not be sound.
    fn drop_unneeded_responses(&self, mut history: Vec<OperationOf<M>>) -> Vec<OperationOf<M>> {
        let mut by_return: Vec<(u64, usize)> = history
            .iter()
            .enumerate()
            .filter_map(|(number, one)| one.returned.as_ref().map(|(time, _)| (*time, number)))
            .collect();
        by_return.sort_unstable();
        for (_, number) in by_return {
            let answer = history[number].returned.take();
            if !self.is_illegal(&history) {
                history[number].returned = answer;
            }
        }
        history
    }
}

/// The part of the history that was known at `time`. Operations that had not begun stay in their
/// places, so that the numbers stay valid, but as pending ones that begin after everything else:
/// they explain nothing.
fn history_until<M: Model>(history: &[OperationOf<M>], time: u64) -> Vec<OperationOf<M>> {
    let mut known = history.to_vec();
    for operation in &mut known {
        if operation.call > time {
            operation.call = u64::MAX;
        }
        operation.returned.take_if(|(returned, _)| *returned > time);
    }
    known
}

fn format_explanation<M: Model>(
    model: &M,
    history: &[OperationOf<M>],
    core: &[OperationOf<M>],
    contradiction: &[usize],
    longest_order: &[usize],
    state: &M::State,
) -> String {
    let mut lines = vec![format!(
        "not linearizable: no order explains these {} of {} answers, whatever else happened:",
        contradiction.len(),
        history.iter().filter(|one| one.returned.is_some()).count(),
    )];
    lines.extend(contradiction.iter().map(|&number| format_operation::<M>(&core[number])));
    let mut others: Vec<_> = core
        .iter()
        .filter(|one| {
            one.returned.is_none()
                && one.call < u64::MAX
                && !model.changes_nothing(&one.input, None)
        })
        .collect();
    others.sort_by_key(|one| one.call);
    if !others.is_empty() {
        lines.push("these may have happened, and do not explain it:".to_owned());
        lines.extend(others.iter().take(OTHERS_MAX).map(|one| format_operation::<M>(one)));
        if others.len() > OTHERS_MAX {
            lines.push(format!("  and {} more", others.len() - OTHERS_MAX));
        }
    }
    let order: Vec<String> =
        longest_order.iter().map(|&number| format!("{:?}", core[number].input)).collect();
    lines.push(format!("the longest order that fits: {}; then {state:?}", order.join(", ")));
    lines.join("\n")
}

/// How many of the operations that explain nothing are shown.
const OTHERS_MAX: usize = 12;

fn format_operation<M: Model>(operation: &OperationOf<M>) -> String {
    let super::Operation { client, call, input, returned } = operation;
    match returned {
        Some((time, output)) => {
            format!("  client {client} [{call}, {time}] {input:?} -> {output:?}")
        }
        None => format!("  client {client} [{call}, …] {input:?}"),
    }
}
