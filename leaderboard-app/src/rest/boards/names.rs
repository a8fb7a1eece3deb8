//! Names of new players that people can tell apart: composed (Unicode NFC), and without characters
//! that show nothing. Players who had another name before this rule keep it, so it is checked here,
//! beside the state, and is no part of the log.

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::ranking::standings::{Row, Scores};
use leaderboard_app_state::spelling::{confusable_reason, to_nfc};
use leaderboard_app_state::types::Player;
use raft_grpc::Consistency;

use crate::rest::common::api::Api;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request::Deadline;

/// The row of the player with exactly this name or, if there is none, with the composed spelling of
/// it.
pub(crate) fn find_row<'a>(scores: Scores<'a>, player: &Player) -> Option<Row<'a>> {
    let composed = || scores.any_row_of(to_nfc(player.as_str())?.as_str());
    scores.any_row_of(player.as_str()).or_else(composed).filter(|it| !it.hidden_by.any())
}

/// The players to whom a request gives scores, or the problem of each name. A name means the player
/// who has exactly this one; otherwise it is for a new player, and gets its composed spelling.
///
/// # Errors
/// If this node cannot learn whether there are such players.
pub(crate) async fn normalize_names(
    api: &Api,
    deadline: Deadline,
    players: Vec<Player>,
) -> Result<Vec<Result<Player, Problem>>, Problem> {
    if players.iter().all(|player| confusable_reason(player.as_str()).is_none()) {
        return Ok(players.into_iter().map(Ok).collect());
    }
    // All nodes must understand a name alike, also those that lag.
    let state = api.raft.read_within(Consistency::Linearizable, deadline.remaining()).await;
    let state = state.map_err(Problem::from_read_error)?;
    Ok(players.into_iter().map(|player| normalize_name_if_new(&state, player)).collect())
}

pub(super) fn normalize_name_if_new(
    state: &Leaderboard,
    player: Player,
) -> Result<Player, Problem> {
    if confusable_reason(player.as_str()).is_none() || state.has_player(&player) {
        return Ok(player);
    }
    let player = to_nfc(player.as_str()).unwrap_or(player);
    match confusable_reason(player.as_str()) {
        Some(why) if !state.has_player(&player) => Err(Problem::client_error(
            Code::InvalidName,
            format!("The name of the new player {why}."),
        )),
        _ => Ok(player),
    }
}

/// The same for one player.
pub(crate) async fn normalize_name(
    api: &Api,
    deadline: Deadline,
    player: Player,
) -> Result<Player, Problem> {
    if confusable_reason(player.as_str()).is_none() {
        return Ok(player);
    }
    Box::pin(normalize_names(api, deadline, vec![player])).await?.remove(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confusable_player_names_are_rejected() {
        for name in [
            " anna",
            "anna ",
            "anna\u{a0}",
            "\u{3000}安娜",
            "a\u{200b}nna",
            "a\u{200d}nna",
            "anna\u{200d}",
            "a\u{fe0f}nna",
            "анна\u{200c}",
            "\u{feff}anna",
            "an\u{ad}na",
            "\u{202e}anna",
            "\u{3164}",
            "1\u{fe0f}",
            "zoe\u{308}",
            "👨\u{200d}",
            "\u{200d}👨",
            ".",
            "..",
            "../boards/cup",
            "a/./b",
            "a/..",
            "..\\boards",
            "a\\../b",
        ] {
            assert!(confusable_reason(name).is_some(), "{name:?}");
        }
    }

    #[test]
    fn international_and_emoji_names_are_accepted() {
        for name in [
            "anna",
            "anna k.",
            "...",
            "AC/DC",
            "a../.b",
            "zoë",
            "安娜",
            "田中\u{3000}太郎",
            "می\u{200c}خواهم",
            "क्\u{200d}ष",
            "👨\u{200d}👩\u{200d}👧",
            "❤\u{fe0f}",
            "❤\u{fe0f}\u{200d}🔥",
            "1\u{fe0f}\u{20e3}",
            "🏴\u{e0067}\u{e0062}\u{e0065}\u{e006e}\u{e0067}\u{e007f}",
            "葛\u{e0100}城",
            "അരുണ്\u{200d}",
            "Ann©\u{fe0f}",
            "ᠮᠣᠩᠭ\u{180b}ᠣᠯ",
            "Ἀθηνᾶ",
            "Нина",
            "한국",
        ] {
            assert_eq!(confusable_reason(name), None, "{name:?}");
        }
    }

    #[test]
    fn decomposed_name_is_normalized_to_nfc() {
        assert_eq!(to_nfc("zoe\u{308}"), Player::new("zoë").ok());
        assert_eq!((to_nfc("zoë"), to_nfc("zoe")), (None, None));
    }
}
