//! Corruption at rest: changes to a disk while no process uses it.

use std::sync::Arc;

use super::SimDisk;
use super::file::{FILE_BYTES_MAX, FileState, sector_as_bytes};
use super::state::DiskState;
use crate::format::{SECTOR_BYTES, splitmix64};

/// Corruption to inject into the bytes of a file. It changes nothing after the end of the file.
#[doc(alias = "bit rot")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Corruption {
    /// One bit flips.
    FlipBit {
        /// The offset of its byte.
        at: u64,
        /// Which of the eight, from the least significant one; taken modulo 8.
        bit: u8,
    },
    /// Other bytes replace the content.
    Overwrite {
        /// The offset of the first byte.
        at: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Garbage replaces the content.
    Garbage {
        /// The offset of the first byte.
        at: u64,
        /// The number of bytes.
        bytes: u64,
        /// The seed of the garbage: the same seed gives the same bytes.
        seed: u64,
    },
    /// Zeros replace the content.
    Zeros {
        /// The offset of the first byte.
        at: u64,
        /// The number of bytes.
        bytes: u64,
    },
    /// The sector has its content from before the last durable write that changed it, or zeros if
    /// there was only one. That write seems never to have happened.
    Stale {
        /// The number of the sector, from 0.
        sector: u64,
    },
    /// Misdirected write: the sector has the content of another one, of this file or of another.
    Misdirected {
        /// The number of the sector, from 0.
        sector: u64,
        /// The file of the other sector.
        from: String,
        /// The number of the other sector.
        from_sector: u64,
    },
    /// Latent sector error: reading the sector fails, until the whole sector is written.
    Unreadable {
        /// The number of the sector, from 0.
        sector: u64,
    },
    /// The end of the file is missing.
    Truncate {
        /// The remaining length.
        bytes: u64,
    },
    /// The file is longer.
    Extend {
        /// The number of additional bytes.
        bytes: u64,
        /// The value of these bytes.
        fill: u8,
    },
}

impl Corruption {
    /// Random damage to a file of this length; the same for the same arguments. One in four changes
    /// only a bit, most others change a sector.
    #[must_use]
    pub fn random(file_bytes: u64, seed: u64) -> Self {
        let mut random = seed;
        let mut below = |bound: u64| {
            random = random.wrapping_add(0x9E37_79B9_7F4A_7C15);
            splitmix64(random) % bound.max(1)
        };
        let sector_bytes = SECTOR_BYTES as u64;
        let at = below(file_bytes);
        let sector = at / sector_bytes;
        let start = sector * sector_bytes;
        match below(8) {
            0 | 1 => Self::FlipBit { at, bit: below(8) as u8 },
            2 => Self::Garbage { at, bytes: 1 + below(2 * sector_bytes), seed: below(u64::MAX) },
            3 => Self::Garbage { at: start, bytes: sector_bytes, seed: below(u64::MAX) },
            4 => Self::Zeros { at: start, bytes: sector_bytes },
            5 => Self::Stale { sector },
            6 => Self::Unreadable { sector },
            _ => Self::Truncate { bytes: at },
        }
    }
}

/// Changes at rest, which a test makes between two boots. They are durable at once, and reads show
/// them, whatever the page cache had.
impl SimDisk {
    /// The names of all files, sorted.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.lock_state().names.keys().cloned().collect()
    }

    /// The content of a file, if it exists. This also reads [unreadable](Corruption::Unreadable)
    /// sectors.
    #[must_use]
    pub fn read(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.lock_state();
        Some(state.files.get(state.names.get(name)?)?.content())
    }

    /// Creates or replaces a file with this content. The capacity does not limit it.
    #[allow(clippy::needless_pass_by_value, reason = "what a test made for this goes with it")]
    pub fn put(&self, name: &str, content: Vec<u8>) {
        let mut state = self.lock_state();
        state.unlink_durably(name);
        let file = state.add_file(FileState::with_durable_content(&content));
        state.link_durably(name, file);
    }

    /// Removes a file. Returns whether it existed.
    pub fn delete(&self, name: &str) -> bool {
        self.lock_state().unlink_durably(name).is_some()
    }

    /// Renames a file, and replaces an existing one. Returns whether there was a file to rename.
    pub fn rename_at_rest(&self, from: &str, to: &str) -> bool {
        let mut state = self.lock_state();
        let Some(file) = state.names.get(from).copied() else {
            return false;
        };
        state.unlink_durably(from);
        state.unlink_durably(to);
        state.link_durably(to, file);
        true
    }

    /// Copies a file, and replaces an existing one. Returns whether there was a file to copy.
    pub fn duplicate(&self, from: &str, to: &str) -> bool {
        let mut state = self.lock_state();
        let Some(file) = state.names.get(from).and_then(|file| state.files.get(file)) else {
            return false;
        };
        let copy = FileState::with_durable_content(&file.content());
        state.unlink_durably(to);
        let file = state.add_file(copy);
        state.link_durably(to, file);
        true
    }

    /// Corrupts a file. Returns whether reads now differ. If not, the damage changed nothing, and a
    /// test campaign should not count it.
    pub fn corrupt(&self, name: &str, damage: &Corruption) -> bool {
        let mut state = self.lock_state();
        let changed = state.inject_corruption(name, damage).unwrap_or(false);
        state.stats.damages += u64::from(changed);
        changed
    }

    /// Drops the page cache: reads of clean sectors now come from the disk. This reveals lost and
    /// misplaced writes, and data that a failed sync dropped.
    pub fn drop_caches(&self) {
        let mut state = self.lock_state();
        for file in state.files.values_mut().filter(|file| !file.is_fully_durable()) {
            Arc::make_mut(file).drop_cache();
        }
    }
}

impl DiskState {
    /// Removes a name durably, and every other name that a power cut could give to its file.
    fn unlink_durably(&mut self, name: &str) -> Option<u64> {
        let file = self.names.remove(name);
        self.durable_names.remove(name);
        self.durable_names.retain(|_, other| Some(*other) != file);
        self.name_changes.retain(|change| {
            !change.affects_name(name) && (file.is_none() || change.file() != file)
        });
        file
    }

    fn link_durably(&mut self, name: &str, file: u64) {
        self.names.insert(name.to_owned(), file);
        self.durable_names.insert(name.to_owned(), file);
    }

    fn inject_corruption(&mut self, name: &str, damage: &Corruption) -> Option<bool> {
        let misplaced = match damage {
            Corruption::Misdirected { from, from_sector, .. } => {
                let other = self.files.get(self.names.get(from)?)?;
                other.cached_sector(usize::try_from(*from_sector).ok()?)?
            }
            _ => None,
        };
        let file = self.names.get(name)?;
        let file = Arc::make_mut(self.files.get_mut(file)?);
        let overwrite = |file: &mut FileState, at: u64, bytes: &[u8]| {
            let at = usize::try_from(at).unwrap_or(usize::MAX);
            let before = file.bytes_at(at, bytes.len());
            file.overwrite(bytes, at);
            before != file.bytes_at(at, bytes.len())
        };
        // At most the length of the file, so that no argument allocates more memory.
        let within = |file: &FileState, bytes: u64| (file.byte_len() as u64).min(bytes) as usize;
        Some(match damage {
            Corruption::FlipBit { at, bit } => {
                let byte = *file.bytes_at(usize::try_from(*at).ok()?, 1).first()?;
                overwrite(file, *at, &[byte ^ 1 << (bit % 8)])
            }
            Corruption::Overwrite { at, bytes } => overwrite(file, *at, bytes),
            Corruption::Garbage { at, bytes, seed } => {
                let count = within(file, *bytes);
                let garbage: Vec<u8> = (0..count as u64)
                    .map(|n| splitmix64(seed.wrapping_add(splitmix64(n))) as u8)
                    .collect();
                overwrite(file, *at, &garbage)
            }
            Corruption::Zeros { at, bytes } => {
                let count = within(file, *bytes);
                overwrite(file, *at, &vec![0; count])
            }
            Corruption::Stale { sector } => {
                let at = usize::try_from(*sector).ok()?.saturating_mul(SECTOR_BYTES);
                let before = file.bytes_at(at, SECTOR_BYTES);
                file.revert_sector(at / SECTOR_BYTES);
                before != file.bytes_at(at, SECTOR_BYTES)
            }
            Corruption::Misdirected { sector, .. } => overwrite(
                file,
                sector.saturating_mul(SECTOR_BYTES as u64),
                sector_as_bytes(&misplaced),
            ),
            Corruption::Unreadable { sector } => {
                file.make_unreadable(usize::try_from(*sector).ok()?)
            }
            Corruption::Truncate { bytes } => {
                let before = file.byte_len();
                file.truncate(within(file, *bytes));
                file.byte_len() < before
            }
            Corruption::Extend { bytes, fill } => {
                let room = FILE_BYTES_MAX.saturating_sub(file.byte_len());
                let more = usize::try_from(*bytes).unwrap_or(usize::MAX).min(room);
                file.extend(more, *fill);
                more > 0
            }
        })
    }
}
