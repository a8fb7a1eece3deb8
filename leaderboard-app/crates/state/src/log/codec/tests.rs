//! The bytes of commands stay the same in each version, and invalid ones are refused.

use proptest::prelude::*;
use raft_state_machine::Timestamp;

use super::*;
use crate::board::Submission;
use crate::encoding::digest::{Digest, Mark};
use crate::outcome::Refusal;
use crate::rules::tests::arb_rules_change;
use crate::types::Score;

pub(crate) fn keyed<'a>(key: Option<&'a str>, action: Action<'a>) -> Command<'a> {
    Command { key, ..action.into() }
}

/// The first and the newest version.
const ENDS: [Version; 2] = [Version::V1, Version::NEWEST];

impl Command<'_> {
    /// Encodes the command in exactly this version, which must have its kind.
    pub(crate) fn encode_in(&self, version: Version) -> Bytes {
        if version > Version::V5 { self.encode(version) } else { self.encode_old(version) }
    }
}

/// The bytes of any vote, in the first or the newest version.
pub(crate) fn arb_vote() -> impl Strategy<Value = Bytes> {
    let name = || "[a-zA-Z0-9 äß🎲-]{1,16}";
    let (key, version) = (prop::option::of("[ -~]{1,128}"), prop::sample::select(&ENDS));
    (name(), name(), Score::MIN.get()..=Score::MAX.get(), key, version).prop_map(
        |(board, player, delta, key, version)| {
            let (board, player, delta) = (&*board, &*player, Score::new(delta).unwrap());
            let command = keyed(key.as_deref(), Action::Vote { board, player, delta });
            let bytes = command.encode_in(version);
            assert_eq!(Logged::decode(&bytes).unwrap().command, command);
            bytes
        },
    )
}

/// The owned data of a [`Action`].
#[derive(Clone, Debug)]
pub(crate) enum OwnedAction {
    Submit { board: String, season: Option<String>, scores: Vec<(String, i64, Option<String>)> },
    SetBoard { board: String, presence: Presence, rules: RulesChange },
    DeleteBoard { board: String },
    RemovePlayer { board: Option<String>, player: String },
    RollOver,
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

impl OwnedAction {
    pub(crate) fn as_action(&self) -> Action<'_> {
        match self {
            Self::Submit { board, season, scores } => {
                let scores = scores.iter().map(submission).collect();
                Action::Submit { board, season: season.as_deref(), scores }
            }
            Self::SetBoard { board, presence, rules } => {
                Action::SetBoard { board, presence: *presence, rules: rules.clone() }
            }
            Self::DeleteBoard { board } => Action::DeleteBoard { board },
            Self::RemovePlayer { board, player } => {
                Action::RemovePlayer { board: board.as_deref(), player }
            }
            Self::RollOver => Action::RollOver,
            Self::Compare(0, _) => Action::Compare { before: None },
            Self::Compare(index, digest) => {
                let (index, digest) = (LogIndex(*index), Digest::of(*digest));
                Action::Compare { before: Some(Mark { index, digest }) }
            }
            Self::SetTime(now, back) => Action::SetTime { now: Timestamp(*now), back: *back },
            Self::SetScore { board, season, score } => Action::SetScore {
                board,
                season: season.as_deref(),
                score: submission(score),
                keeps_metadata: false,
            },
            Self::RenamePlayer { player, to } => Action::RenamePlayer { player, to },
            Self::RemoveFromSeason { board, season, player } => {
                Action::RemoveFromSeason { board, season, player }
            }
        }
    }
}

/// Actions of few boards, seasons and players, so that they affect each other.
pub(crate) fn arb_action() -> impl Strategy<Value = OwnedAction> {
    let board = || "[xy]|default";
    let season = || prop::option::weighted(0.2, "[a-c]|1970-01-01");
    let metadata = prop::option::weighted(0.2, "[0-9]{1,3}");
    let score = ("[a-e]", -5_i64..=5, metadata);
    let scores = prop::collection::vec(score.clone(), 1..4);
    let some_season = || "[a-c]|1970-01-01|day|current";
    prop_oneof![
        8 => (board(), season(), scores)
            .prop_map(|(board, season, scores)| OwnedAction::Submit { board, season, scores }),
        3 => (board(), prop::sample::select(&PRESENCES), arb_rules_change())
            .prop_map(|(board, presence, rules)| OwnedAction::SetBoard { board, presence, rules }),
        1 => board().prop_map(|board| OwnedAction::DeleteBoard { board }),
        1 => (prop::option::of(board()), "[a-e]")
            .prop_map(|(board, player)| OwnedAction::RemovePlayer { board, player }),
        1 => Just(OwnedAction::RollOver),
        1 => (0_u64..3, any::<u128>()).prop_map(|(index, digest)| OwnedAction::Compare(index, digest)),
        1 => (0_u64..60_000_000_000, any::<bool>()).prop_map(|(now, back)| OwnedAction::SetTime(now, back)),
        2 => (board(), prop::option::of(some_season()), score)
            .prop_map(|(board, season, score)| OwnedAction::SetScore { board, season, score }),
        1 => ("[a-e]", "[a-f]").prop_map(|(player, to)| OwnedAction::RenamePlayer { player, to }),
        1 => (board(), some_season(), "[a-e]")
            .prop_map(|(board, season, player)| OwnedAction::RemoveFromSeason { board, season, player }),
    ]
}

/// Bytes that are read are the only ones with their meaning.
fn assert_rejected_or_round_trips(bytes: &[u8]) {
    let Ok(logged) = Logged::decode(bytes) else { return };
    let mut again = logged.command.encode_in(logged.version).to_vec();
    if let (Version::V1, Action::Vote { .. }, Some(asked)) =
        (logged.version, &logged.command.action, logged.asked())
    {
        // Such a vote has a fingerprint of its own, at its end.
        let start = again.len() - size_of::<u128>();
        again[start..].copy_from_slice(&asked.fingerprint.to_le_bytes());
    }
    assert_eq!(again, bytes);
}

fn assert_damage_is_noticed(bytes: &[u8], at: usize, byte: u8) {
    assert!(Logged::decode(&bytes[..at]).is_err());
    let mut damaged = bytes.to_vec();
    damaged[at] = byte;
    assert_rejected_or_round_trips(&damaged);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn command_encoding_round_trips(
        action in arb_action(),
        key in prop::option::of("[ -~]{1,128}"),
    ) {
        let command = keyed(key.as_deref(), action.as_action());
        for version in ENDS {
            let bytes = command.encode_in(version);
            prop_assert_eq!(&Logged::decode(&bytes).unwrap().command, &command);
            prop_assert!(is_known(&bytes));
        }
    }

    /// A client may repeat a request across an upgrade.
    #[test]
    fn fingerprint_is_equal_across_versions(
        action in arb_action(),
        digests in prop::option::of(prop::collection::vec(any::<u128>(), 0..3)),
    ) {
        let condition = digests.map_or(Condition::Exists, |digests| {
            Condition::OneOf(digests.into_iter().map(Digest::of).collect())
        });
        let command = Command { condition, ..keyed(Some("k"), action.as_action()) };
        let first = command.encode_old(Version::V1);
        let first = Logged::decode(&first).unwrap();
        let unconditional = Command { condition: Condition::Always, ..command.clone() };
        prop_assert_eq!((first.version, &first.command), (Version::V1, &unconditional));
        for version in [2, 3, 6, 7, 8].map(Version) {
            let bytes = command.encode_in(version);
            prop_assert!(is_known(&bytes));
            let later = Logged::decode(&bytes).unwrap();
            prop_assert_eq!((later.version, later.asked()), (version, first.asked()));
            prop_assert_eq!(&later.command, &command);
        }
    }

    #[test]
    fn arbitrary_bytes_are_rejected_or_round_trip(
        any_bytes in prop::collection::vec(any::<u8>(), 0..400),
        kind in 1_u8..13,
        rest in prop::collection::vec(prop_oneof![0_u8..4, Just(b'a'), any::<u8>()], 0..60),
    ) {
        assert_rejected_or_round_trips(&any_bytes);
        assert_rejected_or_round_trips(&[&[1, kind][..], &rest].concat());
    }

    #[test]
    fn corrupted_v1_command_is_rejected_or_round_trips(
        action in arb_action(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        let bytes = Command::from(action.as_action()).encode_old(Version::V1);
        assert_damage_is_noticed(&bytes, at.index(bytes.len()), byte);
    }

    #[test]
    fn corrupted_vote_is_rejected_or_round_trips(
        bytes in arb_vote(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        assert_damage_is_noticed(&bytes, at.index(bytes.len()), byte);
        prop_assert!(Logged::decode(&[&bytes[..], &[byte]].concat()).is_err());
    }
}

#[test]
fn command_for_an_older_cluster_is_in_the_oldest_written_version() {
    let written = [5, 6, 7, 8, 9, 10, 11]
        .map(|it| Command::from(Action::RollOver).encode(Version(it).written())[0]);
    assert_eq!(written, [10, 10, 10, 10, 10, 10, 11]);
}

/// A retry may be answered by a node of another version: the fingerprint must not change.
const FINGERPRINT_FOR_EVER: u128 = 0x71b6c388_f0cc11cb_e50ce5f6_b4dcb20d;

#[test]
fn v1_vote_stays_readable() {
    let delta = Score::new(-2).unwrap();
    let vote = Action::Vote { board: "default", player: "zoë", delta };
    let plain = b"\x01\x01\x07default\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x00";
    assert_eq!(Logged::decode(plain).unwrap().command, vote.clone().into());
    let with_key = b"\x01\x01\x07default\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x02k1\
                      \x05\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    let logged = Logged::decode(with_key).unwrap();
    assert_eq!(logged.asked(), Some(Asked { key: "k1", fingerprint: 5 }));
    assert_eq!(logged.command, keyed(Some("k1"), vote));
    assert_eq!(vote_fingerprint("default", "zoë", delta), FINGERPRINT_FOR_EVER);
}

#[test]
fn kind_is_known_only_in_its_versions() {
    assert_eq!(Logged::decode(b"\x0c\x01").unwrap_err(), DecodeError::UnknownVersion(12));
    assert_eq!(Logged::decode(b"\x02\x01").unwrap_err(), DecodeError::UnknownKind(1));
    assert_eq!(Logged::decode(b"\x01\x0c").unwrap_err(), DecodeError::UnknownKind(12));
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
        assert_eq!(is_known(command), known, "{command:?}");
    }
}

/// The log keeps these bytes, so their meaning must never change.
#[test]
fn v1_to_v3_encoding_is_stable() {
    let in_v1 = |action| Command::from(action).encode_old(Version::V1);
    let in_v2 = |action, condition: &Condition| {
        Command { condition: condition.clone(), ..Command::from(action) }.encode_old(Version::V2)
    };
    let scores =
        vec![Submission { player: "zoë", score: Score::new(-2).unwrap(), metadata: Some("1") }];
    let change = Action::Submit { board: "b", season: Some("s"), scores };
    let submit = b"\x01\x02\x00\x01b\x01s\x01\x04zo\xc3\xab\xfe\xff\xff\xff\xff\xff\xff\xff\x011";
    assert_eq!(&in_v1(change)[..], submit);
    let rules = RulesChange::basic_of(&crate::rules::Rules::of_votes());
    let set = Action::SetBoard { board: "b", presence: Presence::Either, rules };
    let bytes = [
        &b"\x01\x03\x01k\x01b\x01\x01\x02\x02\x00\x03\x00\x04\x00\x05"[..],
        &Score::MIN.get().to_le_bytes(),
        &Score::MAX.get().to_le_bytes(),
        b"\x06\x80\x02\x07\x00\x08\x00\x09\x0a\x00",
    ]
    .concat();
    assert_eq!(keyed(Some("k"), set).encode_old(Version::V1), bytes);
    assert_eq!(&in_v1(Action::DeleteBoard { board: "b" })[..], b"\x01\x04\x00\x01b");
    let remove = Action::RemovePlayer { board: None, player: "a" };
    assert_eq!(&in_v1(remove)[..], b"\x01\x05\x00\x00\x01a");
    assert_eq!(&in_v1(Action::RollOver)[..], b"\x01\x06\x00");
    assert_eq!(&in_v1(Action::Compare { before: None })[..], b"\x01\x07\x00\0\0\0\0\0\0\0\0");
    let before = Some(Mark { index: LogIndex(3), digest: Digest::of(1) });
    let bytes = b"\x01\x07\x00\x03\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    assert_eq!(&in_v1(Action::Compare { before })[..], bytes);
    let set_time = Action::SetTime { now: Timestamp(3), back: true };
    assert_eq!(&in_v1(set_time)[..], b"\x01\x08\x00\x03\0\0\0\0\0\0\0\x01");
    let condition = Condition::OneOf(vec![Digest::of(1)]);
    let bytes = b"\x02\x04\x00\x03\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01b";
    assert_eq!(&in_v2(Action::DeleteBoard { board: "b" }, &condition)[..], bytes);
    let (always, exists) = (Condition::Always, Condition::Exists);
    let score = Submission { player: "a", score: Score::new(2).unwrap(), metadata: None };
    let set = Action::SetScore { board: "b", season: Some("s"), score, keeps_metadata: false };
    let bytes = b"\x02\x09\x00\x00\x01b\x01s\x01a\x02\0\0\0\0\0\0\0\0";
    assert_eq!(&in_v2(set, &always)[..], bytes);
    let vetoed = Command {
        condition: Condition::Exists,
        veto: Some(Refusal::TooManyBoards),
        ..Action::DeleteBoard { board: "b" }.into()
    }
    .encode_old(Version::V3);
    assert_eq!(&vetoed[..], b"\x03\x04\x00\x01\x07\x01b");
    let rename = Action::RenamePlayer { player: "a", to: "z" };
    assert_eq!(&in_v2(rename, &exists)[..], b"\x02\x0a\x00\x01\x01a\x01z");
    let remove = Action::RemoveFromSeason { board: "b", season: "s", player: "a" };
    assert_eq!(&in_v2(remove, &always)[..], b"\x02\x0b\x00\x00\x01b\x01s\x01a");
}
