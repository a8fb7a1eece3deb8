#![doc = include_str!("../README.md")]

mod cluster;
mod disk;
mod fabric;
mod hooks;
mod invariants;
mod machine;
mod process;
mod sockets;
mod threads;
mod trace;
mod world;

pub use cluster::{Boot, Client, Observed, SimCluster};
pub use fabric::Link;
pub use machine::{Machine, Task};
pub use sockets::Dns;
pub use world::World;
