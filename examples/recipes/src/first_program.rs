use std::net::SocketAddr;
use std::process::ExitCode;

use axum::{Router, extract::Path, http::StatusCode, routing::post};
use raft_grpc::cli::{self, BoxError, Stop};
use raft_grpc::typed::{CallError, Typed};
use raft_grpc::{NotApplied, RaftHandle};

use crate::scoreboard::{Board, Command};

/// The table `[app]`.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    http: SocketAddr,
}

pub fn main() -> ExitCode {
    cli::run(|_| Ok(Typed::<Board>::default()), serve)
}

async fn serve(node: RaftHandle<Typed<Board>>, app: Settings, stop: Stop) -> Result<(), BoxError> {
    let add = async move |Path((player, points))| match node
        .call(Command::Add { player, points })
        .await
    {
        Ok(score) => (StatusCode::OK, score.to_string()),
        Err(why) if why.may_have_effect() => (StatusCode::GATEWAY_TIMEOUT, why.to_string()),
        Err(why @ CallError::NotApplied(NotApplied::UnknownCommand)) => {
            (StatusCode::NOT_IMPLEMENTED, why.to_string())
        }
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why.to_string()),
    };
    let routes = Router::new().route("/add/{player}/{points}", post(add));
    let listener = tokio::net::TcpListener::bind(app.http).await;
    let listener = listener.map_err(|why| format!("cannot listen on {}: {why}", app.http))?;
    Ok(axum::serve(listener, routes).with_graceful_shutdown(stop.requested()).await?)
}
