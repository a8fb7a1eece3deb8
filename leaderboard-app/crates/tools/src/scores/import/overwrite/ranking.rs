//! The requests about the ranking that is overwritten. The scope `moderate` allows them all.

use std::collections::HashSet;

use bytes::Bytes;
use http::Method;
use leaderboard_app_score_files::{BadRow, Row};
use leaderboard_app_state::log::command::SCORES_MAX;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::client::Client;
use crate::client::keyed_write::KeyedWrite;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::scores::import::batch::BATCH_BYTES_MAX;
use crate::scores::import::board::Board;
use crate::scores::import::retry::until_answered;
use crate::scores::requests::{new_idempotency_key, percent_encode, unexpected_response};

/// The players of one read.
pub(super) const PLAYERS_AT_ONCE: usize = 1000;

/// The rows of a page of the ranking. With the longest metadata, they still fit into an answer.
const PAGE_ROWS: usize = 500;

/// How many of the players who are not in the file are named.
const ABSENT_NAMED_MAX: u64 = 5;

const ALL_TIME: &str = "all";

pub(super) const SCORE_HAS_CHANGED: &str = "the player's score has changed since it was shown";

pub(super) struct Ranking<'a> {
    client: &'a Client,
    pub(super) board: Board,
    /// The season's own name: an alias could mean another season by the time of the changes.
    season: String,
}

#[derive(Clone, Copy)]
pub(super) struct OldScore {
    pub(super) score: i64,
    pub(super) time_ms: Option<u64>,
}

pub(super) struct Change {
    pub(super) row: Row,
    pub(super) old: Option<OldScore>,
    pub(super) remark: String,
}

#[derive(Deserialize)]
pub(super) struct ReviewedPlayers {
    /// The number of ranked players.
    pub(super) of: u64,
    pub(super) players: Vec<Reviewed>,
}

/// What the cluster knows about a name of the file.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Reviewed {
    pub(super) player: String,
    pub(super) score: Option<i64>,
    pub(super) time_ms: Option<u64>,
    pub(super) hidden: bool,
    pub(super) banned: bool,
    pub(super) namesake: Option<String>,
    pub(super) invalid: Option<String>,
}

/// The result of one list.
pub(super) struct Written {
    pub(super) index: u64,
    pub(super) refused: Vec<BadRow>,
}

/// The first changes that fit into one request, and its body.
pub(super) fn next_list(changes: &[Change]) -> (&[Change], String) {
    let mut items = Vec::new();
    let mut bytes = 0;
    for Change { row, old, .. } in changes.iter().take(SCORES_MAX) {
        let condition = old.map_or_default(|old| format!(",\"if_score\":{}", old.score));
        // As text, so that its numbers keep their digits.
        let metadata = row.metadata.as_ref().map_or_default(|json| format!(",\"metadata\":{json}"));
        let (player, score) = (json!(row.player), row.score.get());
        let item = format!("{{\"player\":{player},\"score\":{score}{condition}{metadata}}}");
        bytes += item.len();
        items.push(item);
        if bytes >= BATCH_BYTES_MAX {
            break;
        }
    }
    (&changes[..items.len()], format!("{{\"scores\":[{}]}}", items.join(",")))
}

impl<'a> Ranking<'a> {
    /// Fails if the ranking is sealed, or if the key may not correct it.
    pub(super) async fn fetch(
        client: &'a Client,
        board: &str,
        season: Option<&str>,
    ) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct Review {
            season: String,
            state: String,
        }
        let board = Board::fetch(client, board).await?;
        let season = percent_encode(season.unwrap_or(ALL_TIME));
        let path = format!("{}/review?n=1&season={season}", board.path());
        let Review { season, state } =
            client.request_typed(&Method::GET, &path, None, None).await?;
        if state == "sealed" {
            let message = format!("the season {season} is sealed, so its scores cannot change");
            return Err(Failure { exit_code: FAILED, message: sanitize(&message) });
        }
        Ok(Self { client, board, season })
    }

    pub(super) fn title(&self) -> String {
        match &*self.season {
            ALL_TIME => "the ranking of all time".to_owned(),
            season => format!("the season {season}"),
        }
    }

    pub(super) fn other_open_rankings(&self) -> Vec<String> {
        let seasons = self.board.seasons.iter().filter(|it| it.open && it.name != self.season);
        let all_time = (self.season != ALL_TIME).then(|| "all time".to_owned());
        all_time.into_iter().chain(seasons.map(|it| it.name.clone())).collect()
    }

    /// The path of a route of the board, for this ranking.
    fn path(&self, route: &str) -> String {
        format!("{}/{route}?season={}", self.board.path(), percent_encode(&self.season))
    }

    /// One item for each of these rows.
    pub(super) async fn fetch_players(&self, rows: &[Row]) -> Result<ReviewedPlayers, Failure> {
        let body = json!({ "players": Vec::from_iter(rows.iter().map(|row| &row.player)) });
        let path = self.path("review:batchGet");
        let review: ReviewedPlayers =
            self.send(&Method::POST, &path, Some(body.to_string()), None).await?;
        if review.players.len() == rows.len() { Ok(review) } else { Err(unexpected_response()) }
    }

    /// The best few of the `count` ranked players who are not among these.
    pub(super) async fn fetch_first_except(
        &self,
        players: &HashSet<&str>,
        count: u64,
    ) -> Result<Vec<String>, Failure> {
        #[derive(Deserialize)]
        struct Page {
            rows: Vec<Ranked>,
            next: Option<String>,
        }
        #[derive(Deserialize)]
        struct Ranked {
            player: Option<String>,
        }
        let wanted = count.min(ABSENT_NAMED_MAX) as usize;
        let mut found = Vec::new();
        let mut next = Some(format!("{}&n={PAGE_ROWS}", self.path("top")));
        while found.len() < wanted
            && let Some(link) = next
        {
            let (_, query) = link.split_once('?').ok_or_else(unexpected_response)?;
            let path = format!("{}/top?{query}", self.board.path());
            let page: Page = self.send(&Method::GET, &path, None, None).await?;
            let ranked = page.rows.into_iter().filter_map(|row| row.player);
            found.extend(ranked.filter(|player| !players.contains(player.as_str())));
            next = page.next;
        }
        found.truncate(wanted);
        Ok(found)
    }

    /// Sends a list of the import, of which `offset` scores have counted before.
    pub(super) async fn overwrite(
        &self,
        list: &[Change],
        body: String,
        import_id: &str,
        offset: u64,
    ) -> Result<Written, Failure> {
        #[derive(Deserialize)]
        struct Overwritten {
            index: u64,
            refused: Vec<Kept>,
        }
        #[derive(Deserialize)]
        struct Kept {
            position: usize,
            error: Reason,
        }
        #[derive(Deserialize)]
        struct Reason {
            code: String,
            detail: String,
        }
        let key = new_idempotency_key();
        let write = KeyedWrite::new(&key).of_import(import_id, offset);
        let path = self.path("scores:overwrite");
        let Overwritten { index, refused: kept } =
            self.send(&Method::POST, &path, Some(body), Some(&write)).await?;

        let mut refused = Vec::new();
        for Kept { position, error } in kept {
            let change = list.get(position).ok_or_else(unexpected_response)?;
            let is_stale = error.code == "condition_failed";
            refused.push(change.row.refuse(if is_stale {
                SCORE_HAS_CHANGED
            } else {
                &error.detail
            }));
        }
        Ok(Written { index, refused })
    }

    async fn send<T: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: Option<String>,
        write: Option<&KeyedWrite<'_>>,
    ) -> Result<T, Failure> {
        let body = body.map(Bytes::from);
        let said = until_answered(self.client, |endpoint, limit| {
            self.client.request_raw(endpoint, method, path, body.clone(), write, limit)
        });
        let said = said.await.map_err(|error| error.into_failure(self.client.guessing))?;
        serde_json::from_slice(&said).map_err(|_| unexpected_response())
    }
}
