//! The author of an administrator's change or an import. The log keeps that for the history.
//!
//! A change of the members or of the leader is no command, so it is recorded just after it is done.
//! If the node that got the request dies in between, the name of the key is lost.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use leaderboard_app_http::body::Request;
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, IMPORT_ID, IMPORT_OFFSET};
use leaderboard_app_http::routes;
use leaderboard_app_state::log::command::{Action, Command, Provenance};
use leaderboard_app_state::version::Version;
use raft_grpc::{NotApplied, ProposeError};
use xxhash_rust::xxh3::xxh3_64;

use super::api::Api;
use super::request::Deadline;
use crate::audit::LOG_TARGET;
use crate::tasks::erasure::retry;

/// How long the answer to a change waits for its note.
const NOTE_TIMEOUT: Duration = Duration::from_secs(1);

/// An extension of the requests that are [audited](routes::Path::records_key_name).
#[derive(Clone, Debug, Default)]
pub(crate) struct Audit {
    key_name: Option<Arc<str>>,
    import: Option<NonZeroU64>,
    import_offset: Option<u64>,
}

impl Audit {
    pub(crate) fn new(
        key_name: Option<Arc<str>>,
        route: &routes::Path,
        headers: &HeaderMap,
    ) -> Self {
        let hash = |header| headers.get(header).map(|it| xxh3_64(it.as_bytes()));
        let import = match route.pattern {
            it if it == routes::SUBMIT_SCORES.pattern => hash(IMPORT_ID),
            it if it == routes::IMPORT.pattern || it == routes::OVERWRITE_SCORES.pattern => Some(
                hash(IMPORT_ID).or_else(|| hash(IDEMPOTENCY_KEY)).unwrap_or_else(raft_env::random),
            ),
            _ => None,
        };
        let import_offset = import.and_then(|_| match headers.contains_key(IMPORT_ID) {
            true => headers.get(IMPORT_OFFSET)?.to_str().ok()?.parse().ok(),
            false => Some(0),
        });
        Self { key_name, import: import.and_then(NonZeroU64::new), import_offset }
    }

    /// Notes that more scores of the request's import have counted.
    pub(crate) fn advance_import(&mut self, scores: usize) {
        self.import_offset = self.import_offset.map(|it| it.saturating_add(scores as u64));
    }

    pub(crate) fn of(request: &Request) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Records a change that is done, and was no command. If this node cannot reach the log, as when it
    /// has removed itself, only its own lines have the change.
    pub(crate) async fn note(&self, api: &Api, text: &str, deadline: Deadline) {
        let mut command = Command::from(Action::Note { text });
        command.provenance = self.provenance();
        let (version, within) =
            (api.command_version.at_least(), NOTE_TIMEOUT.min(deadline.remaining() / 2));
        let propose = |left| api.raft.propose_within(command.encode(version), left);
        if version < Version::OLDEST_WRITTEN || retry(within, propose, may_repeat).await.is_err() {
            let index = api.raft.watch_applied().borrow().0;
            tracing::info!(target: LOG_TARGET, key = self.key_name.as_deref(), index, "{text}");
        }
    }

    pub(crate) fn provenance(&self) -> Provenance<'_> {
        Provenance {
            key_name: self.key_name.as_deref(),
            import: self.import,
            import_offset: self.import_offset,
        }
    }
}

/// Whether the cause passes soon, and the note is not in the log: it has no idempotency key.
const fn may_repeat(error: &ProposeError) -> bool {
    matches!(error, ProposeError::NotApplied(NotApplied::Busy | NotApplied::Superseded))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use raft_grpc::Unknown;

    use super::*;

    #[tokio::test]
    async fn note_is_repeated_after_busy_but_not_after_unknown_outcome() {
        for (error, is_logged) in [
            (ProposeError::NotApplied(NotApplied::Busy), true),
            (ProposeError::Unknown(Unknown::ConnectionLost), false),
        ] {
            let first = Cell::new(Some(error));
            let propose = |_| std::future::ready(first.take().map_or(Ok(()), Err));
            assert_eq!(retry(NOTE_TIMEOUT, propose, may_repeat).await.is_ok(), is_logged);
        }
    }
}
