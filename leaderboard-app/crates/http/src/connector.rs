//! Connections to nodes and balancers: in plaintext, or with TLS if the address says so. The
//! certificate must then be from a trusted authority, for the host in the address. The balancer and
//! the commands send all requests over these connections.

use std::error::Error;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::Uri;
use http::uri::{PathAndQuery, Scheme};
use hyper_rustls::{DefaultServerNameResolver, MaybeHttpsStream, ResolveServerName as _};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use raft_env::net::{connect_any, network};
use raft_env::resolver::Resolver;
use rustls::CertificateError;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::address::NodeAddress;
use crate::first_probe::send_first_probe;
use crate::protection::Authorities;
#[cfg(target_os = "linux")]
use crate::server::VANISHED_TIMEOUT;
use crate::socket::Socket;

/// How long a connection may be silent before the system asks the other machine for a sign of life,
/// and then between these questions.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// The head start of each address of a name over the next one (RFC 8305 §5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Opens connections. `HttpsConnector` of hyper-rustls has no time limit for the TLS handshake.
#[derive(Clone, Debug)]
pub struct Connector {
    tcp: HttpConnector<Resolver>,
    resolver: Resolver,
    /// How long the other side may take to accept, and then for its part of the TLS handshake.
    connect_timeout: Duration,
    authorities: Option<Authorities>,
    sends_first_probe: bool,
    races_addresses: bool,
}

/// A connection for HTTP, in plaintext or TLS.
pub type HttpConnection = MaybeHttpsStream<TokioIo<Socket>>;

impl Connector {
    /// Without authorities there is no TLS. Waits for DNS as long as that takes.
    pub fn new(connect_timeout: Duration, authorities: Option<Authorities>) -> Self {
        Self::with_resolver(Resolver::new(Duration::MAX), connect_timeout, authorities)
    }

    pub fn with_resolver(
        resolver: Resolver,
        connect_timeout: Duration,
        authorities: Option<Authorities>,
    ) -> Self {
        let mut tcp = HttpConnector::new_with_resolver(resolver.clone());
        tcp.set_connect_timeout(Some(connect_timeout));
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        // Notices that the other machine has vanished while it should send the rest of an answer.
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some(VANISHED_TIMEOUT));
        Self {
            tcp,
            resolver,
            connect_timeout,
            authorities,
            sends_first_probe: false,
            races_addresses: false,
        }
    }

    /// The same connector, but it returns a connection only after a node has answered a probe.
    #[must_use]
    pub fn with_first_probe(self) -> Self {
        Self { sends_first_probe: true, ..self }
    }

    /// The same connector, but the addresses of a name overlap, and each gets the whole timeout.
    /// Otherwise they share it, one after the other.
    #[must_use]
    pub fn with_happy_eyeballs(self) -> Self {
        Self { races_addresses: true, ..self }
    }

    pub fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Connects to this address.
    pub async fn connect(&self, address: &NodeAddress) -> io::Result<HttpConnection> {
        let mut connector = self.clone();
        let uri = address.uri(PathAndQuery::from_static("/"));
        poll_fn(|cx| connector.poll_ready(cx)).await.map_err(io::Error::other)?;
        connector.call(uri).await.map_err(io::Error::other)
    }

    async fn open(&mut self, uri: &Uri) -> Result<HttpConnection, Box<dyn Error + Send + Sync>> {
        let stream = TokioIo::new(match self.races_addresses {
            true => self.race_addresses(uri).await?,
            false => self.dial(uri).await?,
        });
        if uri.scheme() != Some(&Scheme::HTTPS) {
            return Ok(stream.into());
        }
        let authorities =
            self.authorities.as_ref().ok_or("no certificate authority is configured")?;
        let connector = TlsConnector::from(authorities.current());
        let name = DefaultServerNameResolver::default().resolve(uri)?;
        let shaking = timeout(self.connect_timeout, connector.connect(name, TokioIo::new(stream)));
        let stream = shaking.await.map_err(|_| "no TLS handshake in time")?;
        Ok(stream.map_err(|error| explain_tls_error(&error))?.into())
    }

    async fn race_addresses(&mut self, uri: &Uri) -> Result<Socket, Box<dyn Error + Send + Sync>> {
        let hosts = self.resolver.resolve(uri.host().unwrap_or_default()).await?;
        let (Some(port), 2..) = (uri.port_u16(), hosts.len()) else { return self.dial(uri).await };
        let (mut hosts, mut attempts) = (hosts.into_iter(), FuturesUnordered::new());
        loop {
            if let Some(host) = hosts.next() {
                let uri: Uri = format!("http://{}", SocketAddr::new(host.ip(), port)).parse()?;
                let mut connector = self.clone();
                attempts.push(async move { connector.dial(&uri).await });
            }
            let has_more = hosts.len() > 0;
            tokio::select! {
                biased;
                Some(dialed) = attempts.next() => {
                    if dialed.is_ok() || attempts.is_empty() && !has_more {
                        return dialed;
                    }
                }
                () = sleep(ATTEMPT_DELAY), if has_more => {}
            }
        }
    }

    async fn dial(&mut self, uri: &Uri) -> Result<Socket, Box<dyn Error + Send + Sync>> {
        let Some(network) = network() else {
            return Ok(Socket::Tcp(self.tcp.call(uri.clone()).await?.into_inner()));
        };
        let hosts = self.resolver.resolve(uri.host().unwrap_or_default()).await?;
        let usual_port = if uri.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
        let port = uri.port_u16().unwrap_or(usual_port);
        Ok(Socket::Simulated(connect_any(&*network, &hosts, port, self.connect_timeout).await?))
    }
}

impl Service<Uri> for Connector {
    type Response = HttpConnection;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<HttpConnection, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let mut this = self.clone();
        Box::pin(async move {
            let mut connection = this.open(&uri).await?;
            if this.sends_first_probe && !send_first_probe(&mut connection, &uri).await? {
                // A proxy in front of the node may take only one request on each connection.
                return this.open(&uri).await;
            }
            Ok(connection)
        })
    }
}

/// How the error begins if the server runs, but its certificate is refused.
pub const INVALID_CERTIFICATE: &str = "invalid peer certificate";

fn explain_certificate_error(error: &CertificateError) -> String {
    let text = error.to_string();
    let plain = match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "no trusted authority has signed it"
        }
        // rustls has no variants for these errors of its verifier.
        _ if text.contains("CaUsedAsEndEntity") => {
            "it is an authority's (CA:TRUE), as from `openssl req -x509`; `leaderboard certs --http \
             HOST --out DIR` makes a server's"
        }
        _ if text.contains("UnsupportedCertVersion") => {
            "it is not X.509 version 3; `leaderboard certs --http HOST --out DIR` makes one"
        }
        _ => return text,
    };
    plain.to_owned()
}

/// Describes the most common mistakes in plain words.
fn explain_tls_error(error: &io::Error) -> String {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    match cause {
        Some(rustls::Error::InvalidMessage(_)) => "it does not speak TLS".to_owned(),
        Some(rustls::Error::InvalidCertificate(why)) => {
            format!("{INVALID_CERTIFICATE}: {}", explain_certificate_error(why))
        }
        Some(cause) => cause.to_string(),
        None => format!("no TLS handshake: {error}"),
    }
}
