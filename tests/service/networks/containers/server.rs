//! Requests from the host to a container, as a client outside of the orchestrator sends them.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::HOST as HOST_HEADER;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use service_tests::Result;
use service_tests::client::Client;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::files::HOST;

/// The name of the balancers' Service, which the certificate of `make-secrets` must have.
const NAME: &str = "leaderboard";

pub(super) enum Server {
    Plaintext(SocketAddr),
    Tls(SocketAddr),
}

impl Server {
    pub(super) async fn json(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Value)> {
        let address = match *self {
            Self::Plaintext(address) => return Client::new().json(address, request).await,
            Self::Tls(address) => address,
        };
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(format!("{HOST}/secrets/mounted/ca.pem"))?)?;
        #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
        let ring = rustls::crypto::ring::default_provider();
        let config = ClientConfig::builder_with_provider(ring.into());
        let config = config
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let (name, stream) = (ServerName::try_from(NAME)?, TcpStream::connect(address).await?);
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        request.headers_mut().insert(HOST_HEADER, HeaderValue::from_static(NAME));
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head.status, serde_json::from_slice(&body.collect().await?.to_bytes())?))
    }
}
