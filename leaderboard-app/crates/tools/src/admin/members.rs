//! `leaderboard members`: lists and changes the members of the cluster.

use std::time::Duration;

use clap::{Args, Subcommand};
use http::Method;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::routes;
use leaderboard_app_ops::advice::{self, Argument::Positional};
use leaderboard_app_ops::health::view::format_add_command;
use serde_json::{Value, json};

use super::survey;
use crate::client::Client;
use crate::client::args::{EndpointArgs, parse_host_port, parse_node_id};
use crate::client::request_error::RequestError;
use crate::client::view::{ClusterView, MemberView, Refusal};
use crate::exit::{BAD_USAGE, FAILED, Failure};
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, cluster_options, console, print_line, print_progress};

mod reconcile;

const LIST_HELP: &str = "\
Example:
  leaderboard members list -o json |
      jq -r '.members[] | select(.healthy | not) | .id'";

const ADD_HELP: &str = "\
Start the node with --join before this command or while it waits. Progress is
printed on standard error. After Ctrl-C the node stays a learner. A node that was
added before is left as it is, and a learner is promoted. Fails if the member with
this number is another node: remove that first.

Example, a fourth node for `leaderboard cluster`:
  leaderboard node --id 4 --join --data-dir data/4 \\
      --http 127.0.0.1:8084 --raft 127.0.0.1:7084 \\
      --peers 1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083
  leaderboard members add 4 127.0.0.1:7084 127.0.0.1:8084";

const PROMOTE_HELP: &str = "\
Fails if the node doesn't catch up within --timeout.

Example:
  leaderboard members promote 4 --timeout 60s";

const REMOVE_HELP: &str = "\
Stop the node's process afterwards, unless it has an empty data directory and waits to
replace the member. You can add the same number again, with an empty data directory.

Example:
  leaderboard members remove 1";

/// Options of `leaderboard members`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MembersArgs {
    #[command(subcommand)]
    what: MembersCommand,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum MembersCommand {
    /// List the members, as the leader sees them if it can be reached
    #[command(after_help = LIST_HELP)]
    List {
        /// Output format
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Output,
    },
    /// Add a node: first as a learner, then, when it has caught up, as a voter
    #[command(after_help = ADD_HELP)]
    Add {
        /// The node's number; no other member may have it
        #[arg(value_name = "ID", value_parser = parse_node_id)]
        id: u64,
        /// The node's Raft address, at which the other nodes reach it
        #[arg(value_name = "RAFT_ADDR", value_parser = parse_host_port)]
        raft: NodeAddress,
        /// The node's HTTP address; https://HOST:PORT for TLS
        #[arg(value_name = "HTTP_ADDR")]
        http: NodeAddress,
        /// Keep the node a learner, which receives the log but doesn't vote
        #[arg(long)]
        learner: bool,
    },
    /// Make a learner a voter
    #[command(after_help = PROMOTE_HELP)]
    Promote {
        /// The node's number
        #[arg(value_name = "ID", value_parser = parse_node_id)]
        id: u64,
    },
    /// Remove a node; it may be the leader
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// The node's number
        #[arg(value_name = "ID", value_parser = parse_node_id)]
        id: u64,
    },
    /// Add, replace and remove members until nodes 1 to COUNT are the voters; for nodes with
    /// --id-from-hostname
    #[command(after_help = reconcile::HELP)]
    Reconcile(reconcile::ReconcileArgs),
}

pub(crate) async fn run(args: &MembersArgs) -> Result<(), Failure> {
    let client = args.endpoints.client()?;
    match &args.what {
        MembersCommand::List { output } => list(&client, *output).await,
        MembersCommand::Add { id, raft, http, learner } => {
            add(&client.with_purpose(&routes::ADD_MEMBER), *id, raft, http, *learner).await
        }
        MembersCommand::Promote { id } => {
            promote(&client.with_purpose(&routes::PROMOTE_MEMBER), *id).await
        }
        MembersCommand::Remove { id } => {
            remove(&client.with_purpose(&routes::REMOVE_MEMBER), *id).await
        }
        MembersCommand::Reconcile(args) => {
            reconcile::run(&client.with_purpose(&routes::ADD_MEMBER), args).await
        }
    }
}

const MEMBERS: &str = "/v1/cluster/members";

const HEAD: [&str; 8] = ["ID", "KIND", "LEADS", "RAFT", "HTTP", "MATCH", "LAG", "HEALTHY"];

/// The time limit of one request for promotion. Progress is shown after each.
const PROMOTION_ROUND: Duration = Duration::from_secs(2);

/// The time limit of a look at the node that is added or removed, which need not run.
const LOOK_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two requests that are refused immediately.
const PAUSE: Duration = Duration::from_millis(500);

/// How often a removal is tried while another change is not complete.
const REMOVAL_ATTEMPTS: u32 = 3;

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let (mut view, mut said) = client.fetch_leader_view().await?;
    // Only a member itself knows that its state machine hangs.
    let endpoints: Vec<&str> = client.endpoints.iter().map(NodeAddress::as_str).collect();
    let mut hurried = client.clone();
    hurried.timeout = client.timeout.min(LOOK_TIMEOUT);
    let (views, _) = survey::collect_views(&hurried, [view.clone()], &endpoints, &[]).await;
    for (at, member) in view.members.iter_mut().enumerate() {
        member.healthy &= !views.iter().any(|it| it.node == member.id && it.stall.is_some());
        said["members"][at]["healthy"] = member.healthy.into();
    }
    match output {
        Output::Text => print_line(&format_table(&HEAD, &member_rows(&view))),
        Output::Json => {
            let (leader, members) = (said["leader"].take(), said["members"].take());
            let list = json!({ "cluster": view.cluster, "leader": leader, "members": members });
            print_line(&list.to_string());
        }
    }
    Ok(())
}

fn member_rows(view: &ClusterView) -> Vec<Vec<String>> {
    let row = |member: &MemberView| {
        vec![
            member.id.to_string(),
            member.kind.clone(),
            if view.leader == Some(member.id) { "yes" } else { "" }.to_owned(),
            or_dash(member.raft.as_ref()),
            or_dash(member.http.as_ref()),
            or_dash(member.match_index),
            or_dash(member.lag_entries),
            if member.healthy { "yes" } else { "no" }.to_owned(),
        ]
    };
    view.members.iter().map(row).collect()
}

async fn add(
    client: &Client,
    id: u64,
    raft: &NodeAddress,
    http: &NodeAddress,
    learner: bool,
) -> Result<(), Failure> {
    let (view, _) = client.fetch_leader_view().await?;
    // Only the leader knows for certain: a removed node still considers itself a member.
    let leader_says = view.leader == Some(view.node);
    let member = view.member(id).filter(|_| leader_says);
    if !member.is_some_and(MemberView::is_voter) {
        check_addresses_unique(&view, id, raft, http)?;
        let (order, node) = tokio::join!(
            check_addresses_not_swapped(client, raft),
            check_node_identity(client, &view, id, http)
        );
        order.and(node)?;
    }
    // The promotion is a request of its own, so that it can show progress. But the only initial member
    // will refuse it, and must be asked for a voter at once, or the node would stay as a learner.
    let as_learner = learner || !view.only_initial_member;
    // Also for a member: the leader checks that the node at this address is that member.
    let body =
        json!({ "id": id, "raft": raft.as_str(), "http": http.as_str(), "learner": as_learner });
    let added = client.admin_request(&Method::POST, MEMBERS, Some(&body), client.timeout).await;
    added.map_err(|request_error| request_error.into_failure(client.guessing))?;
    if member.is_some_and(MemberView::is_voter) {
        return promote(client, id).await;
    }
    if learner {
        print_line(&format!(
            "node {id} is a learner {}",
            if member.is_some() { "already" } else { "now" }
        ));
        return Ok(());
    }
    print_progress(&format!(
        "node {id} is a learner; it becomes a voter when it has caught up (Ctrl-C keeps it a \
         learner)"
    ));
    tokio::select! {
        promoted = promote_when_ready(client, id, &body, view.term) => promoted,
        () = console::ctrl_c() => Err(ctrl_c_failure(client, id).await),
    }
}

/// Checks that no other member has one of these addresses, and that they differ.
fn check_addresses_unique(
    view: &ClusterView,
    id: u64,
    raft: &NodeAddress,
    http: &NodeAddress,
) -> Result<(), Failure> {
    let refused = |message| Err(Failure { exit_code: BAD_USAGE, message });
    if raft.authority() == http.authority() {
        return refused(format!("{raft} cannot be the address for both Raft and HTTP"));
    }
    for address in [raft.authority(), http.authority()] {
        let has_it = |member: &&MemberView| {
            [&member.raft, &member.http]
                .into_iter()
                .flatten()
                .any(|it| address == it.trim_start_matches("https://"))
        };
        if let Some(member) = view.members.iter().filter(|it| it.id != id).find(has_it) {
            let other = member.id;
            let mut message = format!("{address} is an address of node {other}");
            let remove = advice::remove_member(other);
            if !member.is_voter() {
                message +=
                    &format!(", a learner. If it was added by mistake, run `{remove}` first");
            } else if !member.healthy {
                message += &format!(". If that node is gone for good, run `{remove}` first");
            }
            return refused(message);
        }
    }
    Ok(())
}

/// Checks that no other node answers at the address: the learner would never catch up. A node that
/// does not answer may start later.
async fn check_node_identity(
    client: &Client,
    view: &ClusterView,
    id: u64,
    http: &NodeAddress,
) -> Result<(), Failure> {
    let Ok((found, _)) = client.fetch_view(http.as_str(), LOOK_TIMEOUT).await else {
        return Ok(());
    };
    if found.node == id && found.cluster == view.cluster {
        return Ok(());
    }
    let message = format!(
        "{http} is an address of node {} of the cluster {:?}, not of node {id} of {:?}: correct the \
         command, or the options of that node",
        found.node, found.cluster, view.cluster
    );
    Err(Failure { exit_code: BAD_USAGE, message })
}

/// Checks that the first of the two addresses is not the one for HTTP: the new node would be a
/// member that nobody reaches.
async fn check_addresses_not_swapped(client: &Client, raft: &NodeAddress) -> Result<(), Failure> {
    let client = client.for_any_cluster();
    let alone =
        client.request_json(raft.as_str(), &Method::GET, "/livez", None, None, PROMOTION_ROUND);
    if alone.await.is_err() {
        return Ok(());
    }
    let message = format!(
        "{raft} answers HTTP requests, so it is not the node's address for Raft. The order is: \
         members add ID RAFT HTTP"
    );
    Err(Failure { exit_code: BAD_USAGE, message })
}

/// Repeats the promotion until it succeeds. `addition` is the request that has added the learner,
/// in this term or later.
async fn promote_when_ready(
    client: &Client,
    id: u64,
    addition: &Value,
    mut term: u64,
) -> Result<(), Failure> {
    let path = format!("/v1/cluster/members/{id}:promote");
    let mut told = String::new();
    loop {
        let asked = tokio::time::Instant::now();
        let limit = PROMOTION_ROUND.min(client.timeout);
        let news = match client.admin_request(&Method::POST, &path, None, limit).await {
            Ok(_) => {
                print_line(&format!("node {id} is a voter now"));
                return Ok(());
            }
            // The request can be repeated until it succeeds or the operator interrupts it.
            Err(RequestError::Refused(refusal)) if is_promotion_retryable(&refusal) => {
                // The address is not in the log, so a new leader may lack it.
                if let Ok((view, _)) = client.fetch_leader_view().await
                    && view.leader == Some(view.node)
                    && view.term != term
                    && view.member(id).is_some()
                    && client
                        .admin_request(&Method::POST, MEMBERS, Some(addition), limit)
                        .await
                        .is_ok()
                {
                    term = view.term;
                }
                refusal.detail
            }
            Err(RequestError::Broken(why)) => why,
            Err(request_error) => return Err(request_error.into_failure(client.guessing)),
        };
        if news != told {
            print_progress(&format!("waiting: {news}"));
            told = news;
        }
        // After an immediate refusal, the next one would be immediate too.
        tokio::time::sleep_until(asked + PAUSE).await;
    }
}

/// Whether the promotion may still succeed.
fn is_promotion_retryable(refusal: &Refusal) -> bool {
    refusal.may_try_again || refusal.unknown
}

/// The message after an interruption: what the node is now.
async fn ctrl_c_failure(client: &Client, id: u64) -> Failure {
    let kind = match client.fetch_leader_view().await {
        Ok((view, _)) => view.member(id).map(|member| member.kind.clone()),
        Err(_) => Some("learner, as far as is known".to_owned()),
    };
    let message = match kind.as_deref() {
        Some("voter") => format!("interrupted, but node {id} is a voter already"),
        Some(kind) => format!(
            "interrupted: node {id} is a {kind}\n`{}` makes it a voter, `{}` takes it out again.",
            advice::command("leaderboard members promote", &[Positional(&id)]),
            advice::remove_member(id)
        ),
        None => format!("interrupted: node {id} is no longer a member"),
    };
    Failure { exit_code: FAILED, message }
}

async fn promote(client: &Client, id: u64) -> Result<(), Failure> {
    let (view, _) = client.fetch_leader_view().await?;
    let votes = view.member(id).is_some_and(MemberView::is_voter);
    // Also for a voter: if it came back without its data, the leader says what to do.
    let path = format!("/v1/cluster/members/{id}:promote");
    let promoted = client.admin_request(&Method::POST, &path, None, client.timeout).await;
    promoted.map_err(|request_error| request_error.into_failure(client.guessing))?;
    print_line(&format!("node {id} is a voter {}", if votes { "already" } else { "now" }));
    Ok(())
}

async fn remove(client: &Client, id: u64) -> Result<(), Failure> {
    let (view, _) = client.fetch_leader_view().await?;
    // No attempt, however late, may remove a replacement, whose entry will come after all that are
    // committed now. If the index lags, the leader refuses.
    let body = json!({ "as_of": client.fetch_commit_index(&view).await? });
    let advice = match view.member(id) {
        Some(member) => Some(removal_advice(client, member).await),
        None => None,
    };
    // Sends the request even if the node seems not to be a member: this view may be out of date.
    let path = format!("/v1/cluster/members/{id}");
    for attempts_left in (0..REMOVAL_ATTEMPTS).rev() {
        match client.admin_request(&Method::DELETE, &path, Some(&body), client.timeout).await {
            Ok(_) => break,
            Err(RequestError::Refused(refusal)) if refusal.code == "change_in_progress" => {
                if attempts_left == 0 {
                    let message = format!(
                        "{}\nCheck with `leaderboard members list` that node {id} is still the one \
                         that you mean, and repeat the command.",
                        refusal.detail
                    );
                    return Err(Failure { exit_code: FAILED, message });
                }
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(error.into_failure(client.guessing)),
        }
    }
    if let Some(advice) = advice {
        let advice = cluster_options::add_to_advice(&advice);
        print_line(&format!("node {id} is no longer a member; {advice}"));
    } else {
        print_line(&format!("node {id} is not a member: nothing to do"));
    }
    Ok(())
}

/// Advice about the process of a removed member. In a replacement, it is already the new node.
async fn removal_advice(client: &Client, member: &MemberView) -> String {
    let found = match &member.http {
        Some(http) => client.fetch_view(http, LOOK_TIMEOUT).await.ok(),
        None => None,
    };
    match found.map(|(view, _)| view).filter(|view| view.node == member.id) {
        Some(view) if view.joining.is_some() => {
            let add = format_add_command(member.id, Some(member));
            format!("an empty node waits at its address: to add that one, run `{add}`")
        }
        Some(_) => "stop its process".to_owned(),
        None => "if it still runs with its old data directory, stop it".to_owned(),
    }
}

#[cfg(test)]
mod tests;
