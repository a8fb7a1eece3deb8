//! The start of a campaign. The two bootstraps and the leadership policy each name their earliest
//! time, and only this file passes one to the core, whose election timer must have expired too.

use super::{Driver, GroupBootstrap};

impl Driver {
    pub(super) fn schedule_campaign(&mut self) {
        let with_empty_log = self
            .group_bootstrap
            .as_ref()
            .map(GroupBootstrap::earliest_campaign)
            .or(self.bootstrap.earliest_campaign);
        // The first election has no head start: a handover corrects its result.
        let earliest = with_empty_log.unwrap_or_else(|| self.leadership.earliest_campaign());
        self.node.campaign_from(earliest);
    }
}
