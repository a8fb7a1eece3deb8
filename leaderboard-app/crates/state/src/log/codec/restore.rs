//! The bytes of the steps of a restore.

use bytes::BufMut as _;
use raft_state_machine::LogIndex;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::log::command::RestoreStep;
use crate::log::undo::UndoRecord;
use crate::version::Version;

pub(super) fn put_step(to: &mut Vec<u8>, step: RestoreStep<'_>, version: Version) {
    let mut put = |numbers: &[u64]| numbers.iter().for_each(|&it| codec::put_varint(to, it));
    match step {
        RestoreStep::Begin { replaces, merges, forces, reserved_bytes } => {
            put(&[0, replaces.into(), merges.into(), forces.into()]);
            if version.records_undos_and_bans() {
                to.put_u64_le(reserved_bytes.unwrap_or_default());
            }
        }
        RestoreStep::Part { id, number, bytes } => {
            put(&[1, id.0, number]);
            codec::put_varint_bytes(to, bytes);
        }
        RestoreStep::Finish { id, parts, undo } => {
            put(&[2, id.0, parts]);
            to.put_slice(undo.map_or_default(UndoRecord::as_bytes));
        }
        RestoreStep::Cancel { id } => put(&[3, id.0]),
    }
}

pub(super) fn read_step<'a>(
    reader: &mut Reader<'a>,
    version: Version,
) -> Result<RestoreStep<'a>, DecodeError> {
    let has_records = version.records_undos_and_bans();
    Ok(match reader.u8()? {
        0 => RestoreStep::Begin {
            replaces: reader.read_bool()?,
            merges: reader.read_bool()?,
            forces: reader.read_bool()?,
            reserved_bytes: has_records.then(|| reader.u64()).transpose()?,
        },
        1 => RestoreStep::Part {
            id: LogIndex(reader.varint()?),
            number: reader.varint()?,
            bytes: reader.read_varint_bytes()?,
        },
        2 => RestoreStep::Finish {
            id: LogIndex(reader.varint()?),
            parts: reader.varint()?,
            undo: (has_records && !reader.0.is_empty())
                .then(|| UndoRecord::new(std::mem::take(&mut reader.0)))
                .transpose()?,
        },
        3 => RestoreStep::Cancel { id: LogIndex(reader.varint()?) },
        _ => return Err(DecodeError::Damaged("a restore has no such step")),
    })
}
