//! `leaderboard backup history`: what administrators have changed, or the scores of a board or
//! of a player. It replays the log, because only the state can tell what a command did.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leaderboard_app_state::board::{Board, Submission};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::model::{
    ALL_TIME_ONLY, Action, Applied, EntryId, Logged, Outcome, Refusal, Response,
};
use raft_grpc::LogIndex;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::archive::manifest::Span;
use crate::archive::point::{Point, format_gap, format_moment};
use crate::archive::replay::{Observer, Replay};
use crate::archive::source::Source;
use crate::audit::changes::{
    Summary, board_of, describe, describe_automatic_seal, format_item, format_score, is_routine,
    undo_record,
};
use crate::exit::{FAILED, Failure};
use crate::output::table::{format_table, format_timestamp, or_dash};
use crate::output::text::{pluralize, quote_if_needed as quote};
use crate::output::{Output, print_json, print_line, print_progress};
use crate::scores::input::parse_name;

/// All lines are in memory, because a later part of an import changes its line.
const LINES_MAX: usize = 1_000_000;

/// The manifest of a backup that runs has the present after this time.
const LAG_MAX: Duration = Duration::from_secs(4);

pub(super) const HELP: &str = "\
Times are in UTC. An import has one line. `restore-board --undo` takes the INDEX.

Examples:
  leaderboard backup history /backups/archive --since 2026-12-29T12:00:00Z
  leaderboard backup history /backups/archive --board monza --player ann
  leaderboard backup history /backups/archive --board monza --scores -o json \\
      --since 2026-12-29T12:00:00Z --until 2026-12-29T12:10:00Z";

#[derive(Clone, Debug, Args)]
pub(super) struct HistoryArgs {
    /// An archive, or the data directory of a stopped node
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Begin at this time or index, which is also faster
    #[arg(long, value_name = "TIME|INDEX")]
    since: Option<Point>,
    /// End after this time or index
    #[arg(long, value_name = "TIME|INDEX")]
    until: Option<Point>,
    /// List the scores that have counted, each with its player and metadata, in place of the changes
    #[arg(long)]
    scores: bool,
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

impl HistoryArgs {
    fn includes(&self, entry: EntryId) -> bool {
        self.since.is_none_or(|it| !it.previous().includes(entry))
            && self.until.is_none_or(|it| it.includes(entry))
    }
}

/// Gives a backup that runs a moment to reach `--until`, and warns if the list would end earlier.
async fn open_source(args: &HistoryArgs) -> Result<Source, Failure> {
    let deadline = Instant::now() + LAG_MAX;
    loop {
        let source = Source::open(&args.dir)?;
        let end = source.manifest.spans.last().map(Span::last_moment);
        let Some(end) =
            end.filter(|it| args.until.is_some_and(|until| until.previous().includes(*it)))
        else {
            return Ok(source);
        };
        if !source.is_archive() || Instant::now() >= deadline {
            print_progress(&format!(
                "warning: the list ends before --until, at {}",
                format_moment(end)
            ));
            return Ok(source);
        }
        sleep(LAG_MAX / 20).await;
    }
}

pub(super) async fn run(args: &HistoryArgs) -> Result<(), Failure> {
    let source = open_source(args).await?;
    source.last_index()?;
    let (bases, earlier) = (&source.manifest.bases, args.since.map(Point::previous));
    let since = earlier.and_then(|it| source.resolve(Some(it)).ok()).unwrap_or(0);
    let base = bases.iter().rfind(|it| it.index <= since).unwrap_or(&bases[0]);
    let mut history = History { args, lines: Vec::new(), imports: BTreeMap::new(), before: None };
    let end = args.until.and_then(|it| source.resolve(Some(it)).ok()).unwrap_or(u64::MAX);
    let replayed = Replay::at(&source, base.index)?.run_through(&source, end, &mut history);
    let lines = history.lines.iter().filter(|it| args.includes(it.entry));
    match args.output {
        Output::Json => {
            let lines = Vec::from_iter(lines.map(Line::to_json));
            print_json(&serde_json::to_string(&lines).expect("all keys are text"));
        }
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
    details: Details,
}

/// More of a line, for programs.
enum Details {
    None,
    Score { player: String, score: i64, metadata: Option<String>, has_counted: bool },
    Undo(Vec<RangeInclusive<u64>>),
}

impl Details {
    fn of_score(Submission { player, score, metadata }: &Submission<'_>, outcome: Outcome) -> Self {
        let (player, metadata) = ((*player).to_owned(), metadata.map(str::to_owned));
        Self::Score { player, score: score.get(), metadata, has_counted: outcome.is_ok() }
    }
}

#[derive(Serialize)]
struct LineJson<'a> {
    time: String,
    index: u64,
    key: Option<&'a str>,
    board: Option<&'a str>,
    change: &'a str,
    #[serde(flatten)]
    score: Option<ScoreJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undone: Option<Vec<Value>>,
}

#[derive(Serialize)]
struct ScoreJson<'a> {
    player: &'a str,
    score: i64,
    metadata: Option<&'a RawValue>,
    counted: bool,
}

impl Line {
    fn to_row(&self) -> Vec<String> {
        let Self { entry, key, board, change, details } = self;
        let change = match details {
            Details::Score { metadata: Some(metadata), .. } => format!("{change}; {metadata}"),
            _ => change.clone(),
        };
        vec![
            format_timestamp(entry.time_ms),
            entry.index.to_string(),
            or_dash(key.as_ref()),
            or_dash(board.as_ref()),
            change,
        ]
    }

    fn to_json(&self) -> LineJson<'_> {
        let Self { entry, key, board, change, details } = self;
        let (mut score, mut undone) = (None, None);
        match details {
            Details::None => {}
            Details::Score { player, score: value, metadata, has_counted } => {
                let metadata = metadata.as_deref().and_then(|it| serde_json::from_str(it).ok());
                score = Some(ScoreJson { player, score: *value, metadata, counted: *has_counted });
            }
            Details::Undo(items) => {
                let item = |it: &RangeInclusive<u64>| match it.start() == it.end() {
                    true => json!(it.start()),
                    false => json!(format_item(it.clone())),
                };
                undone = Some(items.iter().map(item).collect());
            }
        }
        let (time, key, board) =
            (format_timestamp(entry.time_ms), key.as_deref(), board.as_deref());
        LineJson { time, index: entry.index, key, board, change, score, undone }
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
    fn before(&mut self, state: &Leaderboard, _: EntryId, logged: &Logged<'_>) {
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
        let line = |change, details| Line {
            entry,
            key: provenance.key_name.map(str::to_owned),
            board: board(),
            change,
            details,
        };
        let (outcomes, player) = (response.outcomes.as_slice(), self.args.player.as_deref());
        if !matches!(action, Action::Vote { .. } | Action::Submit { .. }) {
            if !self.args.scores
                && player.map_or(!is_routine(&logged.command), |it| names_player(action, it))
                && let Some(change) = describe(self.before.as_ref(), state, action, response)
            {
                let undone = undo_record(action, response).map(|it| it.items().collect());
                self.lines.push(line(change, undone.map_or(Details::None, Details::Undo)));
            }
        } else if self.args.scores || player.is_some() {
            let (scores, board) = (action.scores(), board_of(state, action));
            let listed = if self.args.includes(entry) { &*scores } else { &[] };
            for (score, &outcome) in listed.iter().zip(outcomes.iter().cycle()) {
                if player.is_none_or(|it| it == score.player)
                    && (outcome.is_ok() || !self.args.scores)
                {
                    let details = Details::of_score(score, outcome);
                    self.lines.push(line(describe_score(board, score, outcome), details));
                }
            }
        } else if let Some(import) = provenance.import
            && outcomes.iter().any(Result::is_ok)
        {
            if provenance.import_offset == Some(0) {
                self.imports.remove(&(import, board()));
            }
            let (at, scores) = self.imports.entry((import, board())).or_insert_with(|| {
                self.lines.push(line(String::new(), Details::None));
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
        if player.is_none() && !self.args.scores {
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
                let (board, details) = (Some(board.to_owned()), Details::None);
                self.lines.push(Line { entry, key: None, board, change, details });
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
