//! Quorums, honesty and agreement, judged by answers to requests and by exit codes.
//!
//! `status` may succeed while only large writes fail: where large packets are lost, each new leader
//! commits small writes until it meets a large one.
//!
//! After the faults, `status` may need a second try, because a node takes a moment to find room on
//! its disk. It may also need `boards reset-time`, which the manual prescribes. Procedures and the
//! recovery get minutes, because no time is promised for them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select, select_all};

use crate::bounds::check_drained;
use crate::clients::History;
use crate::cluster::{Cluster, endpoints};
use crate::kinds::Kind;
use crate::leadership::check_highest_leads;
use crate::nemesis::Nemesis;
use crate::server::Server;
use crate::site::{RunContext, Violation};

/// How long a run waits for something whose time is not promised.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(45);

/// For how long writes must have failed before `status` has to say so.
pub(crate) const OUTAGE: Duration = Duration::from_secs(14);

/// How long a node may take to notice that a peer is gone: its keepalive takes four seconds.
const DETECTION_TIME: Duration = Duration::from_secs(5);

/// The timeouts of successive probes: a leader that is slow but makes progress may stay.
const PROBE_TIMEOUTS: [Duration; 3] =
    [Duration::from_secs(2), Duration::from_secs(4), Duration::from_secs(16)];

/// Tries large writes at all these servers, again and again. Returns whether one succeeds in time.
pub(crate) async fn can_write_within(
    site: &RunContext,
    cluster: &Cluster,
    at: &[Rc<Server>],
    time: Duration,
) -> bool {
    can_write_with_timeouts(site, cluster, at, time, &PROBE_TIMEOUTS).await
}

pub(crate) async fn can_write_with_timeouts(
    site: &RunContext,
    cluster: &Cluster,
    at: &[Rc<Server>],
    time: Duration,
    timeouts: &[Duration],
) -> bool {
    let write_at = |server: &Rc<Server>| {
        let (server, endpoint) = (Rc::clone(server), server.http_ip_address());
        Box::pin(async move {
            for &timeout in timeouts.iter().cycle() {
                if server.is_retired.get() {
                    // Its address is free for a machine of another cluster.
                    return std::future::pending().await;
                }
                let (history, endpoint) = (cluster.history.clone(), endpoint.clone());
                let probe = async move { history.probe_large_write(&endpoint, timeout).await };
                if site.observer.spawn(probe).await == Some(true) {
                    return;
                }
                site.world.sleep(Duration::from_millis(500)).await;
            }
        })
    };
    let any = select_all(at.iter().map(write_at));
    site.world.timeout(time, any).await.is_some()
}

/// Leaves only a minority and the retired machines running. No write may succeed then.
pub(crate) async fn check_minority(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &mut Nemesis,
) -> Result<(), Violation> {
    let (mut minority, time) =
        (nemesis.run_minority_only(cluster), site.random_duration(3000..=8000));
    minority.retain(|it| cluster.directly_queryable_members().contains(it));
    if minority.is_empty() {
        site.world.sleep(time).await;
    } else if can_write_within(site, cluster, &minority, time).await {
        return Err(format!("quorum: of the members only {minority:?} run, but a write succeeds"));
    }
    Ok(())
}

/// While the faults stay as they are, `status` must fail if a voter is gone or no write succeeds.
pub(crate) async fn check_status_shows_faults(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &Nemesis,
) -> Result<(), Violation> {
    let Some(asked) = site.pick(&cluster.queryable_servers()) else { return Ok(()) };
    let status = format!("status --endpoints {}", asked.http_ip_address());
    let is_gone = |node: &Rc<Server>| {
        cluster.voter_sets().iter().all(|voters| voters.contains(node))
            && (node.is_empty.get()
                || node.is_foreign.get()
                || !node.is_enabled.get()
                || nemesis.is_unresponsive(node))
    };
    if let Some(gone) = cluster.nodes().into_iter().find(is_gone) {
        site.count_event(Kind::GoneVoterCheck);
        site.world.sleep(DETECTION_TIME).await;
        if site.run_command(&site.observer, &status).await.exit_code == 0 && is_gone(&gone) {
            return Err(format!("honesty: {gone} is gone, but `{status}` succeeds"));
        }
    } else if cluster.directly_queryable_members().len() < cluster.nodes().len() {
        // The leader may be among those that cannot be asked.
    } else if is_outage(site, cluster).await {
        let is_well = site.run_command(&site.observer, &status).await.exit_code == 0;
        if is_well
            && !can_write_within(site, cluster, &cluster.directly_queryable_members(), OUTAGE).await
        {
            return Err(format!("honesty: no write succeeds, but `{status}` does"));
        }
    }
    Ok(())
}

/// Whether no probe succeeds for [`OUTAGE`], and at its end no write of a client either. Where large
/// packets are lost, each new leader commits small writes until it meets a large one.
async fn is_outage(site: &RunContext, cluster: &Cluster) -> bool {
    let acknowledged = || cluster.history.stats().get("acknowledged").copied();
    let members = cluster.directly_queryable_members();
    let probes = pin!(can_write_within(site, cluster, &members, OUTAGE));
    let most_of_it = pin!(site.world.sleep(OUTAGE.saturating_sub(DETECTION_TIME)));
    let Either::Right(((), probes)) = select(probes, most_of_it).await else { return false };
    let before = acknowledged();
    !probes.await && acknowledged() == before
}

/// Without faults, all members must catch up and agree, and explain all that the clients saw.
pub(crate) async fn check_final_state(
    site: &RunContext,
    cluster: &Cluster,
) -> Result<(), Violation> {
    let stopped = site.world.timeout(3 * LONG_TIMEOUT, cluster.stop_clients()).await;
    stopped.ok_or("liveness: without faults, a client gets no certain answer")?;
    let members = cluster.members.borrow().clone();
    check_status(site, &members).await?;
    let balancers = cluster.balancers.borrow().clone();
    for balancer in &balancers {
        check_drained(site, cluster, balancer).await?;
    }
    check_highest_leads(site, cluster).await?;
    check_replicas(site, &cluster.history, &members, None).await?;
    check_convergence(site, &cluster.history, &members).await?;
    site.replicas.borrow().check_never_applied(&cluster.history.keys_never_applied())?;
    check_tally(site, cluster).await?;
    check_leagues(site, cluster).await?;
    let replicas = site.replicas.borrow();
    cluster.history.check_desk(|key| replicas.counted_at(key), &replicas.tag_resets)?;
    check_history(&cluster.history)
}

/// No score may count in a day that should have ended, and no ban may miss a seal that was due.
async fn check_leagues(site: &RunContext, cluster: &Cluster) -> Result<(), Violation> {
    let node = site.pick(&cluster.members.borrow()).filter(|_| !site.had_wrong_clock());
    let Some(node) = node else { return Ok(()) };
    let (history, endpoint) = (cluster.history.clone(), node.http_ip_address());
    let check = async move { history.check_leagues(&endpoint).await };
    site.observer.spawn(check).await.unwrap_or(Ok(()))
}

/// Each score of the tally must count once, and in the day on which it was sent.
async fn check_tally(site: &RunContext, cluster: &Cluster) -> Result<(), Violation> {
    let Some(node) = site.pick(&cluster.members.borrow()) else { return Ok(()) };
    let are_clocks_right = !site.had_wrong_clock();
    let (history, endpoint) = (cluster.history.clone(), node.http_ip_address());
    let check = async move { history.check_tally(&endpoint, are_clocks_right).await };
    if site
        .observer
        .spawn(check)
        .await
        .unwrap_or(Ok(false))
        .map_err(|why| format!("tally: {why}"))?
    {
        site.count_event(Kind::MidnightCheck);
    }
    Ok(())
}

/// Without faults, `status` must succeed.
pub(crate) async fn check_status(
    site: &RunContext,
    members: &[Rc<Server>],
) -> Result<(), Violation> {
    let run = async |line: &str| {
        site.run_command(&site.observer, &format!("{line} --endpoints {}", endpoints(members)))
            .await
    };
    let mut ended = run("status --wait 1m").await;
    if ended.exit_code != 0 && ended.output.contains("free some space") {
        // `--wait` does not wait for a full disk, and a node takes a moment to find the new room.
        site.world.sleep(DETECTION_TIME).await;
        ended = run("status --wait 1m").await;
    }
    if ended.exit_code != 0 && ended.output.contains("clock") && site.had_wrong_clock() {
        // Its advice, which works once the nodes have seen the clocks corrected.
        site.world.sleep(Duration::from_secs(5)).await;
        run("boards reset-time").await;
        ended = run("status --wait 1m").await;
    }
    (ended.exit_code == 0)
        .ok_or(format!("recovery: without faults, `status` fails: {}", ended.output))
}

/// The members are well, so retired machines must not disturb the operator, whatever their clocks say.
pub(crate) async fn check_commands(
    site: &RunContext,
    members: &[Rc<Server>],
) -> Result<(), Violation> {
    site.retired_servers().iter().for_each(|it| it.machine.set_clock_offset_ms(60_000));
    site.world.sleep(Duration::from_secs(3)).await;
    check_status(site, members).await?;
    for command in ["boards reset-time", "snapshot", "members list", "boards list"] {
        let line = format!("{command} --endpoints {}", endpoints(members));
        let ended = site.run_command(&site.observer, &line).await;
        if ended.exit_code != 0 {
            return Err(format!("liveness: `{line}` fails: {}", ended.output));
        }
    }
    Ok(())
}

/// Judges a history. One that the checker cannot decide does not pass.
pub(crate) fn check_history(history: &History) -> Result<(), Violation> {
    history.check()?;
    let is_decided = history.stats().get("undecided").is_none_or(|count| *count == 0);
    is_decided.ok_or("the history has too many unknown outcomes to check".into())
}

/// Compares the own states of the nodes. A late copy of a write may still arrive, so it tries again.
async fn check_convergence(
    site: &RunContext,
    history: &History,
    nodes: &[Rc<Server>],
) -> Result<(), Violation> {
    let mut states = Vec::new();
    for _ in 0..5 {
        states.clear();
        for node in nodes {
            let (history, endpoint) = (history.clone(), node.http_ip_address());
            states.push(
                site.observer.spawn(async move { history.dump_node_state(&endpoint).await }).await,
            );
        }
        if states.iter().all(|state| matches!(state, Some(Ok(_))) && *state == states[0]) {
            return Ok(());
        }
        site.world.sleep(Duration::from_secs(1)).await;
    }
    let text = |state: Option<Result<String, String>>| {
        state.map_or_else(|| "no answer".to_owned(), |it| it.unwrap_or_else(|why| why))
    };
    let states = Vec::from_iter(states.into_iter().map(text));
    Err(format!("agreement: {}", first_difference(nodes, &states)))
}

/// The first line in which these dumps differ, with the nodes that have each version of it.
fn first_difference(nodes: &[Rc<Server>], states: &[String]) -> String {
    let dumps = Vec::from_iter(states.iter().map(|it| Vec::from_iter(it.lines())));
    let differs = |at: &usize| dumps.iter().any(|it| it.get(*at) != dumps[0].get(*at));
    let at = (0..=dumps[0].len()).find(differs).unwrap_or_default();
    let mut versions = BTreeMap::<_, Vec<_>>::new();
    for (node, dump) in nodes.iter().zip(&dumps) {
        versions.entry(dump.get(at).unwrap_or(&"nothing")).or_default().push(node);
    }
    let route = dumps[0].iter().take(at + 1).rfind(|line| !line.starts_with(' ')).unwrap_or(&"");
    let lines = versions.iter().map(|(line, nodes)| format!("\n  {nodes:?}: {}", line.trim()));
    format!("the nodes first differ in {route}{}", String::from_iter(lines))
}

/// Reads everything at each node into the history, as of the ticks `during` if given.
pub(crate) async fn check_replicas(
    site: &RunContext,
    history: &History,
    nodes: &[Rc<Server>],
    during: Option<(u64, u64)>,
) -> Result<(), Violation> {
    for node in nodes {
        let (history, endpoint) = (history.clone(), node.http_ip_address());
        let read = site.observer.spawn(async move { history.read_all(&endpoint, during).await });
        read.await.unwrap_or(Ok(())).map_err(|why| format!("the last reads at {node}: {why}"))?;
    }
    Ok(())
}

/// Some refusals need a cause, which must have been in the run by now.
pub(crate) fn check_refusals(site: &RunContext, history: &History) -> Result<(), Violation> {
    let causes: [(&str, &[Kind]); 3] = [
        ("memory_full", &[Kind::LittleMemory, Kind::SmallVoter]),
        ("disk_full", &[Kind::DiskFull, Kind::LeaderDiskFull, Kind::FollowerDiskFull]),
        ("too_many_requests", &[]),
    ];
    for (code, kinds) in causes {
        if history.has_met_refusal(code) && !kinds.iter().any(|it| site.has_happened(*it)) {
            return Err(format!("refusal: a client has got {code} without a cause"));
        }
    }
    Ok(())
}
