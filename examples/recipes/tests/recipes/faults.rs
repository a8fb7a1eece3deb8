//! Ordinary edits and values lose no data: a node reads a command or a snapshot whole, or stops.

use std::assert_matches;
use std::collections::{BTreeMap, HashSet};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, CommandId, Consistency, Fatal, LocalCluster, LogIndex, NotApplied,
    RestoreError, SnapshotFailure, StateMachine,
};
use raft_testkit::{SimCluster, World};
use recipes::exactly_once::{Add, Counter};
use recipes::lock::{Command, Lock};
use recipes::versions::{self, decode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{encode, n};

const MINUTE: Duration = Duration::from_mins(1);

fn versioned(json: &str) -> Bytes {
    format!("\x01{json}").into()
}

fn assert_refused<S: StateMachine + Default>(commands: &[(Bytes, &str)]) {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| S::default());
        for (command, reason) in commands {
            let refusal = cluster.propose(n(1), command.clone()).await.unwrap_err();
            assert_eq!(refusal, NotApplied::UnknownCommand.into());
            assert!(!refusal.is_transient());
            let said = S::why_unknown(command).unwrap();
            assert!(said.contains(reason), "{said}");
        }
    });
}

#[test]
fn unreadable_command_is_refused_before_the_log() {
    let add = |rest| versioned(&format!(r#"{{"id":"0-0000000000000001",{rest}"#));
    assert!(Counter::knows(&add(r#""step":1}"#)));
    assert_refused::<Counter>(&[
        (add(r#""amount":1}"#), "missing field `step`"),
        (add(r#""step":1,"bonus":5}"#), "unknown field `bonus`"),
        (add(r#""step":1}{}"#), "trailing characters"),
        (versioned("{"), "EOF"),
        (Bytes::new(), "version"),
        (vec![0].into(), "version"),
        (vec![2].into(), "version"),
    ]);
    for (json, reason) in [
        (r#""Reset""#, "unknown variant `Reset`"),
        (r#"{"Acquire":{"holder":1,"millis":1,"shared":true}}"#, "shared"),
    ] {
        let error = decode::<Command>(&versioned(json)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn snapshot_of_another_shape_is_refused_with_the_parsers_error() {
    for (json, reason) in [
        // Without the check, the lease would be gone: a missing `Option` is `None`.
        (r#"{"grant":{"holder":1,"token":7,"until":9}}"#, "unknown field `grant`"),
        (r#"{"lease":{"holder":1,"token":7,"until":9,"shared":true}}"#, "shared"),
        (r#"{"lease":{"holder":null,"token":7,"until":9}}"#, "invalid type: null"),
    ] {
        let error = decode::<Lock>(&versioned(json)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    let error = Counter::default().restore(&mut &versioned(r#"{"sum":1}"#)[..]).unwrap_err();
    assert!(error.to_string().contains("missing field `count`"), "{error}");
}

/// The guide's rules for a rename, and for the attributes that hide fields from `serde_ignored`.
#[test]
fn renamed_field_keeps_stored_name_and_tagged_type_refuses_by_attribute() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(tag = "kind", deny_unknown_fields)]
    enum Tagged {
        Vote {
            #[serde(rename = "score")]
            points: u64,
        },
    }
    let vote = |rest| decode::<Tagged>(&versioned(&format!(r#"{{"kind":"Vote",{rest}}}"#)));
    assert_eq!(vote(r#""score":3"#).unwrap(), Tagged::Vote { points: 3 });
    assert!(vote(r#""score":3,"bonus":1"#).unwrap_err().to_string().contains("bonus"));
}

/// The recipes' snapshots, with the fields that a user may add.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Extended {
    commands: u64,
    ratings: Vec<f64>,
    best: Option<f64>,
    large: u128,
    names: HashSet<String>,
    pairs: BTreeMap<(u32, u32), u32>,
    profile: Value,
    patch: Option<Option<u32>>,
    #[serde(skip)]
    cache: u64,
}

impl StateMachine for Extended {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.commands += 1;
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        let copy = self.clone();
        Capture::new(move |to| to.write_all(&versions::encode(&copy)?))
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        Ok(decode(&bytes)?)
    }
}

/// Applies a command, tries a snapshot, and restarts. Returns the snapshot's failure, and the state.
async fn snapshot_and_restart(state: &Extended) -> (Option<SnapshotFailure>, Extended) {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = start(dir.path(), 1, state.clone()).await;
    let node = cluster.node(n(1));
    node.propose(Bytes::new()).await.unwrap();
    let taken = node.snapshot(MINUTE).await;
    let failure = node.status().snapshot_failure;
    assert_eq!(taken.is_err(), failure.is_some());
    cluster.stop(n(1)).await.unwrap();
    cluster.restart(n(1), state.clone()).await.unwrap();
    let state = cluster.node(n(1)).query(Consistency::Linearizable, Extended::clone).await;
    cluster.shutdown().await.unwrap();
    (failure, state.unwrap())
}

async fn start<S: StateMachine + Clone>(dir: &Path, size: u64, state: S) -> LocalCluster<S> {
    let configure = |config: &mut raft_grpc::NodeConfig| {
        // A busy machine must cause no timeout.
        (config.request_timeout, config.segment_bytes) = (MINUTE, 2 << 20);
    };
    LocalCluster::start_with(dir, size, |_| state.clone(), configure).await.unwrap()
}

#[tokio::test]
async fn restart_from_snapshot_changes_no_value() {
    let state = Extended {
        ratings: (1..1000).map(|n| 1500.0 + f64::from(n) / 7.0).collect(),
        large: u128::MAX,
        names: (0..20).map(|n| n.to_string()).collect(),
        profile: json!({ "any": [null, { "keys": 0.1 }] }),
        ..Extended::default()
    };
    assert_eq!(snapshot_and_restart(&state).await, (None, Extended { commands: 1, ..state }));
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn value_that_json_changes_is_not_encoded_and_node_keeps_its_log() {
    let edits: [(fn(&mut Extended), _); 6] = [
        (|it| it.ratings.push(f64::NAN), "invalid type: null"),
        (|it| it.best = Some(f64::INFINITY), "would change"),
        (|it| it.patch = Some(None), "would change"),
        (|it| it.cache = 1, "would change"),
        (|it| it.pairs = [((1, 2), 3)].into(), "key must be a string"),
        (|it| it.profile = (0..127).fold(json!(0), |inner, _| json!([inner])), "recursion limit"),
    ];
    for (edit, reason) in edits {
        let mut state = Extended::default();
        edit(&mut state);
        let (failure, restarted) = snapshot_and_restart(&state).await;
        let Some(SnapshotFailure::StateMachine { error, .. }) = failure else { panic!("{reason}") };
        assert!(error.contains(reason), "{error}");
        // As text, because a NaN equals nothing.
        assert_eq!(format!("{restarted:?}"), format!("{:?}", Extended { commands: 1, ..state }));
    }
}

/// The counter of release 0.1.6, which skips what it cannot read.
#[derive(Clone, Default)]
struct Lenient(Counter);

impl StateMachine for Lenient {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        if Counter::knows(&entry.command) { self.0.apply(entry) } else { Bytes::new() }
    }

    fn snapshot(&self) -> Capture {
        self.0.snapshot()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        self.0.restore(snapshot).map(Self)
    }
}

fn add_one(nonce: u64) -> Bytes {
    encode(&Add { id: CommandId::new(LogIndex(0), nonce), step: 1 })
}

/// The steps of `CHANGELOG.md`, by a user who has first upgraded without them.
#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn junk_in_log_stops_fixed_release_until_old_one_has_purged_it() {
    let dir = tempfile::tempdir().unwrap();
    let old = start(dir.path(), 3, Lenient::default()).await;
    old.node(n(1)).propose(add_one(1)).await.unwrap();
    let junk = old.node(n(1)).propose(versioned("{")).await.unwrap().position;
    old.node(n(1)).propose(add_one(2)).await.unwrap();
    old.shutdown().await.unwrap();

    let new = start(dir.path(), 3, Counter::default()).await;
    let ends = new.nodes().into_iter().map(|node| {
        Box::pin(async move { node.watch_status().wait_for(|_| false).await.is_err() })
    });
    tokio::time::timeout(MINUTE, futures_util::future::select_all(ends)).await.unwrap();
    let end = new.shutdown().await.unwrap_err();
    assert_matches!(end, Fatal::UnreadableCommand { position, .. } if position == junk);

    let old = start(dir.path(), 3, Lenient::default()).await;
    for node in old.nodes() {
        for _ in 0..2 {
            // It acts only the first time, but each copy is an entry.
            node.propose(add_one(3)).await.unwrap();
            drop(node.read(Consistency::Linearizable).await.unwrap());
            node.snapshot(MINUTE).await.unwrap();
        }
        assert!(node.status().raft.base.index < junk.index, "snapshots alone leave the junk");
        node.forget(MINUTE).await.unwrap();
    }
    old.shutdown().await.unwrap();

    let new = start(dir.path(), 3, Counter::default()).await;
    for node in new.nodes() {
        assert_eq!(node.query(Consistency::Linearizable, |it| it.count).await, Ok(3));
        assert!(node.status().raft.base.index >= junk.index, "a new member would get the junk");
    }
    new.shutdown().await.unwrap();
}
