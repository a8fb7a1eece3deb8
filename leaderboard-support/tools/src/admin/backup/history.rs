//! `leaderboard backup history`: what administrators have changed, or one player's scores. It
//! replays the log, because only the state can tell what a command did.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::PathBuf;

use clap::Args;
use leaderboard_app_state::board::{Board, Submission};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::model::{
    ALL_TIME_ONLY, Action, Applied, EntryId, Logged, Outcome, Refusal, Response,
};
use raft_grpc::LogIndex;
use serde_json::{Value, json};

use crate::archive::point::{Point, format_gap};
use crate::archive::replay::{Observer, Replay};
use crate::archive::source::Source;
use crate::audit::changes::{
    Summary, board_of, describe, describe_automatic_seal, format_score, is_routine,
};
use crate::exit::{FAILED, Failure};
use crate::output::table::{format_table, format_timestamp, or_dash};
use crate::output::text::{pluralize, quote_if_needed as quote};
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::input::parse_name;

/// All lines are in memory, because a later part of an import changes its line.
const LINES_MAX: usize = 1_000_000;

pub(super) const HELP: &str = "\
Times are in UTC. An import has one line. `restore-board --undo` takes the INDEX.

Examples:
  leaderboard backup history /backups/archive --since 2026-12-29T12:00:00Z
  leaderboard backup history /backups/archive --board monza --player ann";

#[derive(Clone, Debug, Args)]
pub(super) struct HistoryArgs {
    /// An archive, or the data directory of a stopped node
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Begin at this time or index, which is also faster
    #[arg(long, value_name = "TIME|INDEX")]
    since: Option<Point>,
    /// Leave out the other boards
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    board: Option<String>,
    /// Show this player's scores, and the changes that name the player
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    player: Option<String>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

pub(super) fn run(args: &HistoryArgs) -> Result<(), Failure> {
    let source = Source::open(&args.dir)?;
    source.last_index()?;
    let (bases, earlier) = (&source.manifest.bases, args.since.map(Point::previous));
    let since = earlier.and_then(|it| source.resolve(Some(it)).ok()).unwrap_or(0);
    let base = bases.iter().rfind(|it| it.index <= since).unwrap_or(&bases[0]);
    let mut history = History { args, lines: Vec::new(), imports: BTreeMap::new(), before: None };
    let replayed = Replay::at(&source, base.index)?.run_to_end(&source, &mut history);
    let lines =
        history.lines.iter().filter(|it| !earlier.is_some_and(|point| point.includes(it.entry)));
    match args.output {
        Output::Json => print_json(&lines.map(Line::to_json).collect::<Value>()),
        Output::Text => print_line(&format_table(
            &["TIME", "INDEX", "KEY", "BOARD", "CHANGE"],
            &Vec::from_iter(lines.map(Line::to_row)),
        )),
    }
    replayed
}

struct Line {
    entry: EntryId,
    key: Option<String>,
    board: Option<String>,
    change: String,
}

impl Line {
    fn to_row(&self) -> Vec<String> {
        let Self { entry, key, board, change } = self;
        vec![
            format_timestamp(entry.time_ms),
            entry.index.to_string(),
            or_dash(key.as_ref()),
            or_dash(board.as_ref()),
            change.clone(),
        ]
    }

    fn to_json(&self) -> Value {
        let Self { entry: EntryId { index, time_ms, .. }, key, board, change } = self;
        json!({ "time": format_timestamp(*time_ms), "index": index, "key": key, "board": board, "change": change })
    }
}

struct History<'a> {
    args: &'a HistoryArgs,
    lines: Vec<Line>,
    /// The line of each import into a board, and its scores so far.
    imports: BTreeMap<(NonZeroU64, Option<String>), (usize, u64)>,
    /// The board of the current command, before it.
    before: Option<Summary>,
}

impl Observer for History<'_> {
    fn before(&mut self, state: &Leaderboard, logged: &Logged<'_>) {
        self.before = Summary::before(state, &logged.command.action);
    }

    fn applied(
        &mut self,
        state: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        let (action, provenance) = (&logged.command.action, logged.command.provenance);
        if response.replayed
            || self
                .args
                .board
                .as_deref()
                .zip(action.board())
                .is_some_and(|(one, other)| one != other)
        {
            return Ok(());
        }
        let board = || action.board().map(str::to_owned);
        let line = |change| Line {
            entry,
            key: provenance.key_name.map(str::to_owned),
            board: board(),
            change,
        };
        let (outcomes, player) = (response.outcomes.as_slice(), self.args.player.as_deref());
        if !matches!(action, Action::Vote { .. } | Action::Submit { .. }) {
            if player.map_or(!is_routine(&logged.command), |it| names_player(action, it)) {
                self.lines
                    .extend(describe(self.before.as_ref(), state, action, response).map(line));
            }
        } else if let Some(player) = player {
            let scores = action.scores();
            let own = scores.iter().zip(outcomes.iter().cycle()).filter(|it| it.0.player == player);
            self.lines.extend(own.map(|(score, outcome)| {
                line(describe_score(board_of(state, action), score, *outcome))
            }));
        } else if let Some(import) = provenance.import
            && outcomes.iter().any(Result::is_ok)
        {
            if provenance.import_offset == Some(0) {
                self.imports.remove(&(import, board()));
            }
            let (at, scores) = self.imports.entry((import, board())).or_insert_with(|| {
                self.lines.push(line(String::new()));
                (self.lines.len() - 1, 0)
            });
            *scores += outcomes.iter().flatten().count() as u64;
            let only = if let Action::Submit { season: Some(ALL_TIME_ONLY), .. } = action {
                " for all time only"
            } else {
                ""
            };
            self.lines[*at].change = format!("imported {}{only}", pluralize(*scores, "score"));
        }
        if player.is_none() {
            self.add_automatic_seals(state, entry, action);
        }
        if self.lines.len() > LINES_MAX {
            let message = format!("there is more: go on with --since {}", entry.index + 1);
            return Err(Failure { exit_code: FAILED, message });
        }
        Ok(())
    }

    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure> {
        print_progress(&format_gap(from, to));
        Ok(())
    }
}

impl History<'_> {
    fn add_automatic_seals(&mut self, state: &Leaderboard, entry: EntryId, action: &Action<'_>) {
        for seal in state.new_seals(action, LogIndex(entry.index)).filter(|it| it.is_automatic) {
            let board = seal.board.id().as_str();
            if self.args.board.as_deref().is_none_or(|wanted| wanted == board) {
                let change = describe_automatic_seal(seal.season.name());
                self.lines.push(Line { entry, key: None, board: Some(board.to_owned()), change });
            }
        }
    }
}

fn names_player(action: &Action<'_>, name: &str) -> bool {
    action.player() == Some(name)
        || matches!(action, Action::RenamePlayer { to, .. } if *to == name)
}

fn describe_score(board: Option<Board<'_>>, sent: &Submission<'_>, outcome: Outcome) -> String {
    let result = match outcome {
        Ok(Applied::Voted(it) | Applied::Improved(it) | Applied::NotImproved(it))
            if it.rank > 0 =>
        {
            &format!("has {}, rank {}", format_score(board, it.score), it.rank)
        }
        Ok(_) => "is not among the best",
        Err(Refusal::UnknownBoard) => "was refused: there was no such board",
        Err(Refusal::PlayerBanned) => "was refused: banned",
        Err(Refusal::OutOfBounds { .. }) => "was refused: out of bounds",
        Err(Refusal::SeasonNotOpen) => "was refused: the season was not open",
        Err(_) => "was refused",
    };
    format!("{} scored {}, and {result}", quote(sent.player), format_score(board, sent.score))
}
