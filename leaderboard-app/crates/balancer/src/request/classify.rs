//! The lane of a request. A node refuses a malformed request at once, so any lane will do for that.

use leaderboard_app_http::consistency::Level;
use leaderboard_app_http::headers::{CONSISTENCY, RAFT_MIN_INDEX};
use leaderboard_app_http::routes::{self, Kind, Route};
use leaderboard_app_http::weight::query_value;

use super::ClientRequest;
use super::session::parse_index;
use crate::lane::Lane;

/// The reads that do not depend on a level of consistency.
static FIXED_LANES: [(&Route, Lane); 7] = [
    (&routes::LIVEZ, Lane::Health),
    (&routes::METRICS, Lane::Health),
    (&routes::CLUSTER, Lane::Health),
    (&routes::CLUSTER_EVENTS, Lane::Health),
    (&routes::TAKE_BACKUP, Lane::Operation),
    (&routes::READ_LOG, Lane::Operation),
    (&routes::OPENAPI, Lane::Stale),
];

impl ClientRequest {
    /// `committed` is a log index that the cluster is known to have reached.
    pub(crate) fn lane(&self, committed: u64) -> Lane {
        let strict = match self.kind {
            Kind::Write | Kind::Upload => return Lane::Write,
            Kind::AdminRequest => return Lane::Operation,
            Kind::Read => Lane::Read,
            Kind::Stream => Lane::Stream,
        };
        let path = self.target.path();
        if let Some((_, lane)) = FIXED_LANES.iter().find(|(route, _)| route.pattern == path) {
            return *lane;
        }
        if path == routes::READYZ.pattern {
            return if self.is_stale_probe() { Lane::Stale } else { Lane::Readiness };
        }
        // The stream of a ranking has no level: it begins with a linearizable read.
        if self.kind == Kind::Stream && routes::find(path).pattern == routes::FOLLOW_BOARD.pattern {
            return Lane::Stream;
        }
        if !self.is_page && !path.starts_with("/v1/") && routes::FILES.contains(&path) {
            return Lane::Stale;
        }
        match self.level() {
            Level::Linearizable | Level::Leader => strict,
            // A cursor contains an index, which only nodes can read.
            _ if query_value(self.target.query(), "cursor").is_some() => Lane::Future,
            Level::Session | Level::Stale => match self.min_index() {
                None => Lane::Stale,
                Some(index) if index <= committed => Lane::Session,
                Some(_) => Lane::Future,
            },
        }
    }

    /// Whether this is `/readyz?level=stale`, by which games learn an index before they send a score.
    pub(super) fn is_stale_probe(&self) -> bool {
        self.target.path() == routes::READYZ.pattern
            && self.level_in_query("level") == Some(Level::Stale)
    }

    pub(super) fn level(&self) -> Level {
        let in_header = || Level::from_name(self.headers.get(CONSISTENCY)?.to_str().ok()?);
        self.level_in_query("consistency").or_else(in_header).unwrap_or_default()
    }

    fn level_in_query(&self, parameter: &str) -> Option<Level> {
        Level::from_name(&query_value(self.target.query(), parameter)?)
    }

    fn min_index(&self) -> Option<u64> {
        let value = self.headers.get(RAFT_MIN_INDEX)?.as_bytes();
        Some(parse_index(value.trim_suffix(b";seen")).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::HeaderMap;

    use super::*;

    #[test]
    fn lane_follows_what_the_request_waits_for() {
        for (line, header, lane) in [
            ("POST /add_vote?consistency=stale", None, Lane::Write),
            ("PUT /v1/players/p/name", None, Lane::Write),
            ("PUT /v1/bans/p", None, Lane::Write),
            ("DELETE /v1/cluster/members/2", None, Lane::Operation),
            ("GET /v1/backup", None, Lane::Operation),
            ("POST /v1/boards/b/players:batchGet", None, Lane::Read),
            ("GET /top_n_scores?consistency=leader", None, Lane::Read),
            ("GET /player_rankings?player=consistency=stale", None, Lane::Read),
            ("GET /top_n_scores?n=1&%63onsistency=st%61le", None, Lane::Stale),
            ("GET /top_n_scores", Some((CONSISTENCY, "session")), Lane::Stale),
            ("GET /v1/boards?consistency=stale", Some((RAFT_MIN_INDEX, "7;seen")), Lane::Session),
            ("GET /v1/boards?consistency=session", Some((RAFT_MIN_INDEX, "8")), Lane::Future),
            ("GET /cluster", Some((RAFT_MIN_INDEX, "8;seen")), Lane::Stale),
            ("GET /v1/boards/b/stream", None, Lane::Stream),
            ("GET /v1/boards/b/stream", Some((CONSISTENCY, "stale")), Lane::Stream),
            ("GET /v1/boards/b/export", Some((CONSISTENCY, "stale")), Lane::Stale),
            ("GET /v1/boards/b/top?cursor=ab&consistency=stale", None, Lane::Future),
            ("GET /v1/boards/b/top?cursor=ab", None, Lane::Read),
            ("GET /readyz", None, Lane::Readiness),
            ("GET /readyz?level=stale", None, Lane::Stale),
            ("HEAD /metrics", None, Lane::Health),
        ] {
            let (method, target) = line.split_once(' ').unwrap();
            let headers =
                HeaderMap::from_iter(header.map(|(name, it)| (name, it.parse().unwrap())));
            let mut request =
                ClientRequest::for_stream(target.parse().unwrap(), headers, Duration::ZERO);
            request.method = method.parse().unwrap();
            request.kind = routes::find(request.target.path()).kind(&request.method);
            assert_eq!(request.lane(7), lane, "{line}");
        }
    }
}
