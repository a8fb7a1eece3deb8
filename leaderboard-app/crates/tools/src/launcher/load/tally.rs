//! Accounts for every written score. It is pure: the caller passes the time.
//!
//! Each score is [`POINTS`] for a player who has no other score under way. The player gets the next
//! one only after this one was seen on the board. So no sum can hide a lost score behind a doubled
//! one.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use leaderboard_app_ledger::{Account, Discrepancy, Outcome};

/// The value of each score. Visitors can write to the board too, but hardly a multiple of this
/// prime, so their points pass neither for a lost score nor for a doubled one.
pub(super) const POINTS: i64 = 10_007;

/// The time span of one bar, and the number of bars.
const BAR: Duration = Duration::from_millis(500);
const BARS: usize = 60;

/// The expected score of a player.
#[derive(Clone, Debug, Default)]
struct Player {
    /// `None` until the board was read.
    account: Option<Account>,
    /// How many scores were begun.
    begun: u64,
    /// Whether one of them has no answer yet.
    waits: bool,
    /// Whether the player may get another score.
    is_free: bool,
}

/// The number of scores of each player before a read of the board; `None` for players who wait for
/// an answer.
pub(super) type ReadBaseline = Vec<Option<u64>>;

#[derive(Debug)]
pub(super) struct Tally {
    players: Vec<Player>,
    free: VecDeque<usize>,
    pub(super) acknowledged: u64,
    pub(super) lost: u64,
    pub(super) doubled: u64,
    /// Whether new scores are begun. Earlier ones may still be acknowledged after it is turned off.
    is_on: bool,
    /// The last acknowledgement, or else the start of the run. `None` while it is off.
    last: Option<Instant>,
    longest: Duration,
    since: Instant,
    /// The bars, the newest last, and how many there have been.
    bars: VecDeque<u32>,
    passed: u128,
}

impl Tally {
    pub(super) fn new(players: usize, now: Instant) -> Self {
        Self {
            players: vec![Player::default(); players],
            free: VecDeque::new(),
            acknowledged: 0,
            lost: 0,
            doubled: 0,
            is_on: false,
            last: None,
            longest: Duration::ZERO,
            since: now,
            bars: VecDeque::from(vec![0; BARS]),
            passed: 0,
        }
    }

    /// Starts the counts from zero, but keeps the expected score of each player.
    pub(super) fn reset_counts(&mut self, now: Instant) {
        let players = std::mem::take(&mut self.players);
        let free = std::mem::take(&mut self.free);
        *self = Self { players, free, is_on: true, last: Some(now), ..Self::new(0, now) };
    }

    /// Notes that no more scores are written, so that the time without one is not a gap.
    pub(super) fn pause(&mut self, now: Instant) {
        self.longest = self.longest_ack_gap(now);
        (self.is_on, self.last) = (false, None);
    }

    /// Takes a player who may get a score now.
    pub(super) fn take_idle_player(&mut self) -> Option<usize> {
        let player = self.free.pop_front()?;
        let taken = &mut self.players[player];
        taken.begun += 1;
        (taken.waits, taken.is_free) = (true, false);
        Some(player)
    }

    /// Counts the acknowledged score of this player.
    pub(super) fn record_ack(&mut self, player: usize, now: Instant) {
        let player = &mut self.players[player];
        if let Some(account) = &mut player.account {
            account.record(POINTS, Outcome::Acknowledged);
        }
        player.waits = false;
        self.acknowledged += 1;
        self.longest = self.longest_ack_gap(now);
        self.last = self.is_on.then_some(now);
        self.advance_histogram(now);
        if let Some(bar) = self.bars.back_mut() {
            *bar += 1;
        }
    }

    /// Whether each acknowledged score has been seen on the board.
    pub(super) fn is_fully_verified(&self) -> bool {
        self.free.len() == self.players.len()
    }

    /// Like [`Self::is_fully_verified`], but ignores scores that were never answered.
    pub(super) fn are_acks_verified(&self) -> bool {
        self.players.iter().all(|player| player.waits || player.is_free)
    }

    /// The state to record before the board is read.
    pub(super) fn snapshot_before_read(&self) -> ReadBaseline {
        self.players.iter().map(|player| (!player.waits).then_some(player.begun)).collect()
    }

    /// Compares the expected scores with the board, which was read after `before` was recorded. It
    /// skips players who have had a score since then, because the board may have it or not.
    pub(super) fn verify_against_board(&mut self, before: &ReadBaseline, board: &[i64]) {
        for (at, (player, has)) in self.players.iter_mut().zip(board).enumerate() {
            if player.waits || before[at] != Some(player.begun) {
                continue;
            }
            let whole_scores = |points: i64| {
                if points % POINTS == 0 || *has == 0 { (points / POINTS).unsigned_abs() } else { 0 }
            };
            match player.account.replace(Account::new(*has)).map(|account| account.check(*has)) {
                Some(Err(Discrepancy::Lost(points))) => self.lost += whole_scores(points),
                Some(Err(Discrepancy::Excess(points))) => self.doubled += whole_scores(points),
                Some(Ok(())) | None => {}
            }
            if !player.is_free {
                player.is_free = true;
                self.free.push_back(at);
            }
        }
    }

    /// The time since the last acknowledgement, while scores are written.
    pub(super) fn time_since_last_ack(&self, now: Instant) -> Duration {
        self.last.map_or(Duration::ZERO, |last| now.duration_since(last))
    }

    pub(super) fn longest_ack_gap(&self, now: Instant) -> Duration {
        self.longest.max(self.time_since_last_ack(now))
    }

    /// The acknowledgements of the last half minute, in bars of half a second, the newest last,
    /// without the current bar.
    pub(super) fn ack_histogram(&mut self, now: Instant) -> Vec<u32> {
        self.advance_histogram(now);
        self.bars.iter().take(BARS - 1).copied().collect()
    }

    /// The acknowledgements of the last whole second.
    pub(super) fn acks_per_second(&mut self, now: Instant) -> u32 {
        self.ack_histogram(now).iter().rev().take(2).sum()
    }

    fn advance_histogram(&mut self, now: Instant) {
        let passed = now.duration_since(self.since).as_millis() / BAR.as_millis();
        let new = usize::try_from(passed.saturating_sub(self.passed)).unwrap_or(BARS).min(BARS);
        self.bars.drain(..new);
        self.bars.extend(std::iter::repeat_n(0, new));
        self.passed = passed.max(self.passed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two players, of whom the first has four scores from earlier.
    fn two_player_tally(now: Instant) -> Tally {
        let mut tally = Tally::new(2, now);
        tally.reset_counts(now);
        assert_eq!(tally.take_idle_player(), None, "nothing is known of the board");
        let before = tally.snapshot_before_read();
        tally.verify_against_board(&before, &[4 * POINTS, 0]);
        assert!(tally.is_fully_verified());
        tally
    }

    fn lost_and_duplicate_counts(tally: &Tally) -> [u64; 2] {
        [tally.lost, tally.doubled]
    }

    #[test]
    fn lost_and_duplicated_writes_are_each_reported_once() {
        let now = Instant::now();
        for (board, found) in [([5, 1], [0, 0]), ([4, 1], [1, 0]), ([6, 0], [1, 1])] {
            let mut tally = two_player_tally(now);
            for player in [0, 1] {
                assert_eq!(tally.take_idle_player(), Some(player));
                tally.record_ack(player, now);
            }
            assert_eq!(tally.take_idle_player(), None, "the board has to be read first");
            for _ in 0..2 {
                let before = tally.snapshot_before_read();
                tally.verify_against_board(&before, &board.map(|scores| scores * POINTS));
                assert_eq!(lost_and_duplicate_counts(&tally), found, "{board:?}");
            }
            assert_eq!((tally.acknowledged, tally.take_idle_player()), (2, Some(0)));
        }
    }

    #[test]
    fn score_that_disappears_later_counts_as_lost() {
        let now = Instant::now();
        let mut tally = two_player_tally(now);
        let before = tally.snapshot_before_read();
        tally.verify_against_board(&before, &[3 * POINTS, 0]);
        assert_eq!(lost_and_duplicate_counts(&tally), [1, 0]);
    }

    #[test]
    fn points_of_visitor_count_as_neither_lost_nor_doubled() {
        for added in [1, -1, 1_000_000] {
            let mut tally = two_player_tally(Instant::now());
            let before = tally.snapshot_before_read();
            tally.verify_against_board(&before, &[4 * POINTS + added, added]);
            assert_eq!(lost_and_duplicate_counts(&tally), [0, 0], "{added}");
            tally.verify_against_board(&before, &[3 * POINTS + added, POINTS + added]);
            assert_eq!(lost_and_duplicate_counts(&tally), [1, 1], "the check goes on");
        }
    }

    #[test]
    fn verification_skips_player_with_write_in_flight() {
        let now = Instant::now();
        let mut tally = two_player_tally(now);
        let before = tally.snapshot_before_read();
        tally.take_idle_player();
        tally.verify_against_board(&before, &[5 * POINTS, 0]); // The board has the score, but its answer is late.
        let before = tally.snapshot_before_read();
        tally.record_ack(0, now);
        tally.verify_against_board(&before, &[4 * POINTS, 0]); // The board was read before the score counted.
        assert_eq!(lost_and_duplicate_counts(&tally), [0, 0]);
        assert!(!tally.is_fully_verified());
    }

    #[test]
    fn longest_gap_between_acks_excludes_pauses() {
        let start = Instant::now();
        let at = |milliseconds| start + Duration::from_millis(milliseconds);
        let mut tally = two_player_tally(start);
        tally.record_ack(0, at(100));
        tally.record_ack(1, at(300));
        assert_eq!(tally.longest_ack_gap(at(400)).as_millis(), 200);
        assert_eq!(tally.longest_ack_gap(at(800)).as_millis(), 500, "it goes on");
        tally.pause(at(800));
        tally.record_ack(0, at(1800)); // This score was begun before the pause.
        assert_eq!(tally.longest_ack_gap(at(9000)).as_millis(), 500);
        assert_eq!(tally.time_since_last_ack(at(9000)), Duration::ZERO);
        tally.reset_counts(at(9000));
        assert_eq!(tally.longest_ack_gap(at(9000)), Duration::ZERO);
    }

    #[test]
    fn wait_for_first_ack_counts_as_gap() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut tally = two_player_tally(start);
        assert_eq!(tally.longest_ack_gap(at(5)).as_secs(), 5);
        tally.record_ack(0, at(8));
        assert_eq!(tally.longest_ack_gap(at(9)).as_secs(), 8);
    }

    #[test]
    fn ack_histogram_slides_with_time() {
        let start = Instant::now();
        let at = |milliseconds| start + Duration::from_millis(milliseconds);
        let mut tally = two_player_tally(start);
        for time in [100, 200, 700] {
            tally.record_ack(0, at(time));
        }
        assert_eq!(tally.acks_per_second(at(900)), 2, "the last bar still grows");
        assert_eq!(tally.acks_per_second(at(1100)), 3);
        let bars = tally.ack_histogram(at(1600));
        assert_eq!((bars.len(), &bars[BARS - 4..]), (BARS - 1, &[2, 1, 0][..]));
        assert_eq!(tally.ack_histogram(at(3_600_000)), [0; BARS - 1]);
    }
}
