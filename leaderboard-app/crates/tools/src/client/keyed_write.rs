//! Writes with an idempotency key, and the `Idempotency-Since` that keeps a late copy from counting
//! after the cluster has dropped the key.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use http::HeaderMap;
use http::header::HeaderName;
use http::request::Builder;
use leaderboard_app_http::headers::{
    IDEMPOTENCY_KEY, IDEMPOTENCY_SINCE, IMPORT_ID, IMPORT_OFFSET, RAFT_CLUSTER, RAFT_INDEX,
};

use super::Client;

/// The highest log index in the answers of a cluster; 0 before any is known.
#[derive(Debug, Default)]
pub(super) struct LatestIndex(AtomicU64);

impl LatestIndex {
    pub(super) fn record(&self, headers: &HeaderMap) {
        let number = |name: HeaderName| headers.get(name)?.to_str().ok()?.parse::<u64>().ok();
        let is_unconfirmed = headers.get(RAFT_CLUSTER).is_some_and(|it| it == "unconfirmed");
        if let Some(offered) = number(IDEMPOTENCY_SINCE) {
            // It replaces a higher one too: that would be of another log.
            self.0.store(offered, Relaxed);
        } else if let Some(index) = number(RAFT_INDEX).filter(|_| !is_unconfirmed) {
            self.0.fetch_max(index, Relaxed);
        }
    }
}

impl Client {
    /// The highest log index in the answers so far.
    pub(crate) fn latest_index(&self) -> u64 {
        self.latest_index.0.load(Relaxed)
    }
}

/// The state that the attempts of one write share. They run one after another.
#[derive(Debug)]
pub(crate) struct KeyedWrite<'a> {
    key: &'a str,
    import: Option<(&'a str, u64)>,
    /// 0 for none.
    since: AtomicU64,
    /// An attempt may have counted, and a later `since` would hide that.
    is_in_doubt: AtomicBool,
}

impl<'a> KeyedWrite<'a> {
    pub(crate) fn new(key: &'a str) -> Self {
        Self { key, import: None, since: AtomicU64::new(0), is_in_doubt: AtomicBool::new(false) }
    }

    /// A write that only fetches the record of its key. No log has reached its `Idempotency-Since`, so
    /// an unknown key gets `idempotency_key_expired`, which is not recorded.
    pub(crate) fn only_if_known(key: &'a str) -> Self {
        let since = AtomicU64::new(i64::MAX.unsigned_abs());
        Self { key, import: None, since, is_in_doubt: AtomicBool::new(true) }
    }

    /// The same write, as the part of this import that follows `offset` counted scores.
    pub(crate) fn of_import(self, id: &'a str, offset: u64) -> Self {
        Self { import: Some((id, offset)), ..self }
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Relaxed)
    }

    pub(super) fn mark_in_doubt(&self) {
        self.is_in_doubt.store(true, Relaxed);
    }

    /// Adds the headers of the next attempt.
    pub(super) fn add_headers(&self, request: Builder, latest: &LatestIndex) -> Builder {
        if !self.is_in_doubt() {
            self.since.store(latest.0.load(Relaxed), Relaxed);
        }
        let mut request = request.header(IDEMPOTENCY_KEY, self.key);
        if let Some((id, offset)) = self.import {
            request = request.header(IMPORT_ID, id).header(IMPORT_OFFSET, offset);
        }
        match self.since.load(Relaxed) {
            0 => request,
            since => request.header(IDEMPOTENCY_SINCE, since),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::Method;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use crate::client::Client;

    const EXPIRED: &str =
        r#"{"code":"idempotency_key_expired","outcome":"unknown","retry":"never"}"#;
    const OFFER: Answer = (409, "idempotency-since: 3", EXPIRED);
    const BUSY: Answer = (503, "raft-index: 9", r#"{"outcome":"not_applied","retry":"safe"}"#);
    const IN_DOUBT: Answer = (504, "raft-index: 8", r#"{"outcome":"unknown"}"#);
    const DONE: Answer = (200, "raft-index: 7", "{}");

    /// Status, headers and body.
    type Answer = (u16, &'static str, &'static str);

    /// Makes writes until the answers are used up. Returns the `Idempotency-Since` of each attempt,
    /// and the message of each failed write.
    async fn write_against(answers: &[Answer]) -> (Vec<Option<u64>>, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string().parse().unwrap();
        let client = Client::new(vec![endpoint], Duration::from_secs(20), false, None, None);
        let serve = async move {
            let mut sinces = Vec::new();
            for (status, headers, body) in answers {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                let mut since = None;
                while let Some(line) = lines.next_line().await.unwrap().filter(|it| !it.is_empty())
                {
                    let value = line.strip_prefix("idempotency-since: ");
                    since = since.or(value.map(|it| it.parse().unwrap()));
                }
                sinces.push(since);
                let answer =
                    format!("HTTP/1.1 {status} -\r\nraft-node: 1\r\n{headers}\r\n\r\n{body}");
                lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
            }
            sinces
        };
        let write = async {
            let mut failures = Vec::new();
            loop {
                match client.request(&Method::POST, "/", None, Some("key")).await {
                    Ok(_) => {}
                    Err(failure) if failure.message.contains("no node answers") => break failures,
                    Err(failure) => failures.push(failure.message),
                }
            }
        };
        tokio::join!(serve, write)
    }

    #[tokio::test]
    async fn since_without_doubt_is_highest_index_of_confirmed_answers() {
        let stranger = (200, "raft-index: 50\r\nraft-cluster: unconfirmed", "{}");
        let (sinces, _) = write_against(&[DONE, stranger, BUSY, DONE, DONE]).await;
        assert_eq!(sinces, [None, Some(7), Some(7), Some(9), Some(9)]);
    }

    #[tokio::test]
    async fn since_expired_without_doubt_is_renewed() {
        let (sinces, failures) = write_against(&[DONE, OFFER, DONE]).await;
        assert_eq!((sinces, failures), (vec![None, Some(7), Some(3)], vec![]));
    }

    #[tokio::test]
    async fn since_in_doubt_is_frozen_and_its_expiry_is_final() {
        let (sinces, failures) = write_against(&[DONE, IN_DOUBT, BUSY, OFFER]).await;
        assert_eq!(sinces, [None, Some(7), Some(7), Some(7)]);
        assert!(failures[0].contains("could count again"), "{failures:?}");
        assert_eq!(write_against(&[IN_DOUBT, DONE]).await.0, [None, None]);
    }

    #[tokio::test]
    async fn since_expired_without_offer_or_too_often_fails() {
        for answers in [&[(409, "raft-index: 3", EXPIRED)][..], &[OFFER; 4]] {
            let (_, failures) = write_against(answers).await;
            assert!(failures[0].contains("could count again"), "{failures:?}");
        }
    }
}
