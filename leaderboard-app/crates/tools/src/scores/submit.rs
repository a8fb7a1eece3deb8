//! `leaderboard submit`, `top` and `rank`: submits scores and shows rankings.

use clap::Args;
use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::input::{parse_metadata, parse_name};
use super::requests::{
    check_answer_names_player, from_json, new_idempotency_key, percent_encode, player_query,
    to_json_line, unexpected_response,
};
use super::score_input::ScoreInput;
use super::standing::player_label;
use super::style::ScoreStyle;
use crate::client::Client;
use crate::client::args::EndpointArgs;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::table::format_table;
use crate::output::{Output, print_json, print_line, print_progress};

pub(crate) const SUBMIT_HELP: &str = "\
The board's rules decide how the score counts: for instance it is added, or replaces
a lower one. The command returns when a majority of nodes has the score on disk. A
lost response is retried, and the score still counts once.

SCORE is as the board shows it, such as 1:11.255 or 71.255. On a board with decimals,
write a whole number as 71.0, or stored units as in 71255e0: plain digits other than
0 and other exponents are refused.

If the score changes, the player's metadata is replaced by --metadata, or removed.

Examples:
  leaderboard submit default alice 10
  leaderboard submit race bob 1:11.255 --season-ranks
  leaderboard submit race bob -- -3.0
  leaderboard submit race bob 59.140 --metadata '{\"car\":\"red\"}' \\
      --season 2026-W51

A script that repeats the command must give the same --idempotency-key each time, or
the score may count twice.

Exit codes: 0 accepted, 1 refused or unknown, 2 bad usage.";

pub(crate) const TOP_HELP: &str = "\
Examples:
  leaderboard top default
  leaderboard top race -n 100 --season week -o json | jq -r '.rows[].player'";

pub(crate) const RANK_HELP: &str = "\
Examples:
  leaderboard rank default alice
  leaderboard rank default alice --around 5";

/// The score of a player on a board.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScoreArgs {
    /// The board
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    pub(crate) board: String,
    /// Id of the player
    #[arg(value_name = "PLAYER", value_parser = parse_name)]
    pub(crate) player: String,
    /// The score as the board shows it, such as 83.456 or 1:12.350; or in stored units, such as
    /// 83456e0, within ±9007199254740991
    #[arg(value_name = "SCORE", allow_negative_numbers = true)]
    pub(super) score: ScoreInput,
    /// JSON to store with the score; the board limits its size
    #[arg(long, value_name = "JSON", value_parser = parse_metadata)]
    pub(crate) metadata: Option<Value>,
}

/// Options of `leaderboard submit`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SubmitArgs {
    #[command(flatten)]
    new: ScoreArgs,
    /// Count the score only while this season is open, such as 2026-W51
    #[arg(long, value_name = "NAME")]
    season: Option<String>,
    /// Also show the player's score and rank in each open season
    #[arg(long)]
    season_ranks: bool,
    /// Repeated submissions with the same key count once, while the cluster keeps the key [default: a new key]
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

/// Options for the ranking and the output format.
#[derive(Clone, Debug, Args)]
pub(crate) struct RankingArgs {
    /// The board
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    pub(crate) board: String,
    /// Season to show: day, week, month, current, previous, or a season's name [default: all time]
    #[arg(long, value_name = "SEASON")]
    pub(crate) season: Option<String>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    pub(crate) output: Output,
}

/// Options of `leaderboard top` and `leaderboard watch`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    pub(crate) ranking: RankingArgs,
    /// Number of players
    #[arg(short, value_name = "N", default_value = "10", value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) n: u16,
    #[command(flatten)]
    pub(crate) endpoints: EndpointArgs,
}

/// Options of `leaderboard rank`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RankArgs {
    #[command(flatten)]
    ranking: RankingArgs,
    /// Id of the player
    #[arg(value_name = "PLAYER", value_parser = parse_name)]
    player: String,
    /// Also show this many players above and below
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    around: Option<u8>,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

/// A line of a ranking.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Row {
    /// The rows of a delta have none.
    #[serde(default)]
    pub(crate) rank: u64,
    /// `None` if the player was erased from a sealed season.
    pub(crate) player: Option<String>,
    pub(crate) display_name: Option<String>,
    pub(crate) score: i64,
}

impl Row {
    /// The id for a terminal.
    pub(super) fn name(&self) -> String {
        sanitize(self.player.as_deref().unwrap_or("(erased)"))
    }
}

#[derive(Deserialize)]
struct Rows {
    of: u64,
    rows: Vec<Row>,
}

#[derive(Deserialize)]
struct Receipt {
    player: String,
    previous: Option<i64>,
    score: i64,
    improved: bool,
    rank: Option<u64>,
    of: u64,
}

/// The message about a submitted or corrected score.
pub(super) fn format_receipt(answer: Value, style: ScoreStyle) -> Result<String, Failure> {
    let Receipt { player, previous, score, improved, rank, of } = from_json(answer)?;
    let (player, shown) = (sanitize(&player), style.format(score));
    Ok(match (rank, previous) {
        (None, _) => format!(
            "{player} is not on the board, which keeps only the {of} best \
            players"
        ),
        (Some(rank), Some(before)) if !improved && before == score => {
            format!("{player} stays at {shown}, rank {rank} of {of}")
        }
        (Some(rank), _) => format!("{player} has {shown}, rank {rank} of {of}"),
    })
}

#[derive(Deserialize)]
struct SeasonRank {
    season: String,
    score: i64,
    rank: u64,
    of: u64,
}

#[derive(Deserialize)]
struct PlayerRank {
    rank: u64,
    player: String,
    display_name: Option<String>,
    score: i64,
    of: u64,
    percentile: f64,
}

pub(crate) async fn submit(args: &SubmitArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let ScoreArgs { board, player, score, .. } = &args.new;
    let style = ScoreStyle::try_fetch(&client, board).await?;
    let mut body = json!({ "player": player, "score": score.resolve(style)? });
    if args.season_ranks {
        body["season_ranks"] = json!(true);
    }
    if let Some(metadata) = &args.new.metadata {
        body["metadata"] = metadata.clone();
    }
    if let Some(season) = &args.season {
        body["season"] = json!(season);
    }
    let key = args.idempotency_key.clone().unwrap_or_else(new_idempotency_key);
    let path = format!("/v1/boards/{}/scores", percent_encode(board));
    let answer = client.request(&Method::POST, &path, Some(&body), Some(&key)).await?;
    if args.output == Output::Json {
        print_json(&answer);
        return Ok(());
    }
    let seasons: Option<Vec<SeasonRank>> = from_json(answer["seasons"].clone())?;
    print_line(&format_receipt(answer, style)?);
    if args.season_ranks && seasons.is_none() {
        print_progress("the ranks in seasons could not be read: see `leaderboard rank --season`");
    }
    for SeasonRank { season, score, rank, of } in seasons.unwrap_or_default() {
        let (season, score) = (sanitize(&season), style.format(score));
        print_line(&format!("season {season}: {score}, rank {rank} of {of}"));
    }
    Ok(())
}

pub(crate) async fn top(args: &TopArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let path = args.ranking.resource_path(&format!("top?n={}", args.n));
    let answer: Box<RawValue> = client.request_typed(&Method::GET, &path, None, None).await?;
    args.ranking.print_response(&client, &answer, None).await
}

pub(crate) async fn rank(args: &RankArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    let player = player_query(&args.player);
    if let Some(around) = args.around {
        let what = format!("players/-/around?{player}&above={around}&below={around}");
        let path = args.ranking.resource_path(&what);
        let answer: Box<RawValue> = client.request_typed(&Method::GET, &path, None, None).await?;
        let Rows { rows, .. } =
            serde_json::from_str(answer.get()).map_err(|_| unexpected_response())?;
        check_answer_names_player(rows.iter().filter_map(|it| it.player.as_deref()), &args.player)?;
        return args.ranking.print_response(&client, &answer, Some(&args.player)).await;
    }
    let path = args.ranking.resource_path(&format!("players/-?{player}"));
    let answer: Box<RawValue> = client.request_typed(&Method::GET, &path, None, None).await?;
    let PlayerRank { rank, player, display_name, score, of, percentile } =
        serde_json::from_str(answer.get()).map_err(|_| unexpected_response())?;
    check_answer_names_player([&*player], &args.player)?;
    if args.ranking.output == Output::Json {
        print_json(&to_json_line(&answer));
        return Ok(());
    }
    let style = ScoreStyle::fetch(&client, &args.ranking.board).await;
    let (player, score) = (player_label(&player, display_name.as_deref()), style.format(score));
    print_line(&format!(
        "{player} has {score}, rank {rank} of {of}, at least as good as {percentile:.1} % of the \
         players"
    ));
    Ok(())
}

impl RankingArgs {
    /// The path of a resource of this ranking.
    pub(crate) fn resource_path(&self, what: &str) -> String {
        let joint = if what.contains('?') { '&' } else { '?' };
        let season =
            self.season.as_deref().map(|name| format!("{joint}season={}", percent_encode(name)));
        format!("/v1/boards/{}/{what}{}", percent_encode(&self.board), season.unwrap_or_default())
    }

    async fn print_response(
        &self,
        client: &Client,
        answer: &RawValue,
        marked: Option<&str>,
    ) -> Result<(), Failure> {
        if self.output == Output::Json {
            print_json(&to_json_line(answer));
            return Ok(());
        }
        let Rows { of, rows: players } =
            serde_json::from_str(answer.get()).map_err(|_| unexpected_response())?;
        if players.is_empty() {
            print_progress("nobody has a score yet");
            return Ok(());
        }
        print_line(&ranking_table(&players, marked, ScoreStyle::fetch(client, &self.board).await));
        if of > players.len() as u64 {
            print_progress(&format!("{} of {of} players", players.len()));
        }
        Ok(())
    }
}

/// Formats players as a table, and marks one of them.
pub(super) fn ranking_table(players: &[Row], marked: Option<&str>, style: ScoreStyle) -> String {
    let widths = players.iter().map(|row| style.format(row.score).len());
    let width = widths.max().unwrap_or_default().max("SCORE".len());
    let cells = players.iter().map(|row| {
        let mark = if marked.is_some() && marked == row.player.as_deref() { " ◀" } else { "" };
        vec![
            row.rank.to_string(),
            format!("{:>width$}", style.format(row.score)),
            row.name() + mark,
            row.display_name.clone().unwrap_or_default(),
        ]
    });
    let names = if players.iter().any(|row| row.display_name.is_some()) { "NAME" } else { "" };
    // Numbers come first: they line up whatever script the names are in.
    format_table(
        &["RANK", &format!("{:>width$}", "SCORE"), "PLAYER", names],
        &cells.collect::<Vec<_>>(),
    )
}
