//! The operations of every side, and their measurements.

use std::hint::black_box;
use std::time::{Duration, Instant};

pub type Name = [u8; 16];

/// A board on which the highest score is the best.
pub trait Side {
    /// An update, which is prepared before the measurement.
    type Update;
    /// A query for a player, also prepared.
    type Query;

    fn new() -> Self;
    fn update(name: Name, by: i64) -> Self::Update;
    fn query(name: Name) -> Self::Query;
    /// Adds to the scores of these players, one after the other.
    fn add(&mut self, updates: &[Self::Update]);
    /// The rank of a player.
    fn rank(&mut self, query: &Self::Query) -> u64;
    /// The ranks of many players.
    fn ranks(&mut self, queries: &[Self::Query]) -> u64 {
        queries.iter().map(|query| self.rank(query)).fold(0, u64::wrapping_add)
    }
    /// Reads the first hundred players.
    fn top(&mut self) -> u64;
    /// Captures the state of the board, if the side can, and returns how long that took.
    fn capture(&mut self) -> Option<Duration>;
    /// Whether the side finds the rank of a player without counting all players before.
    const RANKS: bool = true;
    /// The process that holds the board.
    fn process(&self) -> u32 {
        std::process::id()
    }
}

/// A measurement with its name, or NaN if the side cannot do it.
#[derive(Debug)]
pub struct Figure {
    pub name: String,
    pub value: f64,
}

impl Figure {
    pub fn read(line: &str) -> Self {
        let (name, value) = line.split_once('\t').expect("a name and a number");
        Self { name: name.to_owned(), value: value.parse().expect("a number") }
    }
}

const UPDATES: u64 = 2_000_000;
const QUESTIONS: u64 = 1_000_000;
/// The number of updates that are prepared at a time.
const TOGETHER: u64 = 100_000;

pub fn figures<S: Side>(players: u64) -> Vec<Figure> {
    let mut board = S::new();
    let before = resident(board.process());
    let mut random = Random(1);
    each(
        0..players,
        |player| S::update(name(player), random.below(1_000_000_000)),
        |updates| {
            board.add(updates);
        },
    );
    let bytes = (resident(board.process()) - before) / players as f64;
    let mut figures = Vec::new();
    let mut tell = |name: &str, value| figures.push(Figure { name: name.to_owned(), value });
    tell("bytes per player", bytes);
    for (what, by) in [("near", 1_000), ("far", 1_000_000_000)] {
        let mut processor = 0.0;
        let process = board.process();
        let update = |_| S::update(name(random.below(players as i64) as u64), random.below(by));
        each(0..UPDATES, update, |updates| {
            let begin = processor_nanos(process);
            board.add(updates);
            processor += processor_nanos(process) - begin;
        });
        tell(&format!("update, {what}: µs"), processor / UPDATES as f64 / 1e3);
    }
    tell("bytes per player after that", (resident(board.process()) - before) / players as f64);
    let count = if S::RANKS { QUESTIONS } else { 20 };
    let queries: Vec<_> =
        (0..count).map(|_| S::query(name(random.below(players as i64) as u64))).collect();
    let begin = processor_nanos(board.process());
    black_box(board.ranks(&queries));
    let processor = processor_nanos(board.process()) - begin;
    tell("rank: µs", processor / count as f64 / 1e3);
    let some = queries.iter().take(100_000);
    let mut times: Vec<_> = some.map(|query| time(|| board.rank(query))).collect();
    times.sort_unstable();
    tell("rank, p50: µs", times[times.len() / 2].as_secs_f64() * 1e6);
    tell("rank, p99: µs", times[times.len() * 99 / 100].as_secs_f64() * 1e6);
    let begin = processor_nanos(board.process());
    for _ in 0..20_000 {
        black_box(black_box(&mut board).top());
    }
    tell("top 100: µs", (processor_nanos(board.process()) - begin) / 20_000.0 / 1e3);
    let mut captures: Vec<_> = (0..9).filter_map(|_| board.capture()).collect();
    captures.sort_unstable();
    let capture = captures.get(captures.len() / 2).map_or(f64::NAN, Duration::as_secs_f64);
    tell("capture: ms", capture * 1e3);
    figures
}

pub fn time<T>(work: impl FnOnce() -> T) -> Duration {
    let begin = Instant::now();
    black_box(work());
    begin.elapsed()
}

/// Prepares and does the work in parts, so that the preparation takes little memory.
fn each<T>(
    numbers: std::ops::Range<u64>,
    mut prepare: impl FnMut(u64) -> T,
    mut work: impl FnMut(&[T]),
) {
    let mut next = numbers.start;
    while next < numbers.end {
        let end = numbers.end.min(next + TOGETHER);
        let prepared: Vec<T> = (next..end).map(&mut prepare).collect();
        work(&prepared);
        next = end;
    }
}

/// 16 hexadecimal digits.
fn name(player: u64) -> Name {
    let number = mix(player);
    std::array::from_fn(|at| b"0123456789abcdef"[(number >> (4 * at) & 0xf) as usize])
}

pub struct Random(pub u64);

impl Random {
    fn below(&mut self, bound: i64) -> i64 {
        self.0 = self.0.wrapping_add(1);
        (mix(self.0 ^ 0xABCD_EF01_2345) % bound as u64) as i64
    }
}

/// SplitMix64, which gives different results for different numbers.
pub fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ mixed >> 31
}

/// The memory of a process, in bytes.
pub fn resident(process: u32) -> f64 {
    let pages = first_number(&format!("/proc/{process}/statm"), 1);
    pages * 4096.0
}

/// The processor time of the main thread of a process.
pub fn processor_nanos(process: u32) -> f64 {
    first_number(&format!("/proc/{process}/schedstat"), 0)
}

fn first_number(path: &str, at: usize) -> f64 {
    let text = std::fs::read_to_string(path).expect("this runs on Linux");
    text.split(' ').nth(at).and_then(|text| text.parse().ok()).expect("a number")
}
