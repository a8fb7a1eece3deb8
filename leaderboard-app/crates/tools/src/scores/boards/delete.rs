//! `leaderboard boards delete`, which is also the last step of a rename or a move.

use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::path::Path;

use http::Method;
use leaderboard_app_http::etag;
use leaderboard_app_ops::advice::{self, Argument::Positional};
use leaderboard_app_state::backup::BackupHead;
use leaderboard_app_state::leaderboard::Leaderboard;
use serde_json::Value;

use crate::client::Client;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_line, print_progress};
use crate::scores::input::confirm;
use crate::scores::requests::{board_path, new_idempotency_key};

/// With a `backup`, the board goes only if that has all of it.
pub(super) async fn delete(
    client: &Client,
    board: &str,
    backup: Option<&Path>,
    is_confirmed: bool,
) -> Result<(), Failure> {
    let tag = backup.map(|file| tag_in_backup(file, board)).transpose()?;
    let client = tag.map_or_else(|| client.clone(), |tag| client.if_match(tag));
    if !is_confirmed {
        let warning =
            format!("This deletes {board} and all of its scores. Only a backup can undo that.");
        confirm(board, &warning)?;
    }
    let (path, key) = (board_path(board), new_idempotency_key());
    match client.try_request::<Value>(&Method::DELETE, &path, None, Some(&key)).await {
        Ok(_) => print_line(&format!("{board} is deleted")),
        Err(error)
            if error.refusal_of_service().is_some_and(|it| it.code == "condition_failed") =>
        {
            return Err(failure(&format!(
                "{board} has changed since that backup, so it is not deleted. Stop its writes, save a \
                 new backup, restore the copy from that with --replace, and try again"
            )));
        }
        Err(error) => return Err(error.into_failure(client.guessing)),
    }
    let undo = advice::command(
        "leaderboard backup restore-board",
        &[Positional(&"ARCHIVE"), Positional(&board)],
    );
    print_progress(&format!("To undo that from a continuous backup, run `{undo}`."));
    Ok(())
}

/// The entity tag that the board had when this backup was taken.
fn tag_in_backup(file: &Path, board: &str) -> Result<String, Failure> {
    let read = || {
        let (mut from, mut snapshot) = (BufReader::new(File::open(file)?), Vec::new());
        BackupHead::read(&mut from)?;
        from.read_to_end(&mut snapshot)?;
        Leaderboard::from_snapshot(&snapshot).map_err(io::Error::other)
    };
    let file = file.display();
    let state = read().map_err(|why| {
        failure(&format!(
            "{file}: {why}. --unchanged-since needs a file of `leaderboard backup save`"
        ))
    })?;
    let found = state.boards().find(|it| it.id().as_str() == board);
    let found = found.ok_or_else(|| failure(&format!("{file} has no board {board}")))?;
    Ok(format!("\"{}{}\"", etag::FORM, found.digest()))
}

fn failure(message: &str) -> Failure {
    Failure { exit_code: FAILED, message: sanitize(message) }
}
