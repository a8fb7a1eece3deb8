//! `leaderboard backup history`: what administrators have changed, or the scores of a board or
//! of a player. It replays the log, because only the state can tell what a command did.
//!
//! The log comes from a *source*: an archive, or the directory of a stopped node. A replay begins
//! at a *base*, a full state in the source. The lines are printed in *blocks*, to limit the memory.
//!
//! An import consists of many commands, and gets one line in each block. A season that was sealed
//! automatically gets a line too, but that seal cannot be undone.

mod lines;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leaderboard_app_state::board::{Board, Submission};
use leaderboard_app_state::describe::{
    BoardSummary, board_of, describe, describe_automatic_seal, describe_overwrite,
    describe_overwritten_row, format_score, is_routine, undo_record,
};
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::batch::EntryId;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::{ALL_TIME_ONLY, Action};
use leaderboard_app_state::log::response::Response;
use leaderboard_app_state::outcome::{Applied, Outcome, Refusal};
use leaderboard_app_state::text::{pluralize, quote_if_needed as quote};
use lines::{Details, Line, Printer};
use raft_grpc::LogIndex;
use tokio::time::{Instant, sleep};

use crate::backup::archive::manifest::Span;
use crate::backup::archive::point::{Point, format_gap, format_moment};
use crate::backup::archive::replay::{Observer, Replay};
use crate::backup::archive::source::Source;
use crate::exit::Failure;
use crate::output::{Output, print_progress};
use crate::scores::input::parse_name;

/// The size of a block. Lines wait in memory, because each later command of an import changes the
/// count in the import's line.
const BLOCK_LINES: usize = 10_000;

/// While `backup follow` runs, a moment shows in its archive within this time.
const LAG_MAX: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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
    /// Whether the entry lies between `--since` and `--until`, both included.
    fn includes(&self, entry: EntryId) -> bool {
        let is_too_early = self.since.is_some_and(|since| is_before(entry, since));
        let is_too_late = self.until.is_some_and(|until| !until.includes(entry));
        !is_too_early && !is_too_late
    }
}

/// Whether the entry has a lower index, or an earlier time, than the point.
const fn is_before(entry: EntryId, point: Point) -> bool {
    point.previous().includes(entry)
}

/// Opens the source. If it ends before `--until`, a running `backup follow` gets a moment to catch
/// up, and then a warning says that the list ends early.
async fn open_source(args: &HistoryArgs) -> Result<Source, Failure> {
    let deadline = Instant::now() + LAG_MAX;
    loop {
        let source = Source::open(&args.dir)?;
        for point in args.since.into_iter().chain(args.until) {
            source.check_point(point)?;
        }
        let Some(end) = end_if_before(&source, args.until) else { return Ok(source) };
        if !source.is_archive() || Instant::now() >= deadline {
            print_progress(&format!(
                "warning: the list ends before --until, at {}",
                format_moment(end)
            ));
            return Ok(source);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The last moment of the source, if `point` is given and lies after that moment.
fn end_if_before(source: &Source, point: Option<Point>) -> Option<EntryId> {
    let end = source.manifest.spans.last().map(Span::last_moment);
    match (end, point) {
        (Some(end), Some(point)) if is_before(end, point) => Some(end),
        _ => None,
    }
}

pub(super) async fn run(args: &HistoryArgs) -> Result<(), Failure> {
    let mut source = open_source(args).await?;
    source.last_index()?; // This fails if the source has no base.
    let mut history = History {
        args,
        printer: Printer::new(args.output),
        lines: Vec::new(),
        imports: BTreeMap::new(),
        knows_board: false,
        board_before: None,
        late_start: None,
    };

    let mut replay = None;
    let listed = loop {
        let listed = history.list(&source, &mut replay);
        if listed.is_ok() {
            break listed;
        }
        // A running `backup follow` may have deleted expired files under the replay.
        let Some(newer) = source.reopen_after_expiry() else { break listed };
        source = newer;
        print_progress("warning: the oldest part of the archive has expired meanwhile");
    };
    // Even after a failure, print the lines that the replay has found.
    if replay.is_some() {
        let is_last = true;
        history.print_block(is_last);
    }
    if let Some(start) = history.late_start.map(format_moment) {
        print_progress(&format!("warning: the history begins late, and lacks all up to {start}"));
    }
    if let Some(board) = args.board.as_deref()
        && listed.is_ok()
        && !history.knows_board
    {
        print_progress(&format!("warning: there was no board {} in that time", quote(board)));
    }
    if let Some(end) = end_if_before(&source, args.since) {
        print_progress(&format!(
            "warning: the list ends before --since, at {}",
            format_moment(end)
        ));
    }
    listed
}

#[derive(Default)]
struct Import {
    /// The index of the import's line in this block, and the number of scores that the line counts.
    line: Option<(usize, u64)>,
    /// Whether the import had a line in the block before.
    is_continued: bool,
}

struct History<'a> {
    args: &'a HistoryArgs,
    printer: Printer,
    /// The lines of the current block.
    lines: Vec<Line>,
    /// The imports of this block and of the block before, by import number and board.
    imports: BTreeMap<(NonZeroU64, Option<String>), Import>,
    /// Whether the board of `--board` has existed, or a command has named it.
    knows_board: bool,
    /// The board of the current command, as it was before that command.
    board_before: Option<BoardSummary>,
    /// If the source lacks the beginning of the log, the last entry that it lacks. The operator is
    /// warned of that only if the list stays empty, so the first printed line clears this field.
    late_start: Option<EntryId>,
}

impl Observer for History<'_> {
    fn before(&mut self, state: &Leaderboard, _: EntryId, logged: &Logged<'_>) {
        self.board_before = BoardSummary::before(state, &logged.command.action);
    }

    fn applied(
        &mut self,
        state: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) -> Result<(), Failure> {
        let action = &logged.command.action;
        let is_other_board = match (self.args.board.as_deref(), action.board()) {
            (Some(wanted), Some(named)) => wanted != named,
            _ => false,
        };
        // A replayed response answers a repeated idempotency key, so the command did nothing.
        if response.replayed || is_other_board {
            return Ok(());
        }
        self.knows_board |= action.board().is_some();

        let outcomes = response.outcomes.as_slice();
        let lists_scores = self.args.scores || self.args.player.is_some();
        match action {
            // An overwrite sets rows directly, instead of submitting scores.
            Action::Overwrite { .. } if lists_scores => {
                if let Some(change) = self.describe_overwrite_of_player(state, action, outcomes) {
                    self.lines.push(line_of(entry, logged, change, Details::None));
                }
            }
            Action::Vote { .. } | Action::Submit { .. } if lists_scores => {
                self.add_scores(state, entry, logged, outcomes);
            }
            // The list of changes has only those scores that belong to an import.
            Action::Overwrite { .. } | Action::Vote { .. } | Action::Submit { .. } => {
                self.add_import_part(entry, logged, outcomes);
            }
            _ => self.add_change(state, entry, logged, response),
        }

        if !lists_scores {
            self.add_automatic_seals(state, entry, action);
        }
        if self.lines.len() >= BLOCK_LINES {
            let is_last = false;
            self.print_block(is_last);
        }
        Ok(())
    }

    fn gap(&mut self, from: EntryId, to: EntryId) -> Result<(), Failure> {
        print_progress(&format_gap(from, to));
        Ok(())
    }
}

impl History<'_> {
    /// Replays the source up to `--until`, and collects the lines. It continues `replay` if there
    /// is one, and begins it otherwise.
    fn list(&mut self, source: &Source, replay: &mut Option<Replay>) -> Result<(), Failure> {
        let replay = match replay {
            Some(replay) => replay,
            None => replay.insert(self.begin_replay(source)?),
        };
        let wanted = self.args.board.as_deref();
        self.knows_board |= replay.state.boards().any(|it| Some(it.id().as_str()) == wanted);
        let through = index_at(source, self.args.until).unwrap_or(u64::MAX);
        replay.run_through(source, through, self)
    }

    /// Loads the last base before `--since`, or else the oldest base. Warns if that base is later
    /// than the time that was asked for.
    fn begin_replay(&mut self, source: &Source) -> Result<Replay, Failure> {
        let bases = &source.manifest.bases;
        let before_since = self.args.since.map(Point::previous);
        let latest_start = index_at(source, before_since).unwrap_or(0);
        let base = bases.iter().rfind(|it| it.index <= latest_start).unwrap_or(&bases[0]);
        let start = Replay::at(source, base.index)?;

        let earliest_option = match (before_since, self.args.until) {
            (Some(point), _) => Some(("--since", point)),
            (None, Some(point)) => Some(("--until", point)),
            (None, None) => None,
        };
        if let Some((option, point)) = earliest_option
            && !point.includes(start.last)
        {
            let start = format_moment(start.last);
            print_progress(&format!(
                "warning: the list begins after {option}, and lacks all up to {start}"
            ));
        } else if self.args.since.is_none() && start.last.index > 0 {
            self.late_start = Some(start.last);
        }
        Ok(start)
    }

    /// Adds the line of a command without scores, such as a ban or the deletion of a board.
    fn add_change(
        &mut self,
        state: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        response: &Response,
    ) {
        let action = &logged.command.action;
        let is_wanted = match self.args.player.as_deref() {
            Some(player) => names_player(action, player),
            None => !is_routine(&logged.command),
        };
        if !self.args.scores
            && is_wanted
            && let Some(change) = describe(self.board_before.as_ref(), state, action, response)
        {
            let details = match undo_record(action, response) {
                Some(record) => Details::Undo(record.items().collect()),
                None => Details::None,
            };
            self.lines.push(line_of(entry, logged, change, details));
        }
    }

    /// Adds a line for each wanted score of a vote or a submission.
    fn add_scores(
        &mut self,
        state: &Leaderboard,
        entry: EntryId,
        logged: &Logged<'_>,
        outcomes: &[Outcome],
    ) {
        if !self.args.includes(entry) {
            return;
        }
        let action = &logged.command.action;
        let (scores, board) = (action.scores(), board_of(state, action));
        // A command has an outcome for each score, or a single one for all: hence `cycle`.
        for (score, &outcome) in scores.iter().zip(outcomes.iter().cycle()) {
            let is_wanted_player = self.args.player.as_deref().is_none_or(|it| it == score.player);
            // `--scores` lists only the scores that have counted.
            let is_wanted_outcome = outcome.is_ok() || !self.args.scores;
            if is_wanted_player && is_wanted_outcome {
                let details = Details::of_score(score, outcome);
                let change = describe_score(board, score, outcome);
                self.lines.push(line_of(entry, logged, change, details));
            }
        }
    }

    /// If the command is a part of an import, adds its accepted scores to the import's line.
    fn add_import_part(&mut self, entry: EntryId, logged: &Logged<'_>, outcomes: &[Outcome]) {
        let (action, provenance) = (&logged.command.action, logged.command.provenance);
        let Some(number) = provenance.import else { return };
        let accepted = outcomes.iter().filter(|outcome| outcome.is_ok()).count() as u64;
        if accepted == 0 {
            return;
        }
        let key = (number, action.board().map(str::to_owned));
        // With the offset 0 a new import begins, even if an earlier import had the same number.
        if provenance.import_offset == Some(0) {
            self.imports.remove(&key);
        }
        let import = self.imports.entry(key).or_default();
        let (at, scores) = import.line.get_or_insert_with(|| {
            self.lines.push(line_of(entry, logged, String::new(), Details::None));
            (self.lines.len() - 1, 0)
        });
        *scores += accepted;
        let what = if import.is_continued { "more score" } else { "score" };
        self.lines[*at].change = describe_import(action, &pluralize(*scores, what));
    }

    /// What an overwrite has made of the score of `--player`. An overwrite is no submission, so
    /// `--scores` does not list it.
    fn describe_overwrite_of_player(
        &self,
        state: &Leaderboard,
        action: &Action<'_>,
        outcomes: &[Outcome],
    ) -> Option<String> {
        let Action::Overwrite { season, rows, .. } = action else { return None };
        if self.args.scores {
            return None;
        }
        let player = self.args.player.as_deref()?;
        let (row, outcome) =
            rows.iter().zip(outcomes).find(|(row, _)| row.score.player == player)?;
        describe_overwritten_row(board_of(state, action), season, row.score, *outcome)
    }

    fn print_block(&mut self, is_last: bool) {
        // The replay begins at a base, so it may have produced lines from before `--since`.
        self.lines.retain(|it| self.args.includes(it.entry));
        if !self.lines.is_empty() {
            self.late_start = None;
        }
        self.printer.print(&self.lines, is_last);
        self.lines.clear();
        // An import that had a line in this block may continue in the next. Forget the others.
        self.imports.retain(|_, import| {
            import.is_continued = true;
            let had_line = import.line.is_some();
            import.line = None;
            had_line
        });
    }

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

/// The last index of the state at `point`. `None` if no point is given, or the source cannot tell.
fn index_at(source: &Source, point: Option<Point>) -> Option<u64> {
    let point = point?;
    source.resolve(Some(point)).ok()
}

fn line_of(entry: EntryId, logged: &Logged<'_>, change: String, details: Details) -> Line {
    let key = logged.command.provenance.key_name.map(str::to_owned);
    let board = logged.command.action.board().map(str::to_owned);
    Line { entry, key, board, change, details }
}

fn describe_import(part: &Action<'_>, scores: &str) -> String {
    match part {
        Action::Overwrite { season, .. } => describe_overwrite(scores, season),
        Action::Submit { season: Some(ALL_TIME_ONLY), .. } => {
            format!("imported {scores} for all time only")
        }
        _ => format!("imported {scores}"),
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
