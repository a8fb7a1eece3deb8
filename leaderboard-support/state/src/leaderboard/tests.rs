//! Tests of commands, applied one after another.

use proptest::prelude::*;
use raft_state_machine::{LogPosition, Term};

use super::*;
use crate::board::Submission;
use crate::idempotency::{Idempotency, IdempotencyKey};
use crate::log::change::{Change, Presence};
use crate::log::command::tests::arb_vote;
use crate::log::command::{AddVote, Command};
use crate::log::condition::Condition;
use crate::log::trim::TrimKeys;
use crate::reply::{Outcome, Refusal, Replies, Reply};
use crate::rules::RulesChange;
use crate::types::{Player, Score};

pub(crate) fn log_position(index: u64) -> LogPosition {
    LogPosition::new(Term(1), LogIndex(index))
}

pub(crate) fn vote(player: &str, delta: i64, key: Option<&str>) -> AddVote {
    let mut vote = AddVote {
        board: BoardId::default(),
        player: Player::new(player).unwrap(),
        delta: Score::new(delta).unwrap(),
        idempotency: None,
    };
    let fingerprint = vote.fingerprint();
    vote.idempotency =
        key.map(|key| Idempotency { key: IdempotencyKey::new(key).unwrap(), fingerprint });
    vote
}

fn apply_vote(leaderboard: &mut Leaderboard, index: u64, vote: AddVote) -> Reply {
    let command = Command::AddVote(vote).encode();
    leaderboard.apply_command(log_position(index), Timestamp(index), &command)
}

fn score_of(leaderboard: &Leaderboard, player: &str) -> Option<i64> {
    let board = leaderboard.board(&BoardId::default()).unwrap();
    board.all_time().row_of(&Player::new(player).unwrap()).map(|row| row.place.score.get())
}

#[test]
fn retried_vote_counts_once_and_gets_same_reply() {
    let mut leaderboard = Leaderboard::default();
    let first = apply_vote(&mut leaderboard, 1, vote("a", 5, Some("k")));
    apply_vote(&mut leaderboard, 2, vote("b", 9, None));
    let digest = leaderboard.digest();
    let again = apply_vote(&mut leaderboard, 3, vote("a", 5, Some("k")));
    assert_eq!(again, Reply { replayed: true, ..first });
    assert_eq!(again.position, log_position(1), "the receipt is the first one, rank and all");
    let other = apply_vote(&mut leaderboard, 4, vote("a", 6, Some("k")));
    assert_eq!((other.replayed, other.outcome), (false, Outcome::KeyReused));
    assert_eq!(leaderboard.digest(), digest);
    assert_eq!(score_of(&leaderboard, "a"), Some(5));
}

fn apply_v2(
    leaderboard: &mut Leaderboard,
    index: u64,
    key: Option<&str>,
    condition: &Condition,
    change: &Change<'_>,
) -> Replies {
    let key = key.map(|key| IdempotencyKey::new(key).unwrap());
    let command = change.encode_v2(key.as_ref(), condition);
    leaderboard.apply_change(log_position(index), Timestamp(index), &command)
}

fn submit_change<'a>(board: &'a str, scores: &[(&'a str, i64)]) -> Change<'a> {
    let score = |(player, score): &(&'a str, i64)| Submission {
        player,
        score: Score::new(*score).unwrap(),
        metadata: None,
    };
    Change::Submit { board, season: None, scores: scores.iter().map(score).collect() }
}

const ALWAYS: &Condition = &Condition::Always;

/// A delayed copy of the request may arrive when the reason has gone.
#[test]
fn rejected_scores_stay_rejected_on_retry() {
    let mut leaderboard = Leaderboard::default();
    let [one, two] = [&[("a", 1)][..], &[("a", 1), ("b", 2)]].map(|rows| submit_change("b", rows));
    let (never, unknown) = (Condition::OneOf(Vec::new()), Err(Outcome::UnknownBoard));
    let failed = Err(Outcome::Refused(Refusal::ConditionFailed));
    let rules = RulesChange::default();
    let set = Change::SetBoard { board: "b", presence: Presence::Absent, rules };
    let mut refused = Vec::new();
    for (key, scores) in [("k", &one), ("l", &two)] {
        let first = apply_v2(&mut leaderboard, 1, Some(key), ALWAYS, scores);
        assert_eq!(first.outcomes, unknown);
        refused.push((key, scores, first));
    }
    apply_v2(&mut leaderboard, 2, None, ALWAYS, &set);
    for (key, scores) in [("m", &one), ("n", &two)] {
        let first = apply_v2(&mut leaderboard, 3, Some(key), &never, scores);
        assert_eq!(first.outcomes, failed);
        refused.push((key, scores, first));
    }
    let beyond = submit_change("default", &[("a", Score::MAX.get()), ("a", 1)]);
    apply_v2(&mut leaderboard, 4, None, ALWAYS, &beyond);
    let more = submit_change("default", &[("a", 1), ("a", 2)]);
    let first = apply_v2(&mut leaderboard, 5, Some("o"), ALWAYS, &more);
    assert!(first.outcomes.as_ref().unwrap().iter().all(Outcome::is_refusal));
    refused.push(("o", &more, first));
    let remove = Change::RemovePlayer { board: None, player: "a" };
    apply_v2(&mut leaderboard, 6, None, ALWAYS, &remove);
    let digest = leaderboard.digest();
    for (key, scores, first) in refused {
        let again = apply_v2(&mut leaderboard, 7, Some(key), ALWAYS, scores);
        assert_eq!(again, Replies { replayed: true, ..first }, "{key}");
    }
    assert_eq!(leaderboard.digest(), digest);
}

/// The late copy may come from a node that does not know yet that all members know version 3.
#[test]
fn v3_rejection_is_replayed_for_retries_of_any_version() {
    let mut leaderboard = Leaderboard::default();
    let key = IdempotencyKey::new("k").unwrap();
    let remove = Change::RemovePlayer { board: None, player: "a" };
    let third = remove.encode_v3(Some(&key), ALWAYS, None);
    let refused = leaderboard.apply_change(log_position(1), Timestamp(1), &third);
    apply_v2(&mut leaderboard, 2, None, ALWAYS, &submit_change("default", &[("a", 1)]));
    for copy in [remove.encode(Some(&key)), remove.encode_v2(Some(&key), ALWAYS), third] {
        let late = leaderboard.apply_change(log_position(3), Timestamp(3), &copy);
        assert_eq!(late, Replies { replayed: true, ..refused.clone() });
    }
    assert_eq!(score_of(&leaderboard, "a"), Some(1));
}

#[test]
fn retry_of_applied_change_is_not_rejected_by_limit() {
    let mut leaderboard = Leaderboard::default();
    let key = IdempotencyKey::new("k").unwrap();
    let rules = RulesChange::default();
    let set = Change::SetBoard { board: "b", presence: Presence::Either, rules };
    for veto in [None, Some(Refusal::TooManyBoards)] {
        let command = set.encode_v3(Some(&key), ALWAYS, veto);
        let replies = leaderboard.apply_change(log_position(1), Timestamp(1), &command);
        assert_eq!(replies.single(), Some(Outcome::BoardCreated));
    }
}

/// Logs have such entries, and must replay to the state that they had.
#[test]
fn rejected_v2_change_is_reevaluated_on_retry() {
    let mut leaderboard = Leaderboard::default();
    let remove = Change::RemovePlayer { board: None, player: "a" };
    let refused = apply_v2(&mut leaderboard, 1, Some("k"), ALWAYS, &remove);
    assert_eq!(refused.single(), Some(Outcome::Refused(Refusal::UnknownPlayer)));
    apply_v2(&mut leaderboard, 2, None, ALWAYS, &submit_change("default", &[("a", 1)]));
    let removed = apply_v2(&mut leaderboard, 3, Some("k"), ALWAYS, &remove);
    assert_eq!(
        (removed.replayed, removed.single()),
        (false, Some(Outcome::PlayerRemoved { boards: 1 }))
    );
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
        leaderboard.apply_change(position, time, &command);
    }
    assert_eq!(leaderboard.digest().to_string(), "0b42bf82407085400b729cadb56d7f1b");
}

/// A snapshot does not tell who was removed before it, and this node's disk may have the name.
#[test]
fn snapshot_restore_counts_as_player_removal() {
    let mut leaderboard = Leaderboard::default();
    assert_eq!(leaderboard.last_removal(), (0, LogIndex(0)));
    apply_v2(&mut leaderboard, 1, None, ALWAYS, &submit_change("default", &[("a", 1)]));
    let remove = Change::RemovePlayer { board: None, player: "a" };
    apply_v2(&mut leaderboard, 2, None, ALWAYS, &remove);
    let before = leaderboard.last_removal();
    assert_eq!(before, (0, LogIndex(2)));
    let restored = leaderboard.restore(&mut &leaderboard.to_snapshot()[..]).unwrap();
    assert!(restored.last_removal() > before);
    let again = restored.restore(&mut &restored.to_snapshot()[..]).unwrap();
    assert!(again.last_removal() > restored.last_removal());
}

/// An import must not push out the keys of live retries.
#[test]
fn batch_idempotency_keys_are_stored_separately() {
    let limits = Limits { kept_at_least: 2, kept_at_most: 3, ..Limits::default() };
    let mut leaderboard = Leaderboard::with_limits(limits);
    apply_vote(&mut leaderboard, 1, vote("a", 5, Some("k")));
    let rows = [("a", 5), ("b", Score::MAX.get()), ("a", 1), ("b", 1)];
    let several = submit_change("default", &rows);
    let counted = apply_v2(&mut leaderboard, 2, Some("import"), ALWAYS, &several);
    for index in 3..50 {
        let key = format!("import-{index}");
        apply_v2(
            &mut leaderboard,
            index,
            Some(&key),
            ALWAYS,
            &submit_change("default", &rows[2..3]),
        );
        let key = format!("imports-{index}");
        apply_v2(
            &mut leaderboard,
            index,
            Some(&key),
            ALWAYS,
            &submit_change("default", &rows[2..]),
        );
    }
    let digest = leaderboard.digest();
    let again = apply_v2(&mut leaderboard, 50, Some("import"), ALWAYS, &several);
    assert_eq!(again, Replies { replayed: true, ..counted });
    assert!(matches!(again.outcomes.unwrap()[3], Outcome::OutOfBounds { .. }));
    for other in [&rows[..1], &rows[1..]] {
        let other = submit_change("default", other);
        let refused = apply_v2(&mut leaderboard, 51, Some("import"), ALWAYS, &other);
        assert_eq!(refused.single(), Some(Outcome::KeyReused));
    }
    let refused = apply_vote(&mut leaderboard, 52, vote("a", 5, Some("import")));
    assert_eq!(refused.outcome, Outcome::KeyReused);
    assert_eq!(leaderboard.digest(), digest);
    let copy = Leaderboard::from_snapshot(&leaderboard.to_snapshot()).unwrap();
    assert_eq!(copy.to_snapshot(), leaderboard.to_snapshot());
}

/// A request from before the upgrade may be repeated after it.
#[test]
fn v1_batch_retried_as_v2_counts_once() {
    let mut leaderboard = Leaderboard::default();
    let rows = [("a", 5), ("b", 7)];
    let first = submit_v1(&mut leaderboard, 1, "k", &rows);
    let again = apply_v2(&mut leaderboard, 2, Some("k"), ALWAYS, &submit_change("default", &rows));
    assert_eq!(again, Replies { replayed: true, ..first });
}

#[test]
fn change_applies_only_if_precondition_holds() {
    let mut leaderboard = Leaderboard::default();
    let failed = Err(Outcome::Refused(Refusal::ConditionFailed));
    let rules = RulesChange::default();
    let set = Change::SetBoard { board: "b", presence: Presence::Either, rules };
    let delete = Change::DeleteBoard { board: "b" };
    let mut index = 0;
    let mut apply = |condition: &Condition, wanted: &Change<'_>| {
        index += 1;
        let outcomes = apply_v2(&mut leaderboard, index, Some("k"), condition, wanted).outcomes;
        let board = leaderboard.board(&BoardId::new("b").unwrap());
        (outcomes, Condition::OneOf(board.map(crate::board::Board::digest).into_iter().collect()))
    };
    assert_eq!(apply(&Condition::Exists, &set).0, failed);
    assert_eq!(apply(&Condition::Exists, &delete).0, Err(Outcome::UnknownBoard));
    let (created, before) = apply(ALWAYS, &set);
    assert_eq!(created, Err(Outcome::BoardCreated));
    assert_eq!(apply(&before, &set).0, created, "a repetition gets the first answer");
    let now = apply_v2(&mut leaderboard, 9, None, &before, &submit_change("b", &[("a", 1)]));
    assert!(now.outcomes.is_ok());
    for condition in [&before, &Condition::OneOf(Vec::new())] {
        let outcomes = apply_v2(&mut leaderboard, 10, Some("l"), condition, &delete).outcomes;
        assert_eq!(outcomes, failed);
    }
    let removed = apply_v2(&mut leaderboard, 11, Some("l"), &Condition::Exists, &delete);
    assert_eq!(removed.single(), Some(Outcome::BoardDeleted));
}

#[test]
fn rejected_vote_stays_rejected_on_retry() {
    let mut leaderboard = Leaderboard::default();
    apply_vote(&mut leaderboard, 1, vote("a", Score::MAX.get(), None));
    let refused = apply_vote(&mut leaderboard, 2, vote("a", 1, Some("k")));
    let outcome = Outcome::OutOfBounds { score: Score::MAX, delta: Score::new(1).unwrap() };
    assert_eq!(refused, Reply { position: log_position(2), replayed: false, outcome });
    apply_vote(&mut leaderboard, 3, vote("a", -10, None));
    let again = apply_vote(&mut leaderboard, 4, vote("a", 1, Some("k")));
    assert_eq!(again, Reply { replayed: true, ..refused });
    assert_eq!(score_of(&leaderboard, "a"), Some(Score::MAX.get() - 10));
}

#[test]
fn unknown_board_or_undecodable_command_changes_nothing() {
    let mut leaderboard = Leaderboard::default();
    let digest = leaderboard.digest();
    let elsewhere = AddVote { board: BoardId::new("other").unwrap(), ..vote("a", 1, None) };
    assert_eq!(apply_vote(&mut leaderboard, 1, elsewhere).outcome, Outcome::UnknownBoard);
    for command in [&b""[..], b"\x01", b"\x09\x01", b"garbage"] {
        let reply = leaderboard.apply_command(log_position(2), Timestamp(2), command);
        assert_eq!(reply.outcome, Outcome::Unreadable);
    }
    assert_eq!(leaderboard.digest(), digest);
}

fn submit_v1(
    leaderboard: &mut Leaderboard,
    index: u64,
    key: &str,
    scores: &[(&str, i64)],
) -> Replies {
    let scores = scores.iter().map(|(player, score)| Submission {
        player,
        score: Score::new(*score).unwrap(),
        metadata: None,
    });
    let change = Change::Submit { board: "default", season: None, scores: scores.collect() };
    let command = change.encode(Some(&IdempotencyKey::new(key).unwrap()));
    leaderboard.apply_change(log_position(index), Timestamp(index), &command)
}

#[test]
fn score_batch_with_same_key_counts_once() {
    let mut leaderboard = Leaderboard::default();
    let scores = [("a", 5), ("b", Score::MAX.get()), ("a", 1)];
    let first = submit_v1(&mut leaderboard, 1, "k", &scores);
    let again = submit_v1(&mut leaderboard, 2, "k", &scores);
    assert_eq!(again, Replies { replayed: true, ..first.clone() });
    assert_eq!(first.outcomes.unwrap().len(), 3);
    assert_eq!((score_of(&leaderboard, "a"), leaderboard.keys().len()), (Some(6), 3));
    let digest = leaderboard.digest();
    for other in [&scores[..1], &scores[1..], &[("a", 5), ("b", 1), ("a", 1)]] {
        let refused = submit_v1(&mut leaderboard, 3, "k", other);
        assert_eq!((refused.replayed, refused.outcomes), (false, Err(Outcome::KeyReused)));
    }
    assert_eq!(
        apply_vote(&mut leaderboard, 4, vote("a", 5, Some("k"))).outcome,
        Outcome::KeyReused
    );
    assert_eq!(leaderboard.digest(), digest);
}

/// Clients can compute the keys that are derived from other keys.
#[test]
fn idempotency_key_collision_never_double_counts() {
    let mut leaderboard = Leaderboard::default();
    let key = crate::idempotency::derive_per_score_key("k", 1);
    apply_vote(&mut leaderboard, 1, vote("z", 1, Some(&key)));
    let first = submit_v1(&mut leaderboard, 2, "k", &[("a", 1), ("b", 2)]).outcomes.unwrap();
    assert!(first.iter().all(|outcome| matches!(outcome, Outcome::Added(_))));
    let again = submit_v1(&mut leaderboard, 3, "k", &[("a", 1), ("b", 2)]);
    assert_eq!(again.outcomes, Ok(vec![first[0], Outcome::KeyReused]));
    assert_eq!(score_of(&leaderboard, "b"), Some(2));
}

#[test]
fn boards_are_created_changed_and_deleted() {
    let mut leaderboard = Leaderboard::default();
    let start = leaderboard.digest();
    let mut index = 0;
    let mut apply = |change: Change<'_>| {
        index += 1;
        let command = change.encode(None);
        leaderboard.apply_change(log_position(index), Timestamp(index), &command).single().unwrap()
    };
    let set = |presence| Change::SetBoard { board: "b", presence, rules: RulesChange::default() };
    assert_eq!(apply(set(Presence::Present)), Outcome::UnknownBoard);
    assert_eq!(apply(set(Presence::Absent)), Outcome::BoardCreated);
    assert_eq!(apply(set(Presence::Absent)), Outcome::Refused(Refusal::BoardExists));
    assert_eq!(apply(set(Presence::Either)), Outcome::BoardChanged);
    let unknown = Outcome::Refused(Refusal::UnknownPlayer);
    assert_eq!(apply(Change::RemovePlayer { board: Some("b"), player: "a" }), unknown);
    let of_votes = Outcome::Refused(Refusal::BoardOfVotes);
    assert_eq!(apply(Change::DeleteBoard { board: "default" }), of_votes);
    assert_eq!(apply(Change::DeleteBoard { board: "b" }), Outcome::BoardDeleted);
    assert_eq!(apply(Change::DeleteBoard { board: "b" }), Outcome::UnknownBoard);
    assert_eq!(leaderboard.digest(), start);
}

#[test]
fn player_removal_covers_all_boards() {
    let mut leaderboard = Leaderboard::default();
    let rules = RulesChange::default();
    let set = Change::SetBoard { board: "b", presence: Presence::Either, rules };
    leaderboard.apply_change(log_position(1), Timestamp(1), &set.encode(None));
    for board in ["b", "default"] {
        let score = Submission { player: "a", score: Score::MAX, metadata: Some("1") };
        let change = Change::Submit { board, season: None, scores: vec![score] };
        leaderboard.apply_change(log_position(2), Timestamp(2), &change.encode(None));
    }
    let remove = Change::RemovePlayer { board: None, player: "a" }.encode(None);
    let removed = leaderboard.apply_change(log_position(3), Timestamp(3), &remove);
    assert_eq!(removed.single(), Some(Outcome::PlayerRemoved { boards: 2 }));
    assert!(leaderboard.boards().all(|board| board.all_time().is_empty()));
}

#[test]
fn digest_covers_idempotency_keys() {
    let mut with_key = Leaderboard::default();
    apply_vote(&mut with_key, 1, vote("a", 1, Some("k")));
    let mut without_key = Leaderboard::default();
    apply_vote(&mut without_key, 1, vote("a", 1, None));
    assert_ne!(with_key.digest(), without_key.digest());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// Any bytes in any order never cause a panic, and two replicas keep the same digest.
    #[test]
    fn replicas_with_same_log_have_equal_replies_and_digests(
        commands in prop::collection::vec(
            prop_oneof![
                3 => ("[ab]", -5_i64..5, prop::option::of("[kl]")).prop_map(
                    |(player, delta, key)| {
                        Command::AddVote(vote(&player, delta, key.as_deref())).encode()
                    }
                ),
                1 => arb_vote().prop_map(|vote| Command::AddVote(vote).encode()),
                1 => prop::collection::vec(any::<u8>(), 0..80).prop_map(Bytes::from),
                // A version and a kind that may exist.
                1 => prop::collection::vec(0..20_u8, 2..6).prop_map(Bytes::from),
            ],
            0..60,
        ),
    ) {
        let limits = Limits { kept_at_least: 3, kept_at_most: 6, ..Limits::default() };
        let mut one = Leaderboard::with_limits(limits);
        let mut other = Leaderboard::with_limits(limits);
        for (index, command) in (1..).zip(commands) {
            let entry = AppliedEntry::new(log_position(index), Timestamp(index), command);
            let answer = one.apply(&entry);
            if codec::version_of(&entry.command) >= crate::version::Version::V5 {
                prop_assert!(crate::log::admin::AdminReply::decode(&answer).is_ok());
            } else {
                prop_assert!(Replies::decode(&answer).is_ok());
            }
            prop_assert_eq!(answer, other.apply(&entry));
            prop_assert_eq!(one.digest(), other.digest());
        }
    }
}

#[test]
fn only_votes_and_small_batches_apply_inline() {
    let key = IdempotencyKey::new("6f9619ff-8b86-d011-b42d-00c04fc964ff").unwrap();
    let is_quick =
        |change: Change<'_>| Leaderboard::is_quick(&change.encode_v2(Some(&key), ALWAYS));
    assert!(Leaderboard::is_quick(&Command::AddVote(vote("a", 1, Some("k"))).encode()));
    assert!(is_quick(submit_change("race", &[("alice", 1)])));
    assert!(!is_quick(submit_change("race", &[("a", 1); 16])));
    assert!(
        !is_quick(Change::Turn) && !is_quick(Change::RemovePlayer { board: None, player: "a" })
    );
}

impl Leaderboard {
    /// The parts for a step of the collection of names.
    pub(crate) fn name_gc_parts(&mut self) -> (&mut NameCollector, &mut Names, &Boards) {
        (&mut self.collector, &mut self.names, &self.boards)
    }
}

/// Applies a request with this many scores under a key.
fn submit_with_key(leaderboard: &mut Leaderboard, index: u64, key: &str, scores: usize) -> Replies {
    let score = Submission { player: "a", score: Score::new(1).unwrap(), metadata: None };
    let submit = Change::Submit { board: "default", season: None, scores: vec![score; scores] };
    apply_v2(leaderboard, index, Some(key), &Condition::Always, &submit)
}

#[test]
fn idempotency_trim_drops_only_old_small_requests() {
    let import = |prefix: &str, number: u8| format!("import-{prefix}{number:032x}");
    let requests = [
        (import("of-", 1), 1, true),
        (import("", 2), 20, true),
        ("single".to_owned(), 1, false),
        ("import-mine".to_owned(), 1, false),
        (import("", 3), 1, true),
        ("small".to_owned(), 20, false),
        ("large".to_owned(), 21, true),
        ("last old".to_owned(), 2, false),
        ("young".to_owned(), 1, true),
        ("young small".to_owned(), 2, true),
    ];
    let mut state = Leaderboard::default();
    for (index, (key, scores, _)) in (1..).zip(&requests) {
        submit_with_key(&mut state, index, key, *scores);
    }
    let bytes = |state: &Leaderboard| {
        let mut bytes = Vec::new();
        state.capture().write(&mut bytes).unwrap();
        bytes
    };
    let (trim, before) = (TrimKeys { through: LogIndex(8), count: 2 }, state.footprint());
    assert_eq!(TrimKeys::decode(&trim.encode()), Some(Ok(trim)));
    assert!(TrimKeys::decode(&trim.encode()[..17]).unwrap().is_err());
    for index in [11, 12] {
        assert!(state.keys().has_any_through(trim.through));
        let mut restored = state.restore(&mut &bytes(&state)[..]).unwrap();
        let entry = AppliedEntry::new(log_position(index), Timestamp(index), trim.encode());
        assert_eq!(state.apply(&entry), restored.apply(&entry));
        assert_eq!((state.digest(), bytes(&state)), (restored.digest(), bytes(&restored)));
    }
    assert!(!state.keys().has_any_through(trim.through));
    assert!(state.footprint().keys < before.keys);
    for (index, (key, scores, is_kept)) in (13..).zip(&requests) {
        assert_eq!(submit_with_key(&mut state, index, key, *scores).replayed, *is_kept, "{key}");
    }
}
