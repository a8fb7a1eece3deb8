//! Test certificates: for nodes and strangers, expired ones, and from different authorities.
#![allow(missing_docs, reason = "only tests use it")]

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, PKCS_ECDSA_P256_SHA256,
};

pub const DAY: i64 = 24 * 60 * 60;

/// Valid from a day ago, for a year.
pub const VALID: Range<i64> = -DAY..365 * DAY;

/// A certificate authority.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        Self::self_signed(name, CertificateParams::default())
    }

    /// An authority that is valid in this range of seconds from now.
    pub fn with_validity(name: &str, valid: Range<i64>) -> Self {
        let mut params = CertificateParams::default();
        set_validity(&mut params, valid);
        Self::self_signed(name, params)
    }

    fn self_signed(name: &str, mut params: CertificateParams) -> Self {
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = new_key();
        let issuer = CertifiedIssuer::self_signed(params, key).expect("a certificate");
        Self { issuer }
    }

    /// An authority with a certificate of this one, valid in this range of seconds from now.
    pub fn intermediate(&self, name: &str, valid: Range<i64>) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        set_validity(&mut params, valid);
        let key = new_key();
        let issuer = CertifiedIssuer::signed_by(params, key, &self.issuer);
        Self { issuer: issuer.expect("a certificate") }
    }

    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Creates a certificate and its key, both PEM, valid in this range of seconds from now.
    pub fn sign(&self, names: &[&str], valid: Range<i64>) -> (String, String) {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("names");
        set_validity(&mut params, valid);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = new_key();
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        (certificate.pem(), key.serialize_pem())
    }

    /// Writes `STEM-ca.pem`, `STEM.pem` and `STEM.key`.
    pub fn write(&self, dir: &Path, stem: &str, names: &[&str], valid: Range<i64>) -> [PathBuf; 3] {
        let (certificate, key) = self.sign(names, valid);
        let suffixes = ["-ca.pem", ".pem", ".key"];
        let paths = suffixes.map(|suffix| dir.join(format!("{stem}{suffix}")));
        for (path, content) in paths.iter().zip([self.pem(), certificate, key]) {
            std::fs::write(path, content).expect("a file");
        }
        paths
    }
}

/// Sets the validity to this range of seconds from now.
fn set_validity(params: &mut CertificateParams, valid: Range<i64>) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    let epoch = rcgen::date_time_ymd(1970, 1, 1) + now;
    let at = |seconds: i64| {
        let distance = Duration::from_secs(seconds.unsigned_abs());
        if seconds < 0 { epoch - distance } else { epoch + distance }
    };
    (params.not_before, params.not_after) = (at(valid.start), at(valid.end));
}

/// On the curve of `leaderboard certs`. The default, P-384, makes handshakes several times slower.
fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key")
}
