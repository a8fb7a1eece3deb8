//! A test for each row of the table.

use super::Connections::{All, Mux};
use super::Observation::*;
use super::circuit_breaker::Availability::{self, Down, In, Resting};
use super::circuit_breaker::CONSECUTIVE_ERRORS_MAX;
use super::*;

const READY: Observation = Ready { has_leader: true };
const STEP: Duration = Duration::from_millis(10);

/// The state after these observations, and the effects of the last.
fn after(observations: &[Observation]) -> (Availability, Option<Connections>, Option<HealthAlarm>) {
    let mut now = Instant::now();
    let (mut health, mut verdict) = (Health::new(now), HealthVerdict::default());
    for observation in observations {
        now += STEP;
        verdict = health.observe(now, observation.clone());
    }
    (health.breaker.availability, verdict.drops, verdict.alarm)
}

fn silent() -> Observation {
    Silent("no answer".to_owned())
}

#[test]
fn node_that_is_not_ready_is_down_and_keeps_its_requests() {
    assert_eq!(after(&[NotReady("it stops".to_owned())]), (Down, Some(All), None));
}

#[test]
fn silence_alarms_requests_once_until_an_answer() {
    let alarmed = (Down, Some(All), Some(HealthAlarm::Silent));
    assert_eq!(after(&[silent()]), alarmed);
    assert_eq!(after(&[silent(), silent()]), (Down, Some(All), None));
    assert_eq!(after(&[silent(), READY, silent()]), alarmed);
    assert_eq!(after(&[silent(), NotReady("it loads".to_owned()), silent()]), alarmed);
}

#[test]
fn node_that_is_down_returns_only_by_a_probe() {
    assert_eq!(after(&[silent(), Answered, KeptUp, MostAreOut]), (Down, None, None));
    assert_eq!(after(&[silent(), READY]), (In, None, None));
}

#[test]
fn relapsed_node_rests_unless_most_are_out() {
    assert_eq!(after(&[silent(), READY, silent(), READY]).0, Resting);
    assert_eq!(after(&[silent(), READY, silent(), MostAreOut, READY]).0, In);
}

#[test]
fn outlier_rests_until_it_keeps_up() {
    assert_eq!(after(&[RefusedRead]), (Resting, None, None));
    assert_eq!(after(&[Late]), (Resting, Some(Mux), Some(HealthAlarm::Overtaken)));
    assert_eq!(after(&[Late, READY]).0, Resting);
    assert_eq!(after(&[Late, KeptUp, READY]).0, In);
}

#[test]
fn node_with_a_leader_again_gets_new_connections() {
    for lost in [Deposed, Ready { has_leader: false }] {
        assert_eq!(after(&[READY, lost.clone()]), (In, None, None));
        assert_eq!(after(&[lost, READY]), (In, Some(All), None));
    }
}

#[tokio::test(start_paused = true)]
async fn failed_request_counts_unless_the_node_has_returned_since() {
    let failed = Failed { begun: Instant::now(), error: "broke".to_owned() };
    assert_eq!(after(&[READY, failed.clone()]), (Down, Some(All), None));
    assert_eq!(after(&[failed.clone(), failed.clone()]), (Down, None, None));
    assert_eq!(after(&[silent(), READY, failed]), (In, None, None));
}

#[tokio::test(start_paused = true)]
async fn server_errors_count_only_in_a_row() {
    let error = ServerError { begun: Instant::now(), error: "500".to_owned() };
    let mut errors = vec![error; CONSECUTIVE_ERRORS_MAX as usize];
    assert_eq!(after(&errors), (Down, Some(All), None));
    errors.insert(1, Answered);
    assert_eq!(after(&errors), (In, None, None));
}
