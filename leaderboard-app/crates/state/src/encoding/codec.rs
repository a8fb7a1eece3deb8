//! The codec for the bytes of commands and replies. Every read is checked, and nothing is allocated
//! for a length that the bytes only claim.

use bytes::BufMut;

use crate::types::{Score, is_line};

/// An error in the bytes to decode. It does not say where the error is, because nobody could act on
/// that: such bytes come from a bug or from a newer version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The first byte names a version that this one does not know.
    #[error("version {0} is not known here; upgrade this node")]
    UnknownVersion(u8),
    /// The second byte names a kind that this version does not know.
    #[error("kind {0} is not known here; upgrade this node")]
    UnknownKind(u8),
    /// The bytes end too early, go on too long, or hold a value that is not allowed.
    #[error("the bytes are damaged: {0}")]
    Damaged(&'static str),
}

/// The bytes that are left to read.
#[derive(Debug)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (array, rest) =
            self.0.split_first_chunk().ok_or(DecodeError::Damaged("they end too early"))?;
        self.0 = rest;
        Ok(*array)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn read_bool(&mut self) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(DecodeError::Damaged("a flag is neither 0 nor 1")),
        }
    }

    #[inline]
    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    #[inline]
    pub(crate) fn i64(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_le_bytes)
    }

    pub(crate) fn u128(&mut self) -> Result<u128, DecodeError> {
        self.array().map(u128::from_le_bytes)
    }

    /// A score in 8 bytes.
    #[inline]
    pub(crate) fn score(&mut self) -> Result<Score, DecodeError> {
        Score::new(self.i64()?).ok_or(DecodeError::Damaged("a score is beyond its bounds"))
    }

    /// Reads a number that [`put_varint`] wrote. Refuses longer encodings of the same number.
    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits || (byte == 0 && shift > 0) {
                break;
            }
            number |= bits << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(DecodeError::Damaged("a number is longer than it should be"))
    }

    /// Reads a text of at most 255 bytes, after its length in one byte.
    #[inline]
    pub(crate) fn read_short_string(&mut self) -> Result<&'a str, DecodeError> {
        let len = usize::from(self.u8()?);
        self.read_utf8(len)
    }

    /// Reads a short string of 1 to `bytes_max` bytes without control characters.
    pub(crate) fn read_line(&mut self, bytes_max: usize) -> Result<&'a str, DecodeError> {
        let text = Some(self.read_short_string()?).filter(|text| is_line(text, bytes_max));
        text.ok_or(DecodeError::Damaged("a text is empty, too long, or not one line"))
    }

    /// The same, with `None` for an empty string.
    pub(crate) fn read_optional_line(
        &mut self,
        bytes_max: usize,
    ) -> Result<Option<&'a str>, DecodeError> {
        if self.0.first() == Some(&0) {
            self.u8().map(|_| None)
        } else {
            self.read_line(bytes_max).map(Some)
        }
    }

    /// Reads a text that [`put_varint_bytes`] wrote, if it has at most `bytes_max` bytes.
    pub(crate) fn read_varint_string(&mut self, bytes_max: usize) -> Result<&'a str, DecodeError> {
        let len = usize::try_from(self.varint()?).ok().filter(|len| *len <= bytes_max);
        let len = len.ok_or(DecodeError::Damaged("a text is too long"))?;
        self.read_utf8(len)
    }

    /// Reads bytes that [`put_varint_bytes`] wrote.
    pub(crate) fn read_varint_bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let len = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
        self.bytes(len)
    }

    fn read_utf8(&mut self, len: usize) -> Result<&'a str, DecodeError> {
        std::str::from_utf8(self.bytes(len)?)
            .map_err(|_| DecodeError::Damaged("a text is not UTF-8"))
    }

    #[inline]
    fn bytes(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        let (bytes, rest) =
            self.0.split_at_checked(len).ok_or(DecodeError::Damaged("they end within a text"))?;
        self.0 = rest;
        Ok(bytes)
    }

    pub(crate) const fn expect_end(&self) -> Result<(), DecodeError> {
        if self.0.is_empty() { Ok(()) } else { Err(DecodeError::Damaged("they go on too long")) }
    }
}

/// Appends a text for [`Reader::read_short_string`]. Every text that is written has a type that limits it
/// to less than 256 bytes.
pub(crate) fn put_short_string(bytes: &mut impl BufMut, text: &str) {
    let len = u8::try_from(text.len()).expect("names and keys are bounded below 256 bytes");
    bytes.put_u8(len);
    bytes.put_slice(text.as_bytes());
}

/// Appends bytes after their length as a varint.
pub(crate) fn put_varint_bytes(bytes: &mut impl BufMut, long: &[u8]) {
    put_varint(bytes, long.len() as u64);
    bytes.put_slice(long);
}

/// Appends a number with seven bits in each byte, the lowest first.
pub(crate) fn put_varint(bytes: &mut impl BufMut, mut number: u64) {
    while number >= 0x80 {
        bytes.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.put_u8(number as u8);
}

/// The size of any reply, and of any record in the digest, is below this.
pub(crate) const SMALL_BYTES_MAX: usize = 256;

/// Passes the bytes that `put` writes to `take`, without an allocation. They must not be more than
/// [`SMALL_BYTES_MAX`].
pub(crate) fn with_stack_buffer<T>(
    put: impl FnOnce(&mut &mut [u8]),
    take: impl FnOnce(&[u8]) -> T,
) -> T {
    let mut bytes = [0; SMALL_BYTES_MAX];
    let mut room = &mut bytes[..];
    put(&mut room);
    let len = SMALL_BYTES_MAX - room.len();
    take(&bytes[..len])
}
