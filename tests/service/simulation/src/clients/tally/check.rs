//! The oracle of the tally.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use super::{MIDNIGHT, Point, SEAL_AFTER_SECONDS_MAX, WriteOutcome, now, parse_json};
use crate::clients::History;
use crate::clients::answers::parse_export;
use crate::clients::connection::Connection;

/// The seasons of each window before and after it.
const SEASONS: [[&str; 2]; 3] =
    [["2026-05-31", "2026-06-01"], ["2026-W22", "2026-W23"], ["2026-05", "2026-06"]];

/// How far the cluster's time may be from the true one, although all clocks are right.
const CLOCK_SLACK: Duration = Duration::from_secs(3);

impl History {
    /// Checks the points whose outcome was known before this tick, and that no ranking has a player
    /// whom that of all time lacks. Returns the players of all time.
    ///
    /// # Errors
    /// The first player who is missing or should be.
    pub(crate) async fn check_points(
        &self,
        endpoint: &str,
        before: u64,
    ) -> Result<BTreeSet<String>, String> {
        let mut points = self.shared.borrow().tally.players.clone();
        let has_players = points
            .values()
            .any(|it| matches!(it.outcome, WriteOutcome::Acknowledged(_)) && it.settled < before);
        if !has_players && before != u64::MAX {
            return Ok(BTreeSet::new()); // The board may be missing.
        }
        let mut connection = Connection::for_endpoint(endpoint);
        let seasons = parse_json(&self.get_tally(&mut connection, "seasons").await?);
        let mut in_seasons = BTreeSet::new();
        let seasons = seasons["seasons"].as_array().into_iter().flatten();
        for name in seasons.filter_map(|it| it["season"].as_str()) {
            in_seasons.extend(self.export_players(&mut connection, name).await?);
        }
        let all = self.export_players(&mut connection, "all").await?;
        if let Some(player) = in_seasons
            .difference(&all)
            .chain(all.iter().filter(|it| !points.contains_key(*it)))
            .next()
        {
            return Err(format!("{player} is only in a season, or was never sent"));
        }
        points.retain(|_, point| point.outcome != WriteOutcome::Unknown && point.settled < before);
        let is_wrong = |(player, point): &(&String, &Point)| {
            all.contains(*player) == (point.outcome == WriteOutcome::NotApplied)
        };
        match points.iter().find(is_wrong) {
            Some((player, point)) => Err(format!("the board disagrees with {point:?} of {player}")),
            None => Ok(all),
        }
    }

    /// Checks the points, and if all clocks were right also their seasons. Returns whether it has
    /// checked a day that is over.
    ///
    /// # Errors
    /// The first player with a wrong score, or in a wrong season.
    pub(crate) async fn check_tally(
        &self,
        endpoint: &str,
        are_clocks_right: bool,
    ) -> Result<bool, String> {
        if !self.shared.borrow().tally.has_board {
            return Ok(false);
        }
        let (mut connection, begin) = (Connection::for_endpoint(endpoint), now());
        let seasons = parse_json(&self.get_tally(&mut connection, "seasons").await?);
        let sealed = self.record_seals(&seasons);
        let all = self.check_points(endpoint, u64::MAX).await?;
        let points = self.shared.borrow().tally.players.clone();
        if !are_clocks_right {
            return Ok(false);
        }
        if self.shared.borrow().tally.has_accepted_expired_token {
            return Err("a token is accepted seconds after it has expired".to_owned());
        }
        self.check_times(&mut connection).await?;
        for (name, seals) in &self.shared.borrow().tally.seals {
            if seals.len() > 1 || !sealed.contains(name) {
                return Err(format!("the sealed season {name} has changed: {seals:?}"));
            }
        }
        let exists = |name| {
            seasons["seasons"].as_array().into_iter().flatten().any(|it| it["season"] == name)
        };
        for names @ [old, new] in SEASONS {
            let mut days = [BTreeSet::new(), BTreeSet::new()];
            for (name, players) in
                names.into_iter().zip(&mut days).filter(|(name, _)| exists(*name))
            {
                *players = self.export_players(&mut connection, name).await?;
            }
            for player in &all {
                let point @ Point { sent, outcome, .. } =
                    *points.get(player).ok_or("a player is invented")?;
                let is_early = matches!(outcome, WriteOutcome::Acknowledged(at) if at + CLOCK_SLACK < MIDNIGHT);
                let is_right = match days.each_ref().map(|day| day.contains(player)) {
                    [true, false] => sent < MIDNIGHT + CLOCK_SLACK,
                    [false, true] => !is_early,
                    _ => false,
                };
                if !is_right {
                    return Err(format!(
                        "{player} is not in the right one of {names:?}: {point:?}"
                    ));
                }
            }
            let is_due = begin > MIDNIGHT + Duration::from_secs(SEAL_AFTER_SECONDS_MAX + 10);
            if sealed.contains(new) || is_due && !days[0].is_empty() && !sealed.contains(old) {
                return Err(format!("only {old} should be sealed: {seasons}"));
            }
        }
        Ok(!sealed.is_empty())
    }

    /// The time of a row is between its request and the answer.
    async fn check_times(&self, connection: &mut Connection) -> Result<(), String> {
        let top = parse_json(&self.get_tally(connection, "top?n=1000").await?);
        self.count_rare_case("a row has a time", top["rows"][0]["time_ms"].is_u64());
        let points = &self.shared.borrow().tally.players;
        for row in top["rows"].as_array().into_iter().flatten() {
            let point = row["player"]
                .as_str()
                .and_then(|it| points.get(it))
                .ok_or("a player is invented")?;
            let Some(time) = row["time_ms"].as_u64().map(Duration::from_millis) else { continue };
            let is_late =
                matches!(point.outcome, WriteOutcome::Acknowledged(at) if at + CLOCK_SLACK < time);
            if is_late || time + CLOCK_SLACK < point.sent {
                return Err(format!("{row} has not the time of {point:?}"));
            }
        }
        Ok(())
    }

    /// The players of a season, of whom each must have one point.
    async fn export_players(
        &self,
        connection: &mut Connection,
        season: &str,
    ) -> Result<BTreeSet<String>, String> {
        let export =
            self.get_tally(connection, &format!("export?format=jsonl&season={season}")).await?;
        let rows = parse_export(&export).ok_or("the export is cut off")?;
        let player = |row: &Value| match row["score"] == 1 {
            true => Ok(row["player"].as_str().unwrap_or_default().to_owned()),
            false => Err(format!("the season {season} has {row}, but each player got one point")),
        };
        rows.iter().map(player).collect()
    }
}
