//! `GET /top_n_scores` and `GET /player_rankings`.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::board::Board;
use leaderboard_app_state::ranking::standings::{Place, Row};
use leaderboard_app_state::types::{BoardId, Player};
use raft_grpc::LogIndex;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::cursor::Cursor;
use super::votes::player_param;
use super::{cursor, names};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::response::json;

/// Maximum number of rows in a reply, and the default for `/player_rankings`.
const ROWS_MAX: i64 = 1000;
const PAGE_ROWS: i64 = 100;
/// The default number of rows for `/top_n_scores`.
const TOP_ROWS: i64 = 10;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Vote")]
struct RowJson<'a> {
    rank: u64,
    player: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    score: i64,
}

impl<'a> From<Row<'a>> for RowJson<'a> {
    fn from(row: Row<'a>) -> Self {
        Self {
            rank: row.rank,
            player: row.player,
            display_name: row.display_name,
            score: row.place.score.get(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "VotesOfPlayer")]
struct PlayerJson<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    of: u64,
}

/// The first `n` of the ranking.
pub(crate) async fn top_n_scores(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let (rows, reading) = parse_top_request(&request, api.request_timeout)?;
    let top = |board: Board<'_>, _| {
        let top = board.all_time().rows_at(0).take(rows).map(RowJson::from);
        Ok(json(&top.collect::<Vec<_>>()))
    };
    reading.read_board(&api, &BoardId::default(), top).await
}

/// The number of rows, and the options of the read; `timeout` is for requests that set none.
pub(crate) fn parse_top_request(
    request: &Request,
    timeout: Duration,
) -> Result<(usize, ReadOptions), Problem> {
    let mut params = Params::from_query(request.uri().query(), &["n", PARAMETER])?;
    let reading = ReadOptions::from_request(request, &mut params, timeout)?;
    Ok((row_count_param(&mut params, "n", TOP_ROWS)?, reading))
}

/// The whole ranking page by page, or one player's line.
pub(crate) async fn player_rankings(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let (asked, reading) = parse_rankings_request(&request, api.request_timeout)?;
    let in_link = reading.consistency_query_param();
    let look = |board: Board<'_>, index| match asked {
        RankingsRequest::Player(player) => player_response(board, &player),
        RankingsRequest::Page { rows, after } => {
            Ok(page_response(board, index, rows, after, &in_link))
        }
    };
    reading.read_board(&api, &BoardId::default(), look).await
}

/// A request to `/player_rankings`.
#[derive(Debug)]
pub(crate) enum RankingsRequest {
    Player(Player),
    /// This many rows after this place, or the first ones.
    Page {
        rows: usize,
        after: Option<Place>,
    },
}

/// Parses the request and the options of the read; `timeout` is for requests that set none.
pub(crate) fn parse_rankings_request(
    request: &Request,
    timeout: Duration,
) -> Result<(RankingsRequest, ReadOptions), Problem> {
    let allowed = &["limit", "cursor", "player", PARAMETER];
    let mut params = Params::from_query(request.uri().query(), allowed)?;
    let reading = ReadOptions::from_request(request, &mut params, timeout)?;
    if params.has("player") && (params.has("limit") || params.has("cursor")) {
        return Err(Problem::client_error(
            Code::ConflictingParameters,
            "`player` cannot be combined with `limit` and `cursor`.",
        ));
    }
    if let Some(player) = player_param(&mut params)? {
        return Ok((RankingsRequest::Player(player), reading));
    }
    let rows = row_count_param(&mut params, "limit", PAGE_ROWS)?;
    let Some(text) = params.text("cursor")? else {
        return Ok((RankingsRequest::Page { rows, after: None }, reading));
    };
    let cursor = cursor::decode(&BoardId::default(), &text);
    let Some((place, index)) =
        cursor.and_then(|it| Some((it.sort_key_for_season(None)?, it.index)))
    else {
        return Err(Problem::client_error(
            Code::InvalidCursor,
            "Take the cursor from the previous page's Link header, unchanged, or leave it out \
             for the first page.",
        ));
    };
    Ok((RankingsRequest::Page { rows, after: Some(place) }, reading.with_min_index(index)))
}

/// One page, and a link to the next one, which contains `consistency_query_param`.
fn page_response(
    board: Board<'_>,
    index: LogIndex,
    rows: usize,
    after: Option<Place>,
    in_link: &str,
) -> Response {
    let (page, end) = cursor::paginate(board.all_time(), 0..u64::MAX, rows as u64, after);
    let mut response = json(&page.into_iter().map(RowJson::from).collect::<Vec<_>>());
    response.headers_mut().extend(end.map(|end| {
        let cursor = cursor::encode(board.id(), Cursor::new(end, None, index));
        cursor::next_link_header(&format!("player_rankings?limit={rows}&cursor={cursor}{in_link}"))
    }));
    response
}

fn player_response(board: Board<'_>, player: &Player) -> Result<Response, Problem> {
    let unknown =
        || Problem::client_error(Code::UnknownPlayer, format!("{player} has no score yet."));
    let row = names::find_row(board.all_time(), player).ok_or_else(unknown)?;
    Ok(json(&PlayerJson { row: row.into(), of: board.all_time().len() }))
}

fn row_count_param(params: &mut Params, name: &str, default: i64) -> Result<usize, Problem> {
    let rows = params.integer(name, 1..=ROWS_MAX)?.unwrap_or(default);
    Ok(usize::try_from(rows).expect("it was checked against 1 to 1000"))
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    let alice = || RowJson { rank: 1, player: "alice", display_name: None, score: 10 };
    let rows = json!({ "type": "integer", "minimum": 1, "maximum": ROWS_MAX });
    document
        .operation(&routes::TOP_N_SCORES, "topScores", "Get the best players")
        .query("n", "Number of players; default 10.", &rows)
        .board_read()
        .json_response(StatusCode::OK, "Players, best first", &vec![alice()])
        .finish();
    let name = json!({ "$ref": "#/components/schemas/Name" });
    document
        .operation(
            &routes::PLAYER_RANKINGS,
            "playerRankings",
            "List all players in order, or get one",
        )
        .with_description(
            "In pages; the header `Link` leads to the next one. With `player`, returns one \
             player and the number of players.",
        )
        .query("limit", "Players per page; default 100.", &rows)
        .query("cursor", "From the previous page's `Link`.", &json!({ "type": "string" }))
        .query("player", "Only this player.", &name)
        .board_read()
        .paginated()
        .problem_codes(&[Code::InvalidCursor, Code::InvalidName, Code::UnknownPlayer])
        .json_response(StatusCode::OK, "One page, or one player", &Ranked::Page(vec![alice()]))
        .finish();
}

/// The answer of `/player_rankings`.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "a player's line is not the example")]
enum Ranked<'a> {
    /// A page.
    Page(Vec<RowJson<'a>>),
    /// The requested player.
    Player(PlayerJson<'a>),
}
