//! Certificates of nodes are checked before they are used.

use std::assert_matches;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raft_env::reload::{Validity, Validness, roughly};
use test_certificates::{Authority, DAY, VALID};

use super::*;

const NAME: &str = "n1.prod.raft.internal";

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn tls_files([ca, certificate, key]: [PathBuf; 3]) -> TlsFiles {
    TlsFiles { ca, certificate, key }
}

/// Checks the files that `make` creates, for node 1 of `prod`.
fn check_files(make: impl FnOnce(&std::path::Path) -> [PathBuf; 3]) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    tls_files(make(dir.path())).check("prod", id(1)).map_err(|why| why.to_string())
}

#[test]
fn node_dns_name_contains_node_id_and_valid_cluster_name() {
    assert_eq!(TlsFiles::node_name("prod", id(3)).unwrap(), "n3.prod.raft.internal");
    let longest = "x".repeat(63);
    assert!(TlsFiles::node_name(&longest, id(u64::MAX)).is_ok());
    for wrong in ["", "Prod", "a.b", "-a", "a-", "a b", "ä", "*", &"x".repeat(64)] {
        let error = TlsFiles::node_name(wrong, id(1)).unwrap_err();
        assert_eq!(error.field, "cluster", "{wrong}");
    }
}

#[test]
fn certificate_must_name_own_node() {
    let authority = Authority::new("ours");
    let with = |names: &[&str]| check_files(|dir| authority.write(dir, "n", names, VALID));
    assert_eq!(with(&[NAME]), Ok(()));
    assert_eq!(with(&["localhost", "N1.Prod.raft.internal"]), Ok(()), "case means nothing");
    for wrong in [
        "n2.prod.raft.internal",
        "n1.test.raft.internal",
        "*.prod.raft.internal",
        "n1.prod.raft.internal.example",
        "localhost",
    ] {
        let why = with(&[wrong]).unwrap_err();
        assert!(why.contains(NAME) && why.contains(wrong), "{why}");
        assert!(!why.contains("authorities"), "{why}");
    }
    // A wildcard beside the node's own name does no harm, because a wildcard matches no node.
    assert_eq!(with(&[NAME, "*.prod.raft.internal"]), Ok(()));
    let (pem, _) = authority.sign(&["*.prod.raft.internal"], VALID);
    use rustls::pki_types::pem::PemObject as _;
    let der = rustls::pki_types::CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let names = CertificateNames::from_certificate(&der);
    assert!(!names.contains(NAME), "{names}");
    assert_eq!(CertificateNames::from_certificate(&b"nonsense"[..].into()).to_string(), "no node");
}

#[test]
fn tls_error_names_unusable_file() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let write = |dir: &std::path::Path| ours.write(dir, "n1", &[NAME], VALID);
    let replaced = |which: usize, content: &str| {
        check_files(|dir| {
            let paths = write(dir);
            std::fs::write(&paths[which], content).unwrap();
            paths
        })
        .unwrap_err()
    };
    let no_pem = ["n1-ca.pem: it holds no cert", "n1.pem: it holds no cert", "n1.key: it holds no"];
    for (which, words) in no_pem.into_iter().enumerate() {
        for content in ["", "nonsense", "-----BEGIN NONSENSE-----\nAAAA\n-----END NONSENSE-----\n"]
        {
            let why = replaced(which, content);
            assert!(why.contains(words), "{why}");
        }
        let missing = check_files(|dir| {
            let paths = write(dir);
            std::fs::remove_file(&paths[which]).unwrap();
            paths
        });
        assert!(missing.unwrap_err().starts_with("cannot read"));
    }
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    assert!(replaced(0, damaged).contains("n1-ca.pem"));
    assert!(replaced(1, damaged).contains("n1.pem"));
    assert!(replaced(0, &theirs.pem()).contains("n1.pem: not with the authorities of"));
    let why = replaced(2, &ours.sign(&[NAME], VALID).1);
    assert!(why.contains("n1.key: not with the certificate"), "{why}");
    assert!(replaced(2, &"x".repeat(2 << 20)).contains("larger than 1 MiB"));
    // Both authorities are trusted during the replacement of an authority.
    let both = check_files(|dir| {
        let paths = write(dir);
        std::fs::write(&paths[0], theirs.pem() + &ours.pem()).unwrap();
        paths
    });
    assert_eq!(both, Ok(()));
}

#[test]
fn expired_or_future_certificate_loads_and_reports_validity() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("ours");
    let now = SystemTime::now();
    let validness = |valid| {
        let paths = tls_files(authority.write(dir.path(), "n1", &[NAME], valid));
        let read = raft_env::reload::read_all(&paths.paths()).unwrap();
        Credentials::load(&read, NAME).unwrap().validity.at(now)
    };
    assert_eq!(validness(VALID), Validness::Valid);
    // The certificates are created slightly later than `now`.
    let near = |seconds: u64, expected: i64| seconds.abs_diff(expected.unsigned_abs()) < 30;
    let ending = validness(-100 * DAY..13 * DAY);
    assert_matches!(ending, Validness::Ending(rest) if near(rest, 13 * DAY));
    let expired = validness(-100 * DAY..-DAY);
    assert_matches!(expired, Validness::Expired(since) if near(since, DAY));
    let early = validness(DAY..9 * DAY);
    assert_matches!(early, Validness::NotYet(rest) if near(rest, DAY));
    // A certificate from another authority is never accepted, expired or not.
    let paths =
        tls_files(Authority::new("theirs").write(dir.path(), "n1", &[NAME], -9 * DAY..-DAY));
    std::fs::write(&paths.ca, authority.pem()).unwrap();
    assert!(paths.check("prod", id(1)).is_err());
}

/// Other nodes check the certificates between the node's own and the authority too.
#[test]
fn chain_validity_is_intersection_of_its_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, now) = (Authority::new("ours"), SystemTime::now());
    let validness = |of_delegate, of_node| {
        let delegate = ours.intermediate("delegate", of_delegate);
        let paths = tls_files(delegate.write(dir.path(), "n1", &[NAME], of_node));
        let own = std::fs::read_to_string(&paths.certificate).unwrap();
        std::fs::write(&paths.certificate, own + &delegate.pem()).unwrap();
        std::fs::write(&paths.ca, ours.pem()).unwrap();
        let read = raft_env::reload::read_all(&paths.paths()).unwrap();
        Credentials::load(&read, NAME).unwrap().validity.at(now)
    };
    assert_eq!(validness(VALID, VALID), Validness::Valid);
    let ending = validness(-100 * DAY..9 * DAY, -100 * DAY..100 * DAY);
    assert_matches!(ending, Validness::Ending(rest) if rest < 10 * DAY.unsigned_abs());
    let expired = validness(-100 * DAY..-3 * DAY, -100 * DAY..-DAY);
    assert_matches!(expired, Validness::Expired(since) if since > 2 * DAY.unsigned_abs());
}

#[test]
fn authority_validity_among_several_is_that_of_signer() {
    let dir = tempfile::tempdir().unwrap();
    let authorities = [9, 50, 900].map(|days| {
        (days * DAY, Authority::with_validity(&format!("for {days} days"), 0..days * DAY))
    });
    let trusted = String::from_iter(authorities.iter().map(|(_, it)| it.pem()));
    for (lifetime, signer) in &authorities {
        let paths = tls_files(signer.write(dir.path(), "n1", &[NAME], VALID));
        std::fs::write(&paths.ca, &trusted).unwrap();
        let read = raft_env::reload::read_all(&paths.paths()).unwrap();
        let validity = Credentials::load(&read, NAME).unwrap().authority_validity.unwrap();
        assert_eq!(validity.until - validity.from, lifetime.unsigned_abs());
    }
}

#[test]
fn expiry_warning_period_depends_on_certificate_lifetime() {
    let day = DAY.unsigned_abs();
    let at = |from, until, now| Validity { from, until }.at(UNIX_EPOCH + Duration::from_secs(now));
    assert_eq!(at(0, 90 * day, 75 * day), Validness::Valid);
    assert_eq!(at(0, 90 * day, 76 * day), Validness::Ending(14 * day));
    assert_eq!(at(0, 90 * day, 90 * day), Validness::Ending(0));
    assert_eq!(at(0, 90 * day, 90 * day + 1), Validness::Expired(1));
    assert_eq!(at(9, 90 * day, 8), Validness::NotYet(1));
    assert_eq!(at(0, 3 * day, day), Validness::Valid);
    assert_eq!(at(0, 3 * day, 2 * day), Validness::Ending(day));
    let rough = [(0, "0 seconds"), (1, "1 second"), (3600, "60 minutes"), (14 * day, "14 days")];
    for (seconds, words) in rough {
        assert_eq!(roughly(seconds), words);
    }
}
