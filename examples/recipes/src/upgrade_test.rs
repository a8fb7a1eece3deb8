use std::error::Error;
use std::{env, fs};

use raft_testkit::{Recorder, Recording, UpgradeError};
use recipes::scoreboard::{Board, Command};

fn record() -> Result<Recording, UpgradeError> {
    let add = |player: &str, points| Command::Add { player: player.into(), points };
    let mut board = Recorder::<Board>::default();
    assert_eq!(board.call(add("alice", 10))?, 10);
    assert_eq!(board.call(add("bob", 7))?, 7);
    assert_eq!(board.call(add("alice", u64::MAX))?, u64::MAX);
    assert_eq!(board.call(Command::Remove { player: "bob".into() })?, 7);
    board.finish()
}

/// At each release, run this with `RECORD=1`, and commit the new file.
#[test]
fn recordings_of_all_releases_replay() -> Result<(), Box<dyn Error>> {
    let current = record()?;
    if env::var_os("RECORD").is_some() {
        fs::create_dir_all("tests/recordings")?;
        current.save(concat!("tests/recordings/", env!("CARGO_PKG_VERSION")))?;
    }

    for file in fs::read_dir("tests/recordings").map_err(|why| format!("set RECORD=1: {why}"))? {
        let recording = Recording::load(file?.path())?;
        recording.replay_typed::<Board>()?;
        // Only for the releases that will run in one cluster with this one.
        recording.check_rolling_upgrade::<Board>()?;
        recording.check_versions::<Board>(&current, &[])?;
    }
    Ok(())
}
