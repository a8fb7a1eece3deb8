//! Old logs replay to the state that they had, and their requests can be repeated in later versions.

use std::assert_matches;

use raft_state_machine::{AppliedEntry, Timestamp};

use super::Leaderboard;
use super::tests::{Log, REMOVE, log_position, replayed, submit, vote};
use crate::idempotency::derive_per_score_key;
use crate::log::codec::tests::keyed;
use crate::outcome::{Applied, Refusal};
use crate::version::Version;

#[test]
fn v3_rejection_is_replayed_for_retries_of_any_version() {
    let (mut log, remove) = (Log::new(Version::V3), keyed(Some("k"), REMOVE));
    let refused = log.apply(remove.clone());
    log.apply(submit("default", &[("a", 1)]));
    for version in [Version::V1, Version::V2, Version::V3, Version::NEWEST] {
        assert_eq!(log.apply_bytes(remove.encode_in(version)), replayed(refused.clone()));
    }
    assert_eq!(log.score_of("a"), Some(1));
}

#[test]
fn rejected_v2_change_is_reevaluated_on_retry() {
    let (mut log, remove) = (Log::new(Version::V2), keyed(Some("k"), REMOVE));
    assert_eq!(log.apply(remove.clone()).outcome(), Err(Refusal::UnknownPlayer));
    log.apply(submit("default", &[("a", 1)]));
    let removed = log.apply(remove);
    assert_eq!((removed.replayed, removed.outcome()), (false, Ok(Applied::PlayerRemoved(1))));
}

/// Index, timestamp and command of the entries in a log that commit `706cc769` wrote, and the digest
/// that it reported. The log has a deletion that is refused, and later made under the same key.
#[test]
fn v2_log_replays_to_original_digest() {
    let mut leaderboard = Leaderboard::default();
    for entry in include_str!("version_2.txt").lines() {
        let [index, time, hex] = entry.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{entry}")
        };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let command: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let (position, time) =
            (log_position(index.parse().unwrap()), Timestamp(time.parse().unwrap()));
        leaderboard.apply_entry(&AppliedEntry::new(position, time, command.into()));
    }
    assert_eq!(leaderboard.digest().to_string(), "0b42bf82407085400b729cadb56d7f1b");
}

#[test]
fn v1_batch_retried_in_later_version_counts_once() {
    let mut log = Log::new(Version::V1);
    let batch = keyed(Some("k"), submit("default", &[("a", 5), ("b", 7)]));
    let first = log.apply(batch.clone());
    for version in [Version::V2, Version::NEWEST] {
        assert_eq!(log.apply_bytes(batch.encode_in(version)), replayed(first.clone()));
    }
}

/// Clients can compute the keys that are derived from other keys.
#[test]
fn v1_idempotency_key_collision_never_double_counts() {
    let mut log = Log::new(Version::V1);
    log.apply(vote("z", 1, Some(&derive_per_score_key("k", 1))));
    let batch = keyed(Some("k"), submit("default", &[("a", 1), ("b", 2)]));
    let first = log.apply(batch.clone()).outcomes;
    assert_matches!(first.as_slice(), [Ok(Applied::Improved(_)), Ok(Applied::Improved(_))]);
    let again = log.apply(batch).outcomes;
    assert_eq!(again.as_slice(), [first.as_slice()[0], Err(Refusal::KeyReused)]);
    assert_eq!(log.score_of("b"), Some(2));
}
