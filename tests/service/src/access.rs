//! Keeps tests away from the user's own local admin key.
//!
//! Processes run with the default access, and share a key below `target`, which [`Client`] sends as
//! commands do. Servers in the test's own process cannot have another environment, and are open.
//!
//! [`Client`]: crate::client::Client

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::LazyLock;

use leaderboard_app::balancer::{BalancerConfig, NodeAddress};
use leaderboard_app::protection::{Access, LocalKeyFile, Protection};

/// The `XDG_DATA_HOME` of all processes.
pub static DATA_HOME: LazyLock<PathBuf> =
    LazyLock::new(|| std::env::current_exe().unwrap().with_file_name("data-home"));

/// The place of the key in a data home.
pub const KEY_PATH: &str = "leaderboard/admin.key";

pub static LOCAL_KEY: LazyLock<String> =
    LazyLock::new(|| LocalKeyFile::at(DATA_HOME.join(KEY_PATH)).read_or_create().unwrap());

pub fn open_protection() -> Protection {
    let mut protection = Protection::default();
    protection.access = Access::Open;
    protection
}

pub fn balancer_config(listen: SocketAddr, nodes: Vec<NodeAddress>) -> BalancerConfig {
    BalancerConfig { protection: open_protection(), ..BalancerConfig::new(listen, nodes) }
}
