//! The bodies of responses as answers of the model. `None` stands for one that is malformed.

use bytes::Bytes;
use http::Response;
use serde_json::Value;

use super::model::{
    Action, Answer, BOUND, ERASED, HiddenBy, OPERATORS, Player, Row, Rules, Season, Standing,
};
use super::stamps::Stamp;

/// The codes of refusals that depend on the replicated state.
const REFUSALS: [&str; 13] = [
    "board_exists",
    "board_not_empty",
    "condition_failed",
    "player_banned",
    "player_exists",
    "score_out_of_bounds",
    "season_over",
    "season_sealed",
    "season_state",
    "too_many_players",
    "unknown_board",
    "unknown_player",
    "unknown_season",
];

/// The number of a player, a display name or a season.
fn parse_number(name: &Value) -> Option<u8> {
    name.as_str()?.rsplit_once('-')?.1.parse().ok()
}

fn parse_player(name: &Value) -> Option<Player> {
    // An export has an empty name.
    if name.is_null() || name == "" { Some(ERASED) } else { parse_number(name) }
}

pub(super) fn parse_row(row: &Value) -> Option<Row> {
    Some((
        parse_player(&row["player"])?,
        row["score"].as_i64()?,
        parse_number(&row["display_name"]),
    ))
}

/// The rows of an export in JSON Lines; `None` unless they are as many as it has announced.
pub(super) fn parse_export(response: &Response<Bytes>) -> Option<Vec<Value>> {
    let lines = str::from_utf8(response.body()).ok()?.lines();
    let rows: Vec<_> = lines.map(|line| serde_json::from_str(line).ok()).collect::<Option<_>>()?;
    (*response.headers().get("export-rows")? == rows.len().to_string()).then_some(rows)
}

pub(super) fn parse_refusal(problem: &Value) -> Option<Answer> {
    REFUSALS.into_iter().find(|code| problem["code"] == *code).map(Answer::Refused)
}

fn size(value: &Value) -> Option<usize> {
    usize::try_from(value.as_u64()?).ok()
}

pub(super) fn parse_list<T, C: FromIterator<T>>(
    list: &Value,
    parse: impl Fn(&Value) -> Option<T>,
) -> Option<C> {
    list.as_array()?.iter().map(parse).collect()
}

pub(super) fn parse_answer(action: &Action, body: &Value) -> Option<Answer> {
    let place = |row: &Value| {
        let (previous, score) = (row["previous"].as_i64(), row["score"].as_i64()?);
        Some(Answer::Place {
            previous,
            score,
            rank: size(&row["rank"]).unwrap_or(0),
            of: size(&row["of"])?,
        })
    };
    Some(match action {
        Action::Vote(..) => {
            Answer::Voted { score: body["score"].as_i64()?, rank: size(&body["rank"])? }
        }
        Action::Submit(..) | Action::Claim(..) | Action::Correct(..) | Action::ReadPlayer(..) => {
            place(body)?
        }
        Action::Batch(_) => {
            let rows = body["results"].as_array()?.iter();
            let rows = rows.map(|row| place(row).or_else(|| parse_refusal(&row["error"])));
            Answer::Each(rows.collect::<Option<_>>()?)
        }
        Action::Overwrite(_, rows) => parse_list_result(rows.len(), body)?,
        &Action::ReadStanding(season, player) => parse_standing(season, player, body)?,
        Action::Create(_) | Action::Put(_) if body["created"] == true => Answer::Created,
        Action::ReadTop(_) | Action::ReadView(..) => {
            let rows = body.get("rows").unwrap_or(body).as_array()?;
            let first = rows.first().map_or(Some(1), |row| size(&row["rank"]))?;
            let rows = rows
                .iter()
                .zip(first..)
                .map(|(row, rank)| parse_row(row).filter(|_| row["rank"] == rank));
            let rows = rows.collect::<Option<_>>()?;
            match action {
                Action::ReadTop(_) => (first == 1).then_some(Answer::Top(rows))?,
                _ => Answer::rows(first, rows),
            }
        }
        Action::ReadRules => {
            let operator = OPERATORS.into_iter().find(|it| body["operator"] == *it)?;
            let (ascending, bounded) = (body["order"] == "asc", body["bounds"]["max"] == BOUND);
            let (capacity, seals_later) =
                (size(&body["capacity"]), body["seal_after_seconds"].is_u64());
            let rules = Rules { operator, ascending, bounded, capacity, seals_later };
            Answer::Rules(rules, parse_number(&body["season"]), size(&body["players"])?)
        }
        Action::ReadSeasons => {
            let seasons = body["seasons"].as_array()?.iter();
            let seasons = seasons.map(|it| {
                Some((
                    parse_number(&it["season"])?,
                    (size(&it["players"])?, it["seal"].is_object()),
                ))
            });
            Answer::Seasons(seasons.collect::<Option<_>>()?)
        }
        _ => parse_support_answer(action, body)?,
    })
}

/// The outcome of each of so many rows.
fn parse_list_result(rows: usize, body: &Value) -> Option<Answer> {
    let mut answers = vec![Answer::Done; rows];
    let refused = body["refused"].as_array()?;
    for item in refused {
        *answers.get_mut(size(&item["position"])?)? = parse_refusal(&item["error"])?;
    }
    (size(&body["changed"])? + refused.len() == rows).then_some(Answer::Each(answers))
}

/// A page of standings that has one board.
fn parse_standing(season: Option<Season>, player: Player, body: &Value) -> Option<Answer> {
    let board = match (&body["boards"].as_array()?[..], &body["missing"].as_array()?[..]) {
        ([board], []) => board,
        ([], [_]) => return Some(Answer::Missing),
        _ => return None,
    };
    let mut answers = vec![parse_answer(&Action::ReadTop(season), board)?];
    if board["player"].is_object() {
        let mut own = board["player"].clone();
        own["of"] = board["of"].clone();
        answers.push(parse_answer(&Action::ReadPlayer(season, player), &own)?);
    }
    Some(Answer::Each(answers))
}

fn parse_support_answer(action: &Action, body: &Value) -> Option<Answer> {
    let hidden_by = |row: &Value| {
        let has =
            |cause: &str| row["hidden_by"].as_array().is_some_and(|it| it.contains(&cause.into()));
        HiddenBy { player: has("player"), score: has("score"), ban: has("ban") }
    };
    let standing = |it: &Value| Standing {
        name: parse_number(&it["display_name"]),
        is_banned: it["banned"] == true,
        is_hidden: it["hidden"] == true || it["hidden"].is_object(),
    };
    let place = |it: &Value| {
        let place = (it["score"].as_i64()?, size(&it["rank"])?, hidden_by(it));
        Some((parse_number(&it["season"]), place))
    };
    Some(match action {
        Action::Hide(..) | Action::Unhide(..) => {
            Answer::Count(size(body.get("scores").unwrap_or(&body["boards"]))?)
        }
        Action::ReadProfile(_) => {
            Answer::Profile(standing(body), parse_list(&body["scores"], place)?)
        }
        Action::ReadSeasonRank(_) => match parse_list::<_, Vec<_>>(&body["seasons"], place)?[..] {
            [] => Answer::SeasonRank(None),
            [(season, (score, rank, _))] => Answer::SeasonRank(Some((season?, score, rank))),
            _ => return None,
        },
        Action::Review(_) => {
            let row = |it: &Value| {
                Some((size(&it["rank"])?, parse_row(it)?, hidden_by(it), it["banned"] == true))
            };
            let rows = body["rows"].as_array()?.iter().chain(body["hidden"].as_array()?);
            Answer::Review(rows.map(row).collect::<Option<_>>()?)
        }
        Action::Search(_) => {
            let player = |it: &Value| Some((parse_player(&it["player"])?, standing(it)));
            Answer::Players(parse_list(&body["players"], player)?)
        }
        Action::SearchRanking(..) => {
            Answer::Found(parse_list(&body["rows"], |it| size(&it["rank"]).zip(parse_row(it)))?)
        }
        _ => Answer::Done,
    })
}

/// The rows of a ranking, a review or a profile.
pub(super) fn parse_stamps(body: &Value) -> Vec<Stamp> {
    let stamp = |row: &Value| {
        let field = |name| parse_number(row.get(name).unwrap_or(&body[name]));
        Some(Stamp {
            season: field("season"),
            player: field("player")?,
            score: row["score"].as_i64()?,
            time_ms: row["time_ms"].as_u64(),
            tag: row["etag"].as_str().map(str::to_owned),
        })
    };
    let lists = ["rows", "hidden", "scores"].into_iter().filter_map(|it| body[it].as_array());
    lists.flatten().filter_map(stamp).collect()
}
