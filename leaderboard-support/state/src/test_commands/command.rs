//! Votes, for programs, and their bytes in version 1. Integers are little-endian. A *text* is its
//! length in bytes (one byte) and as many bytes of UTF-8.
//!
//! | bytes | version 1 |
//! |---|---|
//! | 1 | version: 1 |
//! | 1 | kind: 1 = add a vote |
//! | text | the board |
//! | text | the player |
//! | 8 | the change of the score, signed |
//! | text | the idempotency key; empty if there is none |
//! | 16 | the fingerprint of the request; only if there is a key |
//!
//! No bytes follow.

use bytes::Bytes;

use crate::encoding::codec::DecodeError;
use crate::idempotency::{Asked, Idempotency, IdempotencyKey};
use crate::log::codec::vote::{VERSION, VoteRef, vote_fingerprint};
use crate::log::codec::{Logged, has_kind, kind};
use crate::log::command::Action;
use crate::types::{BoardId, Player, Score};

/// A change of the leaderboard, replicated in the log and applied on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Adds to a player's score.
    AddVote(AddVote),
}

/// A vote: adds `delta` to the score of `player` on `board`. A new player joins the board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddVote {
    /// The board.
    pub board: BoardId,
    /// The player.
    pub player: Player,
    /// The change of the score; it may be negative.
    pub delta: Score,
    /// The idempotency key, if the client gave one: it identifies a repetition of the same vote.
    pub idempotency: Option<Idempotency>,
}

impl AddVote {
    /// The fingerprint of the request, in 128 bits: equal for the same vote, however it was encoded
    /// (JSON, form, query). It goes into [`Idempotency::fingerprint`] and never changes, because it
    /// is replicated.
    #[must_use]
    pub fn fingerprint(&self) -> u128 {
        vote_fingerprint(self.board.as_str(), self.player.as_str(), self.delta)
    }
}

impl Command {
    /// Encodes the command for the log, in at most about 300 bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Self::AddVote(AddVote { board, player, delta, idempotency }) = self;
        let idempotency = idempotency.as_ref().map(Idempotency::asked);
        VoteRef { board: board.as_str(), player: player.as_str(), delta: *delta, idempotency }
            .encode()
    }

    /// Decodes the bytes of [`Command::encode`], in this version or an earlier one.
    ///
    /// # Errors
    /// For bytes of a newer version, and for any that no version wrote. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        match *bytes {
            [version @ 2..=5, ..] => return Err(DecodeError::UnknownVersion(version)),
            [VERSION, kind, ..] if kind != kind::VOTE => {
                return Err(DecodeError::UnknownKind(kind));
            }
            _ => {}
        }
        let logged = Logged::decode(bytes)?;
        let Action::Vote { board, player, delta } = logged.command.action else {
            return Err(DecodeError::UnknownKind(bytes[1]));
        };
        let checked = "it was checked when it was read";
        Ok(Self::AddVote(AddVote {
            board: BoardId::new(board).expect(checked),
            player: Player::new(player).expect(checked),
            delta,
            idempotency: logged.asked().map(|Asked { key, fingerprint }| Idempotency {
                key: IdempotencyKey::new(key).expect(checked),
                fingerprint,
            }),
        }))
    }
}

/// Whether the command is a vote, and no other kind of command.
#[doc(hidden)]
pub fn is_vote(bytes: &[u8]) -> bool {
    match *bytes {
        [1..=3, kind, ..] => kind <= kind::VOTE,
        [version, kind, ..] => kind == kind::VOTE || !has_kind(version, kind),
        _ => true,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn arb_vote() -> impl Strategy<Value = AddVote> {
        let name = || "[a-zA-Z0-9 äß🎲-]{1,16}";
        let key = prop::option::of(("[ -~]{1,128}", any::<u128>()));
        (name(), name(), Score::MIN.get()..=Score::MAX.get(), key).prop_map(
            |(board, player, delta, key)| AddVote {
                board: BoardId::new(&board).unwrap(),
                player: Player::new(&player).unwrap(),
                delta: Score::new(delta).unwrap(),
                idempotency: key.map(|(key, fingerprint)| Idempotency {
                    key: IdempotencyKey::new(&key).unwrap(),
                    fingerprint,
                }),
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn command_encoding_round_trips(vote in arb_vote()) {
            let command = Command::AddVote(vote);
            prop_assert_eq!(Command::decode(&command.encode()), Ok(command));
        }

        #[test]
        fn arbitrary_command_bytes_are_rejected_or_round_trip(
            bytes in prop::collection::vec(any::<u8>(), 0..400),
        ) {
            if let Ok(command) = Command::decode(&bytes) {
                prop_assert_eq!(&command.encode()[..], &bytes[..]);
            }
        }

        #[test]
        fn corrupted_command_is_rejected_or_round_trips(
            vote in arb_vote(),
            at in any::<prop::sample::Index>(),
            byte in any::<u8>(),
            cut in any::<prop::sample::Index>(),
        ) {
            let bytes = Command::AddVote(vote).encode().to_vec();
            prop_assert!(Command::decode(&bytes[..cut.index(bytes.len())]).is_err());
            let mut damaged = bytes.clone();
            damaged[at.index(bytes.len())] = byte;
            if let Ok(command) = Command::decode(&damaged) {
                prop_assert_eq!(&command.encode()[..], &damaged[..]);
            }
            let mut longer = bytes;
            longer.push(byte);
            prop_assert!(Command::decode(&longer).is_err());
        }
    }

    #[test]
    fn v1_command_encoding_stays_readable() {
        let mut vote = AddVote {
            board: BoardId::default(),
            player: Player::new("zoë").unwrap(),
            delta: Score::new(-2).unwrap(),
            idempotency: None,
        };
        let plain = b"\x01\x01\x07default\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x00";
        assert_eq!(Command::decode(plain), Ok(Command::AddVote(vote.clone())));
        let keyed = b"\x01\x01\x07default\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x02k1\
                      \x05\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
        let key = IdempotencyKey::new("k1").unwrap();
        vote.idempotency = Some(Idempotency { key, fingerprint: 5 });
        assert_eq!(Command::decode(keyed), Ok(Command::AddVote(vote.clone())));
        assert_eq!(vote.fingerprint(), FINGERPRINT_FOR_EVER);
        assert_eq!(Command::decode(b"\x02\x01"), Err(DecodeError::UnknownVersion(2)));
        assert_eq!(Command::decode(b"\x01\x09"), Err(DecodeError::UnknownKind(9)));
        for (command, known) in [
            (&b""[..], true),
            (b"\x01", true),
            (b"\x01\x0b", true),
            (b"\x01\x0c", false),
            (b"\x02\x0b", true),
            (b"\x02\x0c", false),
            (b"\x02\x01", false),
            (b"\x03\x0b", true),
            (b"\x03\x01", false),
            (b"\x04\x02", false),
            (b"\x04\x0c", true),
        ] {
            assert_eq!(crate::log::codec::is_known(command), known, "{command:?}");
        }
    }

    /// A retry may be answered by a node of another version: the fingerprint must not change.
    const FINGERPRINT_FOR_EVER: u128 = 0x71b6c388_f0cc11cb_e50ce5f6_b4dcb20d;
}
