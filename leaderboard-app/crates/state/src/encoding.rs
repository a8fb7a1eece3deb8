//! The codec of all binary formats, and digests of the state.

pub mod codec;
pub mod digest;
