//! The state machine's response to a command, and its bytes: those of a [reply]. From version 5
//! on, a byte comes first, which is 1 if the [`Effects`] follow it. These have the dropped rows
//! only from version 11 on. [`Refusal::KeyExpired`] is the kind 14.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use raft_state_machine::LogPosition;

use super::codec::read_name;
use super::command::Action;
use crate::board::Effects;
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::outcome::{Applied, Outcome, Refusal, to_stored};
use crate::reply;
use crate::version::Version;

const KIND_KEY_EXPIRED: u8 = 14;

/// The response to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The entry that decided the outcomes; for a replay the entry of the first command.
    pub position: LogPosition,
    /// Whether an earlier command with the same idempotency key decided them.
    pub replayed: bool,
    /// The decision.
    pub outcomes: Outcomes,
    /// The seasons that the command has ended or discarded. `None` for a refusal, and for a replay
    /// after another change that had effects.
    pub effects: Option<Effects>,
}

/// The outcomes of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcomes {
    /// One for each submitted score or corrected row, in their order.
    PerScore(Vec<Outcome>),
    /// One for the whole command.
    Single(Outcome),
}

impl Outcomes {
    /// The outcomes of a list of rows. That of a list with one row is single, as its record gives it back.
    pub(crate) fn of_rows(outcomes: Vec<Outcome>) -> Self {
        match *outcomes {
            [outcome] => Self::Single(outcome),
            _ => Self::PerScore(outcomes),
        }
    }

    /// The outcome of each score, or the single one.
    pub fn as_slice(&self) -> &[Outcome] {
        match self {
            Self::PerScore(outcomes) => outcomes,
            Self::Single(outcome) => std::slice::from_ref(outcome),
        }
    }
}

impl Response {
    /// The response of the entry at `position` itself.
    pub(crate) const fn new(position: LogPosition, outcomes: Outcomes) -> Self {
        Self { position, replayed: false, outcomes, effects: None }
    }

    pub(crate) const fn refusal(position: LogPosition, refusal: Refusal) -> Self {
        Self::new(position, Outcomes::Single(Err(refusal)))
    }

    /// The outcome of a command with at most one score.
    pub fn outcome(&self) -> Outcome {
        self.outcomes.as_slice().first().copied().unwrap_or(Err(Refusal::Unreadable))
    }

    /// Encodes the response to a command of this version.
    pub(crate) fn encode(&self, version: Version) -> Bytes {
        let mut bytes = Vec::with_capacity(64 * self.outcomes.as_slice().len());
        if version >= Version::V5 {
            put_effects(&mut bytes, self.effects.as_ref(), version);
        }
        reply::put_header(&mut bytes, self.position, self.replayed);
        if let Outcomes::PerScore(outcomes) = &self.outcomes {
            reply::put_outcome_count(&mut bytes, outcomes.len());
        }
        for outcome in self.outcomes.as_slice() {
            match outcome {
                Err(Refusal::KeyExpired) => bytes.put_u8(KIND_KEY_EXPIRED),
                _ => to_stored(*outcome).encode_into(&mut bytes),
            }
        }
        bytes.into()
    }

    /// Decodes the response to `command`, the bytes of a command with this action.
    ///
    /// # Errors
    /// For bytes that the state machine did not write. Never panics.
    pub fn decode(bytes: &[u8], command: &[u8], action: &Action<'_>) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        let version = super::codec::version_of(command);
        let effects = if version >= Version::V5 { read_effects(reader, version)? } else { None };
        let (position, replayed) = reply::read_header(reader)?;
        if reader.0 == [KIND_KEY_EXPIRED] {
            return Ok(Self::refusal(position, Refusal::KeyExpired));
        }
        let outcomes = match reply::read_outcomes(reader)? {
            Ok(all) => Outcomes::PerScore(all.into_iter().map(|it| action.outcome(it)).collect()),
            Err(single) => Outcomes::Single(action.outcome(single)),
        };
        Ok(Self { position, replayed, outcomes, effects })
    }
}

impl Action<'_> {
    /// The meaning of a stored outcome of this action: the inverse of [`to_stored`].
    pub(crate) const fn outcome(&self, stored: reply::Outcome) -> Outcome {
        use reply::Outcome as Stored;
        match (stored, self) {
            (Stored::Added(receipt), Self::Vote { .. }) => Ok(Applied::Voted(receipt)),
            (Stored::Added(receipt), _) => Ok(Applied::Improved(receipt)),
            (Stored::NotImproved(receipt), _) => Ok(Applied::NotImproved(receipt)),
            (Stored::BoardCreated, _) => Ok(Applied::BoardCreated),
            (Stored::BoardChanged, Self::SetBoard { .. }) => Ok(Applied::BoardChanged),
            (Stored::BoardChanged, Self::ChangeSeason { .. }) => Ok(Applied::SeasonChanged),
            (Stored::BoardChanged, Self::Unban { .. }) => Ok(Applied::Unbanned),
            (Stored::BoardChanged, _) => Ok(Applied::Done),
            (Stored::BoardDeleted, _) => Ok(Applied::BoardDeleted),
            (Stored::PlayerRemoved { boards }, Self::Ban { .. }) => Ok(Applied::Banned(boards)),
            (
                Stored::PlayerRemoved { boards },
                Self::HidePlayer { .. }
                | Self::UnhidePlayer { .. }
                | Self::HideScores { .. }
                | Self::UnhideScores { .. },
            ) => Ok(Applied::HidingChanged(boards)),
            (Stored::PlayerRemoved { boards }, _) => Ok(Applied::PlayerRemoved(boards)),
            (
                Stored::PlayerRenamed { boards },
                Self::SetDisplayName { .. } | Self::SetDisplayNames { .. },
            ) => Ok(Applied::DisplayNameSet(boards > 0)),
            (Stored::PlayerRenamed { boards }, _) => Ok(Applied::PlayerRenamed(boards)),
            (Stored::OutOfBounds { score, delta }, _) => Err(Refusal::OutOfBounds { score, delta }),
            (Stored::UnknownBoard, _) => Err(Refusal::UnknownBoard),
            (Stored::KeyReused, _) => Err(Refusal::KeyReused),
            (Stored::Unreadable, _) => Err(Refusal::Unreadable),
            (Stored::Refused(code), _) => Err(self.refusal(code)),
        }
    }

    /// The meaning of a stored refusal of this action.
    pub(crate) const fn refusal(&self, code: reply::Refusal) -> Refusal {
        use reply::Refusal as Code;
        match (code, self) {
            (Code::MetadataTooLong, _) => Refusal::MetadataTooLong,
            (Code::InvalidRules, Self::Restore { .. }) => Refusal::InvalidPart,
            (Code::InvalidRules, Self::RenamePlayer { .. }) => Refusal::RenameOfBanned,
            (Code::InvalidRules, _) => Refusal::InvalidRules,
            (Code::BoardOfVotes, _) => Refusal::BoardOfVotes,
            (Code::BoardNotEmpty, _) => Refusal::BoardNotEmpty,
            (
                Code::SeasonOver,
                Self::SetScore { .. }
                | Self::CorrectRows { .. }
                | Self::Overwrite { .. }
                | Self::RemoveFromSeason { .. }
                | Self::HideScores { .. }
                | Self::UnhideScores { .. },
            ) => Refusal::SeasonSealed,
            (Code::SeasonOver, Self::ChangeSeason { .. }) => Refusal::SeasonState,
            (Code::SeasonOver, _) => Refusal::SeasonNotOpen,
            (Code::TooManyToDrop, Self::Ban { .. }) => Refusal::TooManyBans,
            (Code::TooManyToDrop, Self::HidePlayer { .. }) => Refusal::TooManyHidden,
            (Code::TooManyToDrop, _) => Refusal::TooManyEvictions,
            (Code::TooManyBoards, _) => Refusal::TooManyBoards,
            (Code::BoardExists, _) => Refusal::BoardExists,
            (
                Code::UnknownPlayer,
                Self::Vote { .. }
                | Self::Submit { .. }
                | Self::SetScore { .. }
                | Self::Overwrite { .. },
            ) => Refusal::PlayerBanned,
            (Code::UnknownPlayer, Self::Unban { .. }) => Refusal::NotBanned,
            (Code::UnknownPlayer, Self::UnhidePlayer { .. } | Self::UnhideScores { .. }) => {
                Refusal::NotHidden
            }
            (Code::UnknownPlayer, _) => Refusal::UnknownPlayer,
            (Code::ConditionFailed, Self::Restore { .. }) => Refusal::RestoreEnded,
            (Code::ConditionFailed, _) => Refusal::ConditionFailed,
            (Code::UnknownSeason, _) => Refusal::UnknownSeason,
            (Code::PlayerExists, Self::SetDisplayName { .. } | Self::SetDisplayNames { .. }) => {
                Refusal::NameLocked
            }
            (Code::PlayerExists, _) => Refusal::NameTaken,
        }
    }
}

fn put_effects(bytes: &mut Vec<u8>, effects: Option<&Effects>, version: Version) {
    bytes.put_u8(effects.is_some().into());
    let Some(effects) = effects else { return };
    for names in [&effects.ended, &effects.discarded] {
        codec::put_varint(bytes, names.len() as u64);
        names.iter().for_each(|name| codec::put_short_string(bytes, name));
    }
    if version.counts_dropped_rows() {
        codec::put_varint(bytes, effects.dropped.len() as u64);
        for (ranking, rows) in &effects.dropped {
            codec::put_short_string(bytes, ranking);
            codec::put_varint(bytes, *rows);
        }
    }
}

fn read_effects(reader: &mut Reader<'_>, version: Version) -> Result<Option<Effects>, DecodeError> {
    if !reader.read_bool()? {
        return Ok(None);
    }
    let mut names = || {
        (0..reader.varint()?).map(|_| read_name(reader).map(Arc::from)).collect::<Result<_, _>>()
    };
    let mut effects = Effects { ended: names()?, discarded: names()?, ..Effects::default() };
    if version.counts_dropped_rows() {
        for _ in 0..reader.varint()? {
            effects.dropped.insert(read_name(reader)?.into(), reader.varint()?);
        }
    }
    Ok(Some(effects))
}
