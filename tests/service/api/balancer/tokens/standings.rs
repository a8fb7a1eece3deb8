//! The read of many boards shows each caller exactly what the reads of single boards show that caller.

use std::collections::BTreeMap;

use fastrand::Rng;
use leaderboard_app::protection::Protection;
use ring::hmac::HMAC_SHA256;
use serde_json::{Value, json};
use service_tests::response::{TestResponse, resolve_relative};
use service_tests::worlds::simulate;

use super::{ADMIN, Endpoint, OLD, Service, now, sign};

/// In order. The rig brings `cup` and `default`. No name is part of another, so a search for one is exact.
const BOARDS: [&str; 8] =
    ["a-no1", "a-no2", "ab-no3", "b/no4&", "bé no5", "cup", "default", "d~no6"];
const NO_BOARD: &str = "a-none";
const PREFIXES: [&str; 7] = ["a", "a-", "ab", "b", "b/", "bé", "d"];
const PLAYERS: [&str; 6] = ["ann", "bea", "cat", "d/ø", "eve", "fay"];
const SEASONS: [&str; 6] = ["all", "all", "current", "previous", "s1", "s2"];
const CLAIMS: [&str; 4] = ["boards", "board_prefixes", "read_boards", "read_board_prefixes"];

const QUERIES: usize = 4;

/// The lowest two bits of a seed say whether the node, and whether the balancer, has public rankings.
#[test]
#[ignore = "slow: left to the gate"]
fn standings_equal_reads_of_single_boards_for_each_caller() {
    test_size::run_seeds(4, |seed| simulate(compare_for_each_caller(seed)));
}

async fn compare_for_each_caller(seed: u64) {
    let protect = |node: &mut Protection, balancer: &mut Protection| {
        (node.public_rankings, balancer.public_rankings) = (seed & 1 > 0, seed & 2 > 0);
        node.token_rate_limit = Some("1000000/s".parse().unwrap());
        balancer.token_rate_limit.clone_from(&node.token_rate_limit);
    };
    let service = Service::start_with(protect).await;
    let [node, _] = service.endpoints();
    let mut rng = Rng::with_seed(seed);
    fill(node, &mut rng).await;

    let bearers = random_bearers(&mut rng);
    let queries = Vec::from_iter((0..QUERIES).map(|_| Query::random(&mut rng)));
    let mut tags = Tags::default();
    for _ in 0..2 {
        for at in service.endpoints() {
            for bearer in &bearers {
                for query in &queries {
                    Caller { at, bearer }.compare(query, &mut tags).await;
                }
            }
        }
        // The next round has the same queries, of which this changes some answers.
        let board = pick(&mut rng, &BOARDS);
        submit(node, board, &mut rng).await;
    }
}

fn pick(rng: &mut Rng, items: &[&'static str]) -> &'static str {
    items[rng.usize(..items.len())]
}

fn encode(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'-' | b'0'..=b'9' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

async fn write(node: Endpoint, line: &str, body: Value) {
    let answer = node.send(line, ADMIN, &[], &body.to_string()).await;
    assert!(answer.status.is_success(), "{line}: {answer:?}");
}

/// Scores with ties for some of the players.
async fn submit(node: Endpoint, board: &str, rng: &mut Rng) {
    let count = rng.usize(1..=PLAYERS.len());
    let players = rng.choose_multiple(PLAYERS, count).into_iter();
    let scores =
        Vec::from_iter(players.map(|player| json!({ "player": player, "score": rng.u8(1..5) })));
    write(node, &format!("POST /v1/boards/{}/scores", encode(board)), json!({ "scores": scores }))
        .await;
}

/// Boards with up to two seasons, and a player who is named, hidden, hidden on one board, or banned.
async fn fill(node: Endpoint, rng: &mut Rng) {
    for board in BOARDS {
        let path = format!("/v1/boards/{}", encode(board));
        if board != "default" {
            let ranking = pick(rng, &["ordinal", "competition", "dense"]);
            let rules = json!({ "ranking": ranking, "order": pick(rng, &["asc", "desc"]) });
            write(node, &format!("PUT {path}"), rules).await;
        }
        for season in &["s1", "s2"][..rng.usize(..=2)] {
            write(node, &format!("PATCH {path}"), json!({ "season": season })).await;
            submit(node, board, rng).await;
        }
    }

    let mut players = PLAYERS.map(encode);
    rng.shuffle(&mut players);
    let [named, hidden, hidden_once, banned, deleted, _] = players;
    let board = encode(pick(rng, &BOARDS));
    let everybody = PLAYERS.map(|player| json!({ "player": player, "score": 3 }));
    write(node, &format!("POST /v1/boards/{board}/scores"), json!({ "scores": everybody })).await;
    for (path, body) in [
        (format!("players/{named}/name"), json!({ "display_name": "Kenji" })),
        (format!("hidden/{hidden}"), json!({ "reason": "bot" })),
        (format!("boards/{board}/hidden/{hidden_once}"), json!({ "reason": "bot" })),
        (format!("bans/{banned}"), json!({ "keep_scores": true })),
        (format!("bans/{deleted}"), json!({ "keep_scores": false })),
    ] {
        write(node, &format!("PUT /v1/{path}"), body).await;
    }
}

/// A visitor, keys, a token for each claim, and one with all claims.
fn random_bearers(rng: &mut Rng) -> Vec<String> {
    let mut token = |claims: &[&str]| {
        let mut token = json!({ "sub": "ann", "boards": [], "exp": now() + 3600.0 });
        for claim in claims {
            let names = if claim.ends_with("prefixes") { &PREFIXES[..] } else { &BOARDS[..] };
            let count = rng.usize(1..=4);
            token[claim] = json!(rng.choose_multiple(names, count));
        }
        token["read_only"] = rng.bool().into();
        sign(HMAC_SHA256, OLD, &token)
    };
    let mut bearers = Vec::from(["", "read", "moderate"].map(str::to_owned));
    bearers.extend(CLAIMS.map(|claim| token(&[claim])));
    bearers.push(token(&CLAIMS));
    bearers
}

struct Query {
    target: String,
    /// The names that it selects, in order.
    boards: Vec<&'static str>,
    is_list: bool,
    season: &'static str,
    player: &'static str,
    rows: usize,
    limit: usize,
}

impl Query {
    fn random(rng: &mut Rng) -> Self {
        let is_list = rng.u8(..3) == 0;
        let (selection, mut boards) = if is_list {
            let count = rng.usize(1..=3);
            let boards = rng.choose_multiple(BOARDS.into_iter().chain([NO_BOARD]), count);
            (boards.iter().map(|board| format!("board={}&", encode(board))).collect(), boards)
        } else if rng.bool() {
            (String::new(), BOARDS.to_vec())
        } else {
            let prefix = pick(rng, &PREFIXES);
            let boards = BOARDS.into_iter().filter(|board| board.starts_with(prefix));
            (format!("prefix={}&", encode(prefix)), boards.collect())
        };
        boards.sort_unstable();

        let (season, player) = (pick(rng, &SEASONS), pick(rng, &PLAYERS));
        let (rows, limit) = (rng.usize(..=4), rng.usize(1..=4));
        let rest = format!("season={season}&player={}&n={rows}&limit={limit}", encode(player));
        let target = format!("/v1/standings?{selection}{rest}");
        Self { target, boards, is_list, season, player, rows, limit }
    }
}

/// The entity tags and the bodies that each target has had, for any caller.
#[derive(Default)]
struct Tags(BTreeMap<String, Vec<(String, String)>>);

#[derive(Clone, Copy, Debug)]
struct Caller<'a> {
    at: Endpoint,
    bearer: &'a str,
}

impl Caller<'_> {
    async fn get(self, target: &str, headers: &[(&str, &str)]) -> TestResponse {
        self.at.send(&format!("GET {target}"), self.bearer, headers, "").await
    }

    async fn compare(self, query: &Query, tags: &mut Tags) {
        let context = format!("{self:?} {}", query.target);
        let (mut readable, mut forbidden, mut denial) = (Vec::new(), Vec::new(), None);
        for &board in &query.boards {
            match self.read_single(board, query).await {
                Ok(standing) => readable.push((board, standing)),
                Err(status) => {
                    forbidden.push(board);
                    denial = Some(status);
                }
            }
        }
        // Only a token's prefix passes over boards.
        if let Some(status) = denial.filter(|status| query.is_list || *status == 401) {
            return assert_eq!(self.get(&query.target, &[]).await.status, status, "{context}");
        }

        let mut expected = readable.chunks(query.limit);
        let mut next = Some(query.target.clone());
        while let Some(target) = next {
            let answer = self.get(&target, &[]).await;
            let (page, own) = (answer.json(), expected.next().unwrap_or_default());
            let shown = Vec::from_iter(own.iter().filter_map(|(_, standing)| standing.as_ref()));
            let missing = Vec::from_iter(own.iter().filter(|it| it.1.is_none()).map(|it| it.0));
            assert_eq!(page["boards"], json!(shown), "{context}: {answer:?}");
            assert_eq!(page["missing"], json!(missing), "{context}");
            assert_eq!(page["next"].is_string(), expected.len() > 0, "{context}");

            // This end of a name looks the same in any encoding.
            for name in forbidden.iter().filter_map(|it| it.split(['/', ' ', '~']).next_back()) {
                assert!(!answer.text().contains(name.trim_end_matches('&')), "{context}: {page}");
            }
            self.check_tag(&target, &answer, tags).await;
            next = page["next"].as_str().map(|next| resolve_relative(&target, next));
        }
    }

    /// The board's item in a page; `None` without such a ranking. The error is the status of a denial.
    async fn read_single(self, board: &str, query: &Query) -> Result<Option<Value>, u16> {
        let (path, season) = (format!("/v1/boards/{}", encode(board)), query.season);
        let top = self.get(&format!("{path}/top?season={season}&n=10"), &[]).await;
        let top = match top.status.as_u16() {
            200 => top.json(),
            404 => return Ok(None),
            status @ (401 | 403) => return Err(status),
            _ => panic!("{top:?}"),
        };
        let rows = Vec::from_iter(top["rows"].as_array().unwrap().iter().take(query.rows));
        let mut standing = json!({ "rows": rows, "player": null });

        let own = self
            .get(&format!("{path}/players/{}?season={season}", encode(query.player)), &[])
            .await;
        if own.status != 404 {
            standing["player"] = own.json();
        }
        for field in ["board", "season", "of"] {
            standing[field] = top[field].clone();
            if let Some(row) = standing["player"].as_object_mut() {
                assert_eq!(row.remove(field).as_ref(), Some(&top[field]));
            }
        }
        Ok(Some(standing))
    }

    /// A tag changes with the body, and with nothing else: neither the caller, nor a forbidden board.
    async fn check_tag(self, target: &str, answer: &TestResponse, tags: &mut Tags) {
        let (tag, body) = (answer.header("etag").unwrap(), answer.text());
        let earlier = tags.0.entry(target.to_owned()).or_default();
        for (other_tag, other_body) in &*earlier {
            assert_eq!(tag == other_tag, body == other_body, "{target}: {body} {other_body}");
        }
        if let Some((other_tag, other_body)) = earlier.last() {
            let status = self.get(target, &[("if-none-match", other_tag)]).await.status;
            assert_eq!(status, if body == other_body { 304 } else { 200 }, "{self:?} {target}");
        }
        earlier.push((tag.to_owned(), body.to_owned()));
    }
}
