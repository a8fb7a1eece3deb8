//! The limit on connections and files that the process may have open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::memory_limit::system_limit;

/// Open files besides the connections of clients: connections to other nodes, and files.
const OTHERS: u64 = 256;

/// A balancer's connections to nodes. Most requests and streams share one.
const TO_NODES: u32 = 2048;

/// The memory of a connection with TLS and HTTP/2, and its share of all else.
const CLIENT_BYTES: u64 = 96 << 10;

/// A balancer's default is meant to be lowered. Only below this is that worth a warning.
const FEW_CLIENTS: u32 = 4096;

/// The highest limit that macOS accepts (`OPEN_MAX`), whatever maximum it reports.
const MACOS_MAX: u64 = 10_240;

/// Raises the limit as far as the system allows. The usual limit, 1,024, is for programs that still
/// use `select`; with it, many clients would keep a balancer from reaching its nodes.
pub fn raise_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // Some systems have no maximum, but refuse to remove the limit. Then the old one stays.
    let current = if cfg!(target_os = "macos") {
        Some(MACOS_MAX.min(maximum.unwrap_or(MACOS_MAX)))
    } else {
        maximum
    };
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}

/// Raises the limit, and lowers `connections_max` if it is still too low for that many clients with
/// `per_client` descriptors each.
pub fn fit_connection_limit(connections_max: &mut u32, per_client: u64) {
    raise_limit();
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let fitting = max_clients(allowed, per_client);
    if fitting < *connections_max {
        let wanted = u64::from(*connections_max) * per_client + OTHERS;
        tracing::warn!(
            allowed,
            wanted,
            "the limit of open files is too low for {connections_max} clients: lowering \
             --connections-max to {fitting}; raise `ulimit -n` for more"
        );
        *connections_max = fitting;
    }
}

/// Lowers the `connections_max` of a balancer to what its descriptors and its memory allow.
pub fn fit_balancer_limit(connections_max: &mut u32, default: u32) {
    raise_limit();
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let memory = system_limit();
    let fitting = max_balancer_clients(allowed, memory);
    if fitting < *connections_max {
        let message = format!(
            "there are not enough open files or memory for {connections_max} clients: lowering \
             --connections-max to {fitting}; raise `ulimit -n` or the limit of memory for more"
        );
        match fitting < FEW_CLIENTS || *connections_max != default {
            true => tracing::warn!(allowed, memory, "{message}"),
            false => tracing::debug!(allowed, memory, "{message}"),
        }
        *connections_max = fitting;
    }
}

fn max_balancer_clients(allowed: u64, memory: u64) -> u32 {
    let by_descriptors =
        max_clients(allowed, 2).max(max_clients(allowed, 1).saturating_sub(TO_NODES));
    by_descriptors.min(u32::try_from(memory / CLIENT_BYTES).unwrap_or(u32::MAX)).max(1)
}

/// Under a very low limit, clients get half of it.
fn max_clients(allowed: u64, per_client: u64) -> u32 {
    let for_clients = allowed.saturating_sub(OTHERS).max(allowed / 2);
    u32::try_from(for_clients / per_client).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn balancer_limit_follows_descriptors_and_memory() {
        let machines = [(1024, 1 << 40), (20_000, 1 << 40), (u64::MAX, 96 << 20)];
        assert_eq!(
            machines.map(|(files, memory)| max_balancer_clients(files, memory)),
            [384, 17_696, 1024]
        );
    }

    #[test]
    fn client_limit_leaves_spare_file_descriptors() {
        let limits = [(1024, 1), (1024, 2), (256, 1), (0, 2), (u64::MAX, 2)];
        let clients = limits.map(|(allowed, per_client)| max_clients(allowed, per_client));
        assert_eq!(clients, [768, 384, 128, 1, u32::MAX]);
    }
}
