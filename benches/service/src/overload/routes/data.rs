//! Fills a cluster with the data of a row.

use service_bench::Failure;
use service_bench::client::connection::Proxy;
use service_bench::fill::send_all;

use super::list::{Data, Script};
use crate::overload::scores::PLAYERS;

/// The board of the rows, and that of the cheap requests beside them.
pub const BOARD: &str = "game";
pub const CHEAP_BOARD: &str = "cheap";

pub const LONG_PLAYERS: usize = 2000;
const CROWD: usize = 20_000;

// The limits of the service.
const METADATA_BYTES_MAX: usize = 4096;
const DISPLAY_NAME_BYTES_MAX: usize = 128;
const SEASONS_MAX: usize = 400;
const STANDINGS_BOARDS_MAX: usize = 100;
const STANDINGS_ROWS_MAX: usize = 10;

/// With the longest metadata, they fit into a body.
const SCORES_AT_ONCE: usize = 200;

/// The longest name of a player, a board or a season.
pub fn long_name(number: usize) -> String {
    format!("n{number:063}")
}

impl Script {
    /// So few that each search finds as many names as it looks at.
    pub fn syllables(self) -> [&'static str; 2] {
        if self == Self::Ascii { ["ka", "mi"] } else { ["ка", "ми"] }
    }

    /// The lowest six bits of the number choose the syllables.
    pub fn display_name(self, number: usize) -> String {
        let word = |bits: usize| [0, 1, 2].map(|at| self.syllables()[bits >> at & 1]).concat();
        let name = format!("{} {}", word(number), word(number >> 3));
        let room = if self == Self::Ligatures { DISPLAY_NAME_BYTES_MAX - name.len() } else { 0 };
        name + &"\u{fdfa}".repeat(room / '\u{fdfa}'.len_utf8())
    }
}

impl Data {
    /// The `--memory-max` of the nodes.
    pub fn memory_mib(self) -> u64 {
        if matches!(self, Self::Boards(1001..)) { 1024 } else { 256 }
    }

    pub async fn fill(self, node: &Proxy) -> Result<(), Failure> {
        let zero = |player| format!(r#"{{"player":"p{player}","score":0}}"#);
        create_board(node, CHEAP_BOARD, r#"{"operator":"sum"}"#, PLAYERS, zero).await?;
        self.fill_board(node, BOARD).await
    }

    pub async fn fill_board(self, node: &Proxy, board: &str) -> Result<(), Failure> {
        let plain = |player| format!(r#"{{"player":"p{player}","score":{player}}}"#);
        match self {
            Self::Nothing => Ok(()),
            Self::Board(rules) => create_board(node, board, rules, 0, plain).await,
            Self::Texts(bytes) => {
                fill_long(node, board, &format!(r#""{}""#, "x".repeat(bytes))).await
            }
            Self::Longest => fill_long(node, board, &longest_metadata()).await,
            Self::Tracks => fill_tracks(node).await,
            Self::Crowd => create_board(node, board, "{}", CROWD, plain).await,
            Self::Names(script) => {
                create_board(node, board, "{}", PLAYERS, plain).await?;
                let name = |player| {
                    let body = format!(r#"{{"display_name":"{}"}}"#, script.display_name(player));
                    (format!("/v1/players/p{player}/name"), body)
                };
                send_all(node, "PUT", PLAYERS, name).await
            }
            Self::Seasons => {
                let rules = format!(r#"{{"seasons_kept":{SEASONS_MAX},"seal_after_seconds":0}}"#);
                create_board(node, board, &rules, 0, plain).await?;
                let season = |number| {
                    (
                        format!("/v1/boards/{board}"),
                        format!(r#"{{"season":"{}"}}"#, long_name(number)),
                    )
                };
                send_all(node, "PATCH", SEASONS_MAX + 1, season).await
            }
            Self::Boards(count) => {
                let board = |number| (format!("/v1/boards/{}", long_name(number)), "{}".into());
                send_all(node, "PUT", count, board).await
            }
        }
    }
}

/// Boards with a day, a week and a month, and ten players each.
pub async fn fill_leagues(node: &Proxy, count: usize) -> Result<(), Failure> {
    let rules = r#"{"windows":["day","week","month"]}"#;
    send_all(node, "PUT", count, |league| (format!("/v1/boards/league{league}"), rules.into()))
        .await?;
    let members = |league| {
        let score = |at| format!(r#"{{"player":"{}","score":{at}}}"#, league_player(league, at));
        let scores = Vec::from_iter((0..10).map(score)).join(",");
        (format!("/v1/boards/league{league}/scores"), format!(r#"{{"scores":[{scores}]}}"#))
    };
    send_all(node, "POST", count, members).await
}

pub fn league_player(league: usize, at: usize) -> String {
    format!("l{league}-{at}")
}

fn longest_metadata() -> String {
    format!("[{}10]", "0,".repeat(METADATA_BYTES_MAX / 2 - 2))
}

/// The player `p0` is the first beyond the longest top.
async fn fill_tracks(node: &Proxy) -> Result<(), Failure> {
    let rules = format!(r#"{{"metadata_bytes_max":{METADATA_BYTES_MAX}}}"#);
    let board = |track| (format!("/v1/boards/track{track}"), rules.clone());
    send_all(node, "PUT", STANDINGS_BOARDS_MAX, board).await?;

    let metadata = longest_metadata();
    let score = |at| format!(r#"{{"player":"p{at}","score":{at},"metadata":{metadata}}}"#);
    let scores = Vec::from_iter((0..=STANDINGS_ROWS_MAX).map(score)).join(",");
    let list =
        |track| (format!("/v1/boards/track{track}/scores"), format!(r#"{{"scores":[{scores}]}}"#));
    send_all(node, "POST", STANDINGS_BOARDS_MAX, list).await
}

async fn fill_long(node: &Proxy, board: &str, metadata: &str) -> Result<(), Failure> {
    let rules = format!(r#"{{"metadata_bytes_max":{METADATA_BYTES_MAX}}}"#);
    let score = |number| {
        format!(r#"{{"player":"{}","score":{number},"metadata":{metadata}}}"#, long_name(number))
    };
    create_board(node, board, &rules, LONG_PLAYERS, score).await
}

async fn create_board(
    node: &Proxy,
    board: &str,
    rules: &str,
    players: usize,
    score: impl Fn(usize) -> String,
) -> Result<(), Failure> {
    send_all(node, "PUT", 1, |_| (format!("/v1/boards/{board}"), rules.into())).await?;
    let list = |number: usize| {
        let scores: Vec<_> = (number * SCORES_AT_ONCE..).take(SCORES_AT_ONCE).map(&score).collect();
        (format!("/v1/boards/{board}/scores"), format!(r#"{{"scores":[{}]}}"#, scores.join(",")))
    };
    send_all(node, "POST", players / SCORES_AT_ONCE, list).await
}
