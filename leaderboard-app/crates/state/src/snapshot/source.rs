//! The bytes of a snapshot, of which only a window is in memory.

use std::io::{self, Read as _};

use xxhash_rust::xxh3::Xxh3;

use super::{HASH_BYTES, PUT_BYTES_MAX};
use crate::encoding::codec::{DecodeError, Reader};

/// The size of the window. It holds thousands of players.
const WINDOW_BYTES: usize = 256 << 10;

/// How many records are returned together.
const TOGETHER: u64 = 256;

pub(super) struct Source<'a> {
    from: &'a mut dyn io::Read,
    /// The error after which there are no more bytes.
    failed: Option<io::Error>,
    is_at_end: bool,
    window: Vec<u8>,
    /// How many bytes of the window were read.
    read: usize,
    /// The hash of all bytes before the window.
    hash: Xxh3,
}

impl<'a> Source<'a> {
    pub(super) fn new(from: &'a mut dyn io::Read) -> Self {
        let (window, hash) = (Vec::new(), Xxh3::new());
        Self { from, failed: None, is_at_end: false, window, read: 0, hash }
    }

    /// Reads one record, of at most [`PUT_BYTES_MAX`] bytes.
    pub(super) fn read_record<'s, T>(
        &'s mut self,
        read: impl FnOnce(&mut Reader<'s>) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        self.refill_buffer();
        let Self { window, read: at, .. } = self;
        let mut reader = Reader(&window[*at..]);
        let record = read(&mut reader)?;
        *at = window.len() - reader.0.len();
        Ok(record)
    }

    /// Reads some of the next `count` records: at least one, and not more than the window holds.
    pub(super) fn read_buffered_records<'s, T>(
        &'s mut self,
        count: u64,
        mut read: impl FnMut(&mut Reader<'s>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.refill_buffer();
        let Self { window, read: at, is_at_end, .. } = self;
        let mut reader = Reader(&window[*at..]);
        let mut records = Vec::with_capacity(count.min(TOGETHER) as usize);
        while records.is_empty()
            || (records.len() as u64) < count.min(TOGETHER)
                && (*is_at_end || reader.0.len() >= PUT_BYTES_MAX)
        {
            records.push(read(&mut reader)?);
        }
        *at = window.len() - reader.0.len();
        Ok(records)
    }

    /// Checks the hash of all bytes, which must be the last ones.
    pub(super) fn verify_checksum(&mut self) -> Result<(), DecodeError> {
        self.refill_buffer();
        let (read, rest) = self.window.split_at(self.read);
        self.hash.update(read);
        let (hash, rest) = rest
            .split_first_chunk::<HASH_BYTES>()
            .ok_or(DecodeError::Damaged("they end too early"))?;
        if self.hash.digest128() != u128::from_le_bytes(*hash) {
            return Err(DecodeError::Damaged("their hash is not the one at their end"));
        }
        Reader(rest).expect_end()
    }

    /// The result of reading, or the error of the reader that led to it.
    pub(super) fn prefer_io_error<T>(&mut self, read: Result<T, DecodeError>) -> io::Result<T> {
        match self.failed.take() {
            Some(failed) => Err(failed),
            None => read.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)),
        }
    }

    /// Fills the window if it might not hold a whole record.
    fn refill_buffer(&mut self) {
        if self.is_at_end || self.window.len() - self.read >= PUT_BYTES_MAX {
            return;
        }
        self.hash.update(&self.window[..self.read]);
        self.window.drain(..self.read);
        self.read = 0;
        let room = (WINDOW_BYTES - self.window.len()) as u64;
        match (&mut *self.from).take(room).read_to_end(&mut self.window) {
            Ok(read) => self.is_at_end = (read as u64) < room,
            Err(error) => (self.failed, self.is_at_end) = (Some(error), true),
        }
    }
}
