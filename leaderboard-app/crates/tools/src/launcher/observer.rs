//! Observes the status of the nodes and reports the news.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use http::Method;
use tokio::time::timeout;

use crate::client::view::ClusterView;
use crate::client::{Client, parse_response};

/// The time limit for the status of a node.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a node may find no leader while there is one; after a start it needs a moment.
const LEFT_OUT_AFTER: Duration = Duration::from_secs(5);

/// A node's view of the cluster, or `None` if it does not answer.
pub(crate) async fn fetch_view(client: &Client, node: SocketAddr) -> Option<ClusterView> {
    let node = node.to_string();
    let asking = client.request_raw(&node, &Method::GET, "/v1/cluster", None, None, ANSWER_TIMEOUT);
    // The client itself would wait a margin longer.
    let body = timeout(ANSWER_TIMEOUT, asking).await.ok()?.ok()?;
    parse_response(&body).ok()
}

/// An event to report once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Observation {
    /// A node leads in a newer term than any leader before.
    Elected {
        node: u16,
        term: u64,
        /// The time since the last leader was lost, if that was seen.
        gap: Option<Duration>,
    },
    /// A restarted node has applied everything that the others had committed.
    CaughtUp { node: u16, applied: u64, took: Duration },
    /// A node runs but finds no leader, although another one leads: most likely the others refuse
    /// it.
    Leaderless { node: u16 },
}

/// Turns views into news. Views may be out of date or contradict each other; the newest term
/// counts.
#[derive(Debug, Default)]
pub(crate) struct NewsReporter {
    views: BTreeMap<u16, ClusterView>,
    /// The last leader, and its term.
    elected: Option<(u16, u64)>,
    leader_lost: Option<Instant>,
    /// Restarted nodes that have not caught up, and when they were started.
    behind: BTreeMap<u16, Instant>,
    /// Nodes that find no leader although there is one, since when, and whether that was reported.
    left_out: BTreeMap<u16, (Instant, bool)>,
}

impl NewsReporter {
    /// Records the start of a node; `again` if it has run before.
    pub(crate) fn on_start(&mut self, node: u16, again: bool, now: Instant) {
        self.views.remove(&node);
        if again {
            self.behind.insert(node, now);
        }
    }

    /// Records the end of a node. Returns whether it was the leader.
    pub(crate) fn on_exit(&mut self, node: u16, now: Instant) -> bool {
        self.views.remove(&node);
        self.behind.remove(&node);
        self.left_out.remove(&node);
        self.on_isolated(node, now)
    }

    /// Records that the others do not hear a node any more. Returns whether it was the leader.
    pub(crate) fn on_isolated(&mut self, node: u16, now: Instant) -> bool {
        let led = self.elected.is_some_and(|(leader, _)| leader == node);
        if led {
            self.leader_lost = Some(now);
        }
        led
    }

    /// Records that they hear it again. If no other leader was elected, it still leads.
    pub(crate) fn on_reconnected(&mut self, node: u16) {
        if self.elected.is_some_and(|(leader, _)| leader == node) {
            self.leader_lost = None;
        }
    }

    /// The last view of a node.
    pub(crate) fn view(&self, node: u16) -> Option<&ClusterView> {
        self.views.get(&node)
    }

    /// Processes a new view of a node, and returns the news.
    pub(crate) fn detect_status_changes(
        &mut self,
        node: u16,
        view: Option<ClusterView>,
        now: Instant,
    ) -> Vec<Observation> {
        let Some(view) = view else {
            self.views.remove(&node);
            return Vec::new();
        };
        let mut news = Vec::new();
        let newer = self.elected.is_none_or(|(_, term)| view.term > term);
        if view.is_leader() && newer {
            let gap = self.leader_lost.take().map(|lost| now.duration_since(lost));
            self.elected = Some((node, view.term));
            news.push(Observation::Elected { node, term: view.term, gap });
        }
        self.views.insert(node, view);
        news.extend(self.detect_caught_up(node, now));
        news.extend(self.detect_leaderless(node, now));
        news
    }

    fn detect_leaderless(&mut self, node: u16, now: Instant) -> Option<Observation> {
        let finds_none = self.views.get(&node).is_some_and(|view| view.leader.is_none());
        if !finds_none || !self.views.values().any(ClusterView::is_leader) {
            self.left_out.remove(&node);
            return None;
        }
        let (since, is_told) = self.left_out.entry(node).or_insert((now, false));
        if *is_told || now.duration_since(*since) < LEFT_OUT_AFTER {
            return None;
        }
        *is_told = true;
        Some(Observation::Leaderless { node })
    }

    /// A node has caught up when it follows a leader of the current term (or leads) and has
    /// applied what any node knows to be committed.
    fn detect_caught_up(&mut self, node: u16, now: Instant) -> Option<Observation> {
        let started = *self.behind.get(&node)?;
        let view = self.views.get(&node)?;
        let committed = self.views.values().map(|view| view.commit_index).max()?;
        let term = self.views.values().map(|view| view.term).max()?;
        if view.leader.is_none() || view.term < term || view.applied_index < committed {
            return None;
        }
        let applied = view.applied_index;
        self.behind.remove(&node);
        Some(Observation::CaughtUp { node, applied, took: now.duration_since(started) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(role: &str, leader: Option<u64>, term: u64, applied: u64) -> Option<ClusterView> {
        let (role, commit_index) = (role.to_owned(), applied);
        Some(ClusterView {
            role,
            leader,
            term,
            commit_index,
            applied_index: applied,
            ..ClusterView::default()
        })
    }

    fn plus_millis(start: Instant, milliseconds: u64) -> Instant {
        start + Duration::from_millis(milliseconds)
    }

    #[test]
    fn election_is_reported_once_and_stale_leader_ignored() {
        let (mut observer, now) = (NewsReporter::default(), Instant::now());
        let elected = |node, term| vec![Observation::Elected { node, term, gap: None }];
        assert_eq!(observer.detect_status_changes(1, view("follower", None, 1, 0), now), []);
        assert_eq!(
            observer.detect_status_changes(2, view("leader", Some(2), 1, 0), now),
            elected(2, 1)
        );
        assert_eq!(observer.detect_status_changes(2, view("leader", Some(2), 1, 5), now), []);
        assert_eq!(
            observer.detect_status_changes(3, view("leader", Some(3), 2, 5), now),
            elected(3, 2)
        );
        assert_eq!(observer.detect_status_changes(2, view("leader", Some(2), 1, 5), now), []);
        assert_eq!(
            observer.detect_status_changes(3, view("leader", Some(3), 4, 5), now),
            elected(3, 4)
        );
    }

    #[test]
    fn failover_time_is_measured_from_leader_exit() {
        let (mut observer, start) = (NewsReporter::default(), Instant::now());
        observer.detect_status_changes(2, view("leader", Some(2), 1, 0), start);
        assert!(!observer.on_exit(1, start), "a follower");
        assert!(observer.on_exit(2, start), "the leader");
        let news = observer.detect_status_changes(
            3,
            view("leader", Some(3), 2, 0),
            plus_millis(start, 700),
        );
        let gap = Some(Duration::from_millis(700));
        assert_eq!(news, [Observation::Elected { node: 3, term: 2, gap }]);
    }

    #[test]
    fn leader_reconnect_cancels_failover_timing() {
        let (mut observer, start) = (NewsReporter::default(), Instant::now());
        observer.detect_status_changes(2, view("leader", Some(2), 1, 0), start);
        assert!(observer.on_isolated(2, start));
        observer.on_reconnected(2);
        let news = observer.detect_status_changes(
            3,
            view("leader", Some(3), 2, 0),
            plus_millis(start, 700),
        );
        assert_eq!(news, [Observation::Elected { node: 3, term: 2, gap: None }]);
    }

    #[test]
    fn restarted_node_is_caught_up_at_commit_index() {
        let (mut observer, start) = (NewsReporter::default(), Instant::now());
        observer.detect_status_changes(1, view("leader", Some(1), 3, 100), start);
        observer.on_start(2, true, start);
        assert_eq!(observer.detect_status_changes(2, None, plus_millis(start, 50)), []);
        assert_eq!(
            observer.detect_status_changes(
                2,
                view("follower", None, 2, 60),
                plus_millis(start, 100)
            ),
            []
        );
        assert_eq!(
            observer.detect_status_changes(
                2,
                view("follower", Some(1), 3, 99),
                plus_millis(start, 200)
            ),
            []
        );
        let news = observer.detect_status_changes(
            2,
            view("follower", Some(1), 3, 100),
            plus_millis(start, 300),
        );
        let took = Duration::from_millis(300);
        assert_eq!(news, [Observation::CaughtUp { node: 2, applied: 100, took }]);
        assert_eq!(observer.detect_status_changes(2, view("follower", Some(1), 3, 100), start), []);
    }

    #[test]
    fn node_that_finds_no_leader_is_reported_once() {
        let (mut observer, start) = (NewsReporter::default(), Instant::now());
        let mut news = Vec::new();
        for seconds in 0..60 {
            let now = plus_millis(start, seconds * 1000);
            news.extend(observer.detect_status_changes(2, view("pre-candidate", None, 0, 0), now));
            // As long as there is no leader, the node is not left out.
            let (role, leader) =
                if seconds < 20 { ("follower", None) } else { ("leader", Some(1)) };
            observer.detect_status_changes(1, view(role, leader, 1, 5), now);
            assert_eq!(news.len(), usize::from(seconds >= 26), "{seconds}");
        }
        assert_eq!(news, [Observation::Leaderless { node: 2 }]);
        // After another start it is reported again.
        observer.on_exit(2, plus_millis(start, 60_000));
        let mut again = |seconds: u64| {
            observer.detect_status_changes(
                2,
                view("pre-candidate", None, 0, 0),
                plus_millis(start, seconds * 1000),
            )
        };
        assert_eq!([again(61), again(67)], [vec![], vec![Observation::Leaderless { node: 2 }]]);
    }

    #[test]
    fn first_start_is_not_reported_as_recovery() {
        let (mut observer, start) = (NewsReporter::default(), Instant::now());
        observer.on_start(2, false, start);
        assert_eq!(observer.detect_status_changes(2, view("follower", Some(1), 1, 0), start), []);
    }
}
