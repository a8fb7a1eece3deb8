//! The oracle for admin calls: a call that says "done" was true at some moment between the call and
//! its answer. The committed members and the elected leaders of each cluster are the evidence.

use std::collections::BTreeMap;
use std::fmt::Debug;

use raft_grpc::{DirectoryId, Fact, LogIndex, Membership, NodeId, RoleKind, Status, Term};

/// The number of turns that all nodes have taken. Many of them share one instant of virtual time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u64);

/// The claim of a successful call about its cluster.
#[derive(Debug)]
pub(super) enum Claim {
    IsMember(NodeId),
    IsNoMember(NodeId),
    Votes(NodeId),
    VotersAre(Vec<NodeId>),
    Leads(NodeId),
}

#[derive(Default)]
pub(super) struct AdminHistory {
    now: Moment,
    clusters: BTreeMap<DirectoryId, ClusterHistory>,
}

#[derive(Default)]
struct ClusterHistory {
    /// The configurations in the log of each term's leader, until they are committed in that term.
    appended: BTreeMap<(Term, LogIndex), Membership>,
    committed: BTreeMap<LogIndex, (Moment, Membership)>,
    leaders: BTreeMap<Term, (Moment, NodeId)>,
}

impl AdminHistory {
    pub(super) const fn now(&self) -> Moment {
        self.now
    }

    pub(super) fn record(&mut self, fact: &Fact) {
        // After a restart, a node can lead before it knows that the id in its log is committed.
        if let Fact::Polled { status, commit_term, cluster } = fact
            && let Some(cluster) = cluster.or_else(|| status.membership.cluster())
        {
            self.now.0 += 1;
            self.clusters.entry(cluster).or_default().record(self.now, status, *commit_term);
        }
    }

    /// Checks the claim of a call that began at `begun` and ends now.
    pub(super) fn check(
        &self,
        cluster: DirectoryId,
        begun: Moment,
        claim: &Claim,
    ) -> Result<(), String> {
        let Some(ClusterHistory { committed, leaders, .. }) = self.clusters.get(&cluster) else {
            return Ok(());
        };
        match claim {
            Claim::IsMember(id) => held_since(committed, begun, |it| it.contains(*id)),
            Claim::IsNoMember(id) => held_since(committed, begun, |it| !it.contains(*id)),
            Claim::Votes(id) => held_since(committed, begun, |it| it.is_voter(*id)),
            Claim::VotersAre(ids) => held_since(committed, begun, |it| {
                it.nodes().chain(ids.iter().copied()).all(|id| it.is_voter(id) == ids.contains(&id))
            }),
            Claim::Leads(id) => held_since(leaders, begun, |leader| leader == id),
        }
    }
}

impl ClusterHistory {
    fn record(&mut self, now: Moment, status: &Status, commit_term: Option<Term>) {
        let &Status { id, role, term, commit, membership_index: index, .. } = status;
        if role == RoleKind::Leader {
            self.leaders.entry(term).or_insert((now, id));
            if !self.committed.contains_key(&index) {
                self.appended.entry((term, index)).or_insert_with(|| status.membership.clone());
            }
        }
        // A status alone would miss a configuration whose successor is appended at its commit.
        let Some(term) = commit_term else { return };
        while let Some((&key, _)) = self.appended.range((term, LogIndex(0))..=(term, commit)).next()
            && let Some(members) = self.appended.remove(&key)
        {
            self.committed.entry(key.1).or_insert((now, members));
        }
    }
}

/// Checks that the value that was the latest at `begun`, or a later one, is as claimed.
fn held_since<K: Ord, V: Debug>(
    values: &BTreeMap<K, (Moment, V)>,
    begun: Moment,
    is_as_claimed: impl Fn(&V) -> bool,
) -> Result<(), String> {
    // The record begins only when a cluster has its id.
    let Some((first, _)) = values.iter().rfind(|(_, (since, _))| *since <= begun) else {
        return Ok(());
    };
    let during = Vec::from_iter(values.range(first..).map(|(_, (_, value))| value));
    if during.iter().any(|value| is_as_claimed(value)) {
        return Ok(());
    }
    Err(format!("during the call there was only {during:?}"))
}
