use std::{error::Error, io::Read, time::Duration};

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, CommandId, ExactlyOnce, IdRefusal, RaftHandle, RestoreError,
    StateMachine,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::versions::{decode, encode};

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Add {
    pub id: CommandId,
    pub step: u64,
}

/// The new count.
pub type Answer = Result<u64, IdRefusal>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Counter {
    pub count: u64,
    pub once: ExactlyOnce,
}

impl StateMachine for Counter {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let Add { id, step } = decode(&entry.command).expect("`knows` has read it");
        let answer = self.once.apply(id, entry.position.index, || {
            self.count = self.count.wrapping_add(step);
            encode_answer(Ok(self.count))
        });
        answer.unwrap_or_else(|refusal| encode_answer(Err(refusal)))
    }

    fn knows(command: &[u8]) -> bool {
        decode::<Add>(command).is_ok()
    }

    fn why_unknown(command: &[u8]) -> Option<String> {
        decode::<Add>(command).err().map(|error| error.to_string())
    }

    fn snapshot(&self) -> Capture {
        let copy = self.clone();
        Capture::new(move |to| to.write_all(&encode(&copy)?))
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        Ok(decode(&bytes)?)
    }
}

/// Without a version: a stored answer is state, so a command must get the same in every release.
pub fn encode_answer(answer: Answer) -> Bytes {
    // The caller cannot read `null`, and gets an error. A panic here would stop all nodes.
    serde_json::to_value(answer).unwrap_or_default().to_string().into()
}

/// Tries for ten seconds. After an error, the command may have counted: repeat the call with the
/// same command, at any node. A refusal means that no attempt of this call has counted.
pub async fn add(
    node: &RaftHandle<Counter>,
    command: Add,
) -> Result<Answer, Box<dyn Error + Send + Sync>> {
    let command = encode(&command)?;
    let deadline = Instant::now() + Duration::from_secs(10);
    let mut is_in_doubt = false;
    loop {
        match node.propose(command.clone()).await {
            Ok(applied) => {
                let answer: Answer = serde_json::from_slice(&applied.response)?;
                // A refusal speaks only of the last attempt, and the caller knows of no other.
                if is_in_doubt && let Err(refusal) = answer {
                    return Err(format!("it may have counted; last attempt: {refusal}").into());
                }
                return Ok(answer);
            }
            Err(error) if error.is_transient() && Instant::now() < deadline => {
                is_in_doubt |= !error.is_retry_safe();
                sleep(Duration::from_millis(100)).await;
            }
            // Even `NotApplied` speaks only of the last attempt.
            Err(error) => return Err(format!("it may have counted; last attempt: {error}").into()),
        }
    }
}
