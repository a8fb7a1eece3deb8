//! The earliest time at which the node may campaign. The node also waits for its election timer.
//!
//! A node with an empty log may campaign only when its bootstrap allows that. Afterwards the
//! leadership policy decides: it can make a node that should not lead wait, so that the others
//! campaign first. Only this file passes such a time to the node.

use super::Driver;

impl Driver {
    pub(super) fn schedule_campaign(&mut self) {
        // The policy has no say in the first election. If the wrong node wins, it hands over later.
        // `group_bootstrap` is set only while a group of a multi-group host is being bootstrapped.
        let earliest = if let Some(group_bootstrap) = &self.group_bootstrap {
            group_bootstrap.earliest_campaign()
        } else if let Some(with_empty_log) = self.bootstrap.earliest_campaign {
            with_empty_log
        } else {
            self.leadership.earliest_campaign()
        };
        self.node.campaign_from(earliest);
    }
}
