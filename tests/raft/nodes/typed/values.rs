//! The values that a state may have, and those that make `apply` depend on the node.

use std::assert_matches;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::CString;

use node_tests::simulated::{Cluster, TypedNode, count_lines_with, simulate};
use raft_grpc::typed::{Cache, CallError, Context, Replicated};
use raft_grpc::{OrderError, RESPONSE_BYTES_MAX};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::alarms::{
    DIVERGED, REORDERED, assert_all_equal, assert_no_alarm_logged, numbers, wait_for_round,
};

/// So many that two hash tables do not have the same order by chance.
const KEYS: u64 = 64;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    rating: f64,
    ratio: f32,
    cells: BTreeMap<(i32, String), u8>,
    wide: (u128, i128),
    bytes: Vec<u8>,
    /// Serde writes this as bytes, and a `Vec<u8>` as a list.
    blob: CString,
    tags: HashSet<u64>,
    document: Value,
    choice: Option<Option<u8>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Shelf {
    records: HashMap<u64, Record>,
    #[serde(skip)]
    rating_sum: Cache<f64>,
    picked: Vec<u64>,
    /// A mistake, because it is no cache.
    #[serde(skip)]
    streak: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Put(Vec<(u64, Record)>),
    /// Stores the sum of the ratings, through the cache.
    PickSum,
    /// Stores whether the cache is full, which is a mistake.
    PickCacheState,
    /// Stores so many keys in the order of the map, which is a mistake.
    PickKeys(u64),
    PickStreak,
    AnswerBlob(usize),
    AnswerSomeNone,
}

impl Shelf {
    fn rating_sum(&self) -> f64 {
        let sorted = || BTreeMap::from_iter(&self.records).into_values().map(|it| it.rating).sum();
        *self.rating_sum.get_or_init(sorted)
    }
}

impl Replicated for Shelf {
    type Command = Command;
    /// The last record that was put.
    type Response = Record;

    fn apply(&mut self, command: Command, _: Context) -> Record {
        let mut response = Record::default();
        match command {
            Command::Put(records) => {
                response = records.last().map_or_default(|(_, last)| last.clone());
                self.records.extend(records);
                self.rating_sum.take();
            }
            Command::PickSum => self.picked.push(self.rating_sum().to_bits()),
            Command::PickCacheState => self.picked.push(self.rating_sum.get().is_some().into()),
            Command::PickKeys(count) => {
                self.picked = self.records.keys().copied().take(count as usize).collect();
            }
            Command::PickStreak => {
                self.streak += 1;
                self.picked.push(self.streak);
            }
            Command::AnswerBlob(length) => response.blob = CString::new(vec![1; length]).unwrap(),
            Command::AnswerSomeNone => response.choice = Some(None),
        }
        response
    }
}

fn record(number: u64) -> Record {
    Record {
        rating: 1500.0 / (number + 7) as f64,
        ratio: [f32::INFINITY, f32::MIN_POSITIVE, -0.1][number as usize % 3],
        cells: [((-1, "a".into()), 1), ((number as i32, "b".into()), 2)].into(),
        wide: (u128::MAX - u128::from(number), i128::MIN),
        bytes: vec![0, 255, number as u8],
        blob: CString::new([255, 254]).unwrap(),
        tags: HashSet::new(),
        document: json!({"none": null, "list": [1, -2, 0.1, "three", {"deep": true}]}),
        choice: Some(Some(1)),
    }
}

fn put(node: &TypedNode<Shelf>, key: u64, record: Record) -> Result<Record, CallError> {
    node.call(Command::Put(vec![(key, record)]))
}

fn put_many(node: &TypedNode<Shelf>) {
    node.call(Command::Put((0..KEYS).map(|key| (key, Record::default())).collect())).unwrap();
}

fn with_nan() -> Record {
    Record { rating: f64::NAN, ..record(0) }
}

#[test]
#[ignore = "slow: left to the gate"]
fn ordinary_values_survive_snapshots_and_restarts_without_alarm() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Shelf>();
        for (key, node) in (0..9).zip(nodes.iter().cycle()) {
            assert_eq!(put(node, key, record(key)), Ok(record(key)));
            node.call(Command::PickSum).unwrap();
            // The nodes restart from different snapshots, with and without a full cache.
            if [0, 4, 8].contains(&key) {
                node.snapshot().unwrap();
            }
        }
        let before = nodes[0].state();
        assert_eq!(before.records, (0..9).map(|key| (key, record(key))).collect());
        wait_for_round();
        assert_all_equal(&nodes);

        let nodes = cluster.start_all_typed::<Shelf>();
        assert!(nodes.iter().all(|node| node.state() == before));
        nodes[0].call(Command::PickSum).unwrap();
        assert!(nodes.iter().all(|it| it.state().picked.last() == before.picked.last()));
        wait_for_round();
        assert_all_equal(&nodes);
        assert_no_alarm_logged();
        assert_eq!(count_lines_with(&[REORDERED]), 0);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn hash_set_survives_restart_and_gives_only_notice() {
    simulate(|| {
        let cluster = Cluster::typed();
        let tagged = Record { tags: (0..KEYS).collect(), ..with_nan() };
        let [first, second, _] = cluster.start_all_typed::<Shelf>();
        assert_eq!(put(&second, 1, tagged.clone()).unwrap().tags, tagged.tags);
        first.snapshot().unwrap();
        let nodes = cluster.start_all_typed::<Shelf>();
        for round in 0..2 {
            put(&nodes[0], 2, record(round)).unwrap();
            wait_for_round();
        }
        for node in &nodes {
            assert_eq!(node.state().records[&1].tags, tagged.tags);
            let comparison = node.comparison();
            assert!(comparison.reordered.len() == 2 && !comparison.is_alarm(), "{comparison:?}");
            let names = ["raft_state_reordered", "raft_state_diverged", "raft_state_alarms_total"];
            assert_eq!(names.map(|name| node.metric(name)), [1, 0, 0]);
        }
        assert_no_alarm_logged();
        assert_eq!(count_lines_with(&["WARN", REORDERED]), 3, "once on each node");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn nan_survives_snapshots_and_restarts_without_alarm() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Shelf>();
        put_many(&nodes[0]);
        assert!(put(&nodes[1], 1, with_nan()).unwrap().rating.is_nan());
        nodes[0].snapshot().unwrap();
        let nodes = cluster.start_all_typed::<Shelf>();
        assert!(nodes.iter().all(|node| node.state().records[&1].rating.is_nan()));
        nodes[1].backup().unwrap();
        wait_for_round();
        assert_all_equal(&nodes);
        assert_no_alarm_logged();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn nan_switches_no_check_off() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Shelf>();
        let refused = put(&nodes[0], 1, Record { choice: Some(None), ..with_nan() });
        assert_matches!(refused, Err(CallError::Unencodable(_)));

        put_many(&nodes[0]);
        put(&nodes[0], 1, with_nan()).unwrap();
        nodes[0].call(Command::PickKeys(KEYS / 2)).unwrap();
        nodes[0].call(Command::PickStreak).unwrap();
        wait_for_round();
        for node in &nodes {
            let comparison = node.comparison();
            assert!(comparison.different.len() == 2, "{comparison:?}");
            assert!(comparison.unencodable.is_some(), "{comparison:?}");
        }
        assert_matches!(nodes[0].snapshot(), Err(OrderError::NoSnapshot(_)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn order_of_map_in_state_gives_notice_or_alarm() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Shelf>();
        put_many(&nodes[0]);
        nodes[0].snapshot().unwrap();
        nodes[0].call(Command::PickKeys(KEYS)).unwrap();
        let nodes = cluster.start_all_typed::<Shelf>();
        wait_for_round();
        assert!(nodes.iter().all(|node| node.comparison().reordered.len() == 2));
        assert_eq!([REORDERED, DIVERGED].map(|line| count_lines_with(&[line])), [3, 0]);

        nodes[0].call(Command::PickKeys(KEYS / 2)).unwrap();
        wait_for_round();
        for node in &nodes {
            assert_eq!(node.comparison().different.len(), 2);
            let names = ["raft_state_reordered", "raft_state_diverged"];
            assert_eq!(names.map(|name| node.metric(name)), [0, 1]);
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn skipped_field_that_affects_state_raises_alarm_and_enters_no_snapshot() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Shelf>();
        nodes[0].call(Command::PickStreak).unwrap();
        wait_for_round();
        for node in &nodes {
            let why = node.comparison().unencodable.expect("an alarm").to_string();
            assert!(why.contains("values::Shelf`") && why.contains("skipped field"), "{why}");
        }
        assert_matches!(nodes[0].snapshot(), Err(OrderError::NoSnapshot(_)));

        let restarted = cluster.start_typed::<Shelf>(1);
        restarted.call(Command::PickStreak).unwrap();
        assert_eq!([restarted.state().picked, nodes[1].state().picked], [[1, 2], [1, 2]]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn cache_that_affects_state_raises_alarm_after_restart() {
    simulate(|| {
        let cluster = Cluster::typed();
        let mut nodes = cluster.start_all_typed::<Shelf>();
        nodes[0].call(Command::PickSum).unwrap();
        nodes[2].snapshot().unwrap();
        nodes[2] = cluster.start_typed(3);
        nodes[0].call(Command::PickCacheState).unwrap();
        wait_for_round();
        let different = nodes.each_ref().map(|node| numbers(&node.comparison().different));
        assert_eq!(different, [vec![3], vec![3], vec![1, 2]]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn response_that_is_too_large_or_would_change_is_lost() {
    simulate(|| {
        let nodes = Cluster::typed().start_all_typed::<Shelf>();
        for (command, cause) in [
            (Command::AnswerBlob(RESPONSE_BYTES_MAX), "the limit is"),
            (Command::AnswerSomeNone, "values::Record`"),
        ] {
            let error = nodes[1].call(command).unwrap_err();
            assert_matches!(&error, CallError::ResponseLost(why) if why.contains(cause));
            assert!(error.may_have_effect() && !error.is_transient());
        }
    });
}
