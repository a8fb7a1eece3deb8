//! Restoring a backup: a new cluster that begins with the state of an old one.

use std::io::{self, ErrorKind};
use std::sync::mpsc;

use raft_core::{
    DirectoryId, GroupId, HardState, LogBase, LogIndex, LogPosition, Membership, Timestamp, Write,
};
use raft_wal::{Completion, OpenError, Opened, Wal, WalConfig, WalError};

use crate::api::group::OnCompletion;
use crate::api::node::{configured_members, wal_config};
use crate::config::NodeConfig;
use crate::error::StartError;

mod file;
pub(crate) mod saved;
mod staging;

pub use file::BackupReader;

/// No cluster has ever reached this index.
const INDEX_MAX: u64 = 1 << 62;

/// How many indexes the new log skips after the backup: the old cluster may have returned them to
/// clients.
const LEFT_OUT: u64 = 1 << 32;

/// Bootstraps from a backup: creates the data directory of a node whose cluster begins with a
/// [snapshot](crate::StateMachine::snapshot) instead of an empty log. `position` is the last entry
/// that the snapshot contains (dissertation §5.1: the state, and the last included index and term).
/// For a file, call [`restore_from`](crate::restore_from). Then start the node. A [`Host`](crate::Host) takes this as its group 0, and restores any group
/// with [`restore_group`](crate::Host::restore_group).
///
/// Do this for **every** initial member, each with the same snapshot, position and time, and the
/// same `cluster` and `peers`. The id of the new cluster is derived from these, so a node with
/// another backup, or with none, is refused. Give the cluster another name than the old one. The
/// new log begins four billion indexes after `position`: clients may remember indexes that the old
/// cluster used after the backup, and these must not be used again. `timestamp` must not be earlier
/// than that of any entry in the snapshot.
///
/// Reads `snapshot` to its end, and blocks the thread while it reads and writes. The directory may
/// be a mount point, and the files get its owner. After a crash, repeat the call: until then, a
/// start fails with [`OpenError::InterruptedRestore`].
///
/// # Errors
/// If the configuration is invalid, `snapshot` fails, or the directory is not empty or cannot be written.
pub fn restore_backup(
    config: &NodeConfig,
    position: LogPosition,
    timestamp: Timestamp,
    snapshot: &mut dyn io::Read,
) -> Result<(), StartError> {
    config.validate()?;
    let dir = &config.data_dir;
    let base = restored_base(position, timestamp, configured_members(config)?)?;
    let mut wal = wal_config(config, GroupId(0), base.membership.clone());
    let write = |wal: WalConfig, snapshot| {
        write_initial_log(|done| Wal::open(wal, done), GroupId(0), base, snapshot, |_| Ok(()))
    };
    if let Some(disk) = raft_env::disk(dir) {
        wal.is_restoring = true;
        return staging::fill_disk(disk.as_ref(), dir, || write(wal, snapshot));
    }
    staging::fill_directory(dir, |staging| {
        wal.dir = staging;
        write(wal, snapshot)
    })
}

/// The base of a log that begins with a backup.
pub(crate) fn restored_base(
    position: LogPosition,
    timestamp: Timestamp,
    membership: Membership,
) -> Result<LogBase, StartError> {
    if !(1..INDEX_MAX).contains(&position.index.0) {
        let why = "the backup is as of an index that no log can have";
        return Err(StartError::Backup(io::Error::new(ErrorKind::InvalidInput, why)));
    }
    let index = LogIndex(position.index.0 + LEFT_OUT);
    let (position, membership_index) = (LogPosition::new(position.term, index), index);
    Ok(LogBase { position, timestamp, membership, membership_index })
}

/// Lets the empty log that `open` opens begin with this snapshot, unless `check_id` refuses the id of
/// the new cluster.
pub(crate) fn write_initial_log(
    open: impl FnOnce(OnCompletion) -> Result<Opened, OpenError>,
    group: GroupId,
    base: LogBase,
    snapshot: &mut dyn io::Read,
    check_id: impl FnOnce(DirectoryId) -> Result<(), StartError>,
) -> Result<(), StartError> {
    let failed = |error: WalError| StartError::Backup(io::Error::other(error));
    let (done, completions) = mpsc::channel();
    let Opened { wal, restored, identity, .. } = open(Box::new(move |it| drop(done.send(it))))?;
    if !restored.is_new() || restored.hard_state != HardState::default() {
        return Err(has_log_error(group));
    }
    let commit = |write: Write| {
        wal.submit(write.for_group(group));
        match raft_env::sync::recv(&completions) {
            Some(Completion::Durable(_)) => Ok(()),
            Some(Completion::Failed(error)) => Err(failed(error)),
            ended => Err(StartError::Backup(io::Error::other(format!("the log ended: {ended:?}")))),
        }
    };
    let state = HardState { term: base.position.term, voted_for: None };
    let mut writer = wal.snapshots().create(base).map_err(failed)?;
    // First, so that the log stays empty if the backup is damaged.
    io::copy(snapshot, &mut writer).map_err(StartError::Backup)?;
    let mut checked = Ok(());
    writer.update_base(|base, digest| {
        let id = derive_cluster_id(&identity.cluster, group, base, digest);
        base.membership = base.membership.named(Some(id), []);
        checked = check_id(id);
    });
    checked?;
    // The new cluster has no votes yet; its terms continue after those of the old one. Recovery takes a
    // snapshot of a later term than the log's for damage, so the term comes before the snapshot's name.
    commit(Write::detached(Some(state), None, Vec::new()))?;
    let snapshot = writer.finish().map_err(failed)?;
    commit(Write::detached_snapshot(None, snapshot, Vec::new()))?;
    wal.close().map_err(failed)
}

pub(crate) fn has_log_error(group: GroupId) -> StartError {
    let why = format!("the group {} has a log here: delete it first", group.0);
    StartError::Backup(io::Error::new(ErrorKind::AlreadyExists, why))
}

/// The id of a restored cluster. Nodes that are restored alike agree on it, also if different
/// releases restore them: never change this.
fn derive_cluster_id(name: &str, group: GroupId, base: &LogBase, digest: u128) -> DirectoryId {
    let numbers = [name.len() as u64, base.position.term.0, base.position.index.0];
    let numbers = numbers.into_iter().chain(base.membership.nodes().map(raft_core::NodeId::get));
    let mut bytes: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
    bytes.extend(digest.to_le_bytes().iter().chain(name.as_bytes()));
    if group.0 != 0 {
        bytes.extend(group.0.to_le_bytes());
    }
    DirectoryId::of_restored_cluster(raft_wal::snapshot_digest(&bytes))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::time::Duration;

    use bytes::Bytes;
    use raft_core::{NodeId, Term};

    use super::*;
    use crate::{AppliedEntry, Capture, Consistency, LocalCluster, RestoreError, StateMachine};

    /// Concatenates all commands; the response is the index of the entry.
    #[derive(Default)]
    struct Concatenator(Vec<u8>);

    impl StateMachine for Concatenator {
        fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
            self.0.extend_from_slice(&entry.command);
            entry.position.index.0.to_string().into()
        }

        fn snapshot(&self) -> Capture {
            Bytes::from(self.0.clone()).into()
        }

        fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
            let mut words = Vec::new();
            snapshot.read_to_end(&mut words)?;
            Ok(Self(words))
        }
    }

    const POSITION: LogPosition = LogPosition { term: Term(7), index: LogIndex(1000) };

    #[tokio::test]
    async fn restored_cluster_starts_with_state_of_backup() {
        let dir = tempfile::tempdir().unwrap();
        let from_backup = |config: &mut NodeConfig| {
            // A busy machine must cause neither an election nor a timeout.
            config.election_timeout = Duration::from_secs(1);
            config.request_timeout = Duration::from_mins(1);
            config.segment_bytes = 2 << 20;
            let (position, words) = (POSITION, &mut &b"before, "[..]);
            restore_backup(config, position, Timestamp(5), words).unwrap();
        };
        let machine = |_| Concatenator::default();
        let mut cluster =
            LocalCluster::start_with(dir.path(), 3, machine, from_backup).await.unwrap();
        let [first, second] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let said = cluster.node(first).propose("after".into()).await.unwrap();
        assert!(said.position.index.0 > POSITION.index.0 + LEFT_OUT, "{:?}", said.position);
        for round in 1..=2 {
            for node in cluster.nodes() {
                let words = node.read(Consistency::Linearizable).await.unwrap();
                assert_eq!(&words.0[..], b"before, after", "{round}");
            }
            // A restart must find the same state.
            cluster.stop(second).await.unwrap();
            cluster.restart(second, Concatenator::default()).await.unwrap();
            cluster.leader(Duration::from_secs(30)).await.unwrap();
        }
        cluster.shutdown().await.unwrap();
    }

    #[test]
    fn restore_backup_is_atomic_and_never_overwrites() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("1");
        let id = NodeId::new(1).unwrap();
        let peers = BTreeMap::from([(id, "127.0.0.1:7081".to_owned())]);
        let config = NodeConfig::new("c", id, &data, "127.0.0.1:7081".parse().unwrap(), peers);
        let restore = |position, mut from: &mut dyn io::Read| {
            restore_backup(&config, position, Timestamp(0), &mut from)
        };
        assert!(matches!(restore(LogPosition::ZERO, &mut io::empty()), Err(StartError::Backup(_))));

        struct FailingReader;
        impl io::Read for FailingReader {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(ErrorKind::UnexpectedEof.into())
            }
        }
        assert!(restore(POSITION, &mut FailingReader).is_err());
        assert!(!data.exists());
        // The remains of the failed attempt do no harm.
        restore(POSITION, &mut &b"state"[..]).unwrap();
        let error = restore(POSITION, &mut &b"state"[..]).unwrap_err();
        assert!(error.to_string().contains("not empty"), "{error}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
