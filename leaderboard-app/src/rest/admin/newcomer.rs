//! The checks that a new member knows the cluster's version of commands, and that a new voter holds
//! the state. Otherwise it would stop, and as a voter take a part of the majority with it.

use std::time::Duration;

use leaderboard_app_state::version::Version;
use raft_grpc::{ChangeRefusal, Consistency, Lag, NodeId, OrderError};
use tokio::time::{Instant, sleep};

use crate::member_metadata;
use crate::rest::common::api::Api;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request::Deadline;

/// How long a node that runs may take to announce its version. Until then the last one that was
/// heard under its number may be that of an earlier process.
const ANNOUNCEMENT: Duration = Duration::from_secs(1);
/// The time that is left for the request itself.
const RESERVE: Duration = Duration::from_millis(300);
const POLL: Duration = Duration::from_millis(20);

/// Refuses a learner that runs an older program or, if it is `to_vote`, has too little memory. For a
/// vote it must have spoken before the time is almost over; otherwise this waits only for a moment.
pub(super) async fn check_newcomer(
    api: &Api,
    id: NodeId,
    to_vote: bool,
    deadline: Deadline,
) -> Result<(), Problem> {
    if id == api.node {
        if !to_vote || api.raft.status().raft.membership.is_voter(id) {
            return Ok(());
        }
        return api.memory.check_new_voter(&api.raft, id, api.memory.own_bytes(), deadline).await;
    }
    if to_vote {
        // A node that lags would not know the learner, and so find nothing wrong with it.
        let read = api.raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
        drop(read.map_err(Problem::from_read_error)?);
    }
    let version = api.command_version.current(deadline.remaining()).await;
    let version = version.map_err(Problem::from_read_error)?;
    let heard_by = Instant::now() + ANNOUNCEMENT;
    loop {
        let status = api.raft.status();
        let (members, link) = (&status.raft.membership, status.peers.iter().find(|it| it.id == id));
        let announced = link.and_then(|link| member_metadata::command_version(&link.metadata));
        let is_connected = link.is_some_and(|link| link.connected);
        let is_late = deadline.remaining() <= RESERVE;
        let has_had_time = is_late || Instant::now() >= heard_by;
        let is_settled = match announced {
            _ if members.is_voter(id) => return Ok(()),
            Some(old) if old < version && (is_connected || has_had_time) => {
                return Err(too_old(id, old, version));
            }
            Some(old) if old < version => false,
            None if is_late && to_vote && members.contains(id) => {
                return Err(not_caught_up(id, Lag::Silent));
            }
            _ if is_connected => announced.is_some() || has_had_time,
            _ if to_vote && members.contains(id) => is_late,
            _ => has_had_time,
        };
        if is_settled {
            let limit = link.and_then(|link| member_metadata::memory_max(&link.metadata));
            let Some(limit) = limit.filter(|_| to_vote) else { return Ok(()) };
            return api.memory.check_new_voter(&api.raft, id, limit, deadline).await;
        }
        sleep(POLL).await;
    }
}

/// Removes a member that was just added and is too old, but no successor of it. Returns whether it
/// is gone.
pub(super) async fn take_back(api: &Api, id: NodeId, deadline: Deadline) -> bool {
    loop {
        let state = api.raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
        let Ok(index) = state.map(|state| state.applied().index) else { return false };
        let metadata = api.raft.addresses().remove(&id).unwrap_or_default().1;
        if member_metadata::command_version(&metadata)
            .is_none_or(|it| it >= api.command_version.at_least())
        {
            return false;
        }
        match api.raft.remove_member_as_of(id, index, deadline.remaining()).await {
            // The leader has recorded the member's directory meanwhile.
            Err(OrderError::Change(ChangeRefusal::Stale { .. })) => sleep(POLL).await,
            removed => return removed.is_ok(),
        }
    }
}

/// Says only the reason, because the problem's title says that the node has not caught up.
pub(super) fn not_caught_up(id: NodeId, lag: Lag) -> Problem {
    let id = id.get();
    let detail = match lag {
        Lag::Silent => format!(
            "Node {id} does not answer: check that it runs at that address, with that --id, the same \
             --cluster, and --join."
        ),
        Lag::Unfit(why) => format!("Node {id} is not fit to lead: {why}."),
        lag => format!("Node {id} needs more time: {lag}."),
    };
    Problem::retryable(Code::NotCaughtUp, detail)
}

fn too_old(id: NodeId, knows: Version, cluster: Version) -> Problem {
    let detail = format!(
        "Node {} runs an older program, which knows commands up to version {}, but the cluster \
         writes version {}. Start the cluster's program there, and add the node again.",
        id.get(),
        knows.get(),
        cluster.get()
    );
    Problem::client_error(Code::NodesDiffer, detail)
}
