use std::error::Error;
use std::{env, fs};

use raft_testkit::Recording;
use recipes::scoreboard::{Board, Command};

fn commands() -> Vec<Command> {
    let add = |player: &str, points| Command::Add { player: player.into(), points };
    let remove = Command::Remove { player: "bob".into() };
    vec![add("alice", 10), add("bob", 7), add("alice", u64::MAX), remove, add("eve", 1)]
}

/// At each release, run this with `RECORD=1`, and commit the new file.
#[test]
fn recordings_of_all_releases_replay() -> Result<(), Box<dyn Error>> {
    if env::var_os("RECORD").is_some() {
        fs::create_dir_all("tests/recordings")?;
        let path = concat!("tests/recordings/", env!("CARGO_PKG_VERSION"));
        Recording::record_typed::<Board>(commands())?.save(path)?;
    }
    for file in fs::read_dir("tests/recordings").map_err(|why| format!("set RECORD=1: {why}"))? {
        let recording = Recording::load(file?.path())?;
        recording.replay_typed::<Board>()?;
        // Only for the releases that will run in one cluster with this one.
        recording.check_rolling_upgrade::<Board>()?;
    }
    Ok(())
}
