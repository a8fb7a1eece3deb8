//! Hooks with which a simulation makes rare things common, and sees what happens inside a process.
//!
//! Outside a simulation each function only tests a flag that is never set. The terms *buggify*,
//! *knob* and *probe* are those of FoundationDB's simulation.

use std::any::Any;

pub use crate::environment::Hooks;
use crate::environment::current;

#[inline]
fn with_hooks<T>(call: impl FnOnce(&dyn Hooks) -> T) -> Option<T> {
    current()?.hooks().map(call)
}

/// Marks a rare branch, so that a campaign can tell whether it has reached it.
#[inline]
pub fn probe(name: &'static str) {
    with_hooks(|hooks| hooks.probe(name));
}

/// Whether to take a rare branch on purpose. The branch must be one that can happen anyway. Some
/// runs of a simulation take it about once in so many calls, the others never.
#[inline]
#[must_use]
pub fn buggify(name: &'static str, one_in: u32) -> bool {
    with_hooks(|hooks| hooks.buggify(name, one_in)).unwrap_or(false)
}

/// A limit that a simulation may lower down to `min`. It stays the same while the process lives.
#[inline]
#[must_use]
pub fn knob(name: &'static str, default: usize, min: usize) -> usize {
    draw(name, default, min, false)
}

/// A [`knob`] that must be the same in all processes, because the replicated state depends on it.
#[inline]
#[must_use]
pub fn cluster_knob(name: &'static str, default: usize, min: usize) -> usize {
    draw(name, default, min, true)
}

#[inline]
fn draw(name: &'static str, default: usize, min: usize, is_shared: bool) -> usize {
    let drawn = with_hooks(|hooks| hooks.knob(name, default as u64, min as u64, is_shared));
    drawn.and_then(|value| value.try_into().ok()).unwrap_or(default)
}

/// Shows a value to the simulation's checks, which recognise it by its type. Make a value that
/// costs something only if [`is_simulated`](crate::is_simulated).
#[inline]
pub fn observe(fact: &dyn Any) {
    with_hooks(|hooks| hooks.observe(fact));
}
