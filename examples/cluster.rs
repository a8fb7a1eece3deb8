//! `cargo run --example cluster` is `leaderboard cluster` without an installation, and keeps its data in the
//! target directory. With `leaderboard` as its first argument, it is the whole program `leaderboard`.

use std::ffi::OsString;
use std::process::ExitCode;

/// The same allocator as that of the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let mut args: Vec<OsString> = std::env::args_os().collect();
    if args.get(1).is_some_and(|first| first == "leaderboard") {
        args.remove(0);
    }
    // The processes of the cluster are this program too, under the name `leaderboard`.
    if args.first().is_none_or(|name| name != "leaderboard") {
        args.splice(..1, ["leaderboard".into(), "cluster".into()]);
    }
    leaderboard_app::cli::run_from(args)
}
