//! The seed runner of all random tests, and the only reader of its three variables:
//!
//! | variable | meaning |
//! |---|---|
//! | `SEEDS` | how many seeds run |
//! | `FIRST_SEED` | the seed at which they start, by default 1 |
//! | `SEED` | replays this seed alone |

#[cfg(test)]
mod tests;

use std::io::Write as _;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Mutex;
use std::thread;

/// The report has a command for so many failures, and only the seeds of the others.
const REPLAYS_SHOWN: usize = 20;

/// Runs the first `count` seeds, or those that the variables choose, on all processors. What a seed
/// does may depend on the size of the suite, but not on the variables: otherwise it would not replay.
///
/// # Panics
///
/// After the last seed, if any has panicked. At once, if the variables choose no seed.
pub fn run_seeds(count: u64, run: impl Fn(u64) + Sync) {
    let seeds = Variables::read().choose(count).unwrap_or_else(|why| panic!("{why}"));
    let failed = failed_seeds(seeds.clone(), &run);
    let report = report(&seeds, &failed);
    assert!(failed.is_empty(), "{report}");
    if has_default_seeds() {
        eprintln!("{report}");
    } else {
        // The harness would hide the output of `eprintln!` for a test that passes.
        let _nobody_reads_it = std::io::stderr().write_all(format!("{report}\n").as_bytes());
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
    // With the test's name, for their panics and for `replay_command`.
    let named = || test_name().into_iter().fold(thread::Builder::new(), thread::Builder::name);
    let run_to_end = |seed| {
        run(seed);
        assert!(!thread::panicking(), "a simulated thread hangs in a destructor");
    };
    let fails = |&seed: &u64| {
        // On a new thread, so that no seed leaves state for the next, whose replay would lack it.
        let has_failed = thread::scope(|scope| {
            let runner = named().spawn_scoped(scope, || run_to_end(seed));
            runner.expect("a test can start threads").join().is_err()
        });
        if has_failed {
            eprintln!("seed {seed} has failed");
        }
        has_failed
    };
    let work = || std::iter::from_fn(next).filter(fails).collect::<Vec<_>>();
    let mut failed = thread::scope(|scope| {
        let spawn = |_| named().spawn_scoped(scope, work).expect("a test can start threads");
        let others: Vec<_> = (1..workers).map(spawn).collect();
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
    let cargo = if crate::is_full() { "campaign" } else { "test" };
    let arguments = harness_arguments(test_name(), std::env::args().skip(1), crate::is_full());
    format!("SEED={seed} cargo {cargo} {} -- {arguments}", target_of(&program))
}

/// The standard harness names each thread after its test. Other harnesses don't.
fn test_name() -> Option<String> {
    thread::current().name().filter(|&name| name != "main").map(str::to_owned)
}

/// Without the test's name, the arguments of this run select it again.
fn harness_arguments(
    test: Option<String>,
    given: impl Iterator<Item = String>,
    is_full: bool,
) -> String {
    let mut arguments: Vec<_> = match test {
        Some(test) => {
            let size = is_full.then(|| "--include-ignored".into());
            ["--exact".into(), test].into_iter().chain(size).collect()
        }
        None => given.filter(|argument| argument != "--nocapture").collect(),
    };
    arguments.push("--nocapture".into());
    arguments.join(" ")
}

/// The option by which cargo selects this test program.
fn target_of(program: &Path) -> String {
    // A library and a test program can have one name. The compiler's list of the sources, which
    // stands beside the program, begins with the root of the crate.
    let sources = std::fs::read_to_string(program.with_extension("d")).unwrap_or_default();
    if sources.split_once(".rs").is_some_and(|(root, _)| root.ends_with("/lib")) {
        return "--lib".into();
    }
    let file = program.file_stem().unwrap_or_default().to_string_lossy();
    format!("--test {}", file.rsplit_once('-').map_or(&*file, |(name, _hash)| name))
}
