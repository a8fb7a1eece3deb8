//! Finds a part of one item of CBOR that another item lacks.
//!
//! Serde skips unknown fields without a word, and hides that even from a deserializer if a type is
//! flattened or internally tagged. So a node encodes again what it has read, and looks here for
//! anything that is missing.
//! That cannot tell an alias from a loss, so users declare their renames.
//!
//! A *part* is a token together with the names of the fields around it. Places in lists do not
//! count, because a `HashSet` changes them.

use std::collections::{BTreeMap, HashMap};

use super::cbor::{CborToken, has_member, next_token, skip_item};
use super::digest::{CborDigest, hash_token, mix};

/// How much of a path an error shows.
const NAMES_SHOWN_MAX: usize = 12;
const NAME_BYTES_SHOWN_MAX: usize = 40;

/// The differences that a release has declared.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Edits {
    pub(super) renamed: &'static [(&'static str, &'static str)],
    pub(super) removed: &'static [&'static str],
    pub(super) converted: &'static [&'static str],
}

/// One name for all that renames connect, also in a chain. Both items get these names, so a user's
/// text that looks like one of them still finds itself.
struct Synonyms(BTreeMap<&'static [u8], &'static [u8]>);

impl Synonyms {
    fn new(renamed: &[(&'static str, &'static str)]) -> Self {
        let mut common = BTreeMap::new();
        for (old, new) in renamed {
            let [from, to] =
                [old, new].map(|name| *common.entry(name.as_bytes()).or_insert(name.as_bytes()));
            for name in common.values_mut().filter(|name| **name == from) {
                *name = to;
            }
        }
        Self(common)
    }

    fn common<'a>(&self, name: &'a [u8]) -> &'a [u8] {
        self.0.get(name).copied().unwrap_or(name)
    }
}

/// The path, such as `scores.alice.bonus`, of the first part of `stored` that `kept` lacks. Both
/// must have passed [`Nesting`](super::cbor::Nesting), which bounds the recursion.
pub(super) fn find_missing(stored: &[u8], kept: &[u8], edits: Edits) -> Option<String> {
    // The common cases need no memory.
    if stored == kept || CborDigest::of(stored).unordered == CborDigest::of(kept).unordered {
        return None;
    }
    let (synonyms, mut counts) = (&Synonyms::new(edits.renamed), HashMap::<u64, u64>::new());
    let count = |part| {
        *counts.entry(part).or_default() += 1;
        true
    };
    Walk { input: kept, edits, synonyms, names: Vec::new(), last: None, visit: count }.item(0);
    let use_up = |part| {
        let left = counts.get_mut(&part).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    };
    let mut walk =
        Walk { input: stored, edits, synonyms, names: Vec::new(), last: None, visit: use_up };
    (!walk.item(0)).then(|| describe(&walk.names, walk.last))
}

struct Walk<'a, F> {
    input: &'a [u8],
    edits: Edits,
    synonyms: &'a Synonyms,
    /// The names around the current item.
    names: Vec<&'a [u8]>,
    /// The token at which the walk was stopped.
    last: Option<CborToken<'a>>,
    /// Takes the hash of a part, and returns whether to go on.
    visit: F,
}

impl<F: FnMut(u64) -> bool> Walk<'_, F> {
    /// Visits the parts of one item. Returns false, and keeps `names`, where `visit` has stopped it.
    fn item(&mut self, path: u64) -> bool {
        let whole = self.input;
        let Some(token) = next_token(&mut self.input) else { return true };
        let path = mix(path, self.hash_renamed(token));
        if !(self.visit)(path) {
            // Only the old form is excused. A struct that is still a struct must keep its fields.
            let is_old_form = self.is_at_any(self.edits.converted);
            self.input = whole;
            skip_item(&mut self.input);
            self.last = (!is_old_form).then_some(token);
            return is_old_form;
        }
        let (mut left, is_map) = match token {
            CborToken::List(length) => (length, false),
            CborToken::Map(length) => (length, true),
            CborToken::Tag(_) => (Some(1), false),
            CborToken::Scalar(_) | CborToken::Nan | CborToken::Text(_) | CborToken::Break => {
                return true;
            }
        };
        while has_member(&mut left, &mut self.input) {
            if !(if is_map { self.pair(path) } else { self.item(path) }) {
                return false;
            }
        }
        true
    }

    fn pair(&mut self, path: u64) -> bool {
        let mut after_key = self.input;
        let Some(key @ CborToken::Text(name)) = next_token(&mut after_key) else {
            // Such a key may be a struct that has gained a field, so it is not part of the path.
            return self.item(mix(path, 0)) && self.item(mix(path, 1));
        };
        self.input = after_key;
        self.names.push(name);
        let path = mix(path, self.hash_renamed(key));
        let goes_on = if self.is_at_any(self.edits.removed) {
            skip_item(&mut self.input);
            true
        } else if self.is_at_any(self.edits.converted) {
            // The field itself must still be there.
            (self.visit)(path) && self.item(path)
        } else {
            self.item(path)
        };
        if goes_on {
            self.names.pop();
        }
        goes_on
    }

    /// Whether the names around the current item are one of these paths.
    fn is_at_any(&self, paths: &[&str]) -> bool {
        paths.iter().any(|path| {
            let mut names = self.names.iter().rev().map(|name| self.synonyms.common(name));
            let below_any = path.strip_prefix("**.");
            for wanted in below_any.unwrap_or(path).rsplit('.') {
                match (wanted, names.next()) {
                    ("*", Some(_)) => {}
                    (_, name) if name == Some(self.synonyms.common(wanted.as_bytes())) => {}
                    _ => return false,
                }
            }
            below_any.is_some() || names.next().is_none()
        })
    }

    fn hash_renamed(&self, token: CborToken<'_>) -> u64 {
        match token {
            CborToken::Text(text) => hash_token(CborToken::Text(self.synonyms.common(text))),
            _ => hash_token(token),
        }
    }
}

fn describe(names: &[&[u8]], token: Option<CborToken<'_>>) -> String {
    let show = |name: &[u8]| {
        String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_SHOWN_MAX)]).into_owned()
    };
    let innermost = &names[names.len().saturating_sub(NAMES_SHOWN_MAX)..];
    let place = match innermost {
        [] => "the value".into(),
        _ => format!("`{}`", Vec::from_iter(innermost.iter().map(|name| show(name))).join(".")),
    };
    match token {
        // It may be the name of a variant.
        Some(CborToken::Text(text)) => format!("{place} (\"{}\")", show(text)),
        _ => place,
    }
}
