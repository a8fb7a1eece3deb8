//! One run: a cluster is set up, lives through faults and procedures, and is checked.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Either, join, select, try_join3};
use raft_testkit::World;

use crate::clients::{History, MIDNIGHT};
use crate::cluster::{Cluster, endpoints, peer_list};
use crate::drills::run_drills;
use crate::kinds::Kind;
use crate::nemesis::Nemesis;
use crate::operator::Operator;
use crate::oracles::{
    LIVENESS_BOUND, can_write_within, check_commands, check_final_state, check_history,
    check_liveness, check_minority, check_replicas, check_status, check_status_shows_faults,
};
use crate::replicas::Moment;
use crate::site::{RunContext, Violation};

/// For how long faults and procedures begin.
const FAULTY_TIME: Duration = Duration::from_secs(60);

/// How often the supervisors look at their processes.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(50);

/// The outcome of a run.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// The promise that was broken.
    pub violation: Option<String>,
    /// All that was logged. The last line has a digest of all traffic.
    pub trace: String,
    /// The virtual time that the run took.
    pub time: Duration,
    /// How often each kind of thing happened.
    pub kinds: BTreeMap<Kind, u64>,
    /// The operations of the clients, by kind and outcome.
    pub operations: BTreeMap<&'static str, u64>,
    /// How often the product has reached each branch that it marks as rare.
    pub probes: BTreeMap<&'static str, u64>,
    /// For how long writes have waited in each drill, scaled to the default election timeout.
    pub outages: Vec<(Kind, Duration)>,
}

/// Runs the service in the world of this seed. A verbose trace has the debug messages too.
#[must_use]
pub fn run(seed: u64, is_verbose: bool) -> Report {
    World::run(seed, async |world| {
        if is_verbose {
            world.trace_verbosely();
        }
        let (site, history) = (Rc::new(RunContext::new(world.clone(), seed)), History::new("a"));
        world.set_idle_interval(Duration::from_millis(if site.one_in(8) { 10 } else { 50 }));
        world.set_epoch(MIDNIGHT.saturating_sub(Duration::from_secs(site.random_in(10..=80))));
        let outcome =
            match select(Box::pin(run_scenario(&site, &history)), Box::pin(supervise(&site))).await
            {
                Either::Left((outcome, _)) => outcome.err(),
                Either::Right((violation, _)) => Some(violation),
            };
        let panic = world.take_panics().into_iter().next();
        tracing::info!("traffic: {:016x}", world.traffic_digest());
        Report {
            violation: panic.or(outcome).map(|violation| explain(&site, violation)),
            trace: site.without_paths(&world.trace()),
            probes: world.probes(),
            outages: site.outages.take(),
            time: world.now(),
            kinds: site.counts.take(),
            operations: history.stats(),
        }
    })
}

/// Adds each node's view to a failure that is about the cluster as a whole.
fn explain(site: &RunContext, violation: Violation) -> Violation {
    let needs_views =
        ["liveness", "recovery", "honesty"].iter().any(|it| violation.starts_with(it));
    if needs_views { violation + &site.describe_nodes() } else { violation }
}

/// Starts and restarts the processes, until one ends without a reason.
async fn supervise(site: &RunContext) -> Violation {
    loop {
        let servers = site.servers.borrow().clone();
        if let Err(violation) = servers
            .iter()
            .try_for_each(|it| it.supervise(&site.world, &servers, |line| site.arguments(line)))
        {
            return violation;
        }
        if let Some(panic) = site.world.take_panics().into_iter().next() {
            return panic;
        }
        let past = site.world.now().as_millis() % SUPERVISION_INTERVAL.as_millis();
        site.world.sleep(SUPERVISION_INTERVAL - Duration::from_millis(past as u64)).await;
    }
}

async fn run_scenario(site: &Rc<RunContext>, history: &History) -> Result<(), Violation> {
    // An early snapshot would replace the damaged one before a scrub.
    if !site.one_in(5) && !site.drills.contains(&Kind::SnapshotDamaged) {
        site.count_event(Kind::Buggify);
        site.world.lower_knobs();
    }
    let size = site.pick(&[1, 3, 3, 3, 4, 5]).unwrap_or_default();
    let cluster = Cluster::new(site, "game", &Vec::from_iter(1..=size), history.clone());
    let mut strangers = Vec::new();
    if site.one_in(3) {
        site.count_event(Kind::SecondCluster);
        let ids = if site.one_in(4) { vec![1, 2, 3] } else { vec![site.random_in(1..=3)] };
        strangers = Cluster::new(site, "game", &ids, History::new("x")).members.take();
        for stranger in &strangers {
            stranger.is_enabled.set(true);
            stranger.is_sound.set(false); // It may stop when a node takes it for a lost member.
        }
    }
    let (mut nemesis, operator) = (Nemesis::new(site, strangers), Operator::new(site));
    launch(site, &cluster).await?;
    run_drills(site, &cluster, &operator).await?;
    let mut time = FAULTY_TIME;
    if size >= 3 && !site.one_in(4) {
        let change = async {
            match site.one_in(3) {
                true => interrupt_removal(site, &cluster, &mut nemesis, &operator).await,
                false => probe_quorums(site, &cluster, &mut nemesis, &operator).await,
            }
        };
        let ended = site.world.timeout(6 * LIVENESS_BOUND, change).await;
        ended.ok_or("liveness: with a majority, a change of the members does not end")??;
        time /= 2;
    }
    if !operator.will_restore() {
        return run_faults_and_check(site, &cluster, &mut nemesis, &operator, time).await;
    }
    run_faults(site, &cluster, &mut nemesis, &operator, time / 2).await?;
    let restored = restore_backup(site, &cluster, &mut nemesis, &operator).await?;
    run_faults_and_check(site, &restored, &mut nemesis, &operator, time / 2).await
}

/// Changes the members, and then runs the set of nodes that is least likely to know its size.
async fn probe_quorums(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    operator: &Operator,
) -> Result<(), Violation> {
    let nodes = site.shuffled(cluster.nodes());
    if nodes.len() < 5 && site.one_in(2) {
        nemesis.power_off_all(&nodes[..1]);
        match site.random_in(0..=nodes.len() as u64) as usize {
            0 => operator.provision_and_add_node(cluster, None).await,
            count => {
                for node in nodes.iter().skip(1).take(count) {
                    operator.migrate_node(cluster, node).await;
                }
            }
        }
        if !site.one_in(4) {
            cluster.nodes().iter().for_each(|it| it.machine.kill());
        }
        site.count_event(Kind::MajorityAfterChange);
    } else {
        let changes = [Kind::LoseMachine, Kind::LoseMachine, Kind::Migrate, Kind::Remove];
        let change = site.pick(&changes).expect("there are some");
        if operator.try_procedure(change, cluster, &nodes[0]).await? {
            site.count_event(Kind::MinorityAfterChange);
            check_minority(site, cluster, nemesis).await?;
        }
    }
    check_liveness(site, cluster, nemesis, true).await?;
    nemesis.heal_all();
    Ok(())
}

/// Removes a voter, mostly the leader, from a cluster that has no node to spare.
async fn interrupt_removal(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    operator: &Operator,
) -> Result<(), Violation> {
    tracing::info!("drill: ChangeInterrupted");
    let mut nodes = site.shuffled(cluster.nodes());
    let leader = site.last_leader(&nodes);
    nodes.sort_by_key(|it| Some(it) != leader.as_ref());
    if nodes.len() % 2 == 1 && !site.one_in(3) {
        let last = nodes.pop().expect("there are some");
        operator.remove_member(cluster, &last).await;
        last.retire();
    }
    if nodes.len() == 4 && site.one_in(2) {
        nemesis.power_off_all(&nodes[3..]);
    }
    let removed = &nodes[usize::from(site.one_in(3))];
    join(nemesis.interrupt_change(cluster), operator.remove_member(cluster, removed)).await;
    removed.retire();
    nemesis.heal_all();
    while cluster.nodes().len() < 3 {
        operator.provision_and_add_node(cluster, None).await;
    }
    check_status(site, &cluster.nodes()).await
}

/// Starts nodes, balancers and clients.
async fn launch(site: &RunContext, cluster: &Rc<Cluster>) -> Result<(), Violation> {
    for node in site.shuffled(cluster.nodes()) {
        node.is_enabled.set(true);
        site.sleep_random(1..=500).await;
    }
    (0..site.random_in(1..=2)).for_each(|_| cluster.add_balancer());
    let traits = [
        (cluster.has_few_keys, Kind::FewKeys),
        (cluster.has_little_memory, Kind::LittleMemory),
        (site.has_api_keys, Kind::ApiKeys),
    ];
    traits.iter().filter(|(has, _)| *has).for_each(|(_, kind)| site.count_event(*kind));
    if cluster.has_few_keys || site.has_happened(Kind::Buggify) {
        // Until the first leader has raised the version of commands, a key may go too early.
        site.world.sleep(Duration::from_secs(8)).await;
    }
    if cluster.has_little_memory {
        // A probe needs no more memory once its board and its player exist.
        can_write_within(site, cluster, &cluster.directly_queryable_members(), LIVENESS_BOUND)
            .await;
    }
    cluster.start_clients();
    if cluster.directly_queryable_members().len() == cluster.nodes().len() {
        // Until then, a founder that loses its disk or its place is no member to replace.
        check_status(site, &cluster.nodes()).await?;
    }
    Ok(())
}

async fn run_faults_and_check(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    operator: &Operator,
    time: Duration,
) -> Result<(), Violation> {
    run_faults(site, cluster, nemesis, operator, time).await?;
    check_final_state(site, cluster).await?;
    match site.retired_servers().iter().any(|it| it.is_enabled.get()) {
        true => check_commands(site, &cluster.nodes()).await,
        false => Ok(()),
    }
}

/// Faults and procedures at the same time, with checks between. At the end all faults have ended.
async fn run_faults(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    operator: &Operator,
    time: Duration,
) -> Result<(), Violation> {
    let until = site.world.now() + time;
    let faults = async {
        site.world.set_buggify(site.has_happened(Kind::Buggify));
        while site.world.now() < until {
            nemesis.inject_faults_for(cluster, site.random_duration(1000..=16_000)).await;
            operator.is_frozen.set(true);
            if site.one_in(5) {
                check_minority(site, cluster, nemesis).await?;
            }
            if site.one_in(3) {
                check_status_shows_faults(site, cluster, nemesis).await?;
            }
            check_liveness(site, cluster, nemesis, site.one_in(2)).await?;
            operator.is_frozen.set(false);
        }
        nemesis.heal_all();
        site.world.set_buggify(false);
        Ok::<_, Violation>(())
    };
    let errands = operator.run_errands(cluster, until).map(Ok);
    let all = try_join3(faults, operator.run_procedures(cluster, until), errands);
    let ended = site.world.timeout(time + 6 * LIVENESS_BOUND, all).await;
    ended.ok_or("liveness: without faults, a procedure of the manual does not end")?.map(drop)
}

/// Saves a backup. Returns the ticks between which it was taken.
async fn save_backup(
    site: &RunContext,
    cluster: &Cluster,
    name: &str,
) -> Result<(u64, u64), Violation> {
    let line = format!("backup save $FILES/{name} --endpoints {}", endpoints(&cluster.servers()));
    let deadline = site.world.now() + LIVENESS_BOUND;
    while site.world.now() < deadline {
        let begin = cluster.history.tick();
        if site.run_command(&site.observer, &line).await.exit_code == 0 {
            return Ok((begin, cluster.history.tick()));
        }
        site.sleep_random(200..=1000).await;
    }
    Err(format!("liveness: without faults, `{line}` fails"))
}

/// Leaves an acknowledged write only in the memory of nodes that do not know that it is committed.
async fn lose_all_logs(site: &RunContext, cluster: &Cluster) -> bool {
    let (nodes, time) = (cluster.nodes(), Duration::from_secs(5));
    let commit = site.next_moment(nodes.clone(), |it| it == Moment::Committed);
    let cut = async {
        let (leader, _) = site.world.timeout(time, commit).await?;
        for node in nodes.iter().filter(|it| **it != leader) {
            site.world.cut(&leader.machine, &node.machine);
            node.is_sound.set(false);
            node.machine.delete_directory();
        }
        Some(leader)
    };
    let leader = Vec::from_iter(site.last_leader(&nodes).or_else(|| site.pick(&nodes)));
    let (Some(leader), _) = join(cut, can_write_within(site, cluster, &leader, time)).await else {
        return false;
    };
    leader.retire();
    site.world.sleep(time).await;
    site.world.heal();
    true
}

/// "Restore" of the manual. The new cluster must have the state as of the backup.
async fn restore_backup(
    site: &Rc<RunContext>,
    old: &Cluster,
    nemesis: &mut Nemesis,
    operator: &Operator,
) -> Result<Rc<Cluster>, Violation> {
    let first = ("first", save_backup(site, old, "first").await?);
    can_write_within(site, old, &old.directly_queryable_members(), LIVENESS_BOUND).await;
    site.sleep_random(100..=2000).await;
    let second = ("second", save_backup(site, old, "second").await?);
    let ((mut right, mut taken), (wrong, _)) =
        if site.one_in(2) { (first, second) } else { (second, first) };
    check_final_state(site, old).await?;
    if old.nodes().len() >= 3 && site.one_in(2) && lose_all_logs(site, old).await {
        (right, taken) = ("rescued", save_backup(site, old, "rescued").await?);
        site.count_event(Kind::BackupFromMemory);
    }
    old.servers().iter().for_each(|it| it.retire());
    site.retired_servers().iter().for_each(|it| it.is_foreign.set(true));
    site.count_event(Kind::Restore);
    let name = "second";
    let new = Cluster::new(site, name, &[1, 2, 3], History::new("b").without_default_board());
    let nodes = new.nodes();
    let odd = site.pick(&nodes).filter(|_| site.one_in(2));
    for node in &nodes {
        let is_odd = odd.as_ref() == Some(node);
        node.is_sound.set(!is_odd);
        node.is_lost.set(is_odd);
        node.is_foreign.set(is_odd);
        if is_odd {
            site.count_event(Kind::RestoreFromOtherBackup);
        }
        if is_odd && site.one_in(3) {
            node.is_empty.set(true);
            continue;
        }
        let (file, id, peers) = (if is_odd { wrong } else { right }, node.id, peer_list(&nodes));
        let line = format!(
            "backup restore $FILES/{file} --cluster {name} --id {id} --data-dir /data --peers {peers}"
        );
        node.claim_address(&site.servers.borrow());
        let ended = site.run_command(&node.machine, &line).await;
        (ended.exit_code == 0).then_some(()).ok_or(format!("`{line}` fails: {}", ended.output))?;
        node.machine.kill();
    }
    launch(site, &new).await?;
    check_liveness(site, &new, nemesis, site.one_in(2)).await?;
    nemesis.heal_all();
    site.world.sleep(Duration::from_secs(5)).await;
    check_replicas(site, &old.history, &new.directly_queryable_members(), Some(taken)).await?;
    for node in new.directly_queryable_members().iter().take(1) {
        let (history, endpoint) = (old.history.clone(), node.http_ip_address());
        let check =
            site.observer.spawn(async move { history.check_points(&endpoint, taken.0).await });
        check.await.transpose().map_err(|why| format!("tally: after the restore, {why}"))?;
    }
    // It should answer nothing.
    let _ = check_replicas(site, &old.history, odd.as_slice(), Some(taken)).await;
    check_history(&old.history).map_err(|why| format!("after the restore: {why}"))?;
    if let Some(odd) = odd {
        check_status_shows_faults(site, &new, nemesis).await?;
        let replaced =
            site.world.timeout(3 * LIVENESS_BOUND, operator.replace_node(&new, &odd)).await;
        replaced.ok_or("liveness: a node that was restored wrongly cannot be replaced")?;
    }
    Ok(new)
}
