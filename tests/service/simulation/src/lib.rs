//! The whole service in a deterministic simulation: see README.md. [`run`] is one seed.

mod archive;
mod bounds;
pub mod campaign;
pub mod clients;
mod cluster;
mod copies;
mod credentials;
mod drills;
mod kinds;
mod leadership;
mod liveness;
mod midnight;
mod nemesis;
mod operator;
mod oracles;
mod pauses;
pub mod reach;
mod replicas;
mod scenario;
mod server;
mod site;
mod slowness;
#[cfg(test)]
mod tests;
mod web_server;

pub use kinds::Kind;
pub use scenario::{Report, run};
