use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn id(after: u64, nonce: u64) -> CommandId {
    CommandId::new(LogIndex(after), nonce)
}

fn bytes_of(once: &ExactlyOnce) -> Vec<u8> {
    let mut bytes = Vec::new();
    once.write_to(&mut bytes).unwrap();
    bytes
}

fn example() -> ExactlyOnce {
    let mut once = ExactlyOnce::with_limits(1, 9);
    once.apply(id(2, 3), LogIndex(7), || "a".into()).unwrap();
    once.apply(id(4, 5), LogIndex(8), || "bc".into()).unwrap();
    once
}

proptest! {
    #[test]
    fn id_in_any_history_acts_once_and_keeps_its_answer(
        limits in vec((0..8_u64, 0..40_u64), 4),
        commands in vec((0..20_u64, 0..3_u64, 0..12_usize), 0..80),
    ) {
        let mut once = ExactlyOnce::default();
        let (mut first, mut too_old) = (BTreeMap::new(), BTreeSet::new());
        for (at, (after, nonce, length)) in commands.into_iter().enumerate() {
            let (answers_max, bytes_max) = limits[at / 20];
            once.set_limits(answers_max, bytes_max);
            let id = id(after, nonce);
            let answer = once.apply(id, LogIndex(at as u64), || {
                let answer = Bytes::from(vec![at as u8; length]);
                assert!(first.insert(id, answer.clone()).is_none() && !too_old.contains(&id));
                answer
            });
            match answer {
                Ok(answer) => prop_assert_eq!(&answer, &first[&id]),
                Err(IdRefusal::TooOld) => drop(too_old.insert(id)),
                Err(IdRefusal::AheadOfLog) => prop_assert!(after >= at as u64),
            }
            prop_assert!(once.answers.len() as u64 <= answers_max);
            prop_assert!(once.answers.values().map(|it| it.len() as u64).sum::<u64>() <= bytes_max);
            prop_assert_eq!(&ExactlyOnce::read_from(&mut &bytes_of(&once)[..]).unwrap(), &once);
        }
    }

    #[test]
    fn id_as_text_or_bytes_keeps_value_and_order(a: (u64, u64), b: (u64, u64)) {
        let (a, b) = (id(a.0, a.1), id(b.0, b.1));
        prop_assert_eq!(a.to_string().parse(), Ok(a));
        prop_assert_eq!(CommandId::from_bytes(a.to_bytes()), a);
        prop_assert_eq!(a.to_bytes().cmp(&b.to_bytes()), a.cmp(&b));
    }

    #[test]
    fn read_of_damaged_bytes_fails_or_gives_what_they_say(at in 0..68_usize, byte: u8) {
        let mut bytes = bytes_of(&example());
        prop_assert!(ExactlyOnce::read_from(&mut &bytes[..at]).is_err());
        bytes[at] = byte;
        if let Ok(once) = ExactlyOnce::read_from(&mut &bytes[..]) {
            prop_assert!(bytes.starts_with(&bytes_of(&once)));
        }
    }
}

#[test]
fn answer_at_either_limit_is_kept_until_next_command() {
    for mut once in [ExactlyOnce::with_limits(3, 99), ExactlyOnce::with_limits(99, 6)] {
        let mut apply = |after| once.apply(id(after, 0), LogIndex(9), || "ab".into());
        for after in [0, 1, 2, 0, 3] {
            assert_eq!(apply(after), Ok("ab".into()));
        }
        assert_eq!(apply(0), Err(IdRefusal::TooOld));
        assert_eq!(apply(9), Err(IdRefusal::AheadOfLog));
        assert_eq!(apply(1), Ok("ab".into()));
    }
}

#[test]
fn format_and_default_limits_are_pinned() {
    let numbers = [2, 3, 1, 9, 1, 4, 5, 2].map(u64::to_be_bytes).concat();
    let pinned = [&[1, 1], &numbers[..], b"bc", b"the rest of the snapshot"].concat();
    let mut rest = &pinned[..];
    assert_eq!(ExactlyOnce::read_from(&mut rest).unwrap(), example());
    assert_eq!(rest, b"the rest of the snapshot");
    assert_eq!(ExactlyOnce::default(), ExactlyOnce::with_limits(100_000, 16_777_216));
}

#[test]
fn read_of_answer_that_should_be_dropped_fails() {
    let too_old = ExactlyOnce { dropped: Some(id(4, 5)), ..example() };
    let too_many = ExactlyOnce { answers_max: 0, ..example() };
    for once in [too_old, too_many] {
        assert!(ExactlyOnce::read_from(&mut &bytes_of(&once)[..]).is_err(), "{once:?}");
    }
}

#[test]
fn id_from_other_text_is_refused() {
    for text in ["", "7", "7-5f3a9c0e7b21d86", "-5f3a9c0e7b21d864", "7-5f3a9c0e7b21d86x"] {
        assert!(text.parse::<CommandId>().is_err(), "{text}");
    }
}
