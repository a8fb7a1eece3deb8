//! The commands of version 5: boards with [extra rules](crate::extra_rules), the end of seasons, and
//! bans. Programs match on all variants of [`Change`], so that cannot grow.
//!
//! | bytes | |
//! |---|---|
//! | 1, 1 | version: 5; kind |
//! | text, condition, 1 | the idempotency key, the condition and the veto, as in a [`Change`] |
//! | as in a [`Change`], 1, extra rules | 3, *set a board*; 1 if missing extra rules get their defaults, else 0 |
//! | text, text | 13, *end*; 14, *seal*; 15, *reopen*: the board, the season |
//! | text | 16, *ban*; 17, *lift a ban*: the player |
//!
//! The reply has a byte that is 1 if the [`Effects`] follow, and then the bytes of [`Replies`].

use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use xxhash_rust::xxh3::xxh3_128;

use super::change::{Change, Presence, read_key, read_name};
use super::condition::Condition;
pub use crate::bans::BANS_MAX;
pub use crate::board::{Effects, SeasonAction};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::extra_rules::ExtraRulesChange;
use crate::idempotency::{Asked, IdempotencyKey};
use crate::reply::{Refusal, Replies};
use crate::rules::RulesChange;

/// The version of commands that all members must know.
pub const VERSION: u8 = 5;

const SET_BOARD: u8 = 3;
const END: u8 = 13;
const REOPEN: u8 = 15;
const BAN: u8 = 16;
const UNBAN: u8 = 17;

/// A change by an administrator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminChange<'a> {
    /// Like [`Change::SetBoard`]. From then on, the board lists its empty seasons too.
    SetBoard {
        board: &'a str,
        presence: Presence,
        rules: RulesChange,
        extra: ExtraRulesChange,
        /// Whether the rules that `extra` lacks get their defaults.
        replaces: bool,
    },
    /// Ends, seals or reopens a season. [`Refusal::SeasonOver`] if its state or kind forbids that.
    Season { board: &'a str, season: &'a str, action: SeasonAction },
    /// Removes a player from all open rankings, and refuses the player's scores.
    /// [`Refusal::TooManyToDrop`] if there are [`BANS_MAX`] bans.
    Ban { player: &'a str },
    /// Lifts a ban. [`Refusal::UnknownPlayer`] if there is none.
    Unban { player: &'a str },
}

/// A change with everything that the command says about it.
#[derive(Debug)]
#[non_exhaustive]
pub struct AdminCommand<'a> {
    pub asked: Option<Asked<'a>>,
    pub change: AdminChange<'a>,
    pub(crate) condition: Condition,
    pub(crate) veto: Option<Refusal>,
}

/// Whether the bytes are a command of this module, even an unreadable one.
#[must_use]
pub const fn is_admin_command(bytes: &[u8]) -> bool {
    matches!(bytes, [VERSION, SET_BOARD | END..=UNBAN, ..])
}

impl AdminChange<'_> {
    /// Encodes the change for the log, like [`Change::encode_v3`].
    #[must_use]
    pub fn encode(
        &self,
        key: Option<&IdempotencyKey>,
        condition: &Condition,
        veto: Option<Refusal>,
    ) -> Bytes {
        let mut bytes = vec![VERSION, 0];
        codec::put_short_string(&mut bytes, key.map_or("", IdempotencyKey::as_str));
        condition.encode_into(&mut bytes);
        bytes.put_u8(veto.map_or(0, |refusal| refusal as u8));
        bytes[1] = match *self {
            Self::SetBoard { board, presence, ref rules, extra, replaces } => {
                Change::SetBoard { board, presence, rules: rules.clone() }.encode_into(&mut bytes);
                bytes.put_u8(replaces.into());
                extra.encode_into(&mut bytes);
                SET_BOARD
            }
            Self::Season { board, season, action } => {
                codec::put_short_string(&mut bytes, board);
                codec::put_short_string(&mut bytes, season);
                END + action as u8
            }
            Self::Ban { player } | Self::Unban { player } => {
                codec::put_short_string(&mut bytes, player);
                if matches!(self, Self::Ban { .. }) { BAN } else { UNBAN }
            }
        };
        bytes.into()
    }
}

impl<'a> AdminCommand<'a> {
    /// Decodes the bytes of [`AdminChange::encode`].
    ///
    /// # Errors
    /// For bytes that it did not write. Never panics.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        let (version, kind) = (reader.u8()?, reader.u8()?);
        if version != VERSION {
            return Err(DecodeError::UnknownVersion(version));
        }
        let (key, condition) = (read_key(reader)?, Condition::read(reader)?);
        let veto = Some(reader.u8()?).filter(|veto| *veto != 0);
        let veto = veto.map(Refusal::from_code).transpose()?;
        let mut request = reader.0;
        let change = match kind {
            SET_BOARD => {
                let Change::SetBoard { board, presence, rules } = Change::read(kind, reader)?
                else {
                    return Err(DecodeError::UnknownKind(kind));
                };
                let of_version_3 = &request[..request.len() - reader.0.len()];
                let (replaces, extra) = (reader.read_bool()?, ExtraRulesChange::read(reader)?);
                // A request that version 3 can carry may have been decided in that version.
                if extra == ExtraRulesChange::default() {
                    request = of_version_3;
                }
                AdminChange::SetBoard { board, presence, rules, extra, replaces }
            }
            END..=REOPEN => AdminChange::Season {
                board: read_name(reader)?,
                season: read_name(reader)?,
                action: SeasonAction::ALL[usize::from(kind - END)],
            },
            BAN => AdminChange::Ban { player: read_name(reader)? },
            UNBAN => AdminChange::Unban { player: read_name(reader)? },
            kind => return Err(DecodeError::UnknownKind(kind)),
        };
        reader.expect_end()?;
        let fingerprint = xxh3_128(request) ^ u128::from(kind);
        Ok(Self { asked: key.map(|key| Asked { key, fingerprint }), change, condition, veto })
    }
}

/// The reply to an [`AdminChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminReply {
    pub replies: Replies,
    /// `None` for a refusal or a ban, and for a replay after another change that had effects.
    pub effects: Option<Effects>,
}

impl AdminReply {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![self.effects.is_some().into()];
        for names in self.effects.iter().flat_map(|it| [&it.ended, &it.discarded]) {
            codec::put_varint(&mut bytes, names.len() as u64);
            names.iter().for_each(|name| codec::put_short_string(&mut bytes, name));
        }
        bytes.extend(self.replies.encode());
        bytes.into()
    }

    /// Decodes the reply of the state machine.
    ///
    /// # Errors
    /// For bytes that it did not write. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        let has_effects = reader.read_bool()?;
        let mut names = || {
            (0..reader.varint()?)
                .map(|_| read_name(reader).map(Arc::from))
                .collect::<Result<_, _>>()
        };
        let effects = match has_effects {
            true => Some(Effects { ended: names()?, discarded: names()? }),
            false => None,
        };
        Ok(Self { effects, replies: Replies::decode(reader.0)? })
    }
}
