//! `leaderboard members reconcile`: makes the first pods of a StatefulSet the voters.
//!
//! Invariant: a member is removed only if an empty node waits in its place, or if it is surplus and
//! all others are healthy voters. Each step is planned anew from the leader's view, and a removal
//! holds only as of that view, so it never hits a successor.

use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use http::Method;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_ops::duration::parse_duration;
use leaderboard_app_process::hostname::sibling_address;
use serde_json::json;

use super::{LOOK_TIMEOUT, MEMBERS, PAUSE, add};
use crate::client::Client;
use crate::client::request_error::RequestError;
use crate::client::view::ClusterView;
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::escape::sanitize;
use crate::output::{print_line, print_progress};

pub(super) const HELP: &str = "\
Adds the nodes 1 to COUNT that are not voters, and replaces those that have lost their data.
When all of them are healthy, removes the members with higher numbers. Their addresses
are the leader's, with another number in the host name. You can repeat the command.

Example:
  leaderboard members reconcile 5";

/// Options of `leaderboard members reconcile`.
#[derive(Clone, Debug, Args)]
pub(super) struct ReconcileArgs {
    /// Number of voters, at least 3
    #[arg(value_name = "COUNT", value_parser = clap::value_parser!(u64).range(3..=255))]
    count: u64,
    /// Time limit for the whole command (e.g. 30s, 5m)
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    wait: Duration,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Add(u64),
    Remove(u64),
    Wait(String),
    Done,
}

pub(super) async fn run(client: &Client, args: &ReconcileArgs) -> Result<(), Failure> {
    let ReconcileArgs { count, wait } = *args;
    let steps = async {
        let mut told = String::new();
        loop {
            match take_step(client, count).await? {
                Step::Done => return Ok(()),
                Step::Add(_) | Step::Remove(_) => {}
                Step::Wait(why) => {
                    if why != told {
                        print_progress(&sanitize(&format!("waiting: {why}")));
                        told = why;
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    };
    tokio::time::timeout(wait, steps).await.unwrap_or_else(|_| {
        let message = format!("not done after {wait:?}; repeat the command to continue");
        Err(Failure { exit_code: FAILED, message })
    })?;
    print_line(&format!("the members are the voters 1 to {count}"));
    Ok(())
}

/// Plans the next step, and carries it out.
async fn take_step(client: &Client, count: u64) -> Result<Step, Failure> {
    // The leader first: a change after this moment voids a removal.
    let Some(leader) = find_leader(client).await? else {
        return Ok(Step::Wait("no node leads; changes need a majority of the members".to_owned()));
    };
    let addresses: Vec<_> =
        (1..=count).map(|id| addresses_of(&leader, id)).collect::<Result<_, _>>()?;
    let nodes = addresses.iter().map(|(_, http)| async move {
        let found = client.fetch_view(http.as_str(), LOOK_TIMEOUT).await;
        found.map(|(view, _)| view).map_err(|why| format!("{http}: {why}"))
    });
    let step = plan(&leader, &join_all(nodes).await);
    // A given endpoint may be the empty node, which can forward nothing.
    let client = client.with_first_endpoint(addresses_of(&leader, leader.node)?.1);
    match step {
        Step::Add(id) => {
            let (raft, http) = addresses_of(&leader, id)?;
            add(&client, id, &raft, &http, false).await?;
        }
        Step::Remove(id) => {
            let (path, body) = (format!("{MEMBERS}/{id}"), json!({ "as_of": leader.commit_index }));
            match client.admin_request(&Method::DELETE, &path, Some(&body), client.timeout).await {
                Ok(_) => print_line(&format!("node {id} is no longer a member")),
                Err(RequestError::Refused(refusal)) if refusal.may_try_again => {
                    return Ok(Step::Wait(refusal.detail));
                }
                Err(error) => return Err(error.into_failure(client.guessing)),
            }
        }
        Step::Wait(_) | Step::Done => {}
    }
    Ok(step)
}

/// The view of the leader that any endpoint knows. Fails if no endpoint answers.
async fn find_leader(client: &Client) -> Result<Option<ClusterView>, Failure> {
    for (place, endpoint) in client.endpoints_in_turn() {
        let mut one = client.with_endpoints(vec![endpoint.clone()]);
        one.timeout = client.timeout.min(LOOK_TIMEOUT);
        match one.fetch_leader_view().await {
            // A leader that removes itself is about to step down.
            Ok((view, _)) if view.is_leader() && view.member(view.node).is_some() => {
                return Ok(Some(view));
            }
            Ok(_) | Err(_) => {}
        }
        client.fail_over(place);
    }
    client.fetch_any_view().await.map(|_| None)
}

/// The Raft and HTTP addresses of a node, after the pattern of the leader's.
fn addresses_of(leader: &ClusterView, id: u64) -> Result<(NodeAddress, NodeAddress), Failure> {
    let sibling =
        |own: &Option<String>| sibling_address(own.as_ref()?, leader.node, id)?.parse().ok();
    let own = leader.member(leader.node);
    own.and_then(|own| sibling(&own.raft).zip(sibling(&own.http))).ok_or_else(|| Failure {
        exit_code: BAD_USAGE,
        message: "this command needs nodes with --id-from-hostname whose --advertise begins with \
                  {hostname}; for others, use `members add` and `members remove`"
            .to_owned(),
    })
}

/// The next step. `nodes` has the answers at the addresses of the wanted voters, from node 1 on.
fn plan(leader: &ClusterView, nodes: &[Result<ClusterView, String>]) -> Step {
    let steps = (1..).zip(nodes).map(|(id, node)| match node {
        Ok(node) => plan_node(leader, id, node),
        Err(why) => Step::Wait(why.clone()),
    });
    let surplus = leader.members.iter().filter(|it| it.id > nodes.len() as u64);
    // Members that are down go first, because each one burdens the majority. The leader goes last.
    let surplus = surplus.min_by_key(|it| (it.healthy, it.id == leader.node));
    let urgency = |step: &Step| match step {
        Step::Remove(_) => 0,
        Step::Add(_) => 1,
        Step::Wait(_) | Step::Done => 2,
    };
    let next = steps.filter(|step| *step != Step::Done).min_by_key(urgency);
    // No request confirms the end. But the voters have answered after the leader, and a majority of
    // them would be in the term of any successor.
    let is_replaced = nodes.iter().flatten().any(|node| node.term > leader.term);
    let end = if is_replaced { Step::Wait("the leader changes".to_owned()) } else { Step::Done };
    next.or(surplus.map(|it| Step::Remove(it.id))).unwrap_or(end)
}

fn plan_node(leader: &ClusterView, id: u64, node: &ClusterView) -> Step {
    if node.node != id || node.cluster != leader.cluster || node.cluster_id_differs(leader) {
        return Step::Wait(format!("another node or cluster answers at the address of node {id}"));
    }
    let is_empty = node.last_index == 0;
    match leader.member(id) {
        Some(_) if is_empty && node.joining.as_deref() == Some("replacement") => Step::Remove(id),
        Some(member) if member.is_voter() && member.healthy && !is_empty => Step::Done,
        Some(member) if member.is_voter() => Step::Wait(format!("node {id} is not healthy yet")),
        Some(_) | None => Step::Add(id),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// `members` has a letter for each id: `v`oter, voter that is `d`own, `l`earner.
    fn view(node: u64, members: &str) -> ClusterView {
        let member = |(id, letter): (u64, char)| {
            let kind = if letter == 'l' { "learner" } else { "voter" };
            json!({ "id": id, "kind": kind, "healthy": letter != 'd' })
        };
        let members: Vec<_> = (1..).zip(members.chars()).map(member).collect();
        let view = json!({
            "cluster": "c", "cluster_id": "a", "node": node, "role": "leader", "term": 1,
            "members": members, "last_index": 9, "commit_index": 9, "applied_index": 9,
            "snapshot_index": 0, "digest": "",
        });
        serde_json::from_value(view).unwrap()
    }

    /// `nodes` has a letter for each wanted voter: with `d`ata, `e`mpty, empty and `r`efused, of a
    /// `f`oreign cluster, in a `l`ater term, or `-` for no answer.
    fn step(members: &str, nodes: &str) -> Step {
        let node = |(id, letter): (u64, char)| {
            let mut node = view(id, "");
            match letter {
                'e' => node.last_index = 0,
                'r' => (node.last_index, node.joining) = (0, Some("replacement".to_owned())),
                'f' => node.cluster_id = Some("b".to_owned()),
                'l' => node.term += 1,
                '-' => return Err("down".to_owned()),
                _ => {}
            }
            Ok(node)
        };
        plan(&view(1, members), &(1..).zip(nodes.chars()).map(node).collect::<Vec<_>>())
    }

    #[test]
    fn plan_replaces_then_adds_then_shrinks() {
        assert_eq!(step("vvv", "ddd"), Step::Done);
        assert_eq!(step("vvd", "ddree"), Step::Remove(3));
        assert_eq!(step("vvv", "ddd-e"), Step::Add(5));
        assert_eq!(step("vvlv", "ddd"), Step::Add(3));
        assert_eq!(step("vvvvd", "ddd"), Step::Remove(5));
    }

    #[test]
    fn plan_from_view_of_replaced_leader_is_not_done() {
        assert_matches!(step("vvv", "dll"), Step::Wait(_));
    }

    #[test]
    fn plan_with_doubtful_node_changes_nothing() {
        for (members, nodes) in
            [("vvd", "dd-"), ("vvv", "dde"), ("vvdvv", "ddd"), ("vvvvv", "dd-"), ("vvv", "dddf")]
        {
            assert_matches!(step(members, nodes), Step::Wait(_), "{members} {nodes}");
        }
    }
}
