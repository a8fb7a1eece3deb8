//! The look at a season's winners before its seal: `leaderboard seasons review`, and the warnings
//! of `seal`.

use http::Method;
use leaderboard_app_state::text::{format_timestamp, pluralize};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::requests::{
    board_path, fetch_optional, from_raw_json, percent_encode, to_json_line,
};
use crate::scores::standing::{Hiding, hide_command, player_label, row_standing};
use crate::scores::style::ScoreStyle;

/// How many rows `seal` checks for bans: as many as a node does in its answer to the seal.
const WINNERS: u16 = 100;

#[derive(Deserialize)]
struct Review {
    board: String,
    season: String,
    of: u64,
    state: String,
    seal_at_ms: Option<u64>,
    rows: Vec<ReviewRow>,
    hidden: Vec<ReviewRow>,
}

#[derive(Deserialize)]
struct ReviewRow {
    rank: u64,
    player: Option<String>,
    display_name: Option<String>,
    score: i64,
    time_ms: Option<u64>,
    banned: bool,
    #[serde(default)]
    hidden_by: Vec<String>,
    hiding: Option<Hiding>,
}

pub(super) async fn review(
    client: &Client,
    board: &str,
    season: &str,
    n: u16,
    output: Output,
) -> Result<(), Failure> {
    let path = review_path(board, season, n);
    let answer: Box<RawValue> = client.request_typed(&Method::GET, &path, None, None).await?;
    if output == Output::Json {
        print_json(&to_json_line(&answer));
        return Ok(());
    }
    let review: Review = from_raw_json(&answer)?;
    let Review { season, state, .. } = &review;
    let players = pluralize(review.of, "ranked player");
    let seal = review.seal_at_ms.map(|it| format!(", to be sealed at {}", format_timestamp(it)));
    let seal = seal.unwrap_or_default();
    print_line(&sanitize(&format!("season {season} of {board}: {state}, {players}{seal}")));
    if !review.rows.is_empty() || !review.hidden.is_empty() {
        print_line(&review.table(ScoreStyle::fetch(client, board).await));
    }
    review.warn_of_bans(true);
    Ok(())
}

/// Warns of the banned players that a seal would make winners.
pub(super) async fn warn_before_seal(
    client: &Client,
    board: &str,
    season: &str,
    can_decline: bool,
) -> Result<(), Failure> {
    let path = review_path(board, season, WINNERS);
    if let Some(review) = fetch_optional::<Review>(client, &path).await? {
        review.warn_of_bans(can_decline);
    }
    Ok(())
}

fn review_path(board: &str, season: &str, n: u16) -> String {
    format!("{}/review?season={}&n={n}", board_path(board), percent_encode(season))
}

impl Review {
    fn table(&self, style: ScoreStyle) -> String {
        // A hidden row stands above the row that has taken its rank.
        let mut rows: Vec<_> = self.hidden.iter().chain(&self.rows).collect();
        rows.sort_by_key(|it| it.rank);
        let rows = rows.into_iter().map(|it| {
            let banned = if it.banned { "banned, " } else { "" };
            vec![
                if it.hidden_by.is_empty() {
                    it.rank.to_string()
                } else {
                    format!("({})", it.rank)
                },
                style.format(it.score),
                or_dash(it.time_ms.map(format_timestamp)),
                it.player.as_deref().unwrap_or("(erased)").to_owned(),
                or_dash(it.display_name.as_ref()),
                banned.to_owned() + &row_standing(&it.hidden_by, it.hiding.as_ref()),
            ]
        });
        let head = ["RANK", "SCORE", "REACHED", "PLAYER", "NAME", "STANDING"];
        format_table(&head, &rows.collect::<Vec<_>>())
    }

    fn warn_of_bans(&self, can_still_hide: bool) {
        for row in self.rows.iter().filter(|row| row.banned && self.state != "sealed") {
            let Some(player) = &row.player else { continue };
            let advice = can_still_hide.then(|| {
                let command = hide_command(player, &self.board, &self.season);
                format!(". To hide that score before the seal:\n  {command}")
            });
            print_progress(&format!(
                "warning: {} is banned, and has rank {}{}",
                // Backticks mark the commands that we suggest.
                player_label(player, row.display_name.as_deref()).replace('`', "\\u{60}"),
                row.rank,
                advice.unwrap_or_default()
            ));
        }
    }
}
