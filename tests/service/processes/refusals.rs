//! Cases in which a node must not start, and connections that it must refuse.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use service_tests::Result;
use service_tests::client::Client;
use service_tests::cluster::Cluster;
use service_tests::polling::{Polling, TEST_TIMEOUT};
use service_tests::votes::{Outcome, Vote};

/// More than the usual variation of a node's memory, and less than a hundredth of one such message.
const FLOOD_MEMORY_MAX: u64 = 12 << 20;
const REFUSED_FOR_SAFETY: i32 = 3;

/// A second node on a running node's directory is refused, and so is another node's identity.
pub(crate) async fn data_directory_rejects_second_node(
    cluster: &mut Cluster,
    keep: &Path,
) -> Result<()> {
    let log = keep.join("second.log");
    let ended = cluster.run_node(1, cluster.directory_of(1), &log).await?;
    expect_refusal(ended, &log, &["in use"])?;

    cluster.kill(2).await?;
    let log = keep.join("foreign.log");
    let ended = cluster.run_node(1, cluster.directory_of(2), &log).await?;
    expect_refusal(ended, &log, &["belongs to n2", "not to n1"])?;

    add_score(cluster, "still-there").await
}

/// A node whose durable entries are damaged keeps its vote and gets the entries back from the
/// others. A node whose vote may be lost reports that and does not start.
pub(crate) async fn damaged_log_is_repaired_but_lost_hard_state_is_fatal(
    cluster: &mut Cluster,
    keep: &Path,
) -> Result<()> {
    for number in 0..50 {
        add_score(cluster, &format!("player-{number}")).await?;
    }
    read_at(cluster, 3).await?;
    cluster.kill(3).await?;
    // This place is after both copies of the header, in entries that were synced long ago.
    corrupt_bytes(&first_segment(&cluster.directory_of(3))?, 2 * 4096 + 700, 1)?;
    cluster.restart(3)?;
    cluster.wait_for_log(3, "the log was damaged").await?;
    read_at(cluster, 3).await?;
    let client = Client::new();
    let rows = client.get(cluster.address_of(3), "/player_rankings?limit=1000").await?;
    if rows.as_array().map(Vec::len) != Some(50) {
        return Err(format!("fifty players have a vote each, but node 3 has {rows}").into());
    }
    wait_until_repaired(cluster, 3).await?;

    cluster.kill(3).await?;
    // Without a valid copy of its header, a segment is unreadable, and this one holds the vote.
    corrupt_bytes(&first_segment(&cluster.directory_of(3))?, 0, 2 * 4096)?;
    let log = keep.join("damaged.log");
    let ended = cluster.run_node(3, cluster.directory_of(3), &log).await?;
    expect_refusal(ended, &log, &["segment-", "last vote may be lost"])?;
    add_score(cluster, "the-others-go-on").await
}

/// Changes `count` bytes of a file, from `place` on.
fn corrupt_bytes(file: &Path, place: usize, count: usize) -> Result<()> {
    let mut bytes = std::fs::read(file)?;
    bytes[place..place + count].iter_mut().for_each(|byte| *byte ^= 0x40);
    Ok(std::fs::write(file, &bytes)?)
}

/// The Raft port refuses garbage and a node of another cluster, with a line in the log. The cluster
/// continues.
pub(crate) async fn raft_port_rejects_garbage_and_foreign_nodes(
    cluster: &mut Cluster,
    keep: &Path,
) -> Result<()> {
    add_score(cluster, "before").await?;
    for garbage in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 5000], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0"]
    {
        let mut stream = TcpStream::connect(cluster.raft_address_of(1))?;
        stream.set_write_timeout(Some(Duration::from_secs(5)))?;
        // The node may close the connection before it has read everything.
        let _ = stream.write_all(garbage);
    }
    let stranger =
        cluster.start_foreign_node(2, &keep.join("stranger-data"), &keep.join("stranger.log"))?;
    cluster.wait_for_log(1, "belongs to the cluster \"strangers\"").await?;
    drop(stranger);
    add_score(cluster, "after").await
}

/// Thousands of connections send garbage or announce messages of 2 GiB. A node must not keep memory
/// for them.
pub(crate) async fn garbage_connection_flood_keeps_memory_bounded(
    cluster: &mut Cluster,
    _keep: &Path,
) -> Result<()> {
    add_score(cluster, "before").await?;
    let address = cluster.raft_address_of(1);
    let flood = async |times: usize| {
        let flood = move || {
            for _ in 0..times {
                for nonsense in
                    [&oversized_grpc_call()[..], &[0xff; 5000], b"GET / HTTP/1.1\r\n\r\n"]
                {
                    let mut stream = TcpStream::connect(address)?;
                    stream.set_write_timeout(Some(Duration::from_secs(5)))?;
                    stream.set_read_timeout(Some(TEST_TIMEOUT))?;
                    // The node may close the connection before it has read everything or this side
                    // has.
                    let _ = stream.write_all(nonsense);
                    let _ = stream.shutdown(std::net::Shutdown::Write);
                    let _ = std::io::copy(&mut stream, &mut std::io::sink());
                }
            }
            Ok::<_, std::io::Error>(())
        };
        tokio::task::spawn_blocking(flood).await?
    };
    // The first flood makes the node allocate what it needs for any connections.
    flood(100).await?;
    let before = cluster.memory_of(1)?;
    flood(1000).await?;
    let grown = cluster.memory_of(1)?.saturating_sub(before);
    if grown > FLOOD_MEMORY_MAX {
        return Err(format!("3000 strangers have cost {grown} bytes").into());
    }
    add_score(cluster, "after").await
}

/// A gRPC call on its own connection (RFC 9113, RFC 7541) that announces a message of 2 GiB.
fn oversized_grpc_call() -> Vec<u8> {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        let length = u32::try_from(payload.len()).expect("a few bytes").to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let text =
        |text: &str| [&[u8::try_from(text.len()).expect("a short text")], text.as_bytes()].concat();
    let headers = [
        vec![0x83, 0x86, 0x04], // POST, http, and as the path:
        text("/raft.v1.Raft/Peer"),
        vec![0x01], // The authority:
        text("node"),
        vec![0x0f, 0x10], // The content type:
        text("application/grpc"),
        vec![0x00],
        text("te"),
        text("trailers"),
    ];
    let message = [&[0][..], &0x7fff_ffff_u32.to_be_bytes(), &[0; 1000]].concat();
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(4, 0, 0, &[]),
        frame(1, 4, 1, &headers.concat()),
        frame(0, 0, 1, &message),
    ]
    .concat()
}

/// Reads at a node, which must first catch up with all acknowledged writes.
async fn read_at(cluster: &Cluster, id: usize) -> Result<()> {
    let client = Client::new();
    let polling = Polling::start();
    while let Err(error) = client.get(cluster.address_of(id), "/top_n_scores?n=1").await {
        polling.sleep_or_fail(format!("node {id} cannot be read: {error}")).await?;
    }
    Ok(())
}

/// Waits until a repaired node reports that it has its entries back. It may have lost more than was
/// committed.
async fn wait_until_repaired(cluster: &Cluster, id: usize) -> Result<()> {
    let client = Client::new();
    let polling = Polling::start();
    loop {
        let state = client.get(cluster.address_of(id), "/v1/cluster").await?;
        if state["log"]["limping"] == false {
            return Ok(());
        }
        polling.sleep_or_fail(format!("it was filled up, and still limps: {state}")).await?;
    }
}

async fn add_score(cluster: &Cluster, player: &str) -> Result<()> {
    let vote = Vote { player: player.to_owned(), score: 1, key: Some(format!("key-{player}")) };
    match Client::new().add_score(cluster.balancer_address(), &vote).await? {
        Outcome::Acknowledged => Ok(()),
        other => Err(format!("{vote:?}: {other:?}").into()),
    }
}

fn expect_refusal(exit_code: Option<i32>, log: &Path, words: &[&str]) -> Result<()> {
    let said = std::fs::read_to_string(log)?;
    if exit_code != Some(REFUSED_FOR_SAFETY) {
        return Err(format!("exit code {exit_code:?}, and it said: {said}").into());
    }
    match words.iter().find(|word| !said.contains(**word)) {
        Some(word) => Err(format!("it does not say {word:?}, but: {said}").into()),
        None => Ok(()),
    }
}

fn first_segment(directory: &Path) -> Result<PathBuf> {
    let mut segments = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.starts_with("segment-") && !name.ends_with(".broken") {
            segments.push(path);
        }
    }
    segments.into_iter().min().ok_or_else(|| "the node has no segment".into())
}
