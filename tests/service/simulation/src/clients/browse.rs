//! A client that reads every route, also those that the model lacks. Its oracles need no model: an
//! answer is as fresh as its level promises, and one index or entity tag has one body at all nodes.
//! It also writes to a board with the rules that the model lacks, which only such oracles judge.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use futures_util::future::join_all;
use http::{Response, StatusCode};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::connection::Connection;
use super::{BoardId, Endpoints, History};

const LONG_TIMEOUT: Duration = Duration::from_secs(2);
const PAGES_MAX: usize = 4;
const BACKUP: &str = "/v1/backup";

/// A web browser, to which the balancers never show an older state than it has seen.
#[derive(Default)]
struct Session {
    seen: u64,
    /// `name=value`, by name.
    cookies: BTreeMap<String, String>,
}

impl Session {
    fn cookies(&self) -> String {
        Vec::from_iter(self.cookies.values().cloned()).join("; ")
    }

    fn remember(&mut self, index: u64, response: &Response<Bytes>) {
        self.seen = self.seen.max(index);
        let cookies = response.headers().get_all("set-cookie").iter();
        for cookie in cookies.filter_map(|it| it.to_str().ok()?.split(';').next()) {
            let name = cookie.split('=').next().unwrap_or_default();
            self.cookies.insert(name.to_owned(), cookie.to_owned());
        }
    }
}

/// Reads until the history is stopped.
pub(crate) async fn run_browser(history: History, seed: u64, endpoints: Endpoints) {
    let (mut rng, mut bodies) = (Rng::with_seed(seed), BTreeMap::new());
    let mut session = (endpoints.are_balancers && rng.bool()).then(Session::default);
    while !history.is_stopped() {
        history.wait_while_writes_are_held().await;
        if let Some(endpoint) = rng.choice((endpoints.usual)()) {
            history.write_odd_board(&endpoint, &mut rng).await;
        }
        let paths = history.read_paths(&mut rng);
        let mut path = rng.choice(paths).expect("there are routes");
        let level = if rng.bool() { "linearizable" } else { "stale" };
        let mut before = None;
        for _ in 0..PAGES_MAX {
            let (asked, seen, cookies) = match &session {
                Some(it) => {
                    (rng.choose_multiple((endpoints.usual)(), 1), it.seen, Some(it.cookies()))
                }
                None => (rng.choose_multiple((endpoints.all)(), 3), 0, None),
            };
            let least =
                if level == "linearizable" { history.shared.borrow().highest } else { seen };
            let ask = |endpoint| history.browse(endpoint, &path, level, cookies.as_deref());
            let answers = join_all(asked.iter().map(String::as_str).map(ask)).await;
            let mut next = None;
            for (endpoint, response) in asked.iter().zip(answers) {
                // While the connection waited, a stranger may have got the address.
                let is_own = (endpoints.all)().contains(endpoint);
                let Some(response) = response.filter(|it| is_own && is_from_state(it)) else {
                    continue;
                };
                match check_answer(&path, &response, (least, before.as_ref()), &mut bodies) {
                    Ok(version) => {
                        // A backup may include entries that are not committed.
                        if let Some(session) = session.as_mut().filter(|_| path != BACKUP) {
                            session.remember(version.0, &response);
                        }
                        next = next.max(next_page(&path, &response).map(|path| (version, path)));
                    }
                    Err(why) => history.fail(format!("browse: {endpoint}{path} at {level} {why}")),
                }
                history.increment_stat("browsed");
            }
            let Some((version, link)) = next else { break };
            // Only the pages of a ranking promise an order.
            let lists_boards =
                link.starts_with("/v1/boards?") || link.starts_with("/v1/standings?");
            (before, path) = ((!lists_boards).then_some(version), link);
            history.increment_stat("next_page");
        }
        sleep(Duration::from_millis(rng.u64(..3000))).await;
    }
}

/// The index and the entity tag of an answer.
type Version = (u64, Option<String>);

/// `least` is the index that the level asks for, and `before` the version of the previous page.
/// `bodies` has the earlier answers, by path and by index or tag.
fn check_answer(
    path: &str,
    response: &Response<Bytes>,
    (least, before): (u64, Option<&Version>),
    bodies: &mut BTreeMap<(String, String), String>,
) -> Result<Version, String> {
    let (status, body) = (response.status(), String::from_utf8_lossy(response.body()));
    let header = |name| response.headers().get(name)?.to_str().ok().map(str::to_owned);
    let (index, tag) = (header("raft-index").and_then(|it| it.parse().ok()), header("etag"));
    let index: Option<u64> =
        index.filter(|_| status.is_success() || status == StatusCode::NOT_FOUND);
    let index = index.ok_or_else(|| format!("gets {status} {body}"))?;
    let is_older = |(other, other_tag): &Version| {
        index < *other && tag.as_deref().map(digest_of) != other_tag.as_deref().map(digest_of)
    };
    if index < least || before.is_some_and(is_older) {
        return Err(format!("has the index {index}, after {least} and the page of {before:?}"));
    }
    // A backup has the time, and a cursor the index at which its page was cached.
    if path != BACKUP {
        let body = body.split("cursor=").next().filter(|_| status.is_success());
        let body = body.unwrap_or("not found");
        for version in [Some(index.to_string()), tag.clone()].into_iter().flatten() {
            let first = bodies.entry((path.to_owned(), version.clone())).or_insert(body.to_owned());
            if first != body {
                return Err(format!("is {body} as of {version}, and was {first}"));
            }
        }
    }
    Ok((index, tag))
}

/// An entity tag without the part that says what the alias of a season means.
fn digest_of(tag: &str) -> &str {
    tag.trim_matches('"').split('-').nth(1).unwrap_or(tag)
}

/// Whether the server has answered from the state of this cluster.
fn is_from_state(response: &Response<Bytes>) -> bool {
    let is_foreign = response.headers().get("raft-cluster").is_some_and(|it| it == "unconfirmed");
    !is_foreign && !matches!(response.status().as_u16(), 429 | 502..=504)
}

fn next_page(path: &str, response: &Response<Bytes>) -> Option<String> {
    let link =
        response.headers().get("link").and_then(|it| it.to_str().ok()?.split(['<', '>']).nth(1));
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let (_, query) = link.or(body["next"].as_str())?.split_once('?')?;
    Some(format!("{}?{query}", path.split('?').next()?))
}

impl History {
    fn odd_board(&self) -> String {
        format!("{}odd", self.prefix)
    }

    /// Any answer will do, since nothing knows what this board should have.
    async fn write_odd_board(&self, endpoint: &str, rng: &mut Rng) {
        let (board, player) =
            (format!("/v1/boards/{}", self.odd_board()), format!("o{}", rng.u8(..20)));
        let hidden = format!("{}/hidden/o{}", if rng.bool() { &board } else { "/v1" }, rng.u8(..3));
        let (method, path, body) = match rng.u8(..11) {
            0 | 1 => {
                let ranking = rng.choice(["ordinal", "competition", "dense"]);
                let capacity = rng.choice([None, Some(3), Some(40), Some(200)]).flatten();
                let zone = rng.choice([None, Some("Europe/Berlin"), Some("America/Santiago")]);
                let rules = json!({
                    "ranking": ranking, "capacity": capacity, "windows": ["day"], "time_zone": zone,
                });
                ("PUT", board, rules.to_string())
            }
            2 => ("DELETE", format!("{board}/players/{player}"), String::new()),
            3 => {
                let name = json!({ "player": format!("o{}", rng.u8(..)) });
                ("PATCH", format!("/v1/players/{player}"), name.to_string())
            }
            4 => ("PUT", hidden, json!({ "reason": format!("report {}", rng.u8(..)) }).to_string()),
            5 => ("DELETE", hidden, String::new()),
            6 => {
                let name = json!({ "display_name": format!("Odd{}", rng.u8(..4)) });
                ("PUT", format!("/v1/players/{player}/name"), name.to_string())
            }
            _ => {
                let count = 1 << rng.u8(..8);
                let row =
                    |_| json!({ "player": format!("o{}", rng.u8(..)), "score": rng.u8(..30) });
                let scores = json!({ "scores": Vec::from_iter((0..count).map(row)) });
                ("POST", format!("{board}/scores"), scores.to_string())
            }
        };
        if self.try_request(method, endpoint, &path, body).await {
            self.increment_stat("odd_board");
        }
    }

    /// A path for each route that reads the state, with random parameters.
    fn read_paths(&self, rng: &mut Rng) -> Vec<String> {
        let (name, player, seasons) = match rng.u8(..3) {
            0 => (self.tally_board(), "t1".to_owned(), ["all", "day", "week", "month"]),
            1 => (self.odd_board(), "o1".to_owned(), ["all", "all", "day", "previous-day"]),
            _ => {
                let name = self.board_name(BoardId::Own(rng.u8(..3)));
                (name.clone(), format!("{name}-1"), ["all", "all", "previous", "s-1"])
            }
        };
        let (board, season, n) =
            (format!("/v1/boards/{name}"), seasons[rng.usize(..4)], rng.u8(1..4));
        let rankings = [
            format!("top?n={n}"),
            format!("top?n={n}"),
            format!("ranks?from={n}&to=9&n=2"),
            format!("distribution?buckets={n}"),
            format!("export?format={}", ["csv", "json"][rng.usize(..2)]),
            format!("review?n={n}"),
            format!("players?name=odd&n={n}"),
            format!("players/-?player={player}"),
            format!("players/{player}/around?above={n}"),
        ];
        let mut paths = Vec::from(rankings.map(|it| format!("{board}/{it}&season={season}")));
        paths.extend([
            format!("{board}/players:batchGet"),
            format!("{board}/review:batchGet"),
            format!("/v1/standings?prefix={}&season={season}&player={player}&limit=6", self.prefix),
            format!("/v1/standings?board={name}&board=default&board=none&n={n}&limit=2"),
            format!("{board}/seasons"),
            board,
            format!("/v1/boards?n={n}"),
            format!("/top_n_scores?n={n}"),
            format!("/player_rankings?limit={n}"),
            format!("/v1/players/{player}"),
            format!("/v1/players?name=name&n={n}"),
            "/v1/hidden".to_owned(),
            "/v1/bans".to_owned(),
            BACKUP.to_owned(),
        ]);
        paths
    }

    async fn browse(
        &self,
        endpoint: &str,
        path: &str,
        level: &str,
        cookies: Option<&str>,
    ) -> Option<Response<Bytes>> {
        let (method, body) = match path.ends_with(":batchGet") {
            true => {
                let own = format!("{}-1", path.split('/').nth(3).unwrap_or_default());
                ("POST", json!({ "players": ["t1", "t2", "o1", own, "nobody"] }).to_string())
            }
            false => ("GET", String::new()),
        };
        let mut request = (self.request(method, endpoint, path, None))
            .header("consistency", level)
            .header("content-type", "application/json")
            .header("request-timeout", "1s");
        if let Some(cookies) = cookies {
            request = request.header("user-agent", "Mozilla/5.0").header("cookie", cookies);
            self.increment_stat("with_cookies");
        }
        let request = request.body(body.into()).expect("names need no escaping");
        Connection::for_endpoint(endpoint).send(request, LONG_TIMEOUT).await.ok()
    }

    /// Reads all routes at once at a node that no majority hears. It must answer none of them,
    /// whether or not its state is out of date yet.
    pub(crate) async fn check_isolated(&self, endpoint: &str, seed: u64) {
        let paths = self.read_paths(&mut Rng::with_seed(seed));
        let answers =
            join_all(paths.iter().map(|it| self.browse(endpoint, it, "linearizable", None)));
        for (path, answer) in paths.iter().zip(answers.await) {
            let Some(answer) = answer else { continue };
            if is_from_state(&answer) {
                let status = answer.status();
                self.fail(format!("quorum: {endpoint} is cut off, but {path} gets {status}"));
            }
            self.increment_stat("refused_when_cut_off");
        }
    }
}
