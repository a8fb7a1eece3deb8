//! The configuration of a write-ahead log: its directory, its owner and its sizes.

use std::path::PathBuf;
use std::time::Duration;

use raft_core::{DiskEpoch, GroupId, Membership, NodeId};

use crate::error::OpenError;
use crate::format::BLOCK_BYTES;

/// The minimum length of a segment, in bytes.
pub const SEGMENT_BYTES_MIN: u64 = 4 * BLOCK_BYTES as u64;
/// The maximum for [`WalConfig::segment_bytes`] and [`WalConfig::write_bytes_max`].
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// The maximum length of a segment file: room for the longest write, its header and its seal.
pub(crate) const SEGMENT_FILE_BYTES_MAX: u64 = 2 * SEGMENT_BYTES_MAX;
/// The longest cluster name, in bytes.
pub const CLUSTER_BYTES_MAX: usize = 64;

/// The directory, owner and sizes of a write-ahead log. [`WalConfig::new`] sets the sizes to safe
/// defaults; assign the fields that should differ (`config.segment_bytes = 1 << 20`).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WalConfig {
    /// The directory. The log creates it if it does not exist; nothing else should use it.
    pub dir: PathBuf,
    /// The name of the cluster, 1 to [`CLUSTER_BYTES_MAX`] bytes. A directory belongs to one
    /// cluster.
    pub cluster: String,
    /// The node. A directory belongs to one node.
    pub node: NodeId,
    /// The Raft group of the log, 0 by default. Needed only to repair a log that has lost all of its
    /// records; otherwise these decide.
    pub group: GroupId,
    /// Bootstrap membership: the initial members of a new cluster, the same on every node. Used
    /// only while the log has no vote and no entry; later the members in the log count.
    pub membership: Membership,
    /// The length of a segment, a multiple of 4096 between [`SEGMENT_BYTES_MIN`] and
    /// [`SEGMENT_BYTES_MAX`]; 16 MiB by default. A single write that needs more gets a longer
    /// segment. The value may change between starts. The directory holds one segment more than the
    /// log needs.
    pub segment_bytes: u64,
    /// For many logs that are mostly small: the length of the segment after a start, by the same
    /// rules. Each further one is four times as long, up to `segment_bytes`. None by default: all
    /// have `segment_bytes`.
    pub first_segment_bytes: Option<u64>,
    /// The value of the label `group` in the metrics of this log; none by default.
    pub metrics_label: Option<String>,
    /// Group commit limit in bytes: the most that shares one sync, except for a single larger
    /// write; 1 MiB by default. It limits how long the first write waits for the others.
    #[doc(alias = "group commit")]
    pub batch_bytes: u64,
    /// Group commit limit in records: the most that share one sync, except for a single longer
    /// write; 4096 by default.
    #[doc(alias = "group commit")]
    pub batch_records: usize,
    /// From this mean length of recent batches, segments are allocated instead of filled with zeros.
    /// With `u64::MAX`, the default, all get zeros. 128 KiB suits a cloud volume; "Preallocation" in
    /// the README has the risks.
    #[doc(alias = "fallocate")]
    pub long_batch_bytes: u64,
    /// The largest single write in bytes, at most [`SEGMENT_BYTES_MAX`]; 256 MiB by default. A
    /// larger write fails the log, so choose the limits of [`raft_core::Config`] below it.
    pub write_bytes_max: u64,
    /// Sync marker delay: how long the log must be idle before it writes a
    /// [marker](crate::internal::Log::write_sync_marker), an empty batch that proves everything before it durable and
    /// repeats the vote. 10 ms by default; a marker costs a sync.
    pub sync_marker_after: Duration,
    /// The pause between scrubs, which check sealed segments and snapshots for corruption; a minute
    /// by default. Zero disables them.
    pub scrub_interval: Duration,
    /// Lets a node that is the only voter start with a damaged log, with the entries before the
    /// damage. Otherwise it refuses to start, because no other node has the lost entries.
    pub accept_data_loss: bool,
    /// The disk epoch of a *new* directory, for [`Restored::disk_epoch`](raft_core::Restored); 0 by
    /// default. If a node may return under its id with a new directory, this must be higher than in
    /// any earlier directory of the node, or the other nodes ignore it. The current time in seconds
    /// is high enough.
    pub first_disk_epoch: DiskEpoch,
    /// The restore that has left [its mark](crate::restore::IN_PLACE) opens the log.
    #[doc(hidden)]
    pub is_restoring: bool,
}

impl WalConfig {
    /// The configuration of a log in `dir` for this node of this cluster, with the default sizes.
    pub fn new(
        dir: impl Into<PathBuf>,
        cluster: impl Into<String>,
        node: NodeId,
        membership: Membership,
    ) -> Self {
        Self {
            dir: dir.into(),
            cluster: cluster.into(),
            node,
            group: GroupId::default(),
            membership,
            segment_bytes: 16 << 20,
            first_segment_bytes: None,
            metrics_label: None,
            batch_bytes: 1 << 20,
            batch_records: 4096,
            long_batch_bytes: u64::MAX,
            write_bytes_max: 256 << 20,
            sync_marker_after: Duration::from_millis(10),
            scrub_interval: Duration::from_mins(1),
            accept_data_loss: false,
            first_disk_epoch: DiskEpoch::default(),
            is_restoring: false,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), OpenError> {
        let bad = |reason: String| Err(OpenError::BadConfig { reason });
        if self.cluster.is_empty() || self.cluster.len() > CLUSTER_BYTES_MAX {
            let bytes = self.cluster.len();
            return bad(format!(
                "the cluster name has {bytes} bytes, it needs 1 to {CLUSTER_BYTES_MAX}"
            ));
        }
        let range = SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX;
        let first = self.first_segment_bytes.map(|bytes| ("first_segment_bytes", bytes));
        for (field, bytes) in [("segment_bytes", self.segment_bytes)].into_iter().chain(first) {
            if !range.contains(&bytes) || !bytes.is_multiple_of(BLOCK_BYTES as u64) {
                return bad(format!(
                    "{field} is {bytes}, it must be a multiple of {BLOCK_BYTES} from \
                     {SEGMENT_BYTES_MIN} to {SEGMENT_BYTES_MAX}"
                ));
            }
        }
        if self.batch_bytes == 0 || self.batch_records == 0 {
            return bad("batch_bytes and batch_records must be at least 1".to_owned());
        }
        if self.write_bytes_max < self.batch_bytes || self.write_bytes_max > SEGMENT_BYTES_MAX {
            let write_bytes_max = self.write_bytes_max;
            return bad(format!(
                "write_bytes_max is {write_bytes_max}, it must be from batch_bytes to \
                 {SEGMENT_BYTES_MAX}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn config_limits_are_validated() {
        let node = NodeId::new(1).unwrap();
        let sound = WalConfig::new("d", "c", node, Membership::new([node]).unwrap());
        sound.validate().unwrap();
        let changed = |change: fn(&mut WalConfig)| {
            let mut config = sound.clone();
            change(&mut config);
            config
        };
        for bad in [
            changed(|c| c.cluster.clear()),
            changed(|c| c.cluster = "x".repeat(65)),
            changed(|c| c.segment_bytes = SEGMENT_BYTES_MIN - 4096),
            changed(|c| c.segment_bytes += 1),
            changed(|c| c.segment_bytes = SEGMENT_BYTES_MAX + 4096),
            changed(|c| c.first_segment_bytes = Some(1)),
            changed(|c| c.batch_bytes = 0),
            changed(|c| c.batch_records = 0),
            changed(|c| c.write_bytes_max = 1),
            changed(|c| c.write_bytes_max = u64::MAX),
        ] {
            assert_matches!(bad.validate(), Err(OpenError::BadConfig { .. }), "{bad:?}");
        }
        for just_right in [
            changed(|c| c.cluster = "x".repeat(CLUSTER_BYTES_MAX)),
            changed(|c| c.segment_bytes = SEGMENT_BYTES_MIN),
            changed(|c| c.segment_bytes = SEGMENT_BYTES_MAX),
            changed(|c| (c.batch_bytes, c.batch_records) = (1, 1)),
            changed(|c| c.write_bytes_max = c.batch_bytes),
            changed(|c| c.write_bytes_max = SEGMENT_BYTES_MAX),
        ] {
            just_right.validate().unwrap();
        }
    }
}
