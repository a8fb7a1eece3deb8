//! Accepting from the kernel's backlog, whose length follows the rate at which the server accepts.
//!
//! A long backlog takes a burst without a loss. But under lasting overload it is a standing queue, and
//! connections leave it when their callers have given up. A short one keeps the excess outside.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use raft_env::net::{BACKLOG, Listener, Stream};
use tokio::time::Instant;

use super::busy_time::BusyTime;

/// The length is set anew after so long.
const WINDOW: Duration = Duration::from_secs(1);

/// A backlog is a standing queue if it was empty for less than this in a window.
const IDLE_MIN: Duration = Duration::from_millis(100);

/// It is shortened after so many such windows in a row, so that a burst of reconnects finds it long.
const STANDING_WINDOWS: u32 = 3;

/// A standing backlog has as many connections as the server accepts in this time, but not fewer than
/// [`LENGTH_MIN`].
const DELAY: Duration = Duration::from_millis(300);
const LENGTH_MIN: u32 = 128;

pub(super) struct Backlog<'a> {
    listener: &'a Listener,
    length: u32,
    busy_time: BusyTime,
    window: Window,
}

struct Window {
    begun: Instant,
    idle: Duration,
    accepted: u32,
    /// The windows just before this one in which the backlog was a standing queue.
    standing_before: u32,
}

impl Window {
    fn new(standing_before: u32) -> Self {
        Self { begun: Instant::now(), idle: Duration::ZERO, accepted: 0, standing_before }
    }

    /// If this window has ended, begins the next one, and returns the length for it.
    fn advance(&mut self) -> Option<u32> {
        let elapsed = self.begun.elapsed();
        if elapsed < WINDOW {
            return None;
        }
        let short = (f64::from(self.accepted) * DELAY.div_duration_f64(elapsed)) as u32;
        let standing =
            if self.idle < IDLE_MIN { self.standing_before.saturating_add(1) } else { 0 };
        *self = Self::new(standing);
        Some(if standing < STANDING_WINDOWS { BACKLOG } else { short.clamp(LENGTH_MIN, BACKLOG) })
    }
}

impl<'a> Backlog<'a> {
    pub(super) fn new(listener: &'a Listener) -> Self {
        let busy_time = BusyTime::new("connections");
        Self { listener, length: BACKLOG, busy_time, window: Window::new(0) }
    }

    pub(super) async fn accept(&mut self) -> io::Result<(Stream, SocketAddr)> {
        let mut accepting = pin!(self.listener.accept());
        let waiting = accepting.as_mut().now_or_never();
        self.busy_time.record_busy();
        let accepted = match waiting {
            Some(accepted) => accepted,
            None => {
                let empty_since = Instant::now();
                let accepted = accepting.await;
                self.window.idle += empty_since.elapsed();
                self.busy_time.record_idle();
                accepted
            }
        };
        self.window.accepted += 1;
        if let Some(length) = self.window.advance() {
            self.resize(length);
        }
        accepted
    }

    /// Connections that wait already stay. Where this fails, the length stays as it is.
    fn resize(&mut self, length: u32) {
        if let Some(socket) = self.listener.as_tcp()
            && length != self.length
            && rustix::net::listen(socket, length.cast_signed()).is_ok()
        {
            self.length = length;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backlog_is_short_only_with_standing_queue_and_slow_server() {
        let mut window = Window::new(0);
        for (idle_ms, accepted, length) in [
            (0, 2000, BACKLOG),
            (0, 2000, BACKLOG),
            (0, 2000, 600),
            (0, 10, LENGTH_MIN),
            (0, 50_000, BACKLOG),
            (100, 2000, BACKLOG),
            (0, 2000, BACKLOG),
        ] {
            (window.idle, window.accepted) = (Duration::from_millis(idle_ms), accepted);
            assert_eq!(window.advance(), None);
            tokio::time::advance(WINDOW).await;
            assert_eq!(window.advance(), Some(length));
        }
    }
}
