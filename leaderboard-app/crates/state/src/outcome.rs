//! The outcome of a command, with one meaning for each variant. Replies and the records of
//! idempotency keys store the fewer variants of [`reply::Outcome`].

use crate::reply::{self, Receipt};
use crate::types::Score;

/// The outcome of a command, or of one of its scores.
pub type Outcome = Result<Applied, Refusal>;

/// The effect of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Applied {
    /// The vote counts.
    Voted(Receipt),
    /// The player is new, or has a better score than before.
    Improved(Receipt),
    /// The player has no better score than before. The rank is 0 if the board has no room.
    NotImproved(Receipt),
    /// The board is new, or restored.
    BoardCreated,
    /// The board has the requested rules.
    BoardChanged,
    /// The board is gone.
    BoardDeleted,
    /// The season has ended, is sealed, or is open again.
    SeasonChanged,
    /// The player is gone from so many boards.
    PlayerRemoved(u64),
    /// The player has the new name on so many boards.
    PlayerRenamed(u64),
    /// The player is banned, and gone from the open rankings of so many boards.
    Banned(u64),
    /// The ban is lifted.
    Unbanned,
    /// The player is hidden or shown again on so many boards, or so many rows are.
    HidingChanged(u64),
    /// The player has the requested display name; with `true` that is new.
    DisplayNameSet(bool),
    /// The leader's housekeeping, or a step of a restore, is done.
    Done,
}

/// Why a command, or one of its scores, has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The board does not exist.
    UnknownBoard,
    /// A board with this name exists already.
    BoardExists,
    /// The maximum number of boards exists already.
    TooManyBoards,
    /// The board `default` cannot be deleted, and ranks votes in one way.
    BoardOfVotes,
    /// Operator and order cannot change while the board has scores, nor can dense ranks come or go.
    /// Its decimals then change only with an override.
    BoardNotEmpty,
    /// The rules are not valid.
    InvalidRules,
    /// The change would remove too many players at once.
    TooManyEvictions,
    /// The board has no such season.
    UnknownSeason,
    /// The season has ended, or never was.
    SeasonNotOpen,
    /// The ranks of the season are final.
    SeasonSealed,
    /// The season's state or kind does not allow the action.
    SeasonState,
    /// No board has this player.
    UnknownPlayer,
    /// Another player has the name, or a ban holds it.
    NameTaken,
    /// A moderator has locked the display name.
    NameLocked,
    /// The player is banned.
    PlayerBanned,
    /// The player has a ban that would not follow to the new id.
    RenameOfBanned,
    /// There is no ban to lift.
    NotBanned,
    /// The list of bans is full.
    TooManyBans,
    /// There is nothing to unhide.
    NotHidden,
    /// The list of hidden players is full.
    TooManyHidden,
    /// The new score would be out of bounds.
    OutOfBounds {
        /// The score, which stays as it was.
        score: Score,
        /// The change that was refused.
        delta: Score,
    },
    /// The metadata is longer than the board allows.
    MetadataTooLong,
    /// The board is not in the state in which the change was wanted.
    ConditionFailed,
    /// The restore is not in progress, or lacks an earlier part.
    RestoreEnded,
    /// These bytes are not the next part of any board. The restore has ended.
    InvalidPart,
    /// The idempotency key was used for a different request.
    KeyReused,
    /// The key is unknown, but may have been dropped: an earlier copy of the request may count.
    KeyExpired,
    /// This program cannot read the command.
    Unreadable,
}

/// The outcome as it is stored.
pub(crate) const fn to_stored(outcome: Outcome) -> reply::Outcome {
    use reply::{Outcome as Stored, Refusal as Code};
    match outcome {
        Ok(Applied::Voted(receipt) | Applied::Improved(receipt)) => Stored::Added(receipt),
        Ok(Applied::NotImproved(receipt)) => Stored::NotImproved(receipt),
        Ok(Applied::BoardCreated) => Stored::BoardCreated,
        Ok(Applied::BoardDeleted) => Stored::BoardDeleted,
        Ok(Applied::BoardChanged | Applied::SeasonChanged | Applied::Unbanned | Applied::Done) => {
            Stored::BoardChanged
        }
        Ok(
            Applied::PlayerRemoved(boards)
            | Applied::Banned(boards)
            | Applied::HidingChanged(boards),
        ) => Stored::PlayerRemoved { boards },
        Ok(Applied::PlayerRenamed(boards)) => Stored::PlayerRenamed { boards },
        Ok(Applied::DisplayNameSet(is_new)) => Stored::PlayerRenamed { boards: is_new as u64 },
        Err(Refusal::UnknownBoard) => Stored::UnknownBoard,
        Err(Refusal::OutOfBounds { score, delta }) => Stored::OutOfBounds { score, delta },
        // No record has `KeyExpired`, and a response has its own kind for it.
        Err(Refusal::KeyReused | Refusal::KeyExpired) => Stored::KeyReused,
        Err(Refusal::Unreadable) => Stored::Unreadable,
        Err(Refusal::BoardExists) => Stored::Refused(Code::BoardExists),
        Err(Refusal::TooManyBoards) => Stored::Refused(Code::TooManyBoards),
        Err(Refusal::BoardOfVotes) => Stored::Refused(Code::BoardOfVotes),
        Err(Refusal::BoardNotEmpty) => Stored::Refused(Code::BoardNotEmpty),
        Err(Refusal::InvalidRules | Refusal::InvalidPart | Refusal::RenameOfBanned) => {
            Stored::Refused(Code::InvalidRules)
        }
        Err(Refusal::TooManyEvictions | Refusal::TooManyBans | Refusal::TooManyHidden) => {
            Stored::Refused(Code::TooManyToDrop)
        }
        Err(Refusal::UnknownSeason) => Stored::Refused(Code::UnknownSeason),
        Err(Refusal::SeasonNotOpen | Refusal::SeasonSealed | Refusal::SeasonState) => {
            Stored::Refused(Code::SeasonOver)
        }
        Err(
            Refusal::UnknownPlayer
            | Refusal::PlayerBanned
            | Refusal::NotBanned
            | Refusal::NotHidden,
        ) => Stored::Refused(Code::UnknownPlayer),
        Err(Refusal::NameTaken | Refusal::NameLocked) => Stored::Refused(Code::PlayerExists),
        Err(Refusal::MetadataTooLong) => Stored::Refused(Code::MetadataTooLong),
        Err(Refusal::ConditionFailed | Refusal::RestoreEnded) => {
            Stored::Refused(Code::ConditionFailed)
        }
    }
}
