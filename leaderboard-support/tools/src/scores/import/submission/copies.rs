//! The check for an edited copy of an imported file, whose other rows would count twice in a sum.
//!
//! The cluster remembers each hash of a file's [`Sketch`] as an idempotency key, for a request that
//! names the file and changes nothing.

use futures_util::future::try_join_all;
use xxhash_rust::xxh3::xxh3_128;

use super::{Import, Probe};
use crate::exit::{FAILED, Failure};
use crate::scores::import::sketch::Sketch;

/// How many probes are sent together, so that they share a sync of the log.
const PROBES_AT_ONCE: usize = 8;

const IS_COPY: &str = "this looks like an edited copy of a file that was imported to this board, so \
    nothing was submitted: the board adds scores up, and the unchanged rows would count twice. Import \
    only the new and the corrected rows; for a row that has counted with a wrong score, the difference. \
    --again counts every row once more: use it if these are new results that resemble earlier ones";

impl Import<'_> {
    /// Fails if this is a copy, unless its rows count anyway. Otherwise the cluster remembers the file.
    pub(super) async fn check_and_remember_sketch(&self, sketch: &Sketch) -> Result<(), Failure> {
        // A continued import has passed the check, and rows of it may have counted.
        if !self.counts_anyway
            && !self.is_continued
            && self.probe_hashes(sketch, sketch.hashes_of_originals(), Probe::Look).await?
        {
            return Err(Failure { exit_code: FAILED, message: IS_COPY.to_owned() });
        }
        self.probe_hashes(sketch, sketch.hashes(), Probe::Claim).await.map(drop)
    }

    /// Whether another file has one of these hashes.
    async fn probe_hashes(
        &self,
        sketch: &Sketch,
        hashes: impl IntoIterator<Item = u64>,
        probe: Probe,
    ) -> Result<bool, Failure> {
        let (board, file) = (&self.done.target[..32], xxh3_128(self.done.target.as_bytes()));
        // The rows that are refused again are no copy of the longer list that had them.
        let list_length = if self.is_refused_list { sketch.row_count() } else { 0 };
        let key = |hash| {
            let text = format!("{board} {list_length} {hash}");
            format!("import-rows-{:032x}", xxh3_128(text.as_bytes()))
        };
        let (keys, file) = (Vec::from_iter(hashes.into_iter().map(key)), format!("{file:032x}"));
        let mut has_conflict = false;
        for keys in keys.chunks(PROBES_AT_ONCE) {
            let conflicts = try_join_all(keys.iter().map(|key| self.probe(key, &file, probe)));
            has_conflict |= conflicts.await?.contains(&true);
        }
        Ok(has_conflict)
    }
}
