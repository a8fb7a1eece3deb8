//! Player tokens: JSON Web Tokens (RFC 7519) that the game's server signs for one player.
//!
//! A file has a line for each signing key: its name, its algorithm and its secret. A token is tried
//! with each key, by the algorithm of that key, so its own header chooses nothing (RFC 8725 §3.1).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use raft_env::reload::{Content, FileError, Followed};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;

use super::jws::{HmacKey, Unverified, parse_object, present};
use super::keys::validate_name;
use crate::hex;

/// Maximum number of signing keys, because a forged token is tried with all of them.
const KEYS_MAX: usize = 16;

/// Maximum length of a token, for the same reason.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// A random secret has at least this many different characters.
const DISTINCT_BYTES_MIN: usize = 8;

/// Words of the secrets in tutorials and templates.
const PLACEHOLDERS: [&str; 4] = ["secret", "password", "change", "example"];

/// An `exp` from here on is in milliseconds, and its token would never expire.
const EXPIRY_MAX: f64 = 1e11;

/// How many seconds the signer's clock may be ahead, for `nbf`.
const CLOCK_SKEW: f64 = 60.0;

/// The only `aud` that a token may have.
const AUDIENCE: &str = "leaderboard";

/// A key that signs tokens. It has no `Debug`, which would print the secret.
struct SigningKey {
    hmac: HmacKey,
    secret: String,
}

impl SigningKey {
    fn parse(line: &str) -> Result<Self, &'static str> {
        let [name, algorithm, secret] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err("a key is NAME HS256 SECRET, as `leaderboard key new-secret` prints it");
        };
        validate_name(name)?;
        let hmac = HmacKey::new(algorithm, secret.as_bytes())
            .ok_or("an algorithm is HS256, HS384 or HS512")?;
        let lowercase = secret.to_ascii_lowercase();
        if secret.len() < hmac.secret_bytes_min()
            || secret.bytes().collect::<BTreeSet<_>>().len() < DISTINCT_BYTES_MIN
            || PLACEHOLDERS.iter().any(|word| lowercase.contains(word))
        {
            return Err("the secret is weak: it needs 32 random characters (48 for HS384, 64 for \
                HS512); `leaderboard key new-secret` makes one");
        }
        Ok(Self { hmac, secret: secret.to_owned() })
    }

    fn fingerprint(&self) -> (&str, &str) {
        (self.hmac.algorithm(), &self.secret)
    }
}

/// All signing keys that are valid.
pub(super) struct SigningKeys(Vec<Arc<SigningKey>>);

/// The claims that the service uses. A malformed one does not pass for absent, except `nbf: null`.
#[derive(Deserialize)]
struct Claims {
    sub: String,
    #[serde(default, deserialize_with = "present")]
    boards: Option<Vec<String>>,
    /// A claim of its own, because a board may have `*` in its name.
    #[serde(default, deserialize_with = "present")]
    board_prefixes: Option<Vec<String>>,
    /// Further boards, only for reading. A node that does not know these claims grants less, never more.
    #[serde(default, deserialize_with = "present")]
    read_boards: Option<Vec<String>>,
    #[serde(default, deserialize_with = "present")]
    read_board_prefixes: Option<Vec<String>>,
    #[serde(default)]
    read_only: bool,
    /// Of any type: an unusable name must not cost the player a score.
    display_name: Option<Value>,
    /// Seconds since 1970, perhaps with a fraction.
    exp: f64,
    nbf: Option<f64>,
    #[serde(default, deserialize_with = "present")]
    aud: Option<Value>,
}

/// Whether an `aud` is a string or an array of strings, and names this service.
fn is_own_audience(audience: &Value) -> bool {
    let names = audience.as_array().map_or(std::slice::from_ref(audience), Vec::as_slice);
    names.iter().all(Value::is_string) && names.iter().any(|name| name == AUDIENCE)
}

impl SigningKeys {
    /// Parses the file of `--token-keys`.
    pub(super) fn from_files(contents: &[Content]) -> Result<Self, FileError> {
        let [Content { path, bytes }] = contents else { unreachable!("keys have one file") };
        Self::parse(bytes).map_err(|why| FileError::new(path, why))
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(bytes).map_err(|_| "it is no text")?;
        let lines = (1..).zip(text.lines().map(str::trim));
        let keys = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).map(
            |(number, line)| {
                SigningKey::parse(line).map(Arc::new).map_err(|why| format!("line {number}: {why}"))
            },
        );
        let keys: Vec<_> = keys.take(KEYS_MAX + 1).collect::<Result<_, _>>()?;
        if keys.len() > KEYS_MAX {
            return Err(format!("it has more than {KEYS_MAX} keys: delete old ones"));
        }
        Ok(Self(keys))
    }

    /// Checks a token. The error completes the sentence "The player token …".
    pub(super) fn verify(&self, token: &[u8]) -> Result<PlayerToken, &'static str> {
        let token = str::from_utf8(token).ok().filter(|token| token.len() <= TOKEN_BYTES_MAX);
        let token = token.ok_or("is not a JWT of at most 8 KiB")?;
        let token = Unverified::parse(token).ok_or("is not a signed JWT")?;
        if token.needs_extension() {
            return Err("needs an extension that this service lacks: sign it without `crit`");
        }
        let (key, payload) = (self.0.iter())
            .find_map(|key| Some((key, token.verify(&key.hmac)?)))
            .ok_or("is not signed with a secret of --token-keys and the algorithm of that line")?;
        let claims = parse_object(payload).ok_or(
            "needs `sub` (a string), `boards` (an array of strings) and `exp` (a number). If it \
            has them, `read_only` must be true or false, `board_prefixes`, `read_boards` and \
            `read_board_prefixes` arrays of strings, \
            `nbf` must be a number, and `aud` a string or an array of strings",
        )?;
        PlayerToken::new(claims, Arc::clone(key))
    }

    /// Signs a token with the last key of the file.
    pub(super) fn sign(&self, mut claims: Value, lifetime: Duration) -> Result<String, String> {
        let key = self.0.last().ok_or("the file has no key: `key new-secret` makes one")?;
        claims["exp"] = unix_time().saturating_add(lifetime).as_secs().into();
        Ok(key.hmac.sign(&claims.to_string()))
    }
}

/// Whether these credentials have the three parts of a JWT.
pub(super) fn is_jwt(credentials: &[u8]) -> bool {
    memchr::memchr_iter(b'.', credentials).count() == 2
}

fn unix_time() -> Duration {
    raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// A token whose signature and times have been checked.
pub struct PlayerToken {
    claims: Claims,
    key: Arc<SigningKey>,
}

impl PlayerToken {
    fn new(claims: Claims, key: Arc<SigningKey>) -> Result<Self, &'static str> {
        let now = unix_time().as_secs_f64();
        if !claims.aud.as_ref().is_none_or(is_own_audience) {
            Err("is for another service: its `aud` is not `leaderboard`")
        } else if claims.boards.is_none() && claims.board_prefixes.is_none() {
            Err("needs `boards` or `board_prefixes` (an array of strings)")
        } else if claims.exp <= now {
            Err("has expired: get a new one from the game's server")
        } else if claims.exp >= EXPIRY_MAX {
            Err("needs its `exp` in seconds, not milliseconds")
        } else if claims.nbf.is_some_and(|begin| begin > now + CLOCK_SKEW) {
            Err("is not valid yet (`nbf`)")
        } else if claims.board_prefixes.iter().flatten().any(String::is_empty) {
            Err("has an empty string in `board_prefixes`, which would match every board")
        } else if claims.read_board_prefixes.iter().flatten().any(String::is_empty) {
            Err("has an empty string in `read_board_prefixes`, which would match every board")
        } else {
            Ok(Self { claims, key })
        }
    }

    pub(super) fn player(&self) -> &str {
        &self.claims.sub
    }

    /// Whether it has this board for submissions, unless it is read-only.
    pub(super) fn may_write(&self, board: &[u8]) -> bool {
        let Claims { boards, board_prefixes, .. } = &self.claims;
        boards.iter().flatten().any(|own| own.as_bytes() == board)
            || board_prefixes.iter().flatten().any(|prefix| board.starts_with(prefix.as_bytes()))
    }

    pub(super) fn may_read(&self, board: &[u8]) -> bool {
        self.readable_boards().any(|own| own.as_bytes() == board)
            || self.readable_prefixes().any(|prefix| board.starts_with(prefix.as_bytes()))
    }

    /// The boards that it may read by their whole names.
    pub fn readable_boards(&self) -> impl Iterator<Item = &str> {
        self.claims.boards.iter().chain(&self.claims.read_boards).flatten().map(String::as_str)
    }

    /// It may also read every board whose name begins with one of these.
    pub fn readable_prefixes(&self) -> impl Iterator<Item = &str> {
        let Claims { board_prefixes, read_board_prefixes, .. } = &self.claims;
        board_prefixes.iter().chain(read_board_prefixes).flatten().map(String::as_str)
    }

    pub(super) const fn is_read_only(&self) -> bool {
        self.claims.read_only
    }

    /// The claim `display_name`, which is not checked yet.
    pub fn display_name(&self) -> Option<&str> {
        self.claims.display_name.as_ref()?.as_str()
    }

    /// The idempotency key under which this player's `key` is recorded. No other player can choose a
    /// key with the same result, to block this write or to get its answer.
    pub fn scoped_idempotency_key(&self, key: &str) -> String {
        // A key has no line break, so the text has one reading.
        let hash = digest(&SHA256, format!("{key}\n{}", self.player()).as_bytes());
        // The form of the balancer's keys, which the state stores in 16 bytes.
        format!("lb-{}", hex::encode(&hash.as_ref()[..16]))
    }

    /// Resolves when the token expires, or its key leaves the file.
    pub(super) async fn wait_invalid(&self, keys: &Followed<SigningKeys>) {
        let left = Duration::try_from_secs_f64(self.claims.exp - unix_time().as_secs_f64());
        let is_own = |key: &Arc<SigningKey>| key.fingerprint() == self.key.fingerprint();
        let mut keys = keys.subscribe();
        let removed = keys.wait_for(|keys| !keys.0.iter().any(is_own));
        drop(tokio::time::timeout(left.unwrap_or_default(), removed).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0f1e2d3c4b5a69788796a5b4c3d2e1f0";

    #[test]
    fn weak_or_malformed_signing_key_is_rejected_without_its_secret() {
        let good = format!("a HS256 {SECRET}");
        for (bad, why) in [
            (format!("b HS256 {}", &SECRET[1..]), "weak"),
            (format!("b HS384 {SECRET}"), "weak"),
            (format!("b HS512 {SECRET}"), "weak"),
            (format!("b HS256 {}", "ab".repeat(32)), "weak"),
            ("b HS256 put-your-own-long-Secret-into-this-line".to_owned(), "weak"),
            (format!("b none {SECRET}"), "an algorithm is"),
            (format!("b {SECRET}"), "NAME HS256 SECRET"),
        ] {
            let refused = SigningKeys::parse(format!("{good}\n{bad}").as_bytes()).err().unwrap();
            assert!(refused.starts_with("line 2: ") && refused.contains(why), "{bad}: {refused}");
            assert!(!refused.contains(&SECRET[1..]));
        }
        let lines = |count| format!("# keys\n\n{good}\n").repeat(count);
        assert!(SigningKeys::parse(lines(KEYS_MAX).as_bytes()).is_ok());
        assert!(SigningKeys::parse(lines(KEYS_MAX + 1).as_bytes()).is_err());
    }

    #[test]
    fn token_with_malformed_registered_claim_or_crit_is_rejected() {
        let keys = SigningKeys::parse(format!("a HS256 {SECRET}").as_bytes()).unwrap();
        let is_valid = |header: &str, claim: &str| {
            let header = format!(r#"{{{header}"alg":"HS256"}}"#);
            let claims = format!(r#"{{{claim},"sub":"a","boards":[],"exp":9e10}}"#);
            keys.verify(keys.0[0].hmac.sign_with_header(&header, &claims).as_bytes()).is_ok()
        };
        let good = r#""aud":"leaderboard","iss":"game","jti":"7","iat":1,"nbf":1.5,"more":null"#;
        assert!(is_valid(r#""kid":"a","x":1,"#, good));
        assert!(is_valid("", r#""aud":["chat","leaderboard"]"#));
        for crit in [r#"["x"]"#, "[]", "null"] {
            assert!(!is_valid(&format!(r#""crit":{crit},"x":1,"#), good), "{crit}");
        }
        for aud in [r#""chat""#, "480", "[480]", r#"["leaderboard",null]"#, "[]", "{}", "null"] {
            assert!(!is_valid("", &format!(r#""aud":{aud}"#)), "{aud}");
        }
        assert!(!is_valid("", r#""nbf":"9e10""#));
        assert!(is_valid("", r#""nbf":null,"jti":1"#));
    }
}
