//! The start of a campaign. Founding, bootstrap and the leadership policy each name their earliest
//! time, and only this file passes one to the core, whose election timer must have expired too.

use super::{Driver, Founder};

impl Driver {
    pub(super) fn schedule_campaign(&mut self) {
        let with_empty_log = self
            .founder
            .as_ref()
            .map(Founder::earliest_campaign)
            .or(self.bootstrap.earliest_campaign);
        // The first election has no head start: a handover corrects its result.
        let earliest = with_empty_log.unwrap_or_else(|| self.leadership.earliest_campaign());
        self.node.campaign_from(earliest);
    }
}
