//! Certificates from `leaderboard certs`, and a TLS client that shares no code with the service.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use leaderboard_app::protection::CertificateFiles;
use leaderboard_app_tools::offline::certs::{self, CertsArgs};
use raft_env::net::Stream;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The groups for the key exchange, in the order of browsers.
pub(crate) static USUAL_GROUPS: &[&dyn SupportedKxGroup] = &[X25519, SECP256R1, SECP384R1];

/// A certificate for `localhost` and 127.0.0.1, signed by the certificate authority in `directory`.
pub(crate) fn issue_certificate(directory: &Path) -> CertificateFiles {
    let args = CertsArgs {
        out: directory.to_owned(),
        cluster: "test".to_owned(),
        nodes: Vec::new(),
        http: vec!["localhost".to_owned(), "127.0.0.1".to_owned()],
        days: 1,
        renew: true,
    };
    certs::make(&args).unwrap();
    certs::http_files(directory)
}

/// Sends one request to `localhost` at `address`, and returns the whole answer. Trusts only the
/// certificate authority in `authority`.
pub(crate) async fn https_request(
    address: SocketAddr,
    authority: &Path,
    request: &str,
) -> io::Result<String> {
    let mut stream = connect(address, authority, &[]).await?;
    let head = format!("{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

/// Opens a connection, and offers these protocols.
pub(crate) async fn connect(
    address: SocketAddr,
    authority: &Path,
    protocols: &[&str],
) -> io::Result<TlsStream<Stream>> {
    connect_with(address, authority, protocols, &TLS13, USUAL_GROUPS).await
}

pub(crate) async fn connect_with(
    address: SocketAddr,
    authority: &Path,
    protocols: &[&str],
    version: &'static rustls::SupportedProtocolVersion,
    groups: &[&'static dyn SupportedKxGroup],
) -> io::Result<TlsStream<Stream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority.join("ca.pem")).unwrap()).unwrap();
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let ring = rustls::crypto::ring::default_provider();
    let provider = Arc::new(CryptoProvider { kx_groups: groups.to_vec(), ..ring });
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|&it| it.into()).collect();
    let stream = service_tests::raw::connect(address).await?;
    let name = ServerName::try_from("localhost").unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}
