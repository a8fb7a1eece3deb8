//! The rules of a board that [`Rules`](crate::rules::Rules) has no field for. Programs make that
//! with struct literals, so it cannot grow.

use std::ops::RangeInclusive;

use bytes::BufMut;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::calendar::WeekStart;
use crate::encoding::codec::{DecodeError, Reader};
use crate::rules::Bounds;
use crate::types::Score;
pub use crate::zone::UTC_OFFSETS;

/// The upper limit of [`ExtraRules::seal_after_seconds`]: a year.
pub const SEAL_AFTER_MAX: i64 = 366 * 24 * 60 * 60;
/// The upper limit of [`ExtraRules::decimals`].
pub const DECIMALS_MAX: i64 = 9;

/// How people see a score.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ScoreFormat {
    /// A number, as in 71.255.
    #[default]
    Number,
    /// Seconds, shown with minutes and hours, as in 1:11.255.
    Time,
}

/// More rules of a board. Their JSON is that of the HTTP interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct ExtraRules {
    /// The time zone of days, weeks and months, in minutes east of UTC: 540 for Tokyo.
    pub utc_offset_minutes: i16,
    /// The first day of a week.
    pub week_start: WeekStart,
    /// When the open named season ends by itself, in milliseconds since 1970.
    pub season_until_ms: Option<u64>,
    /// How long after its end a season is sealed by itself.
    pub seal_after_seconds: Option<u32>,
    /// The range of one submitted score.
    pub submission_bounds: Bounds,
    /// Whether scores are shown as numbers or as times.
    pub format: ScoreFormat,
    /// How many of a score's digits are shown behind the decimal point.
    pub decimals: u8,
}

/// A change of [`ExtraRules`]; a field that is `None` stays as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each is what it is in `ExtraRules`")]
pub struct ExtraRulesChange {
    pub utc_offset_minutes: Option<i16>,
    pub week_start: Option<WeekStart>,
    pub season_until_ms: Option<Option<u64>>,
    pub seal_after_seconds: Option<Option<u32>>,
    pub submission_bounds: Option<Bounds>,
    pub format: Option<ScoreFormat>,
    pub decimals: Option<u8>,
}

impl From<ExtraRules> for ExtraRulesChange {
    /// A change that leads to these rules, whatever the rules were before.
    fn from(rules: ExtraRules) -> Self {
        Self {
            utc_offset_minutes: Some(rules.utc_offset_minutes),
            week_start: Some(rules.week_start),
            season_until_ms: Some(rules.season_until_ms),
            seal_after_seconds: Some(rules.seal_after_seconds),
            submission_bounds: Some(rules.submission_bounds),
            format: Some(rules.format),
            decimals: Some(rules.decimals),
        }
    }
}

const FORMATS: [ScoreFormat; 2] = [ScoreFormat::Number, ScoreFormat::Time];

impl ExtraRulesChange {
    /// The rules after the change.
    #[must_use]
    pub fn applied_to(&self, rules: &ExtraRules) -> ExtraRules {
        ExtraRules {
            utc_offset_minutes: self.utc_offset_minutes.unwrap_or(rules.utc_offset_minutes),
            week_start: self.week_start.unwrap_or(rules.week_start),
            season_until_ms: self.season_until_ms.unwrap_or(rules.season_until_ms),
            seal_after_seconds: self.seal_after_seconds.unwrap_or(rules.seal_after_seconds),
            submission_bounds: self.submission_bounds.unwrap_or(rules.submission_bounds),
            format: self.format.unwrap_or(rules.format),
            decimals: self.decimals.unwrap_or(rules.decimals),
        }
    }

    /// Appends a byte with a bit for each value that follows, the lowest first, and the values in
    /// the order of the fields, in 8 bytes each. Bounds are two values, and none is -1.
    pub(crate) fn encode_into(&self, bytes: &mut impl BufMut) {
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

    /// Reads what [`Self::encode_into`] wrote, if the values are valid.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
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
        })
    }
}
