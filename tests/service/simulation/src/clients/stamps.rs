//! The times and entity tags of rows, which the model cannot predict. A row keeps its time until a
//! write gives it a score, and so long it meets the condition of a correction.

use std::collections::BTreeMap;

use super::model::{Action, Answer, Condition, Player, Season};
use super::{Observation, Outcome, Record};

/// A row as an answer has shown it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) season: Option<Season>,
    pub(super) player: Player,
    pub(super) score: i64,
    pub(super) time_ms: Option<u64>,
    pub(super) tag: Option<String>,
}

pub(super) fn check_stamps(records: &[Record]) -> Result<(), (usize, String)> {
    let mut rows = BTreeMap::<_, Vec<_>>::new();
    for (number, record) in records.iter().enumerate() {
        let Outcome::Answered(_, seen) = &record.outcome else { continue };
        for it in &seen.stamps {
            let sightings = rows.entry((record.board, it.season, it.player)).or_default();
            sightings.extend(seen.index.map(|index| (index, number, it)));
        }
    }
    for ((board, _, player), mut sightings) in rows {
        sightings.sort_by_key(|it| it.0);
        let between = |from, to| {
            records.iter().filter(move |it| it.board == board && may_be_between(it, from, to))
        };
        for (&(from, first, old), &(to, number, new)) in
            sightings.iter().zip(sightings.iter().skip(1))
        {
            if old.time_ms != new.time_ms && !between(from, to).any(|it| may_score(it, player)) {
                return Err((number, format!("has {new:?}, but #{first} had {old:?}")));
            }
        }
        sightings.retain(|it| it.2.tag.is_some());
        for (&(from, first, old), &(to, number, new)) in
            sightings.iter().zip(sightings.iter().skip(1))
        {
            let has_changed = old.tag != new.tag
                || between(from, to).any(|it| it.floor >= from && fails_on(it, old));
            if has_changed && !between(from, to).any(|it| may_score(it, player)) {
                return Err((number, format!("has the row of #{first}, yet its condition fails")));
            }
        }
    }
    Ok(())
}

fn may_be_between(record: &Record, after: u64, through: u64) -> bool {
    match &record.outcome {
        Outcome::NotApplied => false,
        Outcome::Unknown => record.floor.max(after) < through,
        Outcome::Answered(_, seen) => seen.index.is_some_and(|it| after < it && it <= through),
    }
}

fn may_score(record: &Record, player: Player) -> bool {
    match record.operation.action {
        _ if refusal(record).is_some() => false,
        Action::Vote(it, _)
        | Action::Submit(_, it, _)
        | Action::Claim(it, ..)
        | Action::Correct(_, it, _)
        | Action::Rename(_, it) => it == player,
        Action::Undo { .. } => true,
        Action::Batch(ref rows) => rows.iter().any(|it| it.0 == player),
        Action::Overwrite(_, ref rows) => rows.iter().any(|it| it.player == player),
        _ => false,
    }
}

/// Whether this is a refused correction whose condition the row meets.
fn fails_on(record: &Record, row: &Stamp) -> bool {
    let Action::Correct(season, player, _) = record.operation.action else { return false };
    let is_met = match &record.operation.condition {
        Some(Condition::Row(tag, _)) => row.tag.as_ref() == Some(tag),
        Some(Condition::Score(score)) => row.score == *score,
        _ => false,
    };
    is_met
        && (season, player) == (row.season, row.player)
        && refusal(record) == Some("condition_failed")
}

const fn refusal(record: &Record) -> Option<&'static str> {
    match record.outcome {
        Outcome::Answered(_, Observation { answer: Answer::Refused(code), .. }) => Some(code),
        _ => None,
    }
}
