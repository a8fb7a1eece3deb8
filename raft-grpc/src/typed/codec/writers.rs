//! Where the serializer writes to.

use std::io;

use crate::typed::cbor::{Nesting, StructureError};
use crate::typed::digest::{CborDigest, Digester};

/// After so many bytes a writer checks the depth. A level has at least one byte, so this stops the
/// serializer before too deep a value overflows the stack.
const UNCHECKED_BYTES_MAX: usize = 64;

/// Appends to a buffer.
pub(super) struct Buffering {
    bytes: Vec<u8>,
    /// How many of them `nesting` has taken.
    checked: usize,
    nesting: Nesting,
}

impl Buffering {
    #[inline]
    pub(super) const fn new(head: Vec<u8>, depth_max: usize) -> Self {
        Self { checked: head.len(), bytes: head, nesting: Nesting::new(depth_max) }
    }

    pub(super) fn finish(self) -> Result<Vec<u8>, StructureError> {
        self.nesting.finish(&self.bytes[self.checked..])?;
        Ok(self.bytes)
    }

    fn check(&mut self) -> io::Result<()> {
        let taken = self.nesting.advance(&self.bytes[self.checked..], |_, _| {});
        self.checked += taken.map_err(io::Error::other)?;
        Ok(())
    }
}

impl io::Write for Buffering {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes.extend_from_slice(bytes);
        if self.bytes.len() - self.checked > UNCHECKED_BYTES_MAX { self.check() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Keeps only the digest and the length.
pub(super) struct Digesting {
    unchecked: Vec<u8>,
    length: usize,
    nesting: Nesting,
    digester: Digester,
}

impl Digesting {
    pub(super) fn new(depth_max: usize) -> Self {
        let (nesting, digester) = (Nesting::new(depth_max), Digester::default());
        Self { unchecked: Vec::new(), length: 0, nesting, digester }
    }

    pub(super) fn finish(mut self) -> Result<(CborDigest, usize), StructureError> {
        self.check()?;
        self.nesting.finish(&self.unchecked)?;
        Ok((self.digester.finish(), self.length))
    }

    fn check(&mut self) -> Result<(), StructureError> {
        let Self { unchecked, length, nesting, digester } = self;
        let taken = nesting.advance(unchecked, |token, depth| digester.on_token(token, depth))?;
        unchecked.drain(..taken);
        *length += taken;
        Ok(())
    }
}

impl io::Write for Digesting {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.unchecked.extend_from_slice(bytes);
        if self.unchecked.len() > UNCHECKED_BYTES_MAX {
            self.check().map_err(io::Error::other)?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Takes only these bytes.
pub(super) struct Expected<'a>(pub(super) &'a [u8]);

impl io::Write for Expected<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        // ciborium writes an empty slice after each short head. Its pointer dangles, and `memcmp`
        // with AVX-512 then takes longer than all the rest of the token.
        if !bytes.is_empty() {
            self.0 = self.0.strip_prefix(bytes).ok_or(io::ErrorKind::InvalidData)?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
