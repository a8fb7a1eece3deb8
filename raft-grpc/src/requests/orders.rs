//! Forwarding admin requests to the leader. A request that the leader may have started is never
//! sent again.
//!
//! Each request gets its own connection, because requests are rare. A leader whose version accepts
//! no forwarded requests refuses them before it does anything.

use std::time::Duration;

use futures_util::future::BoxFuture;
use raft_core::{GroupId, NodeId};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use crate::links::connect::connect;
use crate::links::convert::{order_outcome_from_wire, order_to_wire};
use crate::links::handshake::Identity;
use crate::links::probe::carry_out_checked;
use crate::links::wire;
use crate::orders::{Done, LeaderOrder, OrderError, Orders};
use crate::requests::{Nobody, PAUSE_MIN, Requests};

/// How much shorter the leader's timeout is than the caller's, so that the leader's answer arrives
/// in time.
const MARGIN_MAX: Duration = Duration::from_millis(100);

impl From<Nobody> for OrderError {
    fn from(why: Nobody) -> Self {
        match why {
            // A removed node has always returned this error.
            Nobody::NoLeader | Nobody::NotAMember => Self::NotLeader { leader: None },
            Nobody::ShuttingDown => Self::ShuttingDown,
        }
    }
}

/// Sends the request to the leader, whichever node that is, and returns the result.
///
/// Boxed, so that the gRPC client is compiled here once, and not again in each crate that calls
/// this.
#[inline(never)]
pub(crate) fn to_leader<'a>(
    requests: &'a Requests,
    orders: &'a Orders,
    identity: &'a Identity,
    wanted: &'a LeaderOrder,
    deadline: Instant,
) -> BoxFuture<'a, Result<Done, OrderError>> {
    Box::pin(find_and_ask(requests, orders, identity, wanted, deadline))
}

async fn find_and_ask(
    requests: &Requests,
    orders: &Orders,
    identity: &Identity,
    wanted: &LeaderOrder,
    deadline: Instant,
) -> Result<Done, OrderError> {
    if requests.draining.is_cancelled() {
        return Err(OrderError::ShuttingDown);
    }
    let mut pause = PAUSE_MIN;
    let mut redirected = None;
    loop {
        let leader = match redirected {
            Some(leader) => leader,
            None => requests.leader_before(deadline).await?,
        };
        let end = if leader == identity.id {
            carry_out_checked(identity, orders, requests.group, wanted, deadline).await
        } else {
            ask(identity, requests.group, leader, wanted, deadline).await
        };
        let hint = match end {
            // The request was not started, so another node may be asked.
            Err(OrderError::NotLeader { leader: hint }) if hint != Some(leader) => hint,
            end => return end,
        };
        // Follows one hint at once, but no second one: if two nodes name each other, both lag.
        redirected = hint.filter(|_| redirected.is_none());
        if redirected.is_none() {
            requests.pause(&mut pause, deadline).await?;
        }
    }
}

/// Sends the request to another node, once. Returns [`OrderError::NotLeader`] if it was certainly
/// not started; with the node itself as the leader if that node accepts no forwarded requests.
async fn ask(
    identity: &Identity,
    group: GroupId,
    leader: NodeId,
    wanted: &LeaderOrder,
    deadline: Instant,
) -> Result<Done, OrderError> {
    let not_begun = || OrderError::NotLeader { leader: None };
    let connected = timeout_at(deadline, connect(identity, leader, 0)).await;
    let mut client = match connected {
        Ok(Ok(client)) => client,
        Ok(Err(why)) => {
            tracing::debug!(target: "raft_grpc::orders::route", node = %identity.id, "cannot ask {leader}: {why}");
            return Err(not_begun());
        }
        Err(_elapsed) => return Err(not_begun()),
    };
    let left = deadline.saturating_duration_since(Instant::now());
    let left = left.saturating_sub(MARGIN_MAX.min(left / 10));
    let request = wire::OrderRequest {
        hello: Some(identity.hello(leader)),
        timeout_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
        order: Some(order_to_wire(wanted)),
        as_of: wanted.as_of().map(|index| index.0),
        group: group.0,
    };
    match timeout_at(deadline, client.order(request)).await {
        Ok(Ok(reply)) => {
            let wire::OrderReply { welcome, outcome } = reply.into_inner();
            match identity.check_welcome(welcome, leader) {
                Ok(_) => order_outcome_from_wire(outcome),
                Err(_) => Err(OrderError::Unknown),
            }
        }
        Ok(Err(status)) => {
            tracing::debug!(target: "raft_grpc::orders::route", node = %identity.id, "{leader} did not answer: {}", status.message());
            Err(unanswered(leader, &status))
        }
        Err(_elapsed) => Err(OrderError::Timeout),
    }
}

/// Maps a gRPC status to the outcome of the request.
fn unanswered(leader: NodeId, status: &Status) -> OrderError {
    match status.code() {
        // The node has not read the request: it does not know the method, or refused the handshake.
        Code::Unimplemented => OrderError::NotLeader { leader: Some(leader) },
        Code::PermissionDenied | Code::Unauthenticated => OrderError::NotLeader { leader: None },
        // The node would refuse the same request again.
        Code::FailedPrecondition | Code::InvalidArgument => {
            OrderError::Other(status.message().chars().take(300).collect())
        }
        _ => OrderError::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_has_certainly_not_begun_is_not_the_leader() {
        let two = NodeId::new(2).unwrap();
        let end = |code| unanswered(two, &Status::new(code, "why"));
        assert_eq!(end(Code::Unimplemented), OrderError::NotLeader { leader: Some(two) });
        for code in [Code::PermissionDenied, Code::Unauthenticated] {
            assert_eq!(end(code), OrderError::NotLeader { leader: None });
        }
        for code in [Code::FailedPrecondition, Code::InvalidArgument] {
            assert_eq!(end(code), OrderError::Other("why".to_owned()));
        }
        for code in [Code::Unavailable, Code::Unknown, Code::Internal, Code::Cancelled] {
            assert!(end(code).may_have_effect(), "{code}");
        }
    }
}
