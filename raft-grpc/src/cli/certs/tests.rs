//! Nodes accept the certificates that are created for them.

use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;

use super::*;

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn args(out: &Path, nodes: &[u64]) -> Wanted {
    Wanted {
        out: out.to_owned(),
        cluster: "prod".into(),
        nodes: nodes.iter().map(|&number| id(number)).collect(),
        http: Vec::new(),
        days: 90,
        renew: false,
    }
}

fn file_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn new_ca_issues_usable_node_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("a/certs");
    let words = run(&args(&out, &[1, 2, 2])).unwrap();
    assert!(words.contains("new authority of the cluster \"prod\""), "{words}");
    let words = settings(&args(&out, &[1, 2, 2]));
    assert_eq!(words.matches("security.tls").count(), 2, "{words}");
    assert!(words.contains("n2.key"), "{words}");
    let all = ["ca.key", "ca.pem", "n1.key", "n1.pem", "n2.key", "n2.pem"];
    assert_eq!(file_names(&out), all);
    for name in all {
        let mode = fs::metadata(out.join(name)).unwrap().permissions().mode() & 0o777;
        let is_key = name.ends_with(".key");
        assert!(if is_key { mode == 0o600 } else { mode & !0o644 == 0 }, "{name}: {mode:o}");
    }
    files(&out, id(1)).check("prod", id(1)).unwrap();
    files(&out, id(2)).check("prod", id(2)).unwrap();
    // Each is for its node and its cluster only.
    assert!(files(&out, id(1)).check("prod", id(2)).is_err());
    assert!(files(&out, id(1)).check("test", id(1)).is_err());
}

#[test]
fn certificate_expiry_is_capped_by_ca() {
    let dir = tempfile::tempdir().unwrap();
    make(&args(dir.path(), &[1])).unwrap();
    let (mut authority, _) =
        Authority::open(dir.path(), "prod", &mut StagedFiles::default()).unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert!((now + 1..u64::MAX).contains(&authority.expires));
    authority.expires = now + 1000;
    let file = dir.path().join("short.pem");
    fs::write(&file, authority.issue_node_cert(id(1), 90).unwrap().0).unwrap();
    assert_eq!(read_expiry(&file), now + 1000);
}

#[test]
fn existing_files_are_overwritten_only_with_renew() {
    let dir = tempfile::tempdir().unwrap();
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    make(&args(dir.path(), &[1])).unwrap();
    let before = ["ca.pem", "ca.key", "n1.pem", "n1.key"].map(read);
    let error = make(&args(dir.path(), &[2, 1])).unwrap_err();
    assert_matches!(&error, CertsError::Exists(file) if file.ends_with("n1.pem"));
    assert_eq!(file_names(dir.path()).len(), 4, "not even node 2");
    // Another node, by the same authority.
    let words = run(&args(dir.path(), &[2])).unwrap();
    assert!(words.contains("already existed"), "{words}");
    files(dir.path(), id(2)).check("prod", id(2)).unwrap();
    assert_eq!(["ca.pem", "ca.key", "n1.pem", "n1.key"].map(read), before);
    // New certificates, by the same authority.
    assert!(!make(&Wanted { renew: true, ..args(dir.path(), &[1]) }).unwrap());
    assert_eq!(["ca.pem", "ca.key"].map(read), before[..2]);
    assert!(["n1.pem", "n1.key"].map(read).iter().zip(&before[2..]).all(|(new, old)| new != old));
    files(dir.path(), id(1)).check("prod", id(1)).unwrap();
    assert_eq!(file_names(dir.path()).len(), 6);
}

#[test]
fn unusable_ca_leaves_files_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let ours = dir.path().join("ours");
    make(&args(&ours, &[1])).unwrap();
    let before = file_names(&ours);
    let mut other = args(&ours, &[2]);
    other.cluster = "test".into();
    let error = make(&other).unwrap_err();
    assert!(error.to_string().contains("that of the cluster \"test\""), "{error}");
    assert_eq!(file_names(&ours), before);
    // The key of another authority.
    let theirs = dir.path().join("theirs");
    make(&args(&theirs, &[1])).unwrap();
    fs::copy(theirs.join("ca.key"), ours.join("ca.key")).unwrap();
    let error = make(&args(&ours, &[2])).unwrap_err();
    assert_matches!(error, CertsError::Unusable { .. });
    fs::write(ours.join("ca.key"), "nonsense").unwrap();
    assert_matches!(make(&args(&ours, &[2])), Err(CertsError::Sign { .. }));
    fs::remove_file(ours.join("ca.key")).unwrap();
    let error = make(&args(&ours, &[2])).unwrap_err();
    assert!(error.to_string().contains("ca.key is missing"), "{error}");
    assert_eq!(file_names(&ours), ["ca.pem", "n1.key", "n1.pem"]);
}

#[test]
fn invalid_cluster_name_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut wrong = args(dir.path(), &[1]);
    wrong.cluster = "Our Cluster".into();
    assert_matches!(make(&wrong), Err(CertsError::Name(_)));
    assert!(file_names(dir.path()).is_empty());
}

#[test]
fn http_certificate_is_not_valid_as_peer_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let http = vec!["game.example".to_owned(), "127.0.0.1".to_owned()];
    run(&Wanted { http: http.clone(), ..args(dir.path(), &[]) }).unwrap();
    assert_eq!(file_names(dir.path()), ["ca.key", "ca.pem", "http.key", "http.pem"]);
    let [certificate, key] = http_files(dir.path());
    clients::verify_as_client(&ca_cert_path(dir.path()), &certificate, &http).unwrap();
    let other = ["other.example".to_owned()];
    assert!(clients::verify_as_client(&ca_cert_path(dir.path()), &certificate, &other).is_err());
    let as_node = TlsFiles { ca: ca_cert_path(dir.path()), certificate, key };
    assert!(as_node.check("prod", id(1)).is_err());
    let again = make(&Wanted { http, ..args(dir.path(), &[1]) }).unwrap_err();
    assert_matches!(&again, CertsError::Exists(file) if file.ends_with("http.pem"));
    assert_eq!(file_names(dir.path()).len(), 4);
}

#[test]
fn renew_without_authority_makes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let error = run(&Wanted { renew: true, ..args(&dir.path().join("typo"), &[1]) }).unwrap_err();
    assert_matches!(error, CertsError::NothingToRenew(_));
    assert!(file_names(dir.path()).is_empty());
}

#[test]
fn generated_key_is_on_curve_p256() {
    assert!(super::generate_key().unwrap().is_compatible(&rcgen::PKCS_ECDSA_P256_SHA256));
}
