//! A member that breaks the protocol is disconnected with a reason.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId, Term};
use raft_wal::sim::SimDisk;
use tokio_stream::StreamExt as _;
use tonic::Code;
use tonic::transport::Channel;

use super::*;
use crate::api::node::testing::start_on_disk;
use crate::error::NotApplied;
use crate::fuzz::test_identity;
use crate::inbox::pending::ProposalFailure;
use crate::links::connect::connect;
use crate::links::convert::answer_from_wire;
use crate::links::wire::forward_request::Content as Forward;
use crate::links::wire::peer_request::Content as Peer;
use crate::links::wire::raft_client::RaftClient;

mod impersonation;

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

/// A running node 1 of three, a connection to it, and the identity of node 2.
struct Setup {
    node: crate::RaftHandle<crate::api::node::testing::Count>,
    client: RaftClient<Channel>,
    identity: LocalNode,
}

async fn setup() -> Setup {
    let peers = (1..=3).map(|number| (id(number), format!("localhost:{number}")));
    let peers: BTreeMap<_, _> = peers.collect();
    let (node, _task) = start_on_disk(&SimDisk::new(1), peers).await;
    let SocketAddr::V4(address) = node.local_addr() else { panic!("it listens on 127.0.0.1") };
    let identity = test_identity("test", 2, &[1, 2, 3], 0);
    let address = address.to_string();
    identity.book.merge(vec![wire::Member { node: 1, address, version: 1, ..Default::default() }]);
    let client = connect(&identity, id(1), 0).await.unwrap();
    Setup { node, client, identity }
}

/// Sends these requests on a stream, and returns how the stream ends.
async fn send_until_closed(
    client: &mut RaftClient<Channel>,
    requests: Vec<Peer>,
) -> Result<(), Status> {
    let requests = requests.into_iter().map(|content| {
        let content = Some(content);
        wire::PeerRequest { content }
    });
    // The request stream stays open, so that only the node can end it.
    let (keep_open, open) = mpsc::channel(1);
    let requests = tokio_stream::iter(requests).chain(ReceiverStream::new(open));
    let mut request = Request::new(requests);
    request.metadata_mut().insert(RECEIPTS, 1.into());
    let mut replies = client.peer(request).await?.into_inner();
    let end = async {
        while replies.message().await?.is_some() {}
        Ok(())
    };
    let end = tokio::time::timeout(Duration::from_secs(30), end).await.expect("it is ended");
    drop(keep_open);
    end
}

fn read_index_request(from: u64, to: u64) -> wire::Envelope {
    let ticket = raft_core::RequestId { boot_id: 1, number: 1 };
    let message = raft_core::Message::ReadIndex { ticket, lease: false };
    let (group, term) = (raft_core::GroupId(0), Term(0));
    let disk_epoch = raft_core::DiskEpoch(0);
    Envelope { group, from: id(from), to: id(to), term, disk_epoch, message }.into()
}

fn frame_request(envelopes: Vec<wire::Envelope>) -> Peer {
    Peer::Frame(wire::Frame { envelopes, ..wire::Frame::default() })
}

#[tokio::test]
async fn caller_of_release_0_2_0_is_refused_and_of_0_3_0_gets_its_header() {
    let Setup { node, mut client, identity } = setup().await;
    let hello_up_to = |protocol_version| {
        let own = identity.hello_message(id(1));
        let hello = wire::Hello { oldest_protocol_version: 1, protocol_version, ..own };
        tokio_stream::once(wire::PeerRequest { content: Some(Peer::Hello(hello)) })
    };

    let end = client.peer(hello_up_to(1)).await.unwrap_err();
    assert!(end.message().contains("upgrade one version at a time"), "{end}");

    let accepted = client.peer(hello_up_to(2)).await.unwrap();
    assert!(accepted.metadata().contains_key("raft-receipts"));
    node.shutdown().await;
}

#[tokio::test]
async fn protocol_violation_closes_message_stream() {
    let Setup { node, mut client, identity } = setup().await;
    let hello = || Peer::Hello(identity.hello_message(id(1)));
    let mut other_version = identity.hello_message(id(1));
    (other_version.oldest_protocol_version, other_version.protocol_version) = (99, 99);
    let empty = wire::Envelope::default();
    let cases = [
        (vec![frame_request(vec![])], Code::InvalidArgument, "it did not say who it is"),
        (vec![Peer::Hello(other_version)], Code::Unimplemented, "versions 99 to 99"),
        (vec![Peer::Hello(identity.hello_message(id(3)))], Code::FailedPrecondition, "not of n3"),
        (vec![hello(), hello()], Code::InvalidArgument, "expected a frame"),
        (
            vec![hello(), frame_request(vec![read_index_request(3, 1)])],
            Code::InvalidArgument,
            "from n3 to n1",
        ),
        (
            vec![hello(), frame_request(vec![read_index_request(2, 3)])],
            Code::InvalidArgument,
            "from n2 to n3",
        ),
        (vec![hello(), frame_request(vec![empty])], Code::InvalidArgument, "malformed message"),
    ];
    for (requests, code, reason) in cases {
        let end = send_until_closed(&mut client, requests).await.unwrap_err();
        assert_eq!(end.code(), code, "{end}");
        assert!(end.message().contains(reason), "{end}");
    }
    let huge = wire::Entry {
        payload: Some(wire::entry::Payload::Command(vec![0; 5 << 20].into())),
        ..Default::default()
    };
    let append = wire::AppendEntries { entries: vec![huge], ..Default::default() };
    let mut envelope = read_index_request(2, 1);
    envelope.message = Some(wire::envelope::Message::AppendEntries(append));
    let end = send_until_closed(&mut client, vec![hello(), frame_request(vec![envelope])])
        .await
        .unwrap_err();
    assert_eq!(end.code(), Code::OutOfRange, "{end}");
    assert_eq!(node.status().raft.commit, LogIndex(0), "nothing has happened");
    node.shutdown().await;
}

/// Timestamps of entries follow the clocks of the other nodes, not only the node's own.
#[tokio::test]
async fn peer_timestamp_updates_cluster_time_and_status() {
    let Setup { node, mut client, identity } = setup().await;
    let clock_ms = node.time().0 - 3_600_000;
    let frame = Peer::Frame(wire::Frame { clock_ms, ..wire::Frame::default() });
    let requests = vec![
        Peer::Hello(identity.hello_message(id(1))),
        frame,
        Peer::Hello(identity.hello_message(id(1))),
    ];
    send_until_closed(&mut client, requests).await.unwrap_err();
    assert!((clock_ms..clock_ms + 60_000).contains(&node.time().0));
    let told = async {
        while node.status().peers[0].clock_ahead_seconds.is_none() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), told).await.expect("it is published");
    let ahead = node.status().peers[0].clock_ahead_seconds;
    assert!(ahead.is_some_and(|ahead| (-3660..=-3600).contains(&ahead)), "{ahead:?}");
    node.shutdown().await;
}

#[tokio::test]
async fn stream_without_hello_times_out() {
    let Setup { node, mut client, .. } = setup().await;
    let end = send_until_closed(&mut client, vec![]).await.unwrap_err();
    assert_eq!(end.code(), Code::InvalidArgument, "{end}");
    node.shutdown().await;
}

#[tokio::test]
async fn non_leader_answers_each_forwarded_proposal() {
    let Setup { node, mut client, identity } = setup().await;
    let proposal = |id, bytes| {
        let command = Bytes::from(vec![0; bytes]);
        wire::Proposal { id, command, group: 0 }
    };
    let proposals = vec![proposal(7, 1), proposal(8, 2 << 20), proposal(9, 3)];
    let requests = [
        Forward::Hello(identity.hello_message(id(1))),
        Forward::Proposals(wire::Proposals { proposals, groups: Vec::new() }),
    ];
    let requests = requests.map(|content| {
        let content = Some(content);
        wire::ForwardRequest { content }
    });
    let (_keep_open, open) = mpsc::channel(1);
    let requests = tokio_stream::iter(requests).chain(ReceiverStream::new(open));
    let mut replies = client.forward(requests).await.unwrap().into_inner();
    let mut answers = BTreeMap::new();
    while answers.len() < 3 {
        let reply = replies.message().await.unwrap().expect("it stays open");
        if let Some(wire::forward_reply::Content::Answers(frame)) = reply.content {
            let frame = frame.answers.into_iter();
            answers.extend(frame.map(|answer| (answer.id, answer_from_wire(answer.outcome))));
        }
    }
    let not_leader = Err(ProposalFailure::NotLeader { hint: None });
    let (bytes, max) = (2 << 20, 1 << 20);
    let too_large = Err(NotApplied::TooLarge { bytes, max }.into());
    assert_eq!(answers, [(7, not_leader.clone()), (8, too_large), (9, not_leader)].into());
    node.shutdown().await;
}

#[tokio::test]
async fn admin_rpc_rejects_non_members_and_malformed_requests() {
    use wire::order_request::Order;
    let Setup { node, mut client, identity } = setup().await;
    let remove = |id| Some(Order::RemoveMember(id));
    let hello = || Some(identity.hello_message(id(1)));
    let stranger = test_identity("test", 9, &[1, 2, 3, 9], 0);
    for (hello, order, code, reason) in [
        (None, remove(3), Code::InvalidArgument, "it did not say who it is"),
        (
            Some(stranger.hello_message(id(1))),
            remove(3),
            Code::PermissionDenied,
            "n9 is not one of",
        ),
        (hello(), None, Code::InvalidArgument, "malformed order"),
        (hello(), remove(0), Code::InvalidArgument, "malformed order"),
    ] {
        let request = wire::OrderRequest { hello, timeout_ms: 1000, order, group: 0, as_of: None };
        let end = client.order(request).await.unwrap_err();
        assert_eq!(end.code(), code, "{end}");
        assert!(end.message().contains(reason), "{end}");
    }
    let (hello, order) = (hello(), remove(3));
    let request = wire::OrderRequest { hello, timeout_ms: 1000, order, group: 0, as_of: None };
    let reply = client.order(request).await.unwrap().into_inner();
    identity.check_welcome(reply.welcome, id(1)).unwrap();
    let end = crate::links::convert::admin_outcome_from_wire(reply.outcome);
    assert_eq!(end, Err(crate::OrderError::NotLeader { leader: None }), "it does not lead");
    node.shutdown().await;
}

/// No server ends this stream, as after a power loss of the peer.
#[tokio::test]
async fn mounted_host_admits_next_process_of_silent_peer() {
    let (service, peers) =
        (crate::RaftService::default(), (1..=3).map(|it| (id(it), format!("localhost:{it}"))));
    let config =
        crate::api::node::testing::config(id(1), ([127, 0, 0, 1], 1).into(), peers.collect());
    let io = crate::NodeIo::default().mounted(&service).disk(Arc::new(SimDisk::new(1)));
    let host = crate::Host::start_with(io, config).await.unwrap();
    let _group = host.start_group(GroupId(0), crate::api::node::testing::Count(0)).await.unwrap();
    let open = async |process: &LocalNode, contents: Vec<Peer>| {
        let contents = [Peer::Hello(process.hello_message(id(1)))].into_iter().chain(contents);
        let requests =
            tokio_stream::iter(contents.map(|it| wire::PeerRequest { content: Some(it) }));
        let mut request = Request::new(requests.chain(tokio_stream::pending()));
        request.metadata_mut().insert(RECEIPTS, 1.into());
        RaftClient::new(service.clone()).peer(request).await.map(Response::into_inner)
    };
    let end = async |replies: &mut tonic::Streaming<wire::PeerReply>| {
        while replies.message().await.map_err(|status| status.code())?.is_some() {}
        Ok(())
    };
    let [old, new] = [(); 2].map(|()| test_identity("test", 2, &[1, 2, 3], 0));
    let keepalive = || vec![Peer::Frame(wire::Frame::default())];
    let mut urgent = open(&old, keepalive()).await.unwrap();
    let mut entries = open(&old, Vec::new()).await.unwrap();
    assert!(open(&new, Vec::new()).await.is_err());
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut reconnected = open(&old, keepalive()).await.unwrap();
    assert_eq!(end(&mut urgent).await, Err(Code::DeadlineExceeded));
    assert!(open(&new, Vec::new()).await.is_err(), "the old process has a later stream");
    assert_eq!(end(&mut reconnected).await, Err(Code::DeadlineExceeded));
    tokio::time::resume();
    let _admitted = open(&new, Vec::new()).await.unwrap();
    assert_eq!(end(&mut entries).await, Ok(()));
    host.shutdown().await;
}
