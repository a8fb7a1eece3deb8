//! Pages of a ranking, and cursors: the end of a page, as an opaque text that every node understands.
//!
//! A cursor contains a place in the order (score and tie-break), not a rank or a position in
//! memory: any node can continue there, whatever has changed in between. It also contains the
//! season, and the page's log index, so that the next page is not older, whichever node returns it.

use std::ops::Range;

use http::header::LINK;
use http::{HeaderName, HeaderValue};
use leaderboard_app_http::hex;
use leaderboard_app_state::ranking::standings::{Place, Row, Scores};
use leaderboard_app_state::types::{BoardId, Score};
use raft_grpc::LogIndex;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const VERSION: u8 = 2;
/// Version, score, sequence number, index, season, check.
const BYTES: usize = 1 + 8 + 8 + 8 + 8 + 4;

/// Up to `count` rows of these `positions`, after a place, and the place of the last one if more
/// follow.
pub(super) fn paginate(
    scores: Scores<'_>,
    positions: Range<u64>,
    count: u64,
    after: Option<Place>,
) -> (Vec<Row<'_>>, Option<Place>) {
    let first = positions.start.max(after.map_or(0, |place| scores.position_of(place).1));
    let left = positions.end.min(scores.len()).saturating_sub(first);
    let rows: Vec<_> = scores.rows_at(first).take(left.min(count) as usize).collect();
    let end = rows.last().filter(|_| left > count).map(|row| row.place);
    (rows, end)
}

/// The header that leads to the next page.
pub(super) fn next_link_header(next: &str) -> (HeaderName, HeaderValue) {
    let link = HeaderValue::try_from(format!("<{next}>; rel=\"next\""));
    (LINK, link.expect("it is percent-encoded"))
}

/// The contents of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    place: Place,
    /// The index that the page reflected.
    pub(crate) index: LogIndex,
    /// The hash of the season's name; that of an empty one for all time.
    season: u64,
}

impl Cursor {
    /// A cursor after a place in the season of that name, or in the ranking of all time.
    pub(crate) fn new(place: Place, season: Option<&str>, index: LogIndex) -> Self {
        Self { place, index, season: season_hash(season) }
    }

    /// The place, if the cursor is for that season.
    pub(crate) fn sort_key_for_season(self, season: Option<&str>) -> Option<Place> {
        (self.season == season_hash(season)).then_some(self.place)
    }
}

fn season_hash(season: Option<&str>) -> u64 {
    xxh3_64(season.unwrap_or_default().as_bytes())
}

/// Encodes a cursor, which is valid for this board only.
pub(crate) fn encode(board: &BoardId, cursor: Cursor) -> String {
    let Cursor { place, index, season } = cursor;
    let mut bytes = vec![VERSION];
    bytes.extend_from_slice(&place.score.get().to_be_bytes());
    for number in [place.seq, index.0, season] {
        bytes.extend_from_slice(&number.to_be_bytes());
    }
    let check = checksum(board, &bytes);
    bytes.extend_from_slice(&check);
    hex::encode(&bytes)
}

/// Decodes a cursor; `None` for anything else, including cursors of other boards.
pub(crate) fn decode(board: &BoardId, cursor: &str) -> Option<Cursor> {
    if cursor.len() != BYTES * 2 || cursor.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return None;
    }
    let mut bytes = [0; BYTES];
    for (byte, digits) in bytes.iter_mut().zip(cursor.as_bytes().chunks(2)) {
        if !digits.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }
        *byte = u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
    }
    let (place, check_bytes) = bytes.split_last_chunk::<4>()?;
    if *check_bytes != checksum(board, place) || place[0] != VERSION {
        return None;
    }
    let score = i64::from_be_bytes(place[1..9].try_into().ok()?);
    let number = |at: usize| place[at..at + 8].try_into().map(u64::from_be_bytes).ok();
    let place = Place { score: Score::new(score)?, seq: number(9)? };
    Some(Cursor { place, index: LogIndex(number(17)?), season: number(25)? })
}

/// Detects cursors that were cut, mistyped, or meant for another board. It does not protect against
/// forgery: a forged cursor can only request another part of a public ranking.
fn checksum(board: &BoardId, place: &[u8]) -> [u8; 4] {
    let seed = xxh3_64_with_seed(board.as_str().as_bytes(), 0);
    let hash = xxh3_64_with_seed(place, seed).to_be_bytes();
    [hash[0], hash[1], hash[2], hash[3]]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn cursor_round_trips_and_detects_corruption(
            score in Score::MIN.get()..=Score::MAX.get(),
            seq: u64,
            index: u64,
            at in 0..BYTES * 2,
        ) {
            let board = BoardId::default();
            let place = Place { score: Score::new(score).unwrap(), seq };
            let given = Cursor::new(place, Some("s"), LogIndex(index));
            let cursor = encode(&board, given);
            prop_assert_eq!(decode(&board, &cursor), Some(given));
            let places = [Some("s"), Some("t"), None].map(|season| given.sort_key_for_season(season));
            prop_assert_eq!(places, [Some(place), None, None]);
            prop_assert_eq!(decode(&BoardId::new("other").unwrap(), &cursor), None);
            prop_assert_eq!(decode(&board, &cursor[1..]), None);
            prop_assert_eq!(decode(&board, &cursor[..at]), None);
            let mut mistyped = cursor.clone().into_bytes();
            mistyped[at] = if mistyped[at] == b'0' { b'1' } else { b'0' };
            prop_assert_eq!(decode(&board, std::str::from_utf8(&mistyped).unwrap()), None);
        }

        #[test]
        fn arbitrary_text_is_rejected_as_cursor(text in "\\PC{0,50}") {
            prop_assert_eq!(decode(&BoardId::default(), &text), None);
        }
    }
}
