//! For the upgrade test of `raft-testkit`; no part of the stable API. A comparison describes a
//! difference, or returns `None`.

mod names;

use bytes::Bytes;
use raft_core::NodeId;
use raft_state_machine::{CommandId, NodeRef, StateMachine as _};

pub use self::names::names_in;
use super::codec::{Codec, Data, FormatError, ReadBack, is_equal};
use super::digest::CborDigest;
use super::format::{self, AttemptOutcome, LoggedCommand, command_codec, state_codec};
use super::machine::Typed;
use super::parts::{Edits, find_missing};
use super::replicated::Replicated;
use crate::common::state_link::StateLink;

const UNTYPED: &str = "the recording is not of a typed state machine";

/// A new state machine that checks its responses and snapshots as in a test cluster.
pub fn machine<A: Replicated>() -> Typed<A> {
    let link = StateLink::new(NodeId::new(1).expect("it is not zero"), []);
    link.mark_as_test();
    let machine = Typed::<A>::default();
    machine.on_node_start(&NodeRef::new(&link));
    machine
}

/// The bytes of a call, checked as in a test cluster.
///
/// # Errors
/// If the command does not read back.
pub fn encode_call<A: Replicated>(
    id: CommandId,
    command: &A::Command,
) -> Result<Bytes, FormatError> {
    Ok(format::join_call(id, &format::encode_command::<A>(command, ReadBack::of::<A>(true))?))
}

/// The command that raises a new cluster to the version of this release, if that needs one.
pub fn raise_command<A: Replicated>() -> Option<Bytes> {
    (A::VERSION > 1).then(|| format::encode_raise(A::VERSION))
}

/// The version to which this command raises a cluster, if it is such a command.
pub fn raised_version<A: Replicated>(command: &[u8]) -> Option<u32> {
    match format::decode_logged::<A>(command) {
        Ok(LoggedCommand::Raise(version)) => Some(version),
        _ => None,
    }
}

/// Compares two states of this release.
pub fn state_difference<A: Replicated>(first: &A, second: &A) -> Option<String> {
    let codec = state_codec::<A>();
    // As a snapshot has it, because one of the two may come from a snapshot.
    let encode = |state: &A| {
        let stored = codec.write_state(Vec::new(), state, ReadBack::Equal);
        stored.map(|(cbor, _)| cbor).or_else(|_| codec.encode(Vec::new(), state))
    };
    let (left, right) = match (encode(first), encode(second)) {
        (Ok(left), Ok(right)) => (left, right),
        (Err(why), _) | (_, Err(why)) => return Some(why.to_string()),
    };
    // Beside a NaN, `is_equal` does not see which key has which value.
    if is_equal(first, second, &left)
        && CborDigest::of(&left).unordered == CborDigest::of(&right).unordered
    {
        return None;
    }
    let part = find_missing(&left, &right, Edits::default())
        .or_else(|| find_missing(&right, &left, Edits::default()));
    Some(format!("they differ in {}", part.as_deref().unwrap_or("an order or a skipped field")))
}

/// The response to a call.
///
/// # Errors
/// The reason why the call has none.
pub fn decode_response<A: Replicated>(response: &[u8]) -> Result<A::Response, String> {
    match format::decode_outcome::<A>(response) {
        AttemptOutcome::Response(response) => Ok(response),
        AttemptOutcome::Lost(why) | AttemptOutcome::Unreadable(why) => Err(why),
        AttemptOutcome::Refused(why) => Err(why.to_string()),
    }
}

/// Compares a recorded response with that of this release, which may have more fields.
pub fn response_difference<A: Replicated>(recorded: &[u8], new: &[u8]) -> Option<String> {
    if recorded.is_empty() && new.is_empty() {
        return None; // The command was no call.
    }
    let codec = state_codec::<A>();
    let values =
        [recorded, new].map(|it| format::split_response(it).filter(|it| codec.is_item(it)));
    match values {
        [Some(recorded), Some(new)] => {
            find_missing(recorded, new, codec.edits).map(|part| format!("it differs in {part}"))
        }
        _ => decode_response::<A>(new).err().or_else(|| Some(UNTYPED.into())),
    }
}

/// Compares a recorded command with the form in which this release writes it.
pub fn command_form_difference<A: Replicated>(recorded: &[u8]) -> Option<String> {
    let Some((_, command)) = format::split_call(recorded) else {
        return format::decode_logged::<A>(recorded).err().map(|error| error.to_string());
    };
    let codec = command_codec::<A>();
    let read = codec.read::<A::Command>(command);
    let difference = read.and_then(|value| form_difference(codec, &value, command));
    difference.unwrap_or_else(|error| Some(error.to_string()))
}

/// Compares a recorded snapshot with the form in which this release writes its state.
pub fn snapshot_form_difference<A: Replicated>(recorded: &[u8]) -> Option<String> {
    let Some(format::Contents { state, .. }) = format::split_snapshot(recorded) else {
        return Some(UNTYPED.into());
    };
    let codec = state_codec::<A>();
    let read = codec.read_state::<A>(state.cbor, &state.somes);
    let difference = read.and_then(|value| form_difference(codec, &value, state.cbor));
    difference.unwrap_or_else(|error| Some(error.to_string()))
}

/// `value` is what this release reads from `recorded`.
fn form_difference<T: Data>(
    codec: Codec,
    value: &T,
    recorded: &[u8],
) -> Result<Option<String>, FormatError> {
    let new = codec.encode(Vec::new(), value)?;
    let name = std::any::type_name::<T>();
    // The old release knows nothing of this release's edits.
    let added = find_missing(&new, recorded, Edits::default());
    let removed = || find_missing(recorded, &new, Edits::default());
    Ok(match added {
        Some(part) => Some(format!("`{name}` now has {part}, which the old release would drop")),
        None => removed()
            .map(|part| format!("`{name}` now lacks {part}, which the old release may need")),
    })
}
