//! The trace of a run: always a digest, and lines if there is a listener. When the run fails, the
//! last line names the event that was under way.

use std::fmt::Display;
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_core::{Instant, NodeId};

use crate::digest::RunDigest;

/// Trace listener: receives the lines of a run.
pub type Listener = Box<dyn FnMut(String)>;

/// The digest of all events, and their lines.
pub(super) struct Trace {
    digest: RunDigest,
    listener: Option<Listener>,
    /// The current event, if there is a listener.
    present: Option<(Instant, String)>,
    /// Expired timers that have no line yet: since when, and how often for each node.
    timers: Option<(Instant, Vec<(NodeId, u64)>)>,
}

impl Trace {
    pub(super) fn new(listener: Option<Listener>) -> Self {
        Self { digest: RunDigest::default(), listener, present: None, timers: None }
    }

    /// Sets the current event. It gets a line of its own only if the run fails in it.
    pub(super) fn begin_event(&mut self, now: Instant, what: impl FnOnce() -> String) {
        if self.listener.is_some() {
            self.present = Some((now, what()));
        }
    }

    /// Records a rare event: its line is part of the digest.
    pub(super) fn record_event(&mut self, now: Instant, line: impl FnOnce() -> String) {
        let line = line();
        self.digest.write(line.as_bytes());
        self.digest.write_u64(now.as_nanos());
        self.emit_line(now, &line);
    }

    /// Records a common event: its data goes into the digest, and it gets a line only if there is a
    /// listener.
    pub(super) fn record_frequent_event<T: Hash, L: Display>(
        &mut self,
        now: Instant,
        what: &T,
        line: impl FnOnce() -> L,
    ) {
        self.add_to_digest(what);
        self.digest.write_u64(now.as_nanos());
        if self.listener.is_some() {
            self.emit_line(now, &line());
        }
    }

    /// Adds data to the digest, without a line.
    pub(super) fn add_to_digest<T: Hash>(&mut self, what: &T) {
        what.hash(&mut self.digest);
    }

    /// Records an expired timer. Several in a row share a line.
    pub(super) fn record_timer(&mut self, now: Instant, id: NodeId) {
        self.add_to_digest(&id);
        self.digest.write_u64(now.as_nanos());
        if self.listener.is_none() {
            return;
        }
        let (_, timers) = self.timers.get_or_insert((now, Vec::new()));
        match timers.iter_mut().find(|(of, _)| *of == id) {
            Some((_, count)) => *count += 1,
            None => timers.push((id, 1)),
        }
    }

    fn flush_timers(&mut self) {
        let Some((since, timers)) = self.timers.take() else { return };
        let times = |&(id, count): &(NodeId, u64)| match count {
            1 => format!("{id} timer"),
            _ => format!("{id} timer x{count}"),
        };
        let parts: Vec<String> = timers.iter().map(times).collect();
        self.emit_line(since, &parts.join(", "));
    }

    fn emit_line(&mut self, now: Instant, line: &dyn Display) {
        self.flush_timers();
        if let Some(listener) = &mut self.listener {
            listener(format!("{:>10.3} ms  {line}", now.as_nanos() as f64 / 1e6));
        }
    }

    pub(super) fn digest(&self) -> u128 {
        self.digest.value()
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        let last_words = || {
            self.flush_timers();
            if std::thread::panicking()
                && let Some((now, what)) = self.present.take()
            {
                self.emit_line(now, &format_args!("BROKEN while {what}"));
            }
        };
        // A panic of the listener during a panic would abort the process.
        let _told = catch_unwind(AssertUnwindSafe(last_words));
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;
    use crate::campaign::quietly;
    use crate::cluster::n;

    #[test]
    fn trace_coalesces_timer_lines_and_names_failing_event() {
        let lines = Rc::new(RefCell::new(Vec::new()));
        let told = Rc::clone(&lines);
        let tell = move |line: String| told.borrow_mut().push(line.trim().to_owned());
        let mut trace = Trace::new(Some(Box::new(tell)));
        let now = Instant::default();
        for id in [1, 2, 1, 1] {
            trace.record_timer(now, n(id));
        }
        trace.record_event(now, || "n1 crashes".to_owned());
        trace.record_timer(now, n(3));
        trace.begin_event(now, || "n2 applies up to 7".to_owned());
        let broken = quietly(move || {
            let _dropped = trace;
            panic!("it broke")
        });
        let broken: Result<(), _> = broken;
        assert_eq!(broken.map_err(|it| it.message), Err("it broke".to_owned()));
        let expected = [
            "0.000 ms  n1 timer x3, n2 timer",
            "0.000 ms  n1 crashes",
            "0.000 ms  n3 timer",
            "0.000 ms  BROKEN while n2 applies up to 7",
        ];
        assert_eq!(*lines.borrow(), expected);
    }
}
