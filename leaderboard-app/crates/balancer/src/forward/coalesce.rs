//! Request coalescing: identical reads of a page, or probes, share one request to a node.
//!
//! A read shares only a request that is sent after the read has arrived. So the node's state is as
//! fresh as if it had got the read itself, and a linearizable read stays linearizable.
//!
//! The first read of a page is sent at once. Those that arrive while it is in flight form a batch.
//! The first of them sends it when an earlier one is answered, when [`BATCH_TARGET`] have joined, or
//! after [`LINGER_MAX`].
//!
//! Reads are not coalesced if they have a player token, or while a node has `--rate-limit`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use raft_env::sim;
use raft_env::sync::lock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// How long a batch waits for a slow or distant node.
const LINGER_MAX: Duration = Duration::from_millis(2);

/// Enough reads to pay for a request. If all waited for one batch, the balancer would idle while
/// the node works.
const BATCH_TARGET: usize = 24;

/// Reads with the same time limit may join in another order than their deadlines were set.
const DEADLINE_SLACK: Duration = Duration::from_millis(1);

type SharedAnswer = Option<Response<Bytes>>;

/// The pages that are being read. Its size is bounded by the requests in progress.
#[derive(Debug, Default)]
pub(crate) struct Coalescer(Mutex<HashMap<Bytes, Flights>>);

/// The requests for one page.
#[derive(Debug, Default)]
struct Flights {
    /// The number of [`Flight`]s.
    count: usize,
    /// The batch that is not sent yet, and the deadline of its request.
    open: Option<OpenBatch>,
    /// The reads that have joined it.
    joined: usize,
    send_now: Arc<Notify>,
}

#[derive(Debug)]
struct OpenBatch {
    answer: watch::Receiver<SharedAnswer>,
    deadline: Instant,
}

enum Role<'a> {
    Waiter(watch::Receiver<SharedAnswer>),
    Sender { flight: Flight<'a>, send_now: Arc<Notify> },
}

/// The next step of a read.
pub(crate) enum ReadStep<'a> {
    /// It is answered by a copy of this.
    Shared(Response<Bytes>),
    /// It is sent now, also for the others in its batch.
    Send(Flight<'a>),
    /// It is sent for itself.
    Alone,
}

/// The request of a batch. If it is dropped without an answer, the others go alone.
pub(crate) struct Flight<'a> {
    coalescer: &'a Coalescer,
    key: Bytes,
    answer: Option<watch::Sender<SharedAnswer>>,
    is_open: bool,
}

impl Coalescer {
    /// Waits for a read's next step. Reads with the same `key` must get the same answer from a node.
    pub(crate) async fn next_step(&self, key: Bytes, deadline: Instant) -> ReadStep<'_> {
        let role = {
            let mut pages = lock(&self.0);
            let flights = pages.entry(key.clone()).or_default();
            match &flights.open {
                Some(batch) if batch.deadline > deadline + DEADLINE_SLACK => {
                    return ReadStep::Alone;
                }
                Some(batch) => {
                    flights.joined += 1;
                    if flights.joined == sim::knob("reads in a batch", BATCH_TARGET, 1) {
                        flights.send_now.notify_one();
                    }
                    Role::Waiter(batch.answer.clone())
                }
                None => {
                    flights.joined = 0;
                    flights.count += 1;
                    let is_open = flights.count > 1;
                    let answer = if is_open {
                        let (sender, receiver) = watch::channel(None);
                        flights.open = Some(OpenBatch { answer: receiver, deadline });
                        Some(sender)
                    } else {
                        None
                    };
                    let flight = Flight { coalescer: self, key, answer, is_open };
                    Role::Sender { flight, send_now: Arc::clone(&flights.send_now) }
                }
            }
        };
        match role {
            Role::Waiter(mut answer) => match answer.wait_for(Option::is_some).await.as_deref() {
                Ok(Some(response)) => ReadStep::Shared(response.clone()),
                _ => ReadStep::Alone,
            },
            Role::Sender { mut flight, send_now } => {
                if flight.is_open {
                    let _ = timeout(LINGER_MAX, send_now.notified()).await;
                    flight.close();
                }
                ReadStep::Send(flight)
            }
        }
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
