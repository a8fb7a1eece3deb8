//! Request coalescing: identical reads share one request to a node. This is for reads of a *page*,
//! such as the top of a ranking, and for the readiness probe that games send before a score.
//!
//! A read shares only a request that is sent after the read has arrived. So the node's state is as
//! fresh as if it had got the read itself, and a linearizable read stays linearizable.
//!
//! A request to a node is a *flight*. The first read of a page is sent at once, in a flight of its
//! own. Reads that arrive during a flight form a *batch*, which is *open* to more reads until it is
//! sent. The first read of a batch sends the flight for all. It does so when an earlier flight
//! ends, when [`BATCH_TARGET`] reads have joined, or after [`LINGER_MAX`].
//!
//! A node must see each read that counts for a rate limit. So the caller does not coalesce reads
//! with a player token, nor any read of a page while a node has `--rate-limit`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use raft_env::sim;
use raft_env::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// The longest time that a batch stays open, if the earlier flight is at a slow or distant node.
const LINGER_MAX: Duration = Duration::from_millis(2);

/// A batch with this many reads is worth a request, and is sent at once. If all reads waited in one
/// batch, the balancer would idle while the node works.
const BATCH_TARGET: usize = 24;

/// A simulation may lower [`BATCH_TARGET`] down to this.
const BATCH_TARGET_MIN: usize = 1;

/// The tolerance in comparing deadlines. Reads with the same time limit may reach a batch in a
/// slightly different order than the one in which they got their deadlines.
const DEADLINE_SLACK: Duration = Duration::from_millis(1);

/// The answer for a batch, or `None` until it has arrived.
type SharedAnswer = Option<Response<Bytes>>;

/// The pages that are being read, by their keys. A page is removed when its last flight ends.
#[derive(Debug, Default)]
pub(crate) struct Coalescer(Mutex<HashMap<Bytes, Flights>>);

/// The requests for one page.
#[derive(Debug, Default)]
struct Flights {
    /// The number of [`Flight`]s, including that of the open batch.
    count: usize,
    /// The batch that is not sent yet.
    open: Option<OpenBatch>,
    /// The number of reads that have joined the open batch after its first read.
    joined: usize,
    /// Tells the first read of the open batch to send it.
    send_now: Arc<Notify>,
}

#[derive(Debug)]
struct OpenBatch {
    answer: watch::Receiver<SharedAnswer>,
    /// The deadline of the read that will send the batch.
    deadline: Instant,
}

/// The part that a read plays in its batch.
enum Role<'a> {
    Waiter(watch::Receiver<SharedAnswer>),
    Sender { flight: Flight<'a>, send_now: Arc<Notify> },
}

/// The next step of a read.
pub(crate) enum ReadStep<'a> {
    /// Another read has got this answer for the batch.
    Shared(Response<Bytes>),
    /// The caller sends the read now, and shares the answer through the flight.
    Send(Flight<'a>),
    /// The caller sends the read, and shares nothing.
    Alone,
}

/// The request of a batch. If it is dropped without an answer, the batch's other reads go alone.
pub(crate) struct Flight<'a> {
    coalescer: &'a Coalescer,
    key: Bytes,
    /// Passes the answer to the batch's other reads. The first read of a page has no batch.
    answer: Option<watch::Sender<SharedAnswer>>,
    /// Other reads can still join this flight's batch.
    is_open: bool,
}

impl Coalescer {
    /// Waits for a read's next step. Reads with the same `key` must get the same answer from a
    /// node.
    pub(crate) async fn next_step(&self, key: Bytes, deadline: Instant) -> ReadStep<'_> {
        let role = {
            let mut pages = lock(&self.0);
            let flights = pages.entry(key.clone()).or_default();
            match &flights.open {
                // The batch may take until its own, later deadline. This read cannot wait so long.
                Some(batch) if batch.deadline > deadline + DEADLINE_SLACK => {
                    return ReadStep::Alone;
                }
                Some(batch) => {
                    flights.joined += 1;
                    let target = sim::knob("reads in a batch", BATCH_TARGET, BATCH_TARGET_MIN);
                    if flights.joined == target {
                        flights.send_now.notify_one();
                    }
                    Role::Waiter(batch.answer.clone())
                }
                None => {
                    let answer = flights.begin_flight(deadline);
                    let is_open = answer.is_some();
                    let flight = Flight { coalescer: self, key, answer, is_open };
                    Role::Sender { flight, send_now: Arc::clone(&flights.send_now) }
                }
            }
        };

        match role {
            Role::Waiter(mut answer) => match answer.wait_for(Option::is_some).await.as_deref() {
                Ok(Some(response)) => ReadStep::Shared(response.clone()),
                // The flight was dropped without an answer.
                _ => ReadStep::Alone,
            },
            Role::Sender { mut flight, send_now } => {
                if flight.is_open {
                    let _ = timeout(LINGER_MAX, send_now.notified()).await;
                    // The batch closes before it is sent, so no read shares a request that is older
                    // than the read itself.
                    flight.close();
                }
                ReadStep::Send(flight)
            }
        }
    }
}

impl Flights {
    /// Counts a new flight, for a read with this deadline. If another flight is under way, this
    /// opens a batch, and returns the channel for the batch's answer.
    fn begin_flight(&mut self, deadline: Instant) -> Option<watch::Sender<SharedAnswer>> {
        self.joined = 0;
        self.count += 1;
        let is_only_flight = self.count == 1;
        if is_only_flight {
            return None;
        }
        let (sender, receiver) = watch::channel(None);
        self.open = Some(OpenBatch { answer: receiver, deadline });
        Some(sender)
    }
}

impl Flight<'_> {
    /// Lets no more reads join.
    fn close(&mut self) {
        if !self.is_open {
            return;
        }
        self.is_open = false;
        if let Some(flights) = lock(&self.coalescer.0).get_mut(&self.key) {
            flights.open = None;
        }
    }

    /// Whether other reads wait for the answer.
    pub(crate) fn is_shared(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| answer.receiver_count() > 0)
    }

    /// Answers the other reads.
    pub(crate) fn share(self, response: &Response<Bytes>) {
        if let Some(answer) = &self.answer {
            answer.send_replace(Some(response.clone()));
        }
    }
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        self.close();
        let mut pages = lock(&self.coalescer.0);
        let Some(flights) = pages.get_mut(&self.key) else { return };
        flights.count -= 1;
        if flights.count == 0 {
            pages.remove(&self.key);
        } else if flights.open.is_some() {
            // The open batch is waiting for an earlier flight to end.
            flights.send_now.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    fn read(coalescer: &Coalescer, seconds: u64) -> impl Future<Output = ReadStep<'_>> {
        coalescer.next_step("top".into(), Instant::now() + Duration::from_secs(seconds))
    }

    fn flight(step: Option<ReadStep<'_>>) -> Flight<'_> {
        let Some(ReadStep::Send(flight)) = step else { panic!("it is not to be sent yet") };
        flight
    }

    #[tokio::test(start_paused = true)]
    async fn read_shares_only_request_sent_after_its_arrival() {
        let coalescer = Coalescer::default();
        let first = flight(read(&coalescer, 5).now_or_never());
        let (mut second, mut third) = (pin!(read(&coalescer, 5)), pin!(read(&coalescer, 5)));
        assert!((&mut second).now_or_never().is_none() && (&mut third).now_or_never().is_none());
        assert!(!first.is_shared());
        drop(first);
        let second = flight(second.now_or_never());
        let mut late = pin!(read(&coalescer, 5));
        assert!((&mut late).now_or_never().is_none());
        second.share(&Response::new("rows".into()));
        assert!(matches!(third.await, ReadStep::Shared(answer) if answer.body() == "rows"));
        drop(flight(late.now_or_never()));
        assert!(lock(&coalescer.0).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn batch_behind_hung_request_is_sent_after_linger() {
        let (coalescer, begun) = (Coalescer::default(), Instant::now());
        let _hung = flight(read(&coalescer, 5).now_or_never());
        let _next = flight(Some(read(&coalescer, 5).await));
        assert_eq!(begun.elapsed(), LINGER_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn full_batch_is_sent_without_linger() {
        let coalescer = Coalescer::default();
        let _hung = flight(read(&coalescer, 5).now_or_never());
        let mut sender = pin!(read(&coalescer, 5));
        for _ in 0..BATCH_TARGET {
            assert!((&mut sender).now_or_never().is_none());
            assert!(read(&coalescer, 5).now_or_never().is_none());
        }
        flight(sender.now_or_never());
    }

    #[tokio::test(start_paused = true)]
    async fn read_with_earlier_deadline_or_abandoned_batch_goes_alone() {
        let coalescer = Coalescer::default();
        let _first = flight(read(&coalescer, 5).now_or_never());
        let (mut sender, mut other) = (Box::pin(read(&coalescer, 5)), pin!(read(&coalescer, 9)));
        assert!((&mut sender).now_or_never().is_none() && (&mut other).now_or_never().is_none());
        assert!(matches!(read(&coalescer, 1).now_or_never(), Some(ReadStep::Alone)));
        drop(sender);
        assert!(matches!(other.now_or_never(), Some(ReadStep::Alone)));
    }
}
