//! The background tasks of a node.

pub(crate) mod command_version;
pub(crate) mod disk_space;
pub(crate) mod divergence;
pub(crate) mod erasure;
pub(crate) mod season_clock;
pub(crate) mod summary;
pub(crate) mod time_zones;
