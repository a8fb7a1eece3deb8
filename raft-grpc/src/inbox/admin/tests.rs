//! The results of operator requests, and when their callers get them.

use raft_core::LogIndex;

use super::*;

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn members(voters: &[u64], learners: &[u64]) -> Membership {
    let ids = |ids: &[u64]| ids.iter().map(|&number| id(number)).collect::<Vec<_>>();
    Membership::from_parts(ids(voters), [], ids(learners)).unwrap()
}

#[test]
fn membership_edits_are_applied_idempotently() {
    let now = members(&[1, 2, 3], &[4]);
    let after = |edit| target_membership(&now, &edit);
    let add = |number| MembershipEdit::AddLearner {
        id: id(number),
        address: "there:1".into(),
        metadata: String::new(),
    };
    assert_eq!(after(add(5)), Ok(Some(members(&[1, 2, 3], &[4, 5]))));
    assert_eq!(after(add(4)), Ok(None));
    assert_eq!(after(add(1)), Ok(None), "it is more than that");
    assert_eq!(after(MembershipEdit::Promote(id(4))), Ok(Some(members(&[1, 2, 3, 4], &[]))));
    assert_eq!(after(MembershipEdit::Promote(id(1))), Ok(None));
    assert_eq!(after(MembershipEdit::Promote(id(5))), Err(OrderError::NotAMember(id(5))));
    assert_eq!(after(MembershipEdit::Remove(id(2), None)), Ok(Some(members(&[1, 3], &[4]))));
    assert_eq!(after(MembershipEdit::Remove(id(4), None)), Ok(Some(members(&[1, 2, 3], &[]))));
    assert_eq!(after(MembershipEdit::Remove(id(5), None)), Ok(None));
    let only = |ids: &[u64]| MembershipEdit::SetVoters(ids.iter().copied().map(id).collect(), None);
    assert_eq!(after(only(&[4, 2, 4])), Ok(Some(members(&[2, 4], &[]))));
    assert_eq!(after(only(&[1])), Ok(Some(members(&[1], &[4]))));
    assert_eq!(after(only(&[3, 2, 1])), Ok(None));
    assert_eq!(after(only(&[1, 5])), Err(OrderError::NotAMember(id(5))));
    assert_eq!(after(only(&[])), Err(OrderError::LastVoter(id(1))));
    let alone = members(&[1], &[2]);
    assert_eq!(
        target_membership(&alone, &MembershipEdit::Remove(id(1), None)),
        Err(OrderError::LastVoter(id(1)))
    );
}

#[test]
fn promotion_requires_active_learner_with_small_lag() {
    let config = raft_core::Config::new(id(1), 1);
    let restored = raft_core::Restored::empty(members(&[1, 2, 3], &[4]));
    let node = raft_core::Node::new(config, restored, raft_core::Instant::default()).unwrap();
    let mut status = node.status();
    status.last.index = LogIndex(5000);
    let peer = |match_index, recently_active, speed| {
        let mut peer = PeerStatus::new(id(4));
        (peer.match_index, peer.next_index) = (LogIndex(match_index), LogIndex(5001));
        (peer.recently_active, peer.replication_state) = (recently_active, speed);
        peer
    };
    let not_yet = |lag| Err(OrderError::NotCaughtUp { id: id(4), lag });
    assert_eq!(check_caught_up(&status, id(4)), not_yet(Lag::Silent), "not known yet");
    for (peer, end) in [
        (peer(4000, true, ReplicationState::Replicate), Ok(())),
        (peer(3999, true, ReplicationState::Replicate), not_yet(Lag::Entries(1001))),
        (peer(5000, false, ReplicationState::Replicate), not_yet(Lag::Silent)),
        (peer(5000, true, ReplicationState::Probe), not_yet(Lag::Entries(0))),
        (
            peer(4999, true, ReplicationState::Snapshot { held: 7 }),
            not_yet(Lag::Snapshot { held: 7 }),
        ),
    ] {
        status.peers = vec![peer];
        assert_eq!(check_caught_up(&status, id(4)), end, "{peer:?}");
    }
}

#[tokio::test]
async fn shutdown_reports_unknown_outcome_only_for_started_requests() {
    let inbox = Inbox::new();
    let admin_requests = AdminSender::new(Arc::clone(&inbox));
    let deadline = Instant::now() + Duration::from_mins(1);
    let carry_out = |wanted| {
        let admin_requests = admin_requests.clone();
        tokio::spawn(async move { admin_requests.execute(&wanted, deadline).await })
    };
    let position = LogPosition::new(raft_core::Term(1), LogIndex(9));
    let (mut changes, mut transfer) = (PendingChanges::default(), PendingTransfer::default());
    let begun =
        [LeaderRequest::Change(MembershipEdit::Remove(id(2), None)), LeaderRequest::Transfer(None)]
            .map(carry_out);
    // The transfer comes after its confirmation.
    for _ in 0..=begun.len() {
        match inbox.next_admin_request().await {
            AdminRequest::ConfirmLeadership(answer) => answer.send(Ok(())).unwrap(),
            AdminRequest::Change(_, answer) => changes.register(position, answer),
            AdminRequest::Transfer(_, answer) => transfer.register(answer),
            AdminRequest::Snapshot(_)
            | AdminRequest::AcceptReplay(_)
            | AdminRequest::PurgeLog(_)
            | AdminRequest::ReadLog(..) => {
                panic!("nobody asked for it")
            }
        }
    }
    let waiting = carry_out(LeaderRequest::Change(MembershipEdit::Remove(id(3), None)));
    while !inbox.has_admin_requests() {
        tokio::task::yield_now().await;
    }
    inbox.close();
    drop((changes, transfer));
    for begun in begun {
        assert_eq!(begun.await.unwrap(), Err(OrderError::Unknown));
    }
    assert_eq!(waiting.await.unwrap(), Err(OrderError::ShuttingDown));
}

/// A timeout would tell the operator that the request may still take effect.
#[tokio::test(start_paused = true)]
async fn expired_retries_return_last_refusal_not_timeout() {
    let inbox = Inbox::new();
    let admin_requests = AdminSender::new(Arc::clone(&inbox));
    let why = || OrderError::NotCaughtUp { id: id(4), lag: Lag::Silent };
    tokio::spawn(async move {
        loop {
            let order = inbox.next_admin_request().await;
            if !matches!(order, AdminRequest::ConfirmLeadership(_)) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            match order {
                AdminRequest::ConfirmLeadership(answer) => drop(answer.send(Ok(()))),
                AdminRequest::Change(_, answer) => drop(answer.send(Err(why()))),
                AdminRequest::Transfer(_, answer) => drop(answer.send(Err(why()))),
                AdminRequest::Snapshot(_)
                | AdminRequest::AcceptReplay(_)
                | AdminRequest::PurgeLog(_)
                | AdminRequest::ReadLog(..) => {
                    panic!("nobody asked for it")
                }
            }
        }
    });
    for wanted in
        [LeaderRequest::Change(MembershipEdit::Promote(id(4))), LeaderRequest::Transfer(None)]
    {
        for timeout in (20..300).map(Duration::from_millis) {
            let end = admin_requests.execute(&wanted, Instant::now() + timeout).await;
            assert_eq!(end, Err(why()), "{wanted} within {timeout:?}");
        }
    }
}

#[test]
fn transfer_completes_when_any_leader_is_elected() {
    use raft_core::{RoleKind, Term};
    let led_by = |term, leader: Option<u64>| Event::Role {
        role: if leader == Some(1) { RoleKind::Leader } else { RoleKind::Follower },
        term: Term(term),
        leader: leader.map(id),
    };
    let failed = Err(OrderError::DidNotTakeOver(id(2)));
    assert!(failed.as_ref().is_err_and(OrderError::may_have_effect), "it may campaign late");
    let mut transfer = PendingTransfer::default();
    for (next, end) in [(2, Ok(id(2))), (3, Ok(id(3))), (1, failed)] {
        let (answer, mut answered) = oneshot::channel();
        transfer.register(answer);
        // The event of the node's own election may still be waiting when the transfer begins.
        let started = Event::TransferStarted { to: id(2) };
        for event in [led_by(1, Some(1)), started, led_by(2, None)] {
            transfer.on_event(id(1), &event);
            assert!(answered.try_recv().is_err(), "answered at {event:?}");
        }
        transfer.on_event(id(1), &led_by(3, Some(next)));
        assert_eq!(answered.try_recv(), Ok(end));
    }
}

/// The entries are on the disk until then.
#[tokio::test(start_paused = true)]
async fn log_purge_retries_until_disk_has_space() {
    let inbox = Inbox::new();
    let admin_requests = AdminSender::new(Arc::clone(&inbox));
    for (answers, pauses, end) in
        [(&[false, true][..], 2, Ok(())), (&[false][..], 1, Err(OrderError::Timeout))]
    {
        let driver = async {
            for done in answers {
                let AdminRequest::PurgeLog(answer) = inbox.next_admin_request().await else {
                    panic!("no order")
                };
                answer.send(Ok(*done)).unwrap();
            }
        };
        let deadline = Instant::now() + pauses * FORGET_PAUSE;
        assert_eq!(tokio::join!(admin_requests.purge_log(deadline), driver).0, end);
    }
}

#[tokio::test]
async fn invalid_address_is_rejected_before_queueing() {
    let inbox = Inbox::new();
    let admin_requests = AdminSender::new(Arc::clone(&inbox));
    let deadline = Instant::now() + Duration::from_mins(1);
    let metadata = String::new();
    for (address, metadata) in [("no port", metadata), ("there:1", "two\nlines".to_owned())] {
        let address = address.to_owned();
        let add = MembershipEdit::AddLearner { id: id(4), address: address.clone(), metadata };
        let end = admin_requests.execute(&LeaderRequest::Change(add), deadline).await;
        assert_eq!(end, Err(OrderError::BadAddress(address)));
    }
    assert!(!inbox.has_admin_requests());
}
