//! A *scrub* reads an archive's *bases* (full backups) and its log, to find damage before a restore
//! does. That takes long, so it works on a copy of the manifest while the writer goes on.

use std::io;
use std::iter::successors;
use std::path::PathBuf;

use super::files::Files;
use super::manifest::{Manifest, Span};
use super::source::Source;
use crate::exit::{FAILED, Failure};

/// An archive as it was at one moment.
pub(crate) struct Scrub {
    pub(super) path: PathBuf,
    pub(super) files: Files,
    pub(super) manifest: Manifest,
}

/// A damaged file.
#[derive(Debug)]
pub(crate) struct Damage {
    /// For a base, its index. For the log, the index of the last entry that can be read.
    pub(super) index: u64,
    pub(super) is_base: bool,
    pub(super) message: String,
}

impl Damage {
    /// Whether the archive still has the damaged part, which may have expired during the scrub.
    pub(super) fn concerns(&self, manifest: &Manifest) -> bool {
        match self.is_base {
            true => manifest.bases.iter().any(|it| it.index == self.index),
            false => manifest.span_with(self.index).is_some(),
        }
    }
}

impl Scrub {
    /// Reads the bases and the log from this index on.
    pub(crate) fn find_damage(&self, from: u64) -> io::Result<Vec<Damage>> {
        let source = Source::of_archive(&self.path, self.files.clone(), self.manifest.clone())?;
        Ok(find_damage(&source, from).collect())
    }
}

/// Reads the whole source, in little memory, and fails at its first damage.
pub(crate) fn verify(source: &Source) -> Result<(), Failure> {
    let from_start = 0;
    let first = find_damage(source, from_start).next();
    match first {
        Some(damage) => Err(Failure { exit_code: FAILED, message: damage.message }),
        None => Ok(()),
    }
}

/// All damage from the index `from` on: first in each span (a part of the log without a gap), then
/// in the bases. The files are read only as the iterator advances.
fn find_damage(source: &Source, from: u64) -> impl Iterator<Item = Damage> {
    let Manifest { spans, bases, .. } = &source.manifest;
    let in_log = spans.iter().flat_map(move |span| {
        let first = find_log_damage(source, span, from.max(span.start.index));
        successors(first, move |damage| {
            // After damage, a restore can only begin again at the next base. So does the search.
            let next_base = bases.iter().find(|base| base.index > damage.index)?;
            find_log_damage(source, span, next_base.index)
        })
    });
    let in_bases = bases.iter().filter(move |it| it.index >= from).filter_map(|base| {
        let Err(failure) = source.verify_base(base) else { return None };
        Some(Damage { index: base.index, is_base: true, message: failure.message })
    });
    in_log.chain(in_bases)
}

/// The first damage in the span after `index`.
fn find_log_damage(source: &Source, span: &Span, mut index: u64) -> Option<Damage> {
    for entry in source.entries(span, index) {
        match entry {
            Ok((id, _)) => index = id.index,
            Err(failure) => {
                return Some(Damage { index, is_base: false, message: failure.message });
            }
        }
    }
    None
}
