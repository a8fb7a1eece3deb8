//! Reads server-sent events, in the form in which nodes write them.

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use memchr::memmem;

use super::position::ListAtIndex;
use crate::forward::reply::ReplyBody;

/// Several times the longest list.
const EVENT_BYTES_MAX: usize = 4 << 20;

/// One event, with the empty line that ends it.
pub(super) struct Event(pub(super) Bytes);

impl Event {
    pub(super) fn name(&self) -> &str {
        self.field(b"event: ")
    }

    pub(super) fn data(&self) -> &str {
        self.field(b"data: ")
    }

    fn field(&self, prefix: &[u8]) -> &str {
        let value = self.0.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(prefix));
        value.and_then(|it| str::from_utf8(it).ok()).unwrap_or_default()
    }
}

pub(super) struct Events {
    body: ReplyBody,
    unread: BytesMut,
}

impl Events {
    /// The events of an answer, until its node is gone.
    pub(super) fn new(body: ReplyBody) -> Self {
        Self { body: body.take_until(std::future::pending()), unread: BytesMut::new() }
    }

    /// `Ok(None)` at the end; an error if the stream breaks off.
    pub(super) async fn next(&mut self) -> Result<Option<Event>, ()> {
        let mut searched = 0;
        loop {
            if let Some(at) = memmem::find(&self.unread[searched..], b"\n\n") {
                return Ok(Some(Event(self.unread.split_to(searched + at + 2).freeze())));
            }
            searched = self.unread.len().saturating_sub(1);
            match self.body.frame().await {
                None if self.unread.is_empty() => return Ok(None),
                Some(Ok(frame)) if searched < EVENT_BYTES_MAX => {
                    self.unread.extend_from_slice(&frame.into_data().unwrap_or_default());
                }
                _ => return Err(()),
            }
        }
    }

    /// Reads the beginning of a stream. Returns a viewer's first bytes, and where they take it. A viewer that
    /// `resumes` gets what follows the snapshot, in place of that.
    pub(super) async fn read_start(&mut self, resumes: bool) -> Option<(Bytes, ListAtIndex)> {
        let retry_delay = self.next().await.ok()??;
        let snapshot = self.next().await.ok()??;
        let position = ListAtIndex::from_snapshot(snapshot.data())?;
        let mut first = BytesMut::from(&retry_delay.0[..]);
        if !resumes {
            first.extend_from_slice(&snapshot.0);
            return Some((first.freeze(), position));
        }
        while let Some(event) = self.next().await.ok()? {
            first.extend_from_slice(&event.0);
            if first.len() > EVENT_BYTES_MAX {
                return None;
            }
        }
        self.body.is_end_stream().then(|| (first.freeze(), position))
    }
}
