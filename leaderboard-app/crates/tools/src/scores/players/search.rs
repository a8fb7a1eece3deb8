//! Finds players by display name, and catches a display name that is given in place of an id.

use http::Method;
use leaderboard_app_state::ranking::names::fold_name;
use serde::Deserialize;
use unicode_normalization::UnicodeNormalization as _;

use super::profile::{Profile, player_path};
use crate::client::Client;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::requests::{fetch_optional, from_json, percent_encode};

/// How many players with the same display name a message lists.
const NAMESAKES_MAX: u8 = 20;

#[derive(Deserialize)]
struct Matches {
    players: Vec<Match>,
    more: bool,
}

#[derive(Deserialize)]
struct Match {
    player: String,
    display_name: Option<String>,
    banned: bool,
    hidden: bool,
    /// The newest score, by which people tell namesakes apart.
    #[serde(skip)]
    latest: Option<String>,
}

pub(super) async fn find(
    client: &Client,
    text: &str,
    n: u8,
    output: Output,
) -> Result<(), Failure> {
    let answer = client.request(&Method::GET, &search_path(text, n), None, None).await?;
    if output == Output::Json {
        print_json(&answer);
        return Ok(());
    }
    let Matches { mut players, more } = from_json(answer)?;
    add_latest_scores(client, &mut players).await?;
    match &*players {
        [] => {
            print_progress("no player has this id, and no display name has a word that begins so");
        }
        players => print_line(&matches_table(players)),
    }
    if more {
        print_progress("more players match: type the whole name, or raise -n");
    }
    Ok(())
}

/// Fails if `given` is no known id but a display name, and warns if it is both. It never picks the
/// player, because display names are not unique. `advice` ends the message.
pub(super) async fn check_id(client: &Client, given: &str, advice: &str) -> Result<(), Failure> {
    let found = fetch_optional(client, &search_path(given, NAMESAKES_MAX)).await?;
    let Some(Matches { players, .. }) = found else { return Ok(()) };
    let (same_id, mut namesakes): (Vec<_>, Vec<_>) =
        players.into_iter().partition(|it| it.player.nfc().eq(given.nfc()));
    namesakes.retain(|it| it.display_name.as_deref().map(fold_name) == Some(fold_name(given)));
    if namesakes.is_empty() {
        return Ok(());
    }
    add_latest_scores(client, &mut namesakes).await?;
    let (given, table) = (sanitize(given), matches_table(&namesakes));
    if same_id.is_empty() {
        let message = format!(
            "no player has the id {given}. It is the display name of:\n{table}\nRepeat the command \
             with the id from the column PLAYER.{advice}"
        );
        return Err(Failure { exit_code: FAILED, message });
    }
    print_progress(&format!(
        "warning: {given} is taken as an id. It is also the display name of:\n{table}"
    ));
    Ok(())
}

/// One result needs none, and not every key may read them.
async fn add_latest_scores(client: &Client, players: &mut [Match]) -> Result<(), Failure> {
    if players.len() < 2 {
        return Ok(());
    }
    for found in players {
        let profile: Option<Profile> = fetch_optional(client, &player_path(&found.player)).await?;
        found.latest = profile.and_then(|profile| profile.latest_score());
    }
    Ok(())
}

fn search_path(text: &str, n: u8) -> String {
    format!("/v1/players?name={}&n={n}", percent_encode(text))
}

fn matches_table(players: &[Match]) -> String {
    let width = if players.iter().any(|it| it.latest.is_some()) { 4 } else { 3 };
    let rows = players.iter().map(|it| {
        let standing = match (it.banned, it.hidden) {
            (true, true) => "banned, hidden",
            (true, false) => "banned",
            (false, true) => "hidden",
            (false, false) => "-",
        };
        let (name, latest) = (or_dash(it.display_name.as_ref()), or_dash(it.latest.as_ref()));
        [it.player.clone(), name, standing.to_owned(), latest][..width].to_vec()
    });
    format_table(
        &["PLAYER", "NAME", "STANDING", "LATEST SCORE"][..width],
        &rows.collect::<Vec<_>>(),
    )
}
