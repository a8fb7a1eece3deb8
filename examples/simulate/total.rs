//! Adds up all records of a file. The same seeds of the same code count only once, because they
//! prove nothing new.

use std::collections::BTreeSet;
use std::path::Path;

use crate::record::{self, Record};
use crate::{out, screen};

/// Prints the sum of all records. Returns whether all seeds survived.
pub(crate) fn print_total(file: &Path) -> Result<bool, String> {
    let (records, warnings) = record::read(file)?;
    for warning in warnings {
        out::eprint_line(format!("warning: {warning}"));
    }
    let Deduplicated { counted, again, twice } = deduplicate(&records);
    screen::print_totals(&counted);
    if again > 0 {
        let lines = screen::pluralize(again, "line", "lines");
        out::print_line(format!(
            "{lines} of seeds that the same code had run before: counted once"
        ));
    }
    for line in twice {
        out::eprint_line(format!("warning: {line}"));
    }
    // Includes records that do not count again: a seed may have failed only in one of them.
    let failed: Vec<&Record> = records.iter().filter(|it| it.failed_count() > 0).collect();
    for record in &failed {
        let commit = record.commit.as_deref().unwrap_or("unknown code");
        let (first, last) = seed_range(record);
        out::print_line(format!(
            "FAILED: {} of the seeds {first} to {last} of {commit}, {} events: {}",
            screen::format_thousands(record.failed_count()),
            screen::format_thousands(record.events_per_seed),
            screen::format_seeds(&record.failed, record.failed_count())
        ));
    }
    if failed.is_empty() {
        out::print_line("none failed");
    }
    Ok(failed.is_empty())
}

struct Deduplicated {
    /// The records that count.
    counted: Vec<Record>,
    /// How many records do not count, because other records have all their seeds.
    again: u64,
    /// Descriptions of seeds that count twice, because their records also have other seeds.
    twice: Vec<String>,
}

/// Larger records come first, so that the records within them are recognized.
fn deduplicate(records: &[Record]) -> Deduplicated {
    let mut order: Vec<usize> = (0..records.len()).collect();
    order.sort_by_key(|&place| std::cmp::Reverse(records[place].seeds));
    let mut counts = BTreeSet::new();
    let mut all = Deduplicated { counted: Vec::new(), again: 0, twice: Vec::new() };
    for place in order {
        let record = &records[place];
        let known =
            record.commit.as_ref().filter(|it| !it.ends_with("-dirty") && !it.ends_with('+'));
        let same_code = |other: &Record| {
            known.is_some()
                && other.commit.as_ref() == known
                && other.events_per_seed == record.events_per_seed
        };
        let others = counts.iter().map(|&other: &usize| &records[other]);
        let mut overlaps: Vec<(u64, u64)> = others
            .filter(|it| same_code(it) && it.seeds > 0)
            .filter_map(|it| overlap(it, record))
            .collect();
        overlaps.sort_unstable();
        let overlaps = merge_ranges(&overlaps);
        if record.seeds > 0 && overlaps == [seed_range(record)] {
            all.again += 1;
            continue;
        }
        let commit = record.commit.as_deref().unwrap_or_default();
        all.twice.extend(overlaps.iter().map(|&(first, last)| {
            format!("the seeds {first} to {last} of {commit} are in two campaigns, and count twice")
        }));
        counts.insert(place);
    }
    all.counted = counts.into_iter().map(|place| records[place].clone()).collect();
    all
}

/// The first and the last seed of a record.
fn seed_range(record: &Record) -> (u64, u64) {
    (record.first_seed, record.first_seed.saturating_add(record.seeds.saturating_sub(1)))
}

fn overlap(one: &Record, other: &Record) -> Option<(u64, u64)> {
    let (one, other) = (seed_range(one), seed_range(other));
    let both = (one.0.max(other.0), one.1.min(other.1));
    (both.0 <= both.1).then_some(both)
}

/// Merges ranges that touch; they must be sorted.
fn merge_ranges(ranges: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut merged: Vec<(u64, u64)> = Vec::new();
    for &(first, last) in ranges {
        match merged.last_mut() {
            Some(before) if first <= before.1.saturating_add(1) => before.1 = before.1.max(last),
            _ => merged.push((first, last)),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::sample_record;

    fn dedup_summary(records: &[Record]) -> (Vec<u64>, u64, usize) {
        let Deduplicated { counted, again, twice } = deduplicate(records);
        (counted.iter().map(|it| it.first_seed).collect(), again, twice.len())
    }

    #[test]
    fn duplicate_seeds_count_once() {
        let all = sample_record(1, 100, 0);
        // The same record again, a part of it, and two halves with a later record across both.
        assert_eq!(dedup_summary(&[all.clone(), all.clone()]), (vec![1], 1, 0));
        assert_eq!(dedup_summary(&[sample_record(21, 10, 0), all.clone()]), (vec![1], 1, 0));
        let pieces = [sample_record(1, 60, 0), sample_record(61, 60, 0), sample_record(50, 20, 0)];
        assert_eq!(dedup_summary(&pieces), (vec![1, 61], 1, 0));
        // Only some seeds are the same, which is reported.
        assert_eq!(dedup_summary(&[all.clone(), sample_record(91, 20, 0)]), (vec![1, 91], 0, 1));
        // Other code, or unknown code.
        let other = Record { commit: Some("def".to_owned()), ..all.clone() };
        assert_eq!(dedup_summary(&[all.clone(), other]), (vec![1, 1], 0, 0));
        let dirty = Record { commit: Some("abc-dirty".to_owned()), ..all.clone() };
        assert_eq!(dedup_summary(&[dirty.clone(), dirty]), (vec![1, 1], 0, 0));
        let longer = Record { events_per_seed: 11, ..all.clone() };
        assert_eq!(dedup_summary(&[all, longer]), (vec![1, 1], 0, 0));
    }

    #[test]
    fn one_failed_record_fails_total() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("results.jsonl");
        record::append(&file, &mut vec![sample_record(1, 10, 0)]).unwrap();
        assert_eq!(print_total(&file), Ok(true));
        record::append(&file, &mut vec![sample_record(1, 10, 1)]).unwrap();
        assert_eq!(print_total(&file), Ok(false));
        assert!(print_total(&directory.path().join("nothing")).is_err());
    }
}
