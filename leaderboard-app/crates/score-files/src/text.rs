//! Decodes a file to UTF-8, and hands it out by bytes or by lines, counting the lines.

use std::io::{self, Chain, Cursor, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

use super::{RowError, fatal_error};

/// The longest line, and the longest JSON value; also what is looked at to find out the format.
pub(crate) const ITEM_BYTES_MAX: usize = 64 << 10;
const PIECE_BYTES: usize = 16 << 10;

const UNMARKED_UTF_16: &str = "it has zero bytes, as UTF-16 without a byte order mark has: name the \
    encoding of the file, as in --encoding utf-16le or --encoding utf-16be";

/// A text that is read piece by piece.
pub(crate) struct TextReader<R> {
    /// The decoder. Its input is the first bytes, which `open` has inspected, and then the rest.
    from: DecodeReaderBytes<Chain<Cursor<Vec<u8>>, R>, Vec<u8>>,
    /// Decoded bytes.
    ready: Vec<u8>,
    /// The index in `ready` of the first byte that has not been taken.
    at: usize,
    /// The decoder has reached the end of the file.
    is_over: bool,
    /// The number of the next line, from 1.
    line: u64,
}

impl<R: Read> TextReader<R> {
    /// Opens a file. A byte order mark decides its encoding; without one it is `encoding`, or
    /// UTF-8.
    pub(crate) fn open(mut from: R, encoding: Option<&str>) -> Result<Self, RowError> {
        let mut first = Vec::new();
        from.by_ref().take(4).read_to_end(&mut first)?;
        reject_binary_files(&first)?;
        let encoding = match (Encoding::for_bom(&first), encoding) {
            (Some((marked, _)), _) => marked,
            (None, Some(name)) => encoding_by_name(name)?,
            (None, None) if first.contains(&0) => return fatal_error(1, UNMARKED_UTF_16),
            (None, None) => UTF_8,
        };
        // UTF-8 bypasses the decoder, which would replace invalid bytes. They are found when their
        // line is read, so that the error can name that line.
        let from = DecodeReaderBytesBuilder::new()
            .encoding(Some(encoding).filter(|it| *it != UTF_8))
            .utf8_passthru(true)
            .strip_bom(true)
            .build(Cursor::new(first).chain(from));
        let mut text = Self { from, ready: Vec::new(), at: 0, is_over: false, line: 1 };
        text.look_ahead()?;
        Ok(text)
    }

    /// The next [`ITEM_BYTES_MAX`] bytes or more, or all that are left.
    pub(crate) fn look_ahead(&mut self) -> io::Result<&[u8]> {
        while self.buffered().len() < ITEM_BYTES_MAX && self.read_more()? {}
        Ok(self.buffered())
    }

    /// The bytes that have been decoded and not yet taken.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.ready[self.at..]
    }

    pub(crate) const fn line_number(&self) -> u64 {
        self.line
    }

    /// Reads more of the file. Returns false at its end.
    fn read_more(&mut self) -> io::Result<bool> {
        if self.is_over {
            return Ok(false);
        }
        let mut piece = [0; PIECE_BYTES];
        let read = loop {
            match self.from.read(&mut piece) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        self.is_over = read == 0;
        self.ready.drain(..self.at);
        self.at = 0;
        self.ready.extend_from_slice(&piece[..read]);
        Ok(!self.is_over)
    }

    /// The next byte, without taking it.
    pub(crate) fn peek(&mut self) -> io::Result<Option<u8>> {
        while self.at == self.ready.len() {
            let has_more = self.read_more()?;
            if !has_more {
                return Ok(None);
            }
        }
        Ok(Some(self.ready[self.at]))
    }

    /// Takes the next byte.
    pub(crate) fn next_byte(&mut self) -> io::Result<Option<u8>> {
        let next = self.peek()?;
        if let Some(byte) = next {
            self.at += 1;
            // A line ends with LF, CR LF, or CR alone.
            let ends = byte == b'\n' || byte == b'\r' && self.peek()? != Some(b'\n');
            self.line += u64::from(ends);
        }
        Ok(next)
    }

    /// A fast path that takes the next line at once. It takes nothing and returns `None` unless the
    /// line is wholly buffered, is valid UTF-8, ends in LF or CR LF, and lacks the byte `special`.
    pub(crate) fn take_line_without(&mut self, special: u8) -> Option<&str> {
        let rest = &self.ready[self.at..];
        let ends = |byte: &u8| [b'\n', b'\r', special].contains(byte);
        let length = rest.iter().take(ITEM_BYTES_MAX - 2).position(ends)?;
        let end_bytes = match rest[length..] {
            [b'\n', ..] => 1,
            [b'\r', b'\n', ..] => 2,
            _ => return None,
        };
        let line = str::from_utf8(&rest[..length]).ok()?;
        self.at += length + end_bytes;
        self.line += 1;
        Some(line)
    }

    /// Takes the next line. Returns its number, and its text without the line break.
    pub(crate) fn next_line(&mut self) -> Result<Option<(u64, String)>, RowError> {
        let line = self.line;
        let mut bytes = Vec::new();
        if self.peek()?.is_none() {
            return Ok(None);
        }
        while let Some(byte) = self.next_byte()? {
            match byte {
                // `next_byte` has counted a line, so this byte has ended it.
                _ if self.line > line => break,
                b'\r' if self.peek()? == Some(b'\n') => {}
                _ if bytes.len() < ITEM_BYTES_MAX => bytes.push(byte),
                _ => return fatal_error(line, format!("it has more than {ITEM_BYTES_MAX} bytes")),
            }
        }
        decode_utf8(line, bytes).map(|text| Some((line, text)))
    }
}

fn encoding_by_name(name: &str) -> Result<&'static Encoding, RowError> {
    match Encoding::for_label(name.trim().as_bytes()) {
        Some(encoding) => Ok(encoding),
        None => {
            fatal_error(1, format!("{name:?} is not the name of an encoding, such as windows-1252"))
        }
    }
}

/// The bytes as text.
pub(crate) fn decode_utf8(line: u64, bytes: Vec<u8>) -> Result<String, RowError> {
    String::from_utf8(bytes).or_else(|_| {
        fatal_error(
            line,
            "it is not UTF-8: name the encoding of the file, as in --encoding windows-1252",
        )
    })
}

/// Refuses files that are no text, by their first bytes.
fn reject_binary_files(first: &[u8]) -> Result<(), RowError> {
    let what = match first {
        [b'P', b'K', 3, 4] => "an Excel workbook or a zip file: save it as CSV, or unpack it",
        [0xd0, 0xcf, 0x11, 0xe0] => {
            "a workbook with a password, or an old .xls workbook: save it as CSV, or as .xlsx \
             without a password"
        }
        [0x1f, 0x8b, ..] => "compressed: unpack it first, as in `gunzip -c FILE`, and import `-`",
        [0x28, 0xb5, 0x2f, 0xfd] => {
            "compressed: unpack it first, as in `zstd -dc FILE`, and import `-`"
        }
        _ => return Ok(()),
    };
    fatal_error(1, format!("the file is {what}"))
}
