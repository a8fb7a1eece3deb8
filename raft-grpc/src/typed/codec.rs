//! Values as CBOR, with a check in each direction: nothing is written that does not read back equal,
//! and nothing is read of which a part would be dropped.

use std::fmt::{self, Debug};
use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(super) use self::forms::Somes;
use self::forms::{Form, Plain};
use self::writers::{Buffering, Digesting, Expected};
use super::cbor::{Nesting, has_nan, longest_token};
use super::debug_text;
use super::digest::CborDigest;
use super::parts::{Edits, find_missing};
use super::replicated::Replicated;

mod forms;
mod noting;
mod restoring;
mod writers;

/// A reason may quote the input, which may have a megabyte.
const REASON_CHARS_MAX: usize = 500;

const AFTER_EDIT: &str = ". If you have edited the type, undo that, or see \"Upgrades\" in the guide to \
    typed state machines: a new field needs `serde(default)`, a new name `serde(rename)`, and other \
    edits `Replicated::RENAMED` with `serde(alias)`, `REMOVED` or `CONVERTED`. If you have not, a type \
    may ask the machine for its time zone: give this node the `TZ` and the tzdata of the writer, and \
    see \"Types\" there";

const BESIDE_NAN: &str =
    ". A NaN equals nothing, so beside one the `Debug` text must stay the same";

const INEXACT: &str = "Only tests refuse this. Look for a skipped field that a hand-written `==` \
    ignores. If nothing is lost, as with a decimal, add `const READS_BACK_EXACTLY: bool = false;` to \
    your `impl Replicated`";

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

    fn not_read_back<T>(why: impl fmt::Display) -> Self {
        Self::unreadable::<T>(why).on_read_back()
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

/// How closely a value must read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadBack {
    /// `==` decides.
    Equal,
    /// Also with the same `Debug` text and the same bytes. That finds a skipped field which `==`
    /// ignores. But Rust promises nothing about either, so a false alarm must cost only a test.
    Exact,
}

impl ReadBack {
    pub(super) const fn of<A: Replicated>(is_test: bool) -> Self {
        if is_test && A::READS_BACK_EXACTLY { Self::Exact } else { Self::Equal }
    }
}

/// The rules for one kind of value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Codec {
    /// How many lists, maps, structs and variants with content may lie around each other.
    pub(super) depth_max: usize,
    pub(super) edits: Edits,
}

impl Codec {
    /// Appends bytes to `head` for which [`read`](Self::read) gives `value`.
    pub(super) fn write<T: Data>(
        self,
        head: Vec<u8>,
        value: &T,
        read_back: ReadBack,
    ) -> Result<Vec<u8>, FormatError> {
        Ok(self.write_in::<Plain, T>(head, value, read_back)?.0)
    }

    /// The same for [`read_state`](Self::read_state), which also keeps a `Some` around a null.
    pub(super) fn write_state<T: Data>(
        self,
        head: Vec<u8>,
        state: &T,
        read_back: ReadBack,
    ) -> Result<(Vec<u8>, Somes), FormatError> {
        self.write_in(head, state, read_back)
    }

    fn write_in<F: Form, T: Data>(
        self,
        head: Vec<u8>,
        value: &T,
        read_back: ReadBack,
    ) -> Result<(Vec<u8>, F), FormatError> {
        let start = head.len();
        let (mut bytes, form) = F::encode(self, head, value)?;
        let back = decode_equal(value, &bytes[start..], &form, read_back)?;
        let Err(change) = self.check_nothing_dropped(&back, &bytes[start..]) else {
            return Ok((bytes, form));
        };
        if read_back == ReadBack::Exact {
            return Err(FormatError::not_read_back::<T>(format!("{}. {INEXACT}", change.reason)));
        }

        // A decimal writes `-0.00`, and reads that as the equal `0.00`. A reader cannot tell this
        // from a loss, so it gets the second form.
        bytes.truncate(start);
        let (bytes, form) = F::encode(self, bytes, &back)?;
        drop(back);
        let back = decode_equal(value, &bytes[start..], &form, read_back)?;
        self.check_nothing_dropped(&back, &bytes[start..]).map_err(FormatError::on_read_back)?;
        Ok((bytes, form))
    }

    /// Reads a value, unless a part of it would be dropped. New fields with defaults are fine.
    pub(super) fn read<T: Data>(self, bytes: &[u8]) -> Result<T, FormatError> {
        self.read_in(bytes, &Plain)
    }

    pub(super) fn read_state<T: Data>(self, bytes: &[u8], somes: &Somes) -> Result<T, FormatError> {
        self.read_in(bytes, somes)
    }

    fn read_in<T: Data>(self, bytes: &[u8], form: &impl Form) -> Result<T, FormatError> {
        let value = self.read_leniently(bytes, form);
        let whole = value.and_then(|it| self.check_nothing_dropped(&it, bytes).map(|()| it));
        whole.map_err(|error| FormatError { reason: error.reason + AFTER_EDIT, ..error })
    }

    /// Reads a value, and ignores unknown fields.
    fn read_leniently<T: Data>(self, bytes: &[u8], form: &impl Form) -> Result<T, FormatError> {
        Nesting::new(self.depth_max).finish(bytes).map_err(FormatError::unreadable::<T>)?;
        form.decode(bytes)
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
        self.encode_as::<T>(head, value)
    }

    /// The same for a wrapper around a `T`, which errors name.
    fn encode_as<T>(self, head: Vec<u8>, value: &impl Serialize) -> Result<Vec<u8>, FormatError> {
        let mut writer = Buffering::new(head, self.depth_max);
        serialize::<T>(value, &mut writer)?;
        writer.finish().map_err(FormatError::unencodable::<T>)
    }

    /// The digest and the length of what [`encode`](Self::encode) gives, without the memory for that.
    pub(super) fn digest<T: Data>(self, value: &T) -> Result<(CborDigest, usize), FormatError> {
        let mut writer = Digesting::new(self.depth_max);
        serialize::<T>(value, &mut writer)?;
        writer.finish().map_err(FormatError::unencodable::<T>)
    }
}

fn serialize<T>(value: &impl Serialize, to: &mut impl io::Write) -> Result<(), FormatError> {
    ciborium::into_writer(value, to).map_err(|error| match error {
        ciborium::ser::Error::Io(why) => FormatError::unencodable::<T>(why),
        ciborium::ser::Error::Value(why) => FormatError::unencodable::<T>(why),
    })
}

/// Decodes an encoding of `value`, which must give that value.
fn decode_equal<F: Form, T: Data>(
    value: &T,
    encoded: &[u8],
    form: &F,
    read_back: ReadBack,
) -> Result<T, FormatError> {
    let back = form.decode(encoded).map_err(FormatError::on_read_back)?;
    let (change, advice, note) = if !is_equal(value, &back, encoded) {
        ("value", F::ADVICE, if has_nan(encoded) { BESIDE_NAN } else { "" })
    } else if read_back == ReadBack::Exact
        && !debug_text::is_same(value, &back)
        && !is_text_unstable(&back, encoded, form)
    {
        ("`Debug` text", INEXACT, "")
    } else {
        return Ok(back);
    };
    let field = debug_text::differing_field(value, &back);
    let part = field.map_or("it".into(), |name| format!("the field `{name}`"));
    Err(FormatError::not_read_back::<T>(format!("{part} gets another {change}. {advice}{note}")))
}

/// Whether the text differs even between readings, as an address or a sample of a `HashSet` does.
fn is_text_unstable<T: Data>(back: &T, encoded: &[u8], form: &impl Form) -> bool {
    let count = (READINGS_BYTES_MAX / encoded.len().max(1)).clamp(1, READINGS_MAX);
    // All at once, so that no two have the same address.
    let readings = Vec::from_iter((0..count).filter_map(|_| form.decode::<T>(encoded).ok()));
    readings.iter().any(|it| !debug_text::is_same(it, back))
}

fn decode<T: DeserializeOwned>(cbor: &[u8]) -> Result<T, FormatError> {
    decode_from(cbor, cbor).map_err(FormatError::unreadable::<T>)
}

/// Decodes an input that ends with this CBOR, or gives the reason why not.
fn decode_from<T: DeserializeOwned>(input: impl io::Read, cbor: &[u8]) -> Result<T, String> {
    // ciborium refuses a key that is longer than its buffer.
    let mut short = [0; 128];
    let longest = if cbor.len() <= short.len() { cbor.len() } else { longest_token(cbor) };
    let scratch = if longest <= short.len() { &mut short[..] } else { &mut vec![0; longest] };
    ciborium::de::from_reader_with_buffer(input, scratch).map_err(|error| match error {
        ciborium::de::Error::Semantic(_, why) => why,
        _ => "the bytes have another shape".into(),
    })
}

/// `==`, but a NaN equals itself. `encoded` is the encoding of `value`.
pub(super) fn is_equal<T: Data>(value: &T, other: &T, encoded: &[u8]) -> bool {
    value == other || has_nan(encoded) && debug_text::is_same(value, other)
}

#[cfg(test)]
pub(super) mod tests;
