//! Connections between nodes, plaintext or TLS, and the identity of the other side.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use raft_core::NodeId;
use raft_env::net::{Network, Stream, connect_any};
use raft_env::resolver::Resolver;
use rustls::PeerIncompatible;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tonic::transport::Uri;
use tower_service::Service;

use crate::config::security::{CertificateNames, Credentials, Security};
use crate::links::allowance::Allowance;

/// The time limit for the TLS handshake of an accepted connection.
pub(crate) const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The first byte of a TLS record tells its type. These are the types for a handshake and an alert.
const TLS_HANDSHAKE: u8 = 0x16;
const TLS_ALERT: u8 = 0x15;

/// A plaintext or TLS connection to another node.
#[derive(Debug)]
pub(crate) enum Transport {
    Plain(Stream),
    Tls(Box<TlsStream<Stream>>),
}

/// What is known about the caller of an accepted connection. Less is known if the service is
/// *mounted*: it runs on a gRPC server of the application, which accepts the connections itself.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    /// A mounted service may not learn the address.
    pub(crate) address: Option<SocketAddr>,
    /// The names in the caller's certificate; `None` on a plaintext connection.
    pub(crate) names: Option<Arc<CertificateNames>>,
    /// Set whenever bytes arrive, so that [receipts](crate::links::receipts) can tell the caller
    /// so. `None` for a mounted service.
    pub(crate) has_read: Option<Arc<AtomicBool>>,
    /// Limits the bytes that the caller may send before the handshake. `None` for a mounted
    /// service.
    pub(crate) allowance: Option<Arc<Allowance>>,
}

impl Remote {
    /// The connection on which a request arrived.
    pub(crate) fn from_request<T>(request: &tonic::Request<T>) -> Option<Self> {
        request.extensions().get().cloned()
    }
}

/// Accepts a TLS connection whose caller has a valid certificate.
pub(crate) async fn accept_tls(
    stream: Stream,
    credentials: &Credentials,
) -> Result<(Transport, CertificateNames), String> {
    let acceptor = TlsAcceptor::from(Arc::clone(&credentials.server));
    let accepted = tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await;
    let accepted = accepted.map_err(|_| "no TLS handshake in time".to_owned())?;
    let stream = TlsStream::from(accepted.map_err(|error| describe_tls_error(&error))?);
    let names = peer_certificate_names(&stream);
    Ok((Transport::Tls(Box::new(stream)), names))
}

fn peer_certificate_names(stream: &TlsStream<Stream>) -> CertificateNames {
    let (_socket, session) = stream.get_ref();
    let leaf = session.peer_certificates().and_then(<[_]>::first);
    leaf.map_or_default(CertificateNames::from_certificate)
}

/// Describes why a handshake failed, in plain words for common mistakes.
fn describe_tls_error(error: &io::Error) -> String {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    match cause {
        Some(rustls::Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired,
        )) => "it does not speak TLS 1.3".to_owned(),
        Some(rustls::Error::InvalidMessage(_)) => {
            "it does not speak TLS, as this node does; was it started without?".to_owned()
        }
        _ if error.kind() == io::ErrorKind::UnexpectedEof => {
            "it closed the connection instead of speaking TLS; was it started without?".to_owned()
        }
        Some(cause) => cause.to_string(),
        None => error.to_string(),
    }
}

/// Whether a connection that begins with this byte uses TLS. Plaintext HTTP/2 never begins so: a
/// client begins with `P`, and a server with the high byte of a short frame's length.
pub(crate) fn is_tls_first_byte(first: u8) -> bool {
    first == TLS_HANDSHAKE || first == TLS_ALERT
}

/// Opens connections to one node.
#[derive(Clone)]
pub(crate) struct PeerConnector {
    http: HttpConnector<Resolver>,
    /// A network to use instead of TCP, such as a simulated one.
    network: Option<Arc<dyn Network>>,
    resolver: Resolver,
    connect_timeout: Duration,
    tls: Option<TlsTarget>,
}

/// The certificate name and the credentials for a TLS connection to one node.
#[derive(Clone)]
struct TlsTarget {
    name: String,
    credentials: Arc<Credentials>,
}

impl PeerConnector {
    /// Creates a connector to `peer`. With TLS it connects to no other node.
    pub(crate) fn new(
        security: &Security,
        resolver: Resolver,
        network: Option<Arc<dyn Network>>,
        peer: NodeId,
        connect_timeout: Duration,
    ) -> Self {
        let mut http = HttpConnector::new_with_resolver(resolver.clone());
        http.set_nodelay(true);
        http.set_connect_timeout(Some(connect_timeout));
        let tls = match security {
            Security::Plaintext => None,
            Security::Tls(rotation) => {
                Some(TlsTarget { name: rotation.dns_name(peer), credentials: rotation.current() })
            }
        };
        Self { http, network, resolver, connect_timeout, tls }
    }

    async fn dial(&mut self, uri: Uri) -> Result<Stream, tonic::codegen::StdError> {
        let Some(network) = &self.network else {
            return Ok(self.http.call(uri).await?.into_inner().into());
        };
        let hosts = self.resolver.resolve(uri.host().unwrap_or_default()).await?;
        let port = uri.port_u16().unwrap_or(80);
        Ok(connect_any(&**network, &hosts, port, self.connect_timeout).await?)
    }
}

impl TlsTarget {
    async fn connect(self, stream: Stream) -> io::Result<Transport> {
        let Self { name, credentials } = self;
        let server = ServerName::try_from(name.clone()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&credentials.client));
        let connected = connector.connect(server, stream).await;
        let stream = TlsStream::from(
            connected.map_err(|error| io::Error::new(error.kind(), describe_tls_error(&error)))?,
        );
        // The TLS library checked the name, but would also accept a wildcard.
        let names = peer_certificate_names(&stream);
        if !names.contains(&name) {
            let why = format!("its certificate names {names}, and must name {name}");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Ok(Transport::Tls(Box::new(stream)))
    }
}

impl Service<Uri> for PeerConnector {
    type Response = TokioIo<OutgoingConnection>;
    type Error = tonic::codegen::StdError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.http.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let mut this = self.clone();
        Box::pin(async move {
            let stream = this.dial(uri).await?;
            let must_check_first_byte = this.tls.is_none();
            let transport = match this.tls {
                None => Transport::Plain(stream),
                Some(tls) => tls.connect(stream).await?,
            };
            Ok(TokioIo::new(OutgoingConnection { transport, must_check_first_byte }))
        })
    }
}

/// A connection that this node has opened. On a plaintext connection, the first byte that arrives
/// is checked, because it shows whether the other side uses TLS. HTTP/2 would report that mistake
/// only as a frame of the wrong size.
#[derive(Debug)]
pub(crate) struct OutgoingConnection {
    transport: Transport,
    must_check_first_byte: bool,
}

impl AsyncRead for OutgoingConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.transport).poll_read(cx, buffer);
        if this.must_check_first_byte
            && let Some(&first) = buffer.filled().get(before)
        {
            this.must_check_first_byte = false;
            if is_tls_first_byte(first) {
                let why = "it speaks TLS, and this node was started without";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
            }
        }
        read
    }
}

impl AsyncWrite for OutgoingConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().transport).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().transport).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().transport).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().transport).poll_shutdown(cx)
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buffer).map_err(|error| {
                // A killed process does not close TLS properly, and the message of rustls about
                // that is long.
                match error.kind() {
                    io::ErrorKind::UnexpectedEof => {
                        io::Error::new(error.kind(), "it closed the connection")
                    }
                    _ => error,
                }
            }),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use test_certificates::{Authority, VALID};

    const NAME: &str = "n1.prod.raft.internal";

    /// Starts a server whose certificate has these names, and which requests no client certificate.
    async fn spawn_tls_server(authority: &Authority, names: &[&str]) -> SocketAddr {
        let (certificate, key) = authority.sign(names, VALID);
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .unwrap();
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let _ = TlsAcceptor::from(Arc::new(config)).accept(stream).await;
        });
        address
    }

    #[tokio::test]
    async fn server_certificate_needs_exact_node_name() {
        let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
        let dir = tempfile::tempdir().unwrap();
        let [ca, certificate, key] =
            ours.write(dir.path(), "n2", &["n2.prod.raft.internal"], VALID);
        let (files, two) = (crate::TlsFiles { ca, certificate, key }, NodeId::new(2).unwrap());
        let credentials = Security::with_files("prod", two, files).credentials().unwrap();
        for (authority, names, refusal) in [
            (&ours, &[NAME][..], None),
            (&ours, &["other", NAME], None),
            (&ours, &["n3.prod.raft.internal"], Some("not valid for name")),
            (&ours, &["n1.test.raft.internal"], Some("not valid for name")),
            (&ours, &["*.prod.raft.internal"], Some("its certificate names *.prod")),
            (&theirs, &[NAME], Some("UnknownIssuer")),
        ] {
            let stream =
                TcpStream::connect(spawn_tls_server(authority, names).await).await.unwrap().into();
            let to = TlsTarget { name: NAME.into(), credentials: Arc::clone(&credentials) };
            let refused = to.connect(stream).await.map(|_| ()).map_err(|error| error.to_string());
            match (&refused, refusal) {
                (Ok(()), None) => {}
                (Err(why), Some(words)) if why.contains(words) => {}
                _ => panic!("{names:?}: {refused:?}"),
            }
        }
    }
}
