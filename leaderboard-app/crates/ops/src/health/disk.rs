//! Disks that are slow, damaged or full.

use std::time::Duration;

use super::finding::{Cause, Finding};
use super::view::{ClusterView, LogView};
use crate::duration::format_duration;

/// Twice the limit of the alert, which has minutes to be sure.
const SLOW_SYNC_MS: u64 = 200;

/// A sync hangs if it has been running for so long, and for twice as long as the recent ones.
const HANG_SECONDS: u64 = 2;

/// A disk is nearly full with less free space than this, and than a tenth of its size.
const ROOM_BYTES: u64 = 1 << 30;

/// With fewer free inodes, the files of the next segments and of a snapshot may not fit.
const ROOM_INODES: u64 = 8;

/// That alone is no problem: the others commit without it, or all are slow together.
pub(super) fn report_slow_disk(view: &ClusterView) -> Option<Finding> {
    let (node, LogView { recent_sync_ms, pending_sync_seconds, .. }) = (view.node, &view.log);
    if hangs(&view.log) {
        let time = format_duration(Duration::from_secs(*pending_sync_seconds));
        return Some(Cause::DiskHangs.to_finding(format!(
            "the disk of node {node} hangs: a sync has been running for {time}. Check that disk"
        )));
    }
    if *recent_sync_ms >= SLOW_SYNC_MS {
        return Some(Finding::note(format!(
            "the disk of node {node} is slow: a sync takes {recent_sync_ms} ms. Check that disk, and \
             what else uses it"
        )));
    }
    // A disk can be far behind the others although its own times are below the limits.
    is_overtaken(view).then(|| {
        Finding::note(format!(
            "the disk of node {node} hangs, or is much slower than the others': check that disk"
        ))
    })
}

fn hangs(log: &LogView) -> bool {
    log.pending_sync_seconds >= HANG_SECONDS.max(log.recent_sync_ms.div_ceil(500))
}

/// Whether the disk explains that a node makes no progress. One that is only slow does not.
pub(super) fn is_stuck(view: &ClusterView) -> bool {
    hangs(&view.log) || is_overtaken(view)
}

pub(super) fn is_overtaken(view: &ClusterView) -> bool {
    view.unfit.as_deref() == Some("slow_disk")
}

/// By the node's verdict, or by the state of its log.
pub(super) fn is_full(view: &ClusterView) -> bool {
    view.unfit.as_deref() == Some("disk_full") || view.log.space == "low"
}

pub(super) fn report_corruption(view: &ClusterView) -> Option<Finding> {
    let (node, log) = (view.node, &view.log);
    if log.degraded {
        return Some(Cause::EntriesLost.to_finding(format!(
            "node {node} has lost entries to damage on its disk: restart no node until the leader \
             has sent them again"
        )));
    }
    (log.damages > 0).then(|| {
        Finding::note(format!(
            "node {node} has found damage on its disk, which it repairs by itself: check the disk, \
             and replace it if that happens again"
        ))
    })
}

/// While the log has room this is only a note, because some file systems report no free inodes and work.
pub(super) fn report_inodes(view: &ClusterView) -> Option<Finding> {
    let (node, free) = (view.node, view.disk?.free_inodes.filter(|it| *it < ROOM_INODES)?);
    let text = format!(
        "the disk of node {node} is out of inodes, with {free} left: delete files on it, however \
         small. `df -i` shows the inodes"
    );
    Some(if is_full(view) { Cause::DiskFull.to_finding(text) } else { Finding::note(text) })
}

pub(super) fn report_disk_space(view: &ClusterView) -> Option<Finding> {
    let node = view.node;
    if is_full(view) {
        // The node measures its disk only every few seconds, and sees no quota.
        if let Some(disk) = view.disk.filter(|disk| disk.free_bytes > disk.total_bytes / 2) {
            return Some(Cause::DiskFull.to_finding(format!(
                "the disk of node {node} is full, although it had {} MiB free a moment ago: check its \
                 inodes (`df -i`), quotas and space",
                disk.free_bytes >> 20
            )));
        }
        return Some(Cause::DiskFull.to_finding(format!(
            "the disk of node {node} is full: free some space, and writes continue"
        )));
    }
    let room = view.disk.filter(|disk| disk.free_bytes < ROOM_BYTES.min(disk.total_bytes / 10))?;
    let free = room.free_bytes >> 20;
    let text =
        format!("the disk of node {node} is nearly full: {free} MiB are left. Free some space");
    Some(Cause::DiskNearlyFull.to_finding(text))
}
