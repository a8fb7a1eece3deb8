//! The leagues: boards whose days are sealed as they end. Midnight takes several entries to turn them
//! all, and this client aims scores, bans and restores between those entries.
//!
//! Its oracle needs no answers to the writes. Each row and each ban has the time of its entry, and that
//! decides to which day a score belongs, and whether a seal came before a ban.

use std::cell::Cell;
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{join, join_all};
use leaderboard_app::cli::run_embedded;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::connection::Connection;
use super::tally::now;
use super::{AddressList, History, MIDNIGHT};

const LEAGUES: usize = 10;
/// The day that begins at [`MIDNIGHT`].
const NEW_DAY: &str = "2026-06-01";

/// The leader looks for due boards twice a second. If it takes longer than this, a fault is in the way.
const FIRST_PART_WAIT_MAX: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

struct Client {
    history: History,
    balancers: AddressList,
    /// The path of the backup from which the cup is restored.
    backup: String,
}

/// Sets up the boards, and writes to them at midnight, unless the history is stopped before.
pub(crate) async fn run_leagues(
    history: History,
    seed: u64,
    balancers: AddressList,
    backup: String,
) {
    let client = Client { history, balancers, backup };
    let mut rng = Rng::with_seed(seed);
    let history = &client.history;

    for board in history.daily_boards() {
        while !client.set_up(&board).await {
            if !client.wait_until(now() + Duration::from_secs(1)).await {
                return;
            }
        }
    }
    let has_backup = client.run_command(&["backup", "save", &client.backup]).await;
    if !client.wait_until(MIDNIGHT).await || history.shared.borrow().are_writes_held {
        return;
    }

    let is_over = Cell::new(false);
    let writes = async {
        client.wait_for_first_part().await;
        // The leader turns the boards in the order of their creation.
        let boards = history.daily_boards().skip(LEAGUES / 2);
        join_all(boards.map(|board| client.score_or_ban(board, rng.fork()))).await;
        is_over.set(true);
    };
    let restores = async {
        while has_backup && !is_over.get() && client.restore_cup().await {
            history.increment_stat("restore_at_midnight");
        }
    };
    join(writes, restores).await;
}

impl Client {
    /// Returns false if the history is stopped before this time, or if midnight is over.
    async fn wait_until(&self, time: Duration) -> bool {
        let is_in_time = now() < MIDNIGHT;
        while is_in_time && now() < time && !self.history.is_stopped() {
            sleep(time.saturating_sub(now()).min(Duration::from_secs(1))).await;
        }
        is_in_time && !self.history.is_stopped()
    }

    fn balancer(&self) -> String {
        (self.balancers)().first().cloned().unwrap_or_default()
    }

    async fn write(&self, method: &str, path: &str, body: Value) -> bool {
        self.history.try_request(method, &self.balancer(), path, body.to_string()).await
    }

    async fn submit(&self, board: &str, player: &str) -> bool {
        let score = json!({ "player": player, "score": 1 });
        self.write("POST", &format!("/v1/boards/{board}/scores"), score).await
    }

    async fn set_up(&self, board: &str) -> bool {
        self.history.wait_while_writes_are_held().await;
        let rules = json!({ "windows": ["day"], "seal_after_seconds": 0 });
        let [winner, _] = players_of(board);
        !self.history.is_stopped()
            && self.write("PUT", &format!("/v1/boards/{board}"), rules).await
            && self.submit(board, &winner).await
    }

    async fn wait_for_first_part(&self) {
        let path = format!("/v1/standings?prefix={}league&season={NEW_DAY}", self.history.prefix);
        let balancer = self.balancer();
        while now() < MIDNIGHT + FIRST_PART_WAIT_MAX {
            let page = self.history.read_json(&balancer, &path).await;
            if page.is_some_and(|page| page["boards"][0].is_object()) {
                return;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn score_or_ban(&self, board: String, mut rng: Rng) {
        sleep(Duration::from_millis(rng.u64(..10))).await;
        let [winner, latecomer] = players_of(&board);
        // A restore takes a board back to before its seal, so a ban may rightly reach that day.
        if board == self.history.cup() || rng.bool() {
            self.submit(&board, &latecomer).await;
        } else {
            self.write("PUT", &format!("/v1/bans/{winner}"), json!({})).await;
        }
    }

    async fn restore_cup(&self) -> bool {
        let restore = ["backup", "restore-board", &self.backup, &self.history.cup()];
        self.run_command(&[&restore[..], &["--replace", "--force", "--with-erased"]].concat()).await
    }

    /// Whether the command succeeds in time.
    async fn run_command(&self, words: &[&str]) -> bool {
        // With several endpoints, a command learns an index for its idempotency key before it writes.
        let endpoints = format!("{0},{0}", self.balancer());
        let mut words = [words, &["--endpoints", &endpoints]].concat();
        words
            .extend(self.history.shared.borrow().api_key.iter().flat_map(|key| ["--api-key", key]));

        let arguments = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
        let command = run_embedded(arguments, std::future::pending());
        let Ok(ended) = timeout(TIMEOUT, command).await else { return false };
        tracing::info!(target: "client", "{words:?} ends with {}: {}", ended.exit_code, ended.output);
        ended.exit_code == 0
    }
}

/// The player who scores before midnight, and the one who may score right after it.
fn players_of(board: &str) -> [String; 2] {
    ["winner", "latecomer"].map(|role| format!("{board}-{role}"))
}

impl History {
    /// The board that is restored during midnight.
    fn cup(&self) -> String {
        format!("{}cup", self.prefix)
    }

    fn daily_boards(&self) -> impl Iterator<Item = String> {
        (0..LEAGUES).map(|number| format!("{}league{number}", self.prefix)).chain([self.cup()])
    }

    async fn read_json(&self, endpoint: &str, path: &str) -> Option<Value> {
        let request = self.request("GET", endpoint, path, None).body("".into()).ok()?;
        let response = Connection::for_endpoint(endpoint).send(request, TIMEOUT).await.ok()?;
        serde_json::from_slice(response.body()).ok()
    }

    /// Checks the rows of all players of the leagues. It needs a run in which no clock was wrong.
    ///
    /// # Errors
    /// The first player with a row in a wrong day, or whose ban has changed a day that was due.
    pub(crate) async fn check_leagues(&self, endpoint: &str) -> Result<(), String> {
        for player in self.daily_boards().flat_map(|board| players_of(&board)) {
            let profile = self.read_json(endpoint, &format!("/v1/players/{player}")).await;
            let profile = profile.ok_or(format!("leagues: the read of {player} gets no answer"))?;
            if profile["code"] != "unknown_player" {
                check_profile(&profile).map_err(|why| format!("leagues: {why}: {profile}"))?;
            }
        }
        Ok(())
    }
}

fn check_profile(profile: &Value) -> Result<(), &'static str> {
    let rows = profile["scores"].as_array().ok_or("there is no profile")?;
    let Some((all_time, days)) = rows.split_first() else { return Ok(()) };
    if !days.iter().any(|day| day["time_ms"] == all_time["time_ms"]) {
        return Err("a score counts in no day");
    }

    let banned_at = profile["ban"]["time_ms"].as_u64();
    for day in days {
        let [from, scored_at, until] =
            ["from_ms", "time_ms", "until_ms"].map(|it| day[it].as_u64());
        if !(from..until).contains(&scored_at) {
            return Err("a score counts in a day that has ended, or not begun");
        }
        let is_hidden = day["hidden_by"] != json!([]);
        if is_hidden != (banned_at.is_some() && banned_at < until) {
            return Err("a ban must hide a row exactly if it comes before the seal");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oracle_refuses_late_score_in_old_day_and_ban_that_misses_seal() {
        for (scored_at, banned_at, hidden_by, is_right) in [
            (19, None, json!([]), true),
            (20, None, json!([]), false),
            (19, Some(20), json!([]), true),
            (19, Some(20), json!(["ban"]), false),
            (18, Some(19), json!(["ban"]), true),
            (18, Some(19), json!([]), false),
        ] {
            let day = json!({ "from_ms": 10, "until_ms": 20, "time_ms": scored_at, "hidden_by": hidden_by });
            let profile = json!({ "ban": { "time_ms": banned_at }, "scores": [{ "time_ms": scored_at }, day] });
            assert_eq!(check_profile(&profile).is_ok(), is_right, "{profile}");
        }
    }
}
