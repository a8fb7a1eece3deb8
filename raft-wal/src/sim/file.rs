//! One file of a simulated disk, sector by sector.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::format::SECTOR_BYTES;

/// The content of a sector; `None` means zeros. It is shared, because most copies never change:
/// between cache and disk, and between a disk and its forks.
pub(super) type SectorContent = Option<Arc<[u8; SECTOR_BYTES]>>;

/// The maximum length of a file, so that a wrong offset is an error instead of using up the memory.
pub(super) const FILE_BYTES_MAX: usize = 1 << 32;

static ZEROS: [u8; SECTOR_BYTES] = [0; SECTOR_BYTES];

#[derive(Clone, Default)]
struct Sector {
    /// The content that reads return: the cache of the system.
    content: SectorContent,
    /// The content that a power cut leaves.
    durable: SectorContent,
    /// The durable content before the last write that changed it.
    older: SectorContent,
    /// Whether a sync would write the sector.
    dirty: bool,
}

/// Invariants: there are exactly as many sectors as `bytes` need; `durable_bytes <= bytes`; a
/// content is zero after `bytes`, and a durable content after `durable_bytes`; `content` and
/// `durable` of a sector differ only if it is in `dirty` or in `hidden`.
#[derive(Clone, Default)]
pub(super) struct FileState {
    bytes: usize,
    durable_bytes: usize,
    sectors: Vec<Sector>,
    /// The dirty sectors, each once, in the order in which they became dirty.
    dirty: Vec<usize>,
    /// Clean sectors that may differ from their durable content, because the system did not notice
    /// a failure. May contain duplicates.
    hidden: Vec<usize>,
    unreadable: BTreeSet<usize>,
    /// A sync failed, so a later successful one proves nothing.
    pub(super) sync_failed: bool,
    pub(super) is_allocated: bool,
}

impl FileState {
    pub(super) fn with_durable_content(content: &[u8]) -> Self {
        let mut file = Self::default();
        file.write(content, 0);
        file.sync();
        file
    }

    pub(super) fn byte_len(&self) -> usize {
        self.bytes
    }

    /// Reads from `offset` on, and returns the number of bytes; `None` if a sector is unreadable.
    pub(super) fn read(&self, into: &mut [u8], offset: usize) -> Option<usize> {
        let start = offset.min(self.bytes);
        let count = into.len().min(self.bytes - start);
        let end = start + count;
        let touched = start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);
        if count > 0 && self.unreadable.range(touched).next().is_some() {
            return None;
        }
        let mut rest = &mut into[..count];
        for (sector, range) in sector_ranges(start, end) {
            let (piece, behind) = rest.split_at_mut(range.len());
            piece.copy_from_slice(&sector_as_bytes(&self.sectors[sector].content)[range]);
            rest = behind;
        }
        Some(count)
    }

    pub(super) fn content(&self) -> Vec<u8> {
        self.bytes_at(0, self.bytes)
    }

    /// Up to `count` bytes, whether readable or not.
    pub(super) fn bytes_at(&self, offset: usize, count: usize) -> Vec<u8> {
        let start = offset.min(self.bytes);
        let end = offset.saturating_add(count).min(self.bytes);
        let mut bytes = Vec::with_capacity(end - start);
        for (sector, range) in sector_ranges(start, end) {
            bytes.extend_from_slice(&sector_as_bytes(&self.sectors[sector].content)[range]);
        }
        bytes
    }

    /// Writes bytes into the cache. An unreadable sector becomes readable when all of it is
    /// written.
    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        if bytes.is_empty() {
            return;
        }
        let end = offset + bytes.len();
        self.bytes = self.bytes.max(end);
        self.sectors.resize_with(self.bytes.div_ceil(SECTOR_BYTES), Sector::default);
        let mut rest = bytes;
        for (number, range) in sector_ranges(offset, end) {
            let (piece, behind) = rest.split_at(range.len());
            let sector = &mut self.sectors[number];
            if let Ok(whole) = piece.try_into() {
                sector.content = sector_from_bytes(whole);
                self.unreadable.remove(&number);
            } else {
                patch_sector(&mut sector.content, piece, range.start);
            }
            if !sector.dirty {
                sector.dirty = true;
                self.dirty.push(number);
            }
            rest = behind;
        }
    }

    /// Extends the file to this length. Only its last sector is dirty, and stands for the metadata: a
    /// sync costs little, and a power cut before it may keep or lose the length.
    pub(super) fn allocate(&mut self, bytes: usize) {
        if bytes > self.bytes {
            self.write(&[0], bytes - 1);
            self.is_allocated = true;
        }
    }

    /// Whether a write of these bytes would have to read an unreadable sector.
    pub(super) fn write_needs_unreadable_sector(&self, offset: usize, count: usize) -> bool {
        !self.unreadable.is_empty()
            && sector_ranges(offset, offset + count).any(|(sector, range)| {
                range.len() < SECTOR_BYTES && self.unreadable.contains(&sector)
            })
    }

    /// Makes all dirty sectors durable, and returns their number.
    pub(super) fn sync(&mut self) -> usize {
        let dirty = std::mem::take(&mut self.dirty);
        for &sector in &dirty {
            self.persist_sector(sector);
        }
        self.durable_bytes = self.bytes;
        let count = dirty.len();
        // Keep the capacity, because a log syncs often.
        self.dirty = dirty;
        self.dirty.clear();
        count
    }

    /// A failed sync: the sectors that do not arrive count as clean and stay readable, but are
    /// lost.
    pub(super) fn simulate_failed_sync(&mut self, mut arrives: impl FnMut() -> bool) {
        self.sync_failed = true;
        for sector in self.unsynced_sectors() {
            if arrives() {
                self.persist_sector(sector);
            }
        }
        for sector in std::mem::take(&mut self.dirty) {
            self.mark_clean_without_persisting(sector);
        }
    }

    /// The dirty sectors in order, without those that make no difference.
    pub(super) fn unsynced_sectors(&self) -> Vec<usize> {
        let mut unsynced: Vec<usize> =
            self.dirty.iter().copied().filter(|&sector| self.has_unsynced_change(sector)).collect();
        unsynced.sort_unstable();
        unsynced
    }

    fn has_unsynced_change(&self, sector: usize) -> bool {
        let Sector { content, durable, dirty, .. } = &self.sectors[sector];
        let longer = self.sector_end(sector) > self.durable_bytes;
        *dirty && (longer || !is_same_content(content, durable))
    }

    fn sector_end(&self, sector: usize) -> usize {
        ((sector + 1) * SECTOR_BYTES).min(self.bytes)
    }

    /// Makes one sector durable.
    fn persist_sector(&mut self, number: usize) {
        let end = self.sector_end(number);
        let sector = &mut self.sectors[number];
        sector.dirty = false;
        if !is_same_content(&sector.content, &sector.durable) {
            let content = sector.content.clone();
            sector.older = std::mem::replace(&mut sector.durable, content);
        }
        self.durable_bytes = self.durable_bytes.max(end);
    }

    /// Marks a sector as clean, although its durable content may differ.
    fn mark_clean_without_persisting(&mut self, number: usize) {
        let sector = &mut self.sectors[number];
        sector.dirty = false;
        if !is_same_content(&sector.content, &sector.durable) {
            self.hidden.push(number);
        }
    }

    /// Loses sectors that were just written, without an error.
    pub(super) fn drop_write_silently(&mut self, sectors: std::ops::Range<usize>) {
        self.dirty.retain(|sector| !sectors.contains(sector));
        for sector in sectors {
            self.mark_clean_without_persisting(sector);
        }
    }

    /// The cached content of this sector.
    pub(super) fn cached_sector(&self, sector: usize) -> Option<SectorContent> {
        self.sectors.get(sector).map(|sector| sector.content.clone())
    }

    /// The number of sectors that are durable, at least in part.
    pub(super) fn durable_sector_count(&self) -> usize {
        self.durable_bytes.div_ceil(SECTOR_BYTES)
    }

    /// Overwrites this durable sector with one that was written to another place. The cache does
    /// not change.
    pub(super) fn apply_misdirected_write(&mut self, number: usize, content: SectorContent) {
        let cut = self.clip_to_durable_len(number, content);
        let sector = &mut self.sectors[number];
        if !is_same_content(&sector.durable, &cut) {
            sector.older = std::mem::replace(&mut sector.durable, cut);
            self.hidden.push(number);
        }
    }

    /// Clears the part of the content after the durable end.
    fn clip_to_durable_len(&self, sector: usize, mut content: SectorContent) -> SectorContent {
        zero_past_end(&mut content, sector, self.durable_bytes);
        content
    }

    /// Cuts the power. `survives` decides for each unsynced sector, in ascending order.
    pub(super) fn apply_power_cut(&mut self, mut survives: impl FnMut() -> bool) {
        for sector in self.unsynced_sectors() {
            if survives() {
                self.persist_sector(sector);
            }
        }
        for number in std::mem::take(&mut self.dirty) {
            self.sectors[number].dirty = false;
            self.hidden.push(number);
        }
        self.drop_cache();
        self.shrink_to(self.durable_bytes);
        self.sync_failed = false;
    }

    /// Whether a power cut, or emptying the cache, would change nothing.
    pub(super) fn is_fully_durable(&self) -> bool {
        let same_length = self.durable_bytes == self.bytes;
        self.dirty.is_empty() && self.hidden.is_empty() && same_length && !self.sync_failed
    }

    /// Empties the cache: reads of clean sectors now come from the disk.
    pub(super) fn drop_cache(&mut self) {
        let mut hidden = std::mem::take(&mut self.hidden);
        hidden.retain(|&number| {
            let sector = &mut self.sectors[number];
            if !sector.dirty {
                sector.content = sector.durable.clone();
            }
            sector.dirty
        });
        self.hidden = hidden;
    }

    /// At rest: overwrites bytes in the cache and on the disk, up to the end of the file.
    pub(super) fn overwrite(&mut self, bytes: &[u8], offset: usize) {
        let end = offset.saturating_add(bytes.len()).min(self.bytes);
        let mut rest = bytes;
        for (number, range) in sector_ranges(offset.min(end), end) {
            let (piece, behind) = rest.split_at(range.len());
            let room = self.durable_bytes.saturating_sub(number * SECTOR_BYTES + range.start);
            let sector = &mut self.sectors[number];
            patch_sector(&mut sector.content, piece, range.start);
            patch_sector(&mut sector.durable, &piece[..piece.len().min(room)], range.start);
            // After the durable end, only the cache has the new bytes.
            if !sector.dirty {
                self.mark_clean_without_persisting(number);
            }
            rest = behind;
        }
    }

    /// At rest: restores the sector from before the last write that changed it.
    pub(super) fn revert_sector(&mut self, number: usize) {
        if number < self.sectors.len() {
            let older = self.clip_to_durable_len(number, self.sectors[number].older.clone());
            let sector = &mut self.sectors[number];
            sector.durable = older.clone();
            sector.content = older;
        }
    }

    /// At rest: makes this sector unreadable until all of it is written.
    pub(super) fn make_unreadable(&mut self, sector: usize) -> bool {
        sector < self.sectors.len() && self.unreadable.insert(sector)
    }

    /// At rest: truncates the file.
    pub(super) fn truncate(&mut self, bytes: usize) {
        self.shrink_to(self.bytes.min(bytes));
        if let Some((number, last)) = self.sectors.iter_mut().enumerate().next_back() {
            for content in [&mut last.content, &mut last.durable, &mut last.older] {
                zero_past_end(content, number, bytes);
            }
        }
    }

    /// Shortens the file to this length, and drops the state of later sectors.
    fn shrink_to(&mut self, bytes: usize) {
        self.bytes = bytes;
        self.durable_bytes = self.durable_bytes.min(bytes);
        let sectors = bytes.div_ceil(SECTOR_BYTES);
        self.sectors.truncate(sectors);
        self.dirty.retain(|&sector| sector < sectors);
        self.hidden.retain(|&sector| sector < sectors);
        self.unreadable.retain(|&sector| sector < sectors);
    }

    /// At rest: extends the file.
    pub(super) fn extend(&mut self, bytes: usize, fill: u8) {
        let end = self.bytes;
        self.bytes += bytes;
        self.durable_bytes = self.bytes;
        self.sectors.resize_with(self.bytes.div_ceil(SECTOR_BYTES), Sector::default);
        self.overwrite(&vec![fill; bytes], end);
    }
}

/// The sectors between two offsets, each with the range of its bytes that lies between them.
fn sector_ranges(
    start: usize,
    end: usize,
) -> impl Iterator<Item = (usize, std::ops::Range<usize>)> {
    let sectors = start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);
    sectors.filter(move |_| start < end).map(move |sector| {
        let first = sector * SECTOR_BYTES;
        let from = start.saturating_sub(first);
        (sector, from..(end - first).min(SECTOR_BYTES))
    })
}

fn sector_from_bytes(bytes: &[u8; SECTOR_BYTES]) -> SectorContent {
    (*bytes != ZEROS).then(|| Arc::new(*bytes))
}

pub(super) fn sector_as_bytes(content: &SectorContent) -> &[u8; SECTOR_BYTES] {
    content.as_deref().unwrap_or(&ZEROS)
}

fn is_same_content(one: &SectorContent, other: &SectorContent) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => Arc::ptr_eq(one, other) || one == other,
        (one, other) => sector_as_bytes(one) == sector_as_bytes(other),
    }
}

/// Clears the content of this sector after the end of a file of this length.
fn zero_past_end(content: &mut SectorContent, sector: usize, bytes: usize) {
    let room = bytes.saturating_sub(sector * SECTOR_BYTES).min(SECTOR_BYTES);
    patch_sector(content, &ZEROS[room..], room);
}

fn patch_sector(content: &mut SectorContent, bytes: &[u8], at: usize) {
    if sector_as_bytes(content)[at..at + bytes.len()] != *bytes {
        let sector = Arc::make_mut(content.get_or_insert_with(|| Arc::new(ZEROS)));
        sector[at..at + bytes.len()].copy_from_slice(bytes);
    }
}
