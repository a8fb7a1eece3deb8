//! Writes of one size, spread evenly over the groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{ProposeError, RaftHandle};
use tokio::task::JoinSet;

use crate::state::Tally;

const COMMAND_BYTES: usize = 16 << 10;
const BURST_COMMANDS: usize = 128;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

pub struct Load {
    groups: Vec<RaftHandle<Tally>>,
    command: Bytes,
    sent: AtomicUsize,
}

impl Load {
    pub fn new(groups: &[RaftHandle<Tally>]) -> Arc<Self> {
        let command = vec![7; COMMAND_BYTES].into();
        Arc::new(Self { groups: groups.to_vec(), command, sent: AtomicUsize::new(0) })
    }

    /// Returns when so many bytes are applied.
    pub async fn write(self: Arc<Self>, bytes: usize) -> Result<(), ProposeError> {
        let mut left = bytes / COMMAND_BYTES;
        while left > 0 {
            let burst: JoinSet<_> =
                (0..left.min(BURST_COMMANDS)).map(|_| Arc::clone(&self).propose()).collect();
            left -= burst.len();
            for outcome in burst.join_all().await {
                outcome?;
            }
        }
        Ok(())
    }

    /// A closed loop: keeps so many bytes of writes open, until the process ends.
    pub fn saturate(self: Arc<Self>, open_bytes: usize) {
        for _ in 0..open_bytes / COMMAND_BYTES {
            let load = Arc::clone(&self);
            tokio::spawn(async move {
                loop {
                    // Only what is applied counts, whatever the answer.
                    let _ = Arc::clone(&load).propose().await;
                }
            });
        }
    }

    /// An open loop: writes at this rate whatever the answers, until the process ends.
    pub fn pace(self: Arc<Self>, bytes_per_second: u32) {
        let mut ticks =
            tokio::time::interval(Duration::from_secs(COMMAND_BYTES as u64) / bytes_per_second);
        tokio::spawn(async move {
            loop {
                ticks.tick().await;
                tokio::spawn(Arc::clone(&self).propose());
            }
        });
    }

    async fn propose(self: Arc<Self>) -> Result<(), ProposeError> {
        let group = &self.groups[self.sent.fetch_add(1, Ordering::Relaxed) % self.groups.len()];
        loop {
            match group.propose(self.command.clone()).await {
                Err(ProposeError::NotApplied(_)) => tokio::time::sleep(RETRY_PAUSE).await,
                outcome => return outcome.map(drop),
            }
        }
    }
}
