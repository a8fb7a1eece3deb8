//! Names of new players that people can tell apart: composed (Unicode NFC), and without characters
//! that show nothing. Players who had another name before this rule keep it, so it is checked here,
//! beside the state, and is no part of the log.

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::ranking::standings::{Row, Scores};
use leaderboard_app_state::types::{Player, checked};
use raft_grpc::Consistency;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use crate::rest::support::api::Api;
use crate::rest::support::problem::{Code, Problem};
use crate::rest::support::request::Deadline;

/// The row of the player with exactly this name or, if there is none, with the composed spelling of
/// it.
pub(crate) fn find_row<'a>(scores: Scores<'a>, player: &Player) -> Option<Row<'a>> {
    scores.row_of(player).or_else(|| scores.row_of(&to_nfc(player.as_str())?))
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

fn normalize_name_if_new(state: &Leaderboard, player: Player) -> Result<Player, Problem> {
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

/// Why a new board or player cannot have this name, though it is valid.
pub(crate) fn confusable_reason(name: &str) -> Option<String> {
    if name.is_ascii() && !name.starts_with(' ') && !name.ends_with(' ') {
        return None;
    }
    if name.trim() != name {
        return Some("begins or ends with white space".to_owned());
    }
    let mut before = None;
    let mut characters = name.chars().peekable();
    while let Some(character) = characters.next() {
        if is_invisible(character)
            && !is_meaningful_joiner(before, character, characters.peek().copied())
        {
            let code = u32::from(character);
            return Some(format!("has a character that shows nothing (U+{code:04X})"));
        }
        before = Some(character);
    }
    to_nfc(name).map(|_| "is not in Unicode Normalization Form C".to_owned())
}

/// The composed spelling of a name, if it is another one and as valid.
fn to_nfc(name: &str) -> Option<Player> {
    if name.is_ascii() || is_nfc_quick(name.chars()) == IsNormalized::Yes {
        return None;
    }
    let composed: String = name.nfc().collect();
    let player = checked(&composed).ok().filter(|composed| *composed != name)?;
    Player::new(player).ok()
}

/// Whether fonts draw nothing for the character: Default_Ignorable_Code_Point of Unicode 16, the
/// separators of lines and paragraphs, annotation marks, and the blank Braille pattern.
fn is_invisible(character: char) -> bool {
    matches!(character,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}'
        | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
        | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Whether the character changes how its neighbours look, as in many emoji, and in Persian and
/// Indian words. After Latin, Greek and Cyrillic letters it never does.
fn is_meaningful_joiner(before: Option<char>, character: char, after: Option<char>) -> bool {
    let Some(before) = before else { return false };
    let is_beyond = before > '\u{58f}' && (!is_invisible(before) || before >= '\u{fe00}');
    match character {
        '\u{200c}' | '\u{200d}' => is_beyond && after.is_some_and(|after| !is_invisible(after)),
        // The key caps are a digit, `#` or `*`, this one, and the frame.
        '\u{fe0f}' if after == Some('\u{20e3}') => true,
        '\u{fe00}'..='\u{fe0f}' | '\u{e0020}'..='\u{e007f}' | '\u{e0100}'..='\u{e01ef}' => {
            is_beyond
        }
        _ => false,
    }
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
        ] {
            assert!(confusable_reason(name).is_some(), "{name:?}");
        }
    }

    #[test]
    fn international_and_emoji_names_are_accepted() {
        for name in [
            "anna",
            "anna k.",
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
