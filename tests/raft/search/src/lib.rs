//! The inputs and oracles of the searches. The fuzzer, the example `simulate` and the tests of the
//! service use them too.
#![allow(missing_docs, reason = "only tests use it")]

/// Arbitrary runs of one node.
pub mod envelopes {
    pub mod driven;
    pub mod scenario;
    pub mod steps;
}
pub mod registers;
pub mod workload;
