//! What a request requires of its client, and what a player token permits.

use percent_encoding::percent_decode_str;

use super::denial::Denial;
use super::scope::Scopes;
use super::tokens::PlayerToken;

/// What a request requires of its client.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Requirement<'a> {
    /// The scopes of which an API key needs one. `None`: every client may send the request.
    pub scopes: Option<Scopes>,
    /// Whether it needs no credentials where rankings are public.
    pub reads_rankings: bool,
    /// The board that a player token must name, percent-encoded. `None`: no token allows it.
    pub board: Option<&'a str>,
}

impl Requirement<'_> {
    /// For a request that only an API key allows.
    pub const fn api_key(scopes: Scopes) -> Self {
        Self { scopes: Some(scopes), reads_rankings: false, board: None }
    }
}

impl PlayerToken {
    /// Checks the route and the board of a request.
    pub(super) fn authorize_route(&self, required: Requirement<'_>) -> Result<(), Denial> {
        match required.board.map(|board| percent_decode_str(board).collect::<Vec<_>>()) {
            Some(_) if self.is_read_only() && !required.reads_rankings => {
                Err(Denial::TokenForbids("only reads: it has `read_only`"))
            }
            Some(board) if self.has_board(&board) => Ok(()),
            Some(_) => Err(Denial::TokenForbids(
                "does not have this board in `boards` or `board_prefixes`",
            )),
            None => Err(Denial::TokenForbids(
                "only submits scores and reads the rankings of its boards; this needs an API key",
            )),
        }
    }

    /// Checks the players of a submission, by the names under which their scores would be stored.
    /// Names are not normalised here: two spellings may be two accounts of the game.
    pub fn check_players<'a>(
        &self,
        mut players: impl ExactSizeIterator<Item = &'a str>,
    ) -> Result<(), Denial> {
        // A batch would multiply the rate limit and `submission_bounds`, and push out others' keys.
        if players.len() > 1 {
            return Err(Denial::TokenForbids("submits one score in each request"));
        }
        match players.all(|player| player == self.player()) {
            true => Ok(()),
            false => Err(Denial::TokenForbids(
                "submits only for the player in `sub`, spelled as in the rankings (Unicode NFC)",
            )),
        }
    }
}
