//! The list of a stream, and the server-sent events that change it, as `docs/stream.md` describes
//! them. Nodes write these events, the command line reads them, and the balancer does both.

mod relayed;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
pub use relayed::RelayedRow;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

/// A row of a list. Its JSON is an object, without its rank or position.
pub trait Row {
    /// `None` if the player was erased from a sealed season.
    fn player(&self) -> Option<&str>;
    fn score(&self) -> i64;
}

/// The first rows of a ranking.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct List<R> {
    #[serde(flatten)]
    pub head: Head,
    pub rows: Vec<R>,
}

/// The fields of a snapshot that describe the ranking.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Head {
    pub season: String,
    pub ended: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    pub ranking: String,
}

/// Why a client's list cannot be updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ResyncReason {
    /// The client's list is no longer known, or was from another board or season.
    TooOld,
    /// The season is over. If the client follows whichever season is open, the next one follows.
    SeasonOver,
    /// There is another board of that name, or the board ranks in another way.
    BoardReplaced,
    /// The board was deleted. Nothing follows.
    BoardDeleted,
    /// The season was deleted. Nothing follows.
    SeasonDeleted,
}

/// How to change a list: remove all named players, then insert the rows one after the other.
#[derive(Debug, Deserialize, Serialize)]
struct Delta<Name, Inserted> {
    index: u64,
    gone: Vec<Option<Name>>,
    rows: Vec<Inserted>,
}

#[derive(Deserialize, Serialize)]
struct Position {
    /// The number of players before this one.
    at: usize,
}

#[derive(Serialize)]
struct Rank {
    rank: u64,
}

/// One JSON object with the fields of both.
#[derive(Serialize)]
struct Joined<A, B> {
    #[serde(flatten)]
    first: A,
    #[serde(flatten)]
    second: B,
}

#[derive(Serialize)]
struct Snapshot<'a, R> {
    index: u64,
    #[serde(flatten)]
    head: &'a Head,
    rows: Vec<Joined<Rank, &'a R>>,
}

/// The data of the event `bookmark`: nothing has changed up to this index.
#[derive(Deserialize, Serialize)]
pub struct Bookmark {
    pub index: u64,
    /// The leader, if it has confirmed that the node is up to date.
    pub leader: Option<u64>,
}

impl Bookmark {
    pub fn encode(&self) -> Bytes {
        encode_event("bookmark", Some(self.index), self)
    }
}

impl ResyncReason {
    /// The event has no id: if the connection breaks after it, the client resumes from its old list.
    pub fn encode(self) -> Bytes {
        encode_event("resync", None, &json!({ "why": self }))
    }

    /// The reason in the data of a `resync` event, if this release knows it.
    pub fn decode(data: &str) -> Option<Self> {
        let data: serde_json::Value = serde_json::from_str(data).ok()?;
        Self::deserialize(&data["why"]).ok()
    }

    /// Whether no event follows.
    pub fn ends_stream(self) -> bool {
        match self {
            Self::BoardDeleted | Self::SeasonDeleted => true,
            Self::TooOld | Self::SeasonOver | Self::BoardReplaced => false,
        }
    }
}

impl<R: Row> List<R> {
    /// The rank of each row.
    pub fn ranks(&self) -> impl Iterator<Item = u64> {
        let (mut rank, mut above) = (0, None);
        self.rows.iter().zip(1..).map(move |(row, place)| {
            let is_tied = above.replace(row.score()) == Some(row.score());
            rank = match self.head.ranking.as_str() {
                "competition" | "dense" if is_tied => rank,
                "dense" => rank + 1,
                _ => place,
            };
            rank
        })
    }
}

impl<R: Row + Clone + DeserializeOwned> List<R> {
    /// Reads the data of a snapshot. Returns its index too.
    pub fn from_snapshot(json: &str) -> Option<(u64, Self)> {
        #[derive(Deserialize)]
        struct Index {
            index: u64,
        }
        let Index { index } = serde_json::from_str(json).ok()?;
        Some((index, serde_json::from_str(json).ok()?))
    }

    /// Reads the data of a delta. Returns its index, the new list, and the positions of the inserted
    /// rows; `None` if it does not fit this list.
    pub fn after_delta(&self, json: &str) -> Option<(u64, Self, Vec<usize>)> {
        let delta: Delta<String, &RawValue> = serde_json::from_str(json).ok()?;
        let parse = |row: &&RawValue| {
            let Position { at } = serde_json::from_str(row.get()).ok()?;
            Some((at, serde_json::from_str::<R>(row.get()).ok()?))
        };
        let inserted: Vec<_> = delta.rows.iter().map(parse).collect::<Option<_>>()?;
        let gone = delta.gone.iter().map(Option::as_deref);
        let named: HashSet<_> = gone.chain(inserted.iter().map(|(_, row)| row.player())).collect();
        let mut kept = self.rows.iter().filter(|row| !named.contains(&row.player())).cloned();
        let mut rows = Vec::with_capacity(self.rows.len());
        for (at, row) in &inserted {
            for _ in 0..at.checked_sub(rows.len())? {
                rows.push(kept.next()?);
            }
            rows.push(row.clone());
        }
        rows.extend(kept);
        let positions = inserted.iter().map(|(at, _)| *at).collect();
        Some((delta.index, Self { head: self.head.clone(), rows }, positions))
    }
}

impl<R: Row + PartialEq + Serialize> List<R> {
    pub fn encode_snapshot(&self, index: u64) -> Bytes {
        let ranked = |(rank, row)| Joined { first: Rank { rank }, second: row };
        let rows = self.ranks().zip(&self.rows).map(ranked).collect();
        encode_event("snapshot", Some(index), &Snapshot { index, head: &self.head, rows })
    }

    /// The events that lead from another list to this one.
    pub fn encode_change(&self, index: u64, from: &Self) -> Bytes {
        let (before, now) = (&from.head, &self.head);
        let resync =
            |why: ResyncReason| [why.encode(), self.encode_snapshot(index)].concat().into();
        if before.ranking != now.ranking {
            resync(ResyncReason::BoardReplaced)
        } else if before.season != now.season || now.ended && !before.ended {
            resync(ResyncReason::SeasonOver)
        } else if before != now || now.sealed {
            // A delta finds rows by their players, and a sealed season may have rows without one.
            self.encode_snapshot(index)
        } else {
            self.encode_delta(index, &from.rows)
        }
    }

    /// The delta names only players who are new, changed or gone. All others keep their order, and
    /// shift, so it is small even if a player enters at the top.
    pub fn encode_delta(&self, index: u64, before: &[R]) -> Bytes {
        let mut positions: HashMap<_, _> = before.iter().map(R::player).zip(0..).collect();
        let (mut rows, mut next) = (Vec::new(), 0_usize);
        for (at, row) in self.rows.iter().enumerate() {
            match positions.remove(&row.player()) {
                // Tied rows can change places while they look the same.
                Some(was) if was >= next && before[was] == *row => next = was + 1,
                _ => rows.push(Joined { first: Position { at }, second: row }),
            }
        }
        let gone = before.iter().map(R::player).filter(|it| positions.contains_key(it)).collect();
        encode_event("delta", Some(index), &Delta { index, gone, rows })
    }
}

fn encode_event(name: &str, id: Option<u64>, data: &impl Serialize) -> Bytes {
    let id = id.map_or_default(|id| format!("id: {id}\n"));
    let mut bytes = format!("event: {name}\n{id}data: ").into_bytes();
    // JSON escapes line ends, so the data is one line.
    serde_json::to_writer(&mut bytes, data).expect("structs of texts and numbers are JSON");
    bytes.extend_from_slice(b"\n\n");
    bytes.into()
}
