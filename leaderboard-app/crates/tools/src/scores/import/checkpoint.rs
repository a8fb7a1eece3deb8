//! How far an import has come: a small file beside the imported one, until all of it has counted.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use leaderboard_app_score_files::{BadRow, Scale, bad_rows_header};
use raft_env::durable::{self, Draft};
use serde::{Deserialize, Serialize};

use super::names::NameCounts;
use crate::client::download::ORDINARY;
use crate::exit::{FAILED, Failure};

/// The end of the name of the file.
pub(super) const NOTE: &str = ".import";

/// The place of an import in its file. The file is not needed if it is still the same up to here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The number of rows before it.
    pub(super) rows: u64,
    /// The line of the last of them.
    pub(super) line: u64,
    /// The hash of these rows, and of what they are imported to.
    pub(super) hash: String,
}

/// An import that has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ImportProgress {
    /// The hash of the board, and that of the file or a random text.
    pub(super) target: String,
    pub(super) from_line: u64,
    pub(super) place: Checkpoint,
    pub(super) counted: u64,
    /// Rows that had counted in an earlier import.
    pub(super) repeated: u64,
    /// Counted rows that have changed no score. The notes of older releases lack it.
    #[serde(default)]
    pub(super) unchanged: u64,
    /// The log index of the first batch of which a row has counted. The notes of older releases lack it.
    #[serde(default)]
    pub(super) first_index: Option<u64>,
    pub(super) refused: u64,
    /// The length of the file with the bad rows.
    pub(super) refused_bytes: u64,
    /// The value of `--name-column`, and what has become of the names. The notes of older releases
    /// lack both.
    #[serde(default)]
    pub(super) name_column: Option<String>,
    #[serde(default)]
    pub(super) names: NameCounts,
}

/// The name of a file beside another one.
pub(super) fn path_with_suffix(file: &Path, end: &str) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(end);
    file.with_file_name(name)
}

pub(super) fn file_failure(file: &Path, error: &io::Error) -> Failure {
    Failure { exit_code: FAILED, message: format!("{}: {error}", file.display()) }
}

impl ImportProgress {
    /// The import that a run with this `--from-line` would continue.
    pub(super) fn read(from: &Path, from_line: Option<u64>) -> Result<Option<Self>, Failure> {
        Ok(Self::read_any(from)?.filter(|it| from_line.is_none_or(|line| line == it.from_line)))
    }

    fn read_any(from: &Path) -> Result<Option<Self>, Failure> {
        match fs::read(from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(file_failure(from, &error)),
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| {
                let why = format!(
                    "{error}. This note of an interrupted import is damaged, and some rows may have \
                     counted. See which rows are on the board, delete the note, and name the first \
                     row that is missing with --from-line. An import from the beginning can count \
                     rows twice, and with --again it does"
                );
                file_failure(from, &io::Error::new(io::ErrorKind::InvalidData, why))
            }),
        }
    }

    /// Fails if [`ImportProgress::write`] would, before anything has counted.
    pub(super) fn check_writable(to: &Path) -> Result<(), Failure> {
        Self::explain_write_error(to, Self::draft(to).map(drop))
    }

    /// Replaces the file durably: it may have the only copy of a random key.
    pub(super) fn write(&self, to: &Path) -> Result<(), Failure> {
        let bytes = serde_json::to_vec(self).expect("texts and numbers are JSON");
        Self::explain_write_error(to, Self::draft(to).and_then(|it| it.publish_with(&bytes)))
    }

    fn draft(to: &Path) -> io::Result<Draft<'static>> {
        Draft::create(&path_with_suffix(to, ".new"), to, ORDINARY)
    }

    fn explain_write_error(to: &Path, outcome: io::Result<()>) -> Result<(), Failure> {
        outcome.map_err(|error| {
            let why = format!(
                "{error}. The import notes here how far it is. Copy the imported file to a \
                 directory where you may write, or use `-` and standard input"
            );
            file_failure(to, &io::Error::new(error.kind(), why))
        })
    }
}

/// The file with the rows that did not count.
pub(super) struct BadRowsFile {
    pub(super) path: PathBuf,
    pub(super) scale: Option<Scale>,
    file: Option<File>,
    has_unsynced_rows: bool,
    /// The new name of an earlier file.
    earlier: Option<PathBuf>,
}

impl BadRowsFile {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self { path, scale: None, file: None, has_unsynced_rows: false, earlier: None }
    }

    /// Adds a row, after the ones that `so_far` knows of.
    pub(super) fn add(&mut self, row: &BadRow, so_far: &mut ImportProgress) -> Result<(), Failure> {
        let has_names = so_far.name_column.is_some();
        let mut bytes = Vec::new();
        if so_far.refused_bytes == 0 {
            bytes.extend_from_slice(bad_rows_header(self.scale, has_names).as_bytes());
        }
        row.write_csv(has_names, &mut bytes);
        let written = self.open(so_far.refused_bytes).and_then(|file| file.write_all(&bytes));
        written.map_err(|error| {
            let why = format!(
                "{error}. The refused rows are listed here: import in a writable directory"
            );
            file_failure(&self.path, &io::Error::other(why))
        })?;
        self.has_unsynced_rows = true;
        so_far.refused += 1;
        so_far.refused_bytes += bytes.len() as u64;
        Ok(())
    }

    /// Makes the rows durable. A continued import does not list those before its checkpoint again.
    pub(super) fn sync(&mut self) -> Result<(), Failure> {
        let is_due = std::mem::take(&mut self.has_unsynced_rows);
        let Some(file) = self.file.as_ref().filter(|_| is_due) else { return Ok(()) };
        durable::sync_file(file).map_err(|error| file_failure(&self.path, &error))
    }

    /// Removes the file, if this import has begun it, and gives an earlier one its name back.
    pub(super) fn discard(&self) {
        if self.file.is_some() {
            let _ = fs::remove_file(&self.path);
        }
        if let Some(earlier) = &self.earlier {
            let _ = durable::rename(earlier, &self.path);
        }
    }

    /// Puts the file in the place of the list that was imported, and returns the new name of that.
    /// With the rows that have counted still in it, these would count again when the others are
    /// corrected. If there is an error, both files keep their names.
    pub(super) fn replace_input(&mut self, imported: &Path) -> Option<PathBuf> {
        let mut list = Self::new(imported.to_path_buf());
        let moved = list.rotate_previous().and_then(|()| durable::rename(&self.path, imported));
        // If only the last sync has failed, the file is in its new place.
        if moved.is_err() && self.path.exists() {
            list.discard();
            return None;
        }
        self.path = imported.to_path_buf();
        list.earlier
    }

    /// Renames the file of an earlier import, which may have corrections.
    fn rotate_previous(&mut self) -> io::Result<()> {
        if !self.path.exists() {
            return Ok(());
        }
        let names = (1_u32..).map(|number| path_with_suffix(&self.path, &format!(".{number}")));
        if let Some(free) = names.into_iter().find(|name| !name.exists()) {
            durable::rename(&self.path, self.earlier.insert(free))?;
        }
        Ok(())
    }

    fn open(&mut self, end: u64) -> io::Result<&mut File> {
        use std::io::Seek as _;
        if self.file.is_none() {
            if end == 0 {
                self.rotate_previous()?;
            }
            let options = File::options().write(true).create(true).truncate(false).open(&self.path);
            let mut file = options?;
            // The rows after the noted place will be read again.
            file.set_len(end)?;
            file.seek(io::SeekFrom::End(0))?;
            self.file = Some(file);
            durable::sync_name(&self.path)?;
        }
        Ok(self.file.as_mut().expect("it was opened above"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_bad_rows_file_is_preserved() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.csv.refused.csv");
        for corrections in ["first", "second"] {
            fs::write(&path, corrections).unwrap();
            BadRowsFile::new(path.clone())
                .add(&BadRow::default(), &mut ImportProgress::default())
                .unwrap();
        }
        let read = |end| fs::read_to_string(path_with_suffix(&path, end)).unwrap();
        assert_eq!((read(".1"), read(".2")), ("first".into(), "second".into()));
        assert!(read("").starts_with(&bad_rows_header(None, false)));
    }
}
