//! The binary encodings of the state, and digests of it.

pub mod codec;
pub mod digest;
