//! The state machine of release 0.1.6. It must do with a log exactly what that release did, so
//! nothing here ever changes: not even an answer, whose length decides when an id is too old.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, CommandId, ExactlyOnce, IdRefusal, RestoreError, StateMachine,
};
use serde::{Deserialize, Serialize};

const TOO_OLD: &str = "the id is too old, and the vote may have counted; check the score";

#[derive(Deserialize)]
struct Vote {
    id: CommandId,
    player: String,
    score: u64,
}

type Answer = Result<(String, u64), String>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct OldLeaderboard {
    pub(super) scores: BTreeMap<String, u64>,
    once: ExactlyOnce,
}

impl StateMachine for OldLeaderboard {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        // The log may hold junk, which that release skipped.
        let Ok(Vote { id, player, score }) = serde_json::from_slice(&entry.command) else {
            return encode(&Err("this is no vote".into()));
        };
        let answer = self.once.apply(id, entry.position.index, || {
            let total = self.scores.entry(player.clone()).or_default();
            let Some(sum) = total.checked_add(score) else {
                return encode(&Err("the score would be too large".into()));
            };
            *total = sum;
            encode(&Ok((player, sum)))
        });
        match answer {
            Ok(answer) => answer,
            Err(IdRefusal::TooOld) => encode(&Err(TOO_OLD.into())),
            Err(refusal) => encode(&Err(refusal.to_string())),
        }
    }

    fn snapshot(&self) -> Capture {
        let copy = self.clone();
        Capture::new(move |to| Ok(serde_json::to_writer(to, &copy)?))
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(serde_json::from_reader(snapshot)?)
    }
}

fn encode(answer: &Answer) -> Bytes {
    serde_json::json!(answer).to_string().into()
}
