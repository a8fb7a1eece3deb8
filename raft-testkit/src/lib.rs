#![doc = include_str!("../README.md")]

mod boot_tasks;
mod cluster;
mod connections;
mod difference;
mod disk;
mod fabric;
mod hooks;
mod hosts;
mod invariants;
mod lasting;
mod machine;
mod observed;
mod process;
mod promise;
mod random_slowness;
mod recording;
mod reference;
mod reset_filter;
mod slowness;
mod sockets;
mod threads;
mod trace;
mod world;

pub use cluster::{Client, SimCluster};
#[doc(hidden)]
pub use connections::ConnectionCount;
pub use fabric::Link;
pub use hosts::{GroupClient, SimHosts};
pub use machine::{Machine, Task};
pub use observed::Observed;
#[doc(hidden)]
pub use observed::PlantedFailure;
pub use promise::{Pauses, Promise};
#[cfg(feature = "typed")]
pub use recording::Recorder;
pub use recording::{Recording, UpgradeError};
pub use reference::Boot;
pub use slowness::Work;
pub use sockets::Dns;
pub use world::World;
