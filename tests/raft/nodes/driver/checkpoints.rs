//! When a node syncs a state machine on disk, and when it captures it.

use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, LogPosition, NodeConfig, RestoreError, StateMachine, SyncState,
};
use raft_testkit::{SimCluster, World};

#[derive(Clone, Default)]
struct Database {
    applied: LogPosition,
    falls_short: bool,
    calls: Arc<Mutex<Vec<&'static str>>>,
}

impl Database {
    fn record(&self, call: &'static str) {
        raft_env::sync::lock(&self.calls).push(call);
    }
}

impl StateMachine for Database {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        Bytes::new()
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        self.applied = applied;
        Ok(())
    }

    fn sync(&self) -> Option<SyncState> {
        let this = self.clone();
        Some(Box::new(move || {
            this.record("sync");
            Ok(if this.falls_short { LogPosition::ZERO } else { this.applied })
        }))
    }

    fn snapshot(&self) -> Capture {
        self.record("snapshot");
        vec![0].into()
    }

    fn restore(&self, _: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(self.clone())
    }
}

#[test]
fn log_beyond_threshold_is_synced_and_captured_only_if_that_falls_short() {
    for (falls_short, expected) in [(false, &["sync"][..]), (true, &["sync", "snapshot"])] {
        World::run(1, async |world| {
            let database = Database { falls_short, ..Database::default() };
            let calls = Arc::clone(&database.calls);
            let configure = |config: &mut NodeConfig| {
                config.snapshot_after_bytes = 1 << 10;
                config.snapshot_after_bytes_max = 128 << 20;
            };
            let cluster = SimCluster::start_with(&world, 1, move |_| database.clone(), configure);
            let leader = cluster.leader().await;
            cluster.propose(leader, vec![1; 2 << 10]).await.unwrap();
            world.sleep(Duration::from_secs(2)).await;
            assert!(cluster.status(leader).unwrap().raft.snapshot.is_some());
            assert_eq!(*calls.lock().unwrap(), expected);
        });
    }
}
