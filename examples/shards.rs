//! A sharded counter: four hosts in this process, and one Raft group for each shard, on three of
//! them. One shard moves to another host. `cargo run --example shards`
//!
//! In production each host is a separate process: see `docs/groups.md`.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Read};
use std::net::TcpListener;
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, GroupConfig, GroupId, Host, NodeConfig, NodeId,
    RestoreError, StateMachine,
};

const SHARDS: u64 = 8;

/// Counts its commands.
#[derive(Default)]
struct Shard {
    count: u64,
}

impl StateMachine for Shard {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.count += 1;
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        self.count.to_string().into_bytes().into()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(Self { count: io::read_to_string(snapshot)?.parse()? })
    }
}

/// The three hosts on which a shard begins. A real service keeps this in a group of its own.
fn placement(shard: GroupId) -> Vec<NodeId> {
    (0..3).filter_map(|replica| NodeId::new((shard.0 + replica) % 4 + 1)).collect()
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let (mut ports, mut peers) = (Vec::new(), BTreeMap::new());
    for id in (1..=4).filter_map(NodeId::new) {
        let port = TcpListener::bind("127.0.0.1:0")?;
        peers.insert(id, port.local_addr()?.to_string());
        ports.push((id, port));
    }

    // Each host bootstraps the shards that are placed on it.
    let mut hosts = BTreeMap::new();
    for (id, port) in ports {
        let data_dir = dir.path().join(id.to_string());
        let config = NodeConfig::new("shards", id, data_dir, port.local_addr()?, peers.clone());
        let host = Host::start_on(port, config).await?;
        for shard in (0..SHARDS).map(GroupId).filter(|&shard| placement(shard).contains(&id)) {
            let config = GroupConfig::found(placement(shard));
            let (_handle, _task) = host.start_group_with(shard, config, Shard::default()).await?;
        }
        hosts.insert(id, host);
    }

    // Any host of a shard takes its writes.
    for key in 0..100 {
        let shard = GroupId(key % SHARDS);
        let node = hosts[&placement(shard)[0]].group::<Shard>(shard).ok_or("it runs there")?;
        node.propose(Bytes::new()).await?;
    }

    // Shard 0 moves from the hosts 1, 2, 3 to 2, 3, 4: join, move, delete.
    let (shard, from, to) = (GroupId(0), placement(GroupId(0)), placement(GroupId(1)));
    let (new, _task) =
        hosts[&to[2]].start_group_with(shard, GroupConfig::join(), Shard::default()).await?;
    let member = hosts[&to[0]].group::<Shard>(shard).ok_or("it runs there")?;
    member.move_to_removing(&to, &[from[0]], Duration::from_mins(1)).await?;
    hosts[&from[0]].delete_group(shard).await?;
    let count = new.query(Consistency::Linearizable, |shard| shard.count).await?;
    println!("shard 0 has moved to {}, where it counts {count}", to[2]);

    for (id, host) in hosts {
        let shards: Vec<u64> = host.groups().iter().map(|shard| shard.0).collect();
        println!("{id} has the shards {shards:?}");
        host.shutdown().await;
    }
    Ok(())
}
