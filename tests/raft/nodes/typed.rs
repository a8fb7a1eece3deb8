//! Tests of typed state machines, through their public interface. `SEED=7` runs them in another world.
//!
//! A round of comparisons costs half a second of processor time, so the quick suite has only a sample.

mod alarms;
mod board;
mod calls;
mod deadlines;
mod divergence;
mod edits;
mod events;
mod faults;
mod forgotten_versions;
mod format;
mod idle;
mod inexact;
mod large;
mod leases;
mod nulls;
mod panics;
mod pauses;
mod random_upgrades;
mod real;
mod recording;
mod replay;
mod silent;
mod topics;
mod unencodable;
mod upgrades;
mod values;
mod versions;
mod waiting;
mod wrappers;
