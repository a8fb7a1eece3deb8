//! Sizes a hash index for a list that is being decoded. The list's length is only a claim, so the index
//! gets room for at most eight times the records that have come.

/// The number of records for which the index has room.
#[derive(Default)]
pub(super) struct Room(u64);

impl Room {
    /// Calls `reserve` with the new room, if the records that were read need more.
    pub(super) fn grow(&mut self, read: u64, claimed: u64, reserve: impl FnOnce(usize)) {
        if read > self.0 {
            // The steps end exactly at the claim, so the last one moves only an eighth of the records.
            self.0 = claimed;
            while self.0 > read.saturating_mul(8) {
                self.0 = self.0.div_ceil(8);
            }
            reserve(usize::try_from(self.0).unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(records: u64, claimed: u64) -> Vec<usize> {
        let (mut room, mut steps) = (Room::default(), Vec::new());
        for read in 1..=records {
            room.grow(read, claimed, |room| steps.push(room));
        }
        steps
    }

    #[test]
    fn room_for_true_length_ends_at_that_length() {
        assert_eq!(steps(1000, 1000), [2, 16, 125, 1000]);
    }

    #[test]
    fn room_for_false_length_follows_the_records() {
        assert_eq!(steps(1000, u64::MAX).last(), Some(&1024));
    }
}
