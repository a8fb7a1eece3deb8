//! The check for an edited copy of an imported file, whose other rows would count twice in a sum.
//!
//! The cluster remembers each hash of a file's [`Sketch`] as an idempotency key, for a request that names the file and changes nothing.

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
    wrong score, the difference. --again counts every row once more: use it if no row of that import \
    counts, or if these are new results that resemble earlier ones";

/// The state of the check, on a board that sums.
pub(crate) struct CopyCheck {
    /// The hashes that an earlier import has left, if this file is a copy of its file.
    pub(crate) originals: BTreeSet<u64>,
    /// The hashes to remember before a row counts: the import may never end.
    pub(crate) own: BTreeSet<u64>,
    /// A copy in which the refused rows are corrected has only these in common with the file.
    pub(crate) counted: Sketch,
}

impl Import<'_> {
    /// Fails if the file is a copy, unless its rows count anyway. Otherwise the cluster remembers it.
    pub(super) async fn check_no_edited_copy(&self) -> Result<(), Failure> {
        let Some(CopyCheck { originals, own, .. }) = &self.copy_check else { return Ok(()) };
        // A continued import has passed the check, and rows of it may have counted.
        if self.counts_anyway || self.is_continued {
            return self.probe_hashes(own, Probe::Claim).await.map(drop);
        }
        // The claim finds a copy that is being imported at the same time.
        if self.probe_hashes(originals, Probe::Look).await?
            || self.probe_hashes(own, Probe::Claim).await?
        {
            return Err(Failure { exit_code: FAILED, message: IS_COPY.to_owned() });
        }
        Ok(())
    }

    pub(super) async fn remember_counted_rows(&self) -> Result<(), Failure> {
        let Some(CopyCheck { own, counted, .. }) = &self.copy_check else { return Ok(()) };
        self.probe_hashes(&(&counted.hashes() - own), Probe::Claim).await.map(drop)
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
