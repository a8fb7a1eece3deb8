//! The entry point for fuzzing: takes arbitrary bytes for a command, a response or a snapshot.
//! The bytes come from a fuzzer (`tests/fuzz/targets/typed.rs`) or from the property tests below.
//!
//! Nothing may panic. A command that is known must apply, and what is read must be written again
//! with all its parts.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogIndex, LogPosition, Term, Timestamp};
use raft_state_machine::{AppliedEntry, CommandId, StateMachine};
use serde::{Deserialize, Serialize};

use super::codec::ReadBack;
use super::format::{
    Contents, decode_outcome, encode_snapshot, join_call, split_snapshot, state_codec,
};
use super::parts::{Edits, find_missing};
use super::{Context, Replicated, Typed};

/// A value with each shape that serde has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum AnyShape {
    #[default]
    Unit,
    Flag(bool),
    Unsigned(u128),
    Signed(i128),
    Float(f64, f32),
    Text(String, char),
    Maybe(Option<Option<Box<AnyShape>>>),
    List(Vec<AnyShape>),
    Set(BTreeSet<u8>),
    Map(BTreeMap<(i8, String), AnyShape>),
    Tagged(Box<Tagged>),
    Untagged(Untagged),
    Record {
        first: Box<AnyShape>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        second: Option<u8>,
        #[serde(skip)]
        skipped: u8,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t")]
pub(super) enum Tagged {
    Inner {
        value: AnyShape,
    },
    Flat {
        #[serde(flatten)]
        rest: BTreeMap<String, AnyShape>,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Untagged {
    First(u8),
    /// It reads back as the first, if it is small.
    Second(u16),
}

impl Replicated for AnyShape {
    type Command = Self;
    type Response = Self;

    fn apply(&mut self, command: Self, _: Context) -> Self {
        std::mem::replace(self, command)
    }
}

/// Tests one input, as it is and behind the head of each kind.
///
/// # Panics
/// If what comes of it is not as it must be.
pub fn bytes(input: &[u8]) {
    check_command(input);
    check_command(&join_call(CommandId::new(LogIndex(0), 1), input));
    decode_outcome::<AnyShape>(input);
    check_snapshot(input);
    for state in [AnyShape::Unit, AnyShape::Maybe(Some(None))] {
        let whole = encode_snapshot(&Contents::new(state), ReadBack::Equal).expect("it reads back");
        let cbor = split_snapshot(&whole).expect("it is a snapshot").state.cbor;
        check_snapshot(&[&whole[..whole.len() - cbor.len()], input].concat());
    }
}

fn check_command(command: &[u8]) {
    if Typed::<AnyShape>::knows(command) {
        let position = LogPosition::new(Term(1), LogIndex(1));
        let entry = AppliedEntry::new(position, Timestamp(0), command.to_vec().into());
        Typed::<AnyShape>::default().apply(&entry);
    }
}

fn check_snapshot(snapshot: &[u8]) {
    let Ok(restored) = Typed::<AnyShape>::default().restore(&mut &*snapshot) else { return };
    let stored = split_snapshot(snapshot).expect("it was restored").state.cbor;
    let kept = state_codec::<AnyShape>().encode(Vec::new(), &*restored).expect("it was no deeper");
    assert_eq!(find_missing(stored, &kept, Edits::default()), None);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::typed::codec::tests::any_value;

    proptest! {
        #[test]
        fn random_bytes_cause_no_panic(input in prop::collection::vec(any::<u8>(), 0..60)) {
            bytes(&input);
        }

        #[test]
        fn damaged_value_is_refused_or_read_whole(
            value in any_value(),
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
        ) {
            let mut input = state_codec::<AnyShape>().encode(Vec::new(), &value).unwrap();
            for (place, byte) in damage {
                *place.get_mut(&mut input) = byte;
            }
            bytes(&input);
        }
    }
}
