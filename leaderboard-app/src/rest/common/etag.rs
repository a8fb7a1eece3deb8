//! The entity tags of boards and of a moderator's facts, and the conditions of changes that name them.

use http::header::IF_MATCH;
use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::etag::FORM;
use leaderboard_app_http::hex;
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::encoding::digest::Digest;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::condition::{Condition, DIGESTS_MAX};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::problem::{Code, Problem};

/// The part of a tag before the digest of facts. A node that does not know it finds no match.
const FACTS_FORM: &str = "f-";

/// All that a response depends on besides its request. It is the same on all nodes, and both the
/// `ETag` and the version of a cached page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validator {
    /// The part that `If-Match` compares.
    state: Digest,
    /// The hash of what the digest does not cover.
    rest: Option<u64>,
}

impl Validator {
    /// For a response about a board, or about the season of it that the request calls `season`.
    ///
    /// The number of changes alone is not enough: it would repeat after a restore from a backup,
    /// with other scores. The digest covers it, and all rankings, but neither display names nor what an alias means.
    pub(crate) fn for_board(board: Board<'_>, season: Option<&str>) -> Self {
        let names = Some(board.display_names_digest().get() as u64).filter(|it| *it != 0);
        let validator = Self { state: board.digest(), rest: names };
        let meant = season.and_then(|season| board.season(season)).map(Season::name);
        match meant.filter(|_| meant != season) {
            Some(name) => validator.covering(name.as_bytes()),
            None => validator,
        }
    }

    /// For a response about all boards.
    pub(crate) fn for_all_boards(leaderboard: &Leaderboard) -> Self {
        Self { state: leaderboard.boards_digest(), rest: None }
    }

    /// The same, for a response that also depends on these bytes.
    pub(crate) fn covering(self, bytes: &[u8]) -> Self {
        Self { rest: Some(xxh3_64_with_seed(bytes, self.rest.unwrap_or_default())), ..self }
    }

    pub(crate) fn to_etag(self) -> HeaderValue {
        let mut tag = Vec::with_capacity(64);
        tag.push(b'"');
        tag.extend_from_slice(FORM.as_bytes());
        tag.extend_from_slice(&hex::encode_u128(self.state.get()));
        if let Some(rest) = self.rest {
            tag.push(b'-');
            tag.extend_from_slice(&hex::encode_u128(rest.into())[16..]);
        }
        tag.push(b'"');
        HeaderValue::from_bytes(&tag).expect("letters and digits make a header")
    }
}

/// The tag of one score, for the `If-Match` of its correction.
pub(crate) fn score_etag(digest: Digest) -> String {
    format!("\"{FORM}{digest}\"")
}

/// The tag of the facts on which a decision rests.
pub(crate) fn facts_etag(digest: Digest) -> String {
    format!("\"{FACTS_FORM}{digest}\"")
}

/// The digest in the tag of a score, or of facts.
pub(crate) fn parse_row_etag(tag: &str) -> Option<Digest> {
    parse_digest(tag).or_else(|| parse_facts(tag))
}

/// The state in which the client wants a change, from the tags in `If-Match`. Weak tags, and those
/// that no node has made, match no state (RFC 9110 §13.1.1).
pub(crate) fn parse_if_match(headers: &HeaderMap) -> Result<Condition, Problem> {
    if !headers.contains_key(IF_MATCH) {
        return Ok(Condition::Always);
    }
    let lists = headers.get_all(IF_MATCH).iter().filter_map(|list| list.to_str().ok());
    let tags: Vec<&str> = lists.flat_map(|list| list.split(',')).map(str::trim).collect();
    if tags.contains(&"*") {
        return Ok(Condition::Exists);
    }
    if let Some(digest) = tags.iter().copied().find_map(parse_facts) {
        let detail =
            "The tag of a ban, a hiding, a name or a seal must be the only one in If-Match.";
        let error = || Problem::client_error(Code::InvalidHeader, detail);
        return (tags.len() == 1).then_some(Condition::Facts(digest)).ok_or_else(error);
    }
    let digests: Vec<_> = tags.into_iter().filter_map(parse_digest).collect();
    if digests.len() > DIGESTS_MAX {
        let detail = format!("If-Match has more than {DIGESTS_MAX} tags.");
        return Err(Problem::client_error(Code::InvalidHeader, detail));
    }
    Ok(Condition::OneOf(digests))
}

/// The digest in a tag of this form or the one before: the state is the same.
fn parse_digest(tag: &str) -> Option<Digest> {
    let digits = tag
        .strip_prefix('"')?
        .strip_suffix('"')?
        .split_once('-')
        .filter(|(form, _)| ["2", "3"].contains(form))?
        .1;
    parse_digits(digits.split_once('-').map_or(digits, |(state, _rest)| state))
}

fn parse_facts(tag: &str) -> Option<Digest> {
    parse_digits(tag.strip_prefix('"')?.strip_suffix('"')?.strip_prefix(FACTS_FORM)?)
}

fn parse_digits(digits: &str) -> Option<Digest> {
    let number = u128::from_str_radix(digits, 16).ok()?;
    // Only this spelling of the number is a tag.
    Some(Digest::of(number)).filter(|digest| digest.to_string() == digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn if_match_accepts_only_strong_digest_etags() {
        let condition = |lists: &[&str]| {
            let lists = lists.iter().map(|list| (IF_MATCH, HeaderValue::from_str(list).unwrap()));
            parse_if_match(&lists.collect()).unwrap()
        };
        let (one, two) = (Digest::of(1), Digest::of(0xab));
        let (first, second) = (format!("\"{}{one}\"", FORM), format!("\"{}{two}\"", FORM));
        assert_eq!(condition(&[]), Condition::Always);
        assert_eq!(condition(&[&first, "*"]), Condition::Exists);
        assert_eq!(condition(&[&first]), Condition::OneOf(vec![one]));
        let both = Condition::OneOf(vec![one, two]);
        assert_eq!(condition(&[&format!("{first} , {second}")]), both);
        assert_eq!(condition(&[&first, &second]), both);
        assert_eq!(condition(&[&facts_etag(two)]), Condition::Facts(two));
        for other in [
            &format!("W/{}", facts_etag(two)),
            "",
            "\"wrong\"",
            &format!("W/{first}"),
            &format!("\"{}1\"", FORM),
            &second.to_uppercase(),
        ] {
            assert_eq!(condition(&[other]), Condition::OneOf(Vec::new()), "{other}");
        }
    }
}
