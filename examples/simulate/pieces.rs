//! Runs a campaign in pieces, and saves each to a file when it is done, so that a kill loses
//! little.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_sim::campaign::{Campaign, Outcome};
use raft_sim::simulation::Report;

use crate::interrupt::{EXIT_CODE, Interrupt};
use crate::record::{self, Record};
use crate::{exit_code, out, run, screen};

/// How often the finished part is appended.
const PIECE: Duration = Duration::from_mins(2);

/// Runs a campaign, with progress, and prints the result.
pub(crate) fn run(campaign: &Campaign, file: Option<&Path>) -> Result<ExitCode, String> {
    if let Some(file) = file {
        record::check_appendable(file)?; // Report an unusable file now, not after hours.
    }
    let piece_max = if file.is_some() { PIECE } else { Duration::MAX };
    let interrupt = Interrupt::install(&campaign.stop);
    let (outcome, unsaved) = run_with_checkpoints(campaign, file, piece_max);
    interrupt.exit_on_next();
    let record = Record::new(campaign, &outcome);
    screen::print_totals(std::slice::from_ref(&record));
    screen::print_verdict(&record);
    for failure in outcome.failures.iter().take(screen::FAILURES_SHOWN) {
        screen::print_failure(failure, campaign.events);
    }
    if let Some(more) = outcome.failures.len().checked_sub(screen::FAILURES_SHOWN + 1) {
        out::print_line(format!("and {} more", more + 1));
    }
    if interrupt.was_pressed() {
        let left = campaign.seeds - outcome.seeds;
        out::print_line(format!(
            "interrupted: {} not run",
            screen::pluralize(left, "seed was", "seeds were")
        ));
    } else if let Some(first) = outcome.failures.first() {
        run::print_shrunk_trace(first.seed, campaign.events, Some(&first.broken));
    }
    if let Some(error) = unsaved {
        return Err(format!("not appended: {error}"));
    }
    let interrupted = interrupt.was_pressed() && outcome.failures.is_empty();
    Ok(if interrupted { ExitCode::from(EXIT_CODE) } else { exit_code(outcome.failures.is_empty()) })
}

/// Runs the whole campaign. Also returns the error if the last pieces could not be appended.
fn run_with_checkpoints(
    campaign: &Campaign,
    file: Option<&Path>,
    piece_max: Duration,
) -> (Outcome, Option<String>) {
    let progress = screen::Progress::new(campaign);
    let (report, failures) = (Report::default(), Vec::new());
    let mut all = Outcome { seeds: 0, report, failures, elapsed: Duration::ZERO };
    let mut unsaved: Vec<Record> = Vec::new();
    let mut error = None;
    while all.seeds < campaign.seeds && !campaign.stop.load(Ordering::Relaxed) {
        let piece = Campaign {
            first_seed: campaign.first_seed + all.seeds,
            seeds: campaign.seeds - all.seeds,
            // Each piece has its own flag: the end of a piece is not the end of the campaign.
            stop: Arc::default(),
            ..campaign.clone()
        };
        let started = Instant::now();
        let outcome = piece.run(run::run, |now| {
            let over = started.elapsed() >= piece_max || campaign.stop.load(Ordering::Relaxed);
            piece.stop.fetch_or(over, Ordering::Relaxed);
            progress.show(&all, now);
        });
        let failed = !outcome.failures.is_empty();
        if let Some(file) = file
            && outcome.seeds > 0
        {
            unsaved.push(Record::new(&piece, &outcome));
            error = record::append(file, &mut unsaved).err();
            if let Some(error) = &error {
                progress.print_line(&format!("not appended yet: {error}"));
            }
        }
        all.add(outcome);
        if failed && campaign.stop_at_first {
            break;
        }
    }
    progress.finish();
    (all, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "slow: left to the gate"]
    fn checkpointed_campaign_matches_single_run() {
        let directory = tempfile::tempdir().expect("a directory for a moment");
        let file = directory.path().join("results.jsonl");
        let campaign = Campaign { threads: 2, ..Campaign::new(5, 6, 50) };
        let (outcome, error) = run_with_checkpoints(&campaign, Some(&file), Duration::ZERO);
        assert_eq!((outcome.seeds, error), (6, None));
        let (records, warnings) = record::read(&file).expect("what was appended");
        assert!(records.len() > 1 && warnings.is_empty(), "{} pieces", records.len());
        let mut next = 5;
        for record in &records {
            assert_eq!(record.first_seed, next);
            next += record.seeds;
        }
        assert_eq!(next, 11);
        let events: u64 = records.iter().map(|record| record.counts["events"]).sum();
        let (whole, _) = run_with_checkpoints(&campaign, None, Duration::MAX);
        assert_eq!(events, whole.report.events);
        assert_eq!(outcome.report, whole.report);
    }

    #[test]
    fn stop_flag_cancels_remaining_seeds() {
        let campaign = Campaign { threads: 1, ..Campaign::new(1, 1_000, 50) };
        campaign.stop.store(true, Ordering::Relaxed);
        let (outcome, _) = run_with_checkpoints(&campaign, None, Duration::MAX);
        assert_eq!(outcome.seeds, 0);
    }
}
