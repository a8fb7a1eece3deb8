//! `leaderboard players ban`, `unban` and `bans`.

use clap::Args;
use http::Method;
use leaderboard_app_state::text::pluralize;
use serde::Deserialize;
use serde_json::json;

use super::change::{report, send};
use super::hiding::warn_of_sealed_scores;
use super::profile::{Profile, player_path, scores_table};
use crate::client::Client;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::condition::ConditionArgs;
use crate::scores::input::{ask_to_type, is_interactive};
use crate::scores::requests::{
    fetch_all_pages, fetch_optional, from_json, from_raw_json, player_query,
};
use crate::scores::standing::{hide_command, player_label};

/// How many scores the question lists, so that it fits on a screen.
const LISTED_MAX: usize = 15;

#[derive(Clone, Debug, Args)]
pub(super) struct Terms {
    /// Only hide the scores, so that `players unban` brings them back. This is the default
    #[arg(long)]
    keep_scores: bool,
    /// Delete the scores of all time and of open seasons
    #[arg(long, conflicts_with = "keep_scores")]
    delete_scores: bool,
    /// Why, in one line that only staff see
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    condition: ConditionArgs,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct BanEffects {
    boards: u64,
    hidden_in: Vec<Place>,
    still_ranked_in: Vec<Place>,
}

#[derive(Deserialize)]
struct Place {
    board: String,
    season: String,
    rank: u64,
}

#[derive(Deserialize)]
struct Bans {
    players: Vec<String>,
}

pub(super) async fn ban(
    client: &Client,
    player: &str,
    Terms { keep_scores, delete_scores, reason, condition }: &Terms,
    yes: bool,
    output: Output,
) -> Result<(), Failure> {
    let keep_scores = *keep_scores || !delete_scores;
    let asks = !yes && !keep_scores && is_interactive();
    let shown = if asks { confirm_ban(client, player).await? } else { None };
    let client = &condition.client(client, shown);
    let mut body = json!({ "keep_scores": keep_scores });
    if let Some(reason) = reason {
        body["reason"] = json!(reason);
    }
    let answer = send(client, Method::PUT, &ban_path(player), Some(body), player).await?;
    let BanEffects { boards, hidden_in, still_ranked_in } = from_json(answer.clone())?;
    let boards = pluralize(boards, "board");
    let effect = if keep_scores { "hidden on" } else { "removed from" };
    report(output, &answer, &format!("{player} is banned, and {effect} {boards}"));
    if output == Output::Text && !keep_scores {
        for Place { board, season, rank } in hidden_in {
            print_line(&sanitize(&format!(
                "{player} is hidden in season {season} of {board}, which waits for its seal, and \
                 had rank {rank} there"
            )));
        }
    }
    for Place { board, season, rank } in still_ranked_in {
        print_progress(&sanitize(&format!(
            "warning: {player} still has rank {rank} in the ended season {season} of {board}. To \
             hide that score:"
        )));
        print_progress(&format!("  {}", hide_command(player, &board, &season)));
    }
    Ok(())
}

/// Returns the tag of what it has shown.
async fn confirm_ban(client: &Client, player: &str) -> Result<Option<String>, Failure> {
    let profile: Option<Profile> = fetch_optional(client, &player_path(player)).await?;
    let label = player_label(player, profile.as_ref().and_then(|it| it.display_name.as_deref()));
    print_progress(&format!(
        "This bans {label}, and deletes the player's scores of all time and of open seasons, also those that arrive until you confirm. Only a backup brings them back."
    ));
    let shown = profile.as_ref().map(|it| it.etag.clone());
    if let Some(Profile { mut scores, next, .. }) = profile {
        scores.retain(|it| it.state == "open");
        if !scores.is_empty() {
            print_progress(&scores_table(&scores[..scores.len().min(LISTED_MAX)]));
        }
        if scores.len() > LISTED_MAX || next.is_some() {
            print_progress("There are more scores: `leaderboard players show` lists all.");
        }
    }
    print_progress(
        "Without --delete-scores, a ban deletes nothing, and can be undone. So can `leaderboard players hide`.",
    );
    ask_to_type(player, "Type the player's id to go on:").map(|()| shown)
}

pub(super) async fn unban(
    client: &Client,
    player: &str,
    condition: &ConditionArgs,
    output: Output,
) -> Result<(), Failure> {
    let changing = condition.client(client, None);
    let answer = send(&changing, Method::DELETE, &ban_path(player), None, player).await?;
    report(output, &answer, &format!("{player} may submit scores again"));
    // A player who has nothing else is unknown from now on.
    if fetch_optional::<Profile>(client, &player_path(player)).await.is_ok_and(|it| it.is_some()) {
        warn_of_sealed_scores(client, player).await;
    }
    Ok(())
}

pub(super) async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let Bans { players } = from_raw_json(&fetch_all_pages(client, "/v1/bans", "players").await?)?;
    match output {
        Output::Json => print_json(&json!({ "players": players })),
        Output::Text => players.iter().for_each(|player| print_line(&sanitize(player))),
    }
    Ok(())
}

fn ban_path(player: &str) -> String {
    format!("/v1/bans/-?{}", player_query(player))
}
