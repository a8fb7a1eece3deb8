//! Piggybacking of commit notices. A *notice* is an AppendEntries without entries, by which a
//! leader tells a follower the new commit index. On a busy link, a notice waits a moment for the
//! next message, so that one frame and one wake-up of the follower serve both.
//!
//! The delay does not slow writes, because the leader answers them. Nor does it slow linearizable
//! reads, because their heartbeat carries the commit index too. It can delay a follower's read at a
//! given index, or by lease.

use std::time::Duration;

use raft_core::{Envelope, Message};
use tokio::time::{Instant, timeout};

use crate::links::groups::fair_queue::Receiver;

/// How long a notice waits. The runtime's timer may add a millisecond.
const LINGER: Duration = Duration::from_millis(1);

/// Takes messages from the queue for entries, and holds a notice back while the link is busy.
#[derive(Debug, Default)]
pub(super) struct Linger {
    /// When the last message was taken from the queue, if it was a notice that was sent alone.
    lone_notice_at: Option<Instant>,
    /// Whether the last notice that was sent alone had a successor within `LINGER`, so that waiting
    /// would have saved a frame.
    is_link_busy: bool,
}

impl Linger {
    /// Returns `(notice, message)`: the next message, and the notice that was held back for it, if
    /// any. A notice that is sent alone is returned as the message. `None` means that the queue is
    /// closed.
    pub(super) async fn next(
        &mut self,
        queue: &mut Receiver<Envelope>,
    ) -> Option<(Option<Envelope>, Envelope)> {
        let first = queue.recv().await?;
        if let Some(notice_at) = self.lone_notice_at {
            self.lone_notice_at = None;
            self.is_link_busy = notice_at.elapsed() < LINGER;
        }

        let is_notice =
            matches!(&first.message, Message::AppendEntries { entries, .. } if entries.is_empty());
        if is_notice {
            let now = Instant::now();
            if self.is_link_busy
                && let Ok(Some(second)) = timeout(LINGER, queue.recv()).await
            {
                return Some((Some(first), second));
            }
            self.lone_notice_at = Some(now);
        }
        Some((None, first))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::links::groups::fair_queue::fair_queue;
    use crate::links::peer::channel::tests::append_entries;

    #[tokio::test(start_paused = true)]
    async fn commit_update_is_piggybacked_only_on_busy_link() {
        let (sender, mut queue) = fair_queue(8, 1 << 20);
        let (notice, entries) = (append_entries(0, 1, 0), append_entries(0, 1, 1));
        let send = |message: &Envelope| sender.try_send(message.clone()).unwrap();
        let alone = |message: &Envelope| Some((None, message.clone()));
        let mut linger = Linger::default();
        for message in [&notice, &entries] {
            send(message);
            assert_eq!(linger.next(&mut queue).now_or_never(), Some(alone(message)));
        }

        send(&notice);
        let (both, ()) = tokio::join!(linger.next(&mut queue), async { send(&entries) });
        assert_eq!(both, Some((Some(notice.clone()), entries)));

        let begin = Instant::now();
        send(&notice);
        assert_eq!((linger.next(&mut queue).await, begin.elapsed()), (alone(&notice), LINGER));
        send(&notice);
        assert_eq!(
            linger.next(&mut queue).now_or_never(),
            Some(alone(&notice)),
            "it is idle again"
        );
    }
}
