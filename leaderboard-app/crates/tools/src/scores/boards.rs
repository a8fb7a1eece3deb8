//! `leaderboard boards`: lists, creates, changes and deletes boards.

mod delete;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use http::Method;
use leaderboard_app_http::routes;
use leaderboard_app_ops::duration::format_duration;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::input::parse_name;
use super::requests::{board_path, from_json, new_idempotency_key};
use super::rules::{RulesArgs, inherit_rules, keep_range_of_bounds, rules_table};
use super::seasons::{Effects, list_seasons};
use super::style::ScoreStyle;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line};

const SET_HELP: &str = "\
Creates the board, or changes only the given rules of an existing one. Once the board
has scores, --operator, --order and --decimals are fixed, and --ranking can only switch
between ordinal and competition. With --capacity, players who drop out of the best are
forgotten, and start again from nothing.

Examples:
  leaderboard boards set race --operator best --order asc
  leaderboard boards set arcade --windows day,week,month --capacity 100000
  leaderboard boards set arcade --season spring      ends the current season
  leaderboard boards set race --format time --decimals 3 \\
      --bounds 0:30.000..5:00.000
  leaderboard boards set race --time-zone Asia/Tokyo --week-start sunday \\
      --seal-after 1h
  leaderboard boards set cup --season final \\
      --season-until '2030-12-31 18:00 +09:00'";

const RESET_TIME_HELP: &str = "\
If a node's clock was ahead while it led, a day, week or month may have begun too
early; `leaderboard status` reports it. First correct the clocks of all nodes. This
command then renames these seasons to the current day, week and month, and keeps
their scores. Seasons that have ended stay as they are. All nodes must run this
version.";

/// Options of `leaderboard boards`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BoardsArgs {
    #[command(subcommand)]
    what: BoardsCommand,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum BoardsCommand {
    /// List all boards
    List {
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Show all rules of a board
    Show {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// The same as `leaderboard seasons list`
    Seasons {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Create a board; fails if it exists
    Create {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        #[command(flatten)]
        rules: Box<RulesArgs>,
    },
    /// Create a board, or change its rules
    #[command(after_help = SET_HELP)]
    Set {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Create the board with the rules of this other one; further options override them. Fails
        /// if the board exists
        #[arg(long, value_name = "BOARD", value_parser = parse_name)]
        like: Option<String>,
        /// Allow other --decimals on a board with scores. Their stored numbers stay, so from 2 to 3
        /// decimals, 71.25 becomes 7.125
        #[arg(long, conflicts_with = "like")]
        reinterpret_scores: bool,
        #[command(flatten)]
        rules: Box<RulesArgs>,
    },
    /// Delete a board and all of its scores. Asks first if standard input is a terminal. With a
    /// continuous backup, `backup restore-board` can undo it
    Delete {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Refuse if the board differs from the one in this backup file, from which you have made a copy
        #[arg(long, value_name = "FILE")]
        unchanged_since: Option<PathBuf>,
        /// Don't ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Correct the current day, week and month after a clock was ahead
    #[command(after_help = RESET_TIME_HELP)]
    ResetTime,
}

#[derive(Deserialize)]
struct Boards {
    boards: Vec<Board>,
}

#[derive(Deserialize)]
struct Board {
    board: String,
    players: u64,
    operator: String,
    order: String,
    ranking: String,
    capacity: Option<u64>,
    windows: Vec<String>,
    season: Option<String>,
    #[serde(flatten)]
    other_rules: Map<String, Value>,
}

pub(crate) async fn boards(args: &BoardsArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    match &args.what {
        BoardsCommand::List { output } => {
            let answer = client.request(&Method::GET, "/v1/boards", None, None).await?;
            match output {
                Output::Json => print_json(&answer),
                Output::Text => print_line(&boards_table(&from_json(answer)?)),
            }
        }
        BoardsCommand::Show { board, output } => {
            let answer = client.request(&Method::GET, &board_path(board), None, None).await?;
            match output {
                Output::Json => print_json(&answer),
                Output::Text => print_line(&rules_table(&from_json(answer)?)),
            }
        }
        BoardsCommand::Seasons { board, output } => list_seasons(&client, board, *output).await?,
        BoardsCommand::Create { board, rules } => {
            let rules = rules.resolve_bounds(rules.to_json()?, ScoreStyle::default())?;
            create(&client, board, &rules).await?;
        }
        BoardsCommand::Set { board, like: Some(like), rules, .. } => {
            create_like(&client, board, like, rules).await?;
        }
        BoardsCommand::Set { board, like: None, reinterpret_scores, rules } => {
            set(&client, board, rules, *reinterpret_scores).await?;
        }
        BoardsCommand::Delete { board, unchanged_since, yes } => {
            delete::delete(&client, board, unchanged_since.as_deref(), *yes).await?;
        }
        BoardsCommand::ResetTime => reset_time(&client).await?,
    }
    Ok(())
}

async fn create(client: &Client, board: &str, rules: &Value) -> Result<(), Failure> {
    let (client, key) = (client.create_only(), new_idempotency_key());
    client.request(&Method::PUT, &board_path(board), Some(rules), Some(&key)).await?;
    print_line(&format!("{} is created as a new board", sanitize(board)));
    Ok(())
}

/// Never changes an existing board: the other board's rules could end or discard its seasons, although
/// the command names none of them.
async fn create_like(
    client: &Client,
    board: &str,
    like: &str,
    args: &RulesArgs,
) -> Result<(), Failure> {
    let mut rules = args.to_json()?;
    let other = client.request(&Method::GET, &board_path(like), None, None).await?;
    inherit_rules(&mut rules, from_json(other)?);
    create(client, board, &args.resolve_bounds(rules, ScoreStyle::default())?).await
}

/// Rules that are not given stay as they are, or get their defaults on a new board.
async fn set(
    client: &Client,
    board: &str,
    args: &RulesArgs,
    reinterprets_scores: bool,
) -> Result<(), Failure> {
    let mut rules = args.to_json()?;
    let there: Boards = from_json(client.request(&Method::GET, "/v1/boards", None, None).await?)?;
    let current = there.boards.iter().find(|it| it.board == board);
    if reinterprets_scores {
        // The stored numbers stay, those of the bounds too.
        rules.insert("reinterpret_scores".to_owned(), true.into());
    } else if let Some(current) = current {
        keep_range_of_bounds(&mut rules, &current.other_rules);
    }
    let style = current.map(|it| ScoreStyle::default().with_rules(&it.other_rules));
    let rules = &args.resolve_bounds(rules, style.unwrap_or_default())?;
    if current.is_none() {
        return create(client, board, rules).await;
    }
    let key = new_idempotency_key();
    let answer =
        client.request(&Method::PATCH, &board_path(board), Some(rules), Some(&key)).await?;
    print_line(&format!("{} is changed", sanitize(board)));
    from_json::<Effects>(answer)?.print();
    Ok(())
}

/// Tries the leader first: only it knows the clocks of all nodes.
async fn reset_time(client: &Client) -> Result<(), Failure> {
    let (view, _) = client.with_purpose(&routes::RESET_TIME).fetch_leader_view().await?;
    let leader = view.leader.and_then(|leader| view.member(leader)?.http.as_ref()?.parse().ok());
    let client = leader.map_or_else(|| client.clone(), |it| client.with_first_endpoint(it));
    let path = "/v1/cluster/time:reset";
    let done = client.admin_request(&Method::POST, path, None, client.timeout).await;
    let done = done.map_err(|request_error| request_error.into_failure(client.guessing))?;
    match done["ahead_seconds"].as_u64().unwrap_or_default() {
        0 => print_line("the boards' time is correct: nothing to do"),
        ahead => {
            let ahead = format_duration(Duration::from_secs(ahead));
            print_line(&format!("the boards were {ahead} ahead; their time is correct again"));
        }
    }
    Ok(())
}

fn boards_table(Boards { boards }: &Boards) -> String {
    let rows = boards.iter().map(|it| {
        let seasons: Vec<&str> = it.windows.iter().chain(&it.season).map(String::as_str).collect();
        vec![
            it.board.clone(),
            it.players.to_string(),
            it.operator.clone(),
            it.order.clone(),
            it.ranking.clone(),
            or_dash(it.capacity),
            or_dash(Some(seasons.join(",")).filter(|seasons| !seasons.is_empty())),
        ]
    });
    let head = ["BOARD", "PLAYERS", "OPERATOR", "ORDER", "RANKING", "CAPACITY", "SEASONS"];
    format_table(&head, &rows.collect::<Vec<_>>())
}
