//! The bytes of the steps of a restore.

use raft_state_machine::LogIndex;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::log::model::RestoreStep;

pub(super) fn put_step(to: &mut Vec<u8>, step: RestoreStep<'_>) {
    let mut put = |numbers: &[u64]| numbers.iter().for_each(|&it| codec::put_varint(to, it));
    match step {
        RestoreStep::Begin { replaces, merges, forces } => {
            put(&[0, replaces.into(), merges.into(), forces.into()]);
        }
        RestoreStep::Part { id, number, bytes } => {
            put(&[1, id.0, number]);
            codec::put_varint_bytes(to, bytes);
        }
        RestoreStep::Finish { id, parts } => put(&[2, id.0, parts]),
        RestoreStep::Cancel { id } => put(&[3, id.0]),
    }
}

pub(super) fn read_step<'a>(reader: &mut Reader<'a>) -> Result<RestoreStep<'a>, DecodeError> {
    Ok(match reader.u8()? {
        0 => RestoreStep::Begin {
            replaces: reader.read_bool()?,
            merges: reader.read_bool()?,
            forces: reader.read_bool()?,
        },
        1 => RestoreStep::Part {
            id: LogIndex(reader.varint()?),
            number: reader.varint()?,
            bytes: reader.read_varint_bytes()?,
        },
        2 => RestoreStep::Finish { id: LogIndex(reader.varint()?), parts: reader.varint()? },
        3 => RestoreStep::Cancel { id: LogIndex(reader.varint()?) },
        _ => return Err(DecodeError::Damaged("a restore has no such step")),
    })
}
