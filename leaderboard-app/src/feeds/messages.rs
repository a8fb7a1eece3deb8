//! The encoded events of a stream, which `docs/stream.md` describes.

use bytes::Bytes;
use leaderboard_app_state::rules::Ranking;
use raft_grpc::{LogIndex, NodeId};
use serde::Serialize;

use super::delta::Delta;
use super::list::{ListedPlayer, NotFound, RankingId, RowJson, TopList};

#[derive(Serialize)]
struct SnapshotEvent<'a> {
    index: u64,
    season: &'a str,
    ended: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sealed: bool,
    ranking: Ranking,
    rows: Vec<Row<'a>>,
}

#[derive(Serialize)]
struct Row<'a> {
    rank: u64,
    #[serde(flatten)]
    row: RowJson<'a>,
}

/// The whole list.
pub(crate) fn encode_snapshot<'a>(index: LogIndex, list: &'a TopList) -> Vec<u8> {
    let row = |line: &'a ListedPlayer| Row { rank: line.rank, row: line.to_json() };
    let season = list.origin.season.as_ref();
    let what = SnapshotEvent {
        index: index.0,
        season: season.map_or("all", |season| &season.name),
        ended: season.is_some_and(|season| !season.is_open),
        sealed: list.origin.is_sealed(),
        ranking: list.origin.ranking,
        rows: list.lines.iter().map(row).collect(),
    };
    encode_event("snapshot", Some(index), &what)
}

#[derive(Serialize)]
struct DeltaEvent<'a> {
    index: u64,
    #[serde(flatten)]
    delta: &'a Delta<'a>,
}

/// The changes since the client's list.
pub(crate) fn encode_delta(index: LogIndex, delta: &Delta<'_>) -> Vec<u8> {
    encode_event("delta", Some(index), &DeltaEvent { index: index.0, delta })
}

#[derive(Serialize)]
struct Bookmark {
    index: u64,
    leader: Option<u64>,
}

/// Nothing has changed; `leader` is the leader, if it has confirmed that this node is up to date.
pub(crate) fn encode_bookmark(index: LogIndex, leader: Option<NodeId>) -> Vec<u8> {
    encode_event(
        "bookmark",
        Some(index),
        &Bookmark { index: index.0, leader: leader.map(NodeId::get) },
    )
}

/// Why a client's list cannot be updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ResyncReason {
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

impl ResyncReason {
    /// Why a list of the first ranking is over. A season that is sealed or reopened goes on.
    pub(crate) fn from_ranking_change(before: &RankingId, after: &RankingId) -> Option<Self> {
        if (before.created, before.order, before.ranking)
            != (after.created, after.order, after.ranking)
        {
            return Some(Self::BoardReplaced);
        }
        let (before, after) = before.season.as_ref().zip(after.season.as_ref())?;
        (before.name != after.name || before.is_open && !after.is_open).then_some(Self::SeasonOver)
    }
}

impl From<NotFound> for ResyncReason {
    fn from(missing: NotFound) -> Self {
        match missing {
            NotFound::Board => Self::BoardDeleted,
            NotFound::Season => Self::SeasonDeleted,
        }
    }
}

#[derive(Serialize)]
struct Resync {
    why: ResyncReason,
}

/// The client's list cannot be updated. The event has no id: if the connection breaks after it, the
/// client still resumes from its old list.
pub(crate) fn encode_resync(why: ResyncReason) -> Vec<u8> {
    encode_event("resync", None, &Resync { why })
}

/// When to reconnect if the connection ends. Clients get different times, so that they do not all
/// return at once.
pub(crate) fn encode_retry_delay(milliseconds: u64) -> Bytes {
    format!("retry: {milliseconds}\n\n").into()
}

fn encode_event(name: &str, id: Option<LogIndex>, data: &impl Serialize) -> Vec<u8> {
    let mut bytes = format!("event: {name}\n").into_bytes();
    if let Some(id) = id {
        bytes.extend_from_slice(format!("id: {}\n", id.0).as_bytes());
    }
    bytes.extend_from_slice(b"data: ");
    // JSON escapes line ends, so the data is one line.
    serde_json::to_writer(&mut bytes, data).expect("structs of texts and numbers are JSON");
    bytes.extend_from_slice(b"\n\n");
    bytes
}
