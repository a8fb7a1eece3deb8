//! A [`NodeConfig`] as people write it, in a file.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::NodeId;
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use crate::config::NodeConfig;
use crate::config::byte_size::parse_bytes;
use crate::config::security::PeerSecurity;

impl<'de> Deserialize<'de> for NodeConfig {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Settings::deserialize(from).map(Settings::with_defaults)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the settings of a node")]
struct Settings {
    cluster: String,
    id: NodeId,
    data_dir: PathBuf,
    listen: SocketAddr,
    #[serde(deserialize_with = "read_peers")]
    peers: BTreeMap<NodeId, String>,
    join: Option<bool>,
    advertise: Option<String>,
    metadata: Option<String>,
    incompatible_metadata: Option<Vec<String>>,
    version_max: Option<u32>,
    security: Option<PeerSecurity>,
    election_timeout: Option<TextDuration>,
    heartbeat_interval: Option<TextDuration>,
    leader_priority: Option<u8>,
    spread_leaders: Option<bool>,
    lease_clock_drift_ppm: Option<u32>,
    request_timeout: Option<TextDuration>,
    shutdown_grace: Option<TextDuration>,
    command_bytes_max: Option<Size>,
    segment_bytes: Option<Size>,
    allocate_segments: Option<bool>,
    snapshot_after_bytes: Option<Size>,
    snapshot_after_bytes_max: Option<Size>,
    trailing_bytes_max: Option<Size>,
    restore_backlog_bytes_max: Option<Size>,
    log_bytes_max: Option<Size>,
    event_journal_bytes_max: Option<Size>,
    snapshot_bytes_per_second_max: Option<Size>,
    scrub_interval: Option<TextDuration>,
    accept_data_loss: Option<bool>,
    labelled_groups_max: Option<usize>,
}

impl Settings {
    /// Names every field, so that a new one cannot be forgotten here.
    fn with_defaults(self) -> NodeConfig {
        let base = NodeConfig::new(self.cluster, self.id, self.data_dir, self.listen, self.peers);
        NodeConfig {
            cluster: base.cluster,
            id: base.id,
            data_dir: base.data_dir,
            listen: base.listen,
            peers: base.peers,
            join: self.join.unwrap_or(base.join),
            advertise: self.advertise.or(base.advertise),
            metadata: self.metadata.unwrap_or(base.metadata),
            incompatible_metadata: self.incompatible_metadata.unwrap_or(base.incompatible_metadata),
            version_max: self.version_max.or(base.version_max),
            security: self.security.unwrap_or(base.security),
            election_timeout: self.election_timeout.map_or(base.election_timeout, |it| it.0),
            heartbeat_interval: self.heartbeat_interval.map_or(base.heartbeat_interval, |it| it.0),
            leader_priority: self.leader_priority.unwrap_or(base.leader_priority),
            spread_leaders: self.spread_leaders.unwrap_or(base.spread_leaders),
            lease_clock_drift_ppm: self.lease_clock_drift_ppm.or(base.lease_clock_drift_ppm),
            request_timeout: self.request_timeout.map_or(base.request_timeout, |it| it.0),
            shutdown_grace: self.shutdown_grace.map_or(base.shutdown_grace, |it| it.0),
            command_bytes_max: self.command_bytes_max.map_or(base.command_bytes_max, |it| it.0),
            segment_bytes: self.segment_bytes.map_or(base.segment_bytes, |it| it.0),
            allocate_segments: self.allocate_segments.unwrap_or(base.allocate_segments),
            snapshot_after_bytes: self
                .snapshot_after_bytes
                .map_or(base.snapshot_after_bytes, |it| it.0),
            snapshot_after_bytes_max: self
                .snapshot_after_bytes_max
                .map_or(base.snapshot_after_bytes_max, |it| it.0),
            trailing_bytes_max: self.trailing_bytes_max.map_or(base.trailing_bytes_max, |it| it.0),
            restore_backlog_bytes_max: self
                .restore_backlog_bytes_max
                .map_or(base.restore_backlog_bytes_max, |it| it.0),
            log_bytes_max: self.log_bytes_max.map_or(base.log_bytes_max, |it| it.0),
            event_journal_bytes_max: self
                .event_journal_bytes_max
                .map_or(base.event_journal_bytes_max, |it| it.0),
            snapshot_bytes_per_second_max: self
                .snapshot_bytes_per_second_max
                .map_or(base.snapshot_bytes_per_second_max, |it| it.0),
            scrub_interval: self.scrub_interval.map_or(base.scrub_interval, |it| it.0),
            accept_data_loss: self.accept_data_loss.unwrap_or(base.accept_data_loss),
            labelled_groups_max: self.labelled_groups_max.unwrap_or(base.labelled_groups_max),
        }
    }
}

/// The keys of a table are text in TOML and in JSON.
fn read_peers<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<NodeId, String>, D::Error> {
    let mut peers = BTreeMap::new();
    for (key, address) in BTreeMap::<String, String>::deserialize(from)? {
        let id: NodeId = key.parse().map_err(|why| D::Error::custom(format!("{key:?}: {why}")))?;
        if peers.insert(id, address).is_some() {
            return Err(D::Error::custom(format!("{id} has two addresses")));
        }
    }
    Ok(peers)
}

/// A whole number with its unit.
struct TextDuration(Duration);

impl<'de> Deserialize<'de> for TextDuration {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(DurationVisitor).map(Self)
    }
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number of ms, s, m or h, as in \"300ms\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        let invalid = || {
            E::custom(format!("{text:?} is no duration: write a whole number and ms, s, m or h"))
        };
        let unit_start = text.find(|it: char| !it.is_ascii_digit()).ok_or_else(invalid)?;
        let (number, unit) = text.split_at(unit_start);
        let unit_millis = match unit {
            "ms" => 1,
            "s" => 1000,
            "m" => 60_000,
            "h" => 3_600_000,
            _ => return Err(invalid()),
        };
        let number: u32 = number.parse().map_err(|_| invalid())?;
        Ok(Duration::from_millis(u64::from(number) * unit_millis))
    }
}

/// A number of bytes, or a text with a unit.
struct Size(u64);

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(SizeVisitor).map(Self)
    }
}

struct SizeVisitor;

impl Visitor<'_> for SizeVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number of bytes, KiB, MiB or GiB, as in \"64MiB\"")
    }

    fn visit_u64<E: Error>(self, bytes: u64) -> Result<u64, E> {
        Ok(bytes)
    }

    fn visit_i64<E: Error>(self, bytes: i64) -> Result<u64, E> {
        u64::try_from(bytes).map_err(|_| E::invalid_value(Unexpected::Signed(bytes), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        parse_bytes(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}
