//! What a command needs from its process: log output, file descriptors, memory, and signals.

pub mod log_lines;
pub mod memory_limit;
pub mod open_files;
pub mod shutdown;
