//! Submits the rows of an import in parts, each an entry of the log with a key of its own.

use leaderboard_app_state::board::Submission;
use leaderboard_app_state::log::command::{Action, SCORES_MAX};
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::outcome::Applied;
use leaderboard_app_state::types::BoardId;
use raft_env::sim;
use raft_grpc::LogIndex;
use tokio::task::yield_now;

use super::adding;
use super::packed_rows::PackedRows;
use super::refused_rows::RefusedRows;
use crate::rest::common::api::Api;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::write::{WriteOptions, WriteResult};

/// Where the rows go, and on which terms.
pub(super) struct Target<'a> {
    pub(super) board: &'a BoardId,
    pub(super) season: Option<&'a str>,
    /// The condition of the parts until a row has counted.
    pub(super) condition: Option<Condition>,
    pub(super) has_key: bool,
}

pub(super) struct Submitted {
    pub(super) counted: usize,
    pub(super) unchanged: usize,
    pub(super) refused: RefusedRows,
    /// The index of the first part of which a row has counted.
    pub(super) index: Option<u64>,
    /// The decision of the last part.
    pub(super) last: Option<WriteResult>,
}

pub(super) async fn submit_parts(
    api: &Api,
    mut writing: WriteOptions,
    target: Target<'_>,
    rows: &PackedRows,
) -> Result<Submitted, Problem> {
    let Target { board, season, condition, has_key } = target;
    let mut refused = RefusedRows::default();
    let (mut counted, mut unchanged) = (0, 0);
    let (mut last, mut indexes) = (None::<WriteResult>, Vec::new());
    let mut index = None;
    let _importing = api.pacing.begin_import();
    let part_rows = sim::cluster_knob("rows in a part of an import", SCORES_MAX, 2);
    let part_count = rows.len().div_ceil(part_rows);
    for rows in rows.chunks(part_rows) {
        let scores = rows.iter().map(|row| Submission {
            player: &row.player,
            score: row.score,
            metadata: row.metadata.as_deref(),
        });
        let action = Action::Submit { board: board.as_str(), season, scores: scores.collect() };
        // The last part may be short, and then its key is dropped by other rules than the first one's.
        let may_skip =
            last.as_ref().is_some_and(|it| it.response.replayed) && indexes.len() + 1 < part_count;
        let condition = condition.as_ref().filter(|_| counted == 0);
        let decided = decide_part(api, &writing, action, condition, &indexes, may_skip).await;
        let first = indexes.first().copied().filter(|_| has_key);
        let decided = decided.map_err(|problem| partial_import_problem(problem, counted, first))?;
        // The same request would be refused again, or count twice.
        let outcomes = decided.per_score(board).map_err(|problem| {
            let problem = adding::explain_condition(problem, &writing);
            decided.add_position_to_problem(partial_import_problem(problem, counted, None))
        })?;
        for (row, outcome) in rows.iter().zip(outcomes) {
            match outcome {
                Ok(_) => counted += 1,
                Err(refusal) => {
                    let problem = refusal_to_problem(*refusal, board);
                    refused.add(row.refuse(problem.code_and_detail().1));
                }
            }
        }
        if counted > 0 {
            index.get_or_insert(decided.position().index.0);
        }
        unchanged += outcomes.iter().flatten().filter(|it| is_unchanged(it)).count();
        writing.audit.advance_import(outcomes.iter().flatten().count());
        indexes.push(decided.position().index);
        last = Some(decided);
    }
    Ok(Submitted { counted, unchanged, refused, index, last })
}

/// Whether a row has left the ranking as it was. The rank 0 is that of a player without room.
fn is_unchanged(applied: &Applied) -> bool {
    matches!(applied, Applied::NotImproved(it) if it.previous == Some(it.score) || it.rank == 0)
}

/// A retry skips the parts that have counted, or under load it might never get beyond them.
async fn decide_part(
    api: &Api,
    writing: &WriteOptions,
    action: Action<'_>,
    condition: Option<&Condition>,
    earlier: &[LogIndex],
    may_skip: bool,
) -> Result<WriteResult, Problem> {
    let mut part = writing.for_part(api, earlier).await?;
    if let Some(condition) = condition {
        part.condition = condition.clone();
    }
    if may_skip && let Some(recorded) = part.recall(api, action.clone()).await {
        sim::probe("the retry of an import skips a part");
        yield_now().await;
        return Ok(recorded);
    }
    part.propose(api, action).await
}

/// The problem that stopped an import after `counted` scores. They stay, so only the same key keeps
/// them from counting twice. `first` is the index of the first part, if a retry may go on.
pub(super) fn partial_import_problem(
    problem: Problem,
    counted: usize,
    first: Option<LogIndex>,
) -> Problem {
    if counted == 0 && problem.code_and_detail().0 == Code::IdempotencyKeyReused {
        return problem.with_detail(
            "The Idempotency-Key was used for other rows. Use a new key only for another file: \
             this one may have counted, with other parameters or as an older release read it.",
        );
    }
    if counted == 0 {
        return problem;
    }
    sim::probe("an import stops halfway");
    let (code, detail) = problem.code_and_detail();
    // The sentences after the first are advice for a request that is not in parts.
    let why = detail.split(". ").next().unwrap_or_default().trim_end_matches('.');
    let why = why.trim_prefix("Nothing was added: ");
    let why = format!("Part of the file has counted. The rest was stopped: {why}");
    let Some(first) = first.filter(|_| code != Code::IdempotencyKeyExpired) else {
        return Problem::unknown_outcome(code, &why, false);
    };
    // The load that stops an import also pushes out its keys. With this index, a node notices that.
    let since = first.0.saturating_sub(1);
    Problem::unknown_outcome(code, &why, true).with_detail(&format!(
        "{why}. To go on, send it again with the same Idempotency-Key, and with \
         `Idempotency-Since: {since}`, so that no row counts twice."
    ))
}

#[cfg(test)]
mod tests {
    use leaderboard_app_state::outcome::Refusal;
    use raft_grpc::{NotApplied, ProposeError};
    use serde_json::{Value, json};

    use super::*;

    async fn problem_json(problem: &Problem) -> Value {
        let body = http_body_util::BodyExt::collect(problem.render(None)).await;
        serde_json::from_slice(&body.unwrap().to_bytes()).unwrap()
    }

    #[tokio::test]
    async fn partial_import_advises_no_retry_that_counts_twice() {
        let stopped = |problem| partial_import_problem(problem, 5, Some(LogIndex(7)));
        assert_eq!(problem_json(&stopped(Problem::key_expired())).await["retry"], "never");
        let busy = stopped(Problem::from_write_error(&NotApplied::Busy.into(), true));
        assert!(busy.code_and_detail().1.contains("`Idempotency-Since: 6`"));
    }

    #[tokio::test]
    async fn partial_import_is_retryable_only_with_same_key() {
        let no_leader = ProposeError::NotApplied(NotApplied::NoLeader);
        for problem in [
            Problem::from_write_error(&no_leader, true),
            refusal_to_problem(Refusal::UnknownBoard, &BoardId::new("b").unwrap()),
        ] {
            let first = problem_json(&partial_import_problem(problem.clone(), 0, None)).await;
            assert_eq!(first["outcome"], "not_applied");
            for (part, retry) in [(Some(LogIndex(7)), "same_key_only"), (None, "never")] {
                let later =
                    problem_json(&partial_import_problem(problem.clone(), 1000, part)).await;
                assert_eq!(later["code"], first["code"]);
                assert_eq!(
                    (&later["outcome"], &later["retry"]),
                    (&json!("unknown"), &json!(retry))
                );
                let detail = later["detail"].as_str().unwrap();
                assert!(detail.starts_with("Part of the file has counted. "), "{detail}");
                assert!(!detail.contains("Nothing was added"), "{detail}");
            }
        }
    }
}
