//! Values that read back equal, but in another form.

use std::assert_matches;

use node_tests::real::{TEST_TIMEOUT, configs, configure_for_test, id};
use node_tests::simulated::{Cluster, TypedNode, simulate};
use raft_grpc::LocalCluster;
use raft_grpc::typed::{CallError, Context, Replicated, Typed};
use raft_testkit::Recording;
use serde::{Deserialize, Serialize};

use super::alarms::{
    assert_all_equal, assert_no_alarm_logged, wait_for_round, wait_for_round_of_follower,
};

const ADVICE: &str = "`const READS_BACK_EXACTLY: bool = false;`";

/// Has the inner forms of the usual crates: `bigdecimal` does not write its scale, and
/// `rust_decimal` writes `-0`, but reads that as `0`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(from = "(bool, u64)", into = "(bool, u64)")]
struct Decimal {
    is_negative: bool,
    digits: u64,
    scale: u32,
}

impl From<Decimal> for (bool, u64) {
    fn from(Decimal { is_negative, digits, scale }: Decimal) -> Self {
        (is_negative, digits * 10_u64.pow(scale))
    }
}

impl From<(bool, u64)> for Decimal {
    fn from((is_negative, digits): (bool, u64)) -> Self {
        Self { is_negative: is_negative && digits > 0, digits, scale: 0 }
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        let [first, second] = [*self, *other].map(|it| Self::from(<(bool, u64)>::from(it)));
        (first.is_negative, first.digits) == (second.is_negative, second.digits)
    }
}

const HUNDRED: Decimal = Decimal { is_negative: false, digits: 1, scale: 2 };
const MINUS_ZERO: Decimal = Decimal { is_negative: true, digits: 0, scale: 0 };

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Account<const EXACT: bool> {
    balance: Decimal,
    calls: u64,
}

/// In a test cluster this logs the digests of its memory, as release 0.2.0 has done everywhere.
type Strict = Account<true>;
type Lenient = Account<false>;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Set(Decimal),
    ComputeHundred,
    ComputeMinusZero,
    Look,
}

impl<const EXACT: bool> Replicated for Account<EXACT> {
    type Command = Command;
    type Response = Decimal;

    const READS_BACK_EXACTLY: bool = EXACT;

    fn apply(&mut self, command: Command, _: Context) -> Decimal {
        self.balance = match command {
            Command::Set(balance) => balance,
            Command::ComputeHundred => HUNDRED,
            Command::ComputeMinusZero => MINUS_ZERO,
            Command::Look => self.balance,
        };
        self.calls += 1;
        self.balance
    }
}

const CASES: [(Command, Decimal); 2] =
    [(Command::ComputeHundred, HUNDRED), (Command::ComputeMinusZero, MINUS_ZERO)];

#[tokio::test]
async fn decimal_in_production_needs_no_declaration() {
    let dir = tempfile::tempdir().unwrap();
    let [config] = configs(dir.path());
    let mut last = Decimal::default();
    for (compute, value) in CASES.into_iter().chain([CASES[0]]) {
        let start = raft_grpc::start(config.clone(), Typed::<Strict>::default());
        let (node, task) = start.await.unwrap();
        assert_eq!(node.call(Command::Look).await, Ok(last));
        assert_eq!(node.call(Command::Set(value)).await, Ok(value));
        assert_eq!(node.call(compute).await, Ok(value));
        node.snapshot(TEST_TIMEOUT).await.unwrap();
        node.backup_to(dir.path().join("backup")).await.unwrap();
        node.shutdown().await;
        task.wait().await.unwrap();
        last = value;
    }
}

#[tokio::test]
async fn decimal_in_local_cluster_is_refused_with_line_that_accepts_it() {
    let dir = tempfile::tempdir().unwrap();
    let machine = |_| Typed::<Strict>::default();
    let cluster = LocalCluster::start_with(dir.path(), 1, machine, configure_for_test);
    let cluster = cluster.await.unwrap();
    let node = cluster.node(id(1));
    for (compute, value) in CASES {
        let errors = [
            node.call(Command::Set(value)).await.unwrap_err().to_string(),
            node.call(compute).await.unwrap_err().to_string(),
            node.backup_to(dir.path().join("backup")).await.unwrap_err().to_string(),
        ];
        assert!(errors.iter().all(|it| it.contains(ADVICE)), "{errors:?}");
    }
    node.call(Command::Set(Decimal::default())).await.unwrap();
    cluster.shutdown().await.unwrap();
}

#[test]
fn decimal_in_upgrade_test_is_refused_unless_declared() {
    for (compute, value) in CASES {
        for command in [compute, Command::Set(value)] {
            let error = Recording::record_typed::<Strict>([command]).unwrap_err();
            assert!(error.to_string().contains(ADVICE), "{error}");
            let recording = Recording::record_typed::<Lenient>([command, Command::Look]).unwrap();
            recording.replay_typed::<Lenient>().unwrap();
            recording.check_rolling_upgrade::<Lenient>().unwrap();
        }
    }
}

#[test]
fn response_that_only_old_release_loses_changes_no_state() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [old, second, _] = cluster.start_all_typed::<Strict>();
        let new = cluster.start_typed::<Lenient>(3);
        for (calls, (compute, value)) in (1..).zip(CASES) {
            old.lead();
            let call = old.new_id();
            assert_matches!(new.call_with_id(call, compute), Err(CallError::ResponseLost(_)));
            new.lead();
            assert_eq!(old.call_with_id(call, compute), Ok(value));
            assert_eq!([old.state().calls, second.state().calls, new.state().calls], [calls; 3]);
            wait_for_round();
            assert!(old.comparison().unencodable.is_some());
        }

        // The old release reads what the new one has written, and the new one trusts its replay.
        new.snapshot().unwrap();
        assert_eq!(cluster.start_typed::<Strict>(3).state().calls, 2);
        for node in cluster.start_all_typed::<Lenient>() {
            node.snapshot().unwrap();
            assert!(node.state().calls == 2 && !node.comparison().is_alarm());
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn decimal_in_two_forms_raises_no_alarm_after_restarts() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Lenient>();
        nodes[0].call(Command::ComputeMinusZero).unwrap();
        nodes[2].snapshot().unwrap();
        nodes[0].call(Command::Look).unwrap();
        wait_for_round();
        assert_all_equal(&nodes);

        let nodes = cluster.start_all_typed::<Lenient>();
        assert_eq!(nodes.each_ref().map(|it| it.state().balance.is_negative), [true, true, false]);
        wait_for_round_of_follower();
        assert_all_equal(&nodes);
        assert_no_alarm_logged();
        nodes.iter().try_for_each(TypedNode::snapshot).unwrap();
    });
}
