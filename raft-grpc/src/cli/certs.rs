//! Creates a certificate authority for a cluster, a certificate for each node, for TLS between
//! nodes, and one for TLS with clients (`clients`).

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raft_core::NodeId;
use raft_env::durable::{self, Draft};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::exit::{BAD_USAGE, FAILED};
use crate::config::security::{TlsFiles, read_validity};
use crate::error::{ConfigError, TlsError};

mod clients;

/// The certificates to create.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The directory for the files. An existing authority in it is used again.
    pub out: PathBuf,
    /// The name of the cluster.
    pub cluster: String,
    /// The nodes that get a certificate.
    pub nodes: Vec<NodeId>,
    /// The names in a certificate for TLS with clients, if there is to be one.
    pub http: Vec<String>,
    /// The days for which the certificates are valid.
    pub days: u32,
    /// Whether existing certificates are replaced.
    pub renew: bool,
}

/// Why no certificates were created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertsError {
    /// A certificate cannot contain this name.
    #[error(transparent)]
    Name(#[from] ConfigError),
    /// Files would be overwritten.
    #[error("{} already exists: replace it with --renew", .0.display())]
    Exists(PathBuf),
    /// Either the certificate or the key of the authority is missing.
    #[error("{} is missing: without it the authority of {} cannot sign", .0.display(), .1.display())]
    NoAuthority(PathBuf, PathBuf),
    /// A file cannot be read or written.
    #[error("{}: {source}", file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The key of the authority cannot be used, or the system provides no random numbers.
    #[error("cannot sign with {}: {source}", key.display())]
    Sign {
        /// The key of the authority.
        key: PathBuf,
        /// The cause.
        source: rcgen::Error,
    },
    /// A node could not use the new certificate.
    #[error("{source}; is the authority in {} that of the cluster {cluster:?} (--cluster), and does ca.key belong to ca.pem?", dir.display())]
    Unusable {
        /// The directory of the authority.
        dir: PathBuf,
        /// The cluster that it should belong to.
        cluster: String,
        /// The cause.
        source: TlsError,
    },
    /// `--renew` has found no authority.
    #[error(
        "{} has no authority to renew with: give --out the directory with ca.pem and ca.key, or \
         leave out --renew to make a new authority",
        .0.display()
    )]
    NothingToRenew(PathBuf),
}

impl CertsError {
    /// The exit code of the command.
    #[must_use]
    pub const fn exit_code(&self) -> u8 {
        if matches!(self, Self::Name(_)) { BAD_USAGE } else { FAILED }
    }
}

/// The validity of the authority's certificate. Nodes ignore it: they trust an authority until its
/// file is replaced.
const AUTHORITY_DAYS: u64 = 3650;

/// How far a clock may be behind and still accept a new certificate.
const CLOCKS_BEHIND: Duration = Duration::from_hours(1);

/// The certificate of the authority.
#[must_use]
pub fn ca_cert_path(dir: &Path) -> PathBuf {
    dir.join("ca.pem")
}

fn ca_key_path(dir: &Path) -> PathBuf {
    dir.join("ca.key")
}

/// Where [`make`] puts the files of a node.
#[must_use]
pub fn files(dir: &Path, node: NodeId) -> TlsFiles {
    TlsFiles {
        ca: ca_cert_path(dir),
        certificate: dir.join(format!("{node}.pem")),
        key: dir.join(format!("{node}.key")),
    }
}

/// Where [`make`] puts the certificate for clients and its key.
#[must_use]
pub fn http_files(dir: &Path) -> [PathBuf; 2] {
    [dir.join("http.pem"), dir.join("http.key")]
}

/// Creates the certificates, and the authority if there is none; returns whether the authority is
/// new. Replaces no file until all are created and have passed the checks of a node.
///
/// # Errors
/// If files would be overwritten, the authority is incomplete or of another cluster, or a file
/// cannot be read or written.
pub fn make(args: &Wanted) -> Result<bool, CertsError> {
    let Wanted { out, cluster, nodes, http, days, renew } = args;
    let nodes: BTreeSet<NodeId> = nodes.iter().copied().collect();
    let mut pairs = Vec::new();
    for &node in &nodes {
        TlsFiles::node_name(cluster, node)?;
        let TlsFiles { ca: _, certificate, key } = files(out, node);
        pairs.push([certificate, key]);
    }
    let for_clients = http_files(out);
    if !http.is_empty() {
        pairs.push(for_clients.clone());
    }
    for pair in pairs {
        if let Some(file) = pair.into_iter().find(|file| file.exists() && !renew) {
            return Err(CertsError::Exists(file));
        }
    }
    let failed = |source| CertsError::File { file: out.clone(), source };
    durable::create_directory(out, 0o777).map_err(failed)?;
    let mut drafts = StagedFiles::default();
    let (authority, is_new) = Authority::open(out, cluster, &mut drafts)?;
    let ca = if is_new { staging_path(&ca_cert_path(out)) } else { ca_cert_path(out) };
    for &node in &nodes {
        let TlsFiles { certificate, key, .. } = files(out, node);
        let (certificate_pem, key_pem) = authority.issue_node_cert(node, *days)?;
        // The key first: it is useless without the certificate.
        drafts.write(&key, &key_pem, PRIVATE)?;
        drafts.write(&certificate, &certificate_pem, PUBLIC)?;
        let drafted = TlsFiles {
            ca: ca.clone(),
            certificate: staging_path(&certificate),
            key: staging_path(&key),
        };
        let checked = drafted.check(cluster, node);
        checked.map_err(|source| CertsError::Unusable {
            dir: out.clone(),
            cluster: cluster.clone(),
            source,
        })?;
    }
    if !http.is_empty() {
        let [certificate, key] = for_clients;
        let (certificate_pem, key_pem) = authority.issue_http_cert(http, *days)?;
        drafts.write(&key, &key_pem, PRIVATE)?;
        drafts.write(&certificate, &certificate_pem, PUBLIC)?;
        let checked = clients::verify_as_client(&ca, &staging_path(&certificate), http);
        checked.map_err(|source| CertsError::Unusable {
            dir: out.clone(),
            cluster: cluster.clone(),
            source,
        })?;
    }
    durable::publish(drafts.0).map_err(failed)?;
    Ok(is_new)
}

/// The certificate authority.
struct Authority {
    cluster: String,
    key_file: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    /// When its certificate expires, in seconds since 1970. Nodes ignore that, but clients do not.
    expires: u64,
}

impl Authority {
    /// Opens the existing authority or drafts a new one; returns whether it is new.
    fn open(
        dir: &Path,
        cluster: &str,
        drafts: &mut StagedFiles,
    ) -> Result<(Self, bool), CertsError> {
        let (ca, key_file) = (ca_cert_path(dir), ca_key_path(dir));
        let sign = |source| CertsError::Sign { key: ca_key_path(dir), source };
        let is_new = match (ca.exists(), key_file.exists()) {
            (true, true) => false,
            (false, false) => true,
            (false, true) => return Err(CertsError::NoAuthority(ca, dir.to_owned())),
            (true, false) => return Err(CertsError::NoAuthority(key_file, dir.to_owned())),
        };
        let params = ca_params(cluster);
        let key = if is_new {
            let key = generate_key().map_err(sign)?;
            let certificate = params.self_signed(&key).map_err(sign)?;
            drafts.write(&key_file, &key.serialize_pem(), PRIVATE)?;
            drafts.write(&ca, &certificate.pem(), PUBLIC)?;
            key
        } else {
            let pem = fs::read_to_string(&key_file);
            let pem = pem.map_err(|source| CertsError::File { file: key_file.clone(), source })?;
            // The parser's error may quote a line of the key.
            KeyPair::from_pem(&pem).map_err(|_| sign(rcgen::Error::CouldNotParseKeyPair))?
        };
        // The issuer's name follows from the cluster's name, as at the authority's creation.
        let issuer = Issuer::new(params, key);
        let expires = if is_new { u64::MAX } else { read_expiry(&ca) };
        Ok((Self { cluster: cluster.to_owned(), key_file, issuer, expires }, is_new))
    }

    /// A certificate and its key, both PEM.
    fn issue_node_cert(&self, node: NodeId, days: u32) -> Result<(String, String), CertsError> {
        let name = TlsFiles::node_name(&self.cluster, node)?;
        let uses = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(&node.to_string(), vec![name], uses, days)
    }

    /// The same, for the names that clients use. Nodes do not accept it as a certificate of a node.
    fn issue_http_cert(&self, names: &[String], days: u32) -> Result<(String, String), CertsError> {
        self.sign("clients", names.to_vec(), vec![ExtendedKeyUsagePurpose::ServerAuth], days)
    }

    fn sign(
        &self,
        common: &str,
        names: Vec<String>,
        uses: Vec<ExtendedKeyUsagePurpose>,
        days: u32,
    ) -> Result<(String, String), CertsError> {
        let sign = |source| CertsError::Sign { key: self.key_file.clone(), source };
        let mut params = CertificateParams::new(names).map_err(sign)?;
        params.distinguished_name = distinguished_name(common, &self.cluster);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses;
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, days.into());
        let start = rcgen::date_time_ymd(1970, 1, 1);
        if self.expires < params.not_after.unix_timestamp().unsigned_abs() {
            params.not_after = start + Duration::from_secs(self.expires);
        }
        let key = generate_key().map_err(sign)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(sign)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }
}

/// When a certificate expires, in seconds since 1970; never, if it does not tell.
fn read_expiry(file: &Path) -> u64 {
    let certificate = CertificateDer::from_pem_file(file).ok();
    certificate.and_then(|it| read_validity(&it)).map_or(u64::MAX, |validity| validity.until)
}

fn ca_params(cluster: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name("raft nodes", cluster);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, AUTHORITY_DAYS);
    params
}

fn distinguished_name(common: &str, cluster: &str) -> rcgen::DistinguishedName {
    let mut name = rcgen::DistinguishedName::new();
    name.push(DnType::OrganizationName, cluster);
    name.push(DnType::CommonName, common);
    name
}

fn set_validity(params: &mut CertificateParams, days: u64) {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    params.not_before = now - CLOCKS_BEHIND;
    params.not_after = now + Duration::from_hours(days * 24);
}

/// File modes: only the owner may read keys; everybody may read certificates.
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// New files, kept beside their final places until all are valid. Dropping this removes them.
#[derive(Default)]
struct StagedFiles(Vec<Draft<'static>>);

fn staging_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

impl StagedFiles {
    fn write(&mut self, path: &Path, content: &str, mode: u32) -> Result<(), CertsError> {
        let file = staging_path(path);
        let written = Draft::create(&file, path, mode)
            .and_then(|mut draft| draft.write_all(content.as_bytes()).and_then(|()| draft.close()));
        self.0.push(written.map_err(|source| CertsError::File { file, source })?);
        Ok(())
    }
}

/// Creates the certificates, and returns the words that come before a list of them.
///
/// # Errors
/// Those of [`make`], and if there is nothing to renew.
pub fn run(args: &Wanted) -> Result<String, CertsError> {
    // The nodes would refuse the certificates of a new authority.
    if args.renew && !ca_cert_path(&args.out).exists() && !ca_key_path(&args.out).exists() {
        return Err(CertsError::NothingToRenew(args.out.clone()));
    }
    let is_new = make(args)?;
    let Wanted { out, cluster, days, .. } = args;
    let (ca, ca_key) = (ca_cert_path(out), ca_key_path(out));
    let (ca, ca_key) = (ca.display(), ca_key.display());
    let mut words = match is_new {
        true => format!("{ca} is the new authority of the cluster {cluster:?}."),
        false => format!("{ca} already existed, and has signed the certificates."),
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let left = read_expiry(&self::ca_cert_path(out)).saturating_sub(now) / (24 * 60 * 60);
    let valid = match left < u64::from(*days) && !is_new {
        true => format!("{left} days, like the authority: make a new one in time"),
        false if *days == 1 => "1 day".to_owned(),
        false => format!("{days} days"),
    };
    words.push_str(&format!(
        "\nAnyone with {ca_key} can act as any node: don't copy it to the nodes. Valid for \
         {valid}:\n"
    ));
    Ok(words)
}

/// For each node, the line of its TOML file.
pub(super) fn settings(args: &Wanted) -> String {
    let line = |&node: &NodeId| {
        let TlsFiles { ca, certificate, key } = files(&args.out, node);
        format!(
            "\n{node}: security.tls = {{ ca = {ca:?}, certificate = {certificate:?}, key = {key:?} }}"
        )
    };
    BTreeSet::from_iter(&args.nodes).into_iter().map(line).collect()
}

/// On the curve P-256, whatever rcgen prefers: with P-384, each handshake costs several times as much.
fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

#[cfg(test)]
mod tests;
