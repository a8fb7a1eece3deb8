//! State machines for real nodes can be simulated, also those with a disk of their own.

use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};

use raft_sim::machine::{Bytes, LogPosition, NodeMachine, Operation, Workload};
use raft_sim::simulation::{Plan, Watch, simulate};
use raft_state_machine::{AppliedEntry, Capture, RestoreError};

/// Counts commands. `saved` is on the disk: the count as of an entry.
#[derive(Default)]
struct Counter {
    count: u64,
    saved: (LogPosition, u64),
}

impl raft_state_machine::StateMachine for Counter {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.count += 1;
        Bytes::copy_from_slice(&self.count.to_be_bytes())
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        // Not each batch is worth a sync.
        if applied.index.0.is_multiple_of(5) {
            self.saved = (applied, self.count);
        }
        Ok(())
    }

    fn saved(&self) -> LogPosition {
        self.saved.0
    }

    fn snapshot(&self) -> Capture {
        self.count.to_be_bytes().to_vec().into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut count = [0; 8];
        snapshot.read_exact(&mut count)?;
        Ok(Self { count: u64::from_be_bytes(count), ..Self::default() })
    }
}

/// With the function that a crash calls, if the machine has a disk.
struct CounterWorkload(Option<fn(&mut Counter)>);

impl Workload for CounterWorkload {
    type Machine = NodeMachine<Counter>;

    fn machine(&self) -> Self::Machine {
        let answer = |counter: &Counter, _: &Bytes| counter.count.to_be_bytes().to_vec().into();
        let machine = NodeMachine::new(Counter::default(), answer);
        match self.0 {
            Some(crash) => machine.with_disk(crash),
            None => machine,
        }
    }

    fn next(&self, _client: u64, _number: u64, random: &mut fastrand::Rng) -> Operation {
        match random.bool() {
            true => Operation::Query(Bytes::new()),
            false => Operation::Write { command: Bytes::new(), repeatable: false },
        }
    }

    fn decides(&self, _command: &Bytes, _response: &Bytes) -> bool {
        true
    }
}

fn simulate_counter(seed: u64, crash: Option<fn(&mut Counter)>) {
    let report = simulate(&Plan::new(seed, 1_000), CounterWorkload(crash), Watch::default());
    assert!(report.committed > 0 || report.hopeless > 0);
}

#[test]
fn production_state_machine_trait_runs_in_simulator() {
    test_size::run_seeds(test_size::share(20), |seed| simulate_counter(seed, None));
}

#[test]
#[ignore = "slow: left to the gate"]
fn persistent_state_survives_crash() {
    static OUTLIVED: AtomicU64 = AtomicU64::new(0);
    let crash = |counter: &mut Counter| {
        counter.count = counter.saved.1;
        OUTLIVED.fetch_add(u64::from(counter.count > 0), Ordering::Relaxed);
    };
    test_size::run_seeds(20, |seed| simulate_counter(seed, Some(crash)));
    let outlived = OUTLIVED.load(Ordering::Relaxed);
    assert!(outlived >= 10 || !test_size::has_default_seeds(), "{outlived} crashes left something");
}

#[test]
#[should_panic(expected = "State Machine Safety")]
#[ignore = "slow: left to the gate"]
fn loss_of_saved_state_is_detected() {
    (1..=20).for_each(|seed| simulate_counter(seed, Some(|counter| counter.count = 0)));
}
