//! Changes of the members under the faults that are worst for them.

use futures_util::future::join;

use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::liveness::check_liveness;
use crate::nemesis::Nemesis;
use crate::operator::Operator;
use crate::oracles::{check_minority, check_status};
use crate::site::{RunContext, Violation};

/// Changes the members, and then runs the set of nodes that is least likely to know its size.
pub(super) async fn probe_quorums(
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
pub(super) async fn interrupt_removal(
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
