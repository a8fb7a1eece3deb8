//! Drops large values on another thread: freeing the memory of ten million players takes a second,
//! and the next command should not wait for it. An entry hands over all its values at once, because
//! a midnight discards a season of each board.

use std::cell::RefCell;

thread_local! {
    /// What the running [`batch`] has discarded. It is no part of the state, which is cloned and
    /// taken apart while an entry is applied.
    static DISCARDED: RefCell<Option<Vec<Box<dyn Send>>>> = const { RefCell::new(None) };
}

/// Runs `work`, which must not block, and then starts one thread for all that it has discarded.
pub(crate) fn batch<T>(work: impl FnOnce() -> T) -> T {
    let outer = DISCARDED.replace(Some(Vec::new()));
    let result = work();
    if let Some(values) = DISCARDED.replace(outer).filter(|values| !values.is_empty()) {
        // If no thread can be started, the values are dropped here with the closure.
        let _ = raft_env::thread::spawn("discard", move || drop(values));
    }
    result
}

/// Drops a value after the running [`batch`]. Outside a batch no command waits, so it is dropped now.
pub(crate) fn drop_in_background<T: Send + 'static>(value: T) {
    DISCARDED.with_borrow_mut(|batch| {
        if let Some(values) = batch {
            values.push(Box::new(value));
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread::{self, ThreadId};

    use super::*;

    struct Witness(mpsc::Sender<ThreadId>);

    impl Drop for Witness {
        fn drop(&mut self) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn batch_of_many_values_is_dropped_by_one_other_thread() {
        let (sender, receiver) = mpsc::channel();
        batch(move || (0..100).for_each(|_| drop_in_background(Witness(sender.clone()))));
        let threads: Vec<_> = receiver.iter().collect();
        assert_eq!(threads, [threads[0]; 100]);
        assert_ne!(threads[0], thread::current().id());
    }
}
