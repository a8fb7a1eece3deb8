//! Refusals of the state machine, as problems for clients.

use leaderboard_app_state::bans::BANS_MAX;
use leaderboard_app_state::hiding::HIDDEN_PLAYERS_MAX;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::types::{BoardId, Score};

use super::problem::{Code, Problem};

/// Why the state machine has refused a change of this board, or one of its scores.
pub(crate) fn refusal_to_problem(refusal: Refusal, board: &BoardId) -> Problem {
    use Refusal as R;
    let (code, detail) = match refusal {
        R::UnknownBoard => (Code::UnknownBoard, format!("There is no board {board}.")),
        R::BoardExists => (Code::BoardExists, format!("The board {board} already exists.")),
        R::BoardOfVotes => (
            Code::BoardOfVotes,
            format!(
                "{board} is reserved for votes: it cannot be deleted, and its operator, order, \
                 ranking and capacity cannot change."
            ),
        ),
        R::UnknownSeason => (
            Code::UnknownSeason,
            format!(
                "The board {board} has no such season now. A change needs its own name, as \
                 `seasons` lists it."
            ),
        ),
        R::OutOfBounds { score, delta } => (Code::ScoreOutOfBounds, explain_bounds(score, delta)),
        R::TooManyHidden => (
            Code::TooManyPlayers,
            format!("{HIDDEN_PLAYERS_MAX} players are hidden; unhide one first."),
        ),
        R::TooManyBans => {
            (Code::TooManyPlayers, format!("There are {BANS_MAX} bans; lift one first."))
        }
        R::KeyExpired => return Problem::key_expired(),
        _ => match fixed_explanation(refusal) {
            Some((code, detail)) => (code, detail.to_owned()),
            None => return not_understood(),
        },
    };
    Problem::client_error(code, detail)
}

fn explain_bounds(score: Score, delta: Score) -> String {
    // The record has 0 also for a player without a score.
    let kept = match score.get() {
        0 => "",
        _ => &format!(" In the ranking that has refused it, the score stays {score}."),
    };
    // The record does not say whether the board sums.
    if score.checked_add(delta).is_none() {
        let most = Score::MAX;
        return format!(
            "{delta} is too low or too high: no score or sum can pass ±{most}, nor the bounds of a \
             board that has any.{kept}"
        );
    }
    format!(
        "{delta} is too low or too high for `bounds` or `submission_bounds` of the board. They hold \
         for all time and in each open season.{kept}"
    )
}

/// The problem for a result that does not fit its request. Newer nodes may have understood that.
pub(crate) fn not_understood() -> Problem {
    let why = "This node does not understand the result: the nodes run different versions. \
        Upgrade them all";
    Problem::unknown_outcome(Code::Internal, why, false)
}

const fn fixed_explanation(refusal: Refusal) -> Option<(Code, &'static str)> {
    use Refusal as R;
    Some(match refusal {
        R::TooManyBoards => (
            Code::TooManyBoards,
            "There are as many boards as `--boards-max` allows; delete one first.",
        ),
        R::BoardNotEmpty => (
            Code::BoardNotEmpty,
            "`operator` and `order` can only change while the board has no scores. So can `ranking`, \
             except between `ordinal` and `competition`. `decimals` then change only with \
             `reinterpret_scores`.",
        ),
        R::InvalidRules => (
            Code::InvalidRules,
            "`season_until_ms` needs a `season`, and a future time in milliseconds.",
        ),
        R::TooManyEvictions => (
            Code::TooManyPlayers,
            "Too many players would be removed; change `capacity` first, in steps.",
        ),
        R::SeasonNotOpen => (
            Code::SeasonOver,
            "The season is not open: it has ended, or never was. One that has ended starts again \
             only by `:reopen`.",
        ),
        R::SeasonSealed => (Code::SeasonSealed, "The ranks of a sealed season are final."),
        R::SeasonState => (Code::SeasonState, "The state of the season does not allow this."),
        R::UnknownPlayer => (
            Code::UnknownPlayer,
            "The player has no score, or the rankings spell the name otherwise.",
        ),
        R::NameTaken => (
            Code::PlayerExists,
            "Another player has the new id, or that id is banned or hidden. To join two ids of one \
             person, see \"Link a guest to an account\" in docs/support.md of the manual.",
        ),
        R::NameLocked => (
            Code::NameLocked,
            "A moderator has set and locked this player's display name. Only a request with the \
             scope `moderate` can replace or remove it.",
        ),
        R::RenameOfBanned => (
            Code::PlayerBanned,
            "The player is banned, and this ban would not follow to a new id. Only a ban that \
             keeps the scores does.",
        ),
        R::PlayerBanned => (Code::PlayerBanned, "The player is banned."),
        R::NotBanned => (Code::UnknownPlayer, "The player is not banned."),
        R::NotHidden => (
            Code::UnknownPlayer,
            "Nothing is hidden in this way. A hidden player and a hidden score are unhidden separately.",
        ),
        R::MetadataTooLong => (
            Code::MetadataTooLong,
            "`metadata` is longer than the `metadata_bytes_max` of the board.",
        ),
        R::ConditionFailed => (
            Code::ConditionFailed,
            "The state has changed since the one with this entity tag; read it again. A weak tag \
             (W/) never matches: a proxy that compresses answers makes tags weak.",
        ),
        R::KeyReused => (
            Code::IdempotencyKeyReused,
            "The Idempotency-Key was used for a different request; use a new one for each request.",
        ),
        _ => return explanation_for_restore(refusal),
    })
}

const fn explanation_for_restore(refusal: Refusal) -> Option<(Code, &'static str)> {
    use Refusal as R;
    Some(match refusal {
        R::RestoreEnded => (
            Code::ConditionFailed,
            "The restore is not in progress: another one has begun, the board was deleted, it has \
             paused for ten minutes, a score was corrected meanwhile, or later changes were too many \
             or did not fit. Begin it again; for a very busy board, while fewer scores arrive. Only a \
             forced restore changes a seal, or shows hidden players.",
        ),
        R::InvalidPart => (
            Code::InvalidRules,
            "This is not the next part of a valid board, so the restore has ended. Only a board with \
             the rules of `default` can replace that one. A cluster that has not finished its upgrade takes \
             no board whose `named_seasons_kept` differs from its `seasons_kept`.",
        ),
        _ => return None,
    })
}
