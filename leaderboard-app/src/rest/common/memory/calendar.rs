//! Admission of days, weeks and months. A midnight adds empty seasons and cannot be refused, so the
//! rules that ask for them are admitted instead.
//!
//! These seasons get half of what a node can load. Writes fill only the other half, because the
//! boards count three times for them. So the state stays loadable, and no score is refused for a
//! season that is still to come.

use std::sync::atomic::Ordering::Relaxed;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::Action;

use super::{Problem, Reservation, format_bytes, limit, memory_full};

impl Reservation<'_> {
    /// Adds the seasons that the action makes a board keep, or refuses it. Concurrent changes of one
    /// board are each priced against its present rules, so together they can overshoot.
    pub(super) fn add_calendar_seasons(
        &mut self,
        action: &Action<'_>,
        state: &Leaderboard,
    ) -> Result<(), Problem> {
        let bytes = action.calendar_growth(state);
        self.calendar_bytes += bytes;
        let pending = self.memory.pending_calendar.fetch_add(bytes, Relaxed);
        let usage = self.memory.usage();
        let room = limit::state_bytes_max(usage.max_bytes) / 2;
        if bytes == 0 || state.calendar_bytes() + pending + bytes <= room {
            return Ok(());
        }
        let what = format!(
            "the days, weeks and months that boards keep would need {}. Beyond {}, they could",
            format_bytes(state.calendar_bytes() + pending + bytes),
            format_bytes(room)
        );
        Err(memory_full(usage, &what, "Lower `seasons_kept`, delete boards"))
    }
}
