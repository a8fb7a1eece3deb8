//! The seed runner of all random tests, and the only reader of its three variables:
//!
//! | variable | meaning |
//! |---|---|
//! | `SEEDS` | how many seeds run |
//! | `FIRST_SEED` | the seed at which they start, by default 1 |
//! | `SEED` | replays this seed alone |

use std::io::Write as _;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::thread;

/// The report has a command for so many failures, and only the seeds of the others.
const REPLAYS_SHOWN: usize = 20;

/// Runs the first `count` seeds, or those that the variables choose, on all processors.
///
/// # Panics
///
/// After the last seed, if any has panicked. At once, if the variables choose no seed.
pub fn run_seeds(count: u64, run: impl Fn(u64) + Sync) {
    let seeds = Variables::read().choose(count).unwrap_or_else(|why| panic!("{why}"));
    let failed = failed_seeds(seeds.clone(), &run);
    let report = report(&seeds, &failed);
    assert!(failed.is_empty(), "{report}");
    if !has_default_seeds() {
        // The harness would hide the output of `eprintln!` for a test that passes.
        let _nobody_reads_it = writeln!(std::io::stderr(), "{report}");
    }
}

/// The seed in `SEED`. A replay may print its whole trace.
#[must_use]
pub fn replayed_seed() -> Option<u64> {
    Variables::read().seed
}

/// Whether no variable chooses the seeds. Only then may a test assert that its runs have reached
/// rare events: other seeds can miss these without any bug.
#[must_use]
pub fn has_default_seeds() -> bool {
    Variables::read() == Variables::default()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Variables {
    seed: Option<u64>,
    first_seed: Option<u64>,
    seeds: Option<u64>,
}

impl Variables {
    fn read() -> Self {
        let [seed, first_seed, seeds] = ["SEED", "FIRST_SEED", "SEEDS"].map(|name| {
            let value = std::env::var_os(name)?;
            let number = value.to_str().and_then(|text| text.parse().ok());
            Some(number.unwrap_or_else(|| panic!("{name}={value:?} is not a whole number")))
        });
        Self { seed, first_seed, seeds }
    }

    fn choose(self, default_count: u64) -> Result<RangeInclusive<u64>, String> {
        if let Some(seed) = self.seed {
            return match self.first_seed.or(self.seeds) {
                Some(_) => Err("SEED replays one seed: unset FIRST_SEED and SEEDS".into()),
                None => Ok(seed..=seed),
            };
        }
        let (first, count) = (self.first_seed.unwrap_or(1), self.seeds.unwrap_or(default_count));
        let further = count.checked_sub(1).ok_or("SEEDS=0 would test nothing")?;
        match first.checked_add(further) {
            Some(last) => Ok(first..=last),
            None => Err(format!("{count} seeds from {first} pass the highest, {}", u64::MAX)),
        }
    }
}

fn failed_seeds(seeds: RangeInclusive<u64>, run: &(impl Fn(u64) + Sync)) -> Vec<u64> {
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let workers = seeds.clone().take(processors).count();
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().expect("no seed runs under the lock").next();
    let fails = |&seed: &u64| {
        let has_failed = catch_unwind(AssertUnwindSafe(|| run(seed))).is_err();
        if has_failed {
            eprintln!("seed {seed} has failed");
        }
        has_failed
    };
    let work = || std::iter::from_fn(next).filter(fails).collect::<Vec<_>>();
    let mut failed = thread::scope(|scope| {
        let others: Vec<_> = (1..workers).map(|_| scope.spawn(work)).collect();
        let mut failed = work();
        for other in others {
            failed.extend(other.join().expect("its panics are caught"));
        }
        failed
    });
    failed.sort_unstable();
    failed
}

/// `.ci/campaign` reads these lines.
fn report(seeds: &RangeInclusive<u64>, failed: &[u64]) -> String {
    let (first, count) = (seeds.start(), seeds.end() - seeds.start() + 1);
    let mut lines = vec![format!("seeds: {count} ran from {first}, {} failed", failed.len())];
    let (shown, others) = failed.split_at(failed.len().min(REPLAYS_SHOWN));
    lines.extend(shown.iter().map(|&seed| format!("replay: {}", replay_command(seed))));
    if !others.is_empty() {
        lines.push(format!("also failed: {others:?}"));
    }
    lines.join("\n")
}

/// The command that runs the calling test with this seed alone, at the same size.
#[must_use]
pub fn replay_command(seed: u64) -> String {
    let program = std::env::current_exe().expect("a test knows its program");
    let file = program.file_stem().unwrap_or_default().to_string_lossy();
    let program = file.rsplit_once('-').map_or(&*file, |(name, _hash)| name);
    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default().replace('-', "_");
    let target = if program == package { "--lib".into() } else { format!("--test {program}") };
    // The harness names each thread after its test.
    let thread = thread::current();
    let test = thread.name().unwrap_or_default();
    let (cargo, size) = match crate::is_full() {
        true => ("campaign", " --include-ignored"),
        false => ("test", ""),
    };
    format!("SEED={seed} cargo {cargo} {target} -- --exact {test}{size} --nocapture")
}
