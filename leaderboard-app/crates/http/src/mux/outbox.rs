//! The outbox of a multiplexed connection: any task can add frames, and one write takes many of
//! them.

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{fmt, io};

use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::timeout;

use super::PREFIX_BYTES;
use crate::budget::{Lease, Recipient, RecipientProgress};

/// Backpressure: when this many bytes wait, requests use another connection, and a node stops
/// reading requests.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// A buffer that has grown beyond this is not kept.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// A peer that reads nothing for this long is gone.
const STALL_MAX: Duration = Duration::from_secs(10);

/// With this many frames, the task that adds the last one writes them. The writing task runs only
/// after all tasks that are ready; with hundreds of those, the two ends would alternate instead of
/// working at the same time. Fewer frames make the batches of the log too small.
const EARLY_WRITE_FRAMES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    frames: Mutex<FrameQueue>,
    /// There is something to write, or nothing more to come.
    changed: Notify,
    /// Something was written.
    has_room: Notify,
    progress: RecipientProgress,
    /// The peer has stalled, and others need the room of its answers.
    cut: Notify,
}

/// The share of the budgets that a request holds until its answer is written.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) _permit: OwnedSemaphorePermit,
    pub(super) lease: Option<Lease>,
}

impl Recipient for Outbox {
    fn progress(&self) -> &RecipientProgress {
        &self.progress
    }

    /// Longer than the two seconds for which a process may stall and keep its writes: a cut puts all
    /// writes on this connection in doubt.
    fn stall_timeout(&self) -> Duration {
        STALL_MAX / 2
    }

    fn cut_off(&self) {
        self.cut.notify_one();
    }
}

#[derive(Debug, Default)]
struct FrameQueue {
    bytes: BytesMut,
    /// Returned when these bytes are written.
    shares: Vec<Share>,
    closed: bool,
    /// The number of frames since the last write.
    count: usize,
    /// The connection, while the writing task does not use it.
    idle: Option<WriteHalf>,
}

struct WriteHalf(Pin<Box<dyn AsyncWrite + Send>>);

impl fmt::Debug for WriteHalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connection")
    }
}

impl FrameQueue {
    /// Writes what the connection takes without waiting. The writing task has been woken for these
    /// frames: it writes the rest, flushes, and meets any error again.
    fn try_write_inline(&mut self) {
        let Some(WriteHalf(connection)) = &mut self.idle else { return };
        let mut cx = Context::from_waker(Waker::noop());
        if let Poll::Ready(Ok(written)) = connection.as_mut().poll_write(&mut cx, &self.bytes) {
            self.bytes.advance(written);
        }
        self.count = 0;
    }
}

impl Outbox {
    fn lock_queue(&self) -> MutexGuard<'_, FrameQueue> {
        self.frames.lock().unwrap_or_else(|poisoned| {
            // A panic may have left half of a frame, so nothing may be sent after it.
            let mut frames = PoisonError::into_inner(poisoned);
            frames.closed = true;
            frames.bytes.clear();
            frames
        })
    }

    /// Adds a frame with the message that `write` appends; `false` if nothing can be sent any more.
    pub(super) fn push(&self, number: u64, write: impl FnOnce(&mut BytesMut)) -> bool {
        self.push_with_share(None, number, write)
    }

    /// The same, but returns `share` when the frame is written.
    pub(super) fn push_with_share(
        &self,
        share: Option<Share>,
        number: u64,
        write: impl FnOnce(&mut BytesMut),
    ) -> bool {
        let mut frames = self.lock_queue();
        if frames.closed {
            return false;
        }
        frames.shares.extend(share);
        let begin = frames.bytes.len();
        frames.bytes.put_u64(number);
        frames.bytes.put_u32(0);
        write(&mut frames.bytes);
        let length = frames.bytes.len() - begin - PREFIX_BYTES;
        let length = u32::try_from(length).expect("messages have a limit far below");
        frames.bytes[begin + 8..begin + PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        frames.count += 1;
        if frames.count >= EARLY_WRITE_FRAMES {
            frames.try_write_inline();
        }
        drop(frames);
        if begin == 0 {
            self.changed.notify_one();
        }
        true
    }

    /// Whether the limit is reached: new requests should use another connection.
    pub(super) fn is_full(&self) -> bool {
        self.lock_queue().bytes.len() >= WAITING_BYTES_MAX
    }

    /// Waits until the outbox has room, or nothing can be sent any more.
    pub(super) async fn wait_for_capacity(&self) {
        while self.is_full() {
            self.has_room.notified().await;
        }
    }

    /// Accepts no more frames. Those that wait are still written.
    pub(super) fn close(&self) {
        self.lock_queue().closed = true;
        self.changed.notify_one();
    }

    /// Writes all frames until the outbox is closed and empty, then closes its half of the
    /// connection. If this is cancelled, the connection may stay open until the outbox is dropped.
    pub(super) async fn write_to(
        &self,
        connection: impl AsyncWrite + Send + 'static,
    ) -> io::Result<()> {
        let written = tokio::select! {
            biased;
            written = self.write_frames(Box::pin(connection)) => written,
            () = self.cut.notified() => Err(io::ErrorKind::TimedOut.into()),
        };
        // Also after an error: no task must wait for room that never comes.
        let mut frames = self.lock_queue();
        *frames = FrameQueue { closed: true, ..FrameQueue::default() };
        drop(frames);
        self.has_room.notify_one();
        written
    }

    async fn write_frames(
        &self,
        mut connection: Pin<Box<dyn AsyncWrite + Send>>,
    ) -> io::Result<()> {
        let mut writing = BytesMut::new();
        loop {
            self.lock_queue().idle = Some(WriteHalf(connection));
            self.changed.notified().await;
            // All tasks that are ready now add their frames first: one write takes them all.
            tokio::task::yield_now().await;
            let (closed, shares) = {
                let mut frames = self.lock_queue();
                WriteHalf(connection) = frames.idle.take().expect("only this task takes it");
                frames.count = 0;
                std::mem::swap(&mut frames.bytes, &mut writing);
                (frames.closed, std::mem::take(&mut frames.shares))
            };
            self.has_room.notify_one();
            let mut left = &writing[..];
            while !left.is_empty() {
                let written = timeout(STALL_MAX, connection.write(left)).await??;
                if written == 0 {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                self.progress.record(written);
                left = &left[written..];
            }
            // TLS buffers data until it is flushed.
            timeout(STALL_MAX, connection.flush()).await??;
            drop(shares);
            if closed {
                return connection.shutdown().await;
            }
            writing.clear();
            // Unlike `capacity`, this counts the bytes that early writes have passed.
            if writing.try_reclaim(KEPT_BYTES_MAX + 1) {
                writing = BytesMut::new();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Weak};

    use futures_util::FutureExt as _;
    use tokio::sync::Semaphore;
    use tokio::time::Instant;

    use super::super::FrameReader;
    use super::*;
    use crate::budget::{AnswerBudget, AnswerKind};

    /// As with TLS, the bytes of an early write stay in a buffer, and no later frame comes.
    #[tokio::test]
    async fn inline_write_is_flushed() {
        let (near, far) = tokio::io::duplex(1 << 20);
        let outbox = Arc::new(Outbox::default());
        let writing = Arc::clone(&outbox);
        tokio::spawn(async move { writing.write_to(tokio::io::BufWriter::new(near)).await });
        while outbox.lock_queue().idle.is_none() {
            tokio::task::yield_now().await;
        }
        (0..EARLY_WRITE_FRAMES).for_each(|_| assert!(outbox.push(1, |_| {})));
        assert!(outbox.lock_queue().bytes.is_empty());
        assert!(timeout(STALL_MAX, FrameReader::new(far).next()).await.unwrap().unwrap().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_peer_gives_the_room_of_its_answers_to_others() {
        let (near, _far) = tokio::io::duplex(1 << 10);
        let (outbox, answers) = (Arc::new(Outbox::default()), AnswerBudget::default());
        let recipient: Weak<Outbox> = Arc::downgrade(&outbox);
        let lease = answers
            .pool_for(16 << 20, AnswerKind::Read)
            .map(|pool| pool.lease(16 << 20, recipient));
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        outbox
            .push_with_share(Some(Share { _permit: permit, lease }), 1, |it| it.put_bytes(0, 2048));
        let begun = Instant::now();
        let (written, ()) =
            tokio::join!(outbox.write_to(near), answers.long_answers().wait_for_room());
        assert!(written.is_err() && begun.elapsed() == STALL_MAX / 2);
    }

    /// The smaller connection takes only a part of an early write, which ends within a frame.
    #[tokio::test]
    async fn inline_write_bypasses_writer_task_and_keeps_order() {
        for room in [50, 1 << 20] {
            let (near, far) = tokio::io::duplex(room);
            let (outbox, mut frames) = (Outbox::default(), FrameReader::new(far));
            let mut writing = Box::pin(outbox.write_to(near));
            assert!(writing.as_mut().now_or_never().is_none());
            let last = 3 * EARLY_WRITE_FRAMES as u64 + 1;
            for number in 1..=last {
                assert!(outbox.push(number, |out| out.put_u64(number)));
            }
            let frame = |number: u64| Some((number, number.to_be_bytes().to_vec().into()));
            assert_eq!(frames.next().now_or_never().expect("written early").unwrap(), frame(1));
            outbox.close();
            let reading = async {
                for number in 2..=last {
                    assert_eq!(frames.next().await.unwrap(), frame(number));
                }
                assert_eq!(frames.next().await.unwrap(), None);
            };
            tokio::join!(writing, reading).0.unwrap();
        }
    }
}
