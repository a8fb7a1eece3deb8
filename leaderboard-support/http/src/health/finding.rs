//! One result of a health check.

use schemars::JsonSchema;
use serde::Serialize;

/// A problem of the cluster, or a note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Finding {
    /// What is wrong, and what to do; commands are in backticks.
    pub text: String,
    pub kind: Severity,
}

/// The effect of a finding on the exit code of `leaderboard status`, and on its `--wait`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// No problem, but worth knowing.
    Note,
    /// A problem that may pass: an election, or news that has not arrived yet.
    Temporary,
    /// A problem that needs the operator.
    Lasting,
    /// A problem that a rolling restart may cure, so for `--wait` it is only a note.
    AllowsRestart,
}

impl Severity {
    pub const fn to_finding(self, text: String) -> Finding {
        Finding { text, kind: self }
    }
}
