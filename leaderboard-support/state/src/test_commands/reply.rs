//! Replies, for programs.

use bytes::Bytes;
use raft_state_machine::LogPosition;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::reply::{Outcome, put_header, put_outcome_count, read_header, read_outcomes};

/// The reply to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The entry that decided the outcome; for a replay the entry of the first command.
    pub position: LogPosition,
    /// Whether an earlier command with the same idempotency key decided the outcome.
    pub replayed: bool,
    /// The decision.
    pub outcome: Outcome,
}

impl Reply {
    /// Encodes the reply, in at most 52 bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Self { position, replayed, outcome } = self;
        let put = |bytes: &mut &mut [u8]| {
            put_header(bytes, *position, *replayed);
            outcome.encode_into(bytes);
        };
        codec::with_stack_buffer(put, Bytes::copy_from_slice)
    }

    /// Decodes the bytes of [`Reply::encode`], from this node or another.
    ///
    /// # Errors
    /// For bytes of a newer version, and for any that no version wrote. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(bytes);
        let (position, replayed) = read_header(&mut reader)?;
        let outcome = Outcome::read(&mut reader)?;
        reader.expect_end()?;
        Ok(Self { position, replayed, outcome })
    }
}

/// The reply to a [`Change`](crate::log::change::Change): an outcome for each submitted score, or a
/// [single](Self::single) one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replies {
    /// As in [`Reply`].
    pub position: LogPosition,
    /// As in [`Reply`].
    pub replayed: bool,
    /// `Ok` has the outcome of each score. `Err` has the [single](Self::single) outcome, which need
    /// not be a refusal.
    pub outcomes: Result<Vec<Outcome>, Outcome>,
}

impl Replies {
    /// The outcome of a change that submits no scores, or the refusal of all submitted scores.
    #[must_use]
    pub fn single(&self) -> Option<Outcome> {
        self.outcomes.as_ref().err().copied()
    }

    /// The outcome of each submitted score; none if there is a [single](Self::single) one.
    #[must_use]
    pub fn per_score(&self) -> &[Outcome] {
        self.outcomes.as_deref().unwrap_or_default()
    }

    /// Encodes the reply.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Self { position, replayed, outcomes } = self;
        let mut bytes = Vec::new();
        put_header(&mut bytes, *position, *replayed);
        match outcomes {
            Ok(outcomes) => {
                bytes.reserve(size_of_val(&outcomes[..]));
                put_outcome_count(&mut bytes, outcomes.len());
                for outcome in outcomes {
                    outcome.encode_into(&mut bytes);
                }
            }
            Err(outcome) => outcome.encode_into(&mut bytes),
        }
        bytes.into()
    }

    /// Decodes the bytes of [`Replies::encode`], from this node or another.
    ///
    /// # Errors
    /// For bytes of a newer version, and for any that no version wrote. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(bytes);
        let (position, replayed) = read_header(&mut reader)?;
        Ok(Self { position, replayed, outcomes: read_outcomes(&mut reader)? })
    }
}
