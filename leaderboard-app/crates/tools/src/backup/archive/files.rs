//! The files of an archive: their names, and reading them while a backup runs.
//!
//! A *base* is a full backup. A *segment* is a part of the log, and is named after the entry before
//! its first one. The parsers accept only the exact names that this module writes.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leaderboard_app_state::log::batch::EntryId;
use raft_env::{Disk, DiskFile};

pub(super) fn base_name(index: u64) -> String {
    format!("base-{index:020}.backup")
}

pub(super) fn parse_base_name(name: &str) -> Option<u64> {
    let index = name.strip_prefix("base-")?.strip_suffix(".backup")?.parse().ok();
    index.filter(|&it| base_name(it) == name)
}

pub(super) fn segment_name(EntryId { index, term, time_ms }: EntryId) -> String {
    format!("log-{index:020}-{term}-{time_ms}")
}

pub(super) fn parse_segment_name(name: &str) -> Option<EntryId> {
    let mut numbers = name.strip_prefix("log-")?.split('-').map(|it| it.parse().ok());
    let id = EntryId { index: numbers.next()??, term: numbers.next()??, time_ms: numbers.next()?? };
    (segment_name(id) == name).then_some(id)
}

const SET_ASIDE: &str = ".unlisted-";

/// The name of a segment that no reader must take for a part of the log.
pub(super) fn set_aside_name(segment: &str, number: u64) -> String {
    format!("{segment}{SET_ASIDE}{number}")
}

pub(super) fn is_set_aside(name: &str) -> bool {
    let Some((segment, number)) = name.split_once(SET_ASIDE) else { return false };
    parse_segment_name(segment).is_some() && number.parse::<u64>().is_ok()
}

/// A directory to read. Opening a real [`Disk`] takes the directory's lock, which a running backup
/// holds. So other processes read through plain paths.
#[derive(Clone)]
pub(super) enum Files {
    Directory(PathBuf),
    /// The writer's own disk, or a simulated one.
    Disk(Arc<dyn Disk>),
}

impl Files {
    /// The directory at this path, or in a simulation the disk that stands for it.
    pub(super) fn at(dir: &Path) -> Self {
        raft_env::disk(dir).map_or_else(|| Self::Directory(dir.to_owned()), Self::Disk)
    }

    pub(super) fn list(&self) -> io::Result<Vec<String>> {
        match self {
            Self::Disk(disk) => disk.list(),
            Self::Directory(dir) => fs::read_dir(dir)?
                .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
                .collect(),
        }
    }

    /// The entries after which the segments begin, in order.
    pub(super) fn segments(&self) -> io::Result<Vec<EntryId>> {
        let mut segments: Vec<_> =
            self.list()?.iter().filter_map(|it| parse_segment_name(it)).collect();
        segments.sort_by_key(|it| it.index);
        Ok(segments)
    }

    pub(super) fn open(&self, name: &str) -> io::Result<Box<dyn Read>> {
        Ok(match self {
            Self::Disk(disk) => Box::new(BufReader::new(Sequential::new(disk.open(name)?))),
            Self::Directory(dir) => Box::new(BufReader::new(File::open(dir.join(name))?)),
        })
    }
}

/// A file that is read or written from its beginning. Flushing makes it durable.
pub(super) struct Sequential {
    file: Box<dyn DiskFile>,
    pub(super) offset: u64,
}

impl Sequential {
    fn new(file: Box<dyn DiskFile>) -> Self {
        Self { file, offset: 0 }
    }

    /// Creates a file. If a failed attempt has left a file with this name, it is replaced.
    pub(super) fn create(disk: &dyn Disk, name: &str) -> io::Result<Self> {
        let _ = disk.remove(name); // If it stays, the next line fails.
        disk.create(name).map(Self::new)
    }
}

impl Read for Sequential {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(into, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

impl Write for Sequential {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write_at(bytes, self.offset)?;
        self.offset += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.sync()
    }
}
