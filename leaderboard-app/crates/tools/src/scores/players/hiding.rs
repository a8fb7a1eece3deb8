//! `leaderboard players hide`, `unhide` and `hidden`: moderation that can be undone.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use clap::Args;
use http::Method;
use leaderboard_app_state::rules::{Operator, Order};
use leaderboard_app_state::text::{format_timestamp, pluralize};
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::{report, row_path, send};
use super::profile::{Profile, ProfileScore, player_on_board_path, player_path, scores_table};
use crate::client::Client;
use crate::exit::Failure;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::condition::ConditionArgs;
use crate::scores::input::parse_name;
use crate::scores::requests::{
    board_path, fetch_all_pages, from_raw_json, player_query, resolve_season, to_json_line,
};

/// How many sealed rows a message lists.
const SEALED_MAX: usize = 5;

const HIDDEN_AT_SEAL: &str = "these scores were hidden at their seal, and stay hidden";

/// A player, or some of the player's rows.
#[derive(Clone, Debug, Args)]
pub(super) struct TargetArgs {
    /// Id of the player
    #[arg(value_name = "PLAYER", value_parser = parse_name)]
    pub(super) player: String,
    /// Only the scores that the player has on this board now
    #[arg(long, value_name = "BOARD", value_parser = parse_name)]
    board: Option<String>,
    /// Only the score in this season of --board: all (for all time), day, week, month, current,
    /// previous, or a season's name
    #[arg(long, value_name = "SEASON", value_parser = parse_name, requires = "board")]
    season: Option<String>,
}

#[derive(Deserialize)]
struct HiddenPlayers {
    players: Vec<HiddenPlayer>,
}

#[derive(Deserialize)]
struct HiddenPlayer {
    player: String,
    display_name: Option<String>,
    reason: String,
    time_ms: u64,
}

/// The rules of a board that combine a new score with the player's present one.
#[derive(Deserialize)]
struct Combining {
    operator: Operator,
    order: Order,
}

impl Combining {
    /// What a hidden score does to the player's later ones.
    const fn effect(&self) -> Option<&'static str> {
        Some(match (self.operator, self.order) {
            (Operator::Latest, _) => return None,
            (Operator::Sum, _) => "stays in the sum of the player's later ones",
            (Operator::First, _) => "still beats all the player's later ones",
            (Operator::Max, _) | (Operator::Best, Order::Desc) => {
                "still beats the player's later ones, unless they are higher"
            }
            (Operator::Min, _) | (Operator::Best, Order::Asc) => {
                "still beats the player's later ones, unless they are lower"
            }
        })
    }
}

/// Names the first board on which one of these hidden scores goes on counting.
async fn warn_of_later_scores(client: &Client, hidden: &[ProfileScore]) {
    for board in BTreeSet::from_iter(hidden.iter().filter_map(ProfileScore::open_board)) {
        let rules = client.request_typed(&Method::GET, &board_path(board), None, None).await;
        // The change has been made, so a failed read does not fail the command.
        let Ok::<Combining, _>(rules) = rules else { return };
        if let Some(effect) = rules.effect() {
            return print_progress(&format!(
                "On {board}, the hidden score {effect}.\n\
                 If only that score is false, correct it with `players correct`, and unhide it."
            ));
        }
    }
}

/// Lists a player's scores that a seal has hidden for good.
pub(super) async fn warn_of_sealed_scores(client: &Client, player: &str) {
    let target = TargetArgs { player: player.to_owned(), board: None, season: None };
    let mut scores = target.fetch_scores(client).await;
    scores.retain(|it| it.is_sealed() && it.is_hidden());
    target.warn_of_sealed(HIDDEN_AT_SEAL, scores);
}

impl TargetArgs {
    pub(super) async fn hide(
        &self,
        client: &Client,
        reason: &str,
        condition: &ConditionArgs,
        output: Output,
    ) -> Result<(), Failure> {
        let (path, body) = (self.path(client).await?, json!({ "reason": reason }));
        let changing = condition.client(client, None);
        let answer = send(&changing, Method::PUT, &path, Some(body), &self.player).await?;
        report(output, &answer, &format!("{} is hidden {}", self.player, self.extent(&answer)));
        let scores = self.fetch_scores(client).await;
        let (hidden, mut ranked): (Vec<_>, _) =
            scores.into_iter().partition(ProfileScore::is_hidden);
        ranked.retain(ProfileScore::is_sealed);
        self.warn_of_sealed("these ranks stay, because their seasons are sealed", ranked);
        warn_of_later_scores(client, &hidden).await;
        Ok(())
    }

    pub(super) async fn unhide(
        &self,
        client: &Client,
        condition: &ConditionArgs,
        output: Output,
    ) -> Result<(), Failure> {
        let path = self.path(client).await?;
        let changing = condition.client(client, None);
        let answer = send(&changing, Method::DELETE, &path, None, &self.player).await?;
        report(output, &answer, &format!("{} is unhidden {}", self.player, self.extent(&answer)));
        let hidden = self.fetch_scores(client).await.into_iter().filter(ProfileScore::is_hidden);
        let (sealed, scores): (Vec<_>, Vec<_>) = hidden.partition(ProfileScore::is_sealed);
        self.warn_of_sealed(HIDDEN_AT_SEAL, sealed);
        // A row can be hidden for several causes, and this has lifted only one.
        if !scores.is_empty() {
            print_progress(&format!(
                "These scores stay hidden. `players unhide` lifts (player) without --board, and \
                 (score) with it. `players unban` lifts (ban), and so does --board unless the ban keeps the scores:\n{}",
                scores_table(&scores)
            ));
        }
        Ok(())
    }

    /// The rows after the change, since a seal may have come just before it. The change has been
    /// made, so a failed read does not fail the command.
    async fn fetch_scores(&self, client: &Client) -> Vec<ProfileScore> {
        let path = match &self.board {
            Some(board) => player_on_board_path(&self.player, board),
            None => player_path(&self.player),
        };
        let answer = fetch_all_pages(client, &path, "scores").await;
        let Ok(Profile { scores, .. }) = answer.and_then(|it| from_raw_json(&it)) else {
            print_progress("sealed seasons do not change: check them with `players show`");
            return Vec::new();
        };
        scores
    }

    fn warn_of_sealed(&self, warning: &str, mut scores: Vec<ProfileScore>) {
        // A change of one season is refused if that is sealed, and promises nothing about others.
        if scores.is_empty() || self.season.is_some() {
            return;
        }
        scores.sort_by_key(|it| Reverse(it.time_ms));
        let (newest, older) = scores.split_at(scores.len().min(SEALED_MAX));
        print_progress(&format!("warning: {warning}:\n{}", scores_table(newest)));
        if !older.is_empty() {
            print_progress(&format!("and {} more: `players show` lists all", older.len()));
        }
    }

    async fn path(&self, client: &Client) -> Result<String, Failure> {
        let Some(board) = &self.board else {
            return Ok(format!("/v1/hidden/-?{}", player_query(&self.player)));
        };
        let season = match &self.season {
            Some(season) => Some(resolve_season(client, board, season).await?),
            None => None,
        };
        Ok(row_path(board, "hidden", &self.player, season.as_deref()))
    }

    fn extent(&self, answer: &Value) -> String {
        let count = |field: &str, what| pluralize(answer[field].as_u64().unwrap_or_default(), what);
        match &self.board {
            Some(board) => format!("in {} of {board}", count("scores", "ranking")),
            None => format!("on {}", count("boards", "board")),
        }
    }
}

pub(super) async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let answer = fetch_all_pages(client, "/v1/hidden", "players").await?;
    let HiddenPlayers { players } = from_raw_json(&answer)?;
    let rows = players.into_iter().map(|it| {
        vec![format_timestamp(it.time_ms), it.player, or_dash(it.display_name), it.reason]
    });
    match (output, &*rows.collect::<Vec<_>>()) {
        (Output::Json, _) => print_json(&to_json_line(&answer)),
        (Output::Text, []) => print_progress("no player is hidden"),
        (Output::Text, rows) => {
            print_line(&format_table(&["SINCE", "PLAYER", "NAME", "REASON"], rows));
        }
    }
    Ok(())
}
