//! The common steps of a change of a player: the request, the check of its answer, and the report.

use http::Method;
use serde_json::Value;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::escape::sanitize;
use crate::output::{Output, print_json, print_line};
use crate::scores::requests::{
    board_path, check_answer_names_player, new_idempotency_key, percent_encode, player_query,
};

/// Sends a write, whose answer must be about `player`.
pub(super) async fn send(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<Value>,
    player: &str,
) -> Result<Value, Failure> {
    let answer = client.request(&method, path, body.as_ref(), Some(&new_idempotency_key())).await?;
    check_answer_names_player(answer["player"].as_str(), player)?;
    Ok(answer)
}

/// Removes `player` from all boards. That has an effect even if it finds no score.
pub(super) async fn erase(client: &Client, path: &str, player: &str) -> Result<Value, Failure> {
    let key = new_idempotency_key();
    let answer = client.try_request::<Value>(&Method::DELETE, path, None, Some(&key)).await;
    let answer = answer.map_err(|error| {
        let is_erased = error.is_unknown_player();
        let mut failure = error.into_failure(client.guessing);
        if is_erased {
            failure.message.push_str(
                "\nThe id is erased all the same, and that is final: a board that you restore \
                 comes back without this player.",
            );
        }
        failure
    })?;
    check_answer_names_player(answer["player"].as_str(), player)?;
    Ok(answer)
}

/// Prints the answer for programs, or the line for people.
pub(super) fn report(output: Output, answer: &Value, line: &str) {
    match output {
        Output::Json => print_json(answer),
        Output::Text => print_line(&sanitize(line)),
    }
}

/// The path of a player in a `collection` of a board.
pub(super) fn row_path(
    board: &str,
    collection: &str,
    player: &str,
    season: Option<&str>,
) -> String {
    let season = season.map(|season| format!("&season={}", percent_encode(season)));
    let path = format!("{}/{collection}/-?{}", board_path(board), player_query(player));
    path + &season.unwrap_or_default()
}
