//! The version of this program, and the commit that it was built from.

use std::sync::OnceLock;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Set by the executable: as a constant here, each commit would rebuild the whole library.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// The version of a program.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub struct Build {
    pub version: String,
    /// The commit of the source, or `unknown`.
    pub commit: String,
}

impl Build {
    pub fn current() -> Self {
        let commit = COMMIT.get().copied().unwrap_or("unknown");
        Self { version: env!("CARGO_PKG_VERSION").to_owned(), commit: commit.to_owned() }
    }
}

impl std::fmt::Display for Build {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}+{}", self.version, self.commit)
    }
}

/// Names the commit that this program was built from, for `--version`, `/v1/cluster` and the metrics.
/// Call it before anything else; only the first call counts.
pub fn set_commit(commit: &'static str) {
    if !commit.is_empty() {
        let _ = COMMIT.set(commit);
    }
}
