use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, NodeConfig, NodeId, PeerSecurity, RestoreError,
    StateMachine, TlsFiles,
};

#[derive(Default)]
pub struct Counter {
    pub count: u64,
}

impl StateMachine for Counter {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let step = entry.command.as_ref().try_into().map_or(0, u64::from_be_bytes);
        self.count = self.count.wrapping_add(step);
        Bytes::copy_from_slice(&self.count.to_be_bytes())
    }

    fn snapshot(&self) -> Capture {
        self.count.to_be_bytes().to_vec().into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut count = [0; 8];
        snapshot.read_exact(&mut count)?;
        Ok(Self { count: u64::from_be_bytes(count) })
    }
}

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
    let (node, task) = raft_grpc::start(config, Counter::default()).await?;

    // Waits until two nodes run and have elected a leader.
    let minute = Duration::from_secs(60);
    let applied =
        node.propose_within(Bytes::copy_from_slice(&10_u64.to_be_bytes()), minute).await?;
    println!("entry {} gave {:?}", applied.position, applied.response);
    println!("the count is {}", node.read(Consistency::Linearizable).await?.count);

    // On Ctrl-C, hands leadership over and ends.
    tokio::spawn(async move {
        let _ = tokio::signal::ctrl_c().await;
        node.shutdown().await;
    });
    Ok(task.wait().await?)
}
