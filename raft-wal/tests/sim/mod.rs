//! Tests of the simulated disk.

mod sim_chances;
mod sim_disk;
