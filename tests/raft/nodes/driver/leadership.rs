//! A node that is ineligible says so and does not lead; of the eligible ones, the preferred leads.
//! `--nocapture` shows the figures.
//!
//! The random runs of priorities have one excuse: the preferred node may lead only after as long as
//! the run has taken, plus 40 s. Each handover by priority doubles the wait, and a node that has
//! stepped down waits for 30 s.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{join, join_all};
use node_tests::drill::Drill;
use node_tests::eligibility::{Group, Trouble, assert_highest_leads};
use node_tests::simulated::{Counter, number_command};
use raft_grpc::{
    Consistency, Fact, GroupId, Lag, NodeConfig, NodeId, NotApplied, OrderError, RaftHandle,
    RoleKind, Unfit,
};
use raft_testkit::{Link, SimCluster, SimHosts, World};
use test_size::{has_default_seeds, run_seeds};

const SECOND: Duration = Duration::from_secs(1);

fn n(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

/// A node for each priority. Node 1 leads.
async fn start(world: &World, priorities: &'static [u8]) -> SimCluster<Counter> {
    let configure = |config: &mut NodeConfig| {
        config.leader_priority = priorities[config.id.get() as usize - 1];
        config.snapshot_after_bytes = 64 << 20;
    };
    let cluster =
        SimCluster::start_with(world, priorities.len() as u64, |_| Counter::default(), configure);
    cluster.leader().await;
    world.sleep(SECOND / 2).await;
    transfer(&cluster, 1).await.unwrap();
    world.sleep(SECOND / 2).await;
    cluster
}

async fn transfer(cluster: &SimCluster<Counter>, to: u64) -> Result<NodeId, OrderError> {
    let ask = cluster
        .call(n(2), async move |node| node.transfer_leadership(Some(n(to)), 2 * SECOND).await);
    ask.await.unwrap()
}

/// One writer at node 2. Returns how many writes were acknowledged.
async fn write_for(world: &World, group: &Group<'_, Counter>, time: Duration) -> u64 {
    let (end, mut count) = (world.now() + time, 0);
    while world.now() < end {
        count += u64::from(group.write(n(2)).await);
        world.sleep(SECOND / 50).await;
    }
    count
}

/// Returns how long that took.
async fn await_leader(world: &World, cluster: &SimCluster<Counter>, id: u64) -> Duration {
    let begin = world.now();
    while cluster.leader().await != n(id) {
        assert!(world.now() < begin + 60 * SECOND, "node {id} does not come to lead");
        world.sleep(SECOND / 10).await;
    }
    world.now() - begin
}

#[test]
#[ignore = "slow: left to the gate"]
fn random_run_with_priorities_takes_writes_and_settles() {
    run_seeds(test_size::share(8), |seed| {
        World::run(seed, async |world| {
            let draws = world.random().to_le_bytes();
            let configure =
                move |it: &mut NodeConfig| it.leader_priority = draws[it.id.get() as usize] % 3;
            let cluster = SimCluster::start_with(&world, 3, |_| Counter::default(), configure);
            // So that the first handover by priority falls among the faults.
            world.sleep(4 * SECOND).await;
            let run = cluster.run_with_faults(
                3 * SECOND,
                |it| it.digest,
                async |client| {
                    let _ = client.propose(number_command(client.random(0..100))).await;
                    world.sleep(SECOND / 10).await;
                },
            );
            run.await;
            let group = [Group::Alone(&cluster)];
            assert_highest_leads(&world, &group).await;
            Drill::new(&world, &group[0], None).run_at_one_node().await;
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn trouble_of_preferred_node_costs_no_writes() {
    for &trouble in &Trouble::ALL[..4] {
        let writes = |priorities, insists| {
            World::run(1, async |world| {
                let cluster = start(&world, priorities).await;
                let group = Group::Alone(&cluster);
                if insists {
                    cluster.spawn_at_boot(async |node| {
                        while node.status().raft.id == n(3) {
                            let _ = node.transfer_leadership(Some(n(1)), 60 * SECOND).await;
                            tokio::time::sleep(SECOND / 20).await;
                        }
                    });
                }
                group.inject(&world, n(1), trouble);
                let early = write_for(&world, &group, 8 * SECOND).await;
                let late = write_for(&world, &group, 20 * SECOND).await;
                (early + late, late)
            })
        };
        let (plain, plain_late) = writes(&[1, 1, 1], false);
        let (preferred, _) = writes(&[2, 1, 1], false);
        // A transfer has no waiting time, so it can meet a slow disk before its lag has shown.
        let (asked, asked_late) = writes(&[1, 1, 1], true);
        println!("{trouble:?}: {plain} writes, {preferred} with priority, {asked} with transfers");
        assert!(plain_late > 500 && preferred * 100 >= plain * 95);
        assert!(asked_late * 100 >= plain_late * 95);
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn ineligible_node_says_why_and_gets_role_only_after_recovery() {
    let cases =
        [(Trouble::FullDisk, Unfit::DiskFull), (Trouble::HungStateMachine, Unfit::StateMachine)];
    for (trouble, reason) in test_size::sample(cases) {
        World::run(1, async |world| {
            let cluster = start(&world, &[3, 1, 2]).await;
            let group = Group::Alone(&cluster);
            group.inject(&world, n(1), trouble);
            write_for(&world, &group, 3 * SECOND).await;
            assert_eq!(cluster.leader().await, n(3));
            assert_eq!(cluster.status(n(1)).unwrap().unfit, Some(reason));
            let seen = cluster.status(n(3)).unwrap().voters[0];
            assert_eq!((seen.id, seen.leader_priority, seen.unfit), (n(1), Some(3), Some(reason)));
            let refusal = OrderError::NotCaughtUp { id: n(1), lag: Lag::Unfit(reason) };
            assert_eq!(transfer(&cluster, 1).await, Err(refusal));
            group.heal();
            assert!((6..9).contains(&await_leader(&world, &cluster, 1).await.as_secs()));
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_that_stops_or_is_removed_passes_over_ineligible_voter() {
    for is_removed in [false, true] {
        World::run(1, async |world| {
            let cluster = start(&world, &[2, 2, 1]).await;
            let group = Group::Alone(&cluster);
            group.inject(&world, n(2), Trouble::HungStateMachine);
            write_for(&world, &group, SECOND).await;
            let leave = cluster.call(n(1), async move |node| match is_removed {
                true => node.remove_member(n(1), SECOND).await.unwrap(),
                false => node.shutdown().await,
            });
            leave.await;
            world.sleep(SECOND / 10).await;
            assert_eq!(cluster.status(n(3)).unwrap().raft.role, RoleKind::Leader);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn stalled_leader_that_loses_quorum_campaigns_late() {
    World::run(1, async |world| {
        let cluster = start(&world, &[1, 1, 1]).await;
        let group = Group::Alone(&cluster);
        let role = |id| cluster.status(n(id)).unwrap().raft.role;
        group.inject(&world, n(1), Trouble::LargePackets);
        cluster.cut(n(1), n(3));
        world.timeout(SECOND, group.write(n(1))).await;
        world.until(|| cluster.status(n(1)).unwrap().stall.is_some()).await;
        cluster.cut(n(1), n(2));
        world.until(|| role(1) != RoleKind::Leader).await;
        world.sleep(SECOND).await; // Over two election timeouts.
        assert_eq!(role(1), RoleKind::Follower);
    });
}

#[test]
fn lowest_priority_beside_absent_initial_member_campaigns_late() {
    World::run(1, async |world| {
        let configure = |config: &mut NodeConfig| config.leader_priority = 0;
        let cluster = SimCluster::start_with(&world, 3, |_| Counter::default(), configure);
        world.sleep(SECOND / 10).await; // All have met, and none has campaigned.
        cluster.crash(n(3));
        let leader = cluster.leader().await;
        world.sleep(SECOND).await;
        cluster.isolate(leader);
        let (follower, cut_at) = (n(3 - leader.get()), world.now());
        world.until(|| cluster.status(follower).unwrap().raft.role != RoleKind::Follower).await;
        // Three election timeouts from the last heartbeat, in place of one or two.
        assert!(world.now() > cut_at + SECOND * 3 / 4);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn lowest_priority_with_only_whole_log_leads_and_hands_over() {
    World::run(1, async |world| {
        let cluster = start(&world, &[1, 1, 0]).await;
        cluster.crash(n(2));
        cluster.propose(n(1), number_command(1)).await.unwrap();
        cluster.crash(n(1));
        cluster.restart(n(2));
        assert_eq!(cluster.leader().await, n(3));
        assert!(await_leader(&world, &cluster, 2).await < 8 * SECOND);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_that_crashes_as_leader_gets_ever_rarer_handovers() {
    World::run(1, async |world| {
        let cluster = start(&world, &[2, 1, 0]).await;
        for (tenure, wait) in [(1, 6), (1, 12), (1, 24), (601, 6)] {
            world.sleep(tenure * SECOND).await;
            cluster.crash(n(1));
            await_leader(&world, &cluster, 2).await;
            cluster.restart(n(1));
            assert!((wait..wait + 3).contains(&await_leader(&world, &cluster, 1).await.as_secs()));
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_that_hangs_as_leader_and_is_restarted_gets_ever_rarer_handovers() {
    World::run(1, async |world| {
        let cluster = start(&world, &[2, 1, 0]).await;
        let group = Group::Alone(&cluster);
        for wait in [6, 12, 24] {
            group.inject(&world, n(1), Trouble::HungStateMachine);
            write_for(&world, &group, 3 * SECOND).await;
            assert_eq!(cluster.leader().await, n(2));
            // A read is in flight, so the node reports that it is stopping.
            let stop = cluster.call(n(1), async |node| {
                let read = node.read(Consistency::Linearizable);
                let stop = async {
                    tokio::time::sleep(SECOND / 10).await;
                    node.shutdown().await;
                };
                let _ = tokio::time::timeout(SECOND, join(read, stop)).await;
            });
            stop.await;
            cluster.crash(n(1));
            group.heal();
            cluster.restart(n(1));
            let took = await_leader(&world, &cluster, 1).await;
            assert!((wait..wait + 3).contains(&took.as_secs()), "{took:?}, not {wait} s");
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn preferred_node_without_new_connections_does_not_get_role_back() {
    World::run(1, async |world| {
        let cluster = start(&world, &[2, 1, 1]).await;
        let machine = cluster.machine(n(1));
        world.set_name(machine.name(), world.unused_address());
        world.sleep(30 * SECOND).await;
        let cure = async |node: RaftHandle<_>| node.transfer_leadership(Some(n(2)), SECOND).await;
        cluster.call(n(1), cure).await.unwrap().unwrap();
        world.sleep(15 * SECOND).await;
        assert_eq!(cluster.leader().await, n(2));
        let to_best = async |node: RaftHandle<_>| node.transfer_leadership(None, SECOND).await;
        assert_eq!(cluster.call(n(2), to_best).await.unwrap(), Ok(n(3)));
        world.set_name(machine.name(), machine.ip());
        await_leader(&world, &cluster, 1).await;
    });
}

/// Two data centres and a far site; the leader's centre is lost under writes. Returns for how long the
/// far site leads in the next ten seconds.
fn lead_of_far_site(seed: u64, priorities: &'static [u8]) -> Duration {
    World::run(seed, async |world| {
        let cluster = start(&world, priorities).await;
        for (a, b) in (1..=5_u64).flat_map(|a| (1..=5_u64).map(move |b| (a, b))) {
            if a.div_ceil(2) != b.div_ceil(2) {
                let delay = Duration::from_millis(if a.max(b) == 5 { 30 } else { 5 });
                world.set_link(
                    &cluster.machine(n(a)),
                    &cluster.machine(n(b)),
                    Link::delayed(delay),
                );
            }
        }
        let time = Duration::from_millis(200 + world.random() % 100);
        world.timeout(time, write_for(&world, &Group::Alone(&cluster), SECOND)).await;
        cluster.crash(n(1));
        cluster.crash(n(2));
        let mut led = Duration::ZERO;
        while cluster.leader().await == n(5) && led < 10 * SECOND {
            world.sleep(SECOND / 10).await;
            led += SECOND / 10;
        }
        led
    })
}

#[test]
#[ignore = "slow: left to the gate"]
fn far_site_after_loss_of_leaders_site_leads_rarely_and_briefly() {
    let seeds = test_size::share(8);
    let (plain, preferred) = (AtomicU64::new(0), AtomicU64::new(0));
    run_seeds(seeds, |seed| {
        plain.fetch_add(u64::from(!lead_of_far_site(seed, &[1; 5]).is_zero()), Relaxed);
        let led = lead_of_far_site(seed, &[2, 2, 1, 1, 0]);
        preferred.fetch_add(u64::from(!led.is_zero()), Relaxed);
        assert!(led < 8 * SECOND, "it leads for {led:?}");
    });
    println!("it leads in {plain:?} runs without priorities, and in {preferred:?} with them");
    assert!(!has_default_seeds() || preferred.into_inner() <= seeds / 8);
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_held_back_by_budget_hands_over_or_refuses() {
    for size in [3, 1] {
        World::run(1, async |world| {
            let hosts = SimHosts::start_with(
                &world,
                3,
                |_, _| Counter::default(),
                |it| it.log_bytes_max = 16 << 10,
            );
            hosts.found(GroupId(1), &[n(2), n(1), n(3)][..size]).await;
            let group = Group::OnHosts(&hosts, GroupId(1));
            let leader = hosts.status(n(2), GroupId(1)).unwrap().raft.leader.unwrap();
            group.inject(&world, leader, Trouble::HungSnapshots);
            let says_why =
                || hosts.status(leader, GroupId(1)).unwrap().unfit == Some(Unfit::LogBudget);
            let said = world.timeout(4 * SECOND, world.until(says_why));
            assert!(join(said, write_for(&world, &group, 4 * SECOND)).await.0.is_some());
            let answer = hosts.propose(n(2), GroupId(1), number_command(1)).await;
            assert_eq!(answer.err(), (size == 1).then_some(NotApplied::Busy.into()));
            group.heal();
            world.sleep(2 * SECOND).await;
            assert_eq!(hosts.status(leader, GroupId(1)).unwrap().unfit, None);
            assert!(group.write(leader).await);
        });
    }
}

/// It takes no entry meanwhile, so its followers never get ahead of its disk.
#[test]
#[ignore = "slow: left to the gate"]
fn leader_whose_next_segment_does_not_come_hands_over() {
    async fn check(world: &World, group: Group<'_, Counter>) {
        let leader = group.status(n(2)).unwrap().raft.leader.unwrap();
        let follower = group.voters().into_iter().find(|&it| it != leader).unwrap();
        group.machine(leader).stall_threads(Some("wal-spare"));
        while group.write(follower).await {}
        // That write has waited for 5 of the 6 seconds, and this one goes on to the next leader.
        let begin = world.now();
        assert!(group.write(follower).await);
        assert!(world.now() < begin + 2 * SECOND);
        world.sleep(SECOND).await;
        assert_eq!(group.status(leader).unwrap().unfit, Some(Unfit::SlowDisk));
        group.machine(leader).stall_threads(None);
        world.sleep(2 * SECOND).await;
        assert_eq!(group.status(leader).unwrap().unfit, None);
    }
    World::run(1, async |world| check(&world, Group::Alone(&start(&world, &[1; 3]).await)).await);
    World::run(1, async |world| {
        let hosts = SimHosts::start_with(&world, 3, |_, _| Counter::default(), |_| ());
        hosts.found(GroupId(1), &[1, 2, 3].map(n)).await;
        check(&world, Group::OnHosts(&hosts, GroupId(1))).await;
    });
}

fn leaders(hosts: &SimHosts<Counter>) -> Vec<u64> {
    let leads =
        |id, group| hosts.status(id, group).is_some_and(|it| it.raft.role == RoleKind::Leader);
    let count = |id| hosts.groups().into_iter().filter(|&group| leads(id, group)).count() as u64;
    hosts.hosts().into_iter().map(count).collect()
}

#[test]
#[ignore = "slow: left to the gate"]
fn leaders_after_rolling_restart_are_spread_and_idle() {
    let count = 60_u64;
    World::run(1, async |world| {
        let configure = |config: &mut NodeConfig| {
            config.spread_leaders = true;
            config.segment_bytes = (128 << 10) + (count << 12);
        };
        let hosts = SimHosts::start_with(&world, 3, |_, _| Counter::default(), configure);
        let all = hosts.hosts();
        join_all((1..=count).map(|group| hosts.found(GroupId(group), &all))).await;
        let write_for = async |at: NodeId, time| {
            let end = world.now() + time;
            while world.now() < end {
                let group = GroupId(1 + world.random() % count);
                hosts.propose(at, group, number_command(1)).await.unwrap();
                world.sleep(SECOND / 20).await;
            }
        };
        let is_even = |led: &[u64]| {
            led.iter().all(|it| it.abs_diff(count / led.len() as u64) <= 1 + count / 40)
        };
        write_for(n(1), 8 * SECOND).await;
        for id in hosts.hosts() {
            let restart = async {
                hosts.call(id, async |host| host.close().await).await.unwrap();
                assert!(id != n(1) || is_even(&leaders(&hosts)[1..]), "{:?}", leaders(&hosts));
                hosts.restart(id);
                while hosts
                    .groups()
                    .into_iter()
                    .any(|it| hosts.status(id, it).is_none_or(|it| it.raft.leader.is_none()))
                {
                    world.sleep(SECOND / 2).await;
                }
            };
            join(restart, write_for(n(id.get() % 3 + 1), 2 * SECOND)).await;
        }
        let restarted = world.now();
        let is_idle = async || {
            let sent = world.next_fact(|_, fact| {
                matches!(fact.downcast_ref(), Some(Fact::Sent { .. })).then_some(())
            });
            world.timeout(10 * SECOND, sent).await.is_none()
        };
        let settled = loop {
            write_for(n(1), 2 * SECOND).await;
            world.sleep(SECOND / 4).await;
            let took = world.now() - restarted;
            assert!(took < 60 * SECOND, "the groups do not come to rest");
            if is_idle().await {
                break took;
            }
        };
        println!("the hosts lead {:?} groups, idle after {settled:?}", leaders(&hosts));
        assert!(is_even(&leaders(&hosts)));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn ineligible_leader_campaigns_after_lowest_priorities() {
    test_size::run_seeds(test_size::share(6), |seed| {
        World::run(seed, async |world| {
            let cluster = start(&world, &[1, 0, 0]).await;
            let group = Group::Alone(&cluster);
            group.inject(&world, n(1), Trouble::LargePackets);
            world.timeout(SECOND, group.write(n(1))).await;
            world.until(|| cluster.status(n(1)).unwrap().raft.role != RoleKind::Leader).await;
            let campaigns = |id| cluster.status(n(id)).unwrap().raft.role != RoleKind::Follower;
            world.until(|| (1..=3).any(campaigns)).await;
            assert!(!campaigns(1));
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn idle_group_learns_of_full_host_and_of_its_recovery() {
    World::run(1, async |world| {
        let prefer_1 = |it: &mut NodeConfig| {
            it.leader_priority = 4 - it.id.get() as u8;
            it.snapshot_after_bytes = 64 << 20;
        };
        let hosts = SimHosts::start_with(&world, 3, |_, _| Counter::default(), prefer_1);
        let [busy, idle] = [1, 2].map(|number| Group::OnHosts(&hosts, GroupId(number)));
        for number in [1, 2] {
            hosts.found(GroupId(number), &hosts.hosts()).await;
        }
        world.sleep(8 * SECOND).await;
        busy.inject(&world, n(1), Trouble::FullDisk);
        write_for(&world, &busy, 4 * SECOND).await;
        let status = hosts.status(n(2), GroupId(2)).unwrap();
        assert_eq!(status.voters[0].unfit, Some(Unfit::DiskFull));
        busy.heal();
        assert_highest_leads(&world, &[idle]).await;
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn transfers_on_request_do_not_lengthen_wait_of_preferred_node() {
    World::run(1, async |world| {
        let cluster = start(&world, &[2, 1, 1]).await;
        for _ in 0..2 {
            transfer(&cluster, 2).await.unwrap();
            assert!(await_leader(&world, &cluster, 1).await < 7 * SECOND);
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn stopping_leader_passes_over_preferred_node_that_has_just_ended() {
    World::run(1, async |world| {
        let cluster = start(&world, &[2, 2, 1]).await;
        cluster.machine(n(2)).kill();
        world.sleep(SECOND / 50).await;
        cluster.call(n(1), async |node| node.shutdown().await).await;
        assert_eq!(cluster.status(n(3)).unwrap().raft.role, RoleKind::Leader);
    });
}
