//! Problems of a cluster, as far as its nodes reveal them: a sentence for each, with advice.

use std::time::Duration;

use crate::commands::members::add_command;
use crate::commands::view::ClusterView;
use crate::edge::duration::in_words;

/// Clocks that differ by more than this are reported.
const APART_MAX_SECONDS: u64 = 1;

/// How far the time of the boards may be ahead of the clocks without a warning.
const AHEAD_MAX_SECONDS: u64 = 10;

/// A disk is nearly full with less free space than this, and than a tenth of its size.
const ROOM_BYTES: u64 = 1 << 30;

/// A problem of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) text: String,
    /// The problem may be temporary: an election, or news that has not arrived yet.
    pub(super) may_pass: bool,
}

/// All problems. `before` has the views of the same nodes from a moment ago.
pub(super) fn problems(views: &[&ClusterView], before: &[&ClusterView]) -> Vec<Finding> {
    // A node that waits to be added has no leader and stands still, which needs no further words.
    // With another cluster name it could not be added.
    let name = reference(views).map(|view| &view.cluster);
    let (waiting, others): (Vec<&ClusterView>, Vec<_>) =
        views.iter().partition(|view| view.joining.is_some() && Some(&view.cluster) == name);
    let waiting = waiting.into_iter().map(|view| Finding { text: joining(view), may_pass: true });
    waiting.chain(problems_of_members(&others, before)).collect()
}

/// The commands that add a node which waits for that.
fn joining(view: &ClusterView) -> String {
    let (node, add) = (view.node, add_command(view.node, view.member(view.node)));
    if view.joining.as_deref() == Some("replacement") {
        return format!(
            "node {node} is empty, and member {node} has another data directory. Put that directory \
             back, or replace the member: run `leaderboard members remove {node}`, then {add}"
        );
    }
    format!("node {node} is empty and waits to be added: run {add}")
}

fn problems_of_members(views: &[&ClusterView], before: &[&ClusterView]) -> Vec<Finding> {
    let Some(reference) = reference(views) else { return Vec::new() };
    let lasts = |text| Finding { text, may_pass: false };
    let passes = |text| Finding { text, may_pass: true };
    let mut found: Vec<_> = views.iter().filter_map(|view| missing_log(view)).map(lasts).collect();
    // Such a node has no leader and stands still, which needs no further words.
    let views: Vec<_> = views.iter().copied().filter(|it| it.missing_log().is_none()).collect();
    let views = &views[..];
    match clusters(views) {
        Some(finding) => found.push(finding),
        None => {
            found.extend(views.iter().filter_map(|view| members(view, reference)).map(passes));
            found.extend(diverged(views).map(lasts));
            let behind = views.iter().filter_map(|view| stands_still(view, reference, before));
            found.extend(behind.map(passes));
            let ahead = views.iter().filter_map(|view| beyond_leader(view, reference, before));
            found.extend(ahead.map(passes));
        }
    }
    if views.iter().any(|view| view.leader.is_none()) {
        let text = "a node has no leader: an election is in progress, or no majority is running";
        found.push(passes(text.to_owned()));
    }
    // Others are missed because they do not answer.
    let unheard = reference.members.iter().filter(|it| it.http.is_none() && !it.healthy);
    found.extend(unheard.map(|member| {
        passes(format!("node {} has never been heard of: check whether it runs", member.id))
    }));
    found.extend(views.iter().filter_map(|view| disk(view)).map(lasts));
    found.extend(clocks(reference).into_iter().map(lasts));
    if reference.boards_ahead_seconds > AHEAD_MAX_SECONDS {
        found.push(lasts(format!(
            "the time of the boards is {} ahead because a clock was, and their days, weeks and \
             months don't advance: correct the clocks of all nodes, then run `leaderboard boards reset-time`",
            in_words(Duration::from_secs(reference.boards_ahead_seconds))
        )));
    }
    found
}

/// The most reliable view: that of the newest leader, or else any.
fn reference<'a>(views: &[&'a ClusterView]) -> Option<&'a ClusterView> {
    views.iter().copied().max_by_key(|view| (view.leads(), view.term))
}

/// Nodes that belong to different clusters.
fn clusters(views: &[&ClusterView]) -> Option<Finding> {
    let first = views.first()?;
    if let Some(other) = views.iter().find(|view| view.cluster != first.cluster) {
        let text = format!(
            "node {} belongs to the cluster {:?}, and node {} to {:?}: choose the nodes of one \
             cluster with --endpoints",
            first.node, first.cluster, other.node, other.cluster
        );
        return Some(Finding { text, may_pass: false });
    }
    let pair = |is_odd: fn(&ClusterView, &ClusterView) -> bool| {
        views.iter().enumerate().find_map(|(at, one)| {
            views[at + 1..].iter().find(|other| is_odd(one, other)).map(|it| (one.node, it.node))
        })
    };
    let (by_id, by_role) =
        (pair(ClusterView::has_other_id_than), pair(|one, other| one.leads() && other.leads()));
    let (one, other) = by_id.or(by_role)?;
    let sign = if by_id.is_some() { "have different cluster ids" } else { "both lead" };
    let text = format!(
        "nodes {one} and {other} {sign}: these are two clusters, and each accepts scores that the \
         other lacks. Keep the one whose scores count (save the other's with `leaderboard backup \
         save`), stop the nodes of the other one, and start them with --join and an empty \
         directory, to be added with `leaderboard members add`"
    );
    // A former leader may not have heard of its successor yet.
    Some(Finding { text, may_pass: by_id.is_none() })
}

/// A node whose members differ from those of the reference.
fn members(view: &ClusterView, reference: &ClusterView) -> Option<String> {
    let list = |view: &ClusterView| -> Vec<(u64, String)> {
        view.members.iter().map(|member| (member.id, member.kind.clone())).collect()
    };
    let node = view.node;
    if reference.member(node).is_none() {
        return Some(format!(
            "node {node} is not a member, according to node {}: stop it if it was removed, or \
             add it with `leaderboard members add`",
            reference.node
        ));
    }
    (list(view) != list(reference)).then(|| {
        format!(
            "node {node} knows other members than node {}: it missed the last change. Check in \
             its log whether it can reach the others",
            reference.node
        )
    })
}

/// States that differ although they should be equal.
fn diverged(views: &[&ClusterView]) -> Option<String> {
    let is_other = |view: &&ClusterView| {
        view.diverged.is_some()
            || views.iter().any(|other| {
                other.node < view.node
                    && other.applied_index == view.applied_index
                    && other.digest != view.digest
            })
    };
    views.iter().copied().find(is_other).map(|view| {
        format!(
            "the state of node {} differs from the leader's: find the node whose DIGEST differs \
             from the others' at the same APPLIED, remove it (`leaderboard members remove`), and add it again with an empty directory",
            view.node
        )
    })
}

/// Reports a node that applies nothing, although it lacks entries that were committed a moment ago.
fn stands_still(
    view: &ClusterView,
    reference: &ClusterView,
    before: &[&ClusterView],
) -> Option<String> {
    let of = |node| before.iter().find(|view| view.node == node);
    let goal = of(reference.node).map_or(reference.commit_index, |view| view.commit_index);
    let was = of(view.node).map_or(view.applied_index, |view| view.applied_index);
    let (node, applied) = (view.node, view.applied_index);
    (applied < goal && applied <= was).then(|| {
        format!(
            "node {node} does not catch up: it has applied {applied} of {goal} entries. See its log; if it fetches a \
             snapshot or starts with many scores, wait"
        )
    })
}

fn missing_log(view: &ClusterView) -> Option<String> {
    Some(format!(
        "the log of node {} is missing: {} or its directory was deleted, moved or replaced, and the \
         node acknowledges nothing. Run `leaderboard backup save FILE` before you stop any node",
        view.node,
        view.missing_log()?.file
    ))
}

/// Reports a node that has applied entries which its leader lacks, although a leader has all that
/// were committed up to its term (§5.4). Nodes answer at different moments, so only an earlier
/// answer of the node proves it.
fn beyond_leader(
    view: &ClusterView,
    leader: &ClusterView,
    before: &[&ClusterView],
) -> Option<String> {
    let view = before.iter().copied().find(|earlier| earlier.node == view.node).unwrap_or(view);
    let (node, applied, last) = (view.node, view.applied_index, leader.last_index);
    (leader.leads() && view.term <= leader.term && applied > last).then(|| {
        format!(
            "node {node} has applied {applied} entries, but the log of its leader, node {}, has only \
             {last}: their data have different origins, such as two backups. Stop node {node} before \
             it becomes leader, and keep its directory if its scores count",
            leader.node
        )
    })
}

fn disk(view: &ClusterView) -> Option<String> {
    let node = view.node;
    if view.log.as_ref().is_some_and(|log| log.space == "low") {
        return Some(format!(
            "the disk of node {node} is full: free some space, and writes continue"
        ));
    }
    let room = view.disk.filter(|disk| disk.free_bytes < ROOM_BYTES.min(disk.total_bytes / 10))?;
    let free = room.free_bytes >> 20;
    Some(format!("the disk of node {node} is nearly full: {free} MiB are left. Free some space"))
}

/// Clocks that differ from those of most nodes, as the reference sees them.
fn clocks(reference: &ClusterView) -> Vec<String> {
    let known = |link: &crate::commands::view::LinkView| Some((link.id, link.clock_ahead_seconds?));
    let mut clocks: Vec<(u64, i64)> = reference.links.iter().filter_map(known).collect();
    clocks.push((reference.node, 0));
    clocks.sort_unstable_by_key(|(_, ahead)| *ahead);
    let (other, median) = clocks[(clocks.len() - 1) / 2];
    let is_apart = |(_, ahead): &&(u64, i64)| ahead.abs_diff(median) > APART_MAX_SECONDS;
    let told = clocks.iter().filter(is_apart).map(|(node, ahead)| {
        let span = in_words(Duration::from_secs(ahead.abs_diff(median)));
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
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn view(node: u64, other: &Value) -> ClusterView {
        let member = |id| json!({ "id": id, "kind": "voter", "healthy": true });
        let mut view = json!({
            "cluster": "c", "node": node, "role": if node == 1 { "leader" } else { "follower" },
            "leader": 1, "term": 3, "members": [member(1), member(2), member(3)], "last_index": 9, "commit_index": 9,
            "applied_index": 9, "snapshot_index": 0, "digest": "d",
        });
        for (name, value) in other.as_object().unwrap() {
            view[name] = value.clone();
        }
        serde_json::from_value(view).unwrap()
    }

    /// The problems of three nodes with these differences.
    fn said(differences: &[Value; 3]) -> Vec<String> {
        let views: Vec<_> = (1..).zip(differences).map(|(node, it)| view(node, it)).collect();
        let views: Vec<_> = views.iter().collect();
        problems(&views, &views).into_iter().map(|problem| problem.text).collect()
    }

    #[test]
    fn each_problem_is_named_and_nothing_else() {
        let none = || json!({});
        assert_eq!(said(&[none(), none(), json!({ "cluster_id": "a" })]), Vec::<String>::new());
        let clock = |id, ahead: i64| json!({ "id": id, "clock_ahead_seconds": ahead });
        let voter = |id, healthy: bool| json!({ "id": id, "kind": "voter", "healthy": healthy });
        let members = |members: &[Value]| json!({ "members": members });
        for (differences, words) in [
            (
                [none(), none(), json!({ "cluster": "d" })],
                "belongs to the cluster \"c\", and node 3",
            ),
            (
                [none(), json!({ "cluster_id": "a" }), json!({ "cluster_id": "b" })],
                "nodes 2 and 3 have different cluster ids",
            ),
            (
                [none(), json!({ "applied_index": 12 }), none()],
                "node 2 has applied 12 entries, but the log of its leader, node 1, has only 9",
            ),
            (
                [none(), none(), json!({ "role": "leader", "leader": 3, "term": 1 })],
                "nodes 1 and 3 both lead",
            ),
            (
                [none(), none(), members(&[voter(3, true)])],
                "node 3 knows other members than node 1",
            ),
            (
                [members(&[voter(1, true)]), none(), none()],
                "node 2 is not a member, according to node 1",
            ),
            ([none(), json!({ "diverged": {} }), none()], "the state of node 2 differs"),
            ([none(), none(), json!({ "digest": "e" })], "the state of node 3 differs"),
            ([none(), json!({ "leader": null }), none()], "a node has no leader"),
            (
                [none(), json!({ "applied_index": 4 }), none()],
                "node 2 does not catch up: it has applied 4 of 9",
            ),
            ([none(), json!({ "log": { "space": "low" } }), none()], "the disk of node 2 is full"),
            (
                [members(&[voter(1, true), voter(2, false)]), none(), none()],
                "node 2 has never been heard of",
            ),
            (
                [
                    none(),
                    json!({ "disk": { "free_bytes": 9 << 20, "total_bytes": 99 << 20 } }),
                    none(),
                ],
                "the disk of node 2 is nearly full: 9 MiB are left",
            ),
            (
                [json!({ "links": [clock(2, -3_456_000), clock(3, -3_456_000)] }), none(), none()],
                "the clock of node 1 is 40 days ahead of that of most nodes",
            ),
            (
                [json!({ "links": [clock(2, 0), clock(3, -60)] }), none(), none()],
                "the clock of node 3 is 60 s behind that of most nodes",
            ),
            (
                [json!({ "links": [clock(2, 60)] }), none(), none()],
                "the clocks of nodes 2 and 1 are 60 s apart",
            ),
            (
                [json!({ "boards_ahead_seconds": 3_456_000 }), none(), none()],
                "leaderboard boards reset-time",
            ),
        ] {
            let said = said(&differences);
            assert!(said.iter().any(|text| text.contains(words)), "{words}: {said:?}");
        }
    }

    #[test]
    fn node_that_waits_to_be_added_gets_only_the_commands() {
        let own =
            json!({ "id": 3, "kind": "voter", "healthy": true, "raft": "a:1", "http": "a:2" });
        for (why, members, words) in [
            ("new_member", json!([]), "added: run `leaderboard members add 3 RAFT HTTP`"),
            ("replacement", json!([own]), "remove 3`, then `leaderboard members add 3 a:1 a:2`"),
        ] {
            let empty =
                json!({ "joining": why, "members": members, "leader": null, "applied_index": 0 });
            let said = said(&[json!({}), json!({}), empty]);
            assert!(matches!(&said[..], [text] if text.ends_with(words)), "{said:?}");
        }
    }

    #[test]
    fn follower_that_answers_later_than_its_leader_is_no_problem() {
        let (leader, earlier) = (view(1, &json!({})), view(2, &json!({})));
        let later = view(2, &json!({ "applied_index": 12 }));
        assert_eq!(problems(&[&leader, &later], &[&leader, &earlier]), []);
    }

    #[test]
    fn who_gets_on_does_not_stand_still() {
        let (leader, then) = (view(1, &json!({})), view(2, &json!({ "applied_index": 4 })));
        let now = view(2, &json!({ "applied_index": 5 }));
        assert_eq!(problems(&[&leader, &now], &[&leader, &then]), []);
        assert_eq!(problems(&[&leader, &now], &[&leader, &now]).len(), 1);
        let later = view(1, &json!({ "commit_index": 99, "applied_index": 99, "digest": "later" }));
        let done = view(2, &json!({}));
        assert_eq!(problems(&[&later, &done], &[&leader, &done]), [], "it had all there was then");
    }
}
