//! The bytes of commands, in all versions.
//!
//! The log keeps these bytes, so every version stays readable for ever. A node that finds an unknown
//! version or kind in its log stops there until it is upgraded: otherwise its state would differ.
//!
//! Integers are little-endian. A *text* is its length in bytes (one byte) and as many bytes of
//! UTF-8. A *number* is a varint: seven bits in each byte, the lowest first.
//!
//! | bytes | the head | in the versions |
//! |---|---|---|
//! | 1, 1 | version, kind | all |
//! | text | the idempotency key; empty if there is none | all but 4 |
//! | condition | the [state](super::condition) in which the action is wanted | 2, 3, and from 5 |
//! | 1 | the number of the [refusal](reply::Refusal) that is the veto, or 0 | 3, and from 5 |
//! | 1, number | 0; or 1 for at most one score, 2 for at most 20, 3 for more, and the index of [`Since`] | from 6 |
//! | text, number | if 128 is added to the byte above, the [`Provenance`]: the name of the key or an empty text, the import or 0 | from 6 |
//!
//! | bytes | then, by the kind | in version 6, and in |
//! |---|---|---|
//! | text, text, 8 | 1, *vote*: the board, the player, the change of the score | 1, in a [layout of its own](super::command) |
//! | text, text, number | 2, *submit*: the board, the season or an empty text, how many scores follow | 1 to 3 |
//! | text, 8, number and bytes | of each score: the player, the score, the length of its metadata, the metadata | |
//! | text, 1, rules | 3, *set a board*: its name; 0 if it must exist, 1 if it may, 2 if it must not; its [rules](crate::rules) | 1 to 3, 5 |
//! | 1, extra rules | and from version 5: 1 if missing [extra rules](crate::extra_rules) get their defaults, else 0; these rules | |
//! | text | 4, *delete a board* | 1 to 3 |
//! | text, text | 5, *remove a player*: the board, empty for all; the player | 1 to 3 |
//! | | 6, *turn* | 1 to 3 |
//! | 8, 16 | 7, *compare*: an index, and unless it is 0 the digest of the state right after it | 1 to 3 |
//! | 8, 1 | 8, *set the time*: milliseconds since 1970; 1 if it may be set back, else 0 | 1 to 3 |
//! | text, text, score | 9, *set a score*: the board, the season (empty for all time), a score as in *submit* | 1 to 3 |
//! | text, text | 10, *rename a player*: the name before, the new name | 1 to 3 |
//! | text, text, text | 11, *remove a player from a season*: the board, the season, the player | 1 to 3 |
//! | 8, 8 | 12, *trim keys*: through which index, and how many | 4 |
//! | text, text | 13, *end*; 14, *seal*; 15, *reopen*: the board, the season | 5 |
//! | text | 16, *ban*; 17, *lift a ban*: the player | 5 |
//! | | 18, *raise the version* | |
//! | text, 1 | 19, *restore*: the board; 0 to begin, 1 for a part, 2 to finish, 3 to cancel | |
//! | 1, 1, 1 | *begin*: whether it replaces, merges, forces | |
//! | number, number, number and bytes | the id; unless it cancels, the number of earlier parts; of a *part*, its length and its bytes | |
//!
//! No bytes follow. [`Version`] says how the versions differ in meaning.

use std::num::NonZeroU64;

use bytes::{BufMut as _, Bytes};
use raft_state_machine::{LogIndex, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use super::condition::Condition;
use super::model::{Action, Command, Presence, Provenance, SCORES_MAX};
use crate::board::{SeasonAction, Submission};
use crate::board_rules::RulesChange;
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::{Digest, Mark};
use crate::extra_rules::ExtraRulesChange;
use crate::idempotency::watermarks::{Room, Since};
use crate::idempotency::{Asked, IdempotencyKey};
use crate::outcome::to_stored;
use crate::rules::{self, METADATA_BYTES_MAX};
use crate::version::Version;
use crate::{reply, types};

mod restore;
pub(super) mod vote;

use vote::{VoteRef, vote_fingerprint};

pub(super) mod kind {
    pub(crate) const VOTE: u8 = 1;
    pub(crate) const SUBMIT: u8 = 2;
    pub(crate) const SET_BOARD: u8 = 3;
    pub(crate) const DELETE_BOARD: u8 = 4;
    pub(crate) const REMOVE_PLAYER: u8 = 5;
    pub(crate) const TURN: u8 = 6;
    pub(crate) const COMPARE: u8 = 7;
    pub(crate) const SET_TIME: u8 = 8;
    pub(crate) const SET_SCORE: u8 = 9;
    pub(crate) const RENAME_PLAYER: u8 = 10;
    pub(crate) const REMOVE_FROM_SEASON: u8 = 11;
    pub(crate) const TRIM_KEYS: u8 = 12;
    pub(crate) const END_SEASON: u8 = 13;
    pub(crate) const REOPEN_SEASON: u8 = 15;
    pub(crate) const BAN: u8 = 16;
    pub(crate) const UNBAN: u8 = 17;
    pub(crate) const RAISE_VERSION: u8 = 18;
    pub(crate) const RESTORE: u8 = 19;
}

pub(super) const PRESENCES: [Presence; 3] = [Presence::Present, Presence::Either, Presence::Absent];

/// The longest submission that is applied inline: about a dozen scores.
const QUICK_BYTES_MAX: usize = 160;

/// Whether this version has commands of this kind.
pub(super) const fn has_kind(version: u8, kind: u8) -> bool {
    use kind::*;
    matches!(
        (version, kind),
        (1, VOTE)
            | (1..=3, SUBMIT..=REMOVE_FROM_SEASON)
            | (4, TRIM_KEYS)
            | (5, SET_BOARD | END_SEASON..=UNBAN)
            | (6, VOTE..=RESTORE)
    )
}

/// Whether this program knows such a command. Bytes that end before their kind count as known:
/// every release answers that they are unreadable.
pub(crate) const fn is_known(command: &[u8]) -> bool {
    match *command {
        [version, kind, ..] => has_kind(version, kind),
        [] | [1..=3] => true,
        [_] => false,
    }
}

/// Whether the command takes so little time that the driver may apply it inline.
pub(crate) const fn is_quick(command: &[u8]) -> bool {
    match command {
        [_, kind::VOTE, ..] => true,
        [_, kind::SUBMIT, ..] => command.len() <= QUICK_BYTES_MAX,
        _ => false,
    }
}

/// The version that decides the form of the response to these bytes.
pub(crate) const fn version_of(command: &[u8]) -> Version {
    match *command {
        [version, kind, ..] if has_kind(version, kind) => Version(version),
        _ => Version::V1,
    }
}

impl Command<'_> {
    /// Encodes the command for the log of a cluster with this version.
    #[must_use]
    pub fn encode(&self, cluster: Version) -> Bytes {
        // Up to version 5, no version has all kinds.
        self.encode_as(match self.action {
            _ if cluster > Version::V5 => cluster,
            Action::Vote { .. } => Version::V1,
            Action::Submit { .. } => Version::V2,
            Action::TrimKeys { .. } => Version::V4,
            _ if has_kind(5, self.action.kind()) => Version::V5,
            _ => Version::V3,
        })
    }

    /// Encodes the command in a version that has its kind, without the parts that this lacks.
    pub(super) fn encode_as(&self, version: Version) -> Bytes {
        let Self { action, key, since, condition, veto, provenance } = self;
        if let (Action::Vote { board, player, delta }, Version::V1) = (action, version) {
            return VoteRef::new(board, player, *delta, *key).encode();
        }
        let mut bytes = Vec::with_capacity(128); // Enough for most commands.
        bytes.put_slice(&[version.0, action.kind()]);
        if version != Version::V4 {
            codec::put_short_string(&mut bytes, key.unwrap_or_default());
            if version >= Version::V2 {
                condition.encode_into(&mut bytes);
            }
            if version >= Version::V3 {
                bytes.put_u8(match veto.map(|veto| to_stored(Err(veto))) {
                    None => 0,
                    Some(reply::Outcome::Refused(code)) => code as u8,
                    // A veto must never get lost.
                    Some(_) => reply::Refusal::ConditionFailed as u8,
                });
            }
        }
        if version >= Version::V6 {
            put_origin(&mut bytes, *since, *provenance);
        }
        action.encode_into(&mut bytes, version);
        bytes.into()
    }
}

/// A command as the log has it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Logged<'a> {
    /// The command.
    pub command: Command<'a>,
    /// The version in which it was written.
    pub version: Version,
    /// Equal for the same request, in all versions.
    fingerprint: u128,
}

impl<'a> Logged<'a> {
    /// Decodes a command of any version.
    ///
    /// # Errors
    /// For bytes of a newer version, and for any that no version wrote. Never panics.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        let version = Version(reader.u8()?);
        if !(Version::V1..=Version::NEWEST).contains(&version) {
            return Err(DecodeError::UnknownVersion(version.0));
        }
        let kind = reader.u8()?;
        if !has_kind(version.0, kind) {
            return Err(DecodeError::UnknownKind(kind));
        }
        if (version, kind) == (Version::V1, kind::VOTE) {
            let VoteRef { board, player, delta, idempotency } = VoteRef::read(bytes)?;
            let key = idempotency.map(|it| it.key);
            let command = Command { key, ..Action::Vote { board, player, delta }.into() };
            let fingerprint = idempotency.map_or(0, |it| it.fingerprint);
            return Ok(Self { command, version, fingerprint });
        }
        let has_head_from = |first| version >= first && version != Version::V4;
        let key = if has_head_from(Version::V1) { read_key(reader)? } else { None };
        let condition =
            if has_head_from(Version::V2) { Condition::read(reader)? } else { Condition::Always };
        let veto = if has_head_from(Version::V3) { reader.u8()? } else { 0 };
        let veto = (veto != 0).then(|| reply::Refusal::from_code(veto)).transpose()?;
        let (since, provenance) =
            if has_head_from(Version::V6) { read_origin(reader)? } else { Default::default() };
        let request = reader.0;
        let action = Action::read(kind, version, reader)?;
        reader.expect_end()?;
        if veto.is_some() && matches!(action, Action::Submit { .. } | Action::SetTime { .. }) {
            return Err(DecodeError::Damaged("this kind of change has no veto"));
        }
        let fingerprint = fingerprint(&action, version, request);
        let veto = veto.map(|code| action.refusal(code));
        let command = Command { action, key, since, condition, veto, provenance };
        Ok(Self { command, version, fingerprint })
    }

    /// The idempotency key with the fingerprint of the request.
    pub(crate) fn asked(&self) -> Option<Asked<'a>> {
        self.command.key.map(|key| Asked { key, fingerprint: self.fingerprint })
    }
}

/// The fingerprint of an action, whose bytes are `request`.
fn fingerprint(action: &Action<'_>, version: Version, request: &[u8]) -> u128 {
    let request = match action {
        Action::Vote { board, player, delta } => return vote_fingerprint(board, player, *delta),
        // A request that version 3 can carry may have been decided in that version. It lacks the
        // last two bytes.
        Action::SetBoard { rules, .. }
            if version.extends_boards() && rules.extra == ExtraRulesChange::default() =>
        {
            &request[..request.len() - 2]
        }
        _ => request,
    };
    xxh3_128(request) ^ u128::from(action.kind())
}

impl<'a> Action<'a> {
    const fn kind(&self) -> u8 {
        match self {
            Self::Vote { .. } => kind::VOTE,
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
            Self::TrimKeys { .. } => kind::TRIM_KEYS,
            Self::ChangeSeason { action, .. } => kind::END_SEASON + *action as u8,
            Self::Ban { .. } => kind::BAN,
            Self::Unban { .. } => kind::UNBAN,
            Self::RaiseVersion => kind::RAISE_VERSION,
            Self::Restore { .. } => kind::RESTORE,
        }
    }

    fn encode_into(&self, bytes: &mut Vec<u8>, version: Version) {
        match *self {
            Self::Vote { board, player, delta } => {
                put_names(bytes, [board, player]);
                bytes.put_i64_le(delta.get());
            }
            Self::Submit { board, season, ref scores } => {
                put_names(bytes, [board, season.unwrap_or_default()]);
                codec::put_varint(bytes, scores.len() as u64);
                scores.iter().for_each(|score| put_submission(bytes, score));
            }
            Self::SetBoard { board, presence, ref rules } => {
                put_names(bytes, [board]);
                bytes.put_u8(presence as u8);
                rules.basic.encode_into(bytes);
                if version.extends_boards() {
                    bytes.put_u8(rules.resets_extra.into());
                    rules.extra.encode_into(bytes);
                }
            }
            Self::DeleteBoard { board } => put_names(bytes, [board]),
            Self::RemovePlayer { board, player } => {
                put_names(bytes, [board.unwrap_or_default(), player]);
            }
            Self::Turn | Self::RaiseVersion => {}
            Self::Compare { before: None } => bytes.put_u64_le(0),
            Self::Compare { before: Some(Mark { index, digest }) } => {
                bytes.put_u64_le(index.0);
                bytes.put_u128_le(digest.get());
            }
            Self::SetTime { now, back } => {
                bytes.put_u64_le(now.0);
                bytes.put_u8(back.into());
            }
            Self::SetScore { board, season, ref score } => {
                put_names(bytes, [board, season.unwrap_or_default()]);
                put_submission(bytes, score);
            }
            Self::RenamePlayer { player, to } => put_names(bytes, [player, to]),
            Self::RemoveFromSeason { board, season, player } => {
                put_names(bytes, [board, season, player]);
            }
            Self::TrimKeys { through, count } => {
                bytes.put_u64_le(through.0);
                bytes.put_u64_le(count);
            }
            Self::ChangeSeason { board, season, .. } => put_names(bytes, [board, season]),
            Self::Ban { player } | Self::Unban { player } => put_names(bytes, [player]),
            Self::Restore { board, step } => {
                put_names(bytes, [board]);
                restore::put_step(bytes, step);
            }
        }
    }

    fn read(kind: u8, version: Version, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match kind {
            kind::VOTE => Self::Vote {
                board: read_name(reader)?,
                player: read_name(reader)?,
                delta: reader.score()?,
            },
            kind::SUBMIT => read_submit(reader)?,
            kind::SET_BOARD => read_set_board(reader, version)?,
            kind::DELETE_BOARD => Self::DeleteBoard { board: read_name(reader)? },
            kind::REMOVE_PLAYER => Self::RemovePlayer {
                board: read_optional_name(reader)?,
                player: read_name(reader)?,
            },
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
            kind::SET_SCORE => Self::SetScore {
                board: read_name(reader)?,
                season: read_optional_name(reader)?,
                score: read_submission(reader)?,
            },
            kind::RENAME_PLAYER => {
                Self::RenamePlayer { player: read_name(reader)?, to: read_name(reader)? }
            }
            kind::REMOVE_FROM_SEASON => Self::RemoveFromSeason {
                board: read_name(reader)?,
                season: read_name(reader)?,
                player: read_name(reader)?,
            },
            kind::TRIM_KEYS => {
                Self::TrimKeys { through: LogIndex(reader.u64()?), count: reader.u64()? }
            }
            kind::END_SEASON..=kind::REOPEN_SEASON => Self::ChangeSeason {
                board: read_name(reader)?,
                season: read_name(reader)?,
                action: SeasonAction::ALL[usize::from(kind - kind::END_SEASON)],
            },
            kind::BAN => Self::Ban { player: read_name(reader)? },
            kind::UNBAN => Self::Unban { player: read_name(reader)? },
            kind::RAISE_VERSION => Self::RaiseVersion,
            kind::RESTORE => {
                Self::Restore { board: read_name(reader)?, step: restore::read_step(reader)? }
            }
            kind => return Err(DecodeError::UnknownKind(kind)),
        })
    }
}

/// The idempotency key, if there is one.
pub(super) fn read_key<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a str>, DecodeError> {
    let key = Some(reader.read_short_string()?).filter(|key| !key.is_empty());
    key.map_or(Ok(()), IdempotencyKey::validate)
        .map_err(|_| DecodeError::Damaged("the idempotency key is not valid"))?;
    Ok(key)
}

const HAS_PROVENANCE: u8 = 128;

fn put_origin(bytes: &mut Vec<u8>, since: Option<Since>, provenance: Provenance<'_>) {
    let flag = if provenance == Provenance::default() { 0 } else { HAS_PROVENANCE };
    bytes.put_u8(flag | since.map_or(0, |since| 1 + since.room as u8));
    if let Some(since) = since {
        codec::put_varint(bytes, since.index.0);
    }
    if flag != 0 {
        put_names(bytes, [provenance.key_name.unwrap_or_default()]);
        codec::put_varint(bytes, provenance.import.map_or(0, NonZeroU64::get));
    }
}

fn read_origin<'a>(
    reader: &mut Reader<'a>,
) -> Result<(Option<Since>, Provenance<'a>), DecodeError> {
    let (first, mut since, mut provenance) = (reader.u8()?, None, Provenance::default());
    if let Some(at) = (first & !HAS_PROVENANCE).checked_sub(1) {
        let room = Room::ALL.get(usize::from(at)).ok_or(DecodeError::Damaged("no such room"))?;
        since = Some(Since { index: LogIndex(reader.varint()?), room: *room });
    }
    if first & HAS_PROVENANCE != 0 {
        provenance.key_name = Some(reader.read_short_string()?).filter(|it| !it.is_empty());
        provenance.import = NonZeroU64::new(reader.varint()?);
    }
    Ok((since, provenance))
}

fn read_submit<'a>(reader: &mut Reader<'a>) -> Result<Action<'a>, DecodeError> {
    let board = read_name(reader)?;
    let season = read_optional_name(reader)?;
    let count = usize::try_from(reader.varint()?).ok().filter(|n| (1..=SCORES_MAX).contains(n));
    let count = count.ok_or(DecodeError::Damaged("too few scores, or too many"))?;
    let scores = (0..count).map(|_| read_submission(reader)).collect::<Result<_, _>>()?;
    Ok(Action::Submit { board, season, scores })
}

fn read_set_board<'a>(
    reader: &mut Reader<'a>,
    version: Version,
) -> Result<Action<'a>, DecodeError> {
    let board = read_name(reader)?;
    let presence = PRESENCES.get(usize::from(reader.u8()?)).copied();
    let presence = presence.ok_or(DecodeError::Damaged("no such presence"))?;
    let mut rules = RulesChange::from(rules::RulesChange::read(reader)?);
    if version.extends_boards() {
        rules.resets_extra = reader.read_bool()?;
        rules.extra = ExtraRulesChange::read(reader)?;
    }
    Ok(Action::SetBoard { board, presence, rules })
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

fn put_names<const N: usize>(bytes: &mut Vec<u8>, names: [&str; N]) {
    names.into_iter().for_each(|name| codec::put_short_string(bytes, name));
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
