//! The program's other commands, and the keys and certificates that they create for a cluster.

use std::fs;
use std::path::PathBuf;

use ring::hmac;
use tempfile::TempDir;
use tokio::process::Command;

use crate::Failure;
use crate::client::credentials::Credentials;

/// A build of the leaderboard, with a directory for its files.
pub struct Program {
    pub executable: PathBuf,
    pub dir: TempDir,
    pub credentials: Option<Credentials>,
}

impl Program {
    /// Runs a command, and returns its standard output and error.
    pub async fn run(&self, arguments: &[&str]) -> Result<(String, String), Failure> {
        let key = self.credentials.iter().map(|it| ("LEADERBOARD_API_KEY", &it.admin_key));
        let output = Command::new(&self.executable).args(arguments).envs(key).output().await;
        let output = output.map_err(|error| format!("{}: {error}", self.executable.display()))?;
        let (out, error) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        if !output.status.success() {
            return Err(format!("`{}` failed: {out}{error}", arguments.join(" ")).into());
        }
        Ok((out, error))
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Returns the options that name the files of keys.
    pub(super) async fn create_keys(&mut self) -> Result<Vec<String>, Failure> {
        let (admin_line, admin_key) = self.new_key("admin").await?;
        let (game_line, game_key) = self.new_key("submit").await?;
        fs::write(self.path("api-keys"), admin_line + &game_line)?;
        let (line, _) = self.run(&["key", "new-secret", "--name=bench"]).await?;
        fs::write(self.path("token-keys"), &line)?;
        let secret = line.split_whitespace().last().ok_or("`key new-secret` printed nothing")?;
        let token_key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        self.credentials = Some(Credentials { token_key, game_key, admin_key });
        Ok(["api-keys", "token-keys"].map(|name| format!("--{name}={}", self.path(name))).into())
    }

    /// Returns a balancer's options for it.
    pub(super) async fn create_certificate(&self) -> Result<[String; 2], Failure> {
        self.run(&["certs", "--http", "localhost", "--out", &self.path("certs")]).await?;
        let (certificate, key) = (self.certificate(), self.path("certs/http.key"));
        // HAProxy looks for the key under this name.
        fs::copy(&key, format!("{certificate}.key"))?;
        Ok([format!("--http-tls-cert={certificate}"), format!("--http-tls-key={key}")])
    }

    pub(super) fn certificate(&self) -> String {
        self.path("certs/http.pem")
    }

    /// Returns the line for the file of keys, and the key.
    async fn new_key(&self, scope: &str) -> Result<(String, String), Failure> {
        let (line, message) = self.run(&["key", "new", "--name", scope, "--scope", scope]).await?;
        let key = message.split_whitespace().find(|it| it.starts_with("lbk_"));
        Ok((line, key.ok_or("`key new` printed no key")?.into()))
    }
}
