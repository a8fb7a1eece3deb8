//! The callers' side of TLS, and their player tokens.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::hmac;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::Failure;

/// The credentials of callers, for a cluster that has API keys.
#[derive(Clone)]
pub struct Credentials {
    pub token_key: hmac::Key,
    pub game_key: String,
    pub admin_key: String,
}

/// The sender of a request.
#[derive(Clone, Copy)]
pub enum Sender {
    Visitor,
    Player(usize),
    Game,
    Operator,
}

impl Credentials {
    /// The `Authorization` header.
    pub fn of(&self, sender: Sender) -> Option<String> {
        match sender {
            Sender::Visitor => None,
            Sender::Player(player) => Some(bearer_token(&self.token_key, player)),
            Sender::Game => Some(format!("Bearer {}", self.game_key)),
            Sender::Operator => Some(format!("Bearer {}", self.admin_key)),
        }
    }
}

fn bearer_token(key: &hmac::Key, player: usize) -> String {
    let boards = r#""boards":["default","game","cheap"],"read_board_prefixes":["track"]"#;
    let claims = format!(r#"{{"sub":"p{player}",{boards},"exp":{}}}"#, u32::MAX);
    let signed = format!("{}.{}", BASE64.encode(r#"{"alg":"HS256"}"#), BASE64.encode(claims));
    format!("Bearer {signed}.{}", BASE64.encode(hmac::sign(key, signed.as_bytes())))
}

/// Resumes no session, because each connection stands for another player.
pub fn tls_connector(protocol: &str) -> Result<TlsConnector, Failure> {
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let provider = tokio_rustls::rustls::crypto::ring::default_provider();
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(NoVerification))
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

/// The servers are our own children. Verifying costs more than signing, so a load that verified
/// them would be overloaded before they are.
#[derive(Debug)]
struct NoVerification;

impl ServerCertVerifier for NoVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}
