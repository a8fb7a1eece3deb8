//! A sample workload: clients that read and write a few registers.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{LogPosition, Timestamp};

use crate::machine::{Operation, RestoreError, StateMachine, Words, Workload, digest_of};

/// The number of registers.
const REGISTERS: u64 = 4;

/// Clients that write to registers and read them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Registers;

/// The registers, and for each client its last command and the answer to it, so that the machine
/// recognizes a repetition (dissertation §6.3).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegisterMachine {
    values: BTreeMap<u64, u64>,
    sessions: BTreeMap<u64, (u64, u64)>,
}

/// The first byte of a response.
const NEW: u8 = 0;
const KNOWN: u8 = 1;
const TOO_OLD: u8 = 2;

fn decode_words(bytes: &[u8]) -> impl Iterator<Item = u64> + '_ {
    let (words, _rest) = bytes.as_chunks();
    words.iter().map(|word| u64::from_le_bytes(*word))
}

fn encode_words(words: impl IntoIterator<Item = u64>) -> Vec<u8> {
    words.into_iter().flat_map(u64::to_le_bytes).collect()
}

impl StateMachine for RegisterMachine {
    /// Answers with the previous value.
    fn apply(&mut self, _position: LogPosition, _timestamp: Timestamp, command: &Bytes) -> Bytes {
        let mut words = decode_words(command);
        let mut next = || words.next().expect("a command of ours has four words");
        let (client, number, register, value) = (next(), next(), next(), next());
        let (kind, before) = match self.sessions.get(&client) {
            Some(&(last, _)) if number < last => (TOO_OLD, 0),
            Some(&(last, before)) if number == last => (KNOWN, before),
            Some(_) | None => {
                let before = self.values.insert(register, value).unwrap_or_default();
                self.sessions.insert(client, (number, before));
                (NEW, before)
            }
        };
        let mut response = vec![kind];
        response.extend(before.to_le_bytes());
        response.into()
    }

    fn query(&self, query: &Bytes) -> Bytes {
        let register = decode_words(query).next().unwrap_or_default();
        let value = self.values.get(&register).copied();
        Bytes::from(encode_words([value.unwrap_or_default()]))
    }

    fn snapshot(&self) -> Bytes {
        let Self { values, sessions } = self;
        let mut all = vec![values.len() as u64];
        all.extend(values.iter().flat_map(|(&register, &value)| [register, value]));
        let sessions = sessions.iter();
        all.extend(sessions.flat_map(|(&client, &(last, before))| [client, last, before]));
        encode_words(all).into()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let words: Vec<u64> = decode_words(snapshot).collect();
        let (count, rest) = words.split_first().ok_or("it is empty")?;
        let values =
            rest.get(..usize::try_from(count.saturating_mul(2))?).ok_or("it is too short")?;
        let sessions = &rest[values.len()..];
        self.values = values.as_chunks().0.iter().map(|&[key, value]| (key, value)).collect();
        let session = |&[client, last, before]: &[u64; 3]| (client, (last, before));
        self.sessions = sessions.as_chunks().0.iter().map(session).collect();
        Ok(())
    }

    /// Hashes the fields, not the snapshot, so that it detects a field that a snapshot omits.
    fn digest(&self) -> u128 {
        let Self { values, sessions } = self;
        digest_of(&(values, sessions))
    }
}

impl Workload for Registers {
    type Machine = RegisterMachine;

    fn machine(&self) -> RegisterMachine {
        RegisterMachine::default()
    }

    fn next(&self, client: u64, number: u64, random: &mut fastrand::Rng) -> Operation {
        let (register, value) = (random.u64(..REGISTERS), random.u64(..));
        if random.u8(..3) == 0 {
            return Operation::Query(encode_words([register]).into());
        }
        let mut command = encode_words([client, number, register, value]);
        command.resize(command.len() + random.usize(..70), 0);
        Operation::Write { command: command.into(), repeatable: random.u8(..4) > 0 }
    }

    fn decides(&self, _command: &Bytes, response: &Bytes) -> bool {
        response.first() == Some(&NEW)
    }

    fn describe(&self, words: Words<'_>) -> String {
        let mut numbers = self::decode_words(words.bytes().get(1..).unwrap_or_default());
        match words {
            Words::Command(command) => {
                let of: Vec<u64> = self::decode_words(command).take(4).collect();
                match of.as_slice() {
                    [client, number, register, value] => {
                        format!("r{register} := {value:x} ({client}-{number})")
                    }
                    _ => format!("\"{}\"", command.escape_ascii()),
                }
            }
            Words::Response(response) => match (response.first(), numbers.next()) {
                (Some(&NEW), Some(before)) => format!("was {before:x}"),
                (Some(&KNOWN), Some(before)) => format!("was {before:x}, known"),
                _ => "too old".to_owned(),
            },
            Words::Query(query) => {
                format!("r{}", self::decode_words(query).next().unwrap_or_default())
            }
            Words::Answer(answer) => {
                format!("{:x}", self::decode_words(answer).next().unwrap_or_default())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Term};

    use super::*;

    #[test]
    fn duplicate_command_is_detected_after_restore() {
        let mut machine = RegisterMachine::default();
        let apply = |machine: &mut RegisterMachine, words: [u64; 4]| {
            let at = LogPosition::new(Term(1), LogIndex(1));
            machine.apply(at, Timestamp(0), &encode_words(words).into())[0]
        };
        assert_eq!(apply(&mut machine, [7, 1, 0, 5]), NEW);
        assert_eq!(apply(&mut machine, [8, 1, 0, 6]), NEW);
        assert_eq!(apply(&mut machine, [7, 2, 3, 9]), NEW);
        let mut other = RegisterMachine::default();
        other.restore(&machine.snapshot()).unwrap();
        assert_eq!(other, machine);
        assert_eq!(apply(&mut other, [7, 2, 3, 9]), KNOWN);
        assert_eq!(apply(&mut other, [7, 1, 0, 5]), TOO_OLD);
        assert_eq!(other, machine);
    }
}
