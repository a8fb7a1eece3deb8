//! The members that hold a version back, for the status and the log.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use raft_core::NodeId;
use tokio::time::Instant;

/// A member that starts seems unreachable or old for a moment, which is not worth a line.
const SETTLING: Duration = Duration::from_secs(3);

/// Why a member holds the cluster's version back. Its text follows the member's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum HoldReason {
    /// Its operator has set [`version_max`](crate::NodeConfig::version_max).
    Setting,
    /// It runs an older release.
    OlderRelease,
    /// This node cannot reach it, so it may still have an older release.
    Unreachable,
}

impl fmt::Display for HoldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Setting => "has a setting that holds it",
            Self::OlderRelease => "runs an older release",
            Self::Unreachable => "is unreachable",
        })
    }
}

/// Decides when the holders of a version get a line in the log: once for each change that lasts.
#[derive(Debug, Default)]
pub struct HolderLog {
    /// The present holders, and since when.
    seen: Option<(BTreeMap<NodeId, HoldReason>, Instant)>,
    logged: BTreeMap<NodeId, HoldReason>,
}

impl HolderLog {
    /// The holders in words, if they are to be logged now.
    pub fn news(&mut self, holders: &BTreeMap<NodeId, HoldReason>) -> Option<String> {
        self.seen.take_if(|(seen, _)| seen != holders);
        let (_, since) = self.seen.get_or_insert_with(|| (holders.clone(), Instant::now()));
        if since.elapsed() < SETTLING || self.logged == *holders {
            return None;
        }
        self.logged.clone_from(holders);
        let words = Vec::from_iter(holders.iter().map(|(id, reason)| format!("{id} {reason}")));
        (!words.is_empty()).then(|| words.join(", "))
    }
}
