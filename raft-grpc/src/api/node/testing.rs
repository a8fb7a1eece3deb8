//! Nodes for the tests inside this crate.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_state_machine::{AppliedEntry, Capture, RestoreError};
use raft_wal::sim::SimDisk;
use raft_wal::{Disk, DiskFile};

use super::*;

/// A state machine that counts its commands.
pub(crate) struct Count(pub(crate) u64);

impl StateMachine for Count {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.0 += 1;
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        self.0.to_be_bytes().to_vec().into()
    }

    fn restore(&self, snapshot: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        Ok(Self(u64::from_be_bytes(bytes)))
    }
}

/// Starts node 1 of the cluster `test` on a simulated disk and any free port.
pub(crate) async fn start_on_disk(
    disk: &SimDisk,
    peers: BTreeMap<NodeId, String>,
) -> (RaftHandle<Count>, NodeTask) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
    start_member(1, listener, Arc::new(disk.for_this_boot()), peers).await
}

pub(crate) async fn start_member(
    id: u64,
    listener: TcpListener,
    disk: Arc<dyn Disk>,
    peers: BTreeMap<NodeId, String>,
) -> (RaftHandle<Count>, NodeTask) {
    let id = NodeId::new(id).expect("not zero");
    let listen = listener.local_addr().expect("it is bound");
    let io = NodeIo::from_tcp_listener(listener).disk(disk);
    super::start_with(io, config(id, listen, peers), Count(0)).await.expect("it starts")
}

pub(crate) fn config(
    id: NodeId,
    listen: SocketAddr,
    peers: BTreeMap<NodeId, String>,
) -> NodeConfig {
    let mut config = NodeConfig::new("test", id, "simulated", listen, peers);
    config.election_timeout = Duration::from_millis(40);
    config.heartbeat_interval = Duration::from_millis(10);
    config.segment_bytes = 64 << 10;
    config.shutdown_grace = Duration::from_millis(100);
    config
}

/// A disk whose syncs never return after `hang` is called.
#[derive(Clone)]
pub(crate) struct HangingDisk {
    disk: SimDisk,
    hangs: Arc<AtomicBool>,
}

impl HangingDisk {
    pub(crate) fn new() -> Self {
        Self { disk: SimDisk::new(1).for_this_boot(), hangs: Arc::default() }
    }

    pub(crate) fn hang(&self) {
        self.hangs.store(true, Ordering::SeqCst);
    }

    fn wrap_file(&self, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(HangingFile { file, hangs: Arc::clone(&self.hangs) })
    }
}

struct HangingFile {
    file: Box<dyn DiskFile>,
    hangs: Arc<AtomicBool>,
}

impl Disk for HangingDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.create(name).map(|file| self.wrap_file(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(name).map(|file| self.wrap_file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.disk.sync_directory()
    }

    fn random(&self) -> io::Result<u64> {
        self.disk.random()
    }
}

impl DiskFile for HangingFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.file.write_at(bytes, offset)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.file.allocate(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        while self.hangs.load(Ordering::SeqCst) {
            std::thread::park();
        }
        self.file.sync()
    }
}

/// Runs `work` in its own runtime, and ends the runtime afterwards. Fails if that takes too long.
pub(crate) fn run_in_own_runtime<T: Send + 'static, F: Future<Output = T>>(
    work: impl FnOnce() -> F + Send + 'static,
) -> T {
    let (done, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let outcome = runtime.block_on(work());
        drop(runtime);
        done.send(outcome)
    });
    ended.recv_timeout(Duration::from_mins(1)).expect("it ends")
}
