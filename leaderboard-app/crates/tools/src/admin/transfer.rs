//! `leaderboard transfer`: moves leadership to another voter.
//!
//! The leader refuses a silent target within seconds. A target to which only its new connections
//! fail does get the role, because the leader may be to blame. Check `status` afterwards.

use std::time::Duration;

use clap::Args;
use http::Method;
use serde_json::json;

use crate::client::Client;
use crate::client::args::{EndpointArgs, parse_node_id};
use crate::client::request_error::RequestError;
use crate::client::view::{ClusterView, Refusal};
use crate::exit::{FAILED, Failure};
use crate::output::{print_line, print_progress};

pub(crate) const TRANSFER_HELP: &str = "\
A node that lags, or whose disk is full, is waited for, up to --timeout, while writes go on.
A fit voter with a higher --leader-priority gets the role back.

Examples:
  leaderboard transfer        to the fit follower with the highest priority
  leaderboard transfer 2      to node 2; does nothing if it leads already";

/// The priorities serve only for a note, which must not delay the transfer for long.
const VIEW_TIMEOUT: Duration = Duration::from_millis(500);

/// Options of `leaderboard transfer`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TransferArgs {
    /// Voter that becomes the leader [default: the fit follower with the highest priority, then the most complete log]
    #[arg(value_name = "ID", value_parser = parse_node_id)]
    to: Option<u64>,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

pub(crate) async fn run(args: &TransferArgs) -> Result<(), Failure> {
    let (client, to) = (&args.endpoints.client()?, args.to);
    let body = to.map(|to| json!({ "to": to }));
    let path = "/v1/cluster/leader:transfer";
    // Asked first, because a new leader takes a moment to learn the priorities.
    let before = tokio::time::timeout(VIEW_TIMEOUT, client.fetch_leader_view()).await;
    let done = match client.admin_request(&Method::POST, path, body.as_ref(), client.timeout).await
    {
        Ok(done) => done,
        Err(request_error) => {
            return Err(explain_non_member(request_error, client, to)
                .await
                .into_failure(client.guessing));
        }
    };
    let leader = done["leader"].as_u64().unwrap_or_default();
    match to {
        Some(to) if leader != to => Err(Failure {
            exit_code: FAILED,
            message: format!("node {leader} leads now, not node {to}: an election came in between"),
        }),
        _ => {
            print_line(&format!("node {leader} leads"));
            if let Ok(Ok((view, _))) = before
                && let Some(preferred) = preferred_to(leader, &view)
            {
                print_progress(&format!(
                    "note: node {preferred} has a higher --leader-priority. The role returns to a \
                     voter with the highest, once that has been fit for a while"
                ));
            }
            Ok(())
        }
    }
}

/// The voter with the highest priority above that of this node.
fn preferred_to(node: u64, view: &ClusterView) -> Option<u64> {
    let (_, own) = view.priorities().find(|(id, _)| *id == node)?;
    let (id, highest) = view.priorities().max_by_key(|(_, priority)| *priority)?;
    (highest > own).then_some(id)
}

/// Corrects the refusal of a transfer to a node that is not a member. The leader refuses it like a
/// learner, but the operator needs other advice.
async fn explain_non_member(
    request_error: RequestError,
    client: &Client,
    to: Option<u64>,
) -> RequestError {
    match (request_error, to) {
        (RequestError::Refused(refusal), Some(to)) if refusal.code == "not_a_voter" => {
            let said = client.fetch_leader_view().await;
            if !said.is_ok_and(|(view, _)| view.member(to).is_none()) {
                return RequestError::Refused(refusal);
            }
            let (code, detail) =
                ("unknown_member".to_owned(), format!("node {to} is not a member"));
            RequestError::Refused(Refusal { code, detail, ..refusal })
        }
        (request_error, _) => request_error,
    }
}
