//! A backup is restored into a new cluster, which replaces the old one.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;

use super::launch;
use crate::clients::History;
use crate::cluster::{Cluster, endpoints, peer_list};
use crate::kinds::Kind;
use crate::liveness::check_liveness;
use crate::nemesis::Nemesis;
use crate::operator::Operator;
use crate::oracles::{
    LONG_TIMEOUT, can_write_within, check_final_state, check_history, check_replicas,
    check_status_shows_faults,
};
use crate::replicas::Moment;
use crate::site::{RunContext, Violation};

/// "Restore" of the manual. The new cluster must have the state as of the backup.
pub(super) async fn restore_backup(
    site: &Rc<RunContext>,
    old: &Cluster,
    nemesis: &mut Nemesis,
    operator: &Operator,
) -> Result<Rc<Cluster>, Violation> {
    let first = ("first", save_backup(site, old, "first").await?);
    can_write_within(site, old, &old.directly_queryable_members(), LONG_TIMEOUT).await;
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
        (ended.exit_code == 0).ok_or(format!("`{line}` fails: {}", ended.output))?;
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
            site.world.timeout(3 * LONG_TIMEOUT, operator.replace_node(&new, &odd)).await;
        replaced.ok_or("liveness: a node that was restored wrongly cannot be replaced")?;
    }
    Ok(new)
}

/// Saves a backup. Returns the ticks between which it was taken.
async fn save_backup(
    site: &RunContext,
    cluster: &Cluster,
    name: &str,
) -> Result<(u64, u64), Violation> {
    let line = format!("backup save $FILES/{name} --endpoints {}", endpoints(&cluster.servers()));
    let deadline = site.world.now() + LONG_TIMEOUT;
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
