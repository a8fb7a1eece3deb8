//! Parts of a ranking: the top and the pages after it, a range of ranks, a player's neighbours.

use std::ops::Range;
use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::ranking::standings::{Row, Scores};
use leaderboard_app_state::types::{BoardId, Score};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::cursor;
use super::cursor::Cursor;
use super::view::{Head, RankingQuery, RankingView, RowJson, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::PARAMETER;
use crate::rest::common::response::json;

/// Maximum number of rows in a response.
const ROWS_MAX: i64 = 1000;
/// The default number of rows for `top` and `ranks`.
const ROWS: i64 = 10;
/// The default number of neighbours on each side.
const NEIGHBOURS: i64 = 5;
/// Characters that need no percent-encoding (RFC 3986, unreserved).
pub(super) const PLAIN: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Consecutive players of a ranking.
#[derive(Serialize, JsonSchema)]
struct Window<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    /// The players, the best first.
    rows: Vec<RowJson<'a>>,
}

impl<'a> Window<'a> {
    fn from_rows(view: RankingView<'a>, rows: impl Iterator<Item = Row<'a>>) -> Self {
        Self { head: view.common_response_fields(), rows: rows.map(RowJson::from).collect() }
    }
}

/// A page of a ranking.
#[derive(Serialize, JsonSchema)]
struct Page<'a> {
    #[serde(flatten)]
    window: Window<'a>,
    /// The address of the next page, relative to that of this one; `null` on the last page.
    next: Option<&'a str>,
}

/// `GET /v1/boards/{board}/top`
pub(super) async fn get_top(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let mut params =
        Params::from_query(request.uri().query(), &["n", "cursor", "season", PARAMETER])?;
    let query = RankingQuery::from_request(&request, &mut params, api.request_timeout)?;
    let rows = params.integer("n", 1..=ROWS_MAX)?.unwrap_or(ROWS).unsigned_abs();
    let all = |_: Scores<'_>| 0..u64::MAX;
    respond_with_page(&api, &board, (query, params), (rows, &format!("top?n={rows}")), all).await
}

fn invalid_cursor() -> Problem {
    Problem::client_error(
        Code::InvalidCursor,
        "Use `next` of the previous page, unchanged. A cursor is valid for one board and one \
         season.",
    )
}

/// Responds with up to `rows` of the `positions`, after the cursor. The link to the next page begins
/// with `address`, which is relative because a proxy may have the service below any path.
async fn respond_with_page(
    api: &Api,
    board: &BoardId,
    (query, mut params): (RankingQuery, Params),
    (rows, address): (u64, &str),
    positions: impl FnOnce(Scores<'_>) -> Range<u64>,
) -> Result<Response, Problem> {
    let cursor = params.text("cursor")?.map(|text| cursor::decode(board, &text));
    let cursor = cursor.map(|cursor| cursor.ok_or_else(invalid_cursor)).transpose()?;
    let in_link = query.consistency_query_param();
    let query = match cursor {
        None => query,
        Some(cursor) => query.with_min_index(cursor.index),
    };
    let page = |view: RankingView<'_>| {
        let after =
            cursor.map(|cursor| cursor.sort_key_for_season(view.season).ok_or_else(invalid_cursor));
        let (page, end) =
            cursor::paginate(view.scores, positions(view.scores), rows, after.transpose()?);
        let next = end.map(|end| {
            // By the season's own name, so that the next page still exists when another week has begun.
            let season =
                view.season.map(|it| format!("&season={}", utf8_percent_encode(it, PLAIN)));
            let cursor = cursor::encode(board, Cursor::new(end, view.season, view.index));
            format!("{address}{}&cursor={cursor}{in_link}", season.unwrap_or_default())
        });
        let window = Window::from_rows(view, page.into_iter());
        let mut response = json(&Page { window, next: next.as_deref() });
        response.headers_mut().extend(next.as_deref().map(cursor::next_link_header));
        Ok(response)
    };
    query.read_ranking(api, board, page).await
}

/// `GET /v1/boards/{board}/ranks`: the rows from one rank to another, both included.
pub(super) async fn get_rank_range(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let allowed = &["from", "to", "by", "n", "cursor", "season", PARAMETER];
    let mut params = Params::from_query(request.uri().query(), allowed)?;
    let query = RankingQuery::from_request(&request, &mut params, api.request_timeout)?;
    let last = Score::MAX.get();
    let from = params.integer("from", 1..=last)?.unwrap_or(1);
    let to = params.integer("to", from..=last)?.unwrap_or(last.min(from + ROWS - 1)).unsigned_abs();
    let rows = params.integer("n", 1..=ROWS_MAX)?.unwrap_or(ROWS_MAX).unsigned_abs();
    let (from, by) = (from.unsigned_abs(), params.text("by")?.unwrap_or_else(|| "rank".to_owned()));
    let positions: fn(Scores<'_>, u64) -> u64 = match &*by {
        "rank" => |scores, rank| scores.count_before_rank(rank),
        "position" => |_, position| position - 1,
        _ => return Err(Problem::client_error(Code::OutOfRange, "`by` must be rank or position.")),
    };
    let address = format!("ranks?from={from}&to={to}&by={by}&n={rows}");
    let range = |scores: Scores<'_>| positions(scores, from)..positions(scores, to + 1);
    respond_with_page(&api, &board, (query, params), (rows, &address), range).await
}

/// `GET /v1/boards/{board}/players/{player}/around`: a player and the neighbours.
pub(super) async fn get_neighbours(
    api: Arc<Api>,
    mut request: Request,
) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let player = path::player(&mut request)?;
    let mut params =
        Params::from_query(request.uri().query(), &["above", "below", "season", PARAMETER])?;
    let query = RankingQuery::from_request(&request, &mut params, api.request_timeout)?;
    let mut side = |name| params.integer(name, 0..=ROWS_MAX / 2);
    let above = side("above")?.unwrap_or(NEIGHBOURS).unsigned_abs();
    let below = side("below")?.unwrap_or(NEIGHBOURS).unsigned_abs();
    let window = |view: RankingView<'_>| {
        let row = view.row_of(&player)?;
        let (before, _) = view.scores.position_of(row.place);
        let first = before.saturating_sub(above);
        let count = usize::try_from(before - first + 1 + below).expect("at most 1001");
        Ok(json(&Window::from_rows(view, view.scores.rows_at(first).take(count))))
    };
    query.read_ranking(&api, &board, window).await
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let rows = || Window { head: Head::EXAMPLE, rows: vec![RowJson::EXAMPLE] };
    let number = |min: i64, max: i64| json!({ "type": "integer", "minimum": min, "maximum": max });
    let top = document.operation(&routes::TOP, "top", "Get the top, in pages");
    with_season_param(top)
        .with_description("`next` and the header `Link` lead to the next page, on any node.")
        .query("n", "Players per page; default 10.", &number(1, ROWS_MAX))
        .query("cursor", "End of the previous page, from its `next`.", &json!({ "type": "string" }))
        .board_read()
        .paginated()
        .problem_codes(&[Code::InvalidCursor])
        .json_response(StatusCode::OK, "A page", &Page { window: rows(), next: None })
        .finish();
    let ranks = document.operation(&routes::RANKS, "ranks", "Get a range of ranks");
    with_season_param(ranks)
        .with_description("Both ranks are included, with all players who share them. `next` leads to the next page.")
        .query("from", "First rank; default 1.", &number(1, Score::MAX.get()))
        .query("to", "Last rank; default 9 more than `from`.", &number(1, Score::MAX.get()))
        .query("by", "`position` counts rows instead of ranks.", &json!({ "enum": ["rank", "position"] }))
        .query("n", "Players per page; default 1,000.", &number(1, ROWS_MAX))
        .query("cursor", "End of the previous page, from its `next`.", &json!({ "type": "string" }))
        .board_read()
        .paginated()
        .problem_codes(&[Code::InvalidCursor])
        .json_response(StatusCode::OK, "A page", &Page { window: rows(), next: None })
        .finish();
    let around =
        document.operation(&routes::AROUND, "around", "Get a player and the neighbouring ranks");
    let most = number(0, ROWS_MAX / 2);
    with_season_param(around)
        .query("above", "Number of better players; default 5.", &most)
        .query("below", "Number of worse players; default 5.", &most)
        .board_read()
        .json_response(StatusCode::OK, "The players in this range", &rows())
        .finish();
}
