//! The simulator finds and explains failures.

mod node_machine;
mod shrink;
mod spec;
mod unstable;
