//! The bytes of the rows of a correction.
//!
//! | bytes | of each ranking, after their number |
//! |---|---|
//! | text | the season, or `all` |
//! | 1, 8 | 0 to remove the row; or 1 to replace the score, 2 to subtract from it, and that number |
//! | 1, 16 | 0; or 1, and the digest of the expected facts |

use bytes::BufMut as _;

use crate::correction::{RANKINGS_MAX, RowChange, RowCorrection, repeated_season};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::types;

pub(super) fn put_rows(bytes: &mut Vec<u8>, rows: &[RowCorrection<'_>]) {
    codec::put_varint(bytes, rows.len() as u64);
    for RowCorrection { season, change, expected } in rows {
        codec::put_short_string(bytes, season);
        let (kind, number) = match *change {
            RowChange::Remove => (0, None),
            RowChange::Replace(score) => (1, Some(score)),
            RowChange::Subtract(points) => (2, Some(points)),
        };
        bytes.put_u8(kind);
        number.iter().for_each(|number| bytes.put_i64_le(number.get()));
        bytes.put_u8(expected.is_some().into());
        expected.iter().for_each(|digest| bytes.put_u128_le(digest.get()));
    }
}

pub(super) fn read_rows<'a>(
    reader: &mut Reader<'a>,
) -> Result<Vec<RowCorrection<'a>>, DecodeError> {
    let count = reader.varint()?;
    if !(1..=RANKINGS_MAX as u64).contains(&count) {
        return Err(DecodeError::Damaged("too few rankings, or too many"));
    }
    let rows = (0..count).map(|_| read_row(reader)).collect::<Result<Vec<_>, _>>()?;
    match repeated_season(&rows) {
        None => Ok(rows),
        Some(_) => Err(DecodeError::Damaged("a correction has a ranking twice")),
    }
}

fn read_row<'a>(reader: &mut Reader<'a>) -> Result<RowCorrection<'a>, DecodeError> {
    let season = types::checked(reader.read_short_string()?)
        .map_err(|_| DecodeError::Damaged("a season has no valid name"))?;
    let change = match reader.u8()? {
        0 => RowChange::Remove,
        1 => RowChange::Replace(reader.score()?),
        2 => RowChange::Subtract(reader.score()?),
        _ => return Err(DecodeError::Damaged("no such change of a row")),
    };
    let expected = reader.read_bool()?.then(|| reader.u128().map(Digest::of)).transpose()?;
    Ok(RowCorrection { season, change, expected })
}
