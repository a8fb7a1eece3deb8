//! Checks whether clients would accept the certificate that was created for them.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::error::TlsError;

/// Checks that the certificate is valid for these names, for a client that trusts this authority.
pub(super) fn verify_as_client(
    ca: &Path,
    certificate: &Path,
    names: &[String],
) -> Result<(), TlsError> {
    let unusable = |file: &Path, why: &dyn Display| TlsError::Unusable {
        file: file.to_owned(),
        why: why.to_string(),
    };
    let read =
        |file: &Path| CertificateDer::from_pem_file(file).map_err(|why| unusable(file, &why));
    let mut roots = RootCertStore::empty();
    roots.add(read(ca)?).map_err(|why| unusable(ca, &why))?;
    #[allow(deprecated, reason = "`ring` is not post-quantum, but quick to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
    let verifier = verifier.map_err(|why| unusable(ca, &why))?;
    let shown = read(certificate)?;
    for name in names {
        let name =
            ServerName::try_from(name.as_str()).map_err(|why| unusable(certificate, &why))?;
        let verified = verifier.verify_server_cert(&shown, &[], &name, &[], UnixTime::now());
        verified.map_err(|why| unusable(certificate, &why))?;
    }
    Ok(())
}
