//! The guide's `node.toml`, and mistakes in it.

use std::collections::BTreeMap;

use raft_grpc::{NodeConfig, PeerSecurity, TlsFiles};

use crate::{ms, n};

const SHORTEST: &str = r#"
cluster = "test"
id = 1
data_dir = "data"
listen = "127.0.0.1:7081"
peers.1 = "127.0.0.1:7081"
"#;

fn read_with(more: &str) -> Result<NodeConfig, toml::de::Error> {
    toml::from_str(&format!("{SHORTEST}{more}"))
}

#[test]
fn config_with_required_keys_has_defaults_of_new() {
    let (address, config) = ("127.0.0.1:7081", read_with("").unwrap());
    let peers = BTreeMap::from([(n(1), address.to_owned())]);
    assert_eq!(config, NodeConfig::new("test", n(1), "data", address.parse().unwrap(), peers));
}

#[test]
fn config_of_guide_is_valid() {
    let guide = std::fs::read_to_string("../../docs/library.md").unwrap();
    let file = guide.split("```").find_map(|it| it.strip_prefix("toml\n# node.toml")).unwrap();
    let path = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&path, file).unwrap();
    let (config, own) = raft_grpc::cli::read_config::<toml::Table>(&path).unwrap();
    assert!(own.contains_key("http"));
    assert_eq!(config.validate(), Ok(()));
    let [ca, certificate, key] = ["certs/ca.pem", "certs/n1.pem", "certs/n1.key"].map(Into::into);
    assert_eq!(config.security, PeerSecurity::Tls(TlsFiles { ca, certificate, key }));
}

#[test]
fn duration_with_unit_is_read() {
    for (text, millis) in
        [("0s", 0), ("300ms", 300), ("2s", 2000), ("3m", 180_000), ("1h", 3_600_000)]
    {
        let config = read_with(&format!("scrub_interval = {text:?}")).unwrap();
        assert_eq!(config.scrub_interval, ms(millis));
    }
}

#[test]
fn size_with_or_without_unit_is_read() {
    for (value, bytes) in [("4096", 4096), ("'4096'", 4096), ("'64MiB'", 64 << 20)] {
        let config = read_with(&format!("snapshot_after_bytes = {value}")).unwrap();
        assert_eq!(config.snapshot_after_bytes, bytes);
    }
}

#[test]
fn event_journal_takes_any_size_but_zero() {
    let config = read_with("event_journal_bytes_max = '16MiB'").unwrap();
    assert_eq!((config.event_journal_bytes_max, config.validate()), (16 << 20, Ok(())));
    let refused = read_with("event_journal_bytes_max = 0").unwrap().validate().unwrap_err();
    assert_eq!(refused.field, "event_journal_bytes_max");
}

#[test]
fn config_with_mistake_is_refused_with_reason() {
    for (line, reason) in [
        ("jion = true", "unknown field `jion`"),
        ("election_timeout = 300", "ms, s, m or h"),
        ("election_timeout = '300'", "is no duration"),
        ("election_timeout = '1.5s'", "is no duration"),
        ("election_timeout = 'ms'", "is no duration"),
        ("election_timeout = '99999999999999999999h'", "is no duration"),
        ("segment_bytes = '64MB'", "KiB, MiB or GiB"),
        ("segment_bytes = -1", "KiB, MiB or GiB"),
        ("segment_bytes = 1.5", "KiB, MiB or GiB"),
        ("peers.0 = 'a:1'", "whole number from 1"),
        ("peers.n1 = 'a:1'", "n1 has two addresses"),
        ("security = 'none'", "unknown variant"),
        ("security.tls = { ca = '', certificate = '', key = '', crl = '' }", "unknown field `crl`"),
    ] {
        let error = read_with(line).unwrap_err().to_string();
        assert!(error.contains(reason), "{line}: {error}");
    }
}
