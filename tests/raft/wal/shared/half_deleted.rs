//! Directories in which release 0.1.6 has not finished the deletion of a group.
//!
//! `half-deleted-0.1.6.tar.gz` has six that a `SharedDisk` of commit `8b4ee0df` wrote on a simulated
//! disk. Group 7 has six entries. So had the group in the directory's name, in three segments, and it
//! had a snapshot. Group 0 has directories of its own because its segments have no prefix.
//!
//! - `renaming-<g>`: `IDENTITY` and two segments have the prefix `deleting.tmp-`.
//! - `removing-<g>`: `IDENTITY` and a segment are gone, and the other files have that prefix.
//! - `restarted-<g>`: a start on `renaming-<g>` has failed, and left the tombstone as `deleting-0<g>`.

use raft_core::{GroupId, LogIndex, LogPosition, Term};
use raft_wal::sim::SimDisk;
use raft_wal::{GroupFiles, Tombstone};

use super::group_files::{is_whole, vote};
use super::journals::{import, open_host, unpack};

fn for_each_directory(check: impl Fn(&SimDisk, u64, &str)) {
    for stage in ["renaming", "removing", "restarted"] {
        for group in [0, 5] {
            let name = format!("{stage}-{group}");
            check(&unpack("half-deleted-0.1.6.tar.gz", &name), group, &name);
        }
    }
}

fn assert_keeps_promises(tombstone: Option<Tombstone>, name: &str) {
    let promises = tombstone.map(|it| (it.hard_state, it.last, it.is_unknown));
    assert_eq!(promises, Some((vote(), LogPosition::new(Term(3), LogIndex(6)), false)), "{name}");
}

#[test]
fn deletion_of_release_0_1_6_is_finished_by_shared_log() {
    for_each_directory(|disk, group, name| {
        let log = open_host(disk).unwrap();
        assert_eq!(log.groups(), [GroupId(7)], "{name}");
        assert_eq!(log.files_of(GroupId(group)), GroupFiles::Deleted, "{name}");
        let claim = log.claim(GroupId(group)).unwrap();
        assert_keeps_promises(claim.tombstone().unwrap(), name);
        claim.delete().unwrap();
        assert_keeps_promises(claim.tombstone().unwrap(), name);
        drop(claim);
        assert!(is_whole(&import(&log, 7).unwrap()), "{name}");
        let mut left = disk.names();
        left.retain(|it| !it.starts_with("shared."));
        assert_eq!(left, ["JOURNAL"], "{name}");
        assert!(import(&log, group).unwrap().is_new(), "{name}");
    });
}
