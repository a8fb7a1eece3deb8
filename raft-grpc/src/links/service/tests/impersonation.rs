//! Callers with a valid certificate that claim to be another node are refused.

use std::net::TcpListener;

use test_certificates::{Authority, VALID};

use super::*;
use crate::api::node::testing::Count;
use crate::config::security::Security;
use crate::{NodeConfig, PeerSecurity, RaftHandle, TlsFiles};

/// Node 1 of the cluster `test`. Its certificate is valid in the cluster `another` too.
struct Setup {
    node: RaftHandle<Count>,
    authority: Authority,
    dir: tempfile::TempDir,
}

impl Setup {
    async fn start() -> Self {
        let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ours"));
        let names = ["n1.test.raft.internal", "n1.another.raft.internal"];
        let files = tls_files(authority.write(dir.path(), "n1", &names, VALID));
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let peers = (1..=3).map(|number| (id(number), format!("localhost:{number}"))).collect();
        let listen = listener.local_addr().unwrap();
        let mut config = NodeConfig::new("test", id(1), dir.path().join("data"), listen, peers);
        config.security = PeerSecurity::Tls(files);
        let (node, _task) = crate::start_on(listener, config, Count(0)).await.unwrap();
        Self { node, authority, dir }
    }

    async fn connect_as(&self, cluster: &str, node: u64, name: &str) -> RaftClient<Channel> {
        let files = tls_files(self.authority.write(self.dir.path(), "liar", &[name], VALID));
        let mut who = test_identity(cluster, node, &[1, 2, 3], 0);
        who.security = Security::with_files(cluster, id(node), files);
        let address = self.node.local_addr().to_string();
        who.book.merge(vec![wire::Member { node: 1, address, version: 1, ..Default::default() }]);
        connect(&who, id(1), 0).await.unwrap()
    }

    /// Sends `hello` to each of the three methods, over a connection with a certificate for `name`,
    /// which is the name of `node` in `cluster`. Returns how each call ends.
    async fn call_all_rpcs(
        &self,
        cluster: &str,
        node: u64,
        name: &str,
        hello: &wire::Hello,
    ) -> [Result<(), Status>; 3] {
        let mut client = self.connect_as(cluster, node, name).await;
        let first = Forward::Hello(hello.clone());
        let first = tokio_stream::once(wire::ForwardRequest { content: Some(first) });
        let forward = async {
            let mut replies = client.forward(first).await?.into_inner();
            while replies.message().await?.is_some() {}
            Ok(())
        };
        let forward = forward.await;
        let nonsense = Peer::Hello(hello.clone());
        // An accepted caller is disconnected for sending a second `Hello`.
        let peer = send_until_closed(&mut client, vec![Peer::Hello(hello.clone()), nonsense]).await;
        let peer = peer.or_else(|end| match end.message() {
            "expected a frame of messages" => Ok(()),
            _ => Err(end),
        });
        let order = wire::OrderRequest {
            as_of: None,
            hello: Some(hello.clone()),
            timeout_ms: 10,
            order: Some(wire::order_request::Order::Promote(2)),
            group: 0,
        };
        // The result of the request does not matter here.
        let order = client.order(order).await.map(|_| ());
        [forward, peer, order]
    }
}

fn tls_files([ca, certificate, key]: [std::path::PathBuf; 3]) -> TlsFiles {
    TlsFiles { ca, certificate, key }
}

/// The `Hello` of node 2 for node 1, with an address of node 2.
fn hello() -> wire::Hello {
    let two = test_identity("test", 2, &[1, 2, 3], 0);
    let address = "elsewhere:2".to_owned();
    let elsewhere = wire::Member { node: 2, address, version: 7, ..Default::default() };
    wire::Hello { members: vec![elsewhere], ..two.hello_message(id(1)) }
}

#[tokio::test]
async fn hello_not_matching_certificate_is_unauthenticated() {
    let setup = Setup::start().await;
    let before = setup.node.addresses();
    // With the certificate of node 3, and with that of node 2 of another cluster of the same
    // authority.
    for (cluster, node, name) in
        [("test", 3, "n3.test.raft.internal"), ("another", 2, "n2.another.raft.internal")]
    {
        for end in setup.call_all_rpcs(cluster, node, name, &hello()).await {
            let end = end.unwrap_err();
            assert_eq!(end.code(), Code::Unauthenticated, "{end}");
            let words = format!("names {name}, not n2.test.raft.internal");
            assert!(end.message().contains(&words), "{end}");
        }
    }
    // A `Hello` without a node id is refused too.
    let nobody = wire::Hello { from: 0, ..hello() };
    for end in setup.call_all_rpcs("test", 3, "n3.test.raft.internal", &nobody).await {
        assert_eq!(end.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(setup.node.addresses(), before, "it has learned nothing from them");
    // The real node 2 is accepted.
    for end in setup.call_all_rpcs("test", 2, "n2.test.raft.internal", &hello()).await {
        end.unwrap();
    }
    assert_eq!(setup.node.addresses()[&id(2)].0, "elsewhere:2");
    setup.node.shutdown().await;
}

#[tokio::test]
async fn non_member_with_valid_certificate_is_refused() {
    let setup = Setup::start().await;
    let nine = test_identity("test", 9, &[1, 2, 3], 0).hello_message(id(1));
    for end in setup.call_all_rpcs("test", 9, "n9.test.raft.internal", &nine).await {
        let end = end.unwrap_err();
        assert_eq!(end.code(), Code::PermissionDenied, "{end}");
        assert!(end.message().contains("n9 is not one of the other members"), "{end}");
    }
    setup.node.shutdown().await;
}

fn inquiry(from: u64) -> wire::InquiryRequest {
    wire::InquiryRequest { cluster: "test".into(), from, to: 1, groups: vec![0, 1] }
}

#[tokio::test]
async fn inquiry_needs_certificate_but_no_membership() {
    let setup = Setup::start().await;
    let mut client = setup.connect_as("test", 9, "n9.test.raft.internal").await;
    assert_eq!(client.inquire(inquiry(2)).await.unwrap_err().code(), Code::Unauthenticated);
    let too_many = wire::InquiryRequest { groups: vec![0; 5000], ..inquiry(9) };
    assert_eq!(client.inquire(too_many).await.unwrap_err().code(), Code::InvalidArgument);
    let told = client.inquire(inquiry(9)).await.unwrap().into_inner().groups;
    let told: Vec<_> = told.iter().map(|it| (it.group, it.state())).collect();
    assert_eq!(told, [(0, wire::inquiry_reply::State::Founding)]);
    setup.node.shutdown().await;
}

#[tokio::test]
async fn mounted_service_with_tls_needs_peer_certificate() {
    use rustls::pki_types::{CertificateDer, pem::PemObject as _};
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new("ours"));
    let peers = (1..=3).map(|number| (id(number), format!("localhost:{number}"))).collect();
    let mut config =
        NodeConfig::new("test", id(1), dir.path().join("data"), ([127, 0, 0, 1], 1).into(), peers);
    config.security = PeerSecurity::Tls(tls_files(authority.write(
        dir.path(),
        "n1",
        &["n1.test.raft.internal"],
        VALID,
    )));
    let service = crate::RaftService::default();
    let inquire = async |name: Option<&str>| {
        let mut request = Request::new(inquiry(2));
        if let Some(name) = name {
            let der = CertificateDer::from_pem_slice(authority.sign(&[name], VALID).0.as_bytes())
                .unwrap();
            request.extensions_mut().insert(crate::PeerCertificate::from_der(&der));
        }
        RaftClient::new(service.clone()).inquire(request).await.map(drop).map_err(|it| it.code())
    };
    assert_eq!(inquire(None).await, Err(Code::Unavailable));
    let (node, _task) =
        crate::start_with(crate::NodeIo::default().mounted(&service), config, Count(0))
            .await
            .unwrap();
    assert_eq!(inquire(None).await, Err(Code::Unauthenticated));
    assert_eq!(inquire(Some("n3.test.raft.internal")).await, Err(Code::Unauthenticated));
    assert_eq!(inquire(Some("n2.test.raft.internal")).await, Ok(()));
    node.shutdown().await;
    assert_eq!(inquire(Some("n2.test.raft.internal")).await, Err(Code::Unavailable));
}
