//! What nodes, the balancer and the tools show to an operator, and the values that operators type.
//!
//! | modules | contents |
//! |---|---|
//! | [`health`] | the verdict on a cluster, for `status` and the page |
//! | [`recorder`], [`build_info`] | metrics, and the version that they name |
//! | [`advice`], [`escape`] | suggested commands and foreign text, safe for a shell and a terminal |
//! | [`duration`] | durations in options and messages |
//! | [`data_home`] | the user's data directory |

#![allow(missing_docs, reason = "as in private code, only what a name does not say is documented")]

pub mod advice;
pub mod build_info;
pub mod data_home;
pub mod duration;
pub mod escape;
pub mod health;
pub mod recorder;
