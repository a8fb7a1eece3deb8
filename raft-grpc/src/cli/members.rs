//! Changes of the members, for an operator who waits. **A learner gets as long as it needs to catch up,
//! and no request is repeated whose outcome is unknown.**

use std::time::Duration;

use raft_core::{ChangeRefusal, Membership, NodeId};
use raft_state_machine::StateMachine;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::output::{list, printable};
use super::request::Change;
use crate::admin::AdminFailure;
use crate::api::handle::RaftHandle;
use crate::inbox::admin::{Lag, OrderError};

/// The time limit of one request to the leader. Progress is shown after each.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// The least time between two requests.
const PAUSE: Duration = Duration::from_millis(500);

/// Returns the command's output.
pub(super) async fn change<S: StateMachine>(
    node: &RaftHandle<S>,
    change: Change,
    progress: &watch::Sender<String>,
) -> Result<String, AdminFailure> {
    match change {
        Change::Add { id, address, learner: true } => {
            node.add_member(id, &address, STEP_TIMEOUT).await?;
            Ok(format!("{id} is a member"))
        }
        Change::Add { id, address, learner: false } => {
            add_voter(node, id, &address, progress).await?;
            Ok(format!("{id} is a voter"))
        }
        Change::Promote { id } => {
            until_caught_up(node, progress, || node.promote(id, STEP_TIMEOUT)).await?;
            Ok(format!("{id} is a voter"))
        }
        Change::Replace { old, new, address } => {
            let before = node.begin_replacement(old, new, step_deadline()).await?;
            add_voter(node, new, &address, progress).await?;
            node.finish_replacement(&before, old, new, step_deadline()).await?;
            Ok(format!("{new} is a voter, and {old} is no member; stop its process"))
        }
        Change::Remove { id } => {
            // However late the request arrives, it removes no replacement with the same id.
            let (members, index) = node.current_members(step_deadline()).await?;
            node.remove_member_as_of(id, index, STEP_TIMEOUT).await?;
            Ok(match members.contains(id) {
                true => format!("{id} is no longer a member; stop its process"),
                false => format!("{id} is not a member: nothing to do"),
            })
        }
        Change::SetVoters { voters, remove } => {
            // No other voters than these are removed, however long the wait is.
            let (before, _) = node.current_members(step_deadline()).await?;
            check_removals(&before, &voters, &remove)?;
            let set_voters = || node.set_voters_since(&before, &voters, step_deadline());
            until_caught_up(node, progress, set_voters).await?;
            Ok(format!("the voters are {}", list(&voters)))
        }
    }
}

fn step_deadline() -> Instant {
    Instant::now() + STEP_TIMEOUT
}

/// Adds the node once, so that the wait does not undo its removal by another operator.
async fn add_voter<S: StateMachine>(
    node: &RaftHandle<S>,
    id: NodeId,
    address: &str,
    progress: &watch::Sender<String>,
) -> Result<(), OrderError> {
    node.check_new_voter(id, address)?;
    let mut informed_in = node.status().raft.term;
    node.add_member(id, address, STEP_TIMEOUT).await?;

    loop {
        let asked = Instant::now();
        match node.promote(id, STEP_TIMEOUT).await {
            Err(error) if is_worth_waiting(&error) => wait(node, progress, &error, asked).await,
            ended => return ended.map_err(OrderError::unfinished),
        }

        // The address is not in the log, so a new leader may lack it.
        let term = node.status().raft.term;
        if term != informed_in {
            repeat_address(node, id, address).await.map_err(OrderError::unfinished)?;
            informed_in = term;
        }
    }
}

async fn repeat_address<S: StateMachine>(
    node: &RaftHandle<S>,
    id: NodeId,
    address: &str,
) -> Result<(), OrderError> {
    let (members, _) = node.current_members(step_deadline()).await?;
    if !members.contains(id) {
        return Err(OrderError::NotAMember(id));
    }
    node.add_member(id, address, STEP_TIMEOUT).await
}

async fn until_caught_up<S: StateMachine, F: Future<Output = Result<(), OrderError>>>(
    node: &RaftHandle<S>,
    progress: &watch::Sender<String>,
    request: impl Fn() -> F,
) -> Result<(), OrderError> {
    loop {
        let asked = Instant::now();
        match request().await {
            Err(error) if is_worth_waiting(&error) => wait(node, progress, &error, asked).await,
            ended => return ended,
        }
    }
}

/// A step ends as stale only if it had no time left to check its condition again.
const fn is_worth_waiting(error: &OrderError) -> bool {
    matches!(
        error,
        OrderError::NotCaughtUp { .. } | OrderError::Change(ChangeRefusal::Stale { .. })
    )
}

async fn wait<S: StateMachine>(
    node: &RaftHandle<S>,
    progress: &watch::Sender<String>,
    error: &OrderError,
    asked: Instant,
) {
    let mut news = format!("waiting (Ctrl-C keeps it a learner): {error}");
    // The leader says only that the learner is silent. This node's own link may know why.
    if let OrderError::NotCaughtUp { id, lag: Lag::Silent } = *error
        && let Some(link) = node.status().peers.iter().find(|link| link.id == id && !link.connected)
        && let Some(cause) = &link.error
    {
        news += &format!("\n{id} is not connected: {}", printable(cause));
    }
    progress.send_replace(news);
    sleep_until(asked + PAUSE).await;
}

/// To leave a voter out is not enough to remove it.
fn check_removals(
    members: &Membership,
    voters: &[NodeId],
    remove: &[NodeId],
) -> Result<(), AdminFailure> {
    let is_learner = |id: &NodeId| members.learners().contains(id);
    if let Some(id) = remove.iter().find(|id| voters.contains(id) || is_learner(id)) {
        let why = format!("--remove takes only voters that are to leave, and {id} is none");
        return Err(AdminFailure::Invalid(why));
    }
    let leaving = Vec::from_iter(members.voters().iter().filter(|id| !voters.contains(id)));
    if leaving.iter().all(|id| remove.contains(id)) {
        return Ok(());
    }
    let option = Vec::from_iter(leaving.iter().map(|id| id.get().to_string())).join(",");
    Err(AdminFailure::Invalid(format!(
        "that would remove {} from the cluster; if you mean that, add --remove {option}",
        list(leaving)
    )))
}
