//! One read for a screen of a game: the first rows and one player's row, on each of many boards.
//!
//! It shows exactly what the reads of single boards would show the same caller. A board that a token may
//! not read appears nowhere: not in the page, its cursor, or its entity tag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, name_schema};
use leaderboard_app_http::protection::PlayerToken;
use leaderboard_app_http::routes;
use leaderboard_app_http::weight::STANDINGS_BOARDS_MAX;
use leaderboard_app_state::board::{Board, RankingOf};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::types::{self, BoardId, Player};
use percent_encoding::utf8_percent_encode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::names;
use super::players::percentile_of;
use super::ranges::PLAIN;
use super::view::{ALL, Head, RowJson, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::params::{Params, parse_player};
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::response::json;

/// The most first rows of each board, and the default.
const ROWS_MAX: i64 = 10;
const ROWS: i64 = 1;

/// An extension of a request with a player token: rankings are public, so the token limits no read.
#[derive(Clone, Copy)]
pub(crate) struct ReadsAllBoards;

/// The requested player's row.
#[derive(Serialize, JsonSchema)]
struct OwnRow<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    /// The percentage of players who have this score or a worse one.
    percentile: f64,
}

/// One ranking of one board.
#[derive(Serialize, JsonSchema)]
struct Standing<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    /// The first rows.
    rows: Vec<RowJson<'a>>,
    /// The row of `player`; `null` if the player has no score here, or none was asked for.
    player: Option<OwnRow<'a>>,
}

/// A page of boards.
#[derive(Default, Serialize, JsonSchema)]
struct Standings<'a> {
    /// By name.
    boards: Vec<Standing<'a>>,
    /// The boards of this page that lack the season, and the listed ones that do not exist.
    missing: Vec<&'a str>,
    /// The address of the next page, relative to that of this one; `null` on the last page.
    next: Option<String>,
}

enum Selection {
    Prefix(String),
    Listed(BTreeSet<BoardId>),
}

/// The parameters of the request.
struct Query {
    selection: Selection,
    /// The name after which the page begins.
    after: String,
    limit: usize,
    rows: usize,
    season: String,
    player: Option<Player>,
}

/// `GET /v1/standings`
pub(super) async fn get_standings(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let allowed = &["prefix", "board", "player", "season", "n", "limit", "cursor", PARAMETER];
    let (mut params, listed) =
        Params::from_query_with_list(request.uri().query(), allowed, "board")?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let query = Query::from_params(&mut params, &listed)?;

    let extensions = request.extensions();
    let token = match extensions.get::<ReadsAllBoards>() {
        Some(_) => None,
        None => extensions.get::<Arc<PlayerToken>>().map(Arc::as_ref),
    };
    if let (Selection::Listed(boards), Some(token)) = (&query.selection, token) {
        for board in boards {
            token.check_reading(board.as_str().as_bytes()).map_err(Problem::denied)?;
        }
    }

    let in_link = reading.consistency_query_param();
    let look = |state: &Leaderboard| {
        // One more than the page tells whether another follows.
        let mut boards = query.select(state, token, query.limit + 1);
        let has_more = boards.len() > query.limit;
        boards.truncate(query.limit);

        let mut page = Standings::default();
        if has_more && let Some((last, _)) = boards.last() {
            page.next = Some(query.link_after(last) + &in_link);
        }
        for (name, board) in boards {
            match board.and_then(|board| RankingOf::find(board, &query.season)) {
                Some(ranking) => page.boards.push(query.standing(ranking)),
                None => page.missing.push(name),
            }
        }
        Ok(json(&page))
    };
    reading.read_some_boards(&api, look).await
}

impl Query {
    fn from_params(params: &mut Params, listed: &[String]) -> Result<Self, Problem> {
        let selection = match (params.text("prefix")?, listed) {
            (prefix, []) => Selection::Prefix(prefix.unwrap_or_default()),
            (None, listed) => Selection::Listed(parse_boards(listed)?),
            (Some(_), _) => {
                let detail = "Give `prefix` or `board`, not both.";
                return Err(Problem::client_error(Code::ConflictingParameters, detail));
            }
        };
        let season = params.text("season")?.unwrap_or_else(|| ALL.to_owned());
        if let Err(error) = types::checked(&season) {
            return Err(Problem::client_error(Code::InvalidName, format!("`season` {error}.")));
        }
        let limit = params.integer("limit", 1..=STANDINGS_BOARDS_MAX as i64)?;
        Ok(Self {
            selection,
            after: params.text("cursor")?.unwrap_or_default(),
            limit: limit.map_or(STANDINGS_BOARDS_MAX, |limit| limit as usize),
            rows: params.integer("n", 0..=ROWS_MAX)?.unwrap_or(ROWS) as usize,
            season,
            player: params.text("player")?.map(|name| parse_player("player", &name)).transpose()?,
        })
    }

    /// The first `count` names after the cursor, in order, each with its board if that exists.
    fn select<'a>(
        &'a self,
        state: &'a Leaderboard,
        token: Option<&'a PlayerToken>,
        count: usize,
    ) -> Vec<(&'a str, Option<Board<'a>>)> {
        let named = |board: Board<'a>| (board.id().as_str(), Some(board));
        match (&self.selection, token) {
            (Selection::Listed(boards), _) => {
                let later = boards.iter().filter(|id| *id.as_str() > *self.after);
                later.take(count).map(|id| (id.as_str(), state.board(id))).collect()
            }
            (Selection::Prefix(prefix), None) => {
                state.boards_with_prefix(prefix, &self.after).take(count).map(named).collect()
            }
            (Selection::Prefix(prefix), Some(token)) => {
                let boards = readable_boards(state, token, prefix, &self.after, count);
                boards.into_values().take(count).map(named).collect()
            }
        }
    }

    fn standing<'a>(&self, ranking: RankingOf<'a>) -> Standing<'a> {
        let scores = ranking.scores();
        let own = self.player.as_ref().and_then(|player| names::find_row(scores, player));
        Standing {
            head: Head {
                board: ranking.board.id().as_str(),
                season: ranking.name(),
                of: scores.len(),
            },
            rows: scores.rows_at(0).take(self.rows).map(RowJson::from).collect(),
            player: own.map(|row| OwnRow {
                percentile: percentile_of(scores, row.place.score),
                row: row.into(),
            }),
        }
    }

    /// The address of the page after this board.
    fn link_after(&self, last: &str) -> String {
        let mut pairs = vec![("cursor", last), ("season", &self.season)];
        match &self.selection {
            Selection::Prefix(prefix) => pairs.push(("prefix", prefix)),
            Selection::Listed(boards) => {
                pairs.extend(boards.iter().map(|id| ("board", id.as_str())));
            }
        }
        pairs.extend(self.player.as_ref().map(|player| ("player", player.as_str())));
        let encode = |(name, value)| format!("{name}={}", utf8_percent_encode(value, PLAIN));
        let pairs = Vec::from_iter(pairs.into_iter().map(encode)).join("&");
        format!("standings?{pairs}&n={}&limit={}", self.rows, self.limit)
    }
}

fn parse_boards(names: &[String]) -> Result<BTreeSet<BoardId>, Problem> {
    if names.len() > STANDINGS_BOARDS_MAX {
        let detail =
            format!("Give `board` at most {STANDINGS_BOARDS_MAX} times, or give `prefix`.");
        return Err(Problem::client_error(Code::OutOfRange, detail));
    }
    let invalid = |error| Problem::client_error(Code::InvalidName, format!("`board` {error}."));
    names.iter().map(|name| BoardId::new(name).map_err(invalid)).collect()
}

/// At least the first `count` boards with this prefix that the token may read. It follows the token's
/// claims, so the other boards of the cluster cost nothing.
fn readable_boards<'a>(
    state: &'a Leaderboard,
    token: &'a PlayerToken,
    prefix: &'a str,
    after: &str,
    count: usize,
) -> BTreeMap<&'a str, Board<'a>> {
    let mut boards = Vec::new();
    for name in token.readable_boards().filter(|name| name.starts_with(prefix) && *name > after) {
        boards.extend(BoardId::new(name).ok().and_then(|id| state.board(&id)));
    }
    for granted in token.readable_prefixes() {
        // A name has both prefixes only if one of them begins with the other, and then it has the longer one.
        let both = if granted.starts_with(prefix) { granted } else { prefix };
        if both.starts_with(granted) {
            boards.extend(state.boards_with_prefix(both, after).take(count));
        }
    }
    boards.into_iter().map(|board| (board.id().as_str(), board)).collect()
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let text = json!({ "type": "string" });
    let boards =
        json!({ "type": "array", "items": name_schema(), "maxItems": STANDINGS_BOARDS_MAX });
    let rows = json!({ "type": "integer", "minimum": 0, "maximum": ROWS_MAX });
    let limit = json!({ "type": "integer", "minimum": 1, "maximum": STANDINGS_BOARDS_MAX });
    let player = Some(OwnRow { row: RowJson::EXAMPLE, percentile: 100.0 });
    let standing = Standing { head: Head::EXAMPLE, rows: vec![RowJson::EXAMPLE], player };
    let page = Standings { boards: vec![standing], ..Standings::default() };
    let summary = "Get the top and a player's rank on many boards";
    with_season_param(document.operation(&routes::STANDINGS, "getStandings", summary))
        .with_description(
            "All from one state. A player token gets only the boards that it may read.",
        )
        .query("prefix", "The boards whose names begin so; default all.", &text)
        .query("board", "In place of `prefix`, a board by its name. Can be repeated.", &boards)
        .query("player", "Also this player's row.", &name_schema())
        .query("n", "Number of first rows of each board; default 1.", &rows)
        .query("limit", "Boards per page; default 100.", &limit)
        .query("cursor", "From the previous page's `next`.", &text)
        .board_read()
        .problem_codes(&[Code::ConflictingParameters, Code::InvalidName])
        .json_response(StatusCode::OK, "A page of boards", &page)
        .finish();
}
