//! The HTTP layer that nodes, the balancer and the tools share. It has the formats in which they
//! report rankings, but runs no Raft node and keeps no boards.
//!
//! | modules | contents |
//! |---|---|
//! | [`routes`], [`headers`], [`consistency`], [`problem`], [`openapi`] | the vocabulary of the API, and its description |
//! | [`server`], [`connection`], [`body`], [`request_id`] | the server: limits, strict framing, draining |
//! | [`etag`], [`page_cache`] | entity tags, and the rendered pages that they validate |
//! | [`protection`] | access control: TLS, API keys, rate limits, CORS |
//! | [`mux`] | one connection that multiplexes the balancer's requests to a node |
//! | [`address`], [`connector`], [`pool`], [`socket`] | connections to a node |
//! | [`hex`], [`integer`], [`threads`] | values of options and parameters |
//! | [`node_answer`], [`first_probe`] | whether a node answers, or another server at its address |
//! | [`weight`], [`budget`], [`queue`] | what a request costs, the bounds on the bytes of bodies and answers, and how requests wait |
//! | [`listen`] | addresses to listen on, which may have host names |
//! | [`stream`] | the list of a live ranking, and its events |

#![allow(missing_docs, reason = "as in private code, only what a name does not say is documented")]

pub mod address;
pub mod body;
pub mod budget;
pub mod connection;
pub mod connector;
pub mod consistency;
mod departure;
pub mod etag;
pub mod first_probe;
pub mod headers;
pub mod hex;
pub mod integer;
pub mod keyed_hash;
pub mod listen;
pub mod mux;
pub mod node_answer;
pub mod openapi;
pub mod page_cache;
pub mod pool;
pub mod problem;
pub mod protection;
pub mod queue;
pub mod request_id;
pub mod routes;
pub mod server;
pub mod socket;
pub mod stream;
pub mod threads;
pub mod weight;
