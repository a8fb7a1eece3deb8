//! The edge: connections and protection, shared by nodes and the balancer. It depends on neither.

pub(crate) mod address;
pub(crate) mod body;
pub(crate) mod byte_size;
pub(crate) mod connection;
pub(crate) mod connector;
pub(crate) mod duration;
pub(crate) mod headers;
pub(crate) mod keyed_hash;
pub(crate) mod pool;
pub(crate) mod problem;
pub mod protection;
pub(crate) mod recorder;
pub(crate) mod request_id;
pub(crate) mod server;
pub(crate) mod socket;
pub(crate) mod trunk;
