//! The check for an edited copy of an imported file, whose other rows would count twice in a sum.
//!
//! The cluster remembers each hash of the [`Sketch`] of the rows that have counted as an idempotency
//! key, for a request that names the file and changes nothing.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use xxhash_rust::xxh3::xxh3_128;

use super::{Import, Probe};
use crate::exit::{FAILED, Failure};
use crate::scores::import::sketch::Sketch;

/// How many probes are sent together, so that they share a sync of the log.
const PROBES_AT_ONCE: usize = 8;

const IS_COPY: &str = "this looks like an edited copy of a file that was imported to this board, so \
    nothing was submitted: the board adds scores up, and the unchanged rows would count twice. Import \
    only the corrected rows and those that have not counted yet; for a row that has counted with a \
    wrong score, the difference. --again counts every row once more: use it if you have undone that \
    import, or if these are new results that resemble earlier ones";

/// The state of the check, on a board that sums.
pub(crate) struct CopyCheck {
    /// The hashes that an earlier import has left, if this file is a copy of its file.
    originals: BTreeSet<u64>,
    pub(super) counted: Sketch,
    /// The hashes of `counted` that the cluster has got.
    remembered: BTreeSet<u64>,
}

impl CopyCheck {
    pub(crate) fn new(originals: BTreeSet<u64>) -> Self {
        Self { originals, counted: Sketch::new(), remembered: BTreeSet::new() }
    }

    pub(super) fn has_remembered(&self) -> bool {
        !self.remembered.is_empty()
    }
}

impl Import<'_> {
    pub(super) async fn check_no_edited_copy(&self) -> Result<(), Failure> {
        let Some(check) = &self.copy_check else { return Ok(()) };
        if self.probe_hashes(&check.originals, Probe::Look).await? {
            return Err(Failure { exit_code: FAILED, message: IS_COPY.to_owned() });
        }
        Ok(())
    }

    pub(super) async fn remember_counted_rows(&mut self) -> Result<(), Failure> {
        let Some(check) = &mut self.copy_check else { return Ok(()) };
        let new = &check.counted.hashes() - &check.remembered;
        check.remembered.extend(&new);
        self.probe_hashes(&new, Probe::Claim).await.map(drop)
    }

    /// Whether another file has one of these hashes.
    async fn probe_hashes(&self, hashes: &BTreeSet<u64>, probe: Probe) -> Result<bool, Failure> {
        let hex = |text: &str| format!("{:032x}", xxh3_128(text.as_bytes()));
        let (board, file) = (&self.done.target[..32], hex(&self.done.target));
        let key = |hash| format!("import-rows-{}", hex(&format!("{board} {hash}")));
        let mut has_conflict = false;
        for keys in Vec::from_iter(hashes.iter().map(key)).chunks(PROBES_AT_ONCE) {
            let conflicts = try_join_all(keys.iter().map(|key| self.probe(key, &file, probe)));
            has_conflict |= conflicts.await?.contains(&true);
        }
        Ok(has_conflict)
    }
}
