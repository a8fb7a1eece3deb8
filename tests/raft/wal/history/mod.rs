//! A log keeps its content over restarts, rolls, power cuts, full disks and threads.

mod allocation;
mod copy_on_write;
mod crash;
mod groups;
mod long_segments;
mod operations;
mod preallocation;
mod round_trip;
mod space;
mod stats_and_metrics;
mod storage;
mod threads;
