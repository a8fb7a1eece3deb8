//! Writes commands of the versions 1 to 5, which no node writes but old logs have.

use bytes::{BufMut as _, Bytes};

use super::has_kind;
use super::vote::vote_fingerprint;
use crate::encoding::codec::put_short_string;
use crate::log::command::{Action, Command};
use crate::version::Version;

impl Command<'_> {
    /// The bytes that a cluster in exactly this version has in its log.
    pub(crate) fn encode_in_cluster(&self, cluster: Version) -> Bytes {
        // Up to version 5, no version has all kinds.
        match self.action {
            _ if cluster > Version::V5 => self.encode(cluster),
            Action::Vote { .. } => self.encode_old(Version::V1),
            Action::Submit { .. } => self.encode_old(Version::V2),
            Action::TrimKeys { .. } => self.encode_old(Version::V4),
            _ if has_kind(5, self.action.kind()) => self.encode_old(Version::V5),
            _ => self.encode_old(Version::V3),
        }
    }

    /// Encodes the command in a version up to 5 that has its kind, without the parts that this lacks.
    pub(crate) fn encode_old(&self, version: Version) -> Bytes {
        let (action, key) = (&self.action, self.key.unwrap_or_default());
        assert!(version <= Version::V5 && has_kind(version.0, action.kind()), "{version:?}");
        let mut bytes = vec![version.0, action.kind()];
        if let Action::Vote { board, player, delta } = *action {
            action.encode_into(&mut bytes, version);
            put_short_string(&mut bytes, key);
            if self.key.is_some() {
                bytes.put_u128_le(vote_fingerprint(board, player, delta));
            }
            return bytes.into();
        }
        if version != Version::V4 {
            put_short_string(&mut bytes, key);
            if version >= Version::V2 {
                self.condition.encode_into(&mut bytes);
            }
            if version >= Version::V3 {
                bytes.put_u8(self.veto_code());
            }
        }
        match action {
            Action::SetBoard { board, presence, rules } if !version.extends_boards() => {
                put_short_string(&mut bytes, board);
                bytes.put_u8(*presence as u8);
                rules.encode_basic_into(&mut bytes);
            }
            _ => action.encode_into(&mut bytes, version),
        }
        bytes.into()
    }
}
