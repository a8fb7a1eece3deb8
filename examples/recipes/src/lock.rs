use std::io::Read;

use bytes::Bytes;
use raft_grpc::{AppliedEntry, Capture, LogIndex, RestoreError, StateMachine, Term, Timestamp};
use serde::{Deserialize, Serialize};

use crate::versions::{decode, encode};

/// Each is answered with the `Option<Lease>` that holds after it.
#[derive(PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Takes the lock if it is free. A retry extends this holder's lease, or gets a new token if that
    /// has ended: so begin the work only after the answer. Each start of a process needs a new
    /// `holder`, or it would share the token with a paused predecessor.
    Acquire { holder: u64, millis: u64 },
    /// Extends the lease with this token, and never grants another. `None` means that it has ended.
    Renew { token: LogIndex, millis: u64 },
    /// Only lets time pass.
    Tick,
    /// A leader takes the lock from a holder that it believes dead.
    Revoke { token: LogIndex, decided_in: Term },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lease {
    pub holder: u64,
    /// The fencing token: greater than that of every earlier holder, unless a backup is restored
    /// twice, or after a newer one.
    pub token: LogIndex,
    pub until: Timestamp,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Lock {
    pub lease: Option<Lease>,
}

impl StateMachine for Lock {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        // Before every command, so that a late, lost or repeated tick does no harm.
        self.lease = self.lease.filter(|lease| lease.until > entry.timestamp);
        let end_after = |millis| Timestamp(entry.timestamp.0.saturating_add(millis));
        match decode(&entry.command).expect("`knows` has read it") {
            Command::Acquire { holder, millis } => {
                let (token, until) = (entry.position.index, end_after(millis));
                let lease = self.lease.get_or_insert(Lease { holder, token, until });
                if lease.holder == holder {
                    // A late copy of an earlier command must not shorten the lease.
                    lease.until = lease.until.max(until);
                }
            }
            Command::Renew { token, millis } => match &mut self.lease {
                Some(lease) if lease.token == token => {
                    lease.until = lease.until.max(end_after(millis));
                }
                // Not even this holder's later lease: its token would take old work past the fence.
                _ => return encode_answer(None),
            },
            // A deposed leader's command is forwarded, and so gets its successor's term.
            Command::Revoke { token, decided_in } if decided_in == entry.position.term => {
                self.lease = self.lease.filter(|lease| lease.token != token);
            }
            Command::Revoke { .. } | Command::Tick => {}
        }
        encode_answer(self.lease)
    }

    fn knows(command: &[u8]) -> bool {
        decode::<Command>(command).is_ok()
    }

    fn why_unknown(command: &[u8]) -> Option<String> {
        decode::<Command>(command).err().map(|error| error.to_string())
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

fn encode_answer(lease: Option<Lease>) -> Bytes {
    // The caller cannot decode an empty answer, and gets an error. A panic here would stop all nodes.
    encode(&lease).unwrap_or_default()
}
