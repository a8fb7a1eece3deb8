//! Tests of commands, applied one after another.

use std::assert_matches;

use proptest::prelude::*;
use raft_state_machine::{LogPosition, Term};

use super::*;
use crate::board::Submission;
use crate::log::codec::Logged;
use crate::log::codec::tests::{arb_vote, keyed};
use crate::log::command::{Command, Presence};
use crate::log::condition::Condition;
use crate::log::response::Outcomes;
use crate::outcome::{Applied, Refusal};
use crate::rules::RulesChange;
use crate::types::{Player, Score};

pub(crate) fn log_position(index: u64) -> LogPosition {
    LogPosition::new(Term(1), LogIndex(index))
}

pub(crate) fn vote<'a>(player: &'a str, delta: i64, key: Option<&'a str>) -> Command<'a> {
    keyed(key, Action::Vote { board: "default", player, delta: Score::new(delta).unwrap() })
}

pub(super) fn submit<'a>(board: &'a str, scores: &[(&'a str, i64)]) -> Action<'a> {
    let score =
        |&(player, score)| Submission { player, score: Score::new(score).unwrap(), metadata: None };
    Action::Submit { board, season: None, scores: scores.iter().map(score).collect() }
}

pub(super) fn set_board(presence: Presence) -> Action<'static> {
    Action::SetBoard { board: "b", presence, rules: RulesChange::default() }
}

pub(super) const REMOVE: Action<'static> = Action::RemovePlayer { board: None, player: "a" };

pub(super) fn replayed(first: Response) -> Response {
    Response { replayed: true, ..first }
}

/// A state, and the version of the commands that it gets.
pub(super) struct Log {
    pub(super) state: Leaderboard,
    version: Version,
    index: u64,
}

impl Log {
    pub(super) fn new(version: Version) -> Self {
        Self::with_limits(version, Limits::default())
    }

    fn with_limits(version: Version, limits: Limits) -> Self {
        let state = Leaderboard::with_limits(limits);
        let state = if version == Version::NEWEST { state.in_newest_version() } else { state };
        Self { state, version, index: 0 }
    }

    /// One for the newest version, and one for an old version that must decide alike.
    fn newest_and(old: Version) -> [Self; 2] {
        [Version::NEWEST, old].map(Self::new)
    }

    pub(super) fn apply<'a>(&mut self, command: impl Into<Command<'a>>) -> Response {
        let command = command.into();
        // Among the old versions, only the first has votes.
        let is_old_vote =
            self.version <= Version::V5 && matches!(command.action, Action::Vote { .. });
        self.apply_bytes(command.encode_in(if is_old_vote { Version::V1 } else { self.version }))
    }

    pub(super) fn apply_bytes(&mut self, command: Bytes) -> Response {
        self.index += 1;
        let (position, timestamp) = (log_position(self.index), Timestamp(self.index));
        self.state.apply_entry(&AppliedEntry::new(position, timestamp, command))
    }

    pub(super) fn score_of(&self, player: &str) -> Option<i64> {
        let board = self.state.board(&BoardId::default()).unwrap();
        board.all_time().row_of(&Player::new(player).unwrap()).map(|row| row.place.score.get())
    }
}

#[test]
fn retried_vote_counts_once_and_gets_same_reply() {
    for mut log in Log::newest_and(Version::V1) {
        let first = log.apply(vote("a", 5, Some("k")));
        log.apply(vote("b", 9, None));
        let digest = log.state.digest();
        let again = log.apply(vote("a", 5, Some("k")));
        assert_eq!(again, replayed(first));
        assert_eq!(again.position, log_position(1), "the receipt is the first one, rank and all");
        let other = log.apply(vote("a", 6, Some("k")));
        assert_eq!((other.replayed, other.outcome()), (false, Err(Refusal::KeyReused)));
        assert_eq!(log.state.digest(), digest);
        assert_eq!(log.score_of("a"), Some(5));
    }
}

/// A delayed copy of the request may arrive when the reason has gone.
#[test]
fn rejected_scores_stay_rejected_on_retry() {
    for mut log in Log::newest_and(Version::V2) {
        let [one, two] = [&[("a", 1)][..], &[("a", 1), ("b", 2)]].map(|rows| submit("b", rows));
        let mut refused = Vec::new();
        for (key, scores) in [("k", &one), ("l", &two)] {
            let first = log.apply(keyed(Some(key), scores.clone()));
            assert_eq!(first.outcomes, Outcomes::Single(Err(Refusal::UnknownBoard)));
            refused.push((key, scores, first));
        }
        log.apply(set_board(Presence::Absent));
        for (key, scores) in [("m", &one), ("n", &two)] {
            let never = Condition::OneOf(Vec::new());
            let first = log.apply(Command { condition: never, ..keyed(Some(key), scores.clone()) });
            assert_eq!(first.outcomes, Outcomes::Single(Err(Refusal::ConditionFailed)));
            refused.push((key, scores, first));
        }
        log.apply(submit("default", &[("a", Score::MAX.get()), ("a", 1)]));
        let more = submit("default", &[("a", 1), ("a", 2)]);
        let first = log.apply(keyed(Some("o"), more.clone()));
        assert_matches!(first.outcomes.as_slice(), [Err(_), Err(_)]);
        refused.push(("o", &more, first));
        log.apply(REMOVE);
        let digest = log.state.digest();
        for (key, scores, first) in refused {
            assert_eq!(log.apply(keyed(Some(key), scores.clone())), replayed(first), "{key}");
        }
        assert_eq!(log.state.digest(), digest);
    }
}

#[test]
fn retry_of_applied_change_is_not_rejected_by_limit() {
    for mut log in Log::newest_and(Version::V3) {
        for veto in [None, Some(Refusal::TooManyBoards)] {
            let command = Command { veto, ..keyed(Some("k"), set_board(Presence::Either)) };
            assert_eq!(log.apply(command).outcome(), Ok(Applied::BoardCreated));
        }
    }
}

/// A snapshot does not tell who was removed before it, and this node's disk may have the name.
#[test]
fn snapshot_restore_counts_as_player_removal() {
    for mut log in Log::newest_and(Version::V2) {
        assert_eq!(log.state.last_removal(), (0, LogIndex(0)));
        log.apply(submit("default", &[("a", 1)]));
        log.apply(REMOVE);
        let before = log.state.last_removal();
        assert_eq!(before, (0, LogIndex(2)));
        let restored = log.state.restore(&mut &log.state.to_snapshot()[..]).unwrap();
        assert!(restored.last_removal() > before);
        let again = restored.restore(&mut &restored.to_snapshot()[..]).unwrap();
        assert!(again.last_removal() > restored.last_removal());
    }
}

/// An import must not push out the keys of live retries.
#[test]
fn batch_idempotency_keys_are_stored_separately() {
    let limits = Limits { kept_at_least: 2, kept_at_most: 3, ..Limits::default() };
    for version in [Version::NEWEST, Version::V2] {
        let mut log = Log::with_limits(version, limits);
        let import = |key, rows| keyed(Some(key), submit("default", rows));
        log.apply(vote("a", 5, Some("k")));
        let rows = [("a", 5), ("b", Score::MAX.get()), ("a", 1), ("b", 1)];
        let counted = log.apply(import("import", &rows[..]));
        for number in 3..50 {
            log.apply(keyed(Some(&format!("import-{number}")), submit("default", &rows[2..3])));
            log.apply(keyed(Some(&format!("imports-{number}")), submit("default", &rows[2..])));
        }
        let digest = log.state.digest();
        let again = log.apply(import("import", &rows[..]));
        assert_eq!(again, replayed(counted));
        assert_matches!(again.outcomes.as_slice()[3], Err(Refusal::OutOfBounds { .. }));
        for other in [&rows[..1], &rows[1..]] {
            let refused = log.apply(import("import", other));
            assert_eq!(refused.outcomes, Outcomes::Single(Err(Refusal::KeyReused)));
        }
        assert_eq!(log.apply(vote("a", 5, Some("import"))).outcome(), Err(Refusal::KeyReused));
        assert_eq!(log.state.digest(), digest);
        let copy = Leaderboard::from_snapshot(&log.state.to_snapshot()).unwrap();
        assert_eq!(copy.to_snapshot(), log.state.to_snapshot());
    }
}

#[test]
fn change_applies_only_if_precondition_holds() {
    for mut log in Log::newest_and(Version::V2) {
        // Only version 2 leaves the key of a refused change free.
        let records_refusals = log.version.records_all_refusals();
        let keys = |shared, own| Some(if records_refusals { own } else { shared });
        let (set, delete) = (set_board(Presence::Either), Action::DeleteBoard { board: "b" });
        let mut apply = |key, condition: &Condition, action: &Action<'static>| {
            let command = Command { condition: condition.clone(), ..keyed(key, action.clone()) };
            let outcome = log.apply(command).outcome();
            let board = log.state.board(&BoardId::new("b").unwrap());
            (outcome, Condition::OneOf(board.map(Board::digest).into_iter().collect()))
        };
        let (exists, failed) = (&Condition::Exists, Err(Refusal::ConditionFailed));
        assert_eq!(apply(keys("k", "a"), exists, &set).0, failed);
        assert_eq!(apply(keys("k", "b"), exists, &delete).0, Err(Refusal::UnknownBoard));
        let (created, before) = apply(Some("k"), &Condition::Always, &set);
        assert_eq!(created, Ok(Applied::BoardCreated));
        assert_eq!(
            apply(Some("k"), &before, &set).0,
            created,
            "a repetition gets the first answer"
        );
        assert!(apply(None, &before, &submit("b", &[("a", 1)])).0.is_ok());
        for (own, condition) in [("c", &before), ("d", &Condition::OneOf(Vec::new()))] {
            assert_eq!(apply(keys("l", own), condition, &delete).0, failed);
        }
        assert_eq!(apply(Some("l"), exists, &delete).0, Ok(Applied::BoardDeleted));
    }
}

#[test]
fn rejected_vote_stays_rejected_on_retry() {
    for mut log in Log::newest_and(Version::V1) {
        log.apply(vote("a", Score::MAX.get(), None));
        let refused = log.apply(vote("a", 1, Some("k")));
        let refusal = Refusal::OutOfBounds { score: Score::MAX, delta: Score::new(1).unwrap() };
        assert_eq!(refused, Response::refusal(log_position(2), refusal));
        log.apply(vote("a", -10, None));
        assert_eq!(log.apply(vote("a", 1, Some("k"))), replayed(refused));
        assert_eq!(log.score_of("a"), Some(Score::MAX.get() - 10));
    }
}

#[test]
fn unknown_board_or_undecodable_command_changes_nothing() {
    for mut log in Log::newest_and(Version::V1) {
        let digest = log.state.digest();
        let elsewhere = Action::Vote { board: "other", player: "a", delta: Score::new(1).unwrap() };
        assert_eq!(log.apply(elsewhere).outcome(), Err(Refusal::UnknownBoard));
        for command in [&b""[..], b"\x01", b"\x09\x01", b"garbage"] {
            assert_eq!(log.apply_bytes(command.into()).outcome(), Err(Refusal::Unreadable));
        }
        assert_eq!(log.state.digest(), digest);
    }
}

#[test]
fn score_batch_with_same_key_counts_once() {
    // Version 1 has a key for each score.
    for (version, keys) in [(Version::NEWEST, None), (Version::V1, Some(3))] {
        let mut log = Log::new(version);
        let scores = [("a", 5), ("b", Score::MAX.get()), ("a", 1)];
        let first = log.apply(keyed(Some("k"), submit("default", &scores)));
        assert_eq!(first.outcomes.as_slice().len(), 3);
        assert_eq!(log.apply(keyed(Some("k"), submit("default", &scores))), replayed(first));
        assert_eq!(log.score_of("a"), Some(6));
        assert!(keys.is_none_or(|keys| log.state.keys().len() == keys));
        let digest = log.state.digest();
        for other in [&scores[..1], &scores[1..], &[("a", 5), ("b", 1), ("a", 1)]] {
            let refused = log.apply(keyed(Some("k"), submit("default", other)));
            assert_eq!(refused, Response::refusal(log_position(log.index), Refusal::KeyReused));
        }
        assert_eq!(log.apply(vote("a", 5, Some("k"))).outcome(), Err(Refusal::KeyReused));
        assert_eq!(log.state.digest(), digest);
    }
}

#[test]
fn boards_are_created_changed_and_deleted() {
    for mut log in Log::newest_and(Version::V1) {
        let start = log.state.digest_without_staff_changes();
        for (action, outcome) in [
            (set_board(Presence::Present), Err(Refusal::UnknownBoard)),
            (set_board(Presence::Absent), Ok(Applied::BoardCreated)),
            (set_board(Presence::Absent), Err(Refusal::BoardExists)),
            (set_board(Presence::Either), Ok(Applied::BoardChanged)),
            (Action::RemovePlayer { board: Some("b"), player: "a" }, Err(Refusal::UnknownPlayer)),
            (Action::DeleteBoard { board: "default" }, Err(Refusal::BoardOfVotes)),
            (Action::DeleteBoard { board: "b" }, Ok(Applied::BoardDeleted)),
            (Action::DeleteBoard { board: "b" }, Err(Refusal::UnknownBoard)),
        ] {
            assert_eq!(log.apply(action).outcomes, Outcomes::Single(outcome));
        }
        assert_eq!(log.state.digest_without_staff_changes(), start);
    }
}

#[test]
fn player_removal_covers_all_boards() {
    for mut log in Log::newest_and(Version::V1) {
        log.apply(set_board(Presence::Either));
        for board in ["b", "default"] {
            let score = Submission { player: "a", score: Score::MAX, metadata: Some("1") };
            log.apply(Action::Submit { board, season: None, scores: vec![score] });
        }
        assert_eq!(log.apply(REMOVE).outcome(), Ok(Applied::PlayerRemoved(2)));
        assert!(log.state.boards().all(|board| board.all_time().is_empty()));
    }
}

#[test]
fn digest_covers_idempotency_keys() {
    for version in [Version::NEWEST, Version::V1] {
        let [with_key, without_key] = [Some("k"), None].map(|key| {
            let mut log = Log::new(version);
            log.apply(vote("a", 1, key));
            log.state.digest()
        });
        assert_ne!(with_key, without_key);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// Any bytes in any order never cause a panic, and two replicas keep the same digest.
    #[test]
    fn replicas_with_same_log_have_equal_replies_and_digests(
        commands in prop::collection::vec(
            prop_oneof![
                3 => ("[ab]", -5_i64..5, prop::option::of("[kl]"), any::<bool>()).prop_map(
                    |(player, delta, key, is_old)| {
                        let version = if is_old { Version::V1 } else { Version::NEWEST };
                        vote(&player, delta, key.as_deref()).encode_in(version)
                    }
                ),
                1 => arb_vote(),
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
            prop_assert!(Response::decode(&answer, &entry.command, &Action::RollOver).is_ok());
            prop_assert_eq!(answer, other.apply(&entry));
            prop_assert_eq!(one.digest(), other.digest());
        }
    }
}

#[test]
fn only_votes_and_small_batches_apply_inline() {
    let key = Some("6f9619ff-8b86-d011-b42d-00c04fc964ff");
    for version in [Version::NEWEST, Version::BASE] {
        let is_quick =
            |action| Leaderboard::is_quick(&keyed(key, action).encode_in_cluster(version));
        assert!(is_quick(vote("a", 1, None).action));
        assert!(is_quick(submit("race", &[("alice", 1)])));
        assert!(!is_quick(submit("race", &[("a", 1); 16])));
        assert!(!is_quick(Action::RollOver) && !is_quick(REMOVE));
    }
}

impl Leaderboard {
    /// The parts for a step of the collection of names.
    pub(crate) fn name_gc_parts(&mut self) -> (&mut NameCollector, &mut Names, &Boards) {
        (&mut self.collector, &mut self.names, &self.boards)
    }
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
    for (version, trim_version) in [(Version::NEWEST, Version::NEWEST), (Version::V2, Version::V4)]
    {
        let mut log = Log::new(version);
        let send = |log: &mut Log, key: &str, scores| {
            log.apply(keyed(Some(key), submit("default", &vec![("a", 1); scores])))
        };
        for (key, scores, _) in &requests {
            send(&mut log, key, *scores);
        }
        let (through, before) = (LogIndex(8), log.state.footprint());
        let command = Command::from(Action::TrimKeys { through, count: 2 });
        let trim = command.encode_in(trim_version);
        assert_eq!(Logged::decode(&trim).unwrap().command, command);
        assert!(Logged::decode(&trim[..17]).is_err());
        for _ in 0..2 {
            assert!(log.state.keys().has_any_through(through));
            let state = log.state.restore(&mut &log.state.to_snapshot()[..]).unwrap();
            let mut restored = Log { state, ..log };
            assert_eq!(log.apply_bytes(trim.clone()), restored.apply_bytes(trim.clone()));
            assert_eq!(log.state.digest(), restored.state.digest());
            assert_eq!(log.state.to_snapshot(), restored.state.to_snapshot());
        }
        assert!(!log.state.keys().has_any_through(through));
        assert!(log.state.footprint().keys < before.keys);
        for (key, scores, is_kept) in &requests {
            assert_eq!(send(&mut log, key, *scores).replayed, *is_kept, "{key}");
        }
    }
}
