//! A request takes effect only while the state would recognise its repetition.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::tests::log_position;
use super::*;
use crate::board::Submission;
use crate::idempotency::watermarks::Since;
use crate::log::command::{Action, Command};
use crate::log::response::Response;
use crate::outcome::Refusal;
use crate::snapshot::read::TooLarge;
use crate::types::{Player, Score};

const LIMITS: Limits =
    Limits { kept_at_least: 2, kept_at_most: 4, age: Duration::from_mins(10), dropped_at_once: 8 };

/// A state, which each entry reaches through a snapshot too.
struct Cluster {
    state: Leaderboard,
    index: u64,
}

impl Cluster {
    fn new(limits: Limits) -> Self {
        Self { state: Leaderboard::with_limits(limits), index: 0 }
    }

    /// Applies an entry, a second after the last one.
    fn apply(&mut self, command: &Command<'_>, version: Version) -> Response {
        self.index += 1;
        let (bytes, time) = (command.encode_in_cluster(version), Timestamp(1000 * self.index));
        let entry = AppliedEntry::new(log_position(self.index), time, bytes.clone());
        let mut restored = Leaderboard::from_snapshot(&self.state.to_snapshot()).unwrap();
        let response = self.state.apply(&entry);
        assert_eq!(restored.apply(&entry), response);
        assert_eq!(restored.to_snapshot(), self.state.to_snapshot());
        Response::decode(&response, &bytes, &command.action).unwrap()
    }

    fn run(&mut self, action: Action<'_>) {
        self.apply(&action.into(), Version::NEWEST).outcome().unwrap();
    }

    /// Sends a request that gives a point for each of its `scores` to the player with its key.
    fn send(&mut self, key: &str, scores: usize, since: u64) -> Response {
        let (board, one) = ("default", Score::new(1).unwrap());
        let mut command = Command::from(match scores {
            0 => Action::Vote { board, player: key, delta: one },
            _ => {
                let score = Submission { player: key, score: one, metadata: None };
                Action::Submit { board, season: None, scores: vec![score; scores] }
            }
        });
        command.key = Some(key);
        command.since = Some(Since::new(LogIndex(since), scores));
        self.apply(&command, self.state.command_version())
    }

    fn score(&self, player: &str) -> i64 {
        let board = self.state.board(&BoardId::default()).unwrap();
        board.all_time().row_of(&Player::new(player).unwrap()).map_or(0, |it| it.place.score.get())
    }

    fn trim(&mut self) {
        self.run(Action::TrimKeys { through: LogIndex(self.index), count: 100 });
    }
}

#[test]
fn late_copy_after_trim_is_refused_and_new_request_counts() {
    for scores in [0, 1, 2] {
        let mut cluster = Cluster::new(Limits::default());
        cluster.run(Action::RaiseVersion);
        assert!(cluster.send("a", scores, 1).outcome().is_ok());
        assert!(cluster.send("a", scores, 1).replayed);
        cluster.trim();
        let (before, digest) = (cluster.score("a"), cluster.state.digest());
        assert_eq!(cluster.send("a", scores, 1).outcome(), Err(Refusal::KeyExpired));
        assert_eq!((cluster.score("a"), cluster.state.digest()), (before, digest));
        // Its sender knows that this one is new.
        let refused = cluster.send("b", scores, 1);
        assert_eq!(refused.outcome(), Err(Refusal::KeyExpired));
        assert!(cluster.send("b", scores, refused.position.index.0).outcome().is_ok());
    }
}

#[test]
fn late_copy_of_refused_request_stays_without_effect() {
    let mut cluster = Cluster::new(Limits::default());
    cluster.run(Action::RaiseVersion);
    cluster.run(Action::plain_ban("eve"));
    assert_eq!(cluster.send("eve", 1, 2).outcome(), Err(Refusal::PlayerBanned));
    cluster.run(Action::Unban { player: "eve" });
    cluster.trim();
    assert_eq!(cluster.send("eve", 1, 2).outcome(), Err(Refusal::KeyExpired));
    assert_eq!(cluster.score("eve"), 0);
}

/// A balancer attaches the index of now to a client's retry.
#[test]
fn late_copy_of_retry_with_later_index_is_refused() {
    for scores in [0, 1, 2] {
        let mut cluster = Cluster::new(Limits::default());
        cluster.run(Action::RaiseVersion);
        cluster.send("a", scores, 1);
        cluster.run(Action::RollOver);
        assert!(cluster.send("a", scores, 3).replayed);
        cluster.trim();
        assert_eq!(cluster.send("a", scores, 3).outcome(), Err(Refusal::KeyExpired));
    }
}

#[test]
fn dropped_batches_expire_no_single_score() {
    let mut cluster = Cluster::new(Limits::default());
    cluster.run(Action::RaiseVersion);
    cluster.send("batch", 2, 1);
    cluster.trim();
    assert!(cluster.send("single", 1, 1).outcome().is_ok());
}

#[test]
fn index_beyond_the_log_is_refused() {
    let mut cluster = Cluster::new(Limits::default());
    cluster.run(Action::RaiseVersion);
    assert_eq!(cluster.send("a", 1, 2).outcome(), Err(Refusal::KeyExpired));
}

#[test]
fn age_of_batch_keys_survives_a_snapshot() {
    let mut cluster = Cluster::new(Limits::default());
    cluster.run(Action::RaiseVersion);
    cluster.send("a", 2, 1);
    let restored = Leaderboard::from_snapshot(&cluster.state.to_snapshot()).unwrap();
    assert_eq!(restored.keys().trim_horizon(Timestamp(602_000)), None);
    assert_eq!(restored.keys().trim_horizon(Timestamp(602_001)), Some(LogIndex(2)));
}

#[test]
fn snapshot_beyond_restore_limit_is_refused() {
    let mut cluster = Cluster::new(Limits::default());
    cluster.send("a", 2, 0);
    let footprint = cluster.state.footprint();
    let restore = |bytes| {
        let empty = Leaderboard::default().with_restore_limit(bytes);
        empty.restore(&mut &cluster.state.to_snapshot()[..])
    };
    assert!(restore(footprint.boards + footprint.keys).is_ok());
    assert!(restore(footprint.boards / 2).unwrap_err().is::<TooLarge>());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// Copies arrive in any order, among trims and the raise of the version. Some keys are those of
    /// imports, which a trim moves instead of dropping them.
    #[test]
    fn copies_after_raise_never_count_twice(steps in prop::collection::vec(0_usize..16, 1..60)) {
        let (mut cluster, mut first_sent) = (Cluster::new(LIMITS), BTreeMap::new());
        for step in steps {
            match step {
                14 => cluster.trim(),
                15 => cluster.run(Action::RaiseVersion),
                request => {
                    let key = if request < 4 { format!("import-{request:032x}") } else { request.to_string() };
                    let since = *first_sent.entry(request).or_insert(cluster.index);
                    let before = cluster.score(&key);
                    let response = cluster.send(&key, request % 3, since);
                    if cluster.state.command_version() == Version::NEWEST {
                        prop_assert!(before == 0 || cluster.score(&key) == before);
                        let is_first = since + 1 == cluster.index;
                        prop_assert!(!is_first || response.outcome().is_ok(), "{response:?}");
                    }
                }
            }
        }
    }
}

#[test]
fn entry_of_raise_survives_a_snapshot() {
    let mut cluster = Cluster::new(Limits::default());
    cluster.send("a", 2, 0);
    assert!(!cluster.state.was_raised_before(LogIndex(1)));
    cluster.run(Action::RaiseVersion);
    cluster.run(Action::RaiseVersion);
    let restored = Leaderboard::from_snapshot(&cluster.state.to_snapshot()).unwrap();
    assert_eq!([1, 2, 3].map(|it| restored.was_raised_before(LogIndex(it))), [false, false, true]);
}
