//! The whole run of a node, from its restored state to its last input.

use raft_core::{Config, LogPosition, Promotion, Restored, RoleKind};

use super::driven::{SEED, Step, TestNode, election_steps, n};

/// The restored state of a node, its settings and its inputs.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The state that its storage restores.
    pub restored: Restored,
    pub steps: Vec<Step>,
    /// All limits have their lowest values.
    pub tight: bool,
    /// The node wins an election first, if it may campaign.
    pub leads: bool,
    /// Leases are enabled.
    pub lease: bool,
    /// The node promotes learners automatically.
    pub promotes: bool,
}

impl Scenario {
    /// Runs the scenario. Panics on any error.
    pub fn run(self) {
        let Self { restored, steps, tight, leads, lease, promotes } = self;
        let mut config = Config::new(n(1), SEED);
        if tight {
            config.append_bytes_max = 1;
            config.inflight_messages_max = 1;
            config.uncommitted_bytes_max = 100;
            config.unapplied_bytes_max = 1;
            config.waiting_reads_max = 2;
            config.snapshot_after_bytes = 1;
            config.trailing_bytes_max = 0;
            config.snapshot_chunk_bytes_max = 1;
        }
        config.lease_clock_drift_ppm = lease.then_some(1000);
        // Tight limits are for reads that wait for their round.
        config.read_requests_confirm = !tight;
        config.snapshot_window_bytes = if lease { 4 } else { 0 }; // In half of all runs.
        config.promotion = if promotes { Promotion::WhenCaughtUp } else { Promotion::Manual };
        let leads = leads && restored.lost == LogPosition::ZERO;
        let mut driven = TestNode::new(config, &restored);
        if leads {
            election_steps().into_iter().for_each(|step| driven.step(step));
            assert_eq!(driven.node.role().0, RoleKind::Leader);
        }
        for step in steps {
            driven.step(step);
        }
    }
}
