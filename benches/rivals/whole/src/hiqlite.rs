//! The counters of hiqlite, which builds on openraft. They have a log on disk, and no SQLite.
//!
//! In its favour, it takes no snapshot during a run, and sends followers up to 1,024 entries at once.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use hiqlite::{CacheVariants, Client, LogSync, Node, NodeConfig};
use tokio::time::{sleep, timeout};

use crate::Outcome;
use crate::load::{self, Counters, Figures};

const SECRET: &str = "only for this benchmark";

#[derive(Debug)]
struct Cache;

impl CacheVariants for Cache {
    fn hiqlite_cache_index(&self) -> usize {
        0
    }

    fn hiqlite_cache_variants() -> &'static [(usize, &'static str)] {
        &[(0, "Cache")]
    }
}

impl Counters for Client {
    async fn increment(&self, name: String) -> Outcome {
        self.counter_add(Cache, name, 1).await?;
        Ok(())
    }

    async fn get(&self, name: String) -> Outcome<u64> {
        Ok(self.counter_get(Cache, name).await?.unwrap_or(0).try_into()?)
    }
}

pub async fn measure(directory: &Path, sync: LogSync) -> Outcome<Vec<Figures>> {
    let members = free_addresses()?;
    let starts = Vec::from_iter(members.iter().map(|member| {
        let config = config(member.id, &members, directory, sync.clone());
        tokio::spawn(hiqlite::start_node_with_cache::<Cache>(config))
    }));
    let mut nodes = Vec::new();
    for start in starts {
        nodes.push(start.await??);
    }
    load::measure(timeout(Duration::from_secs(60), leader_of_all(&nodes)).await??).await
}

fn free_addresses() -> Outcome<Vec<Node>> {
    let (mut members, mut taken) = (Vec::new(), Vec::new());
    let mut address = || -> Outcome<String> {
        Ok(taken.push_mut(TcpListener::bind("127.0.0.1:0")?).local_addr()?.to_string())
    };
    for id in 1..=3 {
        members.push(Node { id, addr_raft: address()?, addr_api: address()? });
    }
    Ok(members)
}

fn config(node_id: u64, members: &[Node], directory: &Path, wal_sync: LogSync) -> NodeConfig {
    let mut raft_config = NodeConfig::default_raft_config(1_000_000);
    raft_config.max_payload_entries = 1024;
    NodeConfig {
        node_id,
        nodes: members.to_vec(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: directory.join(node_id.to_string()).display().to_string().into(),
        wal_sync,
        cache_storage_disk: true,
        raft_config,
        secret_raft: SECRET.into(),
        secret_api: SECRET.into(),
        health_check_delay: Duration::ZERO,
        ..NodeConfig::default()
    }
}

/// Its nodes join one by one, and a leader of fewer would have less to do.
async fn leader_of_all(nodes: &[Client]) -> Outcome<Client> {
    loop {
        let metrics = nodes[0].metrics_cache().await?;
        if let Some(leader) = metrics.current_leader
            && metrics.membership_config.voter_ids().count() == nodes.len()
        {
            return Ok(nodes[usize::try_from(leader)? - 1].clone());
        }
        sleep(Duration::from_millis(50)).await;
    }
}
