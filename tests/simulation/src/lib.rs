//! A deterministic simulation of the whole leaderboard service.

pub mod clients;
