//! Conversion of admin requests and their results, for forwarding to the leader. On the wire, an
//! admin request is called an *order*.
//!
//! A change of members may have a log index `as_of`. The leader then refuses the change if the
//! members have changed after that index.

use raft_core::{ChangeRefusal, LogIndex, NodeId, TransferRefusal};

use super::progress::{unfit_from_wire, unfit_to_wire};
use super::{Malformed, decode_node_id};
use crate::inbox::admin::{AdminOutcome, Lag, LeaderRequest, MembershipEdit, OrderError};
use crate::links::wire;
use crate::links::wire::order_reply::{self, Outcome, Reason, Refusal};
use crate::links::wire::order_request::{
    AddMember, Order, SetVoters, SetVotersAsOf, TransferLeadership,
};
use crate::only_initial_member::OnlyInitialMember;

/// The maximum length of a refusal's text.
const TEXT_BYTES_MAX: usize = 300;

/// Encodes a request for the leader.
pub(crate) fn admin_request_to_wire(wanted: &LeaderRequest) -> Order {
    match wanted {
        LeaderRequest::Change(MembershipEdit::AddLearner { id, address, metadata }) => {
            let (address, metadata) = (address.clone(), metadata.clone());
            // An address has a version above 0 only if its node has announced it.
            let member = wire::Member { node: id.get(), address, note: metadata, version: 0 };
            Order::AddMember(AddMember { member: Some(member) })
        }
        LeaderRequest::Change(MembershipEdit::Promote(id)) => Order::Promote(id.get()),
        // The `as_of` of a removal travels beside the order, in `OrderRequest.as_of`.
        LeaderRequest::Change(MembershipEdit::Remove(id, _as_of)) => Order::RemoveMember(id.get()),
        LeaderRequest::Change(MembershipEdit::SetVoters(ids, as_of)) => {
            let nodes = ids.iter().map(|id| id.get()).collect();
            match as_of {
                Some(index) => Order::SetVotersAsOf(SetVotersAsOf { nodes, index: index.0 }),
                None => Order::SetVoters(SetVoters { nodes }),
            }
        }
        LeaderRequest::Transfer(to) => {
            Order::TransferLeadership(TransferLeadership { to: to.map(NodeId::get) })
        }
    }
}

/// Decodes a forwarded request. The leader checks the address later.
pub(crate) fn admin_request_from_wire(order: Option<Order>) -> Result<LeaderRequest, Malformed> {
    Ok(match order.ok_or(Malformed::Missing("OrderRequest.order"))? {
        Order::AddMember(AddMember { member }) => {
            let member = member.ok_or(Malformed::Missing("AddMember.member"))?;
            let wire::Member { node: number, address, note: metadata, version: _ } = member;
            let id = decode_node_id(number, "AddMember.member")?;
            LeaderRequest::Change(MembershipEdit::AddLearner { id, address, metadata })
        }
        Order::Promote(id) => LeaderRequest::Change(MembershipEdit::Promote(decode_node_id(
            id,
            "OrderRequest.promote",
        )?)),
        Order::RemoveMember(id) => {
            let id = decode_node_id(id, "OrderRequest.remove_member")?;
            let as_of = None; // The caller adds it from `OrderRequest.as_of`.
            LeaderRequest::Change(MembershipEdit::Remove(id, as_of))
        }
        Order::SetVoters(SetVoters { nodes }) => set_voters_from_wire(nodes, None)?,
        Order::SetVotersAsOf(SetVotersAsOf { nodes, index }) => {
            set_voters_from_wire(nodes, Some(LogIndex(index)))?
        }
        Order::TransferLeadership(TransferLeadership { to }) => {
            let to = to.map(|id| decode_node_id(id, "TransferLeadership.to")).transpose()?;
            LeaderRequest::Transfer(to)
        }
    })
}

fn set_voters_from_wire(
    nodes: Vec<u64>,
    as_of: Option<LogIndex>,
) -> Result<LeaderRequest, Malformed> {
    let ids = nodes.into_iter().map(|id| decode_node_id(id, "SetVoters.nodes"));
    Ok(LeaderRequest::Change(MembershipEdit::SetVoters(ids.collect::<Result<_, _>>()?, as_of)))
}

/// Encodes the result of a request.
pub(crate) fn admin_outcome_to_wire(end: Result<AdminOutcome, OrderError>) -> Outcome {
    let not_leader = |leader: Option<NodeId>| {
        let leader = leader.map(NodeId::get);
        Outcome::NotLeader(wire::answer::NotLeader { leader })
    };
    match end {
        Ok(AdminOutcome::MembersChanged) => Outcome::Done(order_reply::Done { leader: None }),
        Ok(AdminOutcome::NewLeader(leader)) => {
            Outcome::Done(order_reply::Done { leader: Some(leader.get()) })
        }
        Err(OrderError::NotLeader { leader }) => not_leader(leader),
        // To the follower, a stopping node is just no longer the leader.
        Err(OrderError::ShuttingDown) => not_leader(None),
        Err(OrderError::Unknown) => Outcome::Unknown(order_reply::Unknown::LeadershipLost.into()),
        Err(OrderError::Timeout) => Outcome::Unknown(order_reply::Unknown::Timeout.into()),
        Err(why) => Outcome::Refusal(refusal_to_wire(&why)),
    }
}

/// Encodes an error after which nothing was done. A `Refusal` has one flat set of fields, and its
/// reason decides which of them are used.
fn refusal_to_wire(why: &OrderError) -> Refusal {
    use ChangeRefusal as C;
    use TransferRefusal as T;
    let of = |reason: Reason| Refusal { reason: reason.into(), ..Refusal::default() };
    let about = |reason, id: NodeId| Refusal { node: id.get(), ..of(reason) };
    let at = |reason, index: LogIndex| Refusal { index: index.0, ..of(reason) };
    let refusal = match *why {
        OrderError::Busy => of(Reason::Busy),
        OrderError::Superseded => of(Reason::Superseded),
        OrderError::BadAddress(_) => of(Reason::BadAddress),
        OrderError::NotAMember(id) => about(Reason::NotAMember, id),
        OrderError::Leaving(id) => about(Reason::Leaving, id),
        OrderError::LostDirectory(id) => about(Reason::LostDirectory, id),
        OrderError::AddressInUse(id) => about(Reason::AddressInUse, id),
        OrderError::LastVoter(id) => about(Reason::LastVoter, id),
        OrderError::OnlyInitialMember(OnlyInitialMember { id, ref peers }) => {
            let member = |(id, address): (&NodeId, &String)| wire::Member {
                node: id.get(),
                address: address.clone(),
                ..wire::Member::default()
            };
            let peers = peers.iter().map(member).collect();
            Refusal { peers, ..about(Reason::OnlyInitialMember, id) }
        }
        OrderError::DidNotTakeOver(id) => about(Reason::DidNotTakeOver, id),
        OrderError::NotCaughtUp { id, lag } => {
            let refusal = about(Reason::NotCaughtUp, id);
            // The fields that are set tell the receiver in which way the node is behind.
            match lag {
                // The node does not answer.
                Lag::Silent => refusal,
                // The node is not eligible to lead.
                Lag::Unfit(reason) => Refusal { unfit: unfit_to_wire(reason), ..refusal },
                Lag::Entries(missing) => Refusal { missing_entries: Some(missing), ..refusal },
                Lag::Snapshot { held } => Refusal { snapshot_bytes_held: Some(held), ..refusal },
                // The node has the log, but its state machine is behind.
                Lag::Loading { applied, commit } => Refusal {
                    // A release that does not know `Loading` reads this as `Lag::Entries`.
                    missing_entries: Some(commit.0.saturating_sub(applied.0)),
                    // The two counts of `WouldLoseQuorum` are reused here for log indexes.
                    ready: applied.0,
                    needed: commit.0,
                    ..refusal
                },
            }
        }
        OrderError::Change(C::Transferring { to }) => about(Reason::Transferring, to),
        OrderError::Change(C::InFlight { index }) => at(Reason::ChangeInFlight, index),
        OrderError::Change(C::NoCommitInTermYet) => of(Reason::NoCommitInTermYet),
        OrderError::Change(C::Stale { actual }) => at(Reason::Stale, actual),
        OrderError::Change(C::WouldLoseQuorum { ready, needed }) => {
            let (ready, needed) = (ready as u64, needed as u64);
            Refusal { ready, needed, ..of(Reason::WouldLoseQuorum) }
        }
        OrderError::Transfer(T::InFlight { to }) => about(Reason::TransferInFlight, to),
        OrderError::Transfer(T::NotAVoter) => of(Reason::NotAVoter),
        OrderError::Transfer(T::NotAlive) => of(Reason::NotAlive),
        // Reasons that a leader never has, or that a later version adds.
        _ => Refusal::default(),
    };
    let text = match why {
        // Send only the address. The receiver builds the rest of the text.
        OrderError::BadAddress(address) => address.clone(),
        OrderError::Other(text) => text.clone(),
        why => why.to_string(),
    };
    Refusal { text: sanitize_line(&text), ..refusal }
}

/// Decodes the result of a request. If this version does not know the result, the outcome is
/// unknown.
pub(crate) fn admin_outcome_from_wire(
    outcome: Option<Outcome>,
) -> Result<AdminOutcome, OrderError> {
    match outcome {
        Some(Outcome::Done(order_reply::Done { leader: None })) => Ok(AdminOutcome::MembersChanged),
        Some(Outcome::Done(order_reply::Done { leader: Some(leader) })) => {
            NodeId::new(leader).map(AdminOutcome::NewLeader).ok_or(OrderError::Unknown)
        }
        Some(Outcome::NotLeader(wire::answer::NotLeader { leader })) => {
            Err(OrderError::NotLeader { leader: leader.and_then(NodeId::new) })
        }
        Some(Outcome::Refusal(refusal)) => Err(refusal_from_wire(&refusal)),
        Some(Outcome::Unknown(why)) if why == i32::from(order_reply::Unknown::Timeout) => {
            Err(OrderError::Timeout)
        }
        Some(Outcome::Unknown(_)) | None => Err(OrderError::Unknown),
    }
}

fn refusal_from_wire(refusal: &Refusal) -> OrderError {
    use ChangeRefusal as C;
    use TransferRefusal as T;
    let text = sanitize_line(&refusal.text);
    let index = LogIndex(refusal.index);
    let count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    // An unknown reason is still a refusal, so nothing was done.
    let reason = Reason::try_from(refusal.reason).unwrap_or(Reason::Unspecified);
    match (reason, NodeId::new(refusal.node)) {
        (Reason::Busy, _) => OrderError::Busy,
        (Reason::Superseded, _) => OrderError::Superseded,
        (Reason::BadAddress, _) => OrderError::BadAddress(text),
        (Reason::NotAMember, Some(id)) => OrderError::NotAMember(id),
        (Reason::Leaving, Some(id)) => OrderError::Leaving(id),
        (Reason::LostDirectory, Some(id)) => OrderError::LostDirectory(id),
        (Reason::AddressInUse, Some(id)) => OrderError::AddressInUse(id),
        (Reason::LastVoter, Some(id)) => OrderError::LastVoter(id),
        (Reason::OnlyInitialMember, Some(id)) => {
            let peer = |member: &wire::Member| {
                Some((NodeId::new(member.node)?, sanitize_line(&member.address)))
            };
            OnlyInitialMember { id, peers: refusal.peers.iter().filter_map(peer).collect() }.into()
        }
        (Reason::DidNotTakeOver, Some(id)) => OrderError::DidNotTakeOver(id),
        (Reason::NotCaughtUp, Some(id)) => {
            let lag = match (refusal.snapshot_bytes_held, refusal.missing_entries) {
                (Some(held), _) => Lag::Snapshot { held },
                // Only `Lag::Loading` sets `needed`, to the commit index.
                (None, Some(_)) if refusal.needed > 0 => Lag::Loading {
                    applied: LogIndex(refusal.ready),
                    commit: LogIndex(refusal.needed),
                },
                (None, Some(missing)) => Lag::Entries(missing),
                (None, None) => match unfit_from_wire(refusal.unfit) {
                    Some(reason) => Lag::Unfit(reason),
                    None => Lag::Silent,
                },
            };
            OrderError::NotCaughtUp { id, lag }
        }
        (Reason::Transferring, Some(to)) => OrderError::Change(C::Transferring { to }),
        (Reason::ChangeInFlight, _) => OrderError::Change(C::InFlight { index }),
        (Reason::NoCommitInTermYet, _) => OrderError::Change(C::NoCommitInTermYet),
        (Reason::Stale, _) => OrderError::Change(C::Stale { actual: index }),
        (Reason::WouldLoseQuorum, _) => {
            let (ready, needed) = (count(refusal.ready), count(refusal.needed));
            OrderError::Change(C::WouldLoseQuorum { ready, needed })
        }
        (Reason::TransferInFlight, Some(to)) => OrderError::Transfer(T::InFlight { to }),
        (Reason::NotAVoter, _) => OrderError::Transfer(T::NotAVoter),
        (Reason::NotAlive, _) => OrderError::Transfer(T::NotAlive),
        (_, _) => OrderError::Other(text),
    }
}

/// Makes one line of bounded length from another node's text.
fn sanitize_line(text: &str) -> String {
    let mut short = String::new();
    for c in text.chars().map(|c| if c.is_control() { ' ' } else { c }) {
        if short.len() + c.len_utf8() > TEXT_BYTES_MAX {
            break;
        }
        short.push(c);
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> NodeId {
        NodeId::new(number).unwrap()
    }

    #[test]
    fn admin_requests_round_trip_and_malformed_ones_fail() {
        let (address, metadata) = ("there:1".to_owned(), "a note".to_owned());
        for wanted in [
            LeaderRequest::Change(MembershipEdit::AddLearner { id: id(4), address, metadata }),
            LeaderRequest::Change(MembershipEdit::Promote(id(4))),
            LeaderRequest::Change(MembershipEdit::Remove(id(1), None)),
            LeaderRequest::Change(MembershipEdit::SetVoters(vec![id(2), id(4)], None)),
            LeaderRequest::Change(MembershipEdit::SetVoters(vec![id(2)], Some(LogIndex(0)))),
            LeaderRequest::Transfer(None),
            LeaderRequest::Transfer(Some(id(2))),
        ] {
            assert_eq!(admin_request_from_wire(Some(admin_request_to_wire(&wanted))), Ok(wanted));
        }
        for nonsense in [
            None,
            Some(Order::Promote(0)),
            Some(Order::SetVoters(SetVoters { nodes: vec![1, 0] })),
            Some(Order::AddMember(AddMember { member: None })),
            Some(Order::TransferLeadership(TransferLeadership { to: Some(0) })),
        ] {
            assert!(admin_request_from_wire(nonsense.clone()).is_err(), "{nonsense:?}");
        }
    }

    #[test]
    fn every_admin_outcome_round_trips() {
        use OrderError as E;
        let lag = |lag| E::NotCaughtUp { id: id(4), lag };
        let errors = [
            E::NotLeader { leader: None },
            E::NotLeader { leader: Some(id(2)) },
            E::Change(ChangeRefusal::Transferring { to: id(2) }),
            E::Change(ChangeRefusal::InFlight { index: LogIndex(9) }),
            E::Change(ChangeRefusal::NoCommitInTermYet),
            E::Change(ChangeRefusal::Stale { actual: LogIndex(9) }),
            E::Change(ChangeRefusal::WouldLoseQuorum { ready: 1, needed: 2 }),
            E::Transfer(TransferRefusal::InFlight { to: id(3) }),
            E::Transfer(TransferRefusal::NotAVoter),
            E::Transfer(TransferRefusal::NotAlive),
            E::NotAMember(id(9)),
            lag(Lag::Silent),
            lag(Lag::Unfit(crate::unfit::Unfit::LogBudget)),
            lag(Lag::Entries(0)),
            lag(Lag::Snapshot { held: 0 }),
            lag(Lag::Loading { applied: LogIndex(0), commit: LogIndex(9) }),
            E::Leaving(id(4)),
            E::AddressInUse(id(2)),
            E::LastVoter(id(1)),
            OnlyInitialMember { id: id(1), peers: [(id(2), "there:1".to_owned())].into() }.into(),
            E::DidNotTakeOver(id(3)),
            E::Superseded,
            E::Unknown,
            E::Timeout,
            E::BadAddress("nowhere".into()),
            E::Busy,
            E::Other("for a reason of its own".into()),
        ];
        for end in [Ok(AdminOutcome::MembersChanged), Ok(AdminOutcome::NewLeader(id(2)))]
            .into_iter()
            .chain(errors.map(Err))
        {
            assert_eq!(admin_outcome_from_wire(Some(admin_outcome_to_wire(end.clone()))), end);
        }
        // A stopping leader has not started the request, so its successor may be asked.
        let stops = admin_outcome_to_wire(Err(E::ShuttingDown));
        assert_eq!(admin_outcome_from_wire(Some(stops)), Err(E::NotLeader { leader: None }));
    }

    #[test]
    fn unrecognized_admin_reply_decodes_to_generic_error() {
        let text = format!("because\n{}", "ö".repeat(1000));
        let refusal = Refusal { reason: 99, text, ..Refusal::default() };
        let end = admin_outcome_from_wire(Some(Outcome::Refusal(refusal))).unwrap_err();
        assert!(!end.may_have_effect());
        let OrderError::Other(text) = end else { panic!("{end:?}") };
        assert!(text.starts_with("because ö") && text.len() <= TEXT_BYTES_MAX);
        // The reason needs a node, but has none.
        let refusal = Refusal { reason: Reason::LastVoter.into(), ..Refusal::default() };
        let end = admin_outcome_from_wire(Some(Outcome::Refusal(refusal)));
        assert_eq!(end, Err(OrderError::Other(String::new())));
        for open in [None, Some(Outcome::Unknown(99))] {
            assert_eq!(admin_outcome_from_wire(open), Err(OrderError::Unknown));
        }
    }
}
