//! The requests about the ranking that is overwritten. The scope `moderate` allows them all.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use http::Method;
use leaderboard_app_score_files::{BadRow, Row};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;

use crate::client::Client;
use crate::client::keyed_write::KeyedWrite;
use crate::client::request_error::RequestError;
use crate::exit::{FAILED, Failure};
use crate::output::escape::sanitize;
use crate::scores::import::board::Board;
use crate::scores::import::retry::until_answered_together;
use crate::scores::requests::{
    check_answer_names_player, new_idempotency_key, percent_encode, player_query,
    unexpected_response,
};

pub(super) const REQUESTS_AT_ONCE: usize = 32;

/// The players of one read. With the longest metadata, their rows still fit into an answer.
pub(super) const PLAYERS_AT_ONCE: usize = 500;

const ALL_TIME: &str = "all";

pub(super) const SCORE_HAS_CHANGED: &str = "the player's score has changed since it was shown";

/// The refusals that concern only one row, besides `condition_failed`.
const OF_ONE_ROW: [&str; 6] = [
    "player_banned",
    "score_out_of_bounds",
    "invalid_name",
    "malformed_json",
    "metadata_too_long",
    "too_many_players",
];

pub(super) struct Ranking<'a> {
    client: &'a Client,
    pub(super) board: Board,
    /// The season's own name: an alias could mean another season by the time of the changes.
    season: String,
    is_waiting: AtomicBool,
}

#[derive(Clone, Copy)]
pub(super) struct OldScore {
    pub(super) score: i64,
    pub(super) time_ms: Option<u64>,
}

/// A player whom the ranking does not show.
pub(super) enum Unranked {
    Banned,
    Known {
        old: Option<OldScore>,
        is_hidden: bool,
    },
    /// No player has this id. The namesake has it as display name.
    Unknown {
        namesake: Option<String>,
    },
}

#[derive(Deserialize)]
struct Profile {
    player: String,
    banned: bool,
    hidden: Option<IgnoredAny>,
    scores: Vec<ProfileScore>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct ProfileScore {
    board: String,
    season: String,
    score: i64,
    time_ms: Option<u64>,
    hidden_by: Vec<IgnoredAny>,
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
        Ok(Self { client, board, season, is_waiting: AtomicBool::new(false) })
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

    /// The scores that the ranking shows for the players of these rows.
    pub(super) async fn fetch_ranked(
        &self,
        rows: &[Row],
    ) -> Result<BTreeMap<String, OldScore>, Failure> {
        #[derive(Deserialize)]
        struct Group {
            players: Vec<Ranked>,
        }
        #[derive(Deserialize)]
        struct Ranked {
            player: String,
            score: i64,
            time_ms: Option<u64>,
        }
        let season = percent_encode(&self.season);
        let path = format!("{}/players:batchGet?season={season}", self.board.path());
        let body = json!({ "players": Vec::from_iter(rows.iter().map(|row| &row.player)) });
        let said = self.send(self.client, &Method::POST, &path, Some(body.to_string()), None).await;
        let Group { players } = self.parse(said)?;
        let entry = |Ranked { player, score, time_ms }| (player, OldScore { score, time_ms });
        Ok(players.into_iter().map(entry).collect())
    }

    /// The id of the player whom the cluster knows by this spelling.
    pub(super) async fn fetch_id(&self, name: &str) -> Result<Option<String>, Failure> {
        Ok(self.fetch_profile(&player_query(name)).await?.map(|it| it.player))
    }

    pub(super) async fn fetch_unranked(&self, player: &str) -> Result<Unranked, Failure> {
        let mut query = player_query(player);
        while let Some(profile) = self.fetch_profile(&query).await? {
            let is_here =
                |it: &&ProfileScore| it.board == self.board.name && it.season == self.season;
            match (profile.scores.iter().find(is_here), &profile.next) {
                _ if profile.banned => return Ok(Unranked::Banned),
                (Some(row), _) => {
                    let old = Some(OldScore { score: row.score, time_ms: row.time_ms });
                    return Ok(Unranked::Known { old, is_hidden: !row.hidden_by.is_empty() });
                }
                (None, None) => {
                    return Ok(Unranked::Known { old: None, is_hidden: profile.hidden.is_some() });
                }
                (None, Some(next)) => {
                    next.split_once('?').ok_or_else(unexpected_response)?.1.clone_into(&mut query);
                }
            }
        }
        Ok(Unranked::Unknown { namesake: self.fetch_namesake(player).await? })
    }

    async fn fetch_profile(&self, query: &str) -> Result<Option<Profile>, Failure> {
        let path = format!("/v1/players/-?{query}");
        match self.send(self.client, &Method::GET, &path, None, None).await {
            Err(error) if error.is_unknown_player() => Ok(None),
            said => self.parse(said).map(Some),
        }
    }

    async fn fetch_namesake(&self, name: &str) -> Result<Option<String>, Failure> {
        #[derive(Deserialize)]
        struct Found {
            players: Vec<Named>,
        }
        #[derive(Deserialize)]
        struct Named {
            player: String,
            display_name: Option<String>,
        }
        let path = format!("/v1/players?n=8&name={}", percent_encode(name));
        let said = self.send(self.client, &Method::GET, &path, None, None).await;
        let Found { players } = self.parse(said)?;
        let name = Some(name.to_lowercase());
        let has_name = |it: &Named| it.display_name.as_deref().map(str::to_lowercase) == name;
        Ok(players.into_iter().find(has_name).map(|it| it.player))
    }

    /// Sets the score if the player still has the `old` one. Returns the row if it is refused.
    pub(super) async fn set_score(
        &self,
        row: &Row,
        old: Option<i64>,
    ) -> Result<Option<BadRow>, Failure> {
        #[derive(Deserialize)]
        struct Receipt {
            player: String,
            rank: Option<u64>,
        }
        let (player, season) = (player_query(&row.player), percent_encode(&self.season));
        let path = format!("{}/players/-?{player}&season={season}", self.board.path());
        let condition = old.map_or_default(|old| format!(",\"if_score\":{old}"));
        // As text, so that its numbers keep their digits.
        let metadata = row.metadata.as_ref().map(|json| format!(",\"metadata\":{json}"));
        let body =
            format!("{{\"score\":{}{condition}{}}}", row.score.get(), metadata.unwrap_or_default());
        let client = if old.is_some() { self.client.clone() } else { self.client.create_only() };
        let key = new_idempotency_key();
        let write = KeyedWrite::new(&key);
        let why = match self.send(&client, &Method::PUT, &path, Some(body), Some(&write)).await {
            Err(RequestError::Refused(it)) if it.code == "condition_failed" => {
                SCORE_HAS_CHANGED.to_owned()
            }
            Err(RequestError::Refused(it)) if OF_ONE_ROW.contains(&&*it.code) => it.detail,
            said => {
                let Receipt { player, rank } = self.parse(said)?;
                check_answer_names_player([&*player], &row.player)?;
                if rank.is_some() {
                    return Ok(None);
                }
                "the board is full of better scores".to_owned()
            }
        };
        Ok(Some(row.refuse(&why)))
    }

    async fn send(
        &self,
        client: &Client,
        method: &Method,
        path: &str,
        body: Option<String>,
        write: Option<&KeyedWrite<'_>>,
    ) -> Result<Bytes, RequestError> {
        let body = body.map(Bytes::from);
        until_answered_together(client, &self.is_waiting, |endpoint, limit| {
            client.request_raw(endpoint, method, path, body.clone(), write, limit)
        })
        .await
    }

    fn parse<T: DeserializeOwned>(&self, said: Result<Bytes, RequestError>) -> Result<T, Failure> {
        let said = said.map_err(|error| error.into_failure(self.client.guessing))?;
        serde_json::from_slice(&said).map_err(|_| unexpected_response())
    }
}
