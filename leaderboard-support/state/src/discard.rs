//! Drops large values on another thread: freeing the memory of ten million players takes a second,
//! and the next command should not wait for it.

/// Drops a value on a thread of its own.
pub(crate) fn drop_in_background<T: Send + 'static>(value: T) {
    // If no thread can be started, the value is dropped here with the closure.
    let _ = raft_env::thread::spawn("discard", move || drop(value));
}
