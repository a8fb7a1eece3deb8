//! Tests of the simulated disk.

mod sim_disk;
mod sim_probabilities;
