//! The weight of a request: its cost, as far as its head and the length of its body tell. A request
//! that weighs more than one is **heavy**. Nodes refuse wrong parameters, so those need no right weight.
//!
//! A write takes one more permit of its lane for each KiB of its body, up to 256. A read takes one for
//! each 250 rows, or for each 128 KiB of its response.

use std::borrow::Cow;

use percent_encoding::percent_decode;

use crate::routes::{self, Kind, Path};

mod sizes;
pub use sizes::{ANSWER_BYTES_PER_WEIGHT, AnswerSizes, ReadShape};

/// A write weighs one more for so many bytes of its body: about thirty scores.
const BYTES_PER_WEIGHT: usize = 1 << 10;

/// A read weighs one for so many rows. With fewer, a lane would carry too few pages from far nodes.
pub const ROWS_PER_WEIGHT: usize = 250;

/// The most rows of a page.
const ROWS_MAX: usize = 1000;

/// The most boards in a page of standings, which is also the default.
pub const STANDINGS_BOARDS_MAX: usize = 100;

/// A row with metadata takes up to as much memory as so many without.
const ROWS_PER_METADATA: usize = 10;

/// So many ranks are a short answer even with the longest metadata, unless players share them.
const FEW_RANKS: usize = 30;

/// By its request alone, no read weighs more than the longest page.
const READ_WEIGHT_MAX: usize = ROWS_MAX / ROWS_PER_WEIGHT;

/// The cost of a request, as far as the request tells.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub weight: usize,
    /// Only reads have one.
    pub shape: Option<ReadShape>,
}

impl Cost {
    pub const LIGHT: Self = Self { weight: 1, shape: None };

    /// `route` and `kind` are those of the request for `path`.
    pub fn of_request(
        (route, kind): (&Path, Kind),
        (path, query): (&str, Option<&str>),
        body_bytes: usize,
    ) -> Self {
        let of_body = 1 + body_bytes / BYTES_PER_WEIGHT;
        match kind {
            Kind::Write | Kind::Upload => Self { weight: of_body, shape: None },
            Kind::Read | Kind::Stream => {
                let rows = rows_asked(route, query);
                Self {
                    weight: rows.div_ceil(ROWS_PER_WEIGHT).max(of_body).min(READ_WEIGHT_MAX),
                    shape: Some(shape_of_read(route, (path, query), rows.max(body_bytes))),
                }
            }
            Kind::AdminRequest => Self::LIGHT,
        }
    }

    /// The bytes of the last answer to a similar read; 0 if they were few.
    pub fn expected_bytes(self, sizes: &AnswerSizes) -> usize {
        self.shape.map_or(0, |shape| sizes.expected(shape))
    }

    /// The weight, or that of the last answer to a similar read if that is more.
    pub fn expected_weight(self, sizes: &AnswerSizes) -> usize {
        let of_answer = self.expected_bytes(sizes).div_ceil(ANSWER_BYTES_PER_WEIGHT);
        self.weight.max(of_answer)
    }

    pub fn record_answer(self, sizes: &AnswerSizes, bytes: usize) {
        if let Some(shape) = self.shape {
            sizes.record(shape, bytes);
        }
    }
}

fn shape_of_read(route: &Path, (path, query): (&str, Option<&str>), rows: usize) -> ReadShape {
    let below = path.strip_prefix("/v1/boards/").unwrap_or_default();
    let board = below.split_once('/').map_or(below, |(board, _)| board);
    let is_of_many = route.pattern == routes::STANDINGS.pattern;
    let prefix = is_of_many.then(|| query_value(query, "prefix")).flatten();
    let board = prefix.as_deref().unwrap_or(board);
    let season = query_value(query, "season").unwrap_or_default();
    // A few ranks have many rows only where many players share them.
    let has_few_ranks = rows <= FEW_RANKS && route.pattern == routes::RANKS.pattern;
    let from = has_few_ranks.then(|| query_value(query, "from")).flatten().unwrap_or_default();
    ReadShape::new(route.number, rows, [board, &season, &from])
}

/// The size of a followed list, in rows without metadata.
pub const fn of_list(rows: usize, with_metadata: bool) -> usize {
    if with_metadata { rows * ROWS_PER_METADATA } else { rows }
}

/// The same for the query of a stream; 0 if it has the default of rows and no metadata.
pub fn of_list_in_query(query: Option<&str>) -> usize {
    match query_value(query, "metadata").is_some_and(|it| it == "true") {
        true => of_list(number(query, "n").unwrap_or(ROWS_MAX).min(ROWS_MAX), true).min(ROWS_MAX),
        false => number(query, "n").unwrap_or(0).min(ROWS_MAX),
    }
}

/// The rows of a read, or as many as cost the same. 0 where a light default applies.
fn rows_asked(path: &Path, query: Option<&str>) -> usize {
    let number = |name| number(query, name);
    match path.pattern {
        it if it == routes::LIST_BOARDS.pattern => number("n").unwrap_or(ROWS_MAX),
        it if it == routes::OPENAPI.pattern => ROWS_MAX,
        // A search returns few rows, but looks at many.
        it if it == routes::FIND_ROWS.pattern => 2 * ROWS_PER_WEIGHT,
        it if it == routes::STANDINGS.pattern => {
            // The first rows of each board, and the player's.
            let boards = number("limit").unwrap_or(STANDINGS_BOARDS_MAX);
            boards.saturating_mul(number("n").unwrap_or(1).saturating_add(1))
        }
        _ if query.is_none() => 0,
        it if it == routes::FOLLOW_BOARD.pattern => of_list_in_query(query),
        it if it == routes::PLAYER_RANKINGS.pattern => number("limit").unwrap_or(0),
        it if it == routes::AROUND.pattern => {
            number("above").unwrap_or(0).saturating_add(number("below").unwrap_or(0))
        }
        it if it == routes::RANKS.pattern => {
            let range = number("to").unwrap_or(0).saturating_sub(number("from").unwrap_or(0));
            range.min(number("n").unwrap_or(ROWS_MAX))
        }
        _ => number("n").unwrap_or(0),
    }
}

fn number(query: Option<&str>, name: &str) -> Option<usize> {
    query_value(query, name)?.parse().ok()
}

/// The first value of a parameter, decoded.
pub fn query_value<'a>(query: Option<&'a str>, name: &str) -> Option<Cow<'a, str>> {
    // Each read looks up several names. On short texts, bytes are searched several times as fast as a `str`.
    for pair in query?.as_bytes().split(|&byte| byte == b'&') {
        if let Some(at) = pair.iter().position(|&byte| byte == b'=')
            && percent_decode(&pair[..at]).eq(name.bytes())
        {
            return Some(percent_decode(&pair[at + 1..]).decode_utf8_lossy());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost(line: &str, body_bytes: usize) -> Cost {
        let (method, target) = line.split_once(' ').unwrap();
        let target: http::Uri = target.parse().unwrap();
        let route = routes::find(target.path());
        let kind = route.kind(&method.parse().unwrap());
        Cost::of_request((route, kind), (target.path(), target.query()), body_bytes)
    }

    #[test]
    fn weight_follows_rows_of_reads_and_bytes_of_writes() {
        for (line, body_bytes, weight) in [
            ("POST /add_vote?n=1000", 100, 1),
            ("POST /v1/boards/b/scores", 33_000, 33),
            ("POST /v1/boards/b/import", 1 << 20, 1025),
            ("POST /v1/cluster/members", 5000, 1),
            ("POST /v1/boards/b/players:batchGet", 500, 1),
            ("POST /v1/boards/b/players:batchGet", 70_000, 4),
            ("GET /top_n_scores", 0, 1),
            ("GET /top_n_scores?n=250", 0, 1),
            ("GET /v1/boards/b/top?%6e=25%31", 0, 2),
            ("GET /v1/boards/b/top?n=18446744073709551615", 0, 4),
            ("GET /player_rankings?limit=1000", 0, 4),
            ("GET /v1/boards/b/ranks?from=5000&to=5100", 0, 1),
            ("GET /v1/boards/b/ranks?from=5000&to=9000&n=20", 0, 1),
            ("GET /v1/boards/b/ranks?to=9000", 0, 4),
            ("GET /v1/boards/b/players/p/around?above=500&below=500", 0, 4),
            ("GET /v1/boards/b/stream", 0, 1),
            ("GET /v1/boards/b/stream?n=1000", 0, 4),
            ("GET /v1/boards/b/stream?metadata=true", 0, 4),
            ("GET /v1/boards/b/stream?metadata=true&n=10", 0, 1),
            ("GET /v1/boards/b/players?name=a", 0, 2),
            ("GET /openapi.json", 0, 4),
            ("GET /v1/boards", 0, 4),
            ("GET /v1/boards?n=100", 0, 1),
        ] {
            assert_eq!(cost(line, body_bytes).weight, weight, "{line}");
        }
    }

    #[test]
    fn long_answer_makes_only_similar_reads_heavy_until_a_short_one() {
        let sizes = AnswerSizes::default();
        let page = cost("GET /v1/boards/b/top?n=250", 0);
        page.record_answer(&sizes, 1 << 20);
        cost("GET /v1/boards/b/ranks?from=70&to=79", 0).record_answer(&sizes, 1 << 20);
        for other in (0..20_000).map(|it| cost(&format!("GET /v1/boards/level{it}/top"), 0)) {
            assert_eq!(other.expected_weight(&sizes), 1);
            other.record_answer(&sizes, 500);
        }
        for (line, weight) in [
            ("GET /v1/boards/b/top?n=200&consistency=stale", 8),
            ("GET /v1/boards/b/top?n=250&season=week", 1),
            ("GET /v1/boards/b/ranks?from=70&to=79", 8),
            ("GET /v1/boards/b/ranks?from=1&to=10", 1),
            ("GET /v1/boards/b/top?n=10", 1),
            ("GET /v1/boards/c/top?n=250", 1),
            ("GET /v1/boards/b/ranks?to=250", 1),
        ] {
            assert_eq!(cost(line, 0).expected_weight(&sizes), weight, "{line}");
        }
        page.record_answer(&sizes, 20_000);
        assert_eq!(page.expected_weight(&sizes), 1);
    }
}
