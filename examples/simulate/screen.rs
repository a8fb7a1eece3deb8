//! The output of a campaign: progress while it runs, a table at the end.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use raft_sim::campaign::{self, Campaign, Failure, Outcome};
use raft_sim::simulation::{Report, Section};

use crate::out;
use crate::record::Record;

/// The interval between progress lines if there is no terminal for a bar.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between updates of the bar.
const BAR_INTERVAL: Duration = Duration::from_millis(100);
/// How many failed seeds are printed with their reason.
pub(crate) const FAILURES_SHOWN: usize = 20;

/// The progress of a campaign: a bar on a terminal, otherwise a line from time to time.
pub(crate) struct Progress {
    bar: ProgressBar,
    started: Instant,
    /// When the progress is shown again.
    next: Mutex<Instant>,
    seeds: u64,
}

impl Progress {
    pub(crate) fn new(campaign: &Campaign) -> Self {
        let bar = if std::io::stderr().is_terminal() {
            ProgressBar::new(campaign.seeds)
        } else {
            ProgressBar::hidden()
        };
        let style = ProgressStyle::with_template(
            "{bar:40.cyan} {human_pos} of {human_len} seeds, {elapsed} gone, {eta} to go\n{msg}",
        );
        bar.set_style(style.expect("a template with parts that exist"));
        let started = Instant::now();
        let wait = if bar.is_hidden() { LINE_INTERVAL } else { BAR_INTERVAL };
        Self { bar, started, next: Mutex::new(started + wait), seeds: campaign.seeds }
    }

    /// Shows the progress. `before` is the result of the earlier pieces of the campaign.
    pub(crate) fn show(&self, before: &Outcome, now: campaign::Progress<'_>) {
        let mut next = self.next.lock().expect("nobody panics with it");
        if Instant::now() < *next {
            return;
        }
        let mut report = before.report.clone();
        report.add(now.report);
        let words = self.status_parts(&report, before.failures.len() + now.failed);
        let seeds = before.seeds + now.seeds;
        if self.bar.is_hidden() {
            *next = Instant::now() + LINE_INTERVAL;
            let percent = seeds as f64 * 100.0 / self.seeds as f64;
            let (done, all) = (format_thousands(seeds), format_thousands(self.seeds));
            out::eprint_line(format!(
                "{done} of {all} seeds ({percent:.0} %): {}",
                words.join(", ")
            ));
        } else {
            *next = Instant::now() + BAR_INTERVAL;
            self.bar.set_position(seeds);
            self.bar.set_message(words.join("\n"));
        }
    }

    fn status_parts(&self, report: &Report, failed: usize) -> Vec<String> {
        let per_second = report.events as f64 / self.started.elapsed().as_secs_f64();
        let mut words = vec![
            format!(
                "{} events ({} a second)",
                format_thousands(report.events),
                format_thousands(per_second as u64)
            ),
            format!(
                "{}, {}, {}, {}, {}",
                pluralize(report.elections, "election", "elections"),
                pluralize(report.crashes, "crash", "crashes"),
                pluralize(report.partitions, "partition", "partitions"),
                pluralize(report.disk_faults(), "disk fault", "disk faults"),
                pluralize(report.changes_committed, "membership change", "membership changes"),
            ),
            format!("{} simulated", format_duration(report.simulated)),
        ];
        if failed > 0 {
            words.push(pluralize(failed as u64, "SEED FAILED", "SEEDS FAILED"));
        }
        words
    }

    /// Prints a line without disturbing the bar.
    pub(crate) fn print_line(&self, text: &str) {
        self.bar.suspend(|| out::eprint_line(text));
    }

    pub(crate) fn finish(self) {
        self.bar.finish_and_clear();
    }
}

/// Prints the sum of all records as a table.
pub(crate) fn print_totals(records: &[Record]) {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, count) in records.iter().flat_map(|record| &record.counts) {
        *counts.entry(name).or_default() += count;
    }
    let events = counts.get("events").copied().unwrap_or(0);
    let simulated = counts.remove(SIMULATED).unwrap_or(0);
    for Section { name: about, counts: names } in Report::sections() {
        let taken = names.into_iter().filter_map(|(name, _)| {
            let count = counts.remove(name.as_str())?;
            Some((name, count))
        });
        print_columns(about, &taken.collect::<Vec<_>>());
    }
    // Counts that only older versions had.
    let rest = counts.into_iter().map(|(name, count)| (name.to_owned(), count));
    print_columns("no longer counted", &rest.collect::<Vec<_>>());
    let seeds: u64 = records.iter().map(|record| record.seeds).sum();
    let seconds: f64 = records.iter().map(|record| record.seconds).sum();
    let cores: f64 = records.iter().map(|record| record.seconds * record.threads as f64).sum();
    out::print_line(format!(
        "\n{}, {} simulated in {}: {} events a second on each core",
        pluralize(seeds, "seed", "seeds"),
        format_duration(Duration::from_secs(simulated)),
        format_duration(Duration::from_secs_f64(seconds)),
        format_thousands((events as f64 / cores.max(1e-9)) as u64)
    ));
}

/// Prints which seeds failed.
pub(crate) fn print_verdict(record: &Record) {
    let failed = record.failed_count();
    let text = match failed {
        0 => "none failed".to_owned(),
        _ => {
            format!("{} FAILED: {}", format_thousands(failed), format_seeds(&record.failed, failed))
        }
    };
    out::print_line(text);
}

/// `3, 7 and 31 more`.
pub(crate) fn format_seeds(named: &[u64], all: u64) -> String {
    let shown: Vec<String> = named.iter().take(FAILURES_SHOWN).map(u64::to_string).collect();
    let more = all.saturating_sub(shown.len() as u64);
    let text = shown.join(", ");
    if more == 0 { text } else { format!("{text} and {} more", format_thousands(more)) }
}

/// The name of the simulated time in a report.
const SIMULATED: &str = "simulated seconds";
/// The prefix of faults at chosen moments; the title of their section has the same meaning.
const STRIKES: &str = "strikes as ";
/// The maximum width of a table.
const WIDTH: usize = 120;

/// Prints a table whose rows run down the first column, then down the next.
fn print_columns(about: &str, rows: &[(String, u64)]) {
    if rows.is_empty() {
        return;
    }
    out::print_line(format!("\n{about}"));
    for line in layout_columns(rows) {
        out::print_line(line);
    }
}

fn layout_columns(rows: &[(String, u64)]) -> Vec<String> {
    let rows: Vec<(&str, String)> = rows
        .iter()
        .map(|(name, count)| (name.trim_prefix(STRIKES), format_thousands(*count)))
        .collect();
    let longest = |of: &dyn Fn(&(&str, String)) -> usize| rows.iter().map(of).max().unwrap_or(0);
    let (names, counts) = (longest(&|row| row.0.len()), longest(&|row| row.1.len()).max(9));
    let height = rows.len().div_ceil((WIDTH / (names + counts + 3)).max(1)).max(1);
    let line = |place| {
        let cells = rows.iter().skip(place).step_by(height);
        let cells = cells.map(|(name, count)| format!("{count:>counts$} {name:<names$}  "));
        cells.collect::<String>().trim_end().to_owned()
    };
    (0..height).map(line).collect()
}

/// Prints the names of all counts, with their meanings.
pub(crate) fn print_counter_legend() {
    for Section { name: about, counts } in Report::sections() {
        out::print_line(format!("\n{about}"));
        for (name, about) in counts {
            let name = name.trim_prefix(STRIKES).to_owned();
            out::print_line(format!("  {name:<46} {about}").trim_end());
        }
    }
}

pub(crate) fn print_report(seed: u64, report: &Report) {
    out::print_line(format!("seed {seed} survives, digest {:032x}", report.digest));
    let counts: BTreeMap<String, u64> = report.counts().into_iter().collect();
    for Section { name: about, counts: names } in Report::sections() {
        let of = |(name, _): (String, _)| (counts.get(&name).copied().unwrap_or(0), name);
        let happened = names.into_iter().map(of).filter(|(count, _)| *count > 0);
        print_columns(about, &happened.map(|(count, name)| (name, count)).collect::<Vec<_>>());
    }
}

pub(crate) fn print_failure(failure: &Failure, events: u64) {
    let Failure { seed, broken } = failure;
    out::print_line(format!("\nseed {seed} FAILED: {broken}"));
    out::print_line(format!("  its story: {}", replay_command(*seed, events)));
}

/// The command that runs a single seed and prints its whole story.
pub(crate) fn replay_command(seed: u64, events: u64) -> String {
    format!("cargo simulate --seed {seed} --events {events} --trace")
}

/// `1 seed`, `1,234 seeds`.
pub(crate) fn pluralize(number: u64, one: &str, many: &str) -> String {
    format!("{} {}", format_thousands(number), if number == 1 { one } else { many })
}

/// `1,234,567`.
pub(crate) fn format_thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `3.2 years`, `5.1 days`, `7.0 hours`.
fn format_duration(time: Duration) -> String {
    const HOUR: f64 = 3_600.0;
    let seconds = time.as_secs_f64();
    let units = [
        (HOUR * 24.0 * 365.25, "years"),
        (HOUR * 24.0, "days"),
        (HOUR, "hours"),
        (60.0, "minutes"),
    ];
    let small = if seconds >= 1.0 { (1.0, "seconds") } else { (0.001, "ms") };
    let (unit, name) = units.into_iter().find(|(unit, _)| seconds >= *unit).unwrap_or(small);
    format!("{:.1} {name}", seconds / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_lists_and_counts_show_totals() {
        assert_eq!(format_seeds(&[3, 7], 2), "3, 7");
        assert_eq!(format_seeds(&[3, 7], 33), "3, 7 and 31 more");
        assert_eq!(pluralize(1, "seed", "seeds"), "1 seed");
        assert_eq!(pluralize(1_000, "seed", "seeds"), "1,000 seeds");
    }

    #[test]
    fn table_fits_width_and_keeps_all_rows() {
        let rows: Vec<(String, u64)> = Report::default().counts();
        let lines = layout_columns(&rows);
        assert!(lines.iter().all(|line| line.len() <= WIDTH), "{lines:#?}");
        let numbers = lines.iter().flat_map(|line| line.split(' ')).filter(|word| *word == "0");
        assert_eq!(numbers.count(), rows.len());
    }

    #[test]
    fn numbers_and_durations_are_human_readable() {
        let of = [0, 999, 1_000, 1_234_567].map(format_thousands);
        assert_eq!(of, ["0", "999", "1,000", "1,234,567"]);
        let of = [3, 90, 7_200, 86_400 * 3, 86_400 * 3_653]
            .map(|it| format_duration(Duration::from_secs(it)));
        assert_eq!(of, ["3.0 seconds", "1.5 minutes", "2.0 hours", "3.0 days", "10.0 years"]);
    }
}
