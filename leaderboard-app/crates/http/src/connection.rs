//! Connections of clients: limits, framing and closing, below and beside the HTTP parser.

mod discard_rate;
pub mod exchange;
pub mod framing;
pub mod slots;
pub mod stream;
