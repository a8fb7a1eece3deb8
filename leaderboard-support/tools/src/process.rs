//! What a command needs from its process: log output, file descriptors, and signals.

pub mod log_lines;
pub mod open_files;
pub mod shutdown;
