//! Certificate authorities that the balancer and the commands trust when they connect with TLS.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use leaderboard_app_ops::health::{Credential, CredentialTrouble};
use raft_env::reload::{Content, FileError, Followed};
use rustls::client::Resumption;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore};

use super::key_exchange::{self, ALL_GROUPS};
use super::reload_logger;
use super::tls::{ALPN, parse_certificates};

/// Advice for operators who use TLS without naming an authority.
pub const HOW_TO_NAME_ONE: &str = "FILE is the certificate authority in PEM, such as ca.pem from \
     `leaderboard certs`. For the authorities that the system trusts, name their file, such as \
     /etc/ssl/certs/ca-certificates.crt";

/// The authorities of a file, which is read again when it changes.
#[derive(Clone, Debug)]
pub struct Authorities(Arc<Followed<ClientConfig>>);

impl Authorities {
    /// Reads the file.
    pub fn open(file: &Path) -> Result<Self, FileError> {
        let paths: Vec<PathBuf> = vec![file.to_owned()];
        Ok(Self(Arc::new(Followed::open(paths, parse_client_config)?)))
    }

    /// Follows the file for ever.
    pub async fn watch_file(self) {
        self.0.follow(reload_logger("authorities")).await;
    }

    pub fn trouble(&self) -> Option<CredentialTrouble> {
        Credential::NodeAuthority.check_files(self.0.is_refused())
    }

    /// The configuration for a new connection.
    pub fn current(&self) -> Arc<ClientConfig> {
        self.0.current()
    }
}

fn parse_client_config(contents: &[Content]) -> Result<ClientConfig, FileError> {
    let [file @ Content { path, .. }] = contents else { unreachable!("authorities have one file") };
    let certificates = parse_certificates(file)?;
    let mut roots = RootCertStore::empty();
    // A system's list may contain certificates that are too old to be parsed.
    let (usable, _) = roots.add_parsable_certificates(certificates);
    if usable == 0 {
        return Err(FileError::new(path, "it holds no certificate in PEM"));
    }
    let provider = key_exchange::provider(ALL_GROUPS);
    // A proxy in front of the service may have only TLS 1.2.
    let builder =
        ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13, &TLS12]);
    let builder = builder.map_err(|why| FileError::new(path, why))?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    // Every connection verifies the certificate: an expired one cannot use an old session.
    config.resumption = Resumption::disabled();
    Ok(config)
}
