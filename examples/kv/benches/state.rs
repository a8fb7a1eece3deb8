//! Compares a state on disk with one in memory: writes, and a restart.
//!
//! `cargo bench -p kv --bench state` fills one node with a gibibyte of values in each way; `-- 10` with
//! ten of them, and `-- 10 disk` only on disk. It prints the rate, the memory of the process, and how
//! long the node takes to answer a linearizable read after a restart.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, Consistency, LocalCluster, NodeId, RestoreError, StateMachine,
};
use store::Store;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const VALUE_BYTES: usize = 16 << 10;
const TOGETHER: u64 = 256;
const MINUTE: Duration = Duration::from_mins(1);

/// The puts of [`Store`], in memory.
#[derive(Default)]
struct MemoryStore(Arc<BTreeMap<Bytes, Bytes>>);

impl StateMachine for MemoryStore {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        // A copy, because the entry shares its memory with others.
        if let Some((key, Some(value))) = store::parse(&entry.command) {
            let value = Bytes::copy_from_slice(value);
            Arc::make_mut(&mut self.0).insert(Bytes::copy_from_slice(key), value);
        }
        Bytes::new()
    }

    fn knows(command: &[u8]) -> bool {
        matches!(store::parse(command), Some((_, Some(_))))
    }

    fn snapshot(&self) -> Capture {
        let values = Arc::clone(&self.0);
        Capture::new(move |to| {
            for part in values.iter().flat_map(|(key, value)| [key, value]) {
                to.write_all(&(part.len() as u32).to_be_bytes())?;
                to.write_all(part)?;
            }
            Ok(())
        })
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut values = BTreeMap::new();
        while let Some(key) = store::read_snapshot_field(snapshot)? {
            let value = store::read_snapshot_field(snapshot)?.ok_or("a key without a value")?;
            values.insert(key.into(), value.into());
        }
        Ok(Self(Arc::new(values)))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().collect();
    let gibibytes = words.iter().find_map(|word| word.parse().ok()).unwrap_or(1);
    let only = |kind: &str| words.iter().any(|word| word == kind);
    println!("{gibibytes} GiB in values of {VALUE_BYTES} bytes, one node");
    if !only("memory") {
        let open = |dir: &Path| Store::open(&dir.join("state.redb"));
        measure_writes_and_restart("disk", gibibytes, open).await?;
    }
    if !only("disk") {
        measure_writes_and_restart("memory", gibibytes, |_| Ok(MemoryStore::default())).await?;
    }
    Ok(())
}

async fn measure_writes_and_restart<S: StateMachine>(
    kind: &str,
    gibibytes: u64,
    open: impl Fn(&Path) -> Result<S, RestoreError>,
) -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let id = NodeId::new(1).ok_or("not zero")?;
    let mut machine = Some(open(dir.path()).map_err(|error| error.to_string())?);
    let first = |_| machine.take().expect("there is one node");
    let mut cluster = LocalCluster::start(dir.path().join("raft"), 1, first).await?;
    let node = cluster.leader(MINUTE).await.ok_or("nobody leads")?;
    let count = (gibibytes << 30) / VALUE_BYTES as u64;
    let value = |key: u64| {
        let mut value = [0; VALUE_BYTES];
        fastrand::Rng::with_seed(key).fill(&mut value);
        value
    };
    let begin = Instant::now();
    for first in (0..count).step_by(TOGETHER as usize) {
        let keys = first..count.min(first + TOGETHER);
        // In no order, as keys usually are.
        let key = |number: u64| format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let commands = keys.map(|number| store::put(&key(number), &value(number)).into());
        for outcome in node.propose_all(commands.collect::<Vec<Bytes>>()).await {
            outcome?;
        }
    }
    let rate = count as f64 / begin.elapsed().as_secs_f64();
    let memory = resident_mebibytes();
    drop(node);
    cluster.stop(id).await?;
    let begin = Instant::now();
    cluster.restart(id, open(dir.path()).map_err(|error| error.to_string())?).await?;
    let node = cluster.leader(MINUTE).await.ok_or("nobody leads")?;
    node.query(Consistency::Linearizable, |_| ()).await?;
    let restart = begin.elapsed().as_secs_f64();
    println!("{kind:<6}  {rate:>7.0} writes/s  {memory:>6} MiB  restart {restart:.1} s");
    drop(node);
    Ok(cluster.shutdown().await?)
}

/// The memory of this process, without pages of files; 0 where the system does not tell.
fn resident_mebibytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) >> 10
}
