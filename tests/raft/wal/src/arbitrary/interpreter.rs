//! Interprets arbitrary bytes as a directory: a real log's directory, and the changes made to it.

use std::sync::{Arc, LazyLock};

use raft_core::{HardState, Term, Write};
use raft_wal::WalConfig;
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, SimDisk};

use super::forge::{Batch, Forgeable, Identity, Segment, Snapshot, relink_segments, u64_at};
use crate::model::Model;
use crate::{Random, command_entry, config, configure, members, node, open};

/// A directory to be opened.
pub struct Directory {
    pub disk: SimDisk,
    pub config: WalConfig,
    /// Whether checksums were computed again: then the files may contain anything.
    pub forged: bool,
}

/// Takes choices from bytes, one after the other; zeros when they run out.
struct Choices<'a>(&'a [u8]);

impl Choices<'_> {
    fn next_byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    fn next_bool(&mut self) -> bool {
        self.next_byte() & 1 == 1
    }

    fn next_u16(&mut self) -> usize {
        usize::from(self.next_byte()) << 8 | usize::from(self.next_byte())
    }

    /// A number below `bound`; 0 if that is 0.
    fn next_below(&mut self, bound: usize) -> usize {
        let number = if bound > 256 { self.next_u16() } else { usize::from(self.next_byte()) };
        // For any bound, every number is possible.
        let number = if bound > 1 << 16 { number * (bound >> 16) + number } else { number };
        number % bound.max(1)
    }

    /// A number that may break code, often close to the previous one.
    fn edge_case_number(&mut self, before: u64) -> u64 {
        match self.next_byte() % 14 {
            0 => 0,
            1 => 1,
            2 => u64::MAX,
            3 => u64::MAX - 1,
            4 => 1 << 63,
            5 => (1 << 63) + 1,
            6 => u64::from(u32::MAX),
            7 => before.wrapping_add(1),
            8 => before.wrapping_sub(1),
            9 => before ^ 1 << (self.next_byte() % 64),
            10 => u64::from(self.next_byte()),
            11 => before.wrapping_add(512),
            12 => before.wrapping_mul(2),
            _ => (0..8).fold(0, |number, _| number << 8 | u64::from(self.next_byte())),
        }
    }
}

/// The most changes to one directory.
const CHANGES_MAX: usize = 8;

/// Interprets these bytes.
pub fn build_directory(input: &[u8]) -> Directory {
    let mut choices = Choices(input);
    let base = choices.next_below(BASES.len());
    let accept_data_loss = choices.next_bool();
    let directory = Directory {
        disk: BASES[base].fork(1),
        config: configure(config(), |it| it.accept_data_loss = accept_data_loss),
        forged: false,
    };
    let mut workshop = DirectoryMutator { directory, choices };
    for _ in 0..CHANGES_MAX {
        if workshop.choices.0.is_empty() {
            break;
        }
        workshop.mutate();
    }
    workshop.directory
}

struct DirectoryMutator<'a> {
    directory: Directory,
    choices: Choices<'a>,
}

impl DirectoryMutator<'_> {
    fn mutate(&mut self) {
        match self.choices.next_byte() % 16 {
            0 => self.flip_bit(),
            1 => self.overwrite_range(),
            2 => self.resize_file(),
            3 => self.swap_files(),
            4 => self.move_or_copy_file(),
            5 => self.remove_file(),
            6 => self.put_garbage_file(),
            7 => self.import_foreign_file(),
            8 => self.forge_identity(),
            9 => self.forge_snapshot(),
            10 | 11 => self.rearrange_records(),
            _ => self.forge_segment(),
        }
    }

    fn disk(&self) -> &SimDisk {
        &self.directory.disk
    }

    /// A file whose name begins with this prefix.
    fn pick_file(&mut self, prefix: &str) -> Option<(String, Vec<u8>)> {
        let mut names = self.disk().names();
        names.retain(|name| name.starts_with(prefix));
        let name = names.get(self.choices.next_below(names.len()))?.clone();
        let content = self.disk().read(&name)?;
        Some((name, content))
    }

    /// An offset in a file, rarely in the unused part.
    fn pick_offset(&mut self, content: &[u8]) -> usize {
        let used = content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let bound = if self.choices.next_byte().is_multiple_of(8) { content.len() } else { used };
        self.choices.next_below(bound)
    }

    fn flip_bit(&mut self) {
        let Some((name, content)) = self.pick_file("") else { return };
        let (at, bit) = (self.pick_offset(&content) as u64, self.choices.next_byte());
        self.disk().corrupt(&name, &Corruption::FlipBit { at, bit });
    }

    /// Overwrites with zeros, garbage, or a range of some file.
    fn overwrite_range(&mut self) {
        let Some((name, content)) = self.pick_file("") else { return };
        let mut at = self.pick_offset(&content);
        let mut bytes = 1 + self.choices.next_below(2048);
        if self.choices.next_bool() {
            at = at / 512 * 512;
            bytes = bytes.next_multiple_of(512);
        }
        let new = match self.choices.next_byte() % 3 {
            0 => vec![0; bytes],
            1 => {
                let mut random = Random(self.choices.edge_case_number(0));
                (0..bytes).map(|_| random.next() as u8).collect()
            }
            _ => {
                let Some((_, other)) = self.pick_file("") else { return };
                let from = self.pick_offset(&other) / 512 * 512;
                other[from..(from + bytes).min(other.len())].to_vec()
            }
        };
        self.disk().corrupt(&name, &Corruption::Overwrite { at: at as u64, bytes: new });
    }

    fn resize_file(&mut self) {
        let Some((name, content)) = self.pick_file("") else { return };
        let damage = match self.choices.next_byte() % 3 {
            0 => Corruption::Extend {
                bytes: self.choices.edge_case_number(0) % 70_000,
                fill: self.choices.next_byte() % 2,
            },
            1 => Corruption::Truncate { bytes: self.pick_offset(&content) as u64 },
            _ => Corruption::Truncate {
                bytes: self.choices.next_below(content.len()) as u64 / 512 * 512,
            },
        };
        self.disk().corrupt(&name, &damage);
    }

    fn swap_files(&mut self) {
        let (one, other) = (self.pick_file(""), self.pick_file(""));
        let (Some((one, content)), Some((other, other_content))) = (one, other) else { return };
        self.disk().put(&one, other_content);
        self.disk().put(&other, content);
    }

    fn move_or_copy_file(&mut self) {
        let Some((from, _)) = self.pick_file("") else { return };
        let to = self.pick_name();
        if self.choices.next_bool() {
            self.disk().rename_at_rest(&from, &to);
        } else {
            self.disk().duplicate(&from, &to);
        }
    }

    fn remove_file(&mut self) {
        if let Some((name, _)) = self.pick_file("") {
            self.disk().delete(&name);
        }
    }

    fn put_garbage_file(&mut self) {
        let name = self.pick_name();
        let bytes = self.choices.next_below(9000);
        let mut random = Random(self.choices.edge_case_number(0));
        let mut content: Vec<u8> = (0..bytes).map(|_| random.next() as u8).collect();
        if self.choices.next_bool() {
            let magic: &[u8] = match self.choices.next_byte() % 4 {
                0 => b"RAFTWALS\x02\0\0\0",
                1 => b"RAFTWALI\x02\0\0\0",
                2 => b"RAFTSNAP\x02\0\0\0",
                _ => b"BTCH",
            };
            content.splice(..magic.len().min(bytes), magic.iter().copied());
        }
        self.disk().put(&name, content);
    }

    /// Takes a file from another directory, or from another time of this one.
    fn import_foreign_file(&mut self) {
        let other = &BASES[self.choices.next_below(BASES.len())];
        let names = other.names();
        let Some(name) = names.get(self.choices.next_below(names.len())) else { return };
        if let Some(content) = other.read(name) {
            let to = if self.choices.next_bool() { name.clone() } else { self.pick_name() };
            self.disk().put(&to, content);
        }
    }

    /// A file name, often a valid one.
    fn pick_name(&mut self) -> String {
        let (kind, one, two) = (
            self.choices.next_byte(),
            self.choices.edge_case_number(2),
            self.choices.edge_case_number(2),
        );
        match kind % 12 {
            0 => "IDENTITY".to_owned(),
            1 | 2 => segment_name(one, two),
            3 | 4 => snapshot_name((one, two)),
            5 => "IDENTITY.tmp".to_owned(),
            6 => format!("spare-{one}.tmp"),
            7 => format!("incomplete-snapshot-{one}.tmp"),
            8 => format!("{}.broken", segment_name(one, two)),
            9 => format!("{}.broken", snapshot_name((one, two))),
            10 => format!("segment-{one}-{two}"),
            _ => ["LOCK", "notes", "segment-", "snapshot-1", "snapshot-x.broken", ".tmp", "x.tmp"]
                [one as usize % 7]
                .to_owned(),
        }
    }

    /// Forces another value into a word of a piece.
    fn forge_field(&mut self, piece: &mut Forgeable) {
        let words = piece.bytes.len() / 4;
        let at = 4 * self.choices.next_below(words);
        let before = u64_at(&piece.bytes, at).unwrap_or_default();
        let new = self.choices.edge_case_number(before).to_le_bytes();
        // Most numbers have eight bytes and an offset that is a multiple of eight.
        let wide = at.is_multiple_of(8) && !self.choices.next_byte().is_multiple_of(4);
        piece.override_at(at, &new[..if wide { 8 } else { 4 }]);
    }

    fn forge_identity(&mut self) {
        self.directory.forged = true;
        let Some((name, content)) = self.pick_file("IDENTITY") else { return };
        let Some(mut identity) = Identity::parse(&content) else { return };
        let mut lied = identity.copies[0].clone();
        self.forge_field(&mut lied);
        match self.choices.next_byte() % 3 {
            0 => identity.copies = [lied.clone(), lied],
            copy => identity.copies[usize::from(copy) - 1] = lied,
        }
        self.disk().put(&name, identity.encode());
    }

    fn forge_snapshot(&mut self) {
        self.directory.forged = true;
        let Some((name, content)) = self.pick_file("snapshot-") else { return };
        let Some(mut snapshot) = Snapshot::parse(&content) else { return };
        match self.choices.next_byte() % 4 {
            0 => self.forge_field(&mut snapshot.header),
            1 => {
                let bytes = self.choices.next_below(200_000);
                snapshot.content.resize(bytes, 7);
                snapshot.digest_follows = self.choices.next_bool();
            }
            _ => self.forge_field(&mut snapshot.footer),
        }
        if self.choices.next_bool() {
            self.disk().delete(&name);
            self.disk().put(&snapshot_name(snapshot.position()), snapshot.encode());
        } else {
            self.disk().put(&name, snapshot.encode());
        }
    }

    fn segments(&self) -> Vec<(String, Segment)> {
        let mut names = self.disk().names();
        names.retain(|name| name.starts_with("segment-"));
        let parse = |name: String| Some((name.clone(), Segment::parse(&self.disk().read(&name)?)?));
        let mut segments: Vec<_> = names.into_iter().filter_map(parse).collect();
        segments.sort_by_key(|(_, segment)| segment.id());
        segments
    }

    /// Writes the segments back: either unchanged, or linked again and renamed to match.
    fn write_segments(&mut self, segments: Vec<(String, Segment)>) {
        let how = self.choices.next_byte();
        let (names, mut segments): (Vec<_>, Vec<_>) = segments.into_iter().unzip();
        if how & 1 == 0 {
            relink_segments(&mut segments);
        }
        for name in &names {
            self.disk().delete(name);
        }
        for (name, segment) in names.iter().zip(&segments) {
            let own = segment_name(segment.base_index(), segment.id());
            self.disk().put(if how & 2 == 0 { &own } else { name }, segment.encode());
        }
    }

    /// Forces one field, anywhere in a segment.
    fn forge_segment(&mut self) {
        self.directory.forged = true;
        let mut segments = self.segments();
        if segments.is_empty() {
            return;
        }
        // The last segment matters most.
        let last = segments.len() - 1;
        let chosen =
            if self.choices.next_bool() { last } else { self.choices.next_below(segments.len()) };
        let segment = &mut segments[chosen].1;
        let batches = segment.batches.len();
        let batch = segment.batches.get_mut(self.choices.next_below(batches));
        match (self.choices.next_byte() % 6, batch) {
            (0 | 1, _) | (_, None) => self.forge_field(&mut segment.header),
            (2, Some(batch)) => self.forge_field(&mut batch.header),
            (3, Some(batch)) => self.forge_field(&mut batch.trailer),
            (what, Some(batch)) => {
                let records = batch.records.len();
                let Some(record) = batch.records.get_mut(self.choices.next_below(records)) else {
                    return;
                };
                if what == 4 {
                    // Keep the group, which this test does not cover.
                    let mut header = record.header.clone();
                    self.forge_field(&mut header);
                    let group = record.header.bytes[8..16].to_vec();
                    header.override_at(8, &group);
                    record.header = header;
                } else {
                    let mut payload = Forgeable::from_bytes(&record.payload);
                    self.forge_field(&mut payload);
                    record.payload = payload.overridden_bytes();
                }
            }
        }
        self.write_segments(segments);
    }

    /// Moves batches and records to other places, or changes the length of a payload.
    fn rearrange_records(&mut self) {
        self.directory.forged = true;
        let mut segments = self.segments();
        let (from, to) =
            (self.choices.next_below(segments.len()), self.choices.next_below(segments.len()));
        let Some((_, source)) = segments.get(from) else { return };
        let batch = source.batches.get(self.choices.next_below(source.batches.len())).cloned();
        let batches = &mut segments[to].1.batches;
        let place = self.choices.next_below(batches.len() + 1);
        let other = batches.get_mut(place);
        match (self.choices.next_byte() % 6, batch, other) {
            (0, Some(batch), _) => batches.insert(place, batch),
            (1, _, Some(_)) => drop(batches.remove(place)),
            (2, Some(batch), Some(other)) => *other = batch,
            (3, Some(batch), Some(other)) => other.records.extend(batch.records),
            (4, _, Some(Batch { records, .. })) if !records.is_empty() => {
                let record = self.choices.next_below(records.len());
                records.remove(record);
            }
            (_, _, Some(Batch { records, .. })) if !records.is_empty() => {
                let record = self.choices.next_below(records.len());
                let bytes = self.choices.next_below(4000);
                records[record].payload.resize(bytes, 0);
            }
            _ => {}
        }
        self.write_segments(segments);
    }
}

fn segment_name(base: u64, id: u64) -> String {
    format!("segment-{base:020}-{id:020}")
}

fn snapshot_name((term, index): (u64, u64)) -> String {
    format!("snapshot-{term:020}-{index:020}")
}

/// Directories that logs left behind; the first one is empty.
pub static BASES: LazyLock<Vec<SimDisk>> = LazyLock::new(|| {
    let mut bases = vec![
        SimDisk::new(1),
        never_opened_disk(),
        disk_with_entries(40, true),
        disk_with_entries(6, false),
    ];
    // Whole storages, each at two moments of its history.
    for seed in 0..6 {
        bases.extend(random_history_disks(seed));
    }
    bases.extend([repaired_disk(), sole_voter_disk()]);
    bases
});

/// A directory with an identity, whose log was never opened completely.
fn never_opened_disk() -> SimDisk {
    let disk = SimDisk::new(2);
    open(&disk).unwrap();
    let identity = Identity::parse(&disk.read("IDENTITY").unwrap()).unwrap();
    let mut copy = identity.copies[0].clone();
    copy.bytes[40] = 1;
    let fresh = SimDisk::new(2);
    fresh.put("IDENTITY", Identity { copies: [copy.clone(), copy] }.encode());
    fresh
}

fn disk_with_entries(entries: u64, clean_shutdown: bool) -> SimDisk {
    let disk = SimDisk::new(3);
    let mut log = open(&disk).unwrap().log;
    let vote = HardState { term: Term(2), voted_for: Some(node(3)) };
    log.append(&[Write::detached(Some(vote), None, Vec::new())]).unwrap();
    for index in 1..=entries {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 2, 700)])]).unwrap();
        log.sync().unwrap();
    }
    if clean_shutdown {
        log.close().unwrap();
    }
    disk.restart();
    disk
}

fn random_history_disks(seed: u64) -> [SimDisk; 2] {
    let disk = SimDisk::new(10 + seed);
    let (mut random, mut model) = (Random(seed), Model::new());
    let mut log = open(&disk).unwrap().log;
    let mut live = |acts| {
        for _ in 0..acts {
            model.run_random_action(&mut log, &mut random).unwrap();
        }
        let then = disk.fork(seed);
        then.restart();
        then
    };
    [live(20), live(15)]
}

/// A log that was damaged once, and records its loss.
fn repaired_disk() -> SimDisk {
    let disk = disk_with_entries(40, true);
    let names = disk.names();
    let first = names.iter().find(|name| name.starts_with("segment-")).unwrap();
    assert!(disk.corrupt(first, &Corruption::FlipBit { at: 10_000, bit: 0 }));
    assert!(open(&disk).unwrap().report.degraded);
    disk.restart();
    disk
}

/// A log whose node is the only voter.
fn sole_voter_disk() -> SimDisk {
    let disk = SimDisk::new(4);
    let config = configure(config(), |it| it.membership = members(&[1]));
    let mut log = Log::open(Arc::new(disk.for_this_boot()), &config).unwrap().log;
    for index in 1..=20 {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 0, 900)])]).unwrap();
    }
    log.close().unwrap();
    disk.restart();
    disk
}
