//! A cluster of one real process, and a working directory for the commands that talk to it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::program::{
    ChildProcess, add_api_key, leaderboard_command, node_command, run_cli, start_node,
};

const KEYS_FILE: &str = "keys";

/// A node that is ready. Its first data directory is `data`.
pub struct SingleNode {
    pub process: ChildProcess,
    /// The HTTP address.
    pub at: String,
    /// By scope.
    keys: BTreeMap<&'static str, String>,
    directory: TempDir,
}

impl SingleNode {
    pub fn start() -> Self {
        Self::start_with_keys(&[])
    }

    /// A node that demands API keys, given by name and scope.
    pub fn start_with_keys(keys: &[(&str, &'static str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(KEYS_FILE);
        let keys = keys.iter().map(|&(name, scope)| (scope, add_api_key(&file, name, scope)));
        let keys = keys.collect();
        let (process, at) = start_in(directory.path(), "data", &[]);
        Self { process, at, keys, directory }
    }

    /// Replaces the process by one with the same keys, on this data directory.
    pub fn replace(&mut self, data: &str, options: &[&str]) {
        (self.process, self.at) = start_in(self.directory.path(), data, options);
    }

    /// A file of the working directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn key(&self, scope: &str) -> &str {
        &self.keys[scope]
    }

    /// A command for this node, in the working directory.
    pub fn command(&self, line: &str) -> Command {
        let mut command = leaderboard_command(&Vec::from_iter(line.split(' ')));
        command.current_dir(&self.directory).env("LEADERBOARD_ENDPOINTS", &self.at);
        command
    }

    /// Runs a command with the key of a scope. Returns standard output, then standard error.
    #[track_caller]
    pub fn run_as(&self, scope: &str, line: &str, exit_code: i32) -> String {
        // With two endpoints, a write first probes the cluster.
        let endpoints = [self.at.clone(), self.at.clone()];
        let line = format!("{line} --api-key {}", self.key(scope));
        let (code, stdout, stderr) = run_cli(&line, &endpoints);
        assert_eq!(code, Some(exit_code), "{line}: {stdout}{stderr}");
        stdout + &stderr
    }
}

fn start_in(directory: &Path, data: &str, options: &[&str]) -> (ChildProcess, String) {
    let (mut command, keys) = (node_command(&directory.join(data)), directory.join(KEYS_FILE));
    command.args(options);
    if keys.exists() {
        command.arg("--api-keys").arg(keys);
    }
    start_node(command)
}
