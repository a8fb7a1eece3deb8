//! The formats that release 0.1.4 (commit ff4af7f0) has stored in users' logs, snapshots and backups. That program
//! wrote all bytes in this file and in `state-0.1.4.backup`, and they never change.

use std::fs;

use raft_grpc::{
    BackupReader, CommandId, Consistency, ExactlyOnce, IdRefusal, LocalCluster, LogIndex,
    LogPosition, NodeConfig, Term, restore_from,
};
use recipes::exactly_once::{Add, Counter, add};

use crate::{encode, n};

/// With the default limits, and without answers.
const EMPTY: (&str, &str) = (
    "010000000000000186a000000000010000000000000000000000",
    "[1,0,0,0,0,0,0,1,134,160,0,0,0,0,1,0,0,0,0,0,0,0,0,0,0,0]",
);

/// With limits of 2 answers and 9 bytes, after the answers "a" and "".
const FULL: (&str, &str) = (
    "0100000000000000000200000000000000090000000000000002000000000000000200000000000000030000000000000001\
     61000000000000000400000000000000050000000000000000",
    "[1,0,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0,9,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0,3,0,0,0,0,0,0,0,1,\
     97,0,0,0,0,0,0,0,4,0,0,0,0,0,0,0,5,0,0,0,0,0,0,0,0]",
);

/// The same after the answer "bc", which has displaced the first.
const OVERFLOWN: (&str, &str) = (
    "0101000000000000000200000000000000030000000000000002000000000000000900000000000000020000000000000004\
     000000000000000500000000000000000000000000000006000000000000000700000000000000026263",
    "[1,1,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0,3,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0,9,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0,4,\
     0,0,0,0,0,0,0,5,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,6,0,0,0,0,0,0,0,7,0,0,0,0,0,0,0,2,98,99]",
);

#[track_caller]
fn assert_pinned(once: &ExactlyOnce, (hex, json): (&str, &str)) {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let (pinned, mut written) = (Vec::from_iter((0..hex.len()).step_by(2).map(byte)), Vec::new());
    once.write_to(&mut written).unwrap();
    assert_eq!(written, pinned);
    assert_eq!(&ExactlyOnce::read_from(&mut &pinned[..]).unwrap(), once);
    assert_eq!(serde_json::to_string(once).unwrap(), json);
    assert_eq!(&serde_json::from_str::<ExactlyOnce>(json).unwrap(), once);
}

#[test]
fn exactly_once_of_release_0_1_4_keeps_its_bytes_and_json() {
    assert_pinned(&ExactlyOnce::default(), EMPTY);
    let apply = |once: &mut ExactlyOnce, after, answer: &'static str| {
        once.apply(CommandId::new(LogIndex(after), after + 1), LogIndex(9), || answer.into())
    };
    let mut once = ExactlyOnce::with_limits(2, 9);
    apply(&mut once, 2, "a").unwrap();
    apply(&mut once, 4, "").unwrap();
    assert_pinned(&once, FULL);
    apply(&mut once, 6, "bc").unwrap();
    assert_pinned(&once, OVERFLOWN);

    let (refusals, json) =
        ([IdRefusal::TooOld, IdRefusal::AheadOfLog], r#"["TooOld","AheadOfLog"]"#);
    assert_eq!(serde_json::to_string(&refusals).unwrap(), json);
    assert_eq!(serde_json::from_str::<[IdRefusal; 2]>(json).unwrap(), refusals);
}

#[test]
fn command_id_of_release_0_1_4_keeps_its_text_and_bytes() {
    let (id, text) =
        (CommandId::new(LogIndex(1041), 0x003a_9c0e_7b21_d864), "1041-003a9c0e7b21d864");
    assert_eq!((id.to_string().as_str(), text.parse()), (text, Ok(id)));
    assert_eq!(serde_json::to_value(id).unwrap(), text);
    assert_eq!(serde_json::from_value::<CommandId>(text.into()).unwrap(), id);
    assert_eq!(id.to_bytes(), [0, 0, 0, 0, 0, 0, 4, 17, 0, 58, 156, 14, 123, 33, 216, 100]);
}

#[test]
fn command_of_release_0_1_4_keeps_its_bytes() {
    let add = b"\x01{\"id\":\"1-0000000000000014\",\"step\":20}";
    assert_eq!(encode(&Add { id: CommandId::new(LogIndex(1), 20), step: 20 }), &add[..]);
}

/// The recipe saved a counter that had added 100, 20 and 3, each with that number as the id's nonce.
#[tokio::test]
async fn backup_of_release_0_1_4_is_restored_with_its_ids() {
    let file = include_bytes!("state-0.1.4.backup");
    let reader = BackupReader::new(&file[..]).unwrap();
    assert_eq!(reader.position, LogPosition::new(Term(1), LogIndex(4)));
    assert!(!reader.has_checksums());

    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("state.backup"), file).unwrap();
    let restore = |member: &mut NodeConfig| {
        restore_from(member, directory.path().join("state.backup")).unwrap();
    };
    let cluster = LocalCluster::start_with(directory.path(), 1, |_| Counter::default(), restore);
    let cluster = cluster.await.unwrap();
    let retry = Add { id: CommandId::new(LogIndex(1), 20), step: 20 };
    assert_eq!(add(&cluster.node(n(1)), retry).await.unwrap(), Ok(120));
    assert_eq!(cluster.node(n(1)).query(Consistency::Linearizable, |it| it.count).await, Ok(123));
    cluster.shutdown().await.unwrap();
}
