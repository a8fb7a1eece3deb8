//! The structure of CBOR (RFC 8949), without serde: its tokens, and how deeply they nest.

/// The head of an item, with the content of a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CborToken<'a> {
    /// A number, a boolean, null or a byte string, as it is encoded.
    Scalar(&'a [u8]),
    /// Any NaN. Processors differ in the sign and the payload that they give to one.
    Nan,
    Text(&'a [u8]),
    List(Length),
    Map(Length),
    /// One item follows.
    Tag(u64),
    /// The end of a list or a map of indefinite length.
    Break,
}

/// The number of items of a list, or of pairs of a map. `None` if a [`CborToken::Break`] ends it.
pub(super) type Length = Option<u64>;

const BREAK: u8 = 0xff;

/// Takes the next token. `None` if it is cut or malformed; `input` then stays as it is.
#[inline]
pub(super) fn next_token<'a>(input: &mut &'a [u8]) -> Option<CborToken<'a>> {
    let (&first, mut rest) = input.split_first()?;
    let (major, info) = (first >> 5, first & 31);
    let argument = match info {
        0..24 => Some(u64::from(info)),
        24..28 => {
            let digits = rest.split_off(..1_usize << (info - 24))?;
            Some(digits.iter().fold(0, |sum, &digit| sum << 8 | u64::from(digit)))
        }
        28..31 => return None,
        _ => None,
    };
    let content = match major {
        2 | 3 => rest.split_off(..usize::try_from(argument?).ok()?)?,
        _ => &[],
    };
    let token = match (major, argument) {
        (3, _) => CborToken::Text(content),
        (4, length) => CborToken::List(length),
        (5, length) => CborToken::Map(length),
        (6, Some(tag)) => CborToken::Tag(tag),
        (7, None) => CborToken::Break,
        (7, Some(bits)) if is_nan(info, bits) => CborToken::Nan,
        (_, Some(_)) => CborToken::Scalar(&input[..input.len() - rest.len()]),
        (_, None) => return None,
    };
    *input = rest;
    Some(token)
}

/// Whether a float of 16, 32 or 64 bits, without its sign, is greater than infinity.
fn is_nan(info: u8, bits: u64) -> bool {
    match info {
        25 => bits & 0x7fff > 0x7c00,
        26 => f32::from_bits(bits as u32).is_nan(),
        27 => f64::from_bits(bits).is_nan(),
        _ => false,
    }
}

pub(super) fn has_nan(mut input: &[u8]) -> bool {
    std::iter::from_fn(|| next_token(&mut input)).any(|token| token == CborToken::Nan)
}

/// The length of the longest token, with its head.
pub(super) fn longest_token(mut input: &[u8]) -> usize {
    let next_length = || {
        let before = input.len();
        next_token(&mut input).map(|_| before - input.len())
    };
    std::iter::from_fn(next_length).max().unwrap_or(0)
}

/// Takes the first item of `input`. It must have passed [`Nesting`], which bounds the recursion.
pub(super) fn skip_item(input: &mut &[u8]) {
    let (mut left, items_per_member) = match next_token(input) {
        Some(CborToken::List(length)) => (length, 1),
        Some(CborToken::Map(length)) => (length, 2),
        Some(CborToken::Tag(_)) => (Some(1), 1),
        _ => return,
    };
    while has_member(&mut left, input) {
        (0..items_per_member).for_each(|_| skip_item(input));
    }
}

/// Whether a list or a map has a further member. Counts `left` down, and takes the break.
pub(super) fn has_member(left: &mut Length, input: &mut &[u8]) -> bool {
    match (left, input.first()) {
        (Some(0), _) | (_, None) => false,
        (Some(left), _) => {
            *left -= 1;
            true
        }
        (None, Some(&BREAK)) => {
            *input = &input[1..];
            false
        }
        (None, Some(_)) => true,
    }
}

/// Why bytes are not one item that may be walked by recursion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum StructureError {
    #[error("it is nested more than {0} levels deep")]
    TooDeep(usize),
    #[error("it is not one whole item of CBOR")]
    Malformed,
}

/// Checks the nesting of one item, without recursion, also while the item is being written.
#[derive(Debug)]
pub(super) struct Nesting {
    depth_max: usize,
    /// The containers around the next token, the innermost last.
    open: Vec<OpenContainer>,
    is_complete: bool,
}

#[derive(Clone, Copy, Debug)]
enum OpenContainer {
    /// So many items are missing.
    Counted(u64),
    ListUntilBreak,
    MapUntilBreak {
        lacks_value: bool,
    },
}

impl Nesting {
    #[inline]
    pub(super) const fn new(depth_max: usize) -> Self {
        Self { depth_max, open: Vec::new(), is_complete: false }
    }

    /// Takes all whole tokens of `input`, and returns how many bytes they have. `visit` gets each
    /// token, and the number of containers that are open after it.
    pub(super) fn advance(
        &mut self,
        input: &[u8],
        mut visit: impl FnMut(CborToken<'_>, usize),
    ) -> Result<usize, StructureError> {
        let mut rest = input;
        while let Some(token) = next_token(&mut rest) {
            self.on_token(token)?;
            visit(token, self.open.len());
        }
        Ok(input.len() - rest.len())
    }

    /// Takes the last bytes, which must complete the item.
    pub(super) fn finish(mut self, input: &[u8]) -> Result<(), StructureError> {
        let is_whole = self.advance(input, |_, _| {})? == input.len() && self.is_complete;
        is_whole.ok_or(StructureError::Malformed)
    }

    #[inline]
    fn on_token(&mut self, token: CborToken<'_>) -> Result<(), StructureError> {
        if self.is_complete {
            return Err(StructureError::Malformed);
        }
        match token {
            CborToken::Scalar(_) | CborToken::Nan | CborToken::Text(_) => self.end_item(),
            CborToken::List(Some(items)) => self.begin(OpenContainer::Counted(items))?,
            CborToken::Map(Some(pairs)) => {
                self.begin(OpenContainer::Counted(pairs.saturating_mul(2)))?;
            }
            CborToken::Tag(_) => self.begin(OpenContainer::Counted(1))?,
            CborToken::List(None) => self.begin(OpenContainer::ListUntilBreak)?,
            CborToken::Map(None) => {
                self.begin(OpenContainer::MapUntilBreak { lacks_value: false })?;
            }
            CborToken::Break => match self.open.pop() {
                Some(
                    OpenContainer::ListUntilBreak
                    | OpenContainer::MapUntilBreak { lacks_value: false },
                ) => {
                    self.end_item();
                }
                _ => return Err(StructureError::Malformed),
            },
        }
        Ok(())
    }

    fn begin(&mut self, container: OpenContainer) -> Result<(), StructureError> {
        if self.open.len() == self.depth_max {
            return Err(StructureError::TooDeep(self.depth_max));
        }
        match container {
            OpenContainer::Counted(0) => self.end_item(),
            _ => self.open.push(container),
        }
        Ok(())
    }

    /// Counts an item, and closes the containers that it completes.
    #[inline]
    fn end_item(&mut self) {
        while let Some(OpenContainer::Counted(1)) = self.open.last() {
            self.open.pop();
        }
        match self.open.last_mut() {
            Some(OpenContainer::Counted(missing)) => *missing -= 1,
            Some(OpenContainer::MapUntilBreak { lacks_value }) => *lacks_value = !*lacks_value,
            Some(OpenContainer::ListUntilBreak) => {}
            None => self.is_complete = true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nesting_accepts_only_one_whole_item_within_depth() {
        let (malformed, too_deep) =
            (Err(StructureError::Malformed), Err(StructureError::TooDeep(2)));
        for (bytes, expected) in [
            (&b"\x01"[..], Ok(())),
            (b"\x82\x80\x61a", Ok(())),
            (b"\xbf\x01\x9f\xff\xff", Ok(())),
            (b"\xc2\x41\x01", Ok(())),
            (b"", malformed),
            (b"\x01\x01", malformed),
            (b"\x82\x01", malformed),
            (b"\x62a", malformed),
            (b"\x1c", malformed),
            (b"\xff", malformed),
            (b"\x81\xff", malformed),
            (b"\xbf\x01\xff", malformed),
            (b"\x7f\x61a\xff", malformed),
            (b"\xbb\xff\xff\xff\xff\xff\xff\xff\xff", malformed),
            (b"\x81\x81\x80", too_deep),
            (b"\xc1\xc1\xc1\x01", too_deep),
        ] {
            assert_eq!(Nesting::new(2).finish(bytes), expected, "{bytes:x?}");
        }
    }

    #[test]
    fn nan_of_each_width_differs_from_infinity() {
        for nan in [&b"\xf9\xfe\x00"[..], b"\xfa\x7f\x80\0\x01", b"\xfb\x7f\xf0\0\0\0\0\0\x01"] {
            assert!(has_nan(nan), "{nan:x?}");
        }
        for infinity in [&b"\xf9\xfc\x00"[..], b"\xfa\x7f\x80\0\0", b"\xfb\x7f\xf0\0\0\0\0\0\0"] {
            assert!(!has_nan(infinity), "{infinity:x?}");
        }
    }
}
