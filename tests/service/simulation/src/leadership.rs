//! Leader priorities: without faults, a voter with the highest one leads, and stays.

use std::time::Duration;

use crate::cluster::{Cluster, Servers, endpoints};
use crate::kinds::Kind;
use crate::site::{RunContext, Violation};

/// A wait doubles with each handover, so it is at most twice as long as the run has been by then.
/// A voter of middle priority may lead in between, and wait as well.
const WAIT_PER_RUN_TIME: u32 = 4;

/// The voters with the highest priority, unless all have the same.
fn preferred(cluster: &Cluster) -> Option<Servers> {
    let highest = cluster.nodes().iter().map(|it| cluster.priority_of(it)).max()?;
    let (preferred, others): (Servers, Servers) =
        cluster.nodes().into_iter().partition(|it| cluster.priority_of(it) == highest);
    (!others.is_empty()).then_some(preferred)
}

fn leads_one_of(site: &RunContext, cluster: &Cluster, nodes: &Servers) -> bool {
    site.last_leader(&cluster.nodes()).is_some_and(|it| nodes.contains(&it))
}

/// Whether a node leads that is going to hand over to a voter with a higher priority.
pub(crate) fn is_handover_due(site: &RunContext, cluster: &Cluster) -> bool {
    let both = preferred(cluster).zip(site.last_leader(&cluster.nodes()));
    both.is_some_and(|(preferred, leader)| !preferred.contains(&leader))
}

async fn await_leader(
    site: &RunContext,
    cluster: &Cluster,
    preferred: &Servers,
) -> Result<(), Violation> {
    let deadline = site.world.now() * (1 + WAIT_PER_RUN_TIME) + first_wait(cluster);
    while !leads_one_of(site, cluster, preferred) {
        if site.world.now() > deadline {
            return Err(format!(
                "recovery: {preferred:?} have the highest priority, but none leads"
            ));
        }
        site.world.sleep(Duration::from_millis(500)).await;
    }
    Ok(())
}

/// The time within which a leader makes its first handover.
fn first_wait(cluster: &Cluster) -> Duration {
    (12 * cluster.election_timeout).max(Duration::from_secs(6)) + Duration::from_secs(1)
}

/// Makes a due handover at once, so that it does not fall into a step that aims at the leader.
pub(crate) async fn hasten_handover(site: &RunContext, cluster: &Cluster) -> Result<(), Violation> {
    if let Some(preferred) = preferred(cluster).filter(|it| !leads_one_of(site, cluster, it)) {
        let line = format!("transfer {} --endpoints {}", preferred[0].id, endpoints(&preferred));
        site.run_command(&site.observer, &line).await;
        await_leader(site, cluster, &preferred).await?;
        // For the balancers to hear of it.
        site.world.sleep(Duration::from_secs(2)).await;
    }
    Ok(())
}

pub(crate) async fn check_highest_leads(
    site: &RunContext,
    cluster: &Cluster,
) -> Result<(), Violation> {
    let Some(preferred) = preferred(cluster) else { return Ok(()) };
    site.count_event(Kind::PriorityCheck);
    await_leader(site, cluster, &preferred).await?;
    let term =
        || site.replicas.borrow().term_led_by(site.last_leader(&cluster.nodes())?.machine.name());
    let before = term();
    site.world.sleep(first_wait(cluster)).await;
    if term() != before {
        return Err(format!("recovery: without faults, the term {before:?} does not stay"));
    }
    Ok(())
}
