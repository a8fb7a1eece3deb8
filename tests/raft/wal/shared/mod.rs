//! Tests of several groups on one disk.

mod budget;
mod group_files;
mod half_deleted;
mod journals;
mod one_log;
mod shared_logs;
mod slow_snapshots;
mod starts;
mod tombstones;
