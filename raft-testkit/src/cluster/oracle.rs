//! The divergence check: every replica equals a reference state machine that has had no faults.

use std::fmt::Debug;

use raft_grpc::{Consistency, NodeId, RaftHandle, StateMachine};

use super::{SimCluster, TEST_TIMEOUT, TRY_TIME};
use crate::observed::Observed;
use crate::reference::{self, StateSample};

impl<S: StateMachine> SimCluster<S> {
    /// Divergence check: asserts that every member runs, has every acknowledged command, and agrees
    /// with the *reference*: a new state machine that applies the committed commands, one in each
    /// batch, without snapshot or crash. All responses so far must equal those of the reference.
    ///
    /// `view` returns what is compared of the states: all that commands change, and nothing else.
    ///
    /// # Panics
    /// If the check fails, or a member answers no linearizable read within a minute.
    pub async fn assert_agreement<T: PartialEq + Debug + 'static>(&self, view: fn(&S) -> T) {
        let samples = self.linearizable_samples(view).await;
        self.compare_with_reference(samples, view);
    }

    pub(super) async fn linearizable_samples<T: 'static>(
        &self,
        view: fn(&S) -> T,
    ) -> Vec<StateSample<T>> {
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
    ) -> Option<StateSample<T>> {
        let read = async move |node: RaftHandle<Observed<S>>| {
            node.read(consistency).await.map(|state| (state.applied(), view(&state)))
        };
        let (applied, view) = self.call(id, read).await?.ok()?;
        Some(StateSample { id, time: self.world.now(), applied, view })
    }

    pub(super) fn compare_with_reference<T: PartialEq + Debug>(
        &self,
        samples: Vec<StateSample<T>>,
        view: fn(&S) -> T,
    ) {
        self.assert_no_failure();
        reference::compare(&self.journal, |boot| self.factory.borrow_mut()(boot), samples, view);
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
