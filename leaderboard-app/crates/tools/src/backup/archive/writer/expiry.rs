//! The one place where an archive deletes its *bases* (full backups) and *segments* (files of log).
//!
//! A deletion has two steps. First the manifest records the file as a *leftover*, with the time at
//! which it is due. When the archive's own clock reaches that time, the file is deleted.
//!
//! | file | due |
//! |---|---|
//! | needed only for states that the archive has not *promised* to keep any longer | at once |
//! | a base or a segment that the manifest does not list | after one retention (`--keep`) |
//! | a file with any other name | never |

use std::io::{self, ErrorKind};

use leaderboard_app_state::text::format_timestamp;
use raft_env::sim;

use super::Writer;
use crate::backup::archive::files::{
    is_set_aside, parse_segment_name, segment_name, set_aside_name,
};

impl Writer {
    /// Renames the segments that begin at or after the end of the manifest's log, because new
    /// segments need their place. A crash can leave one such segment, and an outdated manifest
    /// many.
    pub(super) fn set_aside_later_segments(&self) -> io::Result<()> {
        let names = self.disk().list()?;
        let end = self.manifest.spans.last().map(|it| it.end.index);
        let segments = names.iter().filter_map(|it| parse_segment_name(it));
        for segment in segments.filter(|it| end.is_none_or(|end| it.index >= end)) {
            let name = segment_name(segment);
            let free =
                (1..).map(|number| set_aside_name(&name, number)).find(|it| !names.contains(it));
            self.disk().rename(&name, &free.expect("a directory has finitely many names"))?;
        }
        self.disk().sync_directory()
    }

    /// Makes leftovers of the bases and segments that the manifest does not list. Such a file may
    /// be the only copy of some states, so it is not deleted at once. But it may name players who
    /// are erased later, so it stays only as long as the archive keeps its latest state.
    pub(super) fn adopt_unlisted_files(&mut self) -> io::Result<()> {
        let names = self.disk().list()?;
        let (manifest, keep) = (&self.manifest, self.manifest.describe_keep());
        let is_new = |name: &String| {
            (manifest.lacks_file(name) || is_set_aside(name))
                && !manifest.leftovers.contains_key(name)
        };
        for name in Vec::from_iter(names.into_iter().filter(is_new)) {
            tracing::info!(
                "{name} is not part of the archive, as after a crash: it stays for {keep}"
            );
            let retention = self.manifest.retention;
            let due = retention.until_ms.max(retention.clock_ms.saturating_add(retention.keep_ms));
            self.manifest.leftovers.insert(name, due);
        }
        Ok(())
    }

    /// Drops the expired bases and their log from the manifest, and deletes the leftovers that are
    /// due.
    pub(super) fn expire(&mut self) -> io::Result<()> {
        self.expire_bases()?;
        let (leftovers, clock_ms) = (&self.manifest.leftovers, self.manifest.retention.clock_ms);
        let due = leftovers.iter().filter(|(_, due_ms)| **due_ms <= clock_ms);
        let due = Vec::from_iter(due.map(|(name, _)| name.clone()));
        if due.is_empty() {
            return Ok(());
        }

        // Save first, so that the manifest on the disk lists no deleted file. On a full disk that
        // may be impossible until files have gone, so they are deleted all the same.
        if let Err(error) = self.save()
            && !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        {
            return Err(error);
        }
        let mut gone = Vec::new();
        for name in due {
            let is_gone = self.delete_leftover(&name);
            if is_gone {
                gone.push(name);
            }
        }
        if !gone.is_empty() {
            self.disk().sync_directory()?;
            // `gone` is sorted, because its names came from a `BTreeMap` in order.
            self.manifest.leftovers.retain(|name, _| gone.binary_search(name).is_err());
        }
        Ok(())
    }

    /// Chooses a new oldest base, and makes leftovers of the bases and the log before it. A base
    /// can be chosen only if the archive need not keep any state before it any longer.
    fn expire_bases(&mut self) -> io::Result<()> {
        // Restores will depend on this base, so it must outlast a crash and be known to be whole.
        let is_usable = |index: u64| {
            let is_saved = self.saved_base.is_some_and(|saved| index <= saved);
            let is_verified = self.unverified_base.is_none_or(|unverified| index > unverified);
            let is_damaged = self.damage.iter().any(|it| it.is_base && it.index == index);
            is_saved && is_verified && !is_damaged
        };
        // The candidates begin at the second base. Each is paired with the number of bases before
        // it, which expire if it becomes the oldest.
        let candidates = (1..).zip(self.manifest.bases_past_promise());
        let newest_usable = candidates.filter(|(_, base)| is_usable(base.index)).last();
        let Some((expired, &new_oldest)) = newest_usable else { return Ok(()) };
        // While the last base or the log after it is damaged, no base expires.
        if self.is_damaged {
            return Ok(());
        }

        sim::probe("an archive deletes an old base");
        // Unlisted files get their whole retention first. Only the files that the manifest lists
        // before `expire`, and lacks after it, are due at once.
        self.adopt_unlisted_files()?;
        let (names, segments) = (self.disk().list()?, self.directory.files().segments()?);
        let listed = Vec::from_iter(names.into_iter().filter(|it| !self.manifest.lacks_file(it)));
        self.manifest.expire(expired, &segments);
        for name in listed {
            if self.manifest.lacks_file(&name) {
                self.manifest.leftovers.insert(name, self.manifest.retention.clock_ms);
            }
        }
        self.segment = None;
        self.mark_unsaved();
        tracing::info!(
            "the moments before {} (entry {}) have expired, by a retention of {}",
            format_timestamp(new_oldest.taken_ms),
            new_oldest.index,
            self.manifest.describe_keep()
        );
        Ok(())
    }

    /// Deletes a leftover, and returns whether the manifest can forget it. A failure is only
    /// logged, because a file that stays must not stop the copying of the log.
    fn delete_leftover(&mut self, name: &str) -> bool {
        // A new base or segment may have taken the leftover's name, and must stay. A segment that
        // `set_aside_later_segments` has renamed is never in use.
        let is_unused = self.manifest.lacks_file(name) || is_set_aside(name);
        if !is_unused {
            return true;
        }
        match self.disk().remove(name) {
            Ok(()) => tracing::info!("deleted {name}, which has expired"),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                // The file is really gone only if the directory itself is still in place.
                return self.directory.check().is_ok();
            }
            Err(error) => {
                let is_first_failure = self.stuck.insert(name.to_owned());
                if is_first_failure {
                    tracing::warn!(
                        "cannot delete {name}, which has expired: {error}; trying again"
                    );
                }
                return false;
            }
        }
        self.stuck.remove(name);
        true
    }
}
