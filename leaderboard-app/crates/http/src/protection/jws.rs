//! JSON Web Signatures in the compact form, with HMAC (RFC 7515 §7.1).
//!
//! The libraries for this would bring a second library of cryptography beside `ring`.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer};

/// A secret, and the only algorithm with which it is used (RFC 8725 §3.1).
pub(super) struct HmacKey {
    algorithm: &'static str,
    key: hmac::Key,
}

impl HmacKey {
    /// `None` unless the algorithm is `HS256`, `HS384` or `HS512`.
    pub(super) fn new(algorithm: &str, secret: &[u8]) -> Option<Self> {
        let (algorithm, hash) = match algorithm {
            "HS256" => ("HS256", hmac::HMAC_SHA256),
            "HS384" => ("HS384", hmac::HMAC_SHA384),
            "HS512" => ("HS512", hmac::HMAC_SHA512),
            _ => return None,
        };
        Some(Self { algorithm, key: hmac::Key::new(hash, secret) })
    }

    pub(super) const fn algorithm(&self) -> &'static str {
        self.algorithm
    }

    /// A secret must be as long as the hash (RFC 7518 §3.2).
    pub(super) fn secret_bytes_min(&self) -> usize {
        self.key.algorithm().digest_algorithm().output_len()
    }

    pub(super) fn sign(&self, payload: &str) -> String {
        self.sign_with_header(&format!(r#"{{"typ":"JWT","alg":"{}"}}"#, self.algorithm), payload)
    }

    pub(super) fn sign_with_header(&self, header: &str, payload: &str) -> String {
        let signed = [header, payload].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&self.key, signed.as_bytes()));
        format!("{signed}.{signature}")
    }
}

/// A token whose signature is not checked yet.
pub(super) struct Unverified<'a> {
    header: Header,
    /// The header and the payload, as they were sent.
    signed: &'a str,
    payload: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default, deserialize_with = "present")]
    crit: Option<IgnoredAny>,
}

impl<'a> Unverified<'a> {
    /// `None` if the token is malformed, or says that it has no signature.
    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, payload) = signed.split_once('.')?;
        let decode = |part| URL_SAFE_NO_PAD.decode(part).ok();
        let header: Header = parse_object(&decode(header)?)?;
        let (payload, signature) = (decode(payload)?, decode(signature)?);
        (header.alg != "none").then_some(Self { header, signed, payload, signature })
    }

    /// Whether the header demands an extension, of which none is understood here (§4.1.11).
    pub(super) const fn needs_extension(&self) -> bool {
        self.header.crit.is_some()
    }

    /// The payload, if this key has signed it.
    pub(super) fn verify(&self, key: &HmacKey) -> Option<&[u8]> {
        let is_signed = self.header.alg == key.algorithm
            && hmac::verify(&key.key, self.signed.as_bytes(), &self.signature).is_ok();
        is_signed.then_some(&self.payload)
    }
}

/// Serde would also take an array for a struct.
pub(super) fn parse_object<T: DeserializeOwned>(json: &[u8]) -> Option<T> {
    serde_json::from_slice(json).ok().filter(|_| json.trim_ascii_start().starts_with(b"{"))
}

/// Reads an optional field without taking `null` for its absence.
pub(super) fn present<'de, T, D>(from: D) -> Result<Option<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    T::deserialize(from).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &[u8] = b"0f1e2d3c4b5a69788796a5b4c3d2e1f0";
    const PAYLOAD: &str = r#"{"sub":"ann"}"#;

    /// Made with PyJWT.
    const TOKENS: [(&str, &str); 3] = [
        (
            "HS256",
            "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbm4ifQ.\
            RqYs0gtKK65PGV046eAwJv-rjb4P0cCUJUzvKHmYZsY",
        ),
        (
            "HS384",
            "eyJhbGciOiJIUzM4NCIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbm4ifQ.\
            qFc_YcfcscNRM6unvHwsQwah164euq750yLoyZW_XV6wKWLavCdyVqpqBqJDokN2",
        ),
        (
            "HS512",
            "eyJhbGciOiJIUzUxMiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhbm4ifQ.\
            SdX45Dt-Tf7jBNo8IIRh2QUJcX8Yt6d4XUj5BkxAnFefWGj4VW4NPHUjqBlYwoIl4MJq8aHE8_yA3vg1uPB6Pw",
        ),
    ];

    fn payload_of(token: &str, key: &HmacKey) -> Option<Vec<u8>> {
        Unverified::parse(token)?.verify(key).map(<[u8]>::to_vec)
    }

    #[test]
    fn token_of_another_library_passes_only_with_its_secret_and_algorithm() {
        for (algorithm, token) in TOKENS {
            for (other, _) in TOKENS {
                let payload = payload_of(token, &HmacKey::new(other, SECRET).unwrap());
                assert_eq!(payload, (other == algorithm).then(|| PAYLOAD.into()));
            }
            assert_eq!(payload_of(token, &HmacKey::new(algorithm, &SECRET[1..]).unwrap()), None);
        }
    }

    #[test]
    fn token_that_is_changed_cut_or_extended_is_refused() {
        let key = HmacKey::new("HS256", SECRET).unwrap();
        let token = key.sign(PAYLOAD);
        assert_eq!(payload_of(&token, &key), Some(PAYLOAD.into()));
        for at in 0..token.len() {
            assert_eq!(payload_of(&token[..at], &key), None);
            for other in ('!'..='~').filter(|it| !token[at..].starts_with(*it)) {
                let changed = format!("{}{other}{}", &token[..at], &token[at + 1..]);
                assert_eq!(payload_of(&changed, &key), None, "{changed}");
            }
        }
        for end in ["=", ".", "A", ".A"] {
            assert_eq!(payload_of(&format!("{token}{end}"), &key), None);
        }
    }

    #[test]
    fn header_that_names_another_algorithm_is_refused_despite_its_signature() {
        let key = HmacKey::new("HS256", SECRET).unwrap();
        let others = ["none", "RS256", "hs256"].map(|it| format!(r#"{{"alg":"{it}"}}"#));
        for header in others.iter().map(String::as_str).chain(["{}", r#"["HS256"]"#]) {
            assert_eq!(payload_of(&key.sign_with_header(header, PAYLOAD), &key), None, "{header}");
        }
    }
}
