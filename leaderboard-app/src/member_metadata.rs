//! The metadata of a node, [`NodeConfig::metadata`], which it sends to the others with its Raft address:
//! `key=value` pairs, separated by spaces. Nodes ignore unknown keys.

use std::net::SocketAddr;

use leaderboard_app_state::version::Version;
use raft_grpc::NodeConfig;

/// The key of the HTTP address for clients.
const HTTP: &str = "http=";

/// The key of the newest version of commands that the node lets the cluster have. A hold lowers it,
/// so that a leader of any release keeps the hold.
const COMMANDS: &str = "commands=";

/// The key of the newest version of commands that the node knows, if it holds an older one.
const KNOWS: &str = "knows=";

/// The key of the node's limit on memory, in bytes.
const MEMORY: &str = "memory=";

/// The longest metadata that [`NodeConfig::metadata`] allows.
const BYTES_MAX: usize = 256;

/// Has a node announce its HTTP address and its version of commands, and refuse peers that cannot
/// read the oldest version that it writes.
pub(crate) fn configure(raft: &mut NodeConfig, http_address: Option<&str>, hold: Option<Version>) {
    if raft.metadata.is_empty() {
        raft.metadata = http_address.map_or_default(from_http_address);
    }
    raft.metadata = with_command_version(&raft.metadata, hold);
    let too_old = 1..Version::OLDEST_WRITTEN.get();
    raft.incompatible_metadata.extend(too_old.map(|version| format!("{COMMANDS}{version}")));
}

/// The metadata of a node with this HTTP address.
pub(crate) fn from_http_address(address: &str) -> String {
    format!("{HTTP}{address}")
}

/// The metadata that an operator gives a member, with all else that the member has `announced`.
pub(crate) fn with_announced(given: &str, announced: &str) -> String {
    let rest = announced.split(' ').filter(|word| !word.starts_with(HTTP));
    let metadata = std::iter::once(given).chain(rest).collect::<Vec<_>>().join(" ");
    if given.is_empty() || metadata.len() > BYTES_MAX { given } else { metadata.trim_end() }
        .to_owned()
}

/// The HTTP address in metadata, if there is one.
pub(crate) fn http_address(metadata: &str) -> Option<&str> {
    let address = metadata.split(' ').find_map(|word| word.strip_prefix(HTTP));
    address.filter(|address| !address.is_empty())
}

/// Adds to the metadata of this node the newest version of commands that it knows, and its hold.
fn with_command_version(metadata: &str, hold: Option<Version>) -> String {
    let newest = Version::NEWEST.get();
    let metadata = match hold {
        Some(hold) => format!("{metadata} {COMMANDS}{} {KNOWS}{newest}", hold.get()),
        None => format!("{metadata} {COMMANDS}{newest}"),
    };
    metadata.trim_start().to_owned()
}

/// The newest version of commands that the node with this metadata knows, if it has spoken.
pub(crate) fn command_version(metadata: &str) -> Option<Version> {
    version_at(metadata, KNOWS).or_else(|| allowed_version(metadata))
}

/// The newest version of commands that it lets the cluster have.
pub(crate) fn allowed_version(metadata: &str) -> Option<Version> {
    version_at(metadata, COMMANDS)
}

/// Whether its `--version-max` keeps the cluster below the newest version of this program.
pub(crate) fn is_held(metadata: &str) -> bool {
    version_at(metadata, KNOWS).is_some()
        && allowed_version(metadata).is_some_and(|it| it < Version::NEWEST)
}

fn version_at(metadata: &str, key: &str) -> Option<Version> {
    metadata.split(' ').find_map(|word| word.strip_prefix(key))?.parse().ok().map(Version::new)
}

/// Adds the limit on this node's memory to its metadata, if there is room.
pub(crate) fn with_memory_max(metadata: &str, bytes: u64) -> String {
    let longer = format!("{metadata} {MEMORY}{bytes}");
    if longer.len() <= BYTES_MAX { longer } else { metadata.to_owned() }
}

/// The limit on the memory of the node with this metadata, if it tells one.
pub(crate) fn memory_max(metadata: &str) -> Option<u64> {
    metadata.split(' ').find_map(|word| word.strip_prefix(MEMORY))?.parse().ok()
}

/// The address where others reach the HTTP port of a node. If the node listens at a wildcard
/// address, the host is that of its Raft address, if that is known.
pub(crate) fn advertised_http_address(
    raft: &NodeConfig,
    http: SocketAddr,
    name: Option<&str>,
) -> Option<String> {
    if !http.ip().is_unspecified() {
        // Certificates are for names, and a name outlasts its address.
        return Some(
            name.map_or_else(|| http.to_string(), |name| format!("{name}:{}", http.port())),
        );
    }
    let listens = || (!raft.listen.ip().is_unspecified()).then(|| raft.listen.to_string());
    let given = raft.advertise.as_ref().or_else(|| raft.peers.get(&raft.id));
    let reached = given.cloned().or_else(listens)?;
    let (host, _port) = reached.rsplit_once(':')?;
    Some(format!("{host}:{}", http.port()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use raft_grpc::NodeId;

    use super::*;

    #[test]
    fn wildcard_http_address_is_advertised_with_raft_host() {
        let told = |http: &str, listen: &str, peer: Option<&str>, advertise: Option<&str>| {
            let id = NodeId::new(1).expect("not zero");
            let peers: BTreeMap<_, _> =
                peer.map(|peer| (id, peer.to_owned())).into_iter().collect();
            let listen = listen.parse().expect("an address");
            let mut raft = NodeConfig::new("c", id, "unused", listen, peers);
            raft.advertise = advertise.map(str::to_owned);
            advertised_http_address(&raft, http.parse().expect("an address"), None)
        };
        for (http, listen, peer, advertise, place) in [
            (
                "10.0.0.1:8081",
                "0.0.0.0:7081",
                Some("a:7081"),
                Some("b:7081"),
                Some("10.0.0.1:8081"),
            ),
            ("0.0.0.0:8081", "0.0.0.0:7081", Some("a:7081"), Some("b:7081"), Some("b:8081")),
            ("0.0.0.0:8081", "0.0.0.0:7081", Some("a:7081"), None, Some("a:8081")),
            ("[::]:8081", "[fd00::1]:7081", None, None, Some("[fd00::1]:8081")),
            ("0.0.0.0:8081", "0.0.0.0:7081", None, None, None),
        ] {
            assert_eq!(told(http, listen, peer, advertise).as_deref(), place);
        }
    }

    #[test]
    fn member_metadata_round_trips_and_ignores_unknown_keys() {
        assert_eq!(http_address(&from_http_address("a:1")), Some("a:1"));
        assert_eq!(http_address("zone=b http=a:1 x"), Some("a:1"));
        for metadata in ["", "http", "http=", "xhttp=a:1"] {
            assert_eq!(http_address(metadata), None, "{metadata}");
            assert_eq!(
                (command_version(metadata), command_version(&with_command_version(metadata, None))),
                (None, Some(Version::NEWEST)),
                "{metadata}"
            );
        }
        assert_eq!(
            http_address(&with_command_version(&from_http_address("a:1"), None)),
            Some("a:1")
        );
        assert_eq!(command_version("commands=10"), Some(Version::new(10)));
    }
}
