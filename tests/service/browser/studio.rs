//! A racing game on a cluster with API keys and public rankings, and what its server does.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::{Value, json};
use service_tests::Result;
use service_tests::client::{Client, request};
use service_tests::program::add_api_key;
use service_tests::response::TestResponse;

use super::launcher::Launcher;

/// The first drivers of the season `Spring` on `monza`. Kenji cheats, and Mika ties with Zoë.
const DRIVERS: [(&str, &str, i64); 5] = [
    ("u1", "Kenji", 41_002),
    ("u2", "Amara", 71_255),
    ("u3", "Mika", 72_900),
    ("u4", "Zoë", 72_900),
    ("u5", "Łukasz Wójcik", 80_000),
];

/// The cluster, and a key of each scope.
pub(super) struct Studio {
    pub(super) launcher: Launcher,
    pub(super) keys_file: String,
    pub(super) admin: String,
    pub(super) moderator: String,
    pub(super) game: String,
    pub(super) reader: String,
}

impl Studio {
    pub(super) async fn start(keep: &Path) -> Result<Self> {
        let file = keep.join("keys");
        let [admin, moderator, game, reader] =
            ["admin", "moderate", "submit", "read"].map(|scope| add_api_key(&file, scope, scope));
        let file = file.display().to_string();
        let options = ["--nodes=1", "--public-rankings", "--api-keys", &file, "--api-key", &admin];
        let launcher = Launcher::start(keep, &options).await?;
        let studio = Self { launcher, keys_file: file, admin, moderator, game, reader };
        studio.add_track("monza", Some(3600)).await?;
        for (player, name, score) in DRIVERS {
            studio.lap("monza", player, score).await?;
            studio.name(player, name).await?;
        }
        Ok(studio)
    }

    /// The HTTP address of the only node.
    pub(super) fn node_address(&self) -> SocketAddr {
        let balancer = self.launcher.address();
        SocketAddr::new(balancer.ip(), balancer.port() + 1)
    }

    /// Sends a request below `/v1/` with the admin's key. It must succeed.
    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<TestResponse> {
        let bearer = format!("Bearer {}", self.admin);
        let headers = [("authorization", &*bearer), ("content-type", "application/json")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = request(method, &format!("/v1/{path}"), &headers, body);
        let answer = Client::new().send(self.launcher.address(), request).await?;
        if answer.status.is_success() {
            return Ok(answer);
        }
        Err(format!("{method} {path}: {}", answer.text()).into())
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value> {
        Ok(self.send("GET", path, &Value::Null).await?.json())
    }

    pub(super) async fn add_track(&self, board: &str, grace_seconds: Option<u32>) -> Result<()> {
        let rules = json!({
            "order": "asc", "format": "time", "decimals": 3, "season": "Spring",
            "seal_after_seconds": grace_seconds,
        });
        self.send("PUT", &format!("boards/{board}"), &rules).await.map(drop)
    }

    pub(super) async fn end_spring(&self, board: &str) -> Result<()> {
        self.send("POST", &format!("boards/{board}/seasons/Spring:end"), &json!({})).await.map(drop)
    }

    pub(super) async fn lap(&self, board: &str, player: &str, score: i64) -> Result<()> {
        let lap = json!({ "player": player, "score": score });
        self.send("POST", &format!("boards/{board}/scores"), &lap).await.map(drop)
    }

    pub(super) async fn name(&self, player: &str, name: &str) -> Result<()> {
        let body = json!({ "display_name": name });
        self.send("PUT", &format!("players/{player}/name"), &body).await.map(drop)
    }

    /// The ids of those who would be paid for `Spring`.
    pub(super) async fn winners(&self, board: &str) -> Result<Vec<Value>> {
        let top = self.get(&format!("boards/{board}/ranks?season=Spring&from=1&to=3")).await?;
        let rows = top["rows"].as_array().ok_or("no rows")?;
        Ok(rows.iter().map(|row| row["player"].clone()).collect())
    }
}
