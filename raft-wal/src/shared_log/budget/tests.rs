use std::ops::Range;
use std::sync::mpsc;

use raft_core::{GroupId, HardState, LogBase, LogIndex, Membership, NodeId};

use super::*;
use crate::format::header::LossRecord;
use crate::meters::Meters;
use crate::recovery::group::LogHead;
use crate::shared_disk::SharedDisk;
use crate::shared_log::groups::GroupLogs;
use crate::sim::SimDisk;
use crate::snapshots::SnapshotStore;

/// Open groups under a budget of 800 bytes, numbered from 0.
struct Host {
    budget: Budget,
    shared: SharedLogState,
    woken: mpsc::Receiver<u64>,
    start: Instant,
}

impl Host {
    fn new(sizes: &[u64]) -> Self {
        let disk = Arc::new(SimDisk::new(1));
        let directory = Arc::clone(&SharedDisk::without_replay(disk.clone(), 1).unwrap().shared);
        let shared = SharedLogState::new(GroupLogs::default(), directory, Meters::new(None, 0));
        for id in (0..sizes.len() as u64).map(GroupId) {
            let snapshots = SnapshotStore::of_group(disk.clone(), 1, Vec::new());
            let group = OpenGroup::new(id, snapshots, 0, Box::new(drop));
            shared.queue().open.insert(id, Arc::new(group));
        }
        let (wake, woken) = mpsc::channel();
        shared.on_trim_request.get_or_init(|| Box::new(move |id| wake.send(id.0).unwrap()));
        let start = raft_env::now();
        let host = Self { budget: Budget::new(800, start), shared, woken, start };
        host.resize(sizes);
        host
    }

    fn resize(&self, sizes: &[u64]) {
        let mut groups = self.shared.groups();
        groups.usage.by_segment.insert(1, sizes.iter().sum());
        for (id, &bytes) in (0..).zip(sizes) {
            groups.by_id.entry(GroupId(id)).or_default().bytes = bytes;
        }
    }

    /// Moves the base of group 0, as a snapshot does.
    fn compact(&self, index: u64) {
        let mut base = LogBase::initial(Membership::new(NodeId::new(1)).unwrap());
        base.position.index = LogIndex(index);
        self.shared.groups().by_id.entry(GroupId(0)).or_default().head = Some(LogHead {
            id: 1,
            joined: false,
            is_sole_voter: true,
            hard_state: HardState::default(),
            repairs: LossRecord::default(),
            last: base.position,
            base,
        });
    }

    /// Checks every 50 ms, answers each request of group 0 at once, and returns their times.
    fn answer_trims(&mut self, times: Range<u64>, succeeds_at: Option<u64>) -> Vec<u64> {
        let mut requests = Vec::new();
        for ms in times.step_by(50) {
            self.enforce(ms);
            let group = &self.shared.open_groups()[0];
            if lock(&group.trim).is_asked {
                requests.push(ms);
                if succeeds_at == Some(ms) {
                    self.compact(ms);
                }
                self.budget.on_trimmed(group, self.at(ms));
            }
        }
        requests
    }

    fn at(&self, ms: u64) -> Instant {
        self.start + Duration::from_millis(ms)
    }

    /// Returns the groups that it has woken.
    fn enforce(&mut self, ms: u64) -> Vec<u64> {
        self.budget.enforce(&self.shared, self.at(ms));
        self.woken.try_iter().collect()
    }

    fn groups_with(&self, has: impl Fn(&OpenGroup) -> bool) -> Vec<u64> {
        self.shared.open_groups().iter().filter(|it| has(it)).map(|it| it.id.0).collect()
    }

    fn throttled(&self) -> Vec<u64> {
        self.groups_with(|it| it.is_throttled.load(Relaxed))
    }
}

#[test]
fn logs_above_budget_are_trimmed_largest_first_and_throttled_above_twice_as_much() {
    // The sizes, the groups that are asked, and those that are throttled.
    let rows: [[&[u64]; 3]; 7] = [
        [&[500, 300], &[], &[]],
        [&[420, 450], &[1], &[]],
        [&[210, 210, 210, 210], &[0, 1], &[]],
        [&[560, 560], &[0, 1], &[]],
        [&[1200, 400], &[0], &[]],
        [&[1300, 400], &[0], &[0]],
        [&[1400, 410], &[0, 1], &[0, 1]],
    ];
    for [sizes, asked, throttled] in rows {
        let mut host = Host::new(sizes);
        assert_eq!(host.enforce(0), asked, "{sizes:?}");
        assert_eq!(host.groups_with(|it| it.trim_to.load(Relaxed) > 0), asked, "{sizes:?}");
        assert_eq!(host.throttled(), throttled, "{sizes:?}");
    }
}

#[test]
fn unanswered_request_goes_to_next_log_above_its_share() {
    for (second, asked) in [(401, vec![1]), (400, vec![])] {
        let mut host = Host::new(&[450, second]);
        assert_eq!([0, 49, 50].map(|ms| host.enforce(ms)), [vec![0], vec![], asked]);
    }
}

#[test]
fn throttled_log_that_has_shrunk_is_released_without_writes() {
    let mut host = Host::new(&[1700]);
    host.enforce(0);
    assert_eq!(host.budget.release_due(), Some(host.at(50)));
    host.resize(&[200]);
    assert_eq!(host.enforce(50), [0]);
    assert_eq!((host.throttled(), host.budget.release_due()), (vec![], None));
}

#[test]
fn trim_that_frees_nothing_doubles_pause_until_one_succeeds() {
    let requests = Host::new(&[900]).answer_trims(0..1000, Some(700));
    assert_eq!(requests, [0, 100, 300, 700, 750, 850]);
}

#[test]
fn log_that_has_shrunk_without_trim_starts_backoff_anew() {
    let mut host = Host::new(&[900]);
    assert_eq!(host.answer_trims(0..1000, None), [0, 100, 300, 700]);
    host.compact(1);
    assert_eq!(host.answer_trims(1000..1400, None), [1000, 1100, 1300]);
}

#[test]
fn log_that_has_long_needed_no_trim_starts_backoff_anew() {
    for (from, requests) in [(4500, vec![4500]), (4550, vec![4550, 4650, 4850])] {
        let mut host = Host::new(&[900]);
        assert_eq!(host.answer_trims(0..1000, None), [0, 100, 300, 700]);
        assert_eq!(host.answer_trims(from..5000, None), requests);
    }
}

#[test]
fn slow_trim_that_frees_nothing_doubles_pause_too() {
    let mut host = Host::new(&[900]);
    assert_eq!(host.answer_trims(0..300, None), [0, 100]);
    host.enforce(300);
    assert_eq!(host.answer_trims(9000..9500, None), [9000, 9400]);
}

#[test]
fn share_is_what_smaller_logs_leave_and_at_least_an_equal_part() {
    assert_eq!(share(100, &[]), 100);
    assert_eq!(share(100, &[70, 20, 10, 0]), 100);
    assert_eq!(share(100, &[200, 20, 10, 0]), 70);
    assert_eq!(share(100, &[200, 60, 10, 0]), 45);
    assert_eq!(share(100, &[200, 150, 10, 0]), 25);
}

#[test]
fn share_beside_one_log_of_any_size_is_what_smaller_logs_leave() {
    assert_eq!(share(100, &[100_000, 20, 10, 0]), 70);
    assert_eq!(share(100, &[100_000, 150, 10, 0]), 25);
}
