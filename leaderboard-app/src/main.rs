//! The `leaderboard` command. Its code is in the library, so that other programs can embed it.

use std::process::ExitCode;

/// Allocation takes half of the processor time that it takes with the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The commit of the repository that this file is in; empty without git.
const COMMIT: &str =
    git_version::git_version!(args = ["--always", "--abbrev=8", "--exclude=*"], fallback = "");

fn main() -> ExitCode {
    leaderboard_app::cli::set_commit(option_env!("LEADERBOARD_BUILD_COMMIT").unwrap_or(COMMIT));
    leaderboard_app::cli::main()
}
