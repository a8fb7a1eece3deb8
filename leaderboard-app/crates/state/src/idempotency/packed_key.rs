//! Packed idempotency keys. Programs make most keys, from 16 random bytes as hexadecimal digits.

use bytes::{Buf as _, BufMut};

use super::KEY_CHARACTERS_MAX;
use crate::encoding::codec;

/// The forms of keys that are stored as 16 bytes, where each `x` is a hexadecimal digit: the keys
/// that the balancer makes, and UUIDs.
const FORMS: [&[u8]; 2] =
    [b"lb-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"];
/// The first byte of a key with a form is this plus the place of the form in [`FORMS`]. A smaller
/// first byte is a length.
const HAS_FORM: u8 = 0xf0;
const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// A key: its form and 16 bytes, or its length and its text. Only equal texts give equal keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PackedKey<'a>(&'a [u8]);

impl<'a> PackedKey<'a> {
    /// Packs the key with this text, which must be valid, and passes it to `take`.
    pub(super) fn with_packed<T>(text: &str, take: impl FnOnce(PackedKey<'_>) -> T) -> T {
        debug_assert!(text.len() <= KEY_CHARACTERS_MAX, "keys are checked before they come here");
        let put = |bytes: &mut &mut [u8]| {
            let packed = parse_hex_digits::<0>(text.as_bytes())
                .map(|it| (HAS_FORM, it))
                .or_else(|| Some((HAS_FORM + 1, parse_hex_digits::<1>(text.as_bytes())?)));
            match packed {
                Some((form, number)) => {
                    bytes.put_u8(form);
                    bytes.put_u128(number);
                }
                None => codec::put_short_string(bytes, text),
            }
        };
        codec::with_stack_buffer(put, |bytes| take(PackedKey(bytes)))
    }

    /// Splits off the key at the start of the bytes.
    pub(super) fn parse_prefix(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let len = match *bytes.first()? {
            HAS_FORM.. => size_of::<u128>(),
            len => usize::from(len),
        };
        let (key, rest) = bytes.split_at_checked(1 + len)?;
        Some((Self(key), rest))
    }

    pub(super) const fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// Unpacks the text, and passes it to `take`.
    pub(super) fn with_unpacked_text(self, take: impl FnOnce(&str)) {
        let take =
            |bytes: &[u8]| take(str::from_utf8(&bytes[1..]).expect("it was packed from a text"));
        codec::with_stack_buffer(|bytes| self.write_unpacked_text(bytes), take);
    }

    /// Appends the text after its length, like [`codec::put_short_string`].
    pub(super) fn write_unpacked_text(self, bytes: &mut impl BufMut) {
        let form = self.0[0].checked_sub(HAS_FORM).map(|form| FORMS[usize::from(form)]);
        let Some(form) = form else {
            return bytes.put_slice(self.0);
        };
        bytes.put_u8(form.len() as u8);
        let mut text = [0; KEY_CHARACTERS_MAX];
        let mut number = (&self.0[1..]).get_u128();
        for (to, &character) in text.iter_mut().zip(form) {
            *to = character;
            if character == b'x' {
                number = number.rotate_left(4);
                *to = DIGITS[number as usize & 0xf];
            }
        }
        bytes.put_slice(&text[..form.len()]);
    }
}

/// The number that the digits make, if the text has this form.
fn parse_hex_digits<const FORM: usize>(text: &[u8]) -> Option<u128> {
    let form = FORMS[FORM];
    if text.len() != form.len() {
        return None;
    }
    // No branch depends on a digit: digits are random, so the processor would guess half of them wrong.
    let (mut characters, mut count, mut fits) = ([0; 32], 0, true);
    for (&form, &character) in form.iter().zip(text) {
        if form == b'x' {
            characters[count] = character;
            count += 1;
        } else {
            fits &= form == character;
        }
    }
    // In this shape, the compiler converts many digits at once.
    let fits = characters
        .iter()
        .fold(fits, |all, it| all & (it.is_ascii_digit() | (b'a'..=b'f').contains(it)));
    let digits = characters.map(|it| ((it & 0xf) + 9 * (it >> 6)) & 0xf);
    fits.then(|| {
        u128::from_be_bytes(std::array::from_fn(|at| digits[2 * at] << 4 | digits[2 * at + 1]))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn packed_key_round_trips(
            text in "[ -~]{1,128}|lb-[0-9a-f]{32}|lb-[0-9a-f]{31}[ -~]|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}",
        ) {
            PackedKey::with_packed(&text, |key| {
                let mut bytes = Vec::new();
                key.write_unpacked_text(&mut bytes);
                prop_assert_eq!(usize::from(bytes[0]), text.len());
                prop_assert_eq!(&bytes[1..], text.as_bytes());
                let (found, rest) = PackedKey::parse_prefix(&[key.bytes(), b"rest"].concat())
                    .map(|(key, rest)| (key.bytes().to_vec(), rest.to_vec()))
                    .unwrap();
                prop_assert_eq!((&found[..], &rest[..]), (key.bytes(), &b"rest"[..]));
                Ok(())
            })?;
        }
    }

    #[test]
    fn uuid_and_hex_keys_pack_into_17_bytes() {
        for text in ["lb-00112233445566778899aabbccddeeff", "6f9619ff-8b86-d011-b42d-00c04fc964ff"]
        {
            PackedKey::with_packed(text, |key| assert_eq!(key.bytes().len(), 17));
        }
    }
}
