//! Every release decides each step of a restore as release 0.1.3 did.
//!
//! Commit 34b28bde wrote `logs-0.1.3.txt.gz`, which never changes: if this test fails, nodes of two
//! releases would diverge. The logs are those of the property test of `restore-board`, with more for
//! the nodes to decide: boards were uploaded despite their conflicts, forced or not, and steps were
//! repeated, left out, cut short or late. From seed 6000 on, an earlier copy of the board is uploaded as
//! it was, without the later bans. Logs that reach rare decisions were picked from 14,000.
//!
//! A log is a paragraph that begins with its seed. Each further line is an entry of term 1: the
//! milliseconds since the previous one, and the command in hexadecimal. Each step of a restore, and
//! the last entry, also has its response and the low 32 bits of the state's digest.

use std::process::Command;

use bytes::Bytes;
use raft_state_machine::{AppliedEntry, LogIndex, LogPosition, StateMachine as _, Term, Timestamp};

use crate::leaderboard::Leaderboard;
use crate::log::codec::Logged;

const LOGS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/src/leaderboard/restore/logs-0.1.3.txt.gz");

#[test]
fn restores_of_release_0_1_3_are_decided_alike() {
    let unpacked = Command::new("gzip").args(["-dc", LOGS]).output().unwrap();
    assert!(unpacked.status.success(), "{}", String::from_utf8_lossy(&unpacked.stderr));
    let text = String::from_utf8(unpacked.stdout).unwrap();
    let compared: usize = text.split_terminator("\n\n").map(replay).sum();
    assert_eq!(compared, 5933, "the file is read whole");
}

/// Returns how many entries it has compared.
fn replay(log: &str) -> usize {
    let (seed, entries) = log.split_once('\n').unwrap();
    let mut state = Leaderboard::default();
    let mut now = Timestamp(0);
    let mut compared = 0;
    for (index, line) in (1..).zip(entries.lines()) {
        let fields: Vec<_> = line.split(' ').collect();
        now.0 += fields[0].parse::<u64>().unwrap();
        let position = LogPosition::new(Term(1), LogIndex(index));
        let entry = AppliedEntry::new(position, now, from_hex(fields[1]));
        let response = state.apply(&entry);
        if let [_, _, pinned_response, pinned_digest] = fields[..] {
            assert_eq!(
                (response, state.digest().get() as u32),
                (from_hex(pinned_response), u32::from_str_radix(pinned_digest, 16).unwrap()),
                "seed {seed}, entry {index}: {:?}",
                Logged::decode(&entry.command).map(|it| it.command.action),
            );
            compared += 1;
        }
    }
    compared
}

fn from_hex(text: &str) -> Bytes {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}
