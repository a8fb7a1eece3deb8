//! Each module is one block of code in `docs/library.md`, `typed.md`, `bytes.md`, `library-operations.md`,
//! `database.md` or `groups.md`. `upgrade_test.rs` is a module of the tests.
//! `cargo test --test recipes` runs them, and with `UPDATE_GOLDENFILES=1` copies them into those pages.
#![allow(missing_docs, reason = "the guide explains them")]

pub mod async_calls;
pub mod change_feed;
pub mod counter;
pub mod exactly_once;
pub mod exactly_once_on_disk;
pub mod existing_data;
pub mod first_program;
pub mod found_group;
pub mod holds;
pub mod large_state;
pub mod leader_duties;
pub mod lock;
pub mod long_query;
pub mod move_group;
pub mod move_over;
pub mod own_server;
pub mod registry;
pub mod scoreboard;
pub mod versions;
pub mod wait_for_seat;
pub mod watch_holds;
