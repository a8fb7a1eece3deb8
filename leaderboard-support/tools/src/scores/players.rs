//! `leaderboard players`: corrects scores and names, and removes and bans players.

use clap::{Args, Subcommand};
use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::input::parse_name;
use super::requests::{
    board_path, check_answer_names_player, new_idempotency_key, percent_encode, player_query,
};
use super::style::ScoreStyle;
use super::submit::{ScoreArgs, format_receipt};
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::{Output, print_json, print_line};

const SET_HELP: &str = "\
The board's rules don't matter: the player has exactly this score afterwards. Only one
ranking changes: that of all time, or with --season that of a season, which may have
ended. A changed score loses its metadata, unless you give --metadata again.

Examples:
  leaderboard players set race alice 71250
  leaderboard players set race alice 71250 --season week
  leaderboard players set race alice 71250 --season 2026-W51";

const RENAME_HELP: &str = "\
Scores and places stay, also among equal scores and in seasons that have ended. No
other player may have the new name.

Example:
  leaderboard players rename alice alicia";

const REMOVE_HELP: &str = "\
Without --board, removes the player from all boards and all of their seasons.

Examples:
  leaderboard players remove alice
  leaderboard players remove alice --board race
  leaderboard players remove alice --board race --season current";

/// Options of `leaderboard players`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PlayersArgs {
    #[command(subcommand)]
    what: PlayersCommand,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum PlayersCommand {
    /// Set a player's score
    #[command(after_help = SET_HELP)]
    Set {
        #[command(flatten)]
        new: ScoreArgs,
        /// Season in which to set the score: day, week, month, current, or a season's name
        /// [default: all time]
        #[arg(long, value_name = "SEASON", value_parser = parse_name)]
        season: Option<String>,
    },
    /// Rename a player on all boards
    #[command(after_help = RENAME_HELP)]
    Rename {
        /// Name of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        /// The new name
        #[arg(value_name = "NAME", value_parser = parse_name)]
        to: String,
    },
    /// Remove a player
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// Name of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
        /// Remove the player only from this board
        #[arg(long, value_name = "BOARD", value_parser = parse_name)]
        board: Option<String>,
        /// Remove the player only from this season of --board: day, week, month, current, or a
        /// season's name
        #[arg(long, value_name = "SEASON", value_parser = parse_name, requires = "board")]
        season: Option<String>,
    },
    /// Remove a player from all open rankings for good, and refuse further scores
    Ban {
        /// Name of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
    },
    /// Lift a ban. The removed scores do not come back
    Unban {
        /// Name of the player
        #[arg(value_name = "PLAYER", value_parser = parse_name)]
        player: String,
    },
    /// List the banned players
    Bans {
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
}

#[derive(Deserialize)]
struct BansPage {
    players: Vec<String>,
    next: Option<String>,
}

pub(crate) async fn players(args: &PlayersArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let on_board = |board: &str, player: &str, season: &Option<String>| {
        let season = season.as_deref().map(|season| format!("&season={}", percent_encode(season)));
        let path = format!("{}/players/-?{}", board_path(board), player_query(player));
        path + &season.unwrap_or_default()
    };
    let everywhere = |player: &str| format!("/v1/players/-?{}", player_query(player));
    let ban = |player: &str| format!("/v1/bans/-?{}", player_query(player));
    let (method, path, body, player) = match &args.what {
        PlayersCommand::Set { new, season } => {
            let body = json!({ "score": new.score, "metadata": new.metadata });
            (Method::PUT, on_board(&new.board, &new.player, season), Some(body), &new.player)
        }
        PlayersCommand::Rename { player, to } => {
            (Method::PATCH, everywhere(player), Some(json!({ "player": to })), to)
        }
        PlayersCommand::Remove { player, board, season } => match board {
            Some(board) => (Method::DELETE, on_board(board, player, season), None, player),
            None => (Method::DELETE, everywhere(player), None, player),
        },
        PlayersCommand::Ban { player } => (Method::PUT, ban(player), None, player),
        PlayersCommand::Unban { player } => (Method::DELETE, ban(player), None, player),
        PlayersCommand::Bans { output } => return list_bans(&client, *output).await,
    };
    let said = client.request(&method, &path, body.as_ref(), Some(&new_idempotency_key())).await?;
    check_answer_names_player(said["player"].as_str(), player)?;
    print_line(&match &args.what {
        PlayersCommand::Set { new, .. } => {
            // Maybe the name has a mistake.
            let is_new = said["previous"].is_null();
            let style = ScoreStyle::fetch(&client, &new.board).await;
            format_receipt(said, style)? + if is_new { ", and was not there before" } else { "" }
        }
        PlayersCommand::Rename { player, to } => {
            format!("{} is {} now", sanitize(player), sanitize(to))
        }
        PlayersCommand::Remove { player, .. } => format!("{} is removed", sanitize(player)),
        PlayersCommand::Ban { player } => {
            // None if the name has a mistake.
            let boards = said["boards"].as_u64().unwrap_or_default();
            let plural = if boards == 1 { "" } else { "s" };
            format!("{} is banned, and removed from {boards} board{plural}", sanitize(player))
        }
        PlayersCommand::Unban { player } => format!("{} may submit scores again", sanitize(player)),
        PlayersCommand::Bans { .. } => return Ok(()),
    });
    Ok(())
}

async fn list_bans(client: &Client, output: Output) -> Result<(), Failure> {
    let (mut players, mut next) = (Vec::new(), Some("bans".to_owned()));
    while let Some(path) = next {
        let page: BansPage =
            client.request_typed(&Method::GET, &format!("/v1/{path}"), None, None).await?;
        players.extend(page.players);
        next = page.next;
    }
    match output {
        Output::Json => print_json(&json!({ "players": players })),
        Output::Text => players.iter().for_each(|player| print_line(&sanitize(player))),
    }
    Ok(())
}
