//! The upgrade test: this code must do with the commands and snapshots of each release what that
//! release did. `RECORD=1 cargo test --test mini upgrade` adds the recording of a release.

use std::fs;
use std::path::{Path, PathBuf};

use mini_leaderboard::state::{Command, Leaderboard};
use raft_testkit::Recording;

const ADVICE: &str = "Read \"Change the state\" in README.md. In a new project that has no data \
    yet, delete tests/mini/recordings, and run `RECORD=1 cargo test --test mini upgrade`";

/// A recording tests only what it has, so use every command, and provoke every refusal.
fn commands() -> Vec<Command> {
    let votes = [("ann", 5), ("bob", 7), ("ann", 1), ("zoë", 0), ("bob", u64::MAX), ("bob", 300)];
    votes.map(|(player, score)| Command::Vote { player: player.into(), score }).into()
}

#[test]
fn recordings_of_all_releases_replay() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/mini/recordings");
    let files = recordings(&directory);
    for file in &files {
        if let Err(why) = Recording::load(file).unwrap().replay_typed::<Leaderboard>() {
            panic!("this code breaks the data of {}: {why}.\n{ADVICE}", file.display());
        }
    }

    // Only the last release shares a cluster with this code, unless all nodes stop for the upgrade.
    let current = Recording::record_typed::<Leaderboard>(commands()).unwrap();
    let record = std::env::var("RECORD").ok();
    if let Some(last) = files.last()
        && record.as_deref() != Some("stop-all")
    {
        let released = Recording::load(last).unwrap();
        let same_forms = released.check_rolling_upgrade::<Leaderboard>();
        if let Err(why) =
            same_forms.and_then(|()| released.check_versions::<Leaderboard>(&current, &[]))
        {
            panic!("this code cannot run beside that of {}: {why}.\n{ADVICE}", last.display());
        }
    }

    // This comes last, because the checks would compare the new recording with itself.
    if record.is_some() {
        fs::create_dir_all(&directory).unwrap();
        current.save(directory.join(format!("{:04}.recording", files.len() + 1))).unwrap();
    } else {
        assert!(!files.is_empty(), "there is no recording.\n{ADVICE}");
    }
}

/// The oldest first.
fn recordings(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory).into_iter().flatten().map(|file| file.unwrap().path());
    let mut files = Vec::from_iter(files.filter(|it| it.extension() == Some("recording".as_ref())));
    files.sort();
    files
}
