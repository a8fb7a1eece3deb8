//! A moderator's views, with hidden rows: one player on all boards, and the top of one ranking.

use std::sync::Arc;

use http::StatusCode;
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_state::board::Season;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::leaderboard::facts::RankingOf;
use leaderboard_app_state::outcome::Refusal;
use leaderboard_app_state::ranking::standings::Row;
use leaderboard_app_state::rules::ScoreFormat;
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
use crate::rest::common::etag::{facts_etag, score_etag};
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
            head: Head { board: board.id().as_str(), season: season.map_or(ALL, Season::name), of },
            state: match season {
                Some(season) if season.seal().is_some() => RankingState::Sealed,
                Some(season) if !season.is_open() => RankingState::Ended,
                _ => RankingState::Open,
            },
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
    /// The condition for hiding or unhiding this row.
    hiding_etag: String,
    /// On a board that sums, the condition for a subtraction. The player's new points leave it as it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    subtraction_etag: Option<String>,
}

impl<'a> ModeratedRow<'a> {
    fn new(state: &Leaderboard, ranking: RankingOf<'a>, record: Row<'a>) -> Self {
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
            hiding_etag: facts_etag(state.facts().score_hiding(ranking, player)),
            subtraction_etag: state.facts().subtraction(ranking, player).map(facts_etag),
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

/// The conditions for decisions about a player. Of several pages, take those of the first.
#[derive(Serialize, JsonSchema)]
#[expect(clippy::struct_field_names, reason = "they stand among the fields of a profile")]
struct PlayerTags {
    /// For a ban that keeps the scores, and for lifting a ban.
    ban_etag: String,
    /// For a ban that deletes the scores.
    deletion_etag: String,
    /// For hiding or unhiding the player.
    hiding_etag: String,
    /// For setting or removing the display name.
    name_etag: String,
}

impl PlayerTags {
    fn new(state: &Leaderboard, player: &str) -> Self {
        let facts = state.facts();
        Self {
            ban_etag: facts_etag(facts.ban(player)),
            deletion_etag: facts_etag(facts.deletion(player)),
            hiding_etag: facts_etag(facts.hiding(player)),
            name_etag: facts_etag(facts.name(player)),
        }
    }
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
    #[serde(flatten)]
    tags: PlayerTags,
    /// By board: all time, the open seasons, then the ended ones, the most recent first.
    scores: Vec<ProfileScore<'a>>,
    /// The address of the next page, relative to that of this one; `null` on the last page.
    next: Option<String>,
}

/// `GET /v1/players/{player}`
pub(super) async fn get_profile(api: Arc<Api>, mut request: Request) -> Result<Response, Problem> {
    let player = path::player(&mut request)?;
    let mut params = Params::from_query(request.uri().query(), &["cursor", PARAMETER])?;
    let reading = ReadOptions::from_request(&request, &mut params, api.request_timeout)?;
    let (from, in_link) =
        (params.text("cursor")?.unwrap_or_default(), reading.consistency_query_param());
    let look = |state: &Leaderboard| {
        let unknown = || Problem::client_error(Code::UnknownPlayer, "No player has this id.");
        let id = names::normalize_name_if_new(state, player).map_err(|_| unknown())?;
        let (player, mut scores) = (id.as_str(), Vec::new());
        let finder = state.record_finder(player);
        let mut boards = state.boards_of(player).skip_while(|board| *board.id().as_str() < *from);
        while scores.len() < ROWS_MAX
            && let Some(board) = boards.next()
        {
            scores.extend(board.rankings().filter_map(|(season, scores)| {
                let ranking = RankingOf { board, season };
                let row = ModeratedRow::new(state, ranking, finder.find(scores)?);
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
            tags: PlayerTags::new(state, player),
            scores,
            next,
        }))
    };
    reading.read_all(&api, look).await
}

#[derive(Serialize, JsonSchema)]
struct ReviewedRow<'a> {
    #[serde(flatten)]
    row: ModeratedRow<'a>,
    banned: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ban: Option<BanJson<'a>>,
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
        let reviewed = |row| reviewed_row(state, ranking, row);
        Ok(json(&Review {
            ranking: RankingJson::new(ranking),
            seal_etag: facts_etag(state.facts().seal(ranking)),
            rows: ranking.scores().rows_at(0).take(count).map(reviewed).collect(),
            hidden: ranking.scores().hidden_rows().take(count).map(reviewed).collect(),
        }))
    };
    reading.read_all(&api, look).await
}

fn reviewed_row<'a>(
    state: &'a Leaderboard,
    ranking: RankingOf<'a>,
    record: Row<'a>,
) -> ReviewedRow<'a> {
    let of_player = state.hiding_of(record.player).filter(|_| record.hidden_by.player);
    let ban = state.ban_of(record.player).map(BanJson::from);
    let mut row = ModeratedRow::new(state, ranking, record);
    row.hiding = row.hiding.or(of_player.map(HidingJson::from));
    ReviewedRow { row, banned: ban.is_some(), ban }
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let ranking = || RankingJson {
        head: Head::EXAMPLE,
        state: RankingState::Ended,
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
        hiding_etag: facts_etag(Default::default()),
        subtraction_etag: None,
    };
    let scores = vec![ProfileScore { ranking: ranking(), row: row() }];
    let profile = Profile {
        player: "alice",
        display_name: Some("Alice"),
        name_locked: false,
        banned: false,
        ban: None,
        hidden: None,
        tags: PlayerTags::new(&Leaderboard::default(), "alice"),
        scores,
        next: None,
    };
    document
        .operation(&routes::GET_PROFILE, "getProfile", "Get a player's scores on all boards")
        .query("cursor", "From the previous page's `next`.", &json!({ "type": "string" }))
        .board_read()
        .json_response(StatusCode::OK, "The player", &profile)
        .finish();
    let review = Review {
        ranking: ranking(),
        seal_etag: facts_etag(Default::default()),
        rows: vec![ReviewedRow { row: row(), banned: false, ban: None }],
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
