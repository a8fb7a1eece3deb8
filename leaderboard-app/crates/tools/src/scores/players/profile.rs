//! `leaderboard players show`: one player across all boards.

use leaderboard_app_state::rules::ScoreFormat;
use leaderboard_app_state::text::format_timestamp;
use serde::Deserialize;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::table::{format_table, or_dash};
use crate::output::{Output, print_json, print_line};
use crate::scores::requests::{
    check_answer_names_player, fetch_all_pages, from_raw_json, percent_encode, player_query,
    to_json_line,
};
use crate::scores::standing::{Hiding, player_label, row_standing};
use crate::scores::style::ScoreStyle;

#[derive(Deserialize)]
pub(super) struct Profile {
    player: String,
    pub(super) display_name: Option<String>,
    #[serde(default)]
    name_locked: bool,
    banned: bool,
    ban: Option<Ban>,
    hidden: Option<Hiding>,
    pub(super) scores: Vec<ProfileScore>,
    pub(super) next: Option<String>,
    /// A node of an older release gives none, and no node lets an empty tag hold.
    #[serde(default = "empty_etag")]
    pub(super) etag: String,
    pub(super) staff_changed_ms: Option<u64>,
    pub(super) board_changed_ms: Option<u64>,
}

fn empty_etag() -> String {
    "\"\"".to_owned()
}

impl Profile {
    pub(super) fn latest_score(&self) -> Option<String> {
        let latest = self.scores.iter().min_by_key(|it| std::cmp::Reverse(it.time_ms))?;
        let ProfileScore { board, rank, .. } = latest;
        let score = ScoreStyle::new(latest.format, latest.decimals).format(latest.score);
        let time = latest.time_ms.map(|it| format!(", {}", format_timestamp(it)));
        Some(format!("{score} on {board}, rank {rank}{}", time.unwrap_or_default()))
    }
}

#[derive(Deserialize)]
struct Ban {
    keep_scores: bool,
    reason: Option<String>,
    time_ms: Option<u64>,
}

impl Ban {
    fn describe(&self) -> Option<String> {
        let (since, effect) = (
            format_timestamp(self.time_ms?),
            if self.keep_scores { "keeps" } else { "has removed" },
        );
        let reason = self.reason.as_ref().map_or_default(|it| format!(": {it:?}"));
        Some(format!("the ban of {since} {effect} the scores{reason}"))
    }
}

#[derive(Deserialize)]
pub(super) struct ProfileScore {
    board: String,
    pub(super) season: String,
    pub(super) state: String,
    format: ScoreFormat,
    decimals: u8,
    pub(super) score: i64,
    rank: u64,
    of: u64,
    pub(super) time_ms: Option<u64>,
    hidden_by: Vec<String>,
    hiding: Option<Hiding>,
    pub(super) etag: String,
    from_ms: Option<u64>,
    until_ms: Option<u64>,
}

pub(super) fn player_path(player: &str) -> String {
    format!("/v1/players/-?{}", player_query(player))
}

/// The path of a profile that has only the rows of one board, in one page.
pub(super) fn player_on_board_path(player: &str, board: &str) -> String {
    format!("{}&board={}", player_path(player), percent_encode(board))
}

pub(super) async fn show(client: &Client, player: &str, output: Output) -> Result<(), Failure> {
    let answer = fetch_all_pages(client, &player_path(player), "scores").await?;
    let profile: Profile = from_raw_json(&answer)?;
    check_answer_names_player([&*profile.player], player)?;
    if output == Output::Json {
        print_json(&to_json_line(&answer));
        return Ok(());
    }
    let standing = match (profile.banned, &profile.hidden) {
        (false, None) => String::new(),
        (true, None) => " is banned".to_owned(),
        (false, Some(hiding)) => format!(" is hidden {}", hiding.describe()),
        (true, Some(hiding)) => format!(" is banned, and hidden {}", hiding.describe()),
    };
    print_line(&(player_label(&profile.player, profile.display_name.as_deref()) + &standing));
    if profile.name_locked {
        print_line("the display name is locked");
    }
    profile.ban.as_ref().and_then(Ban::describe).iter().for_each(|line| print_line(line));
    if let Some(time) = profile.staff_changed_ms {
        print_line(&format!("last changed by staff at {}", format_timestamp(time)));
    }
    match &*profile.scores {
        [] => print_line("no scores"),
        scores => print_line(&scores_table(scores)),
    }
    Ok(())
}

pub(super) fn scores_table(scores: &[ProfileScore]) -> String {
    let rows = scores.iter().map(|it| {
        let rank = match it.hidden_by.is_empty() {
            true => format!("{} of {}", it.rank, it.of),
            false => format!("({})", it.rank),
        };
        vec![
            it.board.clone(),
            it.season.clone(),
            it.state.clone(),
            ScoreStyle::new(it.format, it.decimals).format(it.score),
            rank,
            or_dash(it.time_ms.map(format_timestamp)),
            row_standing(&it.hidden_by, it.hiding.as_ref()),
        ]
    });
    let head = ["BOARD", "SEASON", "STATE", "SCORE", "RANK", "REACHED", "STANDING"];
    format_table(&head, &rows.collect::<Vec<_>>())
}

impl ProfileScore {
    pub(super) const fn is_hidden(&self) -> bool {
        !self.hidden_by.is_empty()
    }

    /// Whether this row is hidden by itself, and not only with its player.
    pub(super) const fn has_own_hiding(&self) -> bool {
        self.hiding.is_some()
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.state == "sealed"
    }

    /// Its board, if later scores still count in this ranking.
    pub(super) fn open_board(&self) -> Option<&str> {
        (self.state == "open").then_some(&self.board)
    }

    /// Whether each score that counted in the `other` ranking of this board also counted in this one.
    pub(super) fn contains(&self, other: &Self) -> bool {
        // All time has no beginning. Every open ranking has the scores up to now, whenever it will end.
        let span = |row: &Self| {
            let end = row.until_ms.filter(|_| row.state != "open");
            (row.from_ms.unwrap_or(0), end.unwrap_or(u64::MAX))
        };
        let ((from, until), (other_from, other_until)) = (span(self), span(other));
        from <= other_from && other_until <= until
    }
}
