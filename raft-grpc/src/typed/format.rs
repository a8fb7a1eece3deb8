//! The bytes of commands, responses and snapshots. They are a promise: `FORMAT.md` describes
//! them, and `tests/raft/nodes/typed/format.rs` pins them.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft_core::{LogIndex, NodeId};
use raft_state_machine::{CommandId, IdRefusal, RESPONSE_BYTES_MAX};

use super::codec::{Codec, FormatError, ReadBack, Somes};
use super::digest::CborDigest;
use super::notice::Notice;
use super::parts::Edits;
use super::replicated::Replicated;
use super::responses::Responses;
use crate::common::state_link::REPORT_HEAD;

/// The first byte of a command or a snapshot. Neither JSON nor the guide's recipes begin so.
const FORMAT_1: u8 = 0xf1;

/// The same for what has a version of the state machine. Nothing has it before that version rises.
const FORMAT_2: u8 = 0xf2;

/// The same for a snapshot whose state reads back only with its [`Somes`].
const FORMAT_3: u8 = 0xf3;

// The second byte.
const CALL: u8 = 0;
const MARK: u8 = 1;
const REPORT: u8 = 2;
const SNAPSHOT: u8 = 3;
const RAISE: u8 = 4;

const _: () = assert!(matches!(REPORT_HEAD, [FORMAT_1, REPORT]));

/// The bytes of a call before its CBOR.
pub(super) const CALL_HEAD_BYTES: usize = 18;

// The first byte of a response.
const VALUE: u8 = 0;
const LOST: u8 = 1;
const TOO_OLD: u8 = 2;
const AHEAD_OF_LOG: u8 = 3;

/// A state may be deeper than a command, because it holds what commands have brought.
const COMMAND_DEPTH_MAX: usize = 64;
const STATE_DEPTH_MAX: usize = 120;

/// Enough for most commands and responses, so that their buffers need not grow.
const SHORT_BYTES: usize = 128;

pub(super) const fn command_codec<A: Replicated>() -> Codec {
    Codec { depth_max: COMMAND_DEPTH_MAX, ..state_codec::<A>() }
}

/// Also that of responses.
pub(super) const fn state_codec<A: Replicated>() -> Codec {
    let edits = Edits { renamed: A::RENAMED, removed: A::REMOVED, converted: A::CONVERTED };
    Codec { depth_max: STATE_DEPTH_MAX, edits }
}

/// A command of the log.
pub(super) enum LoggedCommand<C> {
    Call(CommandId, C),
    /// Begins a comparison: each node takes the digest of its state at this entry.
    Mark,
    Report(DigestReport),
    Notice(NodeId, Notice),
    /// Raises the cluster's version, unless it is there already.
    Raise(u32),
}

/// The digest that one node has taken at a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DigestReport {
    pub(super) mark: LogIndex,
    pub(super) node: NodeId,
    pub(super) digest: CborDigest,
    /// The time that the node asks for until the next mark.
    pub(super) pause: Duration,
}

pub(super) const MARK_COMMAND: Bytes = Bytes::from_static(&[FORMAT_1, MARK]);

/// A call without an id, which no release reads.
pub(super) const UNREADABLE_COMMAND: &[u8] = &[FORMAT_1, CALL];

impl DigestReport {
    const BYTES: usize = 40;

    pub(super) fn encode(&self) -> Bytes {
        let Self { mark, node, digest, pause } = *self;
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        let mut bytes = vec![FORMAT_1, REPORT];
        for number in [mark.0, node.get(), digest.unordered, digest.ordered, pause_ms] {
            bytes.put_u64(number);
        }
        bytes.into()
    }

    pub(super) fn notice(&self) -> Option<Notice> {
        Notice::from_digest(self.digest).filter(|_| self.mark == LogIndex(0))
    }

    pub(super) fn decode(command: &[u8]) -> Option<Self> {
        let mut bytes = command.strip_prefix(&REPORT_HEAD)?;
        if bytes.len() != Self::BYTES {
            return None;
        }
        let [mark, node, unordered, ordered, pause_ms] = [(); 5].map(|()| bytes.get_u64());
        Some(Self {
            mark: LogIndex(mark),
            node: NodeId::new(node)?,
            digest: CborDigest { unordered, ordered },
            pause: Duration::from_millis(pause_ms),
        })
    }
}

pub(super) fn encode_notice(node: NodeId, notice: Notice) -> Bytes {
    DigestReport { mark: LogIndex(0), node, digest: notice.to_digest(), pause: Duration::ZERO }
        .encode()
}

pub(super) fn encode_raise(version: u32) -> Bytes {
    [&[FORMAT_2, RAISE][..], &version.to_be_bytes()].concat().into()
}

/// The bytes that [`call_with_id`](crate::RaftHandle::call_with_id) proposes, for code that takes
/// bytes, such as a simulated client's `propose`.
///
/// # Errors
/// If the command would not read back equal.
pub fn encode_call<A: Replicated>(
    id: CommandId,
    command: &A::Command,
) -> Result<Bytes, FormatError> {
    let read_back = ReadBack::of::<A>(raft_env::is_simulated());
    Ok(join_call(id, &encode_command::<A>(command, read_back)?))
}

pub(super) fn encode_command<A: Replicated>(
    command: &A::Command,
    read_back: ReadBack,
) -> Result<Vec<u8>, FormatError> {
    command_codec::<A>().write(Vec::with_capacity(SHORT_BYTES), command, read_back)
}

/// A call with this id and this CBOR.
pub(super) fn join_call(id: CommandId, command: &[u8]) -> Bytes {
    [&[FORMAT_1, CALL][..], &id.to_bytes(), command].concat().into()
}

/// Reads a command of the log, as a [change feed](crate::RaftHandle::committed_entries) gets it.
/// `None` for one of the library's own commands, such as those by which nodes compare their states.
///
/// The log has each attempt of a call, also those that had no effect because of their id.
///
/// # Errors
/// If this release cannot read all of it.
pub fn decode_call<A: Replicated>(
    bytes: &[u8],
) -> Result<Option<(CommandId, A::Command)>, FormatError> {
    Ok(match decode_logged::<A>(bytes)? {
        LoggedCommand::Call(id, command) => Some((id, command)),
        _ => None,
    })
}

pub(super) fn decode_logged<A: Replicated>(
    bytes: &[u8],
) -> Result<LoggedCommand<A::Command>, FormatError> {
    if let Some((id, command)) = split_call(bytes) {
        return Ok(LoggedCommand::Call(id, command_codec::<A>().read(command)?));
    }
    let own = match bytes {
        [FORMAT_1, MARK] => Some(LoggedCommand::Mark),
        &[FORMAT_2, RAISE, a, b, c, d] => {
            Some(LoggedCommand::Raise(check_version::<A>(u32::from_be_bytes([a, b, c, d]))?))
        }
        _ => DigestReport::decode(bytes).map(|report| {
            let notice = report.notice();
            notice
                .map_or(LoggedCommand::Report(report), |it| LoggedCommand::Notice(report.node, it))
        }),
    };
    own.ok_or_else(|| foreign_bytes::<A::Command>(bytes))
}

/// An older release would apply the commands of a later version with the wrong effect.
fn check_version<A: Replicated>(version: u32) -> Result<u32, FormatError> {
    if version <= A::VERSION.max(1) {
        return Ok(version);
    }
    Err(FormatError::unreadable::<A>(format_args!(
        "the cluster has the version {version}, and this release only {}: start a later one",
        A::VERSION
    )))
}

/// The id and the CBOR of a call.
pub(super) fn split_call(bytes: &[u8]) -> Option<(CommandId, &[u8])> {
    let (id, command) = bytes.strip_prefix(&[FORMAT_1, CALL])?.split_first_chunk()?;
    Some((CommandId::from_bytes(*id), command))
}

fn foreign_bytes<T>(bytes: &[u8]) -> FormatError {
    FormatError::unreadable::<T>(match bytes.first() {
        Some(FORMAT_1..) => "the bytes are damaged, or a newer release of raft-grpc wrote them",
        _ => {
            "no typed state machine wrote these bytes. To move a cluster over from another state \
             machine, see `raft_grpc::typed::convert_backup`"
        }
    })
}

/// The answer of the state machine to one attempt of a call.
pub(super) enum AttemptOutcome<R> {
    Response(R),
    /// The command has taken effect, and this is why there is no response.
    Lost(String),
    /// The same, but another release may have written it.
    Unreadable(String),
    Refused(IdRefusal),
}

/// Releases may disagree on whether a response reads back. That is safe, because it is in no digest,
/// and decides nothing about later commands.
pub(super) fn encode_response<A: Replicated>(
    response: &A::Response,
    read_back: ReadBack,
) -> Vec<u8> {
    let mut head = Vec::with_capacity(SHORT_BYTES);
    head.push(VALUE);
    match state_codec::<A>().write(head, response, read_back) {
        Ok(bytes) if bytes.len() <= RESPONSE_BYTES_MAX => bytes,
        Ok(bytes) => encode_loss(&format!(
            "it has {} bytes, and the limit is {RESPONSE_BYTES_MAX}",
            bytes.len()
        )),
        Err(error) => encode_loss(&error.to_string()),
    }
}

pub(super) fn encode_loss(reason: &str) -> Vec<u8> {
    [&[LOST], reason.as_bytes()].concat()
}

pub(super) fn encode_refusal(refusal: IdRefusal) -> Vec<u8> {
    vec![if refusal == IdRefusal::AheadOfLog { AHEAD_OF_LOG } else { TOO_OLD }]
}

/// The CBOR of a response that has a value.
pub(super) fn split_response(bytes: &[u8]) -> Option<&[u8]> {
    bytes.strip_prefix(&[VALUE])
}

pub(super) fn decode_outcome<A: Replicated>(bytes: &[u8]) -> AttemptOutcome<A::Response> {
    match bytes {
        [VALUE, value @ ..] => match state_codec::<A>().read(value) {
            Ok(response) => AttemptOutcome::Response(response),
            Err(error) => AttemptOutcome::Unreadable(error.to_string()),
        },
        [TOO_OLD] => AttemptOutcome::Refused(IdRefusal::TooOld),
        [AHEAD_OF_LOG] => AttemptOutcome::Refused(IdRefusal::AheadOfLog),
        _ => {
            AttemptOutcome::Lost(String::from_utf8_lossy(bytes.get(1..).unwrap_or_default()).into())
        }
    }
}

/// All that is replicated.
pub(super) struct Contents<A> {
    pub(super) state: A,
    pub(super) responses: Responses,
    pub(super) version: u32,
}

impl<A> Contents<A> {
    pub(super) fn new(state: A) -> Self {
        Self { state, responses: Responses::default(), version: 1 }
    }
}

pub(super) fn encode_snapshot<A: Replicated>(
    contents: &Contents<A>,
    read_back: ReadBack,
) -> Result<Vec<u8>, FormatError> {
    let version = contents.version.to_be_bytes();
    let mut head = match contents.version {
        1 => vec![FORMAT_1, SNAPSHOT],
        _ => [&[FORMAT_2, SNAPSHOT][..], &version].concat(),
    };
    let start_of_responses = head.len();
    contents.responses.write_to(&mut head);

    // Only the encoding shows whether the state needs the format that older releases refuse.
    let (mut bytes, Somes(counts)) =
        state_codec::<A>().write_state(head, &contents.state, read_back)?;
    if !counts.is_empty() {
        let nulls = (counts.len() as u64).to_be_bytes();
        let head = [&[FORMAT_3, SNAPSHOT][..], &version, &nulls, &counts].concat();
        bytes.splice(..start_of_responses, head);
    }
    Ok(bytes)
}

pub(super) fn decode_snapshot<A: Replicated>(bytes: &[u8]) -> Result<Contents<A>, FormatError> {
    let Contents { state, responses, version } =
        split_snapshot(bytes).ok_or_else(|| foreign_bytes::<A>(bytes))?;
    let version = check_version::<A>(version)?;
    let state = state_codec::<A>().read_state(state.cbor, &state.somes)?;
    Ok(Contents { state, responses, version })
}

/// A state as a snapshot has it.
pub(super) struct StoredState<'a> {
    pub(super) cbor: &'a [u8],
    pub(super) somes: Somes,
}

pub(super) fn split_snapshot(bytes: &[u8]) -> Option<Contents<StoredState<'_>>> {
    let [format @ FORMAT_1..=FORMAT_3, SNAPSHOT, ref rest @ ..] = *bytes else { return None };
    let mut rest = rest;
    let version = if format == FORMAT_1 { 1 } else { rest.try_get_u32().ok()? };
    let nulls = if format == FORMAT_3 { rest.try_get_u64().ok()? } else { 0 };
    let somes = Somes(rest.split_off(..usize::try_from(nulls).ok()?)?.to_vec());
    let responses = Responses::read_from(&mut rest)?;

    let state = StoredState { cbor: rest, somes };
    (version > 0).then_some(Contents { state, responses, version })
}
