//! The upgrade test of `raft-testkit` finds the edits that lose data or split nodes.

use std::assert_matches;
use std::collections::HashMap;
use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_grpc::typed::{Context, Replicated};
use raft_grpc::{AppliedEntry, Capture, LogIndex, RestoreError, StateMachine};
use raft_testkit::{Recorder, Recording, UpgradeError};
use serde::{Deserialize, Serialize};

use super::leases::{New, NewCommand, Old, OldCommand};

/// A release of a counter: its fields, those of its command, and `apply`.
macro_rules! release {
    ($name:ident { $($fields:tt)* } $command:ident { $($arguments:tt)* }
     $response:ty, $apply:expr $(, $items:item)*) => {
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        struct $name { $($fields)* }

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct $command { $($arguments)* }

        impl Replicated for $name {
            type Command = $command;
            type Response = $response;
            $($items)*

            fn apply(&mut self, command: $command, _: Context) -> $response {
                let apply: fn(&mut Self, $command) -> $response = $apply;
                apply(self, command)
            }
        }
    };
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Total {
    total: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct TotalAndStep {
    total: u64,
    step: u64,
}

fn add(total: &mut u64, step: u64) -> Total {
    *total += step;
    Total { total: *total }
}

release!(First { total: u64 } Add { step: u64 } Total, |it, by| add(&mut it.total, by.step));

fn first_release() -> Recording {
    Recording::record_typed::<First>((1..=10).map(|step| Add { step })).unwrap()
}

fn replayed<A: Replicated>() -> String {
    first_release().replay_typed::<A>().unwrap_err().to_string()
}

fn stops_old_nodes<A: Replicated>() -> String {
    first_release().replay_typed::<A>().unwrap();
    first_release().check_rolling_upgrade::<A>().unwrap_err().to_string()
}

#[test]
fn recording_of_version_1_keeps_its_bytes_and_replays() {
    let pinned = concat!(env!("CARGO_MANIFEST_DIR"), "/typed/counter-0.1.7.recording");
    let loaded = Recording::load(pinned).unwrap();
    loaded.replay_typed::<First>().unwrap();
    loaded.check_rolling_upgrade::<First>().unwrap();

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("recording");
    loaded.save(&path).unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), std::fs::read(pinned).unwrap());
}

#[test]
fn new_recording_has_pinned_bytes_and_replaces_no_file() {
    let pinned = concat!(env!("CARGO_MANIFEST_DIR"), "/typed/counter-0.2.0.recording");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("recording");
    first_release().save(&path).unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), std::fs::read(pinned).unwrap());
    Recording::load(pinned).unwrap().replay_typed::<First>().unwrap();
    assert_eq!(first_release().save(&path).unwrap_err().kind(), ErrorKind::AlreadyExists);
}

#[test]
fn recording_that_is_cut_changed_or_empty_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("recording");
    first_release().save(&path).unwrap();
    let whole = std::fs::read(&path).unwrap();
    for at in (0..whole.len()).step_by(29) {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        for damaged in [&changed, &whole[..at]] {
            std::fs::write(&path, damaged).unwrap();
            assert_eq!(Recording::load(&path).unwrap_err().kind(), ErrorKind::InvalidData);
        }
    }
    assert_eq!(Recording::record_typed::<First>([]), Err(UpgradeError::Empty));
}

#[test]
fn renamed_field_is_found_in_command_and_in_state() {
    release!(Points { total: u64 } AddPoints { #[serde(default)] points: u64 } Total,
        |it, by| add(&mut it.total, by.points));
    release!(Sum { #[serde(default)] sum: u64 } AddToSum { step: u64 } Total,
        |it, by| add(&mut it.sum, by.step));
    let (command, state) = (replayed::<Points>(), replayed::<Sum>());
    assert!(command.contains("command 1") && command.contains("AddPoints"), "{command}");
    assert!(state.contains("snapshot after command 3") && state.contains("`total`"), "{state}");
}

#[test]
fn old_command_with_new_effect_is_found() {
    release!(Counts { total: u64, #[serde(default)] votes: u64 } Vote { step: u64 } Total,
        |it, by| { it.votes += 1; add(&mut it.total, by.step) });
    // Only the last command has another effect.
    release!(Capped { total: u64 } AddCapped { step: u64 } Total,
        |it, by| add(&mut it.total, by.step.min(9)));
    assert!(replayed::<Counts>().contains("they differ in `votes`"));
    assert!(replayed::<Capped>().contains("they differ in `total`"));
}

#[test]
fn response_may_gain_field_but_not_change() {
    release!(Longer { total: u64 } AddLonger { step: u64 } TotalAndStep,
        |it, by| TotalAndStep { total: add(&mut it.total, by.step).total, step: by.step });
    release!(Before { total: u64 } AddBefore { step: u64 } Total,
        |it, by| Total { total: add(&mut it.total, by.step).total - by.step });
    first_release().replay_typed::<Longer>().unwrap();
    let changed = first_release().replay_typed::<Before>();
    assert_matches!(changed, Err(UpgradeError::Response { command: 1, .. }));
}

#[test]
fn response_that_does_not_read_back_is_not_recorded() {
    release!(Lossy {} Nothing {} Option<()>, |_, _| Some(()));
    let lost = Recording::record_typed::<Lossy>([Nothing {}]);
    assert_matches!(lost, Err(UpgradeError::ResponseLost { command: 1, .. }));
}

#[test]
fn new_field_stops_old_nodes_unless_left_out() {
    release!(InCommand { total: u64 } AddBonus { step: u64, bonus: Option<u64> } Total,
        |it, by| add(&mut it.total, by.step + by.bonus.unwrap_or(0)));
    release!(InState { total: u64, cap: Option<u64> } AddInState { step: u64 } Total,
        |it, by| add(&mut it.total, by.step));
    release!(
        LeftOut { total: u64, #[serde(skip_serializing_if = "Option::is_none")] cap: Option<u64> }
        AddLeftOut { step: u64, #[serde(skip_serializing_if = "Option::is_none")] bonus: Option<u64> }
        Total, |it, by| add(&mut it.total, by.step + by.bonus.unwrap_or(0)));
    assert!(stops_old_nodes::<InCommand>().contains("now has `bonus`"));
    assert!(stops_old_nodes::<InState>().contains("now has `cap`"));
    first_release().replay_typed::<LeftOut>().unwrap();
    first_release().check_rolling_upgrade::<LeftOut>().unwrap();
}

#[test]
fn declared_rename_replays_but_stops_old_nodes() {
    release!(Aliased { #[serde(alias = "total")] sum: u64 } AddAliased { step: u64 } Total,
        |it, by| add(&mut it.sum, by.step),
        const RENAMED: &[(&str, &str)] = &[("total", "sum")];);
    assert!(stops_old_nodes::<Aliased>().contains("now has `sum`"));
}

#[test]
fn changed_default_is_found_unless_accepted() {
    fn usual<const DAYS: u64>() -> u64 {
        DAYS
    }
    fn is_usual<const DAYS: u64>(days: &u64) -> bool {
        *days == DAYS
    }
    release!(Year {} KeepYear {
        #[serde(default = "usual::<365>", skip_serializing_if = "is_usual::<365>")] days: u64
    } (), |_, _| ());
    release!(Month {} KeepMonth {
        #[serde(default = "usual::<30>", skip_serializing_if = "is_usual::<30>")] days: u64
    } (), |_, _| ());
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("recording");
    Recording::record_typed::<Year>([KeepYear { days: 365 }]).unwrap().save(&path).unwrap();
    let recording = Recording::load(&path).unwrap();
    recording.replay_typed::<Year>().unwrap();
    let changed = recording.replay_typed::<Month>();
    assert_matches!(&changed, Err(UpgradeError::Meaning { word, .. }) if word == "365");
    recording.accept(&["days"]).replay_typed::<Month>().unwrap();
}

#[test]
fn capture_that_changes_later_is_found() {
    /// Its clones share the number.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[serde(from = "u64", into = "u64")]
    struct Shared(Arc<AtomicU64>);

    impl From<u64> for Shared {
        fn from(total: u64) -> Self {
            Self(Arc::new(total.into()))
        }
    }

    impl From<Shared> for u64 {
        fn from(shared: Shared) -> Self {
            shared.0.load(Ordering::Relaxed)
        }
    }

    impl PartialEq for Shared {
        fn eq(&self, other: &Self) -> bool {
            u64::from(self.clone()) == u64::from(other.clone())
        }
    }

    release!(Till { total: Shared } Pay { step: u64 } (),
        |it, by| _ = it.total.0.fetch_add(by.step, Ordering::Relaxed));
    let recording = Recording::record_typed::<Till>((1..=8).map(|step| Pay { step })).unwrap();
    let changed = recording.replay_typed::<Till>();
    assert_matches!(changed, Err(UpgradeError::Diverges { after: 2, .. }));
}

#[test]
fn recording_replays_in_its_own_version() {
    let old =
        Recording::record_typed::<Old>([1, 1, 5000].map(|millis| OldCommand::Take { millis }));
    let new =
        Recording::record_typed::<New>([NewCommand::Take { millis: 1 }, NewCommand::Shout(1)]);
    for recording in [old.unwrap().accept(&["OldCommand"]), new.clone().unwrap()] {
        recording.replay_typed::<New>().unwrap();
        recording.check_rolling_upgrade::<New>().unwrap();
    }
    assert_matches!(
        new.unwrap().replay_typed::<Old>(),
        Err(UpgradeError::Command { command: 1, .. })
    );
}

/// A counter on bytes. It skips commands that do not begin with `KIND`.
#[derive(Default)]
struct Raw<const KIND: u8, const COUNTS_VOTES: bool> {
    total: u8,
    votes: u8,
}

impl<const KIND: u8, const COUNTS_VOTES: bool> StateMachine for Raw<KIND, COUNTS_VOTES> {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        if let [kind, step] = entry.command[..]
            && kind == KIND
        {
            self.total += step;
            self.votes += u8::from(COUNTS_VOTES);
        }
        vec![self.total].into()
    }

    fn snapshot(&self) -> Capture {
        vec![self.total, self.votes].into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = [0; 2];
        snapshot.read_exact(&mut bytes)?;
        Ok(Self { total: bytes[0], votes: bytes[1] })
    }
}

#[test]
fn state_machine_on_bytes_with_skipped_command_or_new_effect_is_found() {
    fn replay<const KIND: u8, const COUNTS_VOTES: bool>() -> Result<(), UpgradeError> {
        let commands = (1..=10).map(|step| vec![1, step]);
        let recording = Recording::record(Raw::<1, false>::default(), commands)?;
        recording.replay(Raw::<KIND, COUNTS_VOTES>::default, |it| (it.total, it.votes))
    }
    assert_eq!(replay::<1, false>(), Ok(()));
    assert_matches!(replay::<2, false>(), Err(UpgradeError::Diverges { after: 3, .. }));
    assert_matches!(replay::<1, true>(), Err(UpgradeError::Diverges { after: 3, .. }));
}

#[test]
fn divergence_in_hash_map_is_named_by_its_path() {
    #[derive(Debug, PartialEq)]
    struct Stats {
        total: u8,
        votes: u8,
    }

    // Each map has an order of its own.
    let queues = |machine: &Raw<1, true>| {
        let stats = |number| Stats { total: number, votes: machine.votes * u8::from(number == 7) };
        HashMap::<String, Stats>::from_iter(
            (0..30).map(|number| (format!("q{number}"), stats(number))),
        )
    };
    let list = |machine: &Raw<1, true>| if machine.votes == 0 { vec![1, 2] } else { vec![2, 1] };
    let longer = |machine: &Raw<1, true>| Vec::from_iter(0..=machine.votes);

    let recording = Recording::record(Raw::<1, false>::default(), [vec![1, 1]]).unwrap();
    for (outcome, expected) in [
        (
            recording.replay(Raw::default, queues),
            r#", in `"q7"`: `votes: 0` in place of `votes: 1`"#,
        ),
        (recording.replay(Raw::default, list), ": `1` in place of `2`"),
        (recording.replay(Raw::default, longer), ": `1` is missing"),
    ] {
        let Err(UpgradeError::Diverges { difference, .. }) = outcome else { panic!("{outcome:?}") };
        assert_eq!(difference, format!("the first difference{expected}"));
    }
}

#[test]
fn recorder_gives_token_that_later_command_can_use_in_each_version() {
    /// Takes the lock without a token, and releases it with the right one. Returns the holder's token.
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Lock<const VERSION: u32>(Option<LogIndex>);

    impl<const VERSION: u32> Replicated for Lock<VERSION> {
        type Command = Option<LogIndex>;
        type Response = Option<LogIndex>;

        const VERSION: u32 = VERSION;

        fn apply(&mut self, token: Option<LogIndex>, context: Context) -> Option<LogIndex> {
            if token == self.0 {
                self.0 = token.xor(Some(context.position.index));
            }
            self.0
        }
    }

    fn take_and_release<const VERSION: u32>() -> Option<LogIndex> {
        let mut recorder = Recorder::<Lock<VERSION>>::default();
        let token = recorder.call(None).unwrap();
        assert_eq!(recorder.call(token), Ok(None));

        let recording = recorder.finish().unwrap();
        assert_eq!(recording, Recording::record_typed::<Lock<VERSION>>([None, token]).unwrap());
        recording.replay_typed::<Lock<VERSION>>().unwrap();
        token
    }

    assert_eq!(take_and_release::<1>(), Some(LogIndex(1)));
    assert_eq!(take_and_release::<2>(), Some(LogIndex(2)));
    assert_eq!(Recorder::<Lock<2>>::default().finish(), Err(UpgradeError::Empty));
}
