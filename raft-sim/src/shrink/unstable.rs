//! Reports a run that is not deterministic: how runs of the same seed ended, and where two of them
//! diverge.

use std::fmt;

use super::run_with_trace;
use crate::campaign::Broken;
use crate::simulation::{Plan, Report, Watch};

/// How many common lines are shown before the point where two runs diverge.
const COMMON_LINES: usize = 5;

/// Nondeterminism: runs of one plan with different endings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nondeterminism {
    /// The seed of the runs.
    pub seed: u64,
    /// How some runs ended, in order; `None` is a run that did not fail.
    pub endings: Vec<Option<Broken>>,
    /// Divergence of the traces of two more runs, if there is one.
    pub divergence: Option<Divergence>,
}

/// Divergence: the point where two traces begin to differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The last common lines.
    pub common: Vec<String>,
    /// The next line of the first trace, unless it ends here.
    pub one: Option<String>,
    /// The next line of the second trace, unless it ends here.
    pub other: Option<String>,
}

impl Nondeterminism {
    /// Runs the plan twice more, to find where its traces diverge.
    pub(super) fn new<R>(run: &R, plan: &Plan, endings: Vec<Option<Broken>>) -> Self
    where
        R: Fn(&Plan, Watch) -> Report,
    {
        let ((_, one), (_, other)) = (run_with_trace(run, plan), run_with_trace(run, plan));
        let same = one.iter().zip(&other).take_while(|(one, other)| one == other).count();
        let parts = same < one.len() || same < other.len();
        let divergence = parts.then(|| Divergence {
            common: one[same.saturating_sub(COMMON_LINES)..same].to_vec(),
            one: one.get(same).cloned(),
            other: other.get(same).cloned(),
        });
        Self { seed: plan.seed, endings, divergence }
    }
}

impl fmt::Display for Nondeterminism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, endings, divergence } = self;
        writeln!(f, "seed {seed} is NOT DETERMINISTIC: it does not end the same each time.\n")?;
        for (number, ending) in (1..).zip(endings) {
            match ending {
                Some(broken) => {
                    let broken = broken.to_string().replace('\n', "\n         ");
                    writeln!(f, "  run {number}: {broken}")?;
                }
                None => writeln!(f, "  run {number}: does not fail")?,
            }
        }
        if let Some(Divergence { common, one, other }) = divergence {
            let end = || "(its story ends here)".to_owned();
            let (one, other) = (one.clone(), other.clone());
            writeln!(f, "\nTwo more runs were the same until here:\n")?;
            common.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
            writeln!(f, "- {}\n+ {}", one.unwrap_or_else(end), other.unwrap_or_else(end))?;
        }
        f.write_str(
            "\nA seed decides everything but what your state machine and your workload bring in: look for\n\
             the iteration of a HashMap, clocks, random numbers, addresses, threads and global state in\n\
             `apply`, `query`, `snapshot`, `restore`, `digest`, and in `next` of the workload. Nothing can\n\
             be made small, or replayed, before that is fixed.",
        )
    }
}
