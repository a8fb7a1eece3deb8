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
    pub board: TokenBoard<'a>,
}

/// The board that a player token must have for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenBoard<'a> {
    /// No token allows the request.
    None,
    /// This one, percent-encoded.
    Named(&'a str),
    /// The request reads many boards, and its handler shows only those of the token.
    ChosenByHandler,
}

impl Requirement<'_> {
    /// For a request that only an API key allows.
    pub const fn api_key(scopes: Scopes) -> Self {
        Self { scopes: Some(scopes), reads_rankings: false, board: TokenBoard::None }
    }
}

const LACKS_BOARD: Denial =
    Denial::TokenForbids("does not have this board in `boards` or `board_prefixes`");

impl PlayerToken {
    /// Checks the route and the board of a request.
    pub(super) fn authorize_route(&self, required: Requirement<'_>) -> Result<(), Denial> {
        let board: Vec<u8> = match required.board {
            TokenBoard::Named(board) => percent_decode_str(board).collect(),
            TokenBoard::ChosenByHandler => return Ok(()),
            TokenBoard::None => {
                return Err(Denial::TokenForbids(
                    "only submits scores and reads the rankings of its boards; this needs an API key",
                ));
            }
        };
        if required.reads_rankings {
            self.check_reading(&board)
        } else if self.is_read_only() {
            Err(Denial::TokenForbids("only reads: it has `read_only`"))
        } else if self.may_write(&board) {
            Ok(())
        } else if self.may_read(&board) {
            Err(Denial::TokenForbids(
                "only reads this board: it is not in `boards` or `board_prefixes`",
            ))
        } else {
            Err(LACKS_BOARD)
        }
    }

    /// Checks a read of the board with this name.
    pub fn check_reading(&self, board: &[u8]) -> Result<(), Denial> {
        self.may_read(board).ok_or(LACKS_BOARD)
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
