//! Changes of the members, for an operator who waits. **A learner gets as long as it needs to catch up,
//! and no request is repeated whose outcome is unknown.**

use std::time::Duration;

use raft_core::{LogIndex, Membership, NodeId};
use raft_state_machine::StateMachine;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::output::list;
use super::request::Change;
use crate::admin::AdminFailure;
use crate::api::handle::{Consistency, RaftHandle};
use crate::error::ReadError;
use crate::inbox::admin::OrderError;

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
            until_caught_up(progress, || node.add_voter(id, &address, STEP_TIMEOUT)).await?;
            Ok(format!("{id} is a voter"))
        }
        Change::Promote { id } => {
            until_caught_up(progress, || node.promote(id, STEP_TIMEOUT)).await?;
            Ok(format!("{id} is a voter"))
        }
        Change::Replace { old, new, address } => {
            let replace = || node.replace_member(old, new, &address, STEP_TIMEOUT);
            until_caught_up(progress, replace).await?;
            Ok(format!("{new} is a voter, and {old} is no member; stop its process"))
        }
        Change::Remove { id } => {
            // However late the request arrives, it removes no replacement with the same id.
            let (members, index) = current_members(node).await?;
            node.remove_member_as_of(id, index, STEP_TIMEOUT).await?;
            Ok(match members.contains(id) {
                true => format!("{id} is no longer a member; stop its process"),
                false => format!("{id} is not a member: nothing to do"),
            })
        }
        Change::SetVoters { voters, remove } => {
            loop {
                // Before each request, because the wait may be long.
                check_removals(&current_members(node).await?.0, &voters, &remove)?;
                let asked = Instant::now();
                match node.set_voters(&voters, STEP_TIMEOUT).await {
                    Err(error) if is_catching_up(&error) => wait(progress, &error, asked).await,
                    ended => break ended?,
                }
            }
            Ok(format!("the voters are {}", list(&voters)))
        }
    }
}

async fn until_caught_up<F: Future<Output = Result<(), OrderError>>>(
    progress: &watch::Sender<String>,
    request: impl Fn() -> F,
) -> Result<(), OrderError> {
    let mut has_added = false;
    loop {
        let asked = Instant::now();
        match request().await {
            Err(error) if is_catching_up(&error) => {
                has_added |= error.may_have_effect();
                wait(progress, &error, asked).await;
            }
            Err(error) if has_added && !error.may_have_effect() => return Err(error.unfinished()),
            ended => return ended,
        }
    }
}

fn is_catching_up(error: &OrderError) -> bool {
    matches!(last_step(error), OrderError::NotCaughtUp { .. })
}

fn last_step(error: &OrderError) -> &OrderError {
    if let OrderError::Unfinished(step) = error { last_step(step) } else { error }
}

async fn wait(progress: &watch::Sender<String>, error: &OrderError, asked: Instant) {
    progress.send_replace(format!("waiting (Ctrl-C keeps it a learner): {}", last_step(error)));
    sleep_until(asked + PAUSE).await;
}

/// The members as of an index that is at least that of every change before this call.
async fn current_members<S: StateMachine>(
    node: &RaftHandle<S>,
) -> Result<(Membership, LogIndex), ReadError> {
    let index = node.read(Consistency::Linearizable).await?.applied().index;
    // The published status is a moment late.
    let mut status = node.watch_status();
    let published = timeout(STEP_TIMEOUT, status.wait_for(|it| it.raft.commit >= index)).await;
    let status = published.map_err(|_| ReadError::Timeout)?.map_err(|_| ReadError::ShuttingDown)?;
    Ok((status.raft.membership.clone(), status.raft.commit))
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
