//! Browser sessions: a browser's requests go to any node, and must never show it an older state.
//!
//! Every answer reports the log index that it reflects. A browser keeps the highest one in cookies.
//! The balancer adds it to the browser's next read, and a node that has not applied that much asks
//! the leader (`docs/freshness.md`). Other clients can send the index themselves; they get no
//! cookies.
//!
//! A browser has several requests in progress, and a cookie keeps the last value, not the highest.
//! So there are several cookies, each for some of the browser's connections: answers on one
//! connection do not overtake each other. With HTTP/2 they do, so there a cookie gets the highest index
//! that the connection has carried.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use http::header::{CACHE_CONTROL, COOKIE, SET_COOKIE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue};
use leaderboard_app_http::headers::{CONSISTENCY, RAFT_INDEX, RAFT_MIN_INDEX};

/// Browsers send this header only to sites with HTTPS and to `localhost`.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The prefix of the cookies' names; a digit follows.
const COOKIE_NAME: &[u8] = b"lb-seen-";

/// The number of cookies: more than a browser has connections to one site, and odd, because systems
/// assign every other port.
const COOKIES: u16 = 7;

/// Maximum digits of an index in a cookie. No log index has more.
const DIGITS_MAX: usize = 19;

/// The state that one browser had seen when it sent a request.
#[derive(Debug)]
pub(crate) struct Session {
    /// The index in each cookie; 0 if there is none.
    seen: [u64; COOKIES as usize],
    /// The cookie for this connection.
    own: usize,
    /// With HTTP/2, the highest index in the answers on this connection.
    highest: Option<Arc<AtomicU64>>,
}

impl Session {
    /// The session of the browser that sent this request; `None` if the client is not a browser.
    pub(crate) fn from_request(headers: &HeaderMap, client: SocketAddr) -> Option<Self> {
        let mut session = Self {
            seen: [0; COOKIES as usize],
            own: usize::from(client.port() % COOKIES),
            highest: None,
        };
        let cookies = headers.get_all(COOKIE).iter();
        for cookie in cookies.flat_map(|cookies| cookies.as_bytes().split(|&byte| byte == b';')) {
            if let Some((cookie, index)) = parse_cookie(cookie.trim_ascii()) {
                session.seen[cookie] = index;
            }
        }
        let is_browser = || {
            let agent = headers.get(USER_AGENT);
            agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
                || headers.contains_key(SEC_FETCH_SITE)
        };
        (session.newest_index() > 0 || is_browser()).then_some(session)
    }

    /// The same on a connection with HTTP/2.
    pub(crate) fn multiplexed(self, highest: &Arc<AtomicU64>) -> Self {
        Self { highest: Some(Arc::clone(highest)), ..self }
    }

    fn newest_index(&self) -> u64 {
        self.seen.into_iter().max().unwrap_or(0)
    }

    /// Adds the index to a request for a node, unless the client has set one itself.
    pub(crate) fn set_min_index(&self, headers: &mut HeaderMap) {
        let newest = self.newest_index();
        if newest > 0 && !headers.contains_key(RAFT_MIN_INDEX) {
            headers.insert(RAFT_MIN_INDEX, header_value(format!("{newest};seen")));
        }
    }

    /// Stores the index of this answer in the browser's cookies.
    pub(crate) fn set_cookies(&self, is_write: bool, answer: &mut HeaderMap) {
        let index = answer.get(RAFT_INDEX).and_then(|index| parse_index(index.as_bytes()));
        let (Some(index), newest) = (index, self.newest_index()) else { return };
        // A linearizable read reflects everything that any client had seen before it. If its index
        // is lower, the browser has seen an earlier history: the cluster was restored from a
        // backup, or is a different one. Writes do not show this, because receipts can be old.
        let is_strict = answer.get(CONSISTENCY).is_some_and(|level| level == "linearizable");
        let begins_anew = !is_write && is_strict && index < newest;
        let (index, own) = match &self.highest {
            None => (index, self.own),
            Some(highest) if begins_anew => {
                highest.store(index, Relaxed);
                (index, self.own)
            }
            Some(highest) => {
                // Answers that are ready at the same moment may still be sent in either order.
                let index = index.max(highest.fetch_max(index, Relaxed));
                (index, (index % u64::from(COOKIES)) as usize)
            }
        };
        for (cookie, &seen) in self.seen.iter().enumerate() {
            if (begins_anew && seen > index) || (index > newest && cookie == own) {
                let name = str::from_utf8(COOKIE_NAME).expect("it is ASCII");
                let text = format!("{name}{cookie}={index}; Path=/; HttpOnly; SameSite=Lax");
                answer.append(SET_COOKIE, header_value(text));
            }
        }
        if answer.contains_key(SET_COOKIE) {
            // A cache must not hand the cookie to others.
            answer.append(CACHE_CONTROL, HeaderValue::from_static("private"));
        }
    }
}

fn header_value(text: String) -> HeaderValue {
    HeaderValue::from_maybe_shared(Bytes::from(text)).expect("it is printable ASCII")
}

/// The number and the index of one of our cookies; `None` for any other.
fn parse_cookie(cookie: &[u8]) -> Option<(usize, u64)> {
    let (number, index) = cookie.strip_prefix(COOKIE_NAME)?.split_at_checked(2)?;
    let &[digit @ b'0'..=b'9', b'='] = number else { return None };
    let number = usize::from(digit - b'0');
    (number < usize::from(COOKIES)).then_some((number, parse_index(index)?))
}

pub(crate) fn parse_index(digits: &[u8]) -> Option<u64> {
    let plain = digits.len() <= DIGITS_MAX && digits.iter().all(u8::is_ascii_digit);
    plain.then(|| str::from_utf8(digits).ok()?.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        let mut headers = HeaderMap::new();
        headers.extend(pairs.iter().map(pair));
        headers
    }

    fn session_with_cookies(cookies: &str) -> Option<Session> {
        Session::from_request(
            &headers(&[("cookie", cookies)]),
            ([10, 0, 0, 1], 7 * 7000 + 3).into(),
        )
    }

    /// The cookies that an answer sets.
    fn cookies_set_by(session: &Session, is_write: bool, index: &str, level: &str) -> Vec<String> {
        let mut answer = headers(&[("raft-index", index), ("consistency", level)]);
        session.set_cookies(is_write, &mut answer);
        let text =
            |value: &HeaderValue| value.to_str().unwrap().split(';').next().map(str::to_owned);
        let cookies: Vec<_> = answer.get_all(SET_COOKIE).iter().filter_map(text).collect();
        assert_eq!(answer.contains_key(CACHE_CONTROL), !cookies.is_empty());
        cookies
    }

    #[test]
    fn overtaken_answer_on_http2_does_not_lower_cookie() {
        let (browser, highest) = (headers(&[("user-agent", "Mozilla/5.0")]), Arc::default());
        for index in ["16", "9"] {
            let session = Session::from_request(&browser, ([127, 0, 0, 1], 1).into()).unwrap();
            let mut answer = headers(&[("raft-index", index)]);
            session.multiplexed(&highest).set_cookies(false, &mut answer);
            assert!(answer[SET_COOKIE].as_bytes().starts_with(b"lb-seen-2=16;"));
        }
    }

    #[test]
    fn session_exists_only_for_browsers() {
        let client = ([10, 0, 0, 1], 4000).into();
        let has_session = |pairs: &[_]| Session::from_request(&headers(pairs), client).is_some();
        assert!(has_session(&[("sec-fetch-site", "same-origin")]));
        assert!(has_session(&[("user-agent", "Mozilla/5.0 (X11; Linux x86_64)")]));
        assert!(has_session(&[("cookie", "a=b; lb-seen-1=7")]));
        assert!(!has_session(&[("user-agent", "curl/8.5.0"), ("cookie", "a=b")]));
        assert!(!has_session(&[]));
    }

    #[test]
    fn highest_cookie_index_wins_and_malformed_are_ignored() {
        let newest =
            |cookies: &str| session_with_cookies(cookies).map(|session| session.newest_index());
        assert_eq!(newest("lb-seen-1=7; lb-seen-0=12;lb-seen-6=9; x=99"), Some(12));
        for nothing in [
            "lb-seen-1=",
            "lb-seen-1=+7",
            "lb-seen-1=-7",
            "lb-seen-1=7a",
            "lb-seen-7=7",
            "lb-seen-=7",
            "lb-seen-11=7",
            "lb-seen-1",
            "LB-SEEN-1=7",
            "lb-seen-1=\"7\"",
            "lb-seen-1= 7",
            "lb-seen-1=99999999999999999999",
            "xlb-seen-1=7",
            "",
            ";;",
            "lb-seen-1=0",
        ] {
            assert_eq!(newest(nothing), None, "{nothing}");
        }
    }

    #[test]
    fn cookie_is_set_only_for_newer_index() {
        let session = session_with_cookies("lb-seen-1=7; lb-seen-3=5").unwrap();
        assert_eq!(cookies_set_by(&session, false, "8", "stale"), ["lb-seen-3=8"]);
        for (is_write, index, level) in
            [(false, "7", "linearizable"), (false, "6", "stale"), (true, "6", "linearizable")]
        {
            assert_eq!(
                cookies_set_by(&session, is_write, index, level),
                [""; 0],
                "{index} {level}"
            );
        }
    }

    #[test]
    fn index_cookies_are_lowered_after_cluster_reset() {
        let session = session_with_cookies("lb-seen-1=700; lb-seen-2=30; lb-seen-3=500").unwrap();
        let cookies = cookies_set_by(&session, false, "40", "linearizable");
        assert_eq!(cookies, ["lb-seen-1=40", "lb-seen-3=40"]);
    }

    #[test]
    fn explicit_min_index_header_is_not_overridden() {
        let session = session_with_cookies("lb-seen-1=7").unwrap();
        for (given, told) in [(None, "7;seen"), (Some("3"), "3")] {
            let mut headers = HeaderMap::new();
            given.map(|given| headers.insert(RAFT_MIN_INDEX, HeaderValue::from_static(given)));
            session.set_min_index(&mut headers);
            assert_eq!(headers[RAFT_MIN_INDEX], told);
        }
    }
}
