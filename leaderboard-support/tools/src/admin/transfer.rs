//! `leaderboard transfer`: moves leadership to another voter.

use clap::Args;
use http::Method;
use serde_json::json;

use crate::client::Client;
use crate::client::args::{EndpointArgs, parse_node_id};
use crate::client::request_error::RequestError;
use crate::client::view::Refusal;
use crate::exit::{FAILED, Failure};
use crate::output::print_line;

pub(crate) const TRANSFER_HELP: &str = "\
Examples:
  leaderboard transfer        to the voter with the most complete log
  leaderboard transfer 2      to node 2; does nothing if it leads already";

/// Options of `leaderboard transfer`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TransferArgs {
    /// Voter that becomes the leader [default: the one with the most complete log]
    #[arg(value_name = "ID", value_parser = parse_node_id)]
    to: Option<u64>,
    #[command(flatten)]
    endpoints: EndpointArgs,
}

pub(crate) async fn run(args: &TransferArgs) -> Result<(), Failure> {
    let (client, to) = (&args.endpoints.client()?, args.to);
    let body = to.map(|to| json!({ "to": to }));
    let path = "/v1/cluster/leader:transfer";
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
            Ok(())
        }
    }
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
