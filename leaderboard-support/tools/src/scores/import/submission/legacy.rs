//! The check for an import by release 0.1.1, which derived other idempotency keys from piped input.

use bytes::Bytes;

use super::{Import, Probe};
use crate::exit::{FAILED, Failure};
use crate::scores::import::batch::Batch;
use crate::scores::import::checkpoint::Checkpoint;

impl Import<'_> {
    /// Checks that release 0.1.1 has not imported piped input that begins with this first batch. Its
    /// keys lack the hash of the whole input, so the rows would count again.
    pub(super) async fn check_not_piped_by_older_release(
        &self,
        request: &Bytes,
    ) -> Result<(), Failure> {
        let readings = self.source.older_readings();
        let mut requests: Vec<_> =
            readings.map(|rows| Batch::first(rows).finish(self.season).1).collect();
        requests.push(request.clone());
        requests.dedup();
        let mut is_known = false;
        for request in requests {
            let older = Checkpoint::default().advanced_by(&[], &request, &self.done.target[..32]);
            is_known |= self.probe(&older.idempotency_key(), &older.hash, Probe::Claim).await?;
        }
        if !is_known {
            return Ok(());
        }
        let message = "an older program has imported input that begins with the same rows, so they \
                       could count twice. Finish that import with the older program, or name the \
                       first line that is not on the board with --from-line; --again counts all";
        Err(Failure { exit_code: FAILED, message: message.to_owned() })
    }
}
