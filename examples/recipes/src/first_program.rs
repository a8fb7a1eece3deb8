use std::collections::BTreeMap;
use std::error::Error;
use std::process::ExitCode;

use raft_grpc::typed::Typed;
use raft_grpc::{NodeConfig, NodeId, PeerSecurity, TlsFiles};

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
    let id = |number| NodeId::new(number).expect("ids begin at 1");
    let peers = BTreeMap::from([
        (id(1), "10.0.0.1:7081".to_owned()),
        (id(2), "10.0.0.2:7081".to_owned()),
        (id(3), "10.0.0.3:7081".to_owned()),
    ]);
    let mut config = NodeConfig::new("prod", id(1), "data/n1", "0.0.0.0:7081".parse()?, peers);
    // "Security" in the guide's second part shows how to create the files.
    config.security = PeerSecurity::Tls(TlsFiles {
        ca: "certs/ca.pem".into(),
        certificate: "certs/n1.pem".into(),
        key: "certs/n1.key".into(),
    });
    let (node, task) = raft_grpc::start(config, Typed::<Board>::default()).await?;

    // Hand clones of `node` to your server. A call needs a leader, and so two nodes that run.
    match node.call(Command::Add { player: "alice".into(), points: 10 }).await {
        Ok(score) => println!("alice has {score}"),
        Err(error) => eprintln!("{error}"),
    }

    // On Ctrl-C, hands leadership over and ends.
    tokio::spawn(async move {
        let _ = tokio::signal::ctrl_c().await;
        node.shutdown().await;
    });
    // If the node has to stop, this says why.
    Ok(task.wait().await?)
}
