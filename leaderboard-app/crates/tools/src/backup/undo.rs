//! `leaderboard backup restore-board`: brings one board back into a running cluster.
//!
//! The board comes from a *source*: an archive of the log, a backup file or a data directory. It is
//! restored as it was last, as it was at some moment, or without a *mistake*: log entries that the
//! operator names. The last of these is an *undo*.
//!
//! **The result of an undo is what the state machine makes of the log without the mistake.** So the
//! command runs the log twice and compares the outcomes. The *first run* has all entries, and the
//! *second run* lacks the mistake. A *conflict* is an effect of the restore that nobody has asked
//! for, such as the loss of another player's score. It stops the restore, unless that is forced.
//!
//! | module | job |
//! |---|---|
//! | [`selection`] | the entries to leave out |
//! | [`search`] | the last moment at which the source has the board |
//! | [`rebuild`] | the two runs |
//! | [`mistake`] | the players and rules that the mistake has changed |
//! | [`shown`] | the rows that the first run has hidden while the second ranked them |
//! | [`plan`], [`compare`], [`conflicts`] | the comparison with the cluster's board |
//! | [`erasures`] | whether the source may have a person whom the cluster has erased |
//! | [`upload`], [`cluster`] | the requests that put the restored board into the cluster |
//! | [`shortage`] | the advice if the nodes lack memory for the board |
//!
//! A player who was removed later is also removed from a board of the past. That holds even if
//! `players remove` found no score, because the board was deleted at the time. If only one false
//! score was removed, the board of the past loses the row only if it has that very score.
//!
//! To restore a deleted board, the command needs memory in proportion to the number of players. A
//! dry run needs much less.

mod cluster;
mod compare;
mod conflicts;
mod erasures;
mod mistake;
mod plan;
mod rebuild;
mod search;
mod selection;
mod shortage;
mod shown;
#[cfg(test)]
mod tests;
mod upload;

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use leaderboard_app_state::types::BoardId;

use crate::backup::archive::point::PointArgs;
use crate::client::args::EndpointArgs;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{console, print_line, print_progress};
use crate::scores::input::{confirm, is_interactive};
use cluster::Cluster;
use plan::{RestorePlan, RestoreRequest, Runs, Site as _};
use rebuild::{Goal, failure};
use selection::{Item, Selection, parse_item, read_items};
use upload::{Consent, Ending, Restored};

pub(super) const HELP: &str = "\
The board comes back with its rules, seasons and seals, whole or not at all. Without
--undo, --at and --before, it is as it was last: a deleted board has all its scores.

Examples:
  leaderboard backup restore-board /backups/archive monza
  leaderboard backup restore-board /backups/archive monza --undo 5120 --dry-run
  leaderboard backup restore-board /backups/archive monza --undo 5120 --replace
  leaderboard backup restore-board /backups/archive monza --undo 7000..7950 \\
      --replace
  leaderboard backup restore-board /backups/archive monza --as monza-noon \\
      --at 2026-12-29T12:00:00Z
  leaderboard backup restore-board monday.backup monza \\
      --endpoints other-cluster:8080";

#[derive(Clone, Debug, Args)]
pub(super) struct RestoreBoardArgs {
    /// An archive, a backup file, or the data directory of a stopped node
    #[arg(value_name = "SOURCE")]
    source: PathBuf,
    /// The name that the board has there
    #[arg(value_name = "BOARD", value_parser = parse_board)]
    board: BoardId,
    /// Give the restored board this name
    #[arg(long = "as", value_name = "NAME", value_parser = parse_board)]
    name: Option<BoardId>,
    /// Leave out these changes or imports of `backup history`, and keep all other scores. FIRST..LAST
    /// leaves out the board's scores in that range
    #[arg(long, value_name = "INDEX,…", value_delimiter = ',', conflicts_with = "point", value_parser = parse_item)]
    undo: Vec<Item>,
    /// Read the indexes and ranges to undo from this file; `-` is standard input. An
    /// import has many log entries, and an index in this file undoes only one of them. To undo a
    /// whole import, give its index to --undo
    #[arg(long, value_name = "FILE", conflicts_with = "point")]
    undo_file: Option<PathBuf>,
    #[command(flatten)]
    point: PointArgs,
    /// Overwrite a board of that name. Without --undo, its later scores are gone
    #[arg(long)]
    replace: bool,
    /// Go on although later scores, rules, seals or hidings conflict with the restored board, and
    /// name up to ten conflicts of each kind, and all that arise during the upload
    #[arg(long)]
    force: bool,
    /// Go on although the source may have players whom this cluster has erased. Unlike --force, it
    /// accepts no other conflict
    #[arg(long)]
    with_erased: bool,
    /// Show what would change, and the conflicts; change nothing. The exit code is 0 also with conflicts
    #[arg(long)]
    dry_run: bool,
    /// Don't ask on a terminal before --replace
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

fn parse_board(text: &str) -> Result<BoardId, String> {
    BoardId::new(text).map_err(|error| format!("a name {error}"))
}

impl RestoreBoardArgs {
    fn request(&self) -> Result<RestoreRequest, Failure> {
        let mut selection = Selection::from_iter(self.undo.iter().cloned());
        if let Some(file) = &self.undo_file {
            selection.add_file(read_items(file)?);
        }
        let goal = match self.point.get() {
            Some(point) => Goal::At { point, mistake: self.point.entry_after() },
            None if selection.first().is_none() => Goal::Last,
            None => Goal::Undo(selection),
        };
        let name = self.name.as_ref().unwrap_or(&self.board).clone();
        Ok(RestoreRequest {
            board: self.board.clone(),
            name,
            goal,
            accepts_erased: self.with_erased,
        })
    }
}

pub(super) async fn run(args: &RestoreBoardArgs) -> Result<(), Failure> {
    let request = args.request()?;
    let client = args.endpoints.client()?.with_pool_size(1);
    let accepts_erased = args.with_erased || args.force;
    let mut cluster = Cluster::connect(client, &args.source, &request.name, accepts_erased).await?;
    // Refuse a replacement that is not allowed before the two runs, which may take minutes.
    let replaces = cluster.has_board().await?;
    if replaces {
        check_replacement(args, &request, cluster.is_own())?;
    }

    let mut runs = Runs::start(&request, &mut cluster).await?;
    let name = &request.name;
    if args.dry_run {
        let plan = runs.plan()?;
        let text = format!("{}{}", describe_plan(name, &plan), plan.conflicts);
        for line in text.lines() {
            print_line(&sanitize(line));
        }
        return Ok(());
    }

    let review = |plan: &RestorePlan<'_>| review_plan(args, name, plan);
    let consent = Consent { replaces, forces: args.force };
    match upload::restore(&mut runs, &mut cluster, consent, review).await? {
        Ending::Restored(restored) => report(name, &restored, cluster.is_own(), args.force),
        Ending::Needless => print_line(&sanitize(&needless(name))),
        Ending::Refused(conflicts) => {
            tell(&conflicts.to_string());
            return Err(failure("nothing was restored, because of these conflicts. --dry-run shows what would change".to_owned()));
        }
    }
    Ok(())
}

/// Shows the plan before the upload, and on a terminal asks before a board is replaced. Returns
/// whether it has waited for the operator's answer.
fn review_plan(
    args: &RestoreBoardArgs,
    name: &BoardId,
    plan: &RestorePlan<'_>,
) -> Result<bool, Failure> {
    let asks_operator = plan.replaces() && !args.yes && is_interactive();
    if asks_operator {
        tell(&describe_plan(name, plan));
        for line in plan.conflicts.lines() {
            tell(&format!("conflict: {line}"));
        }
        let warning = match plan.merges {
            true => "This replaces the board, and keeps its other scores.",
            false => "This overwrites the board, with all scores that it has now.",
        };
        confirm(name.as_str(), warning)?;
    } else {
        tell(&plan.notes.join("\n"));
    }
    Ok(asks_operator)
}

/// Prints the lines as progress messages, apart from the command's result.
fn tell(text: &str) {
    for line in text.lines() {
        print_progress(&sanitize(line));
    }
}

fn needless(name: &BoardId) -> String {
    format!(
        "this undo would change nothing, so {name} stays as it is. It is not recorded either: should a later mistake only cover this one, undo both together"
    )
}

fn describe_plan(name: &BoardId, plan: &RestorePlan<'_>) -> String {
    let changes = match plan.changes_nothing() {
        true => needless(name) + "\n",
        false => format!("{name} would be restored {}\n{}", plan.summary, plan.preview()),
    };
    plan.notes.iter().fold(changes, |text, note| text + note + "\n")
}

/// Reports a finished restore. `is_own` tells whether the source is of the cluster that got the
/// board, and `forces` whether `--force` was given.
fn report(name: &BoardId, restored: &Restored, is_own: bool, forces: bool) {
    let Restored { index, has_replaced, summary, has_import, accepted, late } = restored;
    // The first plan had the `accepted` conflicts, and the `late` ones have arisen since.
    let verb = if forces { "forced" } else { "restored" };
    for conflict in accepted.lines() {
        tell(&format!("{verb}, although {conflict}"));
    }
    for conflict in late.full_lines() {
        tell(&format!("{verb}, although {conflict} (new during the upload)"));
    }
    print_line(&sanitize(&format!("{name} is restored {summary}")));
    if *has_import && accepted.is_empty() && late.is_empty() {
        print_line(
            "To count the same file after all, check that none of its scores is left, delete FILE.import if it exists, and import with --again --add.",
        );
    }
    let way_back = if *has_replaced && is_own { ", which --undo can take back" } else { "" };
    print_progress(&format!("The restore is entry {index}{way_back}."));
}

/// Checks that the restore may replace the existing board. `is_own` tells whether the source is of
/// the cluster that gets the board.
fn check_replacement(
    args: &RestoreBoardArgs,
    request: &RestoreRequest,
    is_own: bool,
) -> Result<(), Failure> {
    let RestoreRequest { board, name, goal, .. } = request;
    let reads_standard_input = args.undo_file.as_deref() == Some(Path::new("-"));
    let would_ask = !args.yes && !args.dry_run;
    let (exit_code, message) = match goal {
        Goal::Last if is_own && name == board => (
            FAILED,
            format!(
                "the board {name} exists. Find the mistake with `leaderboard backup history`, and add --undo INDEX --replace; or make a copy with --as NAME"
            ),
        ),
        _ if !args.replace && !args.dry_run => (
            FAILED,
            format!(
                "the board {name} exists: add --replace to overwrite it, or choose another name with --as"
            ),
        ),
        _ if would_ask && reads_standard_input && console::is_terminal(&io::stderr()) => (
            BAD_USAGE,
            "standard input has the indexes, so nobody can answer the question: look with --dry-run, and then add --yes".to_owned(),
        ),
        Goal::Undo(_) if !is_own && name == board => (
            BAD_USAGE,
            format!(
                "the source is not known to be of this cluster, so --undo cannot keep the later scores of {name}: use --before, or --as"
            ),
        ),
        _ => return Ok(()),
    };
    Err(Failure { exit_code, message })
}
