//! `leaderboard import --overwrite`: gives the players of a file its scores, in one ranking.
//!
//! It shows a `plan`, and then sends its changes in lists, each change on the condition that the player
//! still has the score that was shown.
//! So a run needs no note of its progress: the next one plans what is left.

mod plan;
mod ranking;

use leaderboard_app_score_files::BadRow;
use leaderboard_app_state::text::{format_timestamp, list_some, pluralize, quote_if_needed};

use self::plan::Plan;
use self::ranking::{Change, Ranking, SCORE_HAS_CHANGED, next_list};
use super::ImportArgs;
use super::preview::{check_refusals, print_players, print_undo_command};
use super::source::Source;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::progress::count_progress_bar;
use crate::output::table::{format_table, or_dash};
use crate::output::{print_progress as tell, try_print_line};
use crate::scores::input::{ask_to_type, is_interactive};
use crate::scores::requests::new_idempotency_key;

/// A table is in memory as a whole, so a long one is printed in parts.
const TABLE_ROWS_MAX: usize = 10_000;

pub(super) async fn overwrite(args: &ImportArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?.with_pool_size(1);
    let ranking = Ranking::fetch(&client, &args.board, args.season.as_deref()).await?;
    let source = Source::open(&args.file, &args.reading, &ranking.board, drop)?;
    print_players(&source.survey);
    let plan = Plan::make(&ranking, &source).await?;
    show(&plan, &ranking);
    if plan.has_unreadable_row {
        let message = "nothing was written, because a row that cannot be read may be part of a \
                       player's score: correct or delete the refused rows";
        return Err(Failure { exit_code: FAILED, message: message.to_owned() });
    }
    let (file, changes) = (args.file.display(), plan.changes.len() as u64);
    let (equal, refused) = (plan.equal, plan.refused);
    let summary = format!("{file}: {changes} to change, {equal} equal, {refused} refused");
    let checked = check_refusals(changes + equal, refused, args.strict);
    if checked.is_err() || args.dry_run || changes == 0 {
        try_print_line(&format!("{summary}; nothing was written"));
        return checked;
    }
    if !args.yes {
        tell(&summary);
        confirm(&args.board)?;
    }
    let mut done = Done::default();
    let ended = write(&ranking, &plan.changes, &mut done).await;
    print_refused(&done.refused);
    let Done { changed, refused: missed, first_index } = done;
    let refused = refused + missed.len() as u64;
    try_print_line(&format!("{file}: {changed} changed, {equal} equal, {refused} refused"));
    if let Some(index) = first_index {
        print_undo_command(&args.board, index);
    }
    let message = match ended {
        Ok(()) if missed.is_empty() => return Ok(()),
        Ok(()) => {
            let advice = if missed.iter().any(|row| row.why == SCORE_HAS_CHANGED) {
                "Run the command again to see the scores as they are now"
            } else {
                "Correct or delete their rows"
            };
            let count = missed.len();
            format!("the cluster has refused {count} of the changes that were shown. {advice}")
        }
        Err(Failure { message, .. }) => format!(
            "{message}\nRun the command again: it shows the scores that still differ from the file."
        ),
    };
    Err(Failure { exit_code: FAILED, message })
}

fn show(plan: &Plan, ranking: &Ranking<'_>) {
    let style = ranking.board.style;
    let cells = |Change { row, old, remark }: &Change| {
        vec![
            row.player.clone(),
            or_dash(old.map(|it| style.format(it.score))),
            style.format(row.score.get()),
            or_dash(old.and_then(|it| it.time_ms).map(format_timestamp)),
            remark.clone(),
        ]
    };
    print_table(&["PLAYER", "OLD", "NEW", "OLD SINCE", "NOTE"], &plan.changes, cells);
    print_refused(&plan.first_refused);
    let unlisted = plan.refused - plan.first_refused.len() as u64;
    if unlisted > 0 {
        tell(&format!("and {unlisted} more refused rows"));
    }
    if plan.absent > 0 {
        let first = plan.first_absent.iter().map(|player| quote_if_needed(player));
        tell(&sanitize(&format!(
            "not in the file, and so unchanged: {} of the ranking ({})",
            pluralize(plan.absent, "player"),
            list_some(first, plan.absent as usize)
        )));
    }
    if plan.changes.is_empty() {
        return;
    }
    let others = ranking.other_open_rankings();
    let others = match others.len() {
        0 => String::new(),
        count => format!(". These open rankings keep their scores: {}", list_some(others, count)),
    };
    tell(&sanitize(&format!(
        "for the file's players, this replaces the points from other files too, and changes only {}{others}",
        ranking.title()
    )));
}

fn print_refused(rows: &[BadRow]) {
    let cells = |it: &BadRow| {
        vec![it.line.to_string(), it.player.clone(), it.score.clone(), it.why.clone()]
    };
    print_table(&["LINE", "PLAYER", "SCORE", "REFUSED BECAUSE"], rows, cells);
}

fn print_table<T>(head: &[&str], rows: &[T], cells: impl Fn(&T) -> Vec<String>) {
    for part in rows.chunks(TABLE_ROWS_MAX) {
        try_print_line(&format_table(head, &Vec::from_iter(part.iter().map(&cells))));
    }
}

fn confirm(board: &str) -> Result<(), Failure> {
    if is_interactive() {
        return ask_to_type(board, "Type the board's name to overwrite these scores:");
    }
    let message = "nothing was written, because standard input is no terminal on which to ask: \
                   add --yes to overwrite these scores";
    Err(Failure { exit_code: BAD_USAGE, message: message.to_owned() })
}

#[derive(Default)]
struct Done {
    changed: u64,
    refused: Vec<BadRow>,
    /// The log index of the first list that has changed a score.
    first_index: Option<u64>,
}

/// Stops at the first failure that is not about one row.
async fn write(ranking: &Ranking<'_>, changes: &[Change], done: &mut Done) -> Result<(), Failure> {
    let bar = count_progress_bar("overwriting", changes.len() as u64);
    // One list after the other, so that equal scores rank in the order of the file.
    let import_id = new_idempotency_key();
    let mut rest = changes;
    while !rest.is_empty() {
        let (list, body) = next_list(rest);
        let written = ranking.overwrite(list, body, &import_id, done.changed).await?;
        let changed = (list.len() - written.refused.len()) as u64;
        if changed > 0 {
            done.first_index.get_or_insert(written.index);
        }
        done.changed += changed;
        done.refused.extend(written.refused);
        rest = &rest[list.len()..];
        bar.inc(list.len() as u64);
    }
    Ok(())
}
