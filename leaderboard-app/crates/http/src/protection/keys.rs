//! API keys.
//!
//! A file has a line for each key: its name, its scope and its hash. The key itself is 256 random
//! bits, so a fast hash without salt is as good as a slow one: nobody can guess a key.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::sync::Arc;

use clap::ValueEnum as _;
use http::HeaderValue;
use raft_env::reload::{Content, FileError};
use ring::digest::{SHA256, digest};

use super::scope::Scope;
use crate::hex;

/// Maximum number of keys, because each request is compared with all of them.
const KEYS_MAX: usize = 1000;

/// Maximum length of a key's name.
const NAME_BYTES_MAX: usize = 64;

/// The prefix of a hash.
const HASH_PREFIX: &str = "sha256:";

type Hash = [u8; 32];

/// The entry of a key, without the key itself.
#[derive(Debug)]
pub(super) struct KeyEntry {
    pub(super) name: Arc<str>,
    pub(super) scope: Scope,
    hash: Hash,
}

/// All keys that are valid.
#[derive(Debug, Default)]
pub(super) struct KeyRing(Vec<KeyEntry>);

impl KeyRing {
    /// Parses the key file.
    pub(super) fn from_files(contents: &[Content]) -> Result<Self, FileError> {
        let [Content { path, bytes }] = contents else { unreachable!("keys have one file") };
        let ring = Self::parse(bytes).map_err(|why| FileError::new(path, why))?;
        if ring.0.is_empty() {
            tracing::warn!(
                "{} contains no key: \
                every request is refused",
                path.display()
            );
        }
        Ok(ring)
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(bytes).map_err(|_| "it is no text")?;
        let mut keys: Vec<KeyEntry> = Vec::new();
        let (mut names, mut hashes) = (BTreeSet::new(), BTreeSet::new());
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let key = KeyEntry::parse(line).map_err(|why| format!("line {number}: {why}"))?;
            if !names.insert(key.name.clone()) || !hashes.insert(key.hash) {
                return Err(format!("line {number}: this name or hash appears twice"));
            }
            keys.push(key);
        }
        if keys.len() > KEYS_MAX {
            return Err(format!("it has {} keys; the limit is {KEYS_MAX}", keys.len()));
        }
        Ok(Self(keys))
    }

    /// Finds the entry of this key. The time that this takes reveals nothing about the hashes.
    pub(super) fn find(&self, secret: &[u8]) -> Option<&KeyEntry> {
        let hash = hash_secret(secret);
        self.0.iter().fold(
            None,
            |found, key| if constant_time_eq(&key.hash, &hash) { Some(key) } else { found },
        )
    }
}

impl KeyEntry {
    fn parse(line: &str) -> Result<Self, &'static str> {
        let mut words = line.split_whitespace();
        let (Some(name), Some(scope), Some(hash), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            return Err("a key is NAME SCOPE sha256:HASH, as `leaderboard key new` prints it");
        };
        let name = validate_name(name)?.into();
        let scope = Scope::from_str(scope, false);
        let scope = scope.map_err(|_| "a scope is read, submit, backup, moderate or admin")?;
        let hash = hash.strip_prefix(HASH_PREFIX).and_then(parse_hex_hash);
        let hash = hash.ok_or("a hash is `sha256:` and 64 hexadecimal digits")?;
        Ok(Self { name, scope, hash })
    }
}

/// The line of the file for this key.
pub(super) fn format_key_line(name: &str, scope: Scope, secret: &str) -> String {
    format!("{name} {scope} {HASH_PREFIX}{}", hex::encode(&hash_secret(secret.as_bytes())))
}

/// Checks a key's name, which must be fit for a file and for a log.
pub(super) fn validate_name(text: &str) -> Result<&str, &'static str> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_name = (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(fits);
    if is_name { Ok(text) } else { Err("a name is 1 to 64 letters, digits or -._") }
}

/// 256 random bits after this prefix.
pub(super) fn random_secret(prefix: &str) -> Result<String, String> {
    let mut bits = [0; 32];
    getrandom::fill(&mut bits).map_err(|why| format!("the system has no random bits: {why}"))?;
    Ok(format!("{prefix}{}", hex::encode(&bits)))
}

/// Compares two keys in a time that reveals nothing about them.
pub(super) fn is_same_secret(one: &[u8], other: &[u8]) -> bool {
    constant_time_eq(&hash_secret(one), &hash_secret(other))
}

fn hash_secret(secret: &[u8]) -> Hash {
    let hash = digest(&SHA256, secret);
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Compares all bytes, wherever the first difference is.
fn constant_time_eq(one: &Hash, other: &Hash) -> bool {
    let difference = one.iter().zip(other).fold(0, |all, (a, b)| black_box(all | (a ^ b)));
    difference == 0
}

fn parse_hex_hash(text: &str) -> Option<Hash> {
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let mut hash = Hash::default();
    for (at, byte) in hash.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[2 * at..2 * at + 2], 16).ok()?;
    }
    Some(hash)
}

/// The header `Authorization` for this key, which is not printed. White space around the key is
/// dropped, such as the line end of its file.
pub fn bearer_header(key: &str) -> Result<HeaderValue, &'static str> {
    let key = key.trim();
    let is_plain = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_graphic());
    let header = HeaderValue::try_from(format!("Bearer {key}")).ok().filter(|_| is_plain);
    let mut header = header.ok_or(
        "a key is one word of ASCII, without `Bearer`: copy it from the output of `leaderboard key new`",
    )?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_lookup_matches_exact_secret_only() {
        // `printf secret | sha256sum`
        let file = "# the game\n\n  game submit \
                    sha256:2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b\n";
        let second = format_key_line("ops", Scope::Admin, "other");
        let ring = KeyRing::parse(format!("{file}{second}").as_bytes()).unwrap();
        let found = |secret: &str| ring.find(secret.as_bytes()).map(|key| (&*key.name, key.scope));
        assert_eq!(found("secret"), Some(("game", Scope::Submit)));
        assert_eq!(found("other"), Some(("ops", Scope::Admin)));
        for nothing in ["", "Secret", "secret ", "game"] {
            assert_eq!(found(nothing), None, "{nothing}");
        }
        assert!(KeyRing::parse(b"").unwrap().find(b"").is_none());
    }

    #[test]
    fn bearer_header_drops_white_space_around_key_only() {
        assert_eq!(bearer_header(" \tkey\r\n").unwrap(), "Bearer key");
        for wrong in ["", "\n", "Bearer key", "k\ney", "këy"] {
            assert!(bearer_header(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn invalid_key_file_is_rejected_with_line_number() {
        let good = format_key_line("a", Scope::Read, "1");
        for (bad, why) in [
            (format_key_line("a", Scope::Read, "2"), "twice"),
            (format_key_line("b", Scope::Read, "1"), "twice"),
            (good.replace("read", "write"), "a scope is"),
            (good.replace("sha256:", ""), "a hash is"),
            (format!("{good}0"), "a hash is"),
            (good.replace("a ", "a/b "), "a name is"),
            ("a read".to_owned(), "NAME SCOPE"),
            (format!("{good} x"), "NAME SCOPE"),
        ] {
            let refused = KeyRing::parse(format!("{good}\n{bad}").as_bytes()).unwrap_err();
            assert!(refused.starts_with("line 2: ") && refused.contains(why), "{bad}: {refused}");
        }
        assert!(KeyRing::parse(b"\xff").is_err());
        let many =
            (0..=KEYS_MAX).map(|n| format_key_line(&n.to_string(), Scope::Read, &n.to_string()));
        assert!(KeyRing::parse(many.collect::<Vec<_>>().join("\n").as_bytes()).is_err());
    }

    #[test]
    fn hashes_whose_differences_cancel_out_are_unequal() {
        assert!(!constant_time_eq(&[0; 32], &[1; 32]));
    }
}
