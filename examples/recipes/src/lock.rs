use std::time::Duration;

use raft_grpc::typed::{Context, Replicated};
use raft_grpc::{LogIndex, Term, Timestamp};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Takes the lock if it is free. A retry extends this holder's lease, or gets a new token if that
    /// has ended: so begin the work only after the answer. Each start of a process needs a new
    /// `holder`, or it would share the token with a paused predecessor.
    Acquire { holder: u64, millis: u64 },
    /// Extends the lease with this token, and never grants another. `None` means that it has ended.
    Renew { token: LogIndex, millis: u64 },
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

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Lock {
    pub lease: Option<Lease>,
}

impl Replicated for Lock {
    type Command = Command;
    /// The lease that holds after the command.
    type Response = Option<Lease>;

    fn apply(&mut self, command: Command, context: Context) -> Option<Lease> {
        let end_after = |millis| context.after(Duration::from_millis(millis));
        match command {
            Command::Acquire { holder, millis } => {
                let (token, until) = (context.position.index, end_after(millis));
                let lease = self.lease.get_or_insert(Lease { holder, token, until });
                if lease.holder == holder {
                    // A late copy of an earlier command must not shorten the lease.
                    lease.until = lease.until.max(until);
                }
            }
            Command::Renew { token, millis } => {
                // Not even this holder's later lease: its token would take old work past the fence.
                let lease = self.lease.as_mut().filter(|lease| lease.token == token)?;
                lease.until = lease.until.max(end_after(millis));
            }
            // A deposed leader's command is forwarded, and so gets its successor's term.
            Command::Revoke { token, decided_in } if decided_in == context.position.term => {
                self.lease = self.lease.filter(|lease| lease.token != token);
            }
            Command::Revoke { .. } => {}
        }
        self.lease
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        self.lease.map(|lease| lease.until)
    }

    fn on_deadline(&mut self, _: Context) {
        self.lease = None;
    }
}
