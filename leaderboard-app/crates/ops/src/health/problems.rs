//! Problems of a cluster, as far as its nodes reveal them: a sentence for each, with advice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::disk::{self, report_corruption, report_disk_space, report_inodes, report_slow_disk};
use super::finding::{Cause, Finding, Severity};
use super::versions::{report_command_version, report_version_skew};
use super::view::{ClusterView, LinkView, format_add_command, most_authoritative_view, name_nodes};
use super::{backup, bootstrap, network};
use crate::advice;
use crate::duration::format_duration;
use crate::escape::sanitize;

/// Clocks that differ by more than this are reported.
const APART_MAX_SECONDS: u64 = 1;

/// How far the time of the boards may be ahead of the clocks without a warning.
const AHEAD_MAX_SECONDS: u64 = 10;

/// All findings. `before` has the views of the same nodes from a moment ago.
pub fn diagnose(views: &[&ClusterView], before: &[&ClusterView]) -> Vec<Finding> {
    // A node that waits to be added, or whose log is missing, has no leader and no links and stands
    // still, which needs no further words. With another cluster name it could not be added.
    let name = most_authoritative_view(views.iter().copied()).map(|view| &view.cluster);
    let (mut found, mut absent, mut active) = (Vec::new(), Vec::new(), Vec::new());
    for &view in views {
        let owner = format!("node {}", view.node);
        found.extend(view.credential_troubles.iter().map(|it| it.to_finding(&owner)));
        if view.joining.is_some() && Some(&view.cluster) == name {
            let early = bootstrap::report_early_joiner(view, views);
            let text = early.unwrap_or_else(|| join_instructions(view, views));
            found.push(Cause::Joining.to_finding(text));
            absent.push(view.node);
        } else if let Some(text) = report_missing_log(view) {
            found.push(Cause::LogMissing.to_finding(text));
            absent.push(view.node);
        } else {
            active.push(view);
        }
    }
    let Some(reference) = most_authoritative_view(active.iter().copied()) else { return found };
    if let Some(finding) = report_cluster_mismatch(&active) {
        found.push(finding);
    } else {
        found.extend(
            report_divergence(&active, reference).map(|text| Cause::Diverged.to_finding(text)),
        );
        found.extend(report_replication_faults(&active, reference, before, &absent));
    }
    for view in &active {
        let inodes = report_inodes(view);
        if inodes.as_ref().is_none_or(|it| it.kind == Severity::Note) {
            found.extend(report_disk_space(view));
        }
        found.extend(inodes);
        found.extend(report_corruption(view));
        found.extend(report_slow_disk(view));
    }
    found.extend(report_passed_over(reference).map(Finding::note));
    found.extend(report_memory_full(&active).map(|text| Cause::MemoryFull.to_finding(text)));
    found.extend(backup::report(views, reference).map(|text| Cause::Backup.to_finding(text)));
    found.extend(report_command_version(&active).map(Finding::note));
    found.extend(report_version_skew(&active).map(Finding::note));
    found.extend(
        report_clock_skew(reference).into_iter().map(|text| Cause::ClocksApart.to_finding(text)),
    );
    if reference.boards_ahead_seconds > AHEAD_MAX_SECONDS {
        found.push(Cause::BoardsAhead.to_finding(format!(
            "the time of the boards is {} ahead because a clock was, and their days, weeks and \
             months don't advance: correct the clocks of all nodes, then run `leaderboard boards reset-time`",
            format_duration(Duration::from_secs(reference.boards_ahead_seconds))
        )));
    }
    found
}

/// For a balancer that has not confirmed its cluster.
pub fn report_unconfirmed_balancer() -> Finding {
    let text = "the balancer refuses writes, because too few of its nodes answer: start them, \
        or take outdated addresses out of its --nodes";
    Cause::BalancerUnconfirmed.to_finding(text.to_owned())
}

/// For a balancer that reaches no node at all.
pub fn report_silent_nodes() -> Finding {
    let text = "no node answers the balancer: start or resume the nodes. If they run, check the \
        network, and the addresses in its --nodes";
    Cause::NoAnswer.to_finding(text.to_owned())
}

/// For a balancer whose nodes have left the cluster that it has confirmed.
pub fn report_replaced_cluster(balancer: &str) -> Finding {
    Cause::ClusterReplaced.to_finding(format!(
        "{balancer} keeps to its cluster, but its nodes belong to another one now. If you have \
         restored the cluster, restart the balancer. Otherwise leave it running, stop those nodes, \
         and give them their data directories back"
    ))
}

/// For a balancer whose `--nodes` has these outdated addresses, if any, and too few others.
pub fn report_outdated_nodes(balancer: &str, addresses: &[String]) -> Option<Finding> {
    (!addresses.is_empty()).then(|| {
        Finding::note(format!(
            "{balancer} would refuse writes after its next start, because no member answers at {}: \
             put the members' addresses into its --nodes",
            addresses.join(", ")
        ))
    })
}

/// The commands that add a node which waits for that.
fn join_instructions(joiner: &ClusterView, views: &[&ClusterView]) -> String {
    let node = joiner.node;
    let add = format_add_command(node, joiner.member(node));
    if joiner.joining.as_deref() == Some("replacement") {
        return advice::replace_member(node, &add);
    }

    // `members add` refuses an address that a member has.
    if let Some(former) = network::member_displaced_by(node, views) {
        return format!(
            "node {node} is empty, and runs at the address of member {}. If that member is gone for \
             good, run `{}`, then `{}`",
            former.id,
            advice::remove_member(former.id),
            format_add_command(node, Some(former))
        );
    }
    format!("node {node} is empty and waits to be added: run `{add}`")
}

/// The faults that keep entries from being committed and applied on all members but the `absent` ones.
fn report_replication_faults(
    views: &[&ClusterView],
    reference: &ClusterView,
    before: &[&ClusterView],
    absent: &[u64],
) -> Vec<Finding> {
    let (mut found, mut cut_off) = (Vec::new(), Vec::new());
    for member in reference.members.iter().filter(|member| !absent.contains(&member.id)) {
        let faults = network::link_faults(member, views, reference);
        cut_off.extend((!faults.is_empty()).then_some(member.id));
        found.extend(faults);
    }
    let is_led = views.iter().any(|view| view.leader.is_some());
    if let Some(text) = bootstrap::report_missing_members(views, absent).filter(|_| !is_led) {
        found.push(Cause::NoLeader.to_finding(text));
    } else if !is_led {
        // First, because it is the cause of the failing writes, and the links are its details.
        found.insert(0, Cause::NoLeader.to_finding(report_no_leader(views, reference, absent)));
    }
    // Only members are asked, so a stall of such a leader would go unnoticed.
    let is_unasked =
        |id: &u64| reference.member(*id).is_none() && views.iter().all(|view| view.node != *id);
    found.extend(reference.leader.filter(is_unasked).map(|id| {
        Cause::LeaderNotAMember.to_finding(format!(
            "node {id} leads, but is no member: a change of the members is not complete"
        ))
    }));
    for view in views {
        found.extend(report_ahead_of_leader(view, reference, before));
        if let Some(finding) = report_stall(view).or_else(|| report_unfit(view)) {
            found.push(finding);
        } else if !cut_off.contains(&view.node) {
            // Only if the cause is unknown are its effects worth telling.
            let leaderless = (is_led && view.leader.is_none()).then(|| {
                Cause::NoLeader.to_finding(format!(
                    "node {} has no leader, although others have one: see its log",
                    view.node
                ))
            });
            let effect = report_member_mismatch(view, reference).or(leaderless);
            found.extend(effect.or_else(|| report_stalled_apply(view, reference, before)));
        }
    }
    found
}

/// Why no node knows a leader. The `absent` ones run, and have findings of their own.
fn report_no_leader(views: &[&ClusterView], reference: &ClusterView, absent: &[u64]) -> String {
    let is_heard = |id: u64| {
        let mut links = views.iter().flat_map(|view| &view.links).filter(|link| link.id == id);
        absent.contains(&id)
            || views.iter().any(|view| view.node == id)
            || links.any(|link| link.connected || link.refusal().is_some())
    };
    let voters = Vec::from_iter(reference.members.iter().filter(|member| member.is_voter()));
    let silent = Vec::from_iter(voters.iter().map(|voter| voter.id).filter(|&id| !is_heard(id)));

    let has_majority = 2 * silent.len() < voters.len();
    let cause = if has_majority || silent.is_empty() {
        "an election is in progress, or no majority is running and connected".to_owned()
    } else {
        format!(
            "the majority is down or cut off. Start or resume {}, or check the network",
            name_nodes(&silent)
        )
    };
    format!(
        "there is no leader: {cause}. If most nodes are lost for good, delete nothing, and follow \
         docs/recovery.md in the manual"
    )
}

/// A node that makes no progress, by its own verdict.
fn report_stall(view: &ClusterView) -> Option<Finding> {
    let (node, commit) = (view.node, view.commit_index);
    let cause = match view.stall.as_deref()? {
        "apply" => {
            return Some(Cause::ApplyStalls.to_finding(format!(
                "the state machine of node {node} hangs: it does not apply the committed entries. \
                 See its log, and restart it unless all nodes are that slow"
            )));
        }
        "replication" => {
            "its entries reach no majority. Check packet loss, delay, load and the MTU"
        }
        _ => "no majority stores its entries. Check the other nodes' disks, and the network",
    };
    let text = format!("the commit index stands still at {commit}: node {node} leads, but {cause}");
    Some(Cause::CommitStalls.to_finding(text))
}

/// The node's verdict on itself. A full or slow disk has a report of its own, with more exact advice.
fn report_unfit(view: &ClusterView) -> Option<Finding> {
    let why =
        view.unfit_detail.as_ref().filter(|_| !disk::is_full(view) && !disk::is_overtaken(view))?;
    let mut report = format!("node {} is not fit: {}. See its log", view.node, sanitize(why));
    if view.unfit.as_deref() == Some("forwarding") {
        // A follower that cannot forward writes cannot forward that request either.
        report += ". If all followers say so, transfer the leadership with only the leader in \
                   --endpoints";
    }
    Some(Cause::Unfit.to_finding(report))
}

/// The voters that would lead if they were eligible. That alone is no problem: each node lags at times.
fn report_passed_over(leader: &ClusterView) -> impl Iterator<Item = String> {
    let preferred = leader.voters.iter().filter(|it| it.leader_priority > leader.leader_priority);
    preferred.filter_map(|member| {
        let (id, why) = (member.id, sanitize(member.unfit_detail.as_ref()?));
        Some(format!("node {id} has a higher priority than the leader, but is not fit: {why}"))
    })
}

/// The nodes whose limit refuses writes, each once.
fn report_memory_full(views: &[&ClusterView]) -> impl Iterator<Item = String> {
    let full = views.iter().filter(|view| view.memory.full);
    let nodes: BTreeSet<u64> = full.map(|view| view.memory.limiting_node).collect();
    nodes.into_iter().map(|node| {
        format!(
            "the memory of node {node} is full, so new players and boards are refused: delete a \
             board, or raise its --memory-max"
        )
    })
}

/// Nodes that belong to different clusters.
fn report_cluster_mismatch(views: &[&ClusterView]) -> Option<Finding> {
    let first = views.first()?;
    if let Some(other) = views.iter().find(|view| view.cluster != first.cluster) {
        let text = format!(
            "node {} belongs to the cluster {:?}, and node {} to {:?}: choose the nodes of one \
             cluster with --endpoints",
            first.node, first.cluster, other.node, other.cluster
        );
        return Some(Cause::TwoClusters.to_finding(text));
    }
    let pair = |is_odd: fn(&ClusterView, &ClusterView) -> bool| {
        views.iter().enumerate().find_map(|(at, one)| {
            views[at + 1..].iter().find(|other| is_odd(one, other)).map(|it| (one.node, it.node))
        })
    };
    let (by_id, by_role) = (
        pair(ClusterView::cluster_id_differs),
        pair(|one, other| one.is_leader() && other.is_leader()),
    );
    let (one, other) = by_id.or(by_role)?;
    let sign = if by_id.is_some() { "have different cluster ids" } else { "both lead" };
    let text = format!(
        "nodes {one} and {other} {sign}: these are two clusters, and each accepts scores that the \
         other lacks. Keep the one whose scores count (save the other's with `leaderboard backup \
         save`), stop the nodes of the other one, and start them with --join and an empty \
         directory, to be added with `leaderboard members add`"
    );
    // A former leader may not have heard of its successor yet.
    Some(if by_id.is_none() { Cause::TwoLeaders } else { Cause::TwoClusters }.to_finding(text))
}

/// A node whose members differ from those of the reference.
fn report_member_mismatch(view: &ClusterView, reference: &ClusterView) -> Option<Finding> {
    let list = |view: &ClusterView| -> Vec<(u64, String)> {
        view.members.iter().map(|member| (member.id, member.kind.clone())).collect()
    };
    let node = view.node;
    if reference.member(node).is_none() {
        return Some(Cause::NotAMember.to_finding(format!(
            "node {node} is not a member, according to node {}: stop it if it was removed, or \
             add it with `leaderboard members add`",
            reference.node
        )));
    }
    (list(view) != list(reference)).then(|| {
        Cause::Behind.to_finding(format!(
            "node {node} knows other members than node {}: it missed the last change. Check in \
             its log whether it can reach the others",
            reference.node
        ))
    })
}

/// States that differ although they should be equal. A leader can be wrong like any other node, so
/// only a majority of the members with one digest puts the blame on another.
fn report_divergence(views: &[&ClusterView], reference: &ClusterView) -> Option<String> {
    let is_majority = |nodes: &BTreeSet<u64>| {
        let members = reference.members.iter().filter(|member| nodes.contains(&member.id));
        2 * members.count() > reference.members.len()
    };
    let mut by_index = BTreeMap::<u64, BTreeMap<&str, BTreeSet<u64>>>::new();
    for view in views {
        let states = by_index.entry(view.applied_index).or_default();
        states.entry(&view.digest).or_default().insert(view.node);
    }
    let mut undecided = None;
    for states in by_index.values().filter(|states| states.len() > 1) {
        let (sound, odd): (Vec<_>, Vec<_>) = states.values().partition(|nodes| is_majority(nodes));
        if let [sound] = sound[..] {
            let (odd, sound) = (name_nodes(odd.into_iter().flatten()), name_nodes(sound));
            return Some(format!(
                "the state of {odd} differs from that of the majority, {sound}: remove {odd} \
                 (`leaderboard members remove`), and add it again with an empty directory. Keep the old \
                 one: if the others run on old copies of their disks, it has scores that they lack"
            ));
        }
        let others = name_nodes(odd[1..].iter().copied().flatten());
        undecided = Some((name_nodes(odd[0]), others));
    }
    let alarmed = views.iter().filter(|view| view.diverged.is_some()).map(|view| view.node);
    let alarmed: BTreeSet<u64> = alarmed.collect();
    let from_leader = || (name_nodes(&alarmed), "the leader at the last comparison".to_owned());
    let (one, other) = undecided.or_else(|| (!alarmed.is_empty()).then(from_leader))?;
    Some(format!(
        "the state of {one} differs from that of {other}, and this command cannot tell which is \
         right: remove no node yet. Start all members, pause the writes until all show one APPLIED, \
         and run it again. If no DIGEST has a majority then, compare the nodes' scores"
    ))
}

/// Reports a node that applies nothing, although it lacks entries that were committed a moment ago.
fn report_stalled_apply(
    view: &ClusterView,
    reference: &ClusterView,
    before: &[&ClusterView],
) -> Option<Finding> {
    let of = |node| before.iter().find(|view| view.node == node);
    let goal = of(reference.node).map_or(reference.commit_index, |view| view.commit_index);
    let was = of(view.node).map_or(view.applied_index, |view| view.applied_index);
    let (node, applied) = (view.node, view.applied_index);
    (applied < goal && applied <= was).then(|| {
        let advice = match disk::is_stuck(view) {
            true => "It waits for its disk: check that disk",
            false => "See its log; if it fetches a snapshot or starts with many scores, wait",
        };
        Cause::Behind.to_finding(format!(
            "node {node} does not catch up: it has applied {applied} of {goal} entries. {advice}"
        ))
    })
}

fn report_missing_log(view: &ClusterView) -> Option<String> {
    Some(format!(
        "the log of node {} is missing: {} or its directory was deleted, moved or replaced, and the \
         node acknowledges nothing. Before you stop any node, save its memory with `backup save`: \
         give --stale, and only this node in --endpoints",
        view.node,
        view.missing_log()?.file
    ))
}

/// Reports a node that has applied entries which its leader lacks, although a leader has all that
/// were committed up to its term (§5.4). Nodes answer at different moments, so only an earlier
/// answer of the node proves it.
fn report_ahead_of_leader(
    view: &ClusterView,
    leader: &ClusterView,
    before: &[&ClusterView],
) -> Option<Finding> {
    let view = before.iter().copied().find(|earlier| earlier.node == view.node).unwrap_or(view);
    let (node, applied, last) = (view.node, view.applied_index, leader.last_index);
    (leader.is_leader() && view.term <= leader.term && applied > last).then(|| {
        Cause::AheadOfLeader.to_finding(format!(
            "node {node} has applied {applied} entries, but the log of its leader, node {}, has only \
             {last}: their data have different origins, such as two backups. Stop node {node} before \
             it becomes leader, and keep its directory if its scores count",
            leader.node
        ))
    })
}

/// Clocks that differ from those of most nodes, as the reference sees them.
fn report_clock_skew(reference: &ClusterView) -> Vec<String> {
    let known = |link: &LinkView| Some((link.id, link.clock_ahead_seconds?));
    let mut clocks: Vec<(u64, i64)> = reference.links.iter().filter_map(known).collect();
    clocks.retain(|(id, _)| reference.member(*id).is_some());
    clocks.push((reference.node, 0));
    clocks.sort_unstable_by_key(|(_, ahead)| *ahead);
    let (other, median) = clocks[(clocks.len() - 1) / 2];
    let is_apart = |(_, ahead): &&(u64, i64)| ahead.abs_diff(median) > APART_MAX_SECONDS;
    let told = clocks.iter().filter(is_apart).map(|(node, ahead)| {
        let span = format_duration(Duration::from_secs(ahead.abs_diff(median)));
        if clocks.len() == 2 {
            return format!(
                "the clocks of nodes {node} and {other} are {span} apart: correct the wrong one \
                 with NTP"
            );
        }
        let side = if *ahead > median { "ahead of" } else { "behind" };
        format!("the clock of node {node} is {span} {side} that of most nodes: correct it with NTP")
    });
    told.collect()
}

#[cfg(test)]
mod tests;
