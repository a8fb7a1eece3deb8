//! The clients and servers that the comparisons with rivals and with HAProxy share.

pub mod client;
pub mod load;
pub mod ours;
pub mod servers;
