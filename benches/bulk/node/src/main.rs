//! A node that makes its own load. It carries out each line of its input, and answers with its status in JSON.

use std::time::Duration;
use std::{env, io, process};

use raft_grpc::{GroupConfig, GroupId, Host, NodeConfig, NodeId, PeerSecurity, RaftHandle};

use crate::load::Load;
use crate::state::Tally;

mod load;
mod state;

type Error = Box<dyn std::error::Error>;

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Error> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [id, group_count, state_bytes, slower, allocates, addresses @ ..] = &arguments[..] else {
        return Err("Usage: bulk-node ID GROUPS STATE_BYTES SLOWER ALLOCATES ADDRESS...".into());
    };
    let (id, slower) = (id.parse()?, slower.parse()?);
    let mut config = configure(id, addresses, slower)?;
    config.allocate_segments = allocates.parse()?;
    let snapshot_cap = config.snapshot_bytes_per_second_max * u64::from(slower);
    let state = Tally { applied_bytes: 0, padding_bytes: state_bytes.parse()? };
    let (groups, _host) = start(config, group_count.parse()?, state).await?;

    // This blocks only the main thread, which runs no other task.
    for order in io::stdin().lines() {
        carry_out(&order?, id, &groups, Duration::from_secs(30) * slower).await?;
        let applied_bytes: u64 = groups.iter().map(|it| it.read_stale().applied_bytes).sum();
        let leads = groups.iter().all(|it| it.leader() == Some(id));
        println!(
            r#"{{"applied_bytes":{applied_bytes},"leads":{leads},"snapshot_cap":{snapshot_cap}}}"#
        );
    }
    process::exit(0)
}

fn configure(id: NodeId, addresses: &[String], slower: u32) -> Result<NodeConfig, Error> {
    let own = addresses.get(id.get() as usize - 1).ok_or("this node has no address")?;
    let peers = (1..).filter_map(NodeId::new).zip(addresses.iter().cloned()).collect();
    let mut config = NodeConfig::new("bulk", id, "data", own.parse()?, peers);
    config.security = PeerSecurity::Plaintext;
    config.leader_priority = if id.get() == 1 { 2 } else { 1 };
    // Ten of the longest round trips, as the guide asks.
    config.election_timeout = Duration::from_secs(1) * slower;
    config.heartbeat_interval *= slower;
    config.request_timeout *= slower;
    config.snapshot_bytes_per_second_max /= u64::from(slower);
    Ok(config)
}

/// Starts a host with so many groups, or a single node for 0.
async fn start(
    config: NodeConfig,
    group_count: u64,
    state: Tally,
) -> Result<(Vec<RaftHandle<Tally>>, Option<Host>), Error> {
    if group_count == 0 {
        return Ok((vec![raft_grpc::start(config, state).await?.0], None));
    }
    let voters: Vec<NodeId> = config.peers.keys().copied().collect();
    let host = Host::start(config).await?;
    let mut groups = Vec::new();
    for group in (1..=group_count).map(GroupId) {
        groups
            .push(host.start_group_with(group, GroupConfig::found(voters.clone()), state).await?.0);
    }
    Ok((groups, Some(host)))
}

async fn carry_out(
    order: &str,
    id: NodeId,
    groups: &[RaftHandle<Tally>],
    timeout: Duration,
) -> Result<(), Error> {
    match order.split(' ').collect::<Vec<_>>()[..] {
        ["status"] => {}
        ["lead"] => {
            for group in groups {
                // The status shows whether it has worked.
                let _ = group.transfer_leadership(Some(id), timeout).await;
            }
        }
        ["snapshot"] => {
            for group in groups {
                group.snapshot(timeout).await?;
            }
        }
        ["write", bytes] => Load::new(groups).write(bytes.parse()?).await?,
        ["saturate", open_bytes] => Load::new(groups).saturate(open_bytes.parse()?),
        ["pace", bytes_per_second] => Load::new(groups).pace(bytes_per_second.parse()?),
        _ => return Err(format!("there is no order `{order}`").into()),
    }
    Ok(())
}
