//! The service's own view of the data directory, beside the files of the log.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use raft_env::durable::{self, Draft};
use raft_grpc::Timestamp;

/// A real directory, or a simulated one. Its methods block.
#[derive(Clone)]
pub(crate) struct DataDir(pub(crate) PathBuf);

impl DataDir {
    /// The names of the files in their order, except those that are not Unicode.
    pub(crate) fn list(&self) -> io::Result<Vec<String>> {
        let simulated = raft_env::disk(&self.0);
        let mut names = simulated.map_or_else(|| list_file_names(&self.0), |disk| disk.list())?;
        names.sort_unstable();
        Ok(names)
    }

    /// Removes a file durably.
    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.0.join(name);
        let removed = match raft_env::disk(&self.0) {
            Some(disk) => disk.remove(name).and_then(|()| disk.sync_directory()),
            None => durable::remove(&path),
        };
        removed.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
    }

    fn create_empty(&self, temporary: &str, name: &str) -> io::Result<()> {
        if let Some(disk) = raft_env::disk(&self.0) {
            return Draft::create_on(&*disk, temporary, name)?.publish_with(&[]);
        }
        // Whoever may copy the other files may copy this one.
        let mode = fs::metadata(self.0.join("LOCK"))?.permissions().mode() & 0o640;
        Draft::create(&self.0.join(temporary), &self.0.join(name), mode)?.publish_with(&[])
    }
}

fn list_file_names(dir: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(dir)?.map(|file| Ok(file?.file_name().into_string().ok()));
    names.filter_map(Result::transpose).collect()
}

/// A time that outlasts a restart, as the name of an empty file: `PREFIX-MILLISECONDS`. Such a file
/// cannot be torn, and earlier releases ignore it.
#[derive(Clone)]
pub(crate) struct StoredTime {
    dir: DataDir,
    prefix: &'static str,
}

impl StoredTime {
    pub(crate) const fn new(dir: DataDir, prefix: &'static str) -> Self {
        Self { dir, prefix }
    }

    /// How long ago the stored time is, if there is one that can be read.
    pub(crate) async fn age(&self, now: Timestamp) -> Option<Duration> {
        let this = self.clone();
        let files = raft_env::task::spawn_blocking(move || this.files()).await.ok()?.ok()?;
        let latest = files.into_iter().map(|(_, time)| time).max()?;
        Some(Duration::from_millis(now.0.saturating_sub(latest)))
    }

    /// Replaces or removes the time. After a failure, the next start has the old one.
    pub(crate) async fn set(&self, time: Option<Timestamp>) {
        let this = self.clone();
        if let Ok(Err(error)) = raft_env::task::spawn_blocking(move || this.write(time)).await {
            tracing::warn!(%error, "cannot store the time `{}`", self.prefix);
        }
    }

    fn write(&self, time: Option<Timestamp>) -> io::Result<()> {
        let Self { dir, prefix } = self;
        if let Some(Timestamp(time)) = time {
            dir.create_empty(&format!("{prefix}.new"), &format!("{prefix}-{time}"))?;
        }
        let mut outdated = self.files()?.into_iter().filter(|it| Some(Timestamp(it.1)) != time);
        outdated.try_for_each(|(name, _)| dir.remove(&name))
    }

    fn files(&self) -> io::Result<Vec<(String, u64)>> {
        let with_time = |name: String| {
            let time = name.strip_prefix(self.prefix)?.strip_prefix('-')?.parse().ok()?;
            Some((name, time))
        };
        Ok(self.dir.list()?.into_iter().filter_map(with_time).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stored_time_is_replaced_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("LOCK"), "").unwrap();
        let dir = DataDir(directory.path().to_owned());
        let time = StoredTime::new(dir.clone(), "seen");
        time.set(Some(Timestamp(9000))).await;
        time.set(Some(Timestamp(1000))).await;
        assert_eq!(dir.list().unwrap(), ["LOCK", "seen-1000"]);
        assert_eq!(time.age(Timestamp(3000)).await, Some(Duration::from_secs(2)));
        time.set(None).await;
        assert_eq!(time.age(Timestamp(3000)).await, None);
    }
}
