//! Compares the history with a replay of the committed log on one state machine without failures.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{Entry, LogIndex, LogPosition, Payload};

use crate::history::{End, Freshness, History, Record, Request};
use crate::machine::{StateMachine, Words, Workload};
use crate::reference::apply_entry;

impl History {
    /// Replays all committed entries on a fresh machine and compares every answer with it. Every
    /// acknowledged write must be there, none may count twice, no operation may take effect before
    /// it began, and no read may be stale.
    pub(crate) fn check_against_replay<W: Workload>(&mut self, workload: &W, committed: &[Entry]) {
        let mut machine = workload.machine();
        let mut decided = vec![None; self.operations.len()];
        let mut answered = self.operations_by_log_index();
        let first = answered.remove(&LogIndex(0));
        self.check_answers(workload, &machine, first, (LogPosition::ZERO, None));
        for entry in committed {
            let response = apply_entry(&mut machine, entry);
            if let (Payload::Command(command), Some(response)) = (&entry.payload, &response) {
                let proposed = self.proposed.get(&entry.position());
                let operation = *proposed.unwrap_or_else(|| panic!("nobody proposed {entry}"));
                self.check_entry(workload, operation, entry.index, command);
                if workload.decides(command, response) {
                    let before = decided[operation].replace((entry.index, response.clone()));
                    if let Some((first, _)) = before {
                        let what = self.operations[operation].describe(workload);
                        panic!("counted at {first}, and again at {}: {what}", entry.index);
                    }
                }
            }
            let answered = answered.remove(&entry.index);
            let chosen = (entry.position(), response.as_ref());
            self.check_answers(workload, &machine, answered, chosen);
        }
        if let Some((index, _)) = answered.pop_first() {
            panic!("somebody was told of {index}, which is not committed");
        }
        for (record, decided) in self.operations.iter_mut().zip(decided) {
            record.decided = decided;
            if let Err(why) = record.check_real_time_order() {
                panic!("{why}: {}", record.describe(workload));
            }
        }
        if let Err(why) = workload.check(self) {
            panic!("Workload::check objects: {why}");
        }
    }

    /// The operations that were answered as of each index.
    fn operations_by_log_index(&self) -> BTreeMap<LogIndex, Vec<usize>> {
        let mut answered: BTreeMap<LogIndex, Vec<usize>> = BTreeMap::new();
        for (number, record) in self.operations.iter().enumerate() {
            if let End::Answered { position, .. } = record.end {
                answered.entry(position.index).or_default().push(number);
            }
        }
        answered
    }

    /// An entry carries the command of its operation, and the client was not told that it is in no
    /// log.
    fn check_entry(
        &self,
        workload: &impl Workload,
        operation: usize,
        index: LogIndex,
        committed: &Bytes,
    ) {
        let record = &self.operations[operation];
        let Request::Write { command, .. } = &record.request else {
            panic!("a read is in the log at {index}: {}", record.describe(workload));
        };
        if command != committed {
            let committed = workload.describe(Words::Command(committed));
            panic!(
                "the log has another command at {index}, {committed}: {}",
                record.describe(workload)
            );
        }
        let refused = matches!(record.end, End::Refused { .. });
        assert!(!refused, "refused, and committed at {index}: {}", record.describe(workload));
    }

    /// Checks the answers as of this entry, for which the replayed machine has just given this
    /// response.
    fn check_answers(
        &self,
        workload: &impl Workload,
        machine: &impl StateMachine,
        operations: Option<Vec<usize>>,
        (chosen, applied): (LogPosition, Option<&Bytes>),
    ) {
        for operation in operations.unwrap_or_default() {
            let record = &self.operations[operation];
            let told = || record.describe(workload);
            let End::Answered { position, response, .. } = &record.end else { continue };
            if *position != chosen {
                panic!(
                    "an answer as of {position}, but it is {chosen} that is committed: {}",
                    told()
                );
            }
            let differs = |what: &str, expected: Option<Words<'_>>| {
                let expected = expected
                    .map_or_else(|| "nothing".to_owned(), |expected| workload.describe(expected));
                panic!(
                    "a {what} was answered otherwise than in the replay: {}\n  \
                     the replay answers: {expected}\nThe replay is one machine that applied the \
                     committed log once, in order, after the run.",
                    told()
                );
            };
            match &record.request {
                Request::Write { .. } => {
                    if self.proposed.get(&chosen) != Some(&operation) {
                        panic!("a write was answered with the entry of another: {}", told());
                    }
                    if Some(response) != applied {
                        differs("write", applied.map(Words::Response));
                    }
                }
                Request::Read { query, .. } => {
                    let expected = machine.query(query);
                    if *response != expected {
                        differs("read", Some(Words::Answer(&expected)));
                    }
                }
            }
        }
    }
}

impl Request {
    /// `write "add 3"`, `read, linearizable, "total"`.
    pub(crate) fn describe(&self, workload: &impl Workload) -> String {
        match self {
            Self::Write { command, .. } => {
                format!("write {}", workload.describe(Words::Command(command)))
            }
            Self::Read { query, how } => {
                format!("read, {how}, {}", workload.describe(Words::Query(query)))
            }
        }
    }

    /// Wraps the answer to this request for [`Workload::describe`].
    pub(crate) fn wrap_response<'a>(&self, response: &'a Bytes) -> Words<'a> {
        match self {
            Self::Write { .. } => Words::Response(response),
            Self::Read { .. } => Words::Answer(response),
        }
    }
}

impl Record {
    /// The request and its outcome, on separate lines.
    fn describe(&self, workload: &impl Workload) -> String {
        let Self { client, number, request, .. } = self;
        let end = match &self.end {
            End::Open => "was told nothing".to_owned(),
            End::Refused { .. } => "was told that it did not happen".to_owned(),
            End::Answered { position, response, .. } => {
                let response = workload.describe(request.wrap_response(response));
                format!("was told {response} as of {position}")
            }
        };
        let called = self.called;
        let asked = request.describe(workload);
        format!("c{client}#{number}\n  in event {called} it asked: {asked}\n  it {end}")
    }

    /// No operation takes effect before it began, and no answer is staler than allowed.
    fn check_real_time_order(&self) -> Result<(), String> {
        let decided = self.decided.as_ref().map(|(index, _)| *index);
        if let Some(index) = decided
            && index <= self.told
        {
            let told = self.told;
            return Err(format!(
                "counted at {index}, before it was asked, when somebody had been told of {told}"
            ));
        }
        let End::Answered { position: LogPosition { index, .. }, .. } = self.end else {
            return Ok(());
        };
        let least = match self.request {
            Request::Write { .. } => match decided {
                Some(index) => index,
                None => return Err("acknowledged, and never decided".to_owned()),
            },
            Request::Read { how, .. } => match how {
                Freshness::Linearizable | Freshness::Lease => self.told,
                Freshness::AtLeast(least) => least,
                Freshness::Stale => LogIndex(0),
            },
        };
        if index < least {
            return Err(format!("a stale answer: it is as of {index}, not {least}"));
        }
        Ok(())
    }
}
