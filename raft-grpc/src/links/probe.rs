//! The check before an existing member is added again or promoted. The leader calls the address,
//! because the node there must be that member, and not another node with the same node id.
//!
//! Such nodes differ in their *directory*: the random id of their data directory, which the
//! membership records for each member. A node that has lost its disk has a new directory, and none
//! of the member's votes and entries.

use raft_core::{GroupId, TransferRefusal};
use tokio::time::{Instant, sleep, timeout};

use crate::config::is_valid_contact;
use crate::inbox::admin::{
    AdminOutcome, AdminSender, LeaderRequest, MembershipEdit, OrderError, RETRY_PAUSE,
};
use crate::links::connect::{KEEPALIVE_TIMEOUT, LinkError, open_peer_stream};
use crate::links::handshake::{LocalNode, RefusalReason};
use crate::links::receipts::ReceiptTimer;
use crate::links::slow_links::SLOW_TIMEOUT;

/// Executes the admin request `order` on this node, unless the request mistakes another node for a
/// member.
pub(crate) async fn probe_then_execute(
    identity: &LocalNode,
    admin_requests: &AdminSender,
    group: GroupId,
    order: &LeaderRequest,
    deadline: Instant,
) -> Result<AdminOutcome, OrderError> {
    if let Err(refusal) = probe_member(identity, group, order, deadline).await {
        // This error advises the operator to remove the member. Only a confirmed leader may say so:
        // a newer leader may have replaced that member already.
        admin_requests.confirm_leadership(deadline).await?;
        return Err(refusal);
    }

    execute_with_retries(identity, admin_requests, order, deadline).await
}

/// Executes the request, and retries a transfer of leadership over slow links.
async fn execute_with_retries(
    identity: &LocalNode,
    admin_requests: &AdminSender,
    order: &LeaderRequest,
    deadline: Instant,
) -> Result<AdminOutcome, OrderError> {
    // A transfer of leadership is refused if the leader has not heard from the target. Over slow
    // links, a new leader needs longer to hear from all voters than one transfer waits. So such a
    // transfer is retried for a while.
    let retry_limit = SLOW_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()) / 2);
    let begun = Instant::now();
    loop {
        let result = admin_requests.execute(order, deadline).await;
        let is_target_unheard = result == Err(OrderError::Transfer(TransferRefusal::NotAlive));
        let should_retry =
            is_target_unheard && identity.slow_links.is_any_slow() && begun.elapsed() < retry_limit;
        if !should_retry {
            return result;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Refuses to add or promote a member if the node at its address is not that member. Other requests
/// pass.
async fn probe_member(
    identity: &LocalNode,
    group: GroupId,
    order: &LeaderRequest,
    deadline: Instant,
) -> Result<(), OrderError> {
    let (id, given_address) = match order {
        LeaderRequest::Change(MembershipEdit::AddLearner { id, address, .. }) => {
            (*id, Some(address))
        }
        LeaderRequest::Change(MembershipEdit::Promote(id)) => (*id, None),
        _ => return Ok(()),
    };

    let members = identity.lock_admission().membership(group).cloned();
    let recorded_directory = members.as_ref().and_then(|members| members.directory(id));
    // An id is free for any node, unless it has a recorded directory or belongs to a voter.
    let is_id_taken =
        recorded_directory.is_some() || members.is_some_and(|members| members.is_voter(id));
    let earlier_failures = 0;
    let known_address = identity.book.address_to_dial(id, earlier_failures);
    let Some(address) = given_address.or(known_address.as_ref()) else {
        return Ok(());
    };
    // There is nothing to check for a free id, and nothing to call at an invalid address.
    let no_metadata = "";
    if !is_id_taken || !is_valid_contact(address, no_metadata) {
        return Ok(());
    }

    let limit = deadline.saturating_duration_since(Instant::now()) / 2;
    // Opening a stream requires a timer, but only the handshake matters here.
    let timer = ReceiptTimer::default();
    let calling = open_peer_stream(identity, id, address, KEEPALIVE_TIMEOUT, &timer);
    let called = timeout(limit, calling).await;
    let is_member = match called.unwrap_or(Err(LinkError::Silent)) {
        // The handshake has succeeded, and has told the node's directory.
        Ok((_, peer)) => {
            recorded_directory.is_none() || peer.process.directory == recorded_directory
        }
        // This node refuses the node that has answered.
        Err(LinkError::Refused(_)) => false,
        // No node has answered, or the node has refused this one.
        Err(why) => match why.refusal() {
            // The member is this node, which has called itself.
            Some(refusal) if refusal.reason == RefusalReason::Itself => true,
            Some(refusal) if !leaves_identity_unknown(refusal.reason) => false,
            // The node's identity remains unknown. A member with a recorded directory passes only
            // at its known address, because a new address needs proof.
            _ => recorded_directory.is_none() || known_address.as_ref() == Some(address),
        },
    };
    if is_member { Ok(()) } else { Err(OrderError::LostDirectory(id)) }
}

/// Whether the member itself might refuse this node for such a reason: it is not ready yet, it has
/// yet to reach this node at its address, or it runs an incompatible version.
const fn leaves_identity_unknown(reason: RefusalReason) -> bool {
    matches!(reason, RefusalReason::NotReady | RefusalReason::NeverMet | RefusalReason::Version)
}
