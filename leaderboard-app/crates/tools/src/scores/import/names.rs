//! The display names of an import. Each batch of scores is followed by one list, with the names of
//! the rows that have counted.
//!
//! The key of a list is derived from its batch's key and its names. So a repeated import does not put
//! an old name over one that the game has set since, and yet a file that has counted without its
//! names gets them when it is imported with them.

use bytes::Bytes;
use http::Method;
use leaderboard_app_score_files::{DisplayName, Row};
use leaderboard_app_state::text::{pluralize, quote_if_needed};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::retry::until_answered;
use crate::client::Client;
use crate::client::keyed_write::KeyedWrite;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_progress as tell, try_print_line};
use crate::scores::requests::unexpected_response;

const PATH: &str = "/v1/players:setNames";

/// What has become of the names so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NameCounts {
    pub(super) set: u64,
    /// Those of `set` that were set before this run of the command.
    pub(super) repeated: u64,
    pub(super) refused: u64,
}

#[derive(Serialize)]
struct List<'a> {
    names: Vec<Item<'a>>,
}

#[derive(Serialize)]
struct Item<'a> {
    #[serde(skip)]
    line: u64,
    player: &'a str,
    display_name: &'a str,
}

#[derive(Deserialize)]
struct ListResult {
    index: Option<u64>,
    changed: u64,
    refused: Vec<RefusedItem>,
}

#[derive(Deserialize)]
struct RefusedItem {
    position: usize,
    error: Reason,
}

#[derive(Deserialize)]
struct Reason {
    detail: String,
}

impl NameCounts {
    /// Notes a row's name as an import would, as far as the file alone decides that.
    pub(super) fn foresee(&mut self, row: &Row) {
        match row.display_name.as_deref() {
            Some(DisplayName { refusal: Some(why), .. }) => self.refuse(row.line, &row.player, why),
            Some(_) => self.set += 1,
            None => {}
        }
    }

    /// Sets the names of these rows of a batch. `begun` is the log index of the cluster
    /// when the command began.
    pub(super) async fn submit(
        &mut self,
        client: &Client,
        rows: &[&Row],
        batch_hash: &str,
        begun: u64,
    ) -> Result<(), Failure> {
        let mut list = List { names: Vec::new() };
        for Row { line, player, display_name, .. } in rows {
            match display_name.as_deref() {
                Some(DisplayName { refusal: Some(why), .. }) => self.refuse(*line, player, why),
                Some(name) => {
                    list.names.push(Item { line: *line, player, display_name: &name.text });
                }
                None => {}
            }
        }
        if list.names.is_empty() {
            return Ok(());
        }

        let result = list.send(client, batch_hash).await?;
        for RefusedItem { position, error } in &result.refused {
            let item = list.names.get(*position).ok_or_else(unexpected_response)?;
            self.refuse(item.line, item.player, &error.detail);
        }
        self.set += result.changed;
        if result.index.is_some_and(|index| index <= begun) {
            self.repeated += result.changed;
        }
        Ok(())
    }

    /// The list of refused rows is no place for it: an import of that list would count its score again.
    fn refuse(&mut self, line: u64, player: &str, why: &str) {
        self.refused += 1;
        let player = quote_if_needed(player);
        tell(&sanitize(&format!("line {line}: the display name of {player} is refused: {why}")));
    }

    pub(super) const fn has_new(self) -> bool {
        self.set > self.repeated
    }

    pub(super) fn print(self) {
        let set = pluralize(self.set - self.repeated, "display name");
        let earlier = match self.repeated {
            0 => String::new(),
            repeated => format!(", {repeated} set by an earlier import"),
        };
        try_print_line(&format!("{set} set{earlier}, {} refused", self.refused));
        if self.refused > 0 {
            tell(
                "the scores beside refused names have counted: give those players a name with \
                 `leaderboard players name`",
            );
        }
    }

    pub(super) fn check_refusals(self, is_strict: bool) -> Result<(), Failure> {
        if !is_strict || self.refused == 0 {
            return Ok(());
        }
        let message = "--strict allows no refused display name".to_owned();
        Err(Failure { exit_code: FAILED, message })
    }
}

impl List<'_> {
    /// Ids and names are valid, and so short: those of one batch fit into one request.
    async fn send(&self, client: &Client, batch_hash: &str) -> Result<ListResult, Failure> {
        let body = Bytes::from(serde_json::to_vec(self).expect("texts are JSON"));
        let mut hash = Xxh3::new();
        hash.update(PATH.as_bytes());
        hash.update(batch_hash.as_bytes());
        hash.update(&body);
        // The cluster keeps the keys of this form even when its memory is short.
        let key = format!("import-{:032x}", hash.digest128());
        let write = KeyedWrite::new(&key);

        let said = until_answered(client, |endpoint, limit| {
            let body = Some(body.clone());
            client.request_raw(endpoint, &Method::POST, PATH, body, Some(&write), limit)
        });
        let said = said.await.map_err(|error| error.into_failure(client.guessing))?;
        serde_json::from_slice(&said).map_err(|_| unexpected_response())
    }
}
