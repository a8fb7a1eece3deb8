//! Shrinks a failing run: keeps only the interventions that the failure needs, and calms the
//! options. It also detects runs that are not deterministic.

mod unstable;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::campaign::{Broken, quietly};
use crate::simulation::{Options, Plan, Report, Watch};
pub use unstable::{Divergence, Nondeterminism};

/// The result of shrinking a run. Its `Display` is the text to print.
#[derive(Clone, Debug)]
pub enum Shrinking {
    /// The run passes, and the caller reported no failure.
    Passes,
    /// The shrunk run.
    Small(Box<Shrunk>),
    /// Nondeterministic: the run ends differently each time, so it cannot be shrunk.
    Nondeterministic(Box<Nondeterminism>),
}

/// Minimized failing run.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The plan that repeats it.
    pub plan: Plan,
    /// How it fails: in the same place as the whole run, and with the same message except for
    /// numbers. This is the end of `lines`.
    pub broken: Broken,
    /// How many interventions the whole run had until it failed.
    pub before: usize,
    /// How many interventions are left.
    pub after: usize,
    /// How many runs the shrinking took.
    pub runs: usize,
    /// Trace of the run: a line for everything that happens.
    pub lines: Vec<String>,
}

struct Shrinker<'a, R> {
    run: &'a R,
    /// The place of the failure, and its message without numbers: one place may have many reasons.
    reason: (String, String),
    runs_left: usize,
    runs: usize,
    /// The smallest plan that still fails, and its interventions in order.
    plan: Plan,
    interventions: Vec<u64>,
    broken: Broken,
}

/// Shrinks a run that fails, with at most `runs_max` other runs. `told` is the earlier failure, if
/// it is known, for example from a [`Failure`](crate::campaign::Failure) of a campaign. If the run
/// now ends differently, or two runs differ, the result says so and nothing is shrunk.
pub fn shrink<R>(run: &R, plan: &Plan, told: Option<&Broken>, runs_max: usize) -> Shrinking
where
    R: Fn(&Plan, Watch) -> Report,
{
    let unstable =
        |endings| Shrinking::Nondeterministic(Box::new(Nondeterminism::new(run, plan, endings)));
    let first = run_to_failure(run, plan);
    let ending = first.as_ref().map(|(broken, _)| broken);
    if told.is_some() && told != ending {
        return unstable(vec![told.cloned(), ending.cloned()]);
    }
    let Some((broken, interventions)) = first else { return Shrinking::Passes };
    let again = run_to_failure(run, plan);
    if again.as_ref().is_none_or(|again| again.0 != broken || again.1 != interventions) {
        return unstable(vec![Some(broken), again.map(|(broken, _)| broken)]);
    }
    let before = interventions.len();
    let mut shrinker = Shrinker {
        run,
        reason: failure_signature(&broken),
        runs_left: runs_max,
        runs: 0,
        plan: plan.clone(),
        interventions,
        broken,
    };
    // Calmer options come first because they make all later runs faster. The second round may need
    // even less.
    for _ in 0..2 {
        shrinker.shorten_run();
        shrinker.minimize_injected_faults();
        shrinker.simplify_options();
    }
    let Shrinker { plan: small, broken, interventions, runs, .. } = shrinker;
    let (ending, lines) = run_with_trace(run, &small);
    if ending.as_ref() != Some(&broken) {
        let endings = vec![Some(broken), ending];
        return Shrinking::Nondeterministic(Box::new(Nondeterminism::new(run, &small, endings)));
    }
    let after = interventions.len();
    Shrinking::Small(Box::new(Shrunk { plan: small, broken, before, after, runs, lines }))
}

/// Runs a plan and returns its failure, if any, and its trace.
fn run_with_trace<R>(run: &R, plan: &Plan) -> (Option<Broken>, Vec<String>)
where
    R: Fn(&Plan, Watch) -> Report,
{
    let lines = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&lines);
    let tell = move |line| told.lock().expect("nobody panics with it").push(line);
    let watch = Watch { lines: Some(Box::new(tell)), ..Watch::default() };
    let ending = quietly(|| run(plan, watch)).err();
    let lines = std::mem::take(&mut *lines.lock().expect("nobody panics with it"));
    (ending, lines)
}

fn failure_signature(broken: &Broken) -> (String, String) {
    let line = broken.message.lines().next().unwrap_or_default();
    // The text after the colon is the state of nodes, which differs between runs.
    let words = line.split(": Status").next().unwrap_or_default();
    (broken.place.clone(), words.chars().filter(|letter| !letter.is_ascii_digit()).collect())
}
/// Runs a plan and returns its failure and the interventions up to it. `None` if it does not fail.
fn run_to_failure<R>(run: &R, plan: &Plan) -> Option<(Broken, Vec<u64>)>
where
    R: Fn(&Plan, Watch) -> Report,
{
    let interventions = Arc::new(Mutex::new(Vec::new()));
    let watch = Watch { interventions: Some(Arc::clone(&interventions)), ..Watch::default() };
    let broken = quietly(|| run(plan, watch)).err()?;
    let interventions = std::mem::take(&mut *interventions.lock().expect("nobody panics with it"));
    Some((broken, interventions))
}

impl<R> Shrinker<'_, R>
where
    R: Fn(&Plan, Watch) -> Report,
{
    /// Accepts a plan if it fails for the same reason.
    fn accept_if_same_failure(&mut self, plan: Plan) -> bool {
        if self.runs_left == 0 {
            return false;
        }
        self.runs_left -= 1;
        self.runs += 1;
        match run_to_failure(self.run, &plan) {
            Some((broken, interventions)) if failure_signature(&broken) == self.reason => {
                (self.plan, self.broken, self.interventions) = (plan, broken, interventions);
                true
            }
            _ => false,
        }
    }

    /// Shortens the first phase: a run that fails in the second phase may fail with fewer events,
    /// too.
    fn shorten_run(&mut self) {
        for keep in [0, 1, 2, 3] {
            while self.plan.events > 1 {
                let events = self.plan.events * keep / 4;
                if !self.accept_if_same_failure(Plan { events, ..self.plan.clone() }) {
                    break;
                }
            }
        }
    }

    /// Leaves out half of the interventions, then a quarter, and so on, as long as the run still
    /// fails (Zeller's delta debugging).
    fn minimize_injected_faults(&mut self) {
        let mut size = self.interventions.len().div_ceil(2);
        while size > 0 && self.runs_left > 0 {
            let mut first = 0;
            while first < self.interventions.len() {
                let mut only: BTreeSet<u64> = self.interventions.iter().copied().collect();
                for one in self.interventions.iter().skip(first).take(size) {
                    only.remove(one);
                }
                // If the plan was accepted, the next interventions have moved to this place.
                if !self.accept_if_same_failure(Plan {
                    only: Some(Arc::new(only)),
                    ..self.plan.clone()
                }) {
                    first += size;
                }
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
    }

    fn simplify_options(&mut self) {
        let calmer: [fn(&mut Options); 8] = [
            |it| it.loss = 0.0,
            |it| it.duplication = 0.0,
            |it| it.lazy_poll = 0.0,
            |it| it.short_io = false,
            |it| it.delay_max = Duration::from_millis(1),
            |it| it.sync_max = Duration::from_millis(1),
            |it| it.size = it.size.min(3),
            |it| it.size = it.size.min(2),
        ];
        for calm in calmer {
            let now = self.plan.options.clone();
            let now = now.unwrap_or_else(|| Options::of_seed(self.plan.seed));
            let mut options = now.clone();
            calm(&mut options);
            if options != now {
                self.accept_if_same_failure(Plan { options: Some(options), ..self.plan.clone() });
            }
        }
    }
}

impl Shrunk {
    /// Summary, such as `2 of 31 interventions are left, found in 90 runs`.
    #[must_use]
    pub fn summary(&self) -> String {
        let Self { after, before, runs, .. } = self;
        let s = if *before == 1 { "" } else { "s" };
        let are = if *after == 1 { "is" } else { "are" };
        let runs_s = if *runs == 1 { "" } else { "s" };
        format!("{after} of {before} intervention{s} {are} left, found in {runs} run{runs_s}")
    }
}

impl fmt::Display for Shrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        write!(f, "\n{}\n\n{}", self.broken, self.summary())
    }
}

impl fmt::Display for Shrinking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passes => f.write_str("it does not fail"),
            Self::Small(small) => small.fmt(f),
            Self::Nondeterministic(unstable) => unstable.fmt(f),
        }
    }
}
