//! `GET /metrics`: the metrics of this process, in the text format of Prometheus.

use std::sync::Arc;

use http::HeaderValue;
use http::header::CONTENT_TYPE;
use leaderboard_app_http::body::{Body, Request, Response};
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_ops::health::{append_finding_metric, diagnose};
use leaderboard_app_ops::recorder;
use leaderboard_app_state::leaderboard::Leaderboard;
use raft_grpc::Consistency;

use super::cluster::describe_cluster;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::Problem;
use crate::tasks::summary;

/// Maximum number of boards whose players are counted in the metrics, the first ones by name: every
/// name is a separate series.
const BOARDS_MAX: usize = 100;

/// All metrics. Answers with or without a leader; without the boards if the state machine is busy.
pub(crate) async fn metrics(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    Params::from_query(request.uri().query(), &[])?;
    let mut text = recorder::render();
    let view = describe_cluster(&api, api.summaries.cached());
    append_finding_metric(&mut text, &diagnose(&[&view], &[]));
    if let Ok(state) = api.raft.read_within(Consistency::Stale, summary::READ_TIMEOUT).await {
        write_board_metrics(&mut text, &state);
    }
    let mut response = Response::new(Body::from(text));
    let kind = HeaderValue::from_static(recorder::MEDIA_TYPE);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}

fn write_board_metrics(text: &mut String, state: &Leaderboard) {
    let help = "Players on a board; only the first 100 boards by name";
    let boards = state.boards().take(BOARDS_MAX);
    let players = boards.map(|board| (board.id().as_str().to_owned(), board.all_time().len()));
    recorder::append_metric(text, ("board_players", "gauge", help), "board", players);
}

pub(crate) fn add_to_openapi(document: &mut Document) {
    document
        .operation(&routes::METRICS, "metrics", "Metrics")
        .with_description("Of this process, in the text format of Prometheus.")
        .media_response(recorder::MEDIA_TYPE, "All metrics")
        .finish();
}
