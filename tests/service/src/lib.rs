//! The harness of the service's tests and benchmarks.
//!
//! | a test | uses |
//! |---|---|
//! | waits for a timeout | [`worlds`]: a simulated machine, on virtual time |
//! | needs a kernel: signals, files, real sockets | [`program`] for a command, [`single_node`] for one node, [`cluster`] for several |
//! | starts nodes in its own process | [`embedded`], in both worlds; [`proxy`] to harm a link |
//! | sends HTTP | [`client`], in both worlds; [`raw`] for bytes that no client would send |
#![allow(missing_docs, reason = "only tests use it")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

pub mod access;
pub mod client;
pub mod cluster;
pub mod embedded;
pub mod polling;
pub mod program;
pub mod proxy;
pub mod raw;
pub mod response;
pub mod single_node;
pub mod votes;
pub mod worlds;

/// A step that fails returns a message. Callers do not need the kind of the error.
pub type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// The tests that run at once need more than the 256 files of a terminal of macOS. Whatever sets up
/// a server or a process calls this, because a test program has no common start.
pub fn raise_open_files_limit() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(leaderboard_app_process::open_files::raise_limit);
}
