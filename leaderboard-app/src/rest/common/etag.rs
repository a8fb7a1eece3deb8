//! The entity tags of boards, rows, players and seals, and the conditions of changes that name them.

use http::header::IF_MATCH;
use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::etag::FORM;
use leaderboard_app_http::hex;
use leaderboard_app_state::board::{Board, Season};
use leaderboard_app_state::encoding::digest::Digest;
use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::condition::{Condition, DIGESTS_MAX};
use raft_grpc::LogIndex;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::api::Api;
use super::problem::{Code, Problem};

/// The beginning of a seal's tag, and of a player's. A node that does not know one finds no match.
const FACTS_FORM: &str = "f-";
const PLAYER_FORM: &str = "p-";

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

    /// For a response whose tag is only [the hash](Self::covering) of its body. So the tag tells nothing
    /// of a board that the caller may not read.
    pub(crate) fn for_body() -> Self {
        Self { state: Digest::default(), rest: None }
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

/// The tag of the facts on which a seal rests.
pub(crate) fn seal_etag(digest: Digest) -> String {
    format!("\"{FACTS_FORM}{digest}\"")
}

/// The digest in the `etag` of a row of a correction. The idempotency key covers it, so the retry of a
/// subtraction that was recorded with the digest of its facts must give that digest again.
pub(crate) fn parse_row_etag(tag: &str) -> Option<Digest> {
    parse_digest(tag).or_else(|| parse_facts(tag))
}

/// A player's tag: how far its reader has seen the changes by staff, and whom the reader has looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlayerTag {
    seen: LogIndex,
    /// The hash of the cluster's id and the player's. An index says nothing in another cluster's log,
    /// and a look at one player nothing about another.
    subject: u64,
}

impl PlayerTag {
    pub(crate) const EXAMPLE: Self = Self { seen: LogIndex(7), subject: 0x5f3a_90c4_1be2_d768 };

    pub(crate) fn read(api: &Api, state: &Leaderboard, player: &str) -> Self {
        Self { seen: state.newest_staff_change(), subject: Self::hash_subject(api, player) }
    }

    fn hash_subject(api: &Api, player: &str) -> u64 {
        let cluster = api.cluster_id().map_or_default(HeaderValue::as_bytes);
        xxh3_64(&[cluster, player.as_bytes()].concat())
    }

    /// The condition for a change of this player.
    pub(crate) fn condition_for(self, api: &Api, player: Option<&str>) -> Condition {
        if player.is_some_and(|player| Self::hash_subject(api, player) == self.subject) {
            Condition::Unchanged(self.seen)
        } else {
            // The log must record the refusal under the key, and no index beyond it holds.
            Condition::Unchanged(LogIndex(u64::MAX))
        }
    }

    /// The player's tag in `If-Match`, if that has one.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Option<Self> {
        if_match_tags(headers).find_map(Self::parse)
    }

    fn parse(text: &str) -> Option<Self> {
        let (seen, subject) =
            text.strip_circumfix('"', '"')?.strip_prefix(PLAYER_FORM)?.split_once('-')?;
        Some(Self {
            seen: LogIndex(seen.parse().ok()?),
            subject: u64::from_str_radix(subject, 16).ok()?,
        })
    }

    pub(crate) fn to_etag(self) -> String {
        format!("\"{PLAYER_FORM}{}-{:016x}\"", self.seen.0, self.subject)
    }
}

fn if_match_tags(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(IF_MATCH).iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// The state in which the client wants a change, from the tags in `If-Match`. Weak tags, and those
/// that no node has made, match no state (RFC 9110 §13.1.1). Nor does a player's tag here:
/// [`PlayerTag::condition_for`] gives its condition once the player is known.
pub(crate) fn parse_if_match(headers: &HeaderMap) -> Result<Condition, Problem> {
    if !headers.contains_key(IF_MATCH) {
        return Ok(Condition::Always);
    }
    let tags = Vec::from_iter(if_match_tags(headers));
    let facts = tags.iter().copied().find_map(parse_facts);
    if tags.len() > 1 && (facts.is_some() || PlayerTag::from_headers(headers).is_some()) {
        let detail = "The tag of a player or of a seal must be the only one in If-Match.";
        return Err(Problem::client_error(Code::InvalidHeader, detail));
    }
    if tags.contains(&"*") {
        return Ok(Condition::Exists);
    }
    if let Some(digest) = facts {
        return Ok(Condition::Facts(digest));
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
        assert_eq!(condition(&[&seal_etag(two)]), Condition::Facts(two));
        for other in [
            &format!("W/{}", seal_etag(two)),
            "",
            "\"wrong\"",
            &PlayerTag::EXAMPLE.to_etag(),
            &format!("W/{first}"),
            &format!("\"{}1\"", FORM),
            &second.to_uppercase(),
        ] {
            assert_eq!(condition(&[other]), Condition::OneOf(Vec::new()), "{other}");
        }
    }
}
