//! Tests of the linearizability checker: textbook histories, and a search through every order, on
//! thousands of histories that an object really gave, that were then falsified, or that were made
//! up. Both must agree on every one.
//!
//! A failure prints the smallest history that shows it, and the line to keep in
//! `../proptest-regressions/`, which is run first from then on.

use std::assert_matches;
use std::cell::Cell;
use std::collections::HashSet;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{TestCaseResult, TestRunner};
use raft_sim::linearizability::{Explanation, Model, Operation, Verdict, by_key, check};
use test_size::{is_full, share};

const BUDGET: u64 = 1_000_000;

/// A number of two bits that starts at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Request {
    Read,
    Write(u8),
    /// Adds, and tells the sum.
    Add(u8),
    /// The first number, if it is there, becomes the second one; tells whether it was.
    Swap(u8, u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Answer {
    Is(u8),
    Done(bool),
}

impl Request {
    /// What a number answers that is asked this, and becomes.
    fn apply_to(self, number: u8) -> (Answer, u8) {
        match self {
            Self::Read => (Answer::Is(number), number),
            Self::Write(other) => (Answer::Done(true), other),
            Self::Add(delta) => (Answer::Is((number + delta) % 4), (number + delta) % 4),
            Self::Swap(from, to) if from == number => (Answer::Done(true), to),
            Self::Swap(..) => (Answer::Done(false), number),
        }
    }
}

struct Register;

impl Model for Register {
    type State = u8;
    type Input = Request;
    type Output = Answer;

    fn initial(&self) -> u8 {
        0
    }

    fn step(&self, number: &u8, ask: &Request, answer: Option<&Answer>) -> Option<u8> {
        let (right, after) = ask.apply_to(*number);
        answer.is_none_or(|answer| *answer == right).then_some(after)
    }

    fn changes_nothing(&self, ask: &Request, answer: Option<&Answer>) -> bool {
        let refused = matches!(ask, Request::Swap(..)) && answer == Some(&Answer::Done(false));
        refused || *ask == Request::Read
    }
}

type Op = Operation<Request, Answer>;

/// An operation with its answer, from one moment to another.
fn op(call: u64, input: Request, back: u64, output: Answer) -> Op {
    Operation { client: 1, call, input, returned: Some((back, output)) }
}

fn pending_op(call: u64, input: Request) -> Op {
    Operation { client: 2, call, input, returned: None }
}

fn check_history(history: &[Op]) -> Verdict {
    check(&Register, history, BUDGET)
}

/// The answers that contradict each other.
fn conflicting_operations(history: &[Op]) -> Vec<usize> {
    match check_history(history) {
        Verdict::NotLinearizable(explanation) => explanation.contradiction,
        other => panic!("{other:?}"),
    }
}

use Answer::{Done, Is};
use Request::{Add, Read, Swap, Write};

#[test]
fn sequential_history_is_linearizable() {
    assert_eq!(check_history(&[]), Verdict::Linearizable);
    let history = [op(1, Write(2), 2, Done(true)), op(3, Read, 4, Is(2))];
    assert_eq!(check_history(&history), Verdict::Linearizable);
}

#[test]
fn stale_read_is_illegal() {
    let history = [
        op(1, Write(1), 2, Done(true)),
        op(3, Write(2), 4, Done(true)),
        op(5, Read, 6, Is(1)),
        op(7, Read, 8, Is(2)),
    ];
    // The last read is fine. Each of the others is needed: without the answer of the first write it
    // could have been the later one.
    assert_eq!(conflicting_operations(&history), [0, 1, 2]);
}

/// While a write is under way reads may see it or not; but once one has, all later ones must.
#[test]
fn non_monotonic_reads_are_illegal() {
    let reads = |first, second| {
        [op(1, Write(1), 10, Done(true)), op(2, Read, 3, Is(first)), op(4, Read, 5, Is(second))]
    };
    for (first, second) in [(0, 0), (0, 1), (1, 1)] {
        assert_eq!(check_history(&reads(first, second)), Verdict::Linearizable);
    }
    assert_eq!(conflicting_operations(&reads(1, 0)), [1, 2]);
}

#[test]
fn lost_update_is_illegal() {
    let history = [op(1, Add(1), 4, Is(1)), op(2, Add(1), 5, Is(1)), op(6, Read, 7, Is(1))];
    assert_eq!(conflicting_operations(&history), [0, 1]);
    let history = [op(1, Add(1), 4, Is(1)), op(2, Add(1), 5, Is(2)), op(6, Read, 7, Is(1))];
    // The second answer says that both have happened, whatever was answered to the first one.
    assert_eq!(conflicting_operations(&history), [1, 2]);
}

/// Client and server see one addition, the state has two: the retry was applied again.
#[test]
fn retry_applied_twice_is_illegal() {
    let once = [op(1, Add(1), 9, Is(1)), op(10, Read, 11, Is(1))];
    assert_eq!(check_history(&once), Verdict::Linearizable);
    let twice = [op(1, Add(1), 9, Is(1)), op(10, Read, 11, Is(2))];
    assert_eq!(conflicting_operations(&twice), [1]);
    // Also if the client never heard of it: it can have happened once, at most.
    let pending_once = [pending_op(1, Add(1)), op(10, Read, 11, Is(1))];
    assert_eq!(check_history(&pending_once), Verdict::Linearizable);
    let pending_twice = [pending_op(1, Add(1)), op(10, Read, 11, Is(2))];
    assert_eq!(conflicting_operations(&pending_twice), [1]);
    let never = [pending_op(1, Add(1)), op(10, Read, 11, Is(0)), op(12, Read, 13, Is(0))];
    assert_eq!(check_history(&never), Verdict::Linearizable);
}

#[test]
fn pending_operation_takes_effect_only_after_call() {
    let late = |from| [op(1, Read, 2, Is(1)), pending_op(from, Write(1))];
    assert_eq!(check_history(&late(2)), Verdict::Linearizable, "of the same time: at once");
    assert_eq!(conflicting_operations(&late(3)), [0]);
    let undone = [op(1, Read, 2, Is(0)), pending_op(0, Write(1)), op(3, Read, 4, Is(1))];
    assert_eq!(check_history(&undone), Verdict::Linearizable);
    let back = [op(1, Read, 2, Is(1)), pending_op(0, Write(1)), op(3, Read, 4, Is(0))];
    assert_eq!(conflicting_operations(&back), [0, 2]);
}

/// The figure 1 of Herlihy and Wing, told of a number: overlapping, each order is as good.
#[test]
fn overlapping_operations_linearize_in_any_order() {
    let history = |seen| {
        [op(1, Write(1), 4, Done(true)), op(2, Write(2), 5, Done(true)), op(6, Read, 7, Is(seen))]
    };
    assert_eq!(check_history(&history(1)), Verdict::Linearizable);
    assert_eq!(check_history(&history(2)), Verdict::Linearizable);
    // One of the two is enough for it.
    assert_eq!(conflicting_operations(&history(0)), [1, 2]);
}

#[test]
fn explanation_text_lists_conflicting_operations() {
    let history = [
        op(1, Write(3), 2, Done(true)),
        op(3, Write(1), 4, Done(true)),
        op(5, Read, 6, Is(0)),
        pending_op(4, Write(2)),
    ];
    let text = check_history(&history).into_result().unwrap_err();
    let expected = "\
not linearizable: no order explains these 2 of 3 answers, whatever else happened:
  client 1 [3, 4] Write(1) -> Done(true)
  client 1 [5, 6] Read -> Is(0)
these may have happened, and do not explain it:
  client 1 [1, …] Write(3)
  client 2 [4, …] Write(2)
the longest order that fits: Write(1); then 1";
    assert_eq!(text, expected);
}

/// Thirty additions that may have happened, of which some sum up to every answer: more orders than
/// anybody could try. No verdict is a failure.
#[test]
fn exhausted_budget_gives_unknown_verdict() {
    struct Sum;
    impl Model for Sum {
        type State = u64;
        type Input = u64;
        type Output = u64;
        fn initial(&self) -> u64 {
            0
        }
        fn step(&self, sum: &u64, delta: &u64, answer: Option<&u64>) -> Option<u64> {
            answer.is_none_or(|answer| *answer == sum + delta).then_some(sum + delta)
        }
    }
    let mut history: Vec<Operation<u64, u64>> = (0..30)
        .map(|bit| Operation { client: bit, call: 1, input: 1 << bit, returned: None })
        .collect();
    let ask = |sum| Operation { client: 99, call: 2, input: 0, returned: Some((3, sum)) };
    history.push(ask(1 << 31));
    let verdict = check(&Sum, &history, 10_000);
    assert_eq!(verdict, Verdict::Unknown { steps: 10_000 });
    assert!(verdict.into_result().unwrap_err().contains("a failure"));
    // If all of them have happened, the search finds that although it prefers few.
    history[30] = ask((1 << 30) - 1);
    assert_eq!(check(&Sum, &history, 10_000), Verdict::Linearizable);
    history[30] = ask(1 << 31);
    // Thirty times the same can be told apart by nobody, and is decided at once.
    for operation in &mut history[..30] {
        operation.input = 1;
    }
    assert_matches!(check(&Sum, &history, 10_000), Verdict::NotLinearizable(_));
    history[30] = ask(17);
    assert_eq!(check(&Sum, &history, 10_000), Verdict::Linearizable);
}

#[test]
#[should_panic(expected = "returned before it was called")]
fn return_before_call_panics() {
    check_history(&[op(2, Read, 1, Is(0))]);
}

#[test]
fn by_key_splits_history_per_object() {
    let parts = by_key([("b", 1), ("a", 2), ("b", 3)], |(key, _)| *key);
    assert_eq!(parts["a"], [("a", 2)]);
    assert_eq!(parts["b"], [("b", 1), ("b", 3)]);
}

/// Searches through every order of every choice of operations that respects time.
fn brute_force(history: &[Op]) -> bool {
    assert!(history.len() <= 64, "each operation has a bit");
    can_linearize_rest(history, 0, 0, &mut HashSet::new())
}

/// Whether the operations that are not in `taken` can follow this number. `seen` has what was tried.
fn can_linearize_rest(
    history: &[Op],
    taken: u64,
    number: u8,
    seen: &mut HashSet<(u64, u8)>,
) -> bool {
    if !seen.insert((taken, number)) {
        return false;
    }
    let left = || (0..history.len()).filter(|one| taken & (1 << one) == 0);
    let first_return = left().filter_map(|one| history[one].returned).map(|(time, _)| time).min();
    let Some(first_return) = first_return else { return true };
    left().any(|one| {
        let Op { call, input, returned, .. } = &history[one];
        let answer = returned.map(|(_, answer)| answer);
        *call <= first_return
            && Register
                .step(&number, input, answer.as_ref())
                .is_some_and(|after| can_linearize_rest(history, taken | 1 << one, after, seen))
    })
}

fn any_request() -> impl Strategy<Value = Request> {
    prop_oneof![
        2 => Just(Read),
        1 => (0..4_u8).prop_map(Write),
        2 => (1..4_u8).prop_map(Add),
        1 => (0..4_u8, 0..4_u8).prop_map(|(from, to)| Swap(from, to)),
    ]
}

fn any_answer() -> impl Strategy<Value = Answer> {
    prop_oneof![3 => (0..4_u8).prop_map(Is), 1 => any::<bool>().prop_map(Done)]
}

/// What really happened: each operation at one moment between its call and its return, or never if it
/// is pending. `span` is about how many of them overlap.
fn valid_histories(count: usize, span: u64) -> impl Strategy<Value = Vec<Op>> {
    let pending = prop::option::weighted(0.15, any::<bool>());
    let one = (any_request(), 0..3_u64, 0..span, 0..span, pending);
    vec(one, 0..=count).prop_map(|parts| {
        let mut call = 0;
        let mut moments = Vec::new();
        for (number, (input, pause, until, on, pending)) in parts.into_iter().enumerate() {
            call += pause;
            moments.push((call + until, number, call, input, call + until + on, pending));
        }
        moments.sort_by_key(|&(moment, number, ..)| (moment, number));
        let mut state = 0;
        let mut history = vec![None; moments.len()];
        for (_, place, call, input, back, pending) in moments {
            let (answer, after) = input.apply_to(state);
            if pending != Some(false) {
                state = after;
            }
            let returned = pending.is_none().then_some((back, answer));
            let client = place as u64;
            history[place] = Some(Operation { client, call, input, returned });
        }
        history.into_iter().map(|one| one.expect("each has its moment")).collect()
    })
}

/// The same with something falsified: an answer, or a moment.
fn mutated_histories(count: usize, span: u64) -> impl Strategy<Value = Vec<Op>> {
    let lie = (any::<prop::sample::Index>(), prop::option::of(any_answer()), 0..span, 0..span);
    (valid_histories(count, span), vec(lie, 1..3)).prop_map(|(mut history, lies)| {
        for (place, lie, earlier, shorter) in lies {
            if history.is_empty() {
                continue;
            }
            let place = place.index(history.len());
            let one = &mut history[place];
            match (&mut one.returned, lie) {
                (Some((_, answer)), Some(lie)) => *answer = lie,
                (Some((back, _)), None) => {
                    *back = back.saturating_sub(shorter).max(one.call);
                    one.call = one.call.saturating_sub(earlier);
                }
                (None, _) => one.call += earlier,
            }
        }
        history
    })
}

/// Of which nothing needs to be true.
fn random_histories(count: usize) -> impl Strategy<Value = Vec<Op>> {
    let one = (any_request(), 0..12_u64, 0..8_u64, prop::option::weighted(0.8, any_answer()));
    vec(one, 0..=count).prop_map(|parts| {
        let history = parts.into_iter().map(|(input, call, length, answer)| {
            let returned = answer.map(|answer| (call + length, answer));
            Operation { client: 0, call, input, returned }
        });
        history.collect()
    })
}

/// How many of the histories were found linearizable, and how many not.
#[derive(Default)]
struct VerdictCounts {
    linearizable: Cell<u32>,
    illegal: Cell<u32>,
}

/// Both judges agree, and an illegal history is explained by answers that really contradict each other.
fn assert_matches_brute_force(history: &[Op], count: &VerdictCounts) -> TestCaseResult {
    let verdict = check_history(history);
    let linearizable = match &verdict {
        Verdict::Linearizable => true,
        Verdict::NotLinearizable(_) => false,
        Verdict::Unknown { .. } => return Err(TestCaseError::fail("the budget ran out")),
    };
    prop_assert_eq!(linearizable, brute_force(history));
    match verdict {
        // With more answers forgotten the search would take for ever.
        Verdict::NotLinearizable(explanation) if history.len() <= 10 => {
            assert_minimal_explanation(history, &explanation)?;
        }
        _ => {}
    }
    let counter = if linearizable { &count.linearizable } else { &count.illegal };
    counter.set(counter.get() + 1);
    Ok(())
}

/// The answers contradict each other, and none of them is there for nothing.
fn assert_minimal_explanation(history: &[Op], explanation: &Explanation) -> TestCaseResult {
    let only = |kept: &[usize]| {
        let mut history = history.to_vec();
        for (number, one) in history.iter_mut().enumerate() {
            one.returned.take_if(|_| !kept.contains(&number));
        }
        brute_force(&history)
    };
    let contradiction = &explanation.contradiction;
    prop_assert!(!only(contradiction), "{} is no contradiction", explanation);
    for place in 0..contradiction.len() {
        let mut fewer = contradiction.clone();
        fewer.remove(place);
        prop_assert!(only(&fewer), "{} says more than it needs", explanation);
    }
    Ok(())
}

/// Runs its share of `cases` histories past both judges; how many were linearizable, and how many illegal.
fn run_cases(cases: u32, histories: &impl Strategy<Value = Vec<Op>>) -> (u32, u32) {
    let config =
        ProptestConfig { source_file: Some(file!()), ..ProptestConfig::with_cases(share(cases)) };
    let count = VerdictCounts::default();
    let result = TestRunner::new(config)
        .run(histories, |history| assert_matches_brute_force(&history, &count));
    if let Err(failure) = result {
        panic!("{failure}");
    }
    println!("{} linearizable, {} illegal", count.linearizable.get(), count.illegal.get());
    (count.linearizable.get(), count.illegal.get())
}

#[test]
fn checker_accepts_valid_histories() {
    for histories in [valid_histories(6, 6), valid_histories(40, 6)] {
        let (linearizable, illegal) = run_cases(2_000, &histories);
        assert!(
            linearizable >= share(2_000) && illegal == 0,
            "{linearizable}, and {illegal} illegal"
        );
    }
}

#[test]
fn checker_matches_brute_force_on_mutated_histories() {
    for histories in [mutated_histories(6, 6), mutated_histories(20, 5)] {
        let (linearizable, illegal) = run_cases(3_000, &histories);
        assert!(
            !is_full() || linearizable > 400 && illegal > 400,
            "{linearizable} and {illegal}: one-sided"
        );
    }
}

#[test]
fn checker_matches_brute_force_on_random_histories() {
    let (linearizable, illegal) = run_cases(6_000, &random_histories(6));
    assert!(
        !is_full() || linearizable > 600 && illegal > 600,
        "{linearizable} and {illegal}: one-sided"
    );
    let (_, illegal) = run_cases(2_000, &random_histories(10));
    assert!(!is_full() || illegal > 1_000, "{illegal}: one-sided");
}
