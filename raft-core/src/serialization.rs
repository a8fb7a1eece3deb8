//! The serialized forms of fields that `derive` cannot handle, for `#[serde(with)]`.
//!
//! Users store serialized values. Binary formats identify fields and variants by their order, and
//! other formats by their names. So neither the order nor the names may change in any type of this
//! crate that has `Deserialize`.

/// A number of 128 bits as 32 hexadecimal digits.
pub(crate) mod hex {
    use alloc::string::String;

    use serde::de::{Deserialize as _, Deserializer, Error as _};

    pub(crate) use crate::serialize_hex as serialize;

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u128, D::Error> {
        let text = String::deserialize(from)?;
        if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(D::Error::custom("expected 32 hexadecimal digits"));
        }
        u128::from_str_radix(&text, 16).map_err(D::Error::custom)
    }
}

/// `Bytes` as a byte string.
///
/// The crate `bytes` offers this with its feature `serde`. But a feature applies to the whole
/// build, so tokio and every other user of `bytes` could then be compiled only after serde.
pub(crate) mod byte_string {
    use alloc::vec::Vec;
    use core::fmt;

    use bytes::Bytes;
    use serde::de::{Error, SeqAccess, Visitor};
    use serde::{Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &Bytes, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
        from.deserialize_byte_buf(BytesVisitor)
    }

    struct BytesVisitor;

    impl<'de> Visitor<'de> for BytesVisitor {
        type Value = Bytes;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("bytes")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
            Ok(Bytes::copy_from_slice(bytes))
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Bytes, A::Error> {
            // The announced length may be a lie, so nothing is reserved for it.
            let mut bytes: Vec<u8> = Vec::new();
            while let Some(byte) = sequence.next_element()? {
                bytes.push(byte);
            }
            Ok(bytes.into())
        }
    }
}

/// [`byte_string`] within an `Option`.
pub(crate) mod optional_byte_string {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct ByteString(#[serde(with = "super::byte_string")] Bytes);

    pub(crate) fn serialize<S: Serializer>(
        bytes: &Option<Bytes>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        bytes.clone().map(ByteString).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Bytes>, D::Error> {
        Ok(Option::deserialize(from)?.map(|ByteString(bytes)| bytes))
    }
}
