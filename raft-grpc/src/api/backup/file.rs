//! The file of a backup. **A reader gets only bytes that were written, and an error unless it gets all.**
//!
//! | bytes | |
//! |---|---|
//! | 8 | `RAFTBACK` |
//! | 4 | version: 1 |
//! | a frame | the head: term and index of the last entry, timestamp, term and index of the last lost entry or zeros, 8 bytes each; then the cluster's name |
//! | frames | the state, in chunks of 65,536 bytes. The last chunk is shorter, and may be empty |
//! | a frame | the length of the state, 8 bytes. The file ends here |
//!
//! A frame has the length of its content (4 bytes), that content, and the XXH3-128 of all bytes of the
//! file before this digest (16 bytes). Integers are little-endian. The length of the state comes last,
//! because a capture does not know it before it has written all.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};

use bytes::{Buf as _, BufMut as _, Bytes};
use raft_core::{LogIndex, LogPosition, Term, Timestamp};
use xxhash_rust::xxh3::Xxh3;

use crate::api::rescue::Backup;

const MAGIC: &[u8; 8] = b"RAFTBACK";
const VERSION: u32 = 1;
const CHUNK_BYTES: usize = 1 << 16;

/// How the files of the guide's recipe began up to release 0.1.4: a line of JSON, and then the state.
const LEGACY_MAGIC: &[u8; 8] = br#"[{"term""#;
/// That line has three numbers of up to 20 digits.
const LEGACY_LINE_BYTES_MAX: usize = 128;

impl Backup {
    /// Writes the backup as a file that proves itself whole, for [`BackupReader`]. It streams the state,
    /// needs no buffered writer, and blocks the thread. Every later release reads the file.
    ///
    /// # Errors
    /// The errors of `to` and of the [capture](Self::state). No reader accepts what was written then.
    pub fn write_to(self, to: &mut dyn Write) -> io::Result<()> {
        let Self { cluster, position, timestamp, state, lost, replay_differs: _ } = self;
        let lost = lost.unwrap_or(LogPosition::ZERO);
        let mut head = Vec::new();
        for number in [position.term.0, position.index.0, timestamp.0, lost.term.0, lost.index.0] {
            head.put_u64_le(number);
        }
        head.extend_from_slice(cluster.as_bytes());

        let mut file = Hashed::new(to);
        file.write_bytes(MAGIC)?;
        file.write_bytes(&VERSION.to_le_bytes())?;
        file.write_frame(&head)?;
        let mut chunks = BackupChunkWriter { file, chunk: Vec::new(), length: 0 };
        state.write(&mut chunks)?;
        chunks.finish()
    }
}

/// Reads the file of a [`Backup`]. Its [`Read`] gives the state, for [`restore_backup`](crate::restore_backup)
/// or [`Host::restore_group`](crate::Host::restore_group).
///
/// It streams, and checks each chunk before it gives out a byte of it. If the file is cut, changed or
/// extended, a read fails with [`ErrorKind::InvalidData`], and so does the restore. To verify a file, read
/// it to its end.
#[non_exhaustive]
pub struct BackupReader<R> {
    /// See [`Backup::cluster`]. Empty if the file has no checksums.
    pub cluster: String,
    /// See [`Backup::position`].
    pub position: LogPosition,
    /// See [`Backup::timestamp`].
    pub timestamp: Timestamp,
    /// See [`Backup::lost`]. `None` if the file has no checksums.
    pub lost: Option<LogPosition>,
    file: Hashed<R>,
    stage: Stage,
    /// The checked bytes that the caller has yet to get.
    chunk: Bytes,
    /// The length of the state up to the end of `chunk`.
    length: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Legacy,
    Chunks,
    Ended,
    Failed,
}

impl<R: Read> BackupReader<R> {
    /// Reads the head of a file that [`Backup::write_to`] has written, or the guide's recipe of release
    /// 0.1.4. That recipe wrote [no checksums](Self::has_checksums).
    ///
    /// # Errors
    /// The errors of `from`, and [`ErrorKind::InvalidData`] if it has no backup, or a damaged head.
    pub fn new(from: R) -> io::Result<Self> {
        let mut reader = Self {
            cluster: String::new(),
            position: LogPosition::ZERO,
            timestamp: Timestamp(0),
            lost: None,
            file: Hashed::new(from),
            stage: Stage::Chunks,
            chunk: Bytes::new(),
            length: 0,
        };
        match &reader.file.read_array()? {
            MAGIC => reader.read_head()?,
            LEGACY_MAGIC => reader.read_legacy_head()?,
            _ => return Err(invalid("this is no backup, or its beginning is damaged")),
        }
        Ok(reader)
    }

    fn read_head(&mut self) -> io::Result<()> {
        let version = u32::from_le_bytes(self.file.read_array()?);
        if version != VERSION {
            let why =
                format!("the backup is damaged, or of a later release: it has version {version}");
            return Err(invalid(&why));
        }
        let mut head = self.file.read_frame()?;
        let mut number = || head.try_get_u64_le().map_err(|_| damaged());
        self.position = LogPosition::new(Term(number()?), LogIndex(number()?));
        self.timestamp = Timestamp(number()?);
        let lost = LogPosition::new(Term(number()?), LogIndex(number()?));
        self.lost = (lost != LogPosition::ZERO).then_some(lost);
        self.cluster = String::from_utf8(head.into()).map_err(|_| damaged())?;
        Ok(())
    }

    fn read_legacy_head(&mut self) -> io::Result<()> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && line.len() < LEGACY_LINE_BYTES_MAX {
            line.extend(self.file.read_array::<1>()?);
        }
        (self.position, self.timestamp) = parse_legacy_line(&line).ok_or_else(damaged)?;
        self.stage = Stage::Legacy;
        Ok(())
    }

    /// Reads the next chunk, and after the last one the end of the file.
    fn read_chunk(&mut self) -> io::Result<()> {
        // An error leaves the file in the middle of a frame.
        self.stage = Stage::Failed;
        let chunk = self.file.read_frame()?;
        self.length += chunk.len() as u64;
        let is_last = chunk.len() < CHUNK_BYTES;
        if is_last {
            if self.file.read_frame()? != self.length.to_le_bytes()[..] {
                return Err(damaged());
            }
            if self.file.inner.by_ref().take(1).read_to_end(&mut Vec::new())? > 0 {
                return Err(invalid("the backup is followed by other bytes"));
            }
        }
        self.stage = if is_last { Stage::Ended } else { Stage::Chunks };
        self.chunk = chunk;
        Ok(())
    }
}

impl<R> BackupReader<R> {
    /// Whether damage would be noticed. False for a file of the guide's recipe of release 0.1.4.
    #[must_use]
    pub fn has_checksums(&self) -> bool {
        self.stage != Stage::Legacy
    }
}

impl<R: Read> Read for BackupReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.stage {
            Stage::Legacy => return self.file.inner.read(into),
            Stage::Failed => return Err(invalid("an earlier read of the backup has failed")),
            Stage::Chunks if self.chunk.is_empty() => self.read_chunk()?,
            Stage::Chunks | Stage::Ended => {}
        }
        let count = into.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}

impl<R> fmt::Debug for BackupReader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, position, .. } = self;
        write!(f, "BackupReader({cluster:?} as of {position})")
    }
}

/// Parses what follows the magic in `[{"term":7,"index":1000},1700000000000]`.
fn parse_legacy_line(line: &[u8]) -> Option<(LogPosition, Timestamp)> {
    let numbers = str::from_utf8(line).ok()?.strip_prefix(':')?.strip_suffix("]\n")?;
    let (term, rest) = numbers.split_once(r#","index":"#)?;
    let (index, timestamp) = rest.split_once("},")?;
    let position = LogPosition::new(Term(term.parse().ok()?), LogIndex(index.parse().ok()?));
    Some((position, Timestamp(timestamp.parse().ok()?)))
}

/// Cuts the state into chunks.
struct BackupChunkWriter<'a> {
    file: Hashed<&'a mut dyn Write>,
    chunk: Vec<u8>,
    length: u64,
}

impl BackupChunkWriter<'_> {
    fn finish(mut self) -> io::Result<()> {
        self.file.write_frame(&self.chunk)?;
        self.file.write_frame(&self.length.to_le_bytes())?;
        self.file.inner.flush()
    }
}

impl Write for BackupChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..count]);
        self.length += count as u64;
        if self.chunk.len() == CHUNK_BYTES {
            self.file.write_frame(&self.chunk)?;
            self.chunk.clear();
        }
        Ok(count)
    }

    /// Does nothing, because a short chunk would end the state.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A file, with the digest of all its bytes so far.
struct Hashed<T> {
    inner: T,
    digest: Box<Xxh3>,
}

impl<T> Hashed<T> {
    fn new(inner: T) -> Self {
        Self { inner, digest: Box::default() }
    }
}

impl<W: Write> Hashed<W> {
    fn write_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.digest.update(bytes);
        self.inner.write_all(bytes)
    }

    fn write_frame(&mut self, content: &[u8]) -> io::Result<()> {
        if content.len() > CHUNK_BYTES {
            return Err(io::Error::new(ErrorKind::InvalidInput, "the cluster's name is too long"));
        }
        self.write_bytes(&(content.len() as u32).to_le_bytes())?;
        self.write_bytes(content)?;
        self.write_bytes(&self.digest.digest128().to_le_bytes())
    }
}

impl<R: Read> Hashed<R> {
    fn read_bytes(&mut self, into: &mut [u8]) -> io::Result<()> {
        self.inner.read_exact(into).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => invalid("the backup ends too early: it is cut, or damaged"),
            _ => error,
        })?;
        self.digest.update(into);
        Ok(())
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read_bytes(&mut bytes)?;
        Ok(bytes)
    }

    fn read_frame(&mut self) -> io::Result<Bytes> {
        let length = u32::from_le_bytes(self.read_array()?) as usize;
        if length > CHUNK_BYTES {
            return Err(damaged());
        }
        let mut content = vec![0; length];
        self.read_bytes(&mut content)?;
        let expected = self.digest.digest128();
        if u128::from_le_bytes(self.read_array()?) != expected {
            return Err(damaged());
        }
        Ok(content.into())
    }
}

fn damaged() -> io::Error {
    invalid("the backup is damaged: use another copy")
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests;
