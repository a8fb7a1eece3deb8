//! `leaderboard boards`: lists, creates, changes and deletes boards.

use std::io;
use std::time::Duration;

use clap::{Args, Subcommand};
use http::Method;
use leaderboard_app_http::duration::format_duration;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::submit::{from_json, new_idempotency_key, parse_name, percent_encode};
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::client::view::sanitize;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::table::{format_table, format_timestamp, or_dash};
use crate::output::{Output, console, print_line, print_progress as tell};

const SET_HELP: &str = "\
Creates the board, or changes only the given rules of an existing one. --operator,
--order and --ranking are fixed once the board has scores. With --capacity, players
who drop out of the best are forgotten, and start again from nothing.

Examples:
  leaderboard boards set race --operator best --order asc
  leaderboard boards set arcade --windows day,week,month --capacity 100000
  leaderboard boards set arcade --season spring      ends the current season
  leaderboard boards set race --rules '{\"bounds\":{\"min\":0,\"max\":3600000}}'";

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
    /// List the seasons of a board: those that are open, then those that have ended
    Seasons {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Create a board, or change its rules
    #[command(after_help = SET_HELP)]
    Set {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Take the rules that are not given from this board
        #[arg(long, value_name = "BOARD", value_parser = parse_name)]
        like: Option<String>,
        #[command(flatten)]
        rules: Box<RulesArgs>,
    },
    /// Delete a board and all of its scores. Asks first if standard input is a terminal
    Delete {
        /// The board
        #[arg(value_name = "BOARD", value_parser = parse_name)]
        board: String,
        /// Don't ask
        #[arg(short, long)]
        yes: bool,
    },
    /// Correct the current day, week and month after a clock was ahead
    #[command(after_help = RESET_TIME_HELP)]
    ResetTime,
}

/// Options for a board's rules. The nodes check the values, so that newer nodes can accept more.
#[derive(Clone, Debug, Args)]
struct RulesArgs {
    /// How scores of one player combine: best, latest, sum, min, max or first
    #[arg(long, value_name = "OPERATOR")]
    operator: Option<String>,
    /// Order of the ranking: desc (high scores first) or asc
    #[arg(long, value_name = "ORDER")]
    order: Option<String>,
    /// How equal scores are ranked: ordinal, competition or dense
    #[arg(long, value_name = "RANKING")]
    ranking: Option<String>,
    /// Keep only this many of the best players
    #[arg(long, value_name = "N")]
    capacity: Option<u64>,
    /// Also keep separate rankings for: day, week, month
    #[arg(long, value_name = "WINDOW,…", value_delimiter = ',')]
    windows: Option<Vec<String>>,
    /// Start a season with this name, and end the current one
    #[arg(long, value_name = "NAME")]
    season: Option<String>,
    /// Any of the board's rules, as JSON; a node's /docs page lists them
    #[arg(long, value_name = "JSON", value_parser = parse_json_object)]
    rules: Option<Map<String, Value>>,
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
}

pub(crate) async fn boards(args: &BoardsArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let path = |board: &str| format!("/v1/boards/{}", percent_encode(board));
    match &args.what {
        BoardsCommand::List { output } => {
            let said = client.request(&Method::GET, "/v1/boards", None, None).await?;
            match output {
                Output::Json => print_line(&said.to_string()),
                Output::Text => print_line(&boards_table(&from_json(said)?)),
            }
        }
        BoardsCommand::Seasons { board, output } => {
            let path = format!("{}/seasons", path(board));
            let said = client.request(&Method::GET, &path, None, None).await?;
            match output {
                Output::Json => print_line(&said.to_string()),
                Output::Text => print_line(&seasons_table(&from_json(said)?)),
            }
        }
        BoardsCommand::Set { board, like, rules } => {
            let mut rules = rules.to_json()?;
            if let (Some(like), Value::Object(rules)) = (like, &mut rules) {
                let other = client.request(&Method::GET, &path(like), None, None).await?;
                for (name, rule) in from_json::<Map<String, Value>>(other)? {
                    if !["board", "players", "created_index"].contains(&&*name) {
                        rules.entry(name).or_insert(rule);
                    }
                }
            }
            // Rules that are not given stay as they are, or get their defaults on a new board.
            let there = client.request(&Method::GET, "/v1/boards", None, None).await?;
            let there: Boards = from_json(there)?;
            let is_there = there.boards.iter().any(|it| it.board == *board);
            let method = if is_there { Method::PATCH } else { Method::PUT };
            client
                .request(&method, &path(board), Some(&rules), Some(&new_idempotency_key()))
                .await?;
            print_line(&format!("{board} is {}", if is_there { "changed" } else { "there" }));
        }
        BoardsCommand::Delete { board, yes } => {
            if !yes && console::is_terminal(&io::stdin()) && !prompt_confirmation(board) {
                let message = format!("{} stays as it is", sanitize(board));
                return Err(Failure { exit_code: FAILED, message });
            }
            client
                .request(&Method::DELETE, &path(board), None, Some(&new_idempotency_key()))
                .await?;
            print_line(&format!("{board} is deleted"));
        }
        BoardsCommand::ResetTime => reset_time(&client).await?,
    }
    Ok(())
}

/// Asks for the name of the board, which nobody types by mistake.
fn prompt_confirmation(board: &str) -> bool {
    let shown = sanitize(board);
    tell(&format!("This deletes {shown} and all of its scores, for good. Type its name to go on:"));
    let mut typed = String::new();
    io::stdin().read_line(&mut typed).is_ok() && typed.trim_end_matches(['\r', '\n']) == board
}

/// Tries the leader first: only it knows the clocks of all nodes.
async fn reset_time(client: &Client) -> Result<(), Failure> {
    let (view, _) = client.fetch_leader_view().await?;
    let leader = view.leader.and_then(|leader| view.member(leader)?.http.as_ref()?.parse().ok());
    let mut client = client.clone();
    client.endpoints.splice(0..0, leader);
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

fn seasons_table(Seasons { seasons }: &Seasons) -> String {
    let rows = seasons.iter().map(|it| {
        vec![
            it.season.clone(),
            it.players.to_string(),
            if it.open { "open" } else { "ended" }.to_owned(),
            format_timestamp(it.from_ms),
            or_dash(it.until_ms.map(format_timestamp)),
        ]
    });
    format_table(&["SEASON", "PLAYERS", "STATE", "FROM", "UNTIL"], &rows.collect::<Vec<_>>())
}

impl RulesArgs {
    fn to_json(&self) -> Result<Value, Failure> {
        let mut rules = self.rules.clone().unwrap_or_default();
        for (name, value) in [
            ("operator", self.operator.as_ref().map(|it| json!(it))),
            ("order", self.order.as_ref().map(|it| json!(it))),
            ("ranking", self.ranking.as_ref().map(|it| json!(it))),
            ("capacity", self.capacity.map(|it| json!(it))),
            ("windows", self.windows.as_ref().map(|it| json!(it))),
            ("season", self.season.as_ref().map(|it| json!(it))),
        ] {
            let Some(value) = value else { continue };
            if rules.insert(name.to_owned(), value).is_some() {
                let message = format!("--{name} and --rules both set {name}");
                return Err(Failure { exit_code: BAD_USAGE, message });
            }
        }
        Ok(Value::Object(rules))
    }
}

fn parse_json_object(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text).map_err(|error| format!("it must be a JSON object: {error}"))
}
