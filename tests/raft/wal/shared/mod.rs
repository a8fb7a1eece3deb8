//! Tests of several groups on one disk.

mod shared_disk;
mod shared_logs;
