//! Tests of several groups on one disk.

mod group_files;
mod shared_disk;
mod shared_logs;
