//! All commands except votes: submit and correct scores, set or delete boards, rename and remove
//! players. They are compact
//! bytes in the log, like a [`command`](crate::log::command), with the kinds from 2 on.
//!
//! | bytes | |
//! |---|---|
//! | 1 | version: 1, 2 or 3 |
//! | 1 | kind |
//! | text | the idempotency key; empty if there is none |
//! | condition | from version 2 on: the [state](crate::log::condition) in which the change is wanted |
//! | 1 | from version 3 on: the [`Refusal`] with which the proposing node vetoes the change, or 0 |
//! | text, text, number | 2, *submit*: the board, the season that must be open (empty if it does not matter), how many scores follow |
//! | text, 8, number and bytes | of each score: the player, the score, the length of its metadata, the metadata |
//! | text, 1, rules | 3, *set a board*: its name, 0 if it must exist, 1 if it may, 2 if it must not; and its [rules](crate::rules) |
//! | text | 4, *delete a board*: its name |
//! | text, text | 5, *remove a player*: the board, empty for all; the player |
//! | | 6, *turn*: ends the seasons that are over |
//! | 8, 16 | 7, *compare*: an index, and unless it is 0 the digest of the state right after it |
//! | 8, 1 | 8, *set the time*: milliseconds since 1970; 1 if it may be set back, else 0 |
//! | text, text, text, 8, number and bytes | 9, *set a score*: the board, the season (empty for the ranking of all time), and the score as in *submit* |
//! | text, text | 10, *rename a player*: the name before, the new name |
//! | text, text, text | 11, *remove a player from a season*: the board, the season, the player |
//!
//! Versions 1 and 3 remember every refusal under the idempotency key, version 2 only those of
//! scores. Version 1 remembers each of several scores under a key of its own, the others have one
//! record for all. Version 1 creates at most 1,000 boards, and removes at most 100,000 players when
//! it lowers a `capacity`.
//!
//! No bytes follow. A *number* is a varint: seven bits in each byte, the lowest first.

use bytes::{BufMut, Bytes};
use raft_state_machine::{LogIndex, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use crate::board::Submission;
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::{Digest, Mark};
use crate::idempotency::{Asked, IdempotencyKey};
use crate::log::condition::Condition;
use crate::log::{VERSION, VERSION_2, VERSION_3};
use crate::reply::Refusal;
use crate::rules::{METADATA_BYTES_MAX, RulesChange};
use crate::types;

mod kind {
    pub(super) const SUBMIT: u8 = 2;
    pub(super) const SET_BOARD: u8 = 3;
    pub(super) const DELETE_BOARD: u8 = 4;
    pub(super) const REMOVE_PLAYER: u8 = 5;
    pub(super) const TURN: u8 = 6;
    pub(super) const COMPARE: u8 = 7;
    pub(super) const SET_TIME: u8 = 8;
    pub(super) const SET_SCORE: u8 = 9;
    pub(super) const RENAME_PLAYER: u8 = 10;
    pub(super) const REMOVE_FROM_SEASON: u8 = 11;
}

/// The newest kind of command, votes included.
pub(crate) const KIND_MAX: u8 = kind::REMOVE_FROM_SEASON;

/// Whether the command submits scores, and is too short for more than about a dozen.
pub(crate) fn is_small_submission(command: &[u8]) -> bool {
    matches!(command, [_, kind::SUBMIT, ..]) && command.len() <= 160
}

/// The maximum number of scores in one command.
pub const SCORES_MAX: usize = 1000;

/// A change of the leaderboard. All names in it follow the rules of [`types`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Submits scores. Each is decided on its own: a refused one does not affect the others.
    Submit {
        /// The board.
        board: &'a str,
        /// The season that must be open; otherwise none of the scores counts.
        season: Option<&'a str>,
        /// The scores, 1 to [`SCORES_MAX`].
        scores: Vec<Submission<'a>>,
    },
    /// Creates a board, or changes its rules.
    SetBoard {
        /// The board.
        board: &'a str,
        /// Whether the board must exist already.
        presence: Presence,
        /// The rules to set; the others stay as they are.
        rules: RulesChange,
    },
    /// Deletes a board.
    DeleteBoard {
        /// The board.
        board: &'a str,
    },
    /// Removes a player from one board or from all.
    RemovePlayer {
        /// The board; `None` for all.
        board: Option<&'a str>,
        /// The player.
        player: &'a str,
    },
    /// Ends the seasons that are over by the leader's clock, and begins the next ones. Any other
    /// command does the same for its own board.
    Turn,
    /// Lets each node compare its state with the leader's.
    Compare {
        /// The leader's digest right after the previous comparison.
        before: Option<Mark>,
    },
    /// Sets the time of the boards, when the time of the log is ahead because a clock was.
    SetTime {
        /// The new time.
        now: Timestamp,
        /// Whether the time may go back, as an operator requests; otherwise it only goes forward.
        back: bool,
    },
    /// Sets a player's score in one ranking, whatever the operator of the board is.
    SetScore {
        /// The board.
        board: &'a str,
        /// The season, open or ended, as [`Board::season`](crate::board::Board::season) finds it;
        /// `None` for the ranking of all time.
        season: Option<&'a str>,
        /// The new score.
        score: Submission<'a>,
    },
    /// Gives a player another name on all boards. Places and scores stay.
    RenamePlayer {
        /// The name before.
        player: &'a str,
        /// The new name, which no player may have.
        to: &'a str,
    },
    /// Removes a player from one season only.
    RemoveFromSeason {
        /// The board.
        board: &'a str,
        /// The season, as in [`Change::SetScore`].
        season: &'a str,
        /// The player.
        player: &'a str,
    },
}

/// Whether a board must exist before it is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The board must exist.
    Present,
    /// The board is created if it does not exist.
    Either,
    /// The board must not exist.
    Absent,
}

const PRESENCES: [Presence; 3] = [Presence::Present, Presence::Either, Presence::Absent];

impl<'a> Change<'a> {
    /// Encodes the change for the log, with an optional idempotency key.
    #[must_use]
    pub fn encode(&self, key: Option<&IdempotencyKey>) -> Bytes {
        let mut bytes = vec![VERSION, self.type_tag()];
        codec::put_short_string(&mut bytes, key.map_or("", IdempotencyKey::as_str));
        self.encode_into(&mut bytes);
        bytes.into()
    }

    /// Encodes the change in version 2, which all members must know, with an optional idempotency
    /// key and a condition.
    #[must_use]
    pub fn encode_v2(&self, key: Option<&IdempotencyKey>, condition: &Condition) -> Bytes {
        let mut bytes = vec![VERSION_2, self.type_tag()];
        codec::put_short_string(&mut bytes, key.map_or("", IdempotencyKey::as_str));
        condition.encode_into(&mut bytes);
        self.encode_into(&mut bytes);
        bytes.into()
    }

    /// Encodes the change in version 3, which all members must know. With a `veto`, the change is
    /// not made, and that refusal is remembered under the key, unless the key has a decision already.
    #[doc(hidden)]
    #[must_use]
    pub fn encode_v3(
        &self,
        key: Option<&IdempotencyKey>,
        condition: &Condition,
        veto: Option<Refusal>,
    ) -> Bytes {
        let mut bytes = vec![VERSION_3, self.type_tag()];
        codec::put_short_string(&mut bytes, key.map_or("", IdempotencyKey::as_str));
        condition.encode_into(&mut bytes);
        bytes.put_u8(veto.map_or(0, |refusal| refusal as u8));
        self.encode_into(&mut bytes);
        bytes.into()
    }

    /// Whether version 1 of the program, before conditions, knows the change.
    #[must_use]
    pub const fn is_of_v1(&self) -> bool {
        self.type_tag() <= kind::SET_TIME
    }

    /// The board that the change is about, if it is only one.
    pub(crate) const fn target_board(&self) -> Option<&'a str> {
        match self {
            Self::Submit { board, .. }
            | Self::SetBoard { board, .. }
            | Self::DeleteBoard { board }
            | Self::SetScore { board, .. }
            | Self::RemoveFromSeason { board, .. } => Some(board),
            Self::RemovePlayer { board, .. } => *board,
            Self::Turn
            | Self::Compare { .. }
            | Self::SetTime { .. }
            | Self::RenamePlayer { .. } => None,
        }
    }

    const fn type_tag(&self) -> u8 {
        match self {
            Self::Submit { .. } => kind::SUBMIT,
            Self::SetBoard { .. } => kind::SET_BOARD,
            Self::DeleteBoard { .. } => kind::DELETE_BOARD,
            Self::RemovePlayer { .. } => kind::REMOVE_PLAYER,
            Self::Turn => kind::TURN,
            Self::Compare { .. } => kind::COMPARE,
            Self::SetTime { .. } => kind::SET_TIME,
            Self::SetScore { .. } => kind::SET_SCORE,
            Self::RenamePlayer { .. } => kind::RENAME_PLAYER,
            Self::RemoveFromSeason { .. } => kind::REMOVE_FROM_SEASON,
        }
    }

    pub(super) fn encode_into(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Submit { board, season, scores } => {
                codec::put_short_string(bytes, board);
                codec::put_short_string(bytes, season.unwrap_or_default());
                codec::put_varint(bytes, scores.len() as u64);
                for score in scores {
                    put_submission(bytes, score);
                }
            }
            Self::SetBoard { board, presence, rules } => {
                codec::put_short_string(bytes, board);
                bytes.put_u8(*presence as u8);
                rules.encode_into(bytes);
            }
            Self::DeleteBoard { board } => codec::put_short_string(bytes, board),
            Self::RemovePlayer { board, player } => {
                codec::put_short_string(bytes, board.unwrap_or_default());
                codec::put_short_string(bytes, player);
            }
            Self::Turn => {}
            Self::Compare { before: None } => bytes.put_u64_le(0),
            Self::Compare { before: Some(Mark { index, digest }) } => {
                bytes.put_u64_le(index.0);
                bytes.put_u128_le(digest.get());
            }
            Self::SetTime { now, back } => {
                bytes.put_u64_le(now.0);
                bytes.put_u8(u8::from(*back));
            }
            Self::SetScore { board, season, score } => {
                codec::put_short_string(bytes, board);
                codec::put_short_string(bytes, season.unwrap_or_default());
                put_submission(bytes, score);
            }
            Self::RenamePlayer { player, to } => {
                codec::put_short_string(bytes, player);
                codec::put_short_string(bytes, to);
            }
            Self::RemoveFromSeason { board, season, player } => {
                for name in [board, season, player] {
                    codec::put_short_string(bytes, name);
                }
            }
        }
    }

    /// Decodes the bytes of [`Change::encode`], in any version, with the idempotency key.
    ///
    /// # Errors
    /// For bytes of a newer version, and for any that no version wrote. Never panics.
    pub fn decode(bytes: &'a [u8]) -> Result<(Option<Asked<'a>>, Self), DecodeError> {
        ChangeCommand::read(bytes).map(|ChangeCommand { asked, change, .. }| (asked, change))
    }

    pub(super) fn read(kind: u8, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match kind {
            kind::SUBMIT => read_submit(reader)?,
            kind::SET_BOARD => {
                let board = read_name(reader)?;
                let presence = PRESENCES.get(usize::from(reader.u8()?)).copied();
                let presence = presence.ok_or(DecodeError::Damaged("no such presence"))?;
                Self::SetBoard { board, presence, rules: RulesChange::read(reader)? }
            }
            kind::DELETE_BOARD => Self::DeleteBoard { board: read_name(reader)? },
            kind::REMOVE_PLAYER => {
                let board = read_optional_name(reader)?;
                Self::RemovePlayer { board, player: read_name(reader)? }
            }
            kind::TURN => Self::Turn,
            kind::COMPARE => Self::Compare {
                before: match LogIndex(reader.u64()?) {
                    LogIndex(0) => None,
                    index => Some(Mark { index, digest: Digest::of(reader.u128()?) }),
                },
            },
            kind::SET_TIME => {
                Self::SetTime { now: Timestamp(reader.u64()?), back: reader.read_bool()? }
            }
            kind::SET_SCORE => {
                let (board, season) = (read_name(reader)?, read_optional_name(reader)?);
                Self::SetScore { board, season, score: read_submission(reader)? }
            }
            kind::RENAME_PLAYER => {
                Self::RenamePlayer { player: read_name(reader)?, to: read_name(reader)? }
            }
            kind::REMOVE_FROM_SEASON => Self::RemoveFromSeason {
                board: read_name(reader)?,
                season: read_name(reader)?,
                player: read_name(reader)?,
            },
            kind => return Err(DecodeError::UnknownKind(kind)),
        })
    }
}

/// A change with everything that the command says about it.
#[derive(Debug)]
pub(crate) struct ChangeCommand<'a> {
    pub(crate) asked: Option<Asked<'a>>,
    pub(crate) condition: Condition,
    pub(crate) change: Change<'a>,
    pub(crate) veto: Option<Refusal>,
    pub(crate) version: u8,
}

impl<'a> ChangeCommand<'a> {
    /// Like [`Change::decode`].
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(bytes);
        let version = reader.u8()?;
        if !(VERSION..=VERSION_3).contains(&version) {
            return Err(DecodeError::UnknownVersion(version));
        }
        let kind = reader.u8()?;
        let key = read_key(&mut reader)?;
        let condition =
            if version >= VERSION_2 { Condition::read(&mut reader)? } else { Condition::Always };
        let veto = if version >= VERSION_3 { reader.u8()? } else { 0 };
        let veto = (veto != 0).then(|| Refusal::from_code(veto)).transpose()?;
        // The same request has the same bytes, in all versions.
        let fingerprint = xxh3_128(reader.0) ^ u128::from(kind);
        let asked = key.map(|key| Asked { key, fingerprint });
        let change = Change::read(kind, &mut reader)?;
        reader.expect_end()?;
        if veto.is_some() && matches!(change, Change::Submit { .. } | Change::SetTime { .. }) {
            return Err(DecodeError::Damaged("this kind of change has no veto"));
        }
        Ok(Self { asked, condition, change, veto, version })
    }
}

/// The idempotency key, if there is one.
pub(super) fn read_key<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a str>, DecodeError> {
    let key = Some(reader.read_short_string()?).filter(|key| !key.is_empty());
    key.map_or(Ok(()), IdempotencyKey::validate)
        .map_err(|_| DecodeError::Damaged("the idempotency key is not valid"))?;
    Ok(key)
}

fn read_submit<'a>(reader: &mut Reader<'a>) -> Result<Change<'a>, DecodeError> {
    let board = read_name(reader)?;
    let season = read_optional_name(reader)?;
    let count = usize::try_from(reader.varint()?).ok().filter(|n| (1..=SCORES_MAX).contains(n));
    let count = count.ok_or(DecodeError::Damaged("too few scores, or too many"))?;
    let scores = (0..count).map(|_| read_submission(reader)).collect::<Result<_, _>>()?;
    Ok(Change::Submit { board, season, scores })
}

fn put_submission(bytes: &mut Vec<u8>, Submission { player, score, metadata }: &Submission<'_>) {
    codec::put_short_string(bytes, player);
    bytes.put_i64_le(score.get());
    codec::put_varint_bytes(bytes, metadata.unwrap_or_default().as_bytes());
}

fn read_submission<'a>(reader: &mut Reader<'a>) -> Result<Submission<'a>, DecodeError> {
    let (player, score) = (read_name(reader)?, reader.score()?);
    let metadata = reader.read_varint_string(METADATA_BYTES_MAX.into())?;
    let metadata = Some(metadata).filter(|metadata| !metadata.is_empty());
    Ok(Submission { player, score, metadata })
}

pub(super) fn read_name<'a>(reader: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
    types::checked(reader.read_short_string()?)
        .map_err(|_| DecodeError::Damaged("a board, a season or a player has no valid name"))
}

fn read_optional_name<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a str>, DecodeError> {
    if reader.0.first() == Some(&0) {
        reader.u8().map(|_| None)
    } else {
        read_name(reader).map(Some)
    }
}

#[cfg(test)]
pub(crate) mod tests;
