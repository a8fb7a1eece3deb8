//! Without `add`, the first row of an import that counts must find a board that sums without scores.
//!
//! A read cannot promise that. So until a row has counted, each part names the digest of the empty
//! board, which `apply` compares. A retry passes, because its idempotency key decides first.

use leaderboard_app_state::board::Board;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::condition::Condition;
use leaderboard_app_state::rules::Operator;

use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::write::WriteOptions;

const WITH_ADD: &str =
    "Each row is then added to its player's score, also a row that was in an earlier file.";

/// The condition of an import without `add`; `None` if the board does not sum.
pub(super) fn condition_without_add(
    state: &Leaderboard,
    board: Board<'_>,
    writing: &WriteOptions,
) -> Result<Option<Condition>, Problem> {
    if board.rules().operator != Operator::Sum {
        return Ok(None);
    }
    // This refusal is not recorded, so that the same key serves with `add`.
    if board.has_rows() && !writing.may_be_retry(state) {
        let detail = format!(
            "Nothing was added: the board adds scores up and has scores, so an import needs \
             add=true. {WITH_ADD}"
        );
        return Err(Problem::client_error(Code::BoardNotEmpty, detail));
    }
    let mut digests = if board.has_rows() { Vec::new() } else { vec![board.digest()] };
    match &writing.condition {
        Condition::Always | Condition::Exists => {}
        Condition::OneOf(wanted) => digests.retain(|it| wanted.contains(it)),
        Condition::Facts(_) | Condition::Unchanged(_) => digests.clear(), // They hold for no import.
    }
    Ok(Some(Condition::OneOf(digests)))
}

/// Explains the failure of a condition that the client has not set.
pub(super) fn explain_condition(problem: Problem, writing: &WriteOptions) -> Problem {
    let is_own = matches!(writing.condition, Condition::OneOf(_) | Condition::Facts(_));
    if is_own || problem.code_and_detail().0 != Code::ConditionFailed {
        return problem;
    }
    let detail = format!(
        "Nothing was added: the board adds scores up, and has changed as the import began. Send the \
         file with add=true and a new Idempotency-Key. {WITH_ADD}"
    );
    Problem::client_error(Code::BoardNotEmpty, detail)
}
