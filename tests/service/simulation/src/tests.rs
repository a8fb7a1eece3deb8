use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select;
use raft_testkit::World;

use crate::clients::{History, MIDNIGHT};
use crate::cluster::Cluster;
use crate::nemesis::Nemesis;
use crate::oracles::{check_final_state, check_status};
use crate::run;
use crate::site::RunContext;

/// One of the shorter runs with three nodes.
const SEED: u64 = 4;

/// Clients, faults and the final checks of a run, without its drills and procedures.
#[test]
#[ignore = "slow: left to the gate"]
fn short_run_keeps_all_promises() {
    World::run(SEED, async |world| {
        world.set_idle_interval(Duration::from_millis(50));
        world.set_epoch(MIDNIGHT.saturating_sub(Duration::from_secs(10)));
        let site = Rc::new(RunContext::new(world.clone(), SEED));
        let cluster = Cluster::new(&site, "game", &[1, 2, 3], History::new("a"));
        cluster.nodes().iter().for_each(|node| node.is_enabled.set(true));
        cluster.add_balancer();
        let scenario = async {
            check_status(&site, &cluster.nodes()).await.unwrap();
            cluster.start_clients();
            let mut nemesis = Nemesis::new(&site, Vec::new());
            nemesis.inject_faults_for(&cluster, Duration::from_secs(3)).await;
            nemesis.heal_all();
            check_final_state(&site, &cluster).await.unwrap();
            assert!(cluster.history.stats().contains_key("acknowledged"));
        };
        let supervisors = async {
            loop {
                let servers = site.servers.borrow().clone();
                for server in &servers {
                    server.supervise(&world, &servers, |line| site.arguments(line)).unwrap();
                }
                world.sleep(Duration::from_millis(50)).await;
            }
        };
        select(Box::pin(scenario), Box::pin(supervisors)).await;
    });
}

/// The gate runs 100 seeds with `simulate-service`. The next test reads the trace of this one.
#[test]
#[ignore = "slow: left to the gate"]
fn one_seed_keeps_all_promises() {
    let report = run(SEED, false);
    print!("{}", report.trace);
    assert_eq!(report.violation, None, "seed {SEED}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn same_seed_gives_same_trace_across_processes() {
    let mut other = Command::new(std::env::current_exe().unwrap());
    other.args(["--exact", "tests::one_seed_keeps_all_promises", "--ignored", "--nocapture"]);
    let other = other.stdout(Stdio::piped()).spawn().unwrap();
    let report = run(SEED, false);
    let printed = String::from_utf8(other.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(report.violation, None, "{}", report.trace);
    let begin = report.trace.lines().next().and_then(|line| printed.find(line)).unwrap_or(0);
    let mut others = printed[begin..].lines();
    for line in report.trace.lines().filter(|_| World::IS_DETERMINISTIC) {
        assert_eq!(Some(line), others.next());
    }
}
