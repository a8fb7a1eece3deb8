//! TLS credentials: checks the certificate files and builds the TLS configurations from them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use raft_env::reload::{Content, FileError, Validity};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

use super::CertificateNames;

const PEM_RULE: &str = "a section is base64 between a BEGIN line and an END line";

/// The ALPN protocol of both sides: HTTP/2.
const ALPN: &[u8] = b"h2";

/// The TLS configurations for new connections.
pub(crate) struct Credentials {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) validity: Validity,
    pub(super) authority_validity: Option<Validity>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the private key.
        f.debug_struct("Credentials").field("validity", &self.validity).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Checks everything that other nodes will check too, except that the certificate may be
    /// expired or not valid yet.
    pub(super) fn load(files: &[Content], name: &str) -> Result<Self, FileError> {
        let [ca, certificate, key] = files else {
            unreachable!("authorities, certificate and key")
        };
        let of_ca = |why: &dyn fmt::Display| FileError::new(&ca.path, why);
        let of_certificate = |why: &dyn fmt::Display| FileError::new(&certificate.path, why);
        let authorities = parse_certificates(&ca.bytes).map_err(|why| of_ca(&why))?;
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.clone()).map_err(|why| of_ca(&why))?;
        }
        let roots = Arc::new(roots);
        let chain = parse_certificates(&certificate.bytes).map_err(|why| of_certificate(&why))?;
        // The parser's error quotes the faulty line, which may be all of the key.
        let secret = PrivateKeyDer::from_pem_slice(&key.bytes).map_err(|_| {
            FileError::new(&key.path, format_args!("it holds no private key in PEM: {PEM_RULE}"))
        })?;

        #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifiers = Verifiers::new(roots, &provider).map_err(|why| of_ca(&why))?;
        let validity = verifiers.verify_chain(&chain, name).map_err(|why| {
            if matches!(
                why,
                rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })
            ) {
                return of_certificate(&format_args!("it is for another node or cluster: {why}"));
            }
            let ca = ca.path.display();
            of_certificate(&format_args!("not with the authorities of {ca}: {why}"))
        })?;
        // The verifiers accept a wildcard, which this protocol does not.
        let names = CertificateNames::from_certificate(&chain[0]);
        if !names.contains(name) {
            let why = format!("it names {names}, and must name {name}");
            return Err(of_certificate(&why));
        }
        let issuers =
            authorities.iter().filter_map(|it| issuer_validity(it, &chain, name, &provider));
        let authority_validity = issuers.max_by_key(|it| it.until);
        let of_key = |why: rustls::Error| {
            let certificate = certificate.path.display();
            FileError::new(&key.path, format_args!("not with the certificate {certificate}: {why}"))
        };
        let server = server_config(&provider, verifiers.client, chain.clone(), secret.clone_key());
        let client = client_config(&provider, verifiers.server, chain, secret);
        let (server, client) = (server.map_err(of_key)?, client.map_err(of_key)?);
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            validity,
            authority_validity,
        })
    }
}

/// The validity period of an authority, if it has signed this chain.
fn issuer_validity(
    authority: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    name: &str,
    provider: &Arc<CryptoProvider>,
) -> Option<Validity> {
    trusting(authority, provider)?.verify_chain(chain, name).ok()?;
    read_validity(authority)
}

fn trusting(authority: &CertificateDer<'_>, provider: &Arc<CryptoProvider>) -> Option<Verifiers> {
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone()).ok()?;
    Verifiers::new(Arc::new(roots), provider).ok()
}

/// The validity period of an authority.
pub(crate) fn read_validity(authority: &CertificateDer<'_>) -> Option<Validity> {
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let verifiers = trusting(authority, &Arc::new(rustls::crypto::ring::default_provider()))?;
    // A verifier checks the time before it objects that this is no node's certificate.
    let limit = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        nearest_valid_time(&verifiers.client.verify_client_cert(authority, &[], time).err()?)
    };
    Some(Validity { from: limit(0).unwrap_or(0), until: limit(u64::MAX)? })
}

/// Parses at least one certificate.
fn parse_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    // Without the parser's error, because the file may have a private key too.
    let found = found.map_err(|_| format!("it is damaged: {PEM_RULE}"))?;
    if found.is_empty() {
        return Err("it holds no certificate in PEM".to_owned());
    }
    Ok(found)
}

/// No early data and no resumption: every connection must present a certificate, and leaves no
/// state.
fn server_config(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ClientCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier);
    let mut config = builder.with_single_cert(chain, key)?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<WebPkiServerVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&TLS13])?
        .with_webpki_verifier(verifier);
    let mut config = builder.with_client_auth_cert(chain, key)?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    // SNI would show the names of the cluster and the node to everyone on the network path, and the
    // server has only one certificate to choose from.
    config.enable_sni = false;
    Ok(config)
}

/// The verifiers for other nodes' certificates. They check this node's certificate first.
struct Verifiers {
    client: Arc<dyn ClientCertVerifier>,
    server: Arc<WebPkiServerVerifier>,
}

impl Verifiers {
    fn new(
        roots: Arc<RootCertStore>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, rustls::server::VerifierBuilderError> {
        let (for_clients, for_servers) = (Arc::clone(&roots), roots);
        let client = WebPkiClientVerifier::builder_with_provider(for_clients, Arc::clone(provider))
            .build()?;
        let server = WebPkiServerVerifier::builder_with_provider(for_servers, Arc::clone(provider))
            .build()?;
        Ok(Self { client, server })
    }

    /// Checks whether other nodes would accept this certificate for `name`, and returns its
    /// validity period.
    fn verify_chain(
        &self,
        chain: &[CertificateDer<'_>],
        name: &str,
    ) -> Result<Validity, rustls::Error> {
        let (own, between) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        let server_name = ServerName::try_from(name.to_owned())
            .map_err(|_| rustls::Error::General(format!("{name} is no DNS name")))?;
        let check = |time: u64| {
            let time = UnixTime::since_unix_epoch(Duration::from_secs(time));
            self.client.verify_client_cert(own, between, time)?;
            self.server.verify_server_cert(own, between, &server_name, &[], time).map(|_| ())
        };
        let valid_near = |mut time: u64| {
            // Each error has the limit of only one of the certificates.
            for _ in chain {
                let Err(error) = check(time) else { break };
                time = nearest_valid_time(&error).ok_or(error)?;
            }
            check(time).map(|()| time)
        };
        Ok(Validity { from: valid_near(0)?, until: valid_near(u64::MAX)? })
    }
}

/// The nearest time at which the certificate is valid, if its validity period is the only problem.
fn nearest_valid_time(error: &rustls::Error) -> Option<u64> {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
            not_after, ..
        }) => Some(not_after.as_secs()),
        rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext {
            not_before,
            ..
        }) => Some(not_before.as_secs()),
        _ => None,
    }
}
