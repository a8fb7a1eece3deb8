//! A replicated leaderboard. `README.md` follows one vote through these modules.

pub mod api;
pub mod balancer;
pub mod http;
pub mod old_data;
pub mod state;

/// The name of the cluster. A node refuses directories and peers that have another name.
pub const CLUSTER: &str = "mini-typed";
