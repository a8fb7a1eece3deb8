//! The table by route: overload and slow readers for each route that a game or a visitor can call.
//!
//! Each row of the `list` gets a new cluster with its `data`. The `trials` send its `requests`, and
//! `watch` the rest of the service meanwhile.

use std::time::{Duration, Instant};

use clap::ValueEnum;
use clap::builder::PossibleValuesParser;
use service_bench::Failure;

use super::trials::RECOVERY_SECONDS_MAX;
use super::{System, name, start_cluster};
use list::{ROWS, Row, SEARCHES, Size};
use trials::{Ease, Overload, SlowReaders, Trials};
use watch::{Harm, Waits};

mod data;
mod list;
mod requests;
pub mod scenarios;
mod trials;
mod watch;

const OVERLOAD_COLUMNS: &str =
    "answer, kB | ms of the nodes for each | capacity | served | back, s";
const SLOW_COLUMNS: &str = "at | slow readers | quick readers served | their wait, ms";
const HARM_COLUMNS: &str = "cheap calls' wait, ms | their failed attempts | elections | \
    proxy, MiB | node, MiB | node's limit | ended";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Trial {
    /// Three times the capacity, with quick readers
    Quick,
    /// Slow readers of long answers, at the proxy
    Slow,
    /// The same, directly at a node
    SlowAtNode,
}

pub fn names() -> PossibleValuesParser {
    PossibleValuesParser::new(ROWS.iter().map(|row| row.name))
}

/// The lines for one number of threads.
#[derive(Default)]
struct Tables {
    overload: Vec<String>,
    slow: Vec<String>,
    costs: Vec<(&'static str, System, Duration)>,
}

/// Prints each line as it ends, and the tables for each number of threads. A row that cannot be
/// measured, or whose writes count wrongly, fails the command after the other rows.
pub async fn compare(options: &crate::Options) -> Result<(), Failure> {
    let chosen = options.trials.routes.as_deref().unwrap_or_default();
    let is_chosen = |row: &&Row| chosen.is_empty() || chosen.iter().any(|it| it == row.name);
    let mut failures = Vec::new();
    for &threads in &options.trials.threads {
        let (mut tables, mut systems) = (Tables::default(), options.trials.systems());
        println!("--threads {threads}");
        println!("| | | {OVERLOAD_COLUMNS} | {HARM_COLUMNS} |\n| | | {SLOW_COLUMNS} | … |");
        for row in ROWS.iter().filter(is_chosen) {
            for _ in 0..options.passes {
                for &system in &systems {
                    if let Err(error) = tables.run(options, row, system, threads).await {
                        failures.push(format!("{}, {}: {error}", row.name, name(&system)));
                        println!("FAILED: {}", failures[failures.len() - 1]);
                    }
                }
                systems.rotate_left(1);
            }
        }
        tables.print(threads, &options.trials.systems());
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ").into()) }
}

impl Tables {
    async fn run(
        &mut self,
        options: &crate::Options,
        row: &'static Row,
        system: System,
        threads: usize,
    ) -> Result<(), Failure> {
        let loads = &options.trials.loads;
        let is_chosen = |trial: &Trial| {
            (loads.is_empty() || loads.contains(trial))
                && (*trial == Trial::Quick || row.size == Size::Long)
        };
        let chosen: Vec<_> = Trial::value_variants().iter().copied().filter(is_chosen).collect();
        if chosen.is_empty() {
            return Ok(());
        }
        let (begin, limit) = (Instant::now(), row.data.memory_mib());
        let flags = [format!("--memory-max={limit}MiB")];
        let cluster = start_cluster(options, system, threads, &flags).await?;
        let mut trials = Trials::new(cluster, row, options.trials.route_seconds).await?;
        let ease = trials.at_ease().await?;
        self.costs.push((row.name, system, ease.cost));
        for trial in chosen {
            let (table, (cells, notes, harm)) = match trial {
                Trial::Quick => {
                    (&mut self.overload, overload_cells(ease, trials.overload(ease).await?))
                }
                Trial::Slow | Trial::SlowAtNode => {
                    let at_node = trial == Trial::SlowAtNode;
                    (&mut self.slow, slow_cells(at_node, trials.slow_readers(ease, at_node).await?))
                }
            };
            let line = format!(
                "| {} | {} | {cells} | {} |",
                row.name,
                name(&system),
                harm_cells(&harm, limit)
            );
            let seconds = begin.elapsed().as_secs();
            println!("{line}\n      at {seconds} s; {notes}; cheap calls {:?}", harm.cheap.errors);
            table.push(line);
        }
        trials.check_writes().await
    }

    fn print(&self, threads: usize, systems: &[System]) {
        for (title, columns, lines) in [
            ("three times the capacity", OVERLOAD_COLUMNS, &self.overload),
            ("slow readers", SLOW_COLUMNS, &self.slow),
        ] {
            if !lines.is_empty() {
                let columns = format!("{columns} | {HARM_COLUMNS}");
                println!("\n{title}, --threads {threads}; waits are the median and the worst\n");
                println!("| route | system | {columns} |");
                println!(
                    "|---|---|{}\n{}",
                    "--:|".repeat(columns.split('|').count()),
                    lines.join("\n")
                );
            }
        }
        println!();
        for system in systems {
            let [cyrillic, ascii] = SEARCHES.map(|row| {
                let costs = self.costs.iter().filter(|it| (it.0, it.1) == (row, *system));
                crate::report::median(costs.map(|it| it.2.as_secs_f64()))
            });
            let (ratio, system) = (cyrillic / ascii, name(system));
            if ratio.is_finite() {
                println!(
                    "{system}: a Cyrillic search costs the nodes {ratio:.1} times an ASCII one"
                );
            }
        }
    }
}

/// The cells of a trial, and what else explains them.
type Line = (String, String, Harm);

fn overload_cells(ease: Ease, overload: Overload) -> Line {
    let Overload { capacity, served, back, counts, processors, harm } = overload;
    let back = back.map_or_else(
        || format!("not in {RECOVERY_SECONDS_MAX}"),
        |time| format!("{:.0}", time.as_secs_f64()),
    );
    let (size, cost) = (ease.answer_bytes.div_ceil(1000), ease.cost.as_secs_f64() * 1000.0);
    let decimals = usize::from(capacity < 10.0);
    let notes = format!(
        "few connections {:.0}/s; load: lag {} ms, {processors:.2} processors, {} unsent; errors {:?}",
        ease.per_second,
        counts.lag.as_millis(),
        counts.unsent,
        counts.errors
    );
    (format!("{size} | {cost:.2} | {capacity:.decimals$} | {served:.2} | {back}"), notes, harm)
}

fn slow_cells(at_node: bool, SlowReaders { slow, quick, harm }: SlowReaders) -> Line {
    let (at, served) =
        (if at_node { "node" } else { "proxy" }, quick.successes as f64 / quick.calls as f64);
    let notes =
        format!("errors of slow readers {:?}; quick readers {:?}", slow.errors, quick.errors);
    (format!("{at} | {} | {served:.2} | {}", slow.calls, wait_cell(&quick)), notes, harm)
}

fn harm_cells(Harm { cheap, elections, proxy_mib, node_mib, ended }: &Harm, limit: u64) -> String {
    let (wait, failed) = (wait_cell(cheap), cheap.errors.values().sum::<u64>());
    let elections = elections.map_or_else(|| "no answer".into(), |count| count.to_string());
    let ended = ended.join(", ");
    format!("{wait} | {failed} | {elections} | {proxy_mib} | {node_mib} | {limit} | {ended}")
}

fn wait_cell(waits: &Waits) -> String {
    format!("{}, {}", waits.median.as_millis(), waits.worst.as_millis())
}
