//! Display names as people type them.

use leaderboard_app_state::ranking::names::DISPLAY_NAME_BYTES_MAX;
use leaderboard_app_state::spelling::lookalike_reason;
use leaderboard_app_state::types::is_line;
use unicode_normalization::UnicodeNormalization as _;

/// The text as a display name would have it.
pub(crate) fn normalize(text: &str) -> String {
    text.trim().nfc().collect()
}

/// The display name for this text, or why there is none.
pub(crate) fn display_name(text: &str) -> Result<String, String> {
    // Composing shortens a text to a third at most.
    let name = (text.len() <= 4 * DISPLAY_NAME_BYTES_MAX).then(|| normalize(text));
    let Some(name) = name.filter(|name| is_line(name, DISPLAY_NAME_BYTES_MAX)) else {
        return Err(format!("must be one line of 1 to {DISPLAY_NAME_BYTES_MAX} bytes of UTF-8"));
    };
    lookalike_reason(&name).map_or(Ok(name), Err)
}
