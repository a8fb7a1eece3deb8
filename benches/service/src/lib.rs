//! What the benchmarks of the service share: the `cluster` under test, the HTTP `client`, and a
//! closed-loop `load`.

pub mod client;
pub mod cluster;
pub mod fill;
pub mod load;
pub mod ours;
pub mod process;
pub mod servers;

/// Any error.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
