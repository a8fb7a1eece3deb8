//! `leaderboard transfer`: moves leadership to another voter.

use http::Method;
use serde_json::json;

use super::client::Client;
use super::request_error::RequestError;
use super::say;
use super::view::Refusal;
use crate::exit::{FAILED, Failure};

pub(super) async fn run(client: &Client, to: Option<u64>) -> Result<(), Failure> {
    let body = to.map(|to| json!({ "to": to }));
    let path = "/v1/cluster/leader:transfer";
    let done = match client.operate(&Method::POST, path, body.as_ref(), client.timeout).await {
        Ok(done) => done,
        Err(request_error) => {
            return Err(about(request_error, client, to).await.tell(client.guessing));
        }
    };
    let leader = done["leader"].as_u64().unwrap_or_default();
    match to {
        Some(to) if leader != to => Err(Failure {
            exit_code: FAILED,
            message: format!("node {leader} leads now, not node {to}: an election came in between"),
        }),
        _ => {
            say(&format!("node {leader} leads"));
            Ok(())
        }
    }
}

/// Corrects the refusal of a transfer to a node that is not a member. The leader refuses it like a
/// learner, but the operator needs other advice.
async fn about(request_error: RequestError, client: &Client, to: Option<u64>) -> RequestError {
    match (request_error, to) {
        (RequestError::Refused(refusal), Some(to)) if refusal.code == "not_a_voter" => {
            let said = client.describe_by_leader().await;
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
