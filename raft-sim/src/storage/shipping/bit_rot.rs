//! Bit rot: damage to bytes at rest.

use raft_wal::sim::Corruption;

use super::WalStore;
use crate::kinds::Kind;

pub(super) const SECTOR_BYTES: u64 = 512;
/// The size of a segment's header, as long as there are few members.
const HEADER_BYTES: u64 = 8192;

impl WalStore {
    /// Bit rot injection: damages some data on the disk. Returns the kind and a description if it
    /// made a difference.
    ///
    /// The tail of the log gets only one fault at a time. Damage that makes the last write look as
    /// if it had never happened is allowed only if a sync marker proves that write: otherwise no
    /// start could detect the loss.
    #[doc(alias = "bit rot")]
    pub fn inject_bit_rot(&mut self) -> Option<(Kind, String)> {
        let name = self.pick_victim_file()?;
        let content = self.sim.read(&name)?;
        let used = content.iter().rposition(|&byte| byte != 0)? as u64 + 1;
        let tail = self.is_tail_segment(&name);
        if tail && self.tail_rotten {
            return None;
        }
        let damage = self
            .random_damage(&name, used.next_multiple_of(SECTOR_BYTES).min(content.len() as u64));
        let marked = self.log.as_ref().is_some_and(raft_wal::internal::Log::has_sync_marker);
        let plain = matches!(damage, Corruption::FlipBit { .. } | Corruption::Garbage { .. });
        if tail && !marked && !plain || !self.sim.corrupt(&name, &damage) {
            return None;
        }
        let harmless = self.record_and_classify_damage(&name, &damage, content.len() as u64);
        self.record_damage(harmless);
        self.tail_rotten |= tail;
        self.unreadable |= matches!(damage, Corruption::Unreadable { .. });
        let kind = match damage {
            Corruption::Stale { .. } => Kind::SectorStale,
            Corruption::Misdirected { .. } => Kind::SectorMisplaced,
            Corruption::Unreadable { .. } => Kind::SectorUnreadable,
            Corruption::Truncate { .. } => Kind::FileTruncated,
            _ => Kind::SectorBad,
        };
        Some((kind, format!("{name}: {damage:?}")))
    }

    /// Chooses a file: most often a segment, else a snapshot or the identity.
    pub(super) fn pick_victim_file(&mut self) -> Option<String> {
        let prefix = match self.random.u8(..16) {
            0 => "IDENTITY",
            1..=4 => "snapshot-",
            _ => "segment-",
        };
        let ours = |name: &String| name.starts_with(prefix) && !name.ends_with(".broken");
        let names: Vec<String> = self.sim.names().into_iter().filter(ours).collect();
        // The end of the log and the newest snapshot matter most.
        let newest = self.random.bool();
        let chosen =
            if newest { names.len().checked_sub(1)? } else { self.random_index(names.len())? };
        names.into_iter().nth(chosen)
    }

    pub(super) fn random_index(&mut self, bound: usize) -> Option<usize> {
        (bound > 0).then(|| self.random.usize(..bound))
    }

    /// Draws damage within the first `bytes` bytes; in a segment most often after its header.
    fn random_damage(&mut self, name: &str, bytes: u64) -> Corruption {
        let behind_header = name.starts_with("segment-") && self.random.u8(..4) > 0;
        let first =
            if behind_header { HEADER_BYTES.min(bytes - SECTOR_BYTES.min(bytes)) } else { 0 };
        let choice = self.random.u8(..9);
        if choice > 5 {
            let sectors = bytes.div_ceil(SECTOR_BYTES);
            let mut any = || self.random.u64(first / SECTOR_BYTES..sectors);
            let (sector, from_sector) = (any(), any());
            return Corruption::Misdirected { sector, from: name.to_owned(), from_sector };
        }
        if choice == 2 || choice == 4 {
            let sectors = first / SECTOR_BYTES..bytes.div_ceil(SECTOR_BYTES);
            return Corruption::Stale { sector: self.random.u64(sectors) };
        }
        if choice == 3 {
            let sectors = first / SECTOR_BYTES..bytes.div_ceil(SECTOR_BYTES);
            return Corruption::Unreadable { sector: self.random.u64(sectors) };
        }
        match Corruption::random(bytes - first, self.random.u64(..)) {
            Corruption::FlipBit { at, bit } => Corruption::FlipBit { at: at + first, bit },
            Corruption::Garbage { at, bytes, seed } => {
                Corruption::Garbage { at: at + first, bytes, seed }
            }
            Corruption::Zeros { at, bytes } => Corruption::Zeros { at: at + first, bytes },
            Corruption::Stale { sector } => {
                Corruption::Stale { sector: sector + first / SECTOR_BYTES }
            }
            Corruption::Unreadable { sector } => {
                Corruption::Unreadable { sector: sector + first / SECTOR_BYTES }
            }
            Corruption::Truncate { bytes } => Corruption::Truncate { bytes: bytes + first },
            other => other,
        }
    }

    /// Whether this is the segment that is, or was last, written to.
    pub(super) fn is_tail_segment(&self, name: &str) -> bool {
        let number = |name: &str| {
            let (_, number) = name.strip_prefix("segment-")?.split_once('-')?;
            number.parse::<u64>().ok()
        };
        // If the newest segment was just created, the log may still end in the one before.
        let newest = self.segment_numbers().max().unwrap_or(0);
        number(name).is_some_and(|number| number + 1 >= newest)
    }
}
