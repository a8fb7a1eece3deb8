//! Lists the faults of a script, and checks each state that a fault leaves.

use std::collections::BTreeSet;

use raft_wal::sim::Operation;
use wal_tests::Random;

use super::faulty_disk::{Fault, FaultKind};
use super::machine::Machine;
use super::process::{Layout, Script, Step};

pub(super) struct Search {
    pub(super) random: Random,
    seen: BTreeSet<u128>,
}

impl Search {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random(seed), seen: BTreeSet::new() }
    }

    /// Each fault at each call of the script, with the operation that it hits.
    pub(super) fn faults(&mut self, from: &Machine, script: &Script) -> Vec<(Operation, Fault)> {
        let calls = from.run(script, None).map_or(Vec::new(), |(_, calls)| calls);
        let mut faults = Vec::new();
        for (call, operation) in calls.iter().map(|it| it.operation).enumerate() {
            for kind in [FaultKind::Kill, FaultKind::Error, FaultKind::NoSpace] {
                for _ in 0..variants(kind, operation) {
                    faults.push((operation, Fault { kind, call, seed: self.random.next() }));
                }
            }
        }
        faults
    }

    /// The states that this fault can leave for the next process, except those that were seen before.
    pub(super) fn new_states(
        &mut self,
        from: &Machine,
        script: &Script,
        fault: Option<Fault>,
    ) -> Vec<Machine> {
        let Some((machine, _)) = from.run(script, fault) else { return Vec::new() };
        if !self.seen.insert(machine.fingerprint()) {
            return Vec::new();
        }
        let mut futures = machine.futures(self.random.next());
        futures.retain(|it| self.seen.insert(it.fingerprint()));
        futures.push(machine);
        futures
    }

    pub(super) fn check(&mut self, from: &Machine, script: &Script, fault: Option<Fault>) {
        for machine in self.new_states(from, script, fault) {
            for sequel in sequels(&machine, script) {
                check_sequel(&machine, &sequel);
            }
        }
    }
}

/// How many results of a failed call are drawn. A sync of the directory keeps any subset of its changes.
fn variants(kind: FaultKind, operation: Operation) -> usize {
    match (kind, operation) {
        // A kill at the next change leaves the same, and a read needs no room.
        (FaultKind::Kill | FaultKind::NoSpace, _) if Operation::READ_ONLY.contains(&operation) => 0,
        (FaultKind::Error, Operation::SyncDirectory) => 8,
        (FaultKind::Error, Operation::Sync | Operation::Rename | Operation::Remove) => 2,
        _ => 1,
    }
}

/// The scripts of the next process in all groups. A short script shows what later files would hide, and a
/// long one what they would remove. On a full disk, a shared log goes on in the files that it finds.
fn sequels(machine: &Machine, script: &Script) -> Vec<Script> {
    use Step::*;
    let groups = BTreeSet::from_iter(machine.models.keys().chain(&script.groups).copied());
    let sequel = |steps: &[Step], starts_full| Script {
        groups: Vec::from_iter(groups.clone()),
        steps: steps.to_vec(),
        starts_full,
        ..script.clone()
    };
    let long = [Truncate, AppendLong, AppendLong, Compact, AppendLong, Compact, Vote];
    let mut sequels = vec![sequel(&[Append], false), sequel(&long, false)];
    sequels.extend((script.layout == Layout::Shared).then(|| sequel(&[Append], true)));
    sequels
}

/// Runs the sequel, cuts the power, and starts twice: a start may also spoil what it has found.
pub(super) fn check_sequel(machine: &Machine, sequel: &Script) -> Option<()> {
    let restart = |step| Script { steps: vec![step], starts_full: false, ..sequel.clone() };
    let machine = machine.run(sequel, None)?.0.after_power_cut();
    let machine = machine.run(&restart(Step::Append), None)?.0;
    machine.run(&restart(Step::Open), None).map(drop)
}
