//! The format of changes stays the same, and invalid bytes are refused.

use proptest::prelude::*;

use super::*;
use raft_state_machine::LogIndex;

use crate::encoding::digest::Digest;
use crate::log::codec::PRESENCES;
use crate::rules::tests::arb_rules_change as rules;
use crate::types::Score;

/// The owned data of a [`Change`].
#[derive(Clone, Debug)]
pub(crate) enum OwnedChange {
    Submit { board: String, season: Option<String>, scores: Vec<(String, i64, Option<String>)> },
    SetBoard { board: String, presence: Presence, rules: RulesChange },
    DeleteBoard { board: String },
    RemovePlayer { board: Option<String>, player: String },
    Turn,
    Compare(u64, u128),
    SetTime(u64, bool),
    SetScore { board: String, season: Option<String>, score: (String, i64, Option<String>) },
    RenamePlayer { player: String, to: String },
    RemoveFromSeason { board: String, season: String, player: String },
}

fn submission((player, score, metadata): &(String, i64, Option<String>)) -> Submission<'_> {
    let score = Score::new(*score).unwrap();
    Submission { player, score, metadata: metadata.as_deref() }
}

impl OwnedChange {
    pub(crate) fn as_change(&self) -> Change<'_> {
        match self {
            Self::Submit { board, season, scores } => {
                let scores = scores.iter().map(submission).collect();
                Change::Submit { board, season: season.as_deref(), scores }
            }
            Self::SetBoard { board, presence, rules } => {
                Change::SetBoard { board, presence: *presence, rules: rules.clone() }
            }
            Self::DeleteBoard { board } => Change::DeleteBoard { board },
            Self::RemovePlayer { board, player } => {
                Change::RemovePlayer { board: board.as_deref(), player }
            }
            Self::Turn => Change::Turn,
            Self::Compare(0, _) => Change::Compare { before: None },
            Self::Compare(index, digest) => {
                let (index, digest) = (LogIndex(*index), Digest::of(*digest));
                Change::Compare { before: Some(Mark { index, digest }) }
            }
            Self::SetTime(now, back) => Change::SetTime { now: Timestamp(*now), back: *back },
            Self::SetScore { board, season, score } => {
                Change::SetScore { board, season: season.as_deref(), score: submission(score) }
            }
            Self::RenamePlayer { player, to } => Change::RenamePlayer { player, to },
            Self::RemoveFromSeason { board, season, player } => {
                Change::RemoveFromSeason { board, season, player }
            }
        }
    }
}

/// Changes of few boards, seasons and players, so that they affect each other.
pub(crate) fn arb_change() -> impl Strategy<Value = OwnedChange> {
    let board = || "[xy]|default";
    let season = || prop::option::weighted(0.2, "[a-c]|1970-01-01");
    let metadata = prop::option::weighted(0.2, "[0-9]{1,3}");
    let score = ("[a-e]", -5_i64..=5, metadata);
    let scores = prop::collection::vec(score.clone(), 1..4);
    let some_season = || "[a-c]|1970-01-01|day|current";
    prop_oneof![
        8 => (board(), season(), scores)
            .prop_map(|(board, season, scores)| OwnedChange::Submit { board, season, scores }),
        3 => (board(), prop::sample::select(&PRESENCES), rules())
            .prop_map(|(board, presence, rules)| OwnedChange::SetBoard { board, presence, rules }),
        1 => board().prop_map(|board| OwnedChange::DeleteBoard { board }),
        1 => (prop::option::of(board()), "[a-e]")
            .prop_map(|(board, player)| OwnedChange::RemovePlayer { board, player }),
        1 => Just(OwnedChange::Turn),
        1 => (0_u64..3, any::<u128>()).prop_map(|(index, digest)| OwnedChange::Compare(index, digest)),
        1 => (0_u64..60_000_000_000, any::<bool>()).prop_map(|(now, back)| OwnedChange::SetTime(now, back)),
        2 => (board(), prop::option::of(some_season()), score)
            .prop_map(|(board, season, score)| OwnedChange::SetScore { board, season, score }),
        1 => ("[a-e]", "[a-f]").prop_map(|(player, to)| OwnedChange::RenamePlayer { player, to }),
        1 => (board(), some_season(), "[a-e]")
            .prop_map(|(board, season, player)| OwnedChange::RemoveFromSeason { board, season, player }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn change_encoding_round_trips(change in arb_change(), key in prop::option::of("[ -~]{1,128}")) {
        let key = key.map(|key| IdempotencyKey::new(&key).unwrap());
        let bytes = change.as_change().encode(key.as_ref());
        let (asked, read) = Change::decode(&bytes).unwrap();
        prop_assert_eq!(read, change.as_change());
        prop_assert_eq!(asked.map(|asked| asked.key), key.as_ref().map(IdempotencyKey::as_str));
        prop_assert!(!crate::log::command::is_vote(&bytes));
        prop_assert!(crate::log::codec::is_known(&bytes));
    }

    /// A client may repeat a request while the nodes are upgraded.
    #[test]
    fn change_fingerprint_is_equal_across_versions(
        change in arb_change(),
        digests in prop::option::of(prop::collection::vec(any::<u128>(), 0..3)),
    ) {
        let condition = digests.map_or(Condition::Exists, |digests| {
            Condition::OneOf(digests.into_iter().map(Digest::of).collect())
        });
        let key = IdempotencyKey::new("k").unwrap();
        let first = change.as_change().encode(Some(&key));
        let second = change.as_change().encode_v2(Some(&key), &condition);
        prop_assert!(crate::log::codec::is_known(&second));
        prop_assert!(!crate::log::command::is_vote(&second));
        let (first, second) = (Logged::decode(&first).unwrap(), Logged::decode(&second).unwrap());
        let third = change.as_change().encode_v3(Some(&key), &condition, None);
        prop_assert!(crate::log::codec::is_known(&third) && !crate::log::command::is_vote(&third));
        let third = Logged::decode(&third).unwrap();
        prop_assert_eq!([second.asked(), third.asked()], [first.asked(); 2]);
        prop_assert_eq!([first.version, second.version, third.version].map(Version::get), [1, 2, 3]);
        prop_assert_eq!(&second.command, &third.command);
        prop_assert_eq!(&first.command.condition, &Condition::Always);
        prop_assert_eq!(Command { condition, ..first.command }, second.command);
    }

    #[test]
    fn arbitrary_change_bytes_are_rejected_or_round_trip(
        kind in 2_u8..13,
        bytes in prop::collection::vec(prop_oneof![0_u8..4, Just(b'a'), any::<u8>()], 0..60),
    ) {
        let bytes = [&[1, kind][..], &bytes].concat();
        if let Ok((asked, change)) = Change::decode(&bytes) {
            let key = asked.map(|asked| IdempotencyKey::new(asked.key).unwrap());
            prop_assert_eq!(&change.encode(key.as_ref())[..], &bytes[..]);
        }
    }

    #[test]
    fn corrupted_change_is_rejected_or_round_trips(
        change in arb_change(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        let bytes = change.as_change().encode(None);
        prop_assert!(Change::decode(&bytes[..at.index(bytes.len())]).is_err());
        let mut damaged = bytes.to_vec();
        damaged[at.index(bytes.len())] = byte;
        if let Ok((asked, change)) = Change::decode(&damaged) {
            let key = asked.map(|asked| IdempotencyKey::new(asked.key).unwrap());
            prop_assert_eq!(&change.encode(key.as_ref())[..], &damaged[..]);
        }
    }
}

/// The log keeps these bytes, so their meaning must never change.
#[test]
fn change_encoding_is_stable() {
    let scores =
        vec![Submission { player: "zoë", score: Score::new(-2).unwrap(), metadata: Some("1") }];
    let change = Change::Submit { board: "b", season: Some("s"), scores };
    let submit = b"\x01\x02\x00\x01b\x01s\x01\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x011";
    assert_eq!(&change.encode(None)[..], submit);
    let rules = RulesChange::from(&crate::rules::Rules::of_votes());
    let set = Change::SetBoard { board: "b", presence: Presence::Either, rules };
    let bytes = [
        &b"\x01\x03\x01k\x01b\x01\x01\x02\x02\x00\x03\x00\x04\x00\x05"[..],
        &Score::MIN.get().to_le_bytes(),
        &Score::MAX.get().to_le_bytes(),
        b"\x06\x80\x02\x07\x00\x08\x00\x09\x0a\x00",
    ]
    .concat();
    assert_eq!(set.encode(Some(&IdempotencyKey::new("k").unwrap())), bytes);
    assert_eq!(&Change::DeleteBoard { board: "b" }.encode(None)[..], b"\x01\x04\x00\x01b");
    let remove = Change::RemovePlayer { board: None, player: "a" };
    assert_eq!(&remove.encode(None)[..], b"\x01\x05\x00\x00\x01a");
    assert_eq!(&Change::Turn.encode(None)[..], b"\x01\x06\x00");
    assert_eq!(&Change::Compare { before: None }.encode(None)[..], b"\x01\x07\x00\0\0\0\0\0\0\0\0");
    let before = Some(Mark { index: LogIndex(3), digest: Digest::of(1) });
    let bytes = b"\x01\x07\x00\x03\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    assert_eq!(&Change::Compare { before }.encode(None)[..], bytes);
    let set_time = Change::SetTime { now: Timestamp(3), back: true };
    assert_eq!(&set_time.encode(None)[..], b"\x01\x08\x00\x03\0\0\0\0\0\0\0\x01");
    let condition = Condition::OneOf(vec![Digest::of(1)]);
    let bytes = b"\x02\x04\x00\x03\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01b";
    assert_eq!(&Change::DeleteBoard { board: "b" }.encode_v2(None, &condition)[..], bytes);
    let (always, exists) = (Condition::Always, Condition::Exists);
    let score = Submission { player: "a", score: Score::new(2).unwrap(), metadata: None };
    let set = Change::SetScore { board: "b", season: Some("s"), score };
    let bytes = b"\x02\x09\x00\x00\x01b\x01s\x01a\x02\0\0\0\0\0\0\0\0";
    assert_eq!(&set.encode_v2(None, &always)[..], bytes);
    let vetoed =
        Change::DeleteBoard { board: "b" }.encode_v3(None, &exists, Some(Refusal::TooManyBoards));
    assert_eq!(&vetoed[..], b"\x03\x04\x00\x01\x07\x01b");
    let rename = Change::RenamePlayer { player: "a", to: "z" };
    assert_eq!(&rename.encode_v2(None, &exists)[..], b"\x02\x0a\x00\x01\x01a\x01z");
    let remove = Change::RemoveFromSeason { board: "b", season: "s", player: "a" };
    assert_eq!(&remove.encode_v2(None, &always)[..], b"\x02\x0b\x00\x00\x01b\x01s\x01a");
}
