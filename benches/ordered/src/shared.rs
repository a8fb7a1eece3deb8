//! Rankings that share the players of one game: the memory of a row, and the time of its changes.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::process::{self, Command as Process};

use leaderboard_app_state::board::Submission;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Command, Presence};
use leaderboard_app_state::rules::RulesChange;
use leaderboard_app_state::types::Score;
use leaderboard_app_state::version::Version;
use raft_state_machine::{AppliedEntry, LogIndex, LogPosition, Term, Timestamp};

use crate::work::{mix, processor_nanos, resident};

/// The players of a game, and the rows of each further ranking; 0 for no further ranking.
const GAMES: [(u64, u64); 4] =
    [(200_000, 500), (2_000_000, 100), (2_000_000, 200_000), (2_000_000, 0)];
/// The rows of all further rankings together.
const ROWS: u64 = 200_000;

/// Measures each game in a process of its own.
pub fn print_table() {
    println!(
        "| ranking | bytes for a row, counted | resident | counted after a load | µs to add a row | to change it | to load any row |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|");
    for (players, rows) in GAMES {
        let mut process = Process::new(std::env::current_exe().expect("this program has a path"));
        process.args(["game", &players.to_string(), &rows.to_string()]);
        assert!(process.status().expect("this program can be run").success());
    }
}

pub fn print_line(players: u64, rows: u64) {
    let mut game = Game::default();
    game.apply(Action::RaiseVersion);
    // These lists stay to the end: rows that reuse their memory would not show as resident.
    let all = vec![("all".to_owned(), Vec::from_iter(0..players))];
    let count = ROWS.checked_div(rows).unwrap_or_default();
    let further =
        Vec::from_iter((0..count).map(|n| (format!("board-{n}"), game.sample(players, rows))));
    let (boards, title) = if rows == 0 {
        (&all, format!("all of {players} players, with their names"))
    } else {
        game.play(&all);
        (&further, format!("{rows} random players of {players}"))
    };
    let added = if rows == 0 { players } else { ROWS } as f64;
    let before = (game.state.footprint().boards, resident(process::id()));
    let count = |state: &Leaderboard| (state.footprint().boards - before.0) as f64 / added;

    let add = micros(|| game.play(boards)).1 / added;
    let (counted, resident) = (count(&game.state), (resident(process::id()) - before.1) / added);
    let change = micros(|| game.play(boards)).1 / added;
    let snapshot = game.state.to_snapshot();
    let (loaded, load) = micros(|| Leaderboard::from_snapshot(&snapshot).expect("it is whole"));
    let load = load / loaded.boards().map(|board| board.all_time().len()).sum::<u64>() as f64;
    let loaded = count(&loaded);
    println!(
        "| {title} | {counted:.0} | {resident:.0} | {loaded:.0} | {add:.2} | {change:.2} | {load:.2} |"
    );
}

/// The result of the work, and its processor time.
fn micros<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let begin = processor_nanos(process::id());
    (black_box(work()), (processor_nanos(process::id()) - begin) / 1e3)
}

#[derive(Default)]
struct Game {
    state: Leaderboard,
    index: u64,
    draws: u64,
    rounds: u64,
}

impl Game {
    fn apply(&mut self, action: Action<'_>) {
        self.index += 1;
        let position = LogPosition::new(Term(1), LogIndex(self.index));
        let command = Command::from(action).encode(Version::NEWEST);
        let entry = AppliedEntry::new(position, Timestamp(self.index), command);
        self.state.apply_entry(&entry).outcome().expect("no rule refuses it");
    }

    fn random_below(&mut self, bound: u64) -> u64 {
        self.draws += 1;
        mix(self.draws) % bound
    }

    /// Distinct players, at random.
    fn sample(&mut self, players: u64, count: u64) -> Vec<u64> {
        let mut seen = BTreeSet::new();
        let draws = std::iter::repeat_with(|| self.random_below(players));
        draws.filter(|player| seen.insert(*player)).take(count as usize).collect()
    }

    /// Gives each player of each board a score that is better than all of earlier rounds.
    fn play(&mut self, boards: &[(String, Vec<u64>)]) {
        self.rounds += 1;
        for (board, players) in boards {
            let rules = RulesChange::default();
            self.apply(Action::SetBoard { board, presence: Presence::Either, rules });
            for player in players {
                let player = &format!("{:016x}", mix(*player));
                let score = (self.rounds << 30) + self.random_below(1 << 30);
                let score = Score::new(score as i64).expect("within the bounds");
                let scores = vec![Submission { player, score, metadata: None }];
                self.apply(Action::Submit { board, season: None, scores });
            }
        }
    }
}
