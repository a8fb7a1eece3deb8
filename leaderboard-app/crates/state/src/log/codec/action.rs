//! The bytes of an action, which follow the head of its command.

use bytes::BufMut as _;
use raft_state_machine::{LogIndex, Timestamp};

use super::{PRESENCES, correction, kind, restore};
use crate::board::{Replacement, SeasonAction, Submission};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::{Digest, Mark};
use crate::hiding::REASON_BYTES_MAX;
use crate::log::command::{Action, PlayerName, SCORES_MAX};
use crate::ranking::names::DISPLAY_NAME_BYTES_MAX;
use crate::rules::{METADATA_BYTES_MAX, RulesChange};
use crate::types;
use crate::version::Version;
use crate::zone::Zone;

const KEEPS_METADATA: u8 = 1;
const LOCKS_NAME: u8 = 1;

impl<'a> Action<'a> {
    pub(super) const fn kind(&self) -> u8 {
        match self {
            Self::Vote { .. } => kind::VOTE,
            Self::Submit { .. } => kind::SUBMIT,
            Self::SetBoard { .. } => kind::SET_BOARD,
            Self::DeleteBoard { .. } => kind::DELETE_BOARD,
            Self::RemovePlayer { .. } => kind::REMOVE_PLAYER,
            Self::RollOver => kind::ROLL_OVER,
            Self::RollOverBoards { .. } => kind::ROLL_OVER_BOARDS,
            Self::SetDisplayNames { .. } => kind::SET_DISPLAY_NAMES,
            Self::Compare { .. } => kind::COMPARE,
            Self::SetTime { .. } => kind::SET_TIME,
            Self::SetScore { .. } => kind::SET_SCORE,
            Self::CorrectRows { .. } => kind::CORRECT_ROWS,
            Self::Overwrite { .. } => kind::OVERWRITE,
            Self::RenamePlayer { .. } => kind::RENAME_PLAYER,
            Self::RemoveFromSeason { .. } => kind::REMOVE_FROM_SEASON,
            Self::TrimKeys { .. } => kind::TRIM_KEYS,
            Self::ChangeSeason { action, .. } => kind::END_SEASON + *action as u8,
            Self::Ban { reason: None, keeps_scores: false, .. } => kind::BAN,
            Self::Ban { .. } => kind::BAN_ON_TERMS,
            Self::Unban { .. } => kind::UNBAN,
            Self::RaiseVersion => kind::RAISE_VERSION,
            Self::Restore { .. } => kind::RESTORE,
            Self::HidePlayer { .. } => kind::HIDE_PLAYER,
            Self::UnhidePlayer { .. } => kind::UNHIDE_PLAYER,
            Self::HideScores { .. } => kind::HIDE_SCORES,
            Self::UnhideScores { .. } => kind::UNHIDE_SCORES,
            Self::SetDisplayName { .. } => kind::SET_DISPLAY_NAME,
            Self::RenewZone { .. } => kind::RENEW_ZONE,
            Self::Note { .. } => kind::NOTE,
        }
    }

    pub(super) fn encode_into(&self, bytes: &mut Vec<u8>, version: Version) {
        match *self {
            Self::Vote { board, player, delta } => {
                put_names(bytes, [board, player]);
                bytes.put_i64_le(delta.get());
            }
            Self::Submit { board, season, ref scores } => {
                put_names(bytes, [board, season.unwrap_or_default()]);
                put_list(bytes, scores, put_submission);
            }
            Self::SetBoard { board, presence, ref rules } => {
                put_names(bytes, [board]);
                bytes.put_u8(presence as u8);
                put_rules(bytes, rules);
            }
            Self::DeleteBoard { board } => put_names(bytes, [board]),
            Self::RemovePlayer { board, player } => {
                put_names(bytes, [board.unwrap_or_default(), player]);
            }
            Self::RollOver | Self::RaiseVersion => {}
            Self::RollOverBoards { ref boards } => {
                put_list(bytes, boards, |bytes, board| put_names(bytes, [board]));
            }
            Self::SetDisplayNames { ref names } => {
                put_list(bytes, names, |bytes, it| put_names(bytes, [it.player, it.name]));
            }
            Self::Compare { before } => put_mark(bytes, before),
            Self::SetTime { now, back } => {
                bytes.put_u64_le(now.0);
                bytes.put_u8(back.into());
            }
            Self::SetScore { board, season, ref score, keeps_metadata } => {
                put_names(bytes, [board, season.unwrap_or_default()]);
                put_submission(bytes, score);
                bytes.extend(keeps_metadata.then_some(KEEPS_METADATA));
            }
            Self::CorrectRows { board, player, ref rows } => {
                put_names(bytes, [board, player]);
                correction::put_rows(bytes, rows);
            }
            Self::Overwrite { board, season, ref rows } => {
                put_names(bytes, [board, season]);
                put_list(bytes, rows, put_replacement);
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
            Self::Ban { .. }
            | Self::Unban { .. }
            | Self::HidePlayer { .. }
            | Self::UnhidePlayer { .. }
            | Self::HideScores { .. }
            | Self::UnhideScores { .. }
            | Self::SetDisplayName { .. } => self.encode_moderation_into(bytes),
            Self::RenewZone { ref zone } => Zone::encode_into(Some(zone), bytes),
            Self::Note { text } => put_names(bytes, [text]),
            Self::Restore { board, step } => {
                put_names(bytes, [board]);
                restore::put_step(bytes, step, version);
            }
        }
    }

    fn encode_moderation_into(&self, bytes: &mut Vec<u8>) {
        match *self {
            Self::Ban { player, reason: None, keeps_scores: false }
            | Self::Unban { player }
            | Self::UnhidePlayer { player } => put_names(bytes, [player]),
            Self::Ban { player, reason, keeps_scores } => {
                put_names(bytes, [player, reason.unwrap_or_default()]);
                bytes.put_u8(keeps_scores.into());
            }
            Self::HidePlayer { player, reason } => put_names(bytes, [player, reason]),
            Self::HideScores { board, season, player, reason } => {
                put_names(bytes, [board, season.unwrap_or_default(), player, reason]);
            }
            Self::UnhideScores { board, season, player } => {
                put_names(bytes, [board, season.unwrap_or_default(), player]);
            }
            Self::SetDisplayName { player, name, locks } => {
                put_names(bytes, [player, name.unwrap_or_default()]);
                bytes.extend(locks.then_some(LOCKS_NAME));
            }
            _ => unreachable!("the caller encodes all other actions"),
        }
    }

    pub(super) fn read(
        kind: u8,
        version: Version,
        reader: &mut Reader<'a>,
    ) -> Result<Self, DecodeError> {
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
            kind::ROLL_OVER => Self::RollOver,
            kind::COMPARE => Self::Compare {
                before: match LogIndex(reader.u64()?) {
                    LogIndex(0) => None,
                    index => Some(Mark { index, digest: Digest::of(reader.u128()?) }),
                },
            },
            kind::SET_TIME => {
                Self::SetTime { now: Timestamp(reader.u64()?), back: reader.read_bool()? }
            }
            kind::SET_SCORE => read_set_score(reader, version)?,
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
            kind::BAN => Self::plain_ban(read_name(reader)?),
            kind::UNBAN => Self::Unban { player: read_name(reader)? },
            kind => Self::read_from_version_6(kind, version, reader)?,
        })
    }

    fn read_from_version_6(
        kind: u8,
        version: Version,
        reader: &mut Reader<'a>,
    ) -> Result<Self, DecodeError> {
        Ok(match kind {
            kind::RAISE_VERSION => Self::RaiseVersion,
            kind::RESTORE => Self::Restore {
                board: read_name(reader)?,
                step: restore::read_step(reader, version)?,
            },
            kind::HIDE_PLAYER => Self::HidePlayer {
                player: read_name(reader)?,
                reason: reader.read_line(REASON_BYTES_MAX)?,
            },
            kind::UNHIDE_PLAYER => Self::UnhidePlayer { player: read_name(reader)? },
            kind::HIDE_SCORES => Self::HideScores {
                board: read_name(reader)?,
                season: read_optional_name(reader)?,
                player: read_name(reader)?,
                reason: reader.read_line(REASON_BYTES_MAX)?,
            },
            kind::UNHIDE_SCORES => Self::UnhideScores {
                board: read_name(reader)?,
                season: read_optional_name(reader)?,
                player: read_name(reader)?,
            },
            kind::SET_DISPLAY_NAME => read_set_display_name(reader, version)?,
            kind::RENEW_ZONE => Self::RenewZone {
                zone: Zone::read(reader)?.ok_or(DecodeError::Damaged("a time zone has no name"))?,
            },
            kind::NOTE => Self::Note { text: reader.read_line(u8::MAX.into())? },
            kind::BAN_ON_TERMS => Self::Ban {
                player: read_name(reader)?,
                reason: reader.read_optional_line(REASON_BYTES_MAX)?,
                keeps_scores: reader.read_bool()?,
            },
            kind::CORRECT_ROWS => Self::CorrectRows {
                board: read_name(reader)?,
                player: read_name(reader)?,
                rows: correction::read_rows(reader)?,
            },
            kind::OVERWRITE => Self::Overwrite {
                board: read_name(reader)?,
                season: read_name(reader)?,
                rows: read_list(reader, read_replacement)?,
            },
            kind::ROLL_OVER_BOARDS => {
                Self::RollOverBoards { boards: read_list(reader, read_name)? }
            }
            kind::SET_DISPLAY_NAMES => {
                Self::SetDisplayNames { names: read_list(reader, read_player_name)? }
            }
            kind => return Err(DecodeError::UnknownKind(kind)),
        })
    }
}

fn read_submit<'a>(reader: &mut Reader<'a>) -> Result<Action<'a>, DecodeError> {
    let board = read_name(reader)?;
    let season = read_optional_name(reader)?;
    Ok(Action::Submit { board, season, scores: read_list(reader, read_submission)? })
}

/// A number from 1 to [`SCORES_MAX`], and so many items.
fn read_list<'a, T>(
    reader: &mut Reader<'a>,
    read_item: impl Fn(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = usize::try_from(reader.varint()?).ok().filter(|n| (1..=SCORES_MAX).contains(n));
    let count = count.ok_or(DecodeError::Damaged("too few scores, or too many"))?;
    (0..count).map(|_| read_item(reader)).collect()
}

fn put_list<T>(bytes: &mut Vec<u8>, items: &[T], put_item: impl Fn(&mut Vec<u8>, &T)) {
    codec::put_varint(bytes, items.len() as u64);
    items.iter().for_each(|item| put_item(bytes, item));
}

fn read_player_name<'a>(reader: &mut Reader<'a>) -> Result<PlayerName<'a>, DecodeError> {
    Ok(PlayerName { player: read_name(reader)?, name: reader.read_line(DISPLAY_NAME_BYTES_MAX)? })
}

fn put_replacement(bytes: &mut Vec<u8>, Replacement { score, previous }: &Replacement<'_>) {
    put_submission(bytes, score);
    bytes.put_u8(previous.is_some().into());
    if let Some(previous) = previous {
        bytes.put_i64_le(previous.get());
    }
}

fn read_replacement<'a>(reader: &mut Reader<'a>) -> Result<Replacement<'a>, DecodeError> {
    let score = read_submission(reader)?;
    let previous = if reader.read_bool()? { Some(reader.score()?) } else { None };
    Ok(Replacement { score, previous })
}

fn read_set_score<'a>(
    reader: &mut Reader<'a>,
    version: Version,
) -> Result<Action<'a>, DecodeError> {
    let (board, season) = (read_name(reader)?, read_optional_name(reader)?);
    let score = read_submission(reader)?;
    let keeps_metadata =
        version.has_omissions() && score.metadata.is_none() && reader.0 == [KEEPS_METADATA];
    if keeps_metadata {
        reader.u8()?;
    }
    Ok(Action::SetScore { board, season, score, keeps_metadata })
}

fn read_set_display_name<'a>(
    reader: &mut Reader<'a>,
    version: Version,
) -> Result<Action<'a>, DecodeError> {
    let player = read_name(reader)?;
    let name = reader.read_optional_line(DISPLAY_NAME_BYTES_MAX)?;
    let locks = version.has_overrides() && name.is_some() && reader.0 == [LOCKS_NAME];
    if locks {
        reader.u8()?;
    }
    Ok(Action::SetDisplayName { player, name, locks })
}

fn put_mark(bytes: &mut Vec<u8>, mark: Option<Mark>) {
    bytes.put_u64_le(mark.map_or(0, |it| it.index.0));
    mark.iter().for_each(|it| bytes.put_u128_le(it.digest.get()));
}

fn put_rules(bytes: &mut Vec<u8>, rules: &RulesChange) {
    rules.encode_basic_into(bytes);
    bytes.put_u8(rules.resets_extra.into());
    rules.encode_extra_into(bytes);
    if let Some(zone) = &rules.zone {
        Zone::encode_into(zone.as_ref(), bytes);
    }
}

fn read_set_board<'a>(
    reader: &mut Reader<'a>,
    version: Version,
) -> Result<Action<'a>, DecodeError> {
    let board = read_name(reader)?;
    let presence = PRESENCES.get(usize::from(reader.u8()?)).copied();
    let presence = presence.ok_or(DecodeError::Damaged("no such presence"))?;
    let mut rules = RulesChange::read_basic(reader)?;
    if rules.named_seasons_kept.is_some() && !version.keeps_named_seasons_apart() {
        return Err(DecodeError::Damaged("a rule of a board is not known"));
    }
    if version.extends_boards() {
        rules.resets_extra = reader.read_bool()?;
        rules = rules.read_extra(reader)?;
    }
    if version.has_moderation() && !reader.0.is_empty() {
        rules.zone = Some(Zone::read(reader)?);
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

pub(in crate::log) fn read_name<'a>(reader: &mut Reader<'a>) -> Result<&'a str, DecodeError> {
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
