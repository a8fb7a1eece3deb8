//! The board of an import: its rules, its seasons, and whether it has scores.

use bytes::Bytes;
use http::Method;
use http::header::ETAG;
use leaderboard_app_state::rules::{Operator, Order};
use serde::Deserialize;
use serde_json::json;
use xxhash_rust::xxh3::xxh3_128;

use super::retry::until_answered;
use crate::client::Client;
use crate::client::request_error::RequestError;
use crate::exit::Failure;
use crate::scores::requests::{board_path, unexpected_response};
use crate::scores::style::ScoreStyle;

/// The length of [`Board::hash`].
pub(super) const HASH_CHARACTERS: usize = 32;

#[derive(Default, Deserialize)]
pub(super) struct Board {
    #[serde(rename = "board")]
    pub(super) name: String,
    created_index: u64,
    players: u64,
    #[serde(flatten)]
    pub(super) style: ScoreStyle,
    pub(super) order: Order,
    pub(super) operator: Operator,
    pub(super) capacity: Option<u64>,
    bounds: Option<Bounds>,
    submission_bounds: Option<Bounds>,
    #[serde(skip)]
    pub(super) seasons: Vec<Season>,
}

#[derive(Deserialize)]
struct Bounds {
    min: i64,
    max: i64,
}

impl Bounds {
    fn contains(&self, score: i64) -> bool {
        (self.min..=self.max).contains(&score)
    }
}

#[derive(Deserialize)]
pub(super) struct Season {
    #[serde(rename = "season")]
    pub(super) name: String,
    pub(super) open: bool,
}

impl Board {
    pub(super) async fn fetch(client: &Client, name: &str) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct Seasons {
            seasons: Vec<Season>,
        }
        let path = board_path(name);
        let board: Self = client.request_typed(&Method::GET, &path, None, None).await?;
        let path = format!("{path}/seasons");
        let Seasons { seasons } = client.request_typed(&Method::GET, &path, None, None).await?;
        Ok(Self { seasons, ..board })
    }

    pub(super) fn path(&self) -> String {
        board_path(&self.name)
    }

    /// Whether the ranking of all time shows any player.
    pub(super) const fn has_players(&self) -> bool {
        self.players > 0
    }

    pub(super) fn sums(&self) -> bool {
        self.operator == Operator::Sum
    }

    pub(super) fn season(&self, name: &str) -> Option<&Season> {
        self.seasons.iter().find(|it| it.name == name)
    }

    pub(super) fn season_names(&self) -> impl Iterator<Item = &str> {
        self.seasons.iter().map(|it| it.name.as_str())
    }

    /// Whether the bounds admit this score. Those of a sum depend on the score that the player has.
    pub(super) fn admits(&self, score: i64) -> bool {
        (self.sums() || self.holds(score))
            && self.submission_bounds.as_ref().is_none_or(|it| it.contains(score))
    }

    /// Whether a player may have this score.
    pub(super) fn holds(&self, score: i64) -> bool {
        self.bounds.as_ref().is_none_or(|it| it.contains(score))
    }

    /// The board's part of the idempotency keys: a board that was deleted and created again has none
    /// of the rows. Only the keys of releases up to 0.2.0 have a `season`.
    pub(super) fn hash(&self, season: Option<&str>) -> String {
        let text = json!([self.name, self.created_index, season]).to_string();
        format!("{:032x}", xxh3_128(text.as_bytes()))
    }

    /// The season in the hash with which this target begins; `None` if it is that of another board.
    #[expect(clippy::option_option, reason = "most hashes have no season")]
    pub(super) fn season_in(&self, target: &str) -> Option<Option<&str>> {
        let mut seasons = std::iter::once(None).chain(self.season_names().map(Some));
        seasons.find(|season| target.starts_with(&self.hash(*season)))
    }

    /// The entity tag that the board has now, unless it has scores.
    pub(super) async fn fetch_tag_if_empty(
        &self,
        client: &Client,
    ) -> Result<Option<String>, Failure> {
        let path = self.path();
        let read = |endpoint, limit| client.get_with_headers(endpoint, &path, None, limit);
        let answer = until_answered(client, read).await;
        let (headers, body) = answer.map_err(|error| error.into_failure(client.guessing))?;
        let now: Self = serde_json::from_slice(&body).map_err(|_| unexpected_response())?;
        if now.players > 0 || self.has_uncounted_rows(client).await? {
            return Ok(None);
        }
        let tag = headers.get(ETAG).and_then(|it| it.to_str().ok());
        Ok(Some(tag.ok_or_else(unexpected_response)?.to_owned()))
    }

    /// `players` counts neither hidden rows nor those of seasons, but a node's dry run sees them.
    async fn has_uncounted_rows(&self, client: &Client) -> Result<bool, Failure> {
        let path = format!("{}/import?dry_run=true&scale=1", self.path());
        let file = Bytes::from_static(br#"[{"player":"-","score":0}]"#);
        let ask = |endpoint, limit| {
            client.request_raw(endpoint, &Method::POST, &path, Some(file.clone()), None, limit)
        };
        match until_answered(client, ask).await {
            Ok(_) => Ok(false),
            Err(RequestError::Refused(refusal)) if refusal.code == "board_not_empty" => Ok(true),
            Err(error) => Err(error.into_failure(client.guessing)),
        }
    }
}
