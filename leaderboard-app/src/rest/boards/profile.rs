//! A moderator's views, with hidden rows: one player on all boards, and the top of one ranking.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::{Document, name_schema};
use leaderboard_app_http::routes;
use leaderboard_app_state::board::{Board, RankingOf, Season};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::ranking::standings::Row;
use leaderboard_app_state::rules::ScoreFormat;
use leaderboard_app_state::types::BoardId;
use percent_encoding::utf8_percent_encode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::bans::BanJson;
use super::hiding::HidingJson;
use super::names;
use super::ranges::PLAIN;
use super::view::{ALL, Head, RowJson, find_season, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::etag::{PlayerTag, score_etag, seal_etag};
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::{PARAMETER, ReadOptions};
use crate::rest::common::refusal::refusal_to_problem;
use crate::rest::common::response::json;

/// The most rows of a review. A page of a profile ends with the board at which it has so many.
const ROWS_MAX: usize = 1000;

/// The default number of rows of a review.
const ROWS: i64 = 20;

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum RankingState {
    Open,
    Ended,
    Sealed,
}

/// A ranking, and how long it can be corrected.
#[derive(Serialize, JsonSchema)]
struct RankingJson<'a> {
    #[serde(flatten)]
    head: Head<'a>,
    state: RankingState,
    /// When the season began.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_ms: Option<u64>,
    /// When it has ended or will end, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    until_ms: Option<u64>,
    /// When the rules will seal the season, which has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    seal_at_ms: Option<u64>,
    format: ScoreFormat,
    decimals: u8,
}

impl<'a> RankingJson<'a> {
    fn new(ranking @ RankingOf { board, season }: RankingOf<'a>) -> Self {
        let of = ranking.scores().len();
        Self {
            head: Head { board: board.id().as_str(), season: ranking.name(), of },
            state: match season {
                Some(season) if season.seal().is_some() => RankingState::Sealed,
                Some(season) if !season.is_open() => RankingState::Ended,
                _ => RankingState::Open,
            },
            from_ms: season.map(|it| it.from().0),
            until_ms: season.and_then(Season::until).map(|it| it.0),
            seal_at_ms: season.and_then(|it| board.seal_time(it)).map(|it| it.0),
            format: board.rules().format,
            decimals: board.rules().decimals,
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum HiddenBy {
    Player,
    Score,
    Ban,
}

/// A score that a full ranking would lose.
#[derive(Serialize, JsonSchema)]
struct DroppedScore<'a> {
    player: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    score: i64,
}

/// A row as a moderator sees it. A hidden one has the rank that it would get.
#[derive(Serialize, JsonSchema)]
struct ModeratedRow<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    /// Empty if the row is ranked.
    hidden_by: Vec<HiddenBy>,
    /// Why the score is hidden. In a review, otherwise why its player is.
    #[serde(skip_serializing_if = "Option::is_none")]
    hiding: Option<HidingJson>,
    /// The score that would be deleted if this hidden row returned now. It may be this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    would_drop: Option<DroppedScore<'a>>,
    /// The condition for a correction. It changes only with this score.
    etag: String,
}

impl<'a> ModeratedRow<'a> {
    fn new(ranking: RankingOf<'a>, record: Row<'a>) -> Self {
        let (by, player) = (&record.hidden_by, record.player);
        let causes = [
            (by.player, HiddenBy::Player),
            (by.score.is_some(), HiddenBy::Score),
            (by.ban, HiddenBy::Ban),
        ];
        Self {
            hidden_by: causes
                .into_iter()
                .filter_map(|(holds, cause)| holds.then_some(cause))
                .collect(),
            hiding: by.score.as_ref().map(HidingJson::from),
            would_drop: ranking.board.dropped_by_return(ranking.season, player).map(|it| {
                DroppedScore {
                    player: it.player,
                    display_name: it.display_name,
                    score: it.place.score.get(),
                }
            }),
            etag: score_etag(ranking.scores().score_digest(player)),
            row: record.into(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct ProfileScore<'a> {
    #[serde(flatten)]
    ranking: RankingJson<'a>,
    #[serde(flatten)]
    row: ModeratedRow<'a>,
}

/// A player on all boards.
#[derive(Serialize, JsonSchema)]
struct Profile<'a> {
    player: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<&'a str>,
    /// Whether only a moderator can change the display name. Missing if it is not locked.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    name_locked: bool,
    banned: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ban: Option<BanJson<'a>>,
    hidden: Option<HidingJson>,
    /// The condition for any change of the player: it fails once staff has changed the player. Of
    /// several pages, take that of the first.
    etag: String,
    /// When staff last changed the player, in milliseconds since 1970, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    staff_changed_ms: Option<u64>,
    /// Only with `board`: when staff last restored that board, overwrote its scores or cut its rows.
    /// That may have changed the player's rows too.
    #[serde(skip_serializing_if = "Option::is_none")]
    board_changed_ms: Option<u64>,
    /// By board: all time, the open seasons, then the ended ones, the most recent first.
    scores: Vec<ProfileScore<'a>>,
    /// The address of the next page, relative to that of this one; `null` on the last page.
    next: Option<String>,
}

/// `GET /v1/players/{player}`
pub(super) async fn get_profile(api: Arc<Api>, mut request: Request) -> Result<Response, Problem> {
    let player = path::player(&mut request)?;
    let mut params = Params::from_query(request.uri().query(), &["board", "cursor", PARAMETER])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let (from, in_link) =
        (params.text("cursor")?.unwrap_or_default(), reading.consistency_query_param());
    let only_board = params.text("board")?.map(|name| BoardId::new(&name)).transpose();
    let only_board = only_board
        .map_err(|error| Problem::client_error(Code::InvalidName, format!("`board` {error}.")))?;
    let look = |state: &Leaderboard| {
        let unknown = || Problem::client_error(Code::UnknownPlayer, "No player has this id.");
        let id = names::normalize_name_if_new(state, player).map_err(|_| unknown())?;
        let (player, mut scores) = (id.as_str(), Vec::new());
        let finder = state.record_finder(player);
        let boards = boards_to_list(state, player, only_board.as_ref())?;
        let mut boards = boards.into_iter().skip_while(|board| *board.id().as_str() < *from);
        while scores.len() < ROWS_MAX
            && let Some(board) = boards.next()
        {
            scores.extend(board.rankings().filter_map(|(season, scores)| {
                let ranking = RankingOf { board, season };
                let row = ModeratedRow::new(ranking, finder.find(scores)?);
                Some(ProfileScore { ranking: RankingJson::new(ranking), row })
            }));
        }
        if scores.is_empty() && !state.has_player(&id) {
            return Err(unknown());
        }
        let next = boards.next().map(|board| {
            let [player, board] =
                [player, board.id().as_str()].map(|it| utf8_percent_encode(it, PLAIN));
            format!("-?player={player}&cursor={board}{in_link}")
        });
        let (banned, hidden) =
            (state.is_banned(player), state.hiding_of(player).map(HidingJson::from));
        Ok(json(&Profile {
            player,
            display_name: state.display_name(player),
            name_locked: state.has_locked_name(player),
            banned,
            ban: state.ban_of(player).map(BanJson::from),
            hidden,
            etag: PlayerTag::read(&api, state, player).to_etag(),
            staff_changed_ms: state.staff_change_time(player).map(|it| it.0),
            board_changed_ms: only_board
                .as_ref()
                .and_then(|id| state.board_change_time(id.as_str()))
                .map(|it| it.0),
            scores,
            next,
        }))
    };
    reading.read_all(&api, look).await
}

fn boards_to_list<'a>(
    state: &'a Leaderboard,
    player: &str,
    only: Option<&BoardId>,
) -> Result<Vec<Board<'a>>, Problem> {
    let Some(id) = only else { return Ok(state.boards_of(player).collect()) };
    Ok(vec![state.board(id).ok_or_else(|| refusal_to_problem(Refusal::UnknownBoard, id))?])
}

#[derive(Serialize, JsonSchema)]
struct ReviewedRow<'a> {
    #[serde(flatten)]
    row: ModeratedRow<'a>,
    banned: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ban: Option<BanJson<'a>>,
    /// The `etag` of the row's player.
    player_etag: String,
    /// When staff last changed that player, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    staff_changed_ms: Option<u64>,
}

/// The top of a ranking as a seal would fix it, and the best rows that it would leave out.
#[derive(Serialize, JsonSchema)]
struct Review<'a> {
    #[serde(flatten)]
    ranking: RankingJson<'a>,
    /// The condition for a seal. It covers the first 100 ranked rows, and the first 100 hidden ones.
    seal_etag: String,
    rows: Vec<ReviewedRow<'a>>,
    hidden: Vec<ReviewedRow<'a>>,
}

/// `GET /v1/boards/{board}/review`
pub(super) async fn review(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let id = path::board(&request)?;
    let mut params = Params::from_query(request.uri().query(), &["season", "n", PARAMETER])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let season = params.text("season")?.filter(|season| season != ALL);
    let count = params.integer("n", 1..=ROWS_MAX as i64)?.unwrap_or(ROWS) as usize;
    let look = |state: &Leaderboard| {
        let board =
            state.board(&id).ok_or_else(|| refusal_to_problem(Refusal::UnknownBoard, &id))?;
        let season = season.map(|name| find_season(board, &name)).transpose()?;
        let ranking = RankingOf { board, season };
        let reviewed = |row| reviewed_row(&api, state, ranking, row);
        Ok(json(&Review {
            ranking: RankingJson::new(ranking),
            seal_etag: seal_etag(state.seal_digest(ranking)),
            rows: ranking.scores().rows_at(0).take(count).map(reviewed).collect(),
            hidden: ranking.scores().hidden_rows().take(count).map(reviewed).collect(),
        }))
    };
    reading.read_all(&api, look).await
}

fn reviewed_row<'a>(
    api: &Api,
    state: &'a Leaderboard,
    ranking: RankingOf<'a>,
    record: Row<'a>,
) -> ReviewedRow<'a> {
    let of_player = state.hiding_of(record.player).filter(|_| record.hidden_by.player);
    let ban = state.ban_of(record.player).map(BanJson::from);
    let player_etag = PlayerTag::read(api, state, record.player).to_etag();
    let staff_changed_ms = state.staff_change_time(record.player).map(|it| it.0);
    let mut row = ModeratedRow::new(ranking, record);
    row.hiding = row.hiding.or(of_player.map(HidingJson::from));
    ReviewedRow { row, banned: ban.is_some(), ban, player_etag, staff_changed_ms }
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let ranking = || RankingJson {
        head: Head::EXAMPLE,
        state: RankingState::Ended,
        from_ms: Some(1_765_756_800_000),
        until_ms: Some(1_766_361_600_000),
        seal_at_ms: Some(1_766_365_200_000),
        format: ScoreFormat::Number,
        decimals: 0,
    };
    let row = || ModeratedRow {
        row: RowJson::EXAMPLE,
        hidden_by: Vec::new(),
        hiding: None,
        would_drop: None,
        etag: score_etag(Default::default()),
    };
    let scores = vec![ProfileScore { ranking: ranking(), row: row() }];
    let profile = Profile {
        player: "alice",
        display_name: Some("Alice"),
        name_locked: false,
        banned: false,
        ban: None,
        hidden: None,
        etag: PlayerTag::EXAMPLE.to_etag(),
        staff_changed_ms: None,
        board_changed_ms: None,
        scores,
        next: None,
    };
    document
        .operation(&routes::GET_PROFILE, "getProfile", "Get a player's scores on all boards")
        .query("board", "List only the scores on this board.", &name_schema())
        .query("cursor", "From the previous page's `next`.", &json!({ "type": "string" }))
        .board_read()
        .problem_codes(&[Code::InvalidName, Code::UnknownBoard])
        .json_response(StatusCode::OK, "The player", &profile)
        .finish();
    let review = Review {
        ranking: ranking(),
        seal_etag: seal_etag(Default::default()),
        rows: vec![ReviewedRow {
            row: row(),
            banned: false,
            ban: None,
            player_etag: PlayerTag::EXAMPLE.to_etag(),
            staff_changed_ms: None,
        }],
        hidden: Vec::new(),
    };
    with_season_param(document.operation(
        &routes::REVIEW,
        "review",
        "Review the top before its seal",
    ))
    .query(
        "n",
        "Number of ranked rows, and of hidden ones; default 20.",
        &json!({ "type": "integer", "minimum": 1, "maximum": ROWS_MAX }),
    )
    .board_read()
    .json_response(StatusCode::OK, "The top", &review)
    .finish();
}
