//! The start of a campaign. The two bootstraps and the leadership policy each name their earliest
//! time, and only this file passes one to the core, whose election timer must have expired too.

use super::Driver;

impl Driver {
    pub(super) fn schedule_campaign(&mut self) {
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
