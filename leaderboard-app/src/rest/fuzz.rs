//! Fuzzing of the parsers of a node's requests, without a node: see `../fuzz.rs`.

use std::cell::Cell;
use std::time::Duration;

use hyper::body::Incoming;
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::connection::framing::FramingError;
use leaderboard_app_state::idempotency::IdempotencyKey;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::types::{Player, Score};
use leaderboard_app_state::version::Version;

use super::admin::operations;
use super::boards::{rankings, votes};
use super::common::problem::Problem;
use super::common::response::json;

const TIMEOUT: Duration = Duration::from_millis(50);

thread_local! {
    static VOTES_READ: Cell<u64> = const { Cell::new(0) };
}

/// The number of votes that this thread has parsed.
#[cfg(test)]
pub(crate) fn parsed_vote_count() -> u64 {
    VOTES_READ.get()
}

/// The response to a request that the gate before the parser has refused.
pub(crate) fn framing_error_response(refusal: FramingError) -> Response {
    Problem::from_framing_error(refusal).render(None)
}

/// Parses a request like the handler of its path.
pub(crate) async fn handle(request: http::Request<Incoming>) -> Response {
    let request = request.map(Body::new);
    let response = match request.uri().path() {
        "/add_vote" => assert_vote_round_trips(request).await,
        "/top_n_scores" => rankings::parse_top_request(&request, TIMEOUT).map(|(rows, _)| {
            assert!((1..=1000).contains(&rows), "{rows} rows");
            json(&rows)
        }),
        "/player_rankings" => {
            rankings::parse_rankings_request(&request, TIMEOUT).map(|(asked, _)| {
                if let rankings::RankingsRequest::Page { rows, .. } = asked {
                    assert!((1..=1000).contains(&rows), "{rows} rows");
                }
                json(&())
            })
        }
        "/v1/cluster/members" => {
            operations::read_new_member(request, TIMEOUT).await.map(|(addition, _)| {
                // The metadata for the other nodes contains the HTTP address, or nothing.
                let tells = crate::member_metadata::http_address(&addition.metadata).is_some();
                assert!(tells || addition.metadata.is_empty(), "{}", addition.metadata);
                json(&addition.id.get())
            })
        }
        _ => Err(Problem::unknown_path()),
    };
    response.unwrap_or_else(|problem| problem.render(None))
}

/// Checks that an accepted vote is within the limits, survives the log, and is the same vote when
/// it is sent in the plainest form.
async fn assert_vote_round_trips(request: Request) -> Result<Response, Problem> {
    let (vote, writing) = votes::read_vote(request, TIMEOUT).await?;
    VOTES_READ.set(VOTES_READ.get() + 1);
    assert!(Player::new(vote.player.as_str()).is_ok(), "{vote:?}");
    assert!(Score::new(vote.delta.get()).is_some(), "{vote:?}");
    let action = Action::Vote { board: "default", player: vote.player.as_str(), delta: vote.delta };
    let mut command = Command::from(action);
    command.key = writing.key.as_ref().map(IdempotencyKey::as_str);
    for version in [Version::OLDEST_WRITTEN, Version::NEWEST] {
        let bytes = command.encode(version);
        assert_eq!(Logged::decode(&bytes).map(|it| it.command).as_ref(), Ok(&command));
    }
    let again = votes::read_vote(canonical_request(&vote, command.key), TIMEOUT).await;
    let again = again.ok().map(|(vote, writing)| (vote, writing.key));
    assert_eq!(again, Some((vote, writing.key)));
    Ok(json(&()))
}

fn canonical_request(vote: &votes::Vote, key: Option<&str>) -> Request {
    let body = serde_json::json!({ "player": vote.player.as_str(), "score": vote.delta.get() });
    let mut request = http::Request::builder()
        .method(http::Method::POST)
        .uri("/add_vote")
        .header("content-type", "application/json");
    if let Some(key) = key {
        request = request.header("idempotency-key", key);
    }
    request.body(Body::from(body.to_string())).expect("a request of ours")
}
