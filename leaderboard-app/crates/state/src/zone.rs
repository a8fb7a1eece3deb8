//! A time zone, with its offsets from UTC. They come from the log, never from a node's own zone
//! data, so all nodes find the same boundaries of days, weeks and months.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::BufMut as _;
use raft_state_machine::Timestamp;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::types::{self, NAME_BYTES_MAX};

/// The offsets that time zones have.
pub const UTC_OFFSETS: RangeInclusive<i64> = -720..=840;

/// From this moment on, local time is so many minutes east of UTC.
pub(crate) type Transition = (Timestamp, i16);

/// A time zone. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    digest: Digest,
    name: Arc<str>,
    transitions: Arc<[Transition]>,
}

impl Zone {
    /// `None` unless there are at most 255 transitions, which ascend from the time 0.
    #[must_use]
    pub fn new(name: &str, transitions: &[Transition]) -> Option<Self> {
        let is_valid = transitions.first()?.0 == Timestamp(0)
            && u8::try_from(transitions.len()).is_ok()
            && transitions.is_sorted_by(|earlier, later| earlier.0 < later.0)
            && transitions.iter().all(|it| UTC_OFFSETS.contains(&it.1.into()));
        let name = types::checked(name).ok().filter(|_| is_valid)?.into();
        let mut zone = Self { digest: Digest::default(), name, transitions: transitions.into() };
        let mut bytes = vec![b'z'];
        Self::encode_into(Some(&zone), &mut bytes);
        zone.digest.add(&bytes);
        Some(zone)
    }

    /// The name in the IANA database, such as `Europe/Berlin`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn transitions(&self) -> &[Transition] {
        &self.transitions
    }

    pub(crate) const fn digest(&self) -> Digest {
        self.digest
    }

    /// Appends the name, empty for none. A zone then has the number of its transitions in one byte,
    /// and of each the time in 8 bytes and the offset in 8.
    pub(crate) fn encode_into(zone: Option<&Self>, bytes: &mut Vec<u8>) {
        codec::put_short_string(bytes, zone.map_or("", Self::name));
        let Some(zone) = zone else { return };
        bytes.put_u8(zone.transitions.len() as u8);
        for &(from, minutes) in zone.transitions() {
            bytes.put_u64_le(from.0);
            bytes.put_i64_le(minutes.into());
        }
    }

    /// The number of encoded bytes after the name.
    pub(crate) fn transition_bytes(&self) -> usize {
        1 + 16 * self.transitions.len()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Option<Self>, DecodeError> {
        const INVALID: DecodeError = DecodeError::Damaged("a time zone is not valid");
        let Some(name) = reader.read_optional_line(NAME_BYTES_MAX)? else { return Ok(None) };
        let transitions = (0..reader.u8()?).map(|_| {
            Ok((Timestamp(reader.u64()?), reader.i64()?.try_into().map_err(|_| INVALID)?))
        });
        Self::new(name, &transitions.collect::<Result<Vec<_>, _>>()?).map(Some).ok_or(INVALID)
    }
}
