//! The promise: the index finds the boards that a visit of all boards finds, changes no decision, and
//! follows the rows in its size.

use std::num::NonZeroU64;

use fastrand::Rng;
use raft_state_machine::{AppliedEntry, LogIndex, Timestamp};
use test_size::run_seeds;

use super::Leaderboard;
use super::test_cluster::{SEASONS, id};
use super::tests::log_position;
use crate::board::{SeasonAction, Submission};
use crate::calendar::Window;
use crate::correction::{RowChange, RowCorrection};
use crate::log::batch::EntryId;
use crate::log::command::{ALL_TIME_ONLY, Action, Command, Presence, RestoreStep};
use crate::rules::{RulesChange, SeasonName};
use crate::types::Score;
use crate::version::Version;

const HOUR_MS: u64 = 3_600_000;
const BOARDS: [&str; 4] = ["a", "b", "c", "d"];
const PLAYERS: [&str; 8] = ["ann", "bea", "cat", "dan", "eve", "fay", "gus", "hal"];

/// Two nodes that must agree. `visiting` takes each board with a row for large, and so asks them all.
struct Nodes {
    indexed: Leaderboard,
    visiting: Leaderboard,
    index: u64,
    now: u64,
}

impl Nodes {
    fn new() -> Self {
        let [indexed, mut visiting] = [(); 2].map(|()| Leaderboard::default().in_newest_version());
        visiting.boards = visiting.boards.reindexed(0);
        Self { indexed, visiting, index: 0, now: 1000 * HOUR_MS }
    }

    fn apply(&mut self, action: Action<'_>) {
        self.index += 1;
        let command = Command::from(action).encode(Version::NEWEST);
        let entry = AppliedEntry::new(log_position(self.index), Timestamp(self.now), command);
        assert_eq!(self.indexed.apply_entry(&entry), self.visiting.apply_entry(&entry));
    }

    fn apply_and_check(&mut self, action: Action<'_>) {
        let is_restore = matches!(action, Action::Restore { .. });
        self.apply(action);
        let (boards, index) = (&self.indexed.boards, LogIndex(self.index));
        boards.assert_matches_visit();
        assert_eq!(self.indexed.digest(), self.visiting.digest());
        let sealed = boards.values().filter(|it| it.last_seal == index).map(|it| &it.id);
        assert!(is_restore || boards.sealed_by(index).map(|it| &it.id).eq(sealed));
    }

    /// Restores a copy of a board, while other actions go on.
    fn restore(&mut self, random: &mut Rng) {
        let (from, board) = (pick(random, &BOARDS), pick(random, &BOARDS));
        let Some(copy) = self.indexed.board_at(&id(from), EntryId::default()) else { return };
        let parts = copy.parts(&id(board));
        let (merges, reserved_bytes) = (random.bool(), Some(1 << 20));
        let step = RestoreStep::Begin { replaces: true, merges, forces: true, reserved_bytes };
        self.apply_and_check(Action::Restore { board, step });
        let id = LogIndex(self.index);
        for (number, bytes) in (0..).zip(&parts) {
            let step = RestoreStep::Part { id, number, bytes };
            self.apply_and_check(Action::Restore { board, step });
            self.apply_and_check(random_action(random, self.now));
        }
        let step = RestoreStep::Finish { id, parts: parts.len() as u64, undo: None };
        self.apply_and_check(Action::Restore { board, step });
    }

    fn create(&mut self, board: &str, capacity: u64) {
        let capacity = Some(NonZeroU64::new(capacity));
        let rules = RulesChange { capacity, ..RulesChange::default() };
        self.apply(Action::SetBoard { board, presence: Presence::Absent, rules });
    }

    /// Each score beats all earlier ones.
    fn submit(&mut self, board: &str, players: impl Iterator<Item = u64>) {
        let players: Vec<_> = players.map(|number| format!("p{number}")).collect();
        let scores = players.iter().map(|player| score(player, self.index.cast_signed())).collect();
        self.apply(Action::Submit { board, season: None, scores });
    }
}

fn pick(random: &mut Rng, names: &[&'static str]) -> &'static str {
    names[random.usize(..names.len())]
}

fn score(player: &str, score: i64) -> Submission<'_> {
    Submission { player, score: Score::new(score).unwrap(), metadata: None }
}

fn random_rules(random: &mut Rng) -> RulesChange {
    RulesChange {
        capacity: Some(NonZeroU64::new(random.u64(..4))),
        windows: Some(Window::ALL.into_iter().take(random.usize(..3)).collect()),
        season: Some(SeasonName::new(pick(random, &SEASONS)).ok()),
        seasons_kept: Some(random.u16(..3)),
        seal_after_seconds: Some(random.bool().then_some(3600)),
        ..RulesChange::default()
    }
}

fn random_action(random: &mut Rng, now: u64) -> Action<'static> {
    let (board, player) = (pick(random, &BOARDS), pick(random, &PLAYERS));
    let (season, score) = (pick(random, &SEASONS), score(player, random.i64(0..100)));
    match random.u32(..36) {
        0..4 => Action::SetBoard { board, presence: Presence::Either, rules: random_rules(random) },
        4 => Action::DeleteBoard { board },
        5 | 6 => {
            Action::ChangeSeason { board, season, action: SeasonAction::ALL[random.usize(..3)] }
        }
        7 => Action::Ban { player, reason: None, keeps_scores: random.bool() },
        8 | 9 => Action::Unban { player },
        10 => Action::HidePlayer { player, reason: "why" },
        11 => Action::UnhidePlayer { player },
        12 => Action::HideScores { board, season: None, player, reason: "why" },
        13 => Action::RemovePlayer { board: random.bool().then_some(board), player },
        14..17 => Action::RenamePlayer { player, to: pick(random, &PLAYERS) },
        17 => Action::RemoveFromSeason { board, season, player },
        18..21 => Action::SetScore { board, season: Some(season), score, keeps_metadata: false },
        21 => {
            let row = RowCorrection { season, change: RowChange::Remove, expected: None };
            Action::CorrectRows { board, player, rows: vec![row] }
        }
        22 => Action::RollOver,
        23 => Action::SetTime { now: Timestamp(now - random.u64(..50) * HOUR_MS), back: true },
        24 => Action::Vote { board: "default", player, delta: score.score },
        25 => Action::Submit { board, season: Some(ALL_TIME_ONLY), scores: vec![score] },
        _ => Action::Submit { board, season: None, scores: vec![score] },
    }
}

#[test]
fn index_through_seasons_capacities_restores_and_snapshots_matches_a_visit_of_all_boards() {
    run_seeds(test_size::share(256), |seed| {
        let (mut nodes, random) = (Nodes::new(), &mut Rng::with_seed(seed));
        for _ in 0..200 {
            nodes.now += random.u64(..4) * HOUR_MS;
            match random.u32(..50) {
                0 => nodes.restore(random),
                1 => {
                    let snapshot = nodes.indexed.to_snapshot();
                    nodes.indexed = Leaderboard::from_snapshot(&snapshot).unwrap();
                    nodes.indexed.boards.assert_matches_visit();
                }
                2 => nodes.indexed.boards = nodes.indexed.boards.reindexed(random.usize(..12)),
                _ => nodes.apply_and_check(random_action(random, nodes.now)),
            }
        }
        assert_eq!(nodes.indexed.to_snapshot(), nodes.visiting.to_snapshot());
    });
}

#[test]
fn search_among_many_boards_asks_only_the_players_own() {
    let mut nodes = Nodes::new();
    for league in 0..100 {
        nodes.create(&format!("league-{league}"), 0);
        nodes.submit(&format!("league-{league}"), league..league + 3);
    }
    let loaded = Leaderboard::from_snapshot(&nodes.indexed.to_snapshot()).unwrap();
    for state in [nodes.indexed, loaded] {
        assert_eq!(state.boards.candidate_count(state.names.number_of("p50").unwrap()), 3);
        assert_eq!(state.footprint().player_index, 300 * 5);
    }
}

#[test]
fn large_board_is_asked_for_everybody_until_it_shrinks() {
    let mut nodes = Nodes::new();
    nodes.indexed.boards = nodes.indexed.boards.reindexed(10);
    nodes.create("a", 0);
    nodes.submit("a", 0..11);
    let (boards, stranger) = (&nodes.indexed.boards, 99);
    assert_eq!((boards.pair_count(), boards.candidate_count(stranger)), (0, 1));

    let rules = RulesChange { capacity: Some(NonZeroU64::new(5)), ..RulesChange::default() };
    nodes.apply(Action::SetBoard { board: "a", presence: Presence::Present, rules });
    let boards = &nodes.indexed.boards;
    assert_eq!((boards.pair_count(), boards.candidate_count(stranger)), (5, 0));
}

#[test]
fn index_of_boards_that_evict_stays_within_twice_their_rows() {
    let mut nodes = Nodes::new();
    BOARDS.iter().for_each(|board| nodes.create(board, 50));
    for round in 0..200 {
        nodes.submit(BOARDS[round as usize % 4], (0..10).map(|n| (round * 37 + n * 101) % 1000));
        assert!(nodes.indexed.boards.pair_count() <= 2 * 200, "in round {round}");
    }
}

#[test]
fn index_of_deleted_boards_is_freed_by_the_next_entries() {
    let mut nodes = Nodes::new();
    for board in BOARDS {
        nodes.create(board, 0);
        nodes.submit(board, 0..200);
    }
    BOARDS[1..].iter().for_each(|board| nodes.apply(Action::DeleteBoard { board }));
    (0..4).for_each(|_| nodes.apply(Action::RollOver));
    assert_eq!(nodes.indexed.boards.pair_count(), 200);
}

#[test]
fn index_of_many_small_boards_allocates_at_most_its_count_and_a_tenth_of_the_rest() {
    for players in [500, 5000] {
        let mut nodes = Nodes::new();
        for league in 0..100 {
            let board = format!("league-{league}");
            nodes.create(&board, 0);
            nodes.submit(&board, (0..50).map(|n| (league * 50 + n) * 7 % players));
        }
        let (counted, allocated) = (nodes.indexed.footprint(), nodes.indexed.boards.drop_index());
        println!("{players} players: {allocated} bytes allocated, {counted:?}");
        assert!(allocated <= counted.player_index && allocated <= counted.boards / 10);
    }
}
