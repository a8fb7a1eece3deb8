//! The author of an administrator's change or an import. The log keeps that for the history.

use std::num::NonZeroU64;
use std::sync::Arc;

use http::HeaderMap;
use leaderboard_app_http::headers::{IDEMPOTENCY_KEY, IMPORT_ID};
use leaderboard_app_http::routes;
use leaderboard_app_state::model::Provenance;
use xxhash_rust::xxh3::xxh3_64;

/// An extension of the requests that are [audited](routes::Path::is_audited).
#[derive(Clone, Debug, Default)]
pub(crate) struct Audit {
    key_name: Option<Arc<str>>,
    import: Option<NonZeroU64>,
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
            it if it == routes::IMPORT.pattern => Some(
                hash(IMPORT_ID).or_else(|| hash(IDEMPOTENCY_KEY)).unwrap_or_else(raft_env::random),
            ),
            _ => None,
        };
        Self { key_name, import: import.and_then(NonZeroU64::new) }
    }

    pub(crate) fn provenance(&self) -> Provenance<'_> {
        Provenance { key_name: self.key_name.as_deref(), import: self.import }
    }
}
