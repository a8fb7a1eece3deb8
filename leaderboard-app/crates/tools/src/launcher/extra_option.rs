//! An option that the launcher passes on to its nodes or its balancer.

use std::ffi::OsString;
use std::str::FromStr;

/// What the launcher decides for each process.
const SET_BY_LAUNCHER: &str = "id id-from-hostname data-dir http raft peers join http-peers advertise \
    cluster tls-ca tls-cert tls-key listen nodes launcher exit-with-stdin";

/// What all processes must agree on. `leaderboard cluster` has options of the same names.
const SHARED: &str = "api-keys no-api-keys insecure-clients token-keys public-rankings cors-origin";

/// One word, `--NAME` or `--NAME=VALUE`. The process that gets it checks the rest.
#[derive(Clone, Debug)]
pub(crate) struct ExtraOption(String);

impl ExtraOption {
    pub(crate) fn argument(&self) -> OsString {
        OsString::from(&self.0)
    }

    pub(crate) fn is_peers(&self) -> bool {
        self.0.starts_with("--peers=")
    }
}

impl FromStr for ExtraOption {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let flag = word.split_once('=').map_or(word, |(flag, _)| flag);
        let Some(name) = flag.strip_prefix("--").filter(|it| !it.is_empty() && !it.contains(' '))
        else {
            return Err("write it as --NAME or --NAME=VALUE, such as --threads=2".to_owned());
        };
        let is_among = |names: &str| names.split(' ').any(|it| it == name);
        // A single node needs a longer list of peers before it can grow. The plan checks the size.
        let option = Self(word.to_owned());
        if is_among(SET_BY_LAUNCHER) && !option.is_peers() {
            return Err(format!("`leaderboard cluster` decides {flag} for each of its processes"));
        }
        if is_among(SHARED) {
            return Err(format!("give {flag} to `leaderboard cluster` itself, which passes it on"));
        }
        Ok(option)
    }
}
