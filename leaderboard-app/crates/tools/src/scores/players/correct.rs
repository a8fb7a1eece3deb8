//! `leaderboard players correct`: takes one false score out of the rankings that have it.

use clap::{ArgGroup, Args};
use http::Method;
use leaderboard_app_state::rules::{Operator, Order};
use serde::Deserialize;
use serde_json::{Value, json};

use super::change::send;
use super::profile::{Profile, ProfileScore, player_path};
use crate::client::Client;
use crate::exit::{BAD_USAGE, FAILED, Failure};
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
leaderboard players correct [OPTIONS] <BOARD> <PLAYER> --from <SCORE>
           <--to <SCORE>|--remove|--subtract <POINTS>>";

pub(super) const HELP: &str = "\
All rankings change, or none. Each must show the score in --from, so a repeated
command is refused. The rows lose their metadata. The player may be banned or
hidden, and stays so. If standard input is a terminal, the command shows the old
and new scores, and asks. It fails if they change meanwhile, except that
--subtract keeps new points.

Examples:
  leaderboard players correct race alice --from 0:09.001 --to 1:12.000
  leaderboard players correct race alice --from 0:09.001 --remove --season week
  leaderboard players correct coins dee --subtract 900 \\
    --season all --from 1250 --season day --from 940";

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("change").required(true).args(["to", "remove", "subtract"])))]
pub(super) struct CorrectArgs {
    /// The board
    #[arg(value_name = "BOARD", value_parser = parse_name)]
    board: String,
    /// Id of the player
    #[arg(value_name = "PLAYER", value_parser = parse_name)]
    pub(super) player: String,
    /// The false score or total, as the rankings show it. Give it once, or once for each --season
    #[arg(long, value_name = "SCORE", allow_hyphen_values = true, required = true)]
    from: Vec<ScoreInput>,
    /// Replace it by this score
    #[arg(long, value_name = "SCORE", allow_hyphen_values = true)]
    to: Option<ScoreInput>,
    /// Remove the rows, so that the player's next score counts
    #[arg(long)]
    remove: bool,
    /// On a board that sums, subtract these false points, more than 0, in each --season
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

#[derive(Clone, Copy, Deserialize)]
struct Rules {
    operator: Operator,
    order: Order,
}

impl Rules {
    /// The factor that makes a better score the higher one, if the board keeps the better score.
    const fn sign(self) -> Option<i64> {
        match (self.operator, self.order) {
            (Operator::Max, _) | (Operator::Best, Order::Desc) => Some(1),
            (Operator::Min, _) | (Operator::Best, Order::Asc) => Some(-1),
            (Operator::Latest | Operator::Sum | Operator::First, _) => None,
        }
    }
}

/// The player's rows on the board.
struct Rows {
    chosen: Vec<ProfileScore>,
    others: Vec<ProfileScore>,
}

impl Rows {
    /// The best score of a season that stays, if all time would then lack it.
    fn better(&self, change: Change, rules: Rules) -> Option<&ProfileScore> {
        let (sign, all_time) = (rules.sign()?, self.chosen.iter().find(|it| it.season == "all")?);
        let others = self.others.iter().filter(|it| it.score != all_time.score);
        let best = others.max_by_key(|it| sign * it.score)?;
        change
            .preview(all_time)
            .score
            .is_none_or(|new| sign * best.score > sign * new)
            .then_some(best)
    }

    /// Names the rows that stay although they may have the false score, and a better score.
    fn print_notes(&self, change: Change, rules: Rules, style: ScoreStyle) {
        let label =
            |it: &ProfileScore| sanitize(&format!("{} in {}", style.format(it.score), it.season));
        let suspects = self.others.iter().filter(|it| match rules.operator {
            Operator::Sum => !it.is_sealed(),
            _ => self.chosen.iter().any(|wrong| wrong.score == it.score),
        });
        let suspects = Vec::from_iter(suspects.map(label));
        if !suspects.is_empty() {
            print_progress(&format!("Unchanged by this correction: {}", suspects.join(", ")));
        }
        if let Some(best) = self.better(change, rules).map(label) {
            print_progress(&format!(
                "warning: the player has {best}, which is better than what this leaves in all time"
            ));
        }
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
        let answer = client.request(&Method::GET, &board_path(board), None, None).await?;
        let (style, rules) =
            (from_json::<ScoreStyle>(answer.clone())?, from_json::<Rules>(answer)?);
        let change = self.change(rules, style)?;
        let rows = self.choose_rows(client, style).await?;
        let asks = !self.yes && is_interactive();
        if asks {
            let changes = rows.chosen.iter().map(|it| change.preview(it));
            print_progress(&changes_table(changes.collect(), style));
            rows.print_notes(change, rules, style);
            ask_to_type(player, "Type the player's id to go on:")?;
        }
        let rankings = Vec::from_iter(rows.chosen.iter().map(|it| change.to_json(it)));
        let body = json!({ "rankings": rankings });
        let path = format!("{}/players/-/corrections?{}", board_path(board), player_query(player));
        let answer = send(client, Method::POST, &path, Some(body), player).await?;
        match output {
            Output::Json => print_json(&answer),
            Output::Text => {
                print_line(&changes_table(from_json::<Corrected>(answer)?.rankings, style));
            }
        }
        if !asks {
            rows.print_notes(change, rules, style);
        }
        Ok(())
    }

    fn change(&self, rules: Rules, style: ScoreStyle) -> Result<Change, Failure> {
        let resolve = |score: Option<&ScoreInput>| score.map(|it| it.resolve(style)).transpose();
        match (resolve(self.to.as_ref())?, resolve(self.subtract.as_ref())?) {
            (Some(score), _) => Ok(Change::Replace(score)),
            (None, None) => Ok(Change::Remove),
            (None, Some(_)) if rules.operator != Operator::Sum => {
                Err(bad_usage("--subtract needs a board that sums: give --to or --remove"))
            }
            (None, Some(..=0)) => {
                Err(bad_usage("--subtract needs more than 0 points: raise a total with --to"))
            }
            (None, Some(points)) => Ok(Change::Subtract(points)),
        }
    }

    /// Chooses the named rankings, or else all unsealed ones that show the false score.
    async fn choose_rows(&self, client: &Client, style: ScoreStyle) -> Result<Rows, Failure> {
        let Self { board, player, .. } = self;
        if self.from.len() != 1 && self.from.len() != self.season.len() {
            return Err(bad_usage("give --from once, or once for each --season"));
        }
        let from = self.from.iter().map(|it| it.resolve(style)).collect::<Result<Vec<_>, _>>()?;
        let mut named = Vec::new();
        for (season, score) in self.season.iter().zip(from.iter().cycle()) {
            named.push((resolve_season(client, board, season).await?, *score));
        }
        let answer = fetch_all_pages(client, &player_path(player), "scores").await?;
        let rows = from_raw_json::<Profile>(&answer)?.scores.into_iter();
        let shows = |row: &ProfileScore, (season, score): &(String, i64)| {
            row.season == *season && row.score == *score
        };
        let (chosen, others): (Vec<ProfileScore>, _) =
            rows.filter(|it| it.is_on(board)).partition(|row| {
                if named.is_empty() {
                    !row.is_sealed() && from.contains(&row.score)
                } else {
                    named.iter().any(|it| shows(row, it))
                }
            });
        let (place, score) = match named.iter().find(|it| !chosen.iter().any(|row| shows(row, it)))
        {
            Some((season, score)) => (format!("the ranking {season}"), *score),
            None if chosen.is_empty() => ("an unsealed ranking".to_owned(), from[0]),
            None => return Ok(Rows { chosen, others }),
        };
        let message = sanitize(&format!(
            "{player} has no score of {} in {place} of {board}, so nothing has changed. It may \
             have been corrected already: `players show` lists the scores",
            style.format(score)
        ));
        Err(Failure { exit_code: FAILED, message })
    }
}

fn bad_usage(message: &str) -> Failure {
    Failure { exit_code: BAD_USAGE, message: message.to_owned() }
}
