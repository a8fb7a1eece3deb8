//! `leaderboard players correct`: takes one false score out of the rankings that have it.

mod rows;

use clap::{ArgGroup, Args};
use http::Method;
use leaderboard_app_state::rules::Operator;
use leaderboard_app_state::text::format_timestamp;
use serde::Deserialize;
use serde_json::json;

use self::rows::{Change, ChosenRow, CorrectedRow, Rows, Rules, changes_table};
use super::change::send;
use super::profile::{Profile, ProfileScore, player_on_board_path};
use crate::client::Client;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::input::{ask_to_type, is_interactive, parse_name};
use crate::scores::requests::{board_path, from_json, player_query, resolve_season};
use crate::scores::score_input::ScoreInput;
use crate::scores::style::ScoreStyle;

pub(super) const USAGE: &str = "\
leaderboard players correct [OPTIONS] <BOARD> <PLAYER> --from <SCORE>
           <--to <SCORE>|--remove|--subtract <POINTS>>";

pub(super) const HELP: &str = "\
All rankings change, or none. Each must show the score in --from, so a repeated
command is refused. A replaced score loses its metadata. The player may be banned
or hidden, and stays so. If standard input is a terminal, the command shows the
old and new scores, and asks. It fails if they change meanwhile, except that
--subtract keeps new points, and if a colleague changes the player.

Examples:
  leaderboard players correct race alice --from 0:09.001 \\
    --season all --to 1:10.000 --season week --to 1:12.000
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
    /// Replace it by this score. Give it once, or once for each --season. If several rankings show
    /// the false score, name each with --season
    #[arg(long, value_name = "SCORE", allow_hyphen_values = true)]
    to: Vec<ScoreInput>,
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

#[derive(Deserialize)]
struct Corrected {
    rankings: Vec<CorrectedRow>,
}

impl CorrectArgs {
    pub(super) async fn run(&self, client: &Client, output: Output) -> Result<(), Failure> {
        let Self { board, player, .. } = self;
        let answer = client.request(&Method::GET, &board_path(board), None, None).await?;
        let style: ScoreStyle = from_json(answer.clone())?;
        let rules: Rules = from_json(answer)?;
        let from = self.values_of_seasons("--from", &self.from, style)?;
        let changes = self.changes(rules, style)?;
        let mut seasons = Vec::new();
        for season in &self.season {
            seasons.push(resolve_season(client, board, season).await?);
        }

        let path = player_on_board_path(player, board);
        let Profile { scores, etag, staff_changed_ms, board_changed_ms, .. } =
            client.request_typed(&Method::GET, &path, None, None).await?;
        let rows = if seasons.is_empty() {
            self.rows_with_false_score(scores, from[0], changes[0], style)?
        } else {
            self.named_rows(scores, &seasons, &from, &changes, style)?
        };

        // No total shows that a colleague has subtracted the same points already.
        if let Some(time) =
            staff_changed_ms.max(board_changed_ms).filter(|_| self.subtract.is_some())
        {
            print_progress(&format!(
                "warning: staff last changed this player or board at {}, perhaps for the same points",
                format_timestamp(time)
            ));
        }

        let asks = !self.yes && is_interactive();
        if asks {
            let changes = rows.chosen.iter().map(ChosenRow::preview);
            print_progress(&changes_table(changes.collect(), style));
            rows.print_notes(rules, style);
            ask_to_type(player, "Type the player's id to go on:")?;
        }
        let rankings = Vec::from_iter(rows.chosen.iter().map(|chosen| chosen.to_json(rules)));
        let body = json!({ "rankings": rankings });
        let path = format!("{}/players/-/corrections?{}", board_path(board), player_query(player));
        let answer = send(&client.if_match(etag), Method::POST, &path, Some(body), player).await?;
        match output {
            Output::Json => print_json(&answer),
            Output::Text => {
                print_line(&changes_table(from_json::<Corrected>(answer)?.rankings, style));
            }
        }
        if !asks {
            rows.print_notes(rules, style);
        }
        Ok(())
    }

    /// The value of an option for each `--season`, or the only one if there is no such option.
    fn values_of_seasons(
        &self,
        option: &str,
        values: &[ScoreInput],
        style: ScoreStyle,
    ) -> Result<Vec<i64>, Failure> {
        if values.len() != 1 && values.len() != self.season.len() {
            return Err(bad_usage(&format!("give {option} once, or once for each --season")));
        }
        let values = values.iter().cycle().take(self.season.len().max(1));
        values.map(|value| value.resolve(style)).collect()
    }

    /// The change for each `--season`, or the only one.
    fn changes(&self, rules: Rules, style: ScoreStyle) -> Result<Vec<Change>, Failure> {
        if !self.to.is_empty() {
            let scores = self.values_of_seasons("--to", &self.to, style)?;
            return Ok(scores.into_iter().map(Change::Replace).collect());
        }
        let change = match self.subtract.as_ref().map(|points| points.resolve(style)).transpose()? {
            None => Change::Remove,
            Some(_) if rules.operator != Operator::Sum => {
                return Err(bad_usage("--subtract needs a board that sums: give --to or --remove"));
            }
            Some(..=0) => {
                return Err(bad_usage(
                    "--subtract needs more than 0 points: raise a total with --to",
                ));
            }
            Some(points) => Change::Subtract(points),
        };
        Ok(vec![change; self.season.len().max(1)])
    }

    /// Chooses all unsealed rankings that show the false score.
    fn rows_with_false_score(
        &self,
        scores: Vec<ProfileScore>,
        from: i64,
        change: Change,
        style: ScoreStyle,
    ) -> Result<Rows, Failure> {
        let (chosen, others): (Vec<_>, _) =
            scores.into_iter().partition(|row| !row.is_sealed() && row.score == from);
        if chosen.is_empty() {
            return Err(self.missing_score_failure("an unsealed ranking", from, style));
        }
        // A record from last spring would otherwise win this week too.
        if chosen.len() > 1 && matches!(change, Change::Replace(_)) {
            let options = chosen.iter().map(|row| format!("--season {} --to SCORE", row.season));
            return Err(bad_usage(&sanitize(&format!(
                "{} rankings show {}, and each needs the player's own score of that time, so \
                 nothing has changed. Name them: {}",
                chosen.len(),
                style.format(from),
                Vec::from_iter(options).join(" ")
            ))));
        }
        let chosen = chosen.into_iter().map(|row| ChosenRow { row, change }).collect();
        Ok(Rows { chosen, others })
    }

    /// Chooses the rankings of `--season`, each of which must show its false score.
    fn named_rows(
        &self,
        mut others: Vec<ProfileScore>,
        seasons: &[String],
        from: &[i64],
        changes: &[Change],
        style: ScoreStyle,
    ) -> Result<Rows, Failure> {
        let mut chosen: Vec<ChosenRow> = Vec::new();
        for ((season, &from), &change) in seasons.iter().zip(from).zip(changes) {
            if chosen.iter().any(|earlier| earlier.row.season == *season) {
                return Err(bad_usage(&sanitize(&format!("--season names {season} twice"))));
            }
            let found = others.iter().position(|row| row.season == *season && row.score == from);
            let Some(at) = found else {
                return Err(self.missing_score_failure(
                    &format!("the ranking {season}"),
                    from,
                    style,
                ));
            };
            chosen.push(ChosenRow { row: others.remove(at), change });
        }
        Ok(Rows { chosen, others })
    }

    fn missing_score_failure(&self, place: &str, score: i64, style: ScoreStyle) -> Failure {
        let Self { board, player, .. } = self;
        let message = sanitize(&format!(
            "{player} has no score of {} in {place} of {board}, so nothing has changed. It may \
             have been corrected already: `players show` lists the scores",
            style.format(score)
        ));
        Failure { exit_code: FAILED, message }
    }
}

fn bad_usage(message: &str) -> Failure {
    Failure { exit_code: BAD_USAGE, message: message.to_owned() }
}
