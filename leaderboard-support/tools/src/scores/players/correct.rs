//! `leaderboard players correct`: takes one false score out of the rankings that have it.

use clap::{ArgGroup, Args};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::send;
use super::profile::{Profile, ProfileScore, player_path};
use crate::client::Client;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::table::format_table;
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::input::{ask_to_type, is_interactive, parse_name};
use crate::scores::requests::{
    board_path, fetch_all_pages, from_json, from_raw_json, player_query, resolve_season,
};
use crate::scores::score_input::ScoreInput;
use crate::scores::style::ScoreStyle;

pub(super) const USAGE: &str = "\
leaderboard players correct [OPTIONS] <BOARD> <PLAYER>
           <--to <SCORE>|--remove|--subtract <POINTS>>";

pub(super) const HELP: &str = "\
All rankings change, or none. The rows lose their metadata. The player may be banned or
hidden, and stays so. If standard input is a terminal, the command shows the old and new
scores, and asks. It fails if they have changed meanwhile, except that --subtract keeps
the points that the player has earned since.

Examples:
  leaderboard players correct race alice --from 0:09.001 --to 1:12.000
  leaderboard players correct race alice --from 0:09.001 --remove --season week
  leaderboard players correct coins dee --subtract 900 --season all --season day";

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).args(["to", "remove", "subtract"])))]
pub(super) struct CorrectArgs {
    /// The board
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    board: String,
    /// Id of the player
    #[arg(value_name = "PLAYER", value_parser = parse_name)]
    pub(super) player: String,
    /// The false score, as the rankings show it
    #[arg(
        long,
        value_name = "SCORE",
        allow_hyphen_values = true,
        required_unless_present = "subtract"
    )]
    from: Option<ScoreInput>,
    /// Replace it by this score
    #[arg(long, value_name = "SCORE", allow_hyphen_values = true)]
    to: Option<ScoreInput>,
    /// Remove the rows, so that the player's next score counts
    #[arg(long)]
    remove: bool,
    /// On a board that sums, subtract these false points in each --season
    #[arg(long, value_name = "POINTS", allow_hyphen_values = true, requires = "season")]
    subtract: Option<ScoreInput>,
    /// A ranking to correct: all (for all time), day, week, month, current, previous, or a season's
    /// name. Can be repeated [default: those that show the false score, and are not sealed]
    #[arg(long, value_name = "SEASON", value_parser = parse_name)]
    season: Vec<String>,
    /// Don't ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

#[derive(Clone, Copy)]
enum Change {
    Replace(i64),
    Remove,
    Subtract(i64),
}

impl Change {
    /// The item of the request, on the condition that the row is still as it was read.
    fn to_json(self, row: &ProfileScore) -> Value {
        let ProfileScore { season, etag, .. } = row;
        match self {
            Self::Replace(score) => json!({ "season": season, "score": score, "etag": etag }),
            Self::Remove => json!({ "season": season, "remove": true, "etag": etag }),
            Self::Subtract(points) => {
                let etag = row.subtraction_etag.as_ref().unwrap_or(etag);
                json!({ "season": season, "subtract": points, "etag": etag })
            }
        }
    }

    fn preview(self, row: &ProfileScore) -> CorrectedRow {
        let score = match self {
            Self::Replace(score) => Some(score),
            Self::Remove => None,
            Self::Subtract(points) => Some(row.score.saturating_sub(points)),
        };
        CorrectedRow { season: row.season.clone(), previous: row.score, score }
    }
}

#[derive(Deserialize)]
struct Corrected {
    rankings: Vec<CorrectedRow>,
}

#[derive(Deserialize)]
struct CorrectedRow {
    season: String,
    previous: i64,
    score: Option<i64>,
}

fn changes_table(rows: Vec<CorrectedRow>, style: ScoreStyle) -> String {
    let rows = rows.into_iter().map(|it| {
        let new = it.score.map_or_else(|| "removed".to_owned(), |score| style.format(score));
        vec![it.season, style.format(it.previous), new]
    });
    format_table(&["SEASON", "OLD", "NEW"], &rows.collect::<Vec<_>>())
}

impl CorrectArgs {
    pub(super) async fn run(&self, client: &Client, output: Output) -> Result<(), Failure> {
        let Self { board, player, .. } = self;
        let style = ScoreStyle::try_fetch(client, board).await?;
        let resolve = |score: Option<&ScoreInput>| score.map(|it| it.resolve(style)).transpose();
        let change = match (resolve(self.to.as_ref())?, resolve(self.subtract.as_ref())?) {
            (Some(score), _) => Change::Replace(score),
            (None, Some(points)) => Change::Subtract(points),
            (None, None) => Change::Remove,
        };
        let rows = self.choose_rows(client, resolve(self.from.as_ref())?, style).await?;
        if !self.yes && is_interactive() {
            print_progress(&changes_table(
                rows.iter().map(|it| change.preview(it)).collect(),
                style,
            ));
            ask_to_type(player, "Type the player's id to go on:")?;
        }
        let body = json!({ "rankings": Vec::from_iter(rows.iter().map(|it| change.to_json(it))) });
        let path = format!("{}/players/-/corrections?{}", board_path(board), player_query(player));
        let answer = send(client, Method::POST, &path, Some(body), player).await?;
        match output {
            Output::Json => print_json(&answer),
            Output::Text => {
                print_line(&changes_table(from_json::<Corrected>(answer)?.rankings, style));
            }
        }
        Ok(())
    }

    /// The player's rows in the named rankings, or else in all that show the false score.
    async fn choose_rows(
        &self,
        client: &Client,
        false_score: Option<i64>,
        style: ScoreStyle,
    ) -> Result<Vec<ProfileScore>, Failure> {
        let Self { board, player, .. } = self;
        let mut named = Vec::new();
        for season in &self.season {
            named.push(resolve_season(client, board, season).await?);
        }
        let answer = fetch_all_pages(client, &player_path(player), "scores").await?;
        let mut rows = from_raw_json::<Profile>(&answer)?.scores;
        rows.retain(|it| {
            let is_chosen =
                if named.is_empty() { !it.is_sealed() } else { named.contains(&it.season) };
            it.is_on(board) && is_chosen && false_score.is_none_or(|score| score == it.score)
        });
        let place = match named.iter().find(|season| rows.iter().all(|it| it.season != **season)) {
            Some(season) => format!("in the ranking {season}"),
            None if rows.is_empty() => "in an unsealed ranking".to_owned(),
            None => return Ok(rows),
        };
        let score = false_score.map(|it| format!(" of {}", style.format(it))).unwrap_or_default();
        let message = sanitize(&format!("{player} has no score{score} {place} of {board}"));
        let message = format!("{message}, so nothing has changed. `players show` lists the scores");
        Err(Failure { exit_code: FAILED, message })
    }
}
