//! What is stored beside the CBOR of a value.
//!
//! CBOR has no `Some`, so `Some(None)`, `Some(())` and `Some(Value::Null)` read back as `None`. A
//! command with such a value is refused. A state cannot be refused, so its snapshot also counts the
//! `Some`s around each null. The counts stand outside the CBOR, which thus keeps its digest.

use std::cell::RefCell;
use std::io::Read as _;

use super::noting::Noting;
use super::restoring::{self, Restored};
use super::{Codec, Data, FormatError, decode, decode_from, is_equal};

pub(super) trait Form: Sized {
    /// What to look for if a value reads back as another one.
    const ADVICE: &str;

    /// Appends the CBOR of a value to `head`.
    fn encode<T: Data>(
        codec: Codec,
        head: Vec<u8>,
        value: &T,
    ) -> Result<(Vec<u8>, Self), FormatError>;

    fn decode<T: Data>(&self, cbor: &[u8]) -> Result<T, FormatError>;
}

/// The form of commands and responses: nothing but CBOR.
pub(super) struct Plain;

impl Form for Plain {
    const ADVICE: &str = "Look for `Some(None)`, `Some(())`, `Some` of a JSON null, untagged variants \
        of one shape, and a skipped field that is no `Cache`";

    fn encode<T: Data>(
        codec: Codec,
        head: Vec<u8>,
        value: &T,
    ) -> Result<(Vec<u8>, Self), FormatError> {
        Ok((codec.encode(head, value)?, Self))
    }

    fn decode<T: Data>(&self, cbor: &[u8]) -> Result<T, FormatError> {
        decode(cbor)
    }
}

/// The form of a state: for each null of its CBOR, the number of `Some`s around it. Empty if the
/// state reads back without them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::typed) struct Somes(pub(in crate::typed) Vec<u8>);

impl Form for Somes {
    const ADVICE: &str = "Look for untagged variants of one shape, a skipped field that is no `Cache`, \
        and a `serialize_with` or `deserialize_with` that loses or adds a `Some` around a null";

    fn encode<T: Data>(
        codec: Codec,
        head: Vec<u8>,
        value: &T,
    ) -> Result<(Vec<u8>, Self), FormatError> {
        let start = head.len();
        let counts = RefCell::default();
        let bytes = codec.encode_as::<T>(head, &Noting::new(value, &counts))?;
        let counts = counts.into_inner();

        // A type may add the `Some` by itself. Older releases can read such a state, so it keeps
        // their form.
        let cbor = &bytes[start..];
        let is_plain = counts.iter().all(|&somes| somes == 0)
            || decode(cbor).is_ok_and(|back| is_equal(value, &back, cbor));
        let somes = if is_plain { Self::default() } else { Self(counts) };
        Ok((bytes, somes))
    }

    fn decode<T: Data>(&self, cbor: &[u8]) -> Result<T, FormatError> {
        if self.0.is_empty() {
            return decode(cbor);
        }

        let prefix = restoring::prefix(&self.0);
        let restored = decode_from(prefix.chain(cbor), cbor);
        restored.map(|Restored(value)| value).map_err(FormatError::unreadable::<T>)
    }
}
