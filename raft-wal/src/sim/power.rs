//! Power cuts: chance or the test decides which unsynced sectors and name changes survive.

use std::sync::{Arc, Mutex};

use super::SimDisk;
use super::file::FileState;
use super::state::{DiskState, NameChange};
use crate::format::splitmix64;

/// An unsynced change, which a power cut may keep or lose.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unsynced {
    /// A file was created.
    Create {
        /// Its name.
        name: String,
    },
    /// A file was renamed.
    Rename {
        /// The name before.
        from: String,
        /// The name after.
        to: String,
    },
    /// A file was removed.
    Remove {
        /// Its name.
        name: String,
    },
    /// A sector was written.
    Sector {
        /// The current name of the file, or one that it would have if name changes were lost.
        name: String,
        /// The number of the sector in the file, from 0.
        sector: u64,
    },
}

/// Crash states: the possible results of a power loss on one disk, which stays unchanged. See
/// [`SimDisk::power_cuts`].
pub struct PowerCuts {
    base: DiskState,
    seed: u64,
    items: usize,
    next: usize,
    count: usize,
}

/// A crash state: a disk after a power loss.
pub struct PowerCut {
    /// The disk at the start of the next boot.
    pub disk: SimDisk,
    /// The changes that survived: indexes into the result of [`SimDisk::unsynced`] before the cut.
    pub survived: Vec<usize>,
}

impl PowerCuts {
    /// Whether this includes every subset.
    #[must_use]
    pub fn is_exhaustive(&self) -> bool {
        subset_count(self.items).is_some_and(|subsets| subsets == self.count)
    }

    fn choose_surviving_changes(&self, number: usize, fork: &mut DiskState) -> Vec<bool> {
        if self.is_exhaustive() {
            return (0..self.items).map(|item| number >> item & 1 == 1).collect();
        }
        match number {
            0 => vec![false; self.items],
            1 => vec![true; self.items],
            _ => fork.random_surviving_changes(),
        }
    }
}

impl Iterator for PowerCuts {
    type Item = PowerCut;

    fn next(&mut self) -> Option<PowerCut> {
        if self.next == self.count {
            return None;
        }
        let number = self.next;
        self.next += 1;
        let mut fork = self.base.fork(splitmix64(self.seed).wrapping_add(number as u64));
        let survives = self.choose_surviving_changes(number, &mut fork);
        fork.cut_power(&survives);
        let survived = (0..self.items).filter(|&item| survives[item]).collect();
        let disk = SimDisk { state: Arc::new(Mutex::new(fork)), boot: None };
        Some(PowerCut { disk, survived })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.count - self.next;
        (left, Some(left))
    }
}

impl ExactSizeIterator for PowerCuts {}

/// The number of subsets of this many items, if it fits.
fn subset_count(items: usize) -> Option<usize> {
    u32::try_from(items).ok().and_then(|items| 1_usize.checked_shl(items))
}

impl SimDisk {
    /// The unsynced changes, each of which a power cut may keep or lose: first the name changes in
    /// their order, then the sectors. It omits sectors that make no difference: those rewritten
    /// with the same content, and those of files that no name can lead to.
    #[must_use]
    pub fn unsynced(&self) -> Vec<Unsynced> {
        self.lock_state().unsynced_changes()
    }

    /// A copy of this disk after a power cut. `survives` decides for each index of
    /// [`unsynced`](Self::unsynced) whether that change survives.
    #[must_use]
    pub fn after_power_cut(&self, seed: u64, survives: impl FnMut(usize) -> bool) -> Self {
        let mut fork = self.lock_state().fork(seed);
        let survives: Vec<bool> = (0..fork.unsynced_count()).map(survives).collect();
        fork.cut_power(&survives);
        Self { state: Arc::new(Mutex::new(fork)), boot: None }
    }

    /// Crash states: copies of this disk after a power loss. There is one for every subset of the
    /// [unsynced](Self::unsynced) changes, if there are at most `count_max` subsets. Otherwise
    /// there are `count_max` copies: nothing survives, everything survives, and random subsets from
    /// this seed.
    #[must_use]
    pub fn power_cuts(&self, count_max: usize, seed: u64) -> PowerCuts {
        let base = self.lock_state().fork(seed);
        let items = base.unsynced_count();
        let count = subset_count(items).unwrap_or(usize::MAX).min(count_max);
        PowerCuts { base, seed, items, next: 0, count }
    }
}

impl DiskState {
    fn unsynced_changes(&self) -> Vec<Unsynced> {
        let changes = self.name_changes.iter().cloned().map(|change| match change {
            NameChange::Create { name, .. } => Unsynced::Create { name },
            NameChange::Rename { from, to, .. } => Unsynced::Rename { from, to },
            NameChange::Remove { name } => Unsynced::Remove { name },
        });
        let mut unsynced: Vec<Unsynced> = changes.collect();
        for (_, state, name) in self.files_with_unsynced_data() {
            let sectors = state.unsynced_sectors().into_iter();
            unsynced.extend(
                sectors.map(|sector| Unsynced::Sector {
                    name: name.to_owned(),
                    sector: sector as u64,
                }),
            );
        }
        unsynced
    }

    /// The files that a power cut could change, each with a name that it has or may get. Files that
    /// no name leads to are lost anyway.
    fn files_with_unsynced_data(&self) -> impl Iterator<Item = (u64, &FileState, &str)> {
        let unsettled = self.files.iter().filter(|(_, state)| !state.is_fully_durable());
        unsettled.filter_map(|(&file, state)| {
            Some((file, state.as_ref(), self.current_or_recoverable_name(file)?))
        })
    }

    /// A name that leads to this file, now or after a power cut.
    fn current_or_recoverable_name(&self, file: u64) -> Option<&str> {
        let names = self.names.iter().chain(&self.durable_names);
        let pending = self.name_changes.iter().filter_map(NameChange::created_link);
        let all = names.map(|(name, file)| (name.as_str(), *file)).chain(pending);
        all.filter(|(_, named)| *named == file).map(|(name, _)| name).next()
    }

    fn unsynced_count(&self) -> usize {
        let sectors: usize = self
            .files_with_unsynced_data()
            .map(|(_, state, _)| state.unsynced_sectors().len())
            .sum();
        self.name_changes.len() + sectors
    }

    /// Decides at random for each unsynced change whether it survives.
    pub(super) fn random_surviving_changes(&mut self) -> Vec<bool> {
        let mut survives = Vec::new();
        // Each name change survives independently, which is harsher than journalling file systems
        // are.
        let keep_in_eight = [0, 4, 8][self.random_below(3)];
        let names = self.name_changes.len();
        survives.extend((0..names).map(|_| self.next_random() % 8 < keep_in_eight));
        let sectors: Vec<usize> = self
            .files_with_unsynced_data()
            .map(|(_, state, _)| state.unsynced_sectors().len())
            .collect();
        for sectors in sectors {
            let keep_in_eight = self.random_survival_rate();
            survives.extend((0..sectors).map(|_| self.next_random() % 8 < keep_in_eight));
        }
        survives
    }

    /// Cuts the power. `survives` is in the order of [`SimDisk::unsynced`].
    pub(super) fn cut_power(&mut self, survives: &[bool]) {
        let mut survives = survives.iter().copied();
        let mut survives = || survives.next().unwrap_or(false);
        let at_risk: Vec<u64> = self.files_with_unsynced_data().map(|(file, ..)| file).collect();
        for change in std::mem::take(&mut self.name_changes) {
            if survives() {
                change.apply(&mut self.durable_names);
                self.stats.names_kept += 1;
            } else {
                self.stats.names_lost += 1;
            }
        }
        self.names = self.durable_names.clone();
        for file in at_risk {
            let Some(state) = self.files.get_mut(&file) else {
                continue;
            };
            let (mut kept, mut lost) = (0, 0);
            Arc::make_mut(state).apply_power_cut(|| {
                let survives = survives();
                *if survives { &mut kept } else { &mut lost } += 1;
                survives
            });
            self.stats.sectors_kept += kept;
            self.stats.sectors_lost += lost;
            let is_torn = kept > 0 && lost > 0;
            self.stats.files_torn += u64::from(is_torn);
            self.stats.allocated_files_torn += u64::from(is_torn && state.is_allocated);
        }
        self.stats.power_cuts += 1;
        self.reboot();
    }
}

impl NameChange {
    fn created_link(&self) -> Option<(&str, u64)> {
        match self {
            Self::Create { name, file } | Self::Rename { to: name, file, .. } => {
                Some((name, *file))
            }
            Self::Remove { .. } => None,
        }
    }
}
