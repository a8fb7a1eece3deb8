//! Hexadecimal text, for keys, cursors and dumps.

use std::fmt::Write as _;

const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Bytes as lower-case hexadecimal digits.
pub fn encode(bytes: &[u8]) -> String {
    let mut digits = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        // Writing to a string cannot fail.
        let _ = write!(digits, "{byte:02x}");
    }
    digits
}

/// The digits of `{:032x}`, in a fraction of its time.
pub fn encode_u128(number: u128) -> [u8; 32] {
    let (bytes, mut digits) = (number.to_be_bytes(), [0; 32]);
    for at in 0..16 {
        digits[2 * at] = DIGITS[usize::from(bytes[at] >> 4)];
        digits[2 * at + 1] = DIGITS[usize::from(bytes[at] & 0xf)];
    }
    digits
}
