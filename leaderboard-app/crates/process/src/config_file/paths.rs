//! Paths in a configuration file: relative to the file's directory, or after `~` to the home.
//!
//! A set-up may have its data at such a path below the working directory instead. That place stays
//! in use, because a node would otherwise start empty.

use std::env;
use std::path::{self, Path, PathBuf};

/// The path that `text` means as the value of `key` in `file`, and perhaps a warning.
pub(super) fn resolve(
    key: &str,
    text: &str,
    file: &Path,
) -> Result<(PathBuf, Option<String>), String> {
    if ["", "-"].contains(&text) || Path::new(text).is_absolute() {
        return Ok((text.into(), None));
    }
    let absolute = |path: &Path| path::absolute(path).map_err(|error| format!("`{key}`: {error}"));
    let (file, by_working_dir) = (absolute(file)?, absolute(Path::new(text))?);
    // A pipe, or standard input, is in no directory.
    let is_stream = |dir: &Path| {
        !file.is_file() || ["/dev", "/dev/fd", "/proc/self/fd"].map(Path::new).contains(&dir)
    };
    let meant = match (Path::new(text).strip_prefix("~"), file.parent()) {
        (Ok(rest), _) => env::home_dir().filter(|it| it.is_absolute()).map(|it| it.join(rest)),
        _ if text.starts_with('~') => None,
        (_, Some(dir)) if !is_stream(dir) => Some(dir.join(text)),
        _ => Some(by_working_dir.clone()),
    };
    choose_location(key, meant, by_working_dir)
}

/// Chooses between the place that is `meant`, if it is known, and the one below the working directory.
fn choose_location(
    key: &str,
    meant: Option<PathBuf>,
    other: PathBuf,
) -> Result<(PathBuf, Option<String>), String> {
    let is_in_use = |path: &Path| match key {
        // The lock file of a node, the identity in a copy of its directory, or a launcher's file.
        "data-dir" | "data_dir" => {
            // A directory that this user cannot enter may have another user's data.
            let may_have = |name: &&str| path.join(name).try_exists().unwrap_or(true);
            may_exist(path)
                && !path.is_file()
                && ["LOCK", "IDENTITY", "launcher"].iter().any(may_have)
        }
        _ => may_exist(path),
    };
    let is_other = |meant: &Path| {
        meant != other
            && meant.canonicalize().ok().is_none_or(|it| Some(it) != other.canonicalize().ok())
    };
    match meant {
        Some(meant) if !is_in_use(&other) || !is_other(&meant) => Ok((meant, None)),
        Some(meant) if is_in_use(&meant) => Err(format!(
            "`{key}` can mean {} or {}, and both exist: write the absolute path",
            meant.display(),
            other.display()
        )),
        None if !is_in_use(&other) => {
            Err(format!("the home directory in `{key}` is not known: write the absolute path"))
        }
        _ => {
            let warning = format!(
                "`{key}` of the configuration file is found only from this working directory, at \
                 {}: write that absolute path into the file",
                other.display()
            );
            Ok((other, Some(warning)))
        }
    }
}

/// Whether there is such a file. Data behind an I/O error must not be passed over; but what this
/// user may not see, it cannot have used.
fn may_exist(path: &Path) -> bool {
    use std::io::ErrorKind::{NotADirectory, PermissionDenied};
    path.try_exists()
        .unwrap_or_else(|error| !matches!(error.kind(), NotADirectory | PermissionDenied))
}
