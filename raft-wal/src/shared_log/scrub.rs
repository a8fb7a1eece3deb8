//! Scrubbing: in each interval, one sealed segment and one snapshot of each open group are read again.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use raft_env::sync::{lock, recv_timeout};

use super::queue::{OpenGroup, SharedLogState, WriterTask};
use super::recovery::{damage, read_segment};
use crate::background::throttle_scrub;
use crate::error::{OpenError, is_out_of_descriptors};
use crate::log::Repair;
use crate::wal::Completion;

/// Runs until the sender of `stopped` is dropped.
pub(super) fn run(shared: &SharedLogState, interval: Duration, stopped: &Receiver<()>) {
    let (mut segment, mut round) = (0, 0);
    while recv_timeout(stopped, interval) == Err(RecvTimeoutError::Timeout) {
        let current = shared.segment.load(Ordering::Relaxed);
        let groups = shared.groups();
        let later = groups.usage.by_segment.range((Excluded(segment), Unbounded));
        let next = later
            .chain(&groups.usage.by_segment)
            .map(|it| *it.0)
            .find(|id| (1..current).contains(id));
        drop(groups);
        if let Some(id) = next {
            segment = id;
            scrub_segment(shared, id);
        }
        // One at a time: a group cannot be opened again while this holds it.
        let ids: Vec<_> = shared.queue().open.keys().copied().collect();
        for id in ids {
            let group = shared.queue().open.get(&id).cloned();
            group.iter().for_each(|group| scrub_snapshot(shared, group, round, stopped));
        }
        round += 1;
    }
}

fn scrub_segment(shared: &SharedLogState, id: u64) {
    let (bytes, damaged_at) = match read_segment(shared.directory.disk.as_ref(), id) {
        Ok(Some((header, it))) => (header.bytes, it.damaged_at.or((!it.is_sealed).then_some(0))),
        Err(OpenError::Io { source, .. }) if is_out_of_descriptors(&source) => return,
        // The writer knows whether it has removed the file meanwhile.
        Ok(None) | Err(_) => (0, Some(0)),
    };
    shared.meters.record_scrub(bytes, false);
    damaged_at
        .into_iter()
        .for_each(|offset| shared.push(WriterTask::Repair(id, damage(id, offset))));
}

fn scrub_snapshot(
    shared: &SharedLogState,
    group: &OpenGroup,
    round: usize,
    stopped: &Receiver<()>,
) {
    let (store, held) = (&group.snapshots, group.snapshots.held());
    let next = || held.get(round.checked_rem(held.len())?).cloned();
    let Some(snapshot) = store.next_unreported_damaged().or_else(next) else { return };
    let (mut bytes, mut goes_on) = (0, true);
    let damage = store.verify(&snapshot, &mut |piece| {
        bytes += piece;
        goes_on = throttle_scrub(stopped, piece) && !group.has_ended();
        goes_on
    });
    let damage = damage.filter(|_| goes_on);
    shared.meters.record_scrub(bytes, damage.is_some());
    let mut stats = lock(&group.stats);
    stats.scrubbed_bytes += bytes;
    stats.damages += u64::from(damage.is_some());
    drop(stats);
    if let Some(damage) = damage {
        tracing::error!(group = group.id.0, snapshot = %snapshot.id(), damage, "a snapshot was damaged at rest");
        store.mark_damage_reported(snapshot.id());
        group.complete(Completion::Damaged(Repair::Snapshot));
    }
}
