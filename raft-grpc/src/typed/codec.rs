//! Values as CBOR, with a check in each direction: nothing is written that does not read back equal,
//! and nothing is read of which a part would be dropped.

use std::fmt::{self, Debug};
use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::cbor::{Nesting, has_nan};
use super::debug_text;
use super::parts::{Edits, find_missing};

/// A reason may quote the input, which may have a megabyte.
const REASON_CHARS_MAX: usize = 500;

const AFTER_EDIT: &str = ". If you have edited the type, undo that, or see \"Upgrades\" in the guide to \
    typed state machines: a new field needs `serde(default)`, a new name `serde(rename)`, and other \
    edits `Replicated::RENAMED` with `serde(alias)`, `REMOVED` or `CONVERTED`";

/// After so many bytes the encoder checks its depth. A level has at least one byte, so this bounds
/// its recursion.
const UNCHECKED_BYTES_MAX: usize = 64;

/// Every node checks a response while writes wait, and its `Debug` text takes far longer than its
/// bytes. So a longer one is only compared with `==`.
const RESPONSE_TEXT_BYTES_MAX: usize = 4 << 10;

/// How often a value is read to see whether its text varies, and how many bytes that may take in all.
const READINGS_MAX: usize = 32;
const READINGS_BYTES_MAX: usize = 1 << 20;

/// Why a value cannot be written so that it reads back, or why bytes cannot be read whole. Its text
/// names the type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("`{type_name}` {failure}: {reason}")]
#[non_exhaustive]
pub struct FormatError {
    type_name: &'static str,
    failure: &'static str,
    reason: String,
}

impl FormatError {
    pub(super) fn unencodable<T>(why: impl fmt::Display) -> Self {
        Self::new::<T>("cannot be written", why)
    }

    pub(super) fn unreadable<T>(why: impl fmt::Display) -> Self {
        Self::new::<T>("cannot be read", why)
    }

    fn on_read_back(self) -> Self {
        Self { failure: "does not read back", ..self }
    }

    fn new<T>(failure: &'static str, reason: impl fmt::Display) -> Self {
        // Users' text must not begin a line in the log.
        let printable = |it: char| if it.is_control() { char::REPLACEMENT_CHARACTER } else { it };
        let reason = reason.to_string().chars().take(REASON_CHARS_MAX).map(printable).collect();
        Self { type_name: std::any::type_name::<T>(), failure, reason }
    }
}

/// A value that can be stored, and compared with what is read back.
pub(super) trait Data: Debug + PartialEq + Serialize + DeserializeOwned {}

impl<T: Debug + PartialEq + Serialize + DeserializeOwned> Data for T {}

/// The rules for one kind of value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Codec {
    /// How many lists, maps, structs and variants with content may lie around each other.
    pub(super) depth_max: usize,
    pub(super) edits: Edits,
}

impl Codec {
    /// Appends a value to `head`, unless it would read back as another.
    pub(super) fn write<T: Data>(self, head: Vec<u8>, value: &T) -> Result<Vec<u8>, FormatError> {
        let start = head.len();
        let bytes = self.encode(head, value)?;
        self.check_reads_back(value, &bytes[start..])?;
        Ok(bytes)
    }

    /// [`write`](Self::write) for a response. Every node writes it, and only its one reader checks
    /// that nothing is dropped.
    pub(super) fn write_response<T: Data>(
        self,
        head: Vec<u8>,
        value: &T,
    ) -> Result<Vec<u8>, FormatError> {
        let start = head.len();
        let bytes = self.encode(head, value)?;
        let encoded = &bytes[start..];
        let checks_text = encoded.len() <= RESPONSE_TEXT_BYTES_MAX;
        decode_equal(value, encoded, checks_text).map_err(FormatError::on_read_back)?;
        Ok(bytes)
    }

    /// Checks that [`read`](Self::read) gives `value` for its encoding.
    pub(super) fn check_reads_back<T: Data>(
        self,
        value: &T,
        encoded: &[u8],
    ) -> Result<(), FormatError> {
        let back = decode_equal(value, encoded, true);
        let checked = back.and_then(|back| self.check_nothing_dropped(&back, encoded));
        checked.map_err(FormatError::on_read_back)
    }

    /// Reads a value, unless a part of it would be dropped. New fields with defaults are fine.
    pub(super) fn read<T: Data>(self, bytes: &[u8]) -> Result<T, FormatError> {
        let value = self.read_leniently(bytes);
        let whole = value.and_then(|it| self.check_nothing_dropped(&it, bytes).map(|()| it));
        whole.map_err(|error| FormatError { reason: error.reason + AFTER_EDIT, ..error })
    }

    /// Reads a value, and ignores unknown fields.
    fn read_leniently<T: Data>(self, bytes: &[u8]) -> Result<T, FormatError> {
        Nesting::new(self.depth_max).finish(bytes).map_err(FormatError::unreadable::<T>)?;
        decode(bytes)
    }

    /// Whether the bytes are one item of CBOR that is not too deep.
    pub(super) fn is_item(self, bytes: &[u8]) -> bool {
        Nesting::new(self.depth_max).finish(bytes).is_ok()
    }

    fn check_nothing_dropped<T: Data>(self, value: &T, stored: &[u8]) -> Result<(), FormatError> {
        // Without an edit or a `HashMap`, the bytes are the same, and no buffer is needed.
        let mut rest = Expected(stored);
        if ciborium::into_writer(value, &mut rest).is_ok() && rest.0.is_empty() {
            return Ok(());
        }
        // The defaults of new fields may lie deeper than anything that was stored.
        let deeper = Self { depth_max: 2 * self.depth_max, ..self };
        let kept = deeper.encode(Vec::with_capacity(stored.len()), value)?;
        let Some(part) = find_missing(stored, &kept, self.edits) else { return Ok(()) };
        Err(FormatError::unreadable::<T>(format_args!("this release would drop or change {part}")))
    }

    /// Appends a value to `head`, and checks only its depth.
    pub(super) fn encode<T: Data>(self, head: Vec<u8>, value: &T) -> Result<Vec<u8>, FormatError> {
        let nesting = Nesting::new(self.depth_max);
        let mut writer = DepthLimit { checked: head.len(), bytes: head, nesting };
        ciborium::into_writer(value, &mut writer).map_err(|error| match error {
            ciborium::ser::Error::Io(why) => FormatError::unencodable::<T>(why),
            ciborium::ser::Error::Value(why) => FormatError::unencodable::<T>(why),
        })?;
        let DepthLimit { bytes, checked, nesting } = writer;
        nesting.finish(&bytes[checked..]).map_err(FormatError::unencodable::<T>)?;
        Ok(bytes)
    }
}

/// Decodes the encoding of `value`, which must give that value.
fn decode_equal<T: Data>(value: &T, encoded: &[u8], checks_text: bool) -> Result<T, FormatError> {
    let back = decode(encoded)?;
    let is_same = if *value == back {
        // A hand-written `==` may ignore a field that `Debug` shows.
        !checks_text || debug_text::is_same(value, &back) || is_text_unstable(&back, encoded)
    } else {
        is_equal(value, &back, encoded)
    };
    if is_same {
        return Ok(back);
    }
    let field = debug_text::differing_field(value, &back);
    let part = field.map_or("it".into(), |name| format!("the field `{name}`"));
    Err(FormatError::unreadable::<T>(format_args!(
        "{part} gets another value. Look for `Some(None)`, `Some(())`, `Some` of a JSON null, \
         untagged variants of one shape, a skipped field that is no `Cache`, and a `Debug` that shows \
         what is not stored"
    )))
}

/// Whether the text differs even between readings, as an address or a sample of a `HashSet` does.
fn is_text_unstable<T: Data>(back: &T, encoded: &[u8]) -> bool {
    let count = (READINGS_BYTES_MAX / encoded.len().max(1)).clamp(1, READINGS_MAX);
    // All at once, so that no two have the same address.
    let readings = Vec::from_iter((0..count).filter_map(|_| decode::<T>(encoded).ok()));
    readings.iter().any(|it| !debug_text::is_same(it, back))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    // ciborium refuses a key that is longer than its buffer.
    let mut short = [0; 128];
    let scratch =
        if bytes.len() <= short.len() { &mut short[..] } else { &mut vec![0; bytes.len()] };
    ciborium::de::from_reader_with_buffer(bytes, scratch).map_err(|error| match error {
        ciborium::de::Error::Semantic(_, why) => FormatError::unreadable::<T>(why),
        _ => FormatError::unreadable::<T>("the bytes have another shape"),
    })
}

/// A writer that takes only these bytes.
struct Expected<'a>(&'a [u8]);

impl io::Write for Expected<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.strip_prefix(bytes).ok_or(io::ErrorKind::InvalidData)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A writer that stops the serializer before too deep a value overflows the stack.
struct DepthLimit {
    bytes: Vec<u8>,
    /// How many of them `nesting` has taken.
    checked: usize,
    nesting: Nesting,
}

impl io::Write for DepthLimit {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes.extend_from_slice(bytes);
        let unchecked = &self.bytes[self.checked..];
        if unchecked.len() > UNCHECKED_BYTES_MAX {
            self.checked += self.nesting.advance(unchecked).map_err(io::Error::other)?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// `==`, but a NaN equals itself. `encoded` is the encoding of `value`.
pub(super) fn is_equal<T: Data>(value: &T, other: &T, encoded: &[u8]) -> bool {
    value == other || has_nan(encoded) && debug_text::is_same(value, other)
}

#[cfg(test)]
pub(super) mod tests;
