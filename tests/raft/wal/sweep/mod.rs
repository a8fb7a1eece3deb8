//! Whichever disk call fails, and wherever the process is killed, every log opens again with all that it
//! has acknowledged, also after further writes and a power cut.

mod faulty_disk;
mod machine;
mod model;
mod process;
mod regressions;
mod scenarios;
mod search;
mod threads;

use test_size::{is_full, quick_or_full, run_seeds};
use wal_tests::Random;

use scenarios::Scenario;
use search::Search;

/// A seed decides the order of the threads, and what the failed calls leave. The quick suite tries one
/// fault in some of the scenarios.
#[test]
fn one_fault_at_any_call_loses_nothing_acknowledged() {
    run_seeds(quick_or_full(1, 2), |seed| {
        for Scenario { name, machine, script } in scenarios::ALL.iter().step_by(quick_or_full(5, 1))
        {
            let (machine, mut search) = (machine.named(name, seed), Search::new(seed));
            let mut faults = search.faults(&machine, script);
            if !is_full() {
                faults = vec![*draw(&mut search.random, &faults)];
            }
            for (_, fault) in faults {
                search.check(&machine, script, Some(fault));
            }
            search.check(&machine, script, None);
        }
    });
}

/// The script runs twice, each time with a fault. A seed draws some first faults, and for each a slice
/// of the second ones.
#[test]
fn two_faults_in_a_row_lose_nothing_acknowledged() {
    let (firsts, seconds) = quick_or_full((1, 1), (16, 24));
    run_seeds(1, |seed| {
        let mut random = Random(seed);
        for _ in 0..firsts {
            let Scenario { name, machine, script } = draw(&mut random, &scenarios::ALL);
            let (machine, mut search) =
                (machine.named(name, random.next()), Search::new(random.next()));
            let first = draw(&mut random, &search.faults(&machine, script)).1;
            let states = search.new_states(&machine, script, Some(first));
            // A power cut ends the doubt that a failed sync has left, so the plain restart counts more.
            let plain = states.last().filter(|_| random.one_in(2));
            let machine = plain.unwrap_or_else(|| draw(&mut random, &states));
            let faults = search.faults(machine, script);
            for _ in 0..seconds {
                search.check(machine, script, Some(draw(&mut random, &faults).1));
            }
        }
    });
}

fn draw<'a, T>(random: &mut Random, items: &'a [T]) -> &'a T {
    &items[random.below(items.len() as u64) as usize]
}
