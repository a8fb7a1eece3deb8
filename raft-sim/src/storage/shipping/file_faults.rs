//! File faults: changes to whole files while their node does not run, as if an operator moved,
//! copied, deleted or restored them.

use raft_wal::sim::Corruption;

use super::WalStore;
use crate::kinds::Kind;

/// How many copies of files are kept, to be put back later.
const COPIES_MAX: usize = 6;

/// How many changes are tried, because not every change is possible on every disk.
const TRIES: u32 = 4;

/// An image of a disk, with the number of starts that had found all its data.
pub struct Image {
    starts: u64,
    files: Vec<(String, Vec<u8>)>,
}

impl WalStore {
    /// File fault injection: changes a file of a node that does not run. Returns the kind and a
    /// description if it made a difference.
    ///
    /// Some changes make the log look as if its last write had never happened. They are made only
    /// if a sync marker after that write proves it: otherwise no start could detect the loss.
    pub fn inject_file_fault(&mut self) -> Option<(Kind, String)> {
        assert!(self.log.is_none(), "the files of a running node are in use");
        (0..TRIES).find_map(|_| self.try_inject_file_fault())
    }

    fn try_inject_file_fault(&mut self) -> Option<(Kind, String)> {
        let (choice, leftover) = (self.random.u8(..9), self.random.u64(..1 << 20));
        if choice == 0 {
            return Some(self.create_leftover_file(leftover));
        }
        let name = self.pick_victim_file()?;
        let tail = self.is_tail_segment(&name);
        if tail && (self.tail_rotten || !self.ended_with_sync_marker) {
            return None;
        }
        let (kind, changed, harmless, what) = match choice {
            1 => {
                let harmless = self.is_expendable_snapshot(&name);
                (Kind::FileMissing, self.sim.delete(&name), harmless, "is gone".to_owned())
            }
            2 => {
                let other = self.random_similar_name(&name)?;
                let harmless = self.is_harmless_copy_or_rename(&name, &other, true);
                let changed = self.sim.rename_at_rest(&name, &other);
                (Kind::FileRenamed, changed, harmless, format!("is {other} now"))
            }
            3 => self.truncate_file(&name, Kind::FileTruncated)?,
            4 => self.truncate_file(&name, Kind::FileEmpty)?,
            5 => {
                let other = self.random_similar_name(&name)?;
                let harmless = self.is_harmless_copy_or_rename(&name, &other, false);
                let changed = self.sim.duplicate(&name, &other);
                (Kind::FileExtra, changed, harmless, format!("is {other} as well"))
            }
            _ => return self.restore_stale_copy(),
        };
        changed.then(|| {
            self.record_damage(harmless);
            self.tail_rotten |= tail;
            (kind, format!("{name} {what}"))
        })
    }

    fn truncate_file(&mut self, name: &str, kind: Kind) -> Option<(Kind, bool, bool, String)> {
        let length = self.sim.read(name)?.len() as u64;
        let bytes = if kind == Kind::FileEmpty { 0 } else { self.random.u64(..length.max(1)) };
        let damage = Corruption::Truncate { bytes };
        let harmless = self.record_and_classify_damage(name, &damage, length);
        let changed = self.sim.corrupt(name, &damage);
        Some((kind, changed, harmless, format!("has {bytes} of {length} bytes now")))
    }

    /// Creates a file that an earlier process may have left, and that the log must ignore.
    fn create_leftover_file(&mut self, number: u64) -> (Kind, String) {
        let name = match number % 3 {
            0 => format!("incomplete-segment-{number}.tmp"),
            1 => format!("incomplete-snapshot-{number}.tmp"),
            _ => "lost+found".to_owned(),
        };
        self.sim.put(&name, vec![0xA5; 700]);
        (Kind::FileLeftover, format!("{name} is left"))
    }

    /// Another name that such a file may have, whether it is in use or not.
    fn random_similar_name(&mut self, name: &str) -> Option<String> {
        let (kind, rest) = name.split_once('-')?;
        let (first, second) = rest.split_once('-')?;
        let up = self.random.bool();
        let next = |digits: &str| {
            let number: u64 = digits.parse().ok()?;
            let number = if up { number + 1 } else { number.checked_sub(1)? };
            Some(format!("{number:0width$}", width = digits.len()))
        };
        match self.random.u8(..4) {
            0 => Some(format!("{name}.bak")),
            1 => Some(format!("{kind}-{}-{second}", next(first)?)),
            _ => Some(format!("{kind}-{first}-{}", next(second)?)),
        }
    }

    /// Copies some file now and then, when a node stops. It does not copy a snapshot that was about
    /// to replace the log, because its name may not be durable: the log never existed together with
    /// it.
    pub(super) fn save_random_file_copy(&mut self) {
        let last = self.durable.last().index;
        let never_was = |name: &String| {
            let index = name.strip_prefix("snapshot-").and_then(|it| it.split('-').nth(1));
            index.and_then(|it| it.parse().ok()).is_some_and(|index: u64| index > last.0)
        };
        let mut names = self.sim.names();
        names.retain(|name| !never_was(name));
        let newest = names.iter().rposition(|name| name.starts_with("segment-"));
        let any = self.random_index(names.len());
        let Some(place) = newest.filter(|_| self.random.bool()).or(any) else { return };
        let content = self.sim.read(&names[place]).unwrap_or_default();
        if self.copies.len() >= COPIES_MAX {
            let place = self.random.usize(..COPIES_MAX);
            self.copies.remove(place);
        }
        self.copies.push((names[place].clone(), content));
    }

    /// Puts an older copy of a file back. It never does so with the end of the log: without the
    /// later writes no start could detect the loss.
    fn restore_stale_copy(&mut self) -> Option<(Kind, String)> {
        let newer = |(name, content): &(String, Vec<u8>)| {
            !self.is_tail_segment(name) && self.sim.read(name).as_ref() != Some(content)
        };
        let places = (0..self.copies.len()).filter(|&place| newer(&self.copies[place]));
        let places: Vec<usize> = places.collect();
        let place = places[self.random_index(places.len())?];
        let (name, content) = self.copies.remove(place);
        let harmless = self.is_expendable_snapshot(&name);
        self.record_damage(harmless);
        let what = format!("{name} is what it was, {} bytes", content.len());
        self.sim.put(&name, content);
        Some((Kind::FileOlder, what))
    }

    /// Takes an image of the whole disk.
    pub fn image(&self) -> Image {
        let files = self.sim.names().into_iter();
        let content = |name: String| self.sim.read(&name).map(|content| (name, content));
        Image { starts: self.starts, files: files.filter_map(content).collect() }
    }

    /// Restores the whole disk from an image, unless a later start has found all the data: the node
    /// may rely on that.
    pub fn restore_image(&mut self, image: &Image) -> bool {
        if image.starts != self.starts {
            return false;
        }
        for name in self.sim.names() {
            self.sim.delete(&name);
        }
        for (name, content) in &image.files {
            self.sim.put(name, content.clone());
        }
        true
    }
}
