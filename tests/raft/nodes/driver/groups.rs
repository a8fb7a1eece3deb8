//! Two groups on the same three nodes, which share connections and disks but have their own
//! leaders: under load, after restarts, and without one node.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{
    Cluster, Counter, Node, RunningHost, advance_time, block_on, id, number_command, simulate,
    wait_until,
};
use raft_grpc::{Consistency, NotApplied, StartError};

/// Three hosts that run the groups 1 and 2.
struct Hosts {
    machines: Cluster,
    running: BTreeMap<usize, (RunningHost, [Node; 2])>,
}

impl Hosts {
    fn start() -> Self {
        let mut hosts = Self { machines: Cluster::new(3), running: BTreeMap::new() };
        (1..=3).for_each(|number| hosts.restart(number));
        hosts
    }

    fn restart(&mut self, number: usize) {
        let host = RunningHost::start(&self.machines, number);
        let groups = [1, 2].map(|group| host.start_group(group));
        self.running.insert(number, (host, groups));
    }

    fn take_host(&mut self, number: usize) -> RunningHost {
        self.running.remove(&number).expect("it runs").0
    }

    fn group(&self, number: usize, group: usize) -> &Node {
        &self.running[&number].1[group]
    }

    /// Makes these nodes the leaders of the first and the second group.
    fn set_leaders(&self, leaders: [usize; 2]) {
        for (group, leader) in leaders.into_iter().enumerate() {
            make_leader(self.group(1, group), leader);
        }
    }

    /// Writes to both groups with many clients at all nodes; each client adds 1 `times` times.
    fn write_to_both(&self, clients: usize, times: usize) {
        let write = async move |node: raft_grpc::RaftHandle<Counter>| {
            for _ in 0..times {
                node.propose(number_command(1)).await.expect("nothing is broken");
            }
        };
        let nodes = (0..clients).flat_map(|client| &self.running[&(1 + client % 3)].1);
        let tasks: Vec<_> = nodes.map(|node| node.spawn(write)).collect();
        tasks.into_iter().for_each(block_on);
    }

    fn propose_add(&self, number: usize, group: usize, addend: u64) -> u64 {
        self.group(number, group).propose(addend).expect("it is written")
    }

    /// The sum of each group, which must be the same on all running nodes.
    fn sums(&self) -> [u64; 2] {
        [0, 1].map(|group| {
            let read = |&number| self.group(number, group).read(Consistency::Linearizable);
            let sums: Vec<_> = self.running.keys().map(read).collect();
            assert!(sums.windows(2).all(|pair| pair[0] == pair[1]), "group {group}: {sums:?}");
            sums[0].expect("it serves reads")
        })
    }
}

fn make_leader(group: &Node, leader: usize) {
    // Refused during an election, or while the target lags.
    wait_until("a leader of choice", || group.transfer_leadership(id(leader)) == Ok(id(leader)));
    wait_until("the node to know it", || group.handle.leader() == Some(id(leader)));
}

/// The syncs of the shared disk, the syncs that the groups requested, and their batches.
fn sync_counts((host, groups): &(RunningHost, [Node; 2])) -> [u64; 3] {
    let batches = groups.iter().map(|group| group.status().log.stats.batches).sum();
    let stats = host.disk_stats();
    [stats.syncs, stats.requests, batches]
}

#[test]
#[ignore = "slow: left to the gate"]
fn groups_with_different_leaders_share_links_and_syncs() {
    simulate(|| {
        let cluster = Hosts::start();
        cluster.set_leaders([1, 2]);
        let before: Vec<_> = cluster.running.values().map(sync_counts).collect();
        cluster.write_to_both(24, 20);
        assert_eq!(cluster.sums(), [24 * 20; 2]);
        let mut are_shared = false;
        for (node, before) in cluster.running.values().zip(before) {
            let after = sync_counts(node);
            let [syncs, wanted, batches] = std::array::from_fn(|at| after[at] - before[at]);
            // The number of batches is a published copy, and slightly old.
            assert!(wanted > batches / 2, "batches go past the disk that all groups share");
            are_shared |= syncs < wanted;
            assert_eq!(
                node.1[0].status().peers.len(),
                2,
                "one link to each other node, for all groups"
            );
        }
        assert!(are_shared);
        assert_eq!(
            [0, 1].map(|group| cluster.group(3, group).handle.leader()),
            [Some(id(1)), Some(id(2))]
        );
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn both_groups_survive_node_restarts_and_crashes() {
    simulate(|| {
        let mut cluster = Hosts::start();
        cluster.set_leaders([1, 2]);
        cluster.write_to_both(4, 25);
        for number in [3, 1] {
            cluster.take_host(number).stop();
            assert_eq!(cluster.propose_add(2, 0, 1), if number == 3 { 101 } else { 102 });
            cluster.restart(number);
        }
        assert_eq!(cluster.sums(), [102, 100]);

        // Kills the leader of both groups.
        cluster.set_leaders([2, 2]);
        cluster.take_host(2).kill();
        assert_eq!([cluster.propose_add(1, 0, 3), cluster.propose_add(3, 1, 5)], [105, 105]);
        cluster.restart(2);
        assert_eq!(cluster.sums(), [105, 105]);

        // Kills all nodes at once.
        for number in 1..=3 {
            cluster.take_host(number).kill();
        }
        (1..=3).for_each(|number| cluster.restart(number));
        assert_eq!([cluster.propose_add(2, 0, 1), cluster.propose_add(2, 1, 1)], [106, 106]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn group_starts_and_stops_independently_of_others() {
    simulate(|| {
        let cluster = Hosts::start();
        let (first, _) = &cluster.running[&1];
        assert!(
            matches!(first.try_start_group(1), Err(StartError::GroupRuns(group)) if group.0 == 1)
        );
        let lonely = first.start_group(9);
        cluster.write_to_both(3, 20);
        let short = Duration::from_millis(300);
        let refused = lonely.with_timeout(short).propose(1);
        assert!(refused.expect_err("nobody votes for it").is_retry_safe());
        assert_eq!(cluster.sums(), [60, 60]);

        // A group can be stopped alone and started again.
        lonely.shutdown();
        first.start_group(9);
        assert_eq!(cluster.propose_add(1, 0, 1), 61);
    });
}

/// All groups share one stream for the proposals forwarded to a node.
#[test]
#[ignore = "slow: left to the gate"]
fn stuck_group_does_not_starve_forwarding_of_others() {
    simulate(|| {
        let cluster = Hosts::start();
        cluster.set_leaders([2, 2]);
        let stuck: Vec<_> = cluster.running.values().map(|(host, _)| host.start_group(7)).collect();
        make_leader(&stuck[0], 2);
        let block_apply: Vec<_> = stuck.iter().map(Node::block_apply).collect();
        let mut waiting = Vec::new();
        // In waves, or the queue before the stream would refuse most of them.
        for _ in 0..20 {
            waiting.extend((0..1000).map(|_| stuck[0].submit(Bytes::new())));
            advance_time(Duration::from_millis(10));
        }
        // Once a proposal is refused, the group has used its whole share.
        assert_eq!(waiting.pop().map(block_on), Some(Err(NotApplied::Busy.into())));
        for _ in 0..20 {
            cluster.propose_add(1, 0, 1);
        }
        drop(block_apply);
        for error in waiting.into_iter().map(block_on).filter_map(Result::err) {
            assert_eq!(error, NotApplied::Busy.into());
        }
    });
}
