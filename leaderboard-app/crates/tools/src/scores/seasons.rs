//! `leaderboard seasons`: lists, ends, reviews, seals and reopens the seasons of a board.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use http::Method;
use leaderboard_app_state::log::command::ALL_TIME_ONLY;
use leaderboard_app_state::text::format_timestamp;
use leaderboard_app_state::text::pluralize;
use serde::Deserialize;

use super::condition::ConditionArgs;
use super::input::{confirm, is_interactive, parse_name};
use super::requests::{board_path, from_json, new_idempotency_key, percent_encode, resolve_season};
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line, print_progress};

mod review;

const REVIEW_HELP: &str = "\
A hidden row stands at the rank that it would have, which is shown in brackets. A
row that is hidden at the seal stays hidden for good.

Examples:
  leaderboard seasons review race 2026-W51
  leaderboard seasons review cup previous -n 3";

/// Options of `leaderboard seasons`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SeasonsArgs {
    #[command(subcommand)]
    what: SeasonsCommand,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum SeasonsCommand {
    /// List the seasons of a board: those that are open, then those that have ended
    List {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// End a named season
    End(SeasonArgs),
    /// Show the best rows of a season before its seal, with banned and hidden players
    #[command(after_help = REVIEW_HELP)]
    Review {
        #[command(flatten)]
        which: SeasonArgs,
        /// Number of ranked rows, and of hidden rows
        #[arg(short, value_name = "N", default_value = "20", value_parser = clap::value_parser!(u16).range(1..=1000))]
        n: u16,
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Make the ranks of an ended season final. Warns of banned players among the first 100.
    /// Asks first if standard input is a terminal
    Seal {
        #[command(flatten)]
        which: SeasonArgs,
        /// Don't ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        condition: ConditionArgs,
    },
    /// Reopen a named season that is not sealed, and end the open one
    Reopen(SeasonArgs),
}

#[derive(Clone, Debug, Args)]
struct SeasonArgs {
    /// The board
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    board: String,
    /// A season's name, or `current` or `previous`
    #[arg(value_name = "SEASON", value_parser = parse_name)]
    season: String,
}

#[derive(Deserialize)]
struct Seasons {
    seasons: Vec<Season>,
}

#[derive(Deserialize)]
struct Season {
    season: String,
    open: bool,
    from_ms: u64,
    until_ms: Option<u64>,
    players: u64,
    seal: Option<Seal>,
}

#[derive(Deserialize)]
struct Seal {
    index: u64,
    digest: String,
}

/// The seasons that a change has ended or discarded, and the banned winners that it has sealed.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Effects {
    ended: Vec<String>,
    discarded: Vec<String>,
    /// The rows that each ranking has lost.
    dropped: BTreeMap<String, u64>,
    banned: Vec<String>,
}

impl Effects {
    pub(super) fn print(&self) {
        for season in &self.ended {
            print_line(&format!("season {} has ended", sanitize(season)));
        }
        for season in &self.discarded {
            let count = self.dropped.get(season);
            let scores = count.map_or("scores".to_owned(), |rows| pluralize(*rows, "score"));
            print_line(&format!("season {} is discarded, with its {scores}", sanitize(season)));
        }
        for (season, rows) in &self.dropped {
            let ranking = match season.as_str() {
                _ if self.discarded.contains(season) => continue,
                ALL_TIME_ONLY => "the ranking of all time".to_owned(),
                season => format!("season {}", sanitize(season)),
            };
            print_line(&format!("{ranking} has dropped its last {}", pluralize(*rows, "player")));
        }
        if !self.banned.is_empty() {
            let players = sanitize(&self.banned.join(", "));
            print_progress(&format!("warning: the sealed ranks include banned players: {players}"));
        }
    }
}

pub(crate) async fn seasons(args: &SeasonsArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let (SeasonArgs { board, season }, action, state) = match &args.what {
        SeasonsCommand::List { board, output } => {
            return list_seasons(&client, board, *output).await;
        }
        SeasonsCommand::Review { which, n, output } => {
            return review::review(&client, &which.board, &which.season, *n, *output).await;
        }
        SeasonsCommand::End(which) => (which, "end", "had ended already"),
        SeasonsCommand::Seal { which, .. } => (which, "seal", "is sealed"),
        SeasonsCommand::Reopen(which) => (which, "reopen", "is open"),
    };
    let season = &resolve_season(&client, board, season).await?;
    if let SeasonsCommand::Seal { yes, .. } = args.what {
        review::warn_before_seal(&client, board, season, !yes && is_interactive()).await?;
    }
    if matches!(args.what, SeasonsCommand::Seal { yes: false, .. }) {
        confirm(season, &format!("This seals {season}: nobody can ever correct or reopen it."))?;
    }
    let path = format!("{}/seasons/{}:{action}", board_path(board), percent_encode(season));
    let client = match &args.what {
        SeasonsCommand::Seal { condition, .. } => condition.client(&client, None),
        _ => client,
    };
    let said = client.request(&Method::POST, &path, None, Some(&new_idempotency_key())).await?;
    let effects: Effects = from_json(said)?;
    if !matches!(args.what, SeasonsCommand::End(_)) || effects.ended.is_empty() {
        print_line(&format!("season {} {state}", sanitize(season)));
    }
    effects.print();
    Ok(())
}

pub(super) async fn list_seasons(
    client: &Client,
    board: &str,
    output: Output,
) -> Result<(), Failure> {
    let path = format!("{}/seasons", board_path(board));
    let said = client.request(&Method::GET, &path, None, None).await?;
    match output {
        Output::Json => print_json(&said),
        Output::Text => print_line(&seasons_table(&from_json(said)?)),
    }
    Ok(())
}

fn seasons_table(Seasons { seasons }: &Seasons) -> String {
    let rows = seasons.iter().map(|it| {
        let state = match (it.open, &it.seal) {
            (true, _) => "open",
            (false, None) => "ended",
            (false, Some(_)) => "sealed",
        };
        vec![
            it.season.clone(),
            it.players.to_string(),
            state.to_owned(),
            format_timestamp(it.from_ms),
            or_dash(it.until_ms.map(format_timestamp)),
            or_dash(it.seal.as_ref().map(|seal| seal.index)),
            or_dash(it.seal.as_ref().map(|seal| &seal.digest)),
        ]
    });
    let head = ["SEASON", "PLAYERS", "STATE", "FROM", "UNTIL", "INDEX", "DIGEST"];
    format_table(&head, &rows.collect::<Vec<_>>())
}
