//! One run: a cluster is set up, lives through faults and procedures, and is checked.

mod changes;
mod restore;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Either, OptionFuture, select, try_join4};
use raft_testkit::World;

use self::changes::{interrupt_removal, probe_quorums};
use self::restore::restore_backup;
use crate::archive::Archive;
use crate::clients::{History, MIDNIGHT};
use crate::cluster::Cluster;
use crate::drills::run_drills;
use crate::kinds::Kind;
use crate::liveness::check_liveness;
use crate::nemesis::Nemesis;
use crate::operator::Operator;
use crate::oracles::{
    LONG_TIMEOUT, can_write_within, check_commands, check_final_state, check_minority,
    check_refusals, check_status, check_status_shows_faults,
};
use crate::site::{RunContext, Violation};

/// For how long faults and procedures begin.
const FAULTY_TIME: Duration = Duration::from_mins(1);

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
    /// How often the product has reached each branch that it marks as rare, and the clients each
    /// of their rare cases. Only those cases are listed with 0.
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
        let outcome = match select(
            Box::pin(run_scenario(&site, &history)),
            Box::pin(supervise(&site, &history)),
        )
        .await
        {
            Either::Left((outcome, _)) => outcome.err(),
            Either::Right((violation, _)) => Some(violation),
        };
        let panic = world.take_panics().into_iter().next();
        tracing::info!("traffic: {:016x}", world.traffic_digest());
        let rare_cases =
            history.rare_cases().into_iter().chain(site.replicas.borrow().midnight.rare_cases());
        Report {
            violation: panic.or(outcome).map(|violation| explain(&site, violation)),
            trace: site.without_paths(&world.trace()),
            probes: world.probes().into_iter().chain(rare_cases).collect(),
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

/// Starts and restarts the processes, until one ends, or refuses a client, without a reason.
async fn supervise(site: &RunContext, history: &History) -> Violation {
    loop {
        let servers = site.servers.borrow().clone();
        if let Err(violation) = servers
            .iter()
            .try_for_each(|it| it.supervise(&site.world, &servers, |line| site.arguments(line)))
            .and_then(|()| check_refusals(site, history))
        {
            return violation;
        }
        if let Some(panic) = site.world.take_panics().into_iter().next() {
            return panic;
        }
        site.sleep_to_multiple_of(SUPERVISION_INTERVAL).await;
    }
}

async fn run_scenario(site: &Rc<RunContext>, history: &History) -> Result<(), Violation> {
    // An early snapshot would replace the damaged one before a scrub.
    if !site.one_in(5) && !site.drills.contains(&Kind::SnapshotDamaged) {
        site.count_event(Kind::Buggify);
        site.world.lower_knobs();
    }
    // The usual draw would seldom be less than the few boards that are due.
    if !site.one_in(3) {
        site.world.set_knob("boards in a part of midnight", site.random_in(1..=2));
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
        let ended = site.world.timeout(6 * LONG_TIMEOUT, change).await;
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

/// Starts nodes, balancers and clients.
async fn launch(site: &RunContext, cluster: &Rc<Cluster>) -> Result<(), Violation> {
    for node in site.shuffled(cluster.nodes()) {
        node.is_enabled.set(true);
        site.sleep_random(1..=500).await;
    }
    (0..site.random_in(1..=2)).for_each(|_| cluster.add_balancer());
    let traits = [
        (cluster.keys_max.is_some(), Kind::FewKeys),
        (cluster.has_little_memory, Kind::LittleMemory),
        (site.has_api_keys, Kind::ApiKeys),
    ];
    traits.iter().filter(|(has, _)| *has).for_each(|(_, kind)| site.count_event(*kind));
    if cluster.keys_max.is_some() || site.has_happened(Kind::Buggify) {
        // Until the first leader has raised the version of commands, a key may go too early.
        site.world.sleep(Duration::from_secs(8)).await;
    }
    if cluster.has_little_memory {
        // A small probe needs no more memory once its board and its player exist.
        can_write_within(site, cluster, &cluster.directly_queryable_members(), LONG_TIMEOUT).await;
    }
    cluster.start_clients();
    if cluster.directly_queryable_members().len() == cluster.nodes().len() {
        // Until then, an initial member that loses its disk or its place is no member to replace.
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
    let archive = site.one_in(2).then(|| Archive::new(site, cluster));
    OptionFuture::from(archive.as_ref().map(Archive::prepare)).await;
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
    let backup = OptionFuture::from(archive.as_ref().map(|it| it.run_with_faults(until)))
        .map(Option::transpose);
    let all = try_join4(faults, operator.run_procedures(cluster, until), errands, backup);
    let ended = site.world.timeout(time + 6 * LONG_TIMEOUT, all).await;
    ended.ok_or("liveness: without faults, a procedure of the manual does not end")??;
    OptionFuture::from(archive.as_ref().map(Archive::check_after_faults)).await.unwrap_or(Ok(()))
}
