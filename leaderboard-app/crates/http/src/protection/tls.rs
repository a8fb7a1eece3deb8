//! TLS for clients: with a certificate and its key from files, or not at all.
//!
//! Clients authenticate with an API key (`keys`), not with a certificate. A plaintext request to a
//! TLS port gets a refusal that people and programs can read, and never reaches a route. The log
//! and `/metrics` report when the certificate expires.

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leaderboard_app_ops::health::{Credential, CredentialTrouble};
use raft_env::net;
use raft_env::reload::{Content, FileError, Followed, Validity, Validness, roughly};
use raft_env::sync::lock;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::Acceptor;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use webpki::{EndEntityCert, KeyUsage};

use super::key_exchange::{self, ALL_GROUPS, CHEAP_GROUPS};
use crate::connection::exchange::Exchange;
use crate::connection::stream::ClientStream;
use crate::problem::{Code, Outcome, Retry};

/// The certificate and the key for TLS with clients, both PEM. They are read again when they
/// change, and then apply to new connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate for the host name that clients use, followed by the intermediate
    /// certificates, if there are any.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
}

/// The first byte of every TLS connection, which is a handshake record.
const HANDSHAKE: u8 = 22;

/// The protocol inside TLS.
pub(super) const ALPN: &[u8] = b"http/1.1";
const ALPN_HTTP2: &[u8] = b"h2";

/// A client's connection, in plaintext or TLS.
pub(crate) type Stream = Either<net::Stream, Box<TlsStream<net::Stream>>>;

/// How often the log repeats that the certificate expires soon, or has expired.
const REMIND_INTERVAL: Duration = Duration::from_hours(1);

/// The least time between two warnings of failed handshakes, which any stranger can cause.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_mins(1);

const FAILURES: &str = "http_tls_handshake_failures_total";

/// Accepts TLS connections of clients.
#[derive(Debug)]
pub(super) struct Tls {
    certificate: Arc<Followed<ServerCertificate>>,
    /// When the log last warned of a failed handshake, and how many have failed since.
    failures: Mutex<(Option<Instant>, u64)>,
}

/// The parsed files.
pub(super) struct ServerCertificate {
    with_cheap_groups: Configs,
    with_all_groups: Configs,
    certificate: PathBuf,
    /// `None` if the certificate's validity cannot be parsed.
    validity: Option<Validity>,
    /// That of its issuer, if the file has it. Clients may ignore a later certificate, such as a
    /// cross-signed root, so only this one is a problem for `status`.
    issuer_validity: Option<Validity>,
    /// That of the first to expire among all authorities in the file.
    authorities_validity: Option<Validity>,
}

struct Configs {
    http1: Arc<ServerConfig>,
    /// Offers both versions.
    http2: Arc<ServerConfig>,
}

impl Configs {
    fn new(mut config: ServerConfig) -> Self {
        config.alpn_protocols = vec![ALPN.to_vec()];
        let http1 = Arc::new(config.clone());
        config.alpn_protocols.insert(0, ALPN_HTTP2.to_vec());
        Self { http1, http2: Arc::new(config) }
    }
}

impl Tls {
    /// Reads the files.
    pub(super) fn open(files: &CertificateFiles, refuses_tls12: bool) -> Result<Self, FileError> {
        let paths = vec![files.certificate.clone(), files.key.clone()];
        let versions = if refuses_tls12 { vec![&TLS13] } else { vec![&TLS13, &TLS12] };
        let certificate = Followed::open(paths, move |it| parse_certificate(it, &versions))?;
        metrics::describe_counter!(FAILURES, "TLS handshakes with clients that failed");
        metrics::counter!(FAILURES).increment(0);
        Ok(Self { certificate: Arc::new(certificate), failures: Mutex::default() })
    }

    pub(super) fn watched_certificate(&self) -> Arc<Followed<ServerCertificate>> {
        Arc::clone(&self.certificate)
    }

    pub(super) fn troubles(&self) -> [Option<CredentialTrouble>; 3] {
        let current = self.certificate.current();
        [
            Credential::HttpCertificate.check_files(self.certificate.is_refused()),
            Credential::HttpCertificate.check_validity(current.validity),
            Credential::HttpAuthority.check_validity(current.issuer_validity),
        ]
    }

    /// Keeps reporting when the certificate expires.
    pub(super) fn expiry_warning_loop(&self) -> impl Future<Output = ()> + Send + 'static {
        metrics::describe_gauge!(
            "http_certificate_expires_timestamp_seconds",
            "When the first certificate in the chain for clients expires, in seconds since 1970; only there with TLS"
        );
        let mut identities = self.certificate.subscribe();
        async move {
            loop {
                let identity = Arc::clone(&identities.borrow_and_update());
                metrics::gauge!("http_certificate_expires_timestamp_seconds").set(
                    identity.chain_validity().map_or(f64::NAN, |validity| validity.until as f64),
                );
                identity.warn_if_expiring();
                // Waits for new files, or for the next reminder.
                if let Ok(Err(_)) = timeout(REMIND_INTERVAL, identities.changed()).await {
                    return;
                }
            }
        }
    }

    /// Accepts a connection, after checking that the client uses TLS.
    async fn accept(&self, stream: net::Stream, offers_http2: bool) -> io::Result<Stream> {
        let (first, stream) = peek_first_byte(stream).await?;
        // Health checks connect and send nothing. That is no failure.
        if first.ok_or(io::ErrorKind::UnexpectedEof)? != HANDSHAKE {
            reject_plaintext(stream).await?;
            return Err(io::Error::other("it is plaintext, and this port requires TLS"));
        }
        // A client that has given up in the kernel's backlog is not worth a signature.
        if let Some(socket) = stream.as_tcp()
            && socket.ready(Interest::READABLE).await?.is_read_closed()
        {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let accepted = self.handshake(stream, offers_http2).await;
        Ok(Either::Right(Box::new(accepted.inspect_err(|why| self.record_failure(why))?)))
    }

    async fn handshake(
        &self,
        stream: net::Stream,
        offers_http2: bool,
    ) -> io::Result<TlsStream<net::Stream>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let current = self.certificate.current();
        let is_cheap =
            start.client_hello().named_groups().is_some_and(key_exchange::prefers_cheap_group);
        let configs = if is_cheap { &current.with_cheap_groups } else { &current.with_all_groups };
        let config = if offers_http2 { &configs.http2 } else { &configs.http1 };
        start.into_stream(Arc::clone(config)).await
    }

    fn record_failure(&self, why: &io::Error) {
        metrics::counter!(FAILURES).increment(1);
        if let Some(count) = self.count_failure(Instant::now()) {
            tracing::warn!(count, "a client's TLS handshake failed: {why}");
        }
    }

    /// Returns the failures since the last warning, if another is due.
    fn count_failure(&self, now: Instant) -> Option<u64> {
        let (warned_at, count) = &mut *lock(&self.failures);
        *count += 1;
        if warned_at.is_some_and(|it| now < it + FAILURE_LOG_INTERVAL) {
            return None;
        }
        *warned_at = Some(now);
        Some(std::mem::take(count))
    }
}

/// Accepts a connection for HTTP. Returns `None` if TLS is configured and the client does not use
/// it, is too slow, or the server stops.
pub(super) async fn accept_stream(
    tls: Option<&Tls>,
    stream: net::Stream,
    handshake_timeout: Duration,
    stopping: &mut watch::Receiver<bool>,
    offers_http2: bool,
) -> Option<Stream> {
    let Some(tls) = tls else { return Some(Either::Left(stream)) };
    let accepted = tokio::select! {
        accepted = timeout(handshake_timeout, Box::pin(tls.accept(stream, offers_http2))) => accepted.ok()?,
        _ = stopping.wait_for(|stopping| *stopping) => return None,
    };
    accepted.inspect_err(|why| tracing::debug!(%why, "no TLS with a client")).ok()
}

pub(super) fn is_http2(stream: &Stream) -> bool {
    matches!(stream, Either::Right(tls) if tls.get_ref().1.alpn_protocol() == Some(ALPN_HTTP2))
}

/// The first byte, if there is one, and the stream, which still begins with it.
async fn peek_first_byte(mut stream: net::Stream) -> io::Result<(Option<u8>, net::Stream)> {
    let mut first = [0];
    if let Some(socket) = stream.as_tcp() {
        let count = socket.peek(&mut first).await?;
        return Ok(((count > 0).then_some(first[0]), stream));
    }
    if stream.read(&mut first).await? == 0 {
        return Ok((None, stream));
    }
    let (read, write) = tokio::io::split(stream);
    let whole = tokio::io::join(io::Cursor::new(first).chain(read), write);
    Ok((Some(first[0]), net::Stream::new(whole)))
}

/// Responds to a plaintext request with the reason for the refusal.
async fn reject_plaintext(stream: net::Stream) -> io::Result<()> {
    let detail = "The request was not read: use https:// instead of http://.";
    let advice = (Outcome::NotApplied, Retry::Never);
    let problem: Vec<u8> = Code::TlsRequired.response(detail, advice, None).into_body();
    let head = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: application/problem+json\r\n\
         content-length: {}\r\nconnection: close\r\n\r\n",
        problem.len()
    );
    let exchange = Exchange::default();
    exchange.mark_head_rejected();
    let mut stream = ClientStream::new(stream, 0, exchange);
    stream.write_all(&[head.into_bytes(), problem].concat()).await?;
    stream.shutdown().await
}

impl ServerCertificate {
    /// That of the first certificate to expire: clients check the whole chain (RFC 5280, §6.1.3).
    fn chain_validity(&self) -> Option<Validity> {
        self.validity.into_iter().chain(self.authorities_validity).min_by_key(|it| it.until)
    }

    /// Logs a warning if the certificate expires soon, or has expired.
    fn warn_if_expiring(&self) {
        self.log_validity("the certificate for clients", self.validity);
        self.log_validity("an authority in the chain for clients", self.authorities_validity);
    }

    fn log_validity(&self, what: &str, validity: Option<Validity>) {
        let Some(validity) = validity else { return };
        let file = self.certificate.display();
        match validity.at(raft_env::wall_clock()) {
            Validness::Valid => {}
            Validness::Ending(rest) => tracing::warn!(
                %file,
                "{what} expires in {}: replace it; no restart is needed",
                roughly(rest)
            ),
            Validness::Expired(since) => tracing::error!(
                %file,
                "{what} expired {} ago, and clients refuse it: replace it; \
                 no restart is needed",
                roughly(since)
            ),
            Validness::NotYet(rest) => tracing::error!(
                %file,
                "{what} is not valid for another {}, and clients refuse it: \
                 check the clock",
                roughly(rest)
            ),
        }
    }
}

/// Reads the validity of a certificate from verification errors. Verification checks the time
/// first, and its error contains the limit. So it is tried at the earliest and at the latest time.
fn read_validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let limit = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let usage = KeyUsage::server_auth();
        match certificate.verify_for_usage(&[], &[], &[], time, usage, None, None).err()? {
            webpki::Error::CertNotValidYet { not_before: limit, .. }
            | webpki::Error::CertExpired { not_after: limit, .. } => Some(limit.as_secs()),
            _ => None,
        }
    };
    // No time is earlier than 0, so a certificate that is valid from 0 causes no error.
    Some(Validity { from: limit(0).unwrap_or(0), until: limit(u64::MAX)? })
}

/// The certificates in a file, which may be none.
pub(super) fn parse_certificates(
    file: &Content,
) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let found: Result<_, _> = CertificateDer::pem_slice_iter(&file.bytes).collect();
    found.map_err(|why| {
        FileError::new(&file.path, format_args!("it is damaged: {}", explain_pem_error(&why)))
    })
}

/// The error's own text quotes the faulty line, which may be all of a private key.
fn explain_pem_error(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::NoItemsFound => "no items found",
        pem::Error::Base64Decode(_) => "a section is not in base64",
        _ => "a section does not have BEGIN and END on lines of their own",
    }
}

fn parse_certificate(
    contents: &[Content],
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ServerCertificate, FileError> {
    let [certificate, key] = contents else { unreachable!("a certificate and its key") };
    let chain = parse_certificates(certificate)?;
    if chain.is_empty() {
        return Err(FileError::new(&certificate.path, "it holds no certificate in PEM"));
    }
    let secret = PrivateKeyDer::from_pem_slice(&key.bytes).map_err(|why| {
        let why = explain_pem_error(&why);
        FileError::new(&key.path, format_args!("it holds no private key in PEM: {why}"))
    })?;
    let validity = read_validity(&chain[0]);
    let issuer_validity = chain.get(1).and_then(read_validity);
    let authorities_validity =
        chain[1..].iter().filter_map(read_validity).min_by_key(|it| it.until);
    let configs = |groups| {
        ServerConfig::builder_with_provider(key_exchange::provider(groups))
            .with_protocol_versions(versions)
            .and_then(|it| {
                it.with_no_client_auth().with_single_cert(chain.clone(), secret.clone_key())
            })
            .map(Configs::new)
            .map_err(|why| {
                let certificate = certificate.path.display();
                FileError::new(
                    &key.path,
                    format_args!("not with the certificate {certificate}: {why}"),
                )
            })
    };
    Ok(ServerCertificate {
        with_cheap_groups: configs(CHEAP_GROUPS)?,
        with_all_groups: configs(ALL_GROUPS)?,
        certificate: certificate.path.clone(),
        validity,
        issuer_validity,
        authorities_validity,
    })
}

#[cfg(test)]
impl CertificateFiles {
    /// Writes a certificate for localhost and the years 2020 to 2099, which is its own authority.
    pub fn self_signed(dir: &std::path::Path) -> Self {
        let mut params =
            rcgen::CertificateParams::new(["localhost".to_owned(), "127.0.0.1".to_owned()])
                .unwrap();
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2100, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let files = Self { certificate: dir.join("ca.pem"), key: dir.join("key.pem") };
        std::fs::write(&files.certificate, params.self_signed(&key).unwrap().pem()).unwrap();
        std::fs::write(&files.key, key.serialize_pem()).unwrap();
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validity_period_is_read_from_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let tls = Tls::open(&CertificateFiles::self_signed(dir.path()), false).unwrap();
        let Validity { from, until } = tls.certificate.current().validity.unwrap();
        assert_eq!((from, until), (1_577_836_800, 4_102_444_800));
    }

    #[test]
    fn chain_ends_with_its_first_certificate_to_expire() {
        let dir = tempfile::tempdir().unwrap();
        for (years, end) in [([2050, 2200], 2050), ([2200, 2050], 2050), ([2200, 2200], 2100)] {
            let files = CertificateFiles::self_signed(dir.path());
            let mut chain = std::fs::read_to_string(&files.certificate).unwrap();
            for year in years {
                let mut params = rcgen::CertificateParams::default();
                params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
                params.not_after = rcgen::date_time_ymd(year, 1, 1);
                chain += &params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
            }
            std::fs::write(&files.certificate, chain).unwrap();
            let validity = Tls::open(&files, false).unwrap().certificate.current().chain_validity();
            let end = rcgen::date_time_ymd(end, 1, 1).unix_timestamp();
            assert_eq!(validity.unwrap().until.cast_signed(), end);
        }
    }

    #[test]
    fn failed_handshakes_are_logged_once_in_an_interval_with_their_count() {
        let (dir, begin) = (tempfile::tempdir().unwrap(), Instant::now());
        let tls = Tls::open(&CertificateFiles::self_signed(dir.path()), false).unwrap();
        let logged =
            [0, 1, 59, 60, 61].map(|at| tls.count_failure(begin + Duration::from_secs(at)));
        assert_eq!(logged, [Some(1), None, None, Some(3), None]);
    }
}
