//! `leaderboard import --dry-run`: shows what an import would submit.
//!
//! If the cluster answers, the dry run uses the board's `order`, `format`, `decimals` and
//! `submission_bounds`, and its `bounds` unless scores add up. It takes each name for that of a new
//! player, and checks no bans and no locks of display names.
//!
//! It fails if the import needs `--add`. Only `FILE.import` tells it of an import that continues,
//! and so needs none.

use std::time::Duration;

use leaderboard_app_score_files::Row;
use leaderboard_app_state::spelling::{confusable_reason, to_nfc};
use leaderboard_app_state::text::pluralize;

use super::ImportArgs;
use super::board::Board;
use super::checkpoint::{ImportProgress, NOTE, path_with_suffix};
use super::names::NameCounts;
use super::preview::{Extremes, check_refusals, print_players};
use super::source::Source;
use super::submission::needs_add_failure;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::table::{format_table, or_dash};
use crate::output::{print_progress as tell, try_print_line};

/// How long a dry run waits for an answer about the board.
const BOARD_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn dry_run(args: &ImportArgs) -> Result<(), Failure> {
    let fetch = async { Board::fetch(&args.endpoints.client()?, &args.board).await };
    let board = ask_or_go_on("without the rules of the board", fetch).await.unwrap_or_default();
    let (mut extremes, mut foreseen) = (Extremes::new(board.order, board.style), 0);
    let mut first_refused = None;
    let mut names = NameCounts::default();
    let refusal = |row: &Row| {
        let composed = to_nfc(&row.player);
        let name = confusable_reason(composed.as_ref().map_or(&row.player, |it| it.as_str()));
        let score = || {
            (!board.admits(row.score.get()))
                .then(|| "the score is outside of the bounds".to_owned())
        };
        name.map(|why| format!("the name {why}")).or_else(score)
    };
    let source = Source::open(&args.file, &args.reading, &board, |row| match row {
        Ok(row) => match refusal(&row) {
            None => {
                extremes.add(&row);
                names.foresee(&row);
            }
            Some(why) => {
                foreseen += 1;
                first_refused.get_or_insert_with(|| row.refuse(&why));
            }
        },
        Err(row) => {
            first_refused.get_or_insert(row);
        }
    })?;
    print_first_rows(&source, &board);
    let (rows, refused) = (source.survey.rows - foreseen, source.survey.refused + foreseen);
    let name = args.file.display();
    try_print_line(&format!("{name}: {rows} to submit, {refused} refused; nothing was written"));
    if source.has_names() {
        let set = pluralize(names.set, "display name");
        try_print_line(&format!("{set} to set, {} refused", names.refused));
    }
    print_players(&source.survey);
    extremes.print();
    if let Some(row) = first_refused {
        tell(&format!("the first refused row is in line {}: {}", row.line, sanitize(&row.why)));
    }
    check_refusals(rows, refused, args.strict)?;
    names.check_refusals(args.strict)?;
    if rows > 0 && lacks_add(args, &board).await { Err(needs_add_failure()) } else { Ok(()) }
}

fn print_first_rows(source: &Source, board: &Board) {
    let mut head = vec!["LINE", "PLAYER", "SCORE"];
    head.extend(source.has_names().then_some("NAME"));
    let cells = |row: &Row| {
        let score = board.style.format(row.score.get());
        let mut cells = vec![row.line.to_string(), row.player.clone(), score];
        if source.has_names() {
            cells.push(or_dash(row.display_name.as_ref().map(|name| name.text.clone())));
        }
        cells
    };
    let rows = Vec::from_iter(source.survey.first_rows.iter().map(cells));
    try_print_line(&format_table(&head, &rows));
}

/// A dry run writes nothing to the log, so it knows a continued import only by its note.
async fn lacks_add(args: &ImportArgs, board: &Board) -> bool {
    let note = ImportProgress::read(&path_with_suffix(&args.file, NOTE), args.from_line);
    let is_continued = note
        .ok()
        .flatten()
        .is_some_and(|it| it.counted > 0 && board.season_in(&it.target).is_some());
    if args.add || !board.sums() || is_continued {
        return false;
    }
    let fetch = async { board.fetch_tag_if_empty(&args.endpoints.client()?).await };
    ask_or_go_on("without a check whether --add is needed", fetch).await == Some(None)
}

/// A dry run needs no cluster: it says what it goes `without`.
async fn ask_or_go_on<T>(
    without: &str,
    ask: impl Future<Output = Result<T, Failure>>,
) -> Option<T> {
    let why = match tokio::time::timeout(BOARD_TIMEOUT, ask).await {
        Ok(Ok(answer)) => return Some(answer),
        Ok(Err(failure)) => failure.message,
        Err(_) => "the cluster does not answer".to_owned(),
    };
    tell(&format!("{without}: {}", why.lines().next().unwrap_or_default()));
    None
}
