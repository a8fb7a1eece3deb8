//! A restored state behaves like the original for ever after; invalid snapshots are refused.

use std::thread::JoinHandle;
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::Index;
use raft_state_machine::{AppliedEntry, LogIndex, StateMachine as _};
use xxhash_rust::xxh3::xxh3_128;

use super::*;
use crate::idempotency::watermarks::Since;
use crate::leaderboard::tests::{log_position, vote};
use crate::log::codec::tests::{arb_action, keyed};
use crate::log::command::{Action, Command};
use crate::log::condition::Condition;
use crate::types::{BoardId, Score};

/// Small enough that keys are dropped by number and by age within a few commands.
const LIMITS: Limits = Limits {
    kept_at_least: 3,
    kept_at_most: 6,
    age: Duration::from_millis(20),
    dropped_at_once: 2,
};

/// A command, and the time since the previous one.
type Step = (u64, Bytes);

fn vote_command(player: &str, delta: i64, key: Option<&str>) -> Bytes {
    vote(player, delta, key).encode_old(Version::V1)
}

/// Votes, and changes of all kinds within hours and months.
fn arb_steps(count: usize) -> impl Strategy<Value = Vec<Step>> {
    let delta = prop_oneof![8 => -3_i64..=3, 1 => Just(Score::MAX.get())];
    let key = || prop::option::of("[k-r]");
    let vote = (0_u64..12, "[a-e]", delta, key()).prop_map(|(pause, player, delta, key)| {
        (pause, vote_command(&player, delta, key.as_deref()))
    });
    let pause = prop_oneof![4 => 0_u64..12, 1 => 0_u64..3_000_000_000];
    let change =
        (pause, arb_action(), key(), 0..6_usize).prop_map(|(pause, action, key, version)| {
            let mut command = keyed(key.as_deref(), action.as_action());
            if version == 1 {
                command.condition = Condition::Exists;
            }
            let bytes = command.encode_old(Version::new([1, 2, 2, 2, 3, 3][version]));
            (pause, bytes)
        });
    let newest = (0_u64..12, arb_action(), key(), 0_u64..30, 0..4).prop_map(
        |(pause, action, key, since, kind)| {
            let mut command = Command::from(match kind {
                0 => Action::RaiseVersion,
                _ => action.as_action(),
            });
            (command.key, command.since) = (key.as_deref(), Some(Since::new(LogIndex(since), 30)));
            (pause, command.encode(Version::NEWEST))
        },
    );
    prop::collection::vec(prop_oneof![3 => vote, 3 => change, 1 => newest], 0..count)
}

/// A state and its clock.
#[derive(Clone, Debug)]
struct TestState {
    leaderboard: Leaderboard,
    index: u64,
    now: u64,
}

impl TestState {
    fn new() -> Self {
        Self { leaderboard: Leaderboard::with_limits(LIMITS), index: 0, now: 0 }
    }

    fn from_steps(steps: &[Step]) -> Self {
        let mut run = Self::new();
        for step in steps {
            run.apply(step);
        }
        run
    }

    fn apply(&mut self, (pause, command): &Step) -> Bytes {
        self.index += 1;
        self.now += pause;
        let (position, timestamp) = (log_position(self.index), Timestamp(self.now));
        self.leaderboard.apply(&AppliedEntry::new(position, timestamp, command.clone()))
    }
}

/// Replaces the hash at the end by the right one.
fn with_valid_checksum(snapshot: &[u8]) -> Vec<u8> {
    let mut bytes = snapshot[..snapshot.len().saturating_sub(HASH_BYTES)].to_vec();
    bytes.extend_from_slice(&xxh3_128(&bytes).to_le_bytes());
    bytes
}

/// Replaces the digest, too, by the right one if the bytes hold a state, so that only the checks of
/// the reader can refuse them.
fn with_valid_digest(snapshot: &[u8]) -> Vec<u8> {
    let guarded = &snapshot[..snapshot.len().saturating_sub(2 * HASH_BYTES)];
    let mut bytes = guarded.to_vec();
    let state = Decoder::new(&mut &*guarded, true).decode_state();
    let digest = state.map_or(0, |state| state.digest().get());
    bytes.extend_from_slice(&digest.to_le_bytes());
    bytes.extend_from_slice(&[0; HASH_BYTES]);
    with_valid_checksum(&bytes)
}

/// The bytes are refused, or they are a state that goes on without a panic and has exactly this
/// snapshot.
fn check_rejected_or_valid_snapshot(bytes: &[u8], later: &[Step]) -> Result<bool, TestCaseError> {
    let Ok(leaderboard) = Leaderboard::from_snapshot(bytes) else { return Ok(false) };
    if bytes[0] != VERSION_1 {
        prop_assert_eq!(&leaderboard.to_snapshot()[..], bytes);
    }
    let mut run = TestState { leaderboard, index: 1 << 40, now: 1 << 40 };
    for step in later {
        run.apply(step);
    }
    let again = Leaderboard::from_snapshot(&run.leaderboard.to_snapshot()).unwrap();
    prop_assert_eq!(again.digest(), run.leaderboard.digest());
    Ok(true)
}

/// Writes a captured state on another thread.
fn spawn_snapshot_writer(captured: Captured) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        captured.write(&mut bytes).unwrap();
        bytes
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(1024)))]

    #[test]
    fn restored_snapshot_behaves_like_original(before in arb_steps(40), later in arb_steps(40)) {
        let mut first = TestState::from_steps(&before);
        let snapshot = first.leaderboard.to_snapshot();
        let restored = Leaderboard::from_snapshot(&snapshot).unwrap();
        prop_assert_eq!(restored.digest(), first.leaderboard.digest());
        let scores = first.leaderboard.boards().map(|board| board.all_time().len()).sum();
        let (boards, digest) = (first.leaderboard.boards().len(), restored.digest());
        prop_assert_eq!(check(&mut &snapshot[..]).unwrap(), Contents { boards, scores, digest });
        prop_assert_eq!(restored.to_snapshot(), snapshot);
        let mut second = TestState { leaderboard: restored, ..first.clone() };
        for step in &later {
            prop_assert_eq!(second.apply(step), first.apply(step));
            prop_assert_eq!(second.leaderboard.digest(), first.leaderboard.digest());
        }
        prop_assert_eq!(second.leaderboard.keys().len(), first.leaderboard.keys().len());
        prop_assert_eq!(second.leaderboard.to_snapshot(), first.leaderboard.to_snapshot());
    }

    /// A captured state is written without later changes, on another thread, while commands are
    /// applied.
    #[test]
    fn captured_snapshot_ignores_later_writes(before in arb_steps(40), later in arb_steps(40)) {
        let mut run = TestState::from_steps(&before);
        let snapshot = run.leaderboard.to_snapshot();
        let writing = spawn_snapshot_writer(run.leaderboard.capture());
        for step in &later {
            run.apply(step);
        }
        prop_assert_eq!(writing.join().unwrap(), snapshot);
    }

    #[test]
    fn snapshot_corruption_is_detected(before in arb_steps(20), place: Index, flip in 1_u8.., cut: Index) {
        let bytes = TestState::from_steps(&before).leaderboard.to_snapshot().to_vec();
        let mut damaged = bytes.clone();
        damaged[place.index(bytes.len())] ^= flip;
        prop_assert!(check(&mut &damaged[..]).is_err());
        prop_assert!(Leaderboard::from_snapshot(&damaged).is_err());
        prop_assert!(Leaderboard::from_snapshot(&bytes[..cut.index(bytes.len())]).is_err());
        let mut longer = bytes;
        longer.push(flip);
        prop_assert!(Leaderboard::from_snapshot(&longer).is_err());
        prop_assert!(Leaderboard::from_snapshot(&with_valid_checksum(&longer)).is_err());
    }

    /// Bytes with the right hash and digest, so that they are read to their end.
    #[test]
    fn forged_snapshot_is_rejected_or_valid(
        before in arb_steps(12),
        writes in prop::collection::vec(
            (any::<Index>(), prop_oneof![0_u64..4, Just(u64::MAX), any::<u64>()], 1_usize..=8),
            0..3,
        ),
        later in arb_steps(12),
    ) {
        let mut bytes = TestState::from_steps(&before).leaderboard.to_snapshot().to_vec();
        for (place, value, width) in writes {
            let place = place.index(bytes.len() - 2 * HASH_BYTES - 8);
            bytes[place..place + width].copy_from_slice(&value.to_le_bytes()[..width]);
        }
        check_rejected_or_valid_snapshot(&with_valid_digest(&bytes), &later)?;
    }

    #[test]
    fn arbitrary_snapshot_bytes_are_rejected_or_valid(bytes in prop::collection::vec(0_u8..4, 0..200)) {
        prop_assert!(Leaderboard::from_snapshot(&bytes).is_err());
        for version in [VERSION, VERSION_3] {
            let versioned = [&[version][..], &bytes[..]].concat();
            check_rejected_or_valid_snapshot(&with_valid_digest(&versioned), &[])?;
        }
    }
}

/// The same with enough players and keys for trees of several levels, and with dropped records.
#[test]
#[ignore = "slow: left to the gate"]
fn snapshots_written_during_votes_restore_correctly() {
    let keys = Limits { kept_at_least: 3_000, kept_at_most: 5_000, ..LIMITS };
    let mut leaderboard = Leaderboard::with_limits(keys).in_newest_version();
    let mut under_way = Vec::new();
    for index in 1..=30_000_u64 {
        let player = format!("player {}", index * 7_919 % 10_007);
        let key = format!("lb-{index:032x}");
        let vote = vote(&player, i64::from(index as u32 % 100) - 30, Some(&key));
        let command = vote.encode(Version::NEWEST);
        leaderboard.apply(&AppliedEntry::new(log_position(index), Timestamp(index / 100), command));
        if index % 3_000 == 0 {
            under_way.push((leaderboard.digest(), spawn_snapshot_writer(leaderboard.capture())));
        }
    }
    for (digest, writing) in under_way {
        let restored = Leaderboard::from_snapshot(&writing.join().unwrap()).unwrap();
        assert_eq!(restored.digest(), digest);
    }
}

/// A state with more keys than the decoder reads at once, and the votes that have brought them.
fn state_with_many_keys() -> (TestState, Vec<Step>) {
    let limits = Limits { kept_at_least: 3_000, kept_at_most: 3_000, ..LIMITS };
    let mut run = TestState { leaderboard: Leaderboard::with_limits(limits), index: 0, now: 0 };
    let keys = (0..2_500).map(|number| format!("key-{number:04}"));
    let votes: Vec<Step> = keys.map(|key| (0, vote_command("a", 1, Some(&key)))).collect();
    for vote in &votes {
        run.apply(vote);
    }
    (run, votes)
}

#[test]
fn restored_snapshot_with_many_keys_counts_no_repetition() {
    let (mut original, votes) = state_with_many_keys();
    let snapshot = original.leaderboard.to_snapshot();
    let leaderboard = Leaderboard::from_snapshot(&snapshot).unwrap();
    assert_eq!(leaderboard.to_snapshot(), snapshot);
    let mut restored = TestState { leaderboard, index: original.index, now: original.now };
    for vote in &votes {
        assert_eq!(restored.apply(vote), original.apply(vote));
    }
    let board = restored.leaderboard.names_and_boards().1.get(&BoardId::default()).unwrap();
    assert_eq!(board.all_time.change_count(), 2_500);
}

#[test]
fn snapshot_with_first_key_again_at_its_end_is_rejected() {
    let mut bytes = state_with_many_keys().0.leaderboard.to_snapshot().to_vec();
    let last = bytes.windows(8).position(|it| it == b"key-2499").unwrap();
    bytes[last..][..8].copy_from_slice(b"key-0000");
    assert_eq!(
        Leaderboard::from_snapshot(&with_valid_digest(&bytes)).unwrap_err(),
        DecodeError::Damaged("an idempotency key is there twice")
    );
}

/// Forging unchanged bytes gives the same snapshot, so the refusals above come from the reader.
#[test]
fn recomputed_checksums_leave_valid_snapshot_unchanged() {
    let run = TestState::from_steps(&[
        (0, vote_command("a", 1, Some("k"))),
        (3, vote_command("b", 2, None)),
    ]);
    let snapshot = run.leaderboard.to_snapshot();
    assert_eq!(with_valid_digest(&snapshot), snapshot);
    assert!(
        check_rejected_or_valid_snapshot(&snapshot, &[(0, vote_command("a", 1, Some("k")))])
            .unwrap()
    );
}

/// A count that is larger than any memory does not cause an allocation.
#[test]
fn snapshot_with_huge_count_is_rejected() {
    let snapshot = Leaderboard::default().to_snapshot();
    let (boards, lines, keys) = (33, 33 + 8 + 8 + 8, 33 + 8 + 8 + 16);
    for place in [boards, lines, keys] {
        let mut bytes = snapshot.to_vec();
        bytes[place..place + 8].copy_from_slice(&u64::MAX.to_le_bytes());
        assert!(matches!(
            Leaderboard::from_snapshot(&with_valid_checksum(&bytes)),
            Err(DecodeError::Damaged(_))
        ));
    }
}

/// Each error in the bytes before the digest is refused with its own reason.
#[test]
fn invalid_snapshot_is_rejected_with_specific_reason() {
    let refused = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = snapshot_of_version_1();
        change(&mut bytes);
        match Leaderboard::from_snapshot(&with_valid_digest(&bytes)).unwrap_err() {
            DecodeError::Damaged(why) => why,
            other => panic!("{other}"),
        }
    };
    // The board's name from 41, its counts from 49; "b" from 65, its score from 67, its change from 75;
    // "zoë" from 83, her score from 88; the keys from 112 and 189.
    assert_eq!(refused(&|b| b[42] = 0), "a board has no valid name");
    assert_eq!(refused(&|b| b[42] = b'D'), "the board that always exists does not");
    assert_eq!(refused(&|b| b[56] = 0xff), "a board has had more changes than a log can hold");
    assert_eq!(refused(&|b| b[66] = 0x7f), "a player has no valid name");
    assert_eq!(refused(&|b| b[74] = 0x7f), "a score is beyond its bounds");
    for no_change_of_its_own in [0, 1, 4] {
        assert_eq!(
            refused(&|b| b[75] = no_change_of_its_own),
            "a line of a board comes from none of its changes, or not alone"
        );
    }
    assert_eq!(
        refused(&|b| b[88..96].copy_from_slice(&8_i64.to_le_bytes())),
        "the lines of a board are not in order"
    );
    assert_eq!(refused(&|b| drop(b.splice(83..88, *b"\x01b"))), "a board has a player twice");
    assert_eq!(refused(&|b| b[113] = 7), "an idempotency key is not valid");
    assert_eq!(refused(&|b| b[191] = b'1'), "an idempotency key is there twice");
    assert_eq!(refused(&|b| b[156] = 2), "a flag is neither 0 nor 1");
    assert_eq!(
        Leaderboard::from_snapshot(b"\x0c").unwrap_err(),
        DecodeError::UnknownVersion(12),
        "whatever a later version looks like"
    );
}

/// `b` has 7, `zoë` −2; there are two keys, one with a refused vote.
fn snapshot_of_version_1() -> Vec<u8> {
    [
        &b"\x01"[..],
        b"\x03\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x14\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0",
        b"\x01\0\0\0\0\0\0\0",
        b"\x07default\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0",
        b"\x01b\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0",
        b"\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x01\0\0\0\0\0\0\0",
        b"\x02\0\0\0\0\0\0\0",
        b"\x02k1",
        &FINGERPRINT_K1.to_le_bytes(),
        b"\x0a\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0",
        b"\x01\0\0\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0",
        b"\x02k2",
        &FINGERPRINT_K2.to_le_bytes(),
        b"\x1e\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0",
        b"\x02\x07\0\0\0\0\0\0\0\xff\xff\xff\xff\xff\xff\x1f\0",
        &DIGEST.to_le_bytes(),
        &HASH.to_le_bytes(),
    ]
    .concat()
}

const FINGERPRINT_K1: u128 = 0x29a2db96_203561b2_dbb009cf_f9def2d5;
const FINGERPRINT_K2: u128 = 0x5aea048c_50a2676c_e95cea49_5a5f3f7d;
const DIGEST: u128 = 0x4c3631c9_d075fe9a_af9cf803_85c1a61c;
const HASH: u128 = 0x79f706c3_648ec8f9_a032d702_c82b4191;

#[test]
fn v1_snapshot_stays_readable() {
    let mut run = TestState::new();
    for step in [
        (0, vote_command("zoë", -2, None)),
        (10, vote_command("b", 5, Some("k1"))),
        (10, vote_command("b", 2, None)),
        (10, vote_command("b", Score::MAX.get(), Some("k2"))),
    ] {
        run.apply(&step);
    }
    let restored = Leaderboard::from_snapshot(&snapshot_of_version_1()).unwrap();
    assert_eq!(restored.digest(), run.leaderboard.digest());
    assert_eq!(restored.to_snapshot(), run.leaderboard.to_snapshot());
}

/// Written by the release without a time of the boards, after a clock that was 40 days ahead had
/// ended the day.
const TIME_AHEAD: &[u8] = include_bytes!("time_ahead.snapshot");

#[test]
fn clock_rewind_reopens_season_from_legacy_snapshot() {
    const NOW: Timestamp = Timestamp(1_798_050_000_000); // 2026-12-23, 18:20
    let days = |leaderboard: &Leaderboard| -> Vec<(String, bool, u64)> {
        let board = leaderboard.board(&BoardId::new("arcade").unwrap()).unwrap();
        board.seasons().map(|it| (it.name().to_owned(), it.is_open(), it.scores().len())).collect()
    };
    let leaderboard = Leaderboard::from_snapshot(TIME_AHEAD).unwrap();
    assert_eq!(leaderboard.to_snapshot(), TIME_AHEAD, "the release before can read it again");
    let (ended, open) = ("2026-12-23".to_owned(), "2027-02-01".to_owned());
    assert_eq!(days(&leaderboard), [(open, true, 2), (ended.clone(), false, 1)]);
    let log = NOW.0 + 40 * 86_400_000;
    let mut run = TestState { leaderboard, index: 100, now: log };
    run.apply(&(
        0,
        Command::from(Action::SetTime { now: NOW, back: true }).encode(Version::NEWEST),
    ));
    assert_eq!(days(&run.leaderboard), [(ended, true, 3)]);
    assert_eq!(run.leaderboard.ahead_of(NOW), Duration::ZERO);
    let again = Leaderboard::from_snapshot(&run.leaderboard.to_snapshot()).unwrap();
    assert_eq!(
        (again.board_time(), again.digest()),
        (run.leaderboard.board_time(), run.leaderboard.digest())
    );
    // The day ends at midnight, though the time of the log stands still.
    let midnight = run.leaderboard.next_rollover().unwrap();
    assert_eq!(run.leaderboard.due_action(NOW), None);
    let due = Command::from(run.leaderboard.due_action(midnight).unwrap()).encode(Version::NEWEST);
    run.apply(&(0, due));
    assert_eq!(days(&run.leaderboard)[0], ("2026-12-24".to_owned(), true, 0));
}
