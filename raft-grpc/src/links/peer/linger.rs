//! Piggybacking of commit notices: on a busy link, an AppendEntries without entries waits a moment
//! for the next message, so that one frame and one wake-up of the follower serve both.
//!
//! Neither writes nor linearizable reads wait for a notice: the leader answers a write, and the
//! heartbeat of a read has the commit index too. A follower's read at an index, or by lease, may.

use std::time::Duration;

use raft_core::{Envelope, Message};
use tokio::time::{Instant, timeout};

use crate::links::groups::fair_queue::Receiver;

/// How long a notice waits. The runtime's timer may add a millisecond.
const LINGER: Duration = Duration::from_millis(1);

/// Takes messages from the queue for entries.
#[derive(Debug, Default)]
pub(super) struct Linger {
    /// When the last message came, if it was a notice that left on its own.
    lone_notice_at: Option<Instant>,
    /// Whether waiting would have saved a frame the last time.
    is_link_busy: bool,
}

impl Linger {
    /// The next message, and before it the notice that has waited for it, if there is one.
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
