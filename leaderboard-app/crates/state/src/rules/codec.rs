//! The bytes of rules, in commands and snapshots.

use std::num::NonZeroU64;
use std::ops::RangeInclusive;

use bytes::BufMut;

use super::{
    Bounds, DECIMALS_MAX, OPERATORS, ORDERS, RANKINGS, RulesChange, SEAL_AFTER_MAX, ScoreFormat,
    SeasonName, Windows,
};
use crate::calendar::WeekStart;
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::types::Score;
use crate::zone::UTC_OFFSETS;

/// The number before each basic rule; 0 ends them.
mod tag {
    pub(super) const END: u8 = 0;
    pub(super) const OPERATOR: u8 = 1;
    pub(super) const ORDER: u8 = 2;
    pub(super) const RANKING: u8 = 3;
    pub(super) const CAPACITY: u8 = 4;
    pub(super) const BOUNDS: u8 = 5;
    pub(super) const METADATA_BYTES_MAX: u8 = 6;
    pub(super) const WINDOWS: u8 = 7;
    pub(super) const SEASON: u8 = 8;
    pub(super) const SEASONS_KEPT: u8 = 9;
    pub(super) const NAMED_SEASONS_KEPT: u8 = 10;
}

const FORMATS: [ScoreFormat; 2] = [ScoreFormat::Number, ScoreFormat::Time];

impl RulesChange {
    /// Appends the basic rules that change, in the order of their numbers, each as its number and its
    /// value. Choices take one byte, in the order of their declaration; counts are varints, with 0
    /// for no capacity; bounds take 8 bytes each; a season is a text, empty for none. A 0 ends
    /// them.
    pub(crate) fn encode_basic_into(&self, bytes: &mut impl BufMut) {
        let choice = |at: usize| u8::try_from(at).expect("there are fewer than 256 choices");
        if let Some(operator) = self.operator {
            bytes.put_slice(&[tag::OPERATOR, choice(operator as usize)]);
        }
        if let Some(order) = self.order {
            bytes.put_slice(&[tag::ORDER, choice(order as usize)]);
        }
        if let Some(ranking) = self.ranking {
            bytes.put_slice(&[tag::RANKING, choice(ranking as usize)]);
        }
        if let Some(capacity) = self.capacity {
            bytes.put_u8(tag::CAPACITY);
            codec::put_varint(bytes, capacity.map_or(0, NonZeroU64::get));
        }
        if let Some(Bounds { min, max }) = self.bounds {
            bytes.put_u8(tag::BOUNDS);
            bytes.put_i64_le(min.get());
            bytes.put_i64_le(max.get());
        }
        if let Some(most) = self.metadata_bytes_max {
            bytes.put_u8(tag::METADATA_BYTES_MAX);
            codec::put_varint(bytes, most.into());
        }
        if let Some(windows) = self.windows {
            bytes.put_slice(&[tag::WINDOWS, windows.0]);
        }
        if let Some(season) = &self.season {
            bytes.put_u8(tag::SEASON);
            codec::put_short_string(bytes, season.as_ref().map_or("", SeasonName::as_str));
        }
        if let Some(kept) = self.seasons_kept {
            bytes.put_u8(tag::SEASONS_KEPT);
            codec::put_varint(bytes, kept.into());
        }
        if let Some(kept) = self.named_seasons_kept {
            bytes.put_u8(tag::NAMED_SEASONS_KEPT);
            codec::put_varint(bytes, kept.into());
        }
        bytes.put_u8(tag::END);
    }

    /// Reads what [`RulesChange::encode_basic_into`] wrote.
    pub(crate) fn read_basic(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        const UNKNOWN: DecodeError = DecodeError::Damaged("a rule of a board is not known");
        let mut change = Self::default();
        let mut last = tag::END;
        loop {
            let field = reader.u8()?;
            if field == tag::END {
                return Ok(change);
            }
            if field <= last {
                return Err(DecodeError::Damaged("the rules of a board are not in order"));
            }
            last = field;
            match field {
                tag::OPERATOR => change.operator = Some(read_enum_variant(reader, &OPERATORS)?),
                tag::ORDER => change.order = Some(read_enum_variant(reader, &ORDERS)?),
                tag::RANKING => change.ranking = Some(read_enum_variant(reader, &RANKINGS)?),
                tag::CAPACITY => change.capacity = Some(NonZeroU64::new(reader.varint()?)),
                tag::BOUNDS => {
                    change.bounds = Some(Bounds { min: reader.score()?, max: reader.score()? });
                }
                tag::METADATA_BYTES_MAX => change.metadata_bytes_max = Some(read_u16(reader)?),
                tag::WINDOWS => {
                    let windows = Windows(reader.u8()?);
                    let known = windows.iter().collect::<Windows>();
                    change.windows = Some(windows).filter(|windows| *windows == known);
                    change.windows.ok_or(UNKNOWN)?;
                }
                tag::SEASON => change.season = Some(read_season(reader)?),
                tag::SEASONS_KEPT => change.seasons_kept = Some(read_u16(reader)?),
                tag::NAMED_SEASONS_KEPT => change.named_seasons_kept = Some(read_u16(reader)?),
                _ => return Err(UNKNOWN),
            }
        }
    }

    /// Appends the extra rules: a byte with a bit for each value that follows, the lowest first, and the values in
    /// the order of the fields, in 8 bytes each. Bounds are two values, and none is -1.
    pub(crate) fn encode_extra_into(&self, bytes: &mut impl BufMut) {
        let values = [
            self.utc_offset_minutes.map(i64::from),
            self.week_start.map(|day| day as i64),
            self.season_until_ms.map(|ms| ms.map_or(-1, |ms| ms.min(i64::MAX as u64) as i64)),
            self.seal_after_seconds.map(|seconds| seconds.map_or(-1, i64::from)),
            self.submission_bounds.map(|bounds| bounds.min.get()),
            self.submission_bounds.map(|bounds| bounds.max.get()),
            self.format.map(|format| format as i64),
            self.decimals.map(i64::from),
        ];
        bytes.put_u8((0..).zip(values).map(|(bit, value)| u8::from(value.is_some()) << bit).sum());
        values.into_iter().flatten().for_each(|value| bytes.put_i64_le(value));
    }

    /// Adds what [`Self::encode_extra_into`] wrote, if the values are valid.
    pub(crate) fn read_extra(self, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        const INVALID: DecodeError = DecodeError::Damaged("a rule of a board has no such value");
        let (mut present, scores) = (reader.u8()?, Score::MIN.get()..=Score::MAX.get());
        let mut next = |valid: RangeInclusive<i64>| {
            let value = (present & 1 == 1).then(|| reader.i64()).transpose()?;
            present >>= 1;
            if value.is_none_or(|value| valid.contains(&value)) { Ok(value) } else { Err(INVALID) }
        };
        Ok(Self {
            utc_offset_minutes: next(UTC_OFFSETS)?.map(|minutes| minutes as i16),
            week_start: next(0..=6)?.map(|day| WeekStart::ALL[day as usize]),
            season_until_ms: next(-1..=i64::MAX)?.map(|ms| u64::try_from(ms).ok()),
            seal_after_seconds: next(-1..=SEAL_AFTER_MAX)?.map(|it| u32::try_from(it).ok()),
            submission_bounds: match [next(scores.clone())?, next(scores)?]
                .map(|it| Score::new(it?))
            {
                [None, None] => None,
                [Some(min), Some(max)] if min <= max => Some(Bounds { min, max }),
                _ => return Err(INVALID),
            },
            format: next(0..=1)?.map(|format| FORMATS[format as usize]),
            decimals: next(0..=DECIMALS_MAX)?.map(|decimals| decimals as u8),
            ..self
        })
    }
}

fn read_enum_variant<T: Copy>(reader: &mut Reader<'_>, choices: &[T]) -> Result<T, DecodeError> {
    let choice = choices.get(usize::from(reader.u8()?)).copied();
    choice.ok_or(DecodeError::Damaged("a rule of a board has no such value"))
}

fn read_u16(reader: &mut Reader<'_>) -> Result<u16, DecodeError> {
    u16::try_from(reader.varint()?).map_err(|_| DecodeError::Damaged("a limit is too high"))
}

fn read_season(reader: &mut Reader<'_>) -> Result<Option<SeasonName>, DecodeError> {
    match reader.read_short_string()? {
        "" => Ok(None),
        name => SeasonName::new(name)
            .map(Some)
            .map_err(|_| DecodeError::Damaged("a season has no valid name")),
    }
}
