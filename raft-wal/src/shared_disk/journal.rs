//! The journal file. Its two halves are written in turns, so it never grows, and is filled with
//! zeros only once.

use std::io;

use super::commit::SyncRequest;
use crate::disk::NamedFile;
use crate::error::DiskError;
use crate::format::journal::{HEADERS_BYTES, JournalHeader, batch_encoded_len, encode_batch};
use crate::format::splitmix64;

/// The journal, open for writing.
pub(super) struct Journal {
    file: NamedFile,
    half_bytes: u64,
    /// The header of the current half.
    header: JournalHeader,
    /// The offset of the next batch in the current half.
    end: u64,
    /// The buffer for batches.
    buffer: Vec<u8>,
}

impl Journal {
    /// A journal that begins with this header, which is already durable.
    pub(super) fn new(file: NamedFile, half_bytes: u64, header: JournalHeader) -> Self {
        Self { file, half_bytes, header, end: HEADERS_BYTES, buffer: Vec::new() }
    }

    /// The offset of the half of this generation in the file.
    pub(super) fn generation_offset(generation: u64, half_bytes: u64) -> u64 {
        generation % 2 * half_bytes
    }

    /// Makes the header of a half durable.
    pub(super) fn write_header(
        file: &NamedFile,
        half_bytes: u64,
        header: &JournalHeader,
    ) -> Result<(), DiskError> {
        let copy = header.encode();
        file.write(&[copy, copy].concat(), Self::generation_offset(header.generation, half_bytes))?;
        file.sync()
    }

    pub(super) fn generation(&self) -> u64 {
        self.header.generation
    }

    pub(super) fn directory_id(&self) -> u128 {
        self.header.directory
    }

    /// The most bytes that may share a sync. A half has room for a few such batches.
    pub(super) fn batch_bytes_max(&self) -> u64 {
        self.half_bytes / 4
    }

    pub(super) fn has_space(&self, records: &[SyncRequest]) -> bool {
        self.end + batch_encoded_len(records.iter().map(SyncRequest::encoded_len).sum())
            <= self.half_bytes
    }

    /// Switches to the other half, which must no longer be needed. Its header is durable before the
    /// first batch is written; until then, the half still has the generation before the last.
    pub(super) fn rotate_generation(&mut self) -> io::Result<()> {
        let JournalHeader { generation, salt, directory, .. } = self.header;
        self.header = JournalHeader {
            generation: generation + 1,
            // Unpredictable without the first salt.
            salt: splitmix64(salt.wrapping_add(generation)),
            directory,
            previous_end: self.end,
        };
        self.end = HEADERS_BYTES;
        let written = Self::write_header(&self.file, self.half_bytes, &self.header);
        written.map_err(io::Error::other)
    }

    /// Makes these records durable.
    pub(super) fn append(&mut self, records: &[SyncRequest]) -> io::Result<()> {
        let records = records.iter().flat_map(SyncRequest::journal_records);
        encode_batch(&mut self.buffer, self.header.salt, self.end, records);
        let start = Self::generation_offset(self.header.generation, self.half_bytes);
        let written = self.file.write(&self.buffer, start + self.end);
        written.and_then(|()| self.file.sync()).map_err(io::Error::other)?;
        self.end += self.buffer.len() as u64;
        Ok(())
    }
}
