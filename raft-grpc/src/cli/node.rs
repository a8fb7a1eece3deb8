//! The life of a node in its process. **However it ends, the program's server stops first, and then
//! the node shuts down.**

use std::convert::Infallible;
use std::pin::pin;

use futures_util::future::{MaybeDone, maybe_done};
use raft_state_machine::StateMachine;
use tokio::time::timeout;

use super::exit::{self, BAD_USAGE, BoxError, FAILED, Failure};
use super::output::list;
use super::stop::Stop;
use super::{answer, memory, socket};
use crate::api::handle::RaftHandle;
use crate::api::node::start;
use crate::config::NodeConfig;
use crate::error::StartError;

pub(super) async fn run<S: StateMachine>(
    config: NodeConfig,
    machine: S,
    serve: impl AsyncFnOnce(RaftHandle<S>, Stop) -> Result<(), BoxError>,
    signals: &Stop,
) -> Result<(), Failure> {
    let (data_dir, grace) = (config.data_dir.clone(), config.shutdown_grace);
    // A signal does not cancel the start, because only a node that runs can take its snapshot.
    let started = start(config, machine).await;
    let (node, task) = started.map_err(|error| {
        let is_setting = matches!(error, StartError::Tls(_));
        Failure::new(if is_setting { BAD_USAGE } else { exit::code_of(&error) }, error)
    })?;

    let stop = signals.child();
    let mut ended = pin!(maybe_done(task.wait()));
    let mut server = pin!(maybe_done(async {
        if stop.is_requested() {
            return Ok(());
        }
        serve(node.clone(), stop.clone()).await.inspect_err(|_| stop.request("the server's error"))
    }));
    tokio::select! {
        biased;
        () = &mut ended => stop.request("the node's error"),
        () = stop.requested() => {}
        never = answer::listen(&node, &data_dir) => match never {},
        never = drive(&mut server) => match never {},
    }
    if matches!(*ended, MaybeDone::Future(_)) {
        socket::remove(&data_dir);
    }
    // Requests in progress need the node. Streams of events end only with it.
    let _ = timeout(grace, &mut server).await;
    tokio::select! {
        () = async { node.shutdown().await; (&mut ended).await } => {}
        never = drive(&mut server) => match never {},
    }
    if timeout(grace, &mut server).await.is_err() {
        tracing::warn!("the server has not stopped in time, so its connections are cut");
    }

    if let Some(Err(fatal)) = ended.take_output() {
        let mut failure = Failure::new(exit::code_of_fatal(&fatal), fatal);
        if let Some(missing) = node.missing_log() {
            let saved = match memory::save(&node, missing, &data_dir, signals).await {
                Some(files) => format!(
                    "The node's memory is saved. Move one copy off this machine, or out of this \
                     container: {}",
                    list(files.iter().map(|file| file.display()))
                ),
                None => "The node's memory could not be saved".to_owned(),
            };
            // A supervisor would start the node on an empty directory, where it may begin an empty
            // cluster, and in a new container, which lacks that file.
            tracing::error!("{saved}. This process stays until you stop it");
            signals.requested().await;
            failure.message += &format!("\n{saved}");
        }
        return Err(failure);
    }
    tracing::info!("stopped");
    server.take_output().unwrap_or(Ok(())).map_err(|why| Failure::new(FAILED, why))
}

/// Lets the server work, without waiting for it.
async fn drive(server: impl Future<Output = ()>) -> Infallible {
    server.await;
    std::future::pending().await
}
