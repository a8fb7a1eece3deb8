use std::error::Error;
use std::process::ExitCode;

use raft_grpc::NodeConfig;
use raft_grpc::typed::Typed;
use tokio::signal::unix::{SignalKind, signal};

use crate::scoreboard::{Board, Command};

#[tokio::main]
async fn main() -> ExitCode {
    // The nodes log what they do, and what is wrong.
    tracing_subscriber::fmt().init();
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<(), Box<dyn Error + Send + Sync>> {
    let config: NodeConfig = toml::from_str(&std::fs::read_to_string("node.toml")?)?;
    let (node, task) = raft_grpc::start(config, Typed::<Board>::default()).await?;

    // Hand clones of `node` to your server. A call needs a leader, and so two nodes that run.
    match node.call(Command::Add { player: "alice".into(), points: 10 }).await {
        Ok(score) => println!("alice has {score}"),
        Err(error) => eprintln!("{error}"),
    }

    // On Ctrl-C, or the signal of systemd and Docker: hands leadership over, saves the state and ends.
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::spawn(async move {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
        node.shutdown().await;
    });
    // If the node has to stop, this says why.
    Ok(task.wait().await?)
}
