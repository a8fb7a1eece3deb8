use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use fastrand::Rng;
use raft_sim::linearizability::{OperationOf, search};
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{self, Action as Moment};
use todc_utils::specifications::Specification;

use super::model::{self, Action, Answer, Board, BoardModel, Operation, Rules, State};
use super::{BoardId, History, Observation, Stamp, choices};

fn record_answer(history: &History, number: usize, answer: Answer, index: u64) {
    history.record_answer(
        number,
        Observation { answer, index: Some(index), tag: None, stamps: Vec::new() },
    );
}

fn record_vote_call(history: &History) -> usize {
    history.record_call(BoardId::Default, &Action::Vote(0, 1).into(), true)
}

fn record_read(history: &History, is_linearizable: bool, score: i64, index: u64) {
    let number =
        history.record_call(BoardId::Default, &Action::ReadTop(None).into(), is_linearizable);
    record_answer(history, number, Answer::Top(vec![(0, score, None)]), index);
}

/// Two acknowledged votes, at the indexes 1 and 2.
fn history_with_two_votes() -> History {
    let history = History::new("t");
    for score in 1..=2 {
        record_answer(
            &history,
            record_vote_call(&history),
            Answer::Voted { score, rank: 1 },
            score.unsigned_abs(),
        );
    }
    history
}

#[test]
fn checker_rejects_lost_or_duplicated_write() {
    for score in 1..=3 {
        let history = history_with_two_votes();
        record_read(&history, true, score, 3);
        assert_eq!(history.check().is_ok(), score == 2);
    }
}

#[test]
fn checker_allows_late_write_only_if_outcome_unknown() {
    let history = history_with_two_votes();
    let late = record_vote_call(&history);
    record_read(&history, true, 2, 2);
    record_read(&history, true, 3, 3);
    assert_eq!(history.check(), Ok(()));
    history.record_not_applied(late);
    let error = history.check().unwrap_err();
    assert!(error.starts_with("board default: #4 ") && error.contains("not applied"), "{error}");
}

#[test]
fn checker_requires_stale_read_to_match_reported_index() {
    for (is_linearizable, index, passes) in [(true, 1, false), (false, 1, true), (false, 2, false)]
    {
        let history = history_with_two_votes();
        record_read(&history, is_linearizable, 1, index);
        assert_eq!(history.check().is_ok(), passes);
    }
}

#[test]
fn checker_rejects_two_states_at_one_index() {
    let history = history_with_two_votes();
    record_vote_call(&history);
    record_read(&history, false, 2, 3);
    record_read(&history, false, 3, 3);
    assert!(history.check().is_err());
}

#[test]
fn checker_bounds_counter_between_acked_and_sent_writes() {
    for total in 1..=4 {
        let history = History::new("t");
        let probe =
            || history.record_call(BoardId::Probe, &Action::Submit(None, 0, 1).into(), true);
        let place = |score| Answer::Place { previous: None, score, rank: 1, of: 1 };
        record_answer(&history, probe(), place(1), 1);
        probe();
        history.record_not_applied(probe());
        record_answer(&history, probe(), place(total), 5);
        assert_eq!(history.check().is_ok(), (2..=3).contains(&total));
    }
}

#[test]
fn checker_allows_new_time_of_row_only_after_score() {
    for has_vote in [false, true] {
        let history = history_with_two_votes();
        if has_vote {
            record_vote_call(&history);
        }
        for index in [Some(2), Some(3)] {
            let number = history.record_call(BoardId::Default, &Action::ReadTop(None).into(), true);
            let stamps =
                vec![Stamp { season: None, player: 0, score: 2, time_ms: index, tag: None }];
            let answer = Answer::Top(vec![(0, 2, None)]);
            history.record_answer(number, Observation { answer, index, tag: None, stamps });
        }
        assert_eq!(history.check().is_ok(), has_vote);
    }
}

struct ReferenceSpec;

impl Specification for ReferenceSpec {
    type State = State;
    type Operation = (Operation, Option<Answer>);

    fn init() -> State {
        State { board: Some(Board::new(Rules::SUM)), ..State::default() }
    }

    fn apply((operation, answer): &Self::Operation, state: &State) -> (bool, State) {
        let after = model::step(state, operation, answer.as_ref());
        (after.is_some(), after.unwrap_or_default())
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn search_matches_reference_checker_on_random_histories() {
    let legal = AtomicU32::new(0);
    test_size::run_seeds(1000, |seed| {
        let (mut rng, mut state, mut operations) =
            (Rng::with_seed(seed), ReferenceSpec::init(), vec![]);
        for number in 0..10 {
            let kind =
                rng.choice([0, 0, 0, 2, 5, 6, 8, 9, 10, 12, 15, 15, 16, 19, 20, 22]).unwrap();
            let action = choices::random_actions(&mut rng, kind, false).remove(0);
            // Some effects are lost, and some operations take effect outside their interval.
            let mut after = state.clone();
            let answer = model::apply(&mut after, &action);
            let answer = (rng.u8(..5) > 0).then_some(answer);
            state = if rng.u8(..8) == 0 { state } else { after };
            let call = 10 * number + rng.u64(..40);
            operations.push(((Operation::from(action), answer), call, call + rng.u64(..30)));
        }
        let (mut events, mut moments) = (Vec::new(), Vec::new());
        for (number, (both @ (operation, answer), call, end)) in operations.iter().enumerate() {
            let returned = answer.as_ref().map(|answer| (*end, answer.clone()));
            let (input, call) = (operation.clone(), *call);
            events.push(OperationOf::<BoardModel> { client: 0, call, input, returned });
            // A pending operation that comes last is one that never happened.
            let end = answer.as_ref().map_or(u64::MAX, |_| 2 * end + 1);
            moments.push((2 * call, (number, Moment::Call(both.clone()))));
            moments.push((end, (number, Moment::Response(both.clone()))));
        }
        moments.sort_by_key(|moment| moment.0);
        let moments = history::History::from_actions(moments.into_iter().map(|it| it.1).collect());
        let expected = WGLChecker::<ReferenceSpec>::is_linearizable(moments);
        let found = search(&BoardModel::new(ReferenceSpec::init()), &events, 1_000_000);
        assert_eq!(found.is_linearizable, Some(expected));
        legal.fetch_add(u32::from(expected), Relaxed);
    });
    let legal = legal.into_inner();
    let is_mixed = (200..800).contains(&legal);
    assert!(is_mixed || !test_size::has_default_seeds(), "{legal} histories are legal");
}
