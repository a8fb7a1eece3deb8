//! Tests of typed state machines.

mod format;
mod recording;
