//! The simulator finds and explains failures. Tests of whole runs belong here: as unit tests, they
//! would have the simulator compiled a second time.

mod linearizability;
mod node_machine;
mod shrink;
mod spec;
mod unstable;
