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
//! | text, number, number | if 128 is added to the byte above, the [`Provenance`]: the name of the key or an empty text, the import or 0, its offset plus 1 or 0 | from 6 |
//! | text | if 64 is added to it, the display name that a token claims | from 6 |
//! | 1 | if 32 is added to it, the rules that the request has left out, as `omissions.rs` reads them | 9 |
//! | | the [`Overrides`]: 16 is added to it if the command reinterprets scores, and 8 if it may replace a locked name | from 11 |
//!
//! | bytes | then, by the kind | from version 6 on, and in |
//! |---|---|---|
//! | text, text, 8 | 1, *vote*: the board, the player, the change of the score | 1, in a layout of its own |
//! | text, text, number | 2, *submit*: the board, the season or an empty text, how many scores follow | 1 to 3 |
//! | text, 8, number and bytes | of each score: the player, the score, the length of its metadata, the metadata | |
//! | text, 1, rules | 3, *set a board*: its name; 0 if it must exist, 1 if it may, 2 if it must not; its [rules](crate::rules) | 1 to 3, 5 |
//! | 1, extra rules | and from version 5: 1 if missing [extra rules](crate::rules::RulesChange) get their defaults, else 0; these rules | |
//! | zone | and from version 6, only if it changes: the [time zone](crate::zone) | |
//! | text | 4, *delete a board* | 1 to 3 |
//! | text, text | 5, *remove a player*: the board, empty for all; the player | 1 to 3 |
//! | | 6, *roll over* | 1 to 3 |
//! | 8, 16 | 7, *compare*: an index, and unless it is 0 the digest of the state right after it | 1 to 3 |
//! | 8, 1 | 8, *set the time*: milliseconds since 1970; 1 if it may be set back, else 0 | 1 to 3 |
//! | text, text, score | 9, *set a score*: the board, the season (empty for all time), a score as in *submit* | 1 to 3 |
//! | 1 | and from version 9, only if the row keeps its metadata: 1 | |
//! | text, text | 10, *rename a player*: the name before, the new name | 1 to 3 |
//! | text, text, text | 11, *remove a player from a season*: the board, the season, the player | 1 to 3 |
//! | 8, 8 | 12, *trim keys*: through which index, and how many | 4 |
//! | text, text | 13, *end*; 14, *seal*; 15, *reopen*: the board, the season | 5 |
//! | text | 16, *ban*; 17, *lift a ban*: the player | 5 |
//! | | 18, *raise the version* | |
//! | text, 1 | 19, *restore*: the board; 0 to begin, 1 for a part, 2 to finish, 3 to cancel | |
//! | 1, 1, 1, 8 | *begin*: whether it replaces, merges, forces; from version 7, its reserved bytes | |
//! | number, number, number and bytes | the id; unless it cancels, the number of earlier parts; of a *part*, its length and its bytes | |
//! | bytes | from version 7, only if it *finishes* an undo: its [record](super::undo) | |
//! | text, text | 20, *hide a player*: the player, the reason; 21, *unhide*: without a reason | |
//! | text, text, text, text | 22, *hide scores*: the board, the season or an empty text, the player, the reason; 23, *unhide*: without a reason | |
//! | text, text | 24, *set a display name*: the player, the name or an empty text | |
//! | 1 | and from version 11, only if it locks the name: 1 | |
//! | zone | 25, *renew a time zone* | |
//! | text | 26, *note* | |
//! | text, text, 1 | from version 7: 27, *ban on terms*: the player, the reason or an empty text, 1 if it keeps the scores | |
//! | text, text, rows | from version 10: 28, *correct rows*: the board, the player, the rows as in `correction.rs` | |
//! | text, text, number | from version 11: 29, *overwrite*: the board, the season or `all`, how many rows follow | |
//! | score, 1, 8 | of each row: a score as in *submit*; 0, or 1 and the score that it replaces | |
//! | number, texts | from version 11: 30, *roll over some boards*: how many, their names | |
//! | number, texts | from version 11: 31, *set display names*: how many; of each, the player and the name | |
//!
//! No bytes follow. [`Version`] says how the versions differ in meaning.

use std::num::NonZeroU64;

use bytes::{BufMut as _, Bytes};
use raft_state_machine::LogIndex;
use xxhash_rust::xxh3::xxh3_128;

use super::command::{Action, Command, Overrides, Presence, Provenance, RestoreStep};
use super::condition::Condition;
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::idempotency::watermarks::{Room, Since};
use crate::idempotency::{Asked, IdempotencyKey};
use crate::omissions::OmittedRules;
use crate::outcome::to_stored;
use crate::ranking::names::DISPLAY_NAME_BYTES_MAX;
use crate::reply;
use crate::rules::RulesChange;
use crate::version::Version;
use crate::zone::Zone;

mod action;
mod correction;
#[cfg(test)]
mod old_writer;
mod restore;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod vote;

pub(super) use action::read_name;
use vote::{VoteRef, vote_fingerprint};

pub(crate) mod kind {
    pub(crate) const VOTE: u8 = 1;
    pub(crate) const SUBMIT: u8 = 2;
    pub(crate) const SET_BOARD: u8 = 3;
    pub(crate) const DELETE_BOARD: u8 = 4;
    pub(crate) const REMOVE_PLAYER: u8 = 5;
    pub(crate) const ROLL_OVER: u8 = 6;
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
    pub(crate) const HIDE_PLAYER: u8 = 20;
    pub(crate) const UNHIDE_PLAYER: u8 = 21;
    pub(crate) const HIDE_SCORES: u8 = 22;
    pub(crate) const UNHIDE_SCORES: u8 = 23;
    pub(crate) const SET_DISPLAY_NAME: u8 = 24;
    pub(crate) const RENEW_ZONE: u8 = 25;
    pub(crate) const NOTE: u8 = 26;
    pub(crate) const BAN_ON_TERMS: u8 = 27;
    pub(crate) const CORRECT_ROWS: u8 = 28;
    pub(crate) const OVERWRITE: u8 = 29;
    pub(crate) const ROLL_OVER_BOARDS: u8 = 30;
    pub(crate) const SET_DISPLAY_NAMES: u8 = 31;
}

pub(crate) const PRESENCES: [Presence; 3] = [Presence::Present, Presence::Either, Presence::Absent];

/// The longest submission that is applied inline: about a dozen scores.
const QUICK_BYTES_MAX: usize = 160;

/// Whether this version has commands of this kind.
pub(crate) const fn has_kind(version: u8, kind: u8) -> bool {
    use kind::*;
    matches!(
        (version, kind),
        (1, VOTE)
            | (1..=3, SUBMIT..=REMOVE_FROM_SEASON)
            | (4, TRIM_KEYS)
            | (5, SET_BOARD | END_SEASON..=UNBAN)
            | (6, VOTE..=NOTE)
            | (7..=9, VOTE..=BAN_ON_TERMS)
            | (10, VOTE..=CORRECT_ROWS)
            | (11, VOTE..=SET_DISPLAY_NAMES)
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

/// Whether the command submits scores.
pub(crate) const fn is_submission(command: &[u8]) -> bool {
    matches!(command, [_, kind::VOTE | kind::SUBMIT, ..])
}

/// The version that decides the form of the response to these bytes.
pub(crate) const fn version_of(command: &[u8]) -> Version {
    match *command {
        [version, kind, ..] if has_kind(version, kind) => Version(version),
        _ => Version::V1,
    }
}

impl Command<'_> {
    /// Encodes the command in exactly this version, which must be 6 or later.
    #[must_use]
    pub fn encode(&self, version: Version) -> Bytes {
        debug_assert!(version >= Version::V6, "earlier versions have other layouts");
        let mut bytes = Vec::with_capacity(128); // Enough for most commands.
        bytes.put_slice(&[version.0, self.action.kind()]);
        codec::put_short_string(&mut bytes, self.key.unwrap_or_default());
        self.condition.encode_into(&mut bytes);
        bytes.put_u8(self.veto_code());
        put_origin(&mut bytes, self, version);
        self.action.encode_into(&mut bytes, version);
        bytes.into()
    }

    fn veto_code(&self) -> u8 {
        match self.veto.map(|veto| to_stored(Err(veto))) {
            None => 0,
            Some(reply::Outcome::Refused(code)) => code as u8,
            // A veto must never get lost.
            Some(_) => reply::Refusal::ConditionFailed as u8,
        }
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
    pub(crate) omitted: OmittedRules,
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
            return Ok(Self { command, version, omitted: OmittedRules::default(), fingerprint });
        }
        let has_head_from = |first| version >= first && version != Version::V4;
        let key = if has_head_from(Version::V1) { read_key(reader)? } else { None };
        let condition = if has_head_from(Version::V2) {
            Condition::read(reader, version)?
        } else {
            Condition::Always
        };
        let veto = if has_head_from(Version::V3) { reader.u8()? } else { 0 };
        let veto = (veto != 0).then(|| reply::Refusal::from_code(veto)).transpose()?;
        let origin = if has_head_from(Version::V6) {
            read_origin(reader, version)?
        } else {
            Origin::default()
        };
        let Origin { since, provenance, claimed_name, overrides, omitted } = origin;
        let request = reader.0;
        let action = Action::read(kind, version, reader)?;
        reader.expect_end()?;
        if veto.is_some() && matches!(action, Action::Submit { .. } | Action::SetTime { .. }) {
            return Err(DecodeError::Damaged("this kind of change has no veto"));
        }
        let fingerprint = fingerprint(&action, version, request);
        let veto = veto.map(|code| action.refusal(code));
        let command =
            Command { action, key, since, condition, veto, provenance, claimed_name, overrides };
        Ok(Self { command, version, omitted, fingerprint })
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
        // Version 10 may have decided the same request, without this rule. The price is that a key which
        // is reused for a request that differs only in it gets a replay, and no refusal.
        Action::SetBoard { board, presence, rules } if rules.has_implied_named_seasons_kept() => {
            let rules = RulesChange { named_seasons_kept: None, ..rules.clone() };
            let earlier = Action::SetBoard { board, presence: *presence, rules };
            let mut request = Vec::new();
            earlier.encode_into(&mut request, version);
            return fingerprint(&earlier, version, &request);
        }
        // The offsets are not the client's, and another node may find others.
        Action::SetBoard { rules: RulesChange { zone: Some(zone), .. }, .. } => {
            &request[..request.len() - zone.as_ref().map_or(0, Zone::transition_bytes)]
        }
        // Nor is the reserved memory.
        Action::Restore { step: RestoreStep::Begin { reserved_bytes: Some(_), .. }, .. } => {
            &request[..request.len() - size_of::<u64>()]
        }
        // An earlier version may have decided the same request.
        Action::SetScore { keeps_metadata: true, .. } => &request[..request.len() - 1],
        // A request that version 3 can carry may have been decided in that version. It lacks the
        // last two bytes.
        Action::SetBoard { rules, .. } if version.extends_boards() && !rules.sets_extra() => {
            &request[..request.len() - 2]
        }
        _ => request,
    };
    xxh3_128(request) ^ u128::from(action.kind())
}

/// The idempotency key, if there is one.
pub(super) fn read_key<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a str>, DecodeError> {
    let key = Some(reader.read_short_string()?).filter(|key| !key.is_empty());
    key.map_or(Ok(()), IdempotencyKey::validate)
        .map_err(|_| DecodeError::Damaged("the idempotency key is not valid"))?;
    Ok(key)
}

const HAS_PROVENANCE: u8 = 128;
const HAS_CLAIM: u8 = 64;
const HAS_OMISSIONS: u8 = 32;
const REINTERPRETS_SCORES: u8 = 16;
const REPLACES_LOCKED_NAME: u8 = 8;

/// The part of the head that versions before 6 lack.
#[derive(Default)]
struct Origin<'a> {
    since: Option<Since>,
    provenance: Provenance<'a>,
    claimed_name: Option<&'a str>,
    overrides: Overrides,
    omitted: OmittedRules,
}

fn put_origin(bytes: &mut Vec<u8>, command: &Command<'_>, version: Version) {
    let &Command { since, provenance, claimed_name, overrides, .. } = command;
    let has_provenance = provenance != Provenance::default();
    // An earlier version has no protections to override.
    let overrides = if version.has_overrides() { overrides } else { Overrides::default() };

    let mut first = since.map_or(0, |since| 1 + since.room as u8);
    for (flag, is_set) in [
        (HAS_PROVENANCE, has_provenance),
        (HAS_CLAIM, claimed_name.is_some()),
        (REINTERPRETS_SCORES, overrides.reinterprets_scores),
        (REPLACES_LOCKED_NAME, overrides.replaces_locked_name),
    ] {
        if is_set {
            first |= flag;
        }
    }
    bytes.put_u8(first);

    if let Some(since) = since {
        codec::put_varint(bytes, since.index.0);
    }
    if has_provenance {
        codec::put_short_string(bytes, provenance.key_name.unwrap_or_default());
        codec::put_varint(bytes, provenance.import.map_or(0, NonZeroU64::get));
        codec::put_varint(bytes, provenance.import_offset.map_or(0, |it| it.saturating_add(1)));
    }
    if let Some(name) = claimed_name {
        codec::put_short_string(bytes, name);
    }
}

fn read_origin<'a>(reader: &mut Reader<'a>, version: Version) -> Result<Origin<'a>, DecodeError> {
    let (first, mut since, mut provenance) = (reader.u8()?, None, Provenance::default());
    let omissions = if version.lists_omitted_rules() { first & HAS_OMISSIONS } else { 0 };
    let override_flags = if version.has_overrides() {
        first & (REINTERPRETS_SCORES | REPLACES_LOCKED_NAME)
    } else {
        0
    };
    // A flag that this version lacks stays in the number of the room, which then is not valid.
    let room_number = first & !(HAS_PROVENANCE | HAS_CLAIM | omissions | override_flags);
    if let Some(at) = room_number.checked_sub(1) {
        let room = Room::ALL.get(usize::from(at)).ok_or(DecodeError::Damaged("no such room"))?;
        since = Some(Since { index: LogIndex(reader.varint()?), room: *room });
    }
    if first & HAS_PROVENANCE != 0 {
        provenance.key_name = Some(reader.read_short_string()?).filter(|it| !it.is_empty());
        provenance.import = NonZeroU64::new(reader.varint()?);
        provenance.import_offset = reader.varint()?.checked_sub(1);
    }
    let claimed_name = (first & HAS_CLAIM != 0).then(|| reader.read_line(DISPLAY_NAME_BYTES_MAX));
    let claimed_name = claimed_name.transpose()?;
    let omitted =
        if omissions == 0 { OmittedRules::default() } else { OmittedRules::read(reader)? };
    let overrides = Overrides {
        reinterprets_scores: override_flags & REINTERPRETS_SCORES != 0,
        replaces_locked_name: override_flags & REPLACES_LOCKED_NAME != 0,
    };
    Ok(Origin { since, provenance, claimed_name, overrides, omitted })
}
