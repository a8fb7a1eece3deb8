//! The requests of a row.

use bytes::Bytes;
use service_bench::client::answer::Reading;
use service_bench::client::connection::Request;
use service_bench::client::credentials::Sender;

use super::data::{BOARD, LONG_PLAYERS, long_name};
use super::list::{Ask, Caller, Data, Row, Script};
use crate::overload::call::{Call, Work};
use crate::overload::scores::FILLER;

/// The longest body, less the room for its counted score.
const SHARED_BYTES_MAX: usize = (1 << 20) - 100;
const ROWS_MAX: usize = 1000;

/// The same page has so many addresses, so that neither a cache nor coalescing hides its cost.
const SPELLINGS: usize = 128;

pub struct Requests {
    row: &'static Row,
    board: &'static str,
    /// The bodies, without the counted score at their beginning.
    bodies: Vec<Bytes>,
    /// Whether half of the callers stall, and the others trickle.
    is_slow: bool,
}

impl Requests {
    pub fn new(row: &'static Row) -> Self {
        let count = match row.ask {
            Ask::Scores => 200,
            Ask::Players | Ask::LongestScores | Ask::NameList => 8,
            _ => 1,
        };
        let bodies = (0..count).map(|_| shared_body(row.ask).into()).collect();
        Self { row, board: BOARD, bodies, is_slow: false }
    }

    pub fn on_board(self, board: &'static str) -> Self {
        Self { board, ..self }
    }

    pub fn of_slow_readers(row: &'static Row) -> Self {
        Self { is_slow: true, ..Self::new(row) }
    }

    /// The board on which the ledger counts the writes.
    pub fn board(&self) -> &'static str {
        if self.row.route.contains("{board}") { self.board } else { "default" }
    }

    fn target(&self, pattern: &str, call: &Call, random: &mut fastrand::Rng) -> String {
        let mut target = pattern.replace("{board}", self.board);
        if pattern.contains("{player}") {
            let player = match self.row.data {
                // These have all their neighbours.
                Data::Longest => long_name(random.usize(ROWS_MAX / 2..LONG_PLAYERS - ROWS_MAX / 2)),
                _ => format!("p{}", call.player()),
            };
            target = target.replace("{player}", &player);
        }
        let query = match (self.row.ask, self.row.data) {
            (Ask::Query(query), _) => query.into(),
            (Ask::Rows(name), _) => format!("{name}={}", random.usize(900..=ROWS_MAX)),
            (Ask::File, _) => "add=true".into(),
            (Ask::Ranks, _) => {
                let from = random.usize(1..=LONG_PLAYERS - ROWS_MAX);
                format!("from={from}&to={}", from + ROWS_MAX - 1)
            }
            (Ask::Search, Data::Names(script)) => {
                let bytes = script.syllables()[random.usize(..2)].bytes();
                format!("n=100&name={}", bytes.map(|it| format!("%{it:02X}")).collect::<String>())
            }
            (Ask::Stream, _) => format!("metadata=true&n={}", random.usize(90..=100)),
            _ => String::new(),
        };
        if query.is_empty() {
            return target;
        }
        let is_page =
            matches!(self.row.ask, Ask::Rows(_) | Ask::Ranks) || target.ends_with("/distribution");
        let padding = if is_page { random.usize(..SPELLINGS) } else { 0 };
        format!("{target}?{query}{}", "&".repeat(padding))
    }

    fn with_body(&self, request: Request, call: &Call, random: &mut fastrand::Rng) -> Request {
        let (player, score) = (call.player(), call.write.map_or(0, |write| write.score()));
        let counted = || format!(r#"{{"player":"p{player}","score":{score}}}"#);
        let own = match self.row.ask {
            Ask::Vote | Ask::PaddedVote => counted(),
            Ask::Scores | Ask::LongestScores => format!(r#"{{"scores":[{}"#, counted()),
            Ask::File => format!("player,score\np{player},{score}\n"),
            Ask::Name => {
                format!(
                    r#"{{"display_name":"{}"}}"#,
                    Script::Ligatures.display_name(random.usize(..))
                )
            }
            Ask::Players | Ask::NameList => String::new(),
            _ => return request,
        };
        let media_type = if self.row.ask == Ask::File { "text/csv" } else { "application/json" };
        request.with_body(media_type, own, self.bodies[random.usize(..self.bodies.len())].clone())
    }
}

impl Work for Requests {
    fn is_next_counted(&self) -> bool {
        use Ask::{File, LongestScores, PaddedVote, Scores, Vote};
        matches!(self.row.ask, Vote | PaddedVote | Scores | LongestScores | File)
    }

    fn request(&self, call: &Call) -> Request {
        let (method, pattern) = self.row.route.split_once(' ').expect("a test checks the routes");
        let mut random = fastrand::Rng::with_seed(call.choice as u64);
        let sender = match self.row.caller {
            Caller::Visitor => Sender::Visitor,
            Caller::Player => Sender::Player(call.player()),
            Caller::Game => Sender::Game,
        };
        let mut request = Request::get(sender, self.target(pattern, call, &mut random));
        if method != "GET" && self.row.ask != Ask::Players {
            request.headers.push(("idempotency-key", format!("r{:x}", call.choice)));
        }
        request.reading = match self.row.ask {
            _ if self.is_slow && random.bool() => Reading::Stalled,
            _ if self.is_slow => Reading::Trickling,
            Ask::Stream | Ask::Events => Reading::FirstEvent,
            _ => Reading::Quick,
        };
        self.with_body(request.with_method(method), call, &mut random)
    }
}

fn shared_body(ask: Ask) -> String {
    // The counted score is the first of the list.
    let scores = |players: usize, more: &str| -> String {
        let score = |at: usize| {
            let player = fastrand::usize(..players);
            format!(r#",{{"player":"{FILLER}{player:07}","score":{}{more}}}"#, 1 + at % 50)
        };
        (1..ROWS_MAX).map(score).collect()
    };
    match ask {
        Ask::PaddedVote => " ".repeat(SHARED_BYTES_MAX),
        Ask::Scores => scores(100_000, "") + "]}",
        Ask::LongestScores => {
            let metadata = format!(r#","metadata":"{}""#, "x".repeat(1000));
            scores(2000, &metadata) + r#"],"season_ranks":true}"#
        }
        Ask::File => {
            let row = |at: usize| format!("{FILLER}{:04},1\n", at % 10_000);
            (0..SHARED_BYTES_MAX / row(0).len()).map(row).collect()
        }
        Ask::NameList => {
            let item = |player: usize| {
                let name = Script::Ligatures.display_name(fastrand::usize(..));
                format!(r#"{{"player":"{}","display_name":"{name}"}}"#, long_name(player))
            };
            format!(r#"{{"names":[{}]}}"#, Vec::from_iter((0..ROWS_MAX).map(item)).join(","))
        }
        Ask::Players => {
            let mut players: Vec<_> = (0..LONG_PLAYERS).map(long_name).collect();
            fastrand::shuffle(&mut players);
            format!(r#"{{"players":{:?}}}"#, &players[..ROWS_MAX])
        }
        _ => String::new(),
    }
}
