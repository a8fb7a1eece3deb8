//! The divergence check: every replica equals a reference state machine that has had no faults.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use raft_grpc::{Consistency, LogPosition, NodeId, RaftHandle, StateMachine};
use raft_wal::sim::SimDisk;

use super::observed::Record;
use super::{Boot, Observed, SimCluster, TEST_TIMEOUT, TRY_TIME};

/// The view of a node's state at one moment.
pub(super) struct Sample<T> {
    id: NodeId,
    time: Duration,
    applied: LogPosition,
    view: T,
}

impl<S: StateMachine> SimCluster<S> {
    /// Divergence check: asserts that every member runs, has every acknowledged command, and agrees
    /// with the *reference*: a new state machine that applies the committed commands, one in each
    /// batch, without snapshot or crash. All responses so far must equal those of the reference.
    ///
    /// `view` returns what is compared of the states: all that commands change, and nothing else.
    ///
    /// # Panics
    /// If the check fails, or a member answers no linearizable read within a minute.
    #[doc(alias("assert_no_divergence", "oracle"))]
    pub async fn assert_agreement<T: PartialEq + Debug + 'static>(&self, view: fn(&S) -> T) {
        let samples = self.linearizable_samples(view).await;
        self.compare_with_reference(samples, view);
    }

    pub(super) async fn linearizable_samples<T: 'static>(
        &self,
        view: fn(&S) -> T,
    ) -> Vec<Sample<T>> {
        let (deadline, mut samples) = (self.world.now() + TEST_TIMEOUT, Vec::new());
        let acknowledged = self.journal.lock_records().acknowledged;
        for id in self.members() {
            let sample = loop {
                self.assert_no_failure();
                let reading = self.sample_state(id, Consistency::Linearizable, view);
                if let Some(Some(sample)) = self.world.timeout(TRY_TIME, reading).await {
                    break sample;
                }
                if self.world.now() > deadline {
                    self.fail(&format!(
                        "{id} answers no linearizable read; if it is down or cut off, call `heal`"
                    ));
                }
                self.world.sleep(TRY_TIME / 20).await;
            };
            if sample.applied.index < acknowledged {
                self.fail(&format!("{id} lacks the acknowledged entry {acknowledged}"));
            }
            samples.push(sample);
        }
        samples
    }

    pub(super) async fn sample_state<T: 'static>(
        &self,
        id: NodeId,
        consistency: Consistency,
        view: fn(&S) -> T,
    ) -> Option<Sample<T>> {
        let read = async move |node: RaftHandle<Observed<S>>| {
            node.read(consistency).await.map(|state| (state.applied(), view(&state)))
        };
        let (applied, view) = self.call(id, read).await?.ok()?;
        Some(Sample { id, time: self.world.now(), applied, view })
    }

    /// Replays the committed commands on a reference, and compares it with each sample at that
    /// position.
    pub(super) fn compare_with_reference<T: PartialEq + Debug>(
        &self,
        mut samples: Vec<Sample<T>>,
        view: fn(&S) -> T,
    ) {
        self.assert_no_failure();
        samples.sort_by_key(|sample| sample.applied.index);
        let mut reference = self.new_reference_machine();
        let mut records = self.journal.lock_records().commands.clone().into_values().peekable();
        for Sample { id, time, applied, view: seen } in samples {
            while let Some(Record { entry, response }) =
                records.next_if(|it| it.entry.position.index <= applied.index)
            {
                let (position, command) = (entry.position, &entry.command);
                let expected = reference.try_apply(&entry).expect("the reference applies it");
                reference.end_batch(position).expect("the reference ends its batch");
                assert!(
                    response == expected,
                    "the nodes answer {command:?} at {position} with {response:?}, \
                     the reference with {expected:?}"
                );
            }
            let expected = view(&reference);
            assert!(
                seen == expected,
                "{id} had the state {seen:?} as of {applied}, at {time:?}; \
                 the reference has {expected:?}\n{}\n\
                 `apply` is not deterministic, or a snapshot or a restart has changed the state",
                first_difference(&seen, &expected)
            );
        }
    }

    fn new_reference_machine(&self) -> S {
        let number = self.journal.lock_records().references;
        self.journal.lock_records().references += 1;
        let id = NodeId::new(u64::MAX - number).expect("it is not zero");
        let disk = Arc::new(SimDisk::new(number));
        self.factory.borrow_mut()(&Boot { id, disk, has_lost_power: false })
    }

    pub(super) fn assert_no_failure(&self) {
        let violation = self.journal.lock_records().violation.clone();
        let failure = || self.members().into_iter().find_map(|id| self.failure(id));
        if let Some(failure) = violation.or_else(|| self.world.violation()).or_else(failure) {
            panic!("{failure}");
        }
    }

    /// Panics with this symptom, unless a cause is known.
    pub(super) fn fail(&self, symptom: &str) -> ! {
        self.assert_no_failure();
        panic!("{symptom}")
    }
}

/// The first line in which the two views differ, when each item has a line.
fn first_difference<T: Debug>(seen: &T, expected: &T) -> String {
    let [seen, expected] = [seen, expected].map(|view| format!("{view:#?}"));
    let lines = seen.lines().zip(expected.lines()).find(|(seen, expected)| seen != expected);
    let (seen, expected) = lines.unwrap_or_default();
    format!("the first difference: `{}` in place of `{}`", seen.trim(), expected.trim())
}
