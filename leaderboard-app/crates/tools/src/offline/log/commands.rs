//! Commands in the log, decoded for people and for programs.

use leaderboard_app_http::hex;
use leaderboard_app_state::board::{Replacement, SeasonAction, Submission};
use leaderboard_app_state::correction::{RowChange, RowCorrection};
use leaderboard_app_state::encoding::codec::DecodeError;
use leaderboard_app_state::log::codec::Logged;
use leaderboard_app_state::log::command::{Action, PlayerName, Presence, RestoreStep};
use leaderboard_app_state::rules::{Rules, RulesChange};
use leaderboard_app_state::text::{format_timestamp, pluralize, quote_if_needed};
use leaderboard_app_state::version::Version;
use serde::Serialize;

use super::rules::{BasicRulesJson, ExtraRulesJson};

/// How many bytes of a command that cannot be read are shown to people.
const UNKNOWN_BYTES_SHOWN: usize = 16;
/// How many scores of a command are shown to people.
const SCORES_SHOWN: usize = 3;

/// A command in one line: its kind, what it is about, and its key.
pub(super) fn format_command(bytes: &[u8]) -> String {
    match CommandField::decode(bytes) {
        Ok(command) => command.to_line(),
        Err(error) => {
            let shown = &bytes[..bytes.len().min(UNKNOWN_BYTES_SHOWN)];
            let more = if shown.len() < bytes.len() { "…" } else { "" };
            let length = pluralize(bytes.len() as u64, "byte");
            format!("0x{}{more} ({length}: {error})", hex::encode(shown))
        }
    }
}

/// A command with its fields.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum CommandField {
    AddVote {
        board: String,
        player: String,
        delta: i64,
        key: Option<String>,
    },
    Submit {
        board: String,
        season: Option<String>,
        scores: Vec<ScoreField>,
        key: Option<String>,
    },
    SetBoard {
        board: String,
        /// Whether the board must exist or must not; `None` if both will do.
        exists: Option<bool>,
        /// The rules that a new board would have.
        rules: Box<BasicRulesJson>,
        #[serde(skip_serializing_if = "Option::is_none")]
        extra_rules: Option<ExtraRulesJson>,
        #[serde(skip_serializing_if = "Option::is_none")]
        time_zone: Option<String>,
        key: Option<String>,
    },
    RemovePlayer {
        board: Option<String>,
        player: String,
        key: Option<String>,
    },
    Season {
        action: &'static str,
        board: String,
        season: String,
        key: Option<String>,
    },
    Ban {
        player: String,
        lifted: bool,
        key: Option<String>,
    },
    Restore {
        board: String,
        step: String,
        key: Option<String>,
    },
    #[serde(rename = "turn")]
    RollOver,
    RaiseVersion {
        version: u8,
    },
    TrimKeys {
        through: u64,
        count: u64,
    },
    Compare {
        index: Option<u64>,
        digest: Option<String>,
    },
    SetTime {
        now_ms: u64,
        back: bool,
    },
    SetScore {
        board: String,
        season: Option<String>,
        #[serde(flatten)]
        score: ScoreField,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        keeps_metadata: bool,
        key: Option<String>,
    },
    RenamePlayer {
        player: String,
        to: String,
        key: Option<String>,
    },
    RemoveFromSeason {
        board: String,
        season: String,
        player: String,
        key: Option<String>,
    },
    /// A command whose fields are all texts.
    #[serde(untagged)]
    Plain {
        kind: &'static str,
        #[serde(flatten, serialize_with = "serialize_fields")]
        fields: Fields,
        key: Option<String>,
    },
}

type Fields = Vec<(&'static str, Option<String>)>;

fn serialize_fields<S: serde::Serializer>(fields: &Fields, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(fields.iter().cloned())
}

#[derive(Serialize)]
pub(super) struct ScoreField {
    player: String,
    score: i64,
    metadata: Option<String>,
}

fn format_correction(RowCorrection { season, change, .. }: &RowCorrection<'_>) -> String {
    match change {
        RowChange::Remove => format!("remove from {season}"),
        RowChange::Replace(score) => format!("set {score} in {season}"),
        RowChange::Subtract(points) => format!("subtract {points} in {season}"),
    }
}

impl CommandField {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let Logged { command, version, .. } = Logged::decode(bytes)?;
        let key = command.key.map(str::to_owned);
        Ok(match command.action {
            Action::Vote { board, player, delta } => Self::AddVote {
                board: board.into(),
                player: player.into(),
                delta: delta.get(),
                key,
            },
            Action::Submit { board, season, scores } => Self::Submit {
                board: board.into(),
                season: season.map(Into::into),
                scores: scores.into_iter().map(ScoreField::from).collect(),
                key,
            },
            Action::SetBoard { board, presence, rules } => {
                Self::set_board(board, presence, &rules, version, key)
            }
            Action::ChangeSeason { board, season, action } => {
                let action = match action {
                    SeasonAction::End => "end",
                    SeasonAction::Seal => "seal",
                    _ => "reopen",
                };
                Self::Season { action, board: board.into(), season: season.into(), key }
            }
            Action::SetScore { board, season, score, keeps_metadata } => Self::SetScore {
                board: board.into(),
                season: season.map(Into::into),
                score: score.into(),
                keeps_metadata,
                key,
            },
            Action::RemovePlayer { board, player } => {
                Self::RemovePlayer { board: board.map(Into::into), player: player.into(), key }
            }
            Action::RemoveFromSeason { board, season, player } => Self::RemoveFromSeason {
                board: board.into(),
                season: season.into(),
                player: player.into(),
                key,
            },
            Action::RenamePlayer { player, to } => {
                Self::RenamePlayer { player: player.into(), to: to.into(), key }
            }
            Action::Ban { player, reason: None, keeps_scores: false } => {
                Self::Ban { player: player.into(), lifted: false, key }
            }
            Action::Unban { player } => Self::Ban { player: player.into(), lifted: true, key },
            Action::Restore { board, step } => {
                Self::Restore { board: board.into(), step: format_step(step), key }
            }
            Action::RollOver => Self::RollOver,
            Action::Compare { before } => Self::Compare {
                index: before.map(|mark| mark.index.0),
                digest: before.map(|mark| mark.digest.to_string()),
            },
            Action::SetTime { now, back } => Self::SetTime { now_ms: now.0, back },
            Action::TrimKeys { through, count } => Self::TrimKeys { through: through.0, count },
            Action::RaiseVersion => Self::RaiseVersion { version: version.get() },
            action => Self::plain(&action, key).ok_or(DecodeError::UnknownKind(bytes[1]))?,
        })
    }

    fn plain(action: &Action<'_>, key: Option<String>) -> Option<Self> {
        let (board, player) = (("board", action.board()), ("player", action.player()));
        let list;
        let (kind, fields) = match *action {
            Action::CorrectRows { ref rows, .. } => {
                list = Vec::from_iter(rows.iter().map(format_correction)).join(", ");
                ("correct_rows", vec![board, player, ("rows", Some(&*list))])
            }
            Action::Overwrite { season, ref rows, .. } => {
                let format_row = |row: &Replacement<'_>| {
                    format!("{} {}", quote_if_needed(row.score.player), row.score.score)
                };
                list = Vec::from_iter(rows.iter().map(format_row)).join(", ");
                ("overwrite", vec![board, ("season", Some(season)), ("rows", Some(&*list))])
            }
            Action::RollOverBoards { ref boards } => {
                list = Vec::from_iter(boards.iter().map(|it| quote_if_needed(it))).join(", ");
                ("turn_boards", vec![("boards", Some(&*list))])
            }
            Action::SetDisplayNames { ref names } => {
                let format_name =
                    |it: &PlayerName<'_>| format!("{} {:?}", quote_if_needed(it.player), it.name);
                list = Vec::from_iter(names.iter().map(format_name)).join(", ");
                ("set_display_names", vec![("names", Some(&*list))])
            }
            Action::DeleteBoard { .. } => ("delete_board", vec![board]),
            Action::HidePlayer { reason, .. } => {
                ("hide_player", vec![player, ("reason", Some(reason))])
            }
            Action::Ban { reason, keeps_scores, .. } => (
                if keeps_scores { "ban_and_keep" } else { "ban" },
                vec![player, ("reason", reason)],
            ),
            Action::UnhidePlayer { .. } => ("unhide_player", vec![player]),
            Action::HideScores { season, reason, .. } => {
                ("hide_scores", vec![board, ("season", season), player, ("reason", Some(reason))])
            }
            Action::UnhideScores { season, .. } => {
                ("unhide_scores", vec![board, ("season", season), player])
            }
            Action::SetDisplayName { name, locks, .. } => {
                let kind = if locks { "lock_display_name" } else { "set_display_name" };
                (kind, vec![player, ("display_name", name)])
            }
            Action::RenewZone { ref zone } => {
                ("renew_zone", vec![("time_zone", Some(zone.name()))])
            }
            Action::Note { text } => ("note", vec![("text", Some(text))]),
            _ => return None,
        };
        let fields =
            fields.into_iter().map(|(name, text)| (name, text.map(str::to_owned))).collect();
        Some(Self::Plain { kind, fields, key })
    }

    fn set_board(
        board: &str,
        presence: Presence,
        rules: &RulesChange,
        version: Version,
        key: Option<String>,
    ) -> Self {
        let exists = (presence != Presence::Either).then_some(presence == Presence::Present);
        let rules = rules.applied_to(&Rules::default());
        let extra_rules = version.extends_boards().then(|| ExtraRulesJson::from(&rules));
        let time_zone = rules.zone.as_ref().map(|zone| zone.name().to_owned());
        let rules = Box::new(BasicRulesJson::from(&rules));
        Self::SetBoard { board: board.to_owned(), exists, rules, extra_rules, time_zone, key }
    }

    fn to_line(&self) -> String {
        let (what, key) = match self {
            Self::AddVote { board, player, delta, key } => {
                let (board, player) = (quote_if_needed(board), quote_if_needed(player));
                (format!("add_vote {board} {player} {delta:+}"), key)
            }
            Self::Submit { board, season, scores, key } => {
                let (board, season) = (quote_if_needed(board), season_suffix(season.as_deref()));
                (format!("submit {board} {}{season}", format_scores(scores)), key)
            }
            Self::SetBoard { board, key, .. } => {
                (format!("set_board {}", quote_if_needed(board)), key)
            }
            Self::Plain { kind, fields, key } => (format!("{kind} {}", format_fields(fields)), key),
            Self::RemovePlayer { board, player, key } => {
                let board = board.as_deref().map_or("(all boards)".to_owned(), quote_if_needed);
                (format!("remove_player {board} {}", quote_if_needed(player)), key)
            }
            Self::Season { action, board, season, key } => {
                (format!("{action} {}{}", quote_if_needed(board), season_suffix(Some(season))), key)
            }
            Self::Ban { player, lifted, key } => {
                (format!("{}ban {}", if *lifted { "un" } else { "" }, quote_if_needed(player)), key)
            }
            Self::Restore { board, step, key } => {
                (format!("restore {} {step}", quote_if_needed(board)), key)
            }
            Self::RollOver => ("turn seasons".to_owned(), &None),
            Self::RaiseVersion { version } => {
                (format!("raise commands to version {version}"), &None)
            }
            Self::TrimKeys { through, .. } => (format!("trim keys through {through}"), &None),
            Self::Compare { index, .. } => {
                let place = index.map_or("from now on".to_owned(), |index| format!("at {index}"));
                (format!("compare states {place}"), &None)
            }
            Self::SetTime { now_ms, back } => {
                let back = if *back { " back" } else { "" };
                (format!("set the time{back} to {}", format_timestamp(*now_ms)), &None)
            }
            Self::SetScore {
                board, season, score: ScoreField { player, score, .. }, key, ..
            } => {
                let (board, season) = (quote_if_needed(board), season_suffix(season.as_deref()));
                (format!("set_score {board} {} {score}{season}", quote_if_needed(player)), key)
            }
            Self::RenamePlayer { player, to, key } => (
                format!("rename_player {} to {}", quote_if_needed(player), quote_if_needed(to)),
                key,
            ),
            Self::RemoveFromSeason { board, season, player, key } => {
                let (board, season) = (quote_if_needed(board), season_suffix(Some(season)));
                (format!("remove_player {board} {}{season}", quote_if_needed(player)), key)
            }
        };
        let key = key.as_deref().map(|key| format!("  key={}", quote_if_needed(key)));
        format!("{what}{}", key.unwrap_or_default())
    }
}

fn format_fields(fields: &Fields) -> String {
    let texts = fields.iter().filter_map(|(_, text)| text.as_deref());
    texts.map(quote_if_needed).collect::<Vec<_>>().join(" ")
}

/// The first scores, and how many more there are.
fn format_scores(scores: &[ScoreField]) -> String {
    let format = |it: &ScoreField| format!("{} {}", quote_if_needed(&it.player), it.score);
    let shown = scores.iter().take(SCORES_SHOWN).map(format).collect::<Vec<_>>().join(", ");
    match scores.len().saturating_sub(SCORES_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn format_step(step: RestoreStep<'_>) -> String {
    match step {
        RestoreStep::Begin { .. } => "begin".to_owned(),
        RestoreStep::Part { id, number, .. } => format!("part {number} of {id}"),
        RestoreStep::Finish { id, .. } => format!("finish {id}"),
        RestoreStep::Cancel { id } => format!("cancel {id}"),
    }
}

fn season_suffix(season: Option<&str>) -> String {
    season.map_or_default(|season| format!("  season={}", quote_if_needed(season)))
}

impl From<Submission<'_>> for ScoreField {
    fn from(Submission { player, score, metadata }: Submission<'_>) -> Self {
        let metadata = metadata.map(str::to_owned);
        Self { player: player.to_owned(), score: score.get(), metadata }
    }
}
