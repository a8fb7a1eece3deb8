//! The one place where an archive loses a file: its name becomes a *leftover* with a time, and is
//! deleted and logged when that has come.
//!
//! A base or a segment that the manifest does not list stays for one retention. Files with other
//! names are never touched.

use std::io::{self, ErrorKind};

use leaderboard_app_state::text::format_timestamp;
use raft_env::sim;

use super::Writer;
use crate::backup::archive::files::{
    is_set_aside, parse_segment_name, segment_name, set_aside_name,
};

impl Writer {
    /// A crash leaves a segment beyond the end of the manifest, and an outdated manifest leaves many.
    /// New segments need their place.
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

    /// A base or a segment that the manifest lacks may be the only copy of some moments. But it has
    /// names that may be erased, so it stays only as long as the present.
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

    pub(super) fn expire(&mut self) -> io::Result<()> {
        self.expire_bases()?;
        let (leftovers, clock_ms) = (&self.manifest.leftovers, self.manifest.retention.clock_ms);
        let due = leftovers.iter().filter(|(_, due_ms)| **due_ms <= clock_ms);
        let due = Vec::from_iter(due.map(|(name, _)| name.clone()));
        if due.is_empty() {
            return Ok(());
        }
        // On a full disk, the files must go before the manifest can say so.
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
            self.manifest.leftovers.retain(|name, _| gone.binary_search(name).is_err());
        }
        Ok(())
    }

    /// Keeps the newest whole base before which nothing is promised, and all after it.
    fn expire_bases(&mut self) -> io::Result<()> {
        let is_usable = |index: u64| {
            let is_saved = self.saved_base.is_some_and(|saved| index <= saved);
            let is_verified = self.unverified_base.is_none_or(|unverified| index > unverified);
            let is_damaged = self.damage.iter().any(|it| it.is_base && it.index == index);
            is_saved && is_verified && !is_damaged
        };
        let candidates = (1..).zip(self.manifest.bases_past_promise());
        let newest = candidates.filter(|(_, base)| is_usable(base.index)).last();
        let Some((expired, &oldest)) = newest else { return Ok(()) };
        if self.is_damaged {
            return Ok(());
        }
        sim::probe("an archive deletes an old base");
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
            format_timestamp(oldest.taken_ms),
            oldest.index,
            self.manifest.describe_keep()
        );
        Ok(())
    }

    /// Returns whether it is a leftover no more. A file that stays must not stop the log.
    fn delete_leftover(&mut self, name: &str) -> bool {
        // A new base or segment may have its name.
        if !self.manifest.lacks_file(name) && !is_set_aside(name) {
            return true;
        }
        match self.disk().remove(name) {
            Ok(()) => tracing::info!("deleted {name}, which has expired"),
            Err(error) if error.kind() == ErrorKind::NotFound => {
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
