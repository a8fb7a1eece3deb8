//! The reply to a command, as compact versioned bytes. The node that applied the command sends it
//! to the node that received the request.
//!
//! | bytes | version 1 |
//! |---|---|
//! | 1 | version: 1 |
//! | 1 | 1 if this repeats the reply to an earlier command with the same key, else 0 |
//! | 8, 8 | term and index of the entry that decided it |
//! | 1 | kind: 1 added, 2 out of bounds, 3 unknown board, 4 key reused, 5 unreadable, 6 not improved, 7 refused, 8 board created, 9 board changed, 10 board deleted, 11 player removed, 13 player renamed |
//! | 1, 8, 8, 8, 8 | *added*, *not improved*: 1 if there was a score before, that score, the new one, rank (0 if the board has no room), players |
//! | 8, 8 | *out of bounds*: the score, which stays as it was; the change that was refused |
//! | 1 | *refused*: why, see [`Refusal`] |
//! | 8 | *player removed*, *player renamed*: the number of boards |
//!
//! A reply to several scores has other parts after the position: the kind 12, the number of scores
//! as a varint, and for each score its kind and the fields of that kind.
//!
//! Integers are little-endian; no bytes follow.

use bytes::BufMut;
use raft_state_machine::{LogIndex, LogPosition, Term};

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::types::Score;

const VERSION: u8 = 1;
const KIND_ADDED: u8 = 1;
const KIND_OUT_OF_BOUNDS: u8 = 2;
const KIND_UNKNOWN_BOARD: u8 = 3;
const KIND_KEY_REUSED: u8 = 4;
const KIND_UNREADABLE: u8 = 5;
const KIND_NOT_IMPROVED: u8 = 6;
const KIND_REFUSED: u8 = 7;
const KIND_BOARD_CREATED: u8 = 8;
const KIND_BOARD_CHANGED: u8 = 9;
const KIND_BOARD_DELETED: u8 = 10;
const KIND_PLAYER_REMOVED: u8 = 11;
const KIND_SEVERAL: u8 = 12;
const KIND_PLAYER_RENAMED: u8 = 13;

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The score counts: the player is new, or has a better score than before. A vote that counts
    /// always has this outcome.
    Added(Receipt),
    /// The player has no better score than before. The receipt has the current score, which may be
    /// the submitted one, because on some boards the latest score counts. Its rank is 0 if the
    /// board has no room for the player.
    NotImproved(Receipt),
    /// The new score would be out of bounds.
    OutOfBounds {
        /// The score, which stays as it was.
        score: Score,
        /// The change that was refused.
        delta: Score,
    },
    /// The board does not exist.
    UnknownBoard,
    /// The idempotency key was used for a different request.
    KeyReused,
    /// This version cannot read the command.
    Unreadable,
    /// The command was refused and changed nothing.
    Refused(Refusal),
    /// A new board was created.
    BoardCreated,
    /// The board has the requested rules.
    BoardChanged,
    /// A board was deleted, with all its scores.
    BoardDeleted,
    /// A player was removed.
    PlayerRemoved {
        /// The number of boards that had the player.
        boards: u64,
    },
    /// A player was renamed.
    PlayerRenamed {
        /// The number of boards that have the player.
        boards: u64,
    },
}

/// Why a command changed nothing. The numbers are in snapshots and replies, so they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Refusal {
    /// The metadata of the score is longer than the board allows.
    MetadataTooLong = 1,
    /// The board's rules are not valid.
    InvalidRules = 2,
    /// The board `default` is for votes: it cannot be deleted, votes add up, and the highest score
    /// is first.
    BoardOfVotes = 3,
    /// The operator, order and ranking of a board cannot change while it has scores.
    BoardNotEmpty = 4,
    /// The season is not open, or it has ended and cannot begin again. For a correction: it is sealed.
    SeasonOver = 5,
    /// The change would remove too many players from a board at once.
    TooManyToDrop = 6,
    /// The maximum number of boards exists already.
    TooManyBoards = 7,
    /// A board with this name exists already.
    BoardExists = 8,
    /// No board has this player. For a score: the player is banned.
    UnknownPlayer = 9,
    /// The board is not in the state in which the change was wanted.
    ConditionFailed = 10,
    /// The board has no such season.
    UnknownSeason = 11,
    /// Another player has this name already, or it is banned. For a display name: it is locked.
    PlayerExists = 12,
}

impl Refusal {
    /// Each refusal is at the index of its number, less 1.
    const ALL: [Self; 12] = [
        Self::MetadataTooLong,
        Self::InvalidRules,
        Self::BoardOfVotes,
        Self::BoardNotEmpty,
        Self::SeasonOver,
        Self::TooManyToDrop,
        Self::TooManyBoards,
        Self::BoardExists,
        Self::UnknownPlayer,
        Self::ConditionFailed,
        Self::UnknownSeason,
        Self::PlayerExists,
    ];

    pub(crate) fn from_code(number: u8) -> Result<Self, DecodeError> {
        let refusal = usize::from(number).checked_sub(1).and_then(|at| Self::ALL.get(at));
        refusal.copied().ok_or(DecodeError::Damaged("a refusal has no such reason"))
    }
}

/// The player's score and rank on the board right after the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The previous score, `None` if the player was new.
    pub previous: Option<Score>,
    /// The new score.
    pub score: Score,
    /// The new rank; 1 is the best.
    pub rank: u64,
    /// The number of players on the board.
    pub of: u64,
}

impl Outcome {
    /// Whether the outcome applies to a whole command, even if it has several scores.
    pub(crate) const fn applies_to_whole_command(&self) -> bool {
        matches!(
            self,
            Self::UnknownBoard
                | Self::KeyReused
                | Self::Unreadable
                | Self::Refused(Refusal::SeasonOver | Refusal::ConditionFailed)
        )
    }

    const fn type_tag(&self) -> u8 {
        match self {
            Self::Added(_) => KIND_ADDED,
            Self::OutOfBounds { .. } => KIND_OUT_OF_BOUNDS,
            Self::UnknownBoard => KIND_UNKNOWN_BOARD,
            Self::KeyReused => KIND_KEY_REUSED,
            Self::Unreadable => KIND_UNREADABLE,
            Self::NotImproved(_) => KIND_NOT_IMPROVED,
            Self::Refused(_) => KIND_REFUSED,
            Self::BoardCreated => KIND_BOARD_CREATED,
            Self::BoardChanged => KIND_BOARD_CHANGED,
            Self::BoardDeleted => KIND_BOARD_DELETED,
            Self::PlayerRemoved { .. } => KIND_PLAYER_REMOVED,
            Self::PlayerRenamed { .. } => KIND_PLAYER_RENAMED,
        }
    }

    /// Appends the kind and its fields. Outcomes are hashed in this form, too.
    pub(crate) fn encode_into(&self, bytes: &mut impl BufMut) {
        bytes.put_u8(self.type_tag());
        match self {
            Self::Added(Receipt { previous, score, rank, of })
            | Self::NotImproved(Receipt { previous, score, rank, of }) => {
                bytes.put_u8(u8::from(previous.is_some()));
                bytes.put_i64_le(previous.unwrap_or_default().get());
                bytes.put_i64_le(score.get());
                bytes.put_u64_le(*rank);
                bytes.put_u64_le(*of);
            }
            Self::OutOfBounds { score, delta } => {
                bytes.put_i64_le(score.get());
                bytes.put_i64_le(delta.get());
            }
            Self::Refused(refusal) => bytes.put_u8(*refusal as u8),
            Self::PlayerRemoved { boards } | Self::PlayerRenamed { boards } => {
                bytes.put_u64_le(*boards);
            }
            Self::UnknownBoard
            | Self::KeyReused
            | Self::Unreadable
            | Self::BoardCreated
            | Self::BoardChanged
            | Self::BoardDeleted => {}
        }
    }

    /// Reads what [`Outcome::encode_into`] wrote.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match reader.u8()? {
            KIND_ADDED => Self::Added(Receipt::read(reader)?),
            KIND_NOT_IMPROVED => Self::NotImproved(Receipt::read(reader)?),
            KIND_OUT_OF_BOUNDS => {
                let score = reader.score()?;
                Self::OutOfBounds { score, delta: reader.score()? }
            }
            KIND_UNKNOWN_BOARD => Self::UnknownBoard,
            KIND_KEY_REUSED => Self::KeyReused,
            KIND_UNREADABLE => Self::Unreadable,
            KIND_REFUSED => Self::Refused(Refusal::from_code(reader.u8()?)?),
            KIND_BOARD_CREATED => Self::BoardCreated,
            KIND_BOARD_CHANGED => Self::BoardChanged,
            KIND_BOARD_DELETED => Self::BoardDeleted,
            KIND_PLAYER_REMOVED => Self::PlayerRemoved { boards: reader.u64()? },
            KIND_PLAYER_RENAMED => Self::PlayerRenamed { boards: reader.u64()? },
            kind => return Err(DecodeError::UnknownKind(kind)),
        })
    }
}

impl Receipt {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let had_score = reader.read_bool()?;
        let previous = reader.score()?;
        if !had_score && previous != Score::default() {
            return Err(DecodeError::Damaged("a new player has a score from before"));
        }
        Ok(Self {
            previous: had_score.then_some(previous),
            score: reader.score()?,
            rank: reader.u64()?,
            of: reader.u64()?,
        })
    }
}

pub(crate) fn put_header(bytes: &mut impl BufMut, position: LogPosition, replayed: bool) {
    bytes.put_slice(&[VERSION, u8::from(replayed)]);
    bytes.put_u64_le(position.term.0);
    bytes.put_u64_le(position.index.0);
}

/// Announces an outcome for each of several scores.
pub(crate) fn put_outcome_count(bytes: &mut impl BufMut, count: usize) {
    bytes.put_u8(KIND_SEVERAL);
    codec::put_varint(bytes, count as u64);
}

pub(crate) fn read_header(reader: &mut Reader<'_>) -> Result<(LogPosition, bool), DecodeError> {
    match reader.u8()? {
        VERSION => {}
        version => return Err(DecodeError::UnknownVersion(version)),
    }
    let replayed = reader.read_bool()?;
    let term = Term(reader.u64()?);
    Ok((LogPosition::new(term, LogIndex(reader.u64()?)), replayed))
}

/// Reads the rest of a reply. `Ok` has the outcome of each score, and `Err` the single one.
pub(crate) fn read_outcomes(
    reader: &mut Reader<'_>,
) -> Result<Result<Vec<Outcome>, Outcome>, DecodeError> {
    let outcomes = if reader.0.first() == Some(&KIND_SEVERAL) {
        reader.u8()?;
        Ok((0..reader.varint()?).map(|_| Outcome::read(reader)).collect::<Result<_, _>>()?)
    } else {
        Err(Outcome::read(reader)?)
    };
    reader.expect_end()?;
    Ok(outcomes)
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::log::command::Action;
    use crate::log::response::{Outcomes, Response};
    use crate::version::Version;

    /// The response to a rollover, for which every stored outcome has a meaning.
    fn decode(bytes: &[u8]) -> Result<Response, DecodeError> {
        Response::decode(bytes, b"\x01\x06", &Action::RollOver)
    }

    pub(crate) fn arb_outcome() -> impl Strategy<Value = Outcome> {
        let score = || (Score::MIN.get()..=Score::MAX.get()).prop_map(|s| Score::new(s).unwrap());
        let receipt = || {
            let fields = (prop::option::of(score()), score(), any::<u64>(), any::<u64>());
            fields.prop_map(|(previous, score, rank, of)| Receipt { previous, score, rank, of })
        };
        prop_oneof![
            receipt().prop_map(Outcome::Added),
            receipt().prop_map(Outcome::NotImproved),
            prop::sample::select(&Refusal::ALL[..]).prop_map(Outcome::Refused),
            any::<u64>().prop_map(|boards| Outcome::PlayerRemoved { boards }),
            any::<u64>().prop_map(|boards| Outcome::PlayerRenamed { boards }),
            Just(Outcome::BoardCreated),
            Just(Outcome::BoardChanged),
            Just(Outcome::BoardDeleted),
            (score(), score()).prop_map(|(score, delta)| Outcome::OutOfBounds { score, delta }),
            Just(Outcome::UnknownBoard),
            Just(Outcome::KeyReused),
            Just(Outcome::Unreadable),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn reply_encoding_round_trips(
            outcome in arb_outcome(),
            replayed: bool,
            term: u64,
            index: u64,
            cut in any::<prop::sample::Index>(),
        ) {
            let position = LogPosition::new(Term(term), LogIndex(index));
            let outcomes = Outcomes::Single(Action::RollOver.outcome(outcome));
            let reply = Response { replayed, ..Response::new(position, outcomes) };
            let bytes = reply.encode(Version::V1);
            prop_assert!(bytes.len() <= 59);
            prop_assert_eq!(decode(&bytes), Ok(reply));
            prop_assert!(decode(&bytes[..cut.index(bytes.len())]).is_err());
        }

        #[test]
        fn batch_reply_encoding_round_trips(outcomes in prop::collection::vec(arb_outcome(), 0..5), one in arb_outcome()) {
            let position = LogPosition::new(Term(3), LogIndex(4));
            let all = outcomes.into_iter().map(|it| Action::RollOver.outcome(it)).collect();
            for outcomes in [Outcomes::PerScore(all), Outcomes::Single(Action::RollOver.outcome(one))] {
                let reply = Response { replayed: true, ..Response::new(position, outcomes) };
                prop_assert_eq!(decode(&reply.encode(Version::V1)), Ok(reply));
            }
        }

        #[test]
        fn arbitrary_reply_bytes_are_rejected_or_round_trip(
            head in prop::collection::vec(0_u8..2, 18),
            rest in prop::collection::vec(0_u8..14, 0..70),
        ) {
            let bytes = [head, rest].concat();
            if let Ok(reply) = decode(&bytes) {
                prop_assert_eq!(&reply.encode(Version::V1)[..], &bytes[..]);
            }
        }
    }
}
