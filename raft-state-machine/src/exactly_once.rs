//! Deduplication of retried commands.
//!
//! What this decides is part of users' replicated state: the rule, the default limits and the
//! format never change.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::io::{self, ErrorKind, Read, Write};

use bytes::Bytes;
use raft_core::LogIndex;

use crate::command_id::CommandId;

const FORMAT_VERSION: u8 = 1;

/// The answers to recent commands, as a field of your state machine.
/// **A command's id acts at most once, and each answer to it is the first one, or "too old".**
/// The exception is an id that is [ahead of the log](IdRefusal::AheadOfLog): it is refused, and may
/// still act later, once.
///
/// It keeps the answers of the greatest [ids](CommandId): by default 100,000, with 16 MiB in all. It
/// also remembers the greatest id that it has dropped, and refuses all up to that one. So only
/// later commands age an id, and a retry after an outage of any length gets its answer.
///
/// It belongs into the snapshot: call [`write_to`](Self::write_to), or use the feature `serde`.
///
/// ```
/// use raft_state_machine::{CommandId, ExactlyOnce, LogIndex};
///
/// let mut once = ExactlyOnce::default();
/// let id = CommandId::new(LogIndex(7), 0x5f3a_9c0e_7b21_d864);
/// assert_eq!(once.apply(id, LogIndex(8), || "first".into()), Ok("first".into()));
/// assert_eq!(once.apply(id, LogIndex(9), || "second".into()), Ok("first".into()));
/// ```
#[doc(alias = "deduplication")]
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExactlyOnce {
    answers_max: u64,
    bytes_max: u64,
    /// All their ids are greater than `dropped`.
    answers: BTreeMap<CommandId, Bytes>,
    /// The sum of their lengths.
    bytes: u64,
    /// The greatest id whose answer is gone.
    dropped: Option<CommandId>,
}

/// Why [`ExactlyOnce`] has not carried out this copy of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum IdRefusal {
    /// An earlier copy may have acted, and no later one will. A new id is safe only if every
    /// earlier attempt was `NotApplied`, also those that a retry loop or a proxy has made for you.
    #[error("the command's id is too old: if it was sent before, it may have taken effect")]
    TooOld,
    /// The id is invalid, because this log had not reached its index.
    ///
    /// This refusal is not remembered: a copy that arrives after the log has passed the index acts.
    /// So send the id no more. A new id is safe only if no other copy can be on its way.
    #[error("the command's id is ahead of the log: take its index from this Raft group")]
    AheadOfLog,
}

impl Default for ExactlyOnce {
    fn default() -> Self {
        Self::with_limits(100_000, 16 << 20)
    }
}

impl ExactlyOnce {
    /// Keeps at most so many answers, with so many bytes in all. Each takes about 100 bytes of
    /// memory besides. Leave room for all commands that the group applies while one is retried.
    ///
    /// The limits are state: every node and every release must begin with the same ones.
    #[must_use]
    pub const fn with_limits(answers_max: u64, bytes_max: u64) -> Self {
        Self { answers_max, bytes_max, answers: BTreeMap::new(), bytes: 0, dropped: None }
    }

    /// Changes the limits. Call this only for a command, so that all nodes do it at the same index.
    pub fn set_limits(&mut self, answers_max: u64, bytes_max: u64) {
        self.answers_max = answers_max;
        self.bytes_max = bytes_max;
        self.evict();
    }

    /// Calls `act` if `id` is new, and returns the first answer to `id`. `index` is that of the
    /// entry that is being applied. Only the id is compared, not the rest of the command.
    ///
    /// # Errors
    /// If the id is refused. Then `act` is not called.
    pub fn apply(
        &mut self,
        id: CommandId,
        index: LogIndex,
        act: impl FnOnce() -> Bytes,
    ) -> Result<Bytes, IdRefusal> {
        if Some(id) <= self.dropped {
            return Err(IdRefusal::TooOld);
        }
        // Such ids would displace all valid ones, and then make them too old.
        if id.after() >= index {
            return Err(IdRefusal::AheadOfLog);
        }
        let place = match self.answers.entry(id) {
            Entry::Occupied(first) => return Ok(first.get().clone()),
            Entry::Vacant(place) => place,
        };

        let answer = act();
        self.bytes += answer.len() as u64;
        // A copy, because a slice would keep all of its buffer alive.
        place.insert(Bytes::copy_from_slice(&answer));
        self.evict();
        Ok(answer)
    }

    fn insert(&mut self, id: CommandId, answer: &[u8]) {
        self.bytes += answer.len() as u64;
        self.answers.insert(id, Bytes::copy_from_slice(answer));
    }

    fn is_over_limit(&self) -> bool {
        self.answers.len() as u64 > self.answers_max || self.bytes > self.bytes_max
    }

    fn evict(&mut self) {
        while self.is_over_limit()
            && let Some((id, answer)) = self.answers.pop_first()
        {
            self.bytes -= answer.len() as u64;
            self.dropped = Some(id);
        }
    }

    /// Writes all of it, with its limits. Equal values give equal bytes, which every later release
    /// reads.
    ///
    /// # Errors
    /// The errors of `to`.
    pub fn write_to(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&[FORMAT_VERSION, u8::from(self.dropped.is_some())])?;
        if let Some(dropped) = self.dropped {
            to.write_all(&dropped.to_bytes())?;
        }
        for number in [self.answers_max, self.bytes_max, self.answers.len() as u64] {
            to.write_all(&number.to_be_bytes())?;
        }
        for (id, answer) in &self.answers {
            to.write_all(&id.to_bytes())?;
            to.write_all(&(answer.len() as u64).to_be_bytes())?;
            to.write_all(answer)?;
        }
        Ok(())
    }

    /// Reads what [`write_to`](Self::write_to) has written, and no byte more.
    ///
    /// # Errors
    /// The errors of `from`, and if it has other bytes or too few.
    pub fn read_from(from: &mut dyn Read) -> io::Result<Self> {
        let invalid = || io::Error::new(ErrorKind::InvalidData, "not the bytes of an ExactlyOnce");
        let dropped = match read_array(from)? {
            [FORMAT_VERSION, 0] => None,
            [FORMAT_VERSION, 1] => Some(CommandId::from_bytes(read_array(from)?)),
            _ => return Err(invalid()),
        };
        let mut once = Self { dropped, ..Self::with_limits(read_u64(from)?, read_u64(from)?) };
        let mut previous = dropped;
        for _ in 0..read_u64(from)? {
            let id = CommandId::from_bytes(read_array(from)?);
            let length = read_u64(from)?;
            // Takes memory only for the bytes that are there.
            let mut answer = Vec::new();
            if from.take(length).read_to_end(&mut answer)? as u64 != length {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            once.insert(id, &answer);
            if Some(id) <= previous || once.is_over_limit() {
                return Err(invalid());
            }
            previous = Some(id);
        }
        Ok(once)
    }
}

fn read_array<const N: usize>(from: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn read_u64(from: &mut dyn Read) -> io::Result<u64> {
    read_array(from).map(u64::from_be_bytes)
}

impl fmt::Debug for ExactlyOnce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExactlyOnce")
            .field("answers", &self.answers.len())
            .field("bytes", &self.bytes)
            .field("dropped", &self.dropped)
            .finish_non_exhaustive()
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for ExactlyOnce {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        self.write_to(&mut bytes).map_err(serde::ser::Error::custom)?;
        bytes.serialize(to)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for ExactlyOnce {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = Vec::<u8>::deserialize(from)?;
        Self::read_from(&mut bytes.as_slice()).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
