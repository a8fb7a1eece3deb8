//! The standard gRPC services on the Raft port: health and reflection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use node_tests::logs::count_lines_with;
use node_tests::real::{Cluster, wait_for};
use raft_grpc::{PeerSecurity, TlsFiles};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use test_certificates::{Authority, VALID};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::codegen::{BoxFuture, Context, Poll, Service};
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

async fn connect(cluster: &Cluster) -> Channel {
    let address = format!("http://{}", cluster.configs[0].listen);
    let endpoint = Endpoint::from_shared(address).expect("an address");
    endpoint.connect().await.expect("it listens")
}

fn health_request(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.to_owned() }
}

async fn check_health(channel: &Channel, service: &str) -> Result<ServingStatus, Status> {
    let answer = HealthClient::new(channel.clone()).check(health_request(service)).await?;
    Ok(answer.into_inner().status())
}

#[test]
fn health_reports_drain_and_watchers_do_not_delay_shutdown() {
    // A node that waits for its watchers is slow each time, and one on a busy machine only at times.
    let is_quick = || shut_down_beside_watchers() < Duration::from_millis(900);
    assert!((0..10).any(|_| is_quick()), "it waits for somebody");
}

/// Returns how long the shutdown took.
fn shut_down_beside_watchers() -> Duration {
    let mut cluster = Cluster::start_new(1);
    cluster.propose(1, 1).expect("it runs");
    let node = cluster.take_node(1);
    cluster.block_on(async {
        let channel = connect(&cluster).await;
        assert_eq!(check_health(&channel, "").await.expect("an answer"), ServingStatus::Serving);
        let raft = check_health(&channel, "raft.v1.Raft").await.expect("an answer");
        assert_eq!(raft, ServingStatus::Serving);
        let unknown = check_health(&channel, "raft.v1.Other").await.expect_err("it is not there");
        assert_eq!(unknown.code(), Code::NotFound);

        let watched =
            HealthClient::new(channel.clone()).watch(health_request("raft.v1.Raft")).await;
        let mut watched = watched.expect("it can be watched").into_inner();
        let first = watched.message().await.expect("it goes on").expect("a status");
        assert_eq!(first.status(), ServingStatus::Serving);
        // A client that keeps its stream open without further requests.
        let (requests, asked) = tokio::sync::mpsc::channel(1);
        requests
            .send(reflection_request(MessageRequest::ListServices(String::new())))
            .await
            .expect("room");
        let asked = tokio_stream::wrappers::ReceiverStream::new(asked);
        let answers = ServerReflectionClient::new(channel).server_reflection_info(asked).await;
        let mut answers = answers.expect("it is there").into_inner();
        answers.message().await.expect("it goes on").expect("an answer");

        let begin = Instant::now();
        node.handle.shutdown().await;
        let took = begin.elapsed();
        let last = watched.message().await.expect("it goes on").expect("a status");
        assert_eq!(last.status(), ServingStatus::NotServing);
        assert!(watched.message().await.expect("a good end").is_none());
        assert!(answers.message().await.expect("a good end").is_none());
        took
    })
}

#[test]
#[ignore = "slow: left to the gate"]
fn stranger_that_sends_megabytes_and_reads_nothing_is_disconnected() {
    let cluster = Cluster::start_new(1);
    let sent = cluster.block_on(async {
        let request = reflection_request(MessageRequest::ListServices("x".repeat(4000)));
        let (requests, asked) = tokio::sync::mpsc::channel(1);
        let mut client = ServerReflectionClient::new(connect(&cluster).await);
        let asked = tokio_stream::wrappers::ReceiverStream::new(asked);
        let _unread = client.server_reflection_info(asked).await.expect("it is there");
        let mut sent = 0;
        while sent < 24 << 20 && requests.send(request.clone()).await.is_ok() {
            sent += 4000;
        }
        sent
    });
    assert!(sent > 4_000_000, "the longest hello must fit");
    let line = ["refused a connection", "megabytes without a hello"];
    wait_for("the line", || (count_lines_with(&line) > 0).then_some(()));
    cluster.propose(1, 1).expect("the node goes on");
}

fn reflection_request(about: MessageRequest) -> ServerReflectionRequest {
    ServerReflectionRequest { host: String::new(), message_request: Some(about) }
}

async fn call_reflection(
    channel: &Channel,
    about: MessageRequest,
) -> Result<MessageResponse, Status> {
    let asked = tokio_stream::once(reflection_request(about));
    let answers = ServerReflectionClient::new(channel.clone()).server_reflection_info(asked).await;
    let answer = answers?.into_inner().message().await?;
    answer.and_then(|answer| answer.message_response).ok_or_else(|| Status::unknown("no answer"))
}

#[test]
fn reflection_lists_and_describes_all_services() {
    let cluster = Cluster::start_new(1);
    cluster.block_on(async {
        let channel = connect(&cluster).await;
        let services = call_reflection(&channel, MessageRequest::ListServices(String::new())).await;
        let Ok(MessageResponse::ListServicesResponse(services)) = services else {
            panic!("{services:?}");
        };
        let mut names: Vec<_> = services.service.into_iter().map(|service| service.name).collect();
        names.sort();
        let all = ["grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "raft.v1.Raft"];
        assert_eq!(names, all);
        for name in names {
            let file =
                call_reflection(&channel, MessageRequest::FileContainingSymbol(name.clone())).await;
            let Ok(MessageResponse::FileDescriptorResponse(file)) = file else {
                panic!("{name}: {file:?}");
            };
            assert!(!file.file_descriptor_proto[0].is_empty());
        }
    });
}

#[test]
fn oversized_health_and_reflection_requests_are_rejected() {
    let cluster = Cluster::start_new(1);
    cluster.block_on(async {
        let channel = connect(&cluster).await;
        let long = "x".repeat(5 << 10);
        let refused = check_health(&channel, &long).await.expect_err("it is too long");
        assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
        let refused = call_reflection(&channel, MessageRequest::FileByFilename(long)).await;
        assert!(refused.is_err());
    });
    cluster.propose(1, 1).expect("it goes on");
}

/// A client with a certificate from the cluster's authority.
struct TlsClient(tokio_rustls::TlsConnector);

impl TlsClient {
    fn new(authority: &Authority, name: &str) -> Self {
        let (certificate, key) = authority.sign(&[name], VALID);
        let parse =
            |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let mut roots = rustls::RootCertStore::empty();
        roots.add(parse(&authority.pem())).expect("an authority");
        #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("it is there")
            .with_root_certificates(roots)
            .with_client_auth_cert(
                vec![parse(&certificate)],
                PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key"),
            )
            .expect("they fit together");
        config.alpn_protocols = vec![b"h2".to_vec()];
        Self(Arc::new(config).into())
    }
}

impl Service<Uri> for TlsClient {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = std::io::Error;
    type Future = BoxFuture<Self::Response, std::io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.0.clone();
        Box::pin(async move {
            let authority = uri.authority().expect("an address").as_str().to_owned();
            let node = ServerName::try_from("n1.test.raft.internal").expect("a name");
            let stream = TcpStream::connect(authority).await?;
            Ok(TokioIo::new(connector.connect(node, stream).await?))
        })
    }
}

/// `tls.rs` tests that a client without a certificate is refused.
#[test]
fn health_service_requires_trusted_client_certificate() {
    let authority = Authority::new("ours");
    let mut cluster = Cluster::new(1);
    let names = ["n1.test.raft.internal"];
    let [ca, certificate, key] = authority.write(cluster.dir.path(), "n1", &names, VALID);
    cluster.configs[0].security = PeerSecurity::Tls(TlsFiles { ca, certificate, key });
    cluster.start(1);
    cluster.block_on(async {
        let address = format!("http://{}", cluster.configs[0].listen);
        let endpoint = Endpoint::from_shared(address).expect("an address");
        let watchman = TlsClient::new(&authority, "watchman.test.internal");
        let channel = endpoint.connect_with_connector(watchman).await.expect("it is let in");
        assert_eq!(check_health(&channel, "").await.expect("an answer"), ServingStatus::Serving);
        let stranger = TlsClient::new(&Authority::new("theirs"), "watchman.test.internal");
        assert!(endpoint.connect_with_connector(stranger).await.is_err());
    });
}

/// The Python client and older tools know only this version.
#[test]
fn reflection_v1alpha_lists_raft_service() {
    use tonic_reflection::pb::v1alpha;
    use v1alpha::server_reflection_client::ServerReflectionClient;
    use v1alpha::server_reflection_request::MessageRequest;
    use v1alpha::server_reflection_response::MessageResponse;
    let cluster = Cluster::start_new(1);
    cluster.block_on(async {
        let request = v1alpha::ServerReflectionRequest {
            host: String::new(),
            message_request: Some(MessageRequest::ListServices(String::new())),
        };
        let mut client = ServerReflectionClient::new(connect(&cluster).await);
        let answers = client.server_reflection_info(tokio_stream::once(request)).await;
        let answer = answers.expect("it is there").into_inner().message().await;
        let answer = answer.expect("it goes on").expect("an answer").message_response;
        let Some(MessageResponse::ListServicesResponse(services)) = answer else {
            panic!("no list: {answer:?}");
        };
        assert!(services.service.iter().any(|service| service.name == "raft.v1.Raft"));
    });
}
