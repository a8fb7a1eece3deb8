//! The limit on connections and files that the process may have open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Log filters depend on this name.
const LOG_TARGET: &str = "leaderboard_app::cli::open_files";

/// Open files besides the connections of clients: connections to other nodes, and files.
const OTHERS: u64 = 256;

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
            target: LOG_TARGET, allowed,
            wanted,
            "the limit of open files is too low for {connections_max} clients: lowering \
             --connections-max to {fitting}; raise `ulimit -n` for more"
        );
        *connections_max = fitting;
    }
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
    fn client_limit_leaves_spare_file_descriptors() {
        let limits = [(1024, 1), (1024, 2), (256, 1), (0, 2), (u64::MAX, 2)];
        let clients = limits.map(|(allowed, per_client)| max_clients(allowed, per_client));
        assert_eq!(clients, [768, 384, 128, 1, u32::MAX]);
    }
}
