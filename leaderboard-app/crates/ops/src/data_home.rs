//! The user's data directory.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

/// The place of the file or directory `name` of this program in the user's data directory, as the XDG Base Directory Specification defines
/// it: `$XDG_DATA_HOME`, or `~/.local/share`. `None` if the user has no home.
pub fn data_path(name: &str) -> Option<PathBuf> {
    resolve(env::var_os("XDG_DATA_HOME"), env::home_dir(), name)
}

fn resolve(data_home: Option<OsString>, home: Option<PathBuf>, name: &str) -> Option<PathBuf> {
    // The specification says to ignore relative paths.
    let data_home = data_home.map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || home.filter(|path| path.is_absolute()).map(|home| home.join(".local/share"));
    Some(data_home.or_else(home)?.join("leaderboard").join(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_data_dir_follows_xdg_spec() {
        let of = |data_home: Option<&str>, home: Option<&str>| {
            resolve(data_home.map(Into::into), home.map(Into::into), "node-1")
        };
        let at_home = Some("/home/a/.local/share/leaderboard/node-1".into());
        assert_eq!(of(Some("/data"), Some("/home/a")), Some("/data/leaderboard/node-1".into()));
        for ignored in [None, Some(""), Some("relative")] {
            assert_eq!(of(ignored, Some("/home/a")), at_home);
        }
        assert_eq!(of(None, None), None);
        assert_eq!(of(None, Some("")), None, "a service without a home");
    }
}
