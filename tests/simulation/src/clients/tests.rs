use fastrand::Rng;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{self, Action as Moment};
use todc_utils::specifications::Specification;

use super::model::{self, Action, Answer, Board, Operation, Rules, State};
use super::search::{Event, Verdict, search};
use super::{BoardId, History, Seen, workload};

fn answer(history: &History, number: usize, answer: Answer, index: u64) {
    history.answered(number, Seen { answer, index: Some(index), tag: None });
}

fn vote(history: &History) -> usize {
    history.call(BoardId::Default, &Action::Vote(0, 1).into(), true)
}

fn read(history: &History, is_linearizable: bool, score: i64, index: u64) {
    let number = history.call(BoardId::Default, &Action::ReadTop(None).into(), is_linearizable);
    answer(history, number, Answer::Top(vec![(0, score)]), index);
}

/// Two acknowledged votes, at the indexes 1 and 2.
fn two_votes() -> History {
    let history = History::new("t");
    for score in 1..=2 {
        answer(&history, vote(&history), Answer::Voted { score, rank: 1 }, score.unsigned_abs());
    }
    history
}

#[test]
fn check_lost_or_doubled_write_fails() {
    for score in 1..=3 {
        let history = two_votes();
        read(&history, true, score, 3);
        assert_eq!(history.check().is_ok(), score == 2);
    }
}

#[test]
fn check_late_write_passes_only_if_unknown() {
    let history = two_votes();
    let late = vote(&history);
    read(&history, true, 2, 2);
    read(&history, true, 3, 3);
    assert_eq!(history.check(), Ok(()));
    history.not_applied(late);
    let error = history.check().unwrap_err();
    assert!(error.starts_with("board default: #4 ") && error.contains("not applied"), "{error}");
}

#[test]
fn check_old_state_passes_only_for_a_weak_read_with_its_index() {
    for (is_linearizable, index, passes) in [(true, 1, false), (false, 1, true), (false, 2, false)]
    {
        let history = two_votes();
        read(&history, is_linearizable, 1, index);
        assert_eq!(history.check().is_ok(), passes);
    }
}

#[test]
fn check_two_states_at_one_index_fails() {
    let history = two_votes();
    vote(&history);
    read(&history, false, 2, 3);
    read(&history, false, 3, 3);
    assert!(history.check().is_err());
}

#[test]
fn check_probe_total_must_lie_between_acknowledged_and_sent() {
    for total in 1..=4 {
        let history = History::new("t");
        let probe = || history.call(BoardId::Probe, &Action::Submit(None, 0, 1).into(), true);
        let place = |score| Answer::Place { previous: None, score, rank: 1, of: 1 };
        answer(&history, probe(), place(1), 1);
        probe();
        history.not_applied(probe());
        answer(&history, probe(), place(total), 5);
        assert_eq!(history.check().is_ok(), (2..=3).contains(&total));
    }
}

struct Reference;

impl Specification for Reference {
    type State = State;
    type Operation = (Operation, Option<Answer>);

    fn init() -> State {
        Some(Board::new(Rules::SUM))
    }

    fn apply((operation, answer): &Self::Operation, state: &State) -> (bool, State) {
        let after = model::step(state, operation, answer.as_ref());
        (after.is_some(), after.unwrap_or_default())
    }
}

#[test]
fn search_random_histories_agrees_with_an_independent_checker() {
    let mut legal = 0;
    for seed in 0..1000 {
        let (mut rng, mut state, mut operations) =
            (Rng::with_seed(seed), Reference::init(), vec![]);
        for number in 0..10 {
            let kind = rng.choice([0, 0, 0, 2, 5, 6, 8, 9, 10, 12, 13, 13, 14]).unwrap();
            let action = workload::actions(&mut rng, kind, false).remove(0);
            // Some effects are lost, and some operations take effect outside their interval.
            let mut after = state.clone();
            let answer = Some(model::apply(&mut after, &action)).filter(|_| rng.u8(..5) > 0);
            state = if rng.u8(..8) == 0 { state } else { after };
            let call = 10 * number + rng.u64(..40);
            operations.push(((action.into(), answer), call, call + rng.u64(..30)));
        }
        let (mut events, mut moments) = (Vec::new(), Vec::new());
        for (number, (both @ (operation, answer), call, end)) in operations.iter().enumerate() {
            let returned = answer.as_ref().map(|answer| (*end, answer));
            events.push(Event { number, operation, call: *call, returned });
            // A pending operation that comes last is one that never happened.
            let end = returned.map_or(u64::MAX, |_| 2 * end + 1);
            moments.push((2 * call, (number, Moment::Call(both.clone()))));
            moments.push((end, (number, Moment::Response(both.clone()))));
        }
        moments.sort_by_key(|moment| moment.0);
        let moments = history::History::from_actions(moments.into_iter().map(|it| it.1).collect());
        let expected = WGLChecker::<Reference>::is_linearizable(moments);
        match search(Reference::init(), &events) {
            Verdict::Linearizable if expected => legal += 1,
            Verdict::Illegal(..) if !expected => {}
            verdict => panic!("seed {seed}: {verdict:?}"),
        }
    }
    assert!((200..800).contains(&legal), "{legal} histories are legal");
}
