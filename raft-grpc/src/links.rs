//! The network between the nodes: outgoing and incoming connections, and the handshake on them.

pub(crate) mod address_book;
mod allowance;
pub(crate) mod connect;
pub(crate) mod convert;
pub(crate) mod failure_detector;
pub(crate) mod forward;
pub(crate) mod groups;
pub(crate) mod handshake;
pub(crate) mod inquiry;
pub(crate) mod listener;
pub(crate) mod mount;
pub(crate) mod network;
pub(crate) mod peer;
pub(crate) mod port;
pub(crate) mod probe;
pub(crate) mod receipts;
pub(crate) mod service;
pub(crate) mod simulated_date;
pub(crate) mod slow_links;
pub(crate) mod throttle;
pub(crate) mod transport;
pub(crate) mod wire;
