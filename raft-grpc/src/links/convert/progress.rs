//! Conversion of the progress report that a node sends with its Raft messages, by which a leader
//! chooses a successor. The report's `Unfit` is the reason, if any, why the node is not eligible to
//! become the leader.

use raft_core::{LogIndex, LogPosition, Term, Timestamp};

use crate::inbox::PeerProgress;
use crate::links::wire;
use crate::unfit::Unfit;

pub(crate) fn progress_to_wire(group: u64, progress: PeerProgress) -> wire::frame::Applied {
    wire::frame::Applied {
        group,
        index: progress.applied.index.0,
        term: progress.applied.term.0,
        timestamp: progress.timestamp.0,
        unfit: progress.unfit.map_or(wire::Unfit::Unspecified.into(), unfit_to_wire),
        priority: progress.priority.map(u32::from),
        snapshot_window_bytes: progress.snapshot_window_bytes,
    }
}

pub(crate) fn progress_from_wire(report: wire::frame::Applied) -> PeerProgress {
    PeerProgress {
        snapshot_window_bytes: report.snapshot_window_bytes,
        applied: LogPosition::new(Term(report.term), LogIndex(report.index)),
        timestamp: Timestamp(report.timestamp),
        unfit: unfit_from_wire(report.unfit),
        priority: report.priority.map(|it| u8::try_from(it).unwrap_or(u8::MAX)),
    }
}

pub(super) fn unfit_to_wire(reason: Unfit) -> i32 {
    i32::from(match reason {
        Unfit::DiskFull => wire::Unfit::DiskFull,
        Unfit::LogBudget => wire::Unfit::LogBudget,
        Unfit::StateMachine => wire::Unfit::StateMachine,
        Unfit::LargePackets => wire::Unfit::LargePackets,
        Unfit::Forwarding => wire::Unfit::Forwarding,
        // The wire has no value for a slow disk. A leader calls such a node lagging.
        Unfit::Lagging | Unfit::SlowDisk => wire::Unfit::Lagging,
        // `NewConnections` means that the leader cannot open a new connection to the node. It needs
        // no value on the wire: only the leader knows it, and refuses no transfer for it.
        Unfit::Unreachable | Unfit::NewConnections => wire::Unfit::Unreachable,
        Unfit::Stopping => wire::Unfit::Stopping,
    })
}

pub(super) fn unfit_from_wire(reason: i32) -> Option<Unfit> {
    // An unknown reason comes from a later release. `Lagging` stands in for it, so that the node
    // still counts as not eligible.
    match wire::Unfit::try_from(reason).unwrap_or(wire::Unfit::Lagging) {
        wire::Unfit::Unspecified => None,
        wire::Unfit::DiskFull => Some(Unfit::DiskFull),
        wire::Unfit::LogBudget => Some(Unfit::LogBudget),
        wire::Unfit::StateMachine => Some(Unfit::StateMachine),
        wire::Unfit::LargePackets => Some(Unfit::LargePackets),
        wire::Unfit::Forwarding => Some(Unfit::Forwarding),
        wire::Unfit::Lagging => Some(Unfit::Lagging),
        wire::Unfit::Unreachable => Some(Unfit::Unreachable),
        wire::Unfit::Stopping => Some(Unfit::Stopping),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_of_any_release_keeps_its_verdict() {
        // The wire has no word of its own for a slow disk.
        assert_eq!(unfit_from_wire(unfit_to_wire(Unfit::SlowDisk)), Some(Unfit::Lagging));
        for unfit in Unfit::OWN.map(|it| (it != Unfit::SlowDisk).then_some(it)) {
            let applied = LogPosition::new(Term(3), LogIndex(7));
            let sent = PeerProgress {
                snapshot_window_bytes: 5,
                applied,
                timestamp: Timestamp(9),
                unfit,
                priority: Some(0),
            };
            let got = progress_from_wire(progress_to_wire(1, sent));
            assert_eq!((got.applied, got.unfit, got.priority), (sent.applied, unfit, Some(0)));
            assert_eq!((got.timestamp, got.snapshot_window_bytes), (sent.timestamp, 5));
        }
        assert!(unfit_from_wire(99).is_some());
    }
}
