//! The replicated state: keys and values in a `redb` database, which may be larger than the memory.
//!
//! A command begins with its kind: `P` puts a value under a key, `D` deletes a key.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, DirectoryId, LogIndex, LogPosition, NoRoom, RestoreError, StateMachine,
    SyncState, Term,
};
use redb::{
    Database, DatabaseError, Durability, ReadableDatabase as _, ReadableTable as _,
    TableDefinition, WriteTransaction,
};

const VALUES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("values");
/// The index and the term of the last entry that the database reflects.
const SAVED: TableDefinition<'_, (), (u64, u64)> = TableDefinition::new("saved");
/// The id of the cluster that the database belongs to. Snapshots do not have it.
const CLUSTER: TableDefinition<'_, (), u128> = TableDefinition::new("cluster");

/// How much of the database is kept in memory, besides what the system caches of its file.
const CACHE_BYTES: usize = 256 << 20;

/// How many bytes may be written to the database until it is synced. A restart may have to apply their
/// commands again, and `redb` keeps their pages in memory meanwhile.
const UNSYNCED_MAX: usize = 64 << 20;
/// The size of a batch in the database, beside the commands.
const BATCH_BYTES: usize = 16 << 10;

/// The space that must stay free on the disk, for the pages that a change copies and for a sync.
const RESERVE_BYTES: u64 = 16 << 20;

/// The command that puts a value under a key.
#[must_use]
pub fn put(key: &str, value: &[u8]) -> Vec<u8> {
    // The node refuses a longer key as too large.
    let length = u32::try_from(key.len()).unwrap_or(u32::MAX).to_be_bytes();
    [b"P", &length[..], key.as_bytes(), value].concat()
}

/// The command that deletes a key.
#[must_use]
pub fn delete(key: &str) -> Vec<u8> {
    [b"D", key.as_bytes()].concat()
}

/// The key of a command, and the value if it puts one. `None` if this is no command.
#[must_use]
pub fn parse(command: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let (kind, rest) = command.split_first()?;
    match kind {
        b'P' => {
            let (length, rest) = rest.split_first_chunk()?;
            let (key, value) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            Some((key, Some(value)))
        }
        b'D' => Some((rest, None)),
        _ => None,
    }
}

/// The state machine.
#[derive(Debug)]
pub struct Store {
    database: Arc<Database>,
    /// The file of the database, to ask for the room on its disk.
    file: Arc<File>,
    /// The commands of the current batch.
    batch: Vec<Bytes>,
    /// How much was written since the last sync.
    unsynced: usize,
}

impl Store {
    /// Opens the database, or creates it.
    ///
    /// # Errors
    /// If the file cannot be written, or is no database.
    pub fn open(file: &Path) -> Result<Self, RestoreError> {
        let database = open_database(file)?;
        let begin = begin_durable_write(&database)?;
        drop((begin.open_table(VALUES)?, begin.open_table(SAVED)?, begin.open_table(CLUSTER)?));
        begin.commit()?;
        Ok(Self {
            database: Arc::new(database),
            file: Arc::new(File::open(file)?),
            batch: Vec::new(),
            unsynced: 0,
        })
    }

    /// Another handle to the same database.
    fn clone_handle(&self) -> Self {
        let (database, file) = (Arc::clone(&self.database), Arc::clone(&self.file));
        Self { database, file, batch: Vec::new(), unsynced: 0 }
    }

    /// After a failed write `redb` is unusable until it is opened again, so this asks before.
    fn check_free_space(&self, bytes: usize) -> io::Result<()> {
        let disk = rustix::fs::fstatvfs(&self.file)?;
        let needed = bytes as u64 * 4 + RESERVE_BYTES;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < needed {
            return Err(NoRoom::default().into());
        }
        Ok(())
    }

    /// The value of a key.
    ///
    /// # Errors
    /// If the database cannot be read.
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>, RestoreError> {
        let values = self.database.begin_read()?.open_table(VALUES)?;
        Ok(values.get(key.as_bytes())?.map(|value| value.value().to_vec()))
    }

    fn read_position(&self) -> Result<LogPosition, RestoreError> {
        let saved = self.database.begin_read()?.open_table(SAVED)?;
        let saved = saved.get(())?.map(|saved| saved.value());
        Ok(saved.map_or(LogPosition::ZERO, |(index, term)| {
            LogPosition::new(Term(term), LogIndex(index))
        }))
    }

    fn commit_batch(&self, applied: LogPosition, is_synced: bool) -> Result<(), RestoreError> {
        let mut change = begin_durable_write(&self.database)?;
        if !is_synced {
            change.set_quick_repair(false);
            change.set_durability(Durability::None)?;
        }
        {
            let mut values = change.open_table(VALUES)?;
            for command in &self.batch {
                match parse(command).expect("`knows` has read it") {
                    (key, Some(value)) => values.insert(key, value)?,
                    (key, None) => values.remove(key)?,
                };
            }
        }
        write_position(&change, applied)?;
        Ok(change.commit()?)
    }
}

fn write_position(change: &WriteTransaction, at: LogPosition) -> Result<(), RestoreError> {
    change.open_table(SAVED)?.insert((), (at.index.0, at.term.0))?;
    Ok(())
}

/// Converts a file of release 0.1 in place. A service that begins from this example can leave that out.
fn open_database(file: &Path) -> Result<Database, RestoreError> {
    let open = || Database::builder().set_cache_size(CACHE_BYTES).create(file);
    match open() {
        Err(DatabaseError::UpgradeRequired(_)) => {
            redb2::Database::open(file)?.upgrade()?;
            Ok(open()?)
        }
        opened => Ok(opened?),
    }
}

/// Begins a change that is synced when it ends, with all earlier ones.
fn begin_durable_write(database: &Database) -> Result<WriteTransaction, RestoreError> {
    let mut change = database.begin_write()?;
    // Without this, the database would check its whole file after a crash.
    change.set_quick_repair(true);
    Ok(change)
}

impl StateMachine for Store {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.batch.push(entry.command.clone());
        Bytes::new()
    }

    fn knows(command: &[u8]) -> bool {
        parse(command).is_some()
    }

    fn end_batch(&mut self, applied: LogPosition) -> io::Result<()> {
        let bytes = self.batch.iter().map(Bytes::len).sum::<usize>() + BATCH_BYTES;
        // The node applies the batch again when there is room.
        self.check_free_space(bytes).inspect_err(|_| self.batch.clear())?;
        // The log has the commands already, so most batches need no sync of their own.
        self.unsynced += bytes;
        // On a disk that is nearly full, no pages may wait: `check_free_space` does not see them.
        let is_due = self.unsynced >= UNSYNCED_MAX || self.check_free_space(UNSYNCED_MAX).is_err();
        self.commit_batch(applied, is_due).map_err(io::Error::other)?;
        self.batch.clear();
        if is_due {
            self.unsynced = 0;
        }
        Ok(())
    }

    fn sync(&self) -> Option<SyncState> {
        let store = self.clone_handle();
        let sync = move || -> Result<_, RestoreError> {
            let saved = store.read_position()?;
            // An empty change syncs all earlier ones as well.
            begin_durable_write(&store.database)?.commit()?;
            Ok(saved)
        };
        Some(Box::new(move || sync().map_err(io::Error::other)))
    }

    fn try_saved(&self) -> io::Result<LogPosition> {
        self.read_position().map_err(io::Error::other)
    }

    fn save_cluster(&mut self, cluster: DirectoryId) -> io::Result<()> {
        self.check_free_space(0)?;
        let save = || -> Result<_, RestoreError> {
            let change = begin_durable_write(&self.database)?;
            change.open_table(CLUSTER)?.insert((), cluster.get())?;
            Ok(change.commit()?)
        };
        save().map_err(io::Error::other)
    }

    fn saved_cluster(&self) -> io::Result<Option<DirectoryId>> {
        let read = || -> Result<_, RestoreError> {
            let cluster = self.database.begin_read()?.open_table(CLUSTER)?;
            Ok(cluster.get(())?.and_then(|id| DirectoryId::new(id.value())))
        };
        read().map_err(io::Error::other)
    }

    /// Keys and values are copied as they are, so they read back without a check.
    fn snapshot(&self) -> Capture {
        let open = || -> Result<_, RestoreError> {
            let read = self.database.begin_read()?;
            Ok((read.open_table(VALUES)?, read.open_table(SAVED)?))
        };
        let (state, database) = (open(), Arc::clone(&self.database));
        Capture::new(move |to| {
            // The tables can be read only while the database is open, and the node may have stopped.
            let _database = database;
            let (values, saved) = state.map_err(io::Error::other)?;
            let at = saved.get(()).map_err(io::Error::other)?.map_or((0, 0), |saved| saved.value());
            to.write_all(&at.0.to_be_bytes())?;
            to.write_all(&at.1.to_be_bytes())?;
            for pair in values.iter().map_err(io::Error::other)? {
                let (key, value) = pair.map_err(io::Error::other)?;
                for part in [key.value(), value.value()] {
                    to.write_all(&(part.len() as u32).to_be_bytes())?;
                    to.write_all(part)?;
                }
            }
            Ok(())
        })
    }

    /// Replaces the contents of the database in one transaction; reads see the old ones until then.
    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut eight = || {
            let mut bytes = [0; 8];
            snapshot.read_exact(&mut bytes).map(|()| u64::from_be_bytes(bytes))
        };
        let (index, term) = (eight()?, eight()?);
        let change = begin_durable_write(&self.database)?;
        change.delete_table(VALUES)?;
        {
            let mut values = change.open_table(VALUES)?;
            while let Some(key) = read_snapshot_field(snapshot)? {
                let value = read_snapshot_field(snapshot)?.ok_or("a key without a value")?;
                self.check_free_space(key.len() + value.len())?;
                values.insert(&key[..], &value[..])?;
            }
        }
        write_position(&change, LogPosition::new(Term(term), LogIndex(index)))?;
        change.commit()?;
        Ok(self.clone_handle())
    }
}

/// A key or a value of a snapshot, or `None` at its end.
///
/// # Errors
/// If the snapshot ends within the field.
pub fn read_snapshot_field(from: &mut dyn Read) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 4];
    if from.read(&mut length[..1])? == 0 {
        return Ok(None);
    }
    from.read_exact(&mut length[1..])?;
    let length = u32::from_be_bytes(length);
    let mut part = Vec::new();
    // Takes memory only for what is there.
    let read = from.take(length.into()).read_to_end(&mut part)?;
    if read == length as usize { Ok(Some(part)) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
