//! The HTTP client of all benchmarks of the service. It implements HTTP/1.1 itself to use little
//! processor time, because the servers run on the same processors.

pub mod answer;
pub mod connection;
pub mod credentials;
pub mod events;
