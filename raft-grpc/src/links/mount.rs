//! The Raft service on a server of the program.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use raft_env::sync::lock;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, StdError, http};
use tonic::server::NamedService;
use tonic::transport::server::TcpConnectInfo;
use tower_service::Service as Call;

use crate::config::security::CertificateNames;
use crate::links::connect::MESSAGE_BYTES_MAX;
use crate::links::service::PeerService;
use crate::links::simulated_date::with_simulated_date;
use crate::links::transport::Remote;
use crate::links::wire::raft_server::RaftServer;

/// The gRPC service between the nodes, to mount on a tonic or axum server of your own, beside your
/// own routes. Give it to a node with [`NodeIo::mounted`](crate::NodeIo::mounted). It answers
/// `UNAVAILABLE` while no node runs on it. Clones are the same service.
///
/// [The guide](crate::guide#your-own-server-network-or-disk) has an example with axum.
/// With tonic, it is `Server::builder().add_service(raft)`. The server must speak HTTP/2, set
/// `TCP_NODELAY`, and put no limit on the time or the length of these requests.
///
/// A link carries at most one HTTP/2 window in each round trip, so for distant peers set the
/// windows of streams and connections to 32 MiB. Any caller can then make the server buffer 32 MiB.
/// [`PeerLink::stalled`](crate::PeerLink::stalled) is never set for a mounted peer.
///
/// [`Host`](crate::Host)s notice by themselves that a peer has lost its power. For a node of
/// [`start_with`](crate::start_with), **the server must send keepalives**, or the peer's next process
/// is refused for as long as the old connections seem open. With tonic, set
/// `http2_keepalive_interval` to one second, and `http2_keepalive_timeout` to three.
///
/// With [`PeerSecurity::Tls`](crate::PeerSecurity::Tls), the server terminates TLS with the node's
/// certificate, and adds a [`PeerCertificate`] to each request. Requests without one are refused.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RaftService {
    server: Arc<Mutex<Option<RaftServer<PeerService>>>>,
}

/// A request extension for a [`RaftService`]: the client certificate of the connection, which the
/// server has verified against the cluster's authority.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PeerCertificate(Arc<CertificateNames>);

impl PeerCertificate {
    /// Takes the names from the first certificate of the client's chain. Verifies nothing.
    #[must_use]
    pub fn from_der(certificate: &[u8]) -> Self {
        Self(Arc::new(CertificateNames::from_certificate(&certificate.into())))
    }
}

impl RaftService {
    /// The paths of the service, as a route of axum.
    pub const ROUTE: &str = "/raft.v1.Raft/{method}";

    pub(crate) fn attach(&self, service: PeerService) {
        let server = RaftServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
        *lock(&self.server) = Some(server);
    }

    pub(crate) fn detach(&self) {
        *lock(&self.server) = None;
    }
}

impl NamedService for RaftService {
    const NAME: &'static str = RaftServer::<PeerService>::NAME;
}

impl<B> Call<http::Request<B>> for RaftService
where
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let Some(mut server) = lock(&self.server).clone() else {
            let refusal = async { Ok(Status::unavailable("no node runs here").into_http()) };
            return with_simulated_date(Box::pin(refusal));
        };
        let mut request = request.map(Body::new);
        let extensions = request.extensions_mut();
        let address = extensions.get().and_then(TcpConnectInfo::remote_addr);
        let names = extensions.get().map(|PeerCertificate(names)| Arc::clone(names));
        // This service does not see the bytes of the connection arrive. So it cannot note their
        // arrival (`has_read`), or limit them until the caller is admitted (`allowance`).
        extensions.insert(Remote { address, names, has_read: None, allowance: None });
        with_simulated_date(server.call(request))
    }
}
