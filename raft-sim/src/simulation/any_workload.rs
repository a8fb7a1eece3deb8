//! One type for all workloads, so that the simulator is compiled once and not again for each.

use bytes::Bytes;

use super::{Plan, Report, Simulation, Watch};
use crate::history::History;
use crate::machine::{Operation, StateMachine, Words, Workload};

/// Runs a plan with this workload, as `Simulation::new(plan, workload, watch).run()` does. The
/// caller's crate takes a fraction of the time to compile. Panics if an invariant breaks or progress
/// is missing.
pub fn simulate(plan: &Plan, workload: impl Workload, watch: Watch) -> Report {
    run(plan, AnyWorkload(Box::new(workload)), watch)
}

#[inline(never)]
fn run(plan: &Plan, workload: AnyWorkload, watch: Watch) -> Report {
    Simulation::new(plan, workload, watch).run()
}

pub(super) struct AnyWorkload(pub(super) Box<dyn DynWorkload>);

/// The functions of [`Workload`] for a machine of any type.
pub(super) trait DynWorkload {
    fn new_machine(&self) -> Box<dyn StateMachine>;
    fn next_of(&self, client: u64, number: u64, random: &mut fastrand::Rng) -> Operation;
    fn has_decided(&self, command: &Bytes, response: &Bytes) -> bool;
    fn described(&self, words: Words<'_>) -> String;
    fn checked(&self, history: &History) -> Result<(), String>;
}

impl<W: Workload> DynWorkload for W {
    fn new_machine(&self) -> Box<dyn StateMachine> {
        Box::new(self.machine())
    }

    fn next_of(&self, client: u64, number: u64, random: &mut fastrand::Rng) -> Operation {
        self.next(client, number, random)
    }

    fn has_decided(&self, command: &Bytes, response: &Bytes) -> bool {
        self.decides(command, response)
    }

    fn described(&self, words: Words<'_>) -> String {
        self.describe(words)
    }

    fn checked(&self, history: &History) -> Result<(), String> {
        self.check(history)
    }
}

impl Workload for AnyWorkload {
    type Machine = Box<dyn StateMachine>;

    fn machine(&self) -> Box<dyn StateMachine> {
        self.0.new_machine()
    }

    fn next(&self, client: u64, number: u64, random: &mut fastrand::Rng) -> Operation {
        self.0.next_of(client, number, random)
    }

    fn decides(&self, command: &Bytes, response: &Bytes) -> bool {
        self.0.has_decided(command, response)
    }

    fn describe(&self, words: Words<'_>) -> String {
        self.0.described(words)
    }

    fn check(&self, history: &History) -> Result<(), String> {
        self.0.checked(history)
    }
}
