//! The promise: a state takes about the same memory however it came about, and its count is close
//! to what it allocates. So a node can load what it has accepted.

use std::sync::Arc;

use fastrand::Rng;
use raft_state_machine::{AppliedEntry, StateMachine as _, Timestamp};
use test_size::run_seeds;

use super::Leaderboard;
use super::tests::log_position;
use crate::board::Submission;
use crate::calendar::Window;
use crate::log::command::{Action, Command, Presence};
use crate::rules::{RANKINGS, RulesChange};
use crate::types::Score;
use crate::version::Version;
use crate::zone::Zone;

const DAY_MS: u64 = 86_400_000;
/// The empty tables of the index of names, which count as a part of the program.
const FIXED_BYTES: u64 = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    Leagues,
    RandomPlayers,
    OldSeasons,
    Metadata,
    DisplayNames,
    HiddenRows,
    Removals,
}

/// A game with the board `all`, which has all players.
struct Game {
    state: Leaderboard,
    random: Rng,
    index: u64,
    now: u64,
    /// In the order in which they joined.
    players: Vec<String>,
}

impl Game {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let count = random.usize(2000..4000);
        let long_names = [0, count / 10, count][random.usize(..3)];
        let name = |n| if n < long_names { format!("{n:036}") } else { format!("p{n}") };
        let players: Vec<_> = (0..count).map(name).collect();
        let state = Leaderboard::default();
        let mut game = Self { state, random, index: 0, now: DAY_MS, players: players.clone() };
        game.apply(Action::RaiseVersion);
        game.create("all", RulesChange::default());
        game.submit("all", &players, None);
        game
    }

    fn apply(&mut self, action: Action<'_>) {
        self.index += 1;
        let command = Command::from(action).encode(Version::NEWEST);
        let entry = AppliedEntry::new(log_position(self.index), Timestamp(self.now), command);
        self.state.apply_entry(&entry).outcome().unwrap();
    }

    fn create(&mut self, board: &str, mut rules: RulesChange) {
        rules.ranking = self.random.choice(RANKINGS);
        self.apply(Action::SetBoard { board, presence: Presence::Absent, rules });
    }

    fn submit(&mut self, board: &str, players: &[String], metadata: Option<&str>) {
        for some in players.chunks(500) {
            let mut score = || Score::new(self.random.i64(0..1_000_000)).unwrap();
            let scores =
                some.iter().map(|player| Submission { player, score: score(), metadata }).collect();
            self.apply(Action::Submit { board, season: None, scores });
        }
    }

    /// Distinct players, at random.
    fn sample(&mut self, count: usize) -> Vec<String> {
        let mut players = self.random.choose_multiple(&self.players, count);
        self.random.shuffle(&mut players);
        players.into_iter().cloned().collect()
    }

    /// Adds boards of one size, from 4 rows to 1,000.
    fn add_boards(&mut self, has_neighbours: bool, metadata: Option<&str>) {
        let least = 4 << self.random.u32(..8);
        let rows = self.random.usize(least..2 * least);
        for _ in 0..(5000 / rows).min(150) {
            let board = format!("board-{}", self.index);
            let first = self.random.usize(..self.players.len() - rows);
            let players = match has_neighbours {
                true => self.players[first..first + rows].to_vec(),
                false => self.sample(rows),
            };
            self.create(&board, RulesChange::default());
            self.submit(&board, &players, metadata);
        }
    }

    /// Most of these seasons stay empty.
    fn add_old_seasons(&mut self) {
        let mut rules = RulesChange {
            windows: Some(Window::ALL.into_iter().take(self.random.usize(1..4)).collect()),
            seal_after_seconds: Some(Some(60)),
            ..RulesChange::default()
        };
        let offsets: Vec<_> = (0..200).map(|n| (Timestamp(n * 180 * DAY_MS), 60)).collect();
        rules.zone = self.random.bool().then(|| Zone::new("Europe/Berlin", &offsets));
        let boards: Vec<_> = (0..100).map(|n| format!("track-{}-{n}", self.index)).collect();
        for board in &boards {
            self.create(board, rules.clone());
        }
        for board in &boards[..self.random.usize(1..16)] {
            let players = self.sample(40);
            self.submit(board, &players, None);
            self.now += 9 * DAY_MS;
            self.apply(Action::RollOver);
        }
    }

    fn hide_rows(&mut self) {
        let reason = &"x".repeat(self.random.usize(1..200));
        for player in &self.sample(100) {
            self.apply(Action::HidePlayer { player, reason });
        }
        let rules = RulesChange {
            windows: Some(Window::ALL.into_iter().take(self.random.usize(..4)).collect()),
            ..RulesChange::default()
        };
        self.create("cup", rules);
        let players = self.sample(1000);
        self.submit("cup", &players, None);
        for player in &players {
            self.apply(Action::HideScores { board: "cup", season: None, player, reason });
        }
    }

    fn add(&mut self, shape: Shape) {
        match shape {
            Shape::Leagues => self.add_boards(true, None),
            Shape::RandomPlayers => self.add_boards(false, None),
            Shape::OldSeasons => self.add_old_seasons(),
            Shape::Metadata => {
                let (has_neighbours, bytes) = (self.random.bool(), self.random.usize(1..100));
                self.add_boards(has_neighbours, Some(&"1".repeat(bytes)));
            }
            Shape::DisplayNames => {
                for player in self.players.clone().iter().take(self.random.usize(100..1000)) {
                    self.apply(Action::SetDisplayName {
                        player,
                        name: Some("Ann Lee"),
                        locks: false,
                    });
                }
            }
            Shape::HiddenRows => self.hide_rows(),
            Shape::Removals => {
                let count = self.players.len() * self.random.usize(30..96) / 100;
                for player in &self.sample(count) {
                    self.apply(Action::RemovePlayer { board: None, player });
                }
            }
        }
    }
}

/// Checks that the count differs from the allocated bytes by at most this fraction of them.
fn assert_count_is_close(state: Leaderboard, fraction: u64, case: &str) {
    let counted = state.footprint().boards + state.footprint().player_index + FIXED_BYTES;
    let allocated = allocation_counter::measure(|| drop(state)).bytes_current.unsigned_abs();
    println!("{case}: {counted} bytes counted, {allocated} allocated");
    assert!(counted.abs_diff(allocated) <= allocated / fraction);
}

fn check(seed: u64, shapes: &[Shape]) {
    let mut game = Game::new(seed);
    for shape in shapes {
        game.add(*shape);
    }
    // The latest changes count as a part of the program too. They would keep unused names.
    let _recent: Arc<_> = std::mem::take(&mut game.state.recent);
    game.apply(Action::RollOver);
    game.apply(Action::RollOver);

    let (snapshot, before) = (game.state.to_snapshot(), game.state.footprint().boards);
    let loaded = Leaderboard::from_snapshot(&snapshot).unwrap();
    let after = loaded.footprint().boards;
    println!("check({seed}, &{shapes:?}): {before} bytes counted, {after} after a load");
    assert!(after <= before + before / 10);
    let node = Leaderboard::default().with_restore_limit(before + before / 10);
    assert_eq!(node.restore(&mut &*snapshot).unwrap().digest(), game.state.digest());

    let fraction = if shapes.contains(&Shape::Removals) { 2 } else { 4 };
    assert!(before - before / fraction <= after);
    assert_count_is_close(game.state, fraction, "as played");
    assert_count_is_close(loaded, 4, "as loaded");
}

fn check_seeds(shapes: impl Fn(u64) -> Vec<Shape> + Sync) {
    run_seeds(test_size::share(8), |seed| check(seed, &shapes(seed)));
}

#[test]
#[ignore = "slow: left to the gate"]
fn footprint_of_leagues_survives_a_load() {
    check_seeds(|_| vec![Shape::Leagues]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn footprint_of_random_players_survives_a_load() {
    check_seeds(|_| vec![Shape::RandomPlayers]);
}

#[test]
fn footprint_of_old_seasons_survives_a_load() {
    check_seeds(|_| vec![Shape::OldSeasons]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn footprint_of_metadata_survives_a_load() {
    check_seeds(|_| vec![Shape::Metadata]);
}

#[test]
fn footprint_of_display_names_survives_a_load() {
    check_seeds(|_| vec![Shape::DisplayNames]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn footprint_of_hidden_rows_survives_a_load() {
    check_seeds(|_| vec![Shape::HiddenRows]);
}

#[test]
fn footprint_after_removals_survives_a_load() {
    check_seeds(|_| vec![Shape::Removals]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn footprint_of_mixed_shapes_survives_a_load() {
    use Shape::*;
    check_seeds(|seed| {
        let mut random = Rng::with_seed(!seed);
        let all =
            [Leagues, RandomPlayers, OldSeasons, Metadata, DisplayNames, HiddenRows, Removals];
        all.into_iter().filter(|_| random.bool()).collect()
    });
}

#[test]
fn footprint_of_idle_board_grows_by_at_most_its_calendar_bytes() {
    run_seeds(test_size::share(16), |seed| {
        let mut game = Game::new(seed);
        let mut rules = RulesChange {
            windows: Some(Window::ALL.into_iter().skip(game.random.usize(..3)).collect()),
            seasons_kept: Some(game.random.u16(..6)),
            ..RulesChange::default()
        };
        let grace = game.random.u32(..80) * 43_200;
        rules.seal_after_seconds = Some(game.random.bool().then_some(grace));
        game.create("cup", rules);
        for _ in 0..game.random.usize(..10) {
            game.now += DAY_MS;
            game.submit("cup", &["ann".to_owned()], None);
        }
        let bound = game.state.footprint().boards + game.state.calendar_bytes();
        for day in 0..300 {
            game.now += DAY_MS;
            game.apply(Action::RollOver);
            assert!(game.state.footprint().boards <= bound, "day {day}");
        }
    });
}
